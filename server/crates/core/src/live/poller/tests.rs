//! The pure rules of the poller; polling itself is tested with real processes in `tests/`.

use super::{
    super::pace::{HURRIED, LONGEST, tick},
    *,
};
use crate::live::assemble::tests::{CLUSTER, REFUSED, Says, Stage, no_leader, says};
use quorate_domain::wide::Wide;

#[test]
fn the_tick_follows_who_looks_and_what_is_wrong() {
    let mut stage = Stage::new(3);
    let well = stage.step(0, &[says(5, 1), says(5, 1), says(5, 1)]);
    assert_eq!((tick(&well, true, false, 0), tick(&well, false, false, 0)), (WATCHED, IDLE));
    assert_eq!(tick(&well, false, true, 0), HURRIED, "an answer is late");
    let silent = stage.step(0, &[says(5, 1), says(5, 1), REFUSED]);
    assert_eq!((tick(&silent, true, false, 0), tick(&silent, false, false, 0)), (HURRIED, HURRIED));
    let leaderless = stage.step(0, &[no_leader(5), no_leader(5), no_leader(5)]);
    assert_eq!(tick(&leaderless, false, false, 0), HURRIED);
    let dead = stage.step(0, &[REFUSED, REFUSED, REFUSED]);
    assert_eq!((tick(&dead, true, false, 3), tick(&dead, false, false, 1)), (HURRIED, HURRIED));
    assert_eq!(tick(&dead, true, false, 50), WATCHED, "nothing is won by asking the silent more often");
    let long_gone = ClusterView { taken_at: silent.taken_at.plus_millis(60_000), ..silent.clone() };
    assert_eq!((tick(&long_gone, true, false, 0), tick(&long_gone, false, false, 0)), (WATCHED, WATCHED));
    assert_eq!((tick(&dead, false, false, 3), tick(&dead, false, false, 5000)), (HURRIED * 4, LONGEST));
}

#[test]
fn a_new_cluster_id_is_believed_when_most_voters_tell_it() {
    let stage = Stage::new(3);
    let seats = |ids: &[Option<u64>]| -> Vec<Seat> {
        let seat = |(known, id): (&Known, &Option<u64>)| Seat {
            known: known.clone(),
            answer: id.map(|id| {
                let reply = StatusReply { cluster_id: id, ..stage.reply(known.id, Says(5, Some(1))) };
                Answer { asked_at: Timestamp(0), at: Timestamp(0), outcome: Ok(reply) }
            }),
        };
        stage.known.iter().zip(ids).map(seat).collect()
    };
    assert!(refounded(&seats(&[Some(7), Some(7), None]), Some(CLUSTER)));
    assert!(!refounded(&seats(&[Some(7), Some(8), None]), Some(CLUSTER)));
    assert!(!refounded(&seats(&[Some(7), Some(CLUSTER), Some(CLUSTER)]), Some(CLUSTER)));
    assert!(!refounded(&seats(&[Some(7), Some(7), None]), None), "nothing was believed yet");
}

#[test]
fn a_cluster_that_was_restored_under_its_old_id_tells_its_members_again() {
    let mut stage = Stage::new(3);
    let well = stage.step(0, &[says(5, 1), says(5, 1), says(5, 1)]);
    let at = |applied| {
        let mut view = well.clone();
        view.members.iter_mut().filter_map(|m| m.status.as_mut()).for_each(|s| s.raft_applied = Wide(applied));
        view
    };
    assert_eq!(applied_since(90_000, &at(90_001)), 90_000, "an older list is not taken over this one");
    assert_eq!(applied_since(90_000, &at(7)), 7, "it begins anew");
    let leaderless = stage.step(0, &[no_leader(5), no_leader(5), no_leader(5)]);
    assert_eq!(applied_since(90_000, &leaderless), 90_000);
    let silent = stage.step(0, &[REFUSED, says(5, 1), says(5, 1)]);
    assert_eq!(applied_since(90_000, &silent), 90_000, "followers may be behind");
    let alone = stage.step(0, &[says(5, 1), REFUSED, REFUSED]);
    assert_eq!(applied_since(90_000, &alone), 90_000, "another may lead the others by now");
}
