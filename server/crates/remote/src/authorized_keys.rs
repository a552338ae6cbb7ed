//! Adds and removes the console's public keys in a login's `authorized_keys`, as that user and without root.
//!
//! Other lines are never changed. Removal replaces the file atomically, so a crash leaves either the old or the new
//! file. The scripts lock the file, because hosts can share a home directory and one machine can be registered twice.
//! `core::ssh_keys` decides when a key may be removed.

use crate::agent::{Agent, Keyring};
use crate::command::Command;
use crate::connection::Connection;
use crate::error::RemoteError;
use crate::host::Host;
use crate::key::ConsoleKey;
use crate::pool::HostPool;
use crate::target::{Login, Target};
use quorate_domain::hosts::KeyInstallResult;
use std::slice;

pub(crate) const ADD_KEY_SCRIPT: &str =
    concat!(include_str!("authorized_keys/lock.sh"), include_str!("authorized_keys/add.sh"));

const REMOVE_KEYS_SCRIPT: &str =
    concat!(include_str!("authorized_keys/lock.sh"), include_str!("authorized_keys/remove.sh"));

const READ_KEYS_SCRIPT: &str = r#"grep -v '^[[:space:]]*#' "$HOME/.ssh/authorized_keys""#;

/// `ssh-ed25519 AAAA…`: the key's public line without its comment.
pub(crate) fn algorithm_and_key(key: &ConsoleKey) -> String {
    key.public_key_line().split_whitespace().take(2).collect::<Vec<_>>().join(" ")
}

#[quorate_macros::boxed_futures]
impl HostPool {
    /// Tests whether `target` accepts the console key `key` or its ECDSA key, using a separate short-lived connection.
    /// Fails with `AuthRefused` if it does not.
    pub async fn test_key_login(&self, target: &Target, key: &ConsoleKey) -> Result<(), RemoteError> {
        self.pooled_host(target).await.test_key_login(key).await
    }

    /// Adds the console key `key` to the login's `authorized_keys`, unless it is present.
    ///
    /// The key is added as Ed25519, ECDSA or both, matching the algorithms with which the file already lists it or
    /// `previous`. It inherits the options (`from=…`) of the first key of `previous` in the file.
    pub async fn authorize_key(
        &self,
        target: &Target,
        key: &ConsoleKey,
        previous: &[ConsoleKey],
    ) -> Result<KeyInstallResult, RemoteError> {
        let host = self.host(target).await?;
        let file = host.run(Command::script(READ_KEYS_SCRIPT, &[])).await?.text().into_owned();
        let mut authorized = ConsoleKey::with_derived_ecdsa_keys(&[previous, slice::from_ref(key)].concat());
        authorized.retain(|key| file.contains(&algorithm_and_key(key)));
        let mut install_result = KeyInstallResult::Present;
        for key in ConsoleKey::with_derived_ecdsa_keys(slice::from_ref(key)) {
            let previous = authorized.iter().filter(|other| other.0.algorithm() == key.0.algorithm());
            let previous: Vec<String> = previous.map(algorithm_and_key).collect();
            if previous.is_empty() && !authorized.is_empty() {
                continue;
            }
            let output = host
                .run_ok(
                    Command::script(ADD_KEY_SCRIPT, &[&key.public_key_line(), &algorithm_and_key(&key)]).args(previous),
                )
                .await?;
            if output.text().lines().last() != Some("present") {
                install_result = KeyInstallResult::Added;
            }
        }
        Ok(install_result)
    }

    /// Removes the console keys `keys` and their ECDSA keys from the login's `authorized_keys`. Absent keys are
    /// ignored.
    pub async fn revoke_keys(&self, target: &Target, keys: &[ConsoleKey]) -> Result<(), RemoteError> {
        let remove = Command::script(REMOVE_KEYS_SCRIPT, &[])
            .args(ConsoleKey::with_derived_ecdsa_keys(keys).iter().map(algorithm_and_key));
        self.host(target).await?.run_ok(remove).await.map(drop)
    }
}

impl Host {
    async fn test_key_login(&self, key: &ConsoleKey) -> Result<(), RemoteError> {
        let jump = self.jump_connection().await?;
        // One connection offers both keys, because sshd and fail2ban count failed connections.
        let (directory, keyring) = (self.runtime().temp_dir("a")?, Keyring::default());
        keyring.set(ConsoleKey::with_derived_ecdsa_keys(slice::from_ref(key)));
        let socket = directory.path().join("agent");
        let _agent = Agent::start(&socket, keyring)?;
        let target = Target { login: Login::Agent(socket), ..self.target().clone() };
        match Connection::open(self.runtime(), &target, jump.as_ref()).await {
            Err(RemoteError::AuthRefused { host, user, .. }) => {
                Err(RemoteError::AuthRefused { host, user, credential: Login::Key(key.clone()).describe() })
            }
            opened => opened.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::path::Path;
    use std::process::{self, Child, Stdio};

    fn start(home: &Path, script: &str, args: &[&str]) -> Child {
        let mut shell = process::Command::new("/bin/sh");
        shell.args(["-c", script, "quorate"]).args(args).env("HOME", home);
        shell.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("sh")
    }

    fn finish(child: Child) -> String {
        let output = child.wait_with_output().expect("the script exits");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    fn run(home: &Path, script: &str, args: &[&str]) -> String {
        finish(start(home, script, args))
    }

    fn add_key(home: &Path, line: &str, previous: &[&str]) -> String {
        let (key, _comment) = line.rsplit_once(' ').expect("a comment");
        run(home, ADD_KEY_SCRIPT, &[&[line, key], previous].concat())
    }

    #[test]
    fn adds_a_key_once_on_its_own_line() {
        let home = tempfile::tempdir().expect("a home");
        let file = home.path().join(".ssh/authorized_keys");
        let read = || fs::read_to_string(&file).expect("keys");
        assert_eq!(add_key(home.path(), "ssh-ed25519 AAAA quorate", &[]), "added");
        assert_eq!(add_key(home.path(), "ssh-ed25519 AAAA quorate", &[]), "present");
        assert_eq!(read(), "ssh-ed25519 AAAA quorate\n");
        fs::write(&file, "# ssh-ed25519 BBBB off\nssh-rsa CCCC me").expect("written");
        assert_eq!(add_key(home.path(), "ssh-ed25519 BBBB quorate", &["ssh-ed25519 AAAA"]), "added");
        assert_eq!(read(), "# ssh-ed25519 BBBB off\nssh-rsa CCCC me\nssh-ed25519 BBBB quorate\n");
        let mode = |path: &Path| path.metadata().expect("the path exists").permissions().mode() & 0o777;
        assert_eq!((mode(&file), mode(&home.path().join(".ssh"))), (0o600, 0o700));
    }

    #[test]
    fn new_key_inherits_options_and_only_the_old_key_is_removed() {
        let home = tempfile::tempdir().expect("a home");
        let (dir, file) = (home.path().join(".ssh"), home.path().join(".ssh/authorized_keys"));
        let read = || fs::read_to_string(&file).expect("keys");
        fs::create_dir(&dir).expect("made");
        let options = r#"from="10.0.0.1",command="a \"b\" $(id)",no-pty"#;
        let user_line = "ssh-rsa CCCC me\n";
        fs::write(&file, format!("{options} ssh-ed25519 A+/A= quorate\n{user_line}")).expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("set");
        let previous = ["ssh-ed25519 nowhere", "ssh-ed25519 A+/A="];
        assert_eq!(add_key(home.path(), "ssh-ed25519 BBBB quorate", &previous), "added");
        let new = format!("{options} ssh-ed25519 BBBB quorate\n");
        assert_eq!(read(), format!("{options} ssh-ed25519 A+/A= quorate\n{user_line}{new}"));
        for _ in 0..2 {
            run(home.path(), REMOVE_KEYS_SCRIPT, &previous);
            assert_eq!(read(), format!("{user_line}{new}"));
        }
        let mode = file.metadata().expect("the file exists").permissions().mode() & 0o777;
        assert_eq!(
            (mode, fs::read_dir(&dir).expect("read").count()),
            (0o600, 1),
            "the mode is kept and no temporary file remains"
        );
        run(home.path(), REMOVE_KEYS_SCRIPT, &["ssh-rsa CCCC", "ssh-ed25519 BBBB"]);
        assert_eq!(read(), "");
        fs::remove_file(&file).expect("removed");
        run(home.path(), REMOVE_KEYS_SCRIPT, &previous);
        assert!(!file.exists(), "removal does not create the file");
    }

    #[test]
    fn concurrent_edits_of_one_authorized_keys_file_lose_no_changes() {
        let home = tempfile::tempdir().expect("a home");
        let (dir, file) = (home.path().join(".ssh"), home.path().join(".ssh/authorized_keys"));
        fs::create_dir(&dir).expect("made");
        fs::write(&file, "ssh-rsa CCCC me\nssh-ed25519 OLD0 quorate\nssh-ed25519 OLD1 quorate\n").expect("written");
        let mut runs = Vec::new();
        // Two consoles, each with two hosts that share this home directory.
        for n in [0, 0, 1, 1] {
            let (old, new) = (format!("ssh-ed25519 OLD{n}"), format!("ssh-ed25519 NEW{n}"));
            runs.push(start(home.path(), REMOVE_KEYS_SCRIPT, &[&old]));
            runs.push(start(home.path(), ADD_KEY_SCRIPT, &[&format!("{new} quorate"), &new]));
        }
        for run in runs {
            finish(run);
        }
        let text = fs::read_to_string(&file).expect("keys");
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, ["ssh-ed25519 NEW0 quorate", "ssh-ed25519 NEW1 quorate", "ssh-rsa CCCC me"]);
        assert_eq!(fs::read_dir(&dir).expect("read").count(), 1, "no lock or temporary file remains");
    }

    #[test]
    fn stale_lock_is_taken_over() {
        let home = tempfile::tempdir().expect("a home");
        assert_eq!(add_key(home.path(), "ssh-ed25519 AAAA quorate", &[]), "added");
        let dir = home.path().join(".ssh");
        symlink("dead", dir.join("authorized_keys.quorate")).expect("made");
        // Each call of `date` advances the clock by a minute.
        let clock = r#"date() { echo >>"$HOME/looks"; echo $(($(wc -l <"$HOME/looks") * 60)); }"#;
        run(home.path(), &format!("{clock}\n{REMOVE_KEYS_SCRIPT}"), &["ssh-ed25519 AAAA"]);
        assert_eq!(fs::read_to_string(dir.join("authorized_keys")).expect("keys"), "");
        assert_eq!(fs::read_dir(&dir).expect("read").count(), 1);
    }
}
