//! The host certificate authorities on the SSH keys page. Before a CA is removed, a dialog explains the effect on the
//! hosts whose certificates the CA signed.

use crate::components::display::{CopyBox, narrow_panel, titled_panel};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, Field, TextArea, form, submit_button};
use crate::components::layout::Toasts;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData};
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::hosts::ca::{HostCa, NewHostCa};

/// Renders the list of CAs and the form that adds one.
pub(crate) fn sections() -> AnyView {
    let cas = PageData::new(rpc::hosts::host_cas);
    let on_change = Callback::new(move |()| cas.refetch());
    view! {
        {titled_panel("Host certificate authorities", load(cas, move |cas| list(cas, on_change)))}
        {narrow_panel("Add a host certificate authority", add_form(on_change))}
    }
    .boxed()
}

fn list(cas: Vec<HostCa>, on_change: Callback<()>) -> AnyView {
    if cas.is_empty() {
        let text = "No host certificate authorities (CAs). Each host key is verified manually or with known_hosts \
         entries. Add an SSH CA to automatically trust the host certificates that it signs.";
        return view! { <p class="muted">{text}</p> }.boxed();
    }
    cas.into_iter().map(|ca| card(ca, on_change)).collect_view().into_any()
}

/// Describes how removing a CA affects these hosts.
fn removal_warning(hosts: &[String]) -> String {
    match hosts.len() {
        0 => "No host is trusted through this CA. No hosts are changed.".into(),
        n => format!(
            "{} trusted through this CA: {}. The console sends nothing to {} until the host keys are verified, \
             unless another trusted CA also signed them. etcd management over SSH is unavailable until then.",
            if n == 1 { "1 host is".to_owned() } else { format!("{} are", format::plural(n, "host")) },
            hosts.join(", "),
            if n == 1 { "this host" } else { "these hosts" },
        ),
    }
}

fn card(ca: HostCa, on_change: Callback<()>) -> AnyView {
    let (task, open, toasts) = (RequestTask::new(), RwSignal::new(false), Toasts::get());
    let id = ca.id.clone();
    let remove = task.callback(move || async move {
        rpc::hosts::remove_host_ca(id).await?;
        toasts.show("Host CA removed");
        open.set(false);
        on_change.try_run(());
        Ok(())
    });
    let usage = match ca.hosts.as_slice() {
        [] => "not used by any host".to_owned(),
        hosts => format!("used by {}", hosts.join(", ")),
    };
    let (label, title) = (format!("Remove {}…", ca.name), format!("Remove host CA {}?", ca.name));
    let warning_text = removal_warning(&ca.hosts);
    view! {
        <h3>{ca.name}</h3>
        <p class="muted">"Valid for "<code>{ca.patterns}</code>" · "{usage}</p>
        <CopyBox text=ca.key.line label="Key"/>
        <p class="muted">"Fingerprint "<code>{ca.key.fingerprint}</code></p>
        <div class="form-actions"><Button label=label variant=ButtonVariant::Bare on_press=Callback::new(move |()| open.set(true))/></div>
        <ConfirmDialog open=open title=title confirm_label="Remove" task=task on_confirm=remove><p>{warning_text.clone()}</p></ConfirmDialog>
    }
    .boxed()
}

fn add_form(on_change: Callback<()>) -> AnyView {
    let empty = || RwSignal::new(String::new());
    let (name, patterns, key) = (empty(), empty(), empty());
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = task.callback(move || async move {
        let [name_value, patterns_value, key_value] = [name, patterns, key].map(|field| field.get_untracked());
        let request = NewHostCa { name: name_value, patterns: patterns_value, public_key: key_value };
        rpc::hosts::add_host_ca(request).await?;
        for field in [name, patterns, key] {
            field.set(String::new());
        }
        toasts.show("Host CA added. Checking the certificates of untrusted hosts.");
        on_change.try_run(());
        Ok(())
    });
    let fields = view! {
        <Field label="Name" name="ca_name" value=name error=task.field_error("name")/>
        <Field label="Host patterns" name="patterns" mono=true value=patterns error=task.field_error("patterns") placeholder="*.db.example,10.0.*" hint="Comma-separated host addresses, as registered in the console. * is a wildcard."/>
        <TextArea label="Public key" name="public_key" value=key error=task.field_error("public_key") rows=3 hint="Contents of the CA's .pub file: ssh-ed25519 AAAA…"/>
    };
    form(task, submit, fields.into_any(), submit_button("Add host CA", task))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_removal_warning_lists_the_affected_hosts() {
        let warning_for =
            |names: &[&str]| removal_warning(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        assert!(warning_for(&[]).starts_with("No host"));
        assert!(
            warning_for(&["a"])
                .starts_with("1 host is trusted through this CA: a. The console sends nothing to this host until")
        );
        assert!(
            warning_for(&["a", "b"]).starts_with(
                "2 hosts are trusted through this CA: a, b. The console sends nothing to these hosts until"
            )
        );
    }
}
