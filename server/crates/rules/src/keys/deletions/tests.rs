use super::*;
use crate::backups::good_data::Catalog;
use quorate_domain::backups::continuous::RestoreWindow;
use quorate_domain::ids::TimelineId;

const NOW: Timestamp = Timestamp(1_000_000);
const MARK: Mark = Mark::Set(Timestamp(900_000));

/// The first letter of `identity` is the object's name.
fn version(identity: &str, create_revision: u64, mod_revision: u64, mark: Mark) -> ObjectVersion {
    ObjectVersion { name: identity[..1].into(), create_revision, mod_revision, identity: identity.into(), mark }
}

/// A record at revision 10.
fn record_of(listing: Vec<ObjectVersion>) -> FolderRecord {
    let mut record = FolderRecord::new(Key::raw("/registry/"), ScopeKind::Namespace, 1);
    record.skip_to(listing, 10, NOW);
    record
}

fn scope(name: &str) -> Scope {
    Scope { prefix: Key::raw("/registry/"), kind: ScopeKind::Namespace, name: name.into() }
}

fn listed_with(record: &FolderRecord, readable: &[RangeInclusive<u64>]) -> String {
    let describe = |deleted: DeletedScope| {
        let (relation, state) = (if deleted.exact { "=" } else { ">=" }, if deleted.terminating { "…" } else { "" });
        format!("{}{relation}{}{state}", deleted.scope.name, deleted.from_revision)
    };
    Vec::from_iter(restorable(std::slice::from_ref(record), readable).into_iter().map(describe)).join(" ")
}

fn listed(record: &FolderRecord) -> String {
    listed_with(record, &Catalog::default().readable_revisions(0))
}

#[test]
fn deletion_begins_at_the_first_mark() {
    let mut record = record_of(vec![version("a1", 2, 2, Mark::Absent), version("b1", 3, 3, Mark::Absent)]);
    record.put(version("a1", 2, 11, Mark::Absent), NOW);
    assert_eq!(listed(&record), "");

    record.put(version("a1", 2, 12, MARK), NOW);
    record.put(version("a1", 2, 15, MARK), NOW);
    assert_eq!(listed(&record), "a=12…");

    record.delete("a", 20, NOW);
    record.delete("b", 21, NOW);
    assert_eq!(listed(&record), "b=21 a=12");
    assert_eq!(record.last_deletion(&scope("a")).unwrap().at, Timestamp(900_000));
    assert_eq!(record.last_deletion(&Scope { kind: ScopeKind::Crd, ..scope("a") }), None);
}

#[test]
fn gap_gives_a_bound_and_an_earlier_mark_gives_nothing() {
    let unmarked = ["a1", "b1", "c1", "d1"].map(|identity| version(identity, 2, 2, Mark::Absent));
    let mut record = record_of([unmarked.as_slice(), &[version("e1", 2, 5, MARK)]].concat());
    let listing =
        vec![version("b1", 2, 30, MARK), version("c2", 40, 40, Mark::Absent), version("d1", 2, 41, Mark::Absent)];
    assert!(record.has_history_of(&listing, 50));

    record.skip_to(listing, 50, NOW);
    assert_eq!(listed(&record), "a>=11 c>=11 b>=11…");
    assert_eq!(record.last_deletion(&scope("e")), None);
}

#[test]
fn restored_object_leaves_the_list_until_a_rollback() {
    let mut record = record_of(vec![version("a1", 2, 2, Mark::Absent)]);
    record.put(version("a1", 2, 12, MARK), NOW);
    record.put(version("a1", 2, 13, Mark::Absent), NOW);
    assert_eq!(listed(&record), "");
    assert_eq!(record.last_deletion(&scope("a")).unwrap().from_revision, JsonU64(12));

    record.put(version("a1", 2, 14, MARK), NOW);
    assert_eq!(listed(&record), "a=12…");

    record.delete("a", 15, NOW);
    record.put(version("a1", 16, 16, Mark::Absent), NOW);
    assert_eq!(listed(&record), "");
    record.delete("a", 17, NOW);
    assert_eq!(listed(&record), "a>=12");

    record.put(version("a1", 18, 18, Mark::Absent), NOW);
    record.put(version("a1", 18, 19, Mark::Set(NOW)), NOW);
    assert_eq!(listed(&record), "a=19…");
}

#[test]
fn recreated_object_does_not_hide_the_deletion() {
    let mut record = record_of(vec![version("a1", 2, 2, Mark::Absent), version("b1", 3, 3, Mark::Absent)]);
    record.put(version("a1", 2, 12, MARK), NOW);
    record.delete("a", 13, NOW);
    record.put(version("a2", 14, 14, Mark::Absent), NOW);
    assert_eq!(listed(&record), "a=12");

    record.put(version("a2", 14, 15, Mark::Set(NOW)), NOW);
    assert_eq!(listed(&record), "a=15… a=12");
    assert_eq!(record.last_deletion(&scope("a")).unwrap().from_revision, JsonU64(15));
}

#[test]
fn encrypted_object_can_be_marked_from_its_first_update() {
    let mut record = record_of(vec![version("a1", 2, 2, Mark::Hidden), version("b2", 3, 7, Mark::Hidden)]);
    record.put(version("a2", 2, 12, Mark::Hidden), NOW);
    record.put(version("a3", 2, 14, Mark::Hidden), NOW);
    assert_eq!(listed(&record), "");

    record.delete("a", 15, NOW);
    record.delete("b", 16, NOW);
    assert_eq!(listed(&record), "a>=12 b>=4");

    record.put(version("a1", 17, 17, Mark::Hidden), NOW);
    assert_eq!(listed(&record), "b>=4");
}

#[test]
fn listing_shows_a_restored_cluster() {
    let (a, b) = (version("a1", 2, 8, Mark::Absent), version("b1", 3, 3, Mark::Absent));
    let record = record_of(vec![a.clone()]);
    assert!(record.has_history_of(std::slice::from_ref(&a), 10));

    assert!(!record.has_history_of(&[a, b], 1000), "a deleted object is back");
    assert!(!record.has_history_of(&[version("a1", 2, 2, Mark::Absent)], 1000), "an earlier version is back");
    assert!(!record.has_history_of(&[], 10), "the revision was reused");
}

#[test]
fn list_needs_a_source_that_has_the_object() {
    let mut record = record_of(vec![version("a1", 5, 5, Mark::Absent)]);
    record.delete("a", 20, NOW);
    let listed_after = |compacted: u64, from: u64, to: u64| {
        let (timeline, from_revision, to_revision) = (TimelineId::from_random([1; 10]), JsonU64(from), JsonU64(to));
        let windows = vec![RestoreWindow { timeline, from_revision, to_revision, from_time: NOW, to_time: NOW }];
        listed_with(&record, &Catalog { windows, ..Catalog::default() }.readable_revisions(compacted))
    };
    assert_eq!([listed_after(19, 1, 4), listed_after(20, 1, 5), listed_after(20, 19, 30)], ["a=20"; 3]);
    assert_eq!([listed_after(20, 1, 4), listed_after(20, 20, 30)], [""; 2]);
}

#[test]
fn deletions_expire_and_short_lived_objects_displace_no_accident() {
    let mut record = record_of(vec![version("a1", 2, 2, Mark::Absent)]);
    record.delete("a", 100, NOW);
    for revision in (200..4000).step_by(2) {
        let name = format!("ci-{revision}");
        record.put(ObjectVersion { name: name.clone(), ..version("c1", revision, revision, Mark::Absent) }, NOW);
        record.delete(&name, revision + 1, NOW);
    }
    record.expire(NOW);
    let list = listed(&record);
    assert_eq!(list.split(' ').count(), MAX_DELETIONS);
    assert!(list.starts_with("ci-3998=3999 ") && list.ends_with(" a=100"), "{list}");

    record.expire(Timestamp(NOW.0 + 7 * DAY_MILLIS));
    assert!(!record.has_deletions());
}
