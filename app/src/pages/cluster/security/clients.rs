//! The client certificates that the console issued, and when they expire.

use super::FetchedData;
use super::certificates::date;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, Row, RowAction, titled_panel};
use crate::components::forms::ConfirmDialog;
use crate::components::layout::dialog_open_signal;
use crate::data::{BoxedView, memo};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::Timestamp;
use quorate_domain::pki::ClusterPki;

const COLUMNS: [Column; 3] = [Column::text("Name"), Column::text("Expires"), Column::actions()];

pub(super) fn panel(pki: FetchedData<ClusterPki>, is_admin: bool) -> AnyView {
    let row = move |(name, end): (&String, &Timestamp)| {
        let actions = if is_admin {
            Cell::Actions(vec![RowAction { id: "retire", label: "Mark as retired…" }])
        } else {
            Cell::Empty
        };
        Row { key: name.clone(), cells: vec![Cell::Text(name.clone()), Cell::Text(date(*end)), actions] }
    };
    let rows = memo(move || pki.value.with(|pki| pki.iter().flat_map(|pki| &pki.clients).map(row).collect::<Vec<_>>()));
    let has_rows = memo(move || !rows.read().is_empty());

    let (retiring, task) = (RwSignal::new(None::<String>), RequestTask::new());
    let on_action = Callback::new(move |(name, _): (String, &'static str)| retiring.set(Some(name)));
    let retire = task.callback_for_selected(retiring, move |name| async move {
        let updated = rpc::security::retire_client_certificate(pki.cluster.get_value(), name).await?;
        let _ = (pki.value.try_set(Some(updated)), retiring.try_set(None));
        Ok(())
    });

    let title = Signal::derive(move || format!("Mark {} as retired?", retiring.get().unwrap_or_default()));
    let table = move || {
        view! { <DataTable caption="Issued to clients" columns=&COLUMNS rows=rows on_action=on_action/> }.into_any()
    };
    view! {
        {move || has_rows.get().then(|| titled_panel("Issued to clients", table()))}
        <ConfirmDialog open=dialog_open_signal(retiring) title=title confirm_label="Mark as retired" task=task on_confirm=retire>
            <p>"The console stops warning about its expiry. The certificate stays valid until then."</p>
        </ConfirmDialog>
    }
    .boxed()
}
