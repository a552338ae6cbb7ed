//! A next step that the user may not take. It stays visible, with the role that it needs and whom to ask.

use crate::components::forms::Button;
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::{Action, ClusterId};

/// Disabled buttons that all need `action` in `cluster`, or else in the console.
pub(crate) fn denied(labels: &[&str], action: Action, cluster: Option<&ClusterId>) -> AnyView {
    let (role, cluster, names) = (action.min_role(), cluster.cloned(), RwSignal::new(Vec::new()));
    Effect::new(move |_| {
        crate::data::refresh_signal(names, rpc::users::users_to_ask(cluster.clone(), role), std::convert::identity)
    });

    let button = |label: &&str| view! { <Button label=label.to_string() disabled=true/> }.into_any();
    let buttons: Vec<AnyView> = labels.iter().map(button).collect();
    let text = move || {
        let ask =
            names.with(|names| if names.is_empty() { String::new() } else { format!(" Ask {}.", names.join(" or ")) });
        format!("Requires the {role} role.{ask}")
    };
    view! { <span class="denied">{buttons}<span class="muted">{move || text()}</span></span> }.boxed()
}
