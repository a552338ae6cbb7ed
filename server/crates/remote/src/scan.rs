//! First contact: which host keys an address offers. Invariant: nothing but the key exchange happens here, no login
//! is tried and nothing is trusted; a person decides, and `ssh_config` pins.

use crate::{
    connection::{SharedConnection, SshRuntime, connect_error, ssh_command, write_private},
    error::RemoteError,
    ssh_config::{self, ALIAS},
    target::Target,
};
use futures::future::join_all;
use quorate_domain::{host::HostKey, names::check_address};
use ssh_agent_lib::ssh_key::{HashAlg, PublicKey};
use std::{fs, io, path::Path, process::Stdio, time::Duration};
use tokio::{net::TcpStream, process, time::timeout};

/// Asks `address` for its public host keys, Ed25519 first. One that takes connections gets three times the `deadline` to show them.
///
/// # Errors
/// `NoRoute`, `UnknownName`, `ConnectionRefused`, `ConnectTimeout` as the network answers; `NotSsh` when something
/// listens that shows no key; `Invalid` for an address that is none. Cancelling ends the helper process.
pub async fn scan_keys(address: &str, port: u16, deadline: Duration) -> Result<Vec<HostKey>, RemoteError> {
    check_address(address).map_err(|message| RemoteError::Invalid { message })?;
    let endpoint = format!("{}:{port}", quorate_domain::names::url_host(address));
    // ssh-keyscan is silent about why it found nothing, so the network is asked first.
    match timeout(deadline, TcpStream::connect((address, port))).await {
        Err(_) => {
            let host = address.to_owned();
            return Err(RemoteError::ConnectTimeout { host, address: endpoint, after: deadline });
        }
        Ok(Err(error)) => return Err(dial_failure(address, &endpoint, deadline, &error)),
        Ok(Ok(_)) => {}
    }
    // It is there: a busy host may take its time with the key exchange.
    let deadline = deadline * 3;
    let child = process::Command::new("ssh-keyscan")
        .args(["-T", &deadline.as_secs().max(1).to_string(), "-p", &port.to_string()])
        .args(["-t", "ed25519,ecdsa,rsa", "--", address])
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = match timeout(deadline, child).await {
        Err(_) => String::new(),
        Ok(output) => {
            let output = output.map_err(RemoteError::local("cannot run ssh-keyscan (package openssh-client)"))?;
            String::from_utf8_lossy(&output.stdout).into_owned()
        }
    };
    let keys = parse_scan(&output);
    if keys.is_empty() {
        let detail =
            format!("the port accepts connections, but no host key was received within {} s", deadline.as_secs());
        return Err(RemoteError::NotSsh { host: address.into(), address: endpoint, detail });
    }
    Ok(keys)
}

/// What ssh is asked for, one key a time: as many as ssh-keyscan shows.
const SCANNED_ALGORITHMS: [&str; 3] =
    ["ssh-ed25519", "ecdsa-sha2-nistp256,ecdsa-sha2-nistp384,ecdsa-sha2-nistp521", "rsa-sha2-512,rsa-sha2-256"];

/// Asks `target` for its public host keys through `jump`, the open connection to its jump host: ssh-keyscan can only
/// dial. The ssh that asks offers no key and no password, and what it wrote down is thrown away here.
///
/// # Errors
/// As [`scan_keys`], as the network beyond the jump host answers.
pub(crate) async fn scan_through(
    runtime: &SshRuntime,
    target: &Target,
    jump: &SharedConnection,
    deadline: Duration,
) -> Result<Vec<HostKey>, RemoteError> {
    check_address(&target.address).map_err(|message| RemoteError::Invalid { message })?;
    let directory = runtime.temp_dir("k")?;
    let log_offset = jump.0.log_length();
    let scans =
        SCANNED_ALGORITHMS.map(|algorithms| scan_algorithms(directory.path(), target, algorithms, jump, deadline));
    let results: Vec<ScanResult> = join_all(scans).await.into_iter().collect::<Result<_, _>>()?;
    let keys = parse_scan(&results.iter().map(|result| result.keys.as_str()).collect::<String>());
    if !keys.is_empty() {
        return Ok(keys);
    }
    // A key type that the host does not have is no reason of its own.
    let is_informative = |log: &&str| !log.contains("no matching host key type");
    let log = results.iter().map(|result| result.log.as_str()).find(is_informative).unwrap_or_default();
    if log.is_empty() {
        let host = target.name.clone();
        return Err(RemoteError::ConnectTimeout { host, address: target.endpoint(), after: deadline });
    }
    Err(connect_error(target, log, Some((jump, log_offset)), deadline))
}

/// Sees whether `target` shows what is pinned for it, with nothing to log in with.
///
/// # Errors
/// `HostKeyChanged` or `Certificate` when it does not; else why it was not reached.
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
        // It came as far as the login: the key was accepted.
        RemoteError::AuthRefused { .. } => Ok(()),
        error => Err(error),
    }
}

/// What one ssh came to: the key it wrote down, and what it logged.
struct ScanResult {
    keys: String,
    log: String,
}

async fn scan_algorithms(
    directory: &Path,
    target: &Target,
    algorithms: &str,
    jump: &SharedConnection,
    deadline: Duration,
) -> Result<ScanResult, RemoteError> {
    let kind = algorithms.split(',').next().unwrap_or_default();
    let path_of = |name: &str| directory.join(format!("{name}.{kind}"));
    let config = ssh_config::for_key_scan(target, &path_of("keys"), algorithms, &jump.0.as_jump_proxy(path_of("way")))?;
    write_private(&path_of("config"), &config)?;
    let mut ssh = ssh_command(&path_of("config"), &path_of("log"));
    // It ends at the login, for which nothing is offered.
    let _ = timeout(deadline, ssh.args(["-S", "none", "-T", ALIAS, "true"]).status()).await;
    let read = |name: &str| fs::read_to_string(path_of(name)).unwrap_or_default();
    Ok(ScanResult { keys: read("keys"), log: read("log") })
}

fn dial_failure(address: &str, endpoint: &str, after: Duration, error: &io::Error) -> RemoteError {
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

/// Reads ssh-keyscan's output: `address algorithm base64` lines. Lines that hold no key are passed over.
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

/// A host key from its public line `algorithm base64` (a comment after it is dropped).
///
/// # Errors
/// `Key` if it is not a public key line.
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
    fn scans_are_parsed_and_ed25519_comes_first() {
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
        fn arbitrary_text_does_not_panic(text in ".{0,300}") {
            let _ = parse_scan(&text);
            let _ = host_key(&text);
        }
    }
}
