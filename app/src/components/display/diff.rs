//! A line diff. Changes are marked by a sign as well as by colour.

mod inline;

use crate::data::BoxedView;
use crate::format;
use leptos::prelude::*;
use quorate_domain::diff::{DiffChange, DiffLine};

/// Summarizes the added and removed lines, for example `+12 −3` or `no change`.
pub(crate) fn summary(lines: &[DiffLine]) -> String {
    let count = |change| lines.iter().filter(|l| l.change == change).count();
    match (count(DiffChange::Added), count(DiffChange::Removed)) {
        (0, 0) => "no change".into(),
        (added, 0) if added == lines.len() => format!("new, {}", format::plural(added, "line")),
        (added, removed) => format!("+{added} −{removed}"),
    }
}

/// The number of leading lines to collapse, so that the first change is visible without scrolling.
fn collapsed_line_count(lines: &[DiffLine]) -> usize {
    const CONTEXT_LINES: usize = 3;
    const MAX_LEADING_LINES: usize = 8;
    let first_change = lines.iter().position(|line| line.change != DiffChange::Same);
    first_change.filter(|first| *first > MAX_LEADING_LINES).map_or(0, |first| first - CONTEXT_LINES)
}

pub(crate) fn diff_view(lines: &[DiffLine]) -> AnyView {
    let (collapsed, shown) = lines.split_at(collapsed_line_count(lines));
    let leading = (!collapsed.is_empty()).then(|| {
        let (label, content) = (format::plural(collapsed.len(), "unchanged line"), rows(collapsed));
        view! { <details class="diff-leading"><summary>{label}</summary><pre class="diff" tabindex="0">{content}</pre></details> }.boxed()
    });
    let content = rows(shown);
    view! { {leading} <pre class="diff" tabindex="0">{content}</pre> }.boxed()
}

fn rows(lines: &[DiffLine]) -> Vec<AnyView> {
    lines
        .iter()
        .zip(inline::split_lines(lines))
        .map(|(line, parts)| {
            let (class, sign) = match line.change {
                DiffChange::Same => ("diff-line", " "),
                DiffChange::Added => ("diff-line diff-added", "+"),
                DiffChange::Removed => ("diff-line diff-removed", "−"),
            };
            let part = |(is_changed, text): (bool, String)| match is_changed {
                true => view! { <mark>{text}</mark> }.boxed(),
                false => text.into_any(),
            };
            let parts: Vec<AnyView> = parts.into_iter().filter(|(_, text)| !text.is_empty()).map(part).collect();
            view! { <span class=class>{format!("{sign} ")}{parts}"\n"</span> }.boxed()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_run_of_leading_unchanged_lines_is_collapsed() {
        let line = |change| DiffLine { change, text: "x".into() };
        let diff = |same, last| [vec![line(DiffChange::Same); same], vec![line(last)]].concat();
        assert_eq!(collapsed_line_count(&diff(40, DiffChange::Added)), 37);
        assert_eq!(collapsed_line_count(&diff(8, DiffChange::Removed)), 0);
        assert_eq!(collapsed_line_count(&diff(40, DiffChange::Same)), 0);
    }

    #[test]
    fn summary_distinguishes_new_and_changed_files() {
        let line = |change| DiffLine { change, text: "x".into() };
        assert_eq!(summary(&[line(DiffChange::Added), line(DiffChange::Added)]), "new, 2 lines");
        assert_eq!(summary(&[line(DiffChange::Added)]), "new, 1 line");
        assert_eq!(summary(&[line(DiffChange::Same), line(DiffChange::Added), line(DiffChange::Removed)]), "+1 −1");
        assert_eq!(summary(&[line(DiffChange::Same)]), "no change");
    }
}
