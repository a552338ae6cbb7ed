//! Installs the console's public key on a host by logging in with a password.
//!
//! The host key must already be trusted. The password goes to ssh through a pipe, never through an argument,
//! environment variable or file. It is tried once and not stored.

use crate::askpass::Askpass;
use crate::authorized_keys::{ADD_KEY_SCRIPT, algorithm_and_key};
use crate::classify;
use crate::command::encode_for_login_shell;
use crate::connection::{configure_ssh, connect_error, write_private};
use crate::error::RemoteError;
use crate::host::Host;
use crate::key::ConsoleKey;
use crate::ssh_config::{self, ALIAS, CONNECT_TIMEOUT_SECONDS};
use quorate_domain::hosts::KeyInstallResult;
use secrecy::SecretString;
use std::fs;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for a password login. It allows for sshd's name lookups and PAM's delay after a wrong password.
const PASSWORD_LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the script `$0` once per public key. Each key is passed as two arguments: its `authorized_keys` line, and its
/// algorithm and base64. Later keys inherit the `authorized_keys` options of the first key.
const ADD_KEYS_SCRIPT: &str = r#"first=$2
while [ $# -gt 0 ]; do /bin/sh -c "$0" quorate "$1" "$2" "$first" || exit; shift 2; done"#;

impl Host {
    /// Logs in with `password` and adds the missing `keys` to the login's `authorized_keys`.
    pub(crate) async fn install_keys(
        &self,
        password: &SecretString,
        keys: &[ConsoleKey],
    ) -> Result<KeyInstallResult, RemoteError> {
        let jump = self.jump_connection().await?;
        let directory = self.runtime().temp_dir("p")?;
        let path_of = |name: &str| directory.path().join(name);
        let jump_proxy = jump.as_ref().map(|jump| jump.0.as_jump_proxy(path_of("way")));
        let config = ssh_config::for_password_login(self.target(), &path_of("known_hosts"), jump_proxy.as_ref())?;
        write_private(&path_of("config"), &config)?;
        write_private(&path_of("known_hosts"), &ssh_config::known_hosts(self.target()))?;
        let askpass = Askpass::offer(directory.path(), password).await?;
        let log_offset = jump.as_ref().map_or(0, |jump| jump.0.log_length());
        let mut argv = ["/bin/sh", "-c", ADD_KEYS_SCRIPT, ADD_KEY_SCRIPT].map(str::to_owned).to_vec();
        argv.extend(keys.iter().flat_map(|key| [key.public_key_line(), algorithm_and_key(key)]));
        let line: Vec<String> = encode_for_login_shell(argv).iter().map(|arg| format!("'{arg}'")).collect();
        let mut ssh = configure_ssh(askpass.command("ssh"), &path_of("config"), &path_of("log"));
        ssh.args(["-S", "none", "-T", ALIAS]).arg(line.join(" ")).stdout(Stdio::piped()).stderr(Stdio::piped());
        let Ok(output) = timeout(PASSWORD_LOGIN_TIMEOUT, ssh.output()).await else {
            let (host, action) = (self.name().to_owned(), "logging in with a password".to_owned());
            return Err(RemoteError::Deadline { host, action, after: PASSWORD_LOGIN_TIMEOUT });
        };
        let output = output.map_err(RemoteError::local("cannot run ssh (package openssh-client)"))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        // A login banner can precede the results, even on the first result's line.
        let added = stdout.lines().rev().take(keys.len()).any(|line| line.ends_with("added"));
        match (output.status.code(), stdout.lines().last()) {
            (Some(0), _) if added => Ok(KeyInstallResult::Added),
            (Some(0), Some(last)) if last.ends_with("present") => Ok(KeyInstallResult::Present),
            // 255 is ssh's own failure. Other statuses come from the script.
            (Some(255) | None, _) => {
                let log = fs::read_to_string(path_of("log")).unwrap_or_default();
                let jump_log = jump.as_ref().map(|jump| (jump, log_offset));
                let error = connect_error(self.target(), &log, jump_log, Duration::from_secs(CONNECT_TIMEOUT_SECONDS));
                Err(classify::password_failure(&log, error))
            }
            // A failed script writes to stderr. A login shell that runs no commands does not.
            (Some(status), _) if stderr.is_empty() => Err(classify::shell_failure(self.target(), status, &stdout, "")),
            (Some(status), _) => Err(classify::command_failure(self.name(), "sh", "authorized_keys", status, &stderr)),
        }
    }
}
