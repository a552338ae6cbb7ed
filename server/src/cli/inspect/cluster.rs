//! Streams a snapshot from a running cluster. The flags and variables are those of etcdctl.

use super::database::{self, Inspected, TemporaryCopy, modified_at};
use crate::cli::accounts::read_password;
use crate::cli::failure::{Failure, Status};
use clap::Args;
use futures::future::join_all;
use quorate_etcd::{Access, EtcdError, MemberClient, MemberEndpoint, RawCredentials, SnapshotStream, StatusReply};
use secrecy::SecretString;
use std::cmp::Reverse;
use std::io;
use std::time::Duration;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The system trust store of Debian, Red Hat and SUSE.
const SYSTEM_CA_FILES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];

// The values are strings, because an empty variable counts as unset, and clap rejects an empty path.
#[derive(Args, Default)]
#[command(next_help_heading = "Running cluster (without FILE)")]
pub(super) struct ClusterArgs {
    /// Client URLs of members, separated by commas; a follower among them is read [default: 127.0.0.1:2379]
    #[arg(long, env = "ETCDCTL_ENDPOINTS", value_name = "URLS", value_delimiter = ',')]
    endpoints: Vec<String>,
    /// CA certificates for verifying the members, instead of the system trust store
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    cacert: Option<String>,
    /// Client certificate
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE")]
    cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE")]
    key: Option<String>,
    /// etcd user with the root role; a missing password is read from standard input
    #[arg(long, env = "ETCDCTL_USER", value_name = "NAME[:PASSWORD]", hide_env_values = true)]
    user: Option<String>,
    /// Password of the user; prefer the variable, because other users can read a process's arguments
    #[arg(long, env = "ETCDCTL_PASSWORD", value_name = "PASSWORD", hide_env_values = true)]
    password: Option<String>,
}

fn given(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

impl ClusterArgs {
    pub(super) fn is_given(&self) -> bool {
        self.endpoints.iter().any(|endpoint| !endpoint.is_empty()) || self.has_tls() || given(&self.user).is_some()
    }

    fn has_tls(&self) -> bool {
        given(&self.cacert).or(given(&self.cert)).or(given(&self.key)).is_some()
    }

    /// An endpoint without a scheme uses TLS if a certificate is given.
    fn urls(&self) -> Vec<String> {
        let mut endpoints = Vec::from_iter(self.endpoints.iter().map(|text| text.trim()));
        endpoints.retain(|text| !text.is_empty());
        if endpoints.is_empty() {
            endpoints.push(DEFAULT_ENDPOINT);
        }
        let scheme = if self.has_tls() { "https" } else { "http" };
        let url = |text: &str| if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
        endpoints.into_iter().map(url).collect()
    }

    /// The user name, and the password unless it must be asked for.
    fn login(&self) -> Option<(&str, Option<&str>)> {
        let user = given(&self.user)?;
        Some(match (given(&self.password), user.split_once(':')) {
            (None, Some((name, password))) => (name, Some(password)),
            (password, _) => (user, password),
        })
    }

    fn access(&self, uses_tls: bool) -> Result<Access, Failure> {
        let mut credentials = RawCredentials::default();
        if uses_tls {
            let read = |path: Option<&str>| {
                let Some(path) = path else { return Ok(String::new()) };
                let text = std::fs::read_to_string(path);
                text.map_err(|error| Failure::with_cause(&format!("Cannot read {path}"), &error))
            };
            let system_cas = || SYSTEM_CA_FILES.into_iter().find(|path| std::path::Path::new(path).exists());
            let ca = given(&self.cacert).or_else(system_cas).ok_or_else(|| {
                Failure::new(Status::Usage, "This machine has no system trust store. Name the CA with --cacert.")
            })?;
            credentials.ca = read(Some(ca))?;
            credentials.certificate = read(given(&self.cert))?;
            credentials.key = read(given(&self.key))?.into();
        }
        if let Some((user, password)) = self.login() {
            credentials.user = user.to_owned();
            credentials.password = match password {
                Some(password) => SecretString::from(password.to_owned()),
                None => read_password(false).map_err(|error| Failure::error(crate::serve::error_message(&error)))?,
            };
        }
        credentials.access().map_err(|error| {
            let flag = match error.field {
                "ca" => "cacert",
                "certificate" => "cert",
                "passphrase" => "key",
                field => field,
            };
            Failure::new(Status::Usage, format!("--{flag}: {error}"))
        })
    }

    /// Returns the result, and the cluster's quota if it is known.
    pub(super) async fn inspect(&self) -> Result<(Inspected, Option<u64>), Failure> {
        let urls = self.urls();
        let access = self.access(urls.iter().any(|url| url.starts_with("https:")))?;
        let connect = |url: String| MemberClient::connect(&MemberEndpoint::direct(url).with_access(access.clone()));
        let clients: Result<Vec<MemberClient>, EtcdError> = urls.into_iter().map(connect).collect();
        let clients = clients.map_err(|error| Failure::new(Status::Usage, format!("--endpoints: {error}")))?;

        let statuses = join_all(clients.iter().map(|client| client.status(STATUS_TIMEOUT))).await;
        let (mut members, mut errors) = (Vec::new(), Vec::new());
        for (client, status) in clients.iter().zip(statuses) {
            match status {
                Ok(status) => members.push((client, status)),
                Err(error) => errors.push((client, error)),
            }
        }
        if let Some([(first, _), (second, _)]) =
            members.windows(2).find(|two| two[0].1.cluster_id != two[1].1.cluster_id)
        {
            let (first, second) = (&first.endpoint().url, &second.endpoint().url);
            return Err(Failure::new(Status::Usage, format!("{first} and {second} belong to different clusters.")));
        }

        members.sort_by_key(|(_, status)| preference(status));
        for (client, status) in members {
            let stream = match client.snapshot(CHUNK_TIMEOUT).await {
                Ok(stream) => stream,
                Err(error) => {
                    errors.push((client, error));
                    continue;
                }
            };
            let url = &client.endpoint().url;
            let inspected = receive(stream, url).await;
            let inspected = inspected.map_err(|error| Failure::error(format!("Cannot inspect {url}: {error}")))?;
            let quota = match status.quota {
                Some(quota) => Some(quota),
                None => client.quota(STATUS_TIMEOUT).await.filter(|quota| *quota != u64::MAX),
            };
            return Ok((inspected, quota));
        }
        Err(no_snapshot(&errors))
    }
}

/// Sorts the most recent follower first, which spares the leader. A member without a leader may be stale.
fn preference(reply: &StatusReply) -> (bool, bool, Reverse<u64>) {
    let leader = reply.status.leader;
    (leader.is_none(), leader == Some(reply.member_id), Reverse(reply.status.revision.0))
}

async fn receive(mut stream: SnapshotStream, url: &str) -> io::Result<Inspected> {
    let first = stream.next(CHUNK_TIMEOUT).await.map_err(io::Error::other)?;
    let first = first.ok_or_else(|| database::invalid("the snapshot is empty"))?;
    let mut copy = TemporaryCopy::new("Receiving", first.remaining.saturating_add(first.bytes.len() as u64))?;
    copy.append(&first.bytes)?;
    while let Some(chunk) = stream.next(CHUNK_TIMEOUT).await.map_err(io::Error::other)? {
        copy.append(&chunk.bytes)?;
    }

    let file = copy.finish();
    database::inspect(&file, url.to_owned(), Some(modified_at(&file.metadata()?)), true)
}

fn no_snapshot(errors: &[(&MemberClient, EtcdError)]) -> Failure {
    let mut failure = Failure::error("Cannot get a snapshot from any endpoint.");
    for (client, error) in errors {
        failure = failure.with_hint(&format!("{}: {error}", client.endpoint().url));
    }
    if errors.iter().any(|(_, error)| error.is_auth_error()) {
        failure = failure.with_hint("A snapshot needs a user with the root role. Check --user and its password.");
    } else if errors.iter().any(|(client, _)| client.endpoint().url.starts_with("http://")) {
        failure = failure.with_hint("If the members use TLS, add --cacert, --cert and --key.");
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_without_a_scheme_uses_tls_only_with_certificates() {
        let endpoints = vec!["db1:2379".to_owned(), " http://db2:2379".to_owned(), String::new()];
        let plain = ClusterArgs { endpoints, cacert: Some(String::new()), ..ClusterArgs::default() };
        assert_eq!(plain.urls(), ["http://db1:2379", "http://db2:2379"]);
        let secure = ClusterArgs { cacert: Some("ca.crt".into()), ..plain };
        assert_eq!(secure.urls(), ["https://db1:2379", "http://db2:2379"]);
        assert_eq!(ClusterArgs { endpoints: Vec::new(), ..secure }.urls(), ["https://127.0.0.1:2379"]);
    }

    #[test]
    fn user_contains_the_password_only_without_the_password_flag() {
        let args = |user: &str, password: &str| ClusterArgs {
            user: Some(user.into()),
            password: Some(password.into()),
            ..ClusterArgs::default()
        };
        assert_eq!(args("root:a:b", "").login(), Some(("root", Some("a:b"))));
        assert_eq!(args("team:a", "b").login(), Some(("team:a", Some("b"))));
        assert_eq!(args("root", "").login(), Some(("root", None)));
        assert!(!args("", "b").is_given());
    }
}
