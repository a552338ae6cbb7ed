//! The firing alerts, each with its fix.

use super::{cluster_cell, empty_text, filtered, severity_label};
use crate::components::clusters::findings::{details_link, finding_text, fix_link};
use crate::components::denied;
use crate::components::display::{Tone, badge, time, titled_panel};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::keyed;
use crate::components::manual::manual_link;
use crate::data::{BoxedView, memo};
use crate::rpc::findings::AlertsPage;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::monitoring::findings::{Alert, FindingStatus};
use quorate_domain::operations::OperationKind;
use std::cmp::Reverse;

/// An alert and its current finding, which is missing while the alert is about to resolve or cannot be evaluated.
type Entry = (Alert, Option<FindingStatus>);

pub(super) fn panel(
    page: RwSignal<AlertsPage>,
    filter: RwSignal<String>,
    to_silence: RwSignal<Option<Alert>>,
) -> AnyView {
    let session = Session::get();
    let shown = memo(move || page.with(|page| entries(page, &filter.get())));
    let empty = move || {
        let text =
            if filter.with(String::is_empty) { "No alert is firing." } else { "No firing alert matches the filter." };
        shown.with(Vec::is_empty).then(|| empty_text(text))
    };

    let key = |entry: &Entry| serde_json::to_string(entry).ok();
    let rows = keyed(move || shown.get(), key, move |entry| row(entry, session, to_silence));
    titled_panel("Firing", view! { {move || empty()}<ul>{rows}</ul> }.boxed())
}

fn entries(page: &AlertsPage, filter: &str) -> Vec<Entry> {
    let mut alerts = filtered(&page.firing, filter);
    alerts.sort_by_key(|alert| (alert.silence.is_some(), Reverse(alert.finding.severity)));
    let current = |alert: &Alert| page.findings.iter().find(|status| alert.is_about(status)).cloned();
    alerts.into_iter().map(|alert| (alert.clone(), current(alert))).collect()
}

fn row((alert, current): &Entry, session: Session, to_silence: RwSignal<Option<Alert>>) -> AnyView {
    let (tone, state) =
        if alert.silence.is_some() { (Tone::Quiet, "Silenced") } else { severity_label(alert.finding.severity) };
    let finding = current.as_ref().map_or(&alert.finding, |status| &status.finding);
    let (heading, evidence) = (alert.finding.heading(), finding_text(finding));
    let cluster = cluster_cell(alert.cluster.as_ref(), &alert.cluster_name).view();
    let started = time::ago(alert.started_at);

    let fix = current.as_ref().and_then(|status| next_step(status, session));
    let silence = silence_button(alert.clone(), session, to_silence);
    let manual = manual_link(finding.code.manual_section());

    view! {
        <li class="finding">
            {badge(tone, state.to_owned())}
            <div class="finding-text">
                <p class="note-title">{heading}</p>
                <div class="finding-evidence">{evidence}</div>
                <p class="muted">{cluster}" · started "{started}</p>
            </div>
            <div class="finding-actions">{fix}{silence}{manual}</div>
        </li>
    }
    .boxed()
}

/// Links to the fix, or else to the details. A full database has both, because deleting keys can be the better fix.
fn next_step(status: &FindingStatus, session: Session) -> Option<AnyView> {
    let (kind, cluster) = (status.finding.fix.as_deref().and_then(OperationKind::parse), status.cluster.as_ref());
    let details = || details_link(status).map(|(href, label)| link_button(ButtonVariant::Plain, href, label));
    match fix_link(status).zip(kind.map(OperationKind::permission)) {
        Some(((href, label), action)) if session.can_in(cluster, action) => {
            let fix = view! { <a class="button" href=href>{label}</a> }.boxed();
            Some((fix, details().filter(|_| status.finding.code.is_about_quota())).into_any())
        }
        Some(((_, label), action)) => Some((denied(&[&label], action, cluster), details()).into_any()),
        None => details(),
    }
}

fn silence_button(alert: Alert, session: Session, to_silence: RwSignal<Option<Alert>>) -> Option<AnyView> {
    let is_offered = alert.silence.is_none()
        && !alert.finding.code.policy().always_alerts
        && session.can_in(alert.cluster.as_ref(), Action::ConfigureClusters);
    let on_press = Callback::new(move |()| to_silence.set(Some(alert.clone())));
    is_offered.then(|| view! { <Button label="Silence…" variant=ButtonVariant::Bare on_press=on_press/> }.into_any())
}
