//! Compares the objects from before a deletion with the live cluster. The plan and each round of the operation use this.

use super::{Object, Objects};
use crate::kubernetes::PROTOBUF_PREFIX;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{Scope, ScopeKind};
use regex::bytes::Regex;
use serde_json::Value as Json;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Recreate,
    /// The live object is being deleted, and gets its earlier value.
    Revive,
    /// Another object with this name gives way.
    Replace,
    Intact,
    /// Another object with this name stays.
    Kept,
    Transient,
    /// The garbage collector would delete the object, because no owner returns.
    Orphaned,
    Lost(String),
    /// Another object now has something that this one needs.
    Conflict(String),
}

impl Outcome {
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Recreate | Self::Revive | Self::Replace)
    }

    /// Whether the object exists afterwards, with its earlier UID.
    pub fn returns(&self) -> bool {
        self.is_write() || *self == Self::Intact
    }

    pub fn label(&self) -> &'static str {
        match self {
            Self::Recreate => "to recreate",
            Self::Revive => "to stop deleting",
            Self::Replace => "to replace",
            Self::Intact => "unchanged",
            Self::Kept => "to keep (recreated)",
            Self::Transient => "to skip (transient)",
            Self::Orphaned => "to skip (no owner)",
            Self::Lost(_) => "to skip (cannot return)",
            Self::Conflict(_) => "to skip (conflict)",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Rules {
    /// An encrypted object that was changed at one of these revisions counts as being deleted.
    pub deleting: Range<u64>,
    /// Objects that were recreated before this revision are replaced.
    pub replace_before: u64,
    /// From this revision on, controllers react to the restore, for example with a new password in a missing Secret.
    pub restoring_since: u64,
}

pub struct Comparison<'a> {
    scope: &'a Scope,
    own_key: Key,
    /// The live objects of the scope, and those that `State::add_surroundings` adds.
    live: &'a Objects,
    rules: Rules,
    /// The live Service that has each address and node port.
    addresses: OnceCell<BTreeMap<String, &'a Key>>,
    /// The versions that each live CRD can read.
    versions: BTreeMap<&'a Key, Vec<String>>,
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// The cluster IPs and the node ports of a Service.
fn ips_and_ports(service: &Object) -> (BTreeSet<String>, Vec<u64>) {
    let spec = &service.json()["spec"];
    let ips = items(&spec["clusterIPs"]).chain([&spec["clusterIP"]]).filter_map(Json::as_str);
    let ports = items(&spec["ports"]).map(|port| &port["nodePort"]).chain([&spec["healthCheckNodePort"]]);
    let ips = ips.filter(|ip| !matches!(*ip, "" | "None")).map(str::to_owned);
    (ips.collect(), ports.filter_map(Json::as_u64).filter(|port| *port > 0).collect())
}

fn service_addresses(service: &Object) -> Vec<String> {
    let (ips, ports) = ips_and_ports(service);
    let ips = ips.iter().map(|ip| format!("address {}", Key::raw(ip)));
    ips.chain(ports.iter().map(|port| format!("node port {port}"))).collect()
}

/// Matches the stored value of every Service that can conflict with one of `services`, so that the others need not be
/// decoded. Each encoding has the addresses and the type as text.
pub(super) fn conflict_pattern(services: &[&Object]) -> Option<Regex> {
    let mut texts = BTreeSet::new();
    for (ips, ports) in services.iter().map(|service| ips_and_ports(service)) {
        texts.extend(ips.iter().map(|ip| regex::escape(ip)));
        texts.extend((!ports.is_empty()).then(|| "NodePort|LoadBalancer".to_owned()));
    }
    Regex::new(&Vec::from_iter(texts).join("|")).ok()
}

impl<'a> Comparison<'a> {
    pub fn new(scope: &'a Scope, live: &'a Objects, rules: Rules) -> Self {
        let crds = ScopeKind::Crd.folder(&scope.prefix);
        let versions = live.iter().filter(|(key, _)| crds.is_prefix_of(key.as_bytes())).map(|(key, crd)| {
            let json = crd.json();
            (key, items(&json["spec"]["versions"]).filter_map(|item| Some(item["name"].as_str()?.into())).collect())
        });
        Self { scope, own_key: scope.key(), live, rules, addresses: OnceCell::new(), versions: versions.collect() }
    }

    fn is_being_deleted(&self, earlier: &Object, live: &Object) -> bool {
        let hides_mark = live.is_encrypted()
            && live.record.value != earlier.record.value
            && live.is_version_of(earlier)
            && self.rules.deleting.contains(&live.mod_revision());
        live.is_marked() || hides_mark
    }

    /// Whether Kubernetes is still deleting the Namespace or CRD.
    pub fn is_terminating(&self, earlier: &Objects) -> bool {
        let own = earlier.get(&self.own_key).zip(self.live.get(&self.own_key));
        own.is_some_and(|(earlier, live)| self.is_being_deleted(earlier, live))
    }

    /// Updates `earlier` with the live objects that are still intact, because a deletion in progress can yet take them,
    /// and drops the volumes of other namespaces.
    pub fn complete(&self, earlier: &mut Objects) {
        let is_terminating = self.is_terminating(earlier);
        for (key, live) in self.live {
            let is_newer = match earlier.get(key) {
                Some(earlier) => live.is_version_of(earlier) && !self.is_being_deleted(earlier, live),
                None => is_terminating && self.scope.contains(key.as_bytes()),
            };
            if is_newer && *key != self.own_key {
                earlier.insert(key.clone(), live.clone());
            }
        }

        let bound: BTreeSet<Key> = earlier.values().filter_map(|claim| claim.volume(self.scope)).collect();
        earlier.retain(|key, object| !object.is_volume() || bound.contains(key));
    }

    /// The outcome of each object, in the order of their keys.
    pub fn outcomes<'e>(&self, earlier: &'e Objects) -> Vec<(&'e Object, Outcome)> {
        let mut outcomes = Vec::from_iter(earlier.values().map(|object| (object, self.outcome(object, earlier))));
        loop {
            let absent = outcomes.iter().filter(|(_, outcome)| !outcome.returns());
            let absent: BTreeSet<&str> = absent.filter_map(|&(object, _)| object.uid()).collect();

            let mut is_settled = true;
            for (object, outcome) in outcomes.iter_mut().filter(|(_, outcome)| outcome.is_write()) {
                let owners = object.owners();
                if !owners.is_empty() && owners.iter().all(|owner| absent.contains(owner.as_str())) {
                    (*outcome, is_settled) = (Outcome::Orphaned, false);
                }
            }
            if is_settled {
                return outcomes;
            }
        }
    }

    fn outcome(&self, object: &Object, earlier: &Objects) -> Outcome {
        if object.is_transient() {
            return Outcome::Transient;
        }
        if object.is_marked() {
            return Outcome::Lost("the source has no value without a deletion mark".into());
        }

        let outcome = match self.live.get(object.key()) {
            None => Outcome::Recreate,
            Some(live) if self.is_being_deleted(object, live) => Outcome::Revive,
            Some(live) if live.is_version_of(object) && self.lacks_finalizers(object, live) => Outcome::Revive,
            Some(live) if live.is_version_of(object) => Outcome::Intact,
            Some(live) if self.gives_way(live) => Outcome::Replace,
            Some(_) => return Outcome::Kept,
        };
        let obstacle = self.volume_obstacle(object, earlier).or_else(|| match outcome.is_write() {
            true => self.scope_obstacle(object).or_else(|| self.address_obstacle(object)),
            false => None,
        });
        obstacle.unwrap_or(outcome)
    }

    /// A pass of the namespace controller ends by removing its finalizer, even if the deletion mark is gone by then.
    /// Without the finalizer, the next deletion would leave the objects behind.
    fn lacks_finalizers(&self, earlier: &Object, live: &Object) -> bool {
        let count = |object: &Object| items(&object.json()["spec"]["finalizers"]).count();
        *earlier.key() == self.own_key && count(live) < count(earlier)
    }

    fn gives_way(&self, live: &Object) -> bool {
        let is_untouched_default = live.is_default() && live.record.version.is_some_and(|version| version.0 == 1);
        let is_reaction = live.is_passive() && live.create_revision() >= self.rules.restoring_since;
        // Replacing a claim would release its volume, which may then be deleted.
        let is_chosen = live.create_revision() < self.rules.replace_before && !live.is_claim() && !live.is_volume();
        is_untouched_default || is_reaction || is_chosen
    }

    fn volume_obstacle(&self, claim: &Object, earlier: &Objects) -> Option<Outcome> {
        let key = claim.volume(self.scope)?;
        let live = self.live.get(&key);
        let Some(volume) = live.or_else(|| earlier.get(&key)) else {
            return Some(Outcome::Lost("its volume does not exist".into()));
        };

        let (json, name) = (volume.json(), &volume.name);
        let policy = json["spec"]["persistentVolumeReclaimPolicy"].as_str().unwrap_or("Retain");
        let claimant = json["spec"]["claimRef"]["uid"].as_str().filter(|uid| !uid.is_empty());
        let is_reclaimed =
            live.is_none() || claimant.is_none() || (volume.is_marked() && json["status"]["phase"] != "Bound");

        if live.is_some() && claimant.is_some() && claimant != claim.uid() {
            Some(Outcome::Conflict(format!("another claim now has its volume {name}")))
        } else if policy != "Retain" && is_reclaimed {
            Some(Outcome::Lost(format!("the data of its volume {name} was deleted (reclaim policy {policy})")))
        } else {
            None
        }
    }

    /// Why the other namespace or CRD that the object needs does not allow it.
    fn scope_obstacle(&self, object: &Object) -> Option<Outcome> {
        let others = Scope::around(&self.scope.prefix, object.key().as_bytes());
        others.into_iter().filter(|other| other != self.scope).find_map(|other| {
            let key = other.key();
            let reason = match self.live.get(&key) {
                // A custom resource is never in protobuf, so this belongs to an aggregated API server.
                None if other.kind == ScopeKind::Crd && object.record.value.starts_with(PROTOBUF_PREFIX) => {
                    return None;
                }
                None => format!("the {other} does not exist; restore it, and then repeat this restore"),
                Some(live) if live.is_marked() => {
                    format!("the {other} is being deleted; restore it, and then repeat this restore")
                }
                Some(_) => {
                    // One such object makes every list of the resource fail.
                    let (_, version) = object.meta.as_ref()?.api_version.rsplit_once('/')?;
                    let known = self.versions.get(&key).filter(|known| !known.is_empty())?;
                    let is_unknown = known.iter().all(|known| known != version);
                    is_unknown.then(|| format!("the {other} no longer has the version {}", Key::raw(version)))?
                }
            };
            Some(Outcome::Lost(reason))
        })
    }

    fn address_obstacle(&self, service: &Object) -> Option<Outcome> {
        let own = (service.resource == "services").then(|| service_addresses(service))?;
        let taken = self.addresses.get_or_init(|| {
            let services = self.live.values().filter(|live| live.resource == "services");
            services.flat_map(|live| service_addresses(live).into_iter().map(|address| (address, live.key()))).collect()
        });
        own.iter().find_map(|address| {
            let other = self.live.get(*taken.get(address)?).filter(|other| other.key() != service.key())?;
            Some(Outcome::Conflict(format!("the Service {} now has its {address}", other.name)))
        })
    }
}
