//! The connection settings of one host. The password is a `SecretString` and `Target` does not implement `Debug`, so
//! neither can be logged.

use crate::key::ConsoleKey;
use quorate_domain::HostId;
use quorate_domain::hosts::Elevation;
use quorate_domain::names::url_host;
use secrecy::{ExposeSecret, SecretString};
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone)]
pub enum Login {
    /// The console's own key, or its previous key if the host does not accept the current one yet.
    Console,
    /// Only this imported key.
    Key(ConsoleKey),
    /// Any key of the agent at this socket on the console's machine.
    Agent(PathBuf),
}

impl Login {
    fn same_as(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Console, Self::Console) => true,
            (Self::Key(key), Self::Key(other)) => key.same_as(other),
            (Self::Agent(socket), Self::Agent(other)) => socket == other,
            _ => false,
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Console => "the console's key".into(),
            Self::Key(key) => format!("the key {}", key.fingerprint()),
            Self::Agent(socket) => format!("any key of the agent at {}", socket.display()),
        }
    }
}

const CA_MARKER: &str = "@cert-authority";
/// The `known_hosts` marker for a key that is never accepted.
const REVOKED_MARKER: &str = "@revoked";

/// Formats a pin for the CA that signed the host's key. The certificate must be valid for the host's registered
/// address.
pub fn authority(public_key: &str) -> String {
    format!("{CA_MARKER} {public_key}")
}

/// Formats a pin for a key that is rejected even if a CA signed it.
pub fn revoked(public_key: &str) -> String {
    format!("{REVOKED_MARKER} {public_key}")
}

#[derive(Clone)]
pub struct Target {
    /// The host's ID. The pool keeps one connection per ID.
    pub id: HostId,
    pub name: String,
    pub address: String,
    pub port: u16,
    pub user: String,
    pub elevation: Elevation,
    /// The pinned public keys, each as `algorithm base64`, possibly including [`authority`] and [`revoked`] entries.
    /// Empty if the host is not trusted yet.
    pub pinned: Vec<String>,
    pub login: Login,
    /// The password for `Elevation::SudoPassword`.
    pub sudo_password: Option<SecretString>,
    /// The jump host, or `None` for a direct connection.
    pub via: Option<Arc<Target>>,
}

impl Target {
    /// Whether a connection to `other` can be reused for this target.
    pub(crate) fn same_as(&self, other: &Self) -> bool {
        let password = |t: &Self| t.sudo_password.as_ref().map(|p| p.expose_secret().to_owned());
        self.id == other.id
            && self.name == other.name
            && self.address == other.address
            && self.port == other.port
            && self.user == other.user
            && self.elevation == other.elevation
            && self.pinned == other.pinned
            && self.login.same_as(&other.login)
            && password(self) == password(other)
            && match (&self.via, &other.via) {
                (None, None) => true,
                (Some(via), Some(other)) => via.same_as(other),
                _ => false,
            }
    }

    pub(crate) fn uses_certificate(&self) -> bool {
        self.pinned.iter().any(|pin| pin.starts_with(CA_MARKER))
    }

    /// Returns `address:port`, followed by the jump host if there is one.
    pub(crate) fn endpoint(&self) -> String {
        let address = format!("{}:{}", url_host(&self.address), self.port);
        match &self.via {
            None => address,
            Some(via) => format!("{address} (through {})", via.name),
        }
    }

    /// Names the machine that resolves the address, for messages.
    pub(crate) fn resolved_on(&self) -> String {
        self.via.as_ref().map_or_else(|| "the console".to_owned(), |via| via.name.clone())
    }
}

#[cfg(test)]
pub(crate) fn sample_target() -> Target {
    Target {
        id: HostId::from_random([7; 10]),
        name: "db1".into(),
        address: "10.0.0.1".into(),
        port: 22,
        user: "ops".into(),
        elevation: Elevation::Sudo,
        pinned: vec![],
        login: Login::Console,
        sudo_password: None,
        via: None,
    }
}
