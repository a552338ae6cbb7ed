//! CA and certificate effects. An effect refers to a CA by its slot, so a plan contains no private key.

use super::{Action, Effect};
use quorate_domain::pki::CaSlot;
use quorate_domain::{ClusterId, SecretId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Issuer {
    Ca(CaSlot),
    /// A certificate that a user uploaded.
    Supplied {
        /// The member name under which the certificate is stored.
        member: String,
    },
}

/// An action on the certificates of the operation's cluster. Actions that write or import files must run in a lane on a
/// host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PkiWork {
    CreateCa {
        slot: CaSlot,
    },
    /// Makes the current CA of the cluster `from` the current CA of this cluster too.
    CopyCa {
        from: ClusterId,
    },
    /// Empties a slot: the rollback of `CreateCa` and `CopyCa`.
    DiscardCa {
        slot: CaSlot,
    },
    /// The next CA, if there is one, replaces the current CA. Uploaded member certificates are discarded.
    ActivateNextCa,
    /// Writes a certificate for server and client authentication, and its key.
    WriteCertificate {
        issuer: Issuer,
        /// The Common Name; empty for none.
        common_name: String,
        /// DNS names and IP addresses.
        names: Vec<String>,
        /// The lifetime of a certificate from a CA; `None` for one year.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lifetime_days: Option<u32>,
        /// Whether a CA issues an RSA key instead of a P-256 key.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        rsa: bool,
        /// Whether an existing key file keeps its group and mode. Otherwise the key gets `group` and mode 0600.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keep_mode: bool,
        certificate: String,
        key: String,
        /// Owner of both files: the user that runs etcd.
        owner: String,
        group: String,
    },
    WriteTrust {
        cas: Vec<CaSlot>,
        /// Additional CA certificates, in PEM.
        #[serde(rename = "also")]
        extra_pem: String,
        path: String,
        owner: String,
        group: String,
    },
    /// Creates or updates the console's credentials. The login and the Common Name are kept. Once `trust` includes
    /// the next CA, that CA also issues the client certificates, so the members must trust it by then.
    /// Without any CA to trust, only the login remains.
    ConsoleCredentials {
        /// The ID of the secret that holds the credentials.
        access: SecretId,
        /// The CA that issues a new client certificate. `None` keeps the current certificate.
        issuer: Option<CaSlot>,
        /// The cluster's CAs to trust.
        trust: Vec<CaSlot>,
        /// Additional CA certificates to trust, in PEM.
        #[serde(rename = "also")]
        extra_pem: String,
    },
    /// Copies the console's credentials, unless the copy exists. It is pruned after the operation has ended.
    BackUpCredentials {
        access: SecretId,
        backup: SecretId,
    },
    /// Restores the client certificate and its key from that copy, if it exists.
    RestoreCredentials {
        access: SecretId,
        backup: SecretId,
    },
    /// Stores TLS files of the lane's host as the console's credentials.
    ImportCredentials {
        /// The ID of the secret that holds the credentials.
        access: SecretId,
        /// Whether the secret holds a login for this cluster. A removed cluster can leave a secret with the same ID.
        keep_login: bool,
        files: CredentialFiles,
    },
    /// Stores a CA with its key from these paths on the lane's host as the current CA.
    ImportCa {
        certificate: String,
        key: String,
    },
}

impl From<PkiWork> for Action {
    fn from(work: PkiWork) -> Self {
        Effect::Pki(work).into()
    }
}

impl PkiWork {
    pub fn summary(&self) -> String {
        match self {
            Self::CreateCa { slot } => {
                format!("generate the {} CA unless it exists; its key stays encrypted in the console", slot.as_str())
            }
            Self::CopyCa { from } => format!("copy the CA of cluster {from}; its key stays encrypted in the console"),
            Self::DiscardCa { slot: CaSlot::Current } => {
                "delete the current CA from the console, unless it has issued client certificates".into()
            }
            Self::DiscardCa { slot } => format!("delete the {} CA from the console", slot.as_str()),
            Self::BackUpCredentials { .. } => "keep an encrypted copy of the console's client certificate".into(),
            Self::RestoreCredentials { .. } => "restore the console's previous client certificate".into(),
            Self::ImportCredentials { files, .. } => {
                format!("read {} into the console's encrypted credentials", files.describe())
            }
            Self::ImportCa { certificate, key } => {
                format!("read the CA certificate {certificate} and its key {key}, and store the key encrypted")
            }
            Self::ActivateNextCa => "make the next CA the current CA and delete the previous CA's key".into(),
            Self::WriteCertificate { issuer, names, rsa, keep_mode, certificate, key, owner, group, .. } => {
                let source = match issuer {
                    Issuer::Ca(slot) => format!("a certificate from the {} CA for {}", slot.as_str(), names.join(", ")),
                    Issuer::Supplied { member } => format!("the uploaded certificate of {member}"),
                };
                let kind = if *rsa && matches!(issuer, Issuer::Ca(_)) { "RSA key" } else { "key" };
                let access = if *keep_mode {
                    format!("owner {owner}, same group and mode")
                } else {
                    format!("{owner}:{group} 0600")
                };
                format!("write {source} to {certificate}, and its {kind} to {key} ({access})")
            }
            Self::WriteTrust { cas, extra_pem: extra_ca_pem, path, .. } => {
                format!("write {} to {path}", describe_trust(cas, extra_ca_pem))
            }
            Self::ConsoleCredentials { trust, extra_pem: extra_ca_pem, .. }
                if trust.is_empty() && extra_ca_pem.is_empty() =>
            {
                "remove the certificates from the console's credentials".into()
            }
            Self::ConsoleCredentials { issuer, trust, extra_pem: extra_ca_pem, .. } => {
                let issue = |slot: CaSlot| format!(" and issue its client certificate from the {} CA", slot.as_str());
                format!(
                    "make the console trust {}{}",
                    describe_trust(trust, extra_ca_pem),
                    issuer.map(issue).unwrap_or_default()
                )
            }
        }
    }
}

fn describe_trust(cas: &[CaSlot], extra_pem: &str) -> String {
    let cluster_cas = cas.iter().map(|slot| format!("the {} CA", slot.as_str()));
    let others = quorate_pki::inspect_each(extra_pem).into_iter().map(|ca| format!("\"{}\"", ca.subject));
    cluster_cas.chain(others).collect::<Vec<_>>().join(" and ")
}

/// The paths of a client's TLS files on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialFiles {
    pub ca: String,
    /// The client certificate and its key; `None` if the host has no usable pair.
    pub client: Option<(String, String)>,
    /// With `auto-tls`, the certificates of all members that could be read, in PEM.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pinned: String,
}
