//! A long-lived root shell per host that runs commands sequentially. It saves the 20 to 30 ms that each new session and
//! sudo call costs.
//!
//! Arguments and input are sent as data and never parsed as shell text. A command's output cannot imitate the end
//! marker. A shell whose exchange was interrupted is never reused. If the shell is unavailable, `host` runs the command
//! in its own session, which also diagnoses sudo failures.

use crate::command::{Command, MAX_STDERR_BYTES, Output, START_MARKER, shell, timeout_arg};
use crate::connection::SharedConnection;
use crate::host::{Host, password_line};
use openssh::{Child, ChildStderr, ChildStdin, ChildStdout};
use quorate_domain::hosts::Elevation;
use rand::RngCore;
use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

const COMMAND_LOOP_SCRIPT: &str = include_str!("root_shell/loop.sh");

/// The timeout for starting a shell. sudo may resolve names first, which takes seconds on a host with a broken
/// resolver.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// A shell that has been idle for this long is pinged before it gets a command.
const PING_AFTER_IDLE: Duration = Duration::from_secs(1);
/// The timeout for pinging an idle shell. If it expires, the command runs in its own session.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a shell may be idle before it is closed. It would otherwise keep the connection open forever.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Most commands end within this time, so waiting for the shell is cheaper than another session with sudo.
const SHORT_COMMAND: Duration = Duration::from_millis(150);
const START_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct RootShells {
    slot: Arc<ShellSlot>,
    /// The earliest time at which a root shell may start. `None` until sudo has succeeded for a command in a separate
    /// session. Otherwise a failing sudo would be tried twice: for the shell, and in the session that diagnoses it.
    earliest_start: Mutex<Option<Instant>>,
    locked_at: Mutex<Option<Instant>>,
}

/// Holds the shell while it is not running a command.
type ShellSlot = tokio::sync::Mutex<Option<RootShell>>;

struct RootShell {
    connection: SharedConnection,
    _child: Child<SharedConnection>,
    pipes: ShellPipes<ChildStdin, ChildStdout, ChildStderr>,
    last_used: Instant,
}

struct ShellPipes<I, O, E> {
    stdin: I,
    stdout: O,
    stderr: E,
}

pub(crate) enum RootShellError {
    /// The command certainly did not start.
    NotStarted,
    /// The exchange was interrupted, and it is unknown whether the command ran.
    Interrupted(io::Error),
}

impl RootShells {
    /// Allows starting a root shell, after sudo has succeeded for a command in a separate session.
    pub fn allow_start(&self) {
        self.earliest_start.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(Instant::now);
    }

    /// Closes the shell if it is idle. A busy shell ends with the `Host` or at its idle timeout.
    pub fn close(&self) {
        if let Ok(mut slot) = self.slot.try_lock() {
            *slot = None;
        }
    }

    /// Waits for the shell, unless it runs a long command.
    async fn lock(&self) -> Option<tokio::sync::MutexGuard<'_, Option<RootShell>>> {
        let locked_at = || self.locked_at.lock().unwrap_or_else(PoisonError::into_inner);
        let patience = SHORT_COMMAND.saturating_sub(locked_at().map_or(Duration::ZERO, |at| at.elapsed()));
        let slot = timeout(patience, self.slot.lock()).await.ok()?;
        *locked_at() = Some(Instant::now());
        Some(slot)
    }

    fn may_start(&self) -> bool {
        self.earliest_start.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|from| from <= Instant::now())
    }

    fn clear_backoff(&self) {
        *self.earliest_start.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    fn start_backoff(&self) {
        *self.earliest_start.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + START_BACKOFF);
    }
}

impl Host {
    /// Runs `command` in the host's root shell, unless the shell is busy or unavailable. Cancelling closes the shell,
    /// and the command runs until its own timeout.
    pub(crate) async fn run_in_root_shell(&self, command: &Command) -> Result<Output, RootShellError> {
        let shells = &self.root_shells;
        let mut slot = shells.lock().await.ok_or(RootShellError::NotStarted)?;
        let mut shell = match slot.take() {
            Some(mut existing) => {
                if !existing.is_responsive().await {
                    return Err(RootShellError::NotStarted);
                }
                existing
            }
            None if !shells.may_start() => return Err(RootShellError::NotStarted),
            None => {
                // Start the backoff first: if the caller drops this future at its own deadline, the next command must
                // not wait for another failing start. Half of the command's time is left for a separate session, which
                // diagnoses the failure.
                shells.start_backoff();
                let start_timeout = START_TIMEOUT.min(command.deadline / 2);
                let Ok(Some(started)) = timeout(start_timeout, self.start_root_shell()).await else {
                    return Err(RootShellError::NotStarted);
                };
                shells.clear_backoff();
                tokio::spawn(close_when_idle(Arc::downgrade(&shells.slot)));
                started
            }
        };
        match shell.run(command).await {
            Ok(output) => {
                *slot = Some(shell);
                Ok(output)
            }
            Err(error) => {
                if !shell.connection.0.is_alive().await {
                    self.discard(&shell.connection).await;
                }
                Err(RootShellError::Interrupted(error))
            }
        }
    }

    async fn start_root_shell(&self) -> Option<RootShell> {
        let elevation = self.target().elevation;
        let password = match elevation {
            Elevation::SudoPassword => Some(self.target().sudo_password.as_ref()?),
            Elevation::Root | Elevation::Sudo => None,
        };
        let (connection, mut child) =
            self.spawn(&shell(elevation, COMMAND_LOOP_SCRIPT), elevation, true, "sh").await.ok()?;
        let (stdin, stdout, stderr) = (child.stdin().take()?, child.stdout().take()?, child.stderr().take()?);
        let mut pipes = ShellPipes { stdin, stdout, stderr };
        let line = password.map(password_line);
        let handshake = pipes.handshake(line.as_ref().map_or(&[], |line| line.as_slice())).await;
        handshake.is_ok().then(|| RootShell { connection, _child: child, pipes, last_used: Instant::now() })
    }
}

impl RootShell {
    async fn is_responsive(&mut self) -> bool {
        if !self.connection.0.has_control_socket() {
            return false;
        }
        if self.last_used.elapsed() < PING_AFTER_IDLE {
            return true;
        }
        let ping = Command::new(["true"]).deadline(PING_TIMEOUT);
        matches!(timeout(PING_TIMEOUT, self.run(&ping)).await, Ok(Ok(output)) if output.success())
    }

    async fn run(&mut self, command: &Command) -> io::Result<Output> {
        let output = self.pipes.run(command).await?;
        self.last_used = Instant::now();
        Ok(output)
    }
}

impl<I: AsyncWrite + Unpin, O: AsyncRead + Unpin, E: AsyncRead + Unpin> ShellPipes<I, O, E> {
    /// Sends the sudo password, waits for the shell to start, and tells it to read commands.
    async fn handshake(&mut self, password_line: &[u8]) -> io::Result<()> {
        self.stdin.write_all(password_line).await?;
        tokio::try_join!(
            read_until_marker(&mut self.stdout, START_MARKER, 0),
            read_until_marker(&mut self.stderr, START_MARKER, 0)
        )?;
        self.stdin.write_all(b"begin\n").await
    }

    async fn run(&mut self, command: &Command) -> io::Result<Output> {
        let marker = random_marker();
        let request = request(command, &marker);
        let end_marker = format!("\n{marker}");
        let Self { stdin, stdout, stderr } = self;
        let feed = async {
            stdin.write_all(&request).await?;
            stdin.write_all(command.stdin.as_deref().unwrap_or_default()).await?;
            stdin.flush().await
        };
        let ((), (out, status), (err, _)) = tokio::try_join!(
            feed,
            read_until_marker(stdout, &end_marker, command.output_limit),
            read_until_marker(stderr, &end_marker, MAX_STDERR_BYTES)
        )?;
        let status = status.trim().parse().map_err(|_| io::Error::other("the root shell returned no exit status"))?;
        Ok(Output { status, truncated: out.truncated || err.truncated, stdout: out.bytes, stderr: err.bytes })
    }
}

async fn close_when_idle(slot: Weak<ShellSlot>) {
    loop {
        sleep(IDLE_TIMEOUT).await;
        let Some(slot) = slot.upgrade() else { return };
        // The shell is in use, so check again later.
        let Ok(mut guard) = slot.try_lock() else { continue };
        if guard.as_ref().is_none_or(|shell| shell.last_used.elapsed() >= IDLE_TIMEOUT) {
            *guard = None;
            return;
        }
    }
}

/// Returns a random end marker. It is new for each command and known only to the shell, so no output can contain it.
fn random_marker() -> String {
    let mut random = [0u8; 16];
    rand::rng().fill_bytes(&mut random);
    hex::encode(random)
}

fn request(command: &Command, marker: &str) -> Vec<u8> {
    let bytes = command.stdin.as_ref().map_or(0, Vec::len);
    let mut text = format!("{marker} {} {} {bytes}\n", timeout_arg(command.deadline), command.argv.len());
    for arg in &command.argv {
        text += &format!("{}\n{arg}\n", arg.matches('\n').count());
    }
    text.into_bytes()
}

/// Reads up to `marker`. Returns at most `cap` bytes of the preceding output, and the rest of the marker's line.
async fn read_until_marker(
    from: &mut (impl AsyncRead + Unpin),
    marker: &str,
    cap: usize,
) -> io::Result<(CappedOutput, String)> {
    let mut output = CappedOutput { bytes: Vec::new(), truncated: false };
    // Bytes that could still be the start of the marker.
    let mut pending: Vec<u8> = Vec::new();
    let marker_start = loop {
        if let Some(marker_start) = pending.windows(marker.len()).position(|window| window == marker.as_bytes()) {
            break marker_start;
        }
        let safe_length = pending.len().saturating_sub(marker.len());
        output.append(&pending[..safe_length], cap);
        pending.drain(..safe_length);
        read_more(from, &mut pending).await?;
    };
    output.append(&pending[..marker_start], cap);
    let mut rest = pending.split_off(marker_start + marker.len());
    while !rest.contains(&b'\n') {
        read_more(from, &mut rest).await?;
    }
    Ok((output, String::from_utf8_lossy(&rest).into_owned()))
}

async fn read_more(from: &mut (impl AsyncRead + Unpin), buffer: &mut Vec<u8>) -> io::Result<()> {
    buffer.reserve(32 << 10);
    if from.read_buf(buffer).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

struct CappedOutput {
    bytes: Vec<u8>,
    truncated: bool,
}

impl CappedOutput {
    fn append(&mut self, bytes: &[u8], cap: usize) {
        let accepted = cap.saturating_sub(self.bytes.len()).min(bytes.len());
        self.bytes.extend_from_slice(&bytes[..accepted]);
        self.truncated |= accepted < bytes.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Stdio;
    use tokio::process;

    type LocalPipes = ShellPipes<process::ChildStdin, process::ChildStdout, process::ChildStderr>;

    async fn local_shell(password: &[u8]) -> (process::Child, LocalPipes) {
        let mut child = process::Command::new("/bin/sh")
            .args(["-c", "echo banner; echo banner >&2; exec \"$@\"", "login"])
            .args(shell(Elevation::Root, COMMAND_LOOP_SCRIPT))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("sh");
        let stdin = child.stdin.take().expect("stdin");
        let (stdout, stderr) = (child.stdout.take().expect("stdout"), child.stderr.take().expect("stderr"));
        let mut pipes = ShellPipes { stdin, stdout, stderr };
        pipes.handshake(password).await.expect("the handshake succeeds");
        (child, pipes)
    }

    #[tokio::test]
    async fn sequential_commands_have_separate_arguments_input_and_output() {
        let (_child, mut shell) = local_shell(b"a password that nobody asked for\n").await;
        let special_args =
            ["", "a\nb\n", "\\n", "it's \"$(id)\" `id`", "-n", "  ", "ü🦀\u{81}\u{88}", "\\", "begin", "%s%b\\c"];
        for round in 0..3 {
            let args = ["printf", "%s|"].into_iter().chain(special_args);
            let printed = shell.run(&Command::new(args)).await.expect("printf");
            assert_eq!(printed.text(), special_args.map(|arg| format!("{arg}|")).concat());
            let line = format!("cat; printf '\\nno line end' >&2; exit {round}");
            let with_input = Command::new(["sh", "-c", &line]).stdin("fed\n\n");
            let output = shell.run(&with_input).await.expect("cat");
            assert_eq!((output.status, &*output.text(), &*output.error_text()), (round, "fed\n\n", "\nno line end"));
        }
        assert_eq!(
            shell.run(&Command::new(["cat"])).await.expect("cat").text(),
            "",
            "a command without input reads nothing"
        );
    }

    #[tokio::test]
    async fn unread_input_and_excess_output_do_not_affect_the_next_command() {
        let (_child, mut shell) = local_shell(b"").await;
        let unread = Command::new(["true"]).stdin(vec![b'x'; 3 << 20]);
        assert!(shell.run(&unread).await.expect("true").success());
        let large =
            shell.run(&Command::new(["head", "-c", "3000000", "/dev/zero"]).output_limit(1000)).await.expect("head");
        assert_eq!((large.stdout.len(), large.truncated, large.status), (1000, true, 0));
        let input = vec![7u8; 3 << 20];
        let echoed = shell.run(&Command::new(["cat"]).stdin(input.clone()).output_limit(4 << 20)).await.expect("cat");
        assert!(echoed.stdout == input && !echoed.truncated);
        assert_eq!(shell.run(&Command::new(["/no/such/program"])).await.expect("127").status, 127);
    }

    #[tokio::test]
    async fn timeout_kills_the_command_but_not_the_shell() {
        let (_child, mut shell) = local_shell(b"").await;
        let slow = Command::new(["sh", "-c", "sleep 60; true"]).deadline(Duration::from_millis(100));
        assert_eq!(shell.run(&slow).await.expect("run").status, 124);
        assert_eq!(shell.run(&Command::new(["echo", "on"])).await.expect("run").text(), "on\n");
    }

    #[tokio::test]
    async fn killed_shell_returns_an_error() {
        let (mut child, mut shell) = local_shell(b"").await;
        child.kill().await.expect("killed");
        shell.run(&Command::new(["true"])).await.expect_err("the shell is dead");
    }

    proptest::proptest! {
        #[test]
        fn command_output_before_the_end_marker_is_kept_up_to_the_size_limit(
            before in proptest::collection::vec(0u8..=255, 0..200), cap in 0usize..300, status in 0i32..256,
        ) {
            let marker = format!("\n{}", random_marker());
            let stream = [&before[..], marker.as_bytes(), format!(" {status}\n").as_bytes()].concat();
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("runtime");
            let (output, rest) = runtime.block_on(read_until_marker(&mut &stream[..], &marker, cap)).expect("the marker is found");
            proptest::prop_assert_eq!(&output.bytes, &before[..before.len().min(cap)]);
            proptest::prop_assert_eq!(output.truncated, before.len() > cap);
            proptest::prop_assert_eq!(rest.trim(), status.to_string());
        }
    }
}
