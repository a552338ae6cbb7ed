//! What happened to a host over the years. Invariant: pure; only what somebody would want to read months later is an event: what was
//! decided about it, when it was lost and found, and what of the machine changed. Load and free space are none.

use crate::{
    host::{Contact, Elevation, HostFacts, HostSummary, Trust},
    ids::OperationId,
    operation::OperationState,
    time::Timestamp,
    words::bytes,
};
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// The type of a host event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HostEventKind {
    /// The host was registered.
    Added,
    /// The host key was trusted.
    Trusted,
    /// Trust in the host key was revoked.
    Distrusted,
    /// The host key differs from the trusted key.
    KeyChanged,
    /// The host presents the trusted key again.
    KeyBack,
    /// The name or the connection settings changed.
    Edited,
    /// The labels changed.
    Labelled,
    /// The sudo password was stored or removed.
    Password,
    /// The host became unreachable.
    Lost,
    /// The host became reachable again.
    Back,
    /// The hardware or the operating system changed.
    Machine,
    /// The installed etcd version changed.
    Etcd,
    /// An operation ran on the host.
    Operation,
}

/// A host event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostEvent {
    /// Pagination cursor for requesting older events.
    pub mark: String,
    /// Event time; for an operation, its start time.
    pub at: Timestamp,
    /// Event type.
    pub kind: HostEventKind,
    /// The actor; empty for events that the console detected.
    pub actor: String,
    /// Description.
    pub text: String,
    /// The related operation.
    #[serde(default)]
    pub operation: Option<OperationId>,
    /// The state of that operation.
    #[serde(default)]
    pub state: Option<OperationState>,
}

/// A place in a history that is made of events and operations: moments alone would lose one of two that share theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryMark {
    /// When.
    pub at: Timestamp,
    /// Whether it is an operation's.
    pub operation: bool,
    /// Its number among its like.
    pub seq: i64,
}

impl HistoryMark {
    /// After everything.
    pub const END: Self = Self { at: Timestamp(i64::MAX), operation: true, seq: i64::MAX };
}

impl fmt::Display for HistoryMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.at.0, if self.operation { "o" } else { "e" }, self.seq)
    }
}

impl FromStr for HistoryMark {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let (at, rest) = text.split_once('-')?;
            let (kind, seq) = rest.split_once('-')?;
            let operation = match kind {
                "o" => true,
                "e" => false,
                _ => return None,
            };
            Some(Self { at: Timestamp(at.parse().ok()?), operation, seq: seq.parse().ok()? })
        };
        read().ok_or_else(|| format!("Invalid event cursor “{text}”; use the mark of the last event that you received"))
    }
}

/// What a change of a host's row tells. `ways` say in words how it was and is reached.
pub fn changes(before: &HostSummary, after: &HostSummary, ways: [&str; 2]) -> Vec<(HostEventKind, String)> {
    let mut all = vec![(HostEventKind::Edited, edit_change(before, after, ways))];
    if before.labels != after.labels {
        all.push((HostEventKind::Labelled, label_change(&after.labels)));
    }
    all.extend(trust_change(&before.trust, &after.trust));
    all.extend(contact_change(&before.contact, &after.contact));
    if let (Some(before), Some(after)) = (&before.facts, &after.facts) {
        all.push((HostEventKind::Machine, machine_change(before, after)));
        all.push((HostEventKind::Etcd, etcd_change(before, after)));
    }
    all.retain(|(_, text)| !text.is_empty());
    all
}

/// What a change of trust tells; none where nothing was decided and nothing is wrong.
fn trust_change(before: &Trust, after: &Trust) -> Option<(HostEventKind, String)> {
    match (before, after) {
        (Trust::Changed { .. }, Trust::Changed { .. }) => None,
        (_, Trust::Changed { .. }) => {
            Some((HostEventKind::KeyChanged, "Host key changed; connections are blocked".into()))
        }
        (Trust::Changed { pinned, .. }, Trust::Trusted { keys, .. }) if pinned == keys => {
            Some((HostEventKind::KeyBack, "Host presents the trusted key again".into()))
        }
        // The keys of a host that an authority vouches for may change.
        (Trust::Trusted { keys: pinned, ca: by }, Trust::Trusted { keys, ca })
            if by == ca && (ca.is_some() || pinned == keys) =>
        {
            None
        }
        (_, Trust::Trusted { ca: Some(_), .. }) => {
            Some((HostEventKind::Trusted, "Host trusted through a CA certificate".into()))
        }
        (_, Trust::Trusted { keys, .. }) => {
            // The first is the one that ssh prefers; the audit trail has all of them.
            let first = keys.first().map_or("none", |key| key.fingerprint.as_str());
            let more = if keys.len() > 1 { format!(" and {} more", keys.len() - 1) } else { String::new() };
            Some((HostEventKind::Trusted, format!("Host key trusted: {first}{more}")))
        }
        (Trust::Waiting { .. }, Trust::Waiting { .. }) => None,
        (_, Trust::Waiting { .. }) => {
            Some((HostEventKind::Distrusted, "Host key no longer trusted; verification required".into()))
        }
    }
}

/// What a contact tells: only that it was lost, and that it is back.
fn contact_change(before: &Contact, after: &Contact) -> Option<(HostEventKind, String)> {
    match (before, after) {
        (Contact::Failed { .. }, Contact::Failed { .. }) => None,
        (_, Contact::Failed { reason, .. }) => Some((HostEventKind::Lost, reason.clone())),
        (Contact::Failed { .. }, Contact::Ok { .. }) => Some((HostEventKind::Back, "Host reachable again".into())),
        _ => None,
    }
}

/// What an edit changed; empty when nothing.
fn edit_change(before: &HostSummary, after: &HostSummary, ways: [&str; 2]) -> String {
    let mut said = Vec::new();
    if before.name != after.name {
        said.push(format!("name {} → {}", before.name, after.name));
    }
    if ways[0] != ways[1] {
        said.push(format!("{} → {}", ways[0], ways[1]));
    }
    if before.key != after.key {
        said.push("SSH key changed".into());
    }
    if before.elevation != after.elevation {
        let words = match after.elevation {
            Elevation::Root => "logs in as root",
            Elevation::Sudo => "uses sudo without a password",
            Elevation::SudoPassword => "uses sudo with a password",
        };
        said.push(words.into());
    }
    sentence(&said)
}

/// What labels were changed to.
fn label_change(after: &[String]) -> String {
    if after.is_empty() { "All labels removed".into() } else { format!("Labels: {}", after.join(", ")) }
}

/// Sizes that are a few percent apart are the same machine's: kernels keep more or less for themselves, and some file systems share
/// their room. A size of 0 is not known.
fn resized(before: u64, after: u64) -> bool {
    before != 0 && after != 0 && before.abs_diff(after) > before / 16
}

/// What of the machine and its system is another than before; empty when nothing is.
fn machine_change(before: &HostFacts, after: &HostFacts) -> String {
    let mut said = Vec::new();
    let mut turned = |what: &str, from: &str, to: &str| {
        if from != to {
            let or_none = |text: &str| if text.is_empty() { "none".to_owned() } else { text.to_owned() };
            said.push(format!("{what} {} → {}", or_none(from), or_none(to)));
        }
    };
    turned("hostname", &before.hostname, &after.hostname);
    turned("operating system", &before.os, &after.os);
    turned("kernel", &before.kernel, &after.kernel);
    turned("architecture", &before.machine, &after.machine);
    turned("CPUs", &before.cpus.to_string(), &after.cpus.to_string());
    if resized(before.memory.0, after.memory.0) {
        turned("memory", &bytes(before.memory.0), &bytes(after.memory.0));
    }
    if resized(before.data_size.0, after.data_size.0) {
        turned("data disk", &bytes(before.data_size.0), &bytes(after.data_size.0));
    }
    let missing = |of: &HostFacts, from: &HostFacts| -> Vec<String> {
        of.addresses.iter().filter(|address| !from.addresses.contains(address)).cloned().collect()
    };
    for (addresses, what) in [(missing(after, before), "address added:"), (missing(before, after), "address removed:")]
    {
        said.extend((!addresses.is_empty()).then(|| format!("{what} {}", addresses.join(", "))));
    }
    sentence(&said)
}

/// What of its etcd is another than before; empty when nothing is.
fn etcd_change(before: &HostFacts, after: &HostFacts) -> String {
    match (before.etcd.binary_version, after.etcd.binary_version) {
        (old, new) if old == new => String::new(),
        (None, Some(new)) => format!("etcd {new} installed"),
        (Some(old), None) => format!("etcd {old} removed"),
        (Some(old), Some(new)) => format!("etcd {old} → {new}"),
        (None, None) => String::new(),
    }
}

/// Parts as one sentence, which begins with a capital.
fn sentence(parts: &[String]) -> String {
    let text = parts.join("; ");
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{host::HostKey, preflight::sample, version::Version, wide::Wide};

    fn key(n: &str) -> HostKey {
        HostKey { algorithm: "ssh-ed25519".into(), fingerprint: format!("SHA256:{n}"), public_key: n.into() }
    }

    #[test]
    fn load_and_free_space_are_no_history_and_a_new_kernel_is() {
        let before = HostFacts { data_size: Wide(20 << 30), ..sample::facts() };
        let mut after = before.clone();
        after.taken_at = Timestamp(9);
        after.data_free = Wide(1);
        after.clock_offset_millis = 800;
        after.memory = Wide(before.memory.0 - (1 << 20));
        assert_eq!(machine_change(&before, &after), "");
        after.kernel = "6.1.0-21".into();
        after.data_size = Wide(40 << 30);
        after.addresses = vec!["10.77.0.12".into()];
        assert_eq!(
            machine_change(&before, &after),
            "Kernel 6 → 6.1.0-21; data disk 20 GiB → 40 GiB; address added: 10.77.0.12; address removed: \
             10.77.0.11"
        );
        let unknown = HostFacts { data_size: Wide(0), ..before.clone() };
        assert_eq!(machine_change(&unknown, &before), "", "facts from before the size was kept");
    }

    #[test]
    fn an_etcd_comes_changes_and_goes() {
        let with = |version| {
            let mut facts = sample::facts();
            facts.etcd.binary_version = version;
            facts
        };
        let (old, new) = (with(Some(Version::new(3, 5, 16))), with(Some(Version::new(3, 5, 21))));
        assert_eq!(etcd_change(&old, &new), "etcd 3.5.16 → 3.5.21");
        assert_eq!(etcd_change(&with(None), &new), "etcd 3.5.21 installed");
        assert_eq!(etcd_change(&new, &with(None)), "etcd 3.5.21 removed");
        assert_eq!(etcd_change(&new, &new), "");
    }

    #[test]
    fn trust_tells_what_was_decided_and_what_is_wrong() {
        let (trusted, waiting) =
            (Trust::Trusted { keys: vec![key("a")], ca: None }, Trust::Waiting { offered: vec![key("a")] });
        let changed = Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] };
        let kind = |before: &Trust, after: &Trust| trust_change(before, after).map(|(kind, _)| kind);
        assert_eq!(kind(&waiting, &trusted), Some(HostEventKind::Trusted));
        assert_eq!((kind(&trusted, &trusted), kind(&waiting, &waiting)), (None, None));
        assert_eq!(kind(&trusted, &waiting), Some(HostEventKind::Distrusted));
        assert_eq!((kind(&trusted, &changed), kind(&changed, &changed)), (Some(HostEventKind::KeyChanged), None));
        assert_eq!(kind(&changed, &trusted), Some(HostEventKind::KeyBack));
        assert_eq!(kind(&changed, &Trust::Trusted { keys: vec![key("b")], ca: None }), Some(HostEventKind::Trusted));
    }

    #[test]
    fn a_contact_tells_when_it_flips() {
        let failed = |reason: &str| Contact::Failed { at: Timestamp(1), reason: reason.into() };
        let reached = Contact::Ok { at: Timestamp(2) };
        assert_eq!(contact_change(&reached, &failed("no route")), Some((HostEventKind::Lost, "no route".into())));
        assert_eq!(contact_change(&failed("no route"), &failed("refused")), None);
        assert_eq!(contact_change(&failed("x"), &reached).map(|(kind, _)| kind), Some(HostEventKind::Back));
        assert_eq!((contact_change(&Contact::Never, &reached), contact_change(&reached, &reached)), (None, None));
    }

    #[test]
    fn a_row_that_says_what_it_said_tells_nothing() {
        let host = HostSummary { facts: Some(sample::facts()), ..sample::host() };
        assert_eq!(changes(&host, &host, ["a", "a"]), []);
        let mut after = HostSummary { labels: vec!["env=prod".into()], ..host.clone() };
        after.facts.as_mut().expect("facts").cpus = 4;
        let told = changes(&host, &after, ["a", "a"]);
        let text = |kind, text: &str| (kind, text.to_owned());
        assert_eq!(
            told,
            [text(HostEventKind::Labelled, "Labels: env=prod"), text(HostEventKind::Machine, "CPUs 2 → 4")]
        );
    }

    #[test]
    fn an_edit_tells_what_it_changed() {
        let before = sample::host();
        let after = HostSummary { name: "db1".into(), elevation: Elevation::Sudo, ..before.clone() };
        assert_eq!(
            edit_change(&before, &after, ["root@a:22", "ops@a:22"]),
            "Name lab1 → db1; root@a:22 → ops@a:22; uses sudo without a password"
        );
        assert_eq!(edit_change(&before, &before, ["a", "a"]), "");
    }

    #[test]
    fn a_mark_is_read_as_it_is_written_and_orders_as_the_history_does() {
        let mark = HistoryMark { at: Timestamp(5), operation: false, seq: 12 };
        let later = HistoryMark { at: Timestamp(7), operation: true, seq: 1 };
        assert_eq!(later.to_string(), "7-o-1");
        assert_eq!(later.to_string().parse(), Ok(later));
        assert!(mark < later && later < HistoryMark::END);
        for wrong in ["", "7", "7-x-1", "7-o-", "a-o-1"] {
            assert!(wrong.parse::<HistoryMark>().is_err(), "{wrong}");
        }
    }
}
