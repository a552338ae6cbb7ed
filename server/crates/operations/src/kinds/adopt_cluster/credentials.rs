//! Chooses the TLS files that adoption imports from the selected host. Planning connects with them, but stores nothing.

use super::seed::SeedMember;
use crate::error::{CallError, PlanError};
use crate::inspection::discover::EtcdServer;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{CredentialFiles, LaneLocation, PkiWork};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Step};
use crate::planner::locate::Locator;
use crate::planner::{CredentialStore, Planner};
use crate::shared::certificates::{credentials_id, is_credentials_id_in_use, read_ca, read_certificates};
use async_trait::async_trait;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::adopt::AdoptParams;
use quorate_domain::pki::{CaSlot, CertificateInfo};
use quorate_domain::{ClusterId, SecretId, Timestamp};
use quorate_etcd::Access;
use quorate_pki::{allows_client_auth, check_dates, inspect, inspect_each, trusts};
use quorate_remote::Host;
use secrecy::SecretString;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The settings and variables that name a CA file, in order of preference.
const CA_SETTINGS: [&str; 3] = ["ETCDCTL_CACERT", "trusted-ca-file", "peer-trusted-ca-file"];
/// The settings and variables that name a certificate and its key, in order of preference.
const KEY_PAIR_SETTINGS: [(&str, &str); 5] = [
    ("ETCDCTL_CERT", "ETCDCTL_KEY"),
    ("client-cert-file", "client-key-file"),
    ("peer-client-cert-file", "peer-client-key-file"),
    ("peer-cert-file", "peer-key-file"),
    ("cert-file", "key-file"),
];

/// The TLS files that an adoption plan imports. Contains no private key.
#[derive(Default)]
pub(super) struct TlsImports {
    pub steps: Vec<Step>,
    /// The ID under which the imported credentials will be stored.
    pub access: Option<SecretId>,
    /// The CA whose key is imported.
    pub ca: Option<CertificateInfo>,
}

/// Returns the imports that `params` request, and a planner that connects with the imported credentials.
pub(super) async fn plan_tls_imports(
    planner: &Planner,
    locator: &mut Locator<'_>,
    seed: &Result<SeedMember, CallError>,
    params: &AdoptParams,
) -> Result<(TlsImports, Planner), PlanError> {
    let (mut imports, mut planner) = (TlsImports::default(), planner.clone());
    let user_credentials = match &params.access {
        Some(id) => planner.secrets.credentials(id).await.map_err(|error| PlanError::field("endpoint", error))?,
        None => Access::default(),
    };
    // Certificates that the user entered take precedence.
    let lacks_tls = !user_credentials.has_tls() && !params.endpoint.starts_with("http:");
    let seed = match seed {
        Ok(seed) => seed,
        Err(error) if params.import_ca_key || (params.credentials_from_host && lacks_tls) => {
            return Err(PlanError::field("host", error));
        }
        Err(_) => return Ok((imports, planner)),
    };
    let (name, uses_tls) = (&seed.host.name, seed.url.starts_with("https:"));
    if uses_tls && lacks_tls {
        if !params.credentials_from_host {
            let message = format!(
                "etcd on {name} uses TLS. Select \"Read the TLS credentials from the host\" (credentials_from_host), \
                 or enter the certificates"
            );
            return Err(PlanError::field("credentials_from_host", message));
        }
        let (files, access) = Box::pin(credentials(&planner, locator, seed)).await.map_err(|error| {
            let message = format!("Cannot read the credentials on {name}: {error}. Enter the certificates instead");
            PlanError::field("credentials_from_host", message)
        })?;
        let clusters = planner.clusters.all_clusters().await?;
        let id = params.access.clone().unwrap_or_else(|| unused_credentials_id(&clusters, &params.name));
        let work = PkiWork::ImportCredentials { access: id.clone(), keep_login: params.access.is_some(), files };
        let actions = ReversibleActions { actions: vec![work.into()], undo: Vec::new() };
        imports.steps.push(step("credentials", "Store the TLS credentials from the host", &seed.host, actions));
        imports.access = Some(id);
        planner.secrets = Arc::new(InMemoryCredentials(access.with_login_of(&user_credentials)));
    }
    if params.import_ca_key {
        let (work, ca) = Box::pin(find_ca_key(&planner, seed)).await.map_err(|error| {
            let message = format!(
                "Cannot import the CA key from {name}: {error}. Adopt the cluster without it, then import or rotate \
                 the CA on the Security tab"
            );
            PlanError::field("import_ca_key", message)
        })?;
        let discard = PkiWork::DiscardCa { slot: CaSlot::Current };
        let actions = ReversibleActions { actions: vec![work.into()], undo: vec![discard.into()] };
        imports.steps.push(step("import_ca", "Import the CA key from the host", &seed.host, actions));
        imports.ca = Some(ca);
    }
    Ok((imports, planner))
}

fn unused_credentials_id(clusters: &[ClusterRecord], name: &str) -> SecretId {
    let mut id = credentials_id(name, "adopted");
    while is_credentials_id_in_use(clusters, &id) {
        id = credentials_id(name, id.as_str());
    }
    id
}

fn step(key: &str, title: &str, host: &HostSummary, actions: ReversibleActions) -> Step {
    Step::new(key, title, vec![Lane::new(LaneLocation::for_host(host), actions)])
}

async fn credentials(
    planner: &Planner,
    locator: &mut Locator<'_>,
    seed: &SeedMember,
) -> Result<(CredentialFiles, Access), CallError> {
    let host = planner.connect(&seed.host.id, &seed.host.name).await?;
    let files = match seed.server.config.as_ref().filter(|config| config.uses_auto_tls("")) {
        Some(config) => {
            let pinned = Box::pin(auto_tls_certificates(planner, locator, config)).await;
            CredentialFiles { ca: auto_tls_certificate_path(&seed.server), client: None, pinned }
        }
        None => find_tls_files(&host, seed, planner.environment.now()).await?,
    };
    let access = files.read(&host).await?.access().map_err(|invalid| invalid.message)?;
    Ok((files, access))
}

fn auto_tls_certificate_path(server: &EtcdServer) -> String {
    format!("{}/fixtures/client/cert.pem", server.data_dir)
}

/// Reads the certificate of each member in `initial-cluster`, because `auto-tls` has no CA. A member whose certificate
/// cannot be read is left out, and the plan reports it as unreachable.
async fn auto_tls_certificates(planner: &Planner, locator: &mut Locator<'_>, config: &MemberConfig) -> String {
    let mut peers = Vec::new();
    for entry in config.get("initial-cluster").unwrap_or_default().split(',') {
        peers.extend(entry.split_once('=').map(|(_, url)| vec![url.trim().to_owned()]));
    }
    let mut pem = String::new();
    for location in locator.locate(&peers).await {
        let Some(location) = location else { continue };
        let Ok(Some(server)) = &location.process else { continue };
        let Ok(host) = planner.connect(&location.host.id, &location.host.name).await else { continue };
        let certificate = read_certificates(&host, &auto_tls_certificate_path(server)).await;
        pem.push_str(&certificate.unwrap_or_default());
    }
    pem
}

/// Looks for the key beside the CA certificate, under the names that OpenSSL, kubeadm and cfssl use.
async fn find_ca_key(planner: &Planner, seed: &SeedMember) -> Result<(PkiWork, CertificateInfo), CallError> {
    let (host, now) = (planner.connect(&seed.host.id, &seed.host.name).await?, planner.environment.now());
    let certificate = find_tls_files(&host, seed, now).await?.ca;
    let stem = certificate.trim_end_matches(".pem").trim_end_matches(".crt").to_owned();
    let mut errors = Vec::new();
    for key in [format!("{stem}.key"), format!("{stem}-key.pem")] {
        let result = read_ca(&host, &certificate, &key, now).await;
        match result {
            Ok(pair) => {
                let info = inspect(&pair.certificate).map_err(|error| error.message)?;
                return Ok((PkiWork::ImportCa { certificate, key }, info));
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(errors.join("; ").into())
}

async fn find_tls_files(host: &Host, seed: &SeedMember, now: Timestamp) -> Result<CredentialFiles, CallError> {
    let config = seed.server.config.as_ref().or(seed.server.observed.as_ref());
    let config = config.ok_or_else(|| seed.server.layout.unmanaged_reason.clone())?;
    let names: Vec<&str> = [CA_SETTINGS.to_vec(), KEY_PAIR_SETTINGS.map(|pair| pair.0).to_vec()].concat();
    let (mut certificates, mut errors) = (BTreeMap::new(), BTreeMap::new());
    for name in names {
        let Some(path) = setting_path(config, name) else { continue };
        if certificates.contains_key(&path) || errors.contains_key(&path) {
            continue;
        }
        let result = read_certificates(host, &path).await;
        match result {
            Ok(pem) => _ = certificates.insert(path, pem),
            Err(error) => _ = errors.insert(path, error),
        }
    }
    choose_tls_files(config, &certificates, now)
        .ok_or_else(|| errors.into_values().next().unwrap_or_else(|| "etcd's configuration names no CA file".into()))
}

fn setting_path(config: &MemberConfig, name: &str) -> Option<String> {
    config.path(name).or_else(|| config.etcdctl_path(name))
}

/// Chooses among `certificates`, which maps paths to PEM. Prefers files that work now, and otherwise files with the
/// right issuer, which have probably expired. `None` if there is no CA file.
fn choose_tls_files(
    config: &MemberConfig,
    certificates: &BTreeMap<String, String>,
    now: Timestamp,
) -> Option<CredentialFiles> {
    let file = |name: &str| certificates.get_key_value(&setting_path(config, name)?);
    let rank = |cas: &str, chain: &str| {
        let issuers: Vec<String> = inspect_each(chain).into_iter().map(|info| info.issuer).collect();
        let is_valid_chain = trusts(cas, chain, now) && check_dates(chain, now).is_ok();
        (!is_valid_chain, !inspect_each(cas).iter().any(|ca| issuers.contains(&ca.subject)))
    };
    let server = file("cert-file").map_or("", |(_, pem)| pem.as_str());
    let (ca, ca_pem) = CA_SETTINGS.into_iter().filter_map(file).min_by_key(|(_, pem)| rank(pem, server))?;
    let server_trusted_cas = file("trusted-ca-file").map_or(ca_pem, |(_, pem)| pem);
    let pairs = KEY_PAIR_SETTINGS.into_iter().filter_map(|(certificate, key)| {
        let (path, pem) = file(certificate).filter(|(_, pem)| allows_client_auth(pem))?;
        Some((rank(server_trusted_cas, pem), (path.clone(), setting_path(config, key)?)))
    });
    Some(CredentialFiles {
        ca: ca.clone(),
        client: pairs.min_by_key(|pair| pair.0).map(|pair| pair.1),
        pinned: String::new(),
    })
}

/// Credentials that are not stored yet.
struct InMemoryCredentials(Access);

#[async_trait]
impl CredentialStore for InMemoryCredentials {
    async fn credentials(&self, _id: &SecretId) -> Result<Access, CallError> {
        Ok(self.0.clone())
    }

    async fn store_login(&self, _: &ClusterId, _: &SecretId, _: &str, _: SecretString) -> Result<(), CallError> {
        Err("planning cannot store credentials".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_pki::Authority;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const YEAR_MILLIS: i64 = 365 * 86_400_000;

    #[test]
    fn prefers_the_configured_client_certificate_if_etcd_accepts_it() {
        let [ca, other] = ["a", "b"].map(|name| Authority::generate(name, NOW).expect("a CA"));
        let config = MemberConfig::from_environment(
            "ETCD_TRUSTED_CA_FILE=/ca.pem\nETCD_CERT_FILE=/m.pem\nETCD_KEY_FILE=/m.key\n\
             ETCDCTL_CERT=/admin.pem\nETCDCTL_KEY=/admin.key\n",
        );
        let chosen_key = |admin_ca: &Authority, now: Timestamp| {
            let certificates = BTreeMap::from([
                ("/ca.pem".to_owned(), ca.pair().certificate.clone()),
                ("/m.pem".to_owned(), ca.issue_member("m", &["db1".into()], NOW).expect("issued").certificate),
                ("/admin.pem".to_owned(), admin_ca.issue_client("admin", "root", NOW).expect("issued").certificate),
            ]);
            choose_tls_files(&config, &certificates, now).expect("a CA").client.expect("a pair").1
        };
        for now in [NOW, NOW.plus_millis(2 * YEAR_MILLIS)] {
            assert_eq!(chosen_key(&ca, now), "/admin.key");
            assert_eq!(chosen_key(&other, now), "/m.key");
        }
        assert_eq!(choose_tls_files(&config, &BTreeMap::new(), NOW), None);
    }
}

#[test]
fn adoption_under_a_former_name_does_not_replace_the_credentials_of_the_renamed_cluster() {
    let mut clusters = Vec::new();
    for _ in 0..3 {
        let id = unused_credentials_id(&clusters, "orders");
        assert!(!is_credentials_id_in_use(&clusters, &id));
        clusters.push(ClusterRecord { access: Some(id), ..quorate_domain::fixtures::cluster_record() });
    }
}
