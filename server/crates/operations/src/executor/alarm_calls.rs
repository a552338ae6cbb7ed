//! Clears the alarms of a restored cluster that is not open to clients yet.

use super::StepExecutor;
use crate::{
    effect::{ClusterTarget, Place},
    error::OperationError,
    steps::restore::seconds_for,
};
use quorate_domain::cluster::{CORRUPT, NOSPACE};
use quorate_etcd::{Alarm, EtcdError, MemberClient, StatusReply};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);

/// A connection to a member, and the member's name.
type Member<'a> = (&'a str, MemberClient);

impl StepExecutor {
    /// See [`crate::effect::Effect::ClearAlarms`].
    pub(super) async fn clear_alarms(
        &self,
        place: &Place,
        cluster: &ClusterTarget,
        quota: u64,
        corrupt: bool,
    ) -> Result<(), OperationError> {
        let mut members: Vec<Member<'_>> = Vec::new();
        for (index, member) in cluster.members.iter().enumerate() {
            members.push((&member.name, self.reached(cluster, index).await?));
        }
        let Some((name, first)) = members.first() else { return Ok(()) };
        let alarms = first.status(DEADLINE).await.map_err(failed(name, "read the alarms"))?.alarms();
        let raised = |name: &str| alarms.iter().any(|alarm| alarm.name == name);
        if raised(CORRUPT) && !corrupt {
            return Err(OperationError::Verify(
                "The restored data has a CORRUPT alarm, which the plan did not show. Roll back and use an older snapshot, or inspect \
                 the data, run `etcdctl alarm disarm` on a member's host and retry"
                    .into(),
            ));
        }
        // Just below the quota, the test write would pass and the first client would raise the alarm again.
        let limit = if raised(NOSPACE) { quota / 10 * 9 } else { quota };
        if largest(&members).await? >= limit {
            self.reclaim_space(place, &members).await?;
            let size = largest(&members).await?;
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
        for alarm in first.status(DEADLINE).await.map_err(failed(name, "read the alarms"))?.alarms() {
            first.disarm(&alarm, DEADLINE).await.map_err(failed(name, "disarm an alarm"))?;
            let Alarm { member, name } = alarm;
            self.say(place, format!("disarmed the {name} alarm of member {member}"));
        }
        Ok(())
    }

    async fn reclaim_space(&self, place: &Place, members: &[Member<'_>]) -> Result<(), OperationError> {
        for member @ (name, client) in members {
            let before = status(member).await?.status;
            let deadline = super::seconds(seconds_for(before.db_size.0));
            client.compact(before.revision, deadline).await.map_err(failed(name, "compact the history"))?;
            client.defragment(deadline).await.map_err(failed(name, "defragment the database"))?;
            let (from, to) = (before.db_size.0 >> 20, status(member).await?.status.db_size.0 >> 20);
            self.say(place, format!("{name}: compacted and defragmented from {from} MiB to {to} MiB"));
        }
        Ok(())
    }
}

async fn status((name, client): &Member<'_>) -> Result<StatusReply, OperationError> {
    client.status(DEADLINE).await.map_err(failed(name, "read the status"))
}

async fn largest(members: &[Member<'_>]) -> Result<u64, OperationError> {
    let mut largest = 0;
    for member in members {
        largest = largest.max(status(member).await?.status.db_size.0);
    }
    Ok(largest)
}

fn failed(member: &str, action: &str) -> impl Fn(EtcdError) -> OperationError {
    move |error| OperationError::Verify(format!("{member}: cannot {action}: {error}"))
}
