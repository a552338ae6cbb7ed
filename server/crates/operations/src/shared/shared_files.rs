//! Checks whether a plan replaces TLS files or the binary of another etcd unit on a member's host, such as Kubespray's
//! `etcd-events.service`.

use crate::error::{CallError, PlanError};
use crate::inspection::discover;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{Effect, LaneLocation, PkiWork};
use crate::plan::{Lane, Plan};
use crate::planner::Planner;
use futures::future::join_all;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::{OperationKind as Kind, Replaces};
use std::collections::BTreeSet;

/// The consequence for another unit whose files an operation replaces.
#[derive(Clone, Copy)]
struct SharedFileImpact {
    replaces_binary: bool,
    verdict: Verdict,
    advice: &'static str,
}

impl SharedFileImpact {
    fn of(kind: Kind) -> Option<Self> {
        let (replaces_binary, verdict, advice) = match kind.replaces() {
            Replaces::Ca => (
                false,
                Verdict::Fail,
                "That unit's peers and clients do not trust the new CA. On every host, copy these files, configure \
                 that unit to use the copies, and restart it. Then plan again",
            ),
            Replaces::Certificates => (
                false,
                Verdict::Warn,
                "That unit serves the new certificate at once. Check that its peers and clients trust the issuer",
            ),
            Replaces::Binary => (
                true,
                Verdict::Warn,
                "That unit runs the new version after its next restart, and may fail to start after a downgrade or \
                 a skipped minor version. Give it its own copy of the binary first, or change its version too",
            ),
            Replaces::Nothing | Replaces::Keys | Replaces::Data => return None,
        };
        Some(Self { replaces_binary, verdict, advice })
    }

    /// The check for `member`, if the unit `other` uses any of the `replaced` paths.
    fn check(self, member: &str, replaced: &BTreeSet<String>, other: &MemberConfig) -> Option<Check> {
        let settings = other.settings().keys().filter(|name| name.ends_with("-file"));
        let used: BTreeSet<String> =
            settings.filter_map(|name| other.path(name)).chain([other.binary.clone()]).collect();
        let shared: Vec<&str> = used.intersection(replaced).map(String::as_str).collect();
        (!shared.is_empty()).then(|| {
            let message = format!("{} also uses {}, which this operation replaces", other.unit, shared.join(", "));
            Check::new(CheckKind::SharedFiles, member, self.verdict, message, self.advice)
        })
    }
}

/// The certificates, keys and CA files that `lanes` write.
fn written_tls_paths(lanes: &[&Lane]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for action in lanes.iter().flat_map(|lane| &lane.actions) {
        match &action.effect {
            Effect::Pki(PkiWork::WriteCertificate { certificate, key, .. }) => {
                paths.extend([certificate.clone(), key.clone()]);
            }
            Effect::Pki(PkiWork::WriteTrust { path, .. }) => {
                paths.insert(path.clone());
            }
            _ => {}
        }
    }
    paths
}

fn lanes_of<'p>(plan: &'p Plan, member: &ClusterMemberRecord) -> Vec<&'p Lane> {
    let lanes = plan.steps.iter().flat_map(|step| &step.lanes);
    lanes
        .filter(|lane| matches!(&lane.location, LaneLocation::Host { id, .. } if member.host.as_ref() == Some(id)))
        .collect()
}

impl Planner {
    /// Adds a check for each other running etcd unit that uses a file that `plan` replaces.
    pub(crate) async fn add_shared_file_checks(&self, kind: Kind, plan: &mut Plan) -> Result<(), PlanError> {
        let (Some(id), Some(impact)) = (&plan.cluster, SharedFileImpact::of(kind)) else { return Ok(()) };
        let Some(record) = self.clusters.cluster(id).await? else { return Ok(()) };
        let mut inspections = Vec::new();
        for member in &record.members {
            inspections.push(self.shared_file_checks(impact, member, lanes_of(plan, member)));
        }
        let results = join_all(inspections).await;
        for (member, result) in record.members.iter().zip(results) {
            plan.checks.extend(result.unwrap_or_else(|error| {
                let message = format!("cannot list the other etcd units on the host: {error}");
                let advice = "Check that no other unit uses the files that this operation replaces";
                vec![Check::new(CheckKind::SharedFiles, &member.name, Verdict::Warn, message, advice)]
            }));
        }
        Ok(())
    }

    async fn shared_file_checks(
        &self,
        impact: SharedFileImpact,
        member: &ClusterMemberRecord,
        lanes: Vec<&Lane>,
    ) -> Result<Vec<Check>, CallError> {
        let (Some(id), false) = (&member.host, lanes.is_empty()) else { return Ok(Vec::new()) };
        let host = self.connect(id, &member.name).await?;
        let servers = Box::pin(discover::processes(&host)).await?;
        let mut others: Vec<MemberConfig> = servers.into_iter().filter_map(|server| server.config).collect();
        // The console's temporary etcd runs as a transient unit, which is never started again.
        others.retain(|other| other.files().iter().all(|file| !file.path.starts_with("/run/systemd/transient/")));
        others.retain(|other| other.unit != member.layout.unit);
        let mut replaced = written_tls_paths(&lanes);
        if impact.replaces_binary && !others.is_empty() {
            replaced.insert(MemberConfig::read_layout(&host, &member.layout).await?.binary);
        }
        Ok(others.iter().filter_map(|other| impact.check(&member.name, &replaced, other)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_shared_with_another_unit_blocks_ca_rotation_but_only_warns_for_other_operations() {
        let other = MemberConfig::from_environment("ETCD_TRUSTED_CA_FILE=/tls/ca.pem\nETCD_CERT_FILE=/tls/own.pem\n");
        let verdict = |kind: Kind, path: &str| {
            let check = SharedFileImpact::of(kind)?.check("lab1", &BTreeSet::from([path.to_owned()]), &other)?;
            assert!(check.message.starts_with(&format!("etcd.service also uses {path}")), "{}", check.message);
            Some(check.verdict)
        };
        assert_eq!(verdict(Kind::RotateCa, "/tls/ca.pem"), Some(Verdict::Fail));
        assert_eq!(verdict(Kind::RotateCa, "/other/ca.pem"), None);
        assert_eq!(verdict(Kind::RenewCertificates, "/tls/own.pem"), Some(Verdict::Warn));
        assert_eq!(verdict(Kind::UpgradeCluster, "/usr/bin/etcd"), Some(Verdict::Warn));
    }
}
