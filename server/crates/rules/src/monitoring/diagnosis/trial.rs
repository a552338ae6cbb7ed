//! Turns the result of a trial start into a cause, and finds the setting that an error of etcd is about.

use super::{Cause, CauseKind, MemberDiagnosis, NextStartConfig, Remedy, Repair};
use quorate_domain::Severity;
use quorate_domain::etcd::settings::Settings;
use quorate_domain::redaction::hide_misplaced_values;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

const MAX_SUSPECTS: usize = 3;

/// The result of starting etcd with a member's next settings, but without its network and data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        self.input.iter_mut().for_each(|input| input.trial = Some(trial.clone()));
        let cause = match trial {
            Trial::Passed => return,
            Trial::Rejected(error) => {
                // The advice for a pending change includes a restart.
                let pending = self.causes.extract_if(.., |cause| cause.kind == CauseKind::PendingChange);
                let pending: String = pending.map(|cause| format!("; {}", cause.evidence)).collect();
                let source = source_of(error, next, Some(running));
                let source = source.unwrap_or_else(|| format!("its settings are in {}", next.file));
                let evidence = format!("a trial start of etcd fails with “{error}” ({source}){pending}");
                let evidence = hide_misplaced_values(&evidence, &next.settings);
                let cause = match setting_revert(error, next, running) {
                    Some(repair) => Cause {
                        advice:
                            "Correct the setting, or run the repair to put back the value that the member runs with"
                                .into(),
                        ..Cause::new(CauseKind::InvalidConfiguration, evidence, Remedy::Repair(repair))
                    },
                    None => Cause::manual(CauseKind::InvalidConfiguration, evidence, "Correct the setting"),
                };
                Cause { setting: suspects(error, next, Some(running)).first().copied().cloned(), ..cause }
            }
            Trial::Undecided(reason) => Cause::unverified(reason).with_severity(Severity::Warning),
        };
        self.causes.push(cause);
        self.causes.sort_by_key(|cause| Reverse(cause.severity));
    }
}

/// Puts back the running value, if exactly one edited setting is to blame.
fn setting_revert(error: &str, next: &NextStartConfig, running: &Settings) -> Option<Repair> {
    let [name] = suspects(error, next, Some(running))[..] else { return None };
    let before = running.get(name);
    // Of a YAML file's earlier settings, only those that etcd logged are known.
    let is_known = before.is_some() || !next.is_yaml;
    (is_known && before != next.settings.get(name)).then(|| Repair::Setting(name.clone(), before.cloned()))
}

/// Names the settings that `error` is most likely about, with their files.
pub(super) fn source_of(error: &str, next: &NextStartConfig, running: Option<&Settings>) -> Option<String> {
    let sources =
        suspects(error, next, running).into_iter().map(|name| format!("{name} is set in {}", next.file_of(name)));
    sources.reduce(|all, source| format!("{all}, {source}"))
}

/// The setting that `error` names, as opposed to one whose value it only quotes.
pub(super) fn named_setting<'a>(error: &str, next: &'a NextStartConfig) -> Option<&'a String> {
    suspects(error, next, None).into_iter().find(|name| is_named_in(&error.to_lowercase(), name))
}

fn is_named_in(error: &str, name: &str) -> bool {
    let with_flags = error.replace("etcd_", " ").replace('_', "-").replace(" --", " ").replace(" -", " ");
    name.contains('-') && has_word(with_flags.trim_start_matches('-'), name)
}

/// etcd's errors can name a flag, a variable or a Go field, quote only the value, or do neither.
fn suspects<'a>(error: &str, next: &'a NextStartConfig, running: Option<&Settings>) -> Vec<&'a String> {
    let error = error.to_lowercase();

    let score = |name: &str, value: &String| {
        let is_named = is_named_in(&error, name);
        let is_quoted = value.split(',').any(|item| item.len() > 2 && has_word(&error, &item.to_lowercase()));
        // A change alone is a hint only if it is certain, and if a member with data reads the setting.
        let is_changed = running.is_some_and(|running| running.get(name) != Some(value))
            && (is_named || is_quoted || !(next.is_yaml || name.starts_with("initial-")));
        2 * u8::from(is_named) + 2 * u8::from(is_quoted) + u8::from(is_changed)
    };
    let best = next.settings.iter().map(|(name, value)| score(name, value)).fold(1, u8::max);

    let suspects = next.settings.iter().filter(|(name, value)| score(name, value) == best).take(MAX_SUSPECTS);
    suspects.map(|(name, _)| name).collect()
}

fn has_word(text: &str, word: &str) -> bool {
    let continues = |c: char| c.is_alphanumeric() || "-_/".contains(c);
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues))
}
