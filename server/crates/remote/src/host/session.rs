//! One SSH session of a host. The command's output begins after the line [`START_MARKER`]; a login banner comes before
//! it. If that line is missing, the command did not start, and the output explains why.

use super::{Host, OutputSink};
use crate::classify;
use crate::command::{
    Command, Input, MAX_STDERR_BYTES, Output, START_MARKER, encode_for_login_shell, with_terminal, wrap,
};
use crate::connection::SharedConnection;
use crate::error::RemoteError;
use futures::{Stream, TryStreamExt};
use openssh::{Child, ChildStdin, Session, Stdio};
use quorate_domain::hosts::Elevation;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};

const MIN_SESSION_WAIT: Duration = Duration::from_millis(20);
const MAX_SESSION_WAIT: Duration = Duration::from_millis(320);

impl Host {
    pub(super) async fn run_session(
        &self,
        command: &Command,
        argv: &[String],
        elevation: Elevation,
        input: Option<&[u8]>,
        sink: &mut Option<OutputSink<'_>>,
    ) -> Result<Output, RemoteError> {
        let (connection, mut child) = self.spawn(argv, elevation, input.is_some(), &command.name()).await?;
        let stdin = child.stdin().take();
        let feed = async {
            if let (Some(mut pipe), Some(bytes)) = (stdin, input) {
                // A command may exit without reading its input.
                let _ = pipe.write_all(bytes).await;
            }
        };
        tokio::join!(feed, self.wait_for_output(command, elevation, connection, child, sink)).1
    }

    /// Runs `command` as the login user with all of `from` as its input.
    pub(crate) async fn run_with_stream(
        &self,
        command: &Command,
        from: impl Stream<Item = io::Result<Vec<u8>>>,
    ) -> Result<Output, RemoteError> {
        let argv = wrap(&command.argv, Elevation::Root, command.deadline, &Input::Channel);
        let _permit = self.session().await?;
        let (connection, mut child) = self.spawn(&argv, Elevation::Root, true, &command.name()).await?;
        let stdin = child
            .stdin()
            .take()
            .ok_or_else(|| self.connection_lost_error(&command.name(), "the session has no input"))?;
        let mut no_sink = None;
        let finished = self.wait_for_output(command, Elevation::Root, connection, child, &mut no_sink);
        let (sent, output) = tokio::join!(stream_to_stdin(from, stdin), finished);
        sent.map_err(RemoteError::local("cannot read the file to upload")).and(output)
    }

    /// Starts `argv`, and reconnects once if the connection is dead. This cannot run a command twice: ssh reports a
    /// failed session only if the host has not confirmed the channel, and the command is sent after that confirmation.
    pub(crate) async fn spawn(
        &self,
        argv: &[String],
        elevation: Elevation,
        with_stdin: bool,
        action: &str,
    ) -> Result<(SharedConnection, Child<SharedConnection>), RemoteError> {
        let (mut retried, mut delay) = (false, MIN_SESSION_WAIT);
        loop {
            let connection = self.connection().await?;
            match self.spawn_on(&connection, argv, elevation, with_stdin).await {
                Ok(child) => return Ok((connection, child)),
                // `MaxSessions` is reached. `with_timeout` limits the wait.
                Err(openssh::Error::SshMux(error)) if error.to_string().contains("refused by peer") => {
                    self.session_refused_at.send_replace(Some(super::Instant::now()));
                    if delay == MAX_SESSION_WAIT {
                        self.root_shells.close();
                    }
                    tokio::time::sleep(delay).await;
                    delay = MAX_SESSION_WAIT.min(delay * 2);
                }
                Err(error) => {
                    self.discard(&connection).await;
                    if retried {
                        return Err(self.connection_lost_error(action, error));
                    }
                    retried = true;
                }
            }
        }
    }

    pub(crate) async fn spawn_on(
        &self,
        connection: &SharedConnection,
        argv: &[String],
        elevation: Elevation,
        with_stdin: bool,
    ) -> Result<Child<SharedConnection>, openssh::Error> {
        let terminal = elevation != Elevation::Root && self.sudo_needs_terminal.load(Ordering::Relaxed);
        let argv = encode_for_login_shell(if terminal { with_terminal(argv) } else { argv.to_vec() });

        let mut command = Session::to_command(connection.clone(), argv[0].as_str());
        command.args(&argv[1..]);
        command.stdin(if with_stdin { Stdio::piped() } else { Stdio::null() });
        command.stdout(Stdio::piped()).stderr(Stdio::piped());

        let requested_at = super::Instant::now();
        let child = command.spawn().await?;
        self.set_round_trip(requested_at.elapsed());
        Ok(child)
    }

    async fn wait_for_output(
        &self,
        command: &Command,
        elevation: Elevation,
        connection: SharedConnection,
        mut child: Child<SharedConnection>,
        sink: &mut Option<OutputSink<'_>>,
    ) -> Result<Output, RemoteError> {
        let action = command.name();
        let (stdout, stderr, mut no_sink) = (child.stdout().take(), child.stderr().take(), None);
        let (stdout, stderr) = tokio::join!(
            collect_output(stdout, command.output_limit, sink),
            collect_output(stderr, MAX_STDERR_BYTES, &mut no_sink)
        );
        let status = match child.wait().await {
            Ok(status) => status.code().unwrap_or(-1),
            // openssh reports status 127 as an error of its own.
            Err(openssh::Error::Remote(_)) => 127,
            Err(openssh::Error::RemoteProcessTerminated) if connection.0.is_alive().await => -1,
            Err(error) => {
                self.discard(&connection).await;
                return Err(self.connection_lost_error(&action, error));
            }
        };
        let (stdout, stderr) = (
            stdout.map_err(|e| self.connection_lost_error(&action, e))?,
            stderr.map_err(|e| self.connection_lost_error(&action, e))?,
        );
        let (started, truncated) = (stdout.started, stdout.truncated || stderr.truncated);
        let output = Output { status, truncated, stdout: stdout.bytes, stderr: stderr.bytes };
        match (started, status) {
            (true, _) => Ok(output),
            (false, -1) => Err(self.connection_lost_error(&action, "the session ended before the command started")),
            (false, _) => Err(classify::command_start_failure(&self.target, elevation, &output)),
        }
    }
}

/// Copies `from` to the command's stdin. Stops without an error if the command closes its stdin early, because the
/// command's exit status reports that failure.
async fn stream_to_stdin(from: impl Stream<Item = io::Result<Vec<u8>>>, mut to: ChildStdin) -> io::Result<()> {
    let mut from = std::pin::pin!(from);
    while let Some(block) = from.try_next().await?
        && to.write_all(&block).await.is_ok()
    {}
    Ok(())
}

#[derive(Debug, Default, PartialEq, Eq)]
struct CollectedOutput {
    /// The command's output, or the earlier output if the command did not start.
    bytes: Vec<u8>,
    started: bool,
    truncated: bool,
}

/// Reads all output and passes it to `sink`, or else keeps up to `max_bytes` in memory. Excess output is read and
/// discarded, so that the remote process never blocks on a full pipe.
async fn collect_output(
    from: Option<impl AsyncRead + Unpin>,
    max_bytes: usize,
    sink: &mut Option<OutputSink<'_>>,
) -> io::Result<CollectedOutput> {
    let mut collected = CollectedOutput::default();
    let Some(from) = from else { return Ok(collected) };
    let mut from = BufReader::with_capacity(32 << 10, from);
    let marker = format!("{START_MARKER}\n");
    while !collected.bytes.ends_with(marker.as_bytes()) {
        // Only the end of a long banner is needed.
        collected.bytes.drain(..collected.bytes.len().saturating_sub(MAX_STDERR_BYTES));
        if (&mut from).take(4096).read_until(b'\n', &mut collected.bytes).await? == 0 {
            return Ok(collected);
        }
    }
    collected = CollectedOutput { started: true, ..CollectedOutput::default() };
    loop {
        let chunk = from.fill_buf().await?;
        let n = chunk.len();
        if n == 0 {
            return Ok(collected);
        }
        match sink {
            Some(sink) => sink(chunk),
            None => {
                let accepted = max_bytes.saturating_sub(collected.bytes.len()).min(n);
                collected.bytes.extend_from_slice(&chunk[..accepted]);
                collected.truncated |= accepted < n;
            }
        }
        from.consume(n);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn login_banner_is_dropped_and_command_output_is_kept_even_if_it_contains_the_start_marker() {
        let marker = format!("{START_MARKER}\n").into_bytes();
        let output = [b"\0\xff\r\n", marker.as_slice()].concat();
        for banner in [b"".to_vec(), b"Welcome\n".to_vec(), b"no newline".to_vec(), vec![0xff; (50 << 12) - 5]] {
            let stream = [banner, marker.clone(), output.clone()].concat();
            let collected = collect_output(Some(stream.as_slice()), 100, &mut None).await.expect("read");
            assert_eq!(collected, CollectedOutput { bytes: output.clone(), started: true, truncated: false });
        }
    }

    #[tokio::test]
    async fn output_without_a_start_marker_is_collected_but_not_streamed() {
        let mut sink = |bytes: &[u8]| assert!(bytes.is_empty(), "{bytes:?}");
        let sink: OutputSink<'_> = &mut sink;
        let collected = collect_output(Some(&b"No login\n"[..]), 0, &mut Some(sink)).await.expect("read");
        assert_eq!(collected, CollectedOutput { bytes: b"No login\n".to_vec(), ..CollectedOutput::default() });
    }
}
