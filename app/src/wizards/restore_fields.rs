//! Fields shared by the restore and quorum recovery wizards: snapshot selection, revision bump and data loss.
//!
//! Each option states its consequences before a plan is created. Invalid input is reported at its field.

use crate::components::RequestTask;
use crate::components::display::{empty_state_with_action, time};
use crate::components::forms::{ButtonVariant, CheckBox, Field, RadioOption, link_button, radio_group};
use crate::data::{BoxedView, memo};
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::SnapshotId;
use quorate_domain::backups::good_data::GoodSource;
use quorate_domain::backups::snapshots::{Snapshot, latest};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::restore::RevisionBump;
use quorate_domain::problem::FieldError;

const MAX_LISTED_SNAPSHOTS: usize = 20;
/// The value of the option that lets the plan choose the newest good data.
pub(super) const NEWEST: &str = "newest";

/// The fields for the revision bump.
#[derive(Clone, Copy)]
pub(super) struct BumpFields {
    mode: RwSignal<String>,
    amount: RwSignal<String>,
}

impl BumpFields {
    pub(super) fn new() -> Self {
        Self { mode: RwSignal::new("reckoned".to_owned()), amount: RwSignal::new(String::new()) }
    }

    /// Returns the selected bump, or an error for the field `bump`.
    pub(super) fn bump(self) -> Result<RevisionBump, FieldError> {
        parse_bump(&self.mode.read_untracked(), &self.amount.read_untracked())
    }

    /// Renders the options with an explanation of each.
    pub(super) fn view(self, task: RequestTask) -> AnyView {
        let option = |value: &str, name: &'static str, note: &'static str| RadioOption {
            value: value.to_owned(),
            label: name.into_any(),
            note: view! { <p class="muted">{note}</p> }.boxed(),
            disabled: false,
        };
        let options = vec![
            option(
                "reckoned",
                "Calculate automatically",
                "Uses the highest revision that the console recorded, plus a margin, so that no revision \
                 number is reused. Earlier revisions are marked as compacted, so watchers resynchronize. The \
                 plan shows the amount.",
            ),
            option(
                "revisions",
                "Enter an amount",
                "The amount must exceed the number of revisions missing from the restored data.",
            ),
            option(
                "not",
                "Do not bump",
                "Revisions continue from the last restored revision. Restart all watchers, \
                 or they silently miss changes. Use this if there are no watchers, or for etcd before \
                 3.5.10, which cannot bump revisions.",
            ),
        ];
        let is_manual = memo(move || self.mode.with(|mode| mode == "revisions"));
        let no_error = Signal::stored(None);
        let error = task.field_error("bump");
        let field = move || {
            is_manual.get().then(|| {
                view! { <Field label="Revisions to add" name="bump" value=self.amount error=error hint="A whole number, for example 1000000."/> }
            })
        };
        let group_error = move || if is_manual.get() { None } else { error.get() };
        let is_automatic = memo(move || self.mode.with(|mode| mode == "reckoned"));
        view! {
            <details class="panel">
                <summary><h2>"Revision bump"</h2><span class="muted">{move || is_automatic.get().then_some("automatic")}</span></summary>
                {radio_group("Revision bump", "bump_way", self.mode, options, no_error)}
                {move || field()}
            </details>
            <p class="field-error" aria-live="polite">{move || group_error()}</p>
        }
        .boxed()
    }
}

/// The exceptions to the rule that a restore keeps the current etcd users.
#[derive(Clone, Copy, Default)]
pub(super) struct UserFields {
    pub snapshot_users: RwSignal<bool>,
    pub disable_authentication: RwSignal<bool>,
}

impl UserFields {
    pub(super) fn view(self) -> AnyView {
        let is_default = move || !self.snapshot_users.get() && !self.disable_authentication.get();
        view! {
            <details class="panel">
                <summary><h2>"etcd users"</h2><span class="muted">{move || is_default().then_some("keep the current ones")}</span></summary>
                <CheckBox label="Use the snapshot's users, passwords and roles" name="snapshot_users" value=self.snapshot_users/>
                <CheckBox label="Turn authentication off, so that every client can read and change all keys" name="disable_authentication" value=self.disable_authentication/>
            </details>
        }
        .boxed()
    }
}

fn parse_bump(mode: &str, number: &str) -> Result<RevisionBump, FieldError> {
    let invalid = |message: &str| FieldError { field: "bump".into(), message: message.into() };
    match mode {
        "revisions" => {
            let number =
                crate::format::parse_number(number).ok_or_else(|| invalid("Enter a whole number of 1 or more"))?;
            let bump = RevisionBump::Revisions { number: JsonU64(number) };
            bump.validation_error().map_or(Ok(bump), |reason| Err(invalid(&reason)))
        }
        "not" => Ok(RevisionBump::Disabled),
        _ => Ok(RevisionBump::Calculated),
    }
}

/// A picker for a cluster's usable snapshots, newest first, plus the snapshot named in the link.
#[derive(Clone, Copy)]
pub(super) struct SnapshotPicker {
    snapshots: StoredValue<Vec<Snapshot>>,
    newest: StoredValue<Option<GoodSource>>,
    pub(super) selected: RwSignal<String>,
}

impl SnapshotPicker {
    /// Selects the requested snapshot, or else the `newest` good data, or else the latest snapshot. If that is
    /// ambiguous, the user must choose.
    pub(super) fn new(snapshots: Vec<Snapshot>, requested: Option<Snapshot>, newest: Option<GoodSource>) -> Self {
        let (initial, before_loss) = match latest(&snapshots) {
            Ok(latest) => (latest.cloned(), None),
            Err([_, before]) => (None, Some(before.clone())),
        };
        let snapshots = offered_snapshots(snapshots, requested.as_ref().or(before_loss.as_ref()));
        let selected = match requested {
            None if newest.is_some() => NEWEST.to_owned(),
            requested => requested.or(initial).map(|snapshot| snapshot.id.to_string()).unwrap_or_default(),
        };
        Self {
            snapshots: StoredValue::new(snapshots),
            newest: StoredValue::new(newest),
            selected: RwSignal::new(selected),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.snapshots.with_value(Vec::is_empty)
    }

    /// Returns the selected snapshot, and subscribes to changes of the selection.
    pub(super) fn snapshot(self) -> Option<Snapshot> {
        self.selected.with(|selected| {
            self.snapshots.with_value(|snapshots| snapshots.iter().find(|s| s.id.as_str() == selected).cloned())
        })
    }

    /// Returns the selected snapshot's ID, `None` for the newest good data, or an error for the field `snapshot`.
    pub(super) fn id(self) -> Result<Option<SnapshotId>, FieldError> {
        let missing = |_| FieldError { field: "snapshot".into(), message: "Select a snapshot".into() };
        let selected = self.selected.get_untracked();
        (selected != NEWEST).then(|| selected.parse().map_err(missing)).transpose()
    }

    pub(super) fn view(self, task: RequestTask) -> AnyView {
        let mut options = Vec::from_iter(self.newest.with_value(|newest| newest.as_ref().map(newest_option)));
        self.snapshots.with_value(|snapshots| options.extend(snapshots.iter().map(snapshot_option)));
        radio_group("Snapshot", "snapshot", self.selected, options, task.field_error("snapshot"))
    }
}

fn newest_option(source: &GoodSource) -> RadioOption {
    let summary = format!(" · rev {} · from {}", format::count(source.revision), source.name());
    let note = view! { <p class="muted">{time::ago(source.at)}{summary}</p> }.boxed();
    RadioOption { value: NEWEST.to_owned(), label: "Newest good data".into_any(), note, disabled: false }
}

/// Returns the usable snapshots, newest first. `requested` is always included, even if it is old or unusable.
fn offered_snapshots(snapshots: Vec<Snapshot>, requested: Option<&Snapshot>) -> Vec<Snapshot> {
    let mut offered: Vec<Snapshot> = snapshots
        .into_iter()
        .filter(|snapshot| snapshot.not_restorable_reason().is_none())
        .take(MAX_LISTED_SNAPSHOTS)
        .collect();
    if let Some(requested) = requested.filter(|requested| offered.iter().all(|existing| existing.id != requested.id)) {
        offered.insert(0, requested.clone());
    }
    offered
}

fn snapshot_option(snapshot: &Snapshot) -> RadioOption {
    let name = view! { <bdi class="snapshot-name">{snapshot.name.clone()}</bdi> }.boxed();
    let unusable = snapshot.not_restorable_reason();
    let disabled = unusable.is_some();
    let note = view! {
        <p class="muted">{time::ago(snapshot.at)}" · "{snapshot_summary(snapshot)}</p>
        {unusable.map(|reason| view! { <p class="field-error">{format!("Unavailable: {reason}")}</p> })}
    }
    .boxed();
    RadioOption { value: snapshot.id.to_string(), label: name, note, disabled }
}

/// Summarizes a snapshot, such as `rev 19 204 · 120 keys · 18 MiB · etcd 3.5.16`, with any caveats.
fn snapshot_summary(snapshot: &Snapshot) -> String {
    let mut parts = Vec::new();
    parts.extend(snapshot.revision.map(|revision| format!("rev {}", format::count(revision.0))));
    parts.push(match &snapshot.content {
        Some(content) => format::plural_grouped(content.keys.0, "key"),
        None => "not verified yet".to_owned(),
    });
    parts.push(format::bytes(snapshot.bytes.0));
    parts.extend(snapshot.version_label().map(|version| format!("etcd {version}")));
    parts.extend(snapshot.discarded.then(|| "data that a restore discarded".to_owned()));
    parts.extend(snapshot.after_loss.then(|| "taken after the loss of data".to_owned()));
    if snapshot.etcd_checksum_valid.is_none() {
        parts.push("no etcd checksum".to_owned());
    }
    parts.join(" · ")
}

/// Describes the writes that a restore would lose. `live` is the target cluster's current revision, if the cluster is
/// reachable and the snapshot was taken from that cluster.
pub(super) fn data_loss_message(snapshot: &Snapshot, live: Option<u64>) -> String {
    let loss_period = snapshot.describe_data_loss_period();
    if live.is_some() && live == snapshot.revision.map(|revision| revision.0) {
        return "Nothing was written after this snapshot. No revisions are lost.".to_owned();
    }
    // The difference of the revisions includes earlier bumps, which only the plan can subtract.
    format!("Everything written {loss_period} is lost.")
}

/// The empty state that replaces the form if there is no snapshot to restore.
pub(super) fn no_snapshot_view(cluster: Option<&quorate_domain::ClusterId>) -> AnyView {
    let path = cluster.map_or_else(|| routes::BACKUPS.to_owned(), routes::cluster_backups);
    let action = link_button(ButtonVariant::Primary, path, "View backups");
    empty_state_with_action(
        "No snapshot to restore",
        "There is no good snapshot of this cluster. Take or upload a snapshot first.",
        action,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::backups::snapshots::SnapshotState;

    #[test]
    fn revision_bump_requires_a_positive_amount_only_in_manual_mode() {
        assert_eq!(parse_bump("reckoned", "x").ok(), Some(RevisionBump::Calculated));
        assert_eq!(parse_bump("not", "").ok(), Some(RevisionBump::Disabled));
        assert_eq!(
            parse_bump("revisions", " 1 000 000 ").ok(),
            Some(RevisionBump::Revisions { number: JsonU64(1_000_000) })
        );
        for invalid in ["", "0", "-1", "many", "99999999999999999999"] {
            assert_eq!(parse_bump("revisions", invalid).expect_err(invalid).field, "bump");
        }
    }

    #[test]
    fn restore_form_offers_only_restorable_snapshots_and_adds_the_requested_snapshot() {
        let id = |n| SnapshotId::from_random([n; 10]);
        let snapshot = |n, state| Snapshot { id: id(n), state, ..sample::snapshot() };
        let mut snapshots = vec![
            snapshot(1, SnapshotState::Failed),
            snapshot(2, SnapshotState::Good),
            snapshot(3, SnapshotState::Good),
        ];
        snapshots.push(Snapshot { locked: true, ..snapshot(4, SnapshotState::Good) });
        snapshots.push(Snapshot {
            rejected_by_etcd: true,
            problem: "etcd refused it".into(),
            ..snapshot(5, SnapshotState::Good)
        });
        let ids = |snapshots: &[Snapshot]| snapshots.iter().map(|s| s.id.clone()).collect::<Vec<_>>();
        assert_eq!(ids(&offered_snapshots(snapshots.clone(), None)), [id(2), id(3)]);
        assert_eq!(ids(&offered_snapshots(snapshots.clone(), Some(&snapshot(3, SnapshotState::Good)))), [id(2), id(3)]);
        assert_eq!(ids(&offered_snapshots(snapshots, Some(&snapshot(9, SnapshotState::Good)))), [id(9), id(2), id(3)]);
    }

    #[test]
    fn data_loss_message_does_not_count_bumped_revisions() {
        let snapshot = Snapshot { revision: Some(JsonU64(1000)), ..sample::snapshot() };
        assert!(data_loss_message(&snapshot, Some(1000)).starts_with("Nothing"));
        for live in [Some(2_001_125), Some(900), None] {
            assert!(data_loss_message(&snapshot, live).ends_with(" is lost."));
        }
    }

    #[test]
    fn snapshot_summary_shows_revision_key_count_size_and_etcd_version() {
        let snapshot = Snapshot { revision: Some(JsonU64(7)), ..sample::snapshot() };
        assert_eq!(snapshot_summary(&snapshot), "rev 7 · 3 keys · 8 KiB · etcd 3.5.16");
        let foreign = Snapshot { content: None, version: None, etcd_checksum_valid: None, ..snapshot };
        assert_eq!(snapshot_summary(&foreign), "rev 7 · not verified yet · 8 KiB · no etcd checksum");
    }
}
