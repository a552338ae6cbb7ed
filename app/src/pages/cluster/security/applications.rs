//! The list of applications, which renews a certificate or replaces a lost download.

use super::FetchedData;
use super::add_application::{download_panel, tls_field};
use super::certificates::date;
use super::connect::download_links;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction, panel_head};
use crate::components::forms::{ButtonVariant, ConfirmDialog, link_button};
use crate::components::layout::dialog_open_signal;
use crate::data::{BoxedView, memo};
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::clusters::applications::{Application, ApplicationDownload, NewApplicationCredentials};
use quorate_domain::keys::Key;
use quorate_domain::pki::{ClientCertificate, NewClientCertificate};

const COLUMNS: [Column; 5] = [
    Column::text("Application"),
    Column::text("Client"),
    Column::text("Key prefixes"),
    Column::text("Last download"),
    Column::actions(),
];

fn row(application: &Application) -> Row {
    let prefixes: Vec<String> = application.prefixes.iter().map(Key::label).collect();
    let mut actions = vec![RowAction { id: "download", label: "New download…" }];
    if application.tls {
        actions.insert(0, RowAction { id: "certificate", label: "New certificate…" });
    }
    let cells = vec![
        Cell::Text(application.name.clone()),
        Cell::Text(application.client.label().to_owned()),
        Cell::text_or_dash(prefixes.join(", ")),
        Cell::Text(date(application.issued_at)),
        Cell::Actions(actions),
    ];
    Row { key: application.name.clone(), cells }
}

/// Issues a certificate for the application in `selected`, and keeps its password.
fn certificate_dialog(applications: FetchedData<Vec<Application>>, selected: RwSignal<Option<String>>) -> AnyView {
    let (task, issued) = (RequestTask::new(), RwSignal::new(None::<(NewClientCertificate, ClientCertificate)>));
    let issue = task.callback_for_selected(selected, move |name: String| async move {
        let user = applications.value.with_untracked(|all| {
            all.iter().flatten().find(|one| one.name == name).and_then(Application::common_name).map(str::to_owned)
        });
        let request = NewClientCertificate { name, user };
        let certificate =
            rpc::security::issue_client_certificate(applications.cluster.get_value(), request.clone()).await?;
        let _ = (issued.try_set(Some((request, certificate))), selected.try_set(None));
        Ok(())
    });

    let title = Signal::derive(move || format!("Issue a certificate for {}?", selected.get().unwrap_or_default()));
    view! {
        <div role="status">{move || issued.get().map(|(request, certificate)| download_links(&request, &certificate))}</div>
        <ConfirmDialog open=dialog_open_signal(selected) title=title confirm_label="Issue certificate" task=task on_confirm=issue>
            <p>"The password stays the same, and the running client keeps its access. Replace the client's three files with the new ones, and restart it. Pause Patroni before you restart it."</p>
        </ConfirmDialog>
    }
    .boxed()
}

pub(super) fn panel(applications: FetchedData<Vec<Application>>, is_plain: Memo<bool>) -> AnyView {
    let rows = memo(move || applications.value.with(|all| all.iter().flatten().map(row).collect::<Vec<_>>()));
    let has_rows = memo(move || !rows.read().is_empty());
    let (selected, tls, task) = (RwSignal::new(None::<String>), RwSignal::new(true), RequestTask::new());
    let issued = RwSignal::new(None::<ApplicationDownload>);
    let renewing = RwSignal::new(None::<String>);
    let on_action = Callback::new(move |(name, action): (String, &'static str)| {
        if action == "certificate" {
            renewing.set(Some(name));
            return;
        }
        tls.set(applications.value.with_untracked(|all| all.iter().flatten().any(|one| one.name == name && one.tls)));
        selected.set(Some(name));
    });
    let replace = task.callback_for_selected(selected, move |name| async move {
        let request = NewApplicationCredentials { tls: is_plain.get_untracked().then(|| tls.get_untracked()) };
        let download =
            rpc::security::replace_application_credentials(applications.cluster.get_value(), name, request).await?;
        let _ = (issued.try_set(Some(download)), selected.try_set(None), applications.reload.try_run(()));
        Ok(())
    });

    let title = Signal::derive(move || format!("Replace the password of {}?", selected.get().unwrap_or_default()));
    let add = link_button(
        ButtonVariant::Plain,
        routes::add_application(&applications.cluster.get_value()),
        "Add application",
    );
    let table = move || match has_rows.get() {
        true => view! { <DataTable caption="Applications" columns=&COLUMNS rows=rows on_action=on_action/> }.boxed(),
        false => view! { <p class="muted">"An application gets its own etcd user, role and certificate."</p> }.boxed(),
    };
    let renewal = certificate_dialog(applications, renewing);
    let show =
        move |download| untrack(|| download_panel("New download", download, RwSignal::new(false), ().into_any()));
    view! {
        <section class="panel" aria-label="Applications">
            {panel_head("Applications", add)}
            <ProblemBox problem=applications.task.problem/>
            {move || table()}
            {renewal}
        </section>
        {move || issued.get().map(show)}
        <ConfirmDialog open=dialog_open_signal(selected) title=title confirm_label="Replace password" task=task on_confirm=replace>
            <p>"The new download has a new password and certificate. With authentication, a client that has the earlier password loses access until you install the new one."</p>
            <p>"Pause Patroni first, or it demotes its primary. To keep the password, select New certificate instead."</p>
            {move || is_plain.get().then(|| tls_field(tls))}
        </ConfirmDialog>
    }
    .boxed()
}
