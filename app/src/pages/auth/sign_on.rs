//! The single sign-on settings page.
//!
//! The client secret is write-only. The connection test uses the form's current values, even if they are not saved.

use crate::components::display::{CopyBox, ProblemBox};
use crate::components::forms::{
    Button, ButtonVariant, CheckBox, Field, Select, TextArea, prevent_default, select_options,
};
use crate::components::layout::Toasts;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, PageData};
use crate::error::AppError;
use crate::pages::auth::settings;
use crate::rpc;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::auth::oidc::{
    Oidc, OidcSettings, OidcTestResult, PasswordLoginPolicy, format_role_lines, parse_role_lines,
};
use quorate_domain::edits::{EditVersion, Editable};
use quorate_domain::{Problem, Role};

const INTRO: &str = "Users log in through your OpenID Connect provider. Their groups determine their role at each login. Users \
 without a mapped group are denied access unless you set a default role.";

const TWO_FACTOR_NOTE: &str = "The console's two-factor requirement applies only to password logins; enforce it at the provider for single \
 sign-on. Users who enabled two-factor authentication here must still enter a code. Destructive actions \
 require reauthentication at the provider.";

const OFFBOARDING_NOTE: &str = "If a user loses their group, their sessions end at their next login attempt. Their API tokens remain valid \
 until you disable the user.";

#[component]
pub(crate) fn SignOn() -> AnyView {
    let data = PageData::new(rpc::oidc::single_sign_on);
    let reload = Callback::new(move |()| data.refetch());
    view! {
        {settings::header()}
        <section class="panel panel-narrow" aria-label="Single sign-on">
            <h2>"Single sign-on"</h2>
            <p>{INTRO}</p>
            {load(data, move |oidc| OidcForm::new(&oidc).view(oidc, reload))}
        </section>
    }
    .boxed()
}

#[derive(Clone, Copy)]
struct OidcForm {
    version: EditVersion,
    enabled: RwSignal<bool>,
    issuer: RwSignal<String>,
    client_id: RwSignal<String>,
    secret: RwSignal<String>,
    delete_secret: RwSignal<bool>,
    scopes: RwSignal<String>,
    groups_claim: RwSignal<String>,
    name_claim: RwSignal<String>,
    roles: RwSignal<String>,
    default_role: RwSignal<String>,
    label: RwSignal<String>,
    passwords: RwSignal<String>,
    test_result: RwSignal<Option<OidcTestResult>>,
    task: RequestTask,
    toasts: Toasts,
}

impl OidcForm {
    fn new(oidc: &Oidc) -> Self {
        let Oidc { settings, .. } = oidc;
        let passwords = if settings.passwords == PasswordLoginPolicy::Admins { "admins" } else { "everyone" };
        Self {
            version: oidc.version(),
            enabled: RwSignal::new(settings.enabled),
            issuer: RwSignal::new(settings.issuer.clone()),
            client_id: RwSignal::new(settings.client_id.clone()),
            secret: RwSignal::new(String::new()),
            delete_secret: RwSignal::new(false),
            scopes: RwSignal::new(settings.scopes.join(" ")),
            groups_claim: RwSignal::new(settings.groups_claim.clone()),
            name_claim: RwSignal::new(settings.name_claim.clone()),
            roles: RwSignal::new(format_role_lines(&settings.roles)),
            default_role: RwSignal::new(settings.default_role.map_or(String::new(), |role| role.to_string())),
            label: RwSignal::new(settings.label.clone()),
            passwords: RwSignal::new(passwords.to_owned()),
            test_result: RwSignal::new(None),
            task: RequestTask::new(),
            toasts: Toasts::get(),
        }
    }

    fn settings(self) -> Result<OidcSettings, Problem> {
        let text = |signal: RwSignal<String>| signal.with_untracked(|text| text.trim().to_owned());
        let roles = self.roles.with_untracked(|text| parse_role_lines(text));
        let admins_only = self.passwords.with_untracked(|value| value == "admins");
        Ok(OidcSettings {
            enabled: self.enabled.get_untracked(),
            issuer: text(self.issuer),
            client_id: text(self.client_id),
            scopes: text(self.scopes).split_whitespace().map(str::to_owned).collect(),
            groups_claim: text(self.groups_claim),
            name_claim: text(self.name_claim),
            roles: roles.map_err(|reason| Problem::field("roles", reason))?,
            default_role: text(self.default_role).parse::<Role>().ok(),
            label: text(self.label),
            passwords: if admins_only { PasswordLoginPolicy::Admins } else { PasswordLoginPolicy::Everyone },
        })
    }

    /// Returns the secret to send: `None` keeps the stored secret, and an empty secret deletes it.
    fn secret(self) -> Option<SecretInput> {
        let input = self.secret.with_untracked(|input| input.trim().to_owned());
        match (input.is_empty(), self.delete_secret.get_untracked()) {
            (false, _) => Some(SecretInput::new(input)),
            (true, true) => Some(SecretInput::new(String::new())),
            (true, false) => None,
        }
    }

    fn save(self, reload: Callback<()>) {
        self.task.run(move || async move {
            let settings = self.settings().map_err(AppError)?;
            rpc::oidc::set_single_sign_on(settings, self.secret(), self.version).await?;
            self.toasts.show("Saved. Applies from each user's next login.");
            reload.try_run(());
            Ok(())
        });
    }

    fn test_connection(self) {
        self.test_result.set(None);
        self.task.run(move || async move {
            let settings = self.settings().map_err(AppError)?;
            let result = rpc::oidc::test_single_sign_on(settings, self.secret()).await?;
            let _ = self.test_result.try_set(Some(result));
            Ok(())
        });
    }

    fn view(self, oidc: Oidc, reload: Callback<()>) -> AnyView {
        let submit = prevent_default(move || self.save(reload));
        let on_test = Callback::new(move |()| self.test_connection());
        view! {
            <p>"Register this redirect URI with the provider:"</p>
            <CopyBox text=oidc.redirect_uri label="Redirect URI"/>
            <form class="form" on:submit=submit>
                <CheckBox label="Enable single sign-on" name="oidc_enabled" value=self.enabled/>
                {self.provider_fields(oidc.has_secret)}
                {self.user_fields()}
                <ProblemBox problem=self.task.general_error()/>
                <div role="status">{move || self.test_result.get().map(test_result_view)}</div>
                <div class="form-actions">
                    <Button label="Save" variant=ButtonVariant::Primary submit=true busy=self.task.busy/>
                    <Button label="Test connection" busy=self.task.busy on_press=on_test/>
                </div>
            </form>
            <p class="muted">{TWO_FACTOR_NOTE}</p>
            <p class="muted">{OFFBOARDING_NOTE}</p>
        }
        .boxed()
    }

    fn provider_fields(self, has_secret: bool) -> AnyView {
        let error_at = |field| self.task.field_error(field);
        let hint = if has_secret {
            "Leave empty to keep the stored secret."
        } else {
            "Stored encrypted and never shown again. Leave empty for a public client."
        };
        let delete_checkbox = has_secret.then(|| {
            view! { <CheckBox label="Delete the stored secret" name="oidc_forget_secret" value=self.delete_secret/> }
        });
        view! {
            <Field label="Issuer" name="oidc_issuer" value=self.issuer mono=true placeholder="https://login.example.net" hint="Must match the provider's issuer exactly, including any trailing slash." error=error_at("issuer")/>
            <Field label="Client ID" name="oidc_client_id" value=self.client_id mono=true error=error_at("client_id")/>
            <Field label="Client secret" name="oidc_secret" kind="password" autocomplete="new-password" value=self.secret hint=hint error=error_at("client_secret")/>
            {delete_checkbox}
            <Field label="Scopes" name="oidc_scopes" value=self.scopes mono=true hint="Additional scopes, separated by spaces. openid is always requested." error=error_at("scopes")/>
        }
        .into_any()
    }

    fn user_fields(self) -> AnyView {
        let error_at = |field| self.task.field_error(field);
        let default_roles = [("", "none (deny access)"), ("viewer", "viewer"), ("operator", "operator")];
        let passwords = [("everyone", "all users with a password"), ("admins", "admins only")];
        view! {
            <Field label="Groups claim" name="oidc_groups_claim" value=self.groups_claim mono=true hint="Read from the ID token, or else from UserInfo. Use dots for nested claims: realm_access.roles." error=error_at("groups_claim")/>
            <TextArea label="Roles by group" name="oidc_roles" value=self.roles placeholder="etcd-admins = admin" hint="One per line: group = viewer, operator or admin. The highest matching role applies." error=error_at("roles")/>
            <Select label="Default role" name="oidc_default_role" value=self.default_role options=select_options(&default_roles) error=error_at("default_role")/>
            <Field label="User name claim" name="oidc_name_claim" value=self.name_claim mono=true hint="Used as the name of a new user. Login is denied if the name is already in use." error=error_at("name_claim")/>
            <Field label="Button text" name="oidc_label" value=self.label error=error_at("label")/>
            <Select label="Allow password login for" name="oidc_passwords" value=self.passwords options=select_options(&passwords) hint="Admins can always log in with a password, in case the provider is unavailable."/>
        }
        .into_any()
    }
}

/// Shows the result of a successful connection test.
fn test_result_view(result: OidcTestResult) -> AnyView {
    let items = |lines: Vec<String>| lines.into_iter().map(|line| view! { <li>{line}</li> }.boxed()).collect_view();
    view! {
        <p>"Test succeeded. Users will be redirected to "<code>{result.authorization_endpoint}</code>"."</p>
        <ul>{items(result.passed)}{items(result.notes)}</ul>
    }
    .boxed()
}
