//! What hosts are entered with: the console's own key, keys that were imported, and agents. Invariant: a private key and its
//! passphrase leave the form with the request and never come back.

use crate::{
    components::{
        button::{Button, Look, link_button},
        copy::CopyBox,
        field::{Field, TextArea},
        form::form,
        keys_before::keys_before,
        load::load,
        sure::Sure,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, Data},
    pages::{add_hosts::key_box, host_cas, page_head, settings},
    routes, rpc,
    session::{SecretInput, Session},
};
use leptos::prelude::*;
use quorate_domain::{
    Action,
    ssh_key::{PublicHalf, SshKey},
};

/// The page.
#[component]
pub(crate) fn SshKeys() -> AnyView {
    let own = Data::new(rpc::hosts::public_key);
    let others = Data::new(rpc::hosts::ssh_keys);
    let again = Callback::new(move |()| others.refetch());
    let may = Session::get().may(Action::ManageHosts);
    view! {
        {page_head("Settings", ().into_any())}
        {settings::tabs()}
        <section class="panel" aria-label="SSH key">
            <h2>"Console SSH key"</h2>
            <p>"Run this command on each host as the SSH user that the console will use:"</p>
            {load(own, key_box)}
            {Session::get().may(Action::RunDangerous).then(|| view! {
                <p class="muted">"Rotate the key if it may be compromised, or as your policy requires. A new key replaces it on \
                 every host."</p>
                <div class="form-actions">{link_button(Look::Plain, routes::ROTATE_SSH_KEY, "Rotate key…")}</div>
            })}
        </section>
        <section class="panel" aria-label="Other SSH keys">
            <h2>"Other SSH keys"</h2>
            {load(others, move |keys| list(keys, again))}
        </section>
        {may.then(|| view! {
            <section class="panel panel-narrow" aria-label="Import a key">
                <h2>"Import a key"</h2>
                <ImportForm again=again/>
            </section>
            <section class="panel panel-narrow" aria-label="Add an SSH agent">
                <h2>"Add an SSH agent"</h2>
                <AgentForm again=again/>
            </section>
            {host_cas::sections()}
        })}
    }
    .boxed()
}

fn list(keys: Vec<SshKey>, again: Callback<()>) -> AnyView {
    let before = keys_before(&keys);
    let others: Vec<SshKey> = keys.into_iter().filter(|key| key.own_until.is_none()).collect();
    let others = if others.is_empty() {
        let text = "No other keys. All hosts use the console SSH key. Import a key or add an SSH agent, then edit a host \
         to select it.";
        view! { <p class="muted">{text}</p> }.boxed()
    } else {
        others.into_iter().map(|key| card(key, again)).collect_view().into_any()
    };
    view! { {before}{others} }.boxed()
}

fn card(key: SshKey, again: Callback<()>) -> AnyView {
    let may = Session::get().may(Action::ManageHosts);
    let (task, open, toasts) = (Task::new(), RwSignal::new(false), Toasts::get());
    let id = key.id.clone();
    let forget = Callback::new(move |()| {
        let id = id.clone();
        task.run(move || {
            let id = id.clone();
            async move {
                rpc::hosts::delete_ssh_key(id).await?;
                toasts.say("Key removed from the console. No hosts were changed.");
                open.set(false);
                again.try_run(());
                Ok(())
            }
        });
    });
    let what = key.socket.map_or_else(|| "Imported".to_owned(), |socket| format!("Agent at {socket}"));
    let used = match key.hosts.as_slice() {
        [] => "not used by any host".to_owned(),
        hosts => format!("used by {}", hosts.join(", ")),
    };
    let none = key.keys.is_empty() && key.problem.is_empty();
    let label = format!("Remove {}…", key.name);
    view! {
        <h3>{key.name.clone()}</h3>
        <p class="muted">{what}" · "{used}</p>
        {(!key.problem.is_empty()).then(|| view! { <p class="note tone-bad">{key.problem}</p> })}
        {none.then(|| view! { <p class="note tone-risk">"The agent has no keys. Add one with ssh-add."</p> })}
        {key.keys.into_iter().map(half).collect_view()}
        {may.then(|| view! {
            <div class="form-actions"><Button label=label look=Look::Bare on_press=Callback::new(move |()| open.set(true))/></div>
            <Sure open=open title=format!("Remove {} from the console?", key.name) yes="Remove" task=task on_yes=forget>
                <p>"Any stored private key is deleted. The authorized_keys files on the hosts are not changed."</p>
            </Sure>
        })}
    }
    .boxed()
}

fn half(half: PublicHalf) -> AnyView {
    view! {
        <CopyBox text=half.line what="Key"/>
        <p class="muted">"Fingerprint "<code>{half.fingerprint}</code></p>
    }
    .boxed()
}

#[component]
fn ImportForm(again: Callback<()>) -> AnyView {
    let empty = || RwSignal::new(String::new());
    let (name, private, passphrase) = (empty(), empty(), empty());
    let (task, toasts) = (Task::new(), Toasts::get());
    let send = Callback::new(move |()| {
        task.run(move || async move {
            let secret = |field: RwSignal<String>| SecretInput::new(field.get_untracked());
            rpc::hosts::import_ssh_key(name.get_untracked(), secret(private), secret(passphrase)).await?;
            for field in [name, private, passphrase] {
                field.set(String::new());
            }
            toasts.say("Key imported and stored encrypted. Edit a host to select it.");
            again.try_run(());
            Ok(())
        });
    });
    let fields = view! {
        <Field label="Name" name="key_name" value=name error=task.field("name")/>
        <TextArea label="Private key" name="private_key" value=private error=task.field("private_key") rows=5 hint="An Ed25519 or ECDSA key file in OpenSSH or PEM format. Stored encrypted and never shown again."/>
        <Field label="Passphrase" name="passphrase" kind="password" autocomplete="off" value=passphrase error=task.field("passphrase") hint="Only for a passphrase-protected key. Used once and not stored."/>
    };
    let button = view! { <Button label="Import" look=Look::Primary submit=true busy=task.busy/> };
    form(task, send, fields.into_any(), button.into_any())
}

#[component]
fn AgentForm(again: Callback<()>) -> AnyView {
    let (name, socket) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let (task, toasts) = (Task::new(), Toasts::get());
    let send = Callback::new(move |()| {
        task.run(move || async move {
            rpc::hosts::add_ssh_agent(name.get_untracked(), socket.get_untracked()).await?;
            name.set(String::new());
            socket.set(String::new());
            toasts.say("SSH agent added. Edit a host to select it.");
            again.try_run(());
            Ok(())
        });
    });
    let fields = view! {
        <Field label="Name" name="agent_name" value=name error=task.field("name")/>
        <Field label="Socket" name="socket" mono=true value=socket error=task.field("socket") placeholder="/run/ssh-agent.socket" hint="Path on the console host. The console's system user must have access to it."/>
    };
    let button = view! { <Button label="Add agent" look=Look::Primary submit=true busy=task.busy/> };
    form(task, send, fields.into_any(), button.into_any())
}
