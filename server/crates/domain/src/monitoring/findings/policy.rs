//! The properties that a row of `table` declares. `selection` and `incidents` apply them.

use super::FindingCode as Code;

/// The input of a rule. While the input is missing, the rule's alert neither fires nor resolves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    Polls,
    /// The polls, for a finding that reports an outage.
    Availability,
    Metrics,
    Activity,
    Diagnosis,
    Inspection,
    Comparison,
    Backups,
    Console,
}

#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub input: Input,
    /// How long the finding must last before its alert fires.
    pub fire_seconds: u64,
    /// How long the finding must be absent before its alert resolves.
    pub resolve_seconds: u64,
    /// The code whose alert this finding shares, for the same subject.
    pub(super) incident: Option<Code>,
    /// The worst code of its incident, which notifies even if the incident's alert is firing.
    pub escalates: bool,
    /// Findings that take this one's evidence, instead of being listed beside it.
    pub explains: &'static [Code],
    pub hidden_by: &'static [Code],
    /// An operation causes the condition by design.
    pub is_planned: bool,
    /// No outage, maintenance window or silence holds the alert back.
    pub always_alerts: bool,
    /// While the finding is critical, the cluster is not healthy even if all members respond.
    pub is_hazard: bool,
    /// The condition can be a deliberate choice.
    pub is_dismissible: bool,
    /// The cluster lacks something that its record has. The finding lasts until that is repaired or accepted.
    pub is_loss: bool,
    /// A member or the cluster fails, so the evidence shows what has changed.
    pub is_failure: bool,
}

pub(super) const POLLS: Policy = from(Input::Polls);
pub(super) const OUTAGE: Policy = from(Input::Availability).failure();
pub(super) const LOSS: Policy = Policy { is_loss: true, ..POLLS };
pub(super) const ACTIVITY: Policy = from(Input::Activity).planned();

pub(super) const fn from(input: Input) -> Policy {
    Policy {
        input,
        fire_seconds: 0,
        resolve_seconds: 0,
        incident: None,
        escalates: false,
        explains: &[],
        hidden_by: &[],
        is_planned: false,
        always_alerts: false,
        is_hazard: false,
        is_dismissible: false,
        is_loss: false,
        is_failure: false,
    }
}

impl Policy {
    pub(super) const fn delays(self, fire_seconds: u64, resolve_seconds: u64) -> Self {
        Self { fire_seconds, resolve_seconds, ..self }
    }

    pub(super) const fn part_of(self, code: Code) -> Self {
        Self { incident: Some(code), ..self }
    }

    pub(super) const fn escalates(self) -> Self {
        Self { escalates: true, ..self }
    }

    pub(super) const fn explains(self, explains: &'static [Code]) -> Self {
        Self { explains, ..self }
    }

    pub(super) const fn hidden_by(self, hidden_by: &'static [Code]) -> Self {
        Self { hidden_by, ..self }
    }

    pub(super) const fn planned(self) -> Self {
        Self { is_planned: true, ..self }
    }

    pub(super) const fn always_alerts(self) -> Self {
        Self { always_alerts: true, ..self }
    }

    pub(super) const fn hazard(self) -> Self {
        Self { is_hazard: true, ..self }
    }

    pub(super) const fn failure(self) -> Self {
        Self { is_failure: true, ..self }
    }

    pub(super) const fn dismissible(self) -> Self {
        Self { is_dismissible: true, ..self }
    }
}
