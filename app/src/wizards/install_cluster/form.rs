//! The install form's signals and layout. Parsing and validation are in `draft`.

use super::draft::InstallDraft;
use super::offer::InstallableVersions;
use super::pickers::{host_picker, version_picker};
use crate::components::RequestTask;
use crate::components::display::{ProblemBox, empty_state_with_action, titled_panel};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Field, Select, link_button, prevent_default};
use crate::components::hosts::host_choice::HostPicker;
use crate::data::BoxedView;
use crate::routes;
use crate::wizards::host_options::HostOptions;
use crate::wizards::{BinarySourceFields, connection_mode_options};
use leptos::prelude::*;
use quorate_domain::etcd::version::{Version, default_candidates};
use quorate_domain::hosts::HostSummary;

#[derive(Clone, Copy)]
pub(in crate::wizards) struct InstallForm {
    pub(super) picker: HostPicker,
    pub(in crate::wizards) name: RwSignal<String>,
    pub(super) version: RwSignal<String>,
    pub(super) offer: InstallableVersions,
    source: BinarySourceFields,
    options: HostOptions,
    data_dir: RwSignal<String>,
    client_port: RwSignal<String>,
    peer_port: RwSignal<String>,
    token: RwSignal<String>,
    connection_mode: RwSignal<String>,
    quota_mib: RwSignal<String>,
    compaction_hours: RwSignal<String>,
    heartbeat_ms: RwSignal<String>,
    election_timeout_ms: RwSignal<String>,
    snapshot_count: RwSignal<String>,
    daily_backup: RwSignal<bool>,
    continuous_backup: RwSignal<bool>,
    pub(in crate::wizards) tls: RwSignal<bool>,
    pub(in crate::wizards) task: RequestTask,
}

impl InstallForm {
    /// `restored` is the etcd version of the snapshot from which the cluster starts, if any.
    pub(in crate::wizards) fn new(hosts: Vec<HostSummary>, restored: Option<Version>) -> Self {
        let (defaults, task) = (InstallDraft::new(), RequestTask::new());
        let (version, source) = (RwSignal::new(default_candidates(restored)[0].to_string()), BinarySourceFields::new());
        let picker = HostPicker::new(hosts, task, usize::MAX, Vec::new());
        Self {
            picker,
            name: RwSignal::new(defaults.name),
            version,
            offer: InstallableVersions::track(source, picker, version, restored),
            source,
            options: HostOptions::default(),
            data_dir: RwSignal::new(defaults.data_dir),
            client_port: RwSignal::new(defaults.client_port),
            peer_port: RwSignal::new(defaults.peer_port),
            token: RwSignal::new(defaults.token),
            connection_mode: RwSignal::new(defaults.connection_mode),
            quota_mib: RwSignal::new(defaults.quota_mib),
            compaction_hours: RwSignal::new(defaults.compaction_hours),
            heartbeat_ms: RwSignal::new(defaults.heartbeat_ms),
            election_timeout_ms: RwSignal::new(defaults.election_timeout_ms),
            snapshot_count: RwSignal::new(defaults.snapshot_count),
            daily_backup: RwSignal::new(defaults.daily_backup),
            continuous_backup: RwSignal::new(defaults.continuous_backup),
            tls: RwSignal::new(defaults.tls),
            task,
        }
    }

    /// Returns the current values of all fields.
    pub(in crate::wizards) fn draft(self) -> InstallDraft {
        InstallDraft {
            name: self.name.get_untracked(),
            members: self.picker.members.get_untracked(),
            version: self.version.get_untracked(),
            source: self.source.source.get_untracked(),
            open_firewall: self.options.open_firewall.get_untracked(),
            client_networks: self.options.client_networks(),
            download_url: self.source.download_url.get_untracked(),
            data_dir: self.data_dir.get_untracked(),
            client_port: self.client_port.get_untracked(),
            peer_port: self.peer_port.get_untracked(),
            token: self.token.get_untracked(),
            connection_mode: self.connection_mode.get_untracked(),
            quota_mib: self.quota_mib.get_untracked(),
            compaction_hours: self.compaction_hours.get_untracked(),
            heartbeat_ms: self.heartbeat_ms.get_untracked(),
            election_timeout_ms: self.election_timeout_ms.get_untracked(),
            snapshot_count: self.snapshot_count.get_untracked(),
            daily_backup: self.daily_backup.get_untracked(),
            continuous_backup: self.continuous_backup.get_untracked(),
            tls: self.tls.get_untracked(),
        }
    }
}

/// Renders the form below `header`. `submit` requests the plan, and validation errors appear at their fields.
pub(in crate::wizards) fn view(form: InstallForm, header: AnyView, submit: Callback<()>) -> AnyView {
    if form.picker.hosts.with_untracked(Vec::is_empty) {
        let add = link_button(ButtonVariant::Primary, routes::ADD_HOSTS, "Add hosts");
        return empty_state_with_action(
            "No hosts to install on",
            "Add hosts first. Most clusters have three members.",
            add,
        );
    }
    let task = form.task;
    let has_advanced_error = Signal::derive(move || {
        task.problem.with(|p| p.as_ref().is_some_and(|p| ADVANCED_FIELDS.iter().any(|f| p.message_for(f).is_some())))
    });
    view! {
        <form class="form wizard" on:submit=prevent_default(move || _ = submit.try_run(()))>
            {header}
            {titled_panel("Name", view! { <Field label="Cluster name" name="name" value=form.name error=task.field_error("name") hint="The name shown in this console."/> })}
            {titled_panel("Hosts", host_picker(form))}
            <section class="panel" aria-label="etcd">
                <h2>"etcd"</h2>
                {form.source.view(task)}
                {form.options.view(task)}
                {version_picker(form)}
            </section>
            {security_fields(form)}
            {backup_fields(form)}
            <details class="panel" open=move || has_advanced_error.get()>
                <summary><h2>"Advanced"</h2><span class="muted">"ports, data directory and tuning"</span></summary>
                {advanced_section(form)}
            </details>
            <ProblemBox problem=task.general_error()/>
            <p class="field-error" role="status">
                {move || task.problem.with(|p| p.as_ref().is_some_and(|p| !p.fields.is_empty())).then_some("Correct the errors above.")}
            </p>
            {crate::wizards::planning::note_while_busy(task)}
            <div class="form-actions"><Button label="Review the plan" variant=ButtonVariant::Primary submit=true busy=task.busy/></div>
        </form>
    }
    .boxed()
}

fn security_fields(form: InstallForm) -> AnyView {
    view! {
        <section class="panel" aria-label="Security">
            <h2>"Security"</h2>
            <CheckBox label="Use mutual TLS" name="tls" value=form.tls/>
            <p class="field-hint">"Each client needs a certificate from the cluster's CA, which you issue on the cluster's Security tab."</p>
        </section>
    }
    .boxed()
}

fn backup_fields(form: InstallForm) -> AnyView {
    view! {
        <section class="panel" aria-label="Backups">
            <h2>"Backups"</h2>
            <CheckBox label="Take a snapshot every day" name="daily_backup" value=form.daily_backup/>
            <p class="field-hint">"Runs now, and then at 02:00 UTC. You can change the schedule and its storage on the cluster's Backups tab."</p>
            <CheckBox label="Record every revision (continuous backup)" name="continuous_backup" value=form.continuous_backup/>
            <p class="field-hint">"Lets you undo changes and restore to any recent time."</p>
        </section>
    }
    .boxed()
}

/// The fields in the collapsed Advanced section. An error in any of them expands it.
const ADVANCED_FIELDS: [&str; 9] = [
    "data_dir",
    "client_port",
    "peer_port",
    "token",
    "quota",
    "auto_compaction_hours",
    "heartbeat_millis",
    "election_millis",
    "snapshot_count",
];

fn advanced_section(form: InstallForm) -> AnyView {
    let task = form.task;
    let connection_modes = connection_mode_options();
    view! {
        <div class="form-grid">
            <Field label="Data directory" name="data_dir" mono=true value=form.data_dir error=task.field_error("data_dir") hint="Use a dedicated SSD if possible."/>
            <Select label="Connection mode" name="reach" value=form.connection_mode options=connection_modes hint="With SSH, the client port can stay closed to the console."/>
            <Field label="Client port" name="client_port" value=form.client_port error=task.field_error("client_port")/>
            <Field label="Peer port" name="peer_port" value=form.peer_port error=task.field_error("peer_port")/>
            <Field label="Cluster token" name="token" mono=true value=form.token error=task.field_error("token") hint="Generated if empty. Prevents members of different clusters from joining each other."/>
            <Field label="Quota (MiB)" name="quota" value=form.quota_mib error=task.field_error("quota") hint="etcd rejects writes when the database reaches this size. Default: 2048. Recommended maximum: 8192."/>
            <Field label="Auto-compaction (hours)" name="compaction" value=form.compaction_hours error=task.field_error("auto_compaction_hours") hint="History kept for watchers. Use 0 (off) for Kubernetes, which compacts etcd itself."/>
            <Field label="Heartbeat (ms)" name="heartbeat" value=form.heartbeat_ms error=task.field_error("heartbeat_millis") hint="About the round-trip time between members. Use 100 within one site."/>
            <Field label="Election timeout (ms)" name="election" value=form.election_timeout_ms error=task.field_error("election_millis") hint="Usually ten times the heartbeat interval."/>
            <Field label="Snapshot count" name="snapshot_count" value=form.snapshot_count error=task.field_error("snapshot_count") hint="Leave empty for etcd's default (100 000 in 3.5, 10 000 from 3.6)."/>
        </div>
    }
    .boxed()
}
