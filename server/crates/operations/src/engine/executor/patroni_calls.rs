//! Adjusts Patroni's keys in restored data.

use super::StepExecutor;
use crate::error::OperationError;
use crate::plan::effect::{ClusterTarget, LaneLocation, PatroniState};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

impl StepExecutor {
    pub(super) async fn keep_patroni_state(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        scopes: &[PatroniState],
    ) -> Result<(), OperationError> {
        let client = self.member_client(cluster, 0).await?;
        for PatroniState { prefix, leader, paused } in scopes {
            let changed = client.keep_patroni_state(prefix, leader.as_deref(), *paused, TIMEOUT).await;
            let changed =
                changed.map_err(|error| OperationError::Verify(format!("cannot update {prefix}: {error}")))?;
            self.print(location, format!("{prefix}: {changed} of the restored keys changed"));
        }
        Ok(())
    }
}
