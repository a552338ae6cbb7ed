//! The limits of the rules for one folder. `expected::tests` has whole histories.

use super::*;
use quorate_domain::keys::Key;

const DAY: i64 = 24 * 3_600_000;

fn count(keys: u64, revision: u64, at: i64) -> KeyTotal {
    KeyTotal { keys, revision, at: Timestamp(at) }
}

fn interval(reading: &DataReading, previous: KeyTotal, now: i64) -> Interval<'_> {
    Interval { previous, earlier: [0; 3], reading, now: Timestamp(now), lasted: 0, is_new: false, is_first: false }
}

fn deletion(before: KeyTotal, noticed_at: i64) -> Deletion {
    let sampled_key = SampledKey { key: Key::default(), create_revision: 1, mod_revision: 1 };
    Deletion {
        before,
        earlier: [before.revision; 3],
        noticed_at: Timestamp(noticed_at),
        sampled_keys: vec![sampled_key],
    }
}

/// A folder that had 100 keys at revision 10, and `keys` at the key count before its last deletion.
fn draining(keys: u64) -> Folder {
    Folder { keys, listed_revision: 10, deletions: vec![deletion(count(100, 10, 0), 0)], ..Folder::default() }
}

#[test]
fn longer_run_of_deletions_is_assumed_to_have_begun_earlier() {
    let first = Deletion { earlier: [90, 80, 70], ..deletion(count(10, 100, -5000), 0) };
    for (end, revision, at) in [
        (0, 100, -5000),
        (15_000, 90, -30_000),
        (15_001, 80, -120_000),
        (60_001, 70, -300_000),
        (600_000, 70, -300_000),
    ] {
        assert_eq!(first.start(Timestamp(end)), count(10, revision, at), "{end}");
    }

    let after_idle = deletion(count(10, 100, -5000), 0);
    assert_eq!(after_idle.start(Timestamp(60_000)), after_idle.before);
}

#[test]
fn key_count_needs_three_lost_sampled_keys_unless_the_folder_had_fewer() {
    let needs =
        |(sampled, gone)| Folder { sampled, gone, ..Folder::default() }.needs_key_count(&DataReading::default(), 0);
    assert_eq!([(8, 2), (8, 3), (1, 1), (0, 0)].map(needs), [false, true, true, false]);
}

#[test]
fn filling_starts_over_after_a_pause_of_a_day() {
    for (now, listings) in [(DAY, 6), (DAY + 1, 1)] {
        let filling = Filling { listings: 5, keys: 50, last_at: Some(Timestamp(0)) };
        let (mut folder, reading) = (Folder { filling, ..Folder::default() }, DataReading::default());
        let listed = ListedFolder { keys: 1, added: 1, ..ListedFolder::default() };
        folder.follow_key_count(&listed, Vec::new(), None, &interval(&reading, count(0, 0, 0), now));
        assert_eq!(folder.filling.listings, listings);
    }
}

#[test]
fn decline_starts_at_the_last_reading_of_the_listed_revision() {
    for (revision, at) in [(10, 2000), (11, 1000)] {
        let mut folder = Folder { listed_at: Timestamp(1000), ..draining(100) };
        folder.follow_decline(99, &interval(&DataReading::default(), count(100, revision, 2000), 3000));
        assert_eq!(folder.decline.unwrap().before, count(100, 10, at));
    }
}

#[test]
fn decline_ends_with_a_pause_or_with_more_keys() {
    for (at, keys, continues) in [(90_000, 100, true), (90_001, 100, false), (1, 101, false)] {
        let decline = Some(Decline { before: count(200, 5, 0), last_at: Timestamp(0) });
        let mut folder = Folder { decline, ..draining(100) };
        folder.follow_decline(keys, &interval(&DataReading::default(), count(100, 10, at), at));
        assert_eq!(folder.decline.is_some(), continues, "{at} {keys}");
    }
}

#[test]
fn loss_omits_a_small_deletion_before_a_pause() {
    for (pause, revision) in [(1000, 10), (90_000, 10), (90_001, 20)] {
        let mut folder = draining(99);
        folder.deletions.push(deletion(count(99, 20, pause), pause));
        assert_eq!(folder.emptying(0, 0, None).unwrap().before.revision, revision, "{pause}");
    }
}

#[test]
fn queue_has_gained_half_its_keys_in_three_listings_and_lost_at_most_half_at_once() {
    for (listings, added, at_once, is_queue) in
        [(3, 50, 50, true), (2, 50, 50, false), (3, 49, 50, false), (3, 50, 51, false)]
    {
        let folder = Folder { filling: Filling { listings, keys: added, last_at: None }, ..draining(at_once) };
        assert_eq!(folder.emptying(0, 0, None).unwrap().is_queue, is_queue, "{listings} {added} {at_once}");
    }
}

#[test]
fn decline_dates_a_loss_only_if_it_began_earlier_and_with_more_keys() {
    for (before, is_used) in [(count(101, 9, 0), true), (count(100, 9, 0), false), (count(101, 10, 0), false)] {
        let folder = Folder { decline: Some(Decline { before, last_at: Timestamp(0) }), ..draining(30) };
        assert_eq!(folder.emptying(0, 0, None).unwrap().before == before, is_used, "{before:?}");
    }
}
