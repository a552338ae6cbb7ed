//! What hosts are trusted by without a person comparing each: authorities that sign host keys, and pasted known_hosts lines.
//! Invariant: only public keys are here. Which lines name a host is answered in `remote::known_hosts`; what a certificate is worth
//! is decided by ssh, at every connection.

use crate::{ids::HostCaId, ssh_key::PublicHalf, time::Timestamp};
use serde::{Deserialize, Serialize};

/// An authority whose certificates hosts are trusted by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostCa {
    /// Id.
    pub id: HostCaId,
    /// Its name in the console, unique.
    pub name: String,
    /// The addresses that it may vouch for, as in known_hosts: `*.db.example,10.0.*`.
    pub patterns: String,
    /// Its public key.
    pub key: PublicHalf,
    /// Names of the hosts that are trusted by it.
    pub hosts: Vec<String>,
    /// When it was added.
    pub created_at: Timestamp,
}

/// An authority to be trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewHostCa {
    /// What it is called here.
    pub name: String,
    /// The addresses that it may vouch for, separated by commas: `*` and `?` stand for any letters, `!` leaves some out.
    pub patterns: String,
    /// The line of its public key file: `ssh-ed25519 AAAA…`.
    pub public_key: String,
}

/// Lines of a known_hosts file that a person pasted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KnownHostsLines {
    /// The lines, in any form that ssh reads: hashed names, ports, patterns and `@revoked` too.
    pub known_hosts: String,
    /// Whether the authorities of `@cert-authority` lines are trusted from now on.
    #[serde(default)]
    pub host_cas: bool,
}

/// What became of hosts by pasted lines; names of hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LinesTaken {
    /// They show a key that the lines name, and are trusted now.
    pub trusted: Vec<String>,
    /// They show another key than the lines name, or one that these revoke: nothing is sent to them.
    pub refused: Vec<String>,
    /// They have not shown a key yet: it is held against the lines when they do.
    pub waiting: Vec<String>,
    /// Names of authorities that are trusted from now on.
    pub host_cas: Vec<String>,
}

/// Patterns as known_hosts has them: one text without spaces.
///
/// # Errors
/// What is wrong with them, for a person.
pub fn tidy_patterns(text: &str) -> Result<String, String> {
    let parts: Vec<&str> = text.split([',', ' ', '\t', '\n', '\r']).filter(|part| !part.is_empty()).collect();
    let plain = |c: char| c.is_ascii_alphanumeric() || "._:-*?[]".contains(c);
    for part in &parts {
        let body = part.strip_prefix('!').unwrap_or(part);
        if body.is_empty() || !body.chars().all(plain) {
            return Err(format!("Invalid address pattern “{part}”: use letters, digits, . : _ - and the wildcards * ?"));
        }
    }
    let tidy = parts.join(",");
    if parts.iter().all(|part| part.starts_with('!')) {
        return Err("Enter the addresses that this CA is trusted for, such as *.db.example or 10.0.*".into());
    }
    if tidy.len() > 500 {
        return Err("Use at most 500 characters".into());
    }
    Ok(tidy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_one_word_and_name_some_address() {
        assert_eq!(tidy_patterns(" *.corp, 10.0.*\n!10.0.9.* "), Ok("*.corp,10.0.*,!10.0.9.*".into()));
        assert_eq!(tidy_patterns("[*.corp]:2222,fd00::*"), Ok("[*.corp]:2222,fd00::*".into()));
        for (wrong, words) in [
            ("", "Enter the addresses"),
            ("!10.0.*", "Enter the addresses"),
            ("*.corp,a#b", "“a#b”"),
            ("|1|salt|hash", "Invalid address pattern"),
            ("@revoked", "Invalid address pattern"),
            ("!", "Invalid address pattern"),
            (&"x".repeat(501), "at most 500"),
        ] {
            let why = tidy_patterns(wrong).expect_err(wrong);
            assert!(why.contains(words), "{wrong}: {why}");
        }
    }
}
