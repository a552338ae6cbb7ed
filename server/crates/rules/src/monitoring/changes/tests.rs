use super::Health::{Disturbed, Down, Failing, Well};
use super::Topic::{Firewall, Settings};
use super::*;
use crate::monitoring::diagnosis::LogLine;
use quorate_domain::clusters::{ClusterMemberRecord, Layout};

const HOUR: i64 = 60;
const WEEK: i64 = 7 * 24 * HOUR;

fn at(minute: i64) -> Timestamp {
    Timestamp((1_000_000 + minute) * 60_000)
}

fn fingerprint(text: &str) -> String {
    format!("key:{}", text.bytes().fold(7u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())))
}

fn fact(value: &str) -> Fact {
    Fact::new(value, value, "/etc/etcd.conf", &fingerprint)
}

/// `started` is the minute in which the running process started.
fn reading(minute: i64, started: Option<i64>, facts: &[(Topic, &str, &str)]) -> Reading {
    let process = started.map(|minute| minute.to_string()).unwrap_or_default();
    let started_at = started.map_or(Timestamp(0), at);
    let mut reading = Reading { at: at(minute), process, started_at, is_thorough: true, ..Reading::default() };
    for topic in [Settings, Firewall] {
        let own = facts.iter().filter(|(other, ..)| *other == topic);
        reading.add(topic, own.map(|(_, name, value)| ((*name).to_owned(), fact(value))));
    }
    reading
}

fn profile_of(facts: &[(Topic, &str, &str)]) -> Profile {
    let mut profile = Profile::default();
    assert_eq!(profile.update(&reading(0, Some(-10), facts), Well), []);
    profile
}

fn evidence(profile: &mut Profile, reading: &Reading, health: Health) -> Differences {
    profile.update(reading, health);
    let mut differences = profile.differences(Some(reading), reading.at);
    differences.facts.sort_by_key(|difference| -difference.rank);
    differences
}

fn listed(differences: &Differences) -> Vec<String> {
    let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".into());
    differences.facts.iter().map(|d| format!("{} {} {}", d.name, value(&d.before), value(&d.after))).collect()
}

fn logged(mut reading: Reading, lines: &[(i64, &str)]) -> Reading {
    let log = Vec::from_iter(lines.iter().map(|(minute, text)| (at(*minute), LogLine::from((*text).to_owned()))));
    reading.messages = messages(&log, &fingerprint);
    reading
}

#[test]
fn change_that_waited_weeks_for_a_restart_is_compared_with_the_working_process() {
    let mut profile = profile_of(&[(Settings, "quota", "1")]);
    assert_eq!(profile.update(&reading(HOUR, Some(-10), &[(Settings, "quota", "2")]), Well).len(), 1);
    let edited = [(Settings, "quota", "3")];
    profile.update(&reading(2 * HOUR, Some(-10), &edited), Well);

    let working = evidence(&mut profile, &reading(3 * WEEK, Some(-10), &edited), Well);
    assert!(working.facts[0].is_pending && !working.facts[0].is_suspect(), "{working:?}");

    let failed = evidence(&mut profile, &reading(3 * WEEK + 1, None, &edited), Down);
    assert_eq!(listed(&failed), ["quota 1 3"]);
    assert!(failed.facts[0].is_suspect());
    assert_eq!((failed.facts[0].at, failed.unchanged), (Some(at(2 * HOUR)), vec![Firewall]));
}

#[test]
fn removed_override_is_named_instead_of_the_file_that_applies_again() {
    let set_in = |minute, value: &str, file: &str, files: &[&str]| {
        let mut reading = reading(minute, Some(-10), &[]);
        reading.add(Settings, [("quota".to_owned(), Fact::new(value, value, file, &fingerprint))]);
        reading.file_times.extend(files.iter().map(|file| ((*file).to_owned(), at(-HOUR))));
        reading
    };
    let mut profile = Profile::default();
    profile.update(&set_in(0, "1", "unit", &["unit"]), Well);

    let files = [set_in(1, "2", "drop-in", &["unit", "drop-in"]), set_in(2, "1", "unit", &["unit"])]
        .map(|reading| Difference::from(&profile.update(&reading, Well)[0]).file);
    assert_eq!(files, ["drop-in"; 2]);
}

#[test]
fn file_that_was_edited_before_the_first_reading_is_a_change_but_no_event() {
    let mut first = reading(0, Some(-WEEK), &[(Settings, "quota", "2")]);
    first.running_with = vec![(Settings, "quota".into(), Some(fact("1")))];
    first.file_times.insert("/etc/etcd.conf".into(), at(-HOUR));
    let mut profile = Profile::default();
    assert_eq!(profile.update(&first, Well), []);

    let failed = evidence(&mut profile, &reading(1, None, &[(Settings, "quota", "2")]), Down);
    assert_eq!((listed(&failed), failed.facts[0].at), (vec!["quota 1 2".to_owned()], Some(at(-HOUR))));
}

#[test]
fn rewritten_file_and_reverted_change_leave_nothing() {
    let original = [(Settings, "quota", "1")];
    let mut profile = profile_of(&original);
    let mut rewritten = reading(10, Some(-10), &original);
    rewritten.file_times.insert("/etc/etcd.conf".into(), at(9));
    assert_eq!(profile.update(&rewritten, Well), []);

    profile.update(&reading(20, None, &[(Settings, "quota", "2")]), Down);
    assert_eq!(evidence(&mut profile, &reading(21, None, &original), Down).facts, []);
}

#[test]
fn old_firewall_rule_is_evidence_only_after_a_restart_and_ranks_below_a_fresh_change() {
    let mut profile = profile_of(&[]);
    let rule = (Firewall, "rule", "drop");
    profile.update(&reading(HOUR, Some(-10), &[rule]), Well);
    assert_eq!(evidence(&mut profile, &reading(WEEK, Some(-10), &[rule]), Well).facts, []);

    let restarted = reading(WEEK + 1, Some(WEEK), &[rule, (Settings, "quota", "1")]);
    assert_eq!(listed(&evidence(&mut profile, &restarted, Down)), ["quota - 1", "rule - drop"]);
}

#[test]
fn change_outlives_a_brief_health_and_is_forgotten_after_a_day_of_it() {
    let (mut profile, edited) = (profile_of(&[]), [(Settings, "quota", "1"), (Firewall, "rule", "drop")]);
    profile.update(&reading(10, Some(11), &edited), Well);
    assert_eq!(evidence(&mut profile, &reading(12, None, &edited), Down).facts.len(), 2);

    profile.update(&reading(13, Some(13), &edited), Well);
    profile.update(&reading(26 * HOUR, Some(13), &edited), Well);
    assert_eq!(evidence(&mut profile, &reading(27 * HOUR, None, &edited), Down).facts, []);
}

#[test]
fn topic_that_was_not_read_is_neither_changed_nor_unchanged() {
    let mut profile = profile_of(&[(Firewall, "rule", "accept")]);
    let mut partial = reading(1, None, &[]);
    partial.facts.remove(&Firewall);

    let differences = evidence(&mut profile, &partial, Down);
    assert_eq!((differences.facts, differences.unchanged), (vec![], vec![Settings]));

    profile.facts.remove(&Firewall);
    assert_eq!(evidence(&mut profile, &reading(2, None, &[]), Down).unchanged, [Settings], "it has no reference");
}

#[test]
fn path_that_is_no_longer_read_is_not_gone() {
    let with_path = |minute, value: Option<&str>| {
        let mut reading = reading(minute, None, &[]);
        reading.add(Topic::Files, value.map(|value| ("/key".to_owned(), Fact { is_optional: true, ..fact(value) })));
        reading
    };
    for (value, expected) in [(None, vec![]), (Some(MISSING), vec!["/key 600 -".to_owned()])] {
        let mut profile = Profile::default();
        profile.update(&with_path(0, Some("600")), Well);
        assert_eq!(listed(&evidence(&mut profile, &with_path(1, value), Down)), expected);
    }
}

#[test]
fn hidden_value_is_compared_by_its_fingerprint_unless_the_key_has_changed() {
    let hidden = |value, fingerprint: Fingerprint<'_>| Fact::new("<hidden>", value, "", fingerprint);
    let original = hidden("s3cret", &fingerprint);

    assert!(!serde_json::to_string(&original).unwrap().contains("s3cret"));
    assert!(original.is_same(&hidden("s3cret", &fingerprint)));
    assert!(!original.is_same(&hidden("other", &fingerprint)));
    assert!(original.is_same(&hidden("s3cret", &|_| "rotated:1".into())));
}

#[test]
fn message_is_quoted_once_without_its_variable_fields() {
    let rejected = |port| format!(r#"{{"level":"warn","msg":"rejected connection","error":"10.0.0.1:{port}: bad"}}"#);
    let (first, second) = (rejected(4001), rejected(4002));
    let lines = [
        (1, r#"{"level":"info","msg":"compacted a revision"}"#),
        (2, first.as_str()),
        (3, second.as_str()),
        (4, "panic: invalid \"a value\" here"),
        (4, "goroutine 1 [running]:"),
        (4, "main.run(0xc000, 0x1)"),
        (4, "\t/src/main.go:1 +0x1"),
        (5, r#"{"level":"info","msg":"received signal; shutting down"}"#),
        (5, r#"{"level":"warn","msg":"a warning of every stop"}"#),
        (5, "Started etcd.service - etcd."),
    ];

    let all = logged(Reading::default(), &lines).messages;
    let summary = Vec::from_iter(all.iter().map(|m| (m.text.as_str(), m.count, m.first_at, m.is_severe)));
    assert_eq!(summary, [("rejected connection", 2, at(2), false), ("panic: invalid \"…\" here", 1, at(4), true)]);
}

#[test]
fn only_messages_of_a_well_cluster_become_normal() {
    let (usual, outage, failure) = ("a usual warning", "peer is gone", "client is rejected");
    let mut profile = profile_of(&[]);
    profile.update(&logged(reading(HOUR, Some(-10), &[]), &[(30, usual)]), Well);
    profile.update(&logged(reading(2 * HOUR, Some(-10), &[]), &[(119, failure)]), Failing);
    profile.update(&logged(reading(3 * HOUR, Some(-10), &[]), &[(179, outage)]), Disturbed);
    profile.update(&logged(reading(4 * HOUR, Some(-10), &[]), &[(181, outage)]), Well);

    let last = reading(WEEK, None, &[]);
    assert_eq!(profile.log_start(&reading(4 * HOUR + 1, None, &[]), Down), at(4 * HOUR), "skips the earlier outage");
    let differences = evidence(&mut profile, &logged(last, &[(WEEK, usual), (WEEK, outage), (WEEK, failure)]), Down);
    assert_eq!(Vec::from_iter(differences.messages.iter().map(|message| &message.text)), [outage, failure]);
}

#[test]
fn change_of_a_finished_operation_ranks_below_an_older_change_by_others() {
    let mut profile = profile_of(&[]);
    let both = [(Firewall, "rule", "drop"), (Settings, "quota", "1")];
    profile.update(&reading(1, Some(-10), &both[..1]), Well);
    profile.update(&reading(HOUR, Some(-10), &both), Disturbed);
    profile.attribute(|change| (change.topic == Firewall).then_some(false));
    assert!(profile.unattributed_since().is_some());

    profile.attribute(|_| Some(true));
    let failed = evidence(&mut profile, &reading(HOUR + 1, Some(-10), &both), Down);
    assert_eq!(listed(&failed), ["rule - drop", "quota - 1"]);
    assert!(failed.facts[1].is_own && !failed.facts[1].is_pending && !failed.facts[0].is_own);
}

#[test]
fn setting_that_a_new_error_names_comes_first() {
    let mut profile = profile_of(&[]);
    let failed = reading(1, None, &[(Settings, "log-level", "debug"), (Settings, "max-wals", "x")]);
    let failed = logged(failed, &[(1, "invalid value for ETCD_MAX_WALS")]);
    assert_eq!(listed(&evidence(&mut profile, &failed, Down))[0], "max-wals - x");
}

#[test]
fn costly_topics_are_read_hourly_after_a_restart_and_during_a_failure() {
    let profile = profile_of(&[]);
    for (minute, started, health, expected) in
        [(15, -10, Well, false), (60, -10, Well, true), (15, 14, Well, true), (15, -10, Disturbed, true)]
    {
        assert_eq!(profile.needs_thorough_reading(&reading(minute, Some(started), &[]), health), expected);
    }
}

#[test]
fn member_that_never_worked_is_compared_with_what_its_peers_share() {
    let member = |number: u8| ClusterMemberRecord {
        name: format!("m{number}"),
        host: None,
        client_url: String::new(),
        peer_url: format!("http://10.0.0.{number}:2380"),
        data_dir: String::new(),
        layout: Layout::default(),
    };
    let facts = |number: u8, quota: &str| {
        let (url, disk) = (format!("http://10.0.0.{number}:2379"), format!("/disk-{}", number * 7));
        reading(0, None, &[(Settings, "listen", &url), (Settings, "wal-dir", &disk), (Settings, "quota", quota)])
    };
    let (own, peers) = (facts(1, "9"), [facts(2, "1"), facts(3, "1")]);

    let differences = evidence(&mut Profile::default(), &own, Down);
    let differences =
        differences.against_peers((&member(1), &own), &[(&member(2), &peers[0]), (&member(3), &peers[1])]);
    assert_eq!((listed(&differences), differences.reference), (vec!["quota 1 9".into()], Reference::Peer("m2".into())));
}

#[test]
fn certificate_replaces_only_the_content_of_its_own_file() {
    let difference = |topic, kind, file: &str| Difference { topic, kind, file: file.into(), ..Difference::default() };
    let all = [
        difference(Topic::Certificates, FactKind::Validity, "/cert.pem"),
        difference(Topic::Files, FactKind::Content, "/start.sh"),
        difference(Topic::Files, FactKind::Content, "/cert.pem"),
    ];
    assert_eq!(Difference::distinct(&all), all[..2]);
}

#[test]
fn full_profile_keeps_the_messages_of_a_start() {
    let (mut profile, startup) = (Profile::default(), "a warning of every start");
    profile.update(&logged(reading(0, Some(-10), &[]), &[(-10, startup)]), Well);
    let texts = Vec::from_iter((1..=250).map(|length| format!("warning {}", "x".repeat(length))));
    let lines = Vec::from_iter(texts.iter().map(|text| (30, text.as_str())));
    profile.update(&logged(reading(HOUR, Some(-10), &[]), &lines), Well);

    let failed = logged(reading(WEEK, None, &[]), &[(WEEK, startup)]);
    assert_eq!(evidence(&mut profile, &failed, Down).messages, []);
}

#[test]
fn new_fact_in_a_full_topic_displaces_no_other() {
    let names = Vec::from_iter((100..500).map(|number| format!("rule {number}")));
    let all = Vec::from_iter(names.iter().map(|name| (Firewall, name.as_str(), "accept")));
    let mut profile = profile_of(&all[1..]);
    assert_eq!(evidence(&mut profile, &reading(1, None, &all[1..]), Down).unchanged, [Settings]);

    assert_eq!(listed(&evidence(&mut profile, &reading(2, None, &all), Down)), ["rule 100 - accept"]);
    assert_eq!(evidence(&mut profile, &reading(3, None, &all[1..]), Down).facts, []);
}

#[test]
fn edit_just_after_an_operation_or_during_an_unrelated_one_is_not_its_change() {
    use quorate_domain::operations::OperationKind::{AddMember, Compact, EditSettings};
    let mut edited = reading(10, Some(-10), &[(Settings, "quota", "1"), (Firewall, "rule", "drop")]);
    edited.file_times.insert("/etc/etcd.conf".into(), at(5));
    let [setting, rule]: [Change; 2] = profile_of(&[]).update(&edited, Well).try_into().unwrap();

    assert!(setting.may_be_from(EditSettings, at(1), Some(at(5))) && setting.may_be_from(EditSettings, at(1), None));
    assert!(!setting.may_be_from(EditSettings, at(1), Some(at(5).plus_millis(-100))));
    assert!(!setting.may_be_from(Compact, at(1), None));
    assert!(rule.may_be_from(AddMember, at(1), None) && !rule.may_be_from(EditSettings, at(1), None));
}
