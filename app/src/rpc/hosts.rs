//! Hosts and the console's SSH key.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::hosts::ca::{HostCa, KnownHostsImportResult, KnownHostsLines, NewHostCa};
use quorate_domain::hosts::history::HostEvent;
use quorate_domain::hosts::ssh_key::SshKey;
use quorate_domain::hosts::task::HostTask;
use quorate_domain::hosts::{ConsoleKey, Elevation, HostSummary, KeyInstallResult, NewHost};
use quorate_domain::operations::plan::Check;
use quorate_domain::{HostCaId, HostId, HostTaskId, SshKeyId};
use serde::{Deserialize, Serialize};

/// All data for a host's page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostPage {
    pub(crate) host: HostSummary,
    /// The results of the checks on the host's facts (its collected system information).
    pub(crate) checks: Vec<Check>,
    /// Pending cleanup tasks.
    pub(crate) tasks: Vec<HostTask>,
    /// The host's latest events, newest first.
    pub(crate) events: Vec<HostEvent>,
    /// The ID and name of every host, as candidates for a jump host.
    #[serde(rename = "ways")]
    pub(crate) jump_hosts: Vec<(HostId, String)>,
    /// The ID and name of every SSH key.
    pub(crate) keys: Vec<(SshKeyId, String)>,
}

/// The candidate jump hosts and SSH keys, as (ID, name) pairs.
pub(crate) type ConnectionOptions = (Vec<(HostId, String)>, Vec<(SshKeyId, String)>);

#[server(prefix = "/rpc", endpoint = "hosts", protocol = Wire)]
pub(crate) async fn hosts() -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.hosts_without_file_contents(&permit, None).await?)
}

/// Returns a host with its checks, tasks and events.
#[server(prefix = "/rpc", endpoint = "host", protocol = Wire)]
pub(crate) async fn host(id: HostId) -> Result<HostPage, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    let host = console.hosts.host(&permit, &id).await?;
    let (checks, tasks) =
        (console.hosts.host_checks(&permit, &id).await?, console.operations.host_tasks(&permit, &id).await?);
    let (jump_hosts, keys) = (console.clusters.host_names(&permit).await?, console.hosts.ssh_key_names(&permit).await?);
    let events = console.hosts.host_events(&permit, &id, None, super::bulk_hosts::EVENT_PAGE_SIZE).await?;
    Ok(HostPage { host, checks, tasks, events, jump_hosts, keys })
}

/// Returns the names of all hosts and SSH keys.
#[server(prefix = "/rpc", endpoint = "host_choices", protocol = Wire)]
pub(crate) async fn host_choices() -> Result<ConnectionOptions, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok((console.clusters.host_names(&permit).await?, console.hosts.ssh_key_names(&permit).await?))
}

/// Registers hosts. Their SSH host keys are fetched in the background.
#[server(prefix = "/rpc", endpoint = "add_hosts", protocol = Wire)]
pub(crate) async fn add_hosts(
    hosts: Vec<NewHost>,
    sudo_password: Option<SecretInput>,
    lines: KnownHostsLines,
) -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.hosts.add_hosts(&permit, hosts, sudo_password.map(SecretInput::into_secret), &lines).await?)
}

/// Verifies the keys of untrusted hosts against pasted known_hosts entries.
#[server(prefix = "/rpc", endpoint = "paste_known_hosts", protocol = Wire)]
pub(crate) async fn paste_known_hosts(lines: KnownHostsLines) -> Result<KnownHostsImportResult, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.hosts.paste_known_hosts(&permit, &lines).await?)
}

/// Lists the trusted host certificate authorities.
#[server(prefix = "/rpc", endpoint = "host_cas", protocol = Wire)]
pub(crate) async fn host_cas() -> Result<Vec<HostCa>, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.hosts.host_cas(&permit).await?)
}

/// Trusts a host certificate authority.
#[server(prefix = "/rpc", endpoint = "add_host_ca", protocol = Wire)]
pub(crate) async fn add_host_ca(new: NewHostCa) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.add_host_ca(&permit, new).await?;
    Ok(())
}

/// Removes a host certificate authority. The hosts that relied on it need manual verification again.
#[server(prefix = "/rpc", endpoint = "remove_host_ca", protocol = Wire)]
pub(crate) async fn remove_host_ca(id: HostCaId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.remove_host_ca(&permit, &id, true).await?;
    Ok(())
}

/// Fetches a host's SSH keys again.
#[server(prefix = "/rpc", endpoint = "fetch_host_keys", protocol = Wire)]
pub(crate) async fn fetch_host_keys(id: HostId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.fetch_host_keys(&permit, &id).await?;
    Ok(())
}

/// Trusts a host by pinning the SSH host keys with these fingerprints.
#[server(prefix = "/rpc", endpoint = "trust_host", protocol = Wire)]
pub(crate) async fn trust_host(id: HostId, fingerprints: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.trust_host(&permit, &id, fingerprints).await?;
    Ok(())
}

/// Changes a host's name and connection settings.
#[server(prefix = "/rpc", endpoint = "edit_host", protocol = Wire)]
pub(crate) async fn edit_host(
    id: HostId,
    name: String,
    target: String,
    jump: Option<HostId>,
    key: Option<SshKeyId>,
    elevation: Elevation,
    sudo_password: Option<SecretInput>,
) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    let sudo_password = sudo_password.map(SecretInput::into_secret);
    let edit = quorate_core::hosts::HostEdit { name, target, jump, key, elevation, sudo_password };
    console.hosts.edit_host(&permit, &id, edit).await?;
    Ok(())
}

/// Gathers a host's facts again.
#[server(prefix = "/rpc", endpoint = "check_host", protocol = Wire)]
pub(crate) async fn check_host(id: HostId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::CheckHosts>().await?;
    console.hosts.check_host(&permit, &id).await?;
    Ok(())
}

/// Removes a host from the inventory without changing the host itself.
#[server(prefix = "/rpc", endpoint = "forget_host", protocol = Wire)]
pub(crate) async fn forget_host(id: HostId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.remove_host(&permit, &id).await?;
    Ok(())
}

/// Discards a pending cleanup task without changing the host.
#[server(prefix = "/rpc", endpoint = "forget_host_task", protocol = Wire)]
pub(crate) async fn forget_host_task(host: HostId, task: HostTaskId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.operations.discard_host_task(&permit, &host, &task).await?;
    Ok(())
}

/// Installs the console's public key on a host. The password is used once and not stored.
#[server(prefix = "/rpc", endpoint = "place_ssh_key", protocol = Wire)]
pub(crate) async fn install_ssh_key(id: HostId, password: SecretInput) -> Result<KeyInstallResult, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.hosts.install_console_key(&permit, &id, &password.into_secret()).await?)
}

/// The console's public SSH key.
#[server(prefix = "/rpc", endpoint = "console_key", protocol = Wire)]
pub(crate) async fn public_key() -> Result<ConsoleKey, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.console_key(&permit).await?)
}

/// Lists the SSH keys other than the console's own.
#[server(prefix = "/rpc", endpoint = "ssh_keys", protocol = Wire)]
pub(crate) async fn ssh_keys() -> Result<Vec<SshKey>, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.ssh_keys(&permit).await?)
}

/// Imports a private key and stores it encrypted.
#[server(prefix = "/rpc", endpoint = "import_ssh_key", protocol = Wire)]
pub(crate) async fn import_ssh_key(
    name: String,
    private_key: SecretInput,
    passphrase: SecretInput,
) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    let (private_key, passphrase) = (private_key.into_secret(), Some(passphrase.into_secret()));
    let new_key = quorate_core::hosts::ssh_keys::NewSshKey { name, private_key, passphrase };
    console.hosts.import_ssh_key(&permit, new_key).await?;
    Ok(())
}

/// Registers an SSH agent that runs on the console's host.
#[server(prefix = "/rpc", endpoint = "add_ssh_agent", protocol = Wire)]
pub(crate) async fn add_ssh_agent(name: String, socket: String) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.add_ssh_agent(&permit, name, socket).await?;
    Ok(())
}

/// Deletes an SSH key that no host uses.
#[server(prefix = "/rpc", endpoint = "delete_ssh_key", protocol = Wire)]
pub(crate) async fn delete_ssh_key(id: SshKeyId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.delete_ssh_key(&permit, &id).await?;
    Ok(())
}
