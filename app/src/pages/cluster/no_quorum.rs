//! The notice on the overview of a cluster that has no quorum or cannot be reached.

use super::capabilities::Capabilities;
use crate::{
    components::{
        button::{Look, link_button},
        icon::Icon,
    },
    data::{Boxed, memo},
    live::ClusterSignal,
    routes,
};
use leptos::prelude::*;
use quorate_domain::{cluster::HealthReason, operation::OperationKind};

/// Explains the outage. `recover`: the user may start a quorum recovery.
pub(super) fn note(view: ClusterSignal, recover: bool) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let reason = memo(move || view.with(|v| v.operation.is_none().then(|| v.health_reason())));
    let capabilities = Capabilities::get();
    let note = move || {
        let (title, advice, look) = match reason.get()? {
            HealthReason::NoQuorum => (
                "The cluster has no quorum, so writes and consistent reads fail",
                "If you can, bring the failed members back online: no data is lost. Otherwise, recover the cluster from the remaining data.",
                Look::Danger,
            ),
            HealthReason::Unreachable => (
                "The console cannot reach a majority of the members",
                "The cluster may still serve clients. Check DNS, firewall rules, certificates and credentials (Actions → Connection), and run etcdctl endpoint health on a member's host. Recover the cluster only if its members are lost.",
                Look::Plain,
            ),
            _ => return None,
        };
        let recover = recover.then(|| match capabilities.refusal(OperationKind::RescueCluster) {
            Some(why) => view! { <p>{format!("Quorum recovery is not available. {why}")}</p> }.boxed(),
            None => link_button(look, routes::rescue(&id), "Recover cluster…"),
        });
        Some(
            view! {
                <div class="note tone-bad">
                    {Icon::Bad.view()}
                    <div>
                        <p class="note-title">{title}</p>
                        <p>{advice}</p>
                        {recover}
                    </div>
                </div>
            }
            .boxed(),
        )
    };
    view! { <div role="status">{move || note()}</div> }.boxed()
}
