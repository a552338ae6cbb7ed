//! A host's event history, newest first, including the operations that used the host.
//!
//! Reloading never duplicates an event, and an operation is shown in its current state.

use crate::components::clusters::timeline::timeline_item;
use crate::components::display::{ProblemBox, Tone};
use crate::components::forms::{Button, ButtonVariant};
use crate::components::{RequestTask, keyed};
use crate::data::BoxedView;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::operations::host_history::{HistoryCursor, HostEvent, HostEventKind};

fn tone(event: &HostEvent) -> Tone {
    use HostEventKind as K;
    match event.kind {
        K::KeyChanged | K::Lost => Tone::Bad,
        K::Distrusted => Tone::Risk,
        K::Back | K::KeyBack | K::Trusted => Tone::Ok,
        K::Added | K::Edited | K::Labelled | K::Password | K::Machine | K::Etcd => Tone::Info,
        K::Operation => event.state.map_or(Tone::Info, Into::into),
    }
}

/// Whether a response with `count` events is a full page, so that older events may exist.
fn is_full_page(count: usize) -> bool {
    count >= rpc::bulk_hosts::EVENT_PAGE_SIZE as usize
}

/// The event's position in the history. Events without a valid position sort last.
fn position(event: &HostEvent) -> Option<HistoryCursor> {
    event.mark.parse().ok()
}

/// Merges `incoming` into `events`, newest first, replacing duplicates.
pub(super) fn merge(events: &mut Vec<HostEvent>, incoming: Vec<HostEvent>) {
    events.retain(|existing| incoming.iter().all(|event| event.mark != existing.mark));
    events.extend(incoming);
    events.sort_by_key(|event| std::cmp::Reverse(position(event)));
}

pub(super) fn panel(id: HostId, events: RwSignal<Vec<HostEvent>>) -> AnyView {
    let task = RequestTask::new();
    let has_more = RwSignal::new(is_full_page(events.with_untracked(Vec::len)));
    let older = task.callback(move || async move {
        let before = events.with_untracked(|events| events.last().map(|event| event.mark.clone()));
        let older = rpc::bulk_hosts::host_events(id, before).await?;
        let _ = has_more.try_set(is_full_page(older.len()));
        let _ = events.try_update(|events| merge(events, older));
        Ok(())
    });
    let key = |event: &HostEvent| (event.mark.clone(), event.state);
    view! {
        <section class="panel" aria-label="History">
            <h2>"History"</h2>
            <ol class="timeline" tabindex="0" aria-label="Events, newest first">{keyed(move || events.get(), key, entry)}</ol>
            {move || has_more.get().then(|| view! { <Button label="Older" variant=ButtonVariant::Bare busy=task.busy on_press=older/> })}
            <ProblemBox problem=task.problem/>
        </section>
    }
    .boxed()
}

fn entry(event: &HostEvent) -> AnyView {
    let text = event.text.clone();
    let text = match &event.operation {
        Some(operation) => view! { <a href=routes::operation(operation)>{text}</a> }.into_any(),
        None => text.into_any(),
    };
    let state = event.state.map(|state| format!(" · {}", state.label()));
    let actor = (!event.actor.is_empty()).then(|| format!(" · by {}", event.actor));
    let text = view! { {text}<span class="muted">{state}{actor}</span> }.into_any();
    timeline_item(tone(event), text, event.at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::operations::OperationState;

    fn event(mark: &str, state: Option<OperationState>) -> HostEvent {
        let kind = if state.is_some() { HostEventKind::Operation } else { HostEventKind::Back };
        let (actor, text) = (String::new(), String::new());
        HostEvent { mark: mark.into(), at: Timestamp(0), kind, actor, text, operation: None, state }
    }

    #[test]
    fn merging_host_events_replaces_updated_operations_and_sorts_newest_first() {
        let mut events = vec![event("9-o-1", Some(OperationState::Running)), event("5-e-3", None)];
        merge(&mut events, vec![event("10-e-4", None), event("9-o-1", Some(OperationState::Done))]);
        merge(&mut events, vec![event("5-e-2", None)]);
        let marks: Vec<&str> = events.iter().map(|event| event.mark.as_str()).collect();
        assert_eq!(marks, ["10-e-4", "9-o-1", "5-e-3", "5-e-2"]);
        assert_eq!(tone(&events[1]), Tone::Ok);
    }
}
