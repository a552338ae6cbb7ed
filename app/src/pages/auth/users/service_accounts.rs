//! The service accounts section of the Users page. Service accounts have no password, login or second factor. Their
//! tokens are managed on the API tokens page.

use super::{actions, role_text};
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, Row, Tone, empty_state, narrow_panel};
use crate::components::forms::{Button, Field, Select, form};
use crate::components::layout::Toasts;
use crate::pages::auth::users::role_options;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::Role;
use quorate_domain::auth::users::{UserState, UserSummary};

const COLUMNS: [Column; 6] = [
    Column::text("Name"),
    Column::text("Role"),
    Column::text("State"),
    Column::text("Tokens"),
    Column::text("Created"),
    Column::actions(),
];

fn row(user: &UserSummary) -> Row {
    let (tone, label) = match user.state {
        UserState::Disabled => (Tone::Quiet, "disabled"),
        UserState::Active | UserState::Invited => (Tone::Ok, "active"),
    };
    let tokens = if user.tokens == 0 { "none".to_owned() } else { format::plural(user.tokens as usize, "token") };
    Row {
        key: user.id.to_string(),
        cells: vec![
            Cell::Text(user.name.clone()),
            Cell::Text(role_text(user)),
            Cell::badge(tone, label),
            Cell::Link { href: routes::TOKENS.into(), text: tokens },
            Cell::Ago(user.created_at),
            actions(),
        ],
    }
}

/// Renders the list and the form that adds a service account.
pub(super) fn section(
    users: &[UserSummary],
    on_action: Callback<(String, &'static str)>,
    reload: Callback<()>,
) -> AnyView {
    let rows: Vec<Row> = users.iter().map(row).collect();
    let list = if rows.is_empty() {
        let description = "A service account has its own role and API tokens, for automation. It cannot log in and does not \
         depend on the user who created it.";
        empty_state("No service accounts", description)
    } else {
        view! { <DataTable caption="Service accounts" columns=&COLUMNS rows=rows filter=true on_action=on_action/> }
            .into_any()
    };
    view! {
        <h2>"Service accounts"</h2>
        {list}
        {narrow_panel("Add a service account", add_form(reload))}
    }
    .into_any()
}

fn add_form(reload: Callback<()>) -> AnyView {
    let (name, role) = (RwSignal::new(String::new()), RwSignal::new(Role::Viewer.to_string()));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let add = task.callback(move || async move {
        let selected_role: Role = role.get_untracked().parse().unwrap_or(Role::Viewer);
        rpc::users::add_service_user(name.get_untracked(), selected_role).await?;
        toasts.show("Service account added. Create a token for it under API tokens.");
        reload.try_run(());
        Ok(())
    });
    let fields = view! {
        <Field label="Name" name="service_name" value=name error=task.field_error("name") hint="The account's purpose, such as backup-bot"/>
        <Select label="Role" name="service_role" value=role options=role_options(Role::Admin)/>
    };
    form(task, add, fields.into_any(), view! { <Button label="Add" submit=true busy=task.busy/> }.into_any())
}
