//! How one host is reached. Invariant: the password is a `SecretString` and the type has no `Debug`, so neither can
//! reach a log; who may read the password is decided where targets are made (`core::hosts`).

use crate::key::ConsoleKey;
use quorate_domain::{HostId, host::Elevation, names::url_host};
use secrecy::{ExposeSecret, SecretString};
use std::{path::PathBuf, sync::Arc};

/// What a login is entered with.
#[derive(Clone)]
pub enum Login {
    /// The console's own key, or the one before where the host does not know the present one yet.
    Console,
    /// This key alone.
    Key(ConsoleKey),
    /// Whatever the agent at this socket of the console's machine offers.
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

    /// For messages.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Console => "the console's key".into(),
            Self::Key(key) => format!("the key {}", key.fingerprint()),
            Self::Agent(socket) => format!("any key of the agent at {}", socket.display()),
        }
    }
}

/// What known_hosts files mark the key of an authority with.
const AUTHORITY: &str = "@cert-authority";
/// What they mark a key with that is never accepted.
const REVOKED: &str = "@revoked";

/// A pinned key that is not the host's own: it signed the host's. The certificate has to be for the address that the host is
/// registered by.
pub fn authority(public_key: &str) -> String {
    format!("{AUTHORITY} {public_key}")
}

/// A key that the host must not show, whoever signed it.
pub fn revoked(public_key: &str) -> String {
    format!("{REVOKED} {public_key}")
}

/// A host to connect to.
#[derive(Clone)]
pub struct Target {
    /// Its id; one connection per id.
    pub id: HostId,
    /// Its name in the console, for messages.
    pub name: String,
    /// Host name or IP address.
    pub address: String,
    /// SSH port.
    pub port: u16,
    /// Login.
    pub user: String,
    /// How root is reached.
    pub elevation: Elevation,
    /// Pinned public keys, `algorithm base64` each; empty means not trusted yet. Among them can be [`authority`] and [`revoked`] ones.
    pub pinned: Vec<String>,
    /// What the login is entered with.
    pub login: Login,
    /// For `Elevation::SudoPassword`.
    pub sudo_password: Option<SecretString>,
    /// The host that it is reached through, pinned and entered like any other; none when ssh dials the address itself.
    pub via: Option<Arc<Target>>,
}

impl Target {
    /// Whether a connection made for `other` serves this one.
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

    /// Whether it is known by an authority, and not by a key of its own.
    pub(crate) fn uses_certificate(&self) -> bool {
        self.pinned.iter().any(|pin| pin.starts_with(AUTHORITY))
    }

    /// `address:port`, and the host that dials it if that is not the console.
    pub(crate) fn endpoint(&self) -> String {
        let address = format!("{}:{}", url_host(&self.address), self.port);
        match &self.via {
            None => address,
            Some(via) => format!("{address} (through {})", via.name),
        }
    }

    /// Where its address is looked up, for messages.
    pub(crate) fn resolved_on(&self) -> String {
        self.via.as_ref().map_or_else(|| "the console".to_owned(), |via| via.name.clone())
    }
}
