//! The files of an application's download, and its instructions.

use quorate_domain::clusters::applications::{Application, ClientKind};
use quorate_domain::clusters::connect::{
    CA_FILE, CERTIFICATE_CONDITION, CERTIFICATE_FILE, CLIENT_DIRECTORY, Connection, KEY_FILE, PASSWORD_ORDER,
};
use quorate_domain::names::split_url;
use std::net::IpAddr;

const PATRONI_FILE: &str = "patroni.yml";
const ETCDCTL_FILE: &str = "etcdctl.env";
const NODE_SERVER_NAME: &str = "Node.js refuses an IP address as the TLS server name. For its etcd3 library, set \
    grpc.ssl_target_name_override in grpcOptions to a DNS name that all members' certificates have. Those that the \
    console has issued for an installation or for Enable TLS have the name localhost.";
const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;

/// The client certificate of a download.
#[derive(Clone, Default)]
pub enum DownloadCertificate {
    /// The members ask for none.
    #[default]
    NotNeeded,
    Issued {
        certificate: String,
        key: String,
    },
    /// The console lacks the CA's key.
    FromOwnCa,
}

#[derive(Clone, Default)]
pub struct TlsFiles {
    /// The CA certificates in PEM, or empty.
    pub ca: String,
    pub certificate: DownloadCertificate,
}

pub struct DownloadFile {
    pub name: &'static str,
    pub mode: u32,
    pub content: String,
}

pub struct Download<'a> {
    pub application: &'a Application,
    pub cluster_name: &'a str,
    /// Whether the members serve HTTPS today.
    pub serves_tls: bool,
    pub has_authentication: bool,
    /// Whether the client is a Patroni on the v2 API, which would find no keys through an `etcd3` section.
    pub uses_v2_api: bool,
    pub endpoints: &'a [String],
    pub password: &'a str,
    pub tls: &'a TlsFiles,
}

impl Download<'_> {
    pub fn file_name(&self) -> String {
        format!("{}.tar.gz", self.application.name)
    }

    fn directory(&self) -> String {
        format!("{CLIENT_DIRECTORY}/{}", self.application.name)
    }

    fn is_patroni(&self) -> bool {
        self.application.client == ClientKind::Patroni
    }

    /// The files of the archive's one directory, which has the application's name.
    pub fn files(&self) -> Vec<DownloadFile> {
        let file = |name, mode, content: &str| DownloadFile { name, mode, content: content.to_owned() };
        let readme = format!(
            "etcd credentials of {} for the cluster {}\n\n{}\n\nTo unpack the archive, run as root:\n\n{}",
            self.application.name,
            self.cluster_name,
            self.instructions().join("\n\n"),
            self.install_commands()
        );
        let (mut files, mut omitted_files) = (vec![file("README.txt", PUBLIC, &readme)], Vec::new());
        match self.tls.ca.as_str() {
            "" => omitted_files.push(CA_FILE),
            ca => files.push(file(CA_FILE, PUBLIC, ca)),
        }
        match &self.tls.certificate {
            DownloadCertificate::NotNeeded => omitted_files.extend([CERTIFICATE_FILE, KEY_FILE]),
            DownloadCertificate::Issued { certificate, key } => {
                files.extend([file(CERTIFICATE_FILE, PUBLIC, certificate), file(KEY_FILE, PRIVATE, key)]);
            }
            DownloadCertificate::FromOwnCa => {}
        }

        let (directory, login) = (self.directory(), Some((self.application.user.as_str(), self.password)));
        let connection =
            Connection { endpoints: self.endpoints, directory: &directory, login, omitted_files: &omitted_files };
        files.push(file(ETCDCTL_FILE, PRIVATE, &connection.etcdctl()));
        if self.is_patroni() {
            let section = if self.uses_v2_api { connection.patroni_v2() } else { connection.patroni() };
            files.push(file(PATRONI_FILE, PRIVATE, &section));
        }
        files
    }

    pub fn install_commands(&self) -> String {
        let owner = if self.is_patroni() { "postgres" } else { "APPLICATION_USER" };
        let (archive, directory) = (self.file_name(), self.directory());
        format!(
            "mkdir -p -m 755 {CLIENT_DIRECTORY}\ntar -xzpf {archive} -C {CLIENT_DIRECTORY}\nchown -R {owner}: {directory}\n"
        )
    }

    fn awaits_tls(&self) -> bool {
        self.application.tls && !self.serves_tls
    }

    pub fn instructions(&self) -> Vec<String> {
        let (cluster, directory) = (self.cluster_name, self.directory());
        let mut paragraphs = vec![if self.awaits_tls() {
            format!(
                "Do not switch the application yet: {cluster} does not serve HTTPS. Run Enable TLS, and install this \
                 configuration while that operation waits at Close plain HTTP."
            )
        } else {
            "Install this configuration now, as follows.".to_owned()
        }];
        if matches!(self.tls.certificate, DownloadCertificate::FromOwnCa) {
            let subject = match self.application.common_name() {
                Some(name) => format!("with the Common Name {name}"),
                None => "without a Common Name".to_owned(),
            };
            paragraphs.push(format!(
                "The console does not have the key of the cluster's CA. Get a client certificate {subject} from that \
                 CA, and save it as {CERTIFICATE_FILE} and {KEY_FILE} in {directory}."
            ));
        }
        paragraphs.extend(match self.application.client {
            ClientKind::Patroni => self.patroni_steps(),
            ClientKind::Grpc => self.grpc_steps(),
            ClientKind::Gateway => self.gateway_steps(),
        });
        if !self.application.old_users.is_empty() {
            paragraphs.push(format!(
                "This download logs in as the etcd user {}. The old credentials still work. When every client has \
                 this download, select End old credentials on the Security tab of {cluster}.",
                self.application.user
            ));
        }
        paragraphs
    }

    fn patroni_steps(&self) -> Vec<String> {
        let when = if self.awaits_tls() { "When plain HTTP is closed," } else { "Then" };
        let (section, login) = if self.uses_v2_api {
            let login = "This Patroni uses the v2 API, which has its own users, so the new section has no login. If \
                the old section has a username and password, keep them.";
            ("etcd", login)
        } else {
            ("etcd3", "Patroni's login works before and after authentication is enabled.")
        };
        let steps = format!(
            "First run \"patronictl pause --wait\", because a restart of Patroni otherwise stops PostgreSQL. On each \
             node, unpack the archive, replace the {section} section of Patroni's configuration with \
             {}/{PATRONI_FILE}, upgrade Patroni if it is outdated, and restart it. {when} run \
             \"patronictl resume --wait\".",
            self.directory()
        );
        vec![steps, login.to_owned()]
    }

    fn grpc_steps(&self) -> Vec<String> {
        let mut steps = vec![format!(
            "Unpack the archive. The settings are in {}/{ETCDCTL_FILE}. For etcdctl, source that file in your shell; \
             it works with and without authentication.",
            self.directory()
        )];
        if matches!(self.tls.certificate, DownloadCertificate::NotNeeded) {
            steps.push(self.password_step());
            return steps;
        }

        steps.push(format!(
            "Give a library only the endpoints, {CA_FILE}, {CERTIFICATE_FILE} and {KEY_FILE}, without the user and \
             password, and restart the application. The certificate works before and after authentication is enabled, \
             and logs in as {}.",
            self.application.user
        ));
        if self.endpoints.iter().any(|url| split_url(url).is_ok_and(|(host, _)| host.parse::<IpAddr>().is_ok())) {
            steps.push(NODE_SERVER_NAME.to_owned());
        }
        // `enable_tls` sets `client-cert-auth`.
        if self.serves_tls {
            let order = (!self.has_authentication).then_some(PASSWORD_ORDER);
            steps.push(Vec::from_iter([CERTIFICATE_CONDITION].into_iter().chain(order)).join(" "));
        }
        steps
    }

    fn gateway_steps(&self) -> Vec<String> {
        let unpack = format!(
            "Unpack the archive. The settings are in {}/{ETCDCTL_FILE}. The JSON gateway accepts no certificate as a \
             login. With authentication, the client must send the user and password to /v3/auth/authenticate, put the \
             token into the Authorization header, and log in again when the token has expired. Check that your client \
             can do that.",
            self.directory()
        );
        vec![unpack, self.password_step()]
    }

    fn password_step(&self) -> String {
        if self.has_authentication {
            "Give the application all settings, including the user and password, and restart it.".to_owned()
        } else {
            format!("Give the application the settings except the user and password, and restart it. {PASSWORD_ORDER}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;

    /// The names and modes of the files, and their joined content.
    fn content(client: ClientKind, scheme: &str, tls: &TlsFiles, edit: fn(&mut Download<'_>)) -> (String, String) {
        let application = Application {
            name: "app".into(),
            user: "app-0f3a9c".into(),
            old_users: Vec::new(),
            client,
            prefixes: Vec::new(),
            tls: scheme == "https",
            issued_at: Timestamp(0),
        };
        let endpoints = [format!("{scheme}://db1:2379")];
        let mut download = Download {
            application: &application,
            cluster_name: "orders",
            serves_tls: application.tls,
            has_authentication: false,
            uses_v2_api: false,
            endpoints: &endpoints,
            password: "s3cret",
            tls,
        };
        edit(&mut download);
        let files = download.files();
        assert!(files.iter().all(|file| file.mode == PRIVATE || !file.content.contains("s3cret")));
        let names: Vec<String> = files.iter().map(|file| format!("{} {:o}", file.name, file.mode)).collect();
        (names.join(", "), files.into_iter().map(|file| file.content).collect())
    }

    fn tls(certificate: DownloadCertificate) -> TlsFiles {
        TlsFiles { ca: "CA".into(), certificate }
    }

    #[test]
    fn download_before_tls_has_the_final_configuration_and_says_to_wait() {
        let issued = tls(DownloadCertificate::Issued { certificate: "certificate".into(), key: "s3cret key".into() });
        let (names, text) = content(ClientKind::Patroni, "https", &issued, |download| download.serves_tls = false);
        let expected = "README.txt 644, ca.crt 644, client.crt 644, client.key 600, etcdctl.env 600, patroni.yml 600";
        assert_eq!(names, expected);
        for part in ["waits at Close plain HTTP", "protocol: https", "key: \"/etc/etcd-client/app/client.key\""] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(content(ClientKind::Patroni, "https", &issued, |_| {}).1.contains("Install this configuration now"));
    }

    #[test]
    fn library_gets_no_password_before_authentication() {
        let (own, none) = (tls(DownloadCertificate::FromOwnCa), tls(DownloadCertificate::NotNeeded));
        let before_tls = content(ClientKind::Grpc, "https", &own, |download| download.serves_tls = false).1;
        assert!(before_tls.contains("only the endpoints") && !before_tls.contains("client-cert-auth"), "{before_tls}");
        assert!(content(ClientKind::Grpc, "https", &own, |_| {}).1.contains("client-cert-auth"));

        for (client, tls) in [(ClientKind::Grpc, &none), (ClientKind::Gateway, &own)] {
            let before = content(client, "https", tls, |_| {}).1;
            assert!(before.contains("except the user and password") && before.contains(PASSWORD_ORDER), "{before}");
            let after = content(client, "https", tls, |download| download.has_authentication = true).1;
            assert!(after.contains("including the user and password") && !after.contains(PASSWORD_ORDER), "{after}");
        }
    }

    #[test]
    fn node_needs_a_server_name_only_for_addresses() {
        let own = tls(DownloadCertificate::FromOwnCa);
        let by_address = |download: &mut Download<'_>| download.endpoints = vec!["https://[::1]:2379".into()].leak();
        assert!(content(ClientKind::Grpc, "https", &own, by_address).1.contains(NODE_SERVER_NAME));
        assert!(!content(ClientKind::Grpc, "https", &own, |_| {}).1.contains(NODE_SERVER_NAME));
    }

    #[test]
    fn patroni_on_the_v2_api_stays_on_it() {
        let text = content(ClientKind::Patroni, "http", &TlsFiles::default(), |download| download.uses_v2_api = true).1;
        assert!(text.contains("etcd:\n  hosts:") && !text.contains("etcd3") && !text.contains("username:"), "{text}");
    }

    #[test]
    fn download_without_tls_has_only_the_login() {
        let (names, text) = content(ClientKind::Grpc, "http", &TlsFiles::default(), |_| {});
        assert_eq!(names, "README.txt 644, etcdctl.env 600");
        assert!(text.contains("configuration now") && text.contains("ETCDCTL_PASSWORD") && !text.contains(".crt"));
    }

    #[test]
    fn download_without_the_ca_key_asks_for_a_certificate_only_if_one_is_needed() {
        let text = |client, certificate| content(client, "https", &tls(certificate), |_| {}).1;
        let grpc = text(ClientKind::Grpc, DownloadCertificate::FromOwnCa);
        assert!(grpc.contains("with the Common Name app-0f3a9c") && grpc.contains("ETCDCTL_KEY"), "{grpc}");
        assert!(text(ClientKind::Patroni, DownloadCertificate::FromOwnCa).contains("without a Common Name"));
        let server_only = text(ClientKind::Grpc, DownloadCertificate::NotNeeded);
        assert!(server_only.contains("ETCDCTL_CACERT") && !server_only.contains("client.key"), "{server_only}");
    }
}
