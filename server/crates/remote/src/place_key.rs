//! The console's public key put on a host with a password that a person typed. Invariants: the host's key is trusted before
//! (`ssh_config`); the password is given to ssh through a pipe and stands in no argument, variable or file; it is tried
//! once and not kept. Who may do it, and what is told of it, is decided in `core::hosts`.

use crate::{
    askpass::Askpass,
    authorized_keys::{PLACE, key_of},
    classify,
    command::portable,
    connection::{configure_ssh, failure, write_private},
    error::RemoteError,
    host::Host,
    key::ConsoleKey,
    ssh_config::{self, ALIAS, CONNECT_SECONDS},
};
use quorate_domain::host::KeyPlaced;
use secrecy::SecretString;
use std::{fs, process::Stdio, time::Duration};
use tokio::time::timeout;

/// Name lookups of sshd and PAM's delay after a wrong password included.
const DEADLINE: Duration = Duration::from_secs(30);

/// Runs the script `$0` for each pair of line and key. Later keys take the options of the first key's line.
const PLACE_EACH: &str = r#"first=$2
while [ $# -gt 0 ]; do /bin/sh -c "$0" quorate "$1" "$2" "$first" || exit; shift 2; done"#;

impl Host {
    /// Logs in with `password` and adds the missing `keys` to the login's authorized_keys.
    ///
    /// # Errors
    /// As a connection; `PasswordRefused`, `PasswordNotTaken`, or `NoShell` where the login runs no commands.
    pub(crate) async fn place_key(
        &self,
        password: &SecretString,
        keys: &[ConsoleKey],
    ) -> Result<KeyPlaced, RemoteError> {
        let jump = self.way().await?;
        let directory = self.places().directory("p")?;
        let at = |name: &str| directory.path().join(name);
        let way = jump.as_ref().map(|jump| jump.0.way(at("way")));
        let config = ssh_config::with_password(self.target(), &at("known_hosts"), way.as_ref())?;
        write_private(&at("config"), &config)?;
        write_private(&at("known_hosts"), &ssh_config::known_hosts(self.target()))?;
        let answer = Askpass::offer(directory.path(), password).await?;
        let begun = jump.as_ref().map_or(0, |jump| jump.0.log_length());
        let mut place = ["/bin/sh", "-c", PLACE_EACH, PLACE].map(str::to_owned).to_vec();
        place.extend(keys.iter().flat_map(|key| [key.public_line(), key_of(key)]));
        let line: Vec<String> = portable(place).iter().map(|arg| format!("'{arg}'")).collect();
        let mut ssh = configure_ssh(answer.command("ssh"), &at("config"), &at("log"));
        ssh.args(["-S", "none", "-T", ALIAS]).arg(line.join(" ")).stdout(Stdio::piped()).stderr(Stdio::piped());
        let Ok(output) = timeout(DEADLINE, ssh.output()).await else {
            let (host, what) = (self.name().to_owned(), "logging in with a password".to_owned());
            return Err(RemoteError::Deadline { host, what, after: DEADLINE });
        };
        let output = output.map_err(RemoteError::local("cannot run ssh (package openssh-client)"))?;
        let said = String::from_utf8_lossy(&output.stdout);
        let complaint = String::from_utf8_lossy(&output.stderr);
        // A login banner can precede the results, even on the first result's line.
        let added = said.lines().rev().take(keys.len()).any(|line| line.ends_with("added"));
        match (output.status.code(), said.lines().last()) {
            (Some(0), _) if added => Ok(KeyPlaced::Added),
            (Some(0), Some(last)) if last.ends_with("present") => Ok(KeyPlaced::Present),
            // ssh's own failure; others are those of the script.
            (Some(255) | None, _) => {
                let log = fs::read_to_string(at("log")).unwrap_or_default();
                let through = jump.as_ref().map(|jump| (jump, begun));
                let failed = failure(self.target(), &log, through, Duration::from_secs(CONNECT_SECONDS));
                Err(classify::password_failure(&log, failed))
            }
            // A script that failed says why on its own error output; a shell that runs nothing does not.
            (Some(status), _) if complaint.is_empty() => Err(classify::shell_failure(self.target(), status, &said, "")),
            (Some(status), _) => {
                Err(classify::command_failure(self.name(), "sh", "authorized_keys", status, &complaint))
            }
        }
    }
}
