//! Fetches and verifies host keys. Only the key exchange runs: no login is attempted and no key is trusted. A user
//! decides which keys to pin.

use crate::connection::{SharedConnection, SshRuntime, connect_error, ssh_command, write_private};
use crate::error::RemoteError;
use crate::ssh_config::{self, ALIAS};
use crate::target::Target;
use futures::future::join_all;
use quorate_domain::hosts::HostKey;
use quorate_domain::names::check_address;
use ssh_agent_lib::ssh_key::{HashAlg, PublicKey};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};
use tokio::net::TcpStream;
use tokio::process;
use tokio::time::{sleep, timeout};

const USUAL_SCAN_TIME: Duration = Duration::from_secs(2);

/// Returns the host keys of `address`, Ed25519 first. Once the port accepts a connection, the key exchange may take
/// three times `deadline`. Cancelling kills ssh-keyscan.
pub async fn scan_keys(address: &str, port: u16, deadline: Duration) -> Result<Vec<HostKey>, RemoteError> {
    check_address(address).map_err(|message| RemoteError::Invalid { message })?;
    let endpoint = format!("{}:{port}", quorate_domain::names::url_host(address));

    // ssh-keyscan does not report why a connection failed. The test is not the first step, because a firewall can limit
    // the number of connections.
    let test_connection = async || match timeout(deadline, TcpStream::connect((address, port))).await {
        Err(_) => {
            Err(RemoteError::ConnectTimeout { host: address.to_owned(), address: endpoint.clone(), after: deadline })
        }
        Ok(result) => result.map(drop).map_err(|error| tcp_connect_error(address, &endpoint, deadline, &error)),
    };

    // A busy host can be slow in the key exchange.
    let limit = deadline * 3;
    let child = process::Command::new("ssh-keyscan")
        .args(["-T", &limit.as_secs().max(1).to_string(), "-p", &port.to_string()])
        .args(["-t", "ed25519,ecdsa,rsa", "--", address])
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::select! {
        output = timeout(limit, child) => output.ok().transpose().map_err(RemoteError::local("cannot run ssh-keyscan (package openssh-client)"))?,
        Err(error) = async { sleep(USUAL_SCAN_TIME).await; test_connection().await } => return Err(error),
    };
    let (stdout, stderr) = output.map(|output| (output.stdout, output.stderr)).unwrap_or_default();
    let keys = parse_scan(&String::from_utf8_lossy(&stdout));
    if !keys.is_empty() {
        return Ok(keys);
    }

    test_connection().await?;
    let reason = String::from_utf8_lossy(&stderr)
        .lines()
        .find(|line| !line.starts_with('#'))
        .map(|line| format!(" ({line:.200})"));
    let detail = format!(
        "the port accepts connections, but no host key was received within {} s{}",
        limit.as_secs(),
        reason.unwrap_or_default()
    );
    Err(RemoteError::NotSsh { host: address.into(), address: endpoint, detail })
}

/// The host key algorithms to scan, which are the key types that ssh-keyscan fetches. Each entry takes one ssh run and
/// yields one key.
const SCANNED_ALGORITHMS: [&str; 3] =
    ["ssh-ed25519", "ecdsa-sha2-nistp256,ecdsa-sha2-nistp384,ecdsa-sha2-nistp521", "rsa-sha2-512,rsa-sha2-256"];

/// Fetches the host keys of `target` with ssh, which supports jump hosts and FIPS mode. No key or password
/// is offered, and the temporary `known_hosts` files are deleted.
pub(crate) async fn scan_with_ssh(
    runtime: &SshRuntime,
    target: &Target,
    jump: Option<&SharedConnection>,
    deadline: Duration,
) -> Result<Vec<HostKey>, RemoteError> {
    check_address(&target.address).map_err(|message| RemoteError::Invalid { message })?;
    let directory = runtime.temp_dir("k")?;
    let jump_log = jump.map(|jump| (jump, jump.0.log_length()));
    let scans =
        SCANNED_ALGORITHMS.map(|algorithms| scan_key_type(directory.path(), target, algorithms, jump, deadline));
    let results: Vec<KeyScanOutput> = join_all(scans).await.into_iter().collect::<Result<_, _>>()?;
    let keys = parse_scan(&results.iter().map(|result| result.keys.as_str()).collect::<String>());
    if !keys.is_empty() {
        return Ok(keys);
    }
    // Skip logs that only say that the host lacks one key type. They do not explain why every scan failed.
    let is_informative = |log: &&str| !log.contains("no matching host key type");
    let log = results.iter().map(|result| result.log.as_str()).find(is_informative).unwrap_or_default();
    if log.is_empty() {
        let host = target.name.clone();
        return Err(RemoteError::ConnectTimeout { host, address: target.endpoint(), after: deadline });
    }
    Err(connect_error(target, log, jump_log, deadline))
}

/// Checks the key of `target` against its pinned keys, without offering credentials. Fails with `HostKeyChanged` or
/// `Certificate` on a mismatch.
pub(crate) async fn verify_host_key(
    runtime: &SshRuntime,
    target: &Target,
    jump: Option<&SharedConnection>,
    deadline: Duration,
) -> Result<(), RemoteError> {
    let directory = runtime.temp_dir("g")?;
    let path_of = |name: &str| directory.path().join(name);
    let jump_proxy = jump.map(|jump| jump.0.as_jump_proxy(path_of("way")));
    write_private(
        &path_of("config"),
        &ssh_config::for_host_key_check(target, &path_of("known_hosts"), jump_proxy.as_ref())?,
    )?;
    write_private(&path_of("known_hosts"), &ssh_config::known_hosts(target))?;
    let log_offset = jump.map_or(0, |jump| jump.0.log_length());
    let mut ssh = ssh_command(&path_of("config"), &path_of("log"));
    let Ok(status) = timeout(deadline, ssh.args(["-S", "none", "-T", ALIAS, "true"]).status()).await else {
        let (host, address) = (target.name.clone(), target.endpoint());
        return Err(RemoteError::ConnectTimeout { host, address, after: deadline });
    };
    if status.map_err(RemoteError::local("cannot run ssh (package openssh-client)"))?.success() {
        return Ok(());
    }
    let log = fs::read_to_string(path_of("log")).unwrap_or_default();
    match connect_error(target, &log, jump.map(|jump| (jump, log_offset)), deadline) {
        // ssh reached authentication, so it accepted the host key.
        RemoteError::AuthRefused { .. } => Ok(()),
        error => Err(error),
    }
}

struct KeyScanOutput {
    keys: String,
    log: String,
}

async fn scan_key_type(
    directory: &Path,
    target: &Target,
    algorithms: &str,
    jump: Option<&SharedConnection>,
    deadline: Duration,
) -> Result<KeyScanOutput, RemoteError> {
    let kind = algorithms.split(',').next().unwrap_or_default();
    let path_of = |name: &str| directory.join(format!("{name}.{kind}"));
    let jump_proxy = jump.map(|jump| jump.0.as_jump_proxy(path_of("way")));
    let config = ssh_config::for_key_scan(target, &path_of("keys"), algorithms, jump_proxy.as_ref())?;
    write_private(&path_of("config"), &config)?;
    let mut ssh = ssh_command(&path_of("config"), &path_of("log"));
    // ssh fails at authentication, because no credentials are offered.
    let _ = timeout(deadline, ssh.args(["-S", "none", "-T", ALIAS, "true"]).status()).await;
    let read = |name: &str| fs::read_to_string(path_of(name)).unwrap_or_default();
    Ok(KeyScanOutput { keys: read("keys"), log: read("log") })
}

fn tcp_connect_error(address: &str, endpoint: &str, after: Duration, error: &io::Error) -> RemoteError {
    let host = address.to_owned();
    match error.kind() {
        io::ErrorKind::ConnectionRefused => RemoteError::ConnectionRefused { host, address: endpoint.into() },
        io::ErrorKind::TimedOut => RemoteError::ConnectTimeout { host, address: endpoint.into(), after },
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            RemoteError::NoRoute { host, address: endpoint.into() }
        }
        _ if error.raw_os_error().is_none() => {
            RemoteError::UnknownName { host, address: address.into(), resolved_on: "the console".into() }
        }
        _ => RemoteError::NotSsh { host, address: endpoint.into(), detail: error.to_string() },
    }
}

/// Parses ssh-keyscan's `address algorithm base64` lines. Lines without a valid key are skipped.
fn parse_scan(text: &str) -> Vec<HostKey> {
    let mut keys: Vec<HostKey> = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(_, key)| host_key(key).ok())
        .collect();
    let rank = |key: &HostKey| match key.algorithm.as_str() {
        "ssh-ed25519" => 0,
        algorithm if algorithm.starts_with("ecdsa") => 1,
        _ => 2,
    };
    keys.sort_by_key(rank);
    keys.dedup();
    keys
}

/// Parses a public key line `algorithm base64`, ignoring any comment.
pub fn host_key(line: &str) -> Result<HostKey, RemoteError> {
    let mut fields = line.split_whitespace();
    let (Some(algorithm), Some(base64)) = (fields.next(), fields.next()) else {
        return Err(RemoteError::Key { detail: "expected a public key in the format “algorithm base64”".into() });
    };
    let public_key = format!("{algorithm} {base64}");
    let parsed =
        PublicKey::from_openssh(&public_key).map_err(|error| RemoteError::Key { detail: error.to_string() })?;
    Ok(HostKey {
        algorithm: algorithm.to_owned(),
        fingerprint: parsed.fingerprint(HashAlg::Sha256).to_string(),
        public_key,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ED25519_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";

    #[test]
    fn fingerprints_match_ssh_keygen() {
        // github.com's published Ed25519 fingerprint.
        let key = host_key(ED25519_KEY).expect("key");
        assert_eq!(key.fingerprint, "SHA256:+DiY3wvvV6TuJJhbpZisF/zLDA0zPMSvHdkr4UvCOqU");
    }

    #[test]
    fn ssh_keyscan_parser_skips_comments_and_invalid_lines() {
        let text = format!("# a:22 SSH-2.0\nbroken\na ssh-rsa nonsense\n[a]:2222 {ED25519_KEY}\n");
        let keys = parse_scan(&text);
        assert_eq!(keys.len(), 1);
        assert_eq!(keys[0].public_key, ED25519_KEY);
        assert_eq!(keys[0].algorithm, "ssh-ed25519");
    }

    #[test]
    fn rejects_a_key_with_a_mismatched_algorithm() {
        assert!(host_key(&ED25519_KEY.replace("ssh-ed25519", "ssh-rsa")).is_err());
    }

    proptest! {
        #[test]
        fn host_key_parsers_do_not_panic_on_arbitrary_text(text in ".{0,300}") {
            let _ = parse_scan(&text);
            let _ = host_key(&text);
        }
    }
}
