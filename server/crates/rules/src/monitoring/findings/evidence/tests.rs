//! Tests that a fix follows the cluster as it is now, while the stored evidence stays the same.

use super::*;
use crate::monitoring::diagnosis::{Diagnosis, MemberDiagnosis, Tuning};
use crate::monitoring::findings::{Comparison, Investigation, evaluate};
use quorate_domain::fixtures::cluster_with_voters;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpacePart, SpaceQuery};
use quorate_domain::monitoring::activity::SpaceHolder;
use quorate_domain::monitoring::findings::{Finding, FindingCode as Code};

const MIB: u64 = 1 << 20;

#[derive(Default)]
struct Stored {
    comparison: Option<Comparison>,
    investigation: Investigation,
    diagnosis: Diagnosis,
}

impl Stored {
    fn hashes(hashes: &[u32]) -> Self {
        let members = (1..).zip(hashes).map(|(id, hash)| MemberHash::sample(id, *hash));
        Self { comparison: Some(Ok(ConsistencyReport::compare(JsonU64(7), members.collect()))), ..Self::default() }
    }

    fn scan(database_mib: u64, reclaimed_mib: u64) -> Self {
        let space = SpaceUse {
            database_bytes: database_mib * MIB,
            reclaimed_bytes: reclaimed_mib * MIB,
            quota: 100 * MIB,
            ..SpaceUse::default()
        };
        Self { investigation: Investigation { space: Some(space), ..Investigation::default() }, ..Self::default() }
    }

    fn with_retention(mut self, mode: &str, retention: &str) -> Self {
        let settings = [("auto-compaction-retention".to_owned(), retention.to_owned())].into();
        self.diagnosis.members =
            vec![MemberDiagnosis { tuning: Some(Tuning::of(&settings, mode)), ..Default::default() }];
        self
    }

    fn finding(&self, view: &ClusterView, code: Code) -> Option<Finding> {
        let observed = ClusterObservation {
            view,
            recent: &Default::default(),
            backups: None,
            inspection: None,
            diagnosis: Some(&self.diagnosis),
            investigation: &self.investigation,
            comparison: self.comparison.as_ref(),
            fenced_snapshots: &[],
            losses: &Default::default(),
            at_work: Default::default(),
            tasks: &[],
            thresholds: &Default::default(),
            now: view.taken_at,
        };
        evaluate(&observed).findings.into_iter().find(|finding| finding.code == code)
    }
}

/// A cluster with a quota of 100 MiB.
fn cluster_with_sizes(sizes_mib: [u64; 3], in_use_mib: u64) -> ClusterView {
    let mut view = ClusterView { quota: Some(JsonU64(100 * MIB)), ..cluster_with_voters(3, 3) };
    for (status, size) in view.members.iter_mut().filter_map(|member| member.status.as_mut()).zip(sizes_mib) {
        (status.db_size, status.db_size_in_use) = (JsonU64(size * MIB), JsonU64(in_use_mib * MIB));
    }
    view
}

fn full_cluster() -> ClusterView {
    let mut view = ClusterView { alarms: vec!["NOSPACE (m1)".into()], ..cluster_with_sizes([100; 3], 100) };
    view.members[0].status.as_mut().unwrap().errors = vec!["memberID:1 alarm:NOSPACE".into()];
    view
}

#[test]
fn member_that_is_down_no_longer_counts_toward_the_majority() {
    let (ready, needs_source, none) = ((true, true), (true, false), (false, false));
    for (hashes, responding, expected) in [
        (&[2, 1, 1][..], 3, ready),
        (&[2, 1, 1], 2, needs_source),
        (&[2, 1, 1], 1, none),
        (&[1, 1, 2], 2, none),
        (&[2, 1, 1, 1, 1], 4, needs_source),
    ] {
        let view = cluster_with_voters(hashes.len() as u8, responding);
        let finding = Stored::hashes(hashes).finding(&view, Code::DataDivergence).unwrap();
        assert_eq!((finding.fix.is_some(), finding.fix_params.is_some()), expected, "{hashes:?}: {finding:?}");
    }
}

#[test]
fn lost_member_is_replaced_only_if_the_running_members_are_the_trusted_majority() {
    let mut view = cluster_with_voters(3, 2);
    view.members[2].verdict.state = quorate_domain::clusters::verdict::VerdictState::Lost;
    for (hashes, is_offered) in [([1, 1, 2], true), ([2, 1, 1], false), ([9, 9, 1], false)] {
        let finding = Stored::hashes(&hashes).finding(&view, Code::MemberDown).unwrap();
        assert_eq!(finding.fix.is_some(), is_offered, "{hashes:?}: {finding:?}");
    }
}

#[test]
fn larger_quota_is_offered_only_while_the_scanned_keys_fill_the_database() {
    let fix = |stored: Stored, in_use| {
        stored.finding(&cluster_with_sizes([96; 3], in_use), Code::QuotaUsage).unwrap().fix.unwrap()
    };
    assert_eq!(fix(Stored::scan(96, 80), 90), "edit_settings");
    assert_eq!(fix(Stored::scan(96, 80), 5), "reclaim_space", "the keys were deleted");
    assert_eq!(fix(Stored::scan(2, 1), 90), "reclaim_space", "the database has grown");
}

#[test]
fn only_the_member_whose_database_is_much_larger_is_defragmented() {
    let finding = |sizes| Stored::scan(2, 1).finding(&cluster_with_sizes(sizes, 2), Code::QuotaUsage).unwrap();
    let replaced = finding([2, 96, 2]);
    assert_eq!(replaced.fix.unwrap(), "defragment");
    assert_eq!(replaced.fix_params.unwrap()["members"], serde_json::json!([quorate_domain::MemberId(2)]));
    assert_eq!(finding([70, 96, 70]).fix.unwrap(), "reclaim_space");
}

#[test]
fn long_retention_is_reported_until_it_is_shortened_or_the_quota_is_raised() {
    for (mode, retention, quota, is_reported) in [
        ("periodic", "24", 100, true),
        ("periodic", "24h0m0s", 100, true),
        ("periodic", "24", 200, false),
        ("periodic", "1h", 100, false),
        ("revision", "24", 100, false),
    ] {
        let reclaimed = ClusterView { quota: Some(JsonU64(quota * MIB)), ..cluster_with_sizes([2; 3], 2) };
        let finding = Stored::scan(96, 1).with_retention(mode, retention).finding(&reclaimed, Code::RetentionTooLong);
        let hours = finding.map(|finding| finding.fix_params.unwrap()["settings"]["auto_compaction_hours"].clone());
        assert_eq!(hours, is_reported.then(|| serde_json::json!(1)), "{mode} {retention} {quota}");
    }
}

#[test]
fn quota_that_fills_again_despite_compaction_is_raised() {
    for (retention, was_reclaimed, fix) in
        [("1", true, "edit_settings"), ("1", false, "reclaim_space"), ("0", true, "reclaim_space")]
    {
        let mut stored = Stored::scan(96, 1).with_retention("periodic", retention);
        let first = stored.investigation.space.take().unwrap();
        let previous = SpaceUse { is_past: was_reclaimed, ..first.clone() };
        stored.investigation.space = Some(first.following(Some(&previous)));
        assert_eq!(stored.finding(&cluster_with_sizes([96; 3], 96), Code::QuotaUsage).unwrap().fix.unwrap(), fix);
        assert_eq!(stored.finding(&full_cluster(), Code::NoSpace).unwrap().fix.unwrap(), "reclaim_space");
    }
}

#[test]
fn full_database_names_and_links_the_holder_that_decides_the_fix() {
    let holder = |part, prefix: &str, mib: u64| {
        let query = SpaceQuery { prefix: Key::raw(prefix), ..SpaceQuery::default() };
        SpaceHolder { part, prefix: Key::raw(prefix), bytes: mib * MIB, query }
    };
    let (current, history) =
        (holder(SpacePart::Namespace, "/private/a/", 20), holder(SpacePart::Key, "/private/b", 25));

    for (reclaimed, fix, first, sentence) in [
        (48, "reclaim_space", &history, "The key “/private/b” holds 25 MiB of history."),
        (74, "reclaim_space", &history, "would free about 26 MiB and leave 74 MiB."),
        (75, "edit_settings", &current, "The namespace “/private/a/” holds 20 MiB of current data."),
    ] {
        let mut stored = Stored::scan(100, reclaimed);
        let space = stored.investigation.space.as_mut().unwrap();
        (space.most_current, space.most_history) = (Some(current.clone()), Some(history.clone()));
        space.most_growth = Some((holder(SpacePart::Resource, "/private/c/", 9), Default::default()));

        let mut finding = stored.finding(&full_cluster(), Code::NoSpace).unwrap();
        assert_eq!((finding.fix.as_deref(), finding.space.as_deref()), (Some(fix), Some(&first.query)));
        assert!(finding.problem.contains(sentence), "{finding:?}");
        assert!(finding.evidence.contains("“/private/c/” has grown by 9 MiB since 1970-01-01"), "{finding:?}");

        finding.hide_quoted_keys(|_| false);
        assert!(!serde_json::to_string(&finding).unwrap().contains("private"), "{finding:?}");
    }
}

#[test]
fn missing_or_failed_analysis_is_reported_and_that_of_an_earlier_incident_is_not_used() {
    let mut past = Stored::scan(100, 90);
    past.investigation.space.as_mut().unwrap().is_past = true;
    for mut stored in [Stored::default(), past] {
        stored.investigation.space_error = Some("No free space".into());
        let finding = stored.finding(&full_cluster(), Code::NoSpace).unwrap();
        assert_eq!((finding.cause, finding.fix.as_deref()), (None, Some("reclaim_space")));
        assert!(finding.problem.contains("has not been analyzed"), "{finding:?}");
        assert!(finding.evidence.contains("failed: No free space."), "{finding:?}");
    }
}

#[test]
fn analysis_of_a_much_smaller_database_predicts_nothing() {
    let finding = Stored::scan(76, 30).finding(&full_cluster(), Code::NoSpace).unwrap();
    assert!(finding.problem.ends_with("Another 24 MiB has not been analyzed yet."), "{finding:?}");
    assert_eq!(finding.cause, None);
}

#[test]
fn scan_in_an_older_support_bundle_can_be_read() {
    let stored = r#"{"database_bytes": 9, "live_bytes": 4, "largest": ["/a/", 3], "is_compacted_by_client": false}"#;
    let expected = SpaceUse { database_bytes: 9, reclaimed_bytes: 4, ..SpaceUse::default() };
    assert_eq!(serde_json::from_str::<SpaceUse>(stored).unwrap(), expected);
}
