//! What becomes of the console's own SSH key, as data. Invariant: no key is named here, neither half of it: which one is the present
//! one and which were it before is the console's to know when the step runs.

use serde::{Deserialize, Serialize};

/// One of the console's own keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SshKeySlot {
    /// The one that it has now.
    #[serde(rename = "present")]
    Current,
    /// The one before; where it is taken out, all of before.
    #[serde(rename = "before")]
    Previous,
}

/// A part of the way from one key to the next. What a host refuses, or is not reached for, fails no step: the host goes on being
/// entered with the key before, and is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SshKeyWork {
    /// The console makes itself a new key and keeps the one before for the hosts that know it.
    Renew,
    /// The key before is the console's own again. The undo of the other.
    #[serde(rename = "return")]
    Revert,
    /// The login of the lane's host gets a key into its authorized_keys, and is entered with it once.
    #[serde(rename = "let_in")]
    Authorize(SshKeySlot),
    /// It has a key taken out, once the other one was seen to open it.
    #[serde(rename = "shut_out")]
    Revoke(SshKeySlot),
    /// Keys of before that no host needs any more are forgotten; the hosts that do are named.
    #[serde(rename = "forget")]
    DeleteUnused,
}

impl SshKeyWork {
    /// What it does, `host` being the lane's.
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
