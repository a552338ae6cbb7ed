//! Decides which parts of a member's known-good files may return, and how the member takes them up.
//!
//! Whatever no function here holds back returns: timeouts, limits, listeners, logging, variables, unit directives,
//! owners and modes. Data, binaries, firewalls, mounts, members and users are not in those files, and never change.

use super::Reason;
use crate::clusters::config::quota_bytes;
use quorate_domain::etcd::settings::Settings;
use quorate_domain::etcd::version::Version;
use quorate_domain::names::{is_wildcard, split_url};
use std::collections::BTreeSet;

const QUOTA: &str = "quota-backend-bytes";
const INITIAL_CLUSTER: &str = "initial-cluster";
const INITIAL_STATE: &str = "initial-cluster-state";
const FORCE_NEW_CLUSTER: &str = "force-new-cluster";

/// An entry of today's member list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

/// Which configuration names the member's newest data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataChoice {
    KnownGood,
    Present,
}

#[derive(Clone, Copy)]
pub struct SettingFacts<'a> {
    pub known_good: &'a Settings,
    /// `None` if the present files cannot be parsed.
    pub present: Option<&'a Settings>,
    pub member: &'a Listed,
    pub members: &'a [Listed],
    pub database_bytes: u64,
    pub data: DataChoice,
    /// Whether the member's files also define the mounts of its data.
    pub is_containerized: bool,
}

/// A setting that gets `value` instead of its known-good value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Correction {
    pub name: String,
    pub value: Option<String>,
    pub reason: Reason,
}

/// The settings of one port.
pub(super) struct Port {
    listen: &'static str,
    advertise: &'static str,
    default: &'static str,
    tls: &'static [&'static str],
    /// Clients can reach a member through another address.
    compares_address: bool,
}

pub(super) const PEER: Port = Port {
    listen: "listen-peer-urls",
    advertise: "initial-advertise-peer-urls",
    default: "http://localhost:2380",
    tls: &["peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-auto-tls"],
    compares_address: true,
};

pub(super) const CLIENT: Port = Port {
    listen: "listen-client-urls",
    advertise: "advertise-client-urls",
    default: "http://localhost:2379",
    tls: &["cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls", "listen-client-http-urls"],
    compares_address: false,
};

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(|item| item.trim().trim_end_matches('/'))
}

pub(super) fn has_tls(url: &str) -> bool {
    url.starts_with("https:")
}

impl Port {
    pub(super) fn listeners<'s>(&self, settings: &'s Settings) -> impl Iterator<Item = &'s str> + use<'s> {
        items(settings.get(self.listen).map_or(self.default, String::as_str))
    }

    /// Whether `settings` advertise or serve one of the `listed` URLs.
    pub(super) fn fits(&self, settings: &Settings, listed: &[String]) -> bool {
        let serves = |own: &str, url: &str| {
            let (Ok((own_address, own_port)), Ok((address, port))) = (split_url(own), split_url(url)) else {
                return false;
            };
            let is_reached = own_address == address || is_wildcard(&own_address);
            has_tls(own) == has_tls(url) && own_port == port && (is_reached || !self.compares_address)
        };
        let advertised = settings.get(self.advertise).into_iter().flat_map(|list| items(list));
        self.listeners(settings).chain(advertised).any(|own| listed.iter().any(|url| serves(own, url)))
    }
}

impl SettingFacts<'_> {
    /// The changes that the known-good settings need before they may return.
    pub fn corrections(&self) -> Result<Vec<Correction>, Reason> {
        let mut all = self.data_directories()?;
        all.extend(self.quota()?);
        all.extend(self.urls(&PEER, &self.member.peer_urls)?);
        all.extend(self.urls(&CLIENT, &self.member.client_urls)?);
        all.extend(self.bootstrap());
        if self.known_good.get(FORCE_NEW_CLUSTER).is_some_and(|value| value != "false") {
            all.push(Correction { name: FORCE_NEW_CLUSTER.into(), value: None, reason: Reason::ForceNewCluster });
        }

        all.retain(|correction| self.known_good.get(&correction.name) != correction.value.as_ref());
        Ok(all)
    }

    /// Keeps the present values. If they are unknown, the member cannot be reverted.
    fn keep(&self, names: &[&str], reason: Reason) -> Result<Vec<Correction>, Reason> {
        let present = self.present.ok_or(reason)?;
        let keep = |name: &&str| Correction { name: (*name).into(), value: present.get(*name).cloned(), reason };
        Ok(names.iter().map(keep).collect())
    }

    fn is_unchanged(&self, name: &str) -> bool {
        self.present.is_some_and(|present| present.get(name) == self.known_good.get(name))
    }

    fn data_directories(&self) -> Result<Vec<Correction>, Reason> {
        match self.data {
            DataChoice::KnownGood => Ok(Vec::new()),
            // Without its mount, the directory would be empty inside the container.
            DataChoice::Present if self.is_containerized => Err(Reason::DataMoved),
            DataChoice::Present => self.keep(&["data-dir", "wal-dir"], Reason::DataMoved),
        }
    }

    fn quota(&self) -> Result<Vec<Correction>, Reason> {
        let known_good = quota_bytes(self.known_good);
        // An invalid or unreadable quota has never applied, and a full member is better than one that cannot start.
        let is_valid = |present: &&Settings| present.get(QUOTA).is_none_or(|value| value.parse::<i64>().is_ok());
        let may_shrink = self.present.filter(is_valid).is_some_and(|present| quota_bytes(present) > known_good);
        if may_shrink && self.database_bytes >= known_good {
            self.keep(&[QUOTA], Reason::Quota)
        } else {
            Ok(Vec::new())
        }
    }

    fn urls(&self, port: &Port, listed: &[String]) -> Result<Vec<Correction>, Reason> {
        if listed.is_empty() || port.fits(self.known_good, listed) {
            return Ok(Vec::new());
        }
        if self.present.is_some_and(|present| port.fits(present, listed)) {
            return self.keep(&[&[port.listen, port.advertise][..], port.tls].concat(), Reason::Urls);
        }

        // Behind a name, NAT or a proxy, neither needs to fit, and only the scheme can be compared.
        let has_scheme = port.listeners(self.known_good).any(|own| has_tls(own) == has_tls(&listed[0]));
        if has_scheme || self.is_unchanged(port.listen) { Ok(Vec::new()) } else { Err(Reason::Urls) }
    }

    /// etcd reads these settings only without data. An old list, or the state `new`, then forms a second cluster.
    fn bootstrap(&self) -> Vec<Correction> {
        let correction = |name: &str, value: &str| Correction {
            name: name.into(),
            value: Some(value.into()),
            reason: Reason::Bootstrap,
        };
        let entries = self.members.iter().flat_map(|member| member.peer_urls.iter().map(move |url| (member, url)));
        let today: Vec<String> = entries.map(|(member, url)| format!("{}={url}", member.name)).collect();
        let is_current =
            |list: &&String| BTreeSet::from_iter(items(list)) == BTreeSet::from_iter(today.iter().map(String::as_str));
        let present = |name: &str| self.present.and_then(|present| present.get(name));

        let is_outdated = self.known_good.get(INITIAL_CLUSTER).is_some_and(|list| !is_current(&list));
        if is_outdated && !self.is_unchanged(INITIAL_CLUSTER) {
            let list = present(INITIAL_CLUSTER).filter(is_current).cloned().unwrap_or_else(|| today.join(","));
            return vec![correction(INITIAL_CLUSTER, &list), correction(INITIAL_STATE, "existing")];
        }
        let existing = present(INITIAL_STATE).filter(|state| *state == "existing");
        Vec::from_iter(existing.map(|state| correction(INITIAL_STATE, state)))
    }
}

/// The member data in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredData {
    /// etcd's cluster ID in hex.
    pub cluster: String,
    pub is_intact: bool,
    /// `None` if the database cannot be read.
    pub revision: Option<u64>,
    /// Whether the member's process has this data open.
    pub is_open: bool,
    /// The last Raft index.
    pub index: u64,
    pub database_bytes: u64,
}

/// Finds the member's newest data. `reported_index` is the applied index in the member's last response.
///
/// The revision comes first: a member that starts on an empty directory can form a new cluster with the same ID.
pub fn newest_data<'a>(
    known_good: Option<&'a StoredData>,
    present: Option<&'a StoredData>,
    cluster: &str,
    reported_index: u64,
) -> Result<(DataChoice, &'a StoredData), Reason> {
    // Among equals, the last one wins.
    [(DataChoice::Present, present), (DataChoice::KnownGood, known_good)]
        .into_iter()
        .filter_map(|(choice, data)| Some((choice, data.filter(|data| data.cluster == cluster)?)))
        .max_by_key(|(_, data)| (data.revision.unwrap_or(u64::MAX), data.is_open, data.index))
        .filter(|(_, data)| data.is_intact && (data.is_open || data.index >= reported_index))
        .ok_or(Reason::NoData)
}

/// Whether leaving the `present` data for the known-good directory gives up writes that etcd has acknowledged.
pub fn abandons_writes(choice: DataChoice, present: &StoredData) -> bool {
    choice == DataChoice::KnownGood && present.revision > Some(1)
}

/// The cluster ID and the member list in a member's data.
pub type Membership = (String, Vec<Listed>);

/// The membership of a cluster in which no member answers.
pub fn agreed_membership(stored: &[Membership]) -> Result<&Membership, Reason> {
    // A name and client URLs reach the databases at different times.
    fn identity((cluster, members): &Membership) -> (&String, BTreeSet<&Vec<String>>) {
        (cluster, members.iter().map(|member| &member.peer_urls).collect())
    }
    let first = stored.first().ok_or(Reason::NoData)?;
    if stored.iter().all(|other| identity(other) == identity(first)) { Ok(first) } else { Err(Reason::ListsDiffer) }
}

/// Refuses another binary or image if the member has since run a newer version than `known_good`.
pub fn check_version(changes_program: bool, known_good: Version, latest: Option<Version>) -> Result<(), Reason> {
    if changes_program && latest > Some(known_good) { Err(Reason::Binary) } else { Ok(()) }
}

/// Whose configuration a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileScope {
    Member,
    /// One of the console's drop-ins that hold or fence a member.
    Block,
    /// A drop-in for all units, or a Compose file in which another service has changed.
    Shared,
}

impl FileScope {
    pub fn check(self) -> Result<(), Reason> {
        match self {
            Self::Member => Ok(()),
            Self::Block => Err(Reason::Blocked),
            Self::Shared => Err(Reason::Shared),
        }
    }
}

/// The host-wide variables that are new since the `known_good` ones, if those are known. Other services may need them,
/// so only the member's unit cancels them.
pub fn new_variables<'a>(
    known_good: Option<&BTreeSet<String>>,
    present: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    // systemd's own defaults are in camel case.
    let has_one_case = |name: &str| name == name.to_uppercase() || name == name.to_lowercase();
    let is_variable = |name: &&str| has_one_case(name) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    // No set records etcd's own variables, so their age is unknown.
    let is_new =
        |name: &&str| !name.starts_with("ETCD_") && known_good.is_some_and(|known_good| !known_good.contains(*name));
    present.into_iter().filter(is_variable).filter(is_new).map(str::to_owned).collect()
}

#[derive(Clone, Copy, Debug, Default)]
pub struct CertificateFacts {
    pub is_valid: bool,
    /// For a certificate: the peers trust it. For a CA file: it trusts the peers.
    pub suits_peers: bool,
    /// Whether the key on the host belongs to the certificate. A CA file ignores it.
    pub matches_key: bool,
}

impl CertificateFacts {
    fn is_usable(self) -> bool {
        self.is_valid && self.suits_peers && self.matches_key
    }

    pub fn check_authority(self) -> Result<(), Reason> {
        if self.is_valid && self.suits_peers { Ok(()) } else { Err(Reason::Authority) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateChoice {
    KnownGood,
    Present,
    /// A new certificate with a new key, because the console stores no member's key.
    Issue,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct KeyPairFacts {
    pub known_good: CertificateFacts,
    /// `None` if the file still has the known-good certificate.
    pub replacement: Option<CertificateFacts>,
    /// Whether the certificate's file also holds a private key, which a write would delete.
    pub holds_key: bool,
    pub can_issue: bool,
}

impl KeyPairFacts {
    pub fn choice(self) -> Result<CertificateChoice, Reason> {
        match self.replacement {
            // An expiry is not a change, and has its own fix.
            None if self.known_good.matches_key => Ok(CertificateChoice::KnownGood),
            Some(_) if self.known_good.is_usable() && !self.holds_key => Ok(CertificateChoice::KnownGood),
            Some(present) if present.is_usable() => Ok(CertificateChoice::Present),
            _ if self.can_issue => Ok(CertificateChoice::Issue),
            _ => Err(Reason::NoCertificate),
        }
    }
}

/// How a member takes up its reverted files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The process still runs with the known-good files.
    None,
    /// The member does not vote, so it starts together with all such members.
    Together,
    /// After a trial start, while the other members keep quorum.
    Alone,
}

#[derive(Clone, Copy, Debug)]
pub struct ProcessFacts {
    /// Whether etcd runs on the member's newest data.
    pub has_data_open: bool,
    /// Whether etcd may have started after the change.
    pub is_applied: bool,
    /// Whether the member may be part of a quorum, even one that the console cannot reach.
    pub may_vote: bool,
}

impl ProcessFacts {
    pub fn restart(self) -> Restart {
        match self {
            Self { has_data_open: true, is_applied: false, .. } => Restart::None,
            Self { has_data_open: true, may_vote: true, .. } => Restart::Alone,
            _ => Restart::Together,
        }
    }
}

#[cfg(test)]
mod tests;
