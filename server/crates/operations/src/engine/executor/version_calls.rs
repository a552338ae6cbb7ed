//! Observes versions and calls etcd's downgrade API.

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::plan::effect::{ClusterTarget, LaneLocation, VersionState, downgrade_etcdctl_args, minor_version};
use futures::future::join_all;
use quorate_domain::etcd::version::Version;
use quorate_etcd::{EtcdError, MemberClient, Versions};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(5);
const FIRST_MINOR_WITH_STORAGE_VERSION: (u16, u16) = (3, 6);

impl StepExecutor {
    /// Whether `state` holds; the inner error says why not.
    ///
    /// # Errors
    /// `MemberDown` if `state` refers to a single member and that member does not respond.
    pub(super) async fn check_version(
        &self,
        cluster: &ClusterTarget,
        state: &VersionState,
    ) -> Result<Result<(), String>, OperationError> {
        let all_versions = || join_all(cluster.members.iter().map(|member| self.versions(cluster, &member.name)));
        Ok(match state {
            VersionState::Runs { member, version } => {
                let running = self.versions(cluster, member).await.map_err(OperationError::MemberDown)?.server;
                if running == *version { Ok(()) } else { Err(format!("{member} runs etcd {running}")) }
            }
            VersionState::Cluster { version, storage } => {
                cluster.members.iter().zip(all_versions().await).try_for_each(|(member, reported)| {
                    check_minor_version(reported?, *version, *storage)
                        .map_err(|reason| format!("{} reports {reason}", member.name))
                })
            }
            VersionState::Reversible { member, to } => {
                let reported = all_versions().await;
                let started =
                    cluster.members.iter().zip(&reported).any(|(m, versions)| m.name == *member && versions.is_ok());
                check_reversible(&reported.into_iter().flatten().collect::<Vec<_>>(), started, *to)
            }
            VersionState::Gates { member, gates } => {
                let client = self.client_by_name(cluster, member).await.map_err(OperationError::MemberDown)?;
                let reported = client.feature_gates(DEADLINE).await;
                let reported =
                    reported.map_err(|error| OperationError::MemberDown(CallError::context(member, error)))?;
                let mismatched_gate = gates.iter().find(|(name, enabled)| reported.get(name) != Some(enabled));
                mismatched_gate
                    .map_or(Ok(()), |(name, enabled)| Err(format!("{member} does not report {name}={enabled}")))
            }
        })
    }

    pub(super) async fn set_downgrade(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        to: Option<Version>,
    ) -> Result<(), OperationError> {
        self.print(location, format!("$ etcdctl {}", downgrade_etcdctl_args(to)));
        let observation = self.planner.observe(cluster).await.map_err(OperationError::MemberDown)?;
        let client = self.planner.leader_client(cluster, &observation).await.map_err(OperationError::MemberDown)?;
        // Skip the request if the cluster version is already lowered, because etcd would reject the target as invalid.
        // With `listen-client-http-urls`, the client URL does not serve `/version`, so the plan checks the versions
        // instead.
        if let Some(to) = to
            && client.versions(DEADLINE).await.is_ok_and(|reported| check_minor_version(reported, to, false).is_ok())
        {
            return Ok(());
        }
        client.set_downgrade(to, DEADLINE).await.map_err(to_operation_error)
    }

    /// Makes every member write the voting members to its v3 store.
    pub(super) async fn save_members(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
    ) -> Result<(), OperationError> {
        let observation = self.planner.observe(cluster).await.map_err(OperationError::MemberDown)?;
        let client = self.planner.leader_client(cluster, &observation).await.map_err(OperationError::MemberDown)?;
        for member in observation.list.members.iter().filter(|member| !member.is_learner) {
            self.print(
                location,
                format!("$ etcdctl member update {} --peer-urls={}", member.id, member.peer_urls.join(",")),
            );
            client.rewrite_member_record(member, DEADLINE).await.map_err(to_operation_error)?;
        }
        Ok(())
    }

    async fn versions(&self, cluster: &ClusterTarget, member: &str) -> Result<Versions, CallError> {
        let client = self.client_by_name(cluster, member).await?;
        client.versions(DEADLINE).await.map_err(|error| CallError::context(member, error))
    }

    async fn client_by_name(&self, cluster: &ClusterTarget, name: &str) -> Result<MemberClient, CallError> {
        let member = cluster.members.iter().find(|member| member.name == name);
        let member = member.ok_or_else(|| format!("{name} is not a member of {}", cluster.name))?;
        self.planner.client(cluster, member).await.map_err(|error| CallError::context(name, error))
    }
}

fn to_operation_error(error: EtcdError) -> OperationError {
    if error.is_transient() {
        OperationError::MemberDown(error.into())
    } else {
        OperationError::Verify(error.to_string())
    }
}

fn check_minor_version(reported: Versions, expected: Version, storage: bool) -> Result<(), String> {
    let check = |label: &str, actual: Option<Version>| match actual {
        Some(actual) if actual.major_minor() == expected.major_minor() => Ok(()),
        Some(actual) => Err(format!("{label} version {}", minor_version(actual))),
        None => Err(format!("no {label} version")),
    };
    check("cluster", reported.cluster)?;
    if storage && reported.server.major_minor() >= FIRST_MINOR_WITH_STORAGE_VERSION {
        check("storage", reported.storage)
    } else {
        Ok(())
    }
}

/// Checks that an upgrade can still be rolled back to `to`. The leader raises the cluster version within seconds after
/// the last member has started on the new minor version.
fn check_reversible(responding: &[Versions], started: bool, to: Version) -> Result<(), String> {
    if let Some(raised) =
        responding.iter().filter_map(|member| member.cluster).find(|v| v.major_minor() > to.major_minor())
    {
        return Err(format!("the cluster version is {}", minor_version(raised)));
    }
    if started && responding.iter().all(|member| member.server.major_minor() > to.major_minor()) {
        return Err(format!("no member runs etcd {} any more", minor_version(to)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD_VERSION: Version = Version::new(3, 5, 36);
    const NEW_VERSION: Version = Version::new(3, 6, 17);

    fn member(server: Version, cluster: Version) -> Versions {
        Versions { server, cluster: Some(cluster), storage: None }
    }

    #[test]
    fn upgrade_is_reversible_until_the_last_member_starts() {
        let (old, new) = (member(OLD_VERSION, OLD_VERSION), member(NEW_VERSION, OLD_VERSION));
        assert_eq!(check_reversible(&[new, new, old], true, OLD_VERSION), Ok(()));
        assert_eq!(check_reversible(&[new, new], false, OLD_VERSION), Ok(()), "the last member did not start");
        assert_eq!(check_reversible(&[], false, OLD_VERSION), Ok(()), "the only member did not start");
        assert!(check_reversible(&[new, new, new], true, OLD_VERSION).is_err());
        assert!(
            check_reversible(&[member(NEW_VERSION, NEW_VERSION), new], false, OLD_VERSION).is_err(),
            "the last member started and then exited"
        );
    }

    #[test]
    fn downgrade_waits_for_the_storage_version_where_supported() {
        let migrating = Versions { storage: Some(NEW_VERSION), ..member(NEW_VERSION, OLD_VERSION) };
        assert_eq!(check_minor_version(migrating, OLD_VERSION, true), Err("storage version 3.6".into()));
        assert_eq!(check_minor_version(migrating, OLD_VERSION, false), Ok(()));
        assert_eq!(check_minor_version(member(OLD_VERSION, OLD_VERSION), OLD_VERSION, true), Ok(()));
    }
}
