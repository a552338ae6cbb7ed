//! The Config tab: the settings, and each member's configuration files and their drift.
//!
//! Reading the files contacts every host, so the browser requests them after the page has loaded, never during
//! server-side rendering.

mod console;
mod rename;
mod settings;

use super::capabilities::Capabilities;
use super::load_cluster_tab;
use super::requiring;
use crate::components::RequestTask;
use crate::components::clusters::revert_previews::RevertPreviews;
use crate::components::denied;
use crate::components::display::diff::{diff_view, summary};
use crate::components::display::{ProblemBox, Tone, badge};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::data::BoxedView;
use crate::live::ClusterSignal;
use crate::session::Session;
use crate::wizards::running_versions;
use crate::{kinds, routes, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::clusters::config::{Drift, MemberConfig, ObservedFile};
use quorate_domain::operations::OperationKind;

#[component]
pub(crate) fn Config() -> AnyView {
    load_cluster_tab(|view| requiring(Action::CheckHosts, view, configurations))
}

fn configurations(view: ClusterSignal) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let version = view.with_untracked(|v| running_versions(v).first().copied());
    let configs = RwSignal::new(None::<Vec<MemberConfig>>);
    let task = RequestTask::new();
    let cluster = StoredValue::new(id.clone());
    let previews = RevertPreviews::new(&id);
    let refresh = Callback::new(move |()| {
        task.load(configs, move || rpc::clusters::configurations(cluster.get_value()));
        previews.load(true);
    });
    Effect::new(move |_| {
        refresh.try_run(());
    });
    let repair = kinds::path(&id, OperationKind::RepairDrift, None);
    let settings = routes::cluster_settings(&id);
    let can_edit = Session::get().can_in(Some(&id), Action::RunDangerous);
    let capabilities = Capabilities::get();
    let settings_button = move || match capabilities.refusal(OperationKind::EditSettings) {
        Some(reason) => {
            view! { <p class="muted actions-reason">{reason}</p><Button label="Change settings…" disabled=true/> }
                .boxed()
        }
        None => link_button(ButtonVariant::Plain, settings.clone(), "Change settings…"),
    };
    let repair_button = move || match can_edit {
        true => link_button(ButtonVariant::Primary, repair.clone(), "Repair…"),
        false => denied(&["Repair…"], Action::RunDangerous, Some(&id)),
    };
    let has_repairable_drift =
        move || configs.with(|f| f.as_ref().is_some_and(|members| members.iter().any(is_repairable)));
    view! {
        <section class="panel" aria-label="Configuration">
            <div class="panel-head">
                <h2>"Configuration"</h2>
                <div class="page-actions">
                    <Button label="Refresh" busy=task.busy on_press=refresh/>
                    {move || can_edit.then(&settings_button)}
                    {move || has_repairable_drift().then(&repair_button)}
                </div>
            </div>
            <p class="muted">"Shared settings are compared with the majority of members. Names, addresses and peers are \
             compared with the member list."</p>
            <ProblemBox problem=task.problem/>
            <p class="muted" role="status">{move || task.busy.get().then_some("Reading configuration files…")}</p>
            {move || configs.with(|configs| Some(settings::table(configs.as_ref()?, version)))}
        </section>
        {previews.panel()}
        {move || configs.with(|configs| configs.as_ref().map(|members| members.iter().map(member_panel).collect_view()))}
        {console::panel(&view)}
    }
    .boxed()
}

fn is_repairable(config: &MemberConfig) -> bool {
    config.drift.iter().any(|d| d.repairable)
}

/// Returns `no drift`, the number of differences, or the error that prevented reading the configuration.
fn drift_status(config: &MemberConfig) -> (Tone, String) {
    match (config.problem.is_empty(), config.drift.len() + config.ignored_settings.len()) {
        (false, _) => (Tone::Bad, config.problem.clone()),
        (true, 0) => (Tone::Ok, "no drift".into()),
        (true, n) => (Tone::Risk, crate::format::plural(n, "difference")),
    }
}

fn member_panel(config: &MemberConfig) -> AnyView {
    let (tone, text) = drift_status(config);
    let drift = config.drift.iter().map(drift_line).collect_view();
    let ignored = config.ignored_settings.iter().map(|setting| {
        view! { <li><code>{setting.clone()}</code>" is set in the systemd unit but ignored, because etcd starts with a configuration file"</li> }.boxed()
    });
    let files = config.files.iter().map(file_details).collect_view();
    view! {
        <section class="panel" aria-label=config.name.clone()>
            <h3><bdi>{config.name.clone()}</bdi>" "{badge(tone, text)}</h3>
            {(!config.unmanaged_reason.is_empty()).then(|| view! { <p class="note tone-info">{format!("Not managed by the console: {}.", config.unmanaged_reason)}</p> })}
            {(!config.drift.is_empty() || !config.ignored_settings.is_empty()).then(|| view! { <ul class="drift">{drift}{ignored.collect_view()}</ul> })}
            {files}
        </section>
    }
    .boxed()
}

fn drift_line(drift: &Drift) -> AnyView {
    let actual = if drift.found.is_empty() { "not set".to_owned() } else { drift.found.clone() };
    let expected =
        if drift.expected.is_empty() { "not set, as on most members".to_owned() } else { drift.expected.clone() };
    let manual_note = (!drift.repairable).then_some(" (must be fixed manually)");
    view! { <li><strong>{drift.subject.clone()}</strong>": "<code>{actual}</code>", expected "<code>{expected}</code>{manual_note}</li> }
        .boxed()
}

fn file_details(file: &ObservedFile) -> AnyView {
    let changes = if file.diff.is_empty() { "no drift".to_owned() } else { summary(&file.diff) };
    let text = if file.diff.is_empty() {
        view! { <pre class="diff" tabindex="0">{file.text.clone()}</pre> }.boxed()
    } else {
        diff_view(&file.diff)
    };
    view! {
        <details class="config-file">
            <summary><code>{file.path.clone()}</code>" "<span class="muted">{file.ownership.clone()}", "{changes}</span></summary>
            {text}
        </details>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::MemberId;

    #[test]
    fn drift_status_shows_no_drift_or_the_difference_count_or_the_error() {
        let mut config = MemberConfig {
            id: MemberId(1),
            name: "lab1".into(),
            host: None,
            problem: String::new(),
            unmanaged_reason: String::new(),
            files: Vec::new(),
            ignored_settings: Vec::new(),
            settings: Default::default(),
            pending: Default::default(),
            drift: Vec::new(),
        };
        assert_eq!(drift_status(&config), (Tone::Ok, "no drift".into()));
        config.ignored_settings.push("ETCD_NAME=x".into());
        assert_eq!(drift_status(&config), (Tone::Risk, "1 difference".into()));
        config.problem = "no route to the host".into();
        assert_eq!(drift_status(&config), (Tone::Bad, "no route to the host".into()));
    }
}
