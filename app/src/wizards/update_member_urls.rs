//! The wizard for `update_member_urls`. The fields start with the member's current URLs, and the planner validates
//! them.

use crate::components::RequestTask;
use crate::components::display::problem_page;
use crate::components::forms::Field;
use crate::pages::{load_page, not_found_error, path_param};
use crate::wizards::{form_or_review, load_cluster_and_hosts, plan_request, plan_signal, request_plan, wizard_form};
use leptos::prelude::*;
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::UpdateUrlsParams;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, MemberId};

#[component]
pub(crate) fn UpdateMemberUrls() -> AnyView {
    let (member, plan) = (path_param("member"), plan_signal());
    let wizard = move |(view, _): (ClusterView, Vec<HostSummary>)| {
        let member_id = member.get_untracked();
        match view.members.iter().find(|m| m.id.to_string() == member_id) {
            Some(member) => wizard(&view, member, plan),
            None => problem_page(&not_found_error("member").0),
        }
    };
    load_page("Change member URLs", load_cluster_and_hosts(), wizard)
}

#[derive(Clone, Copy)]
struct MemberUrlsForm {
    cluster: StoredValue<ClusterId>,
    member: MemberId,
    peer_url: RwSignal<String>,
    client_url: RwSignal<String>,
    task: RequestTask,
}

fn wizard(view: &ClusterView, member: &MemberView, plan: RwSignal<Option<PlanView>>) -> AnyView {
    let first_url = |urls: &[String]| RwSignal::new(urls.first().cloned().unwrap_or_default());
    let form = MemberUrlsForm {
        cluster: StoredValue::new(view.id.clone()),
        member: member.id,
        peer_url: first_url(&member.peer_urls),
        client_url: first_url(&member.client_urls),
        task: RequestTask::new(),
    };
    let name = member.name.clone();
    form_or_review(plan, "Change", move || form_view(form, plan, &name))
}

impl MemberUrlsForm {
    fn request(self) -> Result<PlanRequest, Vec<FieldError>> {
        let trimmed = |url: RwSignal<String>| url.read_untracked().trim().to_owned();
        let params = UpdateUrlsParams {
            cluster: self.cluster.get_value(),
            member: self.member,
            peer_url: trimmed(self.peer_url),
            client_url: trimmed(self.client_url),
            token: String::new(),
        };
        plan_request(OperationKind::UpdateMemberUrls, &params)
    }
}

fn form_view(form: MemberUrlsForm, plan: RwSignal<Option<PlanView>>, name: &str) -> AnyView {
    let task = form.task;
    let heading = format!("URLs of {name}");
    // The planner reports an error for `member` if the member was removed after the page was loaded.
    let member_error = task.field_error("member");
    let fields = view! {
        <section class="panel" aria-label="Addresses">
            <h2>{heading}</h2>
            <p class="muted">"The member restarts once. Other members get the new peer URL from etcd. You must update \
             clients that use the old client URL."</p>
            <Field label="Peer URL" name="peer_url" mono=true value=form.peer_url error=task.field_error("peer_url") hint="Used by other members."/>
            <Field label="Client URL" name="client_url" mono=true value=form.client_url error=task.field_error("client_url") hint="Used by clients."/>
            <p class="field-error" role="status">{move || member_error.get()}</p>
        </section>
    };
    wizard_form(task, fields.into_any(), move || request_plan(task, form.request(), plan))
}
