//! The selectors of the result, and of the older result that it is compared with.

use super::SpacePage;
use super::location::SpaceLocation;
use crate::data::{BoxedView, memo};
use crate::format;
use leptos::prelude::*;
use quorate_domain::keys::space::SpaceSource;
use quorate_domain::{SnapshotId, Timestamp};

/// An option's value and label, and whether it is selected.
type Choice = (String, String, bool);

pub(super) fn selectors(page: SpacePage) -> AnyView {
    let results = memo(move || {
        let selected = page.location.get().snapshot;
        let all = page.with_report(|space, _| choices("Newest", &space.sources, Timestamp(i64::MAX), selected));
        all.filter(|_| page.is_cluster).unwrap_or_default()
    });
    let older = memo(move || {
        let selected = page.location.get().since;
        page.with_report(|space, report| {
            choices("Nearest to 7 days earlier", &space.sources, report.source.at, selected)
        })
        .unwrap_or_default()
    });
    let select_result: Select = |location, snapshot| (location.snapshot, location.since) = (snapshot, None);
    let select_older: Select = |location, snapshot| location.since = snapshot;
    view! {
        {selector(page, ("space-result", "Result"), results, select_result)}
        {selector(page, ("space-since", "Compare with"), older, select_older)}
    }
    .into_any()
}

/// The server's default, followed by the snapshots from before `end`.
fn choices(default: &str, sources: &[SpaceSource], end: Timestamp, selected: Option<SnapshotId>) -> Vec<Choice> {
    let mut choices = vec![(String::new(), default.to_owned(), selected.is_none())];
    for source in sources.iter().filter(|source| source.at < end) {
        if let Some(id) = &source.snapshot {
            choices.push((
                id.to_string(),
                format!("Snapshot of {}", format::time(source.at)),
                source.snapshot == selected,
            ));
        }
    }
    choices
}

/// Applies a choice to the location.
type Select = fn(&mut SpaceLocation, Option<SnapshotId>);

/// Hidden while the default is the only choice. The element survives a change of its options, and so keeps the focus.
fn selector(
    page: SpacePage,
    (id, label): (&'static str, &'static str),
    choices: Memo<Vec<Choice>>,
    select: Select,
) -> AnyView {
    let is_useful = memo(move || choices.with(Vec::len) > 1);
    let option = |(value, text, is_selected): Choice| {
        // An option ignores its attribute once a user has picked it.
        view! { <option value=value selected=is_selected prop:selected=is_selected>{text}</option> }.boxed()
    };
    let field = move || {
        view! {
            <div class="field">
                <label for=id>{label}</label>
                <select id=id on:change=move |event| page.replace(|at| select(at, event_target_value(&event).parse().ok()))>
                    {move || choices.get().into_iter().map(option).collect_view()}
                </select>
            </div>
        }
        .boxed()
    };
    view! { {move || is_useful.get().then(field)} }.into_any()
}
