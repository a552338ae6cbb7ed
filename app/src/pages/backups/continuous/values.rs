//! The dialog that compares a key before and after a range of revisions.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::display::diff::diff_view;
use crate::components::forms::{Button, close_dialog_button};
use crate::components::keys::key_difference::describe_diff;
use crate::components::layout::{Dialog, dialog_open_signal};
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::backups::continuous::{ChangeRange, RecordedChange};
use quorate_domain::keys::Key;

pub(super) fn dialog(cluster: StoredValue<ClusterId>, selected: RwSignal<Option<(ChangeRange, Key)>>) -> AnyView {
    let open = dialog_open_signal(selected);
    let content = move || selected.get().map(|(range, key)| comparison_view(cluster.get_value(), range, key, open));
    view! { <Dialog open=open title="Value comparison">{move || content()}</Dialog> }.into_any()
}

fn comparison_view(cluster: ClusterId, range: ChangeRange, key: Key, open: RwSignal<bool>) -> AnyView {
    let (task, change) = (RequestTask::new(), RwSignal::new(None::<RecordedChange>));
    let name = key.to_string();
    let revisions = format!("Revision {} compared with {}", range.from_revision.0.saturating_sub(1), range.to_revision);
    let request = StoredValue::new((cluster, range, key));
    let load = move |reveal: bool| {
        let (cluster, range, key) = request.get_value();
        task.load(change, move || rpc::continuous_backup::read_recorded_change(cluster, range, key, reveal));
    };
    Effect::new(move |_| load(false));
    let reveal = Callback::new(move |()| load(true));
    let details = move || {
        change.get().map(|change| {
            let outcome = match (change.before.is_some(), change.after.is_some()) {
                (true, true) => "Updated",
                (true, false) => "Deleted",
                (false, true) => "Created",
                (false, false) => "Created and deleted",
            };
            match change.diff {
                Some(diff) => {
                    let text = format!("{outcome}: {}", describe_diff(&diff));
                    view! { <p>{text}</p> {diff_view(&diff.lines)} }.into_any()
                }
                None => {
                    let text = format!("{outcome}. The value is masked. Revealing it is recorded in the audit log.");
                    view! { <p>{text}</p> <p><Button label="Reveal" busy=task.busy on_press=reveal/></p> }.into_any()
                }
            }
        })
    };
    view! {
        <div class="form change-values">
            <p><bdi><code>{name}</code></bdi></p>
            <p class="muted" role="status">{revisions}{move || task.busy.get().then_some(". Loading…")}</p>
            <ProblemBox problem=task.problem/>
            {move || details()}
            <div class="form-actions">{close_dialog_button("Close", open)}</div>
        </div>
    }
    .boxed()
}
