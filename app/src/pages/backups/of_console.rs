//! Copies of the console's own database: when they are made, how they stand, which there are. Invariant: what a person must keep
//! elsewhere (the master key, an age identity) is said where copies are set up; what is overdue is reckoned by this tab's clock, so that
//! it turns red without a reload.

mod told;

use super::{
    cron,
    schedule_form::{line, next_runs, own_time_zone},
    words as said,
};
use crate::{
    clock::Clock,
    components::{
        button::{Button, Look, link_button},
        copy::CopyBox,
        empty::empty_state,
        field::{CheckBox, Field, Select},
        load::load,
        problem::ProblemBox,
        table::{Column, DataTable},
        task::Task,
        time,
        toast::Toasts,
    },
    data::{Boxed, Data, memo},
    error::AppError,
    live::Live,
    pages::{page_head, settings},
    routes,
    rpc::{self, console::CopiesPage},
    session::Session,
};
use leptos::{ev, prelude::*, task::spawn_local};
use quorate_domain::{
    Action, Problem,
    console_backup::{ConsoleBackups, NewConsoleSchedule},
    live::LiveMessage,
    snapshots::{SnapshotState, Vault},
};
use told::{row, warning, words};

const COLUMNS: [Column; 6] = [
    Column::text("Created"),
    Column::text("State"),
    Column::text("Location"),
    Column::text("Name"),
    Column::number("Size"),
    Column::text("Created by"),
];
/// How many copies are kept unless somebody says otherwise.
const KEEP: &str = "14";

/// What is known, kept right for as long as the page is there.
#[derive(Clone, Copy)]
struct Known(RwSignal<ConsoleBackups>);

impl Known {
    fn new(copies: ConsoleBackups) -> Self {
        let known = Self(RwSignal::new(copies));
        let apply = move |message| {
            if matches!(message, LiveMessage::ConsoleBackups) {
                known.read_again();
            }
        };
        Live::get().keep_current(move || known.read_again(), apply);
        known
    }

    fn read_again(self) {
        spawn_local(async move {
            if let Ok(page) = rpc::console::console_backups().await {
                let _ = self.0.try_set(page.copies);
            }
        });
    }

    fn standing(self) -> AnyView {
        let clock = Clock::get();
        let lines = memo(move || self.0.with(|copies| words(&copies.health, clock.now())));
        view! { {move || said(&lines.get())} }.into_any()
    }
}

/// The panel of the page about all backups.
pub(super) fn panel(page: CopiesPage) -> AnyView {
    let known = Known::new(page.copies);
    view! {
        <section class="panel" aria-label="Console backups">
            <div class="panel-head">
                <h2>"Console backups"</h2>
                <div class="page-actions">{link_button(Look::Plain, routes::CONSOLE_COPIES, "View console backups")}</div>
            </div>
            {known.standing()}
        </section>
    }
    .boxed()
}

/// The page below the settings.
#[component]
pub(crate) fn ConsoleCopies() -> AnyView {
    let data = Data::new(rpc::console::console_backups);
    view! {
        {page_head("Settings", ().into_any())}
        {settings::tabs()}
        {load(data, content)}
    }
    .boxed()
}

fn content(page: CopiesPage) -> AnyView {
    let manage = Session::get().may(Action::ManageSnapshots);
    let vaults = StoredValue::new(page.vaults);
    let known = Known::new(page.copies);
    let form = manage.then(|| Form::new(vaults, known).view());
    let now = manage.then(|| copy_now(known));
    view! {
        <section class="panel" aria-label="Console backups">
            <div class="panel-head"><h2>"Console backups"</h2><div class="page-actions">{now}</div></div>
            {known.standing()}
            {restored(known)}
            <p class="muted">
                "A console backup contains clusters, hosts, users, operations and encrypted secrets. It does \
                 not contain "<code>"master.key"</code>
                ", which decrypts the secrets. Store the master key separately: a backup cannot be restored \
                 without it."
            </p>
            {table(known, vaults)}
        </section>
        {form}
        <section class="panel" aria-label="Restore the console">
            <h2>"Restore the console"</h2>
            <p>"If the console machine is lost, run this command on a new machine with the backup and the master key:"</p>
            <CopyBox text="quorate restore --data-dir /var/lib/quorate --from COPY.db --master-key master.key" what="Command"/>
            <p class="muted">"Operations that were in progress are paused after the restore. To create a backup from the \
             command line while the console is running:"</p>
            <CopyBox text="quorate backup --data-dir /var/lib/quorate --to COPY.db" what="Command"/>
        </section>
    }
    .boxed()
}

fn restored(known: Known) -> AnyView {
    let note = move || {
        known.0.with(|copies| {
            copies.restored.as_ref().map(|restored| {
                view! { <p>"This console was restored "{time::ago(restored.at)}" from a backup created "{time::ago(restored.backup_of)}"."</p> }
                    .boxed()
            })
        })
    };
    view! { {move || note()} }.into_any()
}

fn copy_now(known: Known) -> AnyView {
    let (task, toasts) = (Task::new(), Toasts::get());
    let press = Callback::new(move |()| {
        task.run(move || async move {
            let made = rpc::console::back_up_console(None).await?;
            known.read_again();
            if made.state == SnapshotState::Good {
                toasts.say("Console backup created");
            }
            Ok(())
        });
    });
    view! {
        <Button label="Back up now" busy=task.busy on_press=press/>
        <ProblemBox problem=task.problem/>
    }
    .into_any()
}

fn table(known: Known, vaults: StoredValue<Vec<Vault>>) -> AnyView {
    let rows = memo(move || {
        known.0.with(|copies| {
            vaults.with_value(|vaults| copies.backups.iter().map(|c| row(c, vaults)).collect::<Vec<_>>())
        })
    });
    let none = memo(move || rows.with(Vec::is_empty));
    let shown = move || {
        if none.get() {
            empty_state("No console backups yet", "Create a backup now and enable scheduled backups.", ().into_any())
        } else {
            view! { <DataTable caption="Console backups" columns=&COLUMNS rows=rows/> }.into_any()
        }
    };
    view! { {move || shown()} }.into_any()
}

/// The schedule's form.
#[derive(Clone, Copy)]
struct Form {
    vaults: StoredValue<Vec<Vault>>,
    known: Known,
    vault: RwSignal<String>,
    cron: RwSignal<String>,
    time_zone: RwSignal<String>,
    keep: RwSignal<String>,
    enabled: RwSignal<bool>,
    task: Task,
    toasts: Toasts,
}

impl Form {
    fn new(vaults: StoredValue<Vec<Vault>>, known: Known) -> Self {
        let text = RwSignal::new;
        let given = known.0.with_untracked(|copies| copies.schedule.as_ref().map(|schedule| schedule.given.clone()));
        let first = vaults.with_value(|all| all.first().map(|vault| vault.id.to_string()).unwrap_or_default());
        let form = Self {
            vaults,
            known,
            vault: text(given.as_ref().map_or(first, |given| given.vault.to_string())),
            cron: text(given.as_ref().map_or("0 2 * * *".to_owned(), |given| given.cron.clone())),
            time_zone: text(given.as_ref().map_or("UTC".to_owned(), |given| given.time_zone.clone())),
            keep: text(given.as_ref().map_or(KEEP.to_owned(), |given| given.keep.to_string())),
            enabled: RwSignal::new(given.as_ref().is_some_and(|given| given.enabled)),
            task: Task::new(),
            toasts: Toasts::get(),
        };
        // Only the browser knows its own; the server's HTML comes before.
        Effect::new(move |_| {
            if given.is_none() {
                form.time_zone.set(own_time_zone());
            }
        });
        form
    }

    fn given(self) -> Result<NewConsoleSchedule, Problem> {
        let text = |signal: RwSignal<String>| signal.read_untracked().trim().to_owned();
        let Ok(vault) = text(self.vault).parse() else {
            return Err(Problem::field("vault", "Select the backup storage"));
        };
        let Ok(keep) = text(self.keep).parse() else { return Err(Problem::field("keep", "Enter a whole number")) };
        Ok(NewConsoleSchedule {
            vault,
            cron: text(self.cron),
            time_zone: text(self.time_zone),
            keep,
            enabled: self.enabled.get_untracked(),
        })
    }

    fn view(self) -> AnyView {
        let submit = move |event: ev::SubmitEvent| {
            event.prevent_default();
            self.task.run(move || async move {
                let given = self.given().map_err(AppError)?;
                rpc::console::set_console_schedule(given).await?;
                self.toasts.say("The schedule was saved");
                self.known.read_again();
                Ok(())
            });
        };
        let options: Vec<(String, String)> =
            self.vaults.with_value(|all| all.iter().map(|vault| (vault.id.to_string(), vault.name.clone())).collect());
        let chosen = memo(move || {
            let id = self.vault.get();
            self.vaults.with_value(|all| all.iter().find(|v| v.id.as_str() == id).map(warning).unwrap_or_default())
        });
        view! {
            <section class="panel panel-narrow" aria-label="Schedule">
                <h2>"Schedule"</h2>
                <form class="form" on:submit=submit>
                    <CheckBox label="Back up the console automatically" name="copies_enabled" value=self.enabled/>
                    {line("Frequency", "copies", &cron::SNAPSHOTS, self.cron, self.task.field("cron"))}
                    <Field label="Time zone" name="copies_time_zone" value=self.time_zone hint="IANA name, such as Europe/Berlin or UTC" error=self.task.field("time_zone")/>
                    {next_runs(self.cron, self.time_zone)}
                    <Select label="Backup storage" name="copies_vault" value=self.vault options=options error=self.task.field("vault")/>
                    <p class="field-hint" role="status">{move || chosen.get()}</p>
                    <Field label="Backups to keep" name="copies_keep" kind="number" value=self.keep error=self.task.field("keep") hint="Older console backups in this storage are deleted. Snapshots are not affected."/>
                    <ProblemBox problem=self.task.general()/>
                    <div class="form-actions"><Button label="Save" look=Look::Primary submit=true busy=self.task.busy/></div>
                </form>
            </section>
        }
        .boxed()
    }
}
