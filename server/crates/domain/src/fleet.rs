//! What people note about clusters and hosts so that many of them stay manageable: labels, maintenance, and filters over both.
//! Invariant: pure; a note never changes what is said of a cluster's health, it says who knows of it.

mod filter;
mod hosts;
mod maintenance;

pub use filter::{Filter, SavedFilter, searched};
pub use hosts::{HostSweep, HostsWanted, host_passes, label_key, relabelled, troubles};
pub use maintenance::{Maintenance, NewMaintenance, Phase};

use serde::{Deserialize, Serialize};

/// The most labels that one thing carries.
const LABELS_MAX: usize = 20;
/// The most characters of a label's key, and of its value.
const PART_MAX: usize = 63;

/// The labels, maintenance window and approval settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterNotes {
    /// Sorted `key=value` labels with unique keys.
    #[serde(default)]
    pub labels: Vec<String>,
    /// The active or planned maintenance window. An expired window can remain for a few seconds.
    #[serde(default)]
    pub maintenance: Option<Maintenance>,
    /// Whether the two-person rule is enabled.
    #[serde(default)]
    pub two_persons: bool,
    /// Number of open approval requests.
    #[serde(default)]
    pub requests: u32,
}

/// Labels as they are kept: tidy and in order.
///
/// # Errors
/// What is wrong with which one, for the field `labels`.
pub fn tidy_labels(given: &[String]) -> Result<Vec<String>, String> {
    let mut labels: Vec<(&str, &str)> = Vec::with_capacity(given.len());
    for label in given.iter().map(|label| label.trim()).filter(|label| !label.is_empty()) {
        let (key, value) =
            label.split_once('=').ok_or_else(|| format!("Invalid label “{label}”; use key=value, such as env=prod"))?;
        if !part(key) || !part(value) {
            return Err(format!(
                "Invalid label “{label}”: the key and the value must each have 1 to {PART_MAX} letters, digits \
                 or . _ - / and no spaces"
            ));
        }
        if labels.iter().any(|(known, _)| *known == key) {
            return Err(format!("Duplicate label key {key}; each key can have only one value"));
        }
        labels.push((key, value));
    }
    if labels.len() > LABELS_MAX {
        return Err(format!("Use at most {LABELS_MAX} labels"));
    }
    labels.sort_unstable();
    Ok(labels.into_iter().map(|(key, value)| format!("{key}={value}")).collect())
}

fn part(text: &str) -> bool {
    let allowed = |c: char| c.is_alphanumeric() || "._-/".contains(c);
    (1..=PART_MAX).contains(&text.chars().count()) && text.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tidy(labels: &[&str]) -> Result<Vec<String>, String> {
        tidy_labels(&labels.iter().map(|&label| label.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn labels_are_kept_in_order_and_once() {
        assert_eq!(tidy(&[" team=db ", "", "env=prod"]).expect("labels"), ["env=prod", "team=db"]);
        assert!(tidy(&["env=prod", "env=test"]).expect_err("twice").contains("Duplicate label key env"));
    }

    #[test]
    fn what_is_no_label_says_what_would_be() {
        assert!(tidy(&["prod"]).expect_err("no value").contains("key=value"));
        for wrong in ["=x", "env=", "a b=c", "a=b c", "a=b=c", "env=\u{7}"] {
            assert!(tidy(&[wrong]).is_err(), "{wrong}");
        }
        let long = format!("k={}", "x".repeat(64));
        assert!(tidy(&[&long]).is_err());
        let many: Vec<String> = (0..21).map(|n| format!("k{n}=v")).collect();
        assert!(tidy_labels(&many).expect_err("many").contains("at most 20"));
    }
}
