//! The files of an application's download, and its instructions.

use quorate_domain::clusters::applications::{Application, ClientKind};
use quorate_domain::clusters::connect::{CA_FILE, CERTIFICATE_FILE, CLIENT_DIRECTORY, Connection, KEY_FILE};

const PATRONI_FILE: &str = "patroni.yml";
const ETCDCTL_FILE: &str = "etcdctl.env";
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

        let (directory, login) = (self.directory(), Some((self.application.name.as_str(), self.password)));
        let connection =
            Connection { endpoints: self.endpoints, directory: &directory, login, omitted_files: &omitted_files };
        files.push(file(ETCDCTL_FILE, PRIVATE, &connection.etcdctl()));
        files.extend(self.is_patroni().then(|| file(PATRONI_FILE, PRIVATE, &connection.patroni())));
        files
    }

    pub fn install_commands(&self) -> String {
        let owner = if self.is_patroni() { "postgres" } else { "APPLICATION_USER" };
        let (archive, directory) = (self.file_name(), self.directory());
        format!(
            "mkdir -p -m 755 {CLIENT_DIRECTORY}\ntar -xzpf {archive} -C {CLIENT_DIRECTORY}\nchown -R {owner}: {directory}\n"
        )
    }

    pub fn instructions(&self) -> Vec<String> {
        let (cluster, directory) = (self.cluster_name, self.directory());
        let awaits_tls = self.application.tls && !self.serves_tls;
        let mut paragraphs = vec![if awaits_tls {
            format!(
                "Do not switch the application yet: {cluster} does not serve HTTPS. Run Enable TLS, and install this \
                 configuration while that operation waits at Close plain HTTP. The application then restarts only once."
            )
        } else {
            "Install this configuration now. The login works before and after authentication is enabled.".to_owned()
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
        paragraphs.push(if self.is_patroni() {
            let when = if awaits_tls { "When plain HTTP is closed," } else { "Then" };
            format!(
                "First run \"patronictl pause --wait\", because a restart of Patroni otherwise stops PostgreSQL. On each \
                 node, unpack the archive, replace the etcd3 section of Patroni's configuration with \
                 {directory}/{PATRONI_FILE}, upgrade Patroni if it is outdated, and restart it. {when} run \
                 \"patronictl resume --wait\"."
            )
        } else {
            format!(
                "Unpack the archive, give the application the settings in {directory}/{ETCDCTL_FILE}, and restart it. \
                 For etcdctl, source that file in your shell."
            )
        });
        paragraphs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;

    /// The names and modes of the files, and their joined content.
    fn content(client: ClientKind, scheme: &str, serves_tls: bool, tls: &TlsFiles) -> (String, String) {
        let (name, prefixes) = ("app".to_owned(), Vec::new());
        let application = Application { name, client, prefixes, tls: scheme == "https", issued_at: Timestamp(0) };
        let endpoints = [format!("{scheme}://db1:2379")];
        let (cluster_name, password) = ("orders", "s3cret");
        let files =
            Download { application: &application, cluster_name, serves_tls, endpoints: &endpoints, password, tls }
                .files();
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
        let (names, text) = content(ClientKind::Patroni, "https", false, &issued);
        let expected = "README.txt 644, ca.crt 644, client.crt 644, client.key 600, etcdctl.env 600, patroni.yml 600";
        assert_eq!(names, expected);
        for part in ["waits at Close plain HTTP", "protocol: https", "key: \"/etc/etcd-client/app/client.key\""] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(content(ClientKind::Patroni, "https", true, &issued).1.contains("Install this configuration now"));
    }

    #[test]
    fn download_without_tls_has_only_the_login() {
        let (names, text) = content(ClientKind::Grpc, "http", false, &TlsFiles::default());
        assert_eq!(names, "README.txt 644, etcdctl.env 600");
        assert!(text.contains("configuration now") && text.contains("ETCDCTL_PASSWORD") && !text.contains(".crt"));
    }

    #[test]
    fn download_without_the_ca_key_asks_for_a_certificate_only_if_one_is_needed() {
        let text = |client, certificate| content(client, "https", true, &tls(certificate)).1;
        let grpc = text(ClientKind::Grpc, DownloadCertificate::FromOwnCa);
        assert!(grpc.contains("with the Common Name app") && grpc.contains("ETCDCTL_KEY"), "{grpc}");
        assert!(text(ClientKind::Patroni, DownloadCertificate::FromOwnCa).contains("without a Common Name"));
        let server_only = text(ClientKind::Grpc, DownloadCertificate::NotNeeded);
        assert!(server_only.contains("ETCDCTL_CACERT") && !server_only.contains("client.key"), "{server_only}");
    }
}
