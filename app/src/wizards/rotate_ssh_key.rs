//! The wizard for `rotate_ssh_key`. It has no form. By default it generates a new key; with the `finish` query
//! parameter, it finishes the last rotation on the remaining hosts.

use super::{plan_request, query_param, request_plan, review_page};
use crate::components::RequestTask;
use crate::navigate::Navigator;
use crate::routes;
use leptos::prelude::*;
use quorate_domain::hosts::ssh_key::RotateSshKeyParams;
use quorate_domain::operations::OperationKind;

#[component]
pub(crate) fn RotateSshKey() -> AnyView {
    let finish = !query_param("finish").is_empty();
    let (heading, label) = if finish { ("Finish SSH key rotation", "Finish") } else { ("Rotate SSH key", "Rotate") };
    let (task, plan) = (RequestTask::new(), RwSignal::new(None));
    Effect::new(move |_| {
        request_plan(task, plan_request(OperationKind::RotateSshKey, &RotateSshKeyParams { finish }), plan)
    });
    let navigator = Navigator::get();
    let back = Callback::new(move |()| navigator.go(routes::SSH_KEY));
    review_page((heading, label), (task, plan), "Testing SSH access to all hosts…", back, None)
}
