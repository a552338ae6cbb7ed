//! The own second factor: set up, confirmed with a code, removed; recovery codes. Each asks for the password first, where it was
//! not given lately.

use crate::{
    components::{
        button::{Button, Look},
        enrolment::{enrol_form, recovery_codes},
        load::load,
        problem::ProblemBox,
        sure::Sure,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, Data},
    format, rpc,
    session::{SecretInput, Session},
};
use leptos::prelude::*;
use quorate_domain::users::{Enrolment, RecoveryCodes, SecondFactor};

/// What is in the middle of being done.
#[derive(Clone, Copy)]
struct Doing {
    made: RwSignal<Option<Enrolment>>,
    codes: RwSignal<Option<RecoveryCodes>>,
    code: RwSignal<String>,
    task: Task,
    removing: RwSignal<bool>,
    again: Callback<()>,
    toasts: Toasts,
    session: Session,
}

/// The panel.
pub(super) fn panel() -> AnyView {
    let data = Data::new(rpc::account::second_factor);
    let doing = Doing {
        made: RwSignal::new(None),
        codes: RwSignal::new(None),
        code: RwSignal::new(String::new()),
        task: Task::new(),
        removing: RwSignal::new(false),
        again: Callback::new(move |()| data.refetch()),
        toasts: Toasts::get(),
        session: Session::get(),
    };
    view! {
        <section class="panel panel-narrow" aria-label="Two-factor authentication">
            <h2>"Two-factor authentication"</h2>
            {load(data, move |state| doing.view(state))}
        </section>
    }
    .boxed()
}

impl Doing {
    fn view(self, state: SecondFactor) -> AnyView {
        let confirm = Callback::new(move |()| self.confirm());
        let done = Callback::new(move |()| {
            self.codes.set(None);
            self.again.try_run(());
        });
        view! {
            {move || match (self.made.get(), self.codes.get()) {
                (_, Some(codes)) => recovery_codes(codes, done),
                (Some(made), None) => enrol_form(made, self.code, self.task, confirm),
                (None, None) => self.standing(state),
            }}
        }
        .into_any()
    }

    fn standing(self, state: SecondFactor) -> AnyView {
        let begin = Callback::new(move |()| {
            self.task.run(move || async move {
                self.made.set(Some(rpc::account::enrol().await?));
                Ok(())
            });
        });
        let renew = Callback::new(move |()| {
            self.task.run(move || async move {
                self.codes.set(Some(rpc::account::renew_recovery_codes().await?));
                Ok(())
            });
        });
        let Some(since) = state.since else {
            return view! {
                <p>"Require a code from an authenticator app in addition to your password."</p>
                <ProblemBox problem=self.task.problem/>
                <div class="form-actions"><Button label="Set up…" look=Look::Primary busy=self.task.busy on_press=begin/></div>
            }
            .boxed();
        };
        let remove = if state.required {
            view! { <p class="muted">"Two-factor authentication is required for your account. To change devices, ask an admin to reset it."</p> }
                .boxed()
        } else {
            let ask = Callback::new(move |()| self.removing.set(true));
            view! { <Button label="Disable…" look=Look::Danger on_press=ask/> }.into_any()
        };
        let left = format::plural(state.recovery_codes as usize, "recovery code");
        let yes = Callback::new(move |()| self.remove());
        view! {
            <p>"Enabled since "{since.to_utc_text()}". "{left}" left."</p>
            <ProblemBox problem=self.task.problem/>
            <div class="form-actions">
                <Button label="Regenerate recovery codes" busy=self.task.busy on_press=renew/>
                {remove}
            </div>
            <Sure open=self.removing title="Disable two-factor authentication?" yes="Disable" task=self.task on_yes=yes>
                <p>"You will log in with your password only. Your recovery codes will stop working."</p>
            </Sure>
        }
        .boxed()
    }

    fn confirm(self) {
        let given = SecretInput::new(self.code.get_untracked());
        self.task.run(move || {
            let given = given.clone();
            async move {
                self.codes.set(Some(rpc::account::confirm_enrolment(given).await?));
                self.made.set(None);
                self.code.set(String::new());
                self.session.set_second_factor(true);
                self.toasts.say("Two-factor authentication enabled. You can end your earlier sessions below.");
                Ok(())
            }
        });
    }

    fn remove(self) {
        self.task.run(move || async move {
            rpc::account::remove_second_factor().await?;
            self.removing.set(false);
            self.session.set_second_factor(false);
            self.toasts.say("Two-factor authentication disabled. You can end your other sessions below.");
            self.again.try_run(());
            Ok(())
        });
    }
}
