//! Generates the SSH configuration of one connection.
//!
//! Of the system's and the user's configuration, only the crypto policy applies (`-F`).
//! Only pinned host keys are accepted, only the host's
//! login key is offered, and only the console's own tunnels are forwarded. A jump host is used through its own
//! connection, with its own configuration and pinned keys.

use crate::error::RemoteError;
use crate::target::Target;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// The host name on ssh's command line. The real address is in the configuration.
pub(crate) const ALIAS: &str = "quorate";
/// The timeout in seconds for the TCP connection and the SSH banner.
pub(crate) const CONNECT_TIMEOUT_SECONDS: u64 = 10;
/// ssh closes a connection without sessions or tunnels after this time, even if the console has crashed.
pub(crate) const IDLE_TIMEOUT_SECONDS: u64 = 60;

/// OpenSSH's default ciphers with AES-GCM first: on CPUs with AES instructions, snapshots transfer several times faster
/// than with ChaCha20. The list is explicit because the `^` prefix needs OpenSSH 8.1.
const CIPHERS: &str =
    "aes256-gcm@openssh.com,aes128-gcm@openssh.com,chacha20-poly1305@openssh.com,aes256-ctr,aes192-ctr,aes128-ctr";
/// The algorithms that RHEL allows, for example in FIPS mode.
const CRYPTO_POLICY: &str = "/etc/crypto-policies/back-ends/openssh.config";

pub(crate) struct ConfigFiles<'a> {
    pub agent: &'a Path,
    /// The only agent key that is offered to the host, or `None` for all.
    pub public_key: Option<&'a Path>,
    pub known_hosts: &'a Path,
    /// `None` for a direct connection.
    pub jump_proxy: Option<JumpProxy>,
}

pub(crate) struct JumpProxy {
    pub config: PathBuf,
    pub master: PathBuf,
    pub log: PathBuf,
}

/// Returns the `ProxyCommand`. If the jump host's connection is gone, the command logs in again with the same pinned
/// configuration.
fn proxy_command(jump_proxy: Option<&JumpProxy>) -> Result<String, RemoteError> {
    let Some(JumpProxy { config, master, log }) = jump_proxy else { return Ok("none".into()) };
    Ok(format!(
        "ssh -F {} -S {} -E {} -W [%h]:%p {ALIAS}",
        checked_path(config)?,
        checked_path(master)?,
        checked_path(log)?
    ))
}

/// Returns the configuration for a key login to `target`. Fails with `HostKeyUnknown` if no key is pinned, and with
/// `Invalid` if a value could inject a line.
pub(crate) fn render(target: &Target, files: &ConfigFiles<'_>) -> Result<String, RemoteError> {
    let (algorithms, idle_timeout) = (pinned_algorithms(target)?, IDLE_TIMEOUT_SECONDS.to_string());
    let options = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", checked_path(files.agent)?),
        ("IdentityFile", files.public_key.map_or(Ok("none"), checked_path)?),
        ("IdentitiesOnly", if files.public_key.is_some() { "yes" } else { "no" }),
        ("PreferredAuthentications", "publickey"),
        ("BatchMode", "yes"),
        // An unresponsive host is detected within 15 s.
        ("ServerAliveInterval", "5"),
        ("ServerAliveCountMax", "3"),
        ("ControlPersist", idle_timeout.as_str()),
        ("PermitLocalCommand", "no"),
        ("EscapeChar", "none"),
        ("StreamLocalBindMask", "0177"),
        ("StreamLocalBindUnlink", "yes"),
        // `classify` parses the messages of sudo and other tools.
        ("SetEnv", "LC_ALL=C"),
    ];
    render_with_options(target, files.known_hosts, files.jump_proxy.as_ref(), &options)
}

/// Returns the configuration that fetches the host keys with these `algorithms` into `known_hosts`. No key or password
/// is offered.
pub(crate) fn for_key_scan(
    target: &Target,
    known_hosts: &Path,
    algorithms: &str,
    jump_proxy: Option<&JumpProxy>,
) -> Result<String, RemoteError> {
    let options = [
        ("StrictHostKeyChecking", "accept-new"),
        ("HashKnownHosts", "no"),
        ("HostKeyAlgorithms", algorithms),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PreferredAuthentications", "none"),
        ("BatchMode", "yes"),
    ];
    render_with_options(target, known_hosts, jump_proxy, &options)
}

/// Returns the configuration for a password login with a single prompt. Only pinned host keys are accepted.
pub(crate) fn for_password_login(
    target: &Target,
    known_hosts: &Path,
    jump_proxy: Option<&JumpProxy>,
) -> Result<String, RemoteError> {
    let algorithms = pinned_algorithms(target)?;
    let options = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PubkeyAuthentication", "no"),
        ("PreferredAuthentications", "password,keyboard-interactive"),
        ("NumberOfPasswordPrompts", "1"),
        ("PermitLocalCommand", "no"),
    ];
    render_with_options(target, known_hosts, jump_proxy, &options)
}

/// Returns the configuration that only verifies the host key. No key or password is offered.
pub(crate) fn for_host_key_check(
    target: &Target,
    known_hosts: &Path,
    jump_proxy: Option<&JumpProxy>,
) -> Result<String, RemoteError> {
    let algorithms = pinned_algorithms(target)?;
    let options = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PreferredAuthentications", "none"),
        ("BatchMode", "yes"),
    ];
    render_with_options(target, known_hosts, jump_proxy, &options)
}

/// Renders the common options followed by `options`. ssh uses the first value of an option, so the two sets must not
/// overlap.
fn render_with_options(
    target: &Target,
    known_hosts: &Path,
    jump_proxy: Option<&JumpProxy>,
    options: &[(&str, &str)],
) -> Result<String, RemoteError> {
    let (port, connect_timeout, proxy) =
        (target.port.to_string(), CONNECT_TIMEOUT_SECONDS.to_string(), proxy_command(jump_proxy)?);
    let host_key_alias = host_key_alias(target);
    let common = [
        ("HostName", checked_value(&target.address)?),
        ("Port", port.as_str()),
        ("User", checked_value(&target.user)?),
        ("HostKeyAlias", host_key_alias.as_str()),
        ("UserKnownHostsFile", checked_path(known_hosts)?),
        ("GlobalKnownHostsFile", "/dev/null"),
        ("UpdateHostKeys", "no"),
        ("VerifyHostKeyDNS", "no"),
        ("ConnectTimeout", connect_timeout.as_str()),
        ("ConnectionAttempts", "1"),
        ("ForwardAgent", "no"),
        ("ForwardX11", "no"),
        ("ProxyCommand", proxy.as_str()),
        ("RequestTTY", "no"),
        ("LogLevel", "INFO"),
    ];
    // Last, so that a policy cannot replace the algorithms of the pinned keys.
    let algorithms = if Path::new(CRYPTO_POLICY).exists() { ("Include", CRYPTO_POLICY) } else { ("Ciphers", CIPHERS) };

    let mut text = format!("Host {ALIAS}\n");
    for (name, value) in common.iter().chain(options).chain([&algorithms]) {
        let _ = writeln!(text, "  {name} {value}");
    }
    Ok(text)
}

/// Returns the `HostKeyAlias`. It is the host's ID, so that changing the address does not affect trust. A host with a
/// certificate uses its address, which must match a principal.
fn host_key_alias(target: &Target) -> String {
    if target.uses_certificate() { target.address.to_ascii_lowercase() } else { target.id.to_string() }
}

/// Splits a pinned key into its marker (empty for a plain host key), algorithm and base64.
fn split_pinned_key(pin: &str) -> Option<[&str; 3]> {
    let fields: Vec<&str> = pin.split_whitespace().collect();
    match fields.as_slice() {
        [marker, algorithm, base64, ..] if marker.starts_with('@') => Some([marker, algorithm, base64]),
        [algorithm, base64, ..] => Some(["", algorithm, base64]),
        _ => None,
    }
}

pub(crate) fn known_hosts(target: &Target) -> String {
    let (mut text, host_key_alias) = (String::new(), host_key_alias(target));
    for [marker, algorithm, base64] in target.pinned.iter().filter_map(|pin| split_pinned_key(pin)) {
        let _ = writeln!(text, "{}", format!("{marker} {host_key_alias} {algorithm} {base64}").trim_start());
    }
    text
}

/// The algorithms for a host with a certificate. They do not depend on the CA's key type.
const CERTIFICATE_ALGORITHMS: [&str; 6] = [
    "ssh-ed25519-cert-v01@openssh.com",
    "ecdsa-sha2-nistp256-cert-v01@openssh.com",
    "ecdsa-sha2-nistp384-cert-v01@openssh.com",
    "ecdsa-sha2-nistp521-cert-v01@openssh.com",
    "rsa-sha2-512-cert-v01@openssh.com",
    "rsa-sha2-256-cert-v01@openssh.com",
];

/// Returns the algorithms of the pinned keys, or `HostKeyUnknown` if there are none. Negotiating only these keeps a
/// host with additional keys reachable, and reports a host that lost its pinned key as changed.
fn pinned_algorithms(target: &Target) -> Result<String, RemoteError> {
    let mut algorithms: Vec<&str> = Vec::new();
    for [marker, algorithm, _] in target.pinned.iter().filter_map(|pin| split_pinned_key(pin)) {
        let names: &[&str] = match (marker, algorithm) {
            ("@cert-authority", _) => &CERTIFICATE_ALGORITHMS,
            ("", "ssh-ed25519") => &["ssh-ed25519"],
            ("", "ecdsa-sha2-nistp256") => &["ecdsa-sha2-nistp256"],
            ("", "ecdsa-sha2-nistp384") => &["ecdsa-sha2-nistp384"],
            ("", "ecdsa-sha2-nistp521") => &["ecdsa-sha2-nistp521"],
            ("", "ssh-rsa") => &["rsa-sha2-512", "rsa-sha2-256"],
            _ => &[],
        };
        for name in names {
            if !algorithms.contains(name) {
                algorithms.push(name);
            }
        }
    }
    if algorithms.is_empty() {
        return Err(RemoteError::HostKeyUnknown { host: target.name.clone() });
    }
    Ok(algorithms.join(","))
}

fn checked_value(text: &str) -> Result<&str, RemoteError> {
    let is_allowed_char = |c: char| c.is_ascii_alphanumeric() || "._:-@".contains(c);
    if !text.is_empty() && text.chars().all(is_allowed_char) && !text.starts_with('-') {
        Ok(text)
    } else {
        Err(RemoteError::Invalid { message: format!("“{text}” is not a valid value in an SSH configuration") })
    }
}

/// ssh expands `%`, `~` and `${…}` in paths and splits at spaces, so the runtime directory must have none of them.
pub(crate) fn checked_path(path: &Path) -> Result<&str, RemoteError> {
    let is_allowed_char = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    path.to_str().filter(|p| p.starts_with('/') && p.chars().all(is_allowed_char)).ok_or_else(|| RemoteError::Invalid {
        message: format!("{} must be an absolute path of letters, digits and / . _ - only", path.display()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::{authority, revoked, sample_target};

    fn target() -> Target {
        Target { port: 2222, pinned: vec!["ssh-ed25519 AAAA".into(), "ssh-rsa BBBB comment".into()], ..sample_target() }
    }

    fn files() -> ConfigFiles<'static> {
        ConfigFiles {
            agent: Path::new("/run/q/agent"),
            public_key: Some(Path::new("/run/q/key.pub")),
            known_hosts: Path::new("/run/q/known_hosts"),
            jump_proxy: None,
        }
    }

    #[test]
    fn config_trusts_only_pinned_host_keys_and_offers_only_the_console_key() {
        let text = render(&target(), &files()).expect("config");
        for line in [
            "StrictHostKeyChecking yes",
            "GlobalKnownHostsFile /dev/null",
            "HostKeyAlgorithms ssh-ed25519,rsa-sha2-512,rsa-sha2-256",
            "IdentitiesOnly yes",
            "ForwardAgent no",
            "Port 2222",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
        let id = target().id;
        assert_eq!(known_hosts(&target()), format!("{id} ssh-ed25519 AAAA\n{id} ssh-rsa BBBB\n"));
    }

    #[test]
    fn host_with_a_certificate_is_verified_by_address_and_ca() {
        let pinned = vec![authority("ssh-rsa CCCC"), revoked("ssh-ed25519 DDDD")];
        let target = Target { address: "DB1.corp".into(), pinned, ..target() };
        let text = render(&target, &files()).expect("config");
        assert!(text.contains("HostKeyAlias db1.corp\n"), "{text}");
        assert!(text.contains(&format!("HostKeyAlgorithms {}\n", CERTIFICATE_ALGORITHMS.join(","))), "{text}");
        assert_eq!(known_hosts(&target), "@cert-authority db1.corp ssh-rsa CCCC\n@revoked db1.corp ssh-ed25519 DDDD\n");
        let config = for_host_key_check(&target, Path::new("/run/q/k"), None).expect("config");
        for line in ["HostKeyAlias db1.corp\n", "StrictHostKeyChecking yes\n", "PreferredAuthentications none\n"] {
            assert!(config.contains(line), "{line} in {config}");
        }
        let only_revoked = Target { pinned: vec![revoked("ssh-ed25519 DDDD")], ..target };
        assert!(matches!(render(&only_revoked, &files()), Err(RemoteError::HostKeyUnknown { .. })));
    }

    #[test]
    fn jump_host_is_used_through_its_own_connection() {
        let jump_dir = Path::new("/run/q/ctl/m1");
        let jump_proxy = || JumpProxy {
            config: jump_dir.join("config"),
            master: jump_dir.join("master"),
            log: Path::new("/run/q/ctl/m2/way").into(),
        };
        let proxy_line = "ProxyCommand ssh -F /run/q/ctl/m1/config -S /run/q/ctl/m1/master -E /run/q/ctl/m2/way -W [%h]:%p quorate\n";
        let text = render(&target(), &ConfigFiles { jump_proxy: Some(jump_proxy()), ..files() }).expect("config");
        assert!(text.contains(proxy_line), "{text}");
        assert!(render(&target(), &files()).expect("config").contains("ProxyCommand none\n"));
        let config =
            for_key_scan(&target(), Path::new("/run/q/k"), "ssh-ed25519", Some(&jump_proxy())).expect("config");
        for line in
            [proxy_line, "IdentityAgent none\n", "PreferredAuthentications none\n", "UserKnownHostsFile /run/q/k\n"]
        {
            assert!(config.contains(line), "{line} in {config}");
        }
        let unsafe_proxy = JumpProxy { config: "/run/q $(id)/config".into(), ..jump_proxy() };
        assert!(for_key_scan(&target(), Path::new("/run/q/k"), "ssh-ed25519", Some(&unsafe_proxy)).is_err());
    }

    #[test]
    fn password_login_requires_a_pinned_host_and_offers_no_key() {
        let text = for_password_login(&target(), Path::new("/run/q/k"), None).expect("config");
        for line in ["StrictHostKeyChecking yes", "PubkeyAuthentication no", "NumberOfPasswordPrompts 1"] {
            assert!(text.contains(line), "{line} in {text}");
        }
        let unpinned = Target { pinned: vec![], ..target() };
        assert!(matches!(
            for_password_login(&unpinned, Path::new("/run/q/k"), None),
            Err(RemoteError::HostKeyUnknown { .. })
        ));
    }

    #[test]
    fn rendering_fails_without_a_pinned_host_key() {
        let unpinned = Target { pinned: vec![], ..target() };
        assert!(matches!(render(&unpinned, &files()), Err(RemoteError::HostKeyUnknown { .. })));
    }

    #[test]
    fn rejects_values_that_could_inject_ssh_config_lines_or_options() {
        for address in ["a\n  ProxyCommand x", "a b", "%h", "-oProxyCommand=x", ""] {
            assert!(render(&Target { address: address.into(), ..target() }, &files()).is_err(), "{address:?}");
        }
        assert!(render(&Target { user: "a\tb".into(), ..target() }, &files()).is_err());
        assert!(
            checked_path(Path::new("/a b")).is_err()
                && checked_path(Path::new("a")).is_err()
                && checked_path(Path::new("/a%h")).is_err()
        );
    }
}
