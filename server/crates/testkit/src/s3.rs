//! A real S3 server that verifies signatures and stores real files, and a proxy that cuts connections after an exact
//! number of bytes.

use crate::pki::PemPair;
use crate::tcp::Listener;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The access key ID that every test server accepts.
pub const ACCESS_KEY_ID: &str = "AKQUORATE";
pub const SECRET_ACCESS_KEY: &str = "a-secret-that-is-not-told";
pub const BUCKET: &str = "snapshots";

/// What a server requires in addition to the access key.
#[derive(Default)]
pub struct Requirements {
    /// Serve TLS with this certificate.
    pub tls: Option<PemPair>,
    /// Every request needs this session token.
    pub session_token: Option<&'static str>,
    /// Uploads need a checksum header, as in a bucket with Object Lock retention.
    pub object_lock: bool,
    /// Listen on this IP address instead of loopback.
    pub address: Option<String>,
}

impl Requirements {
    /// Returns the S3 error code and message if `request` does not meet the requirements.
    fn unmet_requirement_error(&self, request: &Request<Incoming>) -> Option<(&'static str, &'static str)> {
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        if header("x-amz-security-token") != self.session_token {
            return Some(("InvalidToken", "Wrong session token"));
        }
        (self.object_lock && request.method() == Method::PUT && header("x-amz-checksum-sha256").is_none())
            .then_some(("InvalidRequest", "Object Lock needs a Content-MD5 or x-amz-checksum- header"))
    }
}

fn tls_acceptor(pair: &PemPair) -> TlsAcceptor {
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).expect("a certificate");
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).expect("a key");
    let config = ServerConfig::builder_with_provider(Arc::new(quorate_pki::provider()));
    let config = config.with_safe_default_protocol_versions().expect("TLS versions").with_no_client_auth();
    TlsAcceptor::from(Arc::new(config.with_single_cert(vec![certificate], key).expect("a matching key")))
}

/// How a server responds to delete requests.
#[derive(Clone, Copy, PartialEq)]
pub enum Deletes {
    Allowed,
    Denied,
    /// Requests fail for a reason other than permissions.
    Failing,
    /// Requests wait until the setting changes.
    Delayed,
}

/// An S3 server with one bucket and one key.
pub struct Server {
    pub address: SocketAddr,
    root: TempDir,
    requests: Arc<Mutex<Vec<(Method, String)>>>,
    deletes: watch::Sender<Deletes>,
    archived: watch::Sender<Vec<String>>,
    _listener: Listener,
}

impl Server {
    /// Starts a server with an empty bucket.
    pub async fn start() -> Self {
        Self::start_with_requirements(Requirements::default()).await
    }

    /// Like [`Self::start`], with additional requirements.
    pub async fn start_with_requirements(requirements: Requirements) -> Self {
        let root = tempfile::tempdir().expect("a root");
        std::fs::create_dir(root.path().join(BUCKET)).expect("a bucket");
        let mut service = S3ServiceBuilder::new(s3s_fs::FileSystem::new(root.path()).expect("a file system"));
        service.set_auth(SimpleAuth::from_single(ACCESS_KEY_ID, SECRET_ACCESS_KEY));
        let (store, tls) = (service.build(), requirements.tls.as_ref().map(tls_acceptor));
        let address = requirements.address.clone().unwrap_or_else(|| "127.0.0.1".into());
        let requirements = Arc::new(requirements);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        let (deletes, delete_setting) = watch::channel(Deletes::Allowed);
        let (archived, archived_names) = watch::channel(Vec::<String>::new());
        let service = service_fn(move |request: Request<Incoming>| {
            log.lock().expect("the log").push((request.method().clone(), request.uri().path().to_owned()));
            let (store, mut unmet_requirement_error) = (store.clone(), requirements.unmet_requirement_error(&request));
            let is_archived = archived_names.borrow().iter().any(|name| request.uri().path().ends_with(name));
            if is_archived && request.method() == Method::GET {
                unmet_requirement_error = Some(("InvalidObjectState", "The object is archived"));
            }
            let mut delete_setting = delete_setting.clone();
            async move {
                if request.method() == Method::DELETE {
                    let setting = delete_setting.wait_for(|setting| *setting != Deletes::Delayed).await;
                    match setting.map(|setting| *setting) {
                        Ok(Deletes::Denied) => unmet_requirement_error = Some(("AccessDenied", "Access Denied")),
                        Ok(Deletes::Failing) => unmet_requirement_error = Some(("OperationAborted", "Try again")),
                        _ => {}
                    }
                }
                let Some((code, message)) = unmet_requirement_error else {
                    return Service::call(&store, request).await;
                };
                let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
                let mut response = Response::new(s3s::Body::from(body));
                *response.status_mut() = match code {
                    "AccessDenied" | "InvalidObjectState" => StatusCode::FORBIDDEN,
                    _ => StatusCode::BAD_REQUEST,
                };
                Ok(response)
            }
        });
        let serve = move |socket: TcpStream| {
            let (service, tls) = (service.clone(), tls.clone());
            async move {
                let http = Builder::new(TokioExecutor::new());
                // A client that disconnects is not a server error.
                let _ = match tls {
                    None => http.serve_connection(TokioIo::new(socket), service).await,
                    Some(tls) => {
                        let Ok(socket) = tls.accept(socket).await else { return };
                        http.serve_connection(TokioIo::new(socket), service).await
                    }
                };
            }
        };
        let listener = Listener::start((address, 0), serve).await;
        Self { address: listener.address, root, requests, deletes, archived, _listener: listener }
    }

    /// The methods of all requests so far for objects whose name ends in `suffix`.
    pub fn requests(&self, suffix: &str) -> Vec<String> {
        let requests = self.requests.lock().expect("the log");
        requests.iter().filter(|(_, path)| path.ends_with(suffix)).map(|(method, _)| method.to_string()).collect()
    }

    pub fn set_deletes(&self, deletes: Deletes) {
        self.deletes.send_replace(deletes);
    }

    /// Makes exactly the objects with these names unreadable, as in Glacier.
    pub fn set_archived(&self, names: Vec<String>) {
        self.archived.send_replace(names);
    }

    /// The directory with the bucket's objects.
    pub fn bucket(&self) -> PathBuf {
        self.root.path().join(BUCKET)
    }

    /// The number of parts of multipart uploads that are neither completed nor aborted.
    pub fn pending_part_count(&self) -> usize {
        file_names(self.root.path()).iter().filter(|name| name.contains(".part-")).count()
    }
}

fn file_names(path: &std::path::Path) -> Vec<String> {
    let entries = std::fs::read_dir(path).expect("the folder");
    entries.map(|file| file.expect("a file").file_name().to_string_lossy().into_owned()).collect()
}

/// A TCP proxy that forwards a given number of client bytes and then cuts its connections.
pub struct DisconnectingProxy {
    pub address: SocketAddr,
    remaining_bytes: Arc<AtomicI64>,
    _listener: Listener,
}

impl DisconnectingProxy {
    /// Starts a proxy to `server` that cuts after `bytes`. It then works again if `recovers` is set, and otherwise
    /// rejects all traffic.
    pub async fn start(server: SocketAddr, bytes: i64, recovers: bool) -> Self {
        Self::start_at(SocketAddr::from(([127, 0, 0, 1], 0)), server, bytes, recovers).await
    }

    /// Like [`Self::start`], on a given address, such as that of an earlier proxy.
    pub async fn start_at(address: SocketAddr, server: SocketAddr, bytes: i64, recovers: bool) -> Self {
        let remaining_bytes = Arc::new(AtomicI64::new(bytes));
        let counter = Arc::clone(&remaining_bytes);
        let listener = Listener::start(address, move |client| forward(client, server, counter.clone(), recovers)).await;
        Self { address: listener.address, remaining_bytes, _listener: listener }
    }

    /// Whether the byte limit was reached.
    pub fn reached_byte_limit(&self) -> bool {
        self.remaining_bytes.load(Ordering::SeqCst) <= 0
    }
}

/// Forwards one connection in both directions until it closes or is cut.
async fn forward(client: TcpStream, server: SocketAddr, remaining_bytes: Arc<AtomicI64>, recovers: bool) {
    if !recovers && remaining_bytes.load(Ordering::SeqCst) <= 0 {
        return;
    }
    let Ok(server) = TcpStream::connect(server).await else { return };
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let forward_client_bytes = async {
        let mut buffer = vec![0; 16 * 1024];
        while let Ok(read @ 1..) = from_client.read(&mut buffer).await {
            let before = remaining_bytes.fetch_sub(read as i64, Ordering::SeqCst);
            // With `recovers` set, the proxy cuts only the connection that reaches the byte limit.
            let cut = before <= read as i64 && (before > 0 || !recovers);
            if cut || to_server.write_all(&buffer[..read]).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = forward_client_bytes => {}
        _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
    }
}
