//! The dialog that creates or edits a backup storage location.
//!
//! Secrets are write-only: an empty secret field keeps the stored value. The server tests the storage before it saves
//! the settings.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{
    Button, ButtonVariant, CheckBox, Field, Select, TextArea, prevent_default, select_options,
};
use crate::components::layout::{Dialog, Toasts, dialog_open_signal};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::rpc;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{DefaultVault, Encryption, NewVault, S3Credentials, Vault, VaultLocation};
use quorate_domain::edits::{EditVersion, Editable};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::problem::FieldError;
use quorate_domain::{Problem, VaultId};

const GIB: u64 = 1 << 30;
const ACCESS_KEY: &str = "access_key";
const AWS_CHAIN: &str = "aws_chain";
const GENERATED_KEY: &str = "generated";
const EXISTING_KEY: &str = "existing";
const NO_KEY: &str = "none";
const MAX_NAME_CHARS: usize = 60;
/// The fields under "More options".
const COLLAPSED_FIELDS: [&str; 7] =
    ["name", "prefix", "credentials", "session_token", "ca_certificate", "checksums", "budget"];

#[derive(Clone, PartialEq)]
pub(super) struct VaultFormTarget {
    /// The backup storage being edited, or `None` when adding backup storage.
    pub(super) vault: Option<Vault>,
    /// Whether to preselect making it the default and moving the schedules.
    pub(super) make_default: bool,
}

/// The state that the storage panel shares with its dialogs.
#[derive(Clone, Copy)]
pub(super) struct StoragePanel {
    pub(super) vaults: RwSignal<Vec<Vault>>,
    pub(super) data_directory_vaults: StoredValue<Vec<VaultId>>,
    pub(super) needs_console_backups: RwSignal<bool>,
    pub(super) editing: RwSignal<Option<VaultFormTarget>>,
    pub(super) saving_keys: RwSignal<Option<Vault>>,
    pub(super) on_change: Callback<()>,
}

impl StoragePanel {
    /// Storage outside the data directory, preferably the default.
    pub(super) fn external_vault(self) -> Option<Vault> {
        let inside = self.data_directory_vaults.get_value();
        let external = self.vaults.get_untracked().into_iter().filter(|vault| !inside.contains(&vault.id));
        external.min_by_key(|vault| !vault.is_default)
    }
}

pub(super) fn dialog(panel: StoragePanel) -> AnyView {
    let open = dialog_open_signal(panel.editing);
    let title = Signal::derive(move || {
        panel.editing.with(|editing| match editing {
            Some(VaultFormTarget { vault: Some(vault), .. }) => format!("Edit {}", vault.name),
            _ => "Add backup storage".to_owned(),
        })
    });
    view! {
        <Dialog open=open title=title>
            {move || panel.editing.get().map(|target| VaultForm::new(target, panel).view())}
        </Dialog>
    }
    .boxed()
}

/// The form's values before validation.
#[derive(Clone, Debug, Default, PartialEq)]
struct VaultInput {
    name: String,
    is_s3: bool,
    directory: String,
    endpoint: String,
    region: String,
    bucket: String,
    prefix: String,
    access_key_id: String,
    aws_chain: bool,
    ca_certificate: String,
    checksums: bool,
    budget: String,
    /// Is kept if `budget` is not edited, because that text is rounded.
    stored_budget: Option<JsonU64>,
    recipient: String,
    encryption: Option<Encryption>,
}

impl VaultInput {
    fn from_vault(vault: &Vault) -> Self {
        let mut input = Self {
            name: vault.name.clone(),
            budget: vault.budget.map_or_else(String::new, |budget| gib_text(budget.0)),
            stored_budget: vault.budget,
            recipient: vault.recipient.clone().unwrap_or_default(),
            ..Self::default()
        };
        match vault.location.clone() {
            VaultLocation::Local { directory } => input.directory = directory,
            VaultLocation::S3 {
                endpoint, region, bucket, prefix, access_key_id, ca_certificate, checksums, ..
            } => {
                input = Self { is_s3: true, endpoint, region, bucket, prefix, access_key_id, ..input };
                input = Self { aws_chain: vault.location.uses_aws_chain(), ca_certificate, checksums, ..input };
            }
        }
        input
    }

    fn name_or_default(&self) -> String {
        if !self.name.trim().is_empty() {
            return self.name.trim().to_owned();
        }
        let location = if self.is_s3 { &self.bucket } else { &self.directory };
        let last_part = location.trim().rsplit('/').find(|part| !part.is_empty());
        last_part.unwrap_or("backups").chars().take(MAX_NAME_CHARS).collect()
    }

    /// Validates the input and reports all invalid fields at once.
    fn to_request(&self) -> Result<NewVault, Problem> {
        let text = |input: &str| input.trim().to_owned();
        let vault_location = if self.is_s3 {
            VaultLocation::S3 {
                endpoint: text(&self.endpoint),
                region: text(&self.region),
                bucket: text(&self.bucket),
                prefix: text(&self.prefix),
                access_key_id: if self.aws_chain { String::new() } else { text(&self.access_key_id) },
                credentials: if self.aws_chain { S3Credentials::AwsChain } else { S3Credentials::AccessKey },
                ca_certificate: text(&self.ca_certificate),
                checksums: self.checksums,
            }
        } else {
            VaultLocation::Local { directory: text(&self.directory) }
        };
        let recipient = Some(text(&self.recipient)).filter(|recipient| !recipient.is_empty());
        let kept_budget = self.stored_budget.filter(|stored| gib_text(stored.0) == self.budget);
        let budget = kept_budget.map_or_else(|| parse_budget(&self.budget), |kept| Ok(Some(kept)));
        let vault = NewVault {
            name: self.name_or_default(),
            location: vault_location,
            budget: budget.as_ref().ok().copied().flatten(),
            recipient,
            encryption: self.encryption,
        };
        let errors: Vec<FieldError> = vault.validate().into_iter().chain(budget.err()).collect();
        if errors.is_empty() { Ok(vault) } else { Err(Problem::invalid(errors)) }
    }
}

/// Parses a size in GiB, with at most one decimal place, into bytes. Empty input means no limit.
fn parse_budget(input: &str) -> Result<Option<JsonU64>, FieldError> {
    let input = input.trim();
    if input.is_empty() {
        return Ok(None);
    }
    let (gib, tenth) = input.split_once('.').unwrap_or((input, "0"));
    let bytes = match (gib.parse::<u64>(), tenth.len(), tenth.parse::<u64>()) {
        (Ok(gib), 1, Ok(tenth)) => gib.checked_mul(GIB).and_then(|bytes| bytes.checked_add(tenth * GIB / 10)),
        _ => None,
    };
    let message = "Enter a size in GiB, such as 50 or 1.5, or leave empty for no limit";
    bytes
        .map(|bytes| Some(JsonU64(bytes)))
        .ok_or_else(|| FieldError { field: "budget".into(), message: message.into() })
}

/// Formats bytes as GiB. Rounds up to the next tenth.
fn gib_text(bytes: u64) -> String {
    let tenths = bytes / GIB * 10 + (bytes % GIB * 10).div_ceil(GIB);
    match tenths % 10 {
        0 => (tenths / 10).to_string(),
        tenth => format!("{}.{tenth}", tenths / 10),
    }
}

#[derive(Clone, Copy)]
struct VaultForm {
    /// The storage as the form loaded or last saved it.
    stored: StoredValue<Option<Vault>>,
    /// The version of the console's choice of default storage, as the form loaded it.
    default_version: EditVersion,
    was_default: bool,
    panel: StoragePanel,
    is_new: bool,
    has_identity: bool,
    name: RwSignal<String>,
    kind: RwSignal<String>,
    directory: RwSignal<String>,
    endpoint: RwSignal<String>,
    region: RwSignal<String>,
    bucket: RwSignal<String>,
    prefix: RwSignal<String>,
    access_key_id: RwSignal<String>,
    secret: RwSignal<String>,
    session_token: RwSignal<String>,
    credentials: RwSignal<String>,
    ca_certificate: RwSignal<String>,
    checksums: RwSignal<bool>,
    budget: RwSignal<String>,
    recipient: RwSignal<String>,
    identity: RwSignal<String>,
    remove_identity: RwSignal<bool>,
    encryption: RwSignal<String>,
    is_default: RwSignal<bool>,
    move_schedules: RwSignal<bool>,
    console_backups: RwSignal<bool>,
    task: RequestTask,
    toasts: Toasts,
}

impl VaultForm {
    fn new(VaultFormTarget { vault, make_default }: VaultFormTarget, panel: StoragePanel) -> Self {
        let input =
            vault.as_ref().map_or_else(|| VaultInput { is_s3: true, ..VaultInput::default() }, VaultInput::from_vault);
        let was_default = vault.as_ref().is_some_and(|vault| vault.is_default);
        let encryption = match &vault {
            None => GENERATED_KEY,
            Some(vault) if vault.recipient.is_some() || vault.has_identity => EXISTING_KEY,
            Some(_) => NO_KEY,
        };

        let default = panel.vaults.get_untracked().into_iter().find(|vault| vault.is_default).map(|vault| vault.id);

        let text = RwSignal::new;
        Self {
            default_version: EditVersion::of(&serde_json::json!({"vault": default})),
            was_default,
            panel,
            is_new: vault.is_none(),
            has_identity: vault.as_ref().is_some_and(|vault| vault.has_identity),
            encryption: text(encryption.to_owned()),
            is_default: RwSignal::new(make_default || was_default),
            move_schedules: RwSignal::new(make_default || !was_default),
            console_backups: RwSignal::new(
                (vault.is_none() || make_default) && panel.needs_console_backups.get_untracked(),
            ),
            stored: StoredValue::new(vault),
            name: text(input.name),
            kind: text(if input.is_s3 { "s3" } else { "local" }.to_owned()),
            directory: text(input.directory),
            endpoint: text(input.endpoint),
            region: text(input.region),
            bucket: text(input.bucket),
            prefix: text(input.prefix),
            access_key_id: text(input.access_key_id),
            secret: text(String::new()),
            session_token: text(String::new()),
            credentials: text(if input.aws_chain { AWS_CHAIN } else { ACCESS_KEY }.to_owned()),
            ca_certificate: text(input.ca_certificate),
            checksums: RwSignal::new(input.checksums),
            budget: text(input.budget),
            recipient: text(input.recipient),
            identity: text(String::new()),
            remove_identity: RwSignal::new(false),
            task: RequestTask::new(),
            toasts: Toasts::get(),
        }
    }

    fn input(self) -> VaultInput {
        let text = |signal: RwSignal<String>| signal.get_untracked();
        VaultInput {
            name: text(self.name),
            is_s3: text(self.kind) == "s3",
            directory: text(self.directory),
            endpoint: text(self.endpoint),
            region: text(self.region),
            bucket: text(self.bucket),
            prefix: text(self.prefix),
            access_key_id: text(self.access_key_id),
            aws_chain: text(self.credentials) == AWS_CHAIN,
            ca_certificate: text(self.ca_certificate),
            checksums: self.checksums.get_untracked(),
            budget: text(self.budget),
            stored_budget: self.stored.with_value(|stored| stored.as_ref()?.budget),
            recipient: if text(self.encryption) == EXISTING_KEY { text(self.recipient) } else { String::new() },
            encryption: match text(self.encryption).as_str() {
                GENERATED_KEY => Some(Encryption::Generate),
                NO_KEY => Some(Encryption::None),
                _ => None,
            },
        }
    }

    /// Returns the secret to send: `None` keeps the stored value, and an empty secret removes it.
    fn secret(signal: RwSignal<String>, remove: bool) -> Option<SecretInput> {
        let input = signal.get_untracked();
        let input = input.trim();
        (remove || !input.is_empty()).then(|| SecretInput::new(if remove { String::new() } else { input.to_owned() }))
    }

    /// Saves the storage, and then applies the options that depend on it. After a failure, the form edits the saved storage.
    async fn save(self) -> Result<(), AppError> {
        // Read the form first: the user can close it during the requests.
        let vault = self.input().to_request().map_err(AppError)?;
        let encryption = self.encryption.get_untracked();
        let [is_default, move_schedules, console_backups] =
            [self.is_default, self.move_schedules, self.console_backups].map(|option| option.get_untracked());
        // Hidden credential fields can still hold text from a previously selected storage or credential type.
        let uses_key = matches!(vault.location, VaultLocation::S3 { credentials: S3Credentials::AccessKey, .. });
        let [secret, token] =
            [self.secret, self.session_token].map(|field| Self::secret(field, false).filter(|_| uses_key));
        let identity =
            Self::secret(self.identity, self.remove_identity.get_untracked()).filter(|_| encryption == EXISTING_KEY);
        if encryption == EXISTING_KEY && vault.recipient.is_none() && !self.has_identity {
            return Err(AppError(Problem::field("recipient", "Enter an age recipient, which starts with age1")));
        }

        let saved = match self.stored.get_value() {
            Some(old) => rpc::vaults::edit_vault(old.id.clone(), vault, secret, token, identity, old.version()).await?,
            None => rpc::vaults::create_vault(vault, secret, token, identity).await?,
        };
        let _ = self.stored.try_set_value(Some(saved.clone()));
        if encryption == GENERATED_KEY {
            let _ = self.recipient.try_set(saved.recipient.clone().unwrap_or_default());
            let _ = self.encryption.try_set(EXISTING_KEY.to_owned());
        }

        let move_schedules = is_default && move_schedules;
        if is_default != self.was_default || move_schedules {
            let vault = is_default.then(|| saved.id.clone());
            rpc::vaults::set_default_vault(DefaultVault { vault, move_schedules }, self.default_version).await?;
        }
        if console_backups {
            match rpc::console::enable_console_backups(Some(saved.id.clone())).await {
                Ok(()) => _ = self.panel.needs_console_backups.try_set(false),
                Err(AppError(problem)) => self.toasts.show(problem.title),
            }
        }

        self.toasts.show(format!("{} was tested and saved", saved.name));
        let _ = self.panel.editing.try_set(None);
        if self.is_new || saved.identity_unsaved {
            let _ = self.panel.saving_keys.try_set(Some(saved));
        }
        Ok(())
    }

    fn view(self) -> AnyView {
        let submit = prevent_default(move || {
            self.task.run(move || async move {
                let result = self.save().await;
                self.panel.on_change.try_run(());
                result
            });
        });
        let is_s3 = memo(move || self.kind.with(|kind| kind == "s3"));
        let uses_key = memo(move || is_s3.get() && self.credentials.with(|source| source == ACCESS_KEY));
        let kinds = select_options(&[("s3", "S3-compatible bucket"), ("local", "Directory on the console machine")]);
        view! {
            <form class="form" on:submit=submit>
                <Select label="Type" name="vault_kind" value=self.kind options=kinds/>
                {move || if is_s3.get() { self.s3_fields() } else { self.local_fields() }}
                {move || uses_key.get().then(|| self.access_key_fields())}
                {self.encryption_fields()}
                {self.usage_fields()}
                {self.more_options(is_s3, uses_key)}
                <ProblemBox problem=self.task.general_error()/>
                <p class="muted" role="status">{move || self.task.busy.get().then_some("Testing the storage…")}</p>
                <div class="form-actions">
                    <Button label="Test and save" variant=ButtonVariant::Primary submit=true busy=self.task.busy/>
                    <Button label="Cancel" on_press=Callback::new(move |()| self.panel.editing.set(None))/>
                </div>
            </form>
        }
        .boxed()
    }

    fn usage_fields(self) -> AnyView {
        let option = |label: &'static str, name: &'static str, value: RwSignal<bool>| {
            view! { <CheckBox label=label name=name value=value/> }.into_any()
        };
        view! {
            {option("Use as the default storage for all backups", "vault_default", self.is_default)}
            {move || self.is_default.get().then(|| option("Move existing schedules and continuous backups here", "vault_move", self.move_schedules))}
            {self.console_backups.get_untracked().then(|| option("Back up the console here, daily and after changes", "vault_console_backups", self.console_backups))}
        }
        .into_any()
    }

    fn more_options(self, is_s3: Memo<bool>, uses_key: Memo<bool>) -> AnyView {
        let (expanded, errors) =
            (RwSignal::new(!self.is_new), COLLAPSED_FIELDS.map(|name| self.task.field_error(name)));
        Effect::new(move |_| {
            if errors.iter().any(|error| error.with(Option::is_some)) {
                expanded.set(true);
            }
        });
        view! {
            <details prop:open=move || expanded.get()>
                <summary>"More options"</summary>
                <div class="form">
                    <Field label="Name" name="vault_name" value=self.name hint="Leave empty for the name of the bucket or directory" error=self.task.field_error("name")/>
                    {move || is_s3.get().then(|| self.more_s3_fields(uses_key))}
                    <Field
                        label="Size limit (GiB)"
                        name="vault_budget"
                        value=self.budget
                        hint="For snapshots and logs. Logs and expired snapshots are deleted to make space. Leave empty \
                         for no limit."
                        error=self.task.field_error("budget")
                    />
                </div>
            </details>
        }
        .boxed()
    }

    fn local_fields(self) -> AnyView {
        let hint = "An absolute path. The directory is created if needed, and only the console's user can read it.";
        view! {
            <Field label="Directory" name="vault_directory" value=self.directory mono=true hint=hint error=self.task.field_error("directory")/>
        }
        .into_any()
    }

    fn s3_fields(self) -> AnyView {
        view! {
            <Field label="Bucket" name="vault_bucket" value=self.bucket mono=true error=self.task.field_error("bucket")/>
            <Field label="Endpoint" name="vault_endpoint" value=self.endpoint mono=true placeholder="https://s3.example.org" hint="Leave empty for the region's AWS endpoint" error=self.task.field_error("endpoint")/>
            <Field label="Region" name="vault_region" value=self.region mono=true hint="Leave empty if the service has no regions" error=self.task.field_error("region")/>
        }
        .into_any()
    }

    fn more_s3_fields(self, uses_key: Memo<bool>) -> AnyView {
        let sources = select_options(&[(ACCESS_KEY, "Access key"), (AWS_CHAIN, "AWS credential chain")]);
        let checksums_error = self.task.field_error("checksums");
        view! {
            <Field label="Prefix" name="vault_prefix" value=self.prefix mono=true hint="Optional prefix for all object names" error=self.task.field_error("prefix")/>
            <Select label="Credentials" name="vault_credentials" value=self.credentials options=sources hint="The chain uses the environment, profile or IAM role of the console's process." error=self.task.field_error("credentials")/>
            {move || uses_key.get().then(|| view! {
                <Field label="Session token" name="vault_session_token" kind="password" autocomplete="new-password" value=self.session_token hint="Only for temporary keys. Backups fail when the token expires." error=self.task.field_error("session_token")/>
            })}
            <TextArea label="CA certificate" name="vault_ca_certificate" value=self.ca_certificate rows=3 hint="PEM. Only for an endpoint with a private CA." error=self.task.field_error("ca_certificate")/>
            <CheckBox label="Send upload checksums (for Object Lock; always on for AWS)" name="vault_checksums" value=self.checksums/>
            {move || checksums_error.get().map(|error| view! { <p class="field-error" role="alert">{error}</p> })}
        }
        .into_any()
    }

    fn access_key_fields(self) -> AnyView {
        let is_existing_vault = self.stored.with_value(Option::is_some);
        let hint = if is_existing_vault {
            "Leave empty to keep the stored key and token, unless the endpoint changes."
        } else {
            "Stored encrypted and never shown again."
        };
        view! {
            <Field label="Access key ID" name="vault_access_key_id" value=self.access_key_id mono=true error=self.task.field_error("access_key_id")/>
            <Field label="Secret access key" name="vault_secret" kind="password" autocomplete="new-password" value=self.secret hint=hint error=self.task.field_error("secret_access_key")/>
        }
        .into_any()
    }

    fn encryption_fields(self) -> AnyView {
        let uses_existing_key = memo(move || self.encryption.with(|choice| choice == EXISTING_KEY));
        let choices = [
            (GENERATED_KEY, "Generate an age key"),
            (EXISTING_KEY, "Use an existing age key"),
            (NO_KEY, "No encryption"),
        ];
        // A second key could not decrypt the stored files.
        let options = select_options(if uses_existing_key.get_untracked() { &choices[1..] } else { &choices[..] });
        view! {
            <Select label="Encryption" name="vault_encryption" value=self.encryption options=options error=self.task.field_error("encryption")/>
            {move || uses_existing_key.get().then(|| self.existing_key_fields())}
        }
        .into_any()
    }

    fn existing_key_fields(self) -> AnyView {
        let hint = if self.has_identity {
            "AGE-SECRET-KEY-…, for a new recipient. The stored identities are kept for older files."
        } else {
            "AGE-SECRET-KEY-…, stored encrypted. Without it, the console can take and download snapshots, but \
             cannot open, test or restore them."
        };
        let remove_checkbox = self.has_identity.then(|| {
            view! { <CheckBox label="Remove all stored identities" name="vault_forget_identity" value=self.remove_identity/> }
        });
        view! {
            <Field label="age recipient" name="vault_recipient" value=self.recipient mono=true placeholder="age1…" hint="Public key that encrypts new files. The command age-keygen prints both keys." error=self.task.field_error("recipient")/>
            <Field label="age identity" name="vault_identity" kind="password" autocomplete="new-password" value=self.identity hint=hint error=self.task.field_error("identity")/>
            {remove_checkbox}
        }
        .into_any()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn unedited_backup_storage_form_submits_the_original_settings() {
        let mut vault = Vault { budget: Some(JsonU64(GIB + 1)), ..sample::vault() };
        let to_request = |vault: &Vault| NewVault::from(vault);
        assert_eq!(VaultInput::from_vault(&vault).to_request(), Ok(to_request(&vault)));
        vault.location = VaultLocation::S3 {
            endpoint: "https://s3.example.org".into(),
            region: "eu".into(),
            bucket: "b".into(),
            prefix: "p".into(),
            access_key_id: String::new(),
            credentials: S3Credentials::AwsChain,
            ca_certificate: "PEM".into(),
            checksums: true,
        };
        (vault.budget, vault.recipient) = (None, None);
        assert_eq!(VaultInput::from_vault(&vault).to_request(), Ok(to_request(&vault)));
    }

    #[test]
    fn parses_and_formats_the_storage_size_limit_in_gib() {
        assert_eq!(parse_budget(" 2 "), Ok(Some(JsonU64(2 * GIB))));
        assert_eq!(parse_budget("1.5"), Ok(Some(JsonU64(GIB + GIB / 2))));
        assert_eq!(parse_budget(""), Ok(None));
        for bad in ["x", "-1", "1.55", "1.", "99999999999999999999"] {
            assert!(parse_budget(bad).is_err(), "{bad}");
        }
        for tenths in ["0.1", "1.5", "7", "12.9"] {
            let bytes = parse_budget(tenths).expect("a budget").expect("a limit");
            assert_eq!(gib_text(bytes.0), tenths);
        }
    }

    #[test]
    fn reports_all_invalid_fields_at_once() {
        let input = VaultInput { is_s3: true, name: "n".repeat(61), budget: "much".into(), ..VaultInput::default() };
        let problem = input.to_request().expect_err("invalid input");
        for field in ["name", "bucket", "access_key_id", "budget"] {
            assert!(problem.message_for(field).is_some(), "{field}");
        }
    }
}
