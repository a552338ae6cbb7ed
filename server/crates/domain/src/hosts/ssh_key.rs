//! Additional SSH keys for logging in to hosts, and rotation of the console's own key. Contains only public keys. A
//! private key is encrypted in the store or held by an SSH agent.

use crate::ids::SshKeyId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// An SSH public key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = PublicHalf))]
pub struct SshPublicKey {
    /// The line for an authorized_keys file.
    pub line: String,
    /// `SHA256:…` as `ssh-keygen -l` prints it.
    pub fingerprint: String,
}

/// An imported private key, an SSH agent, or a previous console key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SshKey {
    /// SSH key ID, assigned by the console.
    pub id: SshKeyId,
    /// Unique name in the console.
    pub name: String,
    /// The agent socket on the console's machine; null for a key stored in the console.
    pub socket: Option<String>,
    /// The stored key, or the keys that the agent currently offers.
    pub keys: Vec<SshPublicKey>,
    /// Why the agent's keys could not be listed; empty on success.
    pub problem: String,
    /// Names of the hosts that use this key.
    pub hosts: Vec<String>,
    /// When the key was added.
    pub created_at: Timestamp,
    /// When this key stopped being the console's key; its hosts still need the current key. Null for all other keys.
    #[serde(default)]
    #[serde(rename = "own_until")]
    pub retired_at: Option<Timestamp>,
}

/// Parameters of `rotate_ssh_key`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RotateSshKeyParams {
    /// Install the current key on the hosts that an earlier rotation missed, instead of generating a new key.
    #[serde(default)]
    pub finish: bool,
}

/// Checks the path of an SSH agent socket. ssh expands some characters in this path and splits it at others.
pub fn check_agent_socket_path(path: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if !path.starts_with('/') || path.len() > 107 || !path.chars().all(is_allowed) {
        return Err("Enter the absolute path of the agent socket: at most 107 letters, digits and / . _ -".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_socket_must_be_an_absolute_path_of_safe_characters() {
        assert_eq!(check_agent_socket_path("/run/user/1000/ssh-agent.socket"), Ok(()));
        for bad in ["", "agent", "/run/a b", "/run/%h", "~/agent", "/run/$X", &format!("/{}", "x".repeat(107))] {
            assert!(check_agent_socket_path(bad).is_err(), "{bad}");
        }
    }
}
