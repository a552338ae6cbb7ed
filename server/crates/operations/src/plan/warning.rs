//! The kinds of warning that a plan can have.

use super::Plan;

/// There is no variant for harm that the planner predicts on this cluster: lost data, wider access or a broken client.
/// Prevent that, or else fail a check that has an [`Acceptance`](quorate_domain::operations::acceptance::Acceptance).
/// The same rule holds for a check that warns. Advice that every healthy plan would show belongs in [`Plan::notes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// A loss that is the operation's purpose, such as the later writes in a restore.
    Declared(String),
    /// Harm that the user chose with a parameter.
    Accepted(String),
    /// A cost that belongs to the operation, such as a pause.
    Cost(String),
    /// Harm that is possible, but depends on chance or on facts that the console cannot see.
    Risk(String),
}

impl Warning {
    fn rank_and_text(&self) -> (u8, &String) {
        match self {
            Self::Declared(text) => (0, text),
            Self::Accepted(text) => (1, text),
            Self::Cost(text) => (2, text),
            Self::Risk(text) => (3, text),
        }
    }
}

impl Plan {
    /// The texts of the warnings, with certain losses first.
    pub fn warning_texts(&self) -> Vec<String> {
        let mut ranked: Vec<_> = self.warnings.iter().map(Warning::rank_and_text).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, text)| text.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::sample;

    #[test]
    fn certain_losses_come_first() {
        let warnings = vec![Warning::Risk("a".into()), Warning::Cost("b".into()), Warning::Declared("c".into())];
        assert_eq!(Plan { warnings, ..sample() }.warning_texts(), ["c", "b", "a"]);
    }

    #[test]
    fn stored_plan_with_text_warnings_opens() {
        let mut stored = serde_json::json!(sample());
        stored["warnings"] = serde_json::json!(["Clients lose access."]);
        assert_eq!(serde_json::from_value::<Plan>(stored).expect("a plan"), sample());
    }
}
