//! A member gets another peer or client URL: etcd is told of the peer URL first, because a request that it refuses must not have
//! cost a running member; then its configuration is written and it restarts at once, and the others' files follow. In between
//! requests look for it at both of its places, and an undo takes back the request, the file and the restart, in this order.

mod certificate;
#[cfg(test)]
pub(crate) mod tests;
mod ways;

use crate::{
    config::{Change, MemberConfig},
    context::Planner,
    effect::{Action, ClusterTarget, ClusterUpdate, LEARNER_PROMOTED, MemberCall, MemberRef, Place},
    error::PlanError,
    membership::{self, PlanningContext, Seat},
    plan::{Lane, Plan, Step},
    steps::{Part, begun},
};
use quorate_domain::{
    cluster::{ClusterMemberRecord, client_url},
    membership::{UpdateUrlsParams, listen_urls},
    operation::OperationKind,
    plan::{Check, Verdict},
};
use ways::Ways;

const KIND: OperationKind = OperationKind::UpdateMemberUrls;

pub(super) async fn plan(planner: &Planner, mut params: UpdateUrlsParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    complete(&scene, &mut params)?;
    let ways = match scene.seat("member", params.member)? {
        Some(seat) => Ways::look(planner, &scene, seat, &params).await,
        None => Ways::default(),
    };
    compose(&scene, &params, ways)
}

/// Fills in the URLs that stay, and judges the others.
fn complete(scene: &PlanningContext, params: &mut UpdateUrlsParams) -> Result<(), PlanError> {
    let Some(seat) = scene.seat("member", params.member)? else { return Ok(()) };
    let MemberRef { peer_url, client_url, .. } = seat.member();
    params.complete(&peer_url, &client_url);
    let mut taken = Vec::new();
    for other in scene.seats.iter().filter(|other| other.listed.id != params.member) {
        taken.extend(other.listed.peer_urls.iter().chain(&other.listed.client_urls).cloned());
    }
    let errors = params.validate(&peer_url, &client_url, scene.record.scheme, &taken);
    if errors.is_empty() { Ok(()) } else { Err(PlanError::Invalid(errors)) }
}

/// The client URL that the console uses afterwards. For a member that advertises a wildcard address, it follows the peer URL.
fn new_client_url(seat: &Seat, params: &UpdateUrlsParams) -> String {
    let unchanged = seat.member().client_url == params.client_url;
    let advertised = if unchanged { &seat.listed.client_urls[..] } else { std::slice::from_ref(&params.client_url) };
    client_url(advertised, std::slice::from_ref(&params.peer_url), None).unwrap_or_else(|| params.client_url.clone())
}

fn compose(scene: &PlanningContext, params: &UpdateUrlsParams, ways: Ways) -> Result<Plan, PlanError> {
    let Some(seat) = scene.seat("member", params.member)? else {
        return super::done(KIND, scene, "Change member URLs".into(), params);
    };
    let name = seat.name();
    let mut plan = super::done(KIND, scene, format!("{}: change the URLs of {name}", scene.record.name), params)?;
    let moving = Moving::of(scene, seat, params);
    if !moving.peer() && !moving.client() {
        let answer = "the member already has these URLs";
        plan.checks.push(Check::new("urls", name, Verdict::Fail, answer, "Enter a different peer or client URL"));
        return Ok(plan);
    }
    plan.checks.push(membership::restart_ruling(scene, seat));
    plan.checks.extend(moving.checks(scene));
    plan.checks.extend(ways.checks);
    match moving.steps(scene) {
        Ok(steps) => plan.steps = steps,
        Err(why) => {
            let advice = "Changing the URLs requires editing the member's configuration. Fix this problem first";
            plan.checks.push(Check::new("etcd_conf", &name, Verdict::Fail, why, advice));
        }
    }
    if let Some(place) = seat.place().filter(|_| !ways.certificates.actions.is_empty()) {
        let title = format!("Replace the certificate of {name} with one for its new URLs");
        plan.steps.insert(0, Step::of("certificate", title, vec![Lane::at(place, ways.certificates)]));
    }
    plan.hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
    if moving.peer() {
        let wanted = moving.initial_cluster(scene);
        let (others, checks, hosts) = membership::update_others(scene, &[seat.listed.id], &wanted, &params.token);
        plan.checks.extend(checks);
        plan.steps.extend(others);
        plan.hosts.extend(hosts);
    }
    let (down, learners) = (moving.down_after(scene), scene.learners());
    plan.steps.push(membership::verify_step(&moving.after, &down, &learners, &params.token));
    if moving.client() && membership::votes(seat) {
        let endpoints = membership::endpoints(scene, &[seat.listed.id], std::slice::from_ref(&params.client_url));
        plan.notes.push(format!("New client endpoints: {endpoints}"));
    }
    plan.warnings.extend(ways.clients);
    plan.confirm = moving.outage.then(|| scene.record.name.clone());
    plan.expected_seconds = 8;
    Ok(plan)
}

/// One member on its way from its URLs to others.
struct Moving<'p> {
    seat: &'p Seat,
    params: &'p UpdateUrlsParams,
    who: MemberRef,
    /// Members where they are now.
    before: ClusterTarget,
    /// Members where they are in the end.
    after: ClusterTarget,
    /// The member at both of its places: requests find it whether or not it was restarted.
    both: ClusterTarget,
    /// There is no voter to spare, and a person says that this is fine.
    outage: bool,
}

impl<'p> Moving<'p> {
    fn of(scene: &PlanningContext, seat: &'p Seat, params: &'p UpdateUrlsParams) -> Self {
        let (who, before) = (seat.member(), scene.target());
        let (mut after, mut both) = (before.clone(), before.clone());
        for member in after.members.iter_mut().filter(|m| m.name == who.name) {
            member.peer_url.clone_from(&params.peer_url);
            member.client_url = new_client_url(seat, params);
            both.members.push(member.clone());
        }
        let outage = membership::restart_is_an_outage(scene, 0) && membership::votes(seat);
        Self { seat, params, who, before, after, both, outage }
    }

    fn peer(&self) -> bool {
        self.who.peer_url != self.params.peer_url
    }

    fn client(&self) -> bool {
        self.who.client_url != self.params.client_url
    }

    /// `initial-cluster` in the end.
    fn initial_cluster(&self, scene: &PlanningContext) -> String {
        let new = [(self.who.name.clone(), self.params.peer_url.clone())];
        membership::initial_cluster(scene, &[self.seat.listed.id], &new)
    }

    /// Who need not answer after the restart: this member does, even if it was down because nobody found it.
    fn down_after(&self, scene: &PlanningContext) -> Vec<String> {
        scene.down().into_iter().filter(|name| *name != self.who.name).collect()
    }

    fn checks(&self, scene: &PlanningContext) -> Vec<Check> {
        let (mut checks, listed) = (Vec::new(), &self.seat.listed);
        for (moves, what, urls) in
            [(self.peer(), "peer", &listed.peer_urls), (self.client(), "client", &listed.client_urls)]
        {
            if moves && urls.len() > 1 {
                let answer = format!("the member has several {what} URLs: {}", urls.join(", "));
                let advice = "The console supports one peer URL and one client URL. Remove the others first, with \
                     etcdctl and in the member's configuration";
                checks.push(Check::new("urls", &self.who.name, Verdict::Fail, answer, advice));
            }
        }
        if self.peer() && !membership::votes(self.seat) {
            let safe = scene.seen.as_ref().is_ok_and(|seen| seen.updates_learners_safely());
            let (verdict, answer) = match safe {
                true => (Verdict::Pass, "the member remains a learner".to_owned()),
                false => (Verdict::Fail, format!("the member is a learner, and {LEARNER_PROMOTED}")),
            };
            let advice = "Promote or remove the learner first, or change only its client URL";
            checks.push(Check::new("learner", &self.who.name, verdict, answer, advice));
        }
        checks
    }

    /// Everything that is done to the member itself.
    ///
    /// # Errors
    /// Its file cannot be written, in words.
    fn steps(&self, scene: &PlanningContext) -> Result<Vec<Step>, String> {
        self.seat.reached.clone()?;
        let place = self.seat.place().ok_or("host not registered")?;
        let config = self.seat.config.as_ref().map_err(String::clone)?;
        let file = membership::write(self.seat, &self.settings(scene, config)?, &self.params.token)?;
        let mut steps = if self.peer() { self.told(scene) } else { Vec::new() };
        steps.extend(file.map(|(place, file)| self.written(scene, place, file)));
        steps.push(self.restarted(scene, place));
        let note = ClusterUpdate::members;
        let part = Part { actions: vec![note(self.records(scene))], undo: vec![note(scene.record.members.clone())] };
        let title = format!("Record the new URLs of {} in the inventory", self.who.name);
        steps.push(Step::of("record", title, vec![Lane::at(self.before.place(), part)]));
        Ok(steps)
    }

    fn settings(&self, scene: &PlanningContext, config: &MemberConfig) -> Result<Vec<Change<'static>>, String> {
        let listen = |key: &str, from: &str, to: &str| {
            let present = config.get(key).ok_or_else(|| format!("{key} is not set in {}", config.main_file().path))?;
            listen_urls(present, from, to).map(Some)
        };
        let text = |value: &str| Some(value.to_owned());
        let (who, to) = (&self.who, self.params);
        let mut settings = Vec::new();
        if self.peer() {
            settings.push(("listen-peer-urls", listen("listen-peer-urls", &who.peer_url, &to.peer_url)?));
            settings.push(("initial-advertise-peer-urls", text(&to.peer_url)));
            settings.extend(membership::as_existing(&self.initial_cluster(scene)));
        }
        if self.client() {
            settings.push(("listen-client-urls", listen("listen-client-urls", &who.client_url, &to.client_url)?));
            settings.push(("advertise-client-urls", text(&to.client_url)));
        }
        Ok(settings)
    }

    fn update(&self, target: &ClusterTarget, to: &str) -> Action {
        let call = MemberCall::UpdatePeer { member: self.who.clone(), to: to.to_owned(), outage: self.outage };
        membership::call(target, call)
    }

    /// The leader hands over, and etcd is told.
    fn told(&self, scene: &PlanningContext) -> Vec<Step> {
        let (who, mut steps) = (&self.who, Vec::new());
        if scene.roster.leader == Some(self.seat.listed.id) && scene.voters() > 1 {
            let title = format!("Transfer leadership away from {}", who.name);
            let call = MemberCall::StepAside(who.clone());
            steps.push(membership::call_step("step_aside", &title, &self.before, call, None));
        }
        let part = Part {
            actions: vec![self.update(&self.before, &self.params.peer_url)],
            undo: vec![self.update(&self.both, &who.peer_url)],
        };
        let title = format!("Update the peer URL of {} to {}", who.name, self.params.peer_url);
        steps.push(Step::of("update_peer_url", title, vec![Lane::at(self.before.place(), part)]));
        steps
    }

    /// Writes the file. Undo needs more than the file: etcd lists the old URL again before the member comes back at it, and it
    /// comes back by a restart only if it was restarted, because a needless one could stop writes.
    fn written(&self, scene: &PlanningContext, place: Place, file: Part) -> Step {
        let (note, never) = begun(&self.params.token, "write_urls");
        let (restart_note, never_restarted) = begun(&self.params.token, "restart_urls");
        let listed = self.peer().then(|| self.update(&self.both, &self.who.peer_url));
        let once =
            |actions: Vec<Action>| actions.into_iter().map(|action| action.unless(never_restarted.clone())).collect();
        let back = |undo| Part { actions: Vec::new(), undo };
        let note = note.then(back(restart_note.undo));
        let mut restarted = membership::restarted(&self.before, &scene.down(), self.seat);
        let part = if self.outage {
            // Nobody is left to confirm anything until the member is back where the others look for it.
            let agreed = restarted.split_off(1);
            note.then(back(once(agreed)))
                .then(back(listed.into_iter().collect()))
                .then(back(once(restarted)))
                .then(file)
        } else {
            let again = [membership::before_restart(&self.both, self.seat, self.outage), restarted].concat();
            note.then(back(once(again))).then(file).then(back(listed.into_iter().collect()))
        };
        let lane = Lane { undo_unless: Some(never), ..Lane::at(place, part) };
        Step::of("write_urls", format!("Write the new URLs to the configuration of {}", self.who.name), vec![lane])
    }

    fn restarted(&self, scene: &PlanningContext, place: Place) -> Step {
        let mut actions = membership::before_restart(&self.both, self.seat, self.outage);
        actions.extend(begun(&self.params.token, "restart_urls").0.actions);
        actions.extend(membership::restarted(&self.after, &self.down_after(scene), self.seat));
        membership::restart_of(self.seat, place, actions)
    }

    fn records(&self, scene: &PlanningContext) -> Vec<ClusterMemberRecord> {
        let mut records = scene.records_without(&[]);
        for record in records.iter_mut().filter(|record| record.name == self.who.name) {
            record.peer_url.clone_from(&self.params.peer_url);
            record.client_url = new_client_url(self.seat, self.params);
        }
        records
    }
}
