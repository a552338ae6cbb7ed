use super::*;
use crate::clusters::patroni::tests::scope;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::fixtures;
use quorate_domain::monitoring::findings::MAX_SUMMARY_WORDS;
use quorate_domain::operations::followup::ApplicationStatus::{self, Back, Silent, Unknown, Waiting};

const HOUR: u64 = 3_600_000;
const START: i64 = 100;

fn folder() -> ApplicationList {
    ApplicationList { folders: vec![Key::raw("/orders/")], ..Default::default() }
}

fn kubernetes() -> ApplicationList {
    ApplicationList { kubernetes: vec![Key::raw("/registry/")], ..Default::default() }
}

fn patroni(nodes: &[&str], uses_v2_api: bool) -> ApplicationList {
    let scope = PatroniScope { ttl: 30, paused: true, uses_v2_api, ..scope(10, false) };
    let nodes = nodes.iter().map(|name| PatroniNode { name: (*name).into(), ..Default::default() }).collect();
    ApplicationList { patroni: vec![PatroniCluster { scope, nodes }], ..Default::default() }
}

fn ended(kind: OperationKind, state: OperationState, seconds: i64) -> OperationSummary {
    let (started_at, updated_at) = (Timestamp(0), Timestamp(seconds * 1000));
    OperationSummary { kind: kind.name().into(), state, started_at, updated_at, ..fixtures::operation() }
}

fn started(number: u8, risk: ClientRisk, list: &ApplicationList) -> Followup {
    let mut check = Followup::new(OperationId::from_random([number; 10]), risk, None, Timestamp(0));
    check.expect(list);
    check
}

/// Ends the operation after a second, and polls once.
fn begin(mut check: Followup) -> Followup {
    check.begin(&ended(OperationKind::RestoreInPlace, OperationState::Done, 1));
    check.poll(&[], false, 0);
    check
}

fn with_period(risk: ClientRisk, period: Period) -> Followup {
    let mut check = started(1, risk, &folder());
    check.set_period(&Key::raw("/orders/"), period);
    begin(check)
}

fn key(name: &str, position: i64, renewed_ttl: Option<u32>) -> SeenKey {
    SeenKey { name: name.into(), position, renewed_ttl }
}

impl Followup {
    /// Gives each application the same reading, and returns the first one's status.
    fn poll(&mut self, keys: &[SeenKey], has_write: bool, observed_millis: u64) -> ApplicationStatus {
        let position = keys.iter().map(|key| key.position).fold(START, i64::max);
        let reading = Reading { position, keys: keys.to_vec(), has_write, ..Reading::default() };
        self.observe(&vec![Some(reading); self.polled().len()], observed_millis);
        self.status()
    }

    fn status(&self) -> ApplicationStatus {
        self.verdicts().applications[0].status
    }

    fn evidence(&self) -> String {
        self.finding().map(|finding| finding.evidence).unwrap_or_default()
    }
}

#[test]
fn regular_writer_is_silent_after_three_periods_until_it_returns() {
    let mut check = with_period(ClientRisk::Tls, Period::Writes(10));
    assert_eq!(check.polled()[0].watch_from(), Some(START + 1));
    assert_eq!((check.poll(&[], false, 39_999), check.finding()), (Waiting, None));

    assert_eq!(check.poll(&[], false, 40_000), Silent);
    assert!(check.is_open() && !check.is_waiting());
    assert!(check.evidence().contains("“/orders/”") && check.evidence().contains("plain HTTP"), "{check:?}");

    assert_eq!(check.poll(&[], true, HOUR), Back);
    assert!(!check.is_open() && check.finding().is_none());
}

#[test]
fn application_without_a_period_is_back_or_unknown() {
    for list in [folder(), kubernetes(), patroni(&[], false)] {
        let mut check = begin(started(1, ClientRisk::Data, &list));
        assert_eq!(check.clone().poll(&[key("a", 1, Some(30))], false, 1), Back);
        assert_eq!(check.poll(&[key("a", START, None)], false, HOUR), Unknown, "a lease that nobody renews");
        assert!(!check.is_open() && check.finding().is_none());
    }
}

#[test]
fn key_that_the_console_may_have_written_is_no_sign_in_a_folder() {
    let mut check = with_period(ClientRisk::Data, Period::Lease(10));
    assert_eq!(check.poll(&[key("a", START + 1, None)], false, HOUR), Silent);
}

#[test]
fn restored_patroni_keys_are_not_expected_back() {
    let mut check = started(1, ClientRisk::Data, &ApplicationList::default());
    assert!(check.needs_second_list());
    check.add(&patroni(&["db1"], false));
    assert_eq!(begin(check).poll(&[], false, HOUR), Unknown);
}

#[test]
fn every_patroni_node_must_return() {
    for uses_v2_api in [false, true] {
        let mut check = begin(started(1, ClientRisk::Tls, &patroni(&["db1", "db2"], uses_v2_api)));
        assert_eq!(check.polled()[0].watch_from(), None, "patronictl writes too");

        let keys = [key("db1", START + 1, None), key("db2", START, None)];
        assert_eq!(check.poll(&keys, true, 99_000), Waiting);
        assert_eq!(check.poll(&keys, true, 100_000), Silent);
        assert_eq!(check.verdicts().applications[0].reason, "No activity from node db2.");
        let evidence = check.evidence();
        assert!(evidence.contains("only 1 of 2 nodes") && evidence.contains("members/db2"), "{evidence}");

        assert_eq!(check.poll(&[key("db2", START, Some(30))], false, HOUR), Back);
    }
}

#[test]
fn api_server_can_return_at_another_address() {
    let mut check = started(1, ClientRisk::Endpoints, &kubernetes());
    check.expect_api_servers(&kubernetes().all()[0], ["10.0.0.1".into(), "10.0.0.2".into()].into());
    assert!(check.prefixes_to_sample().is_empty());

    let mut check = begin(check);
    assert_eq!(check.poll(&[key("10.0.0.1", START + 1, None)], true, HOUR), Silent);
    assert!(check.evidence().contains("--etcd-servers"), "{check:?}");
    assert_eq!(check.poll(&[key("10.0.0.9", START + 2, None)], false, HOUR), Back);
}

#[test]
fn api_server_is_back_only_after_a_restart_if_the_revision_went_back() {
    let written = [key("10.0.0.1", START + 1, None)];
    let reverted = |list: &ApplicationList| {
        let mut check = started(1, ClientRisk::Data, list);
        check.leaves_api_servers_stale = true;
        check
    };
    assert_eq!(begin(reverted(&folder())).poll(&[], true, 1), Back);
    assert_eq!(begin(reverted(&kubernetes())).poll(&[], true, 1), Unknown, "without masterleases");

    let mut check = reverted(&kubernetes());
    check.expect_api_servers(&kubernetes().all()[0], ["10.0.0.1".into()].into());
    let mut rolled_back = check.clone();
    rolled_back.begin(&ended(OperationKind::RestoreInPlace, OperationState::RolledBack, 1));
    rolled_back.poll(&[], false, 0);
    assert_eq!(rolled_back.poll(&written, false, 1), Back);

    let mut check = begin(check);
    assert_eq!(check.poll(&[], false, HOUR), Silent);
    let mut later = begin(started(2, ClientRisk::Version, &kubernetes()));
    later.take_over(&mut check.clone());
    later.poll(&[], false, 0);
    for mut check in [check, later] {
        assert_eq!(check.poll(&written, false, HOUR), Unknown);
        assert!(check.evidence().contains("stale data") && check.awaits_restart(), "{check:?}");

        let mut dismissed = check.clone();
        dismissed.dismiss();
        assert_eq!((dismissed.status(), dismissed.finding(), dismissed.is_open()), (Unknown, None, false));

        let shutdown = Reading { position: START + 2, stopped: vec!["10.0.0.1".into()], ..Reading::default() };
        check.observe(&[Some(shutdown)], HOUR);
        assert!(check.finding().is_some(), "it has not started again");
        assert_eq!((check.poll(&[key("10.0.0.1", START + 3, None)], false, HOUR), check.finding()), (Back, None));
    }
}

#[test]
fn lease_of_patroni_proves_its_login_only_if_etcd_checks_renewals() {
    let renewed = [key("db1", START, Some(30))];
    let check = || begin(started(1, ClientRisk::Login, &patroni(&["db1"], false)));

    let mut locked_out = check();
    assert_eq!([locked_out.poll(&renewed, false, 1), locked_out.poll(&[], false, HOUR)], [Waiting, Silent]);
    assert_eq!(locked_out.poll(&renewed, false, HOUR), Unknown);

    let mut idle = check();
    idle.poll(&renewed, false, 1);
    assert_eq!(idle.poll(&[key("db1", START, None)], false, HOUR), Unknown, "an election has hidden the renewal");

    let mut checked = check();
    checked.observe(
        &[Some(Reading { position: START, keys: renewed.into(), checks_renewals: true, ..Reading::default() })],
        1,
    );
    assert_eq!(checked.status(), Back);
}

#[test]
fn renewed_lease_does_not_prove_a_login() {
    let renewed = [key("a", 1, Some(10))];
    assert_eq!(with_period(ClientRisk::Ca, Period::Lease(10)).poll(&renewed, false, 1), Back);
    assert_eq!(with_period(ClientRisk::Login, Period::Lease(10)).poll(&renewed, false, HOUR), Unknown);
    assert_eq!(with_period(ClientRisk::Login, Period::Writes(10)).poll(&renewed, false, HOUR), Silent);
    assert_eq!(with_period(ClientRisk::Login, Period::Lease(10)).poll(&renewed, true, HOUR), Back);
}

#[test]
fn long_lease_is_no_period() {
    assert_eq!(with_period(ClientRisk::Data, Period::Lease(3600)).poll(&[], false, HOUR), Unknown);
}

#[test]
fn nothing_is_silent_while_the_cluster_is_unreadable() {
    let mut check = with_period(ClientRisk::Data, Period::Writes(10));
    let mut blind = check.clone();
    blind.miss(MAX_UNREADABLE_MILLIS - 1);
    assert_eq!(blind.status(), Waiting);
    blind.miss(MAX_UNREADABLE_MILLIS);
    assert_eq!((blind.status(), blind.is_open()), (Unknown, false));

    let mut without_v2 = check.clone();
    without_v2.observe(&[None], HOUR);
    assert_eq!(without_v2.status(), Unknown);

    assert_eq!(check.poll(&[], false, HOUR), Silent);
    check.miss(HOUR);
    assert_eq!((check.status(), check.finding(), check.is_undecided()), (Unknown, None, true));
    assert_eq!(check.poll(&[], false, 0), Unknown, "it may have returned meanwhile");
    assert_eq!((check.poll(&[], false, 5000), check.is_undecided()), (Silent, false));
}

#[test]
fn unreadable_folder_is_soon_unknown_and_does_not_affect_the_others() {
    let list = ApplicationList { folders: vec![Key::raw("/a/"), Key::raw("/b/")], ..Default::default() };
    let mut check = begin(started(1, ClientRisk::Login, &list));
    for _ in 0..MAX_FAILED_READS {
        assert_eq!(check.verdicts().count(Waiting), 2);
        check.observe(&[None, Some(Reading { position: START, ..Reading::default() })], 1);
    }
    assert_eq!(check.poll(&[], true, 2), Unknown);
    let verdicts = check.verdicts().applications;
    assert_eq!((&verdicts[0].prefix, verdicts[1].status), (&list.folders[0], Back));
}

#[test]
fn clients_get_longer_to_reconnect_after_a_long_outage() {
    for (kind, seconds, silent_after) in [
        (OperationKind::RestoreInPlace, 50, 80_000),
        (OperationKind::RestoreInPlace, 5000, 150_000),
        (OperationKind::RescueCluster, 1, 150_000),
    ] {
        let mut check = started(1, ClientRisk::Data, &folder());
        check.set_period(&Key::raw("/orders/"), Period::Writes(10));
        check.begin(&ended(kind, OperationState::Done, seconds));
        assert_eq!([silent_after - 1, silent_after].map(|millis| check.poll(&[], false, millis)), [Waiting, Silent]);
    }
}

#[test]
fn later_operation_takes_over_a_silent_application_with_its_cause() {
    let mut earlier = begin(started(1, ClientRisk::Tls, &patroni(&["db1"], false)));
    assert_eq!(earlier.poll(&[], false, HOUR), Silent);

    // The node's key has expired meanwhile.
    let mut later = begin(started(2, ClientRisk::Version, &patroni(&[], false)));
    later.take_over(&mut earlier);
    assert_eq!((earlier.is_open(), earlier.verdicts().continued_by), (false, Some(later.operation.clone())));
    assert_eq!((later.status(), later.is_undecided()), (Waiting, true));

    assert_eq!(later.poll(&[], false, HOUR), Silent);
    assert!(later.evidence().contains("plain HTTP"), "{later:?}");
}

#[test]
fn application_that_was_just_back_keeps_its_period() {
    for (was_back, minutes_later, expected) in [(true, 9, Silent), (true, 11, Unknown), (false, 9, Unknown)] {
        let mut earlier = with_period(ClientRisk::Data, Period::Writes(10));
        earlier.poll(&[], was_back, HOUR);
        earlier.dismiss();

        let mut later = started(2, ClientRisk::Data, &folder());
        later.started_at = Timestamp(minutes_later * 60_000);
        later.inherit_periods(&earlier);
        assert_eq!(begin(later).poll(&[], false, HOUR), expected);
    }
}

#[test]
fn dismissal_ends_the_finding_and_the_polls() {
    let mut check = with_period(ClientRisk::Data, Period::Writes(10));
    check.dismiss();
    assert_eq!(check.poll(&[], false, HOUR), Silent, "a dismissal does not cover a later silence");

    check.dismiss();
    assert_eq!((check.status(), check.is_open(), check.finding()), (Silent, false, None));
}

#[test]
fn rollback_is_checked_unless_it_removes_a_new_cluster() {
    let rolled_back = |kind: OperationKind| {
        let mut check = started(1, kind.client_risk().unwrap(), &patroni(&["db1"], false));
        check.begin(&ended(kind, OperationState::RolledBack, 1));
        check
    };
    assert!(!rolled_back(OperationKind::RestoreNew).is_open());

    let mut check = rolled_back(OperationKind::EnableTls);
    assert_eq!(check.poll(&[], false, HOUR), Silent);
    assert!(check.evidence().contains("rolled back"), "{check:?}");
}

#[test]
fn number_of_applications_is_limited() {
    let folders = (0..=MAX_APPLICATIONS).map(|number| Key::raw(&format!("/{number}/"))).collect();
    let verdicts = started(1, ClientRisk::Data, &ApplicationList { folders, ..Default::default() }).verdicts();
    assert_eq!((verdicts.applications.len(), verdicts.is_partial), (MAX_APPLICATIONS, true));
}

#[test]
fn finding_is_short_and_can_hide_every_name() {
    use ClientRisk::{Ca, Data, Endpoints, Login, NewCluster, Rollback, Tls, Version};
    for risk in [Data, NewCluster, Tls, Ca, Login, Version, Endpoints, Rollback] {
        let list = ApplicationList { folders: folder().folders, ..patroni(&["payroll-1"], false) };
        let mut check = started(1, risk, &list);
        check.set_period(&Key::raw("/orders/"), Period::Writes(10));
        let mut check = begin(check);
        check.poll(&[], false, HOUR);

        let mut finding = check.finding().unwrap();
        assert!(finding.summary().split(' ').count() <= MAX_SUMMARY_WORDS, "{finding:?}");
        let has_name = |text: String| ["payroll", "orders", "/service/"].map(|name| text.contains(name));
        assert_eq!(has_name(finding.evidence.clone()), [true; 3]);
        finding.hide_quoted_keys(|_| false);
        assert_eq!(has_name(serde_json::to_string(&finding).unwrap()), [false; 3], "{finding:?}");
    }
}
