//! The card for verifying a host's SSH keys.
//!
//! The request contains the fingerprints that the user saw, so the server refuses a key that changed in the meantime.

use crate::components::display::{Icon, ProblemBox};
use crate::components::forms::{Button, ButtonVariant};
use crate::components::layout::Toasts;
use crate::components::{RequestTask, denied};
use crate::data::BoxedView;
use crate::rpc;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::hosts::{Contact, HostKey, HostSummary, Trust};
use quorate_domain::{Action, HostId};

/// Whether a user must verify this host's keys.
pub(crate) fn needs_verification(host: &HostSummary) -> bool {
    !matches!(host.trust, Trust::Trusted { .. })
}

/// Describes how a host is trusted: by a host CA certificate, by a pinned key, or not at all.
pub(crate) fn trust_label(host: &HostSummary) -> &'static str {
    match &host.trust {
        Trust::Trusted { ca: Some(_), .. } => "Host CA certificate",
        Trust::Trusted { .. } => "Pinned host key",
        _ => "Not trusted",
    }
}

/// Renders the card, or nothing if the host is trusted. `on_done` runs after a successful action.
pub(crate) fn trust_card(host: &HostSummary, on_done: Callback<()>) -> AnyView {
    match &host.trust {
        Trust::Trusted { .. } => ().into_any(),
        Trust::Waiting { offered } | Trust::Changed { offered, .. } if offered.is_empty() => {
            missing_keys_card(host, on_done)
        }
        Trust::Waiting { offered } => verification_card(host, offered, &[], on_done),
        Trust::Changed { pinned, offered } => verification_card(host, offered, pinned, on_done),
    }
}

fn missing_keys_card(host: &HostSummary, on_done: Callback<()>) -> AnyView {
    let (failed, reason) = match &host.contact {
        Contact::Failed { reason, .. } => (true, reason.clone()),
        _ => (false, "Fetching the host key…".to_owned()),
    };
    let task = RequestTask::new();
    let can_manage = Session::get().can(Action::ManageHosts);
    let retry = refetch_keys_callback(task, host.id.clone(), on_done);
    view! {
        <section class=if failed { "note tone-bad" } else { "note tone-busy" }>
            {if failed { Icon::Bad } else { Icon::Busy }.view()}
            <div>
                <p class="note-title">{host.name.clone()}" · "<code>{host.target()}</code></p>
                <p>{reason}</p>
                {(failed && can_manage).then(|| view! { <Button label="Retry" busy=task.busy on_press=retry/> })}
                <ProblemBox problem=task.problem/>
            </div>
        </section>
    }
    .boxed()
}

/// Returns a callback that fetches the host's keys again.
fn refetch_keys_callback(task: RequestTask, id: HostId, on_done: Callback<()>) -> Callback<()> {
    task.callback(move || async move {
        rpc::hosts::fetch_host_keys(id).await?;
        on_done.try_run(());
        Ok(())
    })
}

fn verification_card(host: &HostSummary, offered: &[HostKey], pinned: &[HostKey], on_done: Callback<()>) -> AnyView {
    let key_changed = !pinned.is_empty();
    // Warn if automatic verification, such as by a host CA, should have succeeded for this host but failed.
    let warning = match &host.contact {
        Contact::Failed { reason, .. } if !key_changed => Some(reason.clone()),
        _ => None,
    };
    let suspicious = key_changed || warning.is_some();
    let task = RequestTask::new();
    let toasts = Toasts::get();
    let (id, name) = (host.id.clone(), host.name.clone());
    let fingerprints: Vec<String> = offered.iter().map(|key| key.fingerprint.clone()).collect();
    let trust = task.callback(move || async move {
        rpc::hosts::trust_host(id, fingerprints).await?;
        toasts.show(format!("{name} is trusted. Gathering facts."));
        on_done.try_run(());
        Ok(())
    });
    let fetch = refetch_keys_callback(task, host.id.clone(), on_done);
    let label = format!("{} {}", if key_changed { "Trust the new key of" } else { "Trust" }, host.name);
    let (note_class, icon) = if suspicious { ("note tone-bad", Icon::Bad) } else { ("note tone-risk", Icon::Risk) };
    let variant = if suspicious { ButtonVariant::Danger } else { ButtonVariant::Primary };
    let buttons = match Session::get().can(Action::ManageHosts) {
        true => view! {
            <Button label=label variant=variant busy=task.busy on_press=trust/>
            <Button label="Fetch host keys again" variant=ButtonVariant::Bare busy=task.busy on_press=fetch/>
        }
        .into_any(),
        false => denied(&[&label], Action::ManageHosts, None),
    };
    view! {
        <section class=note_class>
            {icon.view()}
            <div>
                <p class="note-title">{host.name.clone()}" · "<code>{host.target()}</code></p>
                {warning.map(|warning| view! { <p>{warning}"."</p> })}
                <p>
                    {if key_changed {
                        "The host key has changed. The host may have been reinstalled, or this may be a \
                         man-in-the-middle attack. The console sends nothing to this host until you trust the \
                         new key."
                    } else {
                        "Compare the fingerprint with the one on the host before you trust it."
                    }}
                </p>
                <ul class="fingerprints">{offered.iter().map(|k| fingerprint_row("offered", k)).collect_view()}</ul>
                {key_changed.then(|| view! { <ul class="fingerprints">{pinned.iter().map(|k| fingerprint_row("trusted", k)).collect_view()}</ul> })}
                <p class="muted">"On the host: "<code>"ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"</code></p>
                <div class="form-actions">{buttons}</div>
                <ProblemBox problem=task.problem/>
            </div>
        </section>
    }
    .boxed()
}

fn fingerprint_row(label: &'static str, key: &HostKey) -> AnyView {
    view! { <li><span class="muted">{label}" "{key.algorithm.clone()}</span>" "<code>{key.fingerprint.clone()}</code></li> }
        .boxed()
}
