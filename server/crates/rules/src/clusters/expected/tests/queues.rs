//! Folders whose keys come and go.

use super::folders::{NOTHING, adopt, applications};
use super::*;

/// A producer has added `rate` jobs every five seconds for ten minutes.
fn with_backlog(rate: u64) -> Simulation {
    let mut cluster = applications(10);
    for round in 0..120 {
        cluster.put("/jobs/", round * rate..(round + 1) * rate);
        cluster.lost_folders();
    }
    cluster
}

#[test]
fn folder_that_fills_and_drains_gradually_is_a_queue_but_can_still_be_lost() {
    for (rate, drained) in [(3, 2), (3, 30), (3, 90), (7, 50)] {
        let mut cluster = with_backlog(rate);
        let mut wiped = cluster.clone();
        for first in (0..120 * rate).step_by(drained as usize) {
            cluster.delete("/jobs/", first..first + drained);
            assert_eq!(cluster.lost_folders(), NOTHING, "{rate} {drained} {first}");
        }

        wiped.delete("/jobs/", 0..120 * rate);
        assert_eq!(wiped.lost_folders(), ["/jobs/"]);
    }
}

#[test]
fn jobs_in_flight_at_the_adoption_are_no_loss() {
    for waiting in [0, 20] {
        let mut cluster = adopt(&[("/config/", 3), ("/jobs/", 20)]);
        cluster.put("/jobs/", 20..60);
        cluster.delete("/jobs/", 0..60 - waiting);
        assert_eq!(cluster.lost_folders(), NOTHING, "{waiting}");
    }
}

#[test]
fn jobs_inside_an_application_neither_raise_nor_hide_its_loss() {
    let mut cluster = applications(10);
    cluster.age();
    for round in 0..10 {
        cluster.put("/apps/billing/jobs/", round * 200..(round + 1) * 200);
        cluster.lost_folders();
        cluster.delete("/apps/billing/jobs/", round * 200..(round + 1) * 200);
        assert_eq!(cluster.lost_folders(), NOTHING);
    }

    cluster.delete("/apps/billing/", 0..10);
    cluster.put("/apps/billing/jobs/", 0..5);
    assert_eq!(cluster.lost_folders(), ["/apps/billing/"]);
}

#[test]
fn marked_queue_is_quiet_until_it_is_unmarked() {
    let (mut cluster, queue) = (adopt(&[("/config/", 5), ("/jobs/", 300)]), Key::raw("/jobs/"));
    let fill_and_empty = |cluster: &mut Simulation| {
        cluster.put("/jobs/", 0..300);
        cluster.age();
        cluster.delete("/jobs/", 0..300);
        cluster.lost_folders()
    };
    assert_eq!(fill_and_empty(&mut cluster), ["/jobs/"]);

    cluster.record.set_queue(&queue, true).unwrap();
    assert_eq!(fill_and_empty(&mut cluster), NOTHING);
    cluster.record.set_queue(&queue, false).unwrap();
    assert_eq!(fill_and_empty(&mut cluster), ["/jobs/"]);

    assert!(cluster.record.set_queue(&queue, false).is_err());
    assert!(cluster.record.set_queue(&Key::default(), true).is_err());
}

#[test]
fn marking_a_queue_stops_watching_only_that_folder() {
    let mut cluster = adopt(&[("/config/", 30), ("/jobs/", 3000)]);
    cluster.age();
    cluster.record.set_queue(&Key::raw("/jobs/"), true).unwrap();
    let mut damaged = cluster.clone();

    cluster.delete("/jobs/", 0..3000);
    assert_eq!(cluster.lost_folders(), NOTHING);
    damaged.delete("/config/", 0..30);
    assert_eq!(damaged.lost_folders().len(), 1);
}

#[test]
fn marking_a_queue_accepts_only_its_own_loss() {
    let mut cluster = adopt(&[("/a/", 30), ("/b/", 30), ("/c/", 30)]);
    cluster.delete("/a/", 0..30);
    cluster.delete("/b/", 0..30);
    assert_eq!(cluster.lost_folders(), ["/a/", "/b/"]);

    cluster.record.set_queue(&Key::raw("/a/"), true).unwrap();
    assert_eq!(cluster.lost_folders(), ["/b/"]);
}

#[test]
fn marking_a_queue_counts_a_large_cluster_again_once() {
    let mut cluster = adopt(&[("/config/", 2000), ("/jobs/", 100)]);
    cluster.record.set_queue(&Key::raw("/jobs/"), true).unwrap();
    cluster.poll();
    cluster.poll();
    assert_eq!((cluster.listed, cluster.record.data.unwrap().count.keys), (4200, 2000));
}

#[test]
fn restore_after_marking_a_queue_does_not_miss_its_keys() {
    let mut cluster = adopt(&[("/config/", 30), ("/jobs/", 30)]);
    cluster.record.set_queue(&Key::raw("/jobs/"), true).unwrap();
    cluster.restore(&cluster.clone());
    assert_eq!(cluster.poll(), None);
}

#[test]
fn cluster_has_at_most_a_hundred_queues() {
    let mut record = Expected::default();
    let mut set = |number, is_queue| record.set_queue(&simulation::key("/", number), is_queue).is_ok();
    assert!((0..100).all(|number| set(number, true)));
    assert_eq!([set(100, true), set(0, true), set(0, false), set(100, true)], [false, true, true, true]);
}

#[test]
fn refilled_folder_is_taken_for_a_queue_only_in_the_first_five_minutes() {
    for (read_at, is_lost) in [(5 * MINUTE - 1, false), (5 * MINUTE, true)] {
        let mut cluster = adopt(&[("/config/", 3), ("/jobs/", 20)]);
        cluster.put("/jobs/", 20..60);
        cluster.delete("/jobs/", 0..40);
        assert_eq!(cluster.poll_after(read_at).is_some(), is_lost, "{read_at}");
    }
}

#[test]
fn many_writes_excuse_an_emptied_folder_only_in_the_first_readings() {
    for (intact_at, read_at, is_lost) in
        [(1, 90_000, false), (1, 90_001, true), (14_999, 20_000, false), (15_000, 20_000, true)]
    {
        let mut cluster = adopt(&[("/config/", 3), ("/jobs/", 20)]);
        cluster.poll_after(intact_at);
        cluster.put("/jobs/", 20..60);
        cluster.delete("/jobs/", 0..60);
        assert_eq!(cluster.poll_after(read_at - intact_at).is_some(), is_lost, "{intact_at} {read_at}");
    }
}

#[test]
fn deleting_keys_one_by_one_after_the_adoption_is_not_taken_for_a_queue() {
    let mut cluster = adopt(&[("/config/", 30), ("/jobs/", 20)]);
    (0..20).for_each(|number| cluster.delete("/jobs/", number..number + 1));
    assert_eq!(cluster.lost_folders(), ["/jobs/"]);
}

#[test]
fn folder_that_only_grows_after_the_adoption_is_not_taken_for_a_queue() {
    for (added, added_per_reading, deleted_per_reading) in [(40, 40, 80), (40, 5, 80), (40, 5, 10), (400, 50, 40)] {
        let mut cluster = adopt(&[("/config/", 30), ("/app/", 40)]);
        for first in (40..40 + added).step_by(added_per_reading as usize) {
            cluster.put("/app/", first..first + added_per_reading);
            assert_eq!(cluster.lost_folders(), NOTHING);
        }
        let full = cluster.revision();

        for first in (0..40 + added).step_by(deleted_per_reading as usize) {
            cluster.delete("/app/", first..first + deleted_per_reading);
            cluster.lost_folders();
        }
        assert_eq!(cluster.lost_folders(), ["/app/"], "{added} {added_per_reading} {deleted_per_reading}");
        assert_eq!(cluster.record.data_losses[0].before.revision, full);
    }
}

#[test]
fn many_writes_in_the_first_reading_do_not_excuse_an_empty_cluster() {
    let mut cluster = adopt(&[("/app/", 40)]);
    cluster.put("/app/", 40..80);
    cluster.delete("/app/", 0..80);
    assert_eq!(cluster.lost_folders(), [""]);
}

#[test]
fn queue_that_refills_while_it_drains_after_the_adoption_is_no_loss() {
    let mut cluster = adopt(&[("/config/", 30), ("/jobs/", 40)]);
    cluster.poll_after(MINUTE);
    for round in 0..8 {
        cluster.put("/jobs/", 40 + round * 5..45 + round * 5);
        cluster.delete("/jobs/", round * 10..(round + 1) * 10);
        assert_eq!(cluster.lost_folders(), NOTHING, "{round}");
    }
}
