//! `quorate ctl application`.

use super::change::ConfirmArgs;
use super::client::Client;
use super::download::{create_temp_file_for, persist};
use super::failure::Failure;
use super::host::encode;
use super::names;
use super::print::{self, Format, table};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use quorate_domain::clusters::applications::{Application, ApplicationDownload};
use quorate_domain::keys::Key;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum ApplicationCommand {
    /// List the applications that were added to a cluster
    List { cluster: String },
    /// Create an etcd user, a role and a certificate, and save their download
    Add {
        #[command(flatten)]
        download: DownloadArgs,
        /// Key prefix that the application can read and write; repeatable
        #[arg(long = "prefix", value_name = "PREFIX", required = true)]
        prefixes: Vec<String>,
        /// Type of client; required, except for the keys of a Patroni cluster
        #[arg(long = "client", value_name = "TYPE", value_parser = ["patroni", "grpc", "gateway"])]
        kind: Option<String>,
    },
    /// Save a download with new credentials; the old ones work until `end-old`
    Replace(DownloadArgs),
    /// End the credentials of all downloads but the last
    EndOld {
        cluster: String,
        /// Name of the application
        name: String,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

#[derive(Args)]
pub(super) struct DownloadArgs {
    cluster: String,
    /// Name of the application
    name: String,
    /// File to download to [default: NAME.tar.gz]
    file: Option<PathBuf>,
    /// Whether the download has HTTPS endpoints and a certificate [default: chosen by the console]
    #[arg(long, value_name = "BOOL")]
    tls: Option<bool>,
}

impl ApplicationCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        match self {
            Self::List { cluster } => {
                let applications: Vec<Application> = client.get(&route(client, &cluster).await?).await?;
                format.show(&applications, &application_table(&applications))
            }
            Self::Add { download, prefixes, kind } => {
                let request = json!({"name": download.name, "prefixes": prefixes, "client": kind, "tls": download.tls});
                download.save(client, format, "", &request).await
            }
            Self::Replace(download) => {
                let request = json!({"overlap": true, "tls": download.tls});
                download.save(client, format, &format!("/{}/credentials", encode(&download.name)), &request).await
            }
            Self::EndOld { cluster, name, confirm } => end_old(client, format, &cluster, &name, &confirm).await,
        }
    }
}

impl DownloadArgs {
    async fn save(&self, client: &Client, format: Format, subpath: &str, request: &Value) -> Result<(), Failure> {
        let route = route(client, &self.cluster).await? + subpath;
        // The console sends the credentials only once, so a file that cannot be created must fail first.
        let path = self.file.clone().unwrap_or_else(|| format!("{}.tar.gz", self.name).into());
        let mut temp_file = create_temp_file_for(&path)?;
        let download: ApplicationDownload = client.post(&route, request).await?;

        let context = format!("Cannot write {}", path.display());
        let archive = STANDARD.decode(&download.archive).map_err(|error| Failure::with_cause(&context, &error))?;
        temp_file.write_all(&archive).map_err(|error| Failure::with_cause(&context, &error))?;
        persist(temp_file, &path, &context)?;

        let text = format!(
            "Saved {}.\n\n{}\n\nTo unpack the archive, run as root:\n\n{}",
            path.display(),
            download.instructions.join("\n\n"),
            download.install_commands.trim_end()
        );
        format.show(&json!({"application": download.application, "file": path.display().to_string()}), &text)
    }
}

async fn route(client: &Client, cluster: &str) -> Result<String, Failure> {
    Ok(format!("/clusters/{}/applications", names::cluster(client, cluster).await?.id))
}

async fn end_old(
    client: &Client,
    format: Format,
    cluster: &str,
    name: &str,
    confirm: &ConfirmArgs,
) -> Result<(), Failure> {
    let route = route(client, cluster).await?;
    let applications: Vec<Application> = client.get(&route).await?;
    let application = applications.into_iter().find(|application| application.name == name).ok_or_else(|| {
        Failure::error(format!("Application {name} not found. Run `quorate ctl application list {cluster}`."))
    })?;
    let result = json!({"name": name, "old_users": application.old_users});
    if application.old_users.is_empty() {
        return format.show(&result, &format!("{name} has no old credentials."));
    }

    print::stderr(&format!(
        "Deletes these etcd users: {}. With authentication, every client that does not log in as {} loses access.",
        application.old_users.join(", "),
        application.user
    ));
    if confirm.dry_run {
        return format.show(&result, "Nothing was deleted.");
    }
    confirm.prompt_for_confirmation(Some(name))?;
    client.delete(&format!("{route}/{}/old-credentials", encode(name))).await?;
    format.show(&result, &format!("Ended the old credentials of {name}."))
}

fn application_table(applications: &[Application]) -> String {
    let rows = applications.iter().map(|application| {
        let prefixes: Vec<String> = application.prefixes.iter().map(Key::label).collect();
        [
            application.name.clone(),
            application.client.label().to_owned(),
            prefixes.join(", "),
            application.user.clone(),
            application.old_users.join(", "),
        ]
    });
    table(["NAME", "CLIENT", "PREFIXES", "USER", "OLD USERS"], rows)
}
