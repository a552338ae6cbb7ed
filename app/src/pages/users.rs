//! Users: who may log in, and as what; programs apart from people. Invariant: a one-time code is shown once, in a dialog, and is nowhere else.

mod change;
mod cluster_roles;
mod key_rules;
mod policy;
mod service;

use crate::{
    components::{
        badge::Tone,
        button::{Button, Look},
        copy::CopyBox,
        dialog::Dialog,
        field::{Field, Select},
        form::form,
        load::load,
        table::{Cell, Column, DataTable, Row, RowAction},
        task::Task,
    },
    data::{Boxed, Data},
    format,
    pages::{page_head, settings},
    routes, rpc,
};
use leptos::prelude::*;
use quorate_domain::{
    Role, Timestamp,
    users::{OneTimeCode, UserState, UserSummary},
};

const COLUMNS: [Column; 6] = [
    Column::text("Name"),
    Column::text("Role"),
    Column::text("State"),
    Column::text("Two-factor"),
    Column::text("Last login"),
    Column::actions(),
];

fn row(user: &UserSummary) -> Row {
    let (tone, word) = match user.state {
        UserState::Active => (Tone::Ok, "active"),
        UserState::Invited => (Tone::Info, "invited"),
        UserState::Disabled => (Tone::Quiet, "disabled"),
    };
    Row {
        key: user.id.to_string(),
        cells: vec![
            Cell::Text(user.name.clone()),
            Cell::Text(role_words(user)),
            Cell::Badge { tone, text: word.into() },
            if user.second_factor { Cell::Text("on".into()) } else { Cell::Muted("off".into()) },
            user.last_login.map_or(Cell::Text("never".into()), Cell::Ago),
            actions(),
        ],
    }
}

/// What can be done with a user, a person or a program.
fn actions() -> Cell {
    let action = |id, label| RowAction { id, label };
    Cell::Actions(vec![action("change", "Edit"), action("clusters", "Cluster roles…"), action("keys", "Key rules…")])
}

/// The role in the console, and in how many clusters it is another one.
fn role_words(user: &UserSummary) -> String {
    let by = if user.provider { " via single sign-on" } else { "" };
    match user.clusters.len() {
        0 => format!("{}{by}", user.role),
        n => format!("{}{by}, overridden in {}", user.role, format::plural(n, "cluster")),
    }
}

/// Roles as options.
pub(crate) fn role_options(most: Role) -> Vec<(String, String)> {
    let words = |role| match role {
        Role::Viewer => "viewer: view status",
        Role::Operator => "operator: routine changes",
        Role::Admin => "admin: full access",
    };
    Role::ALL.into_iter().filter(|r| *r <= most).map(|r| (r.to_string(), words(r).to_owned())).collect()
}

/// A code to hand over, with where to use it.
#[derive(Clone, PartialEq)]
struct Shown {
    link: String,
    until: Timestamp,
}

/// The page.
#[component]
pub(crate) fn Users() -> AnyView {
    let data = Data::new(rpc::users::users);
    let again = Callback::new(move |()| data.refetch());
    let shown = RwSignal::new(None::<Shown>);
    view! {
        {page_head("Settings", ().into_any())}
        {settings::tabs()}
        {load(data, move |page: rpc::users::UsersPage| view! {
            {list(page.users, again, shown)}
            <section class="panel" aria-label="Active sessions">
                <div class="panel-head"><h2>"Active sessions"</h2></div>
                {settings::sessions::everybodys(page.sessions, again)}
            </section>
            {policy::panel(page.policy)}
        }.into_any())}
        <section class="panel panel-narrow" aria-label="Invite a user">
            <h2>"Invite a user"</h2>
            <InviteForm again=again shown=shown/>
        </section>
        <CodeDialog shown=shown/>
    }
    .boxed()
}

fn show(shown: RwSignal<Option<Shown>>, code: OneTimeCode) {
    let origin = window().location().origin().unwrap_or_default();
    let link = format!("{origin}{}#{}", routes::INVITE, code.code);
    shown.set(Some(Shown { link, until: code.expires_at }));
}

fn list(users: Vec<UserSummary>, again: Callback<()>, shown: RwSignal<Option<Shown>>) -> AnyView {
    let (people, programs): (Vec<UserSummary>, Vec<UserSummary>) =
        users.iter().cloned().partition(|user| user.kind.logs_in());
    let rows: Vec<Row> = people.iter().map(row).collect();
    let chosen = RwSignal::new(None::<UserSummary>);
    let (open, clusters, keys) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let on_action = Callback::new(move |(key, action): (String, &'static str)| {
        chosen.set(users.iter().find(|u| u.id.as_str() == key).cloned());
        match action {
            "keys" => keys.set(true),
            "clusters" => clusters.set(true),
            _ => open.set(true),
        }
    });
    let title =
        Signal::derive(move || chosen.with(|u| u.as_ref().map_or(String::new(), |u| format!("Edit {}", u.name))));
    view! {
        <DataTable caption="Users" columns=&COLUMNS rows=rows filter=true on_action=on_action/>
        {service::section(&programs, on_action, again)}
        <Dialog open=open title=title>
            {move || chosen.get().map(|user| change::content(user, again, shown, open))}
        </Dialog>
        {cluster_roles::dialog(chosen, clusters, again)}
        {key_rules::dialog(chosen, keys)}
    }
    .boxed()
}

#[component]
fn InviteForm(again: Callback<()>, shown: RwSignal<Option<Shown>>) -> AnyView {
    let (name, role) = (RwSignal::new(String::new()), RwSignal::new(Role::Viewer.to_string()));
    let task = Task::new();
    let invite = Callback::new(move |()| {
        task.run(move || async move {
            let wanted: Role = role.get_untracked().parse().unwrap_or(Role::Viewer);
            let code = rpc::users::invite_user(name.get_untracked(), wanted).await?;
            name.set(String::new());
            again.try_run(());
            show(shown, code);
            Ok(())
        });
    });
    let fields = view! {
        <Field label="Name" name="name" value=name error=task.field("name")/>
        <Select label="Role" name="invite_role" value=role options=role_options(Role::Admin)/>
    };
    let button = view! { <Button label="Invite" look=Look::Primary submit=true busy=task.busy/> };
    form(task, invite, fields.into_any(), button.into_any())
}

#[component]
fn CodeDialog(shown: RwSignal<Option<Shown>>) -> AnyView {
    let open = RwSignal::new(false);
    Effect::new(move |_| {
        if shown.with(Option::is_some) {
            open.set(true);
        }
    });
    let body = move || {
        shown.get().map(|code| {
            view! {
                <CopyBox text=code.link what="Link"/>
                <p class="muted">"The link can be used once and expires at "{code.until.to_utc_text()}"."</p>
            }
        })
    };
    view! {
        <Dialog open=open title="One-time link">
            <p>"Send this link to the user. It will not be shown again."</p>
            {move || body()}
            <div class="form-actions">
                <Button label="Done" look=Look::Primary on_press=Callback::new(move |()| {
                    shown.set(None);
                    open.set(false);
                })/>
            </div>
        </Dialog>
    }
    .boxed()
}
