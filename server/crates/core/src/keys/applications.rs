//! Adds applications. Their passwords and keys exist only in the download.

mod archive;
mod presets;

use super::client::KeyClient;
use super::etcd_users::{EtcdAuthChange, etcd_auth_problem, random_password};
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::context::require_started;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::presets::patroni_prefix;
use quorate_domain::clusters::applications::{
    Application, ApplicationDownload, ClientKind, NewApplication, NewApplicationCredentials,
};
use quorate_domain::clusters::connect::endpoints;
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::etcd::auth::EtcdAuth;
use quorate_domain::{ClusterId, Problem, ProblemKind};
use quorate_etcd::{EtcdError, MemberClient};
use quorate_pki::inspect;
use quorate_rules::clusters::applications::{Download, DownloadCertificate, TlsFiles};
use secrecy::{ExposeSecret, SecretString};

/// A download that is complete, but whose password etcd does not know yet.
struct Credentials {
    password: SecretString,
    certificate: DownloadCertificate,
    download: ApplicationDownload,
}

fn check_tls(record: &ClusterRecord, tls: bool) -> Result<bool, Problem> {
    if tls || record.scheme == Scheme::Http {
        return Ok(tls);
    }
    Err(Problem::field("tls", format!("{} uses TLS, so its applications must use TLS too", record.name)))
}

/// Returns false, and changes nothing, if the user exists.
async fn create_in_etcd(
    etcd: &MemberClient,
    application: &Application,
    password: &SecretString,
) -> Result<bool, EtcdError> {
    let name = application.name.as_str();
    if !etcd.add_user(name, password).await? {
        return Ok(false);
    }
    etcd.add_role(name).await?;
    etcd.set_permissions(name, &application.permissions()).await?;
    etcd.grant_role(name, name).await.map(|()| true)
}

async fn delete_from_etcd(etcd: &MemberClient, name: &str) -> Result<(), EtcdError> {
    etcd.delete_user(name).await?;
    etcd.delete_role(name).await
}

/// Runs `change` in its own task, so that it ends and is audited even if the caller disconnects.
async fn detached(
    change: impl Future<Output = Result<ApplicationDownload, CoreError>> + Send + 'static,
) -> Result<ApplicationDownload, CoreError> {
    tokio::spawn(change)
        .await
        .map_err(|error| CoreError::internal_with_source("the application's task failed", error))?
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// The applications of the permit's cluster. Sends no request to etcd.
    pub async fn applications(&self, permit: &Permit<act::ManageKeys>) -> Result<Vec<Application>, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        Ok(self.store.applications(Some(&record.id)).await?.into_iter().map(|(_, application)| application).collect())
    }

    /// Creates a user, a role and a certificate, and the cluster's CA if TLS is not enabled yet.
    ///
    /// # Errors
    /// As [`Self::etcd_auth`]; `Reauthenticate`; `Invalid` at `name`, `prefixes`, `client` or `tls`.
    pub async fn add_application(
        &self,
        permit: &Permit<act::RunDangerous>,
        request: NewApplication,
    ) -> Result<ApplicationDownload, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        self.auth.check_dangerous_action(permit.actor(), &format!("{}: add an application", record.name)).await?;
        let (service, actor) = (self.clone(), permit.actor().clone());
        detached(async move { service.create_application(&actor, &record, request).await }).await
    }

    /// Gives an application a new password and certificate. Its role does not change.
    ///
    /// # Errors
    /// As [`Self::etcd_auth`]; `Reauthenticate`; `Invalid` at `tls`; `Conflict` if the user is gone or is the console's.
    pub async fn replace_application_credentials(
        &self,
        permit: &Permit<act::RunDangerous>,
        name: String,
        request: NewApplicationCredentials,
    ) -> Result<ApplicationDownload, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let title = format!("{}: replace the credentials of an application", record.name);
        self.auth.check_dangerous_action(permit.actor(), &title).await?;
        let (service, actor) = (self.clone(), permit.actor().clone());
        detached(async move { service.reissue_application(&actor, &record, &name, request.tls).await }).await
    }

    async fn create_application(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        request: NewApplication,
    ) -> Result<ApplicationDownload, CoreError> {
        let _one_at_a_time = self.application_changes.lock().await;
        let client = self.writable_key_client(&record.id).await?;
        let auth = client.member().auth_state().await.map_err(|error| etcd_auth_problem(&client, error))?;
        let is_retry = self.store.has_incomplete_application(&record.id, &request.name).await?;
        request.check(&auth, is_retry)?;
        let tls = check_tls(record, request.tls.unwrap_or(self.wants_tls(record).await?))?;
        let kind = match request.client {
            Some(kind) => kind,
            None => {
                let patroni = self.read_application_list(&record.id).await?.patroni;
                let patroni: Vec<_> = patroni.iter().map(|cluster| patroni_prefix(&cluster.scope)).collect();
                ClientKind::detect(&request.prefixes, &patroni)?
            }
        };
        let NewApplication { name, prefixes, .. } = request;
        let application = Application { name, client: kind, prefixes, tls, issued_at: self.now() };

        // etcd cannot share a transaction with the audit log, so the records come first.
        let permissions: Vec<String> = application.permissions().iter().map(ToString::to_string).collect();
        let detail = format!("{}; {}", application.name, permissions.join(", "));
        let draft = AuditDraft::by(actor, "application.add", &record.name).detail(&detail);
        let mut tx = self.store.begin().await?;
        tx.put_application(&record.id, &application, false).await?;
        draft.clone().write(&mut tx, self.now()).await?;
        tx.commit().await?;

        let result = self.provision(actor, record, &client, &application, &auth, is_retry).await;
        if result.is_err() {
            self.audit.record(draft.outcome(AuditOutcome::Failed)).await?;
        }
        result
    }

    /// If this fails and leaves a user behind, nobody knows its password, and the next attempt replaces it.
    async fn provision(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        client: &KeyClient,
        application: &Application,
        auth: &EtcdAuth,
        is_retry: bool,
    ) -> Result<ApplicationDownload, CoreError> {
        let (etcd, name) = (client.member(), application.name.as_str());
        if is_retry {
            delete_from_etcd(etcd, name).await.map_err(|error| etcd_auth_problem(client, error))?;
        }
        let error = match self.prepare_credentials(actor, record, application, auth).await {
            Err(error) => error,
            Ok(credentials) => match create_in_etcd(etcd, application, &credentials.password).await {
                Ok(true) => return self.commit_credentials(actor, record, credentials).await,
                Ok(false) => Problem::field("name", format!("The etcd user {name} already exists")).into(),
                Err(error) => {
                    // A request without a response can still be applied later, so its record must stay.
                    if delete_from_etcd(etcd, name).await.is_err() || error.may_have_been_applied() {
                        return Err(etcd_auth_problem(client, error));
                    }
                    etcd_auth_problem(client, error)
                }
            },
        };
        let mut tx = self.store.begin().await?;
        tx.delete_application(&record.id, name).await?;
        tx.commit().await?;
        Err(error)
    }

    async fn reissue_application(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        name: &str,
        tls: Option<bool>,
    ) -> Result<ApplicationDownload, CoreError> {
        let _one_at_a_time = self.application_changes.lock().await;
        let known =
            self.application(&record.id, name).await?.ok_or_else(|| CoreError::not_found("application", name))?;
        let tls = check_tls(record, tls.unwrap_or(known.tls || record.scheme == Scheme::Https))?;
        let application = Application { tls, issued_at: self.now(), ..known };

        let client = self.writable_key_client(&record.id).await?;
        let auth = client.member().auth_state().await.map_err(|error| etcd_auth_problem(&client, error))?;
        if auth.user(name).is_none() {
            let title =
                format!("The etcd user {name} no longer exists. Delete its role, and add the application again");
            return Err(CoreError::conflict(title));
        }
        if auth.console_user.as_deref() == Some(name) {
            return Err(CoreError::conflict(format!("Cannot replace the password of {name}: the console uses it")));
        }

        let credentials = self.prepare_credentials(actor, record, &application, &auth).await?;
        let draft = AuditDraft::by(actor, "application.credentials", &record.name).detail(name);
        self.audit.record(draft.clone()).await?;
        if let Err(error) = client.member().set_password(name, &credentials.password).await {
            self.audit.record(draft.outcome(AuditOutcome::Failed)).await?;
            if error.may_have_been_applied() {
                let title = format!("etcd did not confirm the new password of {name}: {error}");
                let advice = "The earlier password may no longer work. Repeat the request.";
                return Err(Problem::new(ProblemKind::Unreachable, title).with_detail(advice).into());
            }
            return Err(etcd_auth_problem(&client, error));
        }
        self.commit_credentials(actor, record, credentials).await
    }

    async fn prepare_credentials(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        application: &Application,
        auth: &EtcdAuth,
    ) -> Result<Credentials, CoreError> {
        let (scheme, tls) = if application.tls {
            (Scheme::Https, self.pki.application_tls_files(actor, record, application).await?)
        } else {
            (Scheme::Http, TlsFiles::default())
        };
        let uses_v2_api = application.client == ClientKind::Patroni
            && application.uses_v2_api(&self.read_application_list(&record.id).await?.all());
        let (view, password) = (self.clusters.latest_view(&record.id)?, random_password());
        let download = archive::pack(&Download {
            application,
            cluster_name: &record.name,
            serves_tls: record.scheme == Scheme::Https,
            has_authentication: auth.enabled,
            uses_v2_api,
            endpoints: &endpoints(&view, scheme),
            password: password.expose_secret(),
            tls: &tls,
        })
        .map_err(|error| CoreError::internal_with_source("cannot build the application's archive", error))?;
        Ok(Credentials { password, certificate: tls.certificate, download })
    }

    async fn commit_credentials(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        credentials: Credentials,
    ) -> Result<ApplicationDownload, CoreError> {
        let application = &credentials.download.application;
        let mut tx = self.store.begin().await?;
        tx.put_application(&record.id, application, true).await?;
        tx.record_password_change(&record.id, &application.name, self.now()).await?;
        if let DownloadCertificate::Issued { certificate, .. } = &credentials.certificate {
            let info = inspect(certificate)?;
            self.pki.record_client_certificate(&mut tx, actor, record, &application.name, &info).await?;
        }
        tx.commit().await?;
        // Continuous backup cannot see a password in etcd's API.
        self.backups.request_base_snapshot(&record.id);
        Ok(credentials.download)
    }

    async fn read_application_list(&self, cluster: &ClusterId) -> Result<ApplicationList, CoreError> {
        Ok(require_started(&self.planner)?.applications(cluster).await)
    }

    async fn application(&self, cluster: &ClusterId, name: &str) -> Result<Option<Application>, CoreError> {
        let applications = self.store.applications(Some(cluster)).await?;
        Ok(applications.into_iter().map(|(_, application)| application).find(|application| application.name == name))
    }

    /// Updates the application `name` after a direct change of its user or role. After an incomplete attempt, such a
    /// change makes the user and role the admin's own.
    pub(super) async fn follow_etcd_auth_change(
        &self,
        cluster: &ClusterId,
        name: &str,
        change: &EtcdAuthChange,
    ) -> Result<(), CoreError> {
        let application = self.application(cluster, name).await?;
        let mut tx = self.store.begin().await?;
        match (application, change) {
            (Some(_), EtcdAuthChange::PutUser { .. }) => {}
            (Some(mut application), EtcdAuthChange::PutRole(permissions)) => {
                application.set_permissions(permissions);
                tx.put_application(cluster, &application, true).await?;
            }
            _ => tx.delete_application(cluster, name).await?,
        }
        Ok(tx.commit().await?)
    }
}
