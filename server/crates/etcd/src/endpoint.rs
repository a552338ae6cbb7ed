//! A member's address and the transport to it. Creating a channel never connects: the first call does, and the next
//! call reconnects after a failure.

use crate::access::Access;
use crate::error::EtcdError;
use crate::own_sockets::Registration;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_util::io::InspectReader;
use tonic::transport::{Channel, Endpoint, Uri};

/// The timeout of one connection attempt. Calls with a shorter deadline end sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A tunnel may first have to log in to a distant host.
const TUNNEL_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The keep-alive interval while a request is pending. etcd rejects clients that ping more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// A snapshot from a distant member advances by at most this much in each round trip.
const WINDOW_BYTES: u32 = 6 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EndpointTransport {
    Direct,
    /// Through a Unix socket that is forwarded to the member, for example over SSH. The URL then only identifies the
    /// member.
    Unix {
        path: PathBuf,
        /// The extra time that each new connection can need, because the host is distant.
        allowance: Duration,
    },
}

impl EndpointTransport {
    pub(crate) fn allowance(&self) -> Duration {
        match self {
            Self::Direct => Duration::ZERO,
            Self::Unix { allowance, .. } => *allowance,
        }
    }
}

#[derive(Clone, Debug)]
pub struct MemberEndpoint {
    /// The client URL, such as `http://10.0.0.1:2379`.
    pub url: String,
    pub via: EndpointTransport,
    pub access: Access,
}

impl MemberEndpoint {
    pub fn direct(url: impl Into<String>) -> Self {
        Self { url: url.into(), via: EndpointTransport::Direct, access: Access::default() }
    }

    pub fn unix(url: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        Self { via: EndpointTransport::Unix { path: path.into(), allowance: Duration::ZERO }, ..Self::direct(url) }
    }

    #[must_use]
    pub fn with_access(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    /// The user that etcd authenticates this client as: the login's user, or else the client certificate's common name.
    pub(crate) fn user(&self) -> Option<&str> {
        let certificate_user = self.access.certificate_user.as_deref().filter(|_| self.url.starts_with("https:"));
        self.access.login.as_ref().map(|login| login.user.as_str()).or(certificate_user)
    }

    fn uri(&self) -> Result<Uri, EtcdError> {
        let invalid = |reason: &str| EtcdError::BadUrl { url: self.url.clone(), reason: reason.to_owned() };
        let uri: Uri = self.url.parse().map_err(|_| invalid("the syntax is invalid"))?;
        match uri.scheme_str() {
            Some("http") => {}
            Some("https") if self.access.has_tls() => {}
            Some("https") => {
                return Err(invalid("https:// requires a CA certificate, but none is configured for this cluster"));
            }
            _ => return Err(invalid("the scheme must be http:// or https://")),
        }
        if uri.host().is_none_or(str::is_empty) {
            return Err(invalid("the host is missing"));
        }
        Ok(uri)
    }

    /// Validates the URL and configures the transport and its timeouts, without connecting.
    pub(crate) fn transport(&self) -> Result<Endpoint, EtcdError> {
        let uri = self.uri()?;
        // The connector handles TLS itself; tonic would insist on doing so for `https`.
        let plain: Uri = match self.url.strip_prefix("https://") {
            Some(rest) => format!("http://{rest}").parse().unwrap_or_else(|_| uri.clone()),
            None => uri.clone(),
        };
        Ok(Endpoint::from(plain)
            .origin(uri)
            .connect_timeout(if self.via == EndpointTransport::Direct {
                CONNECT_TIMEOUT
            } else {
                TUNNEL_CONNECT_TIMEOUT
            })
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(2 * WINDOW_BYTES)
            .http2_keep_alive_interval(PING_INTERVAL)
            // A tunnel accepts a connection before it reaches the member, so the first ping can wait for that.
            .keep_alive_timeout(PING_TIMEOUT + self.via.allowance()))
    }

    /// Creates a channel that connects on its first call. Requires a Tokio runtime.
    pub(crate) fn channel(&self, transport: &Endpoint) -> Channel {
        let endpoint = self.clone();
        transport.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let endpoint = endpoint.clone();
            async move { endpoint.stream(b"h2").await.map(TokioIo::new) }
        }))
    }

    /// Probes why a member closes TLS connections. Returns `None` if the probe succeeds. In TLS 1.3, a server rejects
    /// the client certificate after the handshake, and a gRPC client then sees only a closed connection.
    pub(crate) async fn probe_tls_error(&self) -> Option<EtcdError> {
        if !self.url.starts_with("https:") {
            return None;
        }
        let probe = async {
            let mut stream = self.stream(b"http/1.1").await?;
            let first_byte = async {
                stream.write_all(b"GET /health HTTP/1.0\r\n\r\n").await?;
                stream.read_u8().await
            };
            first_byte.await.map_err(|e| EtcdError::unreachable(Box::new(e)))
        };
        probe.await.err()
    }

    /// Opens a connection. `protocol` is the ALPN name, and is ignored without TLS.
    pub(crate) async fn stream(&self, protocol: &[u8]) -> Result<Box<dyn Stream>, EtcdError> {
        let uri = self.uri()?;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let secure = uri.scheme_str() == Some("https");
        let stream: std::io::Result<Box<dyn Stream>> = match &self.via {
            EndpointTransport::Unix { path, .. } => {
                UnixStream::connect(path).await.map(|s| Box::new(s) as Box<dyn Stream>)
            }
            EndpointTransport::Direct => {
                let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
                connect(&host, port).await
            }
        };
        let stream = stream.map_err(|e| EtcdError::unreachable(Box::new(e)))?;
        let Some(tls) = self.access.tls.as_ref().filter(|_| secure) else { return Ok(stream) };
        let mut config = (**tls).clone();
        config.alpn_protocols = vec![protocol.to_vec()];
        let name = ServerName::try_from(host).map_err(|_| EtcdError::BadUrl {
            url: self.url.clone(),
            reason: "the host is not a valid TLS server name".into(),
        })?;
        match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
            Ok(secured) => Ok(Box::new(secured)),
            Err(e) if matches!(e.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                let reason =
                    "the connection was closed during the TLS handshake: the server may not use TLS on this port"
                        .into();
                Err(EtcdError::Unreachable { reason, source: Box::new(e) })
            }
            Err(e) => Err(EtcdError::unreachable(Box::new(e))),
        }
    }
}

async fn connect(host: &str, port: u16) -> std::io::Result<Box<dyn Stream>> {
    let stream = TcpStream::connect((host, port)).await?;
    // With Nagle's algorithm, a request's second frame waits until the first is acknowledged.
    stream.set_nodelay(true)?;

    // The closure only ties the registration to the stream's lifetime.
    let registration = Registration::new((stream.local_addr()?, stream.peer_addr()?));
    Ok(Box::new(InspectReader::new(stream, move |_| _ = &registration)))
}

/// A TCP, Unix socket or TLS connection.
pub(crate) trait Stream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send {}
impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send> Stream for T {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_http_urls_with_a_host() {
        for good in ["http://10.0.0.1:2379", "http://[::1]:2379", "http://node-1:2379/"] {
            assert!(MemberEndpoint::direct(good).transport().is_ok(), "{good}");
        }
        for bad in ["", "10.0.0.1:2379", "https://10.0.0.1:2379", "unix:///run/x", "http://", "http:// x"] {
            assert!(matches!(MemberEndpoint::direct(bad).transport(), Err(EtcdError::BadUrl { .. })), "{bad}");
        }
    }
}
