//! Reads a cluster's current users: from etcd's API if it has quorum, and otherwise from its members' databases.

use crate::error::PlanError;
use crate::inspection::survivor;
use crate::plan::effect::{ClusterTarget, UserSource};
use crate::planner::Planner;
use crate::shared::restoring::inspect::{LiveStatus, MemberHost};
use crate::shared::restoring::source;
use futures::future::join_all;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::auth::EtcdAuth;
use quorate_domain::etcd::restored_auth::{AuthState, SnapshotAuth};
use std::cmp::Reverse;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct CurrentAuth {
    /// `None` if neither the cluster nor any member's database can be read.
    pub users: Option<(UserSource, SnapshotAuth)>,
    /// Authentication is on, or was on when the cluster last had its data.
    pub was_enabled: bool,
    /// Authentication is known to have been on at some time.
    pub was_ever_enabled: bool,
    /// The cluster has lost its data since the snapshot, so any client may have created these users.
    pub follows_loss: bool,
    /// The console has just used the cluster as `root`, with authentication on.
    pub accepts_console: bool,
    pub password_changes: BTreeMap<String, Timestamp>,
}

impl CurrentAuth {
    pub async fn read(
        planner: &Planner,
        record: &ClusterRecord,
        live: Option<&LiveStatus>,
        member_hosts: &[MemberHost],
        snapshot: Option<&Snapshot>,
    ) -> Result<Self, PlanError> {
        let follows_loss = snapshot.is_some_and(|snapshot| !snapshot.after_loss)
            && source::catalog(planner, &record.id).await?.lost_histories().next().is_some();
        let from_api = read_from_api(planner, record, live).await;
        let accepts_console = from_api.as_ref().is_some_and(|(_, users)| users.auth.enabled);
        let users = if from_api.is_some() { from_api } else { read_from_hosts(planner, member_hosts).await };

        let history = planner.secrets.auth_history(&record.id).await?;
        let has_login = super::load_access(planner, record.access.as_ref()).await.login().is_some();
        let was_enabled = match (&users, history.state) {
            (Some((_, users)), _) if users.auth.enabled => true,
            (Some((_, users)), _) if !follows_loss && !users.auth.users.is_empty() => false,
            (_, Some(state)) => state == AuthState::Enabled,
            // The cluster may have lost its data, or may never have needed the login.
            (Some(_), None) => has_login && is_enabled_in_last_snapshot(planner, record).await,
            (None, None) => has_login,
        };
        let (was_ever_enabled, password_changes) = (was_enabled || history.state.is_some(), history.password_changes);
        Ok(Self { users, was_enabled, was_ever_enabled, follows_loss, accepts_console, password_changes })
    }

    /// etcd's API returns no hashes.
    pub async fn with_password_hashes(mut self, planner: &Planner, member_hosts: &[MemberHost]) -> Self {
        if let Some((_, users)) = self.users.as_mut().filter(|(_, users)| users.auth.enabled)
            && let Some((_, stored)) = read_from_hosts(planner, member_hosts).await
        {
            users.password_hashes = stored.password_hashes;
        }
        self
    }

    pub fn auth(&self) -> Option<&EtcdAuth> {
        self.users.as_ref().map(|(_, users)| &users.auth)
    }
}

async fn read_from_api(
    planner: &Planner,
    record: &ClusterRecord,
    live: Option<&LiveStatus>,
) -> Option<(UserSource, SnapshotAuth)> {
    let (observation, voters) = (live?.observation.as_ref().ok()?, &live?.responding_voters);
    let auth = planner.leader_client(&ClusterTarget::from(record), observation).await.ok()?.auth_state().await.ok()?;

    // A member that is cut off responds too, and may lack the last change.
    let is_healthy = |name: &&String| observation.roster.members.iter().any(|m| m.healthy && m.name == **name);
    let member = voters.iter().find(is_healthy)?.clone();
    Some((UserSource::SafetySnapshot { member, cluster: None }, SnapshotAuth { auth, ..SnapshotAuth::default() }))
}

async fn read_from_hosts(planner: &Planner, member_hosts: &[MemberHost]) -> Option<(UserSource, SnapshotAuth)> {
    let read = async |MemberHost { member, host, .. }: &MemberHost| {
        let connection = planner.connect(&host.id, &host.name).await.ok()?;
        let buckets = survivor::stored_users(&connection, &member.data_dir).await.ok()?;
        let source = UserSource::DataDir {
            host: host.id.clone(),
            host_name: host.name.clone(),
            directory: member.data_dir.clone(),
        };
        Some((buckets.revision(), source, buckets.decode().ok()?))
    };
    let found = join_all(member_hosts.iter().filter(|host| host.inspection.is_ok()).map(read)).await;
    let (_, source, users) = found.into_iter().flatten().min_by_key(|(revision, ..)| Reverse(*revision))?;
    Some((source, users))
}

async fn is_enabled_in_last_snapshot(planner: &Planner, record: &ClusterRecord) -> bool {
    let snapshots = planner.snapshots.usable_snapshots(&record.id).await.unwrap_or_default();
    let has_keys = |snapshot: &Snapshot| snapshot.content.as_ref().is_none_or(|content| content.keys.0 > 0);
    match snapshots.iter().find(|snapshot| !snapshot.after_loss && has_keys(snapshot)) {
        Some(snapshot) => planner.snapshots.snapshot_auth(snapshot).await.is_none_or(|stored| stored.auth.enabled),
        None => false,
    }
}
