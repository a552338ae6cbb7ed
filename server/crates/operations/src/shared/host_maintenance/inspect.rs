//! Inspects the hosts that will go down, with all their clusters and Patroni nodes.

use crate::error::{CallError, PlanError};
use crate::plan::effect::ClusterTarget;
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use futures::future::{join_all, try_join_all};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::clusters::patroni::PatroniScope;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::{ClusterId, HostId};
use quorate_remote::Command;
use std::time::Duration;

const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";
pub(super) const REPLICATES_SCRIPT: &str = "grep -qsaE '^postgres: .*wal(receiver|sender)' /proc/[0-9]*/cmdline";
const MAX_WAIT_MINUTES: u32 = 1440;

pub(crate) struct MaintenanceInspection {
    /// The requested cluster comes first.
    pub clusters: Vec<PlanningContext>,
    pub hosts: Vec<MaintenanceHost>,
    pub checks: Vec<Check>,
    pub accepted: Vec<RebootRisk>,
    pub wait_seconds: u32,
}

pub(crate) struct MaintenanceHost {
    pub summary: HostSummary,
    pub boot_id: String,
    /// Whether PostgreSQL on the host sends or receives WAL.
    pub replicates: bool,
    /// Whether a Patroni node that uses the requested cluster runs on the host.
    pub is_database_host: bool,
    /// The host's Patroni nodes that work now.
    pub patroni: Vec<HostedNode>,
}

pub(crate) struct HostedNode {
    pub cluster: ClusterTarget,
    pub scope: PatroniScope,
    pub name: String,
}

#[quorate_macros::boxed_futures]
impl MaintenanceInspection {
    /// `selected` is empty for the hosts of all members. A selected host needs no member.
    pub async fn inspect(
        planner: &Planner,
        cluster: &ClusterId,
        selected: &[HostId],
        accepted: &[RebootRisk],
        wait_minutes: u32,
    ) -> Result<Self, PlanError> {
        if !(1..=MAX_WAIT_MINUTES).contains(&wait_minutes) {
            return Err(PlanError::field("wait_minutes", format!("Enter 1 to {MAX_WAIT_MINUTES} minutes")));
        }
        let hosts = select_hosts(planner, &membership::load_record(planner, cluster).await?, selected).await?;

        let mut ids: Vec<&ClusterId> = hosts.iter().flat_map(|host| &host.clusters).chain([cluster]).collect();
        ids.sort_by_key(|id| (*id != cluster, id.as_str()));
        ids.dedup();
        let inspections: Vec<_> = ids.into_iter().map(|id| PlanningContext::inspect(planner, id)).collect();
        let clusters = try_join_all(inspections).await?;

        let inspections: Vec<_> =
            hosts.into_iter().map(|host| inspect_host(planner, host, &clusters, accepted)).collect();
        let (hosts, checks): (Vec<_>, Vec<_>) = join_all(inspections).await.into_iter().unzip();
        let mut inspection = Self {
            clusters,
            hosts,
            checks: checks.concat(),
            accepted: accepted.to_vec(),
            wait_seconds: wait_minutes * 60,
        };

        inspection.find_patroni(planner).await?;
        Ok(inspection)
    }
}

async fn select_hosts(
    planner: &Planner,
    record: &ClusterRecord,
    selected: &[HostId],
) -> Result<Vec<HostSummary>, PlanError> {
    let mut hosts = planner.hosts.all_hosts().await?;
    hosts.retain(
        |host| if selected.is_empty() { host.clusters.contains(&record.id) } else { selected.contains(&host.id) },
    );

    if let Some(id) = selected.iter().find(|id| hosts.iter().all(|host| host.id != **id)) {
        return Err(PlanError::field("hosts", format!("Host {id} is not registered")));
    }
    if hosts.is_empty() {
        return Err(PlanError::field("cluster", format!("No member of {} has a registered host", record.name)));
    }
    Ok(hosts)
}

async fn inspect_host(
    planner: &Planner,
    summary: HostSummary,
    clusters: &[PlanningContext],
    accepted: &[RebootRisk],
) -> (MaintenanceHost, Vec<Check>) {
    let name = summary.name.clone();
    let mut host = MaintenanceHost {
        summary,
        boot_id: String::new(),
        replicates: false,
        is_database_host: false,
        patroni: Vec::new(),
    };
    if let Err(error) = read_boot(planner, &mut host).await {
        return (
            host,
            vec![Check::new(CheckKind::Contact, name, Verdict::Fail, error, "Fix the connection to the host")],
        );
    }

    let mut members = Vec::new();
    for context in clusters {
        let records = host.members_of(context).filter_map(|member| member.record.as_ref());
        members.extend(records.map(|record| planner.boot_checks(&context.record.id, &record.name, accepted)));
    }
    let mut checks = join_all(members).await.concat();

    // A console in a container has the boot ID of its host too.
    if tokio::fs::read_to_string(BOOT_ID_PATH).await.is_ok_and(|own| own.trim() == host.boot_id) {
        let message = "the console runs on this host, so nothing alerts or continues until the host is back".into();
        checks.push(RebootRisk::ConsoleHost.check(accepted, &name, message, "Exclude the host"));
    }
    (host, checks)
}

async fn read_boot(planner: &Planner, host: &mut MaintenanceHost) -> Result<(), CallError> {
    let command = Command::script(r#"cat "$1" && sh -c "$2""#, &[BOOT_ID_PATH, REPLICATES_SCRIPT]);
    let connection = planner.connect(&host.summary.id, &host.summary.name).await?;
    let output = connection.run(command.root().deadline(Duration::from_secs(15))).await?;

    (host.boot_id, host.replicates) = (output.text().trim().to_owned(), output.status == 0);
    if host.boot_id.is_empty() { Err(format!("cannot read {BOOT_ID_PATH}").into()) } else { Ok(()) }
}
