//! Decides which objects of a deleted namespace or CRD return, and in which order. Values are written exactly as
//! kube-apiserver stored them, and an encrypted value is never read.

mod compare;
mod order;
pub mod read;
#[cfg(test)]
mod tests;

pub use compare::{Comparison, Outcome, Rules};
pub use order::batches;

use super::{Metadata, yaml};
use crate::files::KeyRecord;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{ObjectPath, Scope, ScopeKind};
use serde_json::Value as Json;
use std::collections::BTreeMap;

const CLAIMS: &str = "persistentvolumeclaims";
const VOLUMES: &str = "persistentvolumes";

pub type Objects = BTreeMap<Key, Object>;

#[derive(Clone)]
pub struct Object {
    pub record: KeyRecord,
    /// The resource as kubectl accepts it, such as `secrets` or `widgets.example.com`.
    pub resource: String,
    /// The name, after the namespace unless that is the scope.
    name: String,
    /// `None` if the value is encrypted.
    meta: Option<Metadata>,
}

impl Object {
    pub fn new(scope: &Scope, record: KeyRecord) -> Self {
        let (resource, name) = match ObjectPath::parse(scope.prefix.as_bytes(), record.key.as_bytes()) {
            Some(path) if path.namespace.is_empty() || path.namespace == scope.name => {
                (path.resource_name(), path.name.to_owned())
            }
            Some(path) => (path.resource_name(), format!("{}/{}", path.namespace, path.name)),
            None => Default::default(),
        };
        let [resource, name] = [resource, name].map(|text| Key::raw(&text).to_string());
        Self { meta: Metadata::of(&record.value), record, resource, name }
    }

    pub fn key(&self) -> &Key {
        &self.record.key
    }

    pub fn label(&self) -> String {
        format!("{}/{}", self.resource, self.name)
    }

    pub fn is_marked(&self) -> bool {
        self.meta.as_ref().is_some_and(|meta| meta.deleted_at.is_some())
    }

    pub fn is_encrypted(&self) -> bool {
        self.meta.is_none()
    }

    pub fn is_claim(&self) -> bool {
        self.resource == CLAIMS
    }

    pub fn is_volume(&self) -> bool {
        self.resource == VOLUMES
    }

    fn is_custom(&self) -> bool {
        self.resource.contains('.')
    }

    fn is_any_of(&self, resources: &[&str]) -> bool {
        resources.contains(&self.resource.as_str())
    }

    fn has_controller(&self) -> bool {
        self.meta.iter().flat_map(|meta| &meta.owners).any(|owner| owner.controller)
    }

    /// Whether an earlier value would only be stale, because the object describes running processes.
    pub fn is_transient(&self) -> bool {
        self.record.lease.is_some()
            || self.is_any_of(&["events", "leases"])
            || (self.is_any_of(&["pods", "endpointslices"]) && self.has_controller())
    }

    /// Whether Kubernetes creates this object in every namespace.
    pub fn is_default(&self) -> bool {
        matches!(
            (self.resource.as_str(), self.name.as_str()),
            ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt")
        )
    }

    /// Whether the object only holds data for others. No controller creates dependents for it.
    pub fn is_passive(&self) -> bool {
        self.is_any_of(&["configmaps", "secrets", "serviceaccounts"])
    }

    /// Whether controllers delete such objects in their ordinary work, as with a finished Job or an old ReplicaSet.
    pub fn is_expendable(&self) -> bool {
        self.is_any_of(&["endpoints", "jobs", "pods"])
            || (self.has_controller() && !self.is_any_of(&[CLAIMS, "secrets"]))
    }

    fn uid(&self) -> Option<&str> {
        self.meta.as_ref().map(|meta| meta.uid.as_str()).filter(|uid| !uid.is_empty())
    }

    /// The UIDs of the objects that must exist first. For a volume, that is its claim.
    fn owners(&self) -> Vec<String> {
        match self.is_volume() {
            true => Vec::from_iter(self.json()["spec"]["claimRef"]["uid"].as_str().map(str::to_owned)),
            false => self.meta.iter().flat_map(|meta| &meta.owners).map(|owner| owner.uid.clone()).collect(),
        }
    }

    fn mod_revision(&self) -> u64 {
        self.record.mod_revision.unwrap_or_default().0
    }

    fn create_revision(&self) -> u64 {
        self.record.create_revision.unwrap_or_default().0
    }

    /// Whether both are versions of one object, as opposed to two objects with one name.
    fn is_version_of(&self, other: &Self) -> bool {
        match self.uid().zip(other.uid()) {
            Some((own, other)) => own == other,
            None => self.record.value == other.record.value || self.create_revision() == other.create_revision(),
        }
    }

    /// Whether `live` has to be deleted before this object is written. The garbage collector removes the dependents of
    /// another object with this name only if it sees that object go.
    pub fn displaces(&self, live: &Self) -> bool {
        !(self.is_version_of(live) || self.is_passive() || self.is_claim() || self.is_volume())
    }

    /// Whether nothing but the status differs. Kubernetes counts the changes of a spec, for the kinds that have one.
    pub fn has_spec_of(&self, other: &Self) -> bool {
        self.record.value == other.record.value
            || self.meta.as_ref().zip(other.meta.as_ref()).is_some_and(|(own, other)| {
                own.generation > 0 && (&own.uid, own.generation) == (&other.uid, other.generation)
            })
    }

    /// Null if the value is encrypted.
    fn json(&self) -> Json {
        let value = &self.record.value;
        yaml::decode(value).or_else(|| serde_json::from_slice(value).ok()).unwrap_or_default()
    }

    /// The key of a claim's volume.
    pub fn volume(&self, scope: &Scope) -> Option<Key> {
        let json = self.is_claim().then(|| self.json())?;
        let name = json["spec"]["volumeName"].as_str().filter(|name| !name.is_empty())?;
        Some(Key([volumes_folder(scope).as_bytes(), name.as_bytes()].concat()))
    }
}

fn volumes_folder(scope: &Scope) -> Key {
    Key([scope.prefix.as_bytes(), VOLUMES.as_bytes(), b"/"].concat())
}

/// Accepts the keys that a restore of `scope` can need. Only the claims show which of the volumes it does need.
pub fn key_filter(scope: &Scope) -> impl Fn(&[u8]) -> bool + Send + use<> {
    let (scope, own, volumes) = (scope.clone(), scope.key(), volumes_folder(scope));
    move |key| {
        scope.contains(key)
            || key == own.as_bytes()
            || (scope.kind == ScopeKind::Namespace && volumes.is_prefix_of(key))
    }
}
