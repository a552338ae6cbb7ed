//! The deleted namespaces and CRDs of a Kubernetes cluster, each with a link to the plan that restores it.

use crate::clock::sleep;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, Tone, panel_head};
use crate::components::forms::{Button, ButtonVariant, Field, Select, dialog_buttons, form, open_dialog_button};
use crate::components::layout::{Dialog, forget_dialog_edits};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::navigate::Navigator;
use crate::session::Session;
use crate::{kinds, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{DeletedScope, Scope, ScopeKind};
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, Problem};
use serde_json::json;
use std::time::Duration;

const TITLE: &str = "Deleted in Kubernetes";
const KIND: OperationKind = OperationKind::UndoChanges;
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The rows that are shown until the user asks for all.
const NEWEST_ROWS: usize = 5;
const COLUMNS: [Column; 5] =
    [Column::text("Name"), Column::text("Kind"), Column::text("Time"), Column::text("Status"), Column::actions()];

fn restore_path(cluster: &ClusterId, scope: &Scope, from_revision: Option<JsonU64>) -> String {
    let mut params = json!({"cluster": cluster, "prefix": scope.prefix});
    params[scope.kind.parameter()] = json!(scope.name);
    if let Some(revision) = from_revision {
        params["from_revision"] = json!(revision);
    }
    kinds::review_path(cluster, KIND, &params)
}

fn kind_title(kind: ScopeKind) -> &'static str {
    match kind {
        ScopeKind::Namespace => "Namespace",
        ScopeKind::Crd => "CRD",
    }
}

/// `button` is `None` for a user who cannot restore.
fn row(cluster: &ClusterId, deleted: &DeletedScope, shows_prefix: bool, button: Option<ButtonVariant>) -> Row {
    let DeletedScope { scope, at, from_revision, exact, terminating } = deleted;
    let name = Key::raw(&scope.name).label();
    let href = restore_path(cluster, scope, exact.then_some(*from_revision));
    Row {
        key: format!("{}@{from_revision}", scope.key()),
        cells: vec![
            if shows_prefix { Cell::TextNote { text: name, note: scope.prefix.label() } } else { Cell::Text(name) },
            Cell::Text(kind_title(scope.kind).into()),
            if *exact { Cell::Ago(*at) } else { Cell::AgoNote { at: *at, note: "or earlier".into() } },
            if *terminating { Cell::badge(Tone::Risk, "Terminating") } else { Cell::badge(Tone::Quiet, "Deleted") },
            button.map_or(Cell::Empty, |variant| Cell::LinkButton { variant, href, label: "Restore…" }),
        ],
    }
}

/// Shows nothing for a cluster without Kubernetes. The list needs etcd, so the page does not wait for it.
pub(super) fn panel(cluster: &ClusterId, prefixes: Vec<Key>) -> Option<AnyView> {
    if prefixes.is_empty() {
        return None;
    }
    let (id, shows_prefix) = (StoredValue::new(cluster.clone()), prefixes.len() > 1);
    let can_restore = Session::get().can_in(Some(cluster), KIND.permission());
    let response = RwSignal::new(None::<Result<Vec<DeletedScope>, Problem>>);
    Effect::new(move |_| {
        spawn_local(async move {
            while let Some(cluster) = id.try_get_value() {
                let result = rpc::continuous_backup::kubernetes_deletions(cluster).await;
                let _ = response.try_set(Some(result.map_err(|AppError(problem)| problem)));
                sleep(REFRESH_INTERVAL).await;
            }
        });
    });

    let problem = memo(move || response.with(|response| response.as_ref()?.as_ref().err().cloned()));
    let deletions = memo(move || response.with(|response| response.as_ref()?.as_ref().ok().cloned()));
    let count = memo(move || deletions.with(|deletions| deletions.as_ref().map(Vec::len)));
    let shows_all = RwSignal::new(false);
    let rows = memo(move || {
        let (cluster, limit) = (id.get_value(), if shows_all.get() { usize::MAX } else { NEWEST_ROWS });
        let to_row = |(index, deleted): (usize, &DeletedScope)| {
            let variant = if index == 0 { ButtonVariant::Primary } else { ButtonVariant::Plain };
            row(&cluster, deleted, shows_prefix, can_restore.then_some(variant))
        };
        deletions.with(|deletions| deletions.iter().flatten().take(limit).enumerate().map(to_row).collect::<Vec<_>>())
    });

    let placeholder = memo(move || match count.get() {
        None if problem.with(Option::is_some) => Some(""),
        None => Some("Loading…"),
        Some(0) => Some("No recently deleted namespace or CRD can be restored."),
        Some(_) => None,
    });
    let content = move || match placeholder.get() {
        Some(text) => view! { <p class="muted">{text}</p> }.boxed(),
        None => view! { <DataTable caption=TITLE columns=&COLUMNS rows=rows filter=shows_all.get()/> }.into_any(),
    };
    let show_all = move || {
        count.get().filter(|count| *count > NEWEST_ROWS && !shows_all.get()).map(|count| {
            let (label, on_press) = (format!("Show all {count}"), Callback::new(move |()| shows_all.set(true)));
            view! { <Button label=label on_press=on_press/> }.into_any()
        })
    };

    let open = RwSignal::new(false);
    let by_name = can_restore.then(|| open_dialog_button("Restore by name…", open));
    let actions = view! { {move || show_all()}{by_name} }.into_any();
    let card = view! {
        <section class="panel" aria-label=TITLE>
            {panel_head(TITLE, actions)}
            <ProblemBox problem=problem/>
            {move || content()}
        </section>
        {can_restore.then(|| name_dialog(id, &prefixes, open))}
    };
    Some(card.boxed())
}

fn name_dialog(cluster: StoredValue<ClusterId>, prefixes: &[Key], open: RwSignal<bool>) -> AnyView {
    let (task, navigator) = (RequestTask::new(), Navigator::get());
    let (kind, name) = (RwSignal::new(ScopeKind::Namespace.parameter().to_owned()), RwSignal::new(String::new()));
    let prefix = RwSignal::new(prefixes.first().map(Key::to_string).unwrap_or_default());
    let prefix_options: Vec<_> = prefixes.iter().map(|prefix| (prefix.to_string(), prefix.label())).collect();
    let prefix_options = StoredValue::new(prefix_options);

    let submit = Callback::new(move |()| {
        let (kind, name) = (kind.get_untracked(), name.get_untracked());
        if name.is_empty() {
            task.problem.set(Some(Problem::field("deleted_name", "Enter the name of the namespace or CRD")));
            return;
        }
        let kind = ScopeKind::ALL.into_iter().find(|it| it.parameter() == kind).unwrap_or(ScopeKind::Namespace);
        let scope = Scope { prefix: prefix.get_untracked().parse().unwrap_or_default(), kind, name };
        forget_dialog_edits();
        navigator.go(restore_path(&cluster.get_value(), &scope, None));
    });

    let content = move || {
        let kind_options = Vec::from(ScopeKind::ALL.map(|it| (it.parameter().to_owned(), kind_title(it).to_owned())));
        let prefix_field = Some(prefix_options.get_value()).filter(|options| options.len() > 1).map(|options| {
            view! { <Select label="Prefix" name="deleted_prefix" value=prefix options=options hint="The --etcd-prefix of the Kubernetes cluster."/> }.into_any()
        });
        let fields = view! {
            <Select label="Kind" name="deleted_kind" value=kind options=kind_options/>
            <Field label="Name" name="deleted_name" mono=true value=name error=task.field_error("deleted_name") hint="Such as shop or widgets.example.com."/>
            {prefix_field}
        };
        form(task, submit, fields.into_any(), dialog_buttons("Review plan", task, open))
    };
    view! { <Dialog open=open title="Restore by name">{content()}</Dialog> }.into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;

    #[test]
    fn link_names_the_revision_only_if_it_is_exact() {
        let action = |exact: bool, button: Option<ButtonVariant>| {
            let scope = Scope { prefix: Key::raw("/k8s/"), kind: ScopeKind::Crd, name: "widgets.example.com".into() };
            let deleted = DeletedScope { scope, at: Timestamp(0), from_revision: JsonU64(7), exact, terminating: true };
            row(&ClusterId::from_random([1; 10]), &deleted, false, button).cells.swap_remove(COLUMNS.len() - 1)
        };
        for exact in [true, false] {
            let Cell::LinkButton { href, .. } = action(exact, Some(ButtonVariant::Plain)) else { panic!("no link") };
            assert!(href.contains("crd") && href.contains("widgets.example.com"), "{href}");
            assert_eq!(href.contains("from_revision"), exact, "{href}");
        }
        assert_eq!(action(true, None), Cell::Empty);
    }
}
