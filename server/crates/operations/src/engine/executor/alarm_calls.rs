//! Clears the alarms of a restored cluster that is not open to clients yet.

use super::StepExecutor;
use crate::error::OperationError;
use crate::plan::effect::{ClusterTarget, LaneLocation};
use crate::plan::steps::restore::processing_timeout_seconds;
use quorate_domain::clusters::{CORRUPT, NOSPACE};
use quorate_etcd::{Alarm, EtcdError, MemberClient, StatusReply};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);

type NamedClient<'a> = (&'a str, MemberClient);

impl StepExecutor {
    /// See [`crate::plan::effect::Effect::ClearAlarms`].
    pub(super) async fn clear_alarms(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        quota: u64,
        may_disarm_corrupt: bool,
    ) -> Result<(), OperationError> {
        let mut members: Vec<NamedClient<'_>> = Vec::new();
        for (index, member) in cluster.members.iter().enumerate() {
            members.push((&member.name, self.member_client(cluster, index).await?));
        }
        let Some((name, first)) = members.first() else { return Ok(()) };
        let alarms = first.status(DEADLINE).await.map_err(etcd_error(name, "read the alarms"))?.alarms();
        let is_raised = |name: &str| alarms.iter().any(|alarm| alarm.name == name);
        if is_raised(CORRUPT) && !may_disarm_corrupt {
            return Err(OperationError::Verify(
                "The restored data has a CORRUPT alarm, which the plan did not show. Roll back and use an older snapshot, or inspect \
                 the data, run `etcdctl alarm disarm` on a member's host and retry"
                    .into(),
            ));
        }
        // Keep 10% headroom after NOSPACE. With a database just below the quota, the test write would pass and the
        // first client write would raise the alarm again.
        let limit = if is_raised(NOSPACE) { quota / 10 * 9 } else { quota };
        if largest_db_size(&members).await? >= limit {
            self.reclaim_space(location, &members).await?;
            let size = largest_db_size(&members).await?;
            if size >= quota {
                return Err(OperationError::Verify(format!(
                    "The live keys need {} MiB after compaction and defragmentation, but the quota is {} MiB. Roll back, raise \
                     quota-backend-bytes and restore again",
                    size >> 20,
                    quota >> 20
                )));
            }
        }
        // Read again: a request against a full database raises a new alarm.
        for alarm in first.status(DEADLINE).await.map_err(etcd_error(name, "read the alarms"))?.alarms() {
            first.disarm(&alarm, DEADLINE).await.map_err(etcd_error(name, "disarm an alarm"))?;
            let Alarm { member, name } = alarm;
            self.print(location, format!("disarmed the {name} alarm of member {member}"));
        }
        Ok(())
    }

    async fn reclaim_space(&self, location: &LaneLocation, members: &[NamedClient<'_>]) -> Result<(), OperationError> {
        for member @ (name, client) in members {
            let before = status(member).await?.status;
            let deadline = super::seconds(processing_timeout_seconds(before.db_size.0));
            client.compact(before.revision, deadline).await.map_err(etcd_error(name, "compact the history"))?;
            client.defragment(deadline).await.map_err(etcd_error(name, "defragment the database"))?;
            let (from, to) = (before.db_size.0 >> 20, status(member).await?.status.db_size.0 >> 20);
            self.print(location, format!("{name}: compacted and defragmented from {from} MiB to {to} MiB"));
        }
        Ok(())
    }
}

async fn status((name, client): &NamedClient<'_>) -> Result<StatusReply, OperationError> {
    client.status(DEADLINE).await.map_err(etcd_error(name, "read the status"))
}

async fn largest_db_size(members: &[NamedClient<'_>]) -> Result<u64, OperationError> {
    let replies = futures::future::try_join_all(Vec::from_iter(members.iter().map(status))).await?;
    Ok(replies.iter().map(|reply| reply.status.db_size.0).max().unwrap_or(0))
}

fn etcd_error(member: &str, action: &str) -> impl Fn(EtcdError) -> OperationError {
    move |error| OperationError::Verify(format!("{member}: cannot {action}: {error}"))
}
