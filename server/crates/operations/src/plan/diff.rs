//! Compares two versions of a file for a reader.

use quorate_domain::diff::{DiffChange, DiffLine};
use quorate_domain::redaction::RedactedChange;
use similar::{ChangeTag, TextDiff};

/// The visible form of a change to a file. A line whose hidden value changes is still marked as changed.
pub(crate) fn visible_diff(before: &str, after: &str) -> Vec<DiffLine> {
    // `from_lines` would also split at a lone carriage return, unlike the redaction.
    let [before, after] = [before, after].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let mut lines = TextDiff::from_slices(&before, &after)
        .iter_all_changes()
        .map(|change| DiffLine {
            change: match change.tag() {
                ChangeTag::Equal => DiffChange::Same,
                ChangeTag::Insert => DiffChange::Added,
                ChangeTag::Delete => DiffChange::Removed,
            },
            text: change.value().trim_end_matches('\n').to_owned(),
        })
        .collect();

    RedactedChange::redact_diff(&mut lines);
    lines
}

#[test]
fn a_diff_has_added_removed_and_same_lines() {
    let lines = visible_diff("a\nb\n", "a\nc\n");
    let changes: Vec<DiffChange> = lines.iter().map(|l| l.change).collect();
    assert_eq!(changes, [DiffChange::Same, DiffChange::Removed, DiffChange::Added]);
}
