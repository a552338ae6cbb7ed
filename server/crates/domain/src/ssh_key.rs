//! Keys that hosts are entered with, beside the console's own, and how that one is changed for another. Invariant: only public
//! halves are here; a private half is sealed in the store, or is with an agent that the console asks for signatures.

use crate::{ids::SshKeyId, time::Timestamp};
use serde::{Deserialize, Serialize};

/// The public half of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PublicHalf {
    /// The line for an authorized_keys file.
    pub line: String,
    /// `SHA256:…` as `ssh-keygen -l` prints it.
    pub fingerprint: String,
}

/// A private key that was imported, an agent that holds some, or the console's own key of before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SshKey {
    /// Id.
    pub id: SshKeyId,
    /// Its name in the console, unique.
    pub name: String,
    /// The socket of the agent, on the console's machine; none for a key that the console holds.
    pub socket: Option<String>,
    /// The key that the console holds; or what the agent offers now.
    pub keys: Vec<PublicHalf>,
    /// Why the agent does not say what it offers; empty when it does.
    pub problem: String,
    /// Names of the hosts that are entered with it.
    pub hosts: Vec<String>,
    /// When it was added.
    pub created_at: Timestamp,
    /// Since when it is not the console's own any more; its hosts have to be given the present one. None for all others.
    #[serde(default)]
    pub own_until: Option<Timestamp>,
}

/// Parameters of the kind `rotate_ssh_key`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RotateSshKeyParams {
    /// No new key is made: the hosts that an earlier rotation left behind are given the present one.
    #[serde(default)]
    pub finish: bool,
}

/// Whether this can be the socket of an agent: ssh expands some characters of such a path and splits at others.
///
/// # Errors
/// What is wrong with it, for a person.
pub fn check_socket(path: &str) -> Result<(), String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if !path.starts_with('/') || path.len() > 107 || !path.chars().all(plain) {
        return Err("Enter the absolute path of the agent socket: at most 107 letters, digits and / . _ -".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_an_absolute_plain_path() {
        assert_eq!(check_socket("/run/user/1000/ssh-agent.socket"), Ok(()));
        for bad in ["", "agent", "/run/a b", "/run/%h", "~/agent", "/run/$X", &format!("/{}", "x".repeat(107))] {
            assert!(check_socket(bad).is_err(), "{bad}");
        }
    }
}
