//! Compares the keys of two clusters, prefixes or revisions.
//!
//! All pages are read at the source and target revisions of the first response. The counts are complete even if the
//! list is truncated. Values are loaded one key at a time.

mod results;

use super::input::KEY_HINT;
use super::permissions::KeyPermissions;
use super::restore_from_snapshot;
use crate::components::display::{ProblemBox, Tone, empty_state};
use crate::components::forms::{Button, ButtonVariant, Field, Select, prevent_default};
use crate::components::keys::key_difference::{DiffLoader, diff_loader, key_difference_item};
use crate::components::keys::snapshot_opener::open_and_wait;
use crate::components::{RequestTask, keyed};
use crate::data::{BoxedView, memo};
use crate::pages::{load_by_path_id, load_page};
use crate::session::Session;
use crate::wizards::prefix_from_query;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::auth::access::allows;
use quorate_domain::backups::snapshots::OpenedSnapshot;
use quorate_domain::keys::{CompareQuery, CompareValueQuery, DifferenceKind, Key, KeyDifference};
use quorate_domain::{Action, ClusterId, Problem, SnapshotId};
use results::{CompareResults, difference_note, query};

/// The number of differences shown at first, and added by each "Show more".
const PAGE_SIZE: usize = 100;

/// The source side of a comparison.
#[derive(Clone)]
pub(super) enum CompareSource {
    /// A cluster's ID and name.
    Cluster(ClusterId, String),
    Snapshot(OpenedSnapshot),
}

impl CompareSource {
    fn id(&self) -> &ClusterId {
        match self {
            Self::Cluster(id, _) => id,
            Self::Snapshot(opened) => &opened.id,
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Cluster(_, name) => name,
            Self::Snapshot(opened) => &opened.name,
        }
    }

    fn keys_url(&self) -> String {
        match self {
            Self::Cluster(id, _) => routes::cluster_keys(id),
            Self::Snapshot(opened) => routes::snapshot_keys(&opened.snapshot),
        }
    }
}

#[component]
pub(crate) fn CompareKeys() -> AnyView {
    let prefix = prefix_from_query();
    let data = load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id).await?;
        let clusters = rpc::clusters::fleet().await?;
        Ok((page.view, clusters.into_iter().map(|view| (view.id, view.name)).collect::<Vec<_>>()))
    });
    load_page("Compare keys", data, move |(source, clusters)| {
        let default_target =
            clusters.iter().find(|(id, _)| *id != source.id).map_or(&source.id, |(id, _)| id).to_string();
        let others = clusters.into_iter().map(|(id, name)| {
            let label = if id == source.id { format!("{name} (this cluster)") } else { name };
            (id.to_string(), label)
        });
        let targets = others.collect();
        CompareState::new(CompareSource::Cluster(source.id, source.name), prefix, default_target, targets).view()
    })
}

#[derive(Clone, Copy)]
pub(super) struct CompareState {
    source: StoredValue<CompareSource>,
    /// The selectable targets, as (cluster or snapshot ID, label).
    targets: StoredValue<Vec<(String, String)>>,
    target: RwSignal<String>,
    prefix: RwSignal<String>,
    /// Empty for the same prefix as the source.
    other_prefix: RwSignal<String>,
    revision: RwSignal<String>,
    other_revision: RwSignal<String>,
    results: RwSignal<Option<CompareResults>>,
    stopped: RwSignal<bool>,
    visible_count: RwSignal<usize>,
    can_write: bool,
    task: RequestTask,
    /// The task that opens the target before the comparison, if the target is a snapshot.
    opening: RequestTask,
    opening_status: RwSignal<Option<OpenedSnapshot>>,
    /// The snapshot keys to restore to a cluster: a key or prefix, and whether it is an exact key.
    keys_to_restore: RwSignal<Option<(Key, bool)>>,
}

impl CompareState {
    /// Creates an idle comparison with `target` preselected from `targets`.
    pub(super) fn new(
        source: CompareSource,
        prefix: RwSignal<String>,
        target: String,
        targets: Vec<(String, String)>,
    ) -> Self {
        Self {
            source: StoredValue::new(source),
            targets: StoredValue::new(targets),
            target: RwSignal::new(target),
            prefix,
            other_prefix: RwSignal::new(String::new()),
            revision: RwSignal::new(String::new()),
            other_revision: RwSignal::new(String::new()),
            results: RwSignal::new(None),
            stopped: RwSignal::new(false),
            visible_count: RwSignal::new(PAGE_SIZE),
            can_write: Session::get().rights().is_some_and(|rights| allows(rights.highest_role(), Action::WriteKeys)),
            task: RequestTask::new(),
            opening: RequestTask::new(),
            opening_status: RwSignal::new(None),
            keys_to_restore: RwSignal::new(None),
        }
    }

    fn id(self) -> ClusterId {
        self.source.with_value(|source| source.id().clone())
    }

    fn start(self) {
        let target = self.target.get_untracked();
        let Ok(snapshot) = target.parse::<SnapshotId>() else { return self.compare(&target) };
        self.opening.run(move || async move {
            if let Some(opened) = open_and_wait(snapshot, self.opening_status).await? {
                self.compare(opened.id.as_str());
            }
            Ok(())
        });
    }

    fn compare(self, target: &str) {
        let revisions = (self.revision.get_untracked(), self.other_revision.get_untracked());
        let prefixes = (self.prefix.get_untracked(), self.other_prefix.get_untracked());
        match query(&self.id(), target, (&prefixes.0, &prefixes.1), (&revisions.0, &revisions.1)) {
            Ok(query) => {
                self.results.set(Some(CompareResults { query, ..CompareResults::default() }));
                self.visible_count.set(PAGE_SIZE);
                self.resume();
            }
            Err(fields) => self.task.problem.set(Some(Problem::invalid(fields))),
        }
    }

    /// Continues the comparison until it completes or the user stops it.
    fn resume(self) {
        self.stopped.set(false);
        self.task.run(move || async move {
            // The page may close during any request.
            while let Some(Some(query)) =
                self.results.try_with_untracked(|results| results.as_ref().map(|f| f.query.clone()))
            {
                let page = rpc::keys::compare_keys(self.id(), query).await?;
                let has_more = page.next.is_some();
                let _ = self.results.try_update(|results| {
                    if let Some(results) = results {
                        results.add_page(page);
                    }
                });
                if !has_more || self.stopped.try_get_untracked() != Some(false) {
                    break;
                }
            }
            Ok(())
        });
    }

    /// Renders the form and the results.
    pub(super) fn view(self) -> AnyView {
        let task = self.task;
        let options = self.targets.get_value();
        let (name, keys) = self.source.with_value(|source| (source.name().to_owned(), source.keys_url()));
        let submit = prevent_default(move || self.start());
        let result = memo(move || self.results.with(Option::is_some));
        let result = move || result.get().then(|| self.result());
        let busy = Signal::derive(move || task.busy.get() || self.opening.busy.get());
        let opening = move || self.opening.busy.get().then_some("Opening the other snapshot…");
        let snapshot = self.source.with_value(|source| match source {
            CompareSource::Snapshot(opened) => {
                let revision = Signal::derive(move || self.results.with(|results| results.as_ref()?.query.revision));
                Some(restore_from_snapshot::dialog(self.keys_to_restore, opened.clone(), revision))
            }
            CompareSource::Cluster(..) => None,
        });
        view! {
            <form class="form wizard" on:submit=submit>
                <section class="panel" aria-label="Comparison settings">
                    <h2>"Compare the keys of "<bdi>{name}</bdi></h2>
                    <Field label="Prefix (empty for all keys)" name="prefix" verbatim=true value=self.prefix mono=true hint=KEY_HINT error=task.field_error("prefix")/>
                    <Select label="Compare with" name="other" value=self.target options=options/>
                    <Field label="Target prefix (empty for the same prefix)" name="other_prefix" verbatim=true value=self.other_prefix mono=true error=task.field_error("other_prefix")/>
                    <div class="form-grid">
                        <Field label="Source revision (empty for latest)" name="revision" value=self.revision error=task.field_error("revision")/>
                        <Field label="Target revision (empty for latest)" name="other_revision" value=self.other_revision error=task.field_error("other_revision")/>
                    </div>
                    <ProblemBox problem=task.general_error()/>
                    <ProblemBox problem=self.opening.problem/>
                    <p class="muted" role="status">{move || opening()}</p>
                    <div class="form-actions">
                        <Button label="Compare" variant=ButtonVariant::Primary submit=true busy=busy/>
                        <a class=ButtonVariant::Plain.class() href=keys>"Back to keys"</a>
                    </div>
                </section>
            </form>
            {move || result()}
            {snapshot}
        }
        .boxed()
    }

    fn result(self) -> AnyView {
        let summary = memo(move || self.results.with(|results| results.as_ref().map(CompareResults::summary)));
        let revisions = memo(move || {
            self.results.with(|results| {
                results
                    .as_ref()
                    .filter(|results| results.compared_count() > 0 || results.is_complete)
                    .map(CompareResults::revisions_text)
            })
        });
        let no_differences = memo(move || {
            self.results.with(|results| {
                results.as_ref().is_some_and(|results| results.is_complete && results.differences() == 0)
            })
        });
        let no_differences = move || {
            no_differences
                .get()
                .then(|| empty_state("No differences", "All keys that you can read have the same value on both sides."))
        };
        let stop = Callback::new(move |()| self.stopped.set(true));
        let resume = Callback::new(move |()| self.resume());
        let is_incomplete =
            memo(move || self.results.with(|results| results.as_ref().is_some_and(|results| !results.is_complete)));
        let run_controls = move || match (self.task.busy.get(), is_incomplete.get()) {
            (true, _) => view! {
                <progress aria-label="Comparing"></progress>
                <Button label="Stop" on_press=stop/>
            }
            .into_any(),
            (false, true) => view! {
                <p class="muted">"The comparison is incomplete."</p>
                <Button label="Continue" on_press=resume/>
            }
            .into_any(),
            (false, false) => ().into_any(),
        };
        let copy_links = move || (!self.task.busy.get()).then(|| self.copy_links());
        view! {
            <section class="panel" aria-label="Differences">
                <h2>"Differences"</h2>
                <p role="status">{move || summary.get()}</p>
                <p class="muted">{move || revisions.get()}</p>
                <div class="compare-run">{move || run_controls()}</div>
                {move || no_differences()}
                {move || copy_links()}
                {self.list()}
            </section>
        }
        .boxed()
    }

    fn list(self) -> AnyView {
        let items = move || {
            self.results.with(|results| {
                results.as_ref().map_or_else(Vec::new, |results| {
                    results.list.iter().take(self.visible_count.get()).cloned().collect()
                })
            })
        };
        let hidden = memo(move || {
            self.results.with(|results| {
                results.as_ref().map_or((0, 0), |results| {
                    let listed = results.list.len() as u64;
                    (listed.saturating_sub(self.visible_count.get() as u64), results.differences() - listed)
                })
            })
        });
        let more = Callback::new(move |()| self.visible_count.update(|shown| *shown += PAGE_SIZE));
        let more = move || {
            let (hidden, _) = hidden.get();
            (hidden > 0).then(|| {
                let label = format!("Show more ({} left)", format::count(hidden));
                view! { <Button label=label variant=ButtonVariant::Bare on_press=more/> }
            })
        };
        let truncation_note = move || {
            let (_, unlisted_count) = hidden.get();
            (unlisted_count > 0).then(|| {
                format!(
                    "Differences not listed: {}. Compare a narrower prefix to see them.",
                    format::count(unlisted_count)
                )
            })
        };
        view! {
            <ul class="differences">
                {keyed(items, |key_difference: &KeyDifference| key_difference.key.to_string(), move |key_difference| self.difference_row(key_difference))}
            </ul>
            {move || more()}
            <p class="muted">{move || truncation_note()}</p>
        }
        .into_any()
    }

    fn difference_row(self, key_difference: &KeyDifference) -> AnyView {
        let query =
            self.results.with_untracked(|results| results.as_ref().map(|f| f.query.clone())).unwrap_or_default();
        let under = |prefix: &Key| Key([prefix.as_bytes(), key_difference.key.as_bytes()].concat());
        let (source, target) = (under(&query.prefix), under(query.other_prefix.as_ref().unwrap_or(&query.prefix)));
        let key = if key_difference.kind == DifferenceKind::OnlyThere { target.clone() } else { source.clone() };
        let (tone, label) = match key_difference.kind {
            DifferenceKind::OnlyHere => (Tone::Info, "only in source"),
            DifferenceKind::OnlyThere => (Tone::Quiet, "only in target"),
            DifferenceKind::Differs => (Tone::Info, "different"),
        };
        key_difference_item(
            &key,
            (tone, label),
            difference_note(key_difference),
            Some(self.value_loader(query, source, target)),
        )
    }

    /// Returns a loader for both values of a key at the compared revisions.
    fn value_loader(self, query: CompareQuery, source: Key, target: Key) -> DiffLoader {
        let CompareQuery { revision, other, other_revision, .. } = query;
        diff_loader(move |_| {
            let (key, other_key) = (source.clone(), Some(target.clone()));
            let query = CompareValueQuery { key, revision, other: other.clone(), other_key, other_revision };
            rpc::keys::compare_values(self.id(), query)
        })
    }

    /// Renders the links that copy or restore the compared values after differences were found.
    fn copy_links(self) -> AnyView {
        let results = self.results.get_untracked().filter(|results| results.differences() > 0);
        // Two revisions of one prefix have nothing to copy.
        let query =
            results.map(|results| results.query).filter(|query| query.other.is_some() || query.other_prefix.is_some());
        let Some(CompareQuery {
            prefix,
            revision: Some(revision),
            other,
            other_prefix,
            other_revision: Some(other_revision),
            ..
        }) = query.filter(|_| self.can_write)
        else {
            return ().into_any();
        };
        let (other, other_prefix) =
            (other.unwrap_or_else(|| self.id()), other_prefix.unwrap_or_else(|| prefix.clone()));
        let name_of = |id: &ClusterId| {
            self.targets.with_value(|targets| {
                targets.iter().find(|(target_id, _)| target_id == id.as_str()).map(|(_, name)| name.clone())
            })
        };
        // An opened snapshot's cluster ID is not among the targets, and keys cannot be copied into a snapshot.
        let Some(target) = name_of(&other) else { return ().into_any() };
        let (source, name) = match self.source.get_value() {
            CompareSource::Cluster(id, name) => (id, name),
            // A restore keeps the names of the keys.
            CompareSource::Snapshot(_) if prefix != other_prefix => return ().into_any(),
            CompareSource::Snapshot(_) => {
                let restore = Callback::new(move |()| self.keys_to_restore.set(Some((prefix.clone(), false))));
                return view! { <div class="form-actions"><Button label="Restore these keys to a cluster…" on_press=restore/></div> }
                    .into_any();
            }
        };
        let target = if other == source { name.clone() } else { target };
        let side =
            |name: &str, own: &Key| if prefix == other_prefix { name.to_owned() } else { format!("{name} {own}") };
        let (source_name, target_name) = (side(&name, &prefix), side(&target, &other_prefix));
        let link = |from: (&ClusterId, &Key, &str), revision: u64, to: (&ClusterId, &Key, &str)| {
            let label = format!("Copy from {} to {}…", from.2.trim_end(), to.2.trim_end());
            let href = routes::copy_keys_to((from.0, from.1), revision, (to.0, to.1));
            let can_write = KeyPermissions::for_cluster(to.0).can_write;
            can_write.then(|| view! { <a class=ButtonVariant::Plain.class() href=href>{label}</a> }.boxed())
        };
        let (source, target) =
            ((&source, &prefix, source_name.as_str()), (&other, &other_prefix, target_name.as_str()));
        let (to_target, to_source) = (link(source, revision.0, target), link(target, other_revision.0, source));
        view! { <div class="form-actions">{to_target}{to_source}</div> }.boxed()
    }
}
