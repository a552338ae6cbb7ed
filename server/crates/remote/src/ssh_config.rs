//! The ssh configuration of one connection. Invariants: the user's own and the system's configuration never apply
//! (`-F`), only pinned keys are accepted, only the key of the host's login is offered, nothing is forwarded but the console's
//! own tunnels. A jump host is passed over its own connection, which has a configuration and pinned keys of its own.

use crate::{error::RemoteError, target::Target};
use std::{
    fmt::Write,
    path::{Path, PathBuf},
};

/// What `ssh` is told to connect to; the real address stands in the configuration.
pub(crate) const ALIAS: &str = "quorate";
/// Seconds for TCP and the SSH banner.
pub(crate) const CONNECT_SECONDS: u64 = 10;
/// A connection without sessions and tunnels is closed by ssh itself after this long, even if the console is dead.
pub(crate) const IDLE_SECONDS: u64 = 60;

/// OpenSSH's default ciphers with AES-GCM first: on CPUs with AES instructions, snapshots transfer several times faster than with
/// ChaCha20. The list is explicit because the `^` prefix needs OpenSSH 8.1.
const CIPHERS: &str =
    "aes256-gcm@openssh.com,aes128-gcm@openssh.com,chacha20-poly1305@openssh.com,aes256-ctr,aes192-ctr,aes128-ctr";

/// Files that a configuration refers to.
pub(crate) struct Files<'a> {
    pub agent: &'a Path,
    /// The only key of the agent that is shown to the host; none for all of them.
    pub public_key: Option<&'a Path>,
    pub known_hosts: &'a Path,
    /// The way there; none when ssh dials the address itself.
    pub way: Option<Way>,
}

/// The open connection to the jump host, by its files.
pub(crate) struct Way {
    pub config: PathBuf,
    pub master: PathBuf,
    /// Where the ssh that passes it writes what went wrong.
    pub log: PathBuf,
}

/// What ssh runs in place of dialling. Were the jump host's connection gone, this would log in there by the same pinned
/// configuration.
fn proxy_command(way: Option<&Way>) -> Result<String, RemoteError> {
    let Some(Way { config, master, log }) = way else { return Ok("none".into()) };
    Ok(format!("ssh -F {} -S {} -E {} -W [%h]:%p {ALIAS}", path(config)?, path(master)?, path(log)?))
}

/// The configuration for `target`.
///
/// # Errors
/// `HostKeyUnknown` when no key is pinned, `Invalid` when a value could end its line.
pub(crate) fn render(target: &Target, files: &Files<'_>) -> Result<String, RemoteError> {
    let (algorithms, idle) = (pinned_algorithms(target)?, IDLE_SECONDS.to_string());
    let own = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", path(files.agent)?),
        ("IdentityFile", files.public_key.map_or(Ok("none"), path)?),
        ("IdentitiesOnly", if files.public_key.is_some() { "yes" } else { "no" }),
        ("PreferredAuthentications", "publickey"),
        ("BatchMode", "yes"),
        // A host that falls silent costs 15 s at most, then the connection counts as broken.
        ("ServerAliveInterval", "5"),
        ("ServerAliveCountMax", "3"),
        ("ControlPersist", idle.as_str()),
        ("PermitLocalCommand", "no"),
        ("EscapeChar", "none"),
        ("Ciphers", CIPHERS),
        ("StreamLocalBindMask", "0177"),
        ("StreamLocalBindUnlink", "yes"),
        // sudo's and the tools' texts are read by `classify`.
        ("SetEnv", "LC_ALL=C"),
    ];
    written(target, files.known_hosts, files.way.as_ref(), &own)
}

/// The configuration that asks `target` for its host keys of these `algorithms` and writes them to `known_hosts`: no key
/// and no password is offered.
///
/// # Errors
/// `Invalid` when a value could end its line.
pub(crate) fn first_contact(
    target: &Target,
    known_hosts: &Path,
    algorithms: &str,
    way: &Way,
) -> Result<String, RemoteError> {
    let own = [
        ("StrictHostKeyChecking", "accept-new"),
        ("HashKnownHosts", "no"),
        ("HostKeyAlgorithms", algorithms),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PreferredAuthentications", "none"),
        ("BatchMode", "yes"),
    ];
    written(target, known_hosts, Some(way), &own)
}

/// The configuration that logs in to `target` with a password, asked for once; only its pinned keys are accepted.
///
/// # Errors
/// As [`render`].
pub(crate) fn with_password(target: &Target, known_hosts: &Path, way: Option<&Way>) -> Result<String, RemoteError> {
    let algorithms = pinned_algorithms(target)?;
    let own = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PubkeyAuthentication", "no"),
        ("PreferredAuthentications", "password,keyboard-interactive"),
        ("NumberOfPasswordPrompts", "1"),
        ("PermitLocalCommand", "no"),
    ];
    written(target, known_hosts, way, &own)
}

/// The configuration that sees whether `target` shows what is pinned for it, and ends there: no key and no password is
/// offered.
///
/// # Errors
/// As [`render`].
pub(crate) fn greeting(target: &Target, known_hosts: &Path, way: Option<&Way>) -> Result<String, RemoteError> {
    let algorithms = pinned_algorithms(target)?;
    let own = [
        ("StrictHostKeyChecking", "yes"),
        ("HostKeyAlgorithms", algorithms.as_str()),
        ("IdentityAgent", "none"),
        ("IdentityFile", "none"),
        ("PreferredAuthentications", "none"),
        ("BatchMode", "yes"),
    ];
    written(target, known_hosts, way, &own)
}

/// What every configuration says, and what is this one's `own`. ssh takes the first value of a name: none stands in both.
fn written(
    target: &Target,
    known_hosts: &Path,
    way: Option<&Way>,
    own: &[(&str, &str)],
) -> Result<String, RemoteError> {
    let (port, connect, proxy) = (target.port.to_string(), CONNECT_SECONDS.to_string(), proxy_command(way)?);
    let alias = alias(target);
    let shared = [
        ("HostName", word(&target.address)?),
        ("Port", port.as_str()),
        ("User", word(&target.user)?),
        ("HostKeyAlias", alias.as_str()),
        ("UserKnownHostsFile", path(known_hosts)?),
        ("GlobalKnownHostsFile", "/dev/null"),
        ("UpdateHostKeys", "no"),
        ("VerifyHostKeyDNS", "no"),
        ("ConnectTimeout", connect.as_str()),
        ("ConnectionAttempts", "1"),
        ("ForwardAgent", "no"),
        ("ForwardX11", "no"),
        ("ProxyCommand", proxy.as_str()),
        ("RequestTTY", "no"),
        ("LogLevel", "INFO"),
    ];
    let mut text = format!("Host {ALIAS}\n");
    for (name, value) in shared.iter().chain(own) {
        let _ = writeln!(text, "  {name} {value}");
    }
    Ok(text)
}

/// What the host is called where its key is checked: its id, so that a changed address changes no trust. A certificate is for
/// names, so one that has to show one is called by its address.
fn alias(target: &Target) -> String {
    if target.certified() { target.address.to_ascii_lowercase() } else { target.id.to_string() }
}

/// A pinned key in its parts: the marker (empty for the host's own), algorithm, base64.
fn parts(pin: &str) -> Option<[&str; 3]> {
    let words: Vec<&str> = pin.split_whitespace().collect();
    match words.as_slice() {
        [marker, algorithm, base64, ..] if marker.starts_with('@') => Some([marker, algorithm, base64]),
        [algorithm, base64, ..] => Some(["", algorithm, base64]),
        _ => None,
    }
}

/// The known_hosts file: what is pinned, under the host's alias.
pub(crate) fn known_hosts(target: &Target) -> String {
    let (mut text, alias) = (String::new(), alias(target));
    for [marker, algorithm, base64] in target.pinned.iter().filter_map(|pin| parts(pin)) {
        let _ = writeln!(text, "{}", format!("{marker} {alias} {algorithm} {base64}").trim_start());
    }
    text
}

/// What a host can show that has to show a certificate: whatever kind of key its authority has.
const CERTIFICATES: [&str; 6] = [
    "ssh-ed25519-cert-v01@openssh.com",
    "ecdsa-sha2-nistp256-cert-v01@openssh.com",
    "ecdsa-sha2-nistp384-cert-v01@openssh.com",
    "ecdsa-sha2-nistp521-cert-v01@openssh.com",
    "rsa-sha2-512-cert-v01@openssh.com",
    "rsa-sha2-256-cert-v01@openssh.com",
];

/// Only algorithms of pinned keys are negotiated: a host with more keys than were pinned stays reachable, and one
/// that lost its pinned key is a changed one. `HostKeyUnknown` when there is none.
fn pinned_algorithms(target: &Target) -> Result<String, RemoteError> {
    let mut algorithms: Vec<&str> = Vec::new();
    for [marker, algorithm, _] in target.pinned.iter().filter_map(|pin| parts(pin)) {
        let names: &[&str] = match (marker, algorithm) {
            ("@cert-authority", _) => &CERTIFICATES,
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

fn word(text: &str) -> Result<&str, RemoteError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._:-".contains(c);
    if !text.is_empty() && text.chars().all(plain) && !text.starts_with('-') {
        Ok(text)
    } else {
        Err(RemoteError::Invalid { what: format!("“{text}” is not a valid value in an SSH configuration") })
    }
}

/// ssh expands `%`, `~` and `${…}` in paths and splits at spaces, so the runtime directory must have none of them.
pub(crate) fn path(path: &Path) -> Result<&str, RemoteError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    path.to_str().filter(|p| p.starts_with('/') && p.chars().all(plain)).ok_or_else(|| RemoteError::Invalid {
        what: format!("{} must be an absolute path of letters, digits and / . _ - only", path.display()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::{Login, authority, revoked};
    use quorate_domain::{HostId, host::Elevation};

    fn target() -> Target {
        Target {
            id: HostId::from_random([7; 10]),
            name: "db1".into(),
            address: "10.0.0.1".into(),
            port: 2222,
            user: "ops".into(),
            elevation: Elevation::Sudo,
            pinned: vec!["ssh-ed25519 AAAA".into(), "ssh-rsa BBBB comment".into()],
            login: Login::Console,
            sudo_password: None,
            via: None,
        }
    }

    fn files() -> Files<'static> {
        Files {
            agent: Path::new("/run/q/agent"),
            public_key: Some(Path::new("/run/q/key.pub")),
            known_hosts: Path::new("/run/q/known_hosts"),
            way: None,
        }
    }

    #[test]
    fn only_pinned_keys_and_the_consoles_key_are_used() {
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
    fn a_host_with_a_certificate_is_known_by_its_address_and_its_authority() {
        let pinned = vec![authority("ssh-rsa CCCC"), revoked("ssh-ed25519 DDDD")];
        let target = Target { address: "DB1.corp".into(), pinned, ..target() };
        let text = render(&target, &files()).expect("config");
        assert!(text.contains("HostKeyAlias db1.corp\n"), "{text}");
        assert!(text.contains(&format!("HostKeyAlgorithms {}\n", CERTIFICATES.join(","))), "{text}");
        assert_eq!(known_hosts(&target), "@cert-authority db1.corp ssh-rsa CCCC\n@revoked db1.corp ssh-ed25519 DDDD\n");
        let asked = greeting(&target, Path::new("/run/q/k"), None).expect("config");
        for line in ["HostKeyAlias db1.corp\n", "StrictHostKeyChecking yes\n", "PreferredAuthentications none\n"] {
            assert!(asked.contains(line), "{line} in {asked}");
        }
        let only_revoked = Target { pinned: vec![revoked("ssh-ed25519 DDDD")], ..target };
        assert!(matches!(render(&only_revoked, &files()), Err(RemoteError::HostKeyUnknown { .. })));
    }

    #[test]
    fn a_jump_host_is_passed_over_its_own_connection() {
        let at = Path::new("/run/q/ctl/m1");
        let way =
            || Way { config: at.join("config"), master: at.join("master"), log: Path::new("/run/q/ctl/m2/way").into() };
        let passed = "ProxyCommand ssh -F /run/q/ctl/m1/config -S /run/q/ctl/m1/master -E /run/q/ctl/m2/way -W [%h]:%p quorate\n";
        let text = render(&target(), &Files { way: Some(way()), ..files() }).expect("config");
        assert!(text.contains(passed), "{text}");
        assert!(render(&target(), &files()).expect("config").contains("ProxyCommand none\n"));
        let asked = first_contact(&target(), Path::new("/run/q/k"), "ssh-ed25519", &way()).expect("config");
        for line in [passed, "IdentityAgent none\n", "PreferredAuthentications none\n", "UserKnownHostsFile /run/q/k\n"]
        {
            assert!(asked.contains(line), "{line} in {asked}");
        }
        let odd = Way { config: "/run/q $(id)/config".into(), ..way() };
        assert!(first_contact(&target(), Path::new("/run/q/k"), "ssh-ed25519", &odd).is_err());
    }

    #[test]
    fn a_password_goes_to_a_pinned_host_only_and_no_key_is_tried() {
        let text = with_password(&target(), Path::new("/run/q/k"), None).expect("config");
        for line in ["StrictHostKeyChecking yes", "PubkeyAuthentication no", "NumberOfPasswordPrompts 1"] {
            assert!(text.contains(line), "{line} in {text}");
        }
        let unpinned = Target { pinned: vec![], ..target() };
        assert!(matches!(
            with_password(&unpinned, Path::new("/run/q/k"), None),
            Err(RemoteError::HostKeyUnknown { .. })
        ));
    }

    #[test]
    fn without_a_pinned_key_there_is_no_configuration() {
        let unpinned = Target { pinned: vec![], ..target() };
        assert!(matches!(render(&unpinned, &files()), Err(RemoteError::HostKeyUnknown { .. })));
    }

    #[test]
    fn no_value_can_add_a_line_or_an_option() {
        for address in ["a\n  ProxyCommand x", "a b", "%h", "-oProxyCommand=x", ""] {
            assert!(render(&Target { address: address.into(), ..target() }, &files()).is_err(), "{address:?}");
        }
        assert!(render(&Target { user: "a\tb".into(), ..target() }, &files()).is_err());
        assert!(path(Path::new("/a b")).is_err() && path(Path::new("a")).is_err() && path(Path::new("/a%h")).is_err());
    }
}
