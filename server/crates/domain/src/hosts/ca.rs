//! Host trust without manual fingerprint comparison: SSH host CAs and imported known_hosts entries. Contains only
//! public keys. `remote::known_hosts` matches entries to hosts, and ssh validates certificates on every connection.

use crate::hosts::ssh_key::SshPublicKey;
use crate::ids::HostCaId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A trusted SSH host certificate authority (CA).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostCa {
    /// CA ID, assigned by the console.
    pub id: HostCaId,
    /// Unique name in the console.
    pub name: String,
    /// The address patterns that the CA is trusted for, as in known_hosts: `*.db.example,10.0.*`.
    pub patterns: String,
    /// The CA's public key.
    pub key: SshPublicKey,
    /// Names of the hosts that are trusted through this CA.
    pub hosts: Vec<String>,
    /// When the CA was added.
    pub created_at: Timestamp,
}

/// An SSH host CA to trust.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewHostCa {
    /// Name in the console.
    pub name: String,
    /// Comma-separated address patterns that the CA is trusted for. `*` and `?` are wildcards, and `!` negates a
    /// pattern.
    pub patterns: String,
    /// The CA's public key line: `ssh-ed25519 AAAA…`.
    pub public_key: String,
}

/// known_hosts entries to import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KnownHostsLines {
    /// Entries in any format that ssh accepts, including hashed names, ports, patterns and `@revoked`.
    pub known_hosts: String,
    /// Whether to trust the CAs in `@cert-authority` lines.
    #[serde(default)]
    pub host_cas: bool,
}

/// The result of a known_hosts import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = LinesTaken))]
pub struct KnownHostsImportResult {
    /// Names of hosts whose key matches an entry. These hosts are now trusted.
    pub trusted: Vec<String>,
    /// Names of hosts whose key differs from the entries or is revoked. Connections to them are blocked.
    pub refused: Vec<String>,
    /// Names of hosts that have not presented a key yet. Their keys will be checked against the entries.
    pub waiting: Vec<String>,
    /// Names of the newly trusted CAs.
    pub host_cas: Vec<String>,
}

/// Validates address patterns and joins them with commas, as in known_hosts.
pub fn normalize_address_patterns(text: &str) -> Result<String, String> {
    let parts: Vec<&str> = text.split([',', ' ', '\t', '\n', '\r']).filter(|part| !part.is_empty()).collect();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._:-*?[]".contains(c);
    for part in &parts {
        let body = part.strip_prefix('!').unwrap_or(part);
        if body.is_empty() || !body.chars().all(is_allowed) {
            return Err(format!(
                "Invalid address pattern “{part}”: use letters, digits, . : _ - and the wildcards * ?"
            ));
        }
    }
    let joined = parts.join(",");
    if parts.iter().all(|part| part.starts_with('!')) {
        return Err("Enter the addresses that this CA is trusted for, such as *.db.example or 10.0.*".into());
    }
    if joined.len() > 500 {
        return Err("Use at most 500 characters".into());
    }
    Ok(joined)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_patterns_are_normalized_and_validated() {
        assert_eq!(normalize_address_patterns(" *.corp, 10.0.*\n!10.0.9.* "), Ok("*.corp,10.0.*,!10.0.9.*".into()));
        assert_eq!(normalize_address_patterns("[*.corp]:2222,fd00::*"), Ok("[*.corp]:2222,fd00::*".into()));
        for (invalid, expected) in [
            ("", "Enter the addresses"),
            ("!10.0.*", "Enter the addresses"),
            ("*.corp,a#b", "“a#b”"),
            ("|1|salt|hash", "Invalid address pattern"),
            ("@revoked", "Invalid address pattern"),
            ("!", "Invalid address pattern"),
            (&"x".repeat(501), "at most 500"),
        ] {
            let error = normalize_address_patterns(invalid).expect_err(invalid);
            assert!(error.contains(expected), "{invalid}: {error}");
        }
    }
}
