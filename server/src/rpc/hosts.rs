//! Hosts and the console's SSH key.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::hosts::{Calls, ConnectionOptions, HostPage, HostSettings};
use quorate_app::session::SecretInput;
use quorate_core::act;
use quorate_domain::edits::EditVersion;
use quorate_domain::hosts::ca::{HostCa, KnownHostsImportResult, KnownHostsLines, NewHostCa};
use quorate_domain::hosts::ssh_key::SshKey;
use quorate_domain::hosts::{ConsoleKey, HostSummary, KeyInstallResult, NewHost};
use quorate_domain::{HostCaId, HostId, HostTaskId, Problem, SshKeyId};

#[async_trait]
impl Calls for RequestContext {
    async fn hosts(&self) -> Result<Vec<HostSummary>, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.hosts_without_file_contents(&permit, None).await?)
    }

    async fn host(&self, id: HostId) -> Result<HostPage, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        let host = self.console.hosts.host(&permit, &id).await?;
        let (checks, tasks) = (
            self.console.hosts.host_checks(&permit, &id).await?,
            self.console.operations.host_tasks(&permit, &id).await?,
        );
        let (jump_hosts, keys) =
            (self.console.clusters.host_names(&permit).await?, self.console.hosts.ssh_key_names(&permit).await?);
        let events =
            self.console.hosts.host_events(&permit, &id, None, quorate_app::rpc::bulk_hosts::EVENT_PAGE_SIZE).await?;
        Ok(HostPage { host, checks, tasks, events, jump_hosts, keys })
    }

    async fn host_choices(&self) -> Result<ConnectionOptions, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok((self.console.clusters.host_names(&permit).await?, self.console.hosts.ssh_key_names(&permit).await?))
    }

    async fn add_hosts(
        &self,
        hosts: Vec<NewHost>,
        sudo_password: Option<SecretInput>,
        lines: KnownHostsLines,
    ) -> Result<Vec<HostSummary>, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.hosts.add_hosts(&permit, hosts, sudo_password.map(SecretInput::into_secret), &lines).await?)
    }

    async fn paste_known_hosts(&self, lines: KnownHostsLines) -> Result<KnownHostsImportResult, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.hosts.paste_known_hosts(&permit, &lines).await?)
    }

    async fn host_cas(&self) -> Result<Vec<HostCa>, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.hosts.host_cas(&permit).await?)
    }

    async fn add_host_ca(&self, new: NewHostCa) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.add_host_ca(&permit, new).await?;
        Ok(())
    }

    async fn remove_host_ca(&self, id: HostCaId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.remove_host_ca(&permit, &id, true).await?;
        Ok(())
    }

    async fn fetch_host_keys(&self, id: HostId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.fetch_host_keys(&permit, &id).await?;
        Ok(())
    }

    async fn trust_host(&self, id: HostId, fingerprints: Vec<String>) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.trust_host(&permit, &id, fingerprints).await?;
        Ok(())
    }

    async fn edit_host(
        &self,
        id: HostId,
        settings: HostSettings,
        sudo_password: Option<SecretInput>,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::Host(id.clone()), &version).await?;
        let permit = self.authorize::<act::ManageHosts>().await?;
        let sudo_password = sudo_password.map(SecretInput::into_secret);
        let HostSettings { name, target, jump, key, elevation } = settings;
        let edit = quorate_core::hosts::HostEdit { name, target, jump, key, elevation, sudo_password };
        self.console.hosts.edit_host(&permit, &id, edit).await?;
        Ok(())
    }

    async fn check_host(&self, id: HostId) -> Result<(), Problem> {
        let permit = self.authorize::<act::CheckHosts>().await?;
        self.console.hosts.check_host(&permit, &id).await?;
        Ok(())
    }

    async fn forget_host(&self, id: HostId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.remove_host(&permit, &id).await?;
        Ok(())
    }

    async fn forget_host_task(&self, host: HostId, task: HostTaskId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.operations.discard_host_task(&permit, &host, &task).await?;
        Ok(())
    }

    async fn install_ssh_key(&self, id: HostId, password: SecretInput) -> Result<KeyInstallResult, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.hosts.install_console_key(&permit, &id, &password.into_secret()).await?)
    }

    async fn public_key(&self) -> Result<ConsoleKey, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.console_key(&permit).await?)
    }

    async fn ssh_keys(&self) -> Result<Vec<SshKey>, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.ssh_keys(&permit).await?)
    }

    async fn import_ssh_key(
        &self,
        name: String,
        private_key: SecretInput,
        passphrase: SecretInput,
    ) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        let (private_key, passphrase) = (private_key.into_secret(), Some(passphrase.into_secret()));
        let new_key = quorate_core::hosts::ssh_keys::NewSshKey { name, private_key, passphrase };
        self.console.hosts.import_ssh_key(&permit, new_key).await?;
        Ok(())
    }

    async fn add_ssh_agent(&self, name: String, socket: String) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.add_ssh_agent(&permit, name, socket).await?;
        Ok(())
    }

    async fn delete_ssh_key(&self, id: SshKeyId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.delete_ssh_key(&permit, &id).await?;
        Ok(())
    }
}
