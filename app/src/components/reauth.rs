//! The dialog that asks for the password again, and for a code of whoever has a second factor, before something destructive. Who
//! has no password gives a code, or logs in again at the provider in another tab. Invariant: one a page; whatever was
//! refused goes on by itself afterwards, with what was reviewed, unless the dialog was closed; then nothing of what was typed stays.

use super::{
    button::{Button, Look},
    dialog::Dialog,
    enrolment::CODE_HINT,
    field::Field,
    problem::ProblemBox,
};
use crate::{
    data::Boxed,
    routes, rpc,
    session::{SecretInput, Session},
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::Problem;
use std::time::Duration;

/// What waits for the password.
#[derive(Clone, Copy)]
pub(crate) struct Reauth {
    open: RwSignal<bool>,
    then: StoredValue<Option<Callback<()>>>,
}

impl Reauth {
    /// Makes it for the page.
    pub(crate) fn provide() -> Self {
        let reauth = Self { open: RwSignal::new(false), then: StoredValue::new(None) };
        provide_context(reauth);
        reauth
    }

    /// Asks for the password, then runs `then`.
    pub(crate) fn ask(self, then: Callback<()>) {
        self.then.set_value(Some(then));
        self.open.set(true);
    }
}

/// How often the console is asked whether the provider's word has come.
const ASKED_EVERY: Duration = Duration::from_secs(1);

impl Reauth {
    fn go_on(self) {
        self.open.set(false);
        if let Some(then) = self.then.get_value() {
            then.try_run(());
        }
    }

    /// While the dialog waits for somebody without a password, whose proof comes in another tab.
    fn hear_of_the_provider(self, session: Session) {
        Effect::new(move |_| {
            if !self.open.get() || session.password() {
                return;
            }
            let asking = StoredValue::new(false);
            let ask = move || {
                if asking.try_get_value() != Some(false) {
                    return;
                }
                asking.set_value(true);
                spawn_local(async move {
                    let now = rpc::access::current_session().await;
                    let _ = asking.try_set_value(false);
                    let proved = matches!(now, Ok(Some(now)) if now.reauthenticated_until.is_some());
                    if proved && self.open.try_get_untracked() == Some(true) {
                        self.go_on();
                    }
                });
            };
            if let Ok(timer) = set_interval_with_handle(ask, ASKED_EVERY) {
                on_cleanup(move || timer.clear());
            }
        });
    }
}

/// The dialog.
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
            let given = session.password().then(|| SecretInput::new(password.get_untracked()));
            let asked = session.second_factor().then(|| SecretInput::new(code.get_untracked()));
            let result = rpc::access::reauthenticate(given, asked).await;
            busy.set(false);
            password.set(String::new());
            code.set(String::new());
            match result {
                // Whoever said “Not now” while the console thought about it meant that.
                _ if !reauth.open.get_untracked() => {}
                Ok(()) => reauth.go_on(),
                Err(error) => problem.set(Some(error.0)),
            }
        });
    };
    // A password that is left in the field would be anybody's who comes to this tab next.
    Effect::new(move |_| {
        if !reauth.open.get() {
            password.set(String::new());
            code.set(String::new());
            problem.set(None);
        }
    });
    reauth.hear_of_the_provider(session);
    let title = Signal::derive(move || {
        let title = if session.password() { "Confirm your password" } else { "Confirm your identity" };
        title.to_owned()
    });
    let types = move || session.password() || session.second_factor();
    view! {
        <Dialog open=reauth.open title=title>
            <form
                class="form"
                on:submit=move |event| {
                    event.prevent_default();
                    submit();
                }
            >
                <p>"This action requires reauthentication, which is valid for five minutes."</p>
                <input type="hidden" name="username" autocomplete="username" value=session.name()/>
                {move || session.password().then(|| view! {
                    <Field label="Password" name="reauth_password" kind="password" autocomplete="current-password" value=password/>
                })}
                {move || session.second_factor().then(|| view! {
                    <Field label="Code" name="reauth_code" autocomplete="one-time-code" mono=true value=code hint=CODE_HINT/>
                })}
                {move || (!session.password()).then(at_the_provider)}
                <ProblemBox problem=problem/>
                <div class="form-actions">
                    {move || types().then(|| view! { <Button label="Continue" look=Look::Primary submit=true busy=busy/> })}
                    <Button label="Cancel" on_press=Callback::new(move |()| reauth.open.set(false))/>
                </div>
            </form>
        </Dialog>
    }
    .boxed()
}

/// The way of whoever has no password. It opens beside this page, so that what was reviewed stays.
fn at_the_provider() -> AnyView {
    view! {
        <p><a class="button" href=routes::PROVIDER_AGAIN target="_blank" rel="external noopener">"Reauthenticate with single sign-on"</a></p>
        <p class="muted" role="status">"The login page opens in a new tab. This page continues automatically after you log in."</p>
    }
    .boxed()
}
