//! Hosts and the console's SSH key.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::{error::AppError, session::SecretInput};
use leptos::prelude::*;
use quorate_domain::{
    HostCaId, HostId, HostTaskId, SshKeyId,
    host::{ConsoleKey, Elevation, HostSummary, KeyInstallResult, NewHost},
    host_ca::{HostCa, KnownHostsImportResult, KnownHostsLines, NewHostCa},
    host_history::HostEvent,
    host_task::HostTask,
    plan::Check,
    ssh_key::SshKey,
};
use serde::{Deserialize, Serialize};

/// A host's page in one answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostPage {
    /// The host.
    pub(crate) host: HostSummary,
    /// The verdict on its facts.
    pub(crate) checks: Vec<Check>,
    /// What is still to be done there.
    pub(crate) tasks: Vec<HostTask>,
    /// What happened to it, the newest first.
    pub(crate) events: Vec<HostEvent>,
    /// All hosts by name: one of them may be the way to it.
    #[serde(rename = "ways")]
    pub(crate) jump_hosts: Vec<(HostId, String)>,
    /// All keys by name: its login may be entered with one of them.
    pub(crate) keys: Vec<(SshKeyId, String)>,
}

/// Ways to a host and keys for its login, by name.
pub(crate) type ConnectionOptions = (Vec<(HostId, String)>, Vec<(SshKeyId, String)>);

/// All hosts.
#[server(prefix = "/rpc", endpoint = "hosts", protocol = Wire)]
pub(crate) async fn hosts() -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.listed_hosts(&permit, None).await?)
}

/// One host with its checks.
#[server(prefix = "/rpc", endpoint = "host", protocol = Wire)]
pub(crate) async fn host(id: HostId) -> Result<HostPage, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    let host = console.hosts.host(&permit, &id).await?;
    let (checks, tasks) =
        (console.hosts.host_checks(&permit, &id).await?, console.operations.host_tasks(&permit, &id).await?);
    let (jump_hosts, keys) = (console.clusters.host_names(&permit).await?, console.hosts.ssh_key_names(&permit).await?);
    let events = console.hosts.host_events(&permit, &id, None, super::bulk_hosts::EVENT_PAGE_SIZE).await?;
    Ok(HostPage { host, checks, tasks, events, jump_hosts, keys })
}

/// The names of all hosts, and of all keys that hosts are entered with.
#[server(prefix = "/rpc", endpoint = "host_choices", protocol = Wire)]
pub(crate) async fn host_choices() -> Result<ConnectionOptions, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok((console.clusters.host_names(&permit).await?, console.hosts.ssh_key_names(&permit).await?))
}

/// Registers hosts; their keys are fetched in the background.
#[server(prefix = "/rpc", endpoint = "add_hosts", protocol = Wire)]
pub(crate) async fn add_hosts(
    hosts: Vec<NewHost>,
    sudo_password: Option<SecretInput>,
    lines: KnownHostsLines,
) -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    Ok(console.hosts.add_hosts(&permit, hosts, sudo_password.map(SecretInput::into_secret), &lines).await?)
}

/// Holds the hosts that wait for trust against known_hosts lines.
#[server(prefix = "/rpc", endpoint = "paste_known_hosts", protocol = Wire)]
pub(crate) async fn paste_known_hosts(lines: KnownHostsLines) -> Result<KnownHostsImportResult, AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    Ok(console.hosts.paste_known_hosts(&permit, &lines).await?)
}

/// The authorities that hosts are trusted by.
#[server(prefix = "/rpc", endpoint = "host_cas", protocol = Wire)]
pub(crate) async fn host_cas() -> Result<Vec<HostCa>, AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    Ok(console.hosts.host_cas(&permit).await?)
}

/// Trusts an authority.
#[server(prefix = "/rpc", endpoint = "add_host_ca", protocol = Wire)]
pub(crate) async fn add_host_ca(new: NewHostCa) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.add_host_ca(&permit, new).await?;
    Ok(())
}

/// Trusts an authority no more; the hosts that were trusted by it wait for a person.
#[server(prefix = "/rpc", endpoint = "remove_host_ca", protocol = Wire)]
pub(crate) async fn remove_host_ca(id: HostCaId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.remove_host_ca(&permit, &id, true).await?;
    Ok(())
}

/// Asks a host for its keys again.
#[server(prefix = "/rpc", endpoint = "fetch_host_keys", protocol = Wire)]
pub(crate) async fn fetch_host_keys(id: HostId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.fetch_host_keys(&permit, &id).await?;
    Ok(())
}

/// Pins the keys with these fingerprints.
#[server(prefix = "/rpc", endpoint = "trust_host", protocol = Wire)]
pub(crate) async fn trust_host(id: HostId, fingerprints: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.trust_host(&permit, &id, fingerprints).await?;
    Ok(())
}

/// Changes where and how a host is reached.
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
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    let sudo_password = sudo_password.map(SecretInput::into_secret);
    let edit = quorate_core::hosts::HostEdit { name, target, jump, key, elevation, sudo_password };
    console.hosts.edit_host(&permit, &id, edit).await?;
    Ok(())
}

/// Gathers facts anew.
#[server(prefix = "/rpc", endpoint = "check_host", protocol = Wire)]
pub(crate) async fn check_host(id: HostId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::CheckHosts>().await?;
    console.hosts.check_host(&permit, &id).await?;
    Ok(())
}

/// Takes a host out of the console; the host is not touched.
#[server(prefix = "/rpc", endpoint = "forget_host", protocol = Wire)]
pub(crate) async fn forget_host(id: HostId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.remove_host(&permit, &id).await?;
    Ok(())
}

/// Drops a task of a host, so that nobody does it; the host is not touched.
#[server(prefix = "/rpc", endpoint = "forget_host_task", protocol = Wire)]
pub(crate) async fn forget_host_task(host: HostId, task: HostTaskId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.operations.discard_host_task(&permit, &host, &task).await?;
    Ok(())
}

/// Puts the console's public key on a host by a password that is used once.
#[server(prefix = "/rpc", endpoint = "place_ssh_key", protocol = Wire)]
pub(crate) async fn install_ssh_key(id: HostId, password: SecretInput) -> Result<KeyInstallResult, AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    Ok(console.hosts.install_console_key(&permit, &id, &password.into_secret()).await?)
}

/// The console's public SSH key.
#[server(prefix = "/rpc", endpoint = "console_key", protocol = Wire)]
pub(crate) async fn public_key() -> Result<ConsoleKey, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.console_key(&permit).await?)
}

/// The keys that hosts are entered with, beside the console's own.
#[server(prefix = "/rpc", endpoint = "ssh_keys", protocol = Wire)]
pub(crate) async fn ssh_keys() -> Result<Vec<SshKey>, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.ssh_keys(&permit).await?)
}

/// Keeps a private key sealed.
#[server(prefix = "/rpc", endpoint = "import_ssh_key", protocol = Wire)]
pub(crate) async fn import_ssh_key(
    name: String,
    private_key: SecretInput,
    passphrase: SecretInput,
) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    let (private_key, passphrase) = (private_key.into_secret(), Some(passphrase.into_secret()));
    let new_key = quorate_core::hosts::ssh_keys::NewSshKey { name, private_key, passphrase };
    console.hosts.import_ssh_key(&permit, new_key).await?;
    Ok(())
}

/// Notes an ssh agent on the console's machine.
#[server(prefix = "/rpc", endpoint = "add_ssh_agent", protocol = Wire)]
pub(crate) async fn add_ssh_agent(name: String, socket: String) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.add_ssh_agent(&permit, name, socket).await?;
    Ok(())
}

/// Forgets a key that no host is entered with.
#[server(prefix = "/rpc", endpoint = "delete_ssh_key", protocol = Wire)]
pub(crate) async fn delete_ssh_key(id: SshKeyId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.delete_ssh_key(&permit, &id).await?;
    Ok(())
}
