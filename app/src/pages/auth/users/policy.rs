//! The login policy panel: which users must use two-factor authentication.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, Select};
use crate::components::layout::Toasts;
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::auth::users::{LoginPolicy, TwoFactorRequirement};
use quorate_domain::edits::EditVersion;

const TWO_FACTOR_OPTIONS: [(TwoFactorRequirement, &str, &str); 3] = [
    (TwoFactorRequirement::Nobody, "nobody", "nobody (optional for all users)"),
    (TwoFactorRequirement::Admins, "admins", "admins, including cluster admins"),
    (TwoFactorRequirement::Everyone, "everyone", "everyone"),
];

pub(super) fn panel(policy: LoginPolicy) -> AnyView {
    let value_of = |required_for: TwoFactorRequirement| {
        TWO_FACTOR_OPTIONS.iter().find(|choice| choice.0 == required_for).map_or("", |choice| choice.1)
    };
    let value = RwSignal::new(value_of(policy.second_factor).to_owned());
    let version = StoredValue::new(EditVersion::of(&policy));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let save = task.callback(move || async move {
        let selected =
            value.with_untracked(|value| TWO_FACTOR_OPTIONS.iter().find(|choice| choice.1 == *value).map(|c| c.0));
        let policy = LoginPolicy { second_factor: selected.unwrap_or_default() };
        rpc::users::set_login_policy(policy, version.get_value()).await?;
        let _ = version.try_set_value(EditVersion::of(&policy));
        toasts.show("Saved. Applies from each user's next login.");
        Ok(())
    });
    let options =
        TWO_FACTOR_OPTIONS.iter().map(|choice| (choice.1.to_owned(), choice.2.to_owned())).collect::<Vec<_>>();
    view! {
        <section class="panel panel-narrow" aria-label="Login policy">
            <h2>"Login policy"</h2>
            <div class="form">
                <Select label="Require two-factor authentication for" name="second_factor" value=value options=options hint="Affected users must set it up at their next login before they can continue."/>
                <ProblemBox problem=task.problem/>
                <div class="form-actions"><Button label="Save" busy=task.busy on_press=save/></div>
            </div>
        </section>
    }
    .boxed()
}
