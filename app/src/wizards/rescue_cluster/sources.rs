//! The choice of a recovery source: surviving data, the cluster's backups, an uploaded snapshot or another cluster's
//! snapshot.
//!
//! Each option shows its data loss, and an unavailable option shows the reason. The list is rendered again only when
//! its options change, not on every inspection.

use super::RecoveryWizard;
use crate::components::RequestTask;
use crate::components::display::{ProblemBox, Tone, text_note};
use crate::components::forms::{Button, RadioOption, Select, radio_group};
use crate::data::{BoxedView, memo};
use crate::pages::backups::{UploadTarget, upload_dialog};
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::backups::snapshots::{RecoveryOption, RecoverySource, Snapshot, SnapshotState, Vault};

/// The number of snapshots that are listed directly. Older snapshots are in a collapsed section.
const MAX_VISIBLE_SNAPSHOTS: usize = 3;

/// Encodes a recovery source as the value of a radio button.
pub(super) fn source_value(source: &RecoverySource) -> String {
    match source {
        RecoverySource::Survivor { host } => format!("survivor {host}"),
        RecoverySource::Database { host } => format!("database {host}"),
        RecoverySource::Snapshot { snapshot } => format!("snapshot {snapshot}"),
        RecoverySource::Log => "log".to_owned(),
    }
}

fn source_label(option: &RecoveryOption) -> String {
    match option.source {
        RecoverySource::Survivor { .. } => format!("Database and WAL of {}", option.from),
        RecoverySource::Database { .. } => format!("Database of {} without WAL", option.from),
        RecoverySource::Snapshot { .. } => format!("Snapshot {}", option.from),
        RecoverySource::Log => format!("Continuous backup up to {}", option.from),
    }
}

/// The recovery options before and after an inspection.
pub(super) struct RecoveryOptionsUpdate<'a> {
    pub(super) previous: Vec<RecoveryOption>,
    pub(super) current: &'a [RecoveryOption],
    /// The source that the user requested, such as an uploaded snapshot.
    pub(super) requested: Option<String>,
}

impl RecoveryOptionsUpdate<'_> {
    /// Returns the new selection, or `None` to keep `source`.
    ///
    /// The requested source is selected when it first appears. If `source` is no longer available, the available option
    /// with the least data loss is selected.
    pub(super) fn next_selection(&self, source: &str) -> Option<String> {
        let is_available = |source: &str| {
            self.current.iter().any(|option| option.refused.is_empty() && source_value(&option.source) == source)
        };
        let is_new = |source: &&String| self.previous.iter().all(|option| source_value(&option.source) != **source);
        if let Some(requested) = self.requested.as_ref().filter(is_new).filter(|requested| is_available(requested)) {
            return Some(requested.clone());
        }
        let best =
            || self.current.iter().find(|option| option.refused.is_empty()).map(|option| source_value(&option.source));
        (!is_available(source)).then(|| best().unwrap_or_default())
    }
}

/// A recovery option as a list row. The list is rendered again only if one of these fields changes.
#[derive(Clone, Debug, PartialEq)]
struct OptionRow {
    value: String,
    name: String,
    unavailable_reason: String,
    recommended: bool,
}

/// Splits the options into visible rows and older snapshots.
fn option_rows(options: &[RecoveryOption]) -> (Vec<OptionRow>, Vec<OptionRow>) {
    let (mut visible, mut older, mut snapshots) = (Vec::new(), Vec::new(), 0);
    for (index, option) in options.iter().enumerate() {
        let recommended = index == 0 && option.refused.is_empty();
        let row = OptionRow {
            value: source_value(&option.source),
            name: source_label(option),
            unavailable_reason: option.refused.clone(),
            recommended,
        };
        snapshots += usize::from(matches!(option.source, RecoverySource::Snapshot { .. }));
        if snapshots > MAX_VISIBLE_SNAPSHOTS && matches!(option.source, RecoverySource::Snapshot { .. }) {
            older.push(row);
        } else {
            visible.push(row);
        }
    }
    (visible, older)
}

/// The recommended option with its data loss, followed by the other options in a collapsed section.
pub(super) fn panel(wizard: RecoveryWizard) -> AnyView {
    let options = wizard.select(|report| report.options.clone());
    let rows = memo(move || options.with(|options| option_rows(options)));
    let recovery_needed = wizard.select(|report| report.restart_advice.is_none());
    let radio = move |row: &OptionRow| {
        let value = row.value.clone();
        let data_loss = memo(move || {
            options.with(|options| {
                options
                    .iter()
                    .find(|option| source_value(&option.source) == value)
                    .map(|option| option.data_loss.clone())
                    .unwrap_or_default()
            })
        });
        let unavailable =
            (!row.unavailable_reason.is_empty()).then(|| format!("Unavailable: {}", row.unavailable_reason));
        let (best, is_alternative) = (row.recommended, !row.recommended);
        let suffix = move || (best && recovery_needed.get()).then_some(" · recommended");
        let name = view! { <bdi>{row.name.clone()}</bdi>{move || suffix()} }.into_any();
        let note = view! {
            <p class:muted=is_alternative>{best.then(|| view! { <strong>"Data loss: "</strong> })}{move || data_loss.get()}</p>
            {unavailable.map(|text| view! { <p>{text}</p> })}
        }
        .into_any();
        RadioOption { value: row.value.clone(), label: name, note, disabled: !row.unavailable_reason.is_empty() }
    };
    let recommended = move || {
        let (visible, older) = rows.get();
        let empty_note = visible.iter().chain(&older).all(|row| !row.unavailable_reason.is_empty()).then(|| {
            view! { <p>"No surviving data is usable and there is no good snapshot. Upload a snapshot, or select one from another cluster."</p> }
                .boxed()
        });
        let best: Vec<RadioOption> = visible.iter().filter(|row| row.recommended).map(radio).collect();
        let best =
            radio_group("Recommended recovery option", "way", wizard.source, best, wizard.task.field_error("way"));
        view! { {empty_note}{best} }.into_any()
    };
    let alternatives = move || {
        let (visible, older) = rows.get();
        let older_selected = wizard.source.with_untracked(|source| older.iter().any(|row| row.value == *source));
        let older = (!older.is_empty()).then(|| {
            let count_label = format::plural(older.len(), "older snapshot");
            let older_radios = radio_group(
                "Older snapshots",
                "way",
                wizard.source,
                older.iter().map(radio).collect(),
                Signal::stored(None),
            );
            view! { <details open=older_selected><summary>{count_label}</summary>{older_radios}</details> }.boxed()
        });
        let visible: Vec<RadioOption> = visible.iter().filter(|row| !row.recommended).map(radio).collect();
        let visible = radio_group("Alternative sources", "way", wizard.source, visible, Signal::stored(None));
        view! { {visible}{older} }.into_any()
    };
    // The other options are expanded if one of them is selected, or if no option can be recommended.
    let expanded = memo(move || {
        let source = wizard.source.get();
        rows.with(|(visible, _)| !visible.iter().any(|row| row.recommended && row.value == source))
    });
    view! {
        <section class="panel" aria-label="Recovery source">
            <h2>"Recovery source"</h2>
            {move || recommended()}
            <details open=move || expanded.get()>
                <summary>"Other recovery options"</summary>
                {move || alternatives()}
                {external_source_controls(wizard)}
            </details>
        </section>
    }
    .boxed()
}

/// The snapshot upload. Its dialog is outside the wizard's form, because input in the dialog would otherwise submit
/// that form.
#[derive(Clone, Copy)]
pub(super) struct SnapshotUpload {
    open: RwSignal<bool>,
    vaults: RwSignal<Vec<Vault>>,
    task: RequestTask,
}

impl SnapshotUpload {
    pub(super) fn new() -> Self {
        Self { open: RwSignal::new(false), vaults: RwSignal::new(Vec::new()), task: RequestTask::new() }
    }

    fn button(self) -> AnyView {
        let open_upload_dialog = self.task.callback(move || async move {
            let _ = self.vaults.try_set(rpc::vaults::vaults().await?);
            let _ = self.open.try_set(true);
            Ok(())
        });
        view! { <Button label="Upload a snapshot…" busy=self.task.busy on_press=open_upload_dialog/> }.into_any()
    }

    pub(super) fn dialog(self, wizard: RecoveryWizard) -> AnyView {
        let on_uploaded = Callback::new(move |snapshot: Snapshot| {
            wizard.extra_snapshot.set(Some(snapshot.id));
            wizard.refresh();
        });
        view! {
            <ProblemBox problem=self.task.problem/>
            {upload_dialog(self.open, UploadTarget::Fixed(wizard.cluster.get_value()), self.vaults, on_uploaded)}
        }
        .into_any()
    }
}

/// Renders the controls for uploading a snapshot or selecting another cluster's snapshot.
fn external_source_controls(wizard: RecoveryWizard) -> AnyView {
    let (candidates, value, task) = (RwSignal::new(Vec::new()), RwSignal::new(String::new()), RequestTask::new());
    Effect::new(move |previous_run: Option<()>| {
        if previous_run.is_none() {
            task.reload(move || async move {
                let snapshots = rpc::snapshots::list_snapshots(None, Some(SnapshotState::Good), None).await?;
                let own_cluster = wizard.cluster.try_get_value();
                let is_candidate =
                    |snapshot: &Snapshot| snapshot.cluster != own_cluster && snapshot.unusable_reason().is_none();
                let option = |snapshot: Snapshot| (snapshot.id.to_string(), snapshot.name);
                let _ = candidates.try_set(snapshots.into_iter().filter(is_candidate).map(option).collect());
                Ok(())
            });
        }
    });
    Effect::new(move |previous: Option<String>| {
        let id = value.get();
        if previous.is_some_and(|previous| previous != id) {
            wizard.extra_snapshot.set(id.parse().ok());
            wizard.refresh();
        }
        id
    });
    let select = move || {
        let mut options: Vec<(String, String)> = candidates.get();
        (!options.is_empty()).then(|| {
            options.insert(0, (String::new(), "None".to_owned()));
            view! { <Select label="Snapshot from another or unknown cluster" name="other_snapshot" value=value options=options/> }
        })
    };
    let can_upload = wizard.cluster.with_value(|id| Session::get().can_in(Some(id), Action::ManageSnapshots));
    let upload_button = can_upload.then(|| wizard.upload.button());
    view! {
        {move || select()}
        {move || task.problem.get().map(|problem| text_note(Tone::Risk, format!("Cannot list the snapshots of other clusters: {problem}")))}
        <div class="form-actions">{upload_button}</div>
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{HostId, SnapshotId};

    fn host(n: u8) -> RecoverySource {
        RecoverySource::Survivor { host: HostId::from_random([n; 10]) }
    }

    fn snapshot(n: u8) -> RecoverySource {
        RecoverySource::Snapshot { snapshot: SnapshotId::from_random([n; 10]) }
    }

    fn recovery_option(source: RecoverySource, refused: &str) -> RecoveryOption {
        RecoveryOption { source, from: "lab1".into(), data_loss: "nothing".into(), refused: refused.into() }
    }

    #[test]
    fn preselects_the_source_with_least_data_loss_and_keeps_a_valid_selection() {
        let options = [
            recovery_option(host(1), "a checksum is wrong"),
            recovery_option(host(2), ""),
            recovery_option(snapshot(3), ""),
        ];
        let update = |requested: Option<RecoverySource>, previous: &[RecoveryOption]| RecoveryOptionsUpdate {
            previous: previous.to_vec(),
            current: &options,
            requested: requested.as_ref().map(source_value),
        };
        assert_eq!(update(None, &[]).next_selection(""), Some(source_value(&host(2))));
        assert_eq!(
            update(None, &options).next_selection(&source_value(&snapshot(3))),
            None,
            "a valid selection is kept"
        );
        assert_eq!(
            update(None, &options).next_selection(&source_value(&host(1))),
            Some(source_value(&host(2))),
            "an unavailable selection is replaced"
        );
        // An uploaded snapshot is selected when it appears, but not again after the user selects another source.
        assert_eq!(
            update(Some(snapshot(3)), &options[..2]).next_selection(&source_value(&host(2))),
            Some(source_value(&snapshot(3)))
        );
        assert_eq!(update(Some(snapshot(3)), &options).next_selection(&source_value(&host(2))), None);
        let no_options = RecoveryOptionsUpdate { previous: Vec::new(), current: &options[..1], requested: None };
        assert_eq!(no_options.next_selection(""), Some(String::new()));
    }

    #[test]
    fn recovery_source_list_moves_older_snapshots_to_a_separate_group() {
        let mut options = vec![recovery_option(host(1), "")];
        options.extend((1..=5).map(|n| recovery_option(snapshot(n), "")));
        options.push(recovery_option(host(2), "no data"));
        let (visible, older) = option_rows(&options);
        assert_eq!((visible.len(), older.len()), (5, 2));
        assert!(visible[0].recommended && !visible[1].recommended && visible[4].unavailable_reason == "no data");
        assert!(visible[0].name.contains("Database and WAL"));
    }
}
