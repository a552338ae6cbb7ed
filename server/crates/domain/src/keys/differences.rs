//! The differences that a copy or an import would make. They contain values, so they are not part of the plan: each
//! reader requests them with their own rights, and they are never stored.

use super::{ImportAction, Key, ValueDiff};
use crate::diff::DiffChange;
use crate::json_u64::JsonU64;
use serde::{Deserialize, Serialize};

const CONTEXT_LINES: usize = 2;
const MAX_EXCERPT_LINES: usize = 60;
const MAX_EXCERPT_BYTES: usize = 8 << 10;

/// The differences between the source of a copy or an import and its target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlanDifferences {
    /// The first 50 keys each that would be overwritten, created and skipped, in that order.
    pub changes: Vec<PlannedChange>,
    /// Number of such keys that were found but are not listed.
    pub unlisted_changes: JsonU64,
    /// The destination prefix of a copy, or the common folder of a file's keys.
    pub target_prefix: Key,
    /// The first 100 keys under `target_prefix` that the source lacks. The operation does not change them.
    pub only_in_target: Vec<Key>,
    /// Number of such keys that were found but are not listed.
    pub unlisted_only_in_target: JsonU64,
    /// Whether the comparison stopped at its time or size limit, so that there may be more differences.
    pub partial: bool,
}

/// A key whose value differs between the source and the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedChange {
    /// The key in the target.
    pub key: Key,
    /// The action that the operation would take on the key.
    pub action: ImportAction,
    /// The changed lines from the target's value to the source's; null if the value is masked or you may not read it.
    pub diff: Option<ValueDiff>,
}

impl PlannedChange {
    pub fn action_label(&self) -> &'static str {
        match self.action {
            ImportAction::Add => "create",
            ImportAction::Change => "overwrite",
            ImportAction::Same | ImportAction::Skip => "skip",
        }
    }
}

impl ValueDiff {
    /// Keeps the first changed lines and their context. An ellipsis replaces each run of other unchanged lines.
    #[must_use]
    pub fn excerpt(self) -> Self {
        let mut diff = self.prefer_yaml();
        let changed: Vec<bool> = diff.lines.iter().map(|line| line.change != DiffChange::Same).collect();
        let (mut bytes_left, mut is_in_gap) = (MAX_EXCERPT_BYTES, false);

        for (index, mut line) in std::mem::take(&mut diff.lines).into_iter().enumerate() {
            let nearby = index.saturating_sub(CONTEXT_LINES)..changed.len().min(index + CONTEXT_LINES + 1);
            let was_in_gap = std::mem::replace(&mut is_in_gap, !changed[nearby].contains(&true));
            if is_in_gap && was_in_gap {
                continue;
            }
            if diff.lines.len() == MAX_EXCERPT_LINES || bytes_left < 4 {
                diff.truncated = true;
                break;
            }

            if is_in_gap {
                line.text = "…".into();
            }
            // One long line leaves space for the line that replaces it.
            let length = (0..=line.text.len().min(bytes_left / 2)).rfind(|end| line.text.is_char_boundary(*end));
            let length = length.unwrap_or_default();
            diff.truncated |= length < line.text.len();
            line.text.truncate(length);
            bytes_left -= length;
            diff.lines.push(line);
        }
        diff
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diff::DiffLine;

    fn excerpt(lines: impl Iterator<Item = (DiffChange, String)>) -> ValueDiff {
        let lines = lines.map(|(change, text)| DiffLine { change, text }).collect();
        ValueDiff { lines, same: false, same_json: false, truncated: false, yaml: None }.excerpt()
    }

    #[test]
    fn excerpt_has_the_changed_lines_with_their_context() {
        let diff =
            excerpt((0..900).map(|n| (if n == 500 { DiffChange::Added } else { DiffChange::Same }, n.to_string())));
        let lines: Vec<&str> = diff.lines.iter().map(|line| line.text.as_str()).collect();
        assert_eq!((lines.join(" ").as_str(), diff.truncated), ("… 498 499 500 501 502 …", false));
    }

    #[test]
    fn excerpt_is_bounded_and_says_so() {
        let many = excerpt((0..900).map(|n| (DiffChange::Added, n.to_string())));
        assert_eq!((many.lines.len(), many.truncated), (MAX_EXCERPT_LINES, true));

        let long =
            excerpt([DiffChange::Removed, DiffChange::Added].into_iter().map(|change| (change, "€".repeat(9000))));
        assert!(long.truncated && long.lines.iter().all(|line| !line.text.is_empty()));
        assert!(long.lines.iter().map(|line| line.text.len()).sum::<usize>() <= MAX_EXCERPT_BYTES);
    }
}
