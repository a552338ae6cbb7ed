//! Writes the files of members as they should be: settings, unit, drop-in, owner, enabled. Nothing is restarted: a member reads
//! its configuration when it starts, so a rolling restart is a plan of its own.

use crate::{
    context::Planner,
    drift::Inspection,
    effect::{Condition, Run},
    error::PlanError,
    membership::{self, Seat},
    plan::{Lane, Plan, Step},
    steps::{Part, begun, files, files::Ownership, service},
};
use quorate_domain::{
    membership::RepairParams,
    operation::OperationKind,
    plan::{Check, Verdict},
};

const KIND: OperationKind = OperationKind::RepairDrift;

pub(super) async fn plan(planner: &Planner, mut params: RepairParams) -> Result<Plan, PlanError> {
    let inspection = Inspection::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    for id in &params.members {
        inspection.scene.seat("members", *id)?;
    }
    compose(&inspection, &params)
}

fn compose(inspection: &Inspection, params: &RepairParams) -> Result<Plan, PlanError> {
    let scene = &inspection.scene;
    let mut plan = super::done(KIND, scene, format!("{}: repair configuration", scene.record.name), params)?;
    let mut lanes = Vec::new();
    for (i, seat) in scene.seats.iter().enumerate() {
        if !params.members.is_empty() && !params.members.contains(&seat.listed.id) {
            continue;
        }
        match lane(inspection, i, seat, &params.token) {
            Ok(Some(lane)) => {
                lanes.push(lane);
                plan.hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
            }
            Ok(None) => {}
            Err(why) => {
                let (answer, advice) =
                    (format!("cannot be repaired: {why}"), "Repair this member manually, or leave it unchanged");
                plan.checks.push(Check::new("etcd_conf", seat.name(), Verdict::Warn, answer, advice));
            }
        }
    }
    if lanes.is_empty() {
        let answer = "no repairable drift found";
        plan.checks.push(Check::new("drift", "", Verdict::Fail, answer, "No repair is needed"));
    }
    let target = scene.target();
    plan.steps = vec![
        Step::of("repair", "Write the expected configuration files", lanes),
        membership::verify_step(&target, &scene.down(), &scene.learners(), &params.token),
    ];
    plan.warnings.push("Members read their configuration only at startup. Run a rolling restart afterwards.".into());
    Ok(plan)
}

fn lane(inspection: &Inspection, i: usize, seat: &Seat, token: &str) -> Result<Option<Lane>, String> {
    let found = inspection.found[i].as_ref()?;
    seat.reached.clone()?;
    let mut part = match &seat.config {
        Ok(config) => inspection.repaired(seat, config)?.write(config, token),
        Err(_) => Part::default(),
    };
    let mut unit = Part::default();
    for file in found.installed.iter().filter(|file| file.text.as_deref() != Some(file.expected)) {
        if file.what == "drop-in" {
            let dir = file.path.rsplit_once('/').map_or("/", |(dir, _)| dir);
            unit = unit.then(Part::run(Run::new(["install", "-d", "-m", "0755", dir])));
        }
        let root = Ownership::new("root", "root", 0o644);
        unit = unit.then(files::put(file.path, &root, file.expected, file.text.as_deref(), token));
    }
    if unit != Part::default() {
        part = part.then(service::reload_around(unit));
    }
    if !found.enabled {
        let name = seat.layout().unit;
        let enable = crate::effect::Action::from(Run::new(["systemctl", "enable", &name]))
            .unless(Condition::succeeds(["systemctl", "is-enabled", "--quiet", &name]));
        let undo = Run::new(["systemctl", "disable", &name]);
        part = part.then(Part { actions: vec![enable], undo: vec![undo.into()] });
    }
    if part == Part::default() {
        return Ok(None);
    }
    let place = seat.place().ok_or("host unreachable")?;
    let (note, never) = begun(token, "repair");
    Ok(Some(Lane { undo_unless: Some(never), ..Lane::at(place, note.then(part)) }))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{config::MemberConfig, drift::Found, membership::sample};
    use quorate_domain::config::SeenFile;

    /// Three members, of which `edit` changes the third's configuration.
    fn inspection(edit: impl Fn(&str) -> String) -> Inspection {
        let mut scene = sample::scene(3, &[]);
        let peers = "lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2380,lab3=http://10.77.0.13:2380";
        for (n, seat) in (1..).zip(&mut scene.seats) {
            let conf = format!(
                "name: 'lab{n}'\ninitial-cluster-state: 'existing'\ninitial-cluster: '{peers}'\n\
                 initial-advertise-peer-urls: 'http://10.77.0.1{n}:2380'\n\
                 advertise-client-urls: 'http://10.77.0.1{n}:2379'\nquota-backend-bytes: 2147483648\n"
            );
            seat.config = Ok(MemberConfig::of_yaml(&if n == 3 { edit(&conf) } else { conf }));
        }
        let found = (1..=3).map(|_| Ok(Found { enabled: true, version: Some(scene.version()), installed: Vec::new() }));
        let found = found.collect();
        Inspection::of(scene, found)
    }

    fn plan_of(inspection: &Inspection) -> Plan {
        let params = RepairParams {
            cluster: inspection.scene.record.id.clone(),
            members: Vec::new(),
            token: "20261125-ab12cd34".into(),
        };
        compose(inspection, &params).expect("a plan")
    }

    /// The third member has another quota.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&inspection(|conf| conf.replace("2147483648", "1")))
    }

    #[test]
    fn only_what_differs_is_written_and_a_number_stays_a_number() {
        let inspection = inspection(|conf| conf.replace("2147483648", "1"));
        let plan = plan_of(&inspection);
        assert!(plan.startable(), "{:?}", plan.checks);
        assert_eq!(plan.steps[0].lanes.len(), 1);
        let done = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(done.contains("quota-backend-bytes: 2147483648"), "{done}");
        let shown: Vec<SeenFile> = inspection.member(2).files;
        assert!(!shown[0].diff.is_empty() && shown[1].diff.is_empty());
        assert!(inspection.member(0).drift.is_empty(), "{:?}", inspection.member(0).drift);
    }

    #[test]
    fn a_member_with_variables_is_compared_with_the_others_and_shows_no_password() {
        let Inspection { mut scene, found, .. } = inspection(str::to_owned);
        scene.record.adopted = true;
        let mut settings = scene.seats[2].config.as_ref().expect("read").settings().clone();
        settings.remove("quota-backend-bytes");
        let changes: Vec<_> = settings.iter().map(|(name, value)| (name.as_str(), Some(value.clone()))).collect();
        scene.seats[2].config = MemberConfig::of_environment("ETCDCTL_USER=root:hunter2\n").with(&changes);
        let inspection = Inspection::of(scene, found);
        let report = inspection.member(2);
        assert_eq!(report.drift.iter().map(|d| d.what.as_str()).collect::<Vec<_>>(), ["quota-backend-bytes"]);
        assert_eq!(report.files[0].path, "/etc/default/etcd");
        for shown in [serde_json::to_string(&report), serde_json::to_string(&plan_of(&inspection))] {
            let shown = shown.expect("JSON");
            assert!(shown.contains("ETCD_QUOTA_BACKEND_BYTES=2147483648") && !shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn without_drift_there_is_nothing_to_start() {
        assert!(!plan_of(&inspection(str::to_owned)).startable());
    }
}
