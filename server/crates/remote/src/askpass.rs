//! Passes a password or passphrase to an OpenSSH program through a pipe, never through an argument, environment
//! variable or file. Only the first prompt is answered, so a wrong password is tried once.

use crate::connection::write_private;
use crate::error::RemoteError;
use crate::host::password_line;
use crate::ssh_config;
use secrecy::{ExposeSecret, SecretString};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::process;

/// The maximum length of a secret. It fits in a pipe's buffer without a reader, and is longer than any password.
const MAX_SECRET_BYTES: usize = 1024;

pub(crate) struct Askpass {
    directory: PathBuf,
    _pipe: pipe::Sender,
}

pub(crate) fn is_single_line(secret: &SecretString) -> bool {
    let text = secret.expose_secret();
    text.len() <= MAX_SECRET_BYTES && !text.contains(['\n', '\r', '\0'])
}

#[quorate_macros::boxed_futures]
impl Askpass {
    /// Makes `secret` available in `directory`, which must be private (0700). Fails with `Invalid` if the path contains
    /// shell metacharacters.
    pub async fn offer(directory: &Path, secret: &SecretString) -> Result<Self, RemoteError> {
        let local_error = || RemoteError::local("cannot pass the password to ssh");
        let (fifo, program) = (directory.join("word"), directory.join("askpass"));
        let dir = ssh_config::checked_path(directory)?;
        let script = format!("#!/bin/sh\nmkdir {dir}/asked 2>/dev/null || exit 1\nexec head -n 1 {dir}/word\n");
        write_private(&program, &script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).map_err(local_error())?;
        let status =
            process::Command::new("mkfifo").args(["-m", "600"]).arg(&fifo).status().await.map_err(local_error())?;
        if !status.success() {
            return Err(local_error()(std::io::Error::other("mkfifo failed")));
        }
        // Open the FIFO for reading and writing, so that opening does not block and data written before a reader
        // connects is kept.
        let mut pipe = pipe::OpenOptions::new().read_write(true).open_sender(&fifo).map_err(local_error())?;
        pipe.write_all(&password_line(secret)).await.map_err(local_error())?;
        Ok(Self { directory: directory.to_owned(), _pipe: pipe })
    }

    /// Builds a command for `program` that reads its password from this askpass helper.
    ///
    /// OpenSSH before 8.4 ignores `SSH_ASKPASS_REQUIRE`. It uses `SSH_ASKPASS` only if `DISPLAY` is set and there is no
    /// controlling terminal. setsid replaces itself with the program, so the process ID stays the same.
    pub fn command(&self, program: &str) -> process::Command {
        let mut command = process::Command::new("setsid");
        command.arg(program).env("SSH_ASKPASS", self.directory.join("askpass"));
        command.env("SSH_ASKPASS_REQUIRE", "force").env("DISPLAY", "none");
        command
    }

    pub fn was_prompted(&self) -> bool {
        self.directory.join("asked").exists()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[tokio::test]
    async fn the_passphrase_reaches_openssh_without_ssh_askpass_require() {
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let key = dir.path().join("key");
        let generate = ["-q", "-t", "ed25519", "-a", "1", "-N", "passphrase", "-f"];
        assert!(Command::new("ssh-keygen").args(generate).arg(&key).status().expect("ssh-keygen").success());
        let askpass = Askpass::offer(dir.path(), &SecretString::from("passphrase")).await.expect("offered");
        // Without `SSH_ASKPASS_REQUIRE`, a current OpenSSH behaves like versions before 8.4.
        let mut decrypt = askpass.command("ssh-keygen");
        decrypt.env_remove("SSH_ASKPASS_REQUIRE").args(["-y", "-f"]).arg(&key).stdin(std::process::Stdio::null());
        let output = decrypt.output().await.expect("ssh-keygen");
        assert!(output.stdout.starts_with(b"ssh-ed25519 "), "{output:?}");
    }

    #[tokio::test]
    async fn password_is_provided_once_and_stored_in_no_file() {
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let askpass = Askpass::offer(dir.path(), &SecretString::from("it's $(secret)")).await.expect("offered");
        assert!(!askpass.was_prompted());
        let prompt = || {
            Command::new(dir.path().join("askpass")).arg("ops@10.0.0.1's password: ").output().expect("askpass runs")
        };
        assert_eq!(prompt().stdout, b"it's $(secret)\n");
        assert!(askpass.was_prompted() && !prompt().status.success(), "a second prompt fails");
        let script = fs::read_to_string(dir.path().join("askpass")).expect("script");
        assert!(!script.contains("secret"));
        assert!(is_single_line(&SecretString::from("hush hush")) && !is_single_line(&SecretString::from("a\nb")));
    }
}
