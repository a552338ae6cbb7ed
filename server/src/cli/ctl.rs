//! `quorate ctl`: a client of the REST API. It never opens the data directory.

mod application;
mod auto_reclaim;
mod backup_log;
mod change;
pub(super) mod check;
mod client;
mod deleted;
mod download;
mod host;
mod inventory;
mod logs;
mod loss;
mod names;
mod operation;
mod rename;
mod report;
mod rollout;
mod silence;
mod snapshot;
mod space;
mod top;

use super::failure::{self, Failure, Status};
use super::print::{self, Format};
use change::ChangeArgs;
use clap::{Args, Subcommand};
use client::Client;
use quorate_domain::monitoring::findings::{Finding, FindingStatus};
use quorate_domain::operations::OperationKind;
use rollout::{RolloutArgs, Selector};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Args)]
pub(super) struct CtlArgs {
    /// URL of the console
    #[arg(long, global = true, env = "QUORATE_URL", value_name = "URL")]
    url: Option<String>,
    /// CA certificates (PEM) for verifying the console, instead of the system trust store
    #[arg(long, global = true, env = "QUORATE_CA_FILE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value = "text")]
    output: Format,
    #[command(subcommand)]
    command: TopCommand,
}

#[derive(Subcommand)]
enum TopCommand {
    /// Check the clusters and the console (exit status 0 OK, 1 warning, 2 critical, 3 unknown)
    Check(check::CheckArgs),
    #[command(flatten)]
    Other(Box<CtlCommand>),
}

#[derive(Subcommand)]
enum CtlCommand {
    /// List clusters
    Clusters {
        #[command(flatten)]
        selector: Selector,
    },
    /// Show the health and members of a cluster (exit status 5 if unhealthy)
    Status { cluster: String },
    /// List the findings of a cluster, or all findings
    Findings { cluster: Option<String> },
    /// Show who is using a cluster: clients, writes, slow requests and resources
    Top {
        cluster: String,
        /// Print one sample and exit, which is the default unless the output is text on a terminal
        #[arg(long)]
        once: bool,
    },
    /// Show what fills a cluster's database, and what is growing
    Space(space::SpaceArgs),
    /// List the deleted Kubernetes namespaces and CRDs that can be restored
    Deleted { cluster: String },
    /// Print the members' logs, merged by time
    Logs(logs::LogsArgs),
    /// Download an archive with a cluster's status, logs, metrics and configuration
    SupportBundle {
        cluster: String,
        /// File to download to [default: CLUSTER-support-TIME.tar.gz]
        file: Option<PathBuf>,
    },
    /// Run the operation that fixes a finding
    Fix {
        cluster: String,
        /// Code of the finding, as listed by `findings`
        code: String,
        /// Subject of the finding, if several findings have this code
        #[arg(long)]
        subject: Option<String>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Accept a loss as intended
    Accept(loss::AcceptArgs),
    /// Mark folders whose deleted keys are no loss
    #[command(subcommand)]
    Queue(loss::QueueCommand),
    /// Show or set whether the console reclaims space after a NOSPACE alarm
    AutoReclaim(auto_reclaim::AutoReclaimArgs),
    /// Rename a cluster
    Rename(rename::RenameArgs),
    /// Add applications, and replace their credentials
    #[command(subcommand)]
    Application(application::ApplicationCommand),
    /// Silence alerts
    #[command(subcommand)]
    Silence(silence::SilenceCommand),
    /// Add, remove or replace a member
    #[command(subcommand)]
    Member(MemberCommand),
    /// Take, download and list snapshots
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// List and delete the logs of continuous backups that belong to no registered cluster
    #[command(subcommand)]
    BackupLog(backup_log::BackupLogCommand),
    /// Replace the data of a cluster with a snapshot
    Restore {
        cluster: String,
        /// Name or ID of the snapshot, or `latest` for the newest usable snapshot taken from a member
        /// [default after a loss of data: the newest good data, from a snapshot or the continuous backup]
        snapshot: Option<String>,
        /// Open the cluster to clients as soon as all members match the snapshot, instead of waiting for a confirmation
        #[arg(long)]
        open_when_verified: bool,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Put back the files with which the members last worked
    Revert {
        cluster: String,
        /// Names of the members [default: all that the latest change affected]
        members: Vec<String>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Upgrade etcd
    Upgrade {
        /// Target etcd version
        #[arg(long, value_name = "VERSION")]
        to: String,
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Restart the members, one at a time
    Restart(RolloutArgs),
    /// Reboot the hosts, one at a time
    Reboot {
        /// Reboot only this host; repeatable
        #[arg(long = "host", value_name = "HOST", conflicts_with = "selector")]
        hosts: Vec<String>,
        #[command(flatten)]
        risks: host::Risks,
        #[command(flatten)]
        rollout: RolloutArgs,
    },
    /// Lock a host for your own patching
    #[command(subcommand)]
    Host(host::HostCommand),
    /// Confirm that the old console is gone, so that this restored console can lock and reboot hosts
    ConfirmRestore {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Renew the members' certificates
    Renew(RolloutArgs),
    /// Inspect and control operations
    #[command(subcommand)]
    Operation(operation::OperationCommand),
    /// Run an operation of any kind
    Run {
        /// Operation kind, such as `defragment`
        #[arg(value_parser = parse_kind)]
        kind: OperationKind,
        /// JSON or YAML file with the parameters, or `-` for standard input
        file: Option<PathBuf>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Print an Ansible inventory of the clusters and their members
    Inventory {
        #[command(flatten)]
        selector: Selector,
    },
}

#[derive(Subcommand)]
enum MemberCommand {
    /// Add a member on a registered host
    Add {
        cluster: String,
        host: String,
        /// Name of the new member [default: chosen by the console]
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Remove a member
    Remove {
        cluster: String,
        member: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Replace a failed member
    Replace {
        cluster: String,
        member: String,
        /// Host of the new member [default: the host of the failed member]
        #[arg(long)]
        host: Option<String>,
        #[command(flatten)]
        change: ChangeArgs,
    },
}

impl CtlArgs {
    pub(super) fn run(self) -> ExitCode {
        let (is_check, format) = (matches!(self.command, TopCommand::Check(_)), self.output);
        match self.connect_and_run() {
            Ok(code) => code,
            Err(failure) if is_check => check::fail(format, &failure.message),
            Err(failure) => failure.report(),
        }
    }

    fn connect_and_run(self) -> Result<ExitCode, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Failure::with_cause("Cannot start the async runtime", &error))?;
        runtime.block_on(async {
            let client = Client::new(self.url.as_deref(), self.ca_file.as_deref())?;
            match self.command {
                TopCommand::Check(check) => check.run(&client, self.output).await,
                TopCommand::Other(command) => {
                    Box::pin(command.run(&client, self.output)).await.map(|()| ExitCode::SUCCESS)
                }
            }
        })
    }
}

impl CtlCommand {
    async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let (kind, params, change) = match self {
            Self::Clusters { selector } => return report::clusters(client, format, &selector).await,
            Self::Status { cluster } => return report::status(client, format, &cluster).await,
            Self::Findings { cluster } => return report::findings(client, format, cluster.as_deref()).await,
            Self::Top { cluster, once } => return top::run(client, format, &cluster, once).await,
            Self::Space(args) => return args.run(client, format).await,
            Self::Deleted { cluster } => return deleted::run(client, format, &cluster).await,
            Self::Accept(accept) => return accept.run(client, format).await,
            Self::Queue(command) => return command.run(client, format).await,
            Self::AutoReclaim(args) => return args.run(client, format).await,
            Self::Rename(args) => return args.run(client, format).await,
            Self::Application(command) => return command.run(client, format).await,
            Self::Silence(command) => return command.run(client, format).await,
            Self::Logs(logs) => return logs.run(client, format).await,
            Self::SupportBundle { cluster, file } => return logs::support_bundle(client, format, &cluster, file).await,
            Self::Snapshot(command) => return command.run(client, format).await,
            Self::BackupLog(command) => return command.run(client, format).await,
            Self::Operation(command) => return command.run(client, format).await,
            Self::Inventory { selector } => return inventory::run(client, &selector).await,
            Self::Upgrade { to, rollout } => {
                let params = json!({"version": to.trim_start_matches('v')});
                return rollout.run(client, format, OperationKind::UpgradeCluster, params).await;
            }
            Self::Restart(rollout) => {
                return rollout.run(client, format, OperationKind::RollingRestart, json!({})).await;
            }
            Self::Reboot { hosts, risks, rollout } => {
                let params = json!({"hosts": hosts, "accept": risks.accept});
                return rollout.run(client, format, OperationKind::RebootHosts, params).await;
            }
            Self::Host(command) => return command.run(client, format).await,
            Self::ConfirmRestore { yes } => return host::confirm_restore(client, format, yes).await,
            Self::Renew(rollout) => {
                return rollout.run(client, format, OperationKind::RenewCertificates, json!({})).await;
            }
            Self::Fix { cluster, code, subject, change } => {
                let (kind, params) = find_fix(client, &cluster, &code, subject.as_deref()).await?;
                if params.is_none() && change.set.is_empty() {
                    let kind = kind.name();
                    let message =
                        format!("The fix for {code} is {kind}, which needs parameters. Give them with --set.");
                    return Err(Failure::new(Status::Usage, message));
                }
                (kind, params.unwrap_or_else(|| json!({"cluster": cluster})), change)
            }
            Self::Member(command) => command.request(client).await?,
            Self::Restore { cluster, snapshot, open_when_verified, change } => {
                let params =
                    json!({"cluster": cluster, "snapshot": snapshot, "open_when_verified": open_when_verified});
                (OperationKind::RestoreInPlace, params, change)
            }
            Self::Revert { cluster, members, change } => {
                (OperationKind::RevertChange, json!({"cluster": cluster, "members": members}), change)
            }
            Self::Run { kind, file: Some(file), change } => (kind, read_params(&file)?, change),
            Self::Run { kind, file: None, change } => (kind, json!({}), change),
        };
        change.run(client, format, kind, params).await.map(|_| ())
    }
}

impl MemberCommand {
    async fn request(self, client: &Client) -> Result<(OperationKind, Value, ChangeArgs), Failure> {
        Ok(match self {
            Self::Add { cluster, host, name, change } => {
                let members = json!([{"host": host, "name": name.unwrap_or_default()}]);
                (OperationKind::AddMember, json!({"cluster": cluster, "members": members}), change)
            }
            Self::Remove { cluster, member, change } => {
                (OperationKind::RemoveMember, json!({"cluster": cluster, "member": member}), change)
            }
            Self::Replace { cluster, member, host, change } => {
                let view = names::cluster(client, &cluster).await?;
                let current = names::member(&view, &member)?.host.as_ref().map(ToString::to_string);
                let host = host.or(current).ok_or_else(|| {
                    Failure::new(Status::Usage, format!("Member {member} has no registered host. Use --host."))
                })?;
                let params = json!({"cluster": cluster, "member": member, "replacement": {"host": host}});
                (OperationKind::ReplaceMember, params, change)
            }
        })
    }
}

fn parse_kind(name: &str) -> Result<OperationKind, String> {
    OperationKind::parse(name).ok_or_else(|| {
        let known: Vec<&str> = OperationKind::ALL.iter().map(|kind| kind.name()).collect();
        format!("use one of: {}", known.join(", "))
    })
}

/// Returns at least one finding.
async fn matching_findings(
    client: &Client,
    cluster: &str,
    code: &str,
    subject: Option<&str>,
) -> Result<Vec<Finding>, Failure> {
    let id = names::cluster(client, cluster).await?.id;
    let statuses: Vec<FindingStatus> = client.get(&format!("/clusters/{id}/findings")).await?;
    let mut findings: Vec<_> = statuses.into_iter().map(|status| status.finding).collect();
    findings.retain(|finding| finding.code.name() == code && subject.is_none_or(|name| finding.subject == name));

    if findings.is_empty() {
        let message =
            format!("Cluster {cluster} has no matching finding {code}. Run `quorate ctl findings {cluster}`.");
        return Err(Failure::error(message));
    }
    Ok(findings)
}

/// Returns the operation kind that fixes a finding, and the parameters of the operation. The parameters are `None` if
/// the user must choose them.
async fn find_fix(
    client: &Client,
    cluster: &str,
    code: &str,
    subject: Option<&str>,
) -> Result<(OperationKind, Option<Value>), Failure> {
    let findings = matching_findings(client, cluster, code, subject).await?;
    let first = &findings[0];
    if findings.iter().any(|other| other.fix != first.fix || other.fix_params != first.fix_params) {
        let subjects: Vec<&str> = findings.iter().map(|finding| finding.subject.as_str()).collect();
        let message = format!("Several findings have the code {code}. Choose a --subject: {}", subjects.join(", "));
        return Err(Failure::new(Status::Usage, message));
    }
    match first.fix.as_deref().and_then(OperationKind::parse) {
        Some(kind) => Ok((kind, first.fix_params.clone())),
        None => {
            let steps: String = report::next_steps(first).iter().flat_map(|line| ["\n", line.as_str()]).collect();
            Err(Failure::error(format!("No operation fixes {code}. {}{steps}", first.problem)))
        }
    }
}

fn read_params(file: &Path) -> Result<Value, Failure> {
    let context = format!("Cannot read parameters from {}", file.display());
    let text =
        if file == Path::new("-") { std::io::read_to_string(std::io::stdin()) } else { std::fs::read_to_string(file) };
    let text = text.map_err(|error| Failure::with_cause(&context, &error))?;
    // YAML parsers reject some valid JSON, such as escaped surrogate pairs.
    let params = serde_json::from_str::<Value>(&text).or_else(|_| yaml_serde::from_str::<Value>(&text));
    match params.map_err(|error| Failure::with_cause(&context, &error))? {
        params @ Value::Object(_) => Ok(params),
        _ => Err(Failure::error(format!("{context}: expected a mapping, such as `cluster: billing`"))),
    }
}
