//! What people note about a cluster: its labels, and that somebody works on it. Invariant: whoever is kept off reads by whom, why and
//! until when; what is silenced is said to be.

use crate::{
    clock::Clock,
    components::{
        button::{Button, Look},
        dialog::Dialog,
        field::{Field, Select},
        form::{form, yes_or_cancel},
        icon::Icon,
        labels::{Save, label_form, label_list},
        sure::Sure,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, memo},
    format,
    live::ClusterSignal,
    rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    Action, ClusterId, Timestamp,
    fleet::{Maintenance, Phase},
};
use std::sync::Arc;

/// Minutes that are offered.
const MINUTES: [u32; 7] = [30, 60, 120, 240, 480, 1440, 4320];

/// `Maintenance window by anna until 14:00 UTC (2 h left): disks`; none when it is over.
fn words(maintenance: &Maintenance, now: Timestamp) -> Option<String> {
    let Maintenance { from, until, reason, actor, .. } = maintenance;
    let left = format::age(until.since(now));
    Some(match maintenance.phase(now) {
        Phase::Active => {
            format!("Maintenance window by {actor} until {} ({left} left): {reason}", minute(*until))
        }
        Phase::Planned => {
            format!("Maintenance window by {actor} from {} to {}: {reason}", minute(*from), minute(*until))
        }
        Phase::Over => return None,
    })
}

/// `2026-11-23 18:17 UTC`.
fn minute(at: Timestamp) -> String {
    at.to_utc_text().chars().take(16).collect::<String>() + " UTC"
}

/// The banner of a maintenance, with the button that ends it.
pub(super) fn banner(view: ClusterSignal) -> AnyView {
    let clock = Clock::get();
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let said = memo(move || {
        let now = clock.now();
        view.with(|v| v.notes.maintenance.as_ref().and_then(|m| Some((words(m, now)?, m.phase(now) == Phase::Active))))
    });
    let may = Session::get().may_in(Some(&id.get_value()), Action::TendClusters);
    let (open, task, toasts) = (RwSignal::new(false), Task::new(), Toasts::get());
    let end = Callback::new(move |()| {
        task.run(move || async move {
            rpc::fleet::end_maintenance(id.get_value()).await?;
            toasts.say("Maintenance window ended");
            let _ = open.try_set(false);
            Ok(())
        });
    });
    let note = move || {
        let (text, active) = said.get()?;
        let more = active.then_some("Alerts are silenced, and other users cannot start operations on this cluster.");
        let button = may.then(|| {
            let press = Callback::new(move |()| open.set(true));
            view! { <div class="form-actions"><Button label="End maintenance window…" on_press=press/></div> }.boxed()
        });
        let body = view! { <div><p class="note-title">{text}</p><p>{more}</p>{button}</div> }.boxed();
        Some(view! { <div class="note tone-info">{Icon::Info.view()}{body}</div> })
    };
    view! {
        <div role="status">{move || note()}</div>
        <Sure open=open title="End the maintenance window?" yes="End window" look=Look::Primary task=task on_yes=end>
            <p>"Alerts resume immediately, and other users can start operations. Notify anyone who is working on \
             this cluster."</p>
        </Sure>
    }
    .boxed()
}

/// A cluster's labels in its head.
pub(super) fn labels(view: ClusterSignal) -> AnyView {
    label_list(memo(move || view.with(|v| v.notes.labels.clone())))
}

/// The dialogs that edit labels and schedule a maintenance window.
pub(super) fn dialogs(view: ClusterSignal, labelling: RwSignal<bool>, maintaining: RwSignal<bool>) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let form = move || {
        let save: Save = Arc::new(move |labels| Box::pin(rpc::fleet::set_labels(id.get_value(), labels)));
        view.with_untracked(|v| label_form(&v.notes.labels, labelling, save))
    };
    view! {
        <Dialog open=labelling title="Labels">{form()}</Dialog>
        <Dialog open=maintaining title="Maintenance window">{maintenance_form(id, maintaining)}</Dialog>
    }
    .boxed()
}

fn maintenance_form(id: StoredValue<ClusterId>, open: RwSignal<bool>) -> AnyView {
    let (after, lasts, reason) =
        (RwSignal::new("0".to_owned()), RwSignal::new("60".to_owned()), RwSignal::new(String::new()));
    let (task, toasts) = (Task::new(), Toasts::get());
    let submit = Callback::new(move |()| {
        task.run(move || async move {
            let minutes = |of: RwSignal<String>| of.with_untracked(|text| text.parse().unwrap_or_default());
            rpc::fleet::set_maintenance(id.get_value(), minutes(after), minutes(lasts), reason.get_untracked()).await?;
            toasts.say("Maintenance window scheduled");
            let _ = open.try_set(false);
            Ok(())
        });
    });
    let option =
        |word: &str, minutes: u32| (minutes.to_string(), format!("{word}{}", format::age(u64::from(minutes) * 60_000)));
    let begins: Vec<(String, String)> =
        [("0".to_owned(), "now".to_owned())].into_iter().chain(MINUTES.map(|m| option("in ", m))).collect();
    let lengths: Vec<(String, String)> = MINUTES.map(|m| option("", m)).into_iter().collect();
    let fields = view! {
        <p>"During the window, alerts are silenced and other users cannot start operations on this cluster. \
         Snapshots continue. Restore drills and scheduled defragmentation do not start."</p>
        <Select label="Start" name="maintenance_begins" value=after options=begins error=task.field("from")/>
        <Select label="Duration" name="maintenance_lasts" value=lasts options=lengths error=task.field("until")/>
        <Field label="Reason" name="maintenance_reason" value=reason error=task.field("reason") hint="Shown to other users"/>
    };
    form(task, submit, fields.into_any(), yes_or_cancel("Schedule", task, open))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::UserId;

    #[test]
    fn whoever_is_kept_off_reads_by_whom_until_when_and_why() {
        let maintenance = Maintenance {
            from: Timestamp(1_700_000_000_000),
            until: Timestamp(1_700_007_200_000),
            reason: "disks".into(),
            actor: "anna".into(),
            user: UserId::from_random([1; 10]),
        };
        let at = |millis| words(&maintenance, maintenance.from.plus_millis(millis));
        assert_eq!(at(0).as_deref(), Some("Maintenance window by anna until 2023-11-15 00:13 UTC (2 h left): disks"));
        assert_eq!(
            at(-1000).as_deref(),
            Some("Maintenance window by anna from 2023-11-14 22:13 UTC to 2023-11-15 00:13 UTC: disks")
        );
        assert_eq!(at(7_200_000), None);
    }
}
