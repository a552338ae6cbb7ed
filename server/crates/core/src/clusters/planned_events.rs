//! Links each new event to the operation that planned it.

use super::Clusters;
use crate::error::CoreError;
use crate::live::NewEvent;
use quorate_domain::{ClusterId, Timestamp};
use quorate_operations::Plan;
use quorate_rules::operations::planned_events::{RESULT_DELAY_MILLIS, is_planned};
use quorate_store::NewClusterEvent;

impl Clusters {
    pub(super) async fn attribute_events(
        &self,
        cluster: &ClusterId,
        at: Timestamp,
        events: &[NewEvent],
    ) -> Result<Vec<NewClusterEvent>, CoreError> {
        let mut rows: Vec<NewClusterEvent> = events
            .iter()
            .map(|event| NewClusterEvent {
                cluster: cluster.clone(),
                at,
                kind: event.kind,
                text: event.text.clone(),
                operation: None,
            })
            .collect();

        for (id, json) in self.store.plans_since(cluster, at.plus_millis(-RESULT_DELAY_MILLIS)).await? {
            let Ok(plan) = serde_json::from_str::<Plan>(&json) else { continue };
            let Some(record) = self.store.cluster(cluster).await? else { break };
            let log = self.store.log(&id).await?;

            let impact = |step, phase| plan.step_impact(step, phase, &record.members);
            for (row, event) in rows.iter_mut().zip(events) {
                if row.operation.is_none() && is_planned(event.kind, event.member.as_deref(), at, &log, impact) {
                    row.operation = Some(id.clone());
                }
            }
        }
        Ok(rows)
    }
}
