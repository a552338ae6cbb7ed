//! Imports private keys and lists the keys of external agents.
//!
//! A private key and its passphrase are never written to disk. ssh-add reads the key from stdin and the passphrase from
//! a pipe, and passes the decrypted key to a temporary agent. This supports every format that OpenSSH reads.

use crate::agent::Agent;
use crate::askpass::{Askpass, is_single_line};
use crate::error::RemoteError;
use crate::key::ConsoleKey;
use crate::pool::HostPool;
use quorate_domain::hosts::ssh_key::SshPublicKey;
use secrecy::{ExposeSecret, SecretString};
use ssh_agent_lib::agent::Session;
use ssh_agent_lib::async_trait;
use ssh_agent_lib::client::Client;
use ssh_agent_lib::error::AgentError;
use ssh_agent_lib::proto::{AddIdentity, Identity, PrivateCredential};
use ssh_agent_lib::ssh_key::private::KeypairData;
use ssh_agent_lib::ssh_key::{HashAlg, PrivateKey, PublicKey};
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::process;
use tokio::time::timeout;

/// The timeout for ssh-add. Key derivation from a passphrase can take thousands of rounds.
const SSH_ADD_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for listing an agent's keys. An agent responds at once, unless it is waiting for an interactive
/// confirmation.
const AGENT_LIST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum KeyImportError {
    #[error("This key is protected by a passphrase; enter the passphrase")]
    PassphraseMissing,
    #[error("Incorrect passphrase for this key")]
    PassphraseWrong,
    #[error("{detail}")]
    Unreadable { detail: String },
    /// An error on the console's own machine.
    #[error(transparent)]
    Local(#[from] RemoteError),
}

#[derive(Clone, Default)]
struct KeyReceiver(Arc<Mutex<Option<KeypairData>>>);

#[async_trait]
impl Session for KeyReceiver {
    async fn request_identities(&mut self) -> Result<Vec<Identity>, AgentError> {
        Ok(Vec::new())
    }

    async fn add_identity(&mut self, identity: AddIdentity) -> Result<(), AgentError> {
        match identity.credential {
            PrivateCredential::Key { privkey, .. } => {
                *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(privkey);
                Ok(())
            }
            PrivateCredential::Cert { .. } => Err(AgentError::IO(io::Error::other("not a key"))),
        }
    }
}

#[quorate_macros::boxed_futures]
impl HostPool {
    /// Decrypts and parses a private key in any format that OpenSSH reads. `comment` becomes the comment of its public
    /// key.
    pub async fn import_key(
        &self,
        text: &SecretString,
        passphrase: Option<&SecretString>,
        comment: &str,
    ) -> Result<ConsoleKey, KeyImportError> {
        if !text.expose_secret().contains("PRIVATE KEY-----") {
            let detail = "This is not a private key: paste the entire file, from the BEGIN line to the END line".into();
            return Err(KeyImportError::Unreadable { detail });
        }
        if passphrase.is_some_and(|passphrase| !is_single_line(passphrase)) {
            return Err(KeyImportError::PassphraseWrong);
        }
        let directory = self.runtime().temp_dir("i")?;
        let (socket, receiver) = (directory.path().join("agent"), KeyReceiver::default());
        let _agent = Agent::serve(&socket, receiver.clone())?;
        let askpass = Askpass::offer(directory.path(), passphrase.unwrap_or(&SecretString::from(""))).await?;
        let mut program = askpass.command("ssh-add");
        program.args(["-q", "-"]).env("SSH_AUTH_SOCK", &socket).env("LC_ALL", "C").kill_on_drop(true);
        let stderr = run_ssh_add(program, text).await?;
        let received = receiver.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        match received {
            Some(data) => ConsoleKey::from_data(data, comment).map_err(|error| match error {
                RemoteError::Key { detail } => KeyImportError::Unreadable { detail },
                error => KeyImportError::Local(error),
            }),
            None if askpass.was_prompted() && passphrase.is_none() => Err(KeyImportError::PassphraseMissing),
            None if askpass.was_prompted() => Err(KeyImportError::PassphraseWrong),
            None => {
                let reason = stderr.trim().rsplit(": ").next().unwrap_or_default().to_owned();
                Err(KeyImportError::Unreadable { detail: format!("ssh cannot read this private key ({reason})") })
            }
        }
    }

    /// Removes an imported key from the agent, so that it cannot be used for new logins.
    pub fn remove_key(&self, fingerprint: &str) {
        self.keyring().remove(fingerprint);
    }
}

/// Runs ssh-add with the key on stdin and returns its stderr.
async fn run_ssh_add(mut program: process::Command, text: &SecretString) -> Result<String, RemoteError> {
    let local_error = || RemoteError::local("cannot run ssh-add (package openssh-client)");
    program.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = program.spawn().map_err(local_error())?;
    let mut stdin = child.stdin.take();
    let work = async {
        if let Some(stdin) = &mut stdin {
            // ssh-add may exit before it has read everything.
            let _ = stdin.write_all(text.expose_secret().as_bytes()).await;
            let _ = stdin.write_all(b"\n").await;
        }
        drop(stdin);
        child.wait_with_output().await
    };
    match timeout(SSH_ADD_TIMEOUT, work).await {
        Ok(output) => Ok(String::from_utf8_lossy(&output.map_err(local_error())?.stderr).into_owned()),
        Err(_) => Err(local_error()(io::Error::other("timed out"))),
    }
}

pub async fn list_agent_keys(socket: &Path) -> Result<Vec<SshPublicKey>, String> {
    let request = async {
        let stream = UnixStream::connect(socket).await.map_err(|error| error.to_string())?;
        Client::new(stream).request_identities().await.map_err(|error| error.to_string())
    };
    let identities =
        timeout(AGENT_LIST_TIMEOUT, request).await.map_err(|_| "timed out".to_owned()).and_then(|result| result);
    let identities =
        identities.map_err(|reason| format!("cannot reach the SSH agent at {} ({reason})", socket.display()))?;
    let to_public_key = |identity: Identity| {
        let key = PublicKey::new(identity.credential.key_data().clone(), identity.comment);
        Some(SshPublicKey { fingerprint: key.fingerprint(HashAlg::Sha256).to_string(), line: key.to_openssh().ok()? })
    };
    Ok(identities.into_iter().filter_map(to_public_key).collect())
}

impl ConsoleKey {
    fn from_data(data: KeypairData, comment: &str) -> Result<Self, RemoteError> {
        let refused = |detail: &str| RemoteError::Key { detail: detail.into() };
        match data {
            KeypairData::Ed25519(_) | KeypairData::Ecdsa(_) => {}
            // The built-in signing library does not support RSA, but an external agent does.
            KeypairData::Rsa(_) => {
                return Err(refused(
                    "RSA keys cannot be imported: use an SSH agent, or import an Ed25519 or ECDSA key",
                ));
            }
            KeypairData::Dsa(_) => {
                return Err(refused("sshd no longer accepts DSA keys; generate an Ed25519 or ECDSA key"));
            }
            _ => return Err(refused("hardware-backed keys cannot be imported; use an SSH agent")),
        }
        let key = PrivateKey::new(data, comment).map_err(|error| refused(&error.to_string()))?;
        Ok(Self(Arc::new(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::process::Command;
    use tempfile::TempDir;

    const PASSPHRASE: &str = "hush, \"hush\" $(x)";

    async fn pool() -> (TempDir, HostPool) {
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let key = ConsoleKey::generate("quorate test").expect("key");
        let pool = HostPool::new(&dir.path().join("run"), &key).await.expect("pool");
        (dir, pool)
    }

    /// Generates a key with ssh-keygen. Returns the private key file, and the public key without its comment.
    fn generate_key(dir: &TempDir, name: &str, args: &[&str], passphrase: &str) -> (SecretString, String) {
        let file = dir.path().join(name);
        let status = Command::new("ssh-keygen").args(["-q", "-N", passphrase, "-f"]).arg(&file).args(args).status();
        assert!(status.expect("ssh-keygen").success());
        let public = fs::read_to_string(file.with_extension("pub")).expect("public");
        let public: Vec<&str> = public.split_whitespace().take(2).collect();
        (fs::read_to_string(&file).expect("private").into(), public.join(" "))
    }

    const KEY_FORMATS: [(&str, &[&str]); 3] = [
        ("ed25519", &["-t", "ed25519"]),
        ("ecdsa-pkcs8", &["-t", "ecdsa", "-m", "PKCS8"]),
        ("ecdsa-pem", &["-t", "ecdsa", "-b", "384", "-m", "PEM"]),
    ];

    #[tokio::test]
    async fn imports_every_key_format_only_with_the_right_passphrase() {
        let (dir, pool) = pool().await;
        for (name, args) in KEY_FORMATS {
            let (plain, public) = generate_key(&dir, &format!("{name}-plain"), args, "");
            let key = pool.import_key(&plain, None, "build").await.expect(name);
            assert_eq!(key.public_key_line(), format!("{public} build"));
            let (private, public) = generate_key(&dir, name, args, PASSPHRASE);
            let key = pool.import_key(&private, Some(&PASSPHRASE.into()), "build").await.expect(name);
            assert_eq!(key.public_key_line(), format!("{public} build"));
            let reloaded = ConsoleKey::from_pem(&key.to_pem().expect("pem")).expect("the PEM parses");
            assert_eq!(reloaded.public_key_info(), key.public_key_info(), "{name} round-trips through PEM");
            let missing = pool.import_key(&private, None, "build").await.err();
            assert!(matches!(missing, Some(KeyImportError::PassphraseMissing)), "{name}: {missing:?}");
            let wrong = pool.import_key(&private, Some(&"another".into()), "build").await.err();
            assert!(matches!(wrong, Some(KeyImportError::PassphraseWrong)), "{name}: {wrong:?}");
        }
        let remaining = fs::read_dir(dir.path().join("run/ctl")).expect("ctl").count();
        assert_eq!(remaining, 0, "no temporary directory remains");
    }

    #[tokio::test]
    async fn rejects_invalid_and_unsupported_keys_with_a_reason() {
        let (dir, pool) = pool().await;
        let (_, public) = generate_key(&dir, "key", &["-t", "ed25519"], "");
        let broken = "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END OPENSSH PRIVATE KEY-----\n";
        for (text, expected) in
            [(public.as_str(), "not a private key"), ("", "not a private key"), (broken, "cannot read")]
        {
            let refused = pool.import_key(&text.into(), None, "x").await.err().expect("refused");
            assert!(matches!(refused, KeyImportError::Unreadable { .. }), "{refused:?}");
            assert!(refused.to_string().contains(expected), "{refused}");
        }
        let (rsa, _) = generate_key(&dir, "rsa", &["-t", "rsa", "-b", "2048", "-m", "PEM"], "");
        let refused = pool.import_key(&rsa, None, "x").await.err().expect("refused");
        assert!(refused.to_string().contains("use an SSH agent"), "{refused}");
    }

    #[tokio::test]
    async fn lists_the_keys_of_an_agent() {
        let (dir, pool) = pool().await;
        let own = list_agent_keys(&dir.path().join("run/own")).await.expect("the console's own agent");
        assert_eq!(
            own,
            [pool.own_key().public_key_info(), pool.own_key().derive_ecdsa_key().expect("ECDSA").public_key_info()]
        );
        let (private, _) = generate_key(&dir, "key", &["-t", "ed25519"], "");
        let key = pool.import_key(&private, None, "build").await.expect("key");
        pool.keyring().add(&key);
        pool.keyring().add(&key);
        let imported = list_agent_keys(&dir.path().join("run/agent")).await.expect("the agent's keys");
        assert_eq!(imported, [key.public_key_info()]);
        pool.remove_key(&key.fingerprint());
        assert_eq!(list_agent_keys(&dir.path().join("run/agent")).await.expect("the agent's keys"), []);
        let error = list_agent_keys(&dir.path().join("nobody")).await.expect_err("no agent listens");
        assert!(error.starts_with("cannot reach the SSH agent at /tmp/"), "{error}");
    }
}
