//! `quorate user …`: user administration from the command line.

use crate::serve::{self, StartError};
use crate::settings::Settings;
use clap::{Subcommand, ValueEnum};
use nix::sys::termios::{self, LocalFlags, SetArg, Termios};
use quorate_core::clock::SystemClock;
use quorate_core::{Actor, Console, Permit, act};
use quorate_domain::auth::users::{LoginPolicy, TwoFactorRequirement, UserState};
use quorate_domain::{ClusterRole, Role, RoleAssignment, Scope};
use secrecy::SecretString;
use std::io::{BufRead, IsTerminal, Stdin, Write};
use std::str::FromStr;
use std::sync::Arc;

/// User commands.
#[derive(Subcommand)]
pub(super) enum UserCommand {
    /// Create a user who can log in immediately
    ///
    /// For example: printf '%s' "$PASSWORD" | quorate user add --name anna --role admin --password-stdin
    Add {
        /// Login name
        #[arg(long)]
        name: String,
        /// viewer, operator or admin
        #[arg(long)]
        role: Role,
        /// Read the password as one line from standard input (the default; without this flag, a terminal shows a
        /// prompt)
        #[arg(long)]
        password_stdin: bool,
    },
    /// Create a service account, which cannot log in and uses only API tokens (`quorate token create --user NAME`)
    AddService {
        /// Account name
        name: String,
        /// viewer, operator or admin
        role: Role,
    },
    /// List users: name, role, cluster roles, second factor, state, account type
    List,
    /// Set a user's password and end the user's sessions
    Passwd {
        /// Login name
        #[arg(long)]
        name: String,
        /// Read the password as one line from standard input (the default; without this flag, a terminal shows a
        /// prompt)
        #[arg(long)]
        password_stdin: bool,
    },
    /// Set a user's console role and end the user's sessions
    SetRole {
        /// Login name
        name: String,
        /// viewer, operator or admin
        role: Role,
    },
    /// Set a user's role in one cluster and end the user's sessions
    SetClusterRole {
        /// Login name
        name: String,
        /// Cluster name or ID
        cluster: String,
        /// none (hides the cluster from the user), viewer, operator, admin, or default (the console role)
        role: ClusterRoleArg,
    },
    /// Enable a disabled user or service account
    Enable {
        /// Login name
        name: String,
    },
    /// Disable a user, including all sessions and API tokens
    Disable {
        /// Login name
        name: String,
    },
    /// Reset a user's two-factor authentication and end the user's sessions
    ResetTotp {
        /// Login name
        name: String,
    },
    /// Suspend login throttling for a user after failed login attempts
    ///
    /// Logins with this name are not throttled for ten minutes. The correct password and code are still required. A
    /// browser that has logged in since the account last changed needs no unlock, because failed attempts by other
    /// clients never throttle it.
    Unlock {
        /// Login name
        name: String,
    },
    /// List sessions with their login time and source address
    Sessions,
    /// End all sessions of a user
    EndSessions {
        /// Login name
        name: String,
    },
    /// Set who must use two-factor authentication: nobody, admins or everyone
    RequireTotp {
        /// nobody, admins or everyone
        of: TotpRequirement,
    },
}

/// A role in a cluster, or `None` to use the console role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClusterRoleArg(Option<ClusterRole>);

impl FromStr for ClusterRoleArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "default" => Ok(Self(None)),
            text => text.parse().map(|role| Self(Some(role))),
        }
    }
}

/// The users who must have a second factor.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum TotpRequirement {
    Nobody,
    Admins,
    Everyone,
}

pub(super) async fn open_console(settings: &Settings) -> Result<Console, StartError> {
    let store = serve::open_store(settings).await?;
    Ok(serve::console(store, settings, Arc::new(SystemClock)))
}

pub(super) async fn run(command: UserCommand, settings: &Settings) -> Result<(), StartError> {
    match command {
        UserCommand::Add { name, role, password_stdin } => {
            let password = read_password(password_stdin)?;
            open_console(settings).await?.auth.add_user(&name, role, password).await?;
        }
        UserCommand::Passwd { name, password_stdin } => {
            let password = read_password(password_stdin)?;
            open_console(settings).await?.auth.set_password(&name, password).await?;
        }
        other => run_with_permit(other, &open_console(settings).await?).await?,
    }
    Ok(())
}

/// Runs a command through the same service methods as the UI and the API, as the command-line actor.
async fn run_with_permit(command: UserCommand, console: &Console) -> Result<(), StartError> {
    let auth = &console.auth;
    let permit = auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await?;
    let user_id = async |name: String| auth.user_id_by_name(&name).await;
    match command {
        UserCommand::AddService { name, role } => _ = auth.add_service_account(&permit, &name, role).await?,
        UserCommand::SetRole { name, role } => _ = auth.set_role(&permit, &user_id(name).await?, role).await?,
        UserCommand::SetClusterRole { name, cluster, role } => {
            set_cluster_role(console, &permit, &name, &cluster, role).await?;
        }
        UserCommand::Enable { name } => _ = auth.set_disabled(&permit, &user_id(name).await?, false).await?,
        UserCommand::Disable { name } => _ = auth.set_disabled(&permit, &user_id(name).await?, true).await?,
        UserCommand::ResetTotp { name } => auth.reset_second_factor(&permit, &user_id(name).await?).await?,
        UserCommand::Unlock { name } => auth.unlock_user(&permit, &user_id(name).await?).await?,
        UserCommand::EndSessions { name } => _ = auth.end_sessions(&permit, &user_id(name).await?).await?,
        UserCommand::RequireTotp { of: requirement } => {
            let second_factor = match requirement {
                TotpRequirement::Nobody => TwoFactorRequirement::Nobody,
                TotpRequirement::Admins => TwoFactorRequirement::Admins,
                TotpRequirement::Everyone => TwoFactorRequirement::Everyone,
            };
            auth.set_login_policy(&permit, LoginPolicy { second_factor }).await?;
        }
        UserCommand::List => list_users(console).await?,
        UserCommand::Sessions => list_sessions(console).await?,
        UserCommand::Add { .. } | UserCommand::Passwd { .. } => {}
    }
    Ok(())
}

async fn set_cluster_role(
    console: &Console,
    permit: &Permit<act::ManageUsers>,
    name: &str,
    cluster: &str,
    role: ClusterRoleArg,
) -> Result<(), StartError> {
    let user = console.auth.user_id_by_name(name).await?;
    let cluster = console.auth.cluster_id_by_name(cluster).await?;
    let view_permit = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    let mut roles = console.auth.cluster_roles(&view_permit, &user).await?;
    roles.retain(|entry| entry.cluster != cluster);
    roles.extend(role.0.map(|role| RoleAssignment { cluster, role }));
    console.auth.set_cluster_roles(permit, &user, &roles).await?;
    Ok(())
}

async fn list_users(console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    for user in console.auth.users(&permit).await? {
        let clusters: Vec<String> =
            user.clusters.iter().map(|entry| format!("{}={}", entry.cluster, entry.role)).collect();
        let state = match user.state {
            UserState::Invited => "invited",
            UserState::Active => "active",
            UserState::Disabled => "disabled",
        };
        let second_factor_label = if user.second_factor { "totp" } else { "-" };
        let clusters = if clusters.is_empty() { "-".to_owned() } else { clusters.join(",") };
        let kind = if user.kind.can_log_in() { "person" } else { "service" };
        print_line!("{}\t{}\t{clusters}\t{second_factor_label}\t{state}\t{kind}", user.name, user.role);
    }
    Ok(())
}

async fn list_sessions(console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    for session in console.auth.sessions(&permit, None, None).await? {
        let (since, last_seen) = (session.since.to_utc_text(), session.last_seen.to_utc_text());
        print_line!("{}\t{since}\t{last_seen}\t{}\t{}", session.name, session.source, session.browser);
    }
    Ok(())
}

/// Reads one line from standard input, without its line ending. On a terminal, prompts for it with echo disabled.
pub(super) fn read_password(from_pipe: bool) -> Result<SecretString, StartError> {
    let read_error = |source| StartError::System { context: "cannot read the password from standard input", source };
    let stdin = std::io::stdin();
    let echo_guard =
        if !from_pipe && stdin.is_terminal() { Some(EchoGuard::prompt(&stdin).map_err(read_error)?) } else { None };
    let mut line = String::new();
    let result = stdin.lock().read_line(&mut line);
    drop(echo_guard);
    result.map_err(read_error)?;
    let end = line.trim_end_matches(['\r', '\n']).len();
    line.truncate(end);
    Ok(SecretString::from(line))
}

/// Disables terminal echo until it is dropped.
struct EchoGuard(Termios);

impl EchoGuard {
    fn prompt(stdin: &Stdin) -> std::io::Result<Self> {
        let _ = std::io::Write::write_all(&mut std::io::stderr(), b"Password: ");
        std::io::stderr().flush()?;
        let original = termios::tcgetattr(stdin)?;
        let mut no_echo = original.clone();
        no_echo.local_flags.remove(LocalFlags::ECHO);
        termios::tcsetattr(stdin, SetArg::TCSANOW, &no_echo)?;
        Ok(Self(original))
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(std::io::stdin(), SetArg::TCSANOW, &self.0);
        print_notice!("");
    }
}
