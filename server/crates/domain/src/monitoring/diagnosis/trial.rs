//! Turns the result of a trial start into a cause, and finds the setting that an error of etcd is about.

use super::{Cause, CauseKind, MemberDiagnosis, NextStartConfig};
use crate::clusters::config::Settings;
use crate::monitoring::findings::Severity;
use std::cmp::Reverse;

const MAX_SUSPECTS: usize = 3;

/// The result of starting etcd with a member's next settings, but without its network and data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    Passed,
    /// etcd exited with this error.
    Rejected(String),
    /// The trial could not run or finish, for this reason.
    Undecided(String),
}

impl MemberDiagnosis {
    /// Whether a rule has found a fault that would also fail a trial. The rule knows the better remedy.
    pub fn explains_failed_trial(&self) -> bool {
        use CauseKind as K;
        let kinds = [K::InvalidConfiguration, K::Binary, K::Permissions, K::Certificate, K::Listener];
        self.blockers().any(|cause| kinds.contains(&cause.kind))
    }

    /// Adds the result of a trial of `next`. `running` has the known settings of the member's process.
    pub fn add_trial(&mut self, trial: &Trial, next: &NextStartConfig, running: &Settings) {
        let cause = match trial {
            Trial::Passed => return,
            Trial::Rejected(error) => {
                // The advice for a pending change includes a restart.
                self.causes.retain(|cause| cause.kind != CauseKind::PendingChange);
                let source = source_of(error, next, Some(running));
                let source = source.unwrap_or_else(|| format!("its settings are in {}", next.file));
                let evidence = format!("a trial start of etcd fails with “{error}” ({source})");
                Cause::manual(CauseKind::InvalidConfiguration, evidence, "Correct the setting")
            }
            Trial::Undecided(reason) => Cause::unverified(reason).with_severity(Severity::Warning),
        };
        self.causes.push(cause);
        self.causes.sort_by_key(|cause| Reverse(cause.severity));
    }
}

/// Names the settings that `error` is most likely about, with their files. etcd's errors can name a flag, a variable or
/// a Go field, quote only the value, or do neither.
pub(super) fn source_of(error: &str, next: &NextStartConfig, running: Option<&Settings>) -> Option<String> {
    let error = error.to_lowercase();
    let error_with_flags = error.replace("etcd_", " ").replace('_', "-").replace(" --", " ").replace(" -", " ");

    let score = |name: &str, value: &String| {
        let is_named = name.contains('-') && has_word(error_with_flags.trim_start_matches('-'), name);
        let is_quoted = value.split(',').any(|item| item.len() > 2 && has_word(&error, &item.to_lowercase()));
        // A change alone is a hint only if it is certain, and if a member with data reads the setting.
        let is_changed = running.is_some_and(|running| running.get(name) != Some(value))
            && (is_named || is_quoted || !(next.is_yaml || name.starts_with("initial-")));
        2 * u8::from(is_named) + 2 * u8::from(is_quoted) + u8::from(is_changed)
    };
    let best = next.settings.iter().map(|(name, value)| score(name, value)).max().filter(|best| *best > 0)?;

    let suspects = next.settings.iter().filter(|(name, value)| score(name, value) == best).take(MAX_SUSPECTS);
    Some(suspects.map(|(name, _)| format!("{name} is set in {}", next.file_of(name))).collect::<Vec<_>>().join(", "))
}

fn has_word(text: &str, word: &str) -> bool {
    let continues = |c: char| c.is_alphanumeric() || "-_/".contains(c);
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues))
}
