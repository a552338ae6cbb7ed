//! The banner on every tab of a cluster. `domain::monitoring::banner` decides its content, and the stylesheet makes the
//! page's other primary buttons plain while the banner has one.

use super::findings::{Findings, render_key};
use crate::components::clusters::pending_operation;
use crate::components::display::ProblemBox;
use crate::components::forms::ButtonVariant;
use crate::components::keyed;
use crate::data::{BoxedView, memo};
use crate::format;
use crate::live::ClusterSignal;
use leptos::prelude::*;
use quorate_domain::clusters::HealthLevel;
use quorate_domain::monitoring::banner::{Banner, BannerRow, PendingOperation};
use quorate_domain::monitoring::findings::has_old_quorum_returned;

/// The unfinished operation of the page's cluster, as page context.
#[derive(Clone, Copy)]
pub(crate) struct CurrentOperation(pub(crate) Memo<Option<PendingOperation>>);

impl CurrentOperation {
    pub(super) fn provide(view: ClusterSignal, initial: Option<PendingOperation>) {
        provide_context(Self(pending_operation::follow(initial, memo(move || view.with(|v| v.operation.clone())))));
    }
}

pub(super) fn panel(view: ClusterSignal) -> AnyView {
    let (findings, operation) = (Findings::get(), expect_context::<CurrentOperation>().0);
    let polled = view.clone();
    let has_old_quorum = memo(move || {
        operation.get().is_some_and(|pending| polled.with(|view| has_old_quorum_returned(&pending.summary, view)))
    });
    let has_fault = memo(move || view.with(|v| v.health_reason().level() != HealthLevel::Healthy));
    let banner = memo(move || {
        let summary = operation.get().map(|pending| pending.summary);
        findings.list.with(|list| Banner::new(list, summary.as_ref(), has_fault.get()))
    });
    let is_shown = memo(move || banner.with(|banner| !banner.rows.is_empty()));
    let has_more = memo(move || banner.with(|banner| !banner.more.is_empty()));

    let key = |(index, row): &(usize, BannerRow)| match row {
        BannerRow::Operation => (*index, None),
        BannerRow::Finding(status) => (*index, Some(render_key(status))),
    };
    let severity = memo(move || banner.with(|banner| banner.operation_severity));
    let row = move |(index, row): &(usize, BannerRow)| {
        let variant = if *index == 0 { ButtonVariant::Primary } else { ButtonVariant::Plain };
        match row {
            BannerRow::Finding(status) => findings.row(status, variant),
            BannerRow::Operation => {
                let row = move || {
                    // Leptos can miss the change of a memo that is read after another one that derives from it.
                    let pending = operation.get()?;
                    Some(match has_old_quorum.get() {
                        true => pending_operation::old_quorum_row(&pending.summary.id, variant),
                        false => pending_operation::row(&pending, severity, variant),
                    })
                };
                view! { {move || row()} }.into_any()
            }
        }
    };
    let more = move || {
        let label = move || format::plural(banner.with(|banner| banner.more.len()), "more warning");
        let rows =
            keyed(move || banner.get().more, render_key, move |status| findings.row(status, ButtonVariant::Plain));
        view! { <details><summary>{move || label()}</summary><ul>{rows}</ul></details> }.boxed()
    };
    let section = move || {
        let rows = keyed(move || banner.get().rows.into_iter().enumerate().collect::<Vec<_>>(), key, row);
        view! { <section class="banner" aria-label="Findings"><ul>{rows}</ul>{move || has_more.get().then(more)}</section> }.boxed()
    };
    view! {
        <div aria-live="polite">{move || is_shown.get().then(section)}</div>
        <ProblemBox problem=findings.task.problem/>
    }
    .boxed()
}
