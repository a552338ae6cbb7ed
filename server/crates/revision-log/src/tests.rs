use crate::build::Lease;
use crate::history::row_key;
use crate::{ChangedKey, Event, History, KeyValue, Revision, Segment, decode, key_events};
use quorate_bolt::{Reader, Writer};
use quorate_domain::backups::continuous::KeySelection;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek};
use tempfile::tempfile;

const TIMELINE: &str = "tl-a";

fn put(key: &str, revision: i64, lease: i64) -> Event {
    let value = format!("v{revision}").into_bytes();
    Event::put(&KeyValue { key: key.into(), create_revision: 2, mod_revision: revision, version: 1, value, lease })
}

/// Revisions 2 to 7. Revision 6 changes one key twice.
fn revisions(from: u64, to: u64) -> Vec<Revision> {
    let delete = |key: &str| Event::delete(key.into());
    let events = [
        vec![put("/a/1", 2, 0)],
        vec![put("/a/2", 3, 7), put("/b/1", 3, 0)],
        vec![put("/a/1", 4, 8)],
        vec![delete("/a/1"), delete("/a/2")],
        vec![delete("/b/1"), put("/b/1", 6, 9)],
        vec![put("/a/2", 7, 0)],
    ];
    let all = events.into_iter().zip(2_u64..).map(|(events, number)| Revision { number, received_at: 0, events });
    all.filter(|revision| (from..=to).contains(&revision.number)).collect()
}

fn segment(from: u64, to: u64) -> Segment {
    let previous_digest = revisions(from - 1, from - 1).first().map(Revision::digest).unwrap_or_default();
    let lease_ttls = BTreeMap::from([(8, 300), (9, 0)]);
    Segment { timeline: TIMELINE.into(), previous_digest, revisions: revisions(from, to), lease_ttls }
}

fn history_from_snapshot(to: u64, meta: &[(&str, Vec<u8>)]) -> io::Result<History> {
    let mut writer = Writer::new(tempfile()?)?;
    for revision in revisions(2, to) {
        for (index, event) in revision.events.iter().enumerate() {
            writer.put(&row_key(revision.number, index, event.deleted), &event.key_value)?;
        }
    }
    writer.end_bucket(b"key")?;
    writer.put(&7_i64.to_be_bytes(), &prost::Message::encode_to_vec(&Lease { id: 7, ttl: 15 }))?;
    writer.end_bucket(b"lease")?;
    for (key, value) in meta {
        writer.put(key.as_bytes(), value)?;
    }
    writer.end_bucket(b"meta")?;
    History::open(writer.finish()?, tempfile()?)
}

/// A base at revision 3, and segments that overlap the base and each other.
fn history_with_segments() -> History {
    let mut history = history_from_snapshot(3, &[]).unwrap();
    for (from, to) in [(2, 2), (3, 5), (5, 6), (7, 7)] {
        history.append(TIMELINE, segment(from, to).to_file()).unwrap();
    }
    history
}

fn build(history: &mut History, revision: u64) -> io::Result<File> {
    let out = tempfile()?;
    history.build(revision, &out)?;
    Ok(out)
}

fn bucket_entries(file: &File, bucket: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (mut reader, mut found) = (Reader::open(file).unwrap(), Vec::new());
    let collect = reader.scan(bucket, |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        Ok(true)
    });
    collect.unwrap();
    found
}

#[track_caller]
fn assert_fails<T>(result: io::Result<T>, expected: &str) {
    let message = result.map(drop).unwrap_err().to_string();
    assert!(message.contains(expected), "{message}");
}

#[test]
fn segment_format_version_1_is_stable() {
    let revisions = vec![Revision { number: 5, received_at: 9, events: vec![Event::delete(b"k".to_vec())] }];
    let lease_ttls = BTreeMap::from([(3, 4)]);
    let segment = Segment { timeline: "t".into(), previous_digest: vec![1], revisions, lease_ttls };
    let content = b"QUORLOG\x01\x0a\x01t\x12\x01\x01\x1a\x0d\x08\x05\x10\x09\x1a\x07\x08\x01\x12\x03\x0a\x01k\x22\x04\x08\x03\x10\x04";
    let file = [&content[..], &Sha256::digest(content)[..]].concat();
    assert_eq!(segment.to_file(), file);
    assert_eq!(Segment::from_file(&file).unwrap(), segment);
}

#[test]
fn any_damage_to_a_segment_is_detected() {
    let mut file = segment(4, 6).to_file();
    for position in 0..file.len() {
        assert!(Segment::from_file(&file[..position]).is_err(), "truncated to {position}");
        file[position] ^= 1;
        assert!(Segment::from_file(&file).is_err(), "changed at {position}");
        file[position] ^= 1;
    }
    file[7] = 2;
    assert_fails(Segment::from_file(&file), "format version 2");
}

#[test]
fn segment_with_missing_revisions_or_from_another_timeline_is_rejected() {
    let append = |segment: Segment| history_from_snapshot(3, &[]).unwrap().append(TIMELINE, segment.to_file());
    assert_fails(append(segment(6, 7)), "revisions 4 to 5 are missing");
    assert_fails(append(Segment { timeline: "tl-b".into(), ..segment(4, 5) }), "another timeline");
    assert_fails(append(Segment { previous_digest: vec![1], ..segment(4, 5) }), "another history");
    let mut diverged = segment(3, 5);
    diverged.revisions[0].events.pop();
    assert_fails(append(diverged), "another history");
    let mut with_hole = segment(4, 6);
    with_hole.revisions.remove(1);
    assert_fails(append(with_hole), "not consecutive");
}

#[test]
fn built_snapshot_equals_a_snapshot_taken_at_that_revision() {
    let mut fingerprints = Vec::new();
    for revision in 1..=7 {
        let expected = history_from_snapshot(revision, &[]).unwrap().fingerprint(revision).unwrap();
        assert!(!fingerprints.contains(&expected));
        fingerprints.push(expected);
        for mut source in [history_with_segments(), history_from_snapshot(7, &[]).unwrap()] {
            let mut built = History::open(build(&mut source, revision).unwrap(), tempfile().unwrap()).unwrap();
            assert_eq!((built.last_revision(), built.fingerprint(revision).unwrap()), (revision, expected));
            assert_fails(built.fingerprint(revision - 1), "is compacted");
        }
    }
}

#[test]
fn built_snapshot_keeps_only_live_keys_and_the_tombstones_of_its_last_revision() {
    let mut file = build(&mut history_with_segments(), 5).unwrap();
    let keys: Vec<Vec<u8>> = bucket_entries(&file, b"key").into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [row_key(3, 1, false), row_key(5, 0, true), row_key(5, 1, true)]);
    let mut bytes = Vec::new();
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    let (database, checksum) = bytes.split_at(bytes.len() - 32);
    assert_eq!(Sha256::digest(database)[..], checksum[..]);
}

#[test]
fn rebuilt_database_has_only_leases_attached_to_existing_keys() {
    let leases = |revision: u64| -> Vec<(i64, i64)> {
        let stored = bucket_entries(&build(&mut history_with_segments(), revision).unwrap(), b"lease");
        stored.iter().map(|(_, value)| decode::<Lease>(value).unwrap()).map(|lease| (lease.id, lease.ttl)).collect()
    };
    assert_eq!(leases(4), [(7, 15), (8, 300)]);
    assert!(leases(5).is_empty());
    assert_eq!(leases(6), [(9, 60)]);
    assert_eq!([4, 6].map(|revision| history_with_segments().build(revision, &tempfile().unwrap()).unwrap()), [0, 1]);
}

#[test]
fn unavailable_revisions_and_unknown_storage_versions_are_refused() {
    assert_fails(build(&mut history_with_segments(), 8), "revision 8 is missing");
    let mut compacting = history_from_snapshot(7, &[("scheduledCompactRev", row_key(5, 0, false))]).unwrap();
    assert_fails(build(&mut compacting, 4), "revision 4 is compacted");
    assert_fails(
        compacting.changed_keys(KeySelection::Changed, (5, 6), 7, tempfile().unwrap(), |_| true),
        "revision 4 is compacted",
    );
    assert_fails(history_from_snapshot(7, &[("storageVersion", b"3.8.0".to_vec())]), "storage version 3.8.0");
}

#[test]
fn revision_log_and_snapshot_history_report_the_same_changes() {
    for mut history in [history_with_segments(), history_from_snapshot(7, &[]).unwrap()] {
        let summary = history.summary(4, 6, b"").unwrap();
        assert_eq!((summary.puts.0, summary.deletes.0, summary.changed_keys.0), (2, 3, 3));
        let prefixes: Vec<String> = summary.prefixes.iter().map(|count| count.key.to_string()).collect();
        let keys: Vec<String> = summary.keys.iter().map(|count| count.key.to_string()).collect();
        assert_eq!(prefixes, ["/a/", "/b/"]);
        assert_eq!(keys, ["/a/1", "/b/1", "/a/2"]);

        let mut changed =
            history.changed_keys(KeySelection::Changed, (5, 6), 9, tempfile().unwrap(), |_| true).unwrap();
        let found: Vec<(Option<i64>, i64, bool)> = changed
            .by_ref()
            .map(Result::unwrap)
            .map(|key| {
                let end_mod_revision = key.after.as_ref().map_or(0, |after| after.mod_revision);
                (key.before.as_ref().map(|before| before.mod_revision), end_mod_revision, key.changed_later)
            })
            .collect();
        assert_eq!(found, [(Some(4), 0, false), (Some(3), 0, true), (Some(3), 6, false)]);
        assert_eq!(changed.last_checked_revision, 7);

        let mut replayed = Vec::new();
        let replay = history.replay(5, |revision| {
            replayed.push(revision);
            Ok(())
        });
        replay.unwrap();
        assert_eq!(replayed, revisions(5, 7));
    }
}

#[test]
fn deleted_key_has_its_last_value_and_an_earlier_state_has_only_its_live_keys() {
    let missing = |selection, range| {
        let keys = history_with_segments().changed_keys(selection, range, 7, tempfile().unwrap(), |_| true).unwrap();
        let keys = keys.map(Result::unwrap).filter(|key| key.after.is_none());
        let values = keys.filter_map(|key| String::from_utf8([key.key, key.before?.value].join(&b'=')).ok());
        values.collect::<Vec<_>>()
    };

    assert_eq!(missing(KeySelection::Changed, (3, 5)), ["/a/1=v2"]);
    assert_eq!(missing(KeySelection::LastValues, (3, 5)), ["/a/1=v4", "/a/2=v3"]);
    assert_eq!(missing(KeySelection::Earlier, (5, 99)), ["/a/1=v4", "/a/2=v3", "/b/1=v3"]);
    assert_eq!(missing(KeySelection::Earlier, (7, 99)), ["/b/1=v6"]);
}

#[test]
fn key_that_came_and_went_by_itself_is_listed_without_a_value_unless_it_had_a_lease() {
    let events =
        [put("/job", 2, 0), put("/lock", 3, 9), Event::delete(b"/job".to_vec()), Event::delete(b"/lock".to_vec())];
    let revisions = (2..).zip(events).map(|(number, event)| Revision { number, received_at: 0, events: vec![event] });
    let segment = Segment { timeline: TIMELINE.into(), revisions: revisions.collect(), ..Segment::default() };
    let mut history = History::after(1, tempfile().unwrap());
    history.append(TIMELINE, segment.to_file()).unwrap();

    let keys = history.changed_keys(KeySelection::LastValues, (2, 5), 5, tempfile().unwrap(), |_| true).unwrap();
    assert_eq!(Vec::from_iter(keys.map(Result::unwrap)), [ChangedKey { key: "/job".into(), ..ChangedKey::default() }]);
}

#[test]
fn mark_is_the_value_to_restore_only_if_its_key_has_no_earlier_version() {
    // Revisions 2 to 8. Version 0 is a deletion.
    let changes = [(1, "first"), (2, "last"), (3, "mark"), (4, "mark"), (0, ""), (1, "mark"), (0, "")];
    let revisions = (2_u64..).zip(changes).map(|(number, (version, value))| {
        let row = KeyValue { key: "/a".into(), version, value: value.into(), ..KeyValue::default() };
        let event = if version == 0 { Event::delete(row.key) } else { Event::put(&row) };
        Revision { number, received_at: 0, events: vec![event] }
    });
    let segment = Segment { timeline: TIMELINE.into(), revisions: revisions.collect(), ..Segment::default() };
    let mut history = History::after(1, tempfile().unwrap());
    history.append(TIMELINE, segment.to_file()).unwrap();

    for (selection, range, expected) in [
        (KeySelection::LastValues, (3, 6), "last"),
        (KeySelection::LastValues, (6, 6), "last"),
        (KeySelection::Changed, (5, 6), "last"),
        (KeySelection::Changed, (3, 6), "first"),
        (KeySelection::Earlier, (6, 6), "last"),
        (KeySelection::LastValues, (3, 8), "mark"),
    ] {
        let mut is_mark = |row: KeyValue, _: bool| row.value == b"mark";
        let keys =
            history.changed_keys_before_marks(selection, range, 8, tempfile().unwrap(), |_| true, Some(&mut is_mark));
        let value = keys.unwrap().next().unwrap().unwrap().before.unwrap().value;
        assert_eq!(value, expected.as_bytes(), "{selection:?} {range:?}");
    }
}

#[test]
fn key_is_found_in_a_segment_and_in_a_snapshot() {
    let mut segment = segment(2, 7);
    // A value that contains the encoded name of another key.
    let decoy = KeyValue { key: b"/c".to_vec(), value: b"\x0a\x04/a/1".to_vec(), ..KeyValue::default() };
    segment.revisions[5].events.push(Event::put(&decoy));
    let mut file = segment.to_file();
    let changes = |key: &str| -> Vec<(u64, bool)> {
        let events = key_events(&file, TIMELINE, key.as_bytes()).unwrap();
        events.iter().map(|event| (event.revision, event.row.is_some())).collect()
    };
    assert_eq!(changes("/a/1"), [(2, true), (4, true), (5, false)]);
    assert_eq!(changes("/b/1"), [(3, true), (6, true)], "the last event of a revision counts");
    assert_eq!(changes("/a"), []);
    assert!(key_events(&file, "tl-b", b"/a/1").is_err());
    file[20] ^= 1;
    assert!(key_events(&file, TIMELINE, b"/a").is_err());

    let mut history = history_from_snapshot(7, &[]).unwrap();
    let values = [3, 4, 5].map(|revision| history.key_at(b"/a/1", revision).unwrap().map(|row| row.value));
    assert_eq!(values, [Some(b"v2".to_vec()), Some(b"v4".to_vec()), None]);
}
