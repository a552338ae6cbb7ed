//! Second-factor enrolment and recovery codes.
//!
//! Both are secrets that are shown once. The browser fetches them, so they never appear in server-rendered HTML, and
//! they are dropped with the view.

use crate::components::RequestTask;
use crate::components::display::CopyBox;
use crate::components::forms::{Button, ButtonVariant, Field, form, submit_button};
use crate::data::BoxedView;
use leptos::prelude::*;
use quorate_domain::auth::users::{RecoveryCodes, TotpEnrolment};

/// The hint under every second-factor code field.
pub(crate) const CODE_HINT: &str = "Enter the 6-digit code from your authenticator app, or a recovery code.";

/// Shows the QR code and key for the authenticator app, and a form for the first code.
pub(crate) fn enrol_form(
    enrolment: TotpEnrolment,
    code: RwSignal<String>,
    task: RequestTask,
    confirm: Callback<()>,
) -> AnyView {
    let TotpEnrolment { key, uri, qr_path: svg_path, width } = enrolment;
    let (size, view_box) = (width.to_string(), format!("0 0 {width} {width}"));
    let fields = view! {
        <p>"Scan the QR code with an authenticator app, or enter the key manually."</p>
        <svg class="qr" viewBox=view_box role="img" aria-label="QR code for the key shown below">
            <rect class="qr-light" width=size.clone() height=size></rect>
            <path class="qr-dark" d=svg_path></path>
        </svg>
        <CopyBox text=key label="Key"/>
        <p><a href=uri>"Open the authenticator app on this device"</a></p>
        <Field label="Code" name="first_code" autocomplete="one-time-code" mono=true value=code error=task.field_error("code") hint="Enter the 6-digit code from your authenticator app."/>
    };
    form(task, confirm, fields.into_any(), submit_button("Confirm", task))
}

/// Shows the recovery codes and a button that finishes enrolment.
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
