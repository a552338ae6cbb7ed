//! The second step of a login: a code, or the second factor that has to be made first. Invariant: the code's form works
//! without wasm; a new key is asked for by the browser only, so that no page's source holds one.

use super::{card, form_task, next_page, plain_card};
use crate::{
    components::{
        button::{Button, Look},
        enrolment::{CODE_HINT, enrol_form, recovery_codes},
        field::Field,
        problem::ProblemBox,
        task::Task,
    },
    data::Boxed,
    pages::leave_to,
    routes, rpc,
    session::SecretInput,
};
use leptos::{prelude::*, server_fn::ServerFn};
use quorate_domain::users::{Enrolment, RecoveryCodes};

/// A code of the second factor.
#[component]
pub(crate) fn Code() -> AnyView {
    let code = RwSignal::new(String::new());
    let task = form_task(rpc::account::FinishLogin::PATH);
    let next = next_page();
    let submit = move || {
        let (next, code) = (next.get_untracked(), SecretInput::new(code.get_untracked()));
        task.run(move || {
            let (code, next) = (code.clone(), next.clone());
            async move {
                rpc::account::finish_login(code, next.clone()).await?;
                leave_to(&next);
                Ok(())
            }
        });
    };
    card("Two-factor authentication", rpc::account::FinishLogin::PATH, submit, view! {
        <Field label="Code" name="code" autocomplete="one-time-code" mono=true value=code error=task.field("code") hint=CODE_HINT/>
        <input type="hidden" name="next" value=move || next.get()/>
        <ProblemBox problem=task.general()/>
        <Button label="Log in" look=Look::Primary submit=true busy=task.busy/>
        {begin_again()}
    }.boxed())
}

/// The second factor that this console asks for.
#[component]
pub(crate) fn Enrol() -> AnyView {
    let (made, codes) = (RwSignal::new(None::<Enrolment>), RwSignal::new(None::<RecoveryCodes>));
    let code = RwSignal::new(String::new());
    let (asking, confirming) = (Task::new(), Task::new());
    let next = next_page();
    Effect::new(move |_| {
        asking.run(move || async move {
            made.set(Some(rpc::account::begin_enrolment().await?));
            Ok(())
        });
    });
    let confirm = Callback::new(move |()| {
        let given = SecretInput::new(code.get_untracked());
        confirming.run(move || {
            let given = given.clone();
            async move {
                codes.set(Some(rpc::account::finish_enrolment(given).await?));
                made.set(None);
                Ok(())
            }
        });
    });
    let done = Callback::new(move |()| leave_to(&next.get_untracked()));
    plain_card(
        "Set up two-factor authentication",
        view! {
            <noscript><p>"This step requires JavaScript."</p></noscript>
            {move || made.get().map(|made| view! {
                <p>"This console requires two-factor authentication."</p>
                {enrol_form(made, code, confirming, confirm)}
            })}
            {move || codes.get().map(|codes| recovery_codes(codes, done))}
            <ProblemBox problem=asking.problem/>
            {move || codes.with(Option::is_none).then(begin_again)}
        }
        .boxed(),
    )
}

fn begin_again() -> AnyView {
    view! { <p class="muted"><a href=routes::LOGIN rel="external">"Log in as a different user"</a></p> }.boxed()
}
