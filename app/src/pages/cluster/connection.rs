//! The dialog that changes how the console connects to a cluster: the members' hosts, the mode and the credentials.

use super::capabilities::Capabilities;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{
    Button, CertificateField, Field, Select, dialog_buttons, form, passphrase_field, select_options,
};
use crate::components::layout::{Dialog, Toasts};
use crate::data::BoxedView;
use crate::live::ClusterSignal;
use crate::rpc;
use crate::session::SecretInput;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::clusters::{ConnectionMode, MemberView};
use quorate_domain::edits::{EditVersion, Editable};
use quorate_domain::hosts::HostSummary;

pub(crate) fn dialog(view: ClusterSignal, open: RwSignal<bool>) -> AnyView {
    let capabilities = Capabilities::get();
    let content = move || {
        let (id, connection_mode, members) = view.with_untracked(|v| (v.id.clone(), v.reach, v.members.clone()));
        let version = view.with_untracked(|v| v.version());
        let id = StoredValue::new(id);
        view! { {member_hosts_section(id, members, capabilities)}{connection_form(id, connection_mode, version, open)} }
            .boxed()
    };
    view! { <Dialog open=open title="Connection">{content()}</Dialog> }.boxed()
}

fn member_hosts_section(id: StoredValue<ClusterId>, members: Vec<MemberView>, capabilities: Capabilities) -> AnyView {
    let hosts = RwSignal::new(None::<Vec<HostSummary>>);
    spawn_local(async move {
        let _ = hosts.try_set(Some(rpc::hosts::hosts().await.unwrap_or_default()));
    });
    let rows = move || {
        let hosts = hosts.get()?;
        Some(members.iter().map(|member| member_host_row(id, member, &hosts, capabilities)).collect_view())
    };
    view! {
        <section class="form member-hosts" aria-label="Member hosts">
            <p class="muted">"Setting a host also detects how etcd is started there."</p>
            {rows}
        </section>
    }
    .boxed()
}

fn member_host_row(
    id: StoredValue<ClusterId>,
    member: &MemberView,
    hosts: &[HostSummary],
    capabilities: Capabilities,
) -> AnyView {
    let (task, toasts, member_id) = (RequestTask::new(), Toasts::get(), member.id);
    let value = RwSignal::new(member.host.as_ref().map(ToString::to_string).unwrap_or_default());
    let cluster = id.get_value();
    let selectable =
        hosts.iter().filter(|host| !host.clusters.contains(&cluster) || member.host.as_ref() == Some(&host.id));
    let mut options = vec![(String::new(), "None".to_owned())];
    options.extend(selectable.map(|host| (host.id.to_string(), host.name.clone())));
    let stored = StoredValue::new(member.clone());
    let save = task.callback(move || async move {
        let (host, version) = (value.get_untracked().parse().ok(), stored.with_value(MemberView::version));
        rpc::clusters::set_member_host(id.get_value(), member_id.to_string(), Option::clone(&host), version).await?;
        let _ = stored.try_update_value(|member| member.host = host);
        capabilities.reload();
        toasts.show("Host saved");
        Ok(())
    });
    let label = format!("Host of {}", member.name);
    let group = member.name.clone();
    view! {
        <div class="member-host" role="group" aria-label=group>
            <Select label=label name=format!("host-{member_id}") value=value options=options error=task.field_error("host")/>
            <Button label="Set host" busy=task.busy on_press=save/>
            <ProblemBox problem=task.general_error()/>
        </div>
    }
    .boxed()
}

fn connection_form(
    id: StoredValue<ClusterId>,
    connection_mode: ConnectionMode,
    version: EditVersion,
    open: RwSignal<bool>,
) -> AnyView {
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let mode = RwSignal::new(if connection_mode == ConnectionMode::Ssh { "ssh" } else { "direct" }.to_owned());
    let [ca, certificate, key, passphrase, user, password] = [(); 6].map(|()| RwSignal::new(String::new()));
    let submit = task.callback(move || async move {
        let credentials = rpc::clusters::NewCredentials {
            ca: ca.get_untracked(),
            certificate: certificate.get_untracked(),
            key: SecretInput::new(key.get_untracked()),
            passphrase: SecretInput::new(passphrase.get_untracked()),
            user: user.get_untracked(),
            password: SecretInput::new(password.get_untracked()),
        };
        let connection_mode = if mode.get_untracked() == "ssh" { ConnectionMode::Ssh } else { ConnectionMode::Direct };
        rpc::clusters::set_connection(id.get_value(), connection_mode, credentials, version).await?;
        let _ = open.try_set(false);
        toasts.show("Connection verified and saved");
        Ok(())
    });
    let modes =
        select_options(&[("direct", "Directly to the client port"), ("ssh", "Through each host's SSH connection")]);
    let fields = view! {
        <Select label="Connection mode" name="reach" value=mode options=modes/>
        <details>
            <summary>"Replace certificates or login"</summary>
            <div class="form">
                <p class="muted">"Empty fields keep the stored values."</p>
                <CertificateField label="CA certificate" name="connection_ca" value=ca error=task.field_error("ca") rows=2/>
                <CertificateField label="Client certificate" name="connection_certificate" value=certificate error=task.field_error("certificate") rows=2/>
                <CertificateField label="Private key" name="connection_key" value=key error=task.field_error("key") rows=2/>
                {passphrase_field("connection_passphrase", passphrase, task)}
                <Field label="etcd user" name="connection_user" value=user error=task.field_error("user")/>
                <Field label="etcd password" name="connection_password" kind="password" autocomplete="off" value=password error=task.field_error("password")/>
            </div>
        </details>
    };
    form(task, submit, fields.into_any(), dialog_buttons("Verify and save", task, open))
}
