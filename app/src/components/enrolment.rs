//! A second factor to be, and its recovery codes, as people see them once. Invariant: both are secrets: they are asked for by
//! the browser, so that no page's source holds them, and are gone with the view.

use super::{
    button::{Button, Look},
    copy::CopyBox,
    field::Field,
    form::form,
    task::Task,
};
use crate::data::Boxed;
use leptos::prelude::*;
use quorate_domain::users::{Enrolment, RecoveryCodes};

/// Where a code is asked for.
pub(crate) const CODE_HINT: &str = "Enter the 6-digit code from your authenticator app, or a recovery code.";

/// The picture and the key for the app, and the form for its first code.
pub(crate) fn enrol_form(made: Enrolment, code: RwSignal<String>, task: Task, confirm: Callback<()>) -> AnyView {
    let Enrolment { key, uri, picture, width } = made;
    let (wide, box_of) = (width.to_string(), format!("0 0 {width} {width}"));
    let fields = view! {
        <p>"Scan the QR code with an authenticator app, or enter the key manually."</p>
        <svg class="qr" viewBox=box_of role="img" aria-label="QR code for the key shown below">
            <rect class="qr-light" width=wide.clone() height=wide></rect>
            <path class="qr-dark" d=picture></path>
        </svg>
        <CopyBox text=key what="Key"/>
        <p><a href=uri>"Open the authenticator app on this device"</a></p>
        <Field label="Code" name="first_code" autocomplete="one-time-code" mono=true value=code error=task.field("code") hint="Enter the 6-digit code from your authenticator app."/>
    };
    let button = view! { <Button label="Confirm" look=Look::Primary submit=true busy=task.busy/> };
    form(task, confirm, fields.into_any(), button.into_any())
}

/// The codes to keep, and the button that ends it.
pub(crate) fn recovery_codes(made: RecoveryCodes, done: Callback<()>) -> AnyView {
    let text = made.codes.join("\n");
    let codes = made.codes.into_iter().map(|code| view! { <li><code>{code}</code></li> }.boxed()).collect_view();
    view! {
        <p>"Store these recovery codes somewhere you can access without your device. Each code can be used once \
         instead of an authenticator code. They will not be shown again."</p>
        <ul class="recovery-codes" aria-label="Recovery codes">{codes}</ul>
        <CopyBox text=text what="Recovery codes"/>
        <div class="form-actions"><Button label="I have saved these codes" look=Look::Primary on_press=done/></div>
    }
    .boxed()
}
