//! Starting and stopping. Invariant: the data directory is locked before anything in it is touched; after the signal
//! no new request is taken, open streams end, and the process is gone within five seconds whatever clients do.

use crate::{
    http::peer::PeerPolicy,
    router,
    settings::{Settings, SettingsError},
    setup_link,
    state::AppState,
    tls::{self, Certificates, Peer, TlsError},
};
use quorate_core::{
    Console,
    clock::{Clock, SystemClock},
    config::Config,
    error::{CoreError, chain},
};
use quorate_domain::serving::ServingInfo;
use quorate_store::{DataDirLock, MasterKey, Store, StoreError};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};
use tokio_util::sync::CancellationToken;

/// How long open requests get after the signal.
const GRACE_PERIOD: Duration = Duration::from_secs(3);
/// How long the console gets to close its connections after that.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Why the console does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The data directory.
    #[error("cannot use the data directory {}", path.display())]
    DataDir {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// Key, lock or database.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The port belongs to somebody else.
    #[error("{0} is in use by another program; choose another address with --listen (or QUORATE_LISTEN)")]
    PortBusy(SocketAddr),
    /// The address cannot be listened on.
    #[error("cannot listen on {address}; choose another address with --listen (or QUORATE_LISTEN)")]
    Listen {
        /// Which.
        address: SocketAddr,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The certificate.
    #[error("cannot serve TLS")]
    Tls(#[from] TlsError),
    /// The service layer.
    #[error(transparent)]
    Core(#[from] CoreError),
    /// What was asked for is not done; nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// A file that was named on the command line.
    #[error("{action} {} failed", path.display())]
    File {
        /// What was being done.
        action: &'static str,
        /// Which.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: std::io::Error,
    },
    /// Something of the operating system's.
    #[error("{context}")]
    System {
        /// What was being done.
        context: &'static str,
        /// Why it failed.
        #[source]
        source: std::io::Error,
    },
}

/// Makes the data directory if it is not there, for its owner only.
///
/// # Errors
/// It cannot be made or is no directory.
pub fn create_data_dir(data_dir: &Path) -> Result<(), StartError> {
    use std::os::unix::fs::DirBuilderExt;
    let io_error = |source| StartError::DataDir { path: data_dir.to_owned(), source };
    if !data_dir.is_dir() {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(data_dir).map_err(io_error)?;
    }
    Ok(())
}

/// Opens the database of a data directory; `serve` and the other commands share this.
///
/// # Errors
/// Missing or wrong master key, a database that is locked, read-only or broken.
pub async fn open_store(settings: &Settings) -> Result<Store, StartError> {
    let data_dir = &settings.data_dir;
    create_data_dir(data_dir)?;
    let key = MasterKey::load_or_create(data_dir, key_file(settings).as_deref())?;
    let store = Store::open(data_dir, key).await?;
    store.backfill_audit_hashes(SystemClock.now()).await?;
    Ok(store)
}

/// Where the master key is, if not in the data directory.
pub fn key_file(settings: &Settings) -> Option<PathBuf> {
    credential().or_else(|| settings.master_key.clone())
}

/// Opens it as it is, without bringing it to this release's schema: for a copy that is taken before that.
///
/// # Errors
/// As [`open`].
pub(crate) async fn open_unmigrated(settings: &Settings) -> Result<Store, StartError> {
    let key = MasterKey::load(&settings.data_dir, key_file(settings).as_deref())?;
    Ok(Store::open_without_migrating(&settings.data_dir, key).await?)
}

/// The master key as a systemd credential (`LoadCredential=quorate-master-key:…`), if there is one.
fn credential() -> Option<PathBuf> {
    let path = PathBuf::from(std::env::var_os("CREDENTIALS_DIRECTORY")?).join("quorate-master-key");
    path.is_file().then_some(path)
}

/// A console over an opened store.
pub fn console(store: Store, settings: &Settings, clock: Arc<dyn Clock>) -> Console {
    Console::new(store, clock, config(settings))
}

fn config(settings: &Settings) -> Config {
    let mut config = Config::new(settings.data_dir.clone());
    config.public_url = settings.public_url().to_string();
    config.etcd_download_url.clone_from(&settings.etcd_download_url);
    config.reboot_wait = std::time::Duration::from_secs(settings.reboot_wait_seconds.into());
    config.patroni_namespaces.clone_from(&settings.patroni_namespace);
    let environment =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    config.aws_chain = quorate_core::config::AwsChain::new(&settings.aws_credential_buckets, environment.collect());
    config.abort_after_log_entries = crash_point();
    config
}

/// Only debug builds can be told to die.
fn crash_point() -> Option<u32> {
    let value = std::env::var("QUORATE_TEST_ABORT_AFTER_LOG_ENTRIES").ok()?;
    cfg!(debug_assertions).then(|| value.parse().ok()).flatten()
}

/// Takes a data directory for one `serve`.
///
/// # Errors
/// Another one has it, or it cannot be made.
pub fn lock(data_dir: &Path) -> Result<DataDirLock, StartError> {
    create_data_dir(data_dir)?;
    Ok(DataDirLock::acquire(data_dir)?)
}

/// Runs the console until it is told to stop; the caller holds the data directory's lock.
///
/// # Errors
/// See [`StartError`]; nothing was overwritten then.
pub async fn serve(settings: Settings) -> Result<(), StartError> {
    // Certificates that cannot be served are said before anything is begun.
    certificates(&settings)?;
    let store = open_store(&settings).await?;
    // Without systemd credentials, the key is in a directory that the service cannot write to.
    if let Err(error) = store.delete_old_key() {
        tracing::warn!(
            error = error_message(&error.into()),
            "cannot delete the previous master key; delete it manually"
        );
    }
    let listener = listen(settings.listen).await?;
    let mut config = config(&settings);
    config.audit_sinks = settings.audit_sinks()?;
    let console = Console::new(store, Arc::new(SystemClock), config);
    console.start().await?;
    let stop = CancellationToken::new();
    let on_signal = stop.clone();
    let mut signals = Signals::new()?;
    tokio::spawn(async move {
        signals.wait().await;
        tracing::info!("stopping");
        on_signal.cancel();
        // A second signal is an order.
        signals.wait().await;
        std::process::exit(130);
    });
    let url = settings.public_url();
    tracing::info!(listen = %settings.listen, %url, data_dir = %settings.data_dir.display(), "console started");
    tokio::spawn(setup_link::publish_until_set_up(console.clone(), url, settings.data_dir.clone(), stop.clone()));
    run(listener, console, &settings, stop).await
}

/// Serves on a bound listener until `stop` is cancelled, then ends within five seconds.
///
/// # Errors
/// The listener broke.
pub async fn run(
    listener: TcpListener,
    console: Console,
    settings: &Settings,
    stop: CancellationToken,
) -> Result<(), StartError> {
    let url = settings.public_url();
    let listener = wrap_listener(listener, &console, settings, &stop)?;
    let trusted = settings.trusted_proxy.clone().into();
    let policy = PeerPolicy { public_url: url, trusted_proxies: trusted, serves_tls: settings.tls()?.is_some() };
    let state = AppState::new(console.clone(), policy, stop.clone());
    let app = router::build(&state).into_make_service_with_connect_info::<Peer>();
    let server = axum::serve(listener, app).with_graceful_shutdown(stop.clone().cancelled_owned());
    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(GRACE_PERIOD).await;
    };
    let result = tokio::select! {
        result = server => result,
        () = deadline => {
            tracing::warn!("aborting requests that did not finish before the shutdown timeout");
            Ok(())
        }
    };
    if tokio::time::timeout(CLOSE_TIMEOUT, console.stop()).await.is_err() {
        tracing::warn!("timed out closing host connections");
    }
    result.map_err(|source| StartError::System { context: "the listener failed", source })
}

/// The certificates that are served; none in the clear.
fn certificates(settings: &Settings) -> Result<Option<Arc<Certificates>>, StartError> {
    let Some(tls) = settings.tls()? else { return Ok(None) };
    create_data_dir(&settings.data_dir)?;
    Ok(Some(Arc::new(Certificates::open(&tls, &settings.data_dir, &settings.public_url(), SystemClock.now())?)))
}

/// The listener as the settings want it: in the clear, or with a certificate that is kept fresh.
fn wrap_listener(
    listener: TcpListener,
    console: &Console,
    settings: &Settings,
    stop: &CancellationToken,
) -> Result<tls::Listener, StartError> {
    let io_error = |source| StartError::System { context: "cannot get the listener's address", source };
    let url = settings.public_url();
    let Some(certificates) = certificates(settings)? else {
        console.auth.set_serving(ServingInfo { url: url.to_string(), certificate: None });
        return tls::Listener::plain(listener).map_err(io_error);
    };
    let config = certificates.config()?;
    let reload_task = Arc::clone(&certificates).auto_reload(console.clone(), url.clone());
    certificates.announce(console, &url);
    tokio::spawn(stop.clone().run_until_cancelled_owned(reload_task));
    tls::Listener::tls(listener, config, url.to_string()).map_err(io_error)
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|source| match source.kind() {
        std::io::ErrorKind::AddrInUse => StartError::PortBusy(address),
        _ => StartError::Listen { address, source },
    })
}

struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Signals {
    fn new() -> Result<Self, StartError> {
        let io_error = |source| StartError::System { context: "cannot install signal handlers", source };
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).map_err(io_error)?,
            terminate: signal(SignalKind::terminate()).map_err(io_error)?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// An error for the terminal: all its causes, and what to do where that is known.
pub fn error_message(error: &StartError) -> String {
    match error {
        StartError::Core(CoreError::Problem(problem)) if !problem.detail.is_empty() => {
            format!("{}. {}", problem.title, problem.detail)
        }
        StartError::Core(CoreError::Store(error)) => chain(error),
        error => chain(error),
    }
}
