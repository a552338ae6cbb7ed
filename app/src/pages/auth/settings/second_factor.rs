//! The current user's two-factor authentication: enrolment, removal and recovery codes. Each change requires recent
//! reauthentication.

use crate::components::auth::enrolment::{enrol_form, recovery_codes};
use crate::components::display::{ProblemBox, narrow_panel, time};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog};
use crate::components::layout::Toasts;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData};
use crate::session::{SecretInput, Session};
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::auth::users::{RecoveryCodes, TotpEnrolment, TwoFactorStatus};

/// The panel's state, including any enrolment in progress.
#[derive(Clone, Copy)]
struct SecondFactorPanel {
    enrolment: RwSignal<Option<TotpEnrolment>>,
    codes: RwSignal<Option<RecoveryCodes>>,
    code: RwSignal<String>,
    task: RequestTask,
    removing: RwSignal<bool>,
    reload: Callback<()>,
    toasts: Toasts,
    session: Session,
}

pub(super) fn panel() -> AnyView {
    let data = PageData::new(rpc::account::second_factor);
    let panel_state = SecondFactorPanel {
        enrolment: RwSignal::new(None),
        codes: RwSignal::new(None),
        code: RwSignal::new(String::new()),
        task: RequestTask::new(),
        removing: RwSignal::new(false),
        reload: Callback::new(move |()| data.refetch()),
        toasts: Toasts::get(),
        session: Session::get(),
    };
    narrow_panel("Two-factor authentication", load(data, move |state| panel_state.view(state)))
}

impl SecondFactorPanel {
    fn view(self, state: TwoFactorStatus) -> AnyView {
        let confirm = Callback::new(move |()| self.confirm());
        let on_done = Callback::new(move |()| {
            self.codes.set(None);
            self.reload.try_run(());
        });
        view! {
            {move || match (self.enrolment.get(), self.codes.get()) {
                (_, Some(codes)) => recovery_codes(codes, on_done),
                (Some(enrolment), None) => enrol_form(enrolment, self.code, self.task, confirm),
                (None, None) => self.status_view(state),
            }}
        }
        .into_any()
    }

    fn status_view(self, state: TwoFactorStatus) -> AnyView {
        let start_enrolment = self.task.callback(move || async move {
            self.enrolment.set(Some(rpc::account::enrol().await?));
            Ok(())
        });
        let renew = self.task.callback(move || async move {
            self.codes.set(Some(rpc::account::renew_recovery_codes().await?));
            Ok(())
        });
        let Some(since) = state.since else {
            return view! {
                <p>"Require a code from an authenticator app in addition to your password."</p>
                <ProblemBox problem=self.task.problem/>
                <div class="form-actions"><Button label="Set up…" variant=ButtonVariant::Primary busy=self.task.busy on_press=start_enrolment/></div>
            }
            .boxed();
        };
        let remove = if state.required {
            view! { <p class="muted">"Two-factor authentication is required for your account. To change devices, ask an admin to reset it."</p> }
                .boxed()
        } else {
            let confirm = Callback::new(move |()| self.removing.set(true));
            view! { <Button label="Disable…" variant=ButtonVariant::Danger on_press=confirm/> }.into_any()
        };
        let remaining_codes = format::plural(state.recovery_codes as usize, "recovery code");
        let on_confirm = Callback::new(move |()| self.remove());
        view! {
            <p>"Enabled since "{time::absolute(since)}". "{remaining_codes}" left."</p>
            <ProblemBox problem=self.task.problem/>
            <div class="form-actions">
                <Button label="Regenerate recovery codes" busy=self.task.busy on_press=renew/>
                {remove}
            </div>
            <ConfirmDialog open=self.removing title="Disable two-factor authentication?" confirm_label="Disable" task=self.task on_confirm=on_confirm>
                <p>"You will log in with your password only. Your recovery codes will stop working."</p>
            </ConfirmDialog>
        }
        .boxed()
    }

    fn confirm(self) {
        let entered_code = SecretInput::new(self.code.get_untracked());
        self.task.run(move || async move {
            self.codes.set(Some(rpc::account::confirm_enrolment(entered_code).await?));
            self.enrolment.set(None);
            self.code.set(String::new());
            self.session.set_second_factor(true);
            self.toasts.show("Two-factor authentication enabled. You can end your earlier sessions below.");
            Ok(())
        });
    }

    fn remove(self) {
        self.task.run(move || async move {
            rpc::account::remove_second_factor().await?;
            self.removing.set(false);
            self.session.set_second_factor(false);
            self.toasts.show("Two-factor authentication disabled. You can end your other sessions below.");
            self.reload.try_run(());
            Ok(())
        });
    }
}
