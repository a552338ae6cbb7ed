//! The wizards for `move_members` and `move_data`.

use crate::components::RequestTask;
use crate::components::forms::{CheckBox, Field};
use crate::components::hosts::host_choice::{HostPicker, reusable_hosts};
use crate::data::BoxedView;
use crate::pages::load_page;
use crate::wizards::host_options::HostOptions;
use crate::wizards::{
    BinarySourceFields, form_or_review, load_cluster, load_cluster_and_hosts, plan_request, plan_signal, request_plan,
    trim_member, wizard_form,
};
use leptos::prelude::*;
use quorate_domain::MemberId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::moves::{MoveDataParams, MoveMembersParams};
use quorate_domain::problem::FieldError;

/// One check box for each member. All are checked at first.
#[derive(Clone, Copy)]
struct MemberChoice(StoredValue<Vec<(MemberId, String, RwSignal<bool>)>>);

impl MemberChoice {
    fn new(cluster: &ClusterView) -> Self {
        let members = cluster.members.iter().map(|member| (member.id, member.name.clone(), RwSignal::new(true)));
        Self(StoredValue::new(members.collect()))
    }

    /// An empty list would mean all members.
    fn selected(self) -> Result<Vec<MemberId>, Vec<FieldError>> {
        let members = self.0.get_value().into_iter();
        let ids: Vec<MemberId> = members.filter(|(_, _, checked)| checked.get_untracked()).map(|(id, ..)| id).collect();
        let error = FieldError { field: "selection".into(), message: "Select at least one member".into() };
        if ids.is_empty() { Err(vec![error]) } else { Ok(ids) }
    }

    fn view(self, task: RequestTask, cluster: &str) -> AnyView {
        let choice = |(id, name, checked): (MemberId, String, RwSignal<bool>)| {
            view! { <CheckBox label=name name=format!("member-{id}") value=checked/> }.boxed()
        };
        let (title, choices) =
            (format!("Members of {cluster}"), Vec::from_iter(self.0.get_value().into_iter().map(choice)));
        let error = task.field_error("selection");
        view! {
            <section class="panel" aria-label="Members">
                <h2>{title}</h2>
                {choices}
                <p class="field-error" aria-live="polite">{move || error.get()}</p>
            </section>
        }
        .boxed()
    }
}

#[component]
pub(crate) fn MoveMembers() -> AnyView {
    let plan = plan_signal();
    load_page("Move to other hosts", load_cluster_and_hosts(), move |(cluster, hosts)| {
        let (task, leaving, reusable) =
            (RequestTask::new(), MemberChoice::new(&cluster), reusable_hosts(&cluster, &hosts));
        let picker = HostPicker::new(hosts, task, usize::MAX, reusable).with_automatic_names();
        let (source, options, skips) =
            (BinarySourceFields::for_new_members(), HostOptions::default(), RwSignal::new(false));
        let (id, name) = (StoredValue::new(cluster.id.clone()), cluster.name.clone());

        let request = move || {
            let params = MoveMembersParams {
                cluster: id.get_value(),
                members: picker.members.with_untracked(|members| members.iter().map(trim_member).collect()),
                leaving: leaving.selected()?,
                source: source.source(),
                download_url: source.download_url(),
                open_firewall: options.open_firewall.get_untracked(),
                client_networks: options.client_networks(),
                skip_patroni_wait: skips.get_untracked(),
                accept_missing_disk: false,
                token: String::new(),
            };
            plan_request(OperationKind::MoveMembers, &params)
        };
        form_or_review(plan, "Move", move || {
            let fields = view! {
                {leaving.view(task, &name)}
                <section class="panel" aria-label="Hosts">
                    <h2>"New hosts"</h2>
                    <p class="muted">"Select one host for each member that moves."</p>
                    {picker.view("New members")}
                </section>
                <section class="panel" aria-label="Options">
                    <h2>"Options"</h2>
                    {source.view(task)}
                    {options.view(task)}
                    <CheckBox label="Do not wait until Patroni knows the new members" name="skip_patroni_wait" value=skips/>
                </section>
            };
            wizard_form(task, fields.into_any(), move || request_plan(task, request(), plan))
        })
    })
}

#[component]
pub(crate) fn MoveData() -> AnyView {
    let plan = plan_signal();
    load_page("Move the data", load_cluster(), move |cluster| {
        let (task, members) = (RequestTask::new(), MemberChoice::new(&cluster));
        let [data, wal] = [(); 2].map(|()| RwSignal::new(String::new()));
        let (id, name) = (StoredValue::new(cluster.id.clone()), cluster.name.clone());

        let request = move || {
            let [data_dir, wal_dir] =
                [data, wal].map(|path| path.get_untracked().trim().trim_end_matches('/').to_owned());
            let params = MoveDataParams {
                cluster: id.get_value(),
                members: members.selected()?,
                data_dir,
                wal_dir,
                accept_unsafe_disk: false,
                token: String::new(),
            };
            plan_request(OperationKind::MoveData, &params)
        };
        form_or_review(plan, "Move", move || {
            let fields = view! {
                <section class="panel" aria-label="Destination">
                    <h2>"Destination"</h2>
                    <p class="muted">"Mount the disk on each host first. Leave a field empty to keep its directory."</p>
                    <Field label="New data directory" name="data_dir" mono=true value=data error=task.field_error("data_dir") hint="For example /mnt/etcd/data."/>
                    <Field label="New WAL directory" name="wal_dir" mono=true value=wal error=task.field_error("wal_dir") hint="Only for a WAL on a disk of its own."/>
                </section>
                {members.view(task, &name)}
            };
            wizard_form(task, fields.into_any(), move || request_plan(task, request(), plan))
        })
    })
}
