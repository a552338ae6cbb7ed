//! The setup checklist above the cluster list.

use crate::components::RequestTask;
use crate::components::clusters::findings::recovery_sheet_link;
use crate::components::display::{ProblemBox, Tone, badge, panel_head};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::data::{BoxedView, refresh_signal};
use crate::session::Session;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::checklist::Checklist;
use quorate_domain::{Action, ClusterId};

const TITLE: &str = "Setup checklist";

/// `cluster` is the cluster whose first snapshot the checklist offers.
pub(super) fn panel(checklist: Option<Checklist>, cluster: Option<ClusterId>) -> AnyView {
    let (state, task) = (RwSignal::new(checklist), RequestTask::new());
    let dismiss = task.callback(move || async move {
        rpc::checklist::dismiss_checklist().await?;
        let _ = state.try_set(None);
        Ok(())
    });
    let confirm = task.callback(move || async move {
        let updated = rpc::checklist::confirm_master_key_saved().await?;
        let _ = state.try_set(updated);
        Ok(())
    });
    let content = move |checklist: Checklist| {
        let dismiss_button =
            view! { <Button label="Dismiss checklist" variant=ButtonVariant::Bare on_press=dismiss/> }.into_any();
        view! {
            <section class="panel" aria-label=TITLE>
                {panel_head(TITLE, dismiss_button)}
                <ol class="checklist">{steps(checklist, cluster.as_ref(), confirm)}</ol>
                <ProblemBox problem=task.problem/>
            </section>
        }
        .boxed()
    };
    view! { {move || state.get().map(&content)} }.into_any()
}

/// Reminds the only user, on the page where the installation of the first cluster ends.
pub(in crate::pages) fn invitation_prompt() -> AnyView {
    let prompt = RwSignal::new(false);
    if Session::get().can(Action::ManageHosts) {
        let is_due = |checklist: Option<Checklist>| checklist.is_some_and(|checklist| !checklist.colleague);
        Effect::new(move |_| refresh_signal(prompt, rpc::checklist::get_checklist(), is_due));
    }

    let line = || {
        view! {
            <div class="next-step">
                <p>"You are the only user of this console."</p>
                {link_button(ButtonVariant::Plain, routes::USERS, "Invite a colleague")}
                {link_button(ButtonVariant::Bare, routes::FLEET, "View the setup checklist")}
            </div>
        }
        .boxed()
    };
    view! { {move || prompt.get().then(line)} }.into_any()
}

/// The first open step is the page's primary button. A step shows its hint and its other buttons until it is done.
fn steps(checklist: Checklist, cluster: Option<&ClusterId>, confirm: Callback<()>) -> Vec<AnyView> {
    let mut is_next = true;
    let mut step = |done: bool, href: &str, title: &'static str, hint: &'static str, action: Option<AnyView>| {
        let (tone, status) = if done { (Tone::Ok, "Done") } else { (Tone::Quiet, "To do") };
        let class = (!done && std::mem::take(&mut is_next)).then(|| ButtonVariant::Primary.class());
        let (href, details) =
            (href.to_owned(), (!done).then(|| view! { <span class="muted">{hint}</span>{action} }.boxed()));
        view! { <li>{badge(tone, status.to_owned())}<a class=class href=href>{title}</a>{details}</li> }.boxed()
    };

    let adopt = link_button(ButtonVariant::Plain, routes::ADOPT, "Adopt an existing cluster");
    let confirm_button = view! { {recovery_sheet_link()}<Button label="Mark as saved" on_press=confirm/> }.into_any();
    let snapshots = cluster.map_or(routes::BACKUPS.to_owned(), routes::cluster_backups);
    vec![
        step(checklist.hosts, routes::ADD_HOSTS, "Add hosts", "The console manages etcd on them over SSH.", None),
        step(checklist.cluster, routes::INSTALL, "Install a cluster", "", Some(adopt)),
        step(checklist.snapshot, &snapshots, "Take a snapshot", "", None),
        step(checklist.colleague, routes::USERS, "Invite a colleague", "", None),
        step(
            checklist.remote_backups,
            if checklist.remote_backups { routes::BACKUPS } else { routes::SET_UP_STORAGE },
            "Schedule backups outside this machine",
            "Add an S3 bucket as the default storage for snapshot schedules.",
            None,
        ),
        step(
            checklist.console_backups,
            routes::CONSOLE_BACKUPS,
            "Back up the console",
            "It has the only copy of the CA keys. New storage offers console backups.",
            None,
        ),
        step(checklist.channel, routes::NOTIFICATIONS, "Add a notification channel", "", None),
        step(
            checklist.master_key,
            routes::CONSOLE_BACKUPS,
            "Save the master key",
            "Copy master.key and the recovery sheet's other keys to another machine.",
            Some(confirm_button),
        ),
    ]
}
