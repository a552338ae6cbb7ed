//! The dialog that adds the console's SSH key to a host's `authorized_keys` by logging in with a password. The password
//! field is cleared when the request is sent, and the password is never stored.

use crate::components::RequestTask;
use crate::components::forms::{Field, dialog_buttons, form};
use crate::components::layout::{Dialog, Toasts};
use crate::data::BoxedView;
use crate::rpc;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::hosts::{HostSummary, KeyInstallResult};

#[component]
pub(crate) fn InstallKeyDialog(open: RwSignal<bool>, host: Memo<HostSummary>, on_installed: Callback<()>) -> AnyView {
    let password = RwSignal::new(String::new());
    let toasts = Toasts::get();
    let task = RequestTask::new();
    let submit = Callback::new(move |()| {
        let (id, user) = host.with_untracked(|h| (h.id.clone(), h.user.clone()));
        let secret = SecretInput::new(password.get_untracked());
        password.set(String::new());
        task.run(move || async move {
            toasts.show(match rpc::hosts::install_ssh_key(id, secret).await? {
                KeyInstallResult::Added => format!("Key added to {user}'s authorized_keys"),
                KeyInstallResult::Present => format!("The key is already in {user}'s authorized_keys"),
            });
            open.set(false);
            on_installed.try_run(());
            Ok(())
        });
    });
    let content = move || {
        let fields = view! {
            <p>
                "The console logs in once as "<code>{move || host.with(|h| h.user.clone())}</code>
                " with the password and adds "{move || host.with(key_description)}" to that user's authorized_keys. If a firewall limits SSH connections, this takes 30 seconds longer."
            </p>
            <Field label="SSH password" name="login_password" kind="password" autocomplete="off" value=password error=task.field_error("password") hint="Used once and not stored."/>
        };
        form(task, submit, fields.into_any(), dialog_buttons("Install key", task, open))
    };
    view! { <Dialog open=open title="Install SSH key">{content()}</Dialog> }.boxed()
}

/// Describes the key that will be installed.
fn key_description(host: &HostSummary) -> &'static str {
    if host.key.is_none() { "the console's public key" } else { "the public key selected for this host" }
}
