//! The operations that are possible on the current page's cluster, as reported by the server.

use crate::data::{BoxedView, memo, refresh_signal};
use crate::live::{ClusterSignal, LiveStore};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::capabilities::{Capability, capability_checks};
use quorate_domain::operations::plan::{Check, Verdict};

/// The capabilities of the page's cluster.
#[derive(Clone, Copy)]
pub(crate) struct Capabilities {
    cluster: StoredValue<ClusterId>,
    list: RwSignal<Vec<Capability>>,
}

impl Capabilities {
    /// Makes `list` available to the page, and reloads it when an operation on the cluster ends or may have ended.
    pub(super) fn provide(id: &ClusterId, list: Vec<Capability>) {
        let capabilities = Self { cluster: StoredValue::new(id.clone()), list: RwSignal::new(list) };
        provide_context(capabilities);
        let (id, live) = (id.clone(), LiveStore::get());
        live.subscribe(
            move || {
                if live.was_interrupted() {
                    capabilities.reload();
                }
            },
            move |message| match message {
                LiveMessage::Operation { summary, .. }
                    if summary.cluster.as_ref() == Some(&id) && !summary.state.is_unfinished() =>
                {
                    capabilities.reload();
                }
                _ => {}
            },
        );
    }

    /// Returns the capabilities from the current page's context.
    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Reloads the capabilities after a change that affects them.
    pub(crate) fn reload(self) {
        let Some(id) = self.cluster.try_get_value() else { return };
        refresh_signal(self.list, rpc::clusters::cluster(id), |page| page.capabilities);
    }

    /// Returns the reason why `kind` cannot run, with the remedy.
    pub(crate) fn refusal(self, kind: OperationKind) -> Option<String> {
        self.list.with(|list| {
            let Capability { reason, remedy, .. } = list.iter().find(|c| c.kind == kind.name() && !c.possible)?;
            Some(if remedy.is_empty() { format!("{reason}.") } else { format!("{reason}. {remedy}.") })
        })
    }
}

/// The operations that are restricted or not available on the cluster; nothing if there are none.
pub(super) fn panel(view: ClusterSignal) -> AnyView {
    let list = Capabilities::get().list;
    let restrictions = memo(move || {
        // Omit the in-place restore, because the findings panel already reports when it is not possible.
        let mut list = list.get();
        list.retain(|capability| capability.kind != OperationKind::RestoreInPlace.name());
        let mut checks = capability_checks(&list, view.with(|v| v.scheme));
        checks.retain(|check| check.verdict != Verdict::Pass);
        checks
    });
    let line = |check: Check| view! { <li>{format!("{}.", check.message)}</li> }.boxed();
    let panel = move || {
        let restrictions = restrictions.get();
        let mut remedies = String::new();
        for check in &restrictions {
            if !remedies.contains(&check.advice) {
                remedies.push_str(&check.advice);
                remedies.push_str(". ");
            }
        }
        (!restrictions.is_empty()).then(|| {
            view! {
                <section class="panel" aria-label="Restrictions">
                    <h2>"Restrictions"</h2>
                    <ul class="restrictions">{restrictions.into_iter().map(line).collect_view()}</ul>
                    <p class="muted">{remedies}</p>
                </section>
            }
            .boxed()
        })
    };
    view! { {move || panel()} }.into_any()
}
