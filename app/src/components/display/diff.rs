//! A line diff. Changes are marked by a sign as well as by colour.

use crate::data::Boxed;
use crate::format;
use leptos::prelude::*;
use quorate_domain::operations::plan::{DiffChange, DiffLine};

/// Summarizes the added and removed lines, for example `+12 −3` or `no change`.
pub(crate) fn summary(lines: &[DiffLine]) -> String {
    let count = |change| lines.iter().filter(|l| l.change == change).count();
    match (count(DiffChange::Added), count(DiffChange::Removed)) {
        (0, 0) => "no change".into(),
        (added, 0) if added == lines.len() => format!("new, {}", format::plural(added, "line")),
        (added, removed) => format!("+{added} −{removed}"),
    }
}

pub(crate) fn diff_view(lines: &[DiffLine]) -> AnyView {
    let rows = lines
        .iter()
        .map(|line| {
            let (class, sign) = match line.change {
                DiffChange::Same => ("diff-line", " "),
                DiffChange::Added => ("diff-line diff-added", "+"),
                DiffChange::Removed => ("diff-line diff-removed", "−"),
            };
            view! { <span class=class>{format!("{sign} {}\n", line.text)}</span> }.boxed()
        })
        .collect_view();
    view! { <pre class="diff" tabindex="0">{rows}</pre> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_distinguishes_new_and_changed_files() {
        let line = |change| DiffLine { change, text: "x".into() };
        assert_eq!(summary(&[line(DiffChange::Added), line(DiffChange::Added)]), "new, 2 lines");
        assert_eq!(summary(&[line(DiffChange::Added)]), "new, 1 line");
        assert_eq!(summary(&[line(DiffChange::Same), line(DiffChange::Added), line(DiffChange::Removed)]), "+1 −1");
        assert_eq!(summary(&[line(DiffChange::Same)]), "no change");
    }
}
