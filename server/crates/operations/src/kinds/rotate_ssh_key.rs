//! The console's own SSH key is changed for another on every host that is entered with it. Invariant: at every moment each host is
//! entered with a key that it knows: the new one is used where it was seen to open, the old one goes out there and only there, and
//! stays with the console as long as one host needs it. No host is claimed, because nothing of the login but one line is touched: whatever works on
//! one goes on. How each part is done is `core::ssh_keys`'.

use crate::{
    context::Planner,
    effect::{Effect, Place, SshKeyWork, WhichKey},
    error::{OperationError, PlanError},
    plan::{Lane, Plan, Step},
    provision::login,
    steps::Part,
};
use futures::{StreamExt, stream};
use quorate_domain::{
    SshKeyId,
    host::{HostSummary, Trust},
    operation::OperationKind,
    plan::{Check, Verdict},
    ssh_key::RotateSshKeyParams,
    words::counted,
};
use quorate_remote::{Command, beside};
use std::time::Duration;

/// A host that is there answers much sooner.
const ANSWER: Duration = Duration::from_secs(10);
/// So many hosts are tried at once.
const AT_ONCE: usize = 32;
/// So many keys of before may be needed yet when another one is made: sshd gives up on whoever offers many (MaxAuthTries).
const MOST_BEFORE: usize = 1;
/// What to do about hosts that are left behind.
const LATER: &str =
    "This host keeps the previous key. When it is reachable, finish the rotation under Settings, SSH keys";

const KIND: OperationKind = OperationKind::RotateSshKey;

/// A host that is entered with one of the console's own keys.
struct Seen {
    host: HostSummary,
    /// Why it is not entered now.
    refused: Option<String>,
}

pub(super) async fn plan(planner: &Planner, params: RotateSshKeyParams) -> Result<Plan, PlanError> {
    let before = planner.inventory.ssh_keys_before().await?;
    if params.finish && before.is_empty() {
        return Err(PlanError::field(
            "finish",
            "All hosts already use the console's current key. There is no rotation to finish",
        ));
    }
    let (own, others): (Vec<_>, Vec<_>) =
        planner.inventory.all_hosts().await?.into_iter().partition(|host| own(host, &before));
    let due = own.into_iter().filter(|host| !params.finish || host.key.is_some());
    let seen = stream::iter(due).map(|host| async {
        let refused = enter(planner, &host).await.err().map(|error| error.to_string());
        Seen { host, refused }
    });
    compose(&params, &before, seen.buffered(AT_ONCE).collect().await, &others)
}

/// Whatever the command comes to, somebody is there to run it or to refuse: an open connection alone may be to a host that is off since.
async fn enter(planner: &Planner, host: &HostSummary) -> Result<(), OperationError> {
    let connected = planner.connect(&host.id, &host.name).await?;
    let asked = connected.run(Command::new(["true"]).deadline(ANSWER)).await;
    asked.map(drop).map_err(|source| OperationError::Host { host: host.name.clone(), source })
}

/// Whether a host is entered with one of the console's own keys.
fn own(host: &HostSummary, before: &[SshKeyId]) -> bool {
    host.key.as_ref().is_none_or(|key| before.contains(key))
}

fn compose(
    params: &RotateSshKeyParams,
    before: &[SshKeyId],
    seen: Vec<Seen>,
    others: &[HostSummary],
) -> Result<Plan, PlanError> {
    let reached: Vec<&HostSummary> = seen.iter().filter(|seen| seen.refused.is_none()).map(|seen| &seen.host).collect();
    let steps = steps(params.finish, &reached);
    let what = if params.finish { "Finish the rotation of" } else { "Rotate" };
    let on = if reached.is_empty() { String::new() } else { format!(" on {}", counted(reached.len() as u64, "host")) };
    let mut checks: Vec<Check> = seen.iter().map(reach).collect();
    if !params.finish && before.len() > MOST_BEFORE {
        let answer = format!("{} still in use", counted(before.len() as u64, "previous key"));
        let advice =
            "Finish the earlier rotations under Settings, SSH keys, or remove decommissioned hosts from the console";
        checks.insert(0, Check::new("keys_before", "", Verdict::Fail, answer, advice));
    }
    Ok(Plan {
        kind: KIND.name().into(),
        kind_version: KIND.traits().version,
        title: format!("{what} the console's SSH key{on}"),
        params: serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?,
        cluster: None,
        cluster_name: String::new(),
        hosts: Vec::new(),
        // What is forgotten does not come back.
        point_of_no_return: u32::try_from(steps.len()).ok().map(|steps| steps.saturating_sub(1)),
        steps,
        checks,
        warnings: warnings(params.finish),
        notes: notes(others),
        expected_seconds: 5,
        class: KIND.traits().class,
        confirm: None,
        logins: reached.into_iter().map(login).collect(),
    })
}

fn steps(finish: bool, hosts: &[&HostSummary]) -> Vec<Step> {
    let part = |work, undo: Option<SshKeyWork>| Part {
        actions: vec![Effect::SshKey(work).into()],
        undo: undo.map(|work| Effect::SshKey(work).into()).into_iter().collect(),
    };
    let here = |key: &str, title: &str, part| Step::of(key, title, vec![Lane::at(Place::Console, part)]);
    let on_hosts = |key: &str, title: &str, work, undo| {
        let lanes: Vec<Lane> = hosts.iter().map(|host| Lane::at(Place::of(host), part(work, Some(undo)))).collect();
        (!lanes.is_empty()).then(|| Step::of(key, title, lanes))
    };
    let renew = || {
        here("renew", "Generate a new key and keep the previous key", part(SshKeyWork::Renew, Some(SshKeyWork::Return)))
    };
    let (present, before) = (WhichKey::Present, WhichKey::Before);
    let mut steps: Vec<Step> = (!finish).then(renew).into_iter().collect();
    let title = "Add the new key to each host and test the login";
    steps.extend(on_hosts("let_in", title, SshKeyWork::LetIn(present), SshKeyWork::ShutOut(present)));
    let title = "Remove the previous key from hosts that accept the new key";
    steps.extend(on_hosts("shut_out", title, SshKeyWork::ShutOut(before), SshKeyWork::LetIn(before)));
    steps.push(here("forget", "Delete the previous key unless a host still needs it", part(SshKeyWork::Forget, None)));
    steps
}

fn reach(seen: &Seen) -> Check {
    let host = &seen.host;
    let (verdict, answer, advice) = match (&seen.refused, &host.trust) {
        (None, _) => (Verdict::Pass, format!("logged in to {}", host.target()), ""),
        (Some(_), Trust::Waiting { .. }) => (Verdict::Warn, "host key not trusted yet".into(), LATER),
        (Some(why), _) => (Verdict::Warn, beside(&host.name, why.clone()), LATER),
    };
    Check::new("entered", host.name.as_str(), verdict, answer, advice)
}

fn warnings(finish: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if !finish {
        let copies = "Console backups taken before this rotation contain only the previous key, which the hosts will no \
         longer accept. If automatic console backups are enabled, a new backup is taken immediately. \
         Otherwise, take one afterwards.";
        warnings.push(copies.to_owned());
    }
    warnings
}

fn notes(others: &[HostSummary]) -> Vec<String> {
    if others.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = others.iter().map(|host| host.name.as_str()).collect();
    vec![format!("These hosts use their own SSH keys and are not changed: {}.", names.join(", "))]
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::host;

    fn seen(n: u8, refused: Option<&str>) -> Seen {
        Seen { host: host(n), refused: refused.map(str::to_owned) }
    }

    fn compose(finish: bool, before: u8, seen: Vec<Seen>) -> Plan {
        let before: Vec<SshKeyId> = (0..before).map(|n| SshKeyId::from_random([n; 10])).collect();
        super::compose(&RotateSshKeyParams { finish }, &before, seen, &[]).expect("a plan")
    }

    /// Two hosts that answer and one that is off.
    pub(crate) fn sample_plan() -> Plan {
        compose(false, 0, vec![seen(1, None), seen(2, None), seen(3, Some("lab3: no answer"))])
    }

    fn keys(plan: &Plan) -> Vec<&str> {
        plan.steps.iter().map(|step| step.key.as_str()).collect()
    }

    #[test]
    fn hosts_that_are_not_entered_are_named_and_left_and_claim_nothing() {
        let plan = sample_plan();
        assert_eq!(keys(&plan), ["renew", "let_in", "shut_out", "forget"]);
        assert_eq!((plan.steps[1].lanes.len(), plan.hosts.len(), plan.point_of_no_return), (2, 0, Some(3)));
        let left = plan.checks.iter().find(|check| check.subject == "lab3").expect("a check");
        assert_eq!((left.verdict, left.answer.as_str(), left.advice.as_str()), (Verdict::Warn, "no answer", LATER));
        assert!(plan.startable());
    }

    #[test]
    fn what_was_left_is_finished_without_a_new_key_and_before_many_are_needed() {
        assert_eq!(keys(&compose(true, 2, vec![seen(3, None)])), ["let_in", "shut_out", "forget"]);
        assert_eq!(keys(&compose(true, 1, vec![seen(3, Some("off"))])), ["forget"]);
        assert!(compose(false, 1, vec![]).startable());
        assert!(!compose(false, 2, vec![]).startable(), "sshd would give up on a login that tries them all");
    }

    #[test]
    fn every_step_before_the_last_is_taken_back_by_its_opposite() {
        let plan = sample_plan();
        let undo = |step: usize| plan.steps[step].lanes[0].undo[0].effect.clone();
        assert_eq!(undo(0), Effect::SshKey(SshKeyWork::Return));
        assert_eq!(undo(1), Effect::SshKey(SshKeyWork::ShutOut(WhichKey::Present)));
        assert_eq!(undo(2), Effect::SshKey(SshKeyWork::LetIn(WhichKey::Before)));
        assert!(plan.steps[3].lanes[0].undo.is_empty());
    }
}
