//! Effects that rotate the console's SSH key. A plan contains no key material; the console resolves the current and
//! previous keys when the step runs.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SshKeySlot {
    #[serde(rename = "present")]
    Current,
    /// The previous key. For removal, all previous keys.
    #[serde(rename = "before")]
    Previous,
}

/// One stage of a key rotation. A host that is unreachable or rejects the key does not fail the step: it is reported,
/// and the console keeps using the previous key for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SshKeyWork {
    /// Generates a new key and keeps the previous one for the hosts that still need it.
    Renew,
    /// Rolls back `Renew`: makes the previous key current again.
    #[serde(rename = "return")]
    Revert,
    /// Adds a key to `authorized_keys` on the lane's host and tests a login with it.
    #[serde(rename = "let_in")]
    Authorize(SshKeySlot),
    /// Removes a key from `authorized_keys`, after a successful login with the other key.
    #[serde(rename = "shut_out")]
    Revoke(SshKeySlot),
    /// Deletes the previous keys that no host needs, and lists the hosts that still need a previous key.
    #[serde(rename = "forget")]
    DeleteUnused,
}

impl SshKeyWork {
    pub(crate) fn summary(self, host: &str) -> String {
        match self {
            Self::Renew => {
                "generate a new Ed25519 key and store it encrypted; keep using the previous key for hosts that do \
             not accept the new key yet"
                    .into()
            }
            Self::Revert => "restore the previous key as the console's SSH key".into(),
            Self::Authorize(slot) => format!(
                "on {host}, as the login user: add {} to ~/.ssh/authorized_keys with the options of the \
                 existing entry, then test a login with only that key",
                slot.label()
            ),
            Self::Revoke(slot) => format!(
                "on {host}: test a login with only the other key, remove {} from ~/.ssh/authorized_keys, then \
                 verify that the removed key is rejected",
                slot.label()
            ),
            Self::DeleteUnused => {
                "delete previous keys that no host needs, and list the hosts that still need a previous key".into()
            }
        }
    }
}

impl SshKeySlot {
    fn label(self) -> &'static str {
        match self {
            Self::Current => "the new key",
            Self::Previous => "the previous key",
        }
    }
}
