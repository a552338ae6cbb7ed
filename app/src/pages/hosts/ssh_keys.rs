//! The SSH keys page: the console's key, imported keys and SSH agents. Private keys and passphrases are sent to the
//! server once and never returned.

use crate::components::display::{CopyBox, narrow_panel, titled_panel};
use crate::components::forms::{
    Button, ButtonVariant, ConfirmDialog, Field, TextArea, form, link_button, submit_button,
};
use crate::components::hosts::previous_ssh_keys::previous_key_notice;
use crate::components::layout::Toasts;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData};
use crate::pages::auth::settings;
use crate::pages::hosts::add_hosts::console_key_box;
use crate::pages::hosts::host_cas;
use crate::session::{SecretInput, Session};
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::hosts::ssh_key::{SshKey, SshPublicKey};

#[component]
pub(crate) fn SshKeys() -> AnyView {
    let console_key = PageData::new(rpc::hosts::public_key);
    let others = PageData::new(rpc::hosts::ssh_keys);
    let reload = Callback::new(move |()| others.refetch());
    let can_manage = Session::get().can(Action::ManageHosts);
    view! {
        {settings::header()}
        <section class="panel" aria-label="SSH key">
            <h2>"Console SSH key"</h2>
            <p>"Run this command on each host as the SSH user that the console will use:"</p>
            {load(console_key, console_key_box)}
            {Session::get().can(Action::RunDangerous).then(|| view! {
                <p class="muted">"Rotate the key if it may be compromised, or as your policy requires. A new key replaces it on \
                 every host."</p>
                <div class="form-actions">{link_button(ButtonVariant::Plain, routes::ROTATE_SSH_KEY, "Rotate key…")}</div>
            })}
        </section>
        {titled_panel("Other SSH keys", load(others, move |keys| list(keys, reload)))}
        {can_manage.then(|| view! {
            {narrow_panel("Import a key", view! { <ImportForm reload=reload/> })}
            {narrow_panel("Add an SSH agent", view! { <AgentForm reload=reload/> })}
            {host_cas::sections()}
        })}
    }
    .boxed()
}

fn list(keys: Vec<SshKey>, reload: Callback<()>) -> AnyView {
    let previous_keys = previous_key_notice(&keys);
    let others: Vec<SshKey> = keys.into_iter().filter(|key| key.retired_at.is_none()).collect();
    let others = if others.is_empty() {
        let text = "No other keys. All hosts use the console SSH key. Import a key or add an SSH agent, then edit a host \
         to select it.";
        view! { <p class="muted">{text}</p> }.boxed()
    } else {
        others.into_iter().map(|key| card(key, reload)).collect_view().into_any()
    };
    view! { {previous_keys}{others} }.boxed()
}

fn card(key: SshKey, reload: Callback<()>) -> AnyView {
    let can_manage = Session::get().can(Action::ManageHosts);
    let (task, open, toasts) = (RequestTask::new(), RwSignal::new(false), Toasts::get());
    let id = key.id.clone();
    let remove = task.callback(move || async move {
        rpc::hosts::delete_ssh_key(id).await?;
        toasts.show("Key removed from the console. No hosts were changed.");
        open.set(false);
        reload.try_run(());
        Ok(())
    });
    let source = key.socket.map_or_else(|| "Imported".to_owned(), |socket| format!("Agent at {socket}"));
    let usage = match key.hosts.as_slice() {
        [] => "not used by any host".to_owned(),
        hosts => format!("used by {}", hosts.join(", ")),
    };
    let agent_is_empty = key.keys.is_empty() && key.problem.is_empty();
    let label = format!("Remove {}…", key.name);
    view! {
        <h3>{key.name.clone()}</h3>
        <p class="muted">{source}" · "{usage}</p>
        {(!key.problem.is_empty()).then(|| view! { <p class="note tone-bad">{key.problem}</p> })}
        {agent_is_empty.then(|| view! { <p class="note tone-risk">"The agent has no keys. Add one with ssh-add."</p> })}
        {key.keys.into_iter().map(public_key_box).collect_view()}
        {can_manage.then(|| view! {
            <div class="form-actions"><Button label=label variant=ButtonVariant::Bare on_press=Callback::new(move |()| open.set(true))/></div>
            <ConfirmDialog open=open title=format!("Remove {} from the console?", key.name) confirm_label="Remove" task=task on_confirm=remove>
                <p>"Any stored private key is deleted. The authorized_keys files on the hosts are not changed."</p>
            </ConfirmDialog>
        })}
    }
    .boxed()
}

fn public_key_box(ssh_public_key: SshPublicKey) -> AnyView {
    view! {
        <CopyBox text=ssh_public_key.line label="Key"/>
        <p class="muted">"Fingerprint "<code>{ssh_public_key.fingerprint}</code></p>
    }
    .boxed()
}

#[component]
fn ImportForm(reload: Callback<()>) -> AnyView {
    let empty = || RwSignal::new(String::new());
    let (name, private_key, passphrase) = (empty(), empty(), empty());
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = task.callback(move || async move {
        let secret = |field: RwSignal<String>| SecretInput::new(field.get_untracked());
        rpc::hosts::import_ssh_key(name.get_untracked(), secret(private_key), secret(passphrase)).await?;
        for field in [name, private_key, passphrase] {
            field.set(String::new());
        }
        toasts.show("Key imported and stored encrypted. Edit a host to select it.");
        reload.try_run(());
        Ok(())
    });
    let fields = view! {
        <Field label="Name" name="key_name" value=name error=task.field_error("name")/>
        <TextArea label="Private key" name="private_key" value=private_key error=task.field_error("private_key") rows=5 hint="An Ed25519 or ECDSA key file in OpenSSH or PEM format. Stored encrypted and never shown again."/>
        <Field label="Passphrase" name="passphrase" kind="password" autocomplete="off" value=passphrase error=task.field_error("passphrase") hint="Only for a passphrase-protected key. Used once and not stored."/>
    };
    form(task, submit, fields.into_any(), submit_button("Import", task))
}

#[component]
fn AgentForm(reload: Callback<()>) -> AnyView {
    let (name, socket) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = task.callback(move || async move {
        rpc::hosts::add_ssh_agent(name.get_untracked(), socket.get_untracked()).await?;
        name.set(String::new());
        socket.set(String::new());
        toasts.show("SSH agent added. Edit a host to select it.");
        reload.try_run(());
        Ok(())
    });
    let fields = view! {
        <Field label="Name" name="agent_name" value=name error=task.field_error("name")/>
        <Field label="Socket" name="socket" mono=true value=socket error=task.field_error("socket") placeholder="/run/ssh-agent.socket" hint="Path on the console host. The console's system user must have access to it."/>
    };
    form(task, submit, fields.into_any(), submit_button("Add agent", task))
}
