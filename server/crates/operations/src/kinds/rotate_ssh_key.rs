//! Rotates the console's SSH key on every host that uses it. `core::ssh_keys` implements the stages.
//!
//! The console always keeps a working key for each host: the previous key is removed only where the new key has been
//! tested, and stays stored while any host needs it. No host is locked, because only one line of `authorized_keys`
//! changes.

use crate::error::{OperationError, PlanError};
use crate::plan::effect::{Effect, LaneLocation, SshKeySlot, SshKeyWork};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step};
use crate::planner::Planner;
use crate::shared::provision::login;
use futures::{StreamExt, stream};
use quorate_domain::SshKeyId;
use quorate_domain::hosts::ssh_key::RotateSshKeyParams;
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::pluralize;
use quorate_remote::{Command, strip_host_prefix};
use std::time::Duration;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONCURRENT_LOGINS: usize = 32;
/// The number of previous keys that may still be in use when a rotation starts. sshd disconnects a client that offers
/// too many keys (`MaxAuthTries`).
const MAX_PREVIOUS_KEYS: usize = 1;
const FINISH_LATER_ADVICE: &str =
    "This host keeps the previous key. When it is reachable, finish the rotation under Settings, SSH keys";

const KIND: OperationKind = OperationKind::RotateSshKey;

struct LoginProbe {
    host: HostSummary,
    error: Option<String>,
}

pub(super) async fn plan(planner: &Planner, params: RotateSshKeyParams) -> Result<Plan, PlanError> {
    let previous_keys = planner.hosts.previous_ssh_keys().await?;
    if params.finish && previous_keys.is_empty() {
        return Err(PlanError::field(
            "finish",
            "All hosts already use the console's current key. There is no rotation to finish",
        ));
    }
    let (console_key_hosts, other_hosts): (Vec<_>, Vec<_>) =
        planner.hosts.all_hosts().await?.into_iter().partition(|host| uses_console_key(host, &previous_keys));
    let hosts_to_rotate = console_key_hosts.into_iter().filter(|host| !params.finish || host.key.is_some());
    let probes = stream::iter(hosts_to_rotate).map(|host| async {
        let error = test_login(planner, &host).await.err().map(|error| error.to_string());
        LoginProbe { host, error }
    });
    build_plan(&params, &previous_keys, probes.buffered(MAX_CONCURRENT_LOGINS).collect().await, &other_hosts)
}

/// Tests the login by running a command, because a pooled connection can appear open after the host has gone down. The
/// exit status does not matter.
async fn test_login(planner: &Planner, host: &HostSummary) -> Result<(), OperationError> {
    let connected = planner.connect(&host.id, &host.name).await?;
    let result = connected.run(Command::new(["true"]).deadline(LOGIN_TIMEOUT)).await;
    result.map(drop).map_err(|source| OperationError::Host { host: host.name.clone(), source })
}

fn uses_console_key(host: &HostSummary, previous_keys: &[SshKeyId]) -> bool {
    host.key.as_ref().is_none_or(|key| previous_keys.contains(key))
}

fn build_plan(
    params: &RotateSshKeyParams,
    previous_keys: &[SshKeyId],
    probes: Vec<LoginProbe>,
    own_key_hosts: &[HostSummary],
) -> Result<Plan, PlanError> {
    let reachable: Vec<&HostSummary> =
        probes.iter().filter(|probe| probe.error.is_none()).map(|probe| &probe.host).collect();
    let steps = steps(params.finish, &reachable);
    let verb = if params.finish { "Finish the rotation of" } else { "Rotate" };
    let host_count =
        if reachable.is_empty() { String::new() } else { format!(" on {}", pluralize(reachable.len() as u64, "host")) };
    let mut checks: Vec<Check> = probes.iter().map(login_check).collect();
    if !params.finish && previous_keys.len() > MAX_PREVIOUS_KEYS {
        let message = format!("{} still in use", pluralize(previous_keys.len() as u64, "previous key"));
        let advice =
            "Finish the earlier rotations under Settings, SSH keys, or remove decommissioned hosts from the console";
        checks.insert(0, Check::new(CheckKind::PreviousSshKeys, "", Verdict::Fail, message, advice));
    }
    Ok(Plan {
        // A deleted key cannot be restored.
        point_of_no_return: u32::try_from(steps.len()).ok().map(|steps| steps.saturating_sub(1)),
        steps,
        checks,
        notes: backup_note(params.finish).into_iter().chain(notes(own_key_hosts)).collect(),
        logins: reachable.into_iter().map(login).collect(),
        ..Plan::new(KIND, format!("{verb} the console's SSH key{host_count}"), serde_json::to_value(params)?)
    })
}

fn steps(finish: bool, hosts: &[&HostSummary]) -> Vec<Step> {
    let actions = |work, undo: Option<SshKeyWork>| ReversibleActions {
        actions: vec![Effect::SshKey(work).into()],
        undo: undo.map(|work| Effect::SshKey(work).into()).into_iter().collect(),
    };
    let console_step =
        |key: &str, title: &str, actions| Step::new(key, title, vec![Lane::new(LaneLocation::Console, actions)]);
    let hosts_step = |key: &str, title: &str, work, undo| {
        let lanes: Vec<Lane> =
            hosts.iter().map(|host| Lane::new(LaneLocation::for_host(host), actions(work, Some(undo)))).collect();
        (!lanes.is_empty()).then(|| Step::new(key, title, lanes))
    };
    let renew = || {
        console_step(
            "renew",
            "Generate a new key and keep the previous key",
            actions(SshKeyWork::Renew, Some(SshKeyWork::Revert)),
        )
    };
    let (current, previous) = (SshKeySlot::Current, SshKeySlot::Previous);
    let mut steps: Vec<Step> = (!finish).then(renew).into_iter().collect();
    let title = "Add the new key to each host and test the login";
    steps.extend(hosts_step("let_in", title, SshKeyWork::Authorize(current), SshKeyWork::Revoke(current)));
    let title = "Remove the previous key from hosts that accept the new key";
    steps.extend(hosts_step("shut_out", title, SshKeyWork::Revoke(previous), SshKeyWork::Authorize(previous)));
    steps.push(console_step(
        "forget",
        "Delete the previous key unless a host still needs it",
        actions(SshKeyWork::DeleteUnused, None),
    ));
    steps
}

fn login_check(probe: &LoginProbe) -> Check {
    let host = &probe.host;
    let (verdict, message, advice) = match (&probe.error, &host.trust) {
        (None, _) => (Verdict::Pass, format!("logged in to {}", host.target()), ""),
        (Some(_), Trust::Waiting { .. }) => (Verdict::Warn, "host key not trusted yet".into(), FINISH_LATER_ADVICE),
        (Some(reason), _) => (Verdict::Warn, strip_host_prefix(&host.name, reason.clone()), FINISH_LATER_ADVICE),
    };
    Check::new(CheckKind::SshLogin, host.name.as_str(), verdict, message, advice)
}

fn backup_note(finish: bool) -> Option<String> {
    let note = "Console backups taken before this rotation contain only the previous key, which the hosts will no longer \
        accept. If automatic console backups are enabled, a new backup is taken immediately. Otherwise, take one afterwards.";
    (!finish).then(|| note.to_owned())
}

fn notes(own_key_hosts: &[HostSummary]) -> Vec<String> {
    if own_key_hosts.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = own_key_hosts.iter().map(|host| host.name.as_str()).collect();
    vec![format!("These hosts use their own SSH keys and are not changed: {}.", names.join(", "))]
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::host;

    fn probe(n: u8, error: Option<&str>) -> LoginProbe {
        LoginProbe { host: host(n), error: error.map(str::to_owned) }
    }

    fn plan_for(finish: bool, previous_keys: u8, probes: Vec<LoginProbe>) -> Plan {
        let previous_keys: Vec<SshKeyId> = (0..previous_keys).map(|n| SshKeyId::from_random([n; 10])).collect();
        super::build_plan(&RotateSshKeyParams { finish }, &previous_keys, probes, &[]).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(false, 0, vec![probe(1, None), probe(2, None), probe(3, Some("lab3: no answer"))])
    }

    fn keys(plan: &Plan) -> Vec<&str> {
        plan.steps.iter().map(|step| step.key.as_str()).collect()
    }

    #[test]
    fn unreachable_hosts_are_reported_and_no_host_is_locked() {
        let plan = sample_plan();
        assert_eq!(keys(&plan), ["renew", "let_in", "shut_out", "forget"]);
        assert_eq!((plan.steps[1].lanes.len(), plan.hosts.len(), plan.point_of_no_return), (2, 0, Some(3)));
        let check = plan.checks.iter().find(|check| check.subject == "lab3").expect("a check");
        assert_eq!(
            (check.verdict, check.message.as_str(), check.advice.as_str()),
            (Verdict::Warn, "no answer", FINISH_LATER_ADVICE)
        );
        assert!(plan.can_start());
    }

    #[test]
    fn finishing_a_rotation_creates_no_key_and_two_previous_keys_block_a_new_rotation() {
        assert_eq!(keys(&plan_for(true, 2, vec![probe(3, None)])), ["let_in", "shut_out", "forget"]);
        assert_eq!(keys(&plan_for(true, 1, vec![probe(3, Some("off"))])), ["forget"]);
        assert!(plan_for(false, 1, vec![]).can_start());
        assert!(!plan_for(false, 2, vec![]).can_start(), "too many keys would exceed MaxAuthTries");
    }

    #[test]
    fn every_ssh_key_rotation_step_except_the_last_can_be_rolled_back() {
        let plan = sample_plan();
        let undo = |step: usize| plan.steps[step].lanes[0].undo[0].effect.clone();
        assert_eq!(undo(0), Effect::SshKey(SshKeyWork::Revert));
        assert_eq!(undo(1), Effect::SshKey(SshKeyWork::Revoke(SshKeySlot::Current)));
        assert_eq!(undo(2), Effect::SshKey(SshKeyWork::Authorize(SshKeySlot::Previous)));
        assert!(plan.steps[3].lanes[0].undo.is_empty());
    }
}
