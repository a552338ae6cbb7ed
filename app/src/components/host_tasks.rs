//! What is still to be done on hosts that were away when a member on them was removed: said where somebody looks for it, on
//! the host's page and on its cluster's. Invariant: the words say what the console will do by itself, and why it has not.

use super::{
    button::{Button, Look, link_button},
    icon::Icon,
    keyed::keyed,
    sure::Sure,
    task::Task,
    time::ago,
    toast::Toasts,
};
use crate::{
    data::{Boxed, memo},
    routes, rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{Action, host_task::HostTask};

/// `When lab3 is back: its etcd is stopped and disabled, its data set aside`.
fn title(task: &HostTask) -> String {
    if task.rescued {
        return format!(
            "Not fenced: until the console can reach {}, the old etcd there will serve stale data if it starts",
            task.host_name
        );
    }
    format!(
        "Cleanup pending: when {} is reachable, the console will stop and disable etcd and move its data aside",
        task.host_name
    )
}

/// The notes, one a task; `again` reads them anew.
pub(crate) fn host_tasks(tasks: Memo<Vec<HostTask>>, again: Callback<()>) -> AnyView {
    let (open, chosen) = (RwSignal::new(false), RwSignal::new(None::<HostTask>));
    let session = Session::get();
    let (run, manage) = (session.may(Action::RunDangerous), session.may(Action::ManageHosts));
    let task = Task::new();
    let toasts = Toasts::get();
    let forget = Callback::new(move |()| {
        let Some(HostTask { host, id, .. }) = chosen.get_untracked() else { return };
        task.run(move || {
            let (host, id) = (host.clone(), id.clone());
            async move {
                rpc::hosts::forget_host_task(host, id).await?;
                toasts.say("Task discarded. The host was not changed.");
                // The page may be gone by now.
                let _ = open.try_set(false);
                again.try_run(());
                Ok(())
            }
        });
    });
    let ask = Callback::new(move |task: HostTask| {
        chosen.set(Some(task));
        open.set(true);
    });
    let name = memo(move || chosen.with(|c| c.as_ref().map_or_else(String::new, |task| task.host_name.clone())));
    // What is said of a task is part of its key: a note is made anew when that changes.
    let key = |task: &HostTask| format!("{}{:?}{}", task.id, task.attempt, task.problem);
    view! {
        {keyed(move || tasks.get(), key, move |task| note(task, run, manage.then_some(ask)))}
        <Sure open=open title="Discard this task?" yes="Discard" task=task on_yes=forget>
            <p>"The console will not clean up "{move || name.get()}". etcd stays enabled on the host and starts when the host boots."</p>
        </Sure>
    }
    .boxed()
}

fn note(task: &HostTask, run: bool, forget: Option<Callback<HostTask>>) -> AnyView {
    let attempt = task.attempt.as_ref().map(|id| link_button(Look::Bare, routes::operation(id), "View operation"));
    let now = run.then(|| link_button(Look::Plain, routes::finish_removal(&task.host, &task.id), "Retry now"));
    let forget = forget.map(|ask| {
        let task = task.clone();
        let press = Callback::new(move |()| {
            ask.try_run(task.clone());
        });
        view! { <Button label="Discard task…" look=Look::Bare on_press=press/> }.into_any()
    });
    let problem = (!task.problem.is_empty()).then(|| view! { <p>{task.problem.clone()}</p> }.boxed());
    let (tone, icon, left) = match task.rescued {
        true => ("note tone-bad", Icon::Bad, "was excluded from the quorum recovery of"),
        false => ("note tone-risk", Icon::Risk, "was removed from"),
    };
    view! {
        <div class=tone>
            {icon.view()}
            <div>
                <p class="note-title">{title(task)}</p>
                <p>{format!("{} {left} {} ", task.member, task.cluster_name)}{ago(task.created_at)}"; its host was unreachable at the time."</p>
                {problem}
                <div class="form-actions">{now}{attempt}{forget}</div>
            </div>
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_note_says_what_will_happen_and_where() {
        let title = title(&sample::host_task());
        let mut fence = sample::host_task();
        fence.rescued = true;
        assert!(super::title(&fence).starts_with("Not fenced: until the console can reach lab3, the old etcd"));
        assert_eq!(
            title,
            "Cleanup pending: when lab3 is reachable, the console will stop and disable etcd and move its data aside"
        );
    }
}
