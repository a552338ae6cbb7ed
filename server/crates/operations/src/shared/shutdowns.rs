//! No operation stops a voter if a shutdown that somebody else has scheduled would then cost quorum. The check runs in
//! the plan, and again before each restart, reboot and removal.

use crate::error::CallError;
use crate::plan::effect::{ClusterTarget, Condition, Effect, MemberCall, MemberRef, MemberTarget};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::planner::observe::Observation;
use futures::future::{Either, join_all, select};
use quorate_domain::MemberId;
use quorate_domain::clusters::quorum::{MembershipChange, Shutdown};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::{Disruption, OperationKind};
use quorate_remote::{Command, RemoteError};
use std::collections::BTreeMap;
use std::time::Duration;

const SCRIPT: &str = include_str!("shutdowns.sh");
const TIMEOUT: Duration = Duration::from_secs(5);
const ADVICE: &str = "Wait until that host is back, or cancel its shutdown with `shutdown -c`";

/// The seconds until each member's host shuts down, by member name. A host without a shutdown has no entry.
pub(crate) struct Schedules(BTreeMap<String, Result<u64, CallError>>);

impl Schedules {
    fn notices(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(member, seconds)| Shutdown::notice(member, *seconds.as_ref().ok()?))
    }

    /// The shutdowns of the responding members, and a warning for each of their hosts that could not be checked.
    pub fn of_responding(&self, observation: &Observation) -> (Vec<Shutdown>, Vec<String>) {
        let (mut shutdowns, mut warnings) = (Vec::new(), Vec::new());
        for (id, MemberTarget { name, .. }) in &observation.targets {
            match self.0.get(name) {
                Some(Ok(seconds)) => shutdowns.push(Shutdown { member: *id, seconds_left: *seconds }),
                Some(Err(error)) => {
                    warnings.push(format!("The host of {name} could not be checked for a scheduled shutdown: {error}."))
                }
                None => {}
            }
        }
        (shutdowns, warnings)
    }
}

/// The responding members except `stopped`.
pub(crate) fn remaining(observation: &Observation, stopped: MemberId) -> Vec<MemberTarget> {
    observation.targets.iter().filter(|(id, _)| **id != stopped).map(|(_, target)| target.clone()).collect()
}

struct Stop<'a> {
    cluster: &'a ClusterTarget,
    member: &'a MemberRef,
    change: fn(MemberId) -> MembershipChange,
}

fn stops_by_cluster(plan: &Plan) -> Vec<Vec<Stop<'_>>> {
    let mut stops = BTreeMap::<String, Vec<Stop<'_>>>::new();
    for effect in plan.effects() {
        let stop = match effect {
            Effect::Guard { condition: Condition::CanStop { cluster, member }, .. } => {
                Stop { cluster, member, change: MembershipChange::Restart }
            }
            Effect::Member { cluster, call: MemberCall::Remove(member), .. } => {
                Stop { cluster, member, change: MembershipChange::Remove }
            }
            _ => continue,
        };
        stops.entry(stop.cluster.name.clone()).or_default().push(stop);
    }
    stops.into_values().collect()
}

fn first_refusal(stops: &[Stop<'_>], observation: &Observation, shutdowns: &[Shutdown]) -> Option<Check> {
    let mut roster = observation.roster.clone();
    stops.iter().find_map(|stop| {
        let change = (stop.change)(observation.find(stop.member)?.id);
        let refusal = roster.shutdown_refusal(&change, shutdowns);
        if let MembershipChange::Remove(id) = change {
            roster = roster.without(id);
        }
        Some(Check::new(CheckKind::Quorum, &stop.cluster.name, Verdict::Fail, refusal?, ADVICE))
    })
}

/// What the scheduled shutdowns mean for a plan.
pub(crate) struct ShutdownChecks {
    refusals: Vec<Check>,
    warnings: Vec<String>,
}

impl ShutdownChecks {
    pub fn add_to(self, plan: &mut Plan) {
        plan.warnings.extend(self.warnings.into_iter().map(Warning::Risk));
        if !self.refusals.is_empty() {
            plan.checks.retain(|check| !check.is(CheckKind::Quorum) || check.verdict == Verdict::Fail);
            plan.checks.extend(self.refusals);
        }
    }
}

impl Planner {
    pub(crate) async fn check_shutdowns(&self, kind: OperationKind, plan: &Plan) -> ShutdownChecks {
        let (mut refusals, mut warnings) = (Vec::new(), Vec::new());
        for stops in stops_by_cluster(plan) {
            let cluster = stops[0].cluster;
            let mut others = cluster.members.clone();
            others.retain(|member| stops.iter().any(|stop| stop.member.name != member.name));

            let schedules = self.shutdown_schedules(&others).await;
            if schedules.0.is_empty() {
                continue;
            }
            // A restore must be able to start. Its guards still protect the restored cluster.
            if kind.disruption() == Disruption::ClusterDown {
                warnings.extend(
                    schedules.notices().map(|notice| format!("The operation can pause, because {notice}. {ADVICE}.")),
                );
                continue;
            }
            // The plan's own checks report a cluster that cannot be observed.
            let Ok(observation) = self.observe(cluster).await else { continue };
            let (shutdowns, unchecked) = schedules.of_responding(&observation);
            refusals.extend(first_refusal(&stops, &observation, &shutdowns));
            warnings.extend(unchecked);
        }
        ShutdownChecks { refusals, warnings }
    }

    /// Observes the cluster, and reads the schedules of the members other than `stopped` in the same round trip. They are
    /// returned only if exactly these members respond, so that a lost host delays nothing.
    pub(crate) async fn observe_with_schedules(
        &self,
        cluster: &ClusterTarget,
        stopped: Option<&MemberRef>,
    ) -> Result<(Observation, Option<Schedules>), CallError> {
        let Some(stopped) = stopped else { return Ok((self.observe(cluster).await?, None)) };
        let mut others = cluster.members.clone();
        others.retain(|member| member.name != stopped.name);

        let first = select(Box::pin(self.observe(cluster)), Box::pin(self.shutdown_schedules(&others))).await;
        let (observation, schedules) = match first {
            Either::Left((observation, reading)) => (observation?, Either::Left(reading)),
            Either::Right((schedules, observing)) => (observing.await?, Either::Right(std::future::ready(schedules))),
        };

        let is_expected = observation.find(stopped).is_some_and(|listed| {
            let responding = remaining(&observation, listed.id);
            responding.len() == others.len() && responding.iter().all(|member| others.contains(member))
        });
        let schedules = if is_expected { Some(schedules.await) } else { None };
        Ok((observation, schedules))
    }

    pub(crate) async fn shutdown_schedules(&self, members: &[MemberTarget]) -> Schedules {
        let reads: Vec<_> = members.iter().map(|member| self.seconds_until_shutdown(member)).collect();
        let results = join_all(reads).await;

        let entries = members.iter().zip(results);
        Schedules(entries.filter_map(|(member, result)| Some((member.name.clone(), result.transpose()?))).collect())
    }

    async fn seconds_until_shutdown(&self, member: &MemberTarget) -> Result<Option<u64>, CallError> {
        let Some(id) = &member.host else { return Ok(None) };
        let read = async {
            let host = self.connect(id, &member.name).await?;
            let output = host.run_ok(Command::script(SCRIPT, &[]).any_user()).await?;
            let seconds = output.text().trim().parse::<u64>().ok();
            Ok::<_, CallError>(seconds)
        };

        match tokio::time::timeout(TIMEOUT + self.pool.distance_allowance(Some(id)), read).await {
            Ok(Err(error)) if matches!(error.remote(), Some(RemoteError::ShuttingDown { .. })) => Ok(Some(0)),
            Ok(result) => result,
            Err(_) => Err("it does not respond to SSH".into()),
        }
    }
}
