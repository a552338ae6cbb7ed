//! Carries a TCP connection in an ordinary SSH session, for a port to which sshd does not or cannot forward.
//!
//! A relay occupies its session for as long as the TCP connection lasts. Relays therefore have their own SSH
//! connections, where they cannot use up the sessions that commands need.

use crate::command::{Command, START_MARKER, shell};
use crate::connection::SharedConnection;
use crate::error::RemoteError;
use crate::host::{Host, password_line};
use openssh::{Child, ChildStdin, ChildStdout};
use quorate_domain::hosts::Elevation;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy, copy_buf};
use tokio::net::UnixStream;

const SCRIPT: &str = include_str!("relay.sh");
const MAX_CONNECTIONS: usize = 16;
const BEGIN: &[u8] = b"begin\n";
const ACTION: &str = "relay";

pub(crate) struct Relay {
    _session: Child<SharedConnection>,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Relay {
    async fn start(mut session: Child<SharedConnection>, password: &[u8]) -> io::Result<Self> {
        let pipes = session.stdin().take().zip(session.stdout().take());
        let (mut input, output) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let mut output = BufReader::with_capacity(64 << 10, output);

        // After a wrong password, sudo would take the next line for another attempt.
        let (first, second) = if password.is_empty() { (BEGIN, password) } else { (password, BEGIN) };
        input.write_all(first).await?;
        while !read_line(&mut output).await?.ends_with(START_MARKER) {}
        input.write_all(second).await?;

        match read_line(&mut output).await? {
            line if line == "connected" => Ok(Self { _session: session, input, output }),
            error => Err(io::Error::other(error)),
        }
    }

    /// Sends `first`, then copies in both directions until one side closes.
    pub async fn carry(mut self, first: &[u8], local: &mut UnixStream) {
        let (mut from_local, mut to_local) = local.split();
        let send = async {
            self.input.write_all(first).await?;
            copy(&mut from_local, &mut self.input).await
        };
        tokio::select! {
            _ = send => {}
            _ = copy_buf(&mut self.output, &mut to_local) => {}
        }
    }
}

async fn read_line(from: &mut BufReader<ChildStdout>) -> io::Result<String> {
    let mut line = Vec::new();
    match from.read_until(b'\n', &mut line).await? {
        0 => Err(io::Error::other("the session ended before the relay started")),
        _ => Ok(String::from_utf8_lossy(&line).trim_end().to_owned()),
    }
}

impl Host {
    pub(crate) async fn relay_to(&self, address: &str, port: u16) -> Result<Relay, RemoteError> {
        self.start_relay(Elevation::Root, [address, &port.to_string(), ""]).await
    }

    /// Relays to a port in the network namespace of the process whose PID the root command `find_pid` prints.
    pub(crate) async fn relay_into(&self, find_pid: &[String], port: u16) -> Result<Relay, RemoteError> {
        // Clients reconnect by themselves, and repeating a wrong password can lock the account.
        if self.sudo_rejected_password() {
            return Err(RemoteError::SudoPasswordWrong { host: self.name().into(), user: self.login().into() });
        }

        let output = self.run_ok(Command::new(find_pid).root()).await?;
        let pid = output.text().trim().parse::<u32>().ok().filter(|pid| *pid > 0);
        let pid = pid.ok_or_else(|| self.forward_error(format!("port {port}"), "etcd is not running"))?;
        self.start_relay(self.target().elevation, ["127.0.0.1", &port.to_string(), &pid.to_string()]).await
    }

    async fn start_relay(&self, elevation: Elevation, [address, port, pid]: [&str; 3]) -> Result<Relay, RemoteError> {
        let mut argv = shell(elevation, SCRIPT);
        argv.extend([ACTION, address, port, pid].map(str::to_owned));
        let session = self.relay_session(&argv, elevation).await?;

        let password = self.target().sudo_password.as_ref().filter(|_| elevation == Elevation::SudoPassword);
        let started = Relay::start(session, &password.map(password_line).unwrap_or_default()).await;
        started.map_err(|error| self.forward_error(format!("{address}:{port}"), error))
    }

    /// Logs in again only if sshd refuses a session on every relay connection.
    async fn relay_session(
        &self,
        argv: &[String],
        elevation: Elevation,
    ) -> Result<Child<SharedConnection>, RemoteError> {
        let main = self.connection().await?;
        let mut connections = main.0.relay_connections.lock().await;
        for connection in connections.iter().rev() {
            if let Ok(session) = self.spawn_on(connection, argv, elevation, true).await {
                return Ok(session);
            }
        }

        connections.retain(|connection| connection.0.has_control_socket());
        if connections.len() >= MAX_CONNECTIONS {
            return Err(self.forward_error("etcd", "all SSH sessions are in use; raise MaxSessions in sshd_config"));
        }
        let connection = SharedConnection(Arc::new(self.open().await?));
        connections.push(connection.clone());
        let session = self.spawn_on(&connection, argv, elevation, true).await;
        session.map_err(|error| self.connection_lost_error(ACTION, error))
    }
}
