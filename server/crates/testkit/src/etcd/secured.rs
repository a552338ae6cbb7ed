//! A real single-member etcd with TLS, client certificate authentication and optional user authentication.

use super::peer_proxy::PeerProxy;
use super::{CALL_TIMEOUT, EtcdProcess, SETTLE_TIMEOUT, VERSION, etcd_binary, member_config, unique_loopback_address};
use crate::pki::{PemPair, Pki};
use crate::until::until;
use quorate_etcd::{MemberClient, MemberEndpoint, RawCredentials};
use std::path::Path;
use tempfile::TempDir;

pub struct SecuredEtcd {
    process: EtcdProcess,
    pki: Pki,
    certificate_dir: TempDir,
    _proxy: PeerProxy,
}

impl SecuredEtcd {
    /// The password of `root` after [`Self::enable_auth`].
    pub const PASSWORD: &str = "root's password";

    /// Starts the member and waits until it responds to a client with a certificate.
    pub async fn start() -> Self {
        let (ip, proxy) = (unique_loopback_address(), PeerProxy::new());
        let pki = Pki::new("quorate test authority");
        let certificate_dir = TempDir::with_prefix("quorate-pki-").expect("a directory");
        let pair = pki.member(&[&ip.to_string()]);
        let write_file = |name: &str, text: &str| {
            let path = certificate_dir.path().join(name);
            std::fs::write(&path, text).expect("write a certificate");
            path
        };
        let flag = |name: &str, path: &Path| format!("--{name}={}", path.display());
        let tls = [
            flag("cert-file", &write_file("member.crt", &pair.certificate)),
            flag("key-file", &write_file("member.key", &pair.key)),
            flag("trusted-ca-file", &write_file("ca.crt", &pki.ca_pem())),
            "--client-cert-auth=true".to_owned(),
        ];
        let mut config = member_config(0, ip, &proxy).await;
        config.client_url = config.client_url.replacen("http:", "https:", 1);
        let initial_cluster = format!("{}={}", config.name, config.peer_url);
        let process =
            EtcdProcess::start(&etcd_binary(VERSION), config, &initial_cluster, &format!("test-{ip}"), "new", &tls);
        let etcd = Self { process, pki, certificate_dir, _proxy: proxy };
        let client = etcd.client(&etcd.credentials());
        until(SETTLE_TIMEOUT, "etcd has a leader", async || {
            client.status(CALL_TIMEOUT).await.is_ok_and(|s| s.status.leader.is_some())
        })
        .await;
        etcd
    }

    pub fn process_mut(&mut self) -> &mut EtcdProcess {
        &mut self.process
    }

    /// Serves this certificate to new connections; etcd reads the files at each handshake.
    pub fn serve(&self, pair: &PemPair) {
        for (name, text) in [("member.crt", &pair.certificate), ("member.key", &pair.key)] {
            std::fs::write(self.certificate_dir.path().join(name), text).expect("write a certificate");
        }
    }

    /// The CA that signed the member's certificate.
    pub fn pki(&self) -> &Pki {
        &self.pki
    }

    /// Credentials with a client certificate and no login.
    pub fn credentials(&self) -> RawCredentials {
        let pair = self.pki.client("console");
        let (certificate, key) = (pair.certificate, pair.key.into());
        RawCredentials { ca: self.pki.ca_pem(), certificate, key, ..RawCredentials::default() }
    }

    /// Credentials with a client certificate and the login of `root`.
    pub fn root_credentials(&self) -> RawCredentials {
        RawCredentials { user: "root".into(), password: Self::PASSWORD.into(), ..self.credentials() }
    }

    /// Creates a client with these credentials.
    pub fn client(&self, credentials: &RawCredentials) -> MemberClient {
        let access = credentials.access().expect("valid credentials");
        let endpoint = MemberEndpoint::direct(self.process.client_url()).with_access(access);
        MemberClient::connect(&endpoint).expect("a client URL")
    }

    /// Enables authentication, with `root` as the only user.
    pub async fn enable_auth(&self) {
        enable_auth(&self.client(&self.credentials())).await;
    }
}

pub(super) async fn enable_auth(client: &MemberClient) {
    let enabled = client.call(CALL_TIMEOUT, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.user_add("root".to_owned(), SecuredEtcd::PASSWORD.to_owned(), None).await?;
        auth.role_add("root".to_owned()).await?;
        auth.user_grant_role("root".to_owned(), "root".to_owned()).await?;
        auth.auth_enable().await?;
        Ok(())
    });
    enabled.await.expect("authentication is enabled");
}
