//! The wizard for `replace_member`. It asks for the new member's host.

use crate::components::RequestTask;
use crate::components::display::{problem_page, titled_panel};
use crate::components::hosts::host_choice::{HostPicker, reusable_hosts};
use crate::pages::{load_page, not_found_error, path_param};
use crate::wizards::host_options::HostOptions;
use crate::wizards::{
    BinarySourceFields, form_or_review, load_cluster_and_hosts, plan_request, plan_signal, request_plan, trim_member,
    wizard_form,
};
use leptos::prelude::*;
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::ReplaceMemberParams;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, MemberId};

#[component]
pub(crate) fn ReplaceMember() -> AnyView {
    let (member, plan) = (path_param("member"), plan_signal());
    let wizard = move |(view, hosts): (ClusterView, Vec<HostSummary>)| {
        let member_id = member.get_untracked();
        match view.members.iter().find(|m| m.id.to_string() == member_id) {
            Some(member) => wizard(&view, member, hosts, plan),
            None => problem_page(&not_found_error("member").0),
        }
    };
    load_page("Replace a member", load_cluster_and_hosts(), wizard)
}

#[derive(Clone, Copy)]
struct ReplaceForm {
    cluster: StoredValue<ClusterId>,
    member: MemberId,
    picker: HostPicker,
    source: BinarySourceFields,
    options: HostOptions,
    task: RequestTask,
}

fn wizard(
    view: &ClusterView,
    member: &MemberView,
    hosts: Vec<HostSummary>,
    plan: RwSignal<Option<PlanView>>,
) -> AnyView {
    let task = RequestTask::new();
    let mut reusable_hosts = reusable_hosts(view, &hosts);
    reusable_hosts.extend(member.host.clone());
    let form = ReplaceForm {
        cluster: StoredValue::new(view.id.clone()),
        member: member.id,
        picker: HostPicker::new(hosts, task, 1, reusable_hosts).with_automatic_names(),
        source: BinarySourceFields::for_new_members(),
        options: HostOptions::default(),
        task,
    };
    let name = member.name.clone();
    form_or_review(plan, "Replace", move || form_view(form, plan, &name))
}

impl ReplaceForm {
    fn request(self) -> Result<PlanRequest, Vec<FieldError>> {
        let selected = self.picker.members.with_untracked(|m| m.first().map(trim_member));
        let missing = || vec![FieldError { field: "members".into(), message: "Choose a host".into() }];
        let params = ReplaceMemberParams {
            cluster: self.cluster.get_value(),
            member: self.member,
            replacement: selected.ok_or_else(missing)?,
            source: self.source.source(),
            open_firewall: self.options.open_firewall.get_untracked(),
            client_networks: self.options.client_networks(),
            allow_selinux_enforcing: None,
            accept_missing_disk: false,
            download_url: self.source.download_url(),
            token: String::new(),
        };
        plan_request(OperationKind::ReplaceMember, &params)
    }
}

fn form_view(form: ReplaceForm, plan: RwSignal<Option<PlanView>>, name: &str) -> AnyView {
    let task = form.task;
    let heading = format!("Host for the replacement of {name}");
    let fields = view! {
        <section class="panel" aria-label="Host">
            <h2>{heading}</h2>
            <p class="muted">"The old member is removed first. The new member then joins as a learner and is promoted when \
             it has caught up."</p>
            {form.picker.view("Host of the new member")}
        </section>
        {titled_panel("etcd", (form.source.view(task), form.options.view(task)).into_any())}
    };
    wizard_form(task, fields.into_any(), move || request_plan(task, form.request(), plan))
}
