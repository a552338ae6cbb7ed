//! Which deletions are a loss, and of which folder.

use super::simulation::key;
use super::*;
use crate::monitoring::findings::Incidents;
use quorate_domain::Severity;
use quorate_domain::monitoring::findings::Finding;
use serde_json::json;

pub const NOTHING: [&str; 0] = [];
const APPLICATIONS: [&str; 3] = ["/apps/auth/", "/apps/billing/", "/apps/shop/"];

/// The keys exist at the adoption.
pub fn adopt(folders: &[(&str, u64)]) -> Simulation {
    let mut cluster = Simulation::new(3);
    folders.iter().for_each(|(folder, keys)| cluster.put(folder, 0..*keys));
    cluster.poll();
    cluster
}

pub fn applications(keys: u64) -> Simulation {
    adopt(&APPLICATIONS.map(|folder| (folder, keys)))
}

fn deletions(cluster: &Simulation) -> Vec<Finding> {
    model::findings(cluster).into_iter().filter(|finding| finding.code == FindingCode::KeysDeleted).collect()
}

#[test]
fn emptied_application_is_a_warning_and_an_emptied_cluster_is_critical() {
    for keys in [3, 30, 2000] {
        let mut cluster = applications(keys);
        let (mut emptied, revision) = (cluster.clone(), cluster.revision());
        cluster.delete("/apps/billing/", 0..keys);
        assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
        let DataLoss { before, after, .. } = cluster.record.data_losses[0];
        assert_eq!((before.keys, before.revision, after.keys, after.revision), (keys, revision, 0, revision + 1));
        assert_eq!(deletions(&cluster)[0].severity, Severity::Warning);

        APPLICATIONS.iter().for_each(|folder| emptied.delete(folder, 0..keys));
        assert_eq!(emptied.lost_folders(), [""]);
        assert_eq!(deletions(&emptied)[0].severity, Severity::Critical);
    }
}

#[test]
fn application_with_most_keys_is_still_only_an_application() {
    let mut cluster = adopt(&[("/apps/auth/", 5), ("/apps/billing/", 900)]);
    cluster.delete("/apps/billing/", 0..900);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);

    cluster.record.accept(FindingCode::KeysDeleted, "1");
    assert_eq!(cluster.lost_folders(), NOTHING);
}

#[test]
fn deletion_counts_from_four_fifths_of_three_keys() {
    for (keys, deleted, is_lost) in [(100, 80, true), (100, 79, false), (3, 3, true), (2, 2, false), (5000, 4000, true)]
    {
        let mut cluster = with_keys(keys);
        cluster.delete("/app/", 0..deleted);
        assert_eq!(cluster.poll(), is_lost.then_some(DataLossKind::Deleted), "{deleted} of {keys}");
    }
}

#[test]
fn large_cluster_lists_only_the_folder_that_may_be_lost() {
    let mut cluster = adopt(&[("/apps/auth/", 5000), ("/apps/billing/", 100)]);
    cluster.put("/apps/auth/", 0..10);
    assert_eq!((cluster.lost_folders().len(), cluster.listed), (0, 5100));

    cluster.delete("/apps/billing/", 0..90);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
    assert_eq!((cluster.listed, cluster.record.data.unwrap().count.keys), (5110, 5010));
}

#[test]
fn largest_folders_are_recorded_among_many() {
    let mut cluster = Simulation::new(3);
    cluster.put("/apps/billing/", 0..30);
    (0..2000).for_each(|user| cluster.put(&format!("/users/{user}/"), 0..1));
    cluster.put("/zones/eu/", 0..30);
    cluster.poll();
    assert_eq!(cluster.record.data.as_ref().unwrap().folders.len(), 200);

    cluster.delete("/apps/billing/", 0..30);
    cluster.delete("/zones/eu/", 0..30);
    assert_eq!(cluster.lost_folders(), ["/apps/", "/zones/"]);
}

#[test]
fn keys_count_once_a_reading_has_seen_them_last_five_minutes() {
    for (minutes, is_read, is_lost) in [(4, true, false), (5, true, true), (600, false, false)] {
        let mut cluster = applications(30);
        cluster.age();
        cluster.put("/jobs/", 0..300);
        cluster.poll();
        assert_eq!(cluster.record.due_at(), Some(cluster.now.plus_millis(5 * MINUTE)));
        cluster.wait(minutes * MINUTE);
        if is_read {
            cluster.poll();
            assert_eq!(cluster.record.due_at().is_none(), is_lost);
        }

        cluster.delete("/jobs/", 0..300);
        assert_eq!(cluster.lost_folders(), if is_lost { &["/jobs/"][..] } else { &[] }, "{minutes}");
    }
}

#[test]
fn slow_script_is_one_loss_from_its_first_deletion_to_its_last() {
    let mut cluster = applications(100);
    cluster.delete("/apps/billing/", 0..1);
    cluster.poll();
    cluster.wait(3 * MINUTE);
    cluster.poll();
    let start = cluster.revision();

    for first in (1..100).step_by(9) {
        cluster.delete("/apps/billing/", first..first + 9);
        cluster.lost_folders();
    }
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
    let DataLoss { before, after, .. } = cluster.record.data_losses[0];
    assert_eq!((before.revision, after.revision, after.keys), (start, cluster.revision(), 0));
}

#[test]
fn slow_script_in_descending_order_is_lost_from_before_its_first_deletion() {
    for (keys, readings) in [(100, 20), (100, 100), (2000, 50)] {
        let mut cluster = applications(keys);
        cluster.age();
        let (start, step) = (cluster.revision(), keys / readings);
        for part in (0..readings).rev() {
            cluster.delete("/apps/billing/", part * step..(part + 1) * step);
            cluster.lost_folders();
        }
        assert_eq!(cluster.record.data_losses[0].before.revision, start, "{keys} keys in {readings} readings");
    }
}

#[test]
fn slow_script_is_lost_from_after_the_keys_that_were_added_shortly_before() {
    for (wait, per_reading) in [(MINUTE, 13), (MINUTE, 1), (5000, 13), (4 * MINUTE, 1)] {
        let mut cluster = applications(85);
        cluster.age();
        cluster.put("/apps/billing/", 85..91);
        cluster.poll();
        let full = cluster.revision();
        cluster.wait(wait);

        for first in (0..91).step_by(per_reading as usize) {
            (first..first + per_reading).for_each(|number| cluster.delete("/apps/billing/", number..number + 1));
            cluster.lost_folders();
        }
        let before = cluster.record.data_losses[0].before;
        assert_eq!((before.keys, before.revision), (91, full), "{wait} {per_reading}");
    }
}

#[test]
fn key_that_is_added_during_a_slow_script_does_not_hide_its_start() {
    let mut cluster = applications(100);
    cluster.age();
    let start = cluster.revision();
    for number in (0..100).rev() {
        cluster.delete("/apps/billing/", number..number + 1);
        cluster.lost_folders();
        if number == 99 {
            cluster.put("/apps/billing/", 100..101);
            cluster.lost_folders();
        }
    }
    assert_eq!(cluster.record.data_losses[0].before.revision, start);
}

#[test]
fn script_that_runs_for_an_hour_is_lost_from_before_its_first_deletion() {
    for is_descending in [false, true] {
        let mut cluster = applications(120);
        cluster.age();
        cluster.delete("/apps/billing/", 0..1);
        cluster.poll();
        cluster.wait(20 * MINUTE);
        cluster.poll();

        let (start, started_at) = (cluster.revision(), cluster.now);
        for number in (1..120).map(|number| if is_descending { 120 - number } else { number }) {
            cluster.wait(25_000);
            cluster.delete("/apps/billing/", number..number + 1);
            cluster.lost_folders();
        }
        assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
        assert_eq!(cluster.record.data_losses[0].before, KeyTotal { keys: 119, revision: start, at: started_at });
    }
}

#[test]
fn sudden_deletion_does_not_reach_back_into_a_slow_clean_up() {
    let mut cluster = applications(160);
    cluster.age();
    for number in 0..60 {
        cluster.wait(MINUTE);
        cluster.delete("/apps/billing/", 100 + number..101 + number);
        cluster.poll();
    }

    let start = cluster.revision();
    cluster.delete("/apps/billing/", 0..100);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
    // The deletions of ten minutes count together, and the fix starts up to five minutes before them.
    assert!(cluster.record.data_losses[0].before.revision >= start - 15);
}

#[test]
fn folder_that_is_deleted_again_after_its_repair_is_lost_again() {
    let mut cluster = applications(30);
    for _ in 0..2 {
        cluster.delete("/apps/billing/", 0..30);
        assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
        cluster.put("/apps/billing/", 0..30);
        cluster.run(
            quorate_domain::operations::OperationKind::UndoChanges,
            quorate_domain::operations::OperationState::Done,
        );
        assert_eq!(cluster.lost_folders(), NOTHING);
    }
}

#[test]
fn restricted_etcd_user_sees_the_loss_of_a_folder_and_not_of_the_cluster() {
    let mut cluster = adopt(&[("/apps/orders/", 30)]);
    cluster.is_partial = true;
    cluster.delete("/apps/orders/", 0..30);
    assert_eq!(cluster.lost_folders(), ["/apps/orders/"]);
}

#[test]
fn deletions_count_together_for_ten_minutes() {
    for (minutes_apart, is_lost) in [(4, true), (6, false)] {
        let mut cluster = with_keys(1000);
        let (revision, mut loss) = (cluster.revision(), None);
        for part in [0..300, 300..550, 550..800] {
            cluster.delete("/app/", part);
            loss = cluster.poll();
            cluster.wait(minutes_apart * MINUTE);
        }
        assert_eq!(loss.is_some(), is_lost);
        assert_eq!(cluster.record.data_losses.first().map(|loss| loss.before.revision), is_lost.then_some(revision));
    }
}

#[test]
fn kubernetes_can_delete_a_namespace_but_not_a_whole_resource() {
    for prefix in ["/registry/", "/kubernetes.io/"] {
        let folder = |name: &str| format!("{prefix}{name}");
        let mut cluster = Simulation::new(3);
        cluster.keys.insert(Key::raw(&folder("namespaces/kube-system")), (1, 1));
        let shop = ["pods/shop/", "secrets/shop/", "statefulsets/shop/"].map(folder);
        shop.iter().for_each(|folder| cluster.put(folder, 0..100));
        cluster.put(&folder("pods/kube-system/"), 0..4);
        cluster.put(&folder("secrets/kube-system/"), 0..1);
        cluster.poll();
        let mut damaged = cluster.clone();

        shop.iter().for_each(|folder| cluster.delete(folder, 0..100));
        assert_eq!(cluster.lost_folders(), NOTHING);

        damaged.delete(&folder("secrets/shop/"), 0..100);
        damaged.delete(&folder("secrets/kube-system/"), 0..1);
        assert_eq!(damaged.lost_folders(), [folder("secrets/")]);
    }
}

#[test]
fn own_changes_excuse_only_what_they_deleted() {
    let mut cluster = applications(30);
    cluster.run(Kind::ImportKeys, OperationState::Stuck);
    cluster.run(Kind::DeleteKeys, OperationState::Done).deletes = Some(all_under("/apps/auth/"));
    cluster.own_deletions = (0..30).map(|number| OwnDeletion::Key(key("/apps/shop/", number))).collect();
    // The excuse outlasts a comparison that cannot read the keys.
    cluster.record = cluster.record.compare(&cluster.observed(None));
    cluster.own_deletions.clear();

    cluster.delete("/apps/auth/", 0..30);
    cluster.delete("/apps/shop/", 0..30);
    assert_eq!(cluster.lost_folders(), NOTHING);
    cluster.delete("/apps/billing/", 0..30);
    assert_eq!(cluster.lost_folders(), [""]);
}

#[test]
fn operation_deletes_only_under_its_prefix_and_an_import_only_in_a_rollback() {
    use OperationState::{Done, RolledBack, Stuck};
    let cluster = quorate_domain::fixtures::cluster_view().id;
    let created = |kind: Kind, mut params: serde_json::Value, state| {
        (params["cluster"], params["prefix"]) = (json!(cluster), json!("/a/"));
        OwnDeletion::of(&kind.params(&params).unwrap(), state)
    };
    let under_a = |revisions| Some(OwnDeletion::Prefix(Key::raw("/a/"), revisions));

    let import = json!({"file": quorate_domain::ids::KeyFileId::from_random([1; 10]), "mode": "skip", "revision": "7"});
    let copy = json!({"from": cluster, "mode": "skip", "seen": "7"});
    for (kind, params) in [(Kind::ImportKeys, import), (Kind::CopyKeys, copy)] {
        assert_eq!([Done, Stuck].map(|state| created(kind, params.clone(), state)), [None, None]);
        assert_eq!(created(kind, params, RolledBack), under_a(8..=u64::MAX));
    }

    let undo = |only_deleted: bool| json!({"from_revision": "5", "to_revision": "7", "only_deleted": only_deleted});
    assert_eq!(created(Kind::DeleteKeys, json!({"revision": "7"}), Done), under_a(0..=7));
    assert_eq!(created(Kind::UndoChanges, undo(false), Done), under_a(5..=7));
    assert_eq!(created(Kind::UndoChanges, undo(true), Done), None);
    assert_eq!(created(Kind::UndoChanges, undo(true), RolledBack), under_a(8..=u64::MAX));
}

#[test]
fn each_loss_has_its_own_finding_time_and_acceptance() {
    let mut cluster = applications(30);
    let first = cluster.now;
    cluster.delete("/apps/billing/", 0..30);
    cluster.poll();
    cluster.put("/apps/billing/", 100..130);
    cluster.age();
    let second = cluster.now;
    cluster.delete("/apps/billing/", 100..130);

    assert_eq!(cluster.lost_folders(), ["/apps/billing/"; 2]);
    assert_eq!(cluster.record.intact_times(), [first, second, cluster.now]);
    assert_eq!(Vec::from_iter(deletions(&cluster).into_iter().map(|finding| finding.subject)), ["1", "2"]);

    cluster.record.accept(FindingCode::KeysDeleted, "1");
    assert_eq!(cluster.record.intact_until(), Some(second));
}

#[test]
fn losses_beyond_twenty_share_a_finding() {
    let tenants = Vec::from_iter((10..60).map(|number| format!("/tenants/{number}/")));
    let mut cluster = adopt(&Vec::from_iter(tenants.iter().map(|tenant| (tenant.as_str(), 5))));
    cluster.age();
    tenants[..25].iter().for_each(|tenant| cluster.delete(tenant, 0..4));

    assert_eq!(cluster.lost_folders()[18..], ["/tenants/28/", "/tenants/"]);
    let DataLoss { before, after, .. } = cluster.record.data_losses[19];
    assert_eq!((before.keys, after.keys), (30, 6));
}

#[test]
fn fix_recreates_the_folder_and_its_name_can_be_hidden() {
    let mut cluster = applications(30);
    cluster.delete("/apps/billing/", 0..30);
    cluster.poll();

    let mut finding = deletions(&cluster).remove(0);
    let params = finding.fix_params.clone().unwrap();
    let values = ["prefix", "from_revision", "to_revision", "only_deleted"].map(|name| params[name].clone());
    assert_eq!(values, [json!("/apps/billing/"), json!("92"), json!("92"), json!(true)]);

    let status = quorate_domain::monitoring::findings::FindingStatus {
        cluster: None,
        cluster_name: String::new(),
        finding: finding.clone(),
        silenced: false,
        dismissed: false,
    };
    let alerts = Incidents::default().advance(&[status], &[], &[], cluster.now);
    finding.hide_keys(|_| false);
    assert!(!json!([finding, alerts[0]]).to_string().contains("billing"), "{finding:?} {alerts:?}");
}

#[test]
fn repair_makes_only_the_keys_of_its_folder_count_at_once() {
    let mut cluster = applications(30);
    cluster.age();
    cluster.put("/jobs/", 0..30);
    cluster.delete("/apps/billing/", 0..30);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
    cluster.put("/apps/billing/", 0..30);
    assert_eq!(cluster.lost_folders(), NOTHING);

    cluster.delete("/jobs/", 0..30);
    assert_eq!(cluster.lost_folders(), NOTHING);
}

#[test]
fn folder_of_fewer_than_three_keys_does_not_show_that_a_deletion_has_spared_it() {
    for (keys, lost) in [(2, ""), (3, "/apps/billing/")] {
        let mut cluster = adopt(&[("/apps/auth/", keys), ("/apps/billing/", 900)]);
        cluster.delete("/apps/billing/", 0..900);
        assert_eq!(cluster.lost_folders(), [lost]);
    }
}

#[test]
fn key_count_of_one_folder_keeps_the_recent_keys_of_the_others() {
    let mut cluster = adopt(&[("/apps/billing/", 100), ("/apps/auth/", 5000)]);
    cluster.delete("/apps/billing/", 0..90);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);

    let sampled_keys = cluster.record.sampled_keys();
    assert!((4984..5000).all(|number| sampled_keys.contains(&key("/apps/auth/", number))));
}

#[test]
fn own_deletion_changes_the_record_only_once_and_only_if_it_takes_a_sampled_key() {
    let mut cluster = applications(30);
    let changes_record = |prefix| {
        cluster.own_deletions = vec![all_under(prefix)];
        let next = cluster.record.compare(&cluster.observed(None));
        std::mem::replace(&mut cluster.record, next) != cluster.record
    };
    assert_eq!(["/other/", "/apps/auth/", "/apps/auth/"].map(changes_record), [false, true, false]);
}

#[test]
fn loss_is_repaired_when_four_fifths_of_its_sampled_keys_are_back() {
    let mut cluster = with_keys(5);
    cluster.delete("/app/", 0..5);
    cluster.poll();
    cluster.put("/app/", 0..3);
    assert_eq!(cluster.poll(), Some(DataLossKind::Deleted));
    cluster.put("/app/", 3..4);
    assert_eq!(cluster.poll(), None);
}

#[test]
fn own_deletion_of_one_key_does_not_excuse_the_others() {
    let mut cluster = applications(30);
    cluster.own_deletions = vec![OwnDeletion::Key(key("/apps/shop/", 0))];
    cluster.delete("/apps/shop/", 0..1);
    cluster.delete("/apps/billing/", 0..30);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
}
