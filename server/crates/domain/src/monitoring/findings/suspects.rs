//! Separates lasting faults from bursts: a finding needs several activity samples to appear, and to disappear.

use super::{Finding, FindingCode};
use serde::{Deserialize, Serialize};

const SAMPLES_TO_DECIDE: u32 = 3;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Suspects(Vec<Suspect>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Suspect {
    finding: Finding,
    hits: u32,
    /// The number of samples since the last hit.
    misses: u32,
}

impl Suspect {
    fn is_confirmed(&self) -> bool {
        // Crashes are read from the log, so another sample adds nothing.
        self.hits >= SAMPLES_TO_DECIDE || self.finding.code == FindingCode::MemberFlapping
    }
}

impl Suspects {
    /// Adds the findings of one sample.
    pub fn observe(&mut self, findings: Vec<Finding>) {
        self.0.iter_mut().for_each(|suspect| suspect.misses += 1);

        for finding in findings {
            let Some(suspect) = self.0.iter_mut().find(|suspect| suspect.finding.title() == finding.title()) else {
                self.0.push(Suspect { finding, hits: 1, misses: 0 });
                continue;
            };
            suspect.hits = suspect.hits.saturating_add(1);
            suspect.misses = 0;
            // A leak outlasts the traffic that identified its client.
            if finding.cause.is_some() || suspect.finding.cause.is_none() {
                suspect.finding = finding;
            }
        }
        self.0.retain(|suspect| suspect.misses < SAMPLES_TO_DECIDE);
    }

    pub fn confirmed(&self) -> impl Iterator<Item = &Finding> {
        self.0.iter().filter(|suspect| suspect.is_confirmed()).map(|suspect| &suspect.finding)
    }

    pub(super) fn hide_keys(&mut self) {
        self.0.iter_mut().for_each(|suspect| suspect.finding.hide_keys(|_| false));
    }

    pub fn needs_another_sample(&self) -> bool {
        self.0.iter().any(|suspect| !suspect.is_confirmed() || suspect.misses > 0)
    }
}
