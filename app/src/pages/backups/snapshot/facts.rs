//! The details and verification panels of a snapshot. Unknown values are shown as unknown.

use super::super::list::{hold_text, origin_cell};
use crate::components::display::{Cell, Tone, fact_list, text_note};
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, V2_DATA_WARNING, Vault, VaultLocation};

/// Formats the progress, such as `Uploading: 12 MiB of 40 MiB`.
pub(super) fn progress_text(snapshot: &Snapshot) -> String {
    let (received, total) = (snapshot.bytes.0, snapshot.expected.0);
    match (snapshot.origin == SnapshotOrigin::Upload, total) {
        (true, 0) => format!("Uploading: {}", format::bytes(received)),
        (true, total) => format!("Uploading: {} of {}", format::bytes(received), format::bytes(total.max(received))),
        (false, 0) => "Taking snapshot: waiting for a member".to_owned(),
        (false, total) => {
            format!("Taking snapshot: {} of {}", format::bytes(received), format::bytes(total.max(received)))
        }
    }
}

fn storage_location_text(vault: &Vault) -> String {
    match &vault.location {
        VaultLocation::Local { directory } => format!("{}: {directory}", vault.name),
        VaultLocation::S3 { bucket, .. } => format!("{}: bucket {bucket}", vault.name),
    }
}

fn facts(snapshot: &Snapshot, vault: Option<&Vault>) -> Vec<(&'static str, Cell)> {
    let cluster = match &snapshot.cluster {
        Some(id) => Cell::Link { href: routes::cluster(id), text: snapshot.cluster_name.clone() },
        None => Cell::text_or_dash(snapshot.cluster_name.clone()),
    };
    let vault = vault.map_or(Cell::Empty, |vault| Cell::Text(storage_location_text(vault)));
    let encrypted = match (snapshot.encrypted, snapshot.locked) {
        (false, _) => "no: contains all secrets of the cluster",
        (true, false) => "yes, with age",
        (true, true) => "yes, with age; the console has no identity, so it cannot verify or open the snapshot",
    };
    vec![
        ("Cluster", cluster),
        ("Taken", Cell::Ago(snapshot.at)),
        ("Origin", origin_cell(snapshot)),
        ("Note", Cell::text_or_dash(snapshot.note.clone())),
        ("Source member", Cell::text_or_dash(snapshot.member.clone())),
        ("Revision", snapshot.revision.map_or(Cell::Empty, |revision| Cell::count(revision.0))),
        ("etcd", snapshot.version_label().map_or(Cell::Empty, Cell::Text)),
        (
            "Cluster ID",
            if snapshot.etcd_cluster.is_empty() { Cell::Empty } else { Cell::Id(snapshot.etcd_cluster.clone()) },
        ),
        ("Size", Cell::Text(format::bytes(snapshot.bytes.0))),
        ("Storage", vault),
        ("Encrypted", Cell::Text(encrypted.into())),
        ("Protected", Cell::Text(if snapshot.protected { "yes: cannot be deleted" } else { "no" }.into())),
        ("Retention hold", hold_text(snapshot).map_or(Cell::Empty, Cell::Text)),
        ("Snapshot ID", Cell::Id(snapshot.id.to_string())),
    ]
}

pub(super) fn details_view(snapshot: &Snapshot, vault: Option<&Vault>) -> AnyView {
    fact_list(facts(snapshot, vault))
}

/// Describes the result of verifying the checksum that etcd appends to a snapshot.
fn etcd_checksum_status(snapshot: &Snapshot) -> &'static str {
    match snapshot.etcd_checksum_valid {
        Some(true) => "valid",
        Some(false) => "invalid: the file differs from what etcd sent",
        None if snapshot.is_good() => "none (copied database files have no checksum)",
        None => "not known yet",
    }
}

/// Warnings for a restore from this snapshot: active alarms, omitted v2 data and guessed lease TTLs.
fn restore_warnings(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    let alarm = |name| format!("Taken during a {name} alarm. The restore plan shows how the alarm is cleared.");
    let v2 = snapshot.omits_v2_data.then(|| V2_DATA_WARNING.to_owned());
    let keys = snapshot.required_keys.iter().map(|key| key.warning().to_owned());
    snapshot.alarms.iter().flatten().map(alarm).chain(v2).chain(keys).chain(snapshot.guessed_ttl_warning())
}

/// Renders the snapshot's checksums, key count and warnings.
pub(super) fn verification_view(snapshot: &Snapshot) -> AnyView {
    let id = |text: &str| if text.is_empty() { Cell::Empty } else { Cell::Id(text.to_owned()) };
    let content = snapshot.content.as_ref();
    let facts = vec![
        ("SHA-256", id(&snapshot.sha256)),
        ("etcd checksum", Cell::Text(etcd_checksum_status(snapshot).into())),
        ("Live keys", content.map_or(Cell::Muted("not verified yet".into()), |c| Cell::count(c.keys.0))),
        ("Key checksum", content.map_or(Cell::Empty, |c| id(&c.digest))),
    ];
    let problem = (!snapshot.problem.is_empty())
        .then(|| text_note(if snapshot.is_good() { Tone::Risk } else { Tone::Bad }, snapshot.problem.clone()));
    let caveats = restore_warnings(snapshot).map(|text| text_note(Tone::Risk, text)).collect_view();
    view! {
        {problem}
        {caveats}
        {fact_list(facts)}
        <p class="muted snapshot-proof">
            "The key checksum is calculated in a temporary etcd from every key, value and revision. After a \
             restore, each member is verified against it before clients can connect."
        </p>
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::backups::snapshots::SnapshotState;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn progress_text_shows_transferred_bytes() {
        let mut snapshot = sample::snapshot();
        (snapshot.bytes, snapshot.expected) = (JsonU64(1 << 20), JsonU64(4 << 20));
        assert_eq!(progress_text(&snapshot), "Taking snapshot: 1 MiB of 4 MiB");
        (snapshot.origin, snapshot.expected) = (SnapshotOrigin::Upload, JsonU64(0));
        assert_eq!(progress_text(&snapshot), "Uploading: 1 MiB");
    }

    #[test]
    fn etcd_checksum_status_distinguishes_valid_absent_and_not_yet_known() {
        let mut snapshot = sample::snapshot();
        assert_eq!(etcd_checksum_status(&snapshot), "valid");
        snapshot.etcd_checksum_valid = None;
        assert!(etcd_checksum_status(&snapshot).starts_with("none"));
        snapshot.state = SnapshotState::Taking;
        assert_eq!(etcd_checksum_status(&snapshot), "not known yet");
    }

    #[test]
    fn snapshot_without_a_cluster_has_no_cluster_link() {
        let mut snapshot = sample::snapshot();
        assert!(matches!(facts(&snapshot, None)[0].1, Cell::Link { .. }));
        (snapshot.cluster, snapshot.cluster_name) = (None, String::new());
        assert_eq!(facts(&snapshot, None)[0].1, Cell::Empty);
    }
}
