//! Decides whether to resume or pause each unfinished operation after a console restart. `engine` applies the
//! decisions.

use quorate_domain::OperationId;
use quorate_domain::operations::OperationState;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedOperation {
    pub id: OperationId,
    pub state: OperationState,
    pub kind: String,
    pub kind_version: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryAction {
    /// Resumes the operation, which is safe because every step is idempotent.
    Resume(OperationId),
    /// Pauses the operation, because this console version does not support its plan. The runbook remains available.
    Pause(OperationId, String),
}

/// Chooses an action for each active operation. `is_supported` says whether a kind and version are supported.
pub fn plan(rows: &[UnfinishedOperation], is_supported: impl Fn(&str, u32) -> bool) -> Vec<RecoveryAction> {
    rows.iter()
        .filter(|row| row.state.is_active())
        .map(|row| {
            if is_supported(&row.kind, row.kind_version) {
                RecoveryAction::Resume(row.id.clone())
            } else {
                RecoveryAction::Pause(
                    row.id.clone(),
                    format!(
                        "This console does not support version {} of {}. Use the runbook, or start the console \
                         version that created the operation",
                        row.kind_version, row.kind
                    ),
                )
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_operation_is_resumed_if_its_kind_is_known_and_paused_otherwise() {
        let row = |n: u8, state, kind: &str| UnfinishedOperation {
            id: OperationId::from_random([n; 10]),
            state,
            kind: kind.into(),
            kind_version: 1,
        };
        let rows = [
            row(1, OperationState::Running, "known"),
            row(2, OperationState::Undoing, "known"),
            row(3, OperationState::Cancelling, "other"),
            row(4, OperationState::Stuck, "other"),
            row(5, OperationState::Waiting, "known"),
        ];
        let actions = plan(&rows, |kind, version| kind == "known" && version == 1);
        assert_eq!(actions.len(), 3);
        assert_eq!(actions[0], RecoveryAction::Resume(rows[0].id.clone()));
        assert_eq!(actions[1], RecoveryAction::Resume(rows[1].id.clone()));
        assert!(matches!(&actions[2], RecoveryAction::Pause(id, _) if *id == rows[2].id));
    }
}
