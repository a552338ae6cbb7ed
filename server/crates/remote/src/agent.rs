//! The console's built-in SSH agent. It only lists the login keys and signs with them.
//!
//! Its socket has mode 0600 in a 0700 directory, and ssh never gets a private key in any other way. Each host's SSH
//! configuration selects the keys that are offered to it.

use crate::accept::next_connection;
use crate::error::RemoteError;
use crate::key::ConsoleKey;
use ssh_agent_lib::agent::{self, ListeningSocket, Session, listen};
use ssh_agent_lib::async_trait;
use ssh_agent_lib::error::AgentError;
use ssh_agent_lib::proto::{Extension, Identity, ProtoError, PublicCredential, SignRequest};
use ssh_agent_lib::ssh_key::{Signature, SigningKey};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::{fs, io};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;

#[derive(Clone, Default)]
pub(crate) struct Keyring(Arc<RwLock<Vec<ConsoleKey>>>);

impl Keyring {
    pub fn add(&self, key: &ConsoleKey) {
        let mut keys = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if !keys.iter().any(|known| known.same_as(key)) {
            keys.push(key.clone());
        }
    }

    pub fn remove(&self, fingerprint: &str) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).retain(|key| key.fingerprint() != fingerprint);
    }

    pub fn set(&self, keys: Vec<ConsoleKey>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }

    /// Returns the keys in the order in which they are offered.
    fn all(&self) -> Vec<ConsoleKey> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[derive(Clone)]
struct KeyAgent(Keyring);

fn signature_of(key: &impl SigningKey, data: &[u8]) -> Result<Signature, AgentError> {
    key.try_sign(data).map_err(AgentError::other)
}

#[async_trait]
impl Session for KeyAgent {
    async fn request_identities(&mut self) -> Result<Vec<Identity>, AgentError> {
        let identity = |key: ConsoleKey| {
            let public = key.0.public_key();
            let credential = PublicCredential::Key(public.key_data().clone());
            Identity { credential, comment: public.comment().to_owned() }
        };
        Ok(self.0.all().into_iter().map(identity).collect())
    }

    async fn sign(&mut self, request: SignRequest) -> Result<Signature, AgentError> {
        let requested = request.credential.key_data();
        match self.0.all().into_iter().find(|key| key.0.public_key().key_data() == requested) {
            Some(key) => signature_of(&*key.0, &request.data),
            None => Err(AgentError::IO(io::Error::other("key not found in this agent"))),
        }
    }

    async fn extension(&mut self, extension: Extension) -> Result<Option<Extension>, AgentError> {
        // ssh sends this extension request for every connection, and rejecting it would only fill the log.
        if extension.name == "session-bind@openssh.com" {
            return Ok(None);
        }
        Err(AgentError::from(ProtoError::UnsupportedCommand { command: 27 }))
    }
}

/// A listener that retries failed accepts. `listen` would otherwise stop at the first error, and no host is reachable
/// without the agent.
#[derive(Debug)]
struct RetryingListener(UnixListener);

#[async_trait]
impl ListeningSocket for RetryingListener {
    type Stream = UnixStream;

    async fn accept(&mut self) -> io::Result<Self::Stream> {
        Ok(next_connection(&self.0).await)
    }
}

struct SessionPerConnection<S>(S);

impl<S: Session + Clone> agent::Agent<RetryingListener> for SessionPerConnection<S> {
    fn new_session(&mut self, _socket: &UnixStream) -> impl Session {
        self.0.clone()
    }
}

pub struct Agent(JoinHandle<()>);

impl Agent {
    pub(crate) fn start(socket: &Path, keyring: Keyring) -> Result<Self, RemoteError> {
        Self::serve(socket, KeyAgent(keyring))
    }

    pub(crate) fn serve(socket: &Path, session: impl Session + Clone) -> Result<Self, RemoteError> {
        let socket_error = || RemoteError::local(format!("cannot open the agent's socket {}", socket.display()));
        match fs::remove_file(socket) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(socket_error()(error)),
            _ => {}
        }
        let listener = UnixListener::bind(socket).map_err(socket_error())?;
        fs::set_permissions(socket, fs::Permissions::from_mode(0o600)).map_err(socket_error())?;
        Ok(Self(tokio::spawn(async move {
            if let Err(error) = listen(RetryingListener(listener), SessionPerConnection(session)).await {
                tracing::error!(%error, "the SSH agent stopped");
            }
        })))
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.0.abort();
    }
}
