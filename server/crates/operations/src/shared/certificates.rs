//! Member certificates in plans: a member's TLS files, the choice of issuer, and the console's own TLS layout.

mod clocks;
mod import;
mod issuer;

pub use crate::inspection::tls::{KeyPairFiles, TlsFiles, TlsSide, TrustedCaFile};
pub(crate) use clocks::{CLOCK_ADVICE, host_time};
pub(crate) use import::{read_ca, read_certificates};
pub use issuer::issuer;

use crate::plan::config::SettingChange;
use crate::plan::effect::{Issuer, PkiWork, Run};
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::files::backup_path;
use quorate_domain::SecretId;
use quorate_domain::pki::CaSlot;
use sha2::{Digest, Sha256};

/// The system's own CA bundles serve all programs on a host, and must not be overwritten.
pub(crate) fn is_system_bundle(path: &str) -> bool {
    let prefixes = ["/etc/ssl/certs/ca-", "/etc/pki/tls/certs/ca-bundle", "/etc/pki/ca-trust/extracted/"];
    prefixes.iter().any(|prefix| path.starts_with(prefix))
}

pub const MANAGED_TLS_DIR: &str = "/etc/etcd/tls";
pub const MANAGED_CA_PATH: &str = "/etc/etcd/tls/ca.crt";
pub const MANAGED_CERTIFICATE_PATH: &str = "/etc/etcd/tls/member.crt";
pub const MANAGED_KEY_PATH: &str = "/etc/etcd/tls/member.key";

/// Derives the ID of the console's new credentials. The ID is deterministic, so planning twice gives the same ID. It
/// differs between clusters, unless one has been renamed and `token` is not random.
pub fn credentials_id(cluster_name: &str, token: &str) -> SecretId {
    let digest = Sha256::digest(format!("console credentials\0{cluster_name}\0{token}"));
    SecretId::from_random(std::array::from_fn(|i| digest[i]))
}

/// Whether a cluster that had this name earlier still uses the ID.
pub(crate) fn is_credentials_id_in_use(clusters: &[quorate_domain::clusters::ClusterRecord], id: &SecretId) -> bool {
    clusters.iter().any(|cluster| cluster.access.as_ref() == Some(id))
}

/// The settings that enable mutual TLS for clients and peers, with the files that [`managed_tls_file_actions`] writes.
pub fn managed_tls_settings() -> Vec<SettingChange<'static>> {
    [
        ("cert-file", MANAGED_CERTIFICATE_PATH),
        ("key-file", MANAGED_KEY_PATH),
        ("trusted-ca-file", MANAGED_CA_PATH),
        ("client-cert-auth", "true"),
        ("peer-cert-file", MANAGED_CERTIFICATE_PATH),
        ("peer-key-file", MANAGED_KEY_PATH),
        ("peer-trusted-ca-file", MANAGED_CA_PATH),
        ("peer-client-cert-auth", "true"),
    ]
    .into_iter()
    .map(|(name, value)| (name, Some(value.to_owned())))
    .collect()
}

const BACKUP_SCRIPT: &str = include_str!("certificates/back_up.sh");

const RESTORE_SCRIPT: &str = include_str!("certificates/restore.sh");

/// Writes the files of [`managed_tls_settings`] from the current CA, for the member `name` that runs as `user`.
/// The rollback restores the directory, which can hold files of an earlier installation.
pub fn managed_tls_file_actions(
    name: &str,
    names: &[String],
    user: &str,
    group: &str,
    rsa: bool,
    token: &str,
) -> ReversibleActions {
    let backup_dir = backup_path(MANAGED_TLS_DIR, token);
    let trust = PkiWork::WriteTrust {
        cas: vec![CaSlot::Current],
        extra_pem: String::new(),
        path: MANAGED_CA_PATH.into(),
        owner: user.into(),
        group: group.into(),
    };
    let certificate = PkiWork::WriteCertificate {
        issuer: Issuer::Ca(CaSlot::Current),
        common_name: name.into(),
        names: names.to_vec(),
        lifetime_days: None,
        rsa,
        keep_mode: false,
        certificate: MANAGED_CERTIFICATE_PATH.into(),
        key: MANAGED_KEY_PATH.into(),
        owner: user.into(),
        group: group.into(),
    };
    let backup = Run::new(["/bin/sh", "-c", BACKUP_SCRIPT, "sh", MANAGED_TLS_DIR, &backup_dir]);
    let restore = [
        "/bin/sh",
        "-c",
        RESTORE_SCRIPT,
        "sh",
        MANAGED_TLS_DIR,
        &backup_dir,
        MANAGED_CA_PATH,
        MANAGED_CERTIFICATE_PATH,
        MANAGED_KEY_PATH,
    ];
    ReversibleActions {
        actions: vec![backup.into(), trust.into(), certificate.into()],
        undo: vec![Run::new(restore).into()],
    }
}
