//! Hides Patroni's scopes and nodes in the plans and logs of operations, which are stored as text. Both are key names.

use super::PatroniCluster;
use crate::operations::clients::ClientSurvey;
use crate::operations::plan::{EffectView, PlanView};
use crate::operations::{OperationDetail, OutputLine};
use crate::redaction::HIDDEN;
use std::collections::BTreeSet;

/// The names that one reader may not see, longest first, because a prefix contains its scope.
#[derive(Debug, Default)]
pub struct HiddenNames(Vec<String>);

fn names_of(cluster: &PatroniCluster) -> impl Iterator<Item = String> {
    let nodes = cluster.nodes.iter().map(|node| node.name.clone());
    [cluster.scope.prefix(), cluster.scope.scope.clone()].into_iter().chain(cluster.scope.leader.clone()).chain(nodes)
}

impl HiddenNames {
    /// The names of `all` clusters, without those of the `visible` ones and those that are `public` anyway.
    pub fn new(all: &[PatroniCluster], visible: &[PatroniCluster], public: impl IntoIterator<Item = String>) -> Self {
        let known: BTreeSet<String> = visible.iter().flat_map(names_of).chain(public).collect();
        let mut names: Vec<String> = all.iter().flat_map(names_of).collect();
        names.retain(|name| !name.is_empty() && !known.contains(name));
        names.sort_by_key(|name| std::cmp::Reverse(name.len()));
        Self(names)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces each name, unless it is only a part of a longer word. Returns whether there was one.
    pub fn hide(&self, text: &mut String) -> bool {
        let is_word = |c: char| c.is_alphanumeric() || "-_".contains(c);
        let joins = |left: &str, right: &str| left.ends_with(is_word) && right.starts_with(is_word);
        let mut has_changed = false;
        for name in &self.0 {
            let starts = Vec::from_iter(text.rmatch_indices(name.as_str()).map(|(start, _)| start));
            for start in starts {
                let end = start + name.len();
                if !joins(&text[..start], name) && !joins(name, &text[end..]) {
                    text.replace_range(start..end, HIDDEN);
                    has_changed = true;
                }
            }
        }
        has_changed
    }

    pub fn hide_all<'a>(&self, texts: impl IntoIterator<Item = &'a mut String>) {
        texts.into_iter().for_each(|text| _ = self.hide(text));
    }

    pub fn hide_in_plan(&self, plan: &mut PlanView) {
        self.hide_all(plan.warnings.iter_mut().chain(&mut plan.notes));
        self.hide_all(
            plan.checks.iter_mut().flat_map(|check| [&mut check.subject, &mut check.message, &mut check.advice]),
        );
        for step in &mut plan.steps {
            self.hide_all(step.confirmation.iter_mut().map(|confirmation| &mut confirmation.prompt));
            self.hide_all(step.effects.iter_mut().chain(&mut step.undo).filter_map(|effect| match effect {
                EffectView::Run { command: text, .. }
                | EffectView::Etcd { call: text }
                | EffectView::Wait { condition: text, .. }
                | EffectView::Record { description: text } => Some(text),
                EffectView::PutFile { .. } => None,
            }));
        }
        // A shell would read the placeholder as a redirection.
        if self.hide(&mut plan.runbook) {
            plan.runbook =
                "# The runbook is hidden because it names a Patroni cluster that your key rules hide\n".into();
        }
    }

    pub fn hide_in_output(&self, lines: &mut [OutputLine]) {
        self.hide_all(lines.iter_mut().map(|line| &mut line.text));
    }

    pub fn hide_in_operation(&self, operation: &mut OperationDetail) {
        self.hide_in_plan(&mut operation.plan);
        self.hide_in_output(&mut operation.output);
        self.hide_all(operation.log.iter_mut().map(|entry| &mut entry.detail).chain([&mut operation.summary.reason]));
    }

    pub fn hide_in_clients(&self, survey: &mut ClientSurvey) {
        self.hide_all(&mut survey.gaps);
        for client in &mut survey.clients {
            self.hide_all([&mut client.name, &mut client.reason].into_iter().chain(&mut client.patroni_node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{PatroniNode, PatroniScope};
    use super::*;

    #[test]
    fn hidden_scopes_and_nodes_are_replaced_as_whole_words() {
        let cluster = |scope: &str, nodes: &[&str]| PatroniCluster {
            scope: PatroniScope {
                scope: scope.into(),
                namespace: "/hr/".into(),
                ..super::super::tests::scope(10, false)
            },
            nodes: nodes.iter().map(|name| PatroniNode { name: (*name).into(), ..Default::default() }).collect(),
        };
        let all = [cluster("pay", &["pay-1", "db1", "pg0"]), cluster("shop", &["pg0"])];
        let names = HiddenNames::new(&all, &all[1..], ["db1".to_owned()]);

        let mut text = "del /hr/pay/leader of pay, pay-1. Not payload, shop, db1 or pg0.".to_owned();
        assert!(names.hide(&mut text));
        assert_eq!(text, "del <hidden>leader of <hidden>, <hidden>. Not payload, shop, db1 or pg0.");
        assert!(!names.hide(&mut text));
    }
}
