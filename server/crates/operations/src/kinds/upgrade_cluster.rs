//! Upgrades and downgrades a cluster. Both first stage the target release and all intermediate releases on the hosts,
//! then restart one member at a time on each release.

mod nodes;
mod releases;
mod steps;
#[cfg(test)]
pub(crate) mod tests;

use crate::error::PlanError;
use crate::inspection::Part;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use crate::shared::upgrade_clients::{self, V2CleanupPlan};
use nodes::Node;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::install::{BinarySource, check_download_url};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::upgrade::{self, UpgradeParams};
use releases::Releases;

/// Plans `upgrade_cluster` or `downgrade_cluster`.
pub(super) async fn plan(planner: &Planner, kind: OperationKind, mut params: UpgradeParams) -> Result<Plan, PlanError> {
    if params.download_url.is_empty() {
        params.download_url = planner.environment.download_url();
    } else {
        check_download_url(&params.download_url).map_err(|reason| PlanError::field("download_url", reason))?;
    }
    if params.source == Some(BinarySource::Installed) {
        return Err(PlanError::field("source", "Use download, push or package"));
    }
    super::ensure_token(planner, &mut params.token)?;
    let record = membership::load_record(planner, &params.cluster).await?;
    let context = PlanningContext::inspect_parts(planner, record, &[Part::Config, Part::Binaries]).await?;
    let nodes = match nodes::of(&context) {
        Ok(nodes) => nodes,
        Err(failed) => {
            let mut plan = empty_plan(kind, &context, &params)?;
            plan.checks.extend(failed);
            return Ok(plan);
        }
    };
    let from = starting_version(kind, &nodes, params.version).map_err(|reason| PlanError::field("version", reason))?;
    let releases = releases::find(&nodes, from, &mut params).await?;
    let (path, override_client_checks) = (releases.path.as_slice(), params.ignore_client_checks);
    let (patroni, v2, storage_problem) = tokio::join!(
        upgrade_clients::patroni_checks(planner, &context, path, override_client_checks),
        upgrade_clients::plan_v2_cleanup(planner, &context, path, override_client_checks),
        planner.snapshots.backup_storage_problem(),
    );
    let mut plan = build_plan(kind, &context, &nodes, (from, &releases), &v2, &params)?;
    plan.checks.extend(patroni);
    plan.checks.extend(upgrade_clients::bypass_check(planner, &context, from, params.version).await);
    plan.checks.extend(storage_problem.map(|problem| {
        let advice = "The first step takes a snapshot. Fix the storage on the Backups page";
        Check::new(CheckKind::BackupStorage, "", Verdict::Fail, problem, advice)
    }));
    Ok(plan)
}

/// The running version that is furthest from the target. Versions are mixed after an operation that was finished
/// manually.
fn starting_version(kind: OperationKind, nodes: &[Node], target: Version) -> Result<Version, String> {
    let is_upgrade = kind == OperationKind::UpgradeCluster;
    if let Some(node) = nodes.iter().find(|node| if is_upgrade { node.running > target } else { node.running < target })
    {
        let (choice, other) = if is_upgrade { ("a later", "downgrade") } else { ("an earlier", "upgrade") };
        let name = node.member.name();
        return Err(format!("{name} runs etcd {}. Choose {choice} version, or {other} the cluster", node.running));
    }
    let running = nodes.iter().map(|node| node.running).filter(|running| *running != target);
    let from = if is_upgrade { running.min() } else { running.max() };
    let from = from.ok_or_else(|| format!("All members already run etcd {target}"))?;
    upgrade::intermediate_releases(from, target).map(|_| from)
}

fn empty_plan(kind: OperationKind, context: &PlanningContext, params: &UpgradeParams) -> Result<Plan, PlanError> {
    let verb = if kind == OperationKind::UpgradeCluster { "upgrade" } else { "downgrade" };
    let mut plan =
        super::base_plan(kind, context, format!("{}: {verb} to etcd {}", context.record.name, params.version), params)?;
    // Drop the common version check, whose only advice is to upgrade.
    plan.checks.retain(|check| !check.is(CheckKind::Version));
    Ok(plan)
}

fn build_plan(
    kind: OperationKind,
    context: &PlanningContext,
    nodes: &[Node],
    (from, releases): (Version, &Releases),
    v2: &V2CleanupPlan,
    params: &UpgradeParams,
) -> Result<Plan, PlanError> {
    let mut plan = empty_plan(kind, context, params)?;
    let path: Vec<String> = [from].iter().chain(&releases.path).map(Version::to_string).collect();
    plan.checks.push(Check::new(CheckKind::Path, "", Verdict::Pass, path.join(" → "), ""));
    // No choice of a patch release avoids the issues of the latest one.
    let unavoidable = params.version.latest_patch().map(Version::known_issues).unwrap_or_default();
    let issues = params.version.known_issues().into_iter().filter(|issue| !unavoidable.contains(issue));
    let issue_texts: Vec<&str> = issues.map(|issue| issue.text).collect();
    if !issue_texts.is_empty() {
        let (subject, advice) = (format!("etcd {}", params.version), "Prefer the newest release of a supported line");
        plan.checks.push(Check::new(CheckKind::KnownIssues, subject, Verdict::Warn, issue_texts.join(". "), advice));
    }
    plan.checks.extend(releases.checks.iter().chain(&v2.checks).cloned());
    plan.warnings.extend(releases.warnings.iter().cloned());
    if releases.source == BinarySource::Package {
        plan.notes.push("The packages are installed last, which can restart each member once more.".into());
    }
    if from < Version::OLDEST_MANAGED && context.record.access.is_some() {
        plan.warnings.push(Warning::Risk(
            "If authentication is enabled, do not add users or change passwords during the upgrade: etcd 3.5 writes \
             these changes in a format that 3.4 cannot read."
                .into(),
        ));
    }
    for node in nodes {
        plan.checks.push(membership::restart_check(context, node.member));
        plan.checks.extend(node.checks(releases.path.len()));
        plan.hosts.extend(node.member.host.as_ref().map(|host| host.id.clone()));
    }
    plan.notes.push("A member that fails on a release gets its previous binaries and settings back.".into());
    steps::add_steps(&mut plan, context, nodes, releases, v2, &params.token);
    plan.confirm = membership::restart_is_an_outage(context, 0).then(|| context.record.name.clone());
    plan.expected_seconds = u32::try_from(releases.path.len() * (8 + 3 * nodes.len())).unwrap_or(u32::MAX);
    Ok(plan)
}
