//! What is done with the hosts on screen together: looked at, and labelled. Invariant: a button says how many hosts it is about, and
//! those are the ones that the filter lets through; how far a look is comes from the console, to every tab alike.

use super::{find::Asked, rows::Judged};
use crate::{
    components::{
        button::{Button, Look},
        dialog::Dialog,
        field::Field,
        form::{form, yes_or_cancel},
        labels::words,
        problem::ProblemBox,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, memo},
    format,
    live::Live,
    rpc,
    session::Session,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Action, HostId,
    fleet::{HostSweep, HostsWanted},
    live::LiveMessage,
};

/// `34 of 100 hosts looked at, 2 in vain`.
fn progress_words(sweep: HostSweep) -> String {
    let failed = if sweep.failed == 0 { String::new() } else { format!(", {} failed", sweep.failed) };
    format!("{} of {} checked{failed}", sweep.done, format::plural(sweep.of as usize, "host"))
}

/// What is said once it has ended.
fn end_words(sweep: HostSweep) -> String {
    if sweep.done < sweep.of { format!("Cancelled: {}", progress_words(sweep)) } else { progress_words(sweep) }
}

/// How far the look at many hosts is, as the console tells it.
pub(super) fn follow(first: HostSweep) -> RwSignal<HostSweep> {
    let (sweep, toasts) = (RwSignal::new(first), Toasts::get());
    let take = move |new: HostSweep| {
        let before = sweep.try_get_untracked().unwrap_or_default();
        if before.running && !new.running {
            toasts.say(end_words(new));
        }
        let _ = sweep.try_set(new);
    };
    let reload = move || {
        spawn_local(async move {
            // A message that arrives during the request is newer than the response.
            let before = sweep.try_get_untracked();
            if let Ok(now) = rpc::many_hosts::sweep().await
                && sweep.try_get_untracked() == before
            {
                take(now);
            }
        });
    };
    Live::get().keep_current(reload, move |message| {
        if let LiveMessage::HostSweep { sweep } = message {
            take(sweep);
        }
    });
    sweep
}

/// The buttons, while nothing goes on, and else how far it is. `shown` are the hosts that the filter lets through.
pub(super) fn actions(asked: Asked, shown: Memo<Vec<Judged>>, sweep: RwSignal<HostSweep>) -> AnyView {
    let session = Session::get();
    let (check, label) = (session.may(Action::CheckHosts), session.may(Action::ManageHosts));
    let count = memo(move || shown.with(Vec::len));
    let filtered = memo(move || asked.query.with(|query| !query.trim().is_empty()));
    let which = move |verb: &str| match (filtered.get(), count.get()) {
        (false, _) => format!("{verb} all"),
        (true, n) => format!("{verb} {n} shown"),
    };
    let none = Signal::derive(move || count.get() == 0);
    let task = Task::new();
    let begin = Callback::new(move |()| {
        let filter = asked.query.get_untracked();
        let wanted = HostsWanted { hosts: None, filter: (!filter.trim().is_empty()).then_some(filter) };
        task.run(move || {
            let wanted = wanted.clone();
            async move {
                let _ = sweep.try_set(rpc::many_hosts::check_hosts(wanted).await?);
                Ok(())
            }
        });
    });
    let labelling = RwSignal::new(false);
    let title = Signal::derive(move || format!("Label {}", format::plural(count.get(), "host")));
    let ids = move || shown.with_untracked(|shown| shown.iter().map(|judged| judged.host.id.clone()).collect());
    let running = memo(move || sweep.with(|sweep| sweep.running));
    let label_words = Signal::derive(move || format!("{}…", which("Label")));
    let check_words = Signal::derive(move || which("Check"));
    view! {
        <div class="many">
            {move || if running.get() {
                progress(sweep, check)
            } else {
                check.then(|| view! { <Button label=check_words busy=task.busy disabled=none on_press=begin/> }).into_any()
            }}
            {label.then(|| view! {
                <Button label=label_words look=Look::Bare disabled=none on_press=Callback::new(move |()| labelling.set(true))/>
                <Dialog open=labelling title=title>{move || label_form(ids(), labelling)}</Dialog>
            })}
            <ProblemBox problem=task.problem/>
        </div>
    }
    .boxed()
}

fn progress(sweep: RwSignal<HostSweep>, may: bool) -> AnyView {
    let task = Task::new();
    let cancel = Callback::new(move |()| {
        task.run(move || async move {
            rpc::many_hosts::cancel_host_sweep().await?;
            Ok(())
        });
    });
    let text = move || progress_words(sweep.get());
    let (done, of) =
        (move || sweep.with(|sweep| sweep.done.to_string()), move || sweep.with(|sweep| sweep.of.to_string()));
    view! {
        <div class="sweep">
            <span>{move || text()}</span>
            <progress aria-label="Hosts checked" value={move || done()} max={move || of()}></progress>
            {may.then(|| view! { <Button label="Cancel" busy=task.busy on_press=cancel/> })}
            <ProblemBox problem=task.problem/>
        </div>
    }
    .boxed()
}

/// Labels for those hosts that were on screen when it was opened.
fn label_form(hosts: Vec<HostId>, open: RwSignal<bool>) -> AnyView {
    let (set, drop) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let (task, toasts) = (Task::new(), Toasts::get());
    let submit = Callback::new(move |()| {
        let hosts = hosts.clone();
        task.run(move || {
            let wanted = HostsWanted { hosts: Some(hosts.clone()), filter: None };
            async move {
                let changed = rpc::many_hosts::label_hosts(wanted, words(set), words(drop)).await?;
                toasts.say(format!("Labels updated on {}", format::plural(changed as usize, "host")));
                let _ = open.try_set(false);
                Ok(())
            }
        });
    });
    let fields = view! {
        <Field label="Set" name="set_labels" value=set mono=true error=task.field("set")
            placeholder="env=prod rack=4a" hint="key=value, separated by spaces. Existing values for these keys are replaced. Other labels are kept."/>
        <Field label="Remove" name="drop_labels" value=drop mono=true error=task.field("drop")
            placeholder="rack" hint="Label keys, separated by spaces."/>
    };
    form(task, submit, fields.into_any(), yes_or_cancel("Label", task, open))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_look_says_how_far_it_is_and_how_it_ended() {
        let sweep = HostSweep { done: 34, of: 100, failed: 0, running: true };
        assert_eq!(progress_words(sweep), "34 of 100 hosts checked");
        let ended = HostSweep { failed: 2, running: false, ..sweep };
        assert_eq!(end_words(ended), "Cancelled: 34 of 100 hosts checked, 2 failed");
        assert_eq!(end_words(HostSweep { done: 100, ..ended }), "100 of 100 hosts checked, 2 failed");
    }
}
