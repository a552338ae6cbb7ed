//! The dialog that edits a host's connection settings. A stored sudo password is never shown, and an empty field keeps
//! the stored password.

use crate::components::RequestTask;
use crate::components::forms::{Field, Select, dialog_buttons, form};
use crate::components::layout::Dialog;
use crate::data::{BoxedView, memo};
use crate::rpc;
use crate::rpc::hosts::{ConnectionOptions, HostSettings};
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::edits::Editable;
use quorate_domain::hosts::{Elevation, HostSummary};
use quorate_domain::{HostId, SshKeyId};

/// The root access options, as (value, label).
pub(crate) fn elevation_options() -> Vec<(String, String)> {
    [("root", "Log in as root"), ("sudo", "sudo without a password"), ("sudo_password", "sudo with a password")]
        .map(|(value, label)| (value.to_owned(), label.to_owned()))
        .into()
}

/// The select value for `elevation`.
pub(crate) fn elevation_value(elevation: Elevation) -> &'static str {
    match elevation {
        Elevation::Root => "root",
        Elevation::Sudo => "sudo",
        Elevation::SudoPassword => "sudo_password",
    }
}

/// Parses the value of the root access selector. Returns `None` for "guess", which means automatic detection.
pub(crate) fn parse_elevation(value: &str) -> Option<Elevation> {
    [Elevation::Root, Elevation::Sudo, Elevation::SudoPassword].into_iter().find(|e| elevation_value(*e) == value)
}

/// The connection options, as (value, label): direct, or through one of `hosts`.
pub(crate) fn jump_host_options(hosts: Vec<(HostId, String)>) -> Vec<(String, String)> {
    let direct = (String::new(), "Direct".to_owned());
    std::iter::once(direct).chain(hosts.into_iter().map(|(id, name)| (id.to_string(), format!("Via {name}")))).collect()
}

/// The SSH key options, as (value, label): the console's key, or one of `keys`.
pub(crate) fn key_options(keys: Vec<(SshKeyId, String)>) -> Vec<(String, String)> {
    let console_key = (String::new(), "Console SSH key".to_owned());
    std::iter::once(console_key).chain(keys.into_iter().map(|(id, name)| (id.to_string(), name))).collect()
}

/// The dialog that edits a host. `connection_mode_options` lists the IDs and names of all hosts and all SSH keys.
#[component]
pub(crate) fn EditDialog(
    open: RwSignal<bool>,
    host: Memo<HostSummary>,
    connection_mode_options: Memo<ConnectionOptions>,
    on_saved: Callback<()>,
) -> AnyView {
    view! { <Dialog open=open title="Edit host">{edit_form(open, host, connection_mode_options, on_saved)}</Dialog> }
        .boxed()
}

/// Reads the host and the connection options once, when the dialog opens, so that later updates do not overwrite the
/// user's input.
fn edit_form(
    open: RwSignal<bool>,
    host: Memo<HostSummary>,
    connection_mode_options: Memo<ConnectionOptions>,
    on_saved: Callback<()>,
) -> AnyView {
    let (host, (jump_hosts, keys)) = (host.get_untracked(), connection_mode_options.get_untracked());
    let text = |value: Option<String>| RwSignal::new(value.unwrap_or_default());
    let (name, target) = (RwSignal::new(host.name.clone()), RwSignal::new(host.target()));
    let elevation = RwSignal::new(elevation_value(host.elevation).to_owned());
    let password = RwSignal::new(String::new());
    let jump = text(host.jump.as_ref().map(ToString::to_string));
    let key = text(host.key.as_ref().map(ToString::to_string));
    let password_hint = if host.has_password {
        "The password that sudo asks the SSH user for. Leave empty to keep the stored password."
    } else {
        "The password that sudo asks the SSH user for. Stored encrypted."
    };
    let target_hint = if host.cluster.is_some() {
        "user@host:port. This host has a cluster member, so a new address must lead to the same machine."
    } else {
        "user@host:port. If you change the address, you must verify the host key again."
    };
    let (version, id) = (host.version(), host.id);
    let keys = key_options(keys);
    let jump_hosts = jump_host_options(jump_hosts.into_iter().filter(|(other, _)| *other != id).collect());
    let task = RequestTask::new();
    let save = Callback::new(move |()| {
        let (id, name, target) = (id.clone(), name.get_untracked(), target.get_untracked());
        let elevation = parse_elevation(&elevation.get_untracked()).unwrap_or_default();
        let jump: Option<HostId> = jump.get_untracked().parse().ok();
        let key: Option<SshKeyId> = key.get_untracked().parse().ok();
        let entered_password = password.get_untracked();
        let secret = (elevation == Elevation::SudoPassword && !entered_password.is_empty())
            .then(|| SecretInput::new(entered_password));
        task.run(move || async move {
            rpc::hosts::edit_host(id, HostSettings { name, target, jump, key, elevation }, secret, version).await?;
            let _ = open.try_set(false);
            on_saved.try_run(());
            Ok(())
        });
    });
    let needs_password = memo(move || elevation.with(|e| e == "sudo_password"));
    let fields = view! {
        <Field label="Name" name="host_name" value=name error=task.field_error("name")/>
        <Field label="SSH target" name="target" mono=true value=target error=task.field_error("target") hint=target_hint/>
        <Select label="Connection" name="jump" value=jump options=jump_hosts error=task.field_error("jump") hint="Use a jump host if the console cannot reach this host directly. Both host keys are verified."/>
        <Select label="SSH key" name="key" value=key options=keys error=task.field_error("key") hint="Manage keys in Settings, under SSH keys."/>
        <Select label="Root access" name="elevation" value=elevation options=elevation_options()/>
        {move || needs_password.get().then(|| view! {
            <Field label="sudo password" name="sudo_password" kind="password" autocomplete="new-password" value=password hint=password_hint error=task.field_error("sudo_password")/>
        })}
    };
    form(task, save, fields.into_any(), dialog_buttons("Save", task, open))
}
