//! Changes a member's peer or client URL.
//!
//! The peer URL is updated in etcd first, so that a rejected request leaves the member running. Then the member's
//! configuration is written, it restarts, and the other members' files are updated. In between, requests try both the
//! old and the new address. A rollback reverts the request, the file and the restart, in that order.

pub(super) mod certificate;
mod preflight_checks;
#[cfg(test)]
pub(crate) mod tests;

use crate::error::PlanError;
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::effect::{
    Action, ClusterTarget, ClusterUpdate, LEARNER_PROMOTION_BUG, LaneLocation, MemberCall, MemberRef,
};
use crate::plan::steps::{ReversibleActions, start_marker};
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use preflight_checks::UrlPreflight;
use quorate_domain::clusters::{ClusterMemberRecord, client_url};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::{UpdateUrlsParams, listen_urls};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

const KIND: OperationKind = OperationKind::UpdateMemberUrls;

pub(super) async fn plan(planner: &Planner, mut params: UpdateUrlsParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    complete_params(&context, &mut params)?;
    let preflight = match context.find_member("member", params.member)? {
        Some(member) => UrlPreflight::run(planner, &context, member, &params).await,
        None => UrlPreflight::default(),
    };
    build_plan(&context, &params, preflight)
}

/// Fills in the unchanged URLs and validates the new ones.
fn complete_params(context: &PlanningContext, params: &mut UpdateUrlsParams) -> Result<(), PlanError> {
    let Some(member) = context.find_member("member", params.member)? else { return Ok(()) };
    let MemberRef { peer_url, client_url, .. } = member.member_ref();
    params.fill_defaults(&peer_url, &client_url);
    let mut other_member_urls = Vec::new();
    for other in context.members.iter().filter(|other| other.listed.id != params.member) {
        other_member_urls.extend(other.listed.peer_urls.iter().chain(&other.listed.client_urls).cloned());
    }
    let errors = params.validate(&peer_url, &client_url, context.record.scheme, &other_member_urls);
    if errors.is_empty() { Ok(()) } else { Err(PlanError::Invalid(errors)) }
}

/// The client URL that the console uses after the change. If the member advertises a wildcard address, the host is
/// taken from the peer URL.
fn new_client_url(member: &ClusterMember, params: &UpdateUrlsParams) -> String {
    let unchanged = member.member_ref().client_url == params.client_url;
    let advertised = if unchanged { &member.listed.client_urls[..] } else { std::slice::from_ref(&params.client_url) };
    client_url(advertised, std::slice::from_ref(&params.peer_url), None).unwrap_or_else(|| params.client_url.clone())
}

fn build_plan(
    context: &PlanningContext,
    params: &UpdateUrlsParams,
    preflight: UrlPreflight,
) -> Result<Plan, PlanError> {
    let Some(member) = context.find_member("member", params.member)? else {
        return super::base_plan(KIND, context, "Change member URLs".into(), params);
    };
    let name = member.name();
    let mut plan =
        super::base_plan(KIND, context, format!("{}: change the URLs of {name}", context.record.name), params)?;
    let change = UrlChange::new(context, member, params);
    if !change.changes_peer_url() && !change.changes_client_url() {
        let message = "the member already has these URLs";
        plan.checks.push(Check::new(
            CheckKind::Urls,
            name,
            Verdict::Fail,
            message,
            "Enter a different peer or client URL",
        ));
        return Ok(plan);
    }
    plan.checks.push(membership::restart_check(context, member));
    plan.checks.extend(change.checks(context));
    plan.checks.extend(preflight.checks);
    match change.steps(context) {
        Ok(steps) => plan.steps = steps,
        Err(reason) => {
            let advice = "Changing the URLs requires editing the member's configuration. Fix this problem first";
            plan.checks.push(Check::new(CheckKind::EtcdConf, &name, Verdict::Fail, reason, advice));
        }
    }
    if let Some(location) = member.location().filter(|_| !preflight.certificates.actions.is_empty()) {
        let title = format!("Replace the certificate of {name} with one for its new URLs");
        plan.steps.insert(0, Step::new("certificate", title, vec![Lane::new(location, preflight.certificates)]));
    }
    plan.hosts.extend(member.host.as_ref().map(|host| host.id.clone()));
    if change.changes_peer_url() {
        let initial_cluster = change.initial_cluster(context);
        let (update_step, checks, hosts) =
            membership::plan_initial_cluster_update(context, &[member.listed.id], &initial_cluster, &params.token);
        plan.checks.extend(checks);
        plan.steps.extend(update_step);
        plan.hosts.extend(hosts);
    }
    let (down, learners) = (change.members_allowed_down(context), context.learner_names());
    plan.steps.push(membership::verify_step(&change.after, &down, &learners, &params.token));
    if change.changes_client_url() && membership::is_voter(member) {
        let endpoints = membership::endpoints(context, &[member.listed.id], std::slice::from_ref(&params.client_url));
        plan.notes.push(format!("New client endpoints: {endpoints}"));
    }
    plan.warnings.extend(preflight.client_warnings.into_iter().map(Warning::Risk));
    plan.confirm = change.outage.then(|| context.record.name.clone());
    plan.expected_seconds = 8;
    Ok(plan)
}

struct UrlChange<'p> {
    member: &'p ClusterMember,
    params: &'p UpdateUrlsParams,
    member_ref: MemberRef,
    before: ClusterTarget,
    after: ClusterTarget,
    /// Lists the member at both addresses, so that requests reach it whether or not it has restarted.
    during_change: ClusterTarget,
    /// The restart stops writes, which the user must confirm.
    outage: bool,
}

impl<'p> UrlChange<'p> {
    fn new(context: &PlanningContext, member: &'p ClusterMember, params: &'p UpdateUrlsParams) -> Self {
        let (member_ref, before) = (member.member_ref(), context.target());
        let (mut after, mut during_change) = (before.clone(), before.clone());
        for target in after.members.iter_mut().filter(|m| m.name == member_ref.name) {
            target.peer_url.clone_from(&params.peer_url);
            target.client_url = new_client_url(member, params);
            during_change.members.push(target.clone());
        }
        let outage = membership::restart_is_an_outage(context, 0) && membership::is_voter(member);
        Self { member, params, member_ref, before, after, during_change, outage }
    }

    fn changes_peer_url(&self) -> bool {
        self.member_ref.peer_url != self.params.peer_url
    }

    fn changes_client_url(&self) -> bool {
        self.member_ref.client_url != self.params.client_url
    }

    /// `initial-cluster` after the change.
    fn initial_cluster(&self, context: &PlanningContext) -> String {
        let new = [(self.member_ref.name.clone(), self.params.peer_url.clone())];
        membership::initial_cluster(context, &[self.member.listed.id], &new)
    }

    /// The members that need not respond after the restart. This member must respond, even if its old URL made it
    /// unreachable.
    fn members_allowed_down(&self, context: &PlanningContext) -> Vec<String> {
        context.down_member_names().into_iter().filter(|name| *name != self.member_ref.name).collect()
    }

    fn checks(&self, context: &PlanningContext) -> Vec<Check> {
        let (mut checks, listed) = (Vec::new(), &self.member.listed);
        for (changes, label, urls) in [
            (self.changes_peer_url(), "peer", &listed.peer_urls),
            (self.changes_client_url(), "client", &listed.client_urls),
        ] {
            if changes && urls.len() > 1 {
                let message = format!("the member has several {label} URLs: {}", urls.join(", "));
                let advice = "The console supports one peer URL and one client URL. Remove the others first, with \
                     etcdctl and in the member's configuration";
                checks.push(Check::new(CheckKind::Urls, &self.member_ref.name, Verdict::Fail, message, advice));
            }
        }
        if self.changes_peer_url() && !membership::is_voter(self.member) {
            let safe = context.observation.as_ref().is_ok_and(|observation| observation.can_update_learner_peer_url());
            let (verdict, message) = match safe {
                true => (Verdict::Pass, "the member remains a learner".to_owned()),
                false => (Verdict::Fail, format!("the member is a learner, and {LEARNER_PROMOTION_BUG}")),
            };
            let advice = "Promote or remove the learner first, or change only its client URL";
            checks.push(Check::new(CheckKind::Learner, &self.member_ref.name, verdict, message, advice));
        }
        checks
    }

    /// The steps that change the member itself. Fails if its configuration cannot be written.
    fn steps(&self, context: &PlanningContext) -> Result<Vec<Step>, String> {
        self.member.host_access.clone()?;
        let location = self.member.location().ok_or("host not registered")?;
        let config = self.member.config.as_ref().map_err(Clone::clone)?;
        let file = membership::settings_actions(self.member, &self.settings(context, config)?, &self.params.token)?;
        let mut steps = if self.changes_peer_url() { self.update_peer_url_steps(context) } else { Vec::new() };
        steps.extend(file.map(|(location, file)| self.write_config_step(context, location, file)));
        steps.push(self.restart_step(context, location));
        let update = ClusterUpdate::members;
        let actions = ReversibleActions {
            actions: vec![update(self.records(context))],
            undo: vec![update(context.record.members.clone())],
        };
        let title = format!("Record the new URLs of {} in the inventory", self.member_ref.name);
        steps.push(Step::new("record", title, vec![Lane::new(self.before.location(), actions)]));
        Ok(steps)
    }

    fn settings(
        &self,
        context: &PlanningContext,
        config: &MemberConfig,
    ) -> Result<Vec<SettingChange<'static>>, String> {
        let listen = |key: &str, from: &str, to: &str| {
            let current_urls =
                config.get(key).ok_or_else(|| format!("{key} is not set in {}", config.main_file().path))?;
            listen_urls(current_urls, from, to).map(Some)
        };
        let text = |value: &str| Some(value.to_owned());
        let (member_ref, to) = (&self.member_ref, self.params);
        let mut settings = Vec::new();
        if self.changes_peer_url() {
            settings.push(("listen-peer-urls", listen("listen-peer-urls", &member_ref.peer_url, &to.peer_url)?));
            settings.push(("initial-advertise-peer-urls", text(&to.peer_url)));
            settings.extend(membership::existing_cluster_settings(&self.initial_cluster(context)));
        }
        if self.changes_client_url() {
            settings
                .push(("listen-client-urls", listen("listen-client-urls", &member_ref.client_url, &to.client_url)?));
            settings.push(("advertise-client-urls", text(&to.client_url)));
        }
        Ok(settings)
    }

    fn update_peer_url(&self, target: &ClusterTarget, to: &str) -> Action {
        let call = MemberCall::UpdatePeer { member: self.member_ref.clone(), to: to.to_owned(), outage: self.outage };
        membership::member_call_action(target, call)
    }

    /// Transfers leadership if necessary, then updates the peer URL in etcd.
    fn update_peer_url_steps(&self, context: &PlanningContext) -> Vec<Step> {
        let (member_ref, mut steps) = (&self.member_ref, Vec::new());
        if context.roster.leader == Some(self.member.listed.id) && context.voter_count() > 1 {
            let title = format!("Transfer leadership away from {}", member_ref.name);
            let call = MemberCall::StepDown(member_ref.clone());
            steps.push(membership::member_call_step("step_aside", &title, &self.before, call, None));
        }
        let actions = ReversibleActions {
            actions: vec![self.update_peer_url(&self.before, &self.params.peer_url)],
            undo: vec![self.update_peer_url(&self.during_change, &member_ref.peer_url)],
        };
        let title = format!("Update the peer URL of {} to {}", member_ref.name, self.params.peer_url);
        steps.push(Step::new("update_peer_url", title, vec![Lane::new(self.before.location(), actions)]));
        steps
    }

    /// Writes the configuration. The rollback also restores the old URL in etcd, and restarts the member only if it was
    /// restarted before, because a needless restart could stop writes.
    fn write_config_step(&self, context: &PlanningContext, location: LaneLocation, file: ReversibleActions) -> Step {
        let (marker, not_started) = start_marker(&self.params.token, "write_urls");
        let (restart_marker, never_restarted) = start_marker(&self.params.token, "restart_urls");
        let revert_peer_url =
            self.changes_peer_url().then(|| self.update_peer_url(&self.during_change, &self.member_ref.peer_url));
        let only_if_restarted =
            |actions: Vec<Action>| actions.into_iter().map(|action| action.unless(never_restarted.clone())).collect();
        let on_rollback = |undo| ReversibleActions { actions: Vec::new(), undo };
        let marker = marker.then(on_rollback(restart_marker.undo));
        let mut restart = membership::restart_actions(&self.before, &context.down_member_names(), self.member);
        let work = if self.outage {
            // There is no quorum until the member listens on the peer URL in the member list, so the rollback restarts
            // it first.
            let wait_for_agreement = restart.split_off(1);
            marker
                .then(on_rollback(only_if_restarted(wait_for_agreement)))
                .then(on_rollback(revert_peer_url.into_iter().collect()))
                .then(on_rollback(only_if_restarted(restart)))
                .then(file)
        } else {
            let guarded_restart =
                [membership::pre_restart_actions(&self.during_change, self.member, self.outage), restart].concat();
            marker
                .then(on_rollback(only_if_restarted(guarded_restart)))
                .then(file)
                .then(on_rollback(revert_peer_url.into_iter().collect()))
        };
        let lane = Lane { undo_unless: Some(not_started), ..Lane::new(location, work) };
        Step::new(
            "write_urls",
            format!("Write the new URLs to the configuration of {}", self.member_ref.name),
            vec![lane],
        )
    }

    fn restart_step(&self, context: &PlanningContext, location: LaneLocation) -> Step {
        let mut actions = membership::pre_restart_actions(&self.during_change, self.member, self.outage);
        actions.extend(start_marker(&self.params.token, "restart_urls").0.actions);
        actions.extend(membership::restart_actions(&self.after, &self.members_allowed_down(context), self.member));
        membership::restart_step_with(self.member, location, actions)
    }

    fn records(&self, context: &PlanningContext) -> Vec<ClusterMemberRecord> {
        let mut records = context.records_without(&[]);
        for record in records.iter_mut().filter(|record| record.name == self.member_ref.name) {
            record.peer_url.clone_from(&self.params.peer_url);
            record.client_url = new_client_url(self.member, self.params);
        }
        records
    }
}
