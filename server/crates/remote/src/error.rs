//! What can go wrong between the console and a host, in the operator's words. Invariant: a text says what happened
//! and what to do, and never holds a secret; telling one failure from another out of ssh's and sudo's texts lives
//! in `classify`.

use quorate_domain::host::HostKey;
use std::{io, sync::Arc, time::Duration};

/// A failure of anything that this crate does. `host` is the host's name in the console.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RemoteError {
    /// The network has no way to the address.
    #[error("{host}: no route to {address}; check the address, the network, and that the host is powered on")]
    NoRoute {
        /// Host.
        host: String,
        /// Where it was looked for.
        address: String,
    },
    /// The name does not resolve.
    #[error("{host}: the name {address} does not resolve on {resolved_on}; check the name, or use an IP address")]
    UnknownName {
        /// Host.
        host: String,
        /// The name.
        address: String,
        /// Who asked: the console, or the host on the way.
        resolved_on: String,
    },
    /// Nothing listens on the SSH port.
    #[error("{host}: {address} refused the connection; check the port and that sshd is running")]
    ConnectionRefused {
        /// Host.
        host: String,
        /// Address and port.
        address: String,
    },
    /// No answer while connecting.
    #[error("{host}: the connection to {address} timed out after {} s; the host is down or hung, or a firewall drops \
     the packets", seconds(.after))]
    ConnectTimeout {
        /// Host.
        host: String,
        /// Address and port.
        address: String,
        /// How long was waited.
        after: Duration,
    },
    /// Something answers that is not SSH, or sshd gave up before a key was shown.
    #[error("{host}: no SSH response from {address} ({detail})")]
    NotSsh {
        /// Host.
        host: String,
        /// Address and port.
        address: String,
        /// What ssh said.
        detail: String,
    },
    /// The host that it is reached through cannot be passed.
    #[error("{host}: cannot connect through the jump host {jump}. {cause}")]
    Jump {
        /// Host.
        host: String,
        /// The host on the way.
        jump: String,
        /// What went wrong there; itself a `Jump` when that host is reached through another.
        cause: Box<RemoteError>,
    },
    /// The key is not accepted for this login.
    #[error("{host}: permission denied for {user} with {credential}; add the key to that user's authorized_keys")]
    AuthRefused {
        /// Host.
        host: String,
        /// Login.
        user: String,
        /// The key in words.
        credential: String,
    },
    /// The agent that holds the keys does not answer.
    #[error("{host}: {reason}; start the agent on the console's machine, or choose another SSH key for this host")]
    NoAgent {
        /// Host.
        host: String,
        /// Which one, and how it fails.
        reason: String,
    },
    /// The password that was typed is not the login's.
    #[error("{host}: {user} cannot log in with this password")]
    PasswordRefused {
        /// Host.
        host: String,
        /// Login.
        user: String,
    },
    /// sshd does not take passwords for this login.
    #[error(
        "{host}: sshd does not allow password authentication for {user} (only {methods}); install the key manually"
    )]
    PasswordAuthDisabled {
        /// Host.
        host: String,
        /// Login.
        user: String,
        /// What it takes.
        methods: String,
    },
    /// The host shows another key than the pinned one.
    #[error(
        "{host}: the host key does not match the trusted key. Nothing was sent. The host was reinstalled, or \
         the connection is intercepted: verify the fingerprint on the host, then trust the new key"
    )]
    HostKeyChanged {
        /// Host.
        host: String,
        /// What it offers now; empty when it could not be asked again.
        offered: Vec<HostKey>,
    },
    /// The host shows a certificate that does not hold.
    #[error("{host}: {reason}")]
    Certificate {
        /// Host.
        host: String,
        /// Why not, and what to do.
        reason: String,
    },
    /// No key of this host is pinned.
    #[error("{host}: the host key is not trusted yet; verify the fingerprint on the host, then trust the key")]
    HostKeyUnknown {
        /// Host.
        host: String,
    },
    /// sudo does not let the login become root.
    #[error(
        "{host}: sudo does not allow {user} to become root ({detail}); allow all commands for this user, or log in \
     as root"
    )]
    SudoRefused {
        /// Host.
        host: String,
        /// Login.
        user: String,
        /// What sudo said.
        detail: String,
    },
    /// The kept sudo password is wrong.
    #[error("{host}: sudo rejected the stored password of {user}; set the correct password on the host's page")]
    SudoPasswordWrong {
        /// Host.
        host: String,
        /// Login.
        user: String,
    },
    /// sudo asks for a password and none is kept.
    #[error("{host}: sudo requires a password for {user}; set it on the host's page, or allow sudo without a password")]
    SudoPasswordMissing {
        /// Host.
        host: String,
        /// Login.
        user: String,
    },
    /// sudo runs from terminals only, and none could be provided.
    #[error(
        "{host}: sudo requires a terminal for {user} (requiretty); install the program script (util-linux) on the \
         host, or add the line “Defaults:{user} !requiretty” to a file in /etc/sudoers.d"
    )]
    SudoRequiresTty {
        /// Host.
        host: String,
        /// Login.
        user: String,
    },
    /// The login's shell runs nothing.
    #[error(
        "{host}: the user {user} cannot run commands ({output}); set a login shell (usermod -s /bin/sh {user}) \
         or use another user. The host can still be used as a jump host"
    )]
    NoShell {
        /// Host.
        host: String,
        /// Login.
        user: String,
        /// What it said instead.
        output: String,
    },
    /// The call took longer than it may; the remote process is ended by its own limit.
    #[error("{host}: “{action}” timed out after {} s", seconds(.after))]
    Deadline {
        /// Host.
        host: String,
        /// The program or the action.
        action: String,
        /// The deadline.
        after: Duration,
    },
    /// The connection broke; whether the command ran is not known.
    #[error("{host}: connection lost during “{action}” ({detail})")]
    ConnectionLost {
        /// Host.
        host: String,
        /// The program or the action.
        action: String,
        /// What is known about it.
        detail: String,
    },
    /// No space is left where something was written.
    #[error("{host}: no space left on the disk for {path}; free some space and try again")]
    DiskFull {
        /// Host.
        host: String,
        /// The file or directory.
        path: String,
    },
    /// A command that had to succeed did not.
    #[error("{host}: {argv0} exited with status {status}{}{}", colon(.stderr), .stderr)]
    CommandFailed {
        /// Host.
        host: String,
        /// The program.
        argv0: String,
        /// Its exit status; -1 or 128 and its number when a signal ended it.
        status: i32,
        /// The end of what it wrote to stderr.
        stderr: String,
    },
    /// A port forward could not be set up.
    #[error("{host}: cannot open a tunnel to {to}: {detail}; check AllowTcpForwarding in the host's sshd_config")]
    Forward {
        /// Host.
        host: String,
        /// Host and port beyond.
        to: String,
        /// What ssh said.
        detail: String,
    },
    /// A job's unit is gone and it left no result: whether it finished must be looked up.
    #[error(
        "{host}: the job {unit} ended without a result (the host rebooted or the job was killed); check its \
         effects before you start it again"
    )]
    JobLost {
        /// Host.
        host: String,
        /// Unit name.
        unit: String,
    },
    /// A job that still runs was to be cleared.
    #[error("{host}: the job {unit} is still running")]
    JobStillRunning {
        /// Host.
        host: String,
        /// Unit name.
        unit: String,
    },
    /// The host answered something that this version does not understand.
    #[error("{host}: cannot parse the output of {command}: {detail}")]
    UnexpectedOutput {
        /// Host.
        host: String,
        /// Which probe.
        command: String,
        /// What is wrong with it.
        detail: String,
    },
    /// The caller asked for something that cannot be done (a NUL byte in an argument, a bad unit name).
    #[error("{message}")]
    Invalid {
        /// What and why.
        message: String,
    },
    /// The console's own machine failed: a directory, a socket, the ssh program.
    #[error("on the console: {action}: {source}")]
    Local {
        /// What was tried.
        action: String,
        /// Why not.
        #[source]
        source: Arc<io::Error>,
    },
    /// A key could not be read or made.
    #[error("cannot use this SSH key: {detail}")]
    Key {
        /// Why.
        detail: String,
    },
    /// An archive could not be had.
    #[error("{url}: {detail}")]
    Download {
        /// What was asked for.
        url: String,
        /// Why not, and what to do.
        detail: String,
    },
    /// The archive is not the one it should be.
    #[error("{url}: SHA-256 checksum mismatch: found {found}, expected {expected}; nothing was installed. {advice}")]
    Checksum {
        /// What was downloaded.
        url: String,
        /// Digest that was wanted.
        expected: String,
        /// Digest that was found.
        found: String,
        /// What to do.
        advice: &'static str,
    },
}

impl RemoteError {
    /// Whether the host could not be spoken to at all (as opposed to: it answered, and said no).
    pub fn is_unreachable(&self) -> bool {
        matches!(
            self,
            Self::NoRoute { .. }
                | Self::UnknownName { .. }
                | Self::ConnectionRefused { .. }
                | Self::ConnectTimeout { .. }
                | Self::NotSsh { .. }
                | Self::Deadline { .. }
                | Self::ConnectionLost { .. }
                | Self::Jump { .. }
        )
    }

    /// Whether the same call may go well later without anybody changing anything.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Jump { cause, .. } => cause.is_transient(),
            _ => self.is_unreachable() && !matches!(self, Self::UnknownName { .. }),
        }
    }

    /// Whether root alone is what was refused.
    pub fn is_sudo_failure(&self) -> bool {
        matches!(
            self,
            Self::SudoRefused { .. }
                | Self::SudoPasswordMissing { .. }
                | Self::SudoPasswordWrong { .. }
                | Self::SudoRequiresTty { .. }
        )
    }

    /// Whether the host, or one on the way to it, shows another key than the pinned one.
    pub fn is_host_key_changed(&self) -> bool {
        match self {
            Self::Jump { cause, .. } => cause.is_host_key_changed(),
            _ => matches!(self, Self::HostKeyChanged { .. }),
        }
    }

    /// What happened, for a place that names `host` already.
    pub fn message_without_host(&self, host: &str) -> String {
        strip_host_prefix(host, self.to_string())
    }

    /// What befell `jump` on the way to `host`.
    pub(crate) fn via_jump_host(self, host: &str, jump: &str) -> Self {
        Self::Jump { host: host.to_owned(), jump: jump.to_owned(), cause: Box::new(self) }
    }

    pub(crate) fn local(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Local { action, source: Arc::new(source) }
    }
}

/// What an error says, for a place that names `host` already.
pub fn strip_host_prefix(host: &str, text: String) -> String {
    text.strip_prefix(&format!("{host}: ")).map(str::to_owned).unwrap_or(text)
}

fn seconds(duration: &Duration) -> String {
    let text = format!("{:.1}", duration.as_secs_f64());
    text.strip_suffix(".0").map(str::to_owned).unwrap_or(text)
}

fn colon(text: &str) -> &'static str {
    if text.is_empty() { "" } else { ": " }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_timeout_and_exit_status_messages() {
        let error =
            RemoteError::Deadline { host: "lab1".into(), action: "sleep".into(), after: Duration::from_millis(1500) };
        assert_eq!(error.to_string(), "lab1: “sleep” timed out after 1.5 s");
        let error =
            RemoteError::CommandFailed { host: "lab1".into(), argv0: "false".into(), status: 1, stderr: String::new() };
        assert_eq!(error.to_string(), "lab1: false exited with status 1");
        assert!(!error.is_unreachable());
    }

    #[test]
    fn jump_error_names_each_host_and_the_remedy() {
        let refused = RemoteError::AuthRefused {
            host: "bastion".into(),
            user: "ops".into(),
            credential: "the console's key".into(),
        };
        let error = refused.via_jump_host("inner", "bastion").via_jump_host("db1", "inner");
        assert_eq!(
            error.to_string(),
            "db1: cannot connect through the jump host inner. inner: cannot connect through the jump host \
             bastion. bastion: permission denied for ops with the console's key; add the key to that user's \
             authorized_keys"
        );
        assert!(error.is_unreachable() && !error.is_transient() && !error.is_host_key_changed());
        let changed = RemoteError::HostKeyChanged { host: "bastion".into(), offered: vec![] };
        assert!(changed.via_jump_host("db1", "bastion").is_host_key_changed());
    }
}
