//! The reauthentication dialog that precedes destructive actions.
//!
//! It asks for the password, and for a code if the user has a second factor. A user without a password enters a code or
//! logs in at the identity provider in another tab.
//!
//! There is one dialog per page. On success, the refused request is retried unchanged. Closing the dialog cancels the
//! retry and clears the fields.

use super::enrolment::CODE_HINT;
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant, Field, close_dialog_button, prevent_default};
use crate::components::layout::Dialog;
use crate::data::BoxedView;
use crate::session::{SecretInput, Session};
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::Problem;
use std::time::Duration;

/// The dialog's state and the action that is waiting for reauthentication.
#[derive(Clone, Copy)]
pub(crate) struct Reauth {
    open: RwSignal<bool>,
    on_success: StoredValue<Option<Callback<()>>>,
}

impl Reauth {
    pub(crate) fn provide() -> Self {
        let reauth = Self { open: RwSignal::new(false), on_success: StoredValue::new(None) };
        provide_context(reauth);
        reauth
    }

    /// Opens the dialog and runs `on_success` after reauthentication.
    pub(crate) fn prompt(self, on_success: Callback<()>) {
        self.on_success.set_value(Some(on_success));
        self.open.set(true);
    }
}

/// How often to check whether the user has reauthenticated at the identity provider.
const SSO_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Reauth {
    fn finish(self) {
        self.open.set(false);
        if let Some(on_success) = self.on_success.get_value() {
            on_success.try_run(());
        }
    }

    /// Polls the session while the dialog is open for a user without a password, who reauthenticates in another tab.
    fn poll_for_sso(self, session: Session) {
        Effect::new(move |_| {
            if !self.open.get() || session.has_password() {
                return;
            }
            let in_flight = StoredValue::new(false);
            let poll = move || {
                if in_flight.try_get_value() != Some(false) {
                    return;
                }
                in_flight.set_value(true);
                spawn_local(async move {
                    let current = rpc::access::current_session().await;
                    let _ = in_flight.try_set_value(false);
                    let reauthenticated =
                        matches!(current, Ok(Some(current)) if current.reauthenticated_until.is_some());
                    if reauthenticated && self.open.try_get_untracked() == Some(true) {
                        self.finish();
                    }
                });
            };
            if let Ok(timer) = set_interval_with_handle(poll, SSO_POLL_INTERVAL) {
                on_cleanup(move || timer.clear());
            }
        });
    }
}

#[component]
pub(crate) fn ReauthDialog(reauth: Reauth) -> AnyView {
    let session = Session::get();
    let (password, code) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let busy = RwSignal::new(false);
    let problem = RwSignal::new(None::<Problem>);
    let submit = move || {
        busy.set(true);
        problem.set(None);
        spawn_local(async move {
            let password_input = session.has_password().then(|| SecretInput::new(password.get_untracked()));
            let code_input = session.has_second_factor().then(|| SecretInput::new(code.get_untracked()));
            let result = rpc::access::reauthenticate(password_input, code_input).await;
            busy.set(false);
            password.set(String::new());
            code.set(String::new());
            match result {
                // Respect a cancellation that happened while the request was in flight.
                _ if !reauth.open.get_untracked() => {}
                Ok(()) => reauth.finish(),
                Err(error) => problem.set(Some(error.0)),
            }
        });
    };
    // Clear the fields, or the next person at this tab could use the password.
    Effect::new(move |_| {
        if !reauth.open.get() {
            password.set(String::new());
            code.set(String::new());
            problem.set(None);
        }
    });
    reauth.poll_for_sso(session);
    let title = Signal::derive(move || {
        let title = if session.has_password() { "Confirm your password" } else { "Confirm your identity" };
        title.to_owned()
    });
    let has_inputs = move || session.has_password() || session.has_second_factor();
    view! {
        <Dialog open=reauth.open title=title>
            <form class="form" on:submit=prevent_default(submit)>
                <p>"This action requires reauthentication, which is valid for five minutes."</p>
                <input type="hidden" name="username" autocomplete="username" value=session.name()/>
                {move || session.has_password().then(|| view! {
                    <Field label="Password" name="reauth_password" kind="password" autocomplete="current-password" value=password/>
                })}
                {move || session.has_second_factor().then(|| view! {
                    <Field label="Code" name="reauth_code" autocomplete="one-time-code" mono=true value=code hint=CODE_HINT/>
                })}
                {move || (!session.has_password()).then(sso_link)}
                <ProblemBox problem=problem/>
                <div class="form-actions">
                    {move || has_inputs().then(|| view! { <Button label="Continue" variant=ButtonVariant::Primary submit=true busy=busy/> })}
                    {close_dialog_button("Cancel", reauth.open)}
                </div>
            </form>
        </Dialog>
    }
    .boxed()
}

/// The link for users without a password. It opens a new tab so that the reviewed plan is not lost.
fn sso_link() -> AnyView {
    view! {
        <p><a class="button" href=routes::SSO_REAUTH target="_blank" rel="external noopener">"Reauthenticate with single sign-on"</a></p>
        <p class="muted" role="status">"The login page opens in a new tab. This page continues automatically after you log in."</p>
    }
    .boxed()
}
