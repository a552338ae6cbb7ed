//! A host that commands run on. Invariants: one connection, opened when needed and again after a break; at most 8
//! sessions at once (sshd's MaxSessions is 10); a command is tried again only when it certainly did not start.
//! Files live in `files`, detached jobs in `job`, tunnels in `tunnel`.

mod session;

use crate::{
    classify,
    command::{Command, Input, Output, wrap},
    connection::{Connection, SharedConnection, SshRuntime},
    error::RemoteError,
    root_shell::{RootShellError, RootShells},
    scan::{scan_keys, scan_through, verify_host_key},
    target::Target,
    tunnel::Tunnels,
};
use quorate_domain::{
    HostId,
    host::{Elevation, HostKey},
};
use secrecy::{ExposeSecret, SecretString};
use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Mutex, Semaphore, SemaphorePermit},
    time::{Instant, timeout},
};
use zeroize::Zeroizing;

const MAX_SESSIONS: usize = 8;

/// Bytes of stdout as they arrive.
pub(crate) type OutputSink<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// A registered host, connected when needed.
pub struct Host {
    target: Target,
    /// The host of `target.via`.
    via: Option<Arc<Host>>,
    runtime: SshRuntime,
    connection: Mutex<ConnectionSlot>,
    sessions: Semaphore,
    /// Set once sudo has refused a command because of `requiretty`.
    sudo_needs_terminal: AtomicBool,
    sudo_rejected_password: AtomicBool,
    pub(crate) tunnels: Tunnels,
    pub(crate) root_shells: RootShells,
}

/// The connection that is open, and what the last attempt that failed came to when it ended.
#[derive(Default)]
struct ConnectionSlot {
    open: Option<Arc<Connection>>,
    failed: Option<(Instant, RemoteError)>,
}

impl Host {
    pub(crate) fn new(runtime: SshRuntime, target: Target, via: Option<Arc<Host>>) -> Self {
        let tunnels = Tunnels::new(runtime.tunnels.clone());
        let (connection, sessions) = (Mutex::default(), Semaphore::new(MAX_SESSIONS));
        let (sudo_needs_terminal, root_shells) = (AtomicBool::new(false), RootShells::default());
        let sudo_rejected_password = AtomicBool::new(false);
        Self {
            target,
            via,
            runtime,
            connection,
            sessions,
            sudo_needs_terminal,
            sudo_rejected_password,
            tunnels,
            root_shells,
        }
    }

    /// Whether sudo rejected the stored password and has not accepted it since. More attempts could lock the account.
    pub fn sudo_rejected_password(&self) -> bool {
        self.sudo_rejected_password.load(Ordering::Relaxed)
    }

    pub(crate) fn target(&self) -> &Target {
        &self.target
    }

    /// Id of the host.
    pub fn id(&self) -> &HostId {
        &self.target.id
    }

    /// Name of the host in the console.
    pub fn name(&self) -> &str {
        &self.target.name
    }

    /// Who the console is on the host before it becomes root.
    pub fn login(&self) -> &str {
        &self.target.user
    }

    /// `text` without the host's sudo password, for whatever is shown or kept of what a command printed.
    pub fn redact(&self, text: String) -> String {
        match &self.target.sudo_password {
            Some(secret) if text.contains(secret.expose_secret()) => text.replace(secret.expose_secret(), "•••"),
            _ => text,
        }
    }

    /// Where ssh's files of its connections lie.
    pub(crate) fn runtime(&self) -> &SshRuntime {
        &self.runtime
    }

    /// Whether it is `id`, or is reached through it.
    pub(crate) fn depends_on(&self, id: &HostId) -> bool {
        self.target.id == *id || self.via.as_ref().is_some_and(|via| via.depends_on(id))
    }

    /// The open connection to the host on the way; none without one.
    pub(crate) async fn jump_connection(&self) -> Result<Option<SharedConnection>, RemoteError> {
        let Some(via) = &self.via else { return Ok(None) };
        let opened = Box::pin(via.connection()).await;
        opened.map(Some).map_err(|error| error.via_jump_host(self.name(), via.name()))
    }

    /// The keys that it offers now, without a login to it.
    pub(crate) async fn scan_host_keys(&self, deadline: Duration) -> Result<Vec<HostKey>, RemoteError> {
        match self.jump_connection().await? {
            None => scan_keys(&self.target.address, self.target.port, deadline).await,
            Some(jump) => scan_through(&self.runtime, &self.target, &jump, deadline).await,
        }
    }

    /// Whether it shows what is pinned for it, without a login to it.
    pub(crate) async fn verify_host_key(&self, deadline: Duration) -> Result<(), RemoteError> {
        verify_host_key(&self.runtime, &self.target, self.jump_connection().await?.as_ref(), deadline).await
    }

    /// Opens the connection unless it is open.
    pub(crate) async fn connect(&self) -> Result<(), RemoteError> {
        self.connection().await.map(|_| ())
    }

    /// The open connection; opened when there is none.
    pub(crate) async fn connection(&self) -> Result<SharedConnection, RemoteError> {
        let requested_at = Instant::now();
        let mut slot = self.connection.lock().await;
        if let Some(connection) = slot.open.as_ref().filter(|c| c.is_usable()) {
            return Ok(SharedConnection(connection.clone()));
        }
        // Whoever waited for an attempt that failed is told its outcome: a silent host would else be waited for by all of
        // them, one after another.
        if let Some((_, error)) = slot.failed.as_ref().filter(|(failed_at, _)| requested_at < *failed_at) {
            return Err(error.clone());
        }
        *slot = ConnectionSlot::default();
        match self.open().await {
            Ok(opened) => {
                let opened = Arc::new(opened);
                slot.open = Some(opened.clone());
                Ok(SharedConnection(opened))
            }
            Err(error) => {
                slot.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Logs in; a `HostKeyChanged` carries what the host offers now.
    async fn open(&self) -> Result<Connection, RemoteError> {
        let mut retried = false;
        loop {
            let jump = self.jump_connection().await?;
            match Connection::open(&self.runtime, &self.target, jump.as_ref()).await {
                Err(RemoteError::HostKeyChanged { host, .. }) => {
                    let offered = self.scan_host_keys(Duration::from_secs(5)).await.unwrap_or_default();
                    return Err(RemoteError::HostKeyChanged { host, offered });
                }
                // The connection to the host on the way had broken, and nobody had noticed.
                Err(_) if !retried && jump.is_some_and(|jump| !jump.0.is_usable()) => retried = true,
                opened => return opened,
            }
        }
    }

    /// Forgets a connection that turned out broken; sessions that still run on it end by themselves.
    pub(crate) async fn discard(&self, broken: &SharedConnection) {
        let mut slot = self.connection.lock().await;
        if slot.open.as_ref().is_some_and(|current| Arc::ptr_eq(current, &broken.0)) {
            slot.open = None;
        }
    }

    /// Closes tunnels, root's process and the connection; the next call opens it again.
    pub(crate) async fn close(&self) {
        self.tunnels.close();
        self.root_shells.close();
        *self.connection.lock().await = ConnectionSlot::default();
    }

    pub(crate) async fn session(&self) -> Result<SemaphorePermit<'_>, RemoteError> {
        self.sessions
            .acquire()
            .await
            .map_err(|_| self.connection_lost("waiting for a session", "the console is stopping"))
    }

    pub(crate) fn connection_lost(&self, action: &str, detail: impl std::fmt::Display) -> RemoteError {
        RemoteError::ConnectionLost {
            host: self.name().to_owned(),
            action: action.to_owned(),
            detail: detail.to_string(),
        }
    }

    /// Bounds `work` by `after`; what it leaves behind on the host must end by itself.
    pub(crate) async fn with_timeout<T>(
        &self,
        after: Duration,
        action: &str,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        match timeout(after, work).await {
            Ok(result) => result,
            Err(_) => Err(RemoteError::Deadline { host: self.name().to_owned(), action: action.to_owned(), after }),
        }
    }

    /// Runs `command`; any exit status is a result.
    ///
    /// # Errors
    /// Why the host was not reached, why root was refused, `Deadline`, or `Broken` (then it is not known whether it
    /// ran). Cancelling leaves the remote process to its own time limit.
    pub async fn run(&self, command: Command) -> Result<Output, RemoteError> {
        let (action, deadline) = (command.name(), command.deadline);
        self.with_timeout(deadline, &action, self.execute(command, None)).await
    }

    /// Runs `command`, which must succeed.
    ///
    /// # Errors
    /// As `run`; `DiskFull` or `CommandFailed` for any status but 0.
    pub async fn run_ok(&self, command: Command) -> Result<Output, RemoteError> {
        let argv0 = command.name();
        let output = self.run(command).await?;
        self.expect_success(output, &argv0, "the command's output")
    }

    /// Runs `command` and hands its stdout out as it arrives; the output's `stdout` stays empty.
    ///
    /// # Errors
    /// As `run`.
    pub async fn run_streaming(&self, command: Command, on_stdout: OutputSink<'_>) -> Result<Output, RemoteError> {
        let (action, deadline) = (command.name(), command.deadline);
        self.with_timeout(deadline, &action, self.execute(command, Some(on_stdout))).await
    }

    pub(crate) fn expect_success(&self, output: Output, argv0: &str, path: &str) -> Result<Output, RemoteError> {
        if output.success() {
            return Ok(output);
        }
        Err(classify::command_failure(self.name(), argv0, path, output.status, &output.error_text()))
    }

    async fn execute(&self, command: Command, mut sink: Option<OutputSink<'_>>) -> Result<Output, RemoteError> {
        if command.argv.is_empty() || command.argv.iter().any(|arg| arg.contains('\0')) {
            return Err(RemoteError::Invalid {
                message: "a command must name a program and must not contain NUL bytes".into(),
            });
        }
        let started = Instant::now();
        if command.root && sink.is_none() {
            match self.run_in_root_shell(&command).await {
                Ok(output) => return self.check_timeout(output, &command, started),
                Err(RootShellError::Interrupted(error)) => return Err(self.connection_lost(&command.name(), error)),
                Err(RootShellError::NotStarted) => {}
            }
        }
        let prepared = self.prepare(&command).await?;
        let elevation = if command.root { self.target.elevation } else { Elevation::Root };
        let argv = wrap(&command.argv, elevation, command.deadline, &prepared.input);
        let channel = prepared.channel.as_ref().map(|bytes| bytes.as_slice());
        let permit = self.session().await?;
        let mut result = self.run_session(&command, &argv, elevation, channel, &mut sink).await;
        if matches!(result, Err(RemoteError::SudoRequiresTty { .. })) {
            self.sudo_needs_terminal.store(true, Ordering::Relaxed);
            result = self.run_session(&command, &argv, elevation, channel, &mut sink).await;
        }
        drop(permit);
        if let Input::PasswordThenFile(path) = &prepared.input {
            self.unstage(path).await;
        }
        if matches!(result, Err(RemoteError::SudoPasswordWrong { .. })) {
            self.sudo_rejected_password.store(true, Ordering::Relaxed);
        }
        let output = result?;
        if command.root {
            self.sudo_rejected_password.store(false, Ordering::Relaxed);
            self.root_shells.allow();
        }
        self.check_timeout(output, &command, started)
    }

    /// `output`, unless it is timeout(1)'s answer for a command that took too long.
    fn check_timeout(&self, output: Output, command: &Command, started: Instant) -> Result<Output, RemoteError> {
        if matches!(output.status, 124 | 137) && started.elapsed() + Duration::from_millis(50) >= command.deadline {
            let (host, action) = (self.name().to_owned(), command.name());
            return Err(RemoteError::Deadline { host, action, after: command.deadline });
        }
        Ok(output)
    }

    /// A command as the login that the crate itself needs meanwhile; it never needs another one itself.
    pub(crate) async fn run_plain(&self, argv: &[&str], deadline: Duration) -> Result<Output, RemoteError> {
        let command = Command::new(argv.iter().copied()).deadline(deadline);
        let argv = wrap(&command.argv, Elevation::Root, deadline, &Input::Channel);
        self.with_timeout(deadline, &command.name(), async {
            let _permit = self.session().await?;
            self.run_session(&command, &argv, Elevation::Root, None, &mut None).await
        })
        .await
    }

    /// What goes through the channel, and what is put on the host beforehand so that it need not.
    async fn prepare(&self, command: &Command) -> Result<PreparedInput, RemoteError> {
        if !command.root || self.target.elevation != Elevation::SudoPassword {
            let channel = command.stdin.clone().map(Zeroizing::new);
            return Ok(PreparedInput { input: Input::Channel, channel });
        }
        let Some(password) = &self.target.sudo_password else {
            let (host, user) = (self.name().to_owned(), self.target.user.clone());
            return Err(RemoteError::SudoPasswordMissing { host, user });
        };
        let input = match &command.stdin {
            None => Input::Password,
            Some(content) => Input::PasswordThenFile(self.stage(content, command.deadline).await?.file()),
        };
        Ok(PreparedInput { input, channel: Some(password_line(password)) })
    }
}

struct PreparedInput {
    input: Input,
    channel: Option<Zeroizing<Vec<u8>>>,
}

/// What sudo reads.
pub(crate) fn password_line(password: &SecretString) -> Zeroizing<Vec<u8>> {
    let mut line = Zeroizing::new(Vec::with_capacity(password.expose_secret().len() + 1));
    line.extend_from_slice(password.expose_secret().as_bytes());
    line.push(b'\n');
    line
}
