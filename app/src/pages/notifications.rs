//! The settings page that lists notification channels with the state of their deliveries.

mod editor;

use crate::components::display::{
    Cell, Column, DataTable, ProblemBox, Row, RowAction, Tone, panel_head, table_or_empty, text_note,
};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog};
use crate::components::layout::{Toasts, dialog_open_signal};
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData, memo, refresh_signal};
use crate::pages::auth::settings;
use crate::rpc;
use editor::ChannelToEdit;
use leptos::prelude::*;
use quorate_domain::notifications::Channel;
use quorate_domain::{ProblemKind, Severity};
use std::convert::identity;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

const COLUMNS: [Column; 8] = [
    Column::text("Name"),
    Column::text("Type"),
    Column::text("Destination"),
    Column::text("Alerts"),
    Column::text("State"),
    Column::number("Pending"),
    Column::text("Last delivery"),
    Column::actions(),
];

#[component]
pub(crate) fn NotificationChannels() -> AnyView {
    let data = PageData::new(rpc::notifications::channels);
    view! {
        {settings::header()}
        {load(data, panel)}
    }
    .boxed()
}

/// The form for another page. Each write to `request` opens it.
pub(crate) fn add_channel_dialog(request: RwSignal<bool>, on_added: Callback<()>) -> AnyView {
    let editing = RwSignal::new(None);
    let dialog = editor::dialog(editing, on_added);
    Effect::new(move |_| editing.set(request.get().then_some(ChannelToEdit(None))));
    dialog
}

fn row(channel: &Channel) -> Row {
    let (tone, state) = match (channel.failing_since, channel.last_delivered_at) {
        (Some(_), _) => (Tone::Bad, "failing"),
        (None, Some(_)) => (Tone::Ok, "working"),
        (None, None) => (Tone::Quiet, "untested"),
    };
    let settings = &channel.settings;
    let severity = if settings.min_severity == Some(Severity::Critical) { "Critical" } else { "All" };
    let alerts = match settings.labels.as_slice() {
        [] => severity.to_owned(),
        labels => format!("{severity} with {}", labels.join(" ")),
    };
    let action = |id, label| RowAction { id, label };
    let cells = vec![
        Cell::Text(channel.name.clone()),
        Cell::Text(channel.kind.label().into()),
        Cell::Mono(settings.target.clone()),
        Cell::Text(alerts),
        Cell::badge(tone, state),
        Cell::count(channel.pending.into()),
        channel.last_delivered_at.map_or(Cell::Empty, Cell::Ago),
        Cell::Actions(vec![action("test", "Test"), action("edit", "Edit…"), action("delete", "Remove…")]),
    ];
    Row { key: channel.id.to_string(), cells }
}

fn last_error(channel: &Channel) -> Option<String> {
    let since = crate::format::time(channel.failing_since?);
    Some(format!("{} has been failing since {since}. {}", channel.name, channel.last_error))
}

fn panel(channels: Vec<Channel>) -> AnyView {
    let channels = RwSignal::new(channels);
    let (editing, deleting) = (RwSignal::new(None::<ChannelToEdit>), RwSignal::new(None::<Channel>));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let reload = move || refresh_signal(channels, rpc::notifications::channels(), identity);
    Effect::new(move |_| {
        if let Ok(timer) = set_interval_with_handle(reload, REFRESH_INTERVAL) {
            on_cleanup(move || timer.clear());
        }
    });
    let on_change = Callback::new(move |()| reload());
    let test = move |channel: Channel| {
        task.run(move || async move {
            let Channel { id, name, .. } = channel;

            toasts.show(format!("Sending a test notification to {name}"));
            let sent = rpc::notifications::test_channel(id).await;
            reload();
            match sent {
                Ok(()) => toasts.show(format!("{name} accepted the test notification")),
                // The channel list shows the delivery error, so a toast is enough here.
                Err(error) if error.0.kind == ProblemKind::Unreachable => {
                    toasts.show(format!("The test of {name} failed"));
                }
                Err(error) => return Err(error),
            }
            Ok(())
        });
    };
    let on_action = Callback::new(move |(key, action): (String, &'static str)| {
        let channel =
            channels.with_untracked(|loaded| loaded.iter().find(|channel| channel.id.as_str() == key).cloned());
        let Some(channel) = channel else { return };
        match action {
            "test" => test(channel),
            "edit" => editing.set(Some(ChannelToEdit(Some(channel)))),
            _ => deleting.set(Some(channel)),
        }
    });
    let rows = memo(move || channels.with(|loaded| loaded.iter().map(row).collect::<Vec<_>>()));
    let errors = memo(move || channels.with(|loaded| loaded.iter().filter_map(last_error).collect::<Vec<_>>()));
    let error_note = |text: String| text_note(Tone::Bad, text);
    let empty = (
        "No notification channels",
        "Alerts appear only in the console. Add a channel to send them by webhook, chat, email or Alertmanager.",
    );
    let list = table_or_empty(rows, empty, move || {
        view! { <DataTable caption="Notification channels" columns=&COLUMNS rows=rows on_action=on_action/> }.into_any()
    });
    let add = Callback::new(move |()| editing.set(Some(ChannelToEdit(None))));
    view! {
        <section class="panel" aria-label="Notification channels">
            {panel_head("Notification channels", view! { <Button label="Add channel" variant=ButtonVariant::Primary on_press=add/> })}
            <ProblemBox problem=task.problem/>
            {move || errors.get().into_iter().map(error_note).collect_view()}
            {list}
        </section>
        {editor::dialog(editing, on_change)}
        {removal_dialog(deleting, on_change)}
    }
    .boxed()
}

fn removal_dialog(deleting: RwSignal<Option<Channel>>, on_change: Callback<()>) -> AnyView {
    let (open, task, toasts) = (dialog_open_signal(deleting), RequestTask::new(), Toasts::get());
    let title = Signal::derive(move || deleting.get().map(|c| format!("Remove {}?", c.name)).unwrap_or_default());
    let remove = task.callback_for_selected(deleting, move |channel| async move {
        rpc::notifications::delete_channel(channel.id).await?;
        toasts.show("Channel removed");
        let _ = deleting.try_set(None);
        on_change.try_run(());
        Ok(())
    });
    view! {
        <ConfirmDialog open=open title=title confirm_label="Remove" task=task on_confirm=remove>
            <p>"The console deletes this channel's credentials and its pending notifications."</p>
        </ConfirmDialog>
    }
    .boxed()
}
