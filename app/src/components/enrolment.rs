//! A second factor to be, and its recovery codes, as people see them once. Invariant: both are secrets: they are asked for by
//! the browser, so that no page's source holds them, and are gone with the view.

use super::{
    button::{Button, ButtonVariant},
    copy::CopyBox,
    field::Field,
    form::form,
    task::Task,
};
use crate::data::Boxed;
use leptos::prelude::*;
use quorate_domain::users::{RecoveryCodes, TotpEnrolment};

/// Where a code is asked for.
pub(crate) const CODE_HINT: &str = "Enter the 6-digit code from your authenticator app, or a recovery code.";

/// The picture and the key for the app, and the form for its first code.
pub(crate) fn enrol_form(
    enrolment: TotpEnrolment,
    code: RwSignal<String>,
    task: Task,
    confirm: Callback<()>,
) -> AnyView {
    let TotpEnrolment { key, uri, qr_path: picture, width } = enrolment;
    let (size, view_box) = (width.to_string(), format!("0 0 {width} {width}"));
    let fields = view! {
        <p>"Scan the QR code with an authenticator app, or enter the key manually."</p>
        <svg class="qr" viewBox=view_box role="img" aria-label="QR code for the key shown below">
            <rect class="qr-light" width=size.clone() height=size></rect>
            <path class="qr-dark" d=picture></path>
        </svg>
        <CopyBox text=key label="Key"/>
        <p><a href=uri>"Open the authenticator app on this device"</a></p>
        <Field label="Code" name="first_code" autocomplete="one-time-code" mono=true value=code error=task.field_error("code") hint="Enter the 6-digit code from your authenticator app."/>
    };
    let button = view! { <Button label="Confirm" variant=ButtonVariant::Primary submit=true busy=task.busy/> };
    form(task, confirm, fields.into_any(), button.into_any())
}

/// The codes to keep, and the button that ends it.
pub(crate) fn recovery_codes(recovery: RecoveryCodes, on_done: Callback<()>) -> AnyView {
    let text = recovery.codes.join("\n");
    let codes = recovery.codes.into_iter().map(|code| view! { <li><code>{code}</code></li> }.boxed()).collect_view();
    view! {
        <p>"Store these recovery codes somewhere you can access without your device. Each code can be used once \
         instead of an authenticator code. They will not be shown again."</p>
        <ul class="recovery-codes" aria-label="Recovery codes">{codes}</ul>
        <CopyBox text=text label="Recovery codes"/>
        <div class="form-actions"><Button label="I have saved these codes" variant=ButtonVariant::Primary on_press=on_done/></div>
    }
    .boxed()
}
