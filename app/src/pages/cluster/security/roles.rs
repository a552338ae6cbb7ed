//! etcd's roles and their permissions.

use super::users::{DELETE, EDIT, dialog_title, name_taken_error};
use super::{FetchedData, confirm_deletion};
use crate::components::display::{Cell, Column, DataTable, Row};
use crate::components::forms::{Button, ButtonVariant, Field, Select, dialog_buttons, form};
use crate::components::layout::{Dialog, Toasts, dialog_open_signal};
use crate::components::{Task, keyed};
use crate::data::{Boxed, memo};
use crate::error::AppError;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::Problem;
use quorate_domain::etcd::auth::{EtcdAccess, EtcdAuth, EtcdPermission, EtcdRole, ROOT};
use quorate_domain::keys::Key;

const COLUMNS: [Column; 3] = [Column::text("Role"), Column::unsorted("Permissions"), Column::actions()];

pub(super) fn panel(auth: FetchedData<EtcdAuth>) -> AnyView {
    // An empty name means that a new role is being added.
    let (editing, deleting) = (RwSignal::new(None::<String>), RwSignal::new(None));
    let open = dialog_open_signal(editing);
    let rows =
        memo(move || auth.value.with(|auth| auth.iter().flat_map(|auth| &auth.roles).map(row).collect::<Vec<_>>()));
    let has_rows = memo(move || rows.with(|rows| !rows.is_empty()));
    let on_action = Callback::new(
        move |(name, action): (String, &'static str)| {
            if action == EDIT.id { editing.set(Some(name)) } else { deleting.set(Some(name)) }
        },
    );
    let title = Signal::derive(move || dialog_title("role", editing.get().unwrap_or_default()));
    let delete = move |name: String| async move {
        rpc::security::delete_etcd_role(auth.cluster.get_value(), name).await?;
        auth.reload.try_run(());
        Ok(())
    };
    let table = move || match has_rows.get() {
        true => view! { <DataTable caption="etcd roles" columns=&COLUMNS rows=rows on_action=on_action/> }.boxed(),
        false => view! { <p class="muted">"No roles."</p> }.boxed(),
    };
    view! {
        <section class="panel" aria-label="Roles">
            <div class="panel-head">
                <h2>"Roles"</h2>
                <Button label="Add role…" on_press=Callback::new(move |()| editing.set(Some(String::new())))/>
            </div>
            <Dialog open=open title=title>{role_form(auth, editing.get_untracked().unwrap_or_default(), open)}</Dialog>
            {confirm_deletion(deleting, "role", "Its users lose its permissions immediately.", delete)}
            {move || table()}
        </section>
    }
    .boxed()
}

fn row(role: &EtcdRole) -> Row {
    let (permissions, actions) = if role.name == ROOT {
        ("all keys and administration".to_owned(), Vec::new())
    } else {
        (role.permissions.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "), vec![EDIT, DELETE])
    };
    let cells = vec![Cell::Text(role.name.clone()), Cell::text_or_dash(permissions), Cell::Actions(actions)];
    Row { key: role.name.clone(), cells }
}

/// One permission in the form.
#[derive(Clone)]
struct PermissionDraft {
    number: usize,
    /// The original permission, if it covers all keys or a range created with etcdctl. Only its access type can be
    /// edited. An empty `prefix` therefore never grants access to all keys.
    fixed: Option<EtcdPermission>,
    prefix: RwSignal<String>,
    access: RwSignal<String>,
}

impl PermissionDraft {
    fn new(number: usize, permission: Option<&EtcdPermission>) -> Self {
        Self {
            number,
            fixed: permission.filter(|p| p.range_end.is_some() || p.key.is_empty()).cloned(),
            prefix: RwSignal::new(permission.map(|p| p.key.to_string()).unwrap_or_default()),
            access: RwSignal::new(permission.map_or(EtcdAccess::ReadWrite, |p| p.access).as_str().to_owned()),
        }
    }

    fn permission(&self) -> Result<EtcdPermission, String> {
        let selected = self.access.get_untracked();
        let access = EtcdAccess::ALL.into_iter().find(|access| access.as_str() == selected).unwrap_or(EtcdAccess::Read);
        match (self.fixed.clone(), self.prefix.get_untracked().parse::<Key>()) {
            (Some(fixed), _) => Ok(EtcdPermission { access, ..fixed }),
            (None, Ok(key)) if key.is_empty() => Err("Enter a prefix, or remove the permission".into()),
            (None, Ok(key)) => Ok(EtcdPermission { key, range_end: None, access }),
            (None, Err(error)) => Err(format!("Invalid prefix: {error}")),
        }
    }

    fn view(&self, drafts: RwSignal<Vec<Self>>) -> AnyView {
        let Self { number, prefix, access, .. } = *self;
        let keys = match &self.fixed {
            Some(fixed) => view! { <code>{fixed.keys()}</code> }.boxed(),
            None => view! { <Field label="Prefix" name=format!("prefix_{number}") mono=true value=prefix placeholder="/service/"/> }.boxed(),
        };
        let options: Vec<_> =
            EtcdAccess::ALL.map(|access| (access.as_str().to_owned(), access.as_str().to_owned())).into();
        let remove = Callback::new(move |()| drafts.update(|drafts| drafts.retain(|draft| draft.number != number)));
        view! {
            <div class="permission">
                {keys}
                <Select label="Access" name=format!("access_{number}") value=access options=options/>
                <Button label="Remove" variant=ButtonVariant::Bare on_press=remove/>
            </div>
        }
        .boxed()
    }
}

fn role_form(auth: FetchedData<EtcdAuth>, existing: String, open: RwSignal<bool>) -> AnyView {
    let is_new = existing.is_empty();
    let initial: Vec<PermissionDraft> = match auth.value.get_untracked().unwrap_or_default().role(&existing) {
        Some(role) => {
            role.permissions.iter().enumerate().map(|(number, p)| PermissionDraft::new(number, Some(p))).collect()
        }
        None => vec![PermissionDraft::new(0, None)],
    };
    let (next, drafts, name) = (StoredValue::new(initial.len()), RwSignal::new(initial), RwSignal::new(existing));
    let (task, toasts) = (Task::new(), Toasts::get());
    let add = move |permission: Option<EtcdPermission>| {
        Callback::new(move |()| {
            let draft = PermissionDraft::new(next.get_value(), permission.as_ref());
            next.update_value(|next| *next += 1);
            drafts.update(|drafts| drafts.push(draft));
        })
    };
    let all_keys = EtcdPermission { key: Key::default(), range_end: None, access: EtcdAccess::Read };
    let submit = task.callback(move || async move {
        let name = if is_new { name.get_untracked().trim().to_owned() } else { name.get_untracked() };
        if is_new && auth.value.with_untracked(|auth| auth.as_ref().is_some_and(|auth| auth.role(&name).is_some())) {
            return Err(name_taken_error("role"));
        }
        let permissions: Result<Vec<_>, _> = drafts.get_untracked().iter().map(PermissionDraft::permission).collect();
        let permissions = permissions.map_err(|message| AppError(Problem::field("permissions", message)))?;
        rpc::security::put_etcd_role(auth.cluster.get_value(), name, permissions).await?;
        let _ = (open.try_set(false), auth.reload.try_run(()));
        toasts.show("Role saved");
        Ok(())
    });
    let error = task.field_error("permissions");
    let fields = view! {
        {is_new.then(|| view! { <Field label="Name" name="etcd_role" value=name error=task.field_error("name")/> }.boxed())}
        {keyed(move || drafts.get(), |draft: &PermissionDraft| draft.number.to_string(), move |draft| draft.view(drafts))}
        <p class="field-error" aria-live="polite">{move || error.get()}</p>
        <div class="form-actions">
            <Button label="Add prefix" on_press=add(None)/>
            <Button label="Add all keys" on_press=add(Some(all_keys))/>
        </div>
    };
    form(task, submit, fields.into_any(), dialog_buttons("Save", task, open))
}
