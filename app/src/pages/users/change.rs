//! What an admin changes of a user: role, state, password, second factor, sessions. Invariant: whatever takes something away for
//! good asks first; the own account is another admin's to change.

use super::{Shown, role_options, show};
use crate::{
    components::{
        button::{Button, Look},
        field::Select,
        problem::ProblemBox,
        sure::Sure,
        task::Task,
        toast::Toasts,
    },
    data::Boxed,
    error::AppError,
    pages::settings::sessions,
    rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    Role, UserId,
    users::{SessionSummary, UserState, UserSummary},
};
use std::{future::Future, pin::Pin};

type Work = Pin<Box<dyn Future<Output = Result<(), AppError>>>>;

/// What one of the buttons does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Does {
    SaveRole,
    Toggle,
    ResetPassword,
    ResetFactor,
    Delete,
}

/// The dialog's content and what it needs to do something.
#[derive(Clone, Copy)]
struct Change {
    id: StoredValue<UserId>,
    role: RwSignal<String>,
    disabled: bool,
    person: bool,
    task: Task,
    toasts: Toasts,
    shown: RwSignal<Option<Shown>>,
    again: Callback<()>,
    open: RwSignal<bool>,
}

/// All that can be changed of `user`.
pub(super) fn content(
    user: UserSummary,
    again: Callback<()>,
    shown: RwSignal<Option<Shown>>,
    open: RwSignal<bool>,
) -> AnyView {
    let own = Session::get().name() == user.name;
    let change = Change {
        id: StoredValue::new(user.id.clone()),
        role: RwSignal::new(user.role.to_string()),
        disabled: user.state == UserState::Disabled,
        person: user.kind.logs_in(),
        task: Task::new(),
        toasts: Toasts::get(),
        shown,
        again,
        open,
    };
    let (busy, invited) = (change.task.busy, user.state == UserState::Invited);
    let press = move |does| Callback::new(move |()| change.press(does));
    let deleting = RwSignal::new(false);
    let ask = Callback::new(move |()| deleting.set(true));
    let question = if invited { "Revoke this invitation?" } else { "Delete this user?" };
    view! {
        <div class="form">
            {own.then(|| view! { <p class="muted">"This is your account. Only another admin can change your role or state."</p> })}
            {user.provider.then(|| view! { <p class="muted">"The role is set from the identity provider's groups at each login."</p> })}
            <Select label="Role" name="role" value=change.role options=role_options(Role::Admin)/>
            <ProblemBox problem=change.task.problem/>
            <div class="form-actions">
                <Button label="Save role" look=Look::Primary busy=busy disabled=own on_press=press(Does::SaveRole)/>
                <Button label=if change.disabled { "Enable" } else { "Disable" } look=Look::Danger busy=busy disabled=own on_press=press(Does::Toggle)/>
                {(change.person && !user.provider).then(|| view! {
                    <Button label=if invited { "New invitation link" } else { "Reset password" } busy=busy disabled=own on_press=press(Does::ResetPassword)/>
                })}
                {user.second_factor.then(|| view! {
                    <Button label="Reset two-factor authentication" busy=busy disabled=own on_press=press(Does::ResetFactor)/>
                })}
                <Button label=if invited { "Revoke invitation…" } else { "Delete…" } look=Look::Danger busy=busy disabled=own on_press=ask/>
            </div>
            {change.person.then(|| sessions_of(change.id))}
            <Sure open=deleting title=question yes=if invited { "Revoke" } else { "Delete" } task=change.task on_yes=press(Does::Delete)>
                <p>"The user's sessions, one-time links and API tokens are revoked immediately. Their audit log \
                 events are kept."</p>
            </Sure>
        </div>
    }
    .boxed()
}

impl Change {
    fn press(self, does: Does) {
        self.task.run(move || -> Work { Box::pin(self.done(does)) });
    }

    async fn done(self, does: Does) -> Result<(), AppError> {
        let (id, mut code) = (self.id.get_value(), None);
        let words = match does {
            Does::SaveRole => {
                let wanted: Role = self.role.get_untracked().parse().unwrap_or(Role::Viewer);
                rpc::users::set_role(id, wanted).await?;
                "Role changed. The user's sessions ended."
            }
            Does::Toggle => {
                rpc::users::set_disabled(id, !self.disabled).await?;
                match (self.disabled, self.person) {
                    (true, true) => "User enabled",
                    (true, false) => "Service account enabled. Its tokens work again.",
                    (false, _) => "User disabled. Their sessions and tokens no longer work.",
                }
            }
            Does::ResetPassword => {
                code = Some(rpc::users::reset_password(id).await?);
                "New link created. The previous password or link no longer works."
            }
            Does::ResetFactor => {
                rpc::users::reset_second_factor(id).await?;
                "Two-factor authentication reset. The user's sessions ended."
            }
            Does::Delete => {
                rpc::users::delete_user(id).await?;
                "User deleted"
            }
        };
        self.toasts.say(words);
        let _ = self.open.try_set(false);
        self.again.try_run(());
        if let Some(code) = code {
            show(self.shown, code);
        }
        Ok(())
    }
}

/// The user's sessions, read when the dialog opens.
fn sessions_of(id: StoredValue<UserId>) -> AnyView {
    let all = RwSignal::new(None::<Vec<SessionSummary>>);
    let task = Task::new();
    let read = move || {
        task.run(move || async move {
            let found = rpc::users::sessions(id.get_value()).await?;
            let _ = all.try_set(Some(found));
            Ok(())
        });
    };
    read();
    let ending = Task::new();
    let end = Callback::new(move |session| {
        ending.run(move || {
            let session = Some(Clone::clone(&session));
            async move {
                rpc::users::end_session(id.get_value(), session).await?;
                read();
                Ok(())
            }
        });
    });
    let table = move || {
        let table = |all: Vec<SessionSummary>| {
            if all.is_empty() {
                return view! { <p class="muted">"No active sessions."</p> }.boxed();
            }
            sessions::table(&all, end)
        };
        all.get().map(table)
    };
    view! {
        <h3>"Sessions"</h3>
        <ProblemBox problem=task.problem/>
        <ProblemBox problem=ending.problem/>
        {move || table()}
    }
    .boxed()
}
