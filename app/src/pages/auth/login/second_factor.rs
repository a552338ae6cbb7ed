//! The second login step: entering a code, or enrolling a second factor first.
//!
//! The code form works without WebAssembly. Only the browser requests a new secret, so that it never appears in a
//! page's HTML source.

use super::{form_card, plain_card, redirect_path, task_with_form_error};
use crate::components::RequestTask;
use crate::components::auth::enrolment::{CODE_HINT, enrol_form, recovery_codes};
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant, Field};
use crate::data::BoxedView;
use crate::pages::navigate_with_reload;
use crate::session::SecretInput;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::auth::users::{RecoveryCodes, TotpEnrolment};

/// The page that asks for the second factor's code.
#[component]
pub(crate) fn SecondFactorCode() -> AnyView {
    let code = RwSignal::new(String::new());
    let action = "/rpc/finish_login";
    let task = task_with_form_error(action);
    let next = redirect_path();
    let submit = move || {
        let (next, code) = (next.get_untracked(), SecretInput::new(code.get_untracked()));
        task.run(move || async move {
            rpc::account::finish_login(code, next.clone()).await?;
            navigate_with_reload(&next);
            Ok(())
        });
    };
    form_card("Two-factor authentication", action, submit, view! {
        <Field label="Code" name="code" autocomplete="one-time-code" mono=true value=code error=task.field_error("code") hint=CODE_HINT/>
        <input type="hidden" name="next" value=move || next.get()/>
        <ProblemBox problem=task.general_error()/>
        <Button label="Log in" variant=ButtonVariant::Primary submit=true busy=task.busy/>
        {switch_user_link()}
    }.boxed())
}

/// The enrolment page, for consoles that require a second factor.
#[component]
pub(crate) fn SecondFactorEnrolment() -> AnyView {
    let (enrolment, codes) = (RwSignal::new(None::<TotpEnrolment>), RwSignal::new(None::<RecoveryCodes>));
    let code = RwSignal::new(String::new());
    let (enrol_task, confirm_task) = (RequestTask::new(), RequestTask::new());
    let next = redirect_path();
    Effect::new(move |_| {
        enrol_task.run(move || async move {
            enrolment.set(Some(rpc::account::begin_enrolment().await?));
            Ok(())
        });
    });
    let confirm = Callback::new(move |()| {
        let entered_code = SecretInput::new(code.get_untracked());
        confirm_task.run(move || async move {
            codes.set(Some(rpc::account::finish_enrolment(entered_code).await?));
            enrolment.set(None);
            Ok(())
        });
    });
    let on_done = Callback::new(move |()| navigate_with_reload(&next.get_untracked()));
    plain_card(
        "Set up two-factor authentication",
        view! {
            <noscript><p>"This step requires JavaScript."</p></noscript>
            {move || enrolment.get().map(|enrolment| view! {
                <p>"This console requires two-factor authentication."</p>
                {enrol_form(enrolment, code, confirm_task, confirm)}
            })}
            {move || codes.get().map(|codes| recovery_codes(codes, on_done))}
            <ProblemBox problem=enrol_task.problem/>
            {move || codes.with(Option::is_none).then(switch_user_link)}
        }
        .boxed(),
    )
}

fn switch_user_link() -> AnyView {
    view! { <p class="muted"><a href=routes::LOGIN rel="external">"Log in as a different user"</a></p> }.boxed()
}
