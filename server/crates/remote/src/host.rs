//! A host that commands run on. Invariants: one connection, opened when needed and again after a break; at most 8
//! sessions at once (sshd's MaxSessions is 10); a command is tried again only when it certainly did not start.
//! Files live in `files`, detached jobs in `job`, tunnels in `tunnel`.

mod session;

use crate::{
    classify,
    command::{Command, Input, Output, wrap},
    connection::{Connection, Places, Shared},
    error::RemoteError,
    root_shell::{NoOutput, RootShells},
    scan::{greet, scan_keys, scan_through},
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

const SESSIONS: usize = 8;

/// Bytes of stdout as they arrive.
pub(crate) type Sink<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// A registered host, connected when needed.
pub struct Host {
    target: Target,
    /// The host of `target.via`.
    via: Option<Arc<Host>>,
    places: Places,
    connection: Mutex<Slot>,
    sessions: Semaphore,
    /// Set once sudo has refused a command because of `requiretty`.
    sudo_needs_terminal: AtomicBool,
    sudo_rejected_password: AtomicBool,
    pub(crate) tunnels: Tunnels,
    pub(crate) root_shells: RootShells,
}

/// The connection that is open, and what the last attempt that failed came to when it ended.
#[derive(Default)]
struct Slot {
    open: Option<Arc<Connection>>,
    failed: Option<(Instant, RemoteError)>,
}

impl Host {
    pub(crate) fn new(places: Places, target: Target, via: Option<Arc<Host>>) -> Self {
        let tunnels = Tunnels::new(places.tunnels.clone());
        let (connection, sessions) = (Mutex::default(), Semaphore::new(SESSIONS));
        let (sudo_needs_terminal, root_shells) = (AtomicBool::new(false), RootShells::default());
        let sudo_rejected_password = AtomicBool::new(false);
        Self {
            target,
            via,
            places,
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
    pub(crate) fn places(&self) -> &Places {
        &self.places
    }

    /// Whether it is `id`, or is reached through it.
    pub(crate) fn needs(&self, id: &HostId) -> bool {
        self.target.id == *id || self.via.as_ref().is_some_and(|via| via.needs(id))
    }

    /// The open connection to the host on the way; none without one.
    pub(crate) async fn way(&self) -> Result<Option<Shared>, RemoteError> {
        let Some(via) = &self.via else { return Ok(None) };
        let opened = Box::pin(via.connection()).await;
        opened.map(Some).map_err(|why| why.on_the_way(self.name(), via.name()))
    }

    /// The keys that it offers now, without a login to it.
    pub(crate) async fn offered(&self, deadline: Duration) -> Result<Vec<HostKey>, RemoteError> {
        match self.way().await? {
            None => scan_keys(&self.target.address, self.target.port, deadline).await,
            Some(jump) => scan_through(&self.places, &self.target, &jump, deadline).await,
        }
    }

    /// Whether it shows what is pinned for it, without a login to it.
    pub(crate) async fn greet(&self, deadline: Duration) -> Result<(), RemoteError> {
        greet(&self.places, &self.target, self.way().await?.as_ref(), deadline).await
    }

    /// Opens the connection unless it is open.
    pub(crate) async fn connect(&self) -> Result<(), RemoteError> {
        self.connection().await.map(|_| ())
    }

    /// The open connection; opened when there is none.
    pub(crate) async fn connection(&self) -> Result<Shared, RemoteError> {
        let asked = Instant::now();
        let mut slot = self.connection.lock().await;
        if let Some(connection) = slot.open.as_ref().filter(|c| c.usable()) {
            return Ok(Shared(connection.clone()));
        }
        // Whoever waited for an attempt that failed is told its outcome: a silent host would else be waited for by all of
        // them, one after another.
        if let Some((_, error)) = slot.failed.as_ref().filter(|(ended, _)| asked < *ended) {
            return Err(error.clone());
        }
        *slot = Slot::default();
        match self.open().await {
            Ok(opened) => {
                let opened = Arc::new(opened);
                slot.open = Some(opened.clone());
                Ok(Shared(opened))
            }
            Err(error) => {
                slot.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Logs in; a `HostKeyChanged` carries what the host offers now.
    async fn open(&self) -> Result<Connection, RemoteError> {
        let mut second = false;
        loop {
            let jump = self.way().await?;
            match Connection::open(&self.places, &self.target, jump.as_ref()).await {
                Err(RemoteError::HostKeyChanged { host, .. }) => {
                    let offered = self.offered(Duration::from_secs(5)).await.unwrap_or_default();
                    return Err(RemoteError::HostKeyChanged { host, offered });
                }
                // The connection to the host on the way had broken, and nobody had noticed.
                Err(_) if !second && jump.is_some_and(|jump| !jump.0.usable()) => second = true,
                opened => return opened,
            }
        }
    }

    /// Forgets a connection that turned out broken; sessions that still run on it end by themselves.
    pub(crate) async fn discard(&self, broken: &Shared) {
        let mut slot = self.connection.lock().await;
        if slot.open.as_ref().is_some_and(|current| Arc::ptr_eq(current, &broken.0)) {
            slot.open = None;
        }
    }

    /// Closes tunnels, root's process and the connection; the next call opens it again.
    pub(crate) async fn close(&self) {
        self.tunnels.close();
        self.root_shells.close();
        *self.connection.lock().await = Slot::default();
    }

    pub(crate) async fn session(&self) -> Result<SemaphorePermit<'_>, RemoteError> {
        self.sessions.acquire().await.map_err(|_| self.broken("waiting for a session", "the console is stopping"))
    }

    pub(crate) fn broken(&self, what: &str, detail: impl std::fmt::Display) -> RemoteError {
        RemoteError::Broken { host: self.name().to_owned(), what: what.to_owned(), detail: detail.to_string() }
    }

    /// Bounds `work` by `after`; what it leaves behind on the host must end by itself.
    pub(crate) async fn within<T>(
        &self,
        after: Duration,
        what: &str,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        match timeout(after, work).await {
            Ok(result) => result,
            Err(_) => Err(RemoteError::Deadline { host: self.name().to_owned(), what: what.to_owned(), after }),
        }
    }

    /// Runs `command`; any exit status is a result.
    ///
    /// # Errors
    /// Why the host was not reached, why root was refused, `Deadline`, or `Broken` (then it is not known whether it
    /// ran). Cancelling leaves the remote process to its own time limit.
    pub async fn run(&self, command: Command) -> Result<Output, RemoteError> {
        let (what, deadline) = (command.name(), command.deadline);
        self.within(deadline, &what, self.execute(command, None)).await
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
    pub async fn run_streaming(&self, command: Command, on_stdout: Sink<'_>) -> Result<Output, RemoteError> {
        let (what, deadline) = (command.name(), command.deadline);
        self.within(deadline, &what, self.execute(command, Some(on_stdout))).await
    }

    pub(crate) fn expect_success(&self, output: Output, argv0: &str, path: &str) -> Result<Output, RemoteError> {
        if output.success() {
            return Ok(output);
        }
        Err(classify::command_failure(self.name(), argv0, path, output.status, &output.error_text()))
    }

    async fn execute(&self, command: Command, mut sink: Option<Sink<'_>>) -> Result<Output, RemoteError> {
        if command.argv.is_empty() || command.argv.iter().any(|arg| arg.contains('\0')) {
            return Err(RemoteError::Invalid {
                what: "a command must name a program and must not contain NUL bytes".into(),
            });
        }
        let started = Instant::now();
        if command.root && sink.is_none() {
            match self.run_by_root_shell(&command).await {
                Ok(output) => return self.in_time(output, &command, started),
                Err(NoOutput::Cut(error)) => return Err(self.broken(&command.name(), error)),
                Err(NoOutput::NotStarted) => {}
            }
        }
        let prepared = self.prepare(&command).await?;
        let elevation = if command.root { self.target.elevation } else { Elevation::Root };
        let argv = wrap(&command.argv, elevation, command.deadline, &prepared.input);
        let channel = prepared.channel.as_ref().map(|bytes| bytes.as_slice());
        let permit = self.session().await?;
        let mut result = self.exchange(&command, &argv, elevation, channel, &mut sink).await;
        if matches!(result, Err(RemoteError::SudoWantsTerminal { .. })) {
            self.sudo_needs_terminal.store(true, Ordering::Relaxed);
            result = self.exchange(&command, &argv, elevation, channel, &mut sink).await;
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
        self.in_time(output, &command, started)
    }

    /// `output`, unless it is timeout(1)'s answer for a command that took too long.
    fn in_time(&self, output: Output, command: &Command, started: Instant) -> Result<Output, RemoteError> {
        if matches!(output.status, 124 | 137) && started.elapsed() + Duration::from_millis(50) >= command.deadline {
            let (host, what) = (self.name().to_owned(), command.name());
            return Err(RemoteError::Deadline { host, what, after: command.deadline });
        }
        Ok(output)
    }

    /// A command as the login that the crate itself needs meanwhile; it never needs another one itself.
    pub(crate) async fn run_plain(&self, argv: &[&str], deadline: Duration) -> Result<Output, RemoteError> {
        let command = Command::new(argv.iter().copied()).deadline(deadline);
        let argv = wrap(&command.argv, Elevation::Root, deadline, &Input::Channel);
        self.within(deadline, &command.name(), async {
            let _permit = self.session().await?;
            self.exchange(&command, &argv, Elevation::Root, None, &mut None).await
        })
        .await
    }

    /// What goes through the channel, and what is put on the host beforehand so that it need not.
    async fn prepare(&self, command: &Command) -> Result<Prepared, RemoteError> {
        if !command.root || self.target.elevation != Elevation::SudoPassword {
            let channel = command.stdin.clone().map(Zeroizing::new);
            return Ok(Prepared { input: Input::Channel, channel });
        }
        let Some(password) = &self.target.sudo_password else {
            let (host, user) = (self.name().to_owned(), self.target.user.clone());
            return Err(RemoteError::SudoPasswordMissing { host, user });
        };
        let input = match &command.stdin {
            None => Input::Password,
            Some(content) => Input::PasswordThenFile(self.stage(content, command.deadline).await?.file()),
        };
        Ok(Prepared { input, channel: Some(password_line(password)) })
    }
}

struct Prepared {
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
