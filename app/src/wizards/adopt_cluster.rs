//! The wizard for `adopt_cluster`.
//!
//! Credentials are sent once and stored encrypted before planning. The plan and the start request contain only their
//! ID.

use crate::components::RequestTask;
use crate::components::forms::{CertificateField, CheckBox, Field, Select, passphrase_field, select_options};
use crate::data::PageData;
use crate::error::AppError;
use crate::pages::load_page;
use crate::rpc;
use crate::session::SecretInput;
use crate::wizards::wizard_form;
use leptos::prelude::*;
use quorate_domain::Problem;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::adopt::AdoptParams;
use quorate_domain::operations::plan::PlanView;

#[component]
pub(crate) fn AdoptCluster() -> AnyView {
    let hosts = PageData::new(rpc::hosts::hosts);
    load_page("Adopt a cluster", hosts, wizard)
}

fn wizard(hosts: Vec<HostSummary>) -> AnyView {
    let plan = RwSignal::new(None);
    let form = AdoptForm::new();
    super::form_or_review(plan, "Adopt", move || form_view(form, &hosts, plan))
}

#[derive(Clone, Copy)]
struct AdoptForm {
    name: RwSignal<String>,
    endpoint: RwSignal<String>,
    host: RwSignal<String>,
    connection_mode: RwSignal<String>,
    credentials_from_host: RwSignal<bool>,
    import_ca_key: RwSignal<bool>,
    daily_backup: RwSignal<bool>,
    /// Empty leaves the decision to the plan.
    continuous_backup: RwSignal<String>,
    ca: RwSignal<String>,
    certificate: RwSignal<String>,
    key: RwSignal<String>,
    passphrase: RwSignal<String>,
    user: RwSignal<String>,
    password: RwSignal<String>,
    task: RequestTask,
}

/// The form's values at the time of submission.
#[derive(Clone)]
struct AdoptDraft {
    params: AdoptParams,
    ca: String,
    certificate: String,
    key: String,
    passphrase: String,
    user: String,
    password: String,
}

impl AdoptDraft {
    fn has_credentials(&self) -> bool {
        [&self.ca, &self.certificate, &self.key, &self.user, &self.password].iter().any(|text| !text.trim().is_empty())
    }
}

impl AdoptForm {
    fn new() -> Self {
        let (empty, defaults) = (|| RwSignal::new(String::new()), AdoptParams::default());
        Self {
            name: empty(),
            endpoint: empty(),
            host: empty(),
            connection_mode: RwSignal::new("direct".into()),
            credentials_from_host: RwSignal::new(defaults.credentials_from_host),
            import_ca_key: RwSignal::new(defaults.import_ca_key),
            daily_backup: RwSignal::new(defaults.daily_backup),
            continuous_backup: empty(),
            ca: empty(),
            certificate: empty(),
            key: empty(),
            passphrase: empty(),
            user: empty(),
            password: empty(),
            task: RequestTask::new(),
        }
    }

    fn draft(self) -> AdoptDraft {
        let text = |signal: RwSignal<String>| signal.read_untracked().trim().to_owned();
        let has_host = !text(self.host).is_empty();
        AdoptDraft {
            params: AdoptParams {
                name: text(self.name),
                endpoint: text(self.endpoint),
                host: text(self.host).parse().ok(),
                reach: super::parse_connection_mode(&self.connection_mode.read_untracked()),
                access: None,
                daily_backup: self.daily_backup.get_untracked(),
                continuous_backup: text(self.continuous_backup).parse().ok(),
                credentials_from_host: self.credentials_from_host.get_untracked(),
                import_ca_key: has_host && self.import_ca_key.get_untracked(),
            },
            ca: text(self.ca),
            certificate: text(self.certificate),
            key: text(self.key),
            passphrase: self.passphrase.get_untracked(),
            user: text(self.user),
            // Not trimmed, because a password may contain spaces.
            password: self.password.get_untracked(),
        }
    }

    /// Stores the credentials and then requests the plan. Validation errors appear at their fields.
    fn submit(self, plan: RwSignal<Option<PlanView>>) {
        let draft = self.draft();
        self.task.run(move || async move {
            let errors = draft.params.validate();
            if !errors.is_empty() {
                return Err(AppError(Problem::invalid(errors)));
            }
            let mut params = draft.params.clone();
            if draft.has_credentials() {
                let AdoptDraft { ca, certificate, key, passphrase, user, password, .. } = draft;
                let [key, passphrase, password] = [key, passphrase, password].map(SecretInput::new);
                params.access =
                    Some(rpc::clusters::store_credentials(ca, certificate, key, passphrase, user, password).await?);
            }
            let request = super::plan_request(OperationKind::AdoptCluster, &params);
            let request = request.map_err(|fields| AppError(Problem::invalid(fields)))?;
            let response = rpc::operations::plan(request).await?;
            // The page may have been unmounted by now.
            let _ = plan.try_set(Some(response));
            Ok(())
        });
    }
}

fn form_view(form: AdoptForm, hosts: &[HostSummary], plan: RwSignal<Option<PlanView>>) -> AnyView {
    let task = form.task;
    let mut host_options = vec![super::option("", "None: use the endpoint")];
    host_options.extend(hosts.iter().map(|host| super::option(host.id.as_str(), &host.name)));
    let connection_modes = super::connection_mode_options();
    let recording_options = select_options(&[("", "Automatic: the plan decides"), ("true", "On"), ("false", "Off")]);
    let credential_fields = ["ca", "certificate", "key", "passphrase", "user", "password"];
    let has_credential_error = Signal::derive(move || {
        task.problem
            .with(|p| p.as_ref().is_some_and(|p| credential_fields.iter().any(|field| p.message_for(field).is_some())))
    });
    let no_host = Signal::derive(move || form.host.with(String::is_empty));
    // Show these fields' errors at the host selector, because a checkbox cannot display an error.
    let host_errors = ["host", "credentials_from_host", "import_ca_key"].map(|field| task.field_error(field));
    let host_error = Signal::derive(move || host_errors.iter().find_map(|error| error.get()));
    let fields = view! {
        <p class="muted">"Register an existing cluster with the console. Nothing is changed on the cluster. The plan shows \
         what was discovered and what the console cannot manage."</p>
        <section class="panel" aria-label="Cluster">
            <h2>"Cluster"</h2>
            <Field label="Cluster name" name="name" value=form.name error=task.field_error("name") hint="The name shown in this console."/>
            <Field label="Endpoint" name="endpoint" mono=true value=form.endpoint error=task.field_error("endpoint") placeholder="https://10.0.0.11:2379" hint="Client URL of any member, or a comma-separated list. The scheme and port are optional."/>
            <Select label="Or a member's host" name="host" value=form.host options=host_options error=host_error hint="Discovery starts from the etcd on this host. It also works if the cluster is down."/>
            <CheckBox label="Read the TLS credentials from the host" name="credentials_from_host" value=form.credentials_from_host disabled=no_host/>
            <CheckBox label="Import the CA key from the host, so that the console can issue certificates" name="import_ca_key" value=form.import_ca_key disabled=no_host/>
            <Select label="Connection mode" name="reach" value=form.connection_mode options=connection_modes hint="SSH needs registered hosts. The console switches to it if the client ports cannot be reached directly."/>
            <CheckBox label="Take a snapshot every day" name="daily_backup" value=form.daily_backup/>
            <Select label="Record every revision (continuous backup)" name="continuous_backup" value=form.continuous_backup options=recording_options hint="Automatic is on with daily snapshots. Kubernetes also needs encrypted storage and a low write rate."/>
        </section>
        <details class="panel" open=move || has_credential_error.get()>
            <summary><h2>"Certificates and credentials"</h2><span class="muted">"optional; stored encrypted and never shown again"</span></summary>
            <div class="form">
            <CertificateField label="CA certificate" name="ca" value=form.ca error=task.field_error("ca") hint="The CA that signed the members' certificates. Required for HTTPS."/>
            <CertificateField label="Client certificate" name="certificate" value=form.certificate error=task.field_error("certificate") hint="PEM, DER or PKCS#12. Required if the members verify client certificates."/>
            <CertificateField label="Private key" name="key" value=form.key error=task.field_error("key") hint="Leave empty if the certificate file contains the key."/>
            {passphrase_field("passphrase", form.passphrase, task)}
            <div class="form-grid">
                <Field label="User" name="user" value=form.user error=task.field_error("user") hint="Changes require the root role. On etcd 3.5.28–3.5.31 and 3.6.0–3.6.11, monitoring does too."/>
                <Field label="Password" name="password" kind="password" autocomplete="off" value=form.password error=task.field_error("password") hint="Used only if etcd authentication is enabled."/>
            </div>
            </div>
        </details>
    };
    wizard_form(task, fields.into_any(), move || form.submit(plan))
}
