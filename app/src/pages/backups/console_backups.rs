//! Backups of the console's own database: schedule, status and list.
//!
//! The page tells the user what to store separately (the master key and any age identity). The browser's clock decides
//! whether a backup is overdue, so the alarm appears without a reload.

mod presentation;

use super::default_vault::default_vault_option;
use super::schedule_form::{browser_time_zone, cron_field, next_runs_preview};
use super::{cron, status_list};
use crate::clock::Clock;
use crate::components::clusters::findings::{enable_console_backups_button, recovery_sheet_link};
use crate::components::display::{
    Column, CopyBox, DataTable, Note, ProblemBox, Tone, panel_head, table_or_empty, time,
};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Field, Select, link_button, prevent_default};
use crate::components::layout::Toasts;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData, memo, refresh_signal};
use crate::error::AppError;
use crate::live::LiveStore;
use crate::pages::auth::settings;
use crate::rpc::console::ConsoleBackupsPage;
use crate::session::Session;
use crate::{routes, rpc};
use leptos::prelude::*;
use presentation::{row, status_messages, storage_warning};
use quorate_domain::backups::console_backup::{ConsoleBackups, NewConsoleSchedule};
use quorate_domain::backups::snapshots::{SnapshotState, Vault};
use quorate_domain::edits::EditVersion;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, Problem};

const COLUMNS: [Column; 6] = [
    Column::text("Created"),
    Column::text("State"),
    Column::text("Location"),
    Column::text("Name"),
    Column::number("Size"),
    Column::text("Created by"),
];
/// The default number of console backups to keep.
const DEFAULT_BACKUPS_TO_KEEP: &str = "14";

/// The console backups, updated from the event stream while the page is open.
#[derive(Clone, Copy)]
struct LiveConsoleBackups(RwSignal<ConsoleBackups>);

impl LiveConsoleBackups {
    fn new(backups: ConsoleBackups) -> Self {
        let state = Self(RwSignal::new(backups));
        let apply = move |message| {
            if matches!(message, LiveMessage::ConsoleBackups) {
                state.reload();
            }
        };
        LiveStore::get().keep_current(move || state.reload(), apply);
        state
    }

    fn reload(self) {
        refresh_signal(self.0, rpc::console::console_backups(), |page| page.backups);
    }

    fn status_view(self) -> AnyView {
        let clock = Clock::get();
        let lines = memo(move || self.0.with(|backups| status_messages(&backups.health, clock.now())));
        let lost = memo(move || self.0.with(|backups| backups.unprotected.join(", ")));
        let warning = move || {
            let text = format!("No copy outside the data directory: {}.", lost.get());
            view! { <div class="attention-line"><span>{text}</span>{enable_console_backups_button()}</div> }.boxed()
        };
        view! {
            {move || status_list(&lines.get())}
            {move || (!lost.read().is_empty()).then(warning)}
            {self.master_key_reminder()}
        }
        .into_any()
    }

    fn master_key_reminder(self) -> AnyView {
        let (task, can_confirm) = (RequestTask::new(), Session::get().can(Action::ManageHosts));
        let is_due = memo(move || can_confirm && self.0.with(|backups| backups.master_key_unsaved));
        let confirm = task.callback(move || async move {
            rpc::checklist::confirm_master_key_saved().await?;
            self.reload();
            Ok(())
        });
        let line = move || {
            view! {
                <div class="attention-line">
                    <span>"These backups cannot be restored without master.key. Copy it to another machine."</span>
                    <Button label="Mark as saved" busy=task.busy on_press=confirm/>
                </div>
                <ProblemBox problem=task.problem/>
            }
            .boxed()
        };
        view! { {move || is_due.get().then(line)} }.into_any()
    }
}

/// The summary panel on the Backups page.
pub(super) fn panel(page: ConsoleBackupsPage) -> AnyView {
    let state = LiveConsoleBackups::new(page.backups);
    view! {
        <section class="panel" aria-label="Console backups">
            {panel_head("Console backups", link_button(ButtonVariant::Plain, routes::CONSOLE_BACKUPS, "View console backups"))}
            {confirm_restore_note(state)}
            {state.status_view()}
        </section>
    }
    .boxed()
}

/// The console backups tab of the Settings page.
#[component]
pub(crate) fn ConsoleBackupsPage() -> AnyView {
    let data = PageData::new(rpc::console::console_backups);
    view! {
        {settings::header()}
        {load(data, content)}
    }
    .boxed()
}

fn content(page: ConsoleBackupsPage) -> AnyView {
    let can_manage = Session::get().can(Action::ManageSnapshots);
    let vaults = StoredValue::new(page.vaults);
    let state = LiveConsoleBackups::new(page.backups);
    let form = can_manage.then(|| ConsoleScheduleForm::new(vaults, state).view());
    let backup_button = can_manage.then(|| back_up_now_button(state));
    view! {
        <section class="panel" aria-label="Console backups">
            {panel_head("Console backups", backup_button)}
            {confirm_restore_note(state)}
            {state.status_view()}
            {restored_note(state)}
            <p class="muted">
                "A console backup contains clusters, hosts, users, operations and encrypted secrets. It does \
                 not contain "<code>"master.key"</code>
                ", which decrypts the secrets. Store the master key separately: a backup cannot be restored \
                 without it."
            </p>
            {table(state, vaults)}
        </section>
        {form}
        <section class="panel" aria-label="Restore the console">
            {panel_head("Restore the console", can_manage.then(recovery_sheet_link))}
            <p>"The recovery sheet lists the keys to keep, and the exact commands for your storage. Keep it away from this machine."</p>
            <CopyBox text="quorate restore --from s3://BUCKET/PREFIX --key master.key" label="Command"/>
            <p class="muted">"Operations that were in progress are paused after the restore. To create a backup from the \
             command line while the console is running:"</p>
            <CopyBox text="quorate backup --data-dir /var/lib/quorate --to COPY.db" label="Command"/>
        </section>
    }
    .boxed()
}

fn restored_note(state: LiveConsoleBackups) -> AnyView {
    let note = move || {
        state.0.with(|backups| {
            backups.restored.as_ref().map(|restored| {
                view! { <p>"This console was restored "{time::ago(restored.at)}" from a backup created "{time::ago(restored.backup_of)}"."</p> }
                    .boxed()
            })
        })
    };
    view! { {move || note()} }.into_any()
}

fn confirm_restore_note(state: LiveConsoleBackups) -> AnyView {
    let (task, can_confirm) = (RequestTask::new(), Session::get().can(Action::ManageHosts));
    let is_due = memo(move || {
        state.0.with(|backups| backups.restored.as_ref().is_some_and(|restored| restored.awaits_confirmation))
    });
    let confirm = task.callback(move || async move {
        rpc::console::confirm_console_restore().await?;
        state.reload();
        Ok(())
    });

    let note = move || {
        let button = can_confirm
            .then(|| view! { <Button label="Confirm that it is gone" busy=task.busy on_press=confirm/> }.into_any());
        view! {
            <Note tone=Tone::Risk title="The old console may still be running">
                <p>"This restored console cannot see the old console's locks, so it locks and reboots no host. An admin \
                 must confirm that the old console is stopped for good, and that its patch jobs have ended."</p>
                {button}
                <ProblemBox problem=task.problem/>
            </Note>
        }
        .boxed()
    };
    view! { {move || is_due.get().then(note)} }.into_any()
}

fn back_up_now_button(state: LiveConsoleBackups) -> AnyView {
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let on_press = task.callback(move || async move {
        let backup = rpc::console::back_up_console(None).await?;
        state.reload();
        if backup.state == SnapshotState::Good {
            toasts.show("Console backup created");
        }
        Ok(())
    });
    view! {
        <Button label="Back up now" busy=task.busy on_press=on_press/>
        <ProblemBox problem=task.problem/>
    }
    .into_any()
}

fn table(state: LiveConsoleBackups, vaults: StoredValue<Vec<Vault>>) -> AnyView {
    let rows = memo(move || {
        state.0.with(|backups| {
            vaults.with_value(|vaults| backups.backups.iter().map(|c| row(c, vaults)).collect::<Vec<_>>())
        })
    });
    let empty = ("No console backups yet", "Create a backup now and enable scheduled backups.");
    table_or_empty(rows, empty, move || {
        view! { <DataTable caption="Console backups" columns=&COLUMNS rows=rows/> }.into_any()
    })
}

#[derive(Clone, Copy)]
struct ConsoleScheduleForm {
    vaults: StoredValue<Vec<Vault>>,
    state: LiveConsoleBackups,
    vault: RwSignal<String>,
    cron: RwSignal<String>,
    time_zone: RwSignal<String>,
    keep: RwSignal<String>,
    enabled: RwSignal<bool>,
    version: StoredValue<EditVersion>,
    has_input: StoredValue<bool>,
    task: RequestTask,
    toasts: Toasts,
}

impl ConsoleScheduleForm {
    fn new(vaults: StoredValue<Vec<Vault>>, state: LiveConsoleBackups) -> Self {
        let text = RwSignal::new;
        let spec =
            state.0.with_untracked(|backups| backups.schedule.as_ref().map(|schedule| schedule.settings.clone()));
        let default_vault = vaults.with_value(|vaults| default_vault_option(vaults));
        let form = Self {
            vaults,
            state,
            vault: text(spec.as_ref().map_or(default_vault, |spec| spec.vault.to_string())),
            cron: text(spec.as_ref().map_or("0 2 * * *".to_owned(), |spec| spec.cron.clone())),
            time_zone: text(spec.as_ref().map_or("UTC".to_owned(), |spec| spec.time_zone.clone())),
            keep: text(spec.as_ref().map_or(DEFAULT_BACKUPS_TO_KEEP.to_owned(), |spec| spec.keep.to_string())),
            enabled: RwSignal::new(spec.as_ref().is_some_and(|spec| spec.enabled)),
            version: StoredValue::new(EditVersion::of(&spec)),
            has_input: StoredValue::new(false),
            task: RequestTask::new(),
            toasts: Toasts::get(),
        };
        // Only the browser knows its time zone, so set it after hydration.
        Effect::new(move |_| {
            if spec.is_none() {
                form.time_zone.set(browser_time_zone());
            }
        });
        // The button "Enable console backups" or another user can change the schedule while the form is shown.
        let stored =
            memo(move || state.0.with(|backups| backups.schedule.as_ref().map(|schedule| schedule.settings.clone())));
        Effect::new(move |_| {
            let Some(settings) = stored.get().filter(|_| !form.has_input.get_value()) else { return };
            form.version.set_value(EditVersion::of(&settings));
            form.keep.set(settings.keep.to_string());
            form.vault.set(settings.vault.to_string());
            form.cron.set(settings.cron);
            form.time_zone.set(settings.time_zone);
            form.enabled.set(settings.enabled);
        });
        form
    }

    fn to_request(self) -> Result<NewConsoleSchedule, Problem> {
        let text = |signal: RwSignal<String>| signal.read_untracked().trim().to_owned();
        let Ok(vault) = text(self.vault).parse() else {
            return Err(Problem::field("vault", "Select the backup storage"));
        };
        let Some(keep) = crate::format::parse_number(&text(self.keep)) else {
            return Err(Problem::field("keep", "Enter a whole number"));
        };
        Ok(NewConsoleSchedule {
            vault,
            cron: text(self.cron),
            time_zone: text(self.time_zone),
            keep,
            enabled: self.enabled.get_untracked(),
        })
    }

    fn view(self) -> AnyView {
        let submit = prevent_default(move || {
            self.task.run(move || async move {
                let spec = self.to_request().map_err(AppError)?;
                let saved = rpc::console::set_console_schedule(spec, self.version.get_value()).await?;
                let _ =
                    (self.version.try_set_value(EditVersion::of(&saved.settings)), self.has_input.try_set_value(false));
                self.toasts.show("The schedule was saved");
                self.state.reload();
                Ok(())
            });
        });
        let options: Vec<(String, String)> = self
            .vaults
            .with_value(|vaults| vaults.iter().map(|vault| (vault.id.to_string(), vault.name.clone())).collect());
        let vault_warning = memo(move || {
            let id = self.vault.get();
            self.vaults.with_value(|vaults| {
                vaults.iter().find(|v| v.id.as_str() == id).map(storage_warning).unwrap_or_default()
            })
        });
        view! {
            <section class="panel panel-narrow" aria-label="Schedule">
                <h2>"Schedule"</h2>
                <form class="form" on:submit=submit on:input=move |_| self.has_input.set_value(true)>
                    <CheckBox label="Back up the console automatically" name="copies_enabled" value=self.enabled/>
                    {cron_field("Frequency", "copies", &cron::SNAPSHOT_PRESETS, self.cron, self.task.field_error("cron"))}
                    <Field label="Time zone" name="copies_time_zone" value=self.time_zone hint="IANA name, such as Europe/Berlin or UTC" error=self.task.field_error("time_zone")/>
                    {next_runs_preview(self.cron, self.time_zone)}
                    <Select label="Backup storage" name="copies_vault" value=self.vault options=options error=self.task.field_error("vault")/>
                    <p class="field-hint" role="status">{move || vault_warning.get()}</p>
                    <Field label="Backups to keep" name="copies_keep" kind="number" value=self.keep error=self.task.field_error("keep") hint="Older console backups are deleted. Those taken after changes count separately."/>
                    <ProblemBox problem=self.task.general_error()/>
                    <div class="form-actions"><Button label="Save" variant=ButtonVariant::Primary submit=true busy=self.task.busy/></div>
                </form>
            </section>
        }
        .boxed()
    }
}
