//! Hosts and the console's SSH key.

use super::wire::calls;
use crate::session::SecretInput;
use quorate_domain::edits::EditVersion;
use quorate_domain::hosts::ca::{HostCa, KnownHostsImportResult, KnownHostsLines, NewHostCa};
use quorate_domain::hosts::ssh_key::SshKey;
use quorate_domain::hosts::{ConsoleKey, Elevation, HostSummary, KeyInstallResult, NewHost};
use quorate_domain::operations::host_history::HostEvent;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::plan::Check;
use quorate_domain::{HostCaId, HostId, HostTaskId, SshKeyId};
use serde::{Deserialize, Serialize};

/// All data for a host's page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostPage {
    pub host: HostSummary,
    /// The results of the checks on the host's facts (its collected system information).
    pub checks: Vec<Check>,
    /// Pending cleanup tasks.
    pub tasks: Vec<HostTask>,
    /// The host's latest events, newest first.
    pub events: Vec<HostEvent>,
    /// The ID and name of every host, as candidates for a jump host.
    pub jump_hosts: Vec<(HostId, String)>,
    /// The ID and name of every SSH key.
    pub keys: Vec<(SshKeyId, String)>,
}

/// A host's name and connection settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostSettings {
    pub name: String,
    pub target: String,
    pub jump: Option<HostId>,
    pub key: Option<SshKeyId>,
    pub elevation: Elevation,
}

/// The candidate jump hosts and SSH keys, as (ID, name) pairs.
pub type ConnectionOptions = (Vec<(HostId, String)>, Vec<(SshKeyId, String)>);

calls! {
    viewer fn hosts() -> Vec<HostSummary>;

    /// Returns a host with its checks, tasks and events.
    viewer fn host(id: HostId) -> HostPage;

    /// Returns the names of all hosts and SSH keys.
    viewer fn host_choices() -> ConnectionOptions;

    /// Registers hosts. Their SSH host keys are fetched in the background.
    admin fn add_hosts(hosts: Vec<NewHost>, sudo_password: Option<SecretInput>, lines: KnownHostsLines) -> Vec<HostSummary>;

    /// Verifies the keys of untrusted hosts against pasted known_hosts entries.
    admin fn paste_known_hosts(lines: KnownHostsLines) -> KnownHostsImportResult;

    /// Lists the trusted host certificate authorities.
    admin fn host_cas() -> Vec<HostCa>;

    /// Trusts a host certificate authority.
    admin fn add_host_ca(new: NewHostCa) -> ();

    /// Removes a host certificate authority. The hosts that relied on it need manual verification again.
    admin fn remove_host_ca(id: HostCaId) -> ();

    /// Fetches a host's SSH keys again.
    admin fn fetch_host_keys(id: HostId) -> ();

    /// Trusts a host by pinning the SSH host keys with these fingerprints.
    admin fn trust_host(id: HostId, fingerprints: Vec<String>) -> ();

    /// Changes a host's name and connection settings.
    admin fn edit_host(
        id: HostId,
        settings: HostSettings,
        sudo_password: Option<SecretInput>,
        version: EditVersion,
    ) -> ();

    /// Gathers a host's facts again.
    operator fn check_host(id: HostId) -> ();

    /// Removes a host from the inventory without changing the host itself.
    admin fn forget_host(id: HostId) -> ();

    /// Discards a pending cleanup task without changing the host.
    admin fn forget_host_task(host: HostId, task: HostTaskId) -> ();

    /// Installs the console's public key on a host. The password is used once and not stored.
    admin fn install_ssh_key(id: HostId, password: SecretInput) -> KeyInstallResult;

    /// The console's public SSH key.
    viewer fn public_key() -> ConsoleKey;

    /// Lists the SSH keys other than the console's own.
    viewer fn ssh_keys() -> Vec<SshKey>;

    /// Imports a private key and stores it encrypted.
    admin fn import_ssh_key(name: String, private_key: SecretInput, passphrase: SecretInput) -> ();

    /// Registers an SSH agent that runs on the console's host.
    admin fn add_ssh_agent(name: String, socket: String) -> ();

    /// Deletes an SSH key that no host uses.
    admin fn delete_ssh_key(id: SshKeyId) -> ();
}
