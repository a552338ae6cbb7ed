//! Errors of requests to a member. Messages name the cause in terms that an operator can act on; the library's own
//! error is the `source`.

use crate::access::tls_error_message;
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::{Code, Status};

#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    /// The URL is invalid, so no connection was attempted.
    #[error("invalid client URL {url:?}: {reason}")]
    BadUrl { url: String, reason: String },
    /// The connection failed. If it broke midway, the request may have arrived.
    #[error("{reason}")]
    Unreachable {
        /// For example "connection refused" or "no route to host".
        reason: String,
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
    /// The request timed out. A write may still have been applied.
    #[error("timed out after {}", format_deadline(*deadline))]
    Deadline { deadline: Duration },
    /// The member responds but has no leader, so it cannot write or read linearizably.
    #[error("the member has no leader")]
    NoLeader,
    /// The member timed out waiting for a quorum. A write may still be applied.
    #[error("the member could not reach a quorum: {message}")]
    NoMajority { message: String },
    #[error("etcd rejected the request: {message}")]
    Refused { code: Code, message: String },
    /// The response is invalid. The server is not etcd, or is an unsupported newer version.
    #[error("invalid response from etcd: {0}")]
    Malformed(String),
    /// `etcd grpc-proxy` forwards most requests, but lists only proxies as members.
    #[error(
        "the endpoint is an etcd gRPC proxy, which hides the members. Use the client URL of a member, such as one in the proxy's --endpoints"
    )]
    GrpcProxy,
}

impl EtcdError {
    /// Whether the member did not respond, so that reconnecting may help.
    pub fn is_unresponsive(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Deadline { .. })
    }

    /// Whether the request may have been applied although its response was lost.
    pub fn may_have_been_applied(&self) -> bool {
        match self {
            Self::Unreachable { reason, .. } => !NEVER_SENT_REASONS.contains(&reason.as_str()),
            Self::Deadline { .. } | Self::NoMajority { .. } | Self::Malformed(_) => true,
            Self::BadUrl { .. } | Self::NoLeader | Self::Refused { .. } | Self::GrpcProxy => false,
        }
    }

    pub fn is_compacted(&self) -> bool {
        self.is_refused_with("required revision has been compacted")
    }

    /// Whether the requested revision is in the future. After a restore, this can be a revision that the cluster once
    /// had.
    pub fn is_future_revision(&self) -> bool {
        self.is_refused_with("required revision is a future revision")
    }

    pub fn is_out_of_space(&self) -> bool {
        self.is_refused_with("database space exceeded")
    }

    pub fn is_denied(&self) -> bool {
        self.is_refused_with("permission denied")
    }

    pub fn is_auth_error(&self) -> bool {
        let patterns = [
            "user name is empty",
            "user name not found",
            "auth: user not found",
            "authentication failed",
            "invalid auth token",
        ];
        self.is_denied() || patterns.iter().any(|patterns| self.is_refused_with(patterns))
    }

    pub fn is_wrong_password(&self) -> bool {
        self.is_refused_with("authentication failed")
    }

    /// Whether a learner received a request that only voters serve. A learner serves only its status and serializable
    /// reads, and cannot log clients in.
    pub fn is_unsupported_by_learner(&self) -> bool {
        self.is_refused_with("rpc not supported for learner")
    }

    pub(crate) fn is_user_not_found(&self) -> bool {
        self.is_refused_with("user name not found")
    }

    pub(crate) fn is_unimplemented(&self) -> bool {
        matches!(self, Self::Refused { code: Code::Unimplemented, .. })
    }

    /// Whether the request exceeds the member's `--max-request-bytes`.
    pub fn is_request_too_large(&self) -> bool {
        // If a request exceeds the limit by more than 512 KiB, gRPC rejects it before it reaches etcd.
        self.is_refused_with("request is too large") || self.is_refused_with("message larger than max")
    }

    /// Whether a transaction exceeds the member's `--max-txn-ops`.
    pub fn is_too_many_operations(&self) -> bool {
        self.is_refused_with("too many operations in txn request")
    }

    pub(crate) fn is_empty_key(&self) -> bool {
        self.is_refused_with("key is not provided")
    }

    /// Whether the response exceeds this client's decoding limit or etcd's sending limit.
    pub fn is_response_too_large(&self) -> bool {
        self.is_refused_with("decoded message length too large")
            || self.is_refused_with("trying to send message larger than max")
    }

    /// Whether the lease has expired or never existed.
    pub fn is_lease_not_found(&self) -> bool {
        self.is_refused_with("requested lease not found")
    }

    /// Whether etcd rejected the request with this error text (see `api/v3rpc/rpctypes/error.go`).
    fn is_refused_with(&self, text: &str) -> bool {
        matches!(self, Self::Refused { message, .. } if message.contains(text))
    }

    pub(crate) fn watch_canceled(message: String) -> Self {
        Self::Refused { code: Code::Cancelled, message }
    }

    /// Whether the login is missing or has expired. Such a request had no effect.
    pub(crate) fn needs_login(&self, logged_in: bool) -> bool {
        let Self::Refused { message, .. } = self else { return false };
        let contains_any = |patterns: &[&str]| patterns.iter().any(|w| message.contains(w));
        // The texts come from etcd's `api/v3rpc/rpctypes/error.go` and, for snapshots, `server/auth/store.go`. A client
        // that is already logged in but lacks permission gets the error instead of a new login.
        contains_any(&["user name is empty", "invalid auth token", "revision of auth store is old"])
            // Without a login, etcd uses the certificate's common name as the user, and that user may not exist.
            || (!logged_in && contains_any(&["permission denied", "user name not found", "auth: user not found"]))
    }

    /// Prefers the more specific error of a probe connection, unless it would report a possibly applied request as
    /// never sent.
    pub(crate) fn or_probe_error(self, probe_error: Option<Self>) -> Self {
        probe_error
            .filter(|probe_error| probe_error.may_have_been_applied() || !self.may_have_been_applied())
            .unwrap_or(self)
    }

    pub(crate) fn unreachable(source: Box<dyn Error + Send + Sync>) -> Self {
        Self::Unreachable { reason: root_cause_message(source.as_ref()), source }
    }
}

impl From<Status> for EtcdError {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        // A Status made by the transport carries the cause; one sent by etcd never does.
        if status.source().is_some() {
            return Self::unreachable(Box::new(status));
        }
        match message.as_str() {
            // A request that was waiting during a leader change was not applied (etcdserver/v3_server.go,
            // `linearizableReadLoop`).
            "etcdserver: no leader" | "etcdserver: leader changed" => Self::NoLeader,
            // A stopping member returns this for all pending requests, including those that it has already proposed.
            "etcdserver: server stopped" => {
                Self::Unreachable { reason: "the member was stopped".to_owned(), source: Box::new(status) }
            }
            m if m.starts_with("etcdserver: request timed out") => Self::NoMajority { message },
            _ if status.code() == Code::DeadlineExceeded => Self::NoMajority { message },
            _ => Self::Refused { code: status.code(), message },
        }
    }
}

impl From<etcd_client::Error> for EtcdError {
    fn from(error: etcd_client::Error) -> Self {
        match error {
            etcd_client::Error::GRpcStatus(status) => status.into(),
            etcd_client::Error::TransportError(e) => Self::unreachable(Box::new(e)),
            etcd_client::Error::IoError(e) => Self::unreachable(Box::new(e)),
            other => Self::Malformed(other.to_string()),
        }
    }
}

fn root_cause_message(error: &(dyn Error + 'static)) -> String {
    let mut last = error.to_string();
    let mut cause = Some(error);
    while let Some(e) = cause {
        last = e.to_string();
        if let Some(io) = e.downcast_ref::<io::Error>() {
            // `io::Error` exposes its inner error only through `get_ref`.
            let tls = io.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            if let Some(message) = tls.and_then(tls_error_message) {
                return message;
            }
            if let Some(message) = io_error_message(io.kind()) {
                return message.to_owned();
            }
        }
        if let Some(hyper) = e.downcast_ref::<hyper::Error>()
            && (hyper.is_closed() || hyper.is_canceled() || hyper.is_incomplete_message())
        {
            last = "connection lost".to_owned();
        }
        cause = e.source();
    }
    match last.as_str() {
        "deadline has elapsed" => CONNECT_TIMED_OUT.to_owned(),
        _ => last,
    }
}

/// Reasons of [`EtcdError::Unreachable`] that mean that the request was never sent.
const NEVER_SENT_REASONS: [&str; 4] = [CONNECTION_REFUSED, NO_ROUTE, CONNECT_TIMED_OUT, TUNNEL_CLOSED];
const CONNECTION_REFUSED: &str = "connection refused";
const NO_ROUTE: &str = "no route to host";
const CONNECT_TIMED_OUT: &str = "connection timed out";
const TUNNEL_CLOSED: &str = "the SSH tunnel is closed";

fn io_error_message(kind: io::ErrorKind) -> Option<&'static str> {
    Some(match kind {
        io::ErrorKind::ConnectionRefused => CONNECTION_REFUSED,
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => NO_ROUTE,
        io::ErrorKind::TimedOut => CONNECT_TIMED_OUT,
        io::ErrorKind::NotFound => TUNNEL_CLOSED,
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::NotConnected
        | io::ErrorKind::UnexpectedEof => "connection lost",
        _ => return None,
    })
}

fn format_deadline(deadline: Duration) -> String {
    match deadline.as_millis() {
        ms if ms % 1000 == 0 => format!("{} s", ms / 1000),
        ms => format!("{ms} ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_etcd_errors_from_connection_errors() {
        let etcd_error = |code, text: &str| EtcdError::from(Status::new(code, text));
        assert!(matches!(etcd_error(Code::Unavailable, "etcdserver: no leader"), EtcdError::NoLeader));
        assert!(matches!(etcd_error(Code::Unavailable, "etcdserver: leader changed"), EtcdError::NoLeader));
        assert!(matches!(etcd_error(Code::Unavailable, "etcdserver: request timed out"), EtcdError::NoMajority { .. }));
        assert!(matches!(
            etcd_error(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            EtcdError::Refused { .. }
        ));
        let dead = Status::from_error(Box::new(io::Error::from(io::ErrorKind::ConnectionRefused)));
        let error = EtcdError::from(dead);
        assert!(error.is_unresponsive());
        assert_eq!(error.to_string(), "connection refused");
    }

    fn connection_error(kind: io::ErrorKind) -> EtcdError {
        EtcdError::unreachable(Box::new(io::Error::from(kind)))
    }

    #[test]
    fn write_to_a_stopping_member_may_have_been_applied() {
        let error = EtcdError::from(Status::new(Code::Unavailable, "etcdserver: server stopped"));
        assert!(error.may_have_been_applied() && error.is_unresponsive(), "{error:?}");
    }

    #[test]
    fn sent_request_may_have_been_applied_even_if_a_later_connection_is_refused() {
        use io::ErrorKind::{BrokenPipe, ConnectionRefused};
        let sent = connection_error(BrokenPipe).or_probe_error(Some(connection_error(ConnectionRefused)));
        assert!(sent.may_have_been_applied(), "{sent}");
        let unsent = connection_error(ConnectionRefused).or_probe_error(Some(connection_error(ConnectionRefused)));
        assert!(!unsent.may_have_been_applied(), "{unsent}");
        let tls_error = EtcdError::Unreachable { reason: "its certificate has expired".into(), source: "tls".into() };
        assert_eq!(
            connection_error(BrokenPipe).or_probe_error(Some(tls_error)).to_string(),
            "its certificate has expired"
        );
        assert!(connection_error(BrokenPipe).or_probe_error(None).may_have_been_applied());
    }

    #[test]
    fn formats_deadlines_in_seconds_or_milliseconds() {
        let text = |ms| EtcdError::Deadline { deadline: Duration::from_millis(ms) }.to_string();
        assert_eq!((text(1000).as_str(), text(250).as_str()), ("timed out after 1 s", "timed out after 250 ms"));
    }
}
