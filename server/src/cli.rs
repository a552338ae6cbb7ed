//! The command line.
//!
//! Every command except `serve` and `restore` can run while the console is serving. The console's passwords are read
//! from standard input, never from arguments. A token is printed once, as the only content of standard output.

mod accounts;
mod audit;
mod backup;
mod backup_source;
mod clusters;
mod ctl;
mod failure;
mod healthcheck;
mod inspect;
mod log_filter;
mod package_docs;
mod print;
mod progress;
mod secrets;
mod space;
mod tokens;

use crate::http::cidr::Cidr;
use crate::http::public_url::PublicUrl;
use crate::serve::{self, StartError};
use crate::settings::{Overrides, Settings, parse_listen};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use quorate_core::audit::{SyslogServer, WebhookUrl};
use std::io::IsTerminal;
use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tracing_subscriber::EnvFilter;

/// Web console to install, monitor, manage, back up and recover etcd clusters on Linux servers.
///
/// Run `quorate serve --data-dir DIR` and open the link it prints. The data directory holds all state: the database and
/// the master key that encrypts its secrets. Keep a copy of the master key (`master.key`) on another machine.
#[derive(Parser)]
#[command(name = "quorate", version, max_term_width = 100)]
#[command(
    after_help = "Options can also be set in the environment (QUORATE_LISTEN=…) or in the --config file (listen = \
 \"127.0.0.1:3000\"). The command line overrides the environment, which overrides the file."
)]
struct Cli {
    #[command(flatten)]
    common: GlobalArgs,
    #[command(subcommand)]
    command: Command,
}

/// How long background tasks may take to stop at exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Args)]
struct GlobalArgs {
    /// Directory for the database, master key and caches [default: /var/lib/quorate]
    #[arg(long, global = true, env = "QUORATE_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// TOML configuration file
    #[arg(long, global = true, env = "QUORATE_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Log level (error, warn, info, debug) or a filter such as `info,quorate_operations=debug` [default: info]
    #[arg(long, global = true, env = "QUORATE_LOG", value_name = "FILTER")]
    log: Option<String>,
    /// Path of the master key [default: <DIR>/master.key]
    #[arg(long, global = true, env = "QUORATE_MASTER_KEY", value_name = "FILE")]
    master_key: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Run the console
    ///
    /// Listens on loopback by default. For remote access, serve TLS (`--listen 0.0.0.0:8443 --public-url
    /// https://quorate.example.net:8443 --tls-cert FILE --tls-key FILE`) or use a TLS-terminating proxy
    /// (`--trusted-proxy 10.0.0.5 --public-url https://quorate.example.net`). Stops within five seconds of SIGINT or
    /// SIGTERM. Running operations resume at the next start.
    Serve(Box<ServeArgs>),
    /// Manage clusters through the API of a running console
    ///
    /// Reads the console's URL from QUORATE_URL and an API token from QUORATE_TOKEN, and needs no data directory.
    ///
    /// Exit status: 0 success, 1 error, 2 invalid usage or not confirmed, 3 plan refused, 4 operation paused, 5 cluster
    /// unhealthy, 6 awaiting approval, 7 application not back. `check` has the exit statuses of monitoring plugins.
    Ctl(Box<ctl::CtlArgs>),
    /// Show what fills an etcd snapshot, a stopped member's database or a running cluster
    ///
    /// Needs no console, and changes nothing. For example: quorate inspect today.db --since last-week.db
    ///
    /// Without FILE, streams a snapshot from a running cluster, with the flags or variables of etcdctl.
    Inspect(Box<inspect::InspectArgs>),
    /// Migrate the database to this version and exit (serve migrates automatically)
    Migrate,
    /// Back up the console's database, without the master key
    ///
    /// Works while the console is running. The backup is consistent and verified, and its last line is a checksum. To
    /// restore it, use `quorate restore` with your separate copy of master.key. For example:
    /// quorate backup --data-dir /var/lib/quorate --to - | ssh elsewhere 'cat > quorate.copy'
    Backup(backup::BackupArgs),
    /// Restore a console backup on this machine or a new one
    ///
    /// Verifies the backup, master key and schema before writing anything. Operations that were running at the time of
    /// the backup are paused for review. All users are logged out. For example: quorate restore --data-dir
    /// /var/lib/quorate --from quorate.copy --key master.key
    Restore(backup::RestoreArgs),
    /// Manage users and roles, and recover locked-out accounts
    #[command(subcommand)]
    User(accounts::UserCommand),
    /// Create, list and revoke API tokens
    #[command(subcommand)]
    Token(tokens::TokenCommand),
    /// Override the two-person rule in an emergency
    #[command(subcommand)]
    Cluster(clusters::ClusterCommand),
    /// Verify the audit log
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Manage the master key
    #[command(subcommand)]
    Secrets(secrets::SecretsCommand),
    /// Print a hardened systemd unit for the console
    Unit,
    /// Print the OpenAPI document of /api/v1
    Openapi,
    /// Check whether a running console is ready (exit status 0 if ready)
    Healthcheck(healthcheck::Healthcheck),
    /// Write the man pages and shell completions to a directory
    #[command(hide = true)]
    PackageDocs {
        /// Output directory
        directory: PathBuf,
    },
}

#[derive(Args)]
struct ServeArgs {
    /// Address and port to listen on [default: 127.0.0.1:3000]
    #[arg(long, env = "QUORATE_LISTEN", value_name = "ADDRESS:PORT", value_parser = parse_listen)]
    listen: Option<SocketAddr>,
    /// URL at which users reach the console; requests for other non-loopback host names are rejected [default:
    /// http://<listen>]
    #[arg(long, env = "QUORATE_PUBLIC_URL", value_name = "URL")]
    public_url: Option<PublicUrl>,
    /// Address or network of a proxy whose X-Forwarded-For header is trusted; repeatable
    #[arg(long, env = "QUORATE_TRUSTED_PROXY", value_name = "ADDRESS[/BITS]", value_delimiter = ',')]
    trusted_proxy: Vec<Cidr>,
    /// Serve /metrics without a token to requests from loopback; a local reverse proxy must then be a --trusted-proxy
    #[arg(long, env = "QUORATE_METRICS_ALLOW_LOCAL", value_parser = clap::builder::FalseyValueParser::new())]
    metrics_allow_local: bool,
    /// Base URL for etcd release downloads, with the upstream directory layout
    #[arg(long, env = "QUORATE_ETCD_DOWNLOAD_URL", value_name = "URL")]
    etcd_download_url: Option<String>,
    /// How long a step waits for an unavailable host or member before the operation pauses [default: 60]
    #[arg(long, env = "QUORATE_REBOOT_WAIT_SECONDS", value_name = "SECONDS")]
    reboot_wait_seconds: Option<u32>,
    /// URL to call every minute while findings are evaluated, such as a Healthchecks or Uptime Kuma push URL
    #[arg(long, env = "QUORATE_HEARTBEAT_URL", value_name = "URL", hide_env_values = true)]
    heartbeat_url: Option<String>,
    /// Patroni namespace to search in clusters with more than 10,000 keys, in addition to /service/; repeatable
    #[arg(long, env = "QUORATE_PATRONI_NAMESPACE", value_name = "PREFIX", value_delimiter = ',')]
    patroni_namespace: Vec<String>,
    /// Bucket that may use the AWS credentials of this process: BUCKET on AWS, or ENDPOINT/BUCKET; repeatable
    #[arg(long, env = "QUORATE_AWS_CREDENTIAL_BUCKETS", value_name = "BUCKET", value_delimiter = ',')]
    aws_credential_buckets: Vec<String>,
    #[command(flatten)]
    tls: TlsArgs,
    #[command(flatten)]
    audit: AuditForwardingArgs,
}

/// Options for serving TLS directly.
#[derive(Args)]
#[command(next_help_heading = "TLS")]
struct TlsArgs {
    /// Serve TLS with this certificate chain (PEM); reloaded when the file changes or on SIGHUP
    #[arg(long, env = "QUORATE_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM)
    #[arg(long, env = "QUORATE_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// File whose first line is the passphrase of an encrypted key or a PKCS#12 file
    #[arg(long, env = "QUORATE_TLS_KEY_PASSPHRASE_FILE", value_name = "FILE")]
    tls_key_passphrase_file: Option<PathBuf>,
    /// Serve TLS with a self-signed certificate, generated once and stored in the data directory; verify its
    /// fingerprint in the browser
    #[arg(long, env = "QUORATE_TLS_SELF_SIGNED", value_parser = clap::builder::FalseyValueParser::new())]
    tls_self_signed: bool,
}

/// Options for forwarding the audit log.
#[derive(Args)]
#[command(next_help_heading = "Audit log forwarding")]
struct AuditForwardingArgs {
    /// Syslog server (RFC 5424): udp://HOST[:514], tcp://HOST[:601] or tls://HOST[:6514]
    #[arg(long, env = "QUORATE_AUDIT_SYSLOG", value_name = "URL")]
    audit_syslog: Option<SyslogServer>,
    /// URL that receives entries as NDJSON POST requests, signed in the header Quorate-Signature:
    /// t=<seconds>,v1=<HMAC-SHA-256 over "<seconds>.<body>">
    #[arg(long, env = "QUORATE_AUDIT_WEBHOOK", value_name = "URL", hide_env_values = true)]
    audit_webhook: Option<WebhookUrl>,
    /// File containing the webhook signing secret
    #[arg(long, env = "QUORATE_AUDIT_WEBHOOK_SECRET", value_name = "FILE")]
    audit_webhook_secret: Option<PathBuf>,
    /// CA certificates (PEM) for verifying the syslog server and webhook, instead of the system trust store
    #[arg(long, env = "QUORATE_AUDIT_CA", value_name = "FILE")]
    audit_ca: Option<PathBuf>,
}

/// The systemd unit that `quorate unit` prints.
const SYSTEMD_UNIT: &str = include_str!("../quorate.service");

/// The definition of all commands and flags.
pub fn command() -> clap::Command {
    // `ctl` and `inspect` accept the server's global options, but have no use for them.
    let command = Cli::command();
    let globals = command.get_arguments().filter(|argument| argument.is_global_set());
    let hidden: Vec<clap::Arg> = globals.map(|argument| argument.clone().hide(true)).collect();
    command
        .mut_subcommand("ctl", |ctl| ctl.args(hidden.clone()))
        .mut_subcommand("inspect", |inspect| inspect.args(hidden))
}

/// Parses the process arguments and runs the command.
pub fn run() -> ExitCode {
    let cli = match command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => return ctl::check::usage_error(&error),
    };
    match run_command(cli) {
        Ok(code) => code,
        Err(error) => {
            print_notice!("quorate: {}", serve::error_message(&error));
            ExitCode::FAILURE
        }
    }
}

pub(crate) fn write_line(line: std::fmt::Arguments) {
    if let Err(error) = writeln!(std::io::stdout(), "{line}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        print_notice!("quorate: cannot write the output: {error}");
        std::process::exit(1);
    }
}

fn run_command(cli: Cli) -> Result<ExitCode, StartError> {
    let Cli { common, command } = cli;
    let GlobalArgs { data_dir, config, log, master_key } = common;
    let mut overrides = Overrides { data_dir, log, master_key, ..Overrides::default() };
    if let Command::Serve(serve) = &command {
        if !crate::assets::is_asset("/pkg/quorate.wasm") {
            print_notice!("quorate: this build has no frontend, so only the API works. Run `make run` instead.");
        }
        overrides.listen = serve.listen;
        overrides.public_url.clone_from(&serve.public_url);
        overrides.trusted_proxy.clone_from(&serve.trusted_proxy);
        overrides.metrics_allow_local = serve.metrics_allow_local;
        overrides.etcd_download_url.clone_from(&serve.etcd_download_url);
        overrides.reboot_wait_seconds = serve.reboot_wait_seconds;
        overrides.heartbeat_url.clone_from(&serve.heartbeat_url);
        overrides.patroni_namespace.clone_from(&serve.patroni_namespace);
        overrides.aws_credential_buckets.clone_from(&serve.aws_credential_buckets);
        overrides.tls_cert.clone_from(&serve.tls.tls_cert);
        overrides.tls_key.clone_from(&serve.tls.tls_key);
        overrides.tls_key_passphrase_file.clone_from(&serve.tls.tls_key_passphrase_file);
        overrides.tls_self_signed = serve.tls.tls_self_signed;
        overrides.audit_syslog.clone_from(&serve.audit.audit_syslog);
        overrides.audit_webhook.clone_from(&serve.audit.audit_webhook);
        overrides.audit_webhook_secret.clone_from(&serve.audit.audit_webhook_secret);
        overrides.audit_ca.clone_from(&serve.audit.audit_ca);
    }
    if matches!(command, Command::Unit) {
        print_line!("{}", SYSTEMD_UNIT.trim_end());
        return Ok(ExitCode::SUCCESS);
    }
    if matches!(command, Command::Openapi) {
        print_line!("{:#}", crate::api::document());
        return Ok(ExitCode::SUCCESS);
    }
    if let Command::PackageDocs { directory } = &command {
        let write_error = |source| StartError::File { action: "writing", path: directory.clone(), source };
        package_docs::write(directory).map_err(write_error)?;
        return Ok(ExitCode::SUCCESS);
    }
    if let Command::Ctl(ctl) = command {
        return Ok(ctl.run());
    }
    if let Command::Inspect(inspect) = command {
        return Ok(inspect.run());
    }
    let settings = Settings::load(config.as_deref(), &overrides)?;
    log_to_stderr(&settings, &command);
    // Use at least four worker threads, because page rendering and password hashing can each block a thread for a
    // while.
    let workers = std::thread::available_parallelism().map_or(4, usize::from).max(4);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        // Use a larger stack, because debug builds keep a separate copy of every future of a deep call chain on the
        // stack.
        .thread_stack_size(4 << 20)
        .enable_all()
        .build()
        .map_err(|source| StartError::System { context: "cannot start the async runtime", source })?;
    // Hold the data directory lock until all tasks have stopped, so that two console processes never act on a host at
    // the same time.
    let lock = match &command {
        Command::Serve(_) => {
            settings.check_transport_security()?;
            Some(serve::lock(&settings.data_dir)?)
        }
        Command::Restore(restore) if !restore.check => Some(serve::lock(&settings.data_dir)?),
        _ => None,
    };
    let code = runtime.block_on(dispatch(command, settings));
    // Without a timeout, a pending DNS lookup could delay the exit indefinitely.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    drop(lock);
    code
}

async fn dispatch(command: Command, settings: Settings) -> Result<ExitCode, StartError> {
    match command {
        Command::Serve(_) => serve::serve(settings).await?,
        Command::Migrate => {
            serve::open_store(&settings).await?;
        }
        Command::Backup(backup) => backup.run(&settings).await?,
        Command::Restore(restore) => restore.run(&settings).await?,
        Command::User(user) => accounts::run(user, &settings).await?,
        Command::Token(token) => tokens::run(token, &settings).await?,
        Command::Cluster(cluster) => cluster.run(&settings).await?,
        Command::Audit(audit) => return audit.run(&settings).await,
        Command::Secrets(secrets) => secrets.run(&settings).await?,
        Command::Healthcheck(check) => return Ok(check.run(&settings).await),
        Command::Ctl(_) | Command::Inspect(_) | Command::Openapi | Command::Unit | Command::PackageDocs { .. } => {}
    }
    Ok(ExitCode::SUCCESS)
}

fn log_to_stderr(settings: &Settings, command: &Command) {
    let directives = if matches!(command, Command::Serve(_)) { settings.log.as_str() } else { "warn" };
    let filter = log_filter::parse(directives).unwrap_or_else(|error| {
        print_notice!("quorate: --log {directives}: {error}; using info");
        EnvFilter::new("info")
    });
    let filter =
        NOISY_LIBRARIES.iter().filter(|(library, _)| !directives.contains(library)).fold(filter, add_library_directive);
    let ansi = std::io::stderr().is_terminal();
    tracing_subscriber::fmt()
        // The library reports a failed write with `eprintln!`, which would panic on a closed pipe or a full disk.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_ansi(ansi)
        .with_writer(std::io::stderr)
        .init();
}

/// Libraries with misleading log messages, and the minimum level that is still logged for each.
const NOISY_LIBRARIES: [(&str, &str); 2] = [
    // Logs "Listening" for an internal socket, which looks like the console's own startup message.
    ("ssh_agent_lib", "warn"),
    // Warns whenever a browser sends the ID of an ended session. Browsers keep sending that ID until the next login.
    ("tower_sessions", "error"),
];

fn add_library_directive(filter: EnvFilter, (library, level): &(&str, &str)) -> EnvFilter {
    match format!("{library}={level}").parse() {
        Ok(directive) => filter.add_directive(directive),
        Err(_) => filter,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn user_add_has_no_password_flag() {
        assert!(Cli::try_parse_from(["quorate", "user", "add", "--name", "a", "--password", "x"]).is_err());
    }

    #[test]
    fn listen_flags_accept_localhost() {
        for command in ["serve", "healthcheck"] {
            assert!(Cli::try_parse_from(["quorate", command, "--listen", "localhost:3000"]).is_ok(), "{command}");
        }
    }
}
