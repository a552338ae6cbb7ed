//! The note that is shown while a plan is being created, with the hosts that the planner is waiting for.

use crate::clock::sleep;
use crate::components::RequestTask;
use crate::components::display::{Note, Tone};
use crate::data::{BoxedView, memo};
use crate::rpc;
use leptos::prelude::*;
use leptos::task::spawn_local;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Shows the note while `task` is busy.
pub(super) fn note_while_busy(task: RequestTask) -> AnyView {
    let content = move || task.busy.get().then(|| note("Running the checks. Creating a plan changes nothing."));
    view! { <div role="status">{move || content()}</div> }.boxed()
}

/// Shows the note until it is unmounted. `default_text` is shown while no SSH call is pending.
pub(super) fn note(default_text: &'static str) -> AnyView {
    let progress_message = RwSignal::new(None::<String>);
    Effect::new(move |_| spawn_local(poll_planning_progress(progress_message)));
    // The memo keeps screen readers from announcing the same text after each poll.
    let text = memo(move || progress_message.get().unwrap_or_else(|| default_text.to_owned()));
    view! { <Note tone=Tone::Busy title="Creating the plan"><p>{move || text.get()}</p></Note> }.into_any()
}

async fn poll_planning_progress(progress_message: RwSignal<Option<String>>) {
    loop {
        sleep(POLL_INTERVAL).await;
        if progress_message.try_with_untracked(|_| ()).is_none() {
            return;
        }
        // If the console cannot be reached, the plan request fails too and reports the error.
        let message = rpc::planning::planning_progress().await.ok().and_then(|pending| pending.message());
        let _ = progress_message.try_set(message);
    }
}
