//! Compact encoding of the change between two views of a cluster when only numbers changed.
//!
//! Most polls change nothing but timestamps, latencies and Raft indexes. Their differences take about 50 bytes,
//! where a full view takes about 1,700. The format is the cluster ID, a space, and comma-separated differences in the
//! order of [`map_volatile_numbers`]. Zeros are left empty and trailing zeros are omitted.

use super::ClusterView;
use crate::ids::ClusterId;
use crate::json_u64::JsonU64;

/// Replaces each number that changes during normal operation. Numbers that change on every poll come first.
fn map_volatile_numbers(view: &mut ClusterView, map: &mut dyn FnMut(i64) -> i64) {
    let map_u64 =
        |number: JsonU64, map: &mut dyn FnMut(i64) -> i64| JsonU64(map(number.0.cast_signed()).cast_unsigned());
    view.seq = map_u64(view.seq, map);
    view.taken_at.0 = map(view.taken_at.0);
    for member in &mut view.members {
        if let Some(last_seen) = &mut member.last_seen {
            last_seen.0 = map(last_seen.0);
        }
        if let Some(status) = &mut member.status {
            status.answer_micros = u32::try_from(map(status.answer_micros.into())).unwrap_or(u32::MAX);
        }
    }
    for status in view.members.iter_mut().filter_map(|member| member.status.as_mut()) {
        let counters = [&mut status.raft_index, &mut status.raft_applied, &mut status.revision];
        for number in counters.into_iter().chain([&mut status.db_size, &mut status.db_size_in_use]) {
            *number = map_u64(*number, map);
        }
    }
    for unit in view.members.iter_mut().filter_map(|member| member.unit.as_mut()) {
        unit.taken_at.0 = map(unit.taken_at.0);
    }
}

/// Encodes the change from `old` to `new`. Returns `None` if anything other than numbers changed.
pub fn encode(old: &ClusterView, new: &ClusterView) -> Option<String> {
    let mut new_numbers = Vec::new();
    map_volatile_numbers(&mut new.clone(), &mut |number| {
        new_numbers.push(number);
        number
    });
    let (mut patched, mut new_numbers, mut differences) = (old.clone(), new_numbers.into_iter(), Vec::new());
    map_volatile_numbers(&mut patched, &mut |number| {
        let new_number = new_numbers.next().unwrap_or(number);
        differences.push(if new_number == number {
            String::new()
        } else {
            new_number.wrapping_sub(number).to_string()
        });
        new_number
    });
    (patched == *new).then(|| format!("{} {}", new.id, differences.join(",").trim_end_matches(',')))
}

/// Returns the cluster that an encoded change belongs to.
pub fn cluster(delta: &str) -> Option<ClusterId> {
    delta.split(' ').next()?.parse().ok()
}

/// Applies an encoded change to the view that it was computed from.
pub fn apply(view: &mut ClusterView, delta: &str) {
    let mut differences = delta.split([' ', ',']).skip(1).map(|text| text.parse::<i64>().unwrap_or(0));
    map_volatile_numbers(view, &mut |number| number.wrapping_add(differences.next().unwrap_or(0)));
}
