//! Configuration that connects a client to a cluster.

use super::{ClusterView, MemberRole, MemberView, Scheme, client_url};
use crate::shell::quote;
use std::fmt::Write as _;

/// The suggested directory for TLS files on a client's host.
pub const CLIENT_DIRECTORY: &str = "/etc/etcd-client";
/// File name of the CA certificate.
pub const CA_FILE: &str = "ca.crt";
/// File name of the client certificate.
pub const CERTIFICATE_FILE: &str = "client.crt";
/// File name of the client's private key.
pub const KEY_FILE: &str = "client.key";

/// How to start a library that has only a password. No configuration works both before and after authentication.
pub const PASSWORD_ORDER: &str = "Many libraries fail with \"authentication is not enabled\" if they get a password too \
    early. Run such a library without the user and password until authentication is enabled. Then add both and restart \
    the application at once, because its requests fail from that moment until the restart.";
/// `trusted-ca-file` alone makes etcd require a certificate, but not read its Common Name.
pub const CERTIFICATE_CONDITION: &str = "A certificate logs in only if the members have client-cert-auth, which the \
    console sets when it sets up TLS. On an adopted cluster without that setting, the client also needs the user and \
    password.";

/// The voters' client URLs with `scheme`, because members advertise `http` until `enable_tls` has finished.
pub fn endpoints(view: &ClusterView, scheme: Scheme) -> Vec<String> {
    let endpoint = |member: &MemberView| {
        let url = client_url(&member.client_urls, &member.peer_urls, None)?;
        Some(format!("{}://{}", scheme.as_str(), url.split_once("://")?.1))
    };
    view.members.iter().filter(|member| member.role == MemberRole::Voter).filter_map(endpoint).collect()
}

/// The endpoints, TLS file location and login that a client uses to connect to a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Connection<'a> {
    /// The members' client URLs. The TLS files are configured if one of them is `https`.
    pub endpoints: &'a [String],
    /// The directory on the client's host that contains the three TLS files.
    pub directory: &'a str,
    /// The name and password of an etcd user.
    pub login: Option<(&'a str, &'a str)>,
    /// The names of the TLS files that the client does not need.
    pub omitted_files: &'a [&'a str],
}

impl Connection<'_> {
    /// Shell commands that set etcdctl's environment.
    pub fn etcdctl(&self) -> String {
        let mut settings = vec![("ENDPOINTS", self.endpoints.join(","))];
        settings.extend(self.tls_file_settings(["CACERT", "CERT", "KEY"]));
        settings.extend(self.login(["USER", "PASSWORD"]));
        settings.iter().map(|(name, value)| format!("export ETCDCTL_{name}={}\n", quote(value))).collect()
    }

    /// The `etcd3` section of Patroni's YAML configuration.
    pub fn patroni(&self) -> String {
        self.patroni_section("etcd3")
    }

    /// The `etcd` section of Patroni's YAML configuration. The v2 API has its own users, so `login` is not used.
    pub fn patroni_v2(&self) -> String {
        Connection { login: None, ..*self }.patroni_section("etcd")
    }

    fn patroni_section(&self, section: &str) -> String {
        let mut text = format!("{section}:\n  hosts:\n");
        for url in self.endpoints {
            let authority = url.split_once("://").map_or(url.as_str(), |(_, rest)| rest).trim_end_matches('/');
            let _ = writeln!(text, "    - {}", yaml_string(authority));
        }
        let _ = writeln!(text, "  protocol: {}", if self.uses_tls() { "https" } else { "http" });
        for (name, value) in
            self.tls_file_settings(["cacert", "cert", "key"]).into_iter().chain(self.login(["username", "password"]))
        {
            let _ = writeln!(text, "  {name}: {}", yaml_string(&value));
        }
        text
    }

    /// Flags of kube-apiserver, as shell words. It cannot send a password, so `login` is not used.
    pub fn kube_apiserver_flags(&self) -> String {
        let mut flags = vec![("servers", self.endpoints.join(","))];
        flags.extend(self.tls_file_settings(["cafile", "certfile", "keyfile"]));
        let flags: Vec<String> = flags.iter().map(|(name, value)| format!("--etcd-{name}={}", quote(value))).collect();
        flags.join(" \\\n") + "\n"
    }

    fn uses_tls(&self) -> bool {
        self.endpoints.iter().any(|url| url.starts_with("https:"))
    }

    fn tls_file_settings(&self, names: [&'static str; 3]) -> Vec<(&'static str, String)> {
        let directory = self.directory.trim_end_matches('/');
        let files = names.into_iter().zip([CA_FILE, CERTIFICATE_FILE, KEY_FILE]);
        let needed = files.filter(|(_, file)| self.uses_tls() && !self.omitted_files.contains(file));
        needed.map(|(name, file)| (name, format!("{directory}/{file}"))).collect()
    }

    fn login(&self, [user_setting, password_setting]: [&'static str; 2]) -> Vec<(&'static str, String)> {
        let settings = |(user, password): (&str, &str)| {
            vec![(user_setting, user.to_owned()), (password_setting, password.to_owned())]
        };
        self.login.map(settings).unwrap_or_default()
    }
}

/// A double-quoted YAML scalar in ASCII. JSON quoting is not enough, because YAML parsers reject some characters that
/// JSON allows.
fn yaml_string(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => format!("\\U{:08X}", u32::from(c)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_settings_for_a_cluster_without_tls_contain_only_endpoints() {
        let endpoints = ["http://a:2379".to_owned(), "http://[fd00::1]:2379".to_owned()];
        let connection = Connection { endpoints: &endpoints, directory: "/etc/tls", login: None, omitted_files: &[] };
        assert_eq!(connection.etcdctl(), "export ETCDCTL_ENDPOINTS='http://a:2379,http://[fd00::1]:2379'\n");
        assert_eq!(
            connection.patroni(),
            "etcd3:\n  hosts:\n    - \"a:2379\"\n    - \"[fd00::1]:2379\"\n  protocol: http\n"
        );
        assert_eq!(connection.kube_apiserver_flags(), "--etcd-servers='http://a:2379,http://[fd00::1]:2379'\n");
    }

    #[test]
    fn generated_client_settings_quote_paths_and_credentials() {
        let endpoints = ["https://a:2379".to_owned()];
        let login = Some(("no", "it's \"$(x)\"\\\n"));
        let connection = Connection { endpoints: &endpoints, directory: "/my tls/", login, omitted_files: &[] };
        let etcdctl = connection.etcdctl();
        assert!(etcdctl.contains("export ETCDCTL_KEY='/my tls/client.key'\n"), "{etcdctl}");
        assert!(etcdctl.ends_with("export ETCDCTL_PASSWORD='it'\\''s \"$(x)\"\\\n'\n"), "{etcdctl}");
        let patroni = connection.patroni();
        assert!(patroni.contains("  protocol: https\n  cacert: \"/my tls/ca.crt\"\n"), "{patroni}");
        assert!(
            patroni.ends_with("  username: \"no\"\n  password: \"it's \\\"$(x)\\\"\\\\\\U0000000A\"\n"),
            "{patroni}"
        );
        let v2 = connection.patroni_v2();
        assert!(v2.starts_with("etcd:\n  hosts:\n") && v2.ends_with("  key: \"/my tls/client.key\"\n"), "{v2}");
        let flags = connection.kube_apiserver_flags();
        assert!(flags.ends_with(" \\\n--etcd-keyfile='/my tls/client.key'\n") && !flags.contains("$(x)"), "{flags}");
    }
}
