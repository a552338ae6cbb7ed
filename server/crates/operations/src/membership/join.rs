//! New members: their hosts are brought to the cluster's version and settings, and each joins as a learner, gets the log,
//! and gets a vote, one after another. Invariant: a member never joins with a vote, so one that never starts costs none; undo
//! takes a member out of the cluster before its etcd is stopped, so that its vote is never missed.

mod conf;

use super::{PlanningContext, Seat, hosts::let_go, initial_cluster};
use crate::{
    context::Planner,
    effect::{ClusterTarget, ClusterUpdate, Effect, MemberCall, MemberRef, MemberTarget},
    error::PlanError,
    plan::{Lane, Step},
    provision::{self, Provision, Resolved, Site, Survey, Surveyed},
    steps::{Part, accounts},
};
use quorate_domain::{
    MemberId,
    cluster::ClusterMemberRecord,
    etcd_conf::{CONF_PATH, setting},
    host::HostSummary,
    install::{BinarySource, InstallMember, InstallParams},
    membership::check_new_members,
    names::{split_url, url_host},
    plan::Check,
    preflight,
};
use quorate_remote::ports;

/// What is wished for.
pub(crate) struct JoinRequest<'a> {
    /// The new members; names and addresses are filled in.
    pub members: &'a mut Vec<InstallMember>,
    /// Where binaries come from.
    pub source: BinarySource,
    /// Filled in.
    pub download_url: &'a mut String,
    /// Names what is kept on hosts.
    pub token: &'a str,
    /// Members that leave before; their hosts are free by then.
    pub leaving: &'a [&'a Seat],
}

/// New members, looked at.
pub(crate) struct Joining {
    params: InstallParams,
    hosts: Vec<HostSummary>,
    survey: Survey,
    release: Resolved,
    without: Vec<MemberId>,
    /// Of a member that stays, whose settings the new ones take over.
    sample: Option<String>,
    /// All verdicts.
    pub checks: Vec<Check>,
}

/// Looks at the hosts of the new members.
///
/// # Errors
/// Wishes that cannot be right.
pub(crate) async fn look(
    planner: &Planner,
    scene: &PlanningContext,
    wish: JoinRequest<'_>,
) -> Result<Joining, PlanError> {
    if wish.download_url.is_empty() {
        *wish.download_url = planner.inventory.download_url();
    }
    let mut hosts = provision::hosts_of(planner, wish.members).await?;
    hosts.iter_mut().for_each(|host| let_go(scene, host));
    let mut params = params(scene, &wish);
    let mut survey = provision::look(planner, &params, &hosts).await;
    for (host, seen) in hosts.iter_mut().zip(&mut survey.hosts) {
        vacate(host, seen, wish.leaving, &params);
    }
    provision::fill_in(wish.members, &hosts, &survey);
    params.members.clone_from(wish.members);
    let without: Vec<MemberId> = wish.leaving.iter().map(|seat| seat.listed.id).collect();
    names_are_free(scene, &params.members, &without)?;
    let release = provision::resolve(&params, &survey).await;
    let sample = scene.staying(&without).find_map(|s| s.conf.clone());
    let mut joining = Joining { params, hosts, survey, release, without, sample, checks: Vec::new() };
    joining.checks = joining.survey.checks(&joining.params, &joining.hosts);
    joining.checks.extend(joining.release.checks.iter().cloned());
    joining.checks.extend(provision::same_machine(&joining.all_hosts(scene)));
    joining.checks.extend(joining.peers(scene).await);
    joining.checks.extend(joining.settings(scene));
    joining.checks.extend(joining.log_place());
    joining.checks.extend(joining.certificates(scene));
    Ok(joining)
}

/// What is known of `host` as it will be once the member that has it has left. Only what is stopped and set aside by then is out of the
/// way: anything else stays a check that fails, because nothing goes on there after the removal.
fn vacate(host: &mut HostSummary, seen: &mut Surveyed, leaving: &[&Seat], params: &InstallParams) {
    let here = leaving.iter().find(|seat| seat.host.as_ref().is_some_and(|of| of.id == host.id));
    let Some(seat) = here else { return };
    host.cluster = None;
    if let Some(record) = seat.rests() {
        // A log of its own there is not set aside.
        let log = seat.conf.as_deref().and_then(|conf| setting(conf, "wal-dir")).unwrap_or_default();
        let in_the_way = log.trim_end_matches('/') == format!("{}/wal", params.data_dir);
        seen.laid_to_rest([params.client_port, params.peer_port], record.data_dir == params.data_dir && !in_the_way);
    }
}

/// The wish as the parameters of an install of these hosts with the cluster's properties.
fn params(scene: &PlanningContext, wish: &JoinRequest<'_>) -> InstallParams {
    let record = &scene.record;
    let (client_port, peer_port) = scene.ports();
    // Nobody saw that of a member that was down when its cluster was adopted.
    let data_dir = record.members.iter().map(|m| &m.data_dir).find(|dir| !dir.is_empty()).cloned();
    let mut params = InstallParams::new(record.name.clone(), wish.members.clone());
    params.version = scene.version();
    params.source = wish.source.clone();
    params.download_url = wish.download_url.trim_end_matches('/').to_owned();
    params.data_dir = data_dir.unwrap_or(params.data_dir);
    (params.client_port, params.peer_port) = (client_port, peer_port);
    params.token = wish.token.to_owned();
    params.scheme = record.scheme;
    params.reach = record.reach;
    params.quota = record.quota;
    params
}

/// Names and addresses are nobody else's.
fn names_are_free(scene: &PlanningContext, members: &[InstallMember], without: &[MemberId]) -> Result<(), PlanError> {
    let errors = check_new_members(members, "");
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    for (i, member) in members.iter().enumerate() {
        if scene.staying(without).any(|seat| seat.name() == member.name) {
            return Err(PlanError::field(format!("members.{i}.name"), format!("{} is already a member", member.name)));
        }
        let address = |seat: &Seat| split_url(&seat.member().peer_url).ok().map(|(address, _)| address);
        if let Some(seat) = scene.staying(without).find(|seat| address(seat).as_ref() == Some(&member.address)) {
            let message = format!("{} already uses this address", seat.name());
            return Err(PlanError::field(format!("members.{i}.address"), message));
        }
    }
    Ok(())
}

impl Joining {
    /// The hosts, new ones first.
    pub fn hosts(&self) -> &[HostSummary] {
        &self.hosts
    }

    /// Whom the digests of the archives trust.
    pub fn warnings(&self) -> &[String] {
        &self.release.warnings
    }

    fn all_hosts(&self, scene: &PlanningContext) -> Vec<HostSummary> {
        self.hosts.iter().cloned().chain(scene.staying(&self.without).filter_map(|seat| seat.host.clone())).collect()
    }

    /// The peer port between each new member and each that stays, both ways.
    async fn peers(&self, scene: &PlanningContext) -> Vec<Check> {
        let mut checks = Vec::new();
        for ((host, seen), member) in self.hosts.iter().zip(&self.survey.hosts).zip(&self.params.members) {
            for seat in scene.staying(&self.without) {
                let Ok((address, port)) = split_url(&seat.member().peer_url) else { continue };
                if let Some(from) = &seen.connection {
                    let found = ports::probe(from, &[(address, port)]).await;
                    let reach = found.ok().and_then(|found| found.first().copied());
                    checks.extend(reach.map(|reach| preflight::port_check(&host.name, &seat.name(), port, reach)));
                }
                if let Some(from) = &seat.connection {
                    let port = self.params.peer_port;
                    let found = ports::probe(from, &[(member.address.clone(), port)]).await;
                    let reach = found.ok().and_then(|found| found.first().copied());
                    checks.extend(reach.map(|reach| preflight::port_check(&seat.name(), &host.name, port, reach)));
                }
            }
        }
        checks
    }

    fn url(&self, member: &InstallMember, port: u16) -> String {
        format!("{}://{}:{port}", self.params.scheme.as_str(), url_host(&member.address))
    }

    fn target_of(&self, member: &InstallMember) -> MemberTarget {
        MemberTarget {
            name: member.name.clone(),
            host: Some(member.host.clone()),
            client_url: self.url(member, self.params.client_port),
            peer_url: self.url(member, self.params.peer_port),
            loopback: false,
        }
    }

    /// The members that stay and the first `new` of those that come.
    pub fn target(&self, scene: &PlanningContext, new: usize) -> ClusterTarget {
        let mut target = scene.target_without(&self.without);
        target.members.extend(self.params.members.iter().take(new).map(|m| self.target_of(m)));
        target
    }

    /// The client URLs of the new members.
    pub fn client_urls(&self) -> Vec<String> {
        self.params.members.iter().map(|m| self.url(m, self.params.client_port)).collect()
    }

    /// `initial-cluster` with the first `new` of those that come.
    pub fn initial_cluster(&self, scene: &PlanningContext, new: usize) -> String {
        let new = self.params.members.iter().take(new);
        let new: Vec<(String, String)> = new.map(|m| (m.name.clone(), self.url(m, self.params.peer_port))).collect();
        initial_cluster(scene, &self.without, &new)
    }

    /// What the console expects once the first `new` have joined.
    fn records(&self, scene: &PlanningContext, new: usize) -> Vec<ClusterMemberRecord> {
        let mut records = scene.records_without(&self.without);
        let joined = self.params.members.iter().take(new);
        records.extend(joined.map(|m| self.target_of(m).record(&self.params.data_dir)));
        records
    }

    /// Everything from bare hosts to members; those that stay learners are not promoted.
    pub fn steps(&self, scene: &PlanningContext, leave_as_learner: bool) -> Vec<Step> {
        let provision = Provision::new(&self.params, &self.hosts, &self.survey, &self.release);
        let mut steps = provision.until_configuration();
        steps.push(provision.step("write_files", "Write etcd.conf, the systemd unit and its drop-in", |site| {
            // A configuration that cannot be made is a failed check.
            provision.configure(site, &self.conf(scene, site.index).unwrap_or_default())
        }));
        for site in &provision.sites {
            let (i, member) = (site.index, self.target_of(&self.params.members[site.index]));
            let MemberTarget { name, client_url, peer_url, .. } = member;
            let who = MemberRef { name: name.clone(), id: None, peer_url, client_url };
            let remove = || Some(MemberCall::Remove(who.clone()));
            let (before, with) = (self.target(scene, i), self.target(scene, i + 1));
            let title = format!("Add {name} as a learner");
            let add = MemberCall::AddLearner(who.clone());
            let mut add = super::call_step(&format!("add_{name}"), &title, &before, add, remove());
            let lane = add.lanes.remove(0);
            add.lanes.push(self.noting(scene, i, lane));
            steps.push(add);
            // systemd calls a member active only once it has all of the log, which is the next step's to wait for: it has an hour.
            let start = vec![provision.start_first(site)];
            steps.push(Step::of(format!("start_{name}"), format!("Start etcd on {}", site.host.name), start));
            steps.push(super::catch_up_step(&with, &who));
            if !leave_as_learner {
                let promote = MemberCall::Promote(who.clone());
                let title = format!("Promote {name} to a voting member");
                steps.push(super::call_step(&format!("promote_{name}"), &title, &with, promote, remove()));
            }
        }
        steps.extend(self.later_ones(scene, &provision));
        steps.extend(provision.remove_archives());
        steps
    }

    /// Tells each new member of those that joined after it; none when one joins alone.
    fn later_ones(&self, scene: &PlanningContext, provision: &Provision<'_>) -> Option<Step> {
        let all = provision.sites.len();
        let lane = |site: &Site<'_>| {
            let put = Effect::PutFile {
                path: CONF_PATH.into(),
                owner: accounts::USER.into(),
                group: accounts::USER.into(),
                mode: 0o644,
                content: self.conf_among(scene, site.index, all).unwrap_or_default(),
                before: self.conf(scene, site.index).ok(),
            };
            // No undo of its own: the undo of `write_files` puts back what was there before either.
            site.lane(Part { actions: vec![put.into()], undo: Vec::new() })
        };
        let lanes: Vec<Lane> = provision.sites.iter().take(all.saturating_sub(1)).map(lane).collect();
        let title = "Update initial-cluster in etcd.conf on the new members";
        (!lanes.is_empty()).then(|| Step::of("later_members", title, lanes))
    }

    /// Before a member is added the console expects it, so that the screen knows its host from the first moment; after it
    /// was taken out again it does not.
    fn noting(&self, scene: &PlanningContext, i: usize, lane: Lane) -> Lane {
        let note = |new| ClusterUpdate::members(self.records(scene, new));
        let noted = Part { actions: vec![note(i + 1)], undo: vec![note(i)] };
        let part = noted.then(Part { actions: lane.actions, undo: lane.undo });
        Lane { actions: part.actions, undo: part.undo, ..lane }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{
        kinds::install_cluster::tests::{facts, host},
        membership::sample,
    };
    use quorate_domain::{plan::Verdict, version::Arch};

    /// `lab4` … join `scene`, from which `leaving` goes before.
    pub(crate) fn joining(scene: &PlanningContext, numbers: &[u8], leaving: &[&Seat]) -> Joining {
        let hosts: Vec<HostSummary> = numbers.iter().map(|n| host(*n)).collect();
        let mut members: Vec<InstallMember> = hosts
            .iter()
            .map(|h| InstallMember { host: h.id.clone(), name: h.name.clone(), address: h.address.clone() })
            .collect();
        let wish = JoinRequest {
            members: &mut members,
            source: BinarySource::Download,
            download_url: &mut "http://mirror".to_owned(),
            token: "20261125-ab12cd34",
            leaving,
        };
        let params = params(scene, &wish);
        Joining {
            release: Resolved::of_archive(&params, Arch::Amd64, "ab12"),
            survey: Survey::of(hosts.iter().map(facts).collect()),
            without: leaving.iter().map(|seat| seat.listed.id).collect(),
            sample: scene.seats.iter().find_map(|seat| seat.conf.clone()),
            checks: Vec::new(),
            hosts,
            params,
        }
    }

    #[test]
    fn members_join_one_after_another_and_each_knows_those_before_it() {
        let scene = sample::scene(3, &[]);
        let two = joining(&scene, &[4, 5], &[]);
        assert_eq!(sample::names(&two.target(&scene, 0)), ["lab1", "lab2", "lab3"]);
        assert_eq!(sample::names(&two.target(&scene, 2)), ["lab1", "lab2", "lab3", "lab4", "lab5"]);
        let (fourth, fifth) = (two.conf(&scene, 0).expect("conf"), two.conf(&scene, 1).expect("conf"));
        assert!(fourth.contains("name: 'lab4'") && !fourth.contains("lab5"), "{fourth}");
        assert!(fifth.contains("lab4=http://10.77.0.14:2380,lab5=http://10.77.0.15:2380"), "{fifth}");
        let keys: Vec<String> = two.steps(&scene, false).into_iter().map(|step| step.key).collect();
        let of = |name: &str| keys.iter().filter(|key| key.ends_with(name)).cloned().collect::<Vec<_>>();
        assert_eq!(of("lab4"), ["add_lab4", "start_lab4", "catch_up_lab4", "promote_lab4"]);
        let at = |key: &str| keys.iter().position(|k| k == key).expect("step");
        assert!(at("promote_lab4") < at("add_lab5"), "one learner at a time");
        let told = &two.steps(&scene, false)[at("later_members")].lanes;
        assert_eq!(told.len(), 1, "the last one knows everybody");
        assert!(serde_json::to_string(&told[0].actions).expect("json").contains("lab5=http://10.77.0.15:2380"));
        assert!(!joining(&scene, &[4], &[]).steps(&scene, false).iter().any(|step| step.key == "later_members"));
    }

    #[test]
    fn a_vote_is_taken_back_before_its_etcd_is_stopped() {
        let scene = sample::scene(1, &[]);
        let steps = joining(&scene, &[4], &[]).steps(&scene, false);
        let undo = |key: &str| {
            let step = steps.iter().find(|step| step.key == key).expect("step");
            serde_json::to_string(&step.lanes[0].undo).expect("json")
        };
        // Undo goes backwards: from promote to start to add.
        assert!(undo("promote_lab4").contains("\"remove\"") && undo("add_lab4").contains("\"remove\""));
        assert!(undo("start_lab4").contains("disable"));
        let start = steps.iter().find(|step| step.key == "start_lab4").expect("step");
        let started = serde_json::to_string(&start.lanes[0].actions).expect("json");
        assert!(started.contains("/var/lib/etcd/member/wal") && !started.contains("is-active"), "{started}");
    }

    #[test]
    fn only_what_is_laid_to_rest_is_out_of_the_way_on_its_own_host() {
        let mut scene = sample::scene(3, &[]);
        let failed = |scene: &PlanningContext| -> Vec<String> {
            let leaving = [&scene.seats[2]];
            let mut new = joining(scene, &[3], &leaving);
            new.hosts[0].cluster = Some(scene.record.id.clone());
            if let Ok(facts) = &mut new.survey.hosts[0].facts {
                (facts.etcd.running, facts.etcd.data_dir_has_member) = (true, true);
            }
            vacate(&mut new.hosts[0], &mut new.survey.hosts[0], &leaving, &new.params);
            let checks = new.survey.checks(&new.params, &new.hosts).into_iter();
            checks.filter(|check| check.verdict == Verdict::Fail).map(|check| check.name).collect()
        };
        assert_eq!(failed(&scene), Vec::<String>::new());
        let conf = scene.seats[2].conf.replace("wal-dir: /var/lib/etcd/wal\n".into());
        assert_eq!(failed(&scene), ["data_dir"], "its log stays where it is");
        scene.seats[2].conf = conf;
        // It was down when the cluster was adopted.
        if let Some(record) = &mut scene.seats[2].record {
            (record.data_dir, record.layout.unit) = (String::new(), String::new());
        }
        scene.record.members[0].data_dir = String::new();
        assert_eq!(failed(&scene), ["etcd_running", "data_dir"]);
    }

    #[test]
    fn the_one_that_leaves_is_nobodys_peer_any_more() {
        let scene = sample::scene(3, &[3]);
        let one = joining(&scene, &[4], &[&scene.seats[2]]);
        assert_eq!(sample::names(&one.target(&scene, 1)), ["lab1", "lab2", "lab4"]);
        assert_eq!(
            one.initial_cluster(&scene, 1),
            "lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2380,lab4=http://10.77.0.14:2380"
        );
        assert_eq!(one.records(&scene, 0).len(), 2);
    }

    #[test]
    fn a_name_or_an_address_of_another_member_is_refused_at_its_field() {
        let scene = sample::scene(3, &[]);
        let member =
            |name: &str, address: &str| InstallMember { host: host(4).id, name: name.into(), address: address.into() };
        let fields = |m: InstallMember| match names_are_free(&scene, &[m], &[]) {
            Err(PlanError::Invalid(errors)) => errors.into_iter().map(|e| e.field).collect(),
            _ => Vec::new(),
        };
        assert_eq!(fields(member("lab2", "10.77.0.14")), ["members.0.name"]);
        assert_eq!(fields(member("lab4", "10.77.0.13")), ["members.0.address"]);
        assert!(fields(member("lab4", "10.77.0.14")).is_empty());
    }
}
