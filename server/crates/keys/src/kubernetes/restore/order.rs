//! Orders the writes of a restore. Controllers act between two transactions: the garbage collector deletes an object
//! whose owner is missing, and an owner's controller creates the dependents that are missing. So an owner and its
//! dependents share a transaction if they fit in one.

use super::Object;
use crate::bulk::{BATCH_BYTES, BATCH_KEYS};
use quorate_domain::keys::kubernetes::Scope;
use std::collections::BTreeMap;
use std::iter::successors;

/// Ends a cycle of owners.
const MAX_OWNER_LEVELS: usize = 16;
const WORKLOADS: [&str; 8] =
    ["cronjobs", "daemonsets", "deployments", "jobs", "pods", "replicasets", "replicationcontrollers", "statefulsets"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Scope,
    /// Claims, policies and configuration, which workloads expect to find.
    Foundation,
    Workload,
    /// An encrypted object hides its owners, so it follows every object that could be one.
    EncryptedCustom,
    Encrypted,
    /// The owner is not restored, or is encrypted.
    UnknownOwner,
}

fn rank(scope: &Scope, object: &Object) -> Rank {
    match object {
        _ if *object.key() == scope.key() => Rank::Scope,
        _ if object.is_encrypted() && object.is_custom() => Rank::EncryptedCustom,
        _ if object.is_encrypted() => Rank::Encrypted,
        _ if !object.owners().is_empty() => Rank::UnknownOwner,
        _ if object.is_custom() || object.is_any_of(&WORKLOADS) => Rank::Workload,
        _ => Rank::Foundation,
    }
}

/// Splits `objects` into transactions.
pub fn batches<'a>(scope: &Scope, objects: &[&'a Object]) -> Vec<Vec<&'a Object>> {
    let by_uid: BTreeMap<&str, &Object> = objects.iter().filter_map(|&object| Some((object.uid()?, object))).collect();
    let owner = |object: &&Object| object.owners().iter().find_map(|uid| by_uid.get(uid.as_str()).copied());

    let mut families = BTreeMap::<_, Vec<(usize, &Object)>>::new();
    for &object in objects {
        let (level, top) =
            successors(Some(object), owner).take(MAX_OWNER_LEVELS).enumerate().last().unwrap_or((0, object));
        families.entry((rank(scope, top), top.key())).or_default().push((level, object));
    }

    let size = |object: &Object| object.key().0.len() + object.record.value.len();
    let (mut batches, mut bytes) = (Vec::<Vec<&Object>>::new(), 0);
    for mut family in families.into_values() {
        family.sort_by_key(|(level, _)| *level);
        let whole = (family.len(), family.iter().map(|(_, object)| size(object)).sum());
        for (index, (_, object)) in family.into_iter().enumerate() {
            let (count, more) = if index == 0 { whole } else { (1, size(object)) };
            match batches.last_mut().filter(|batch| batch.len() + count <= BATCH_KEYS && bytes + more <= BATCH_BYTES) {
                Some(batch) => batch.push(object),
                None => {
                    batches.push(vec![object]);
                    bytes = 0;
                }
            }
            bytes += size(object);
        }
    }
    batches
}
