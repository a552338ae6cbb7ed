//! `quorate user …`.

use crate::{
    serve::{self, StartError},
    settings::Settings,
};
use clap::{Subcommand, ValueEnum};
use nix::sys::termios::{self, LocalFlags, SetArg, Termios};
use quorate_core::{Actor, Console, Permit, act, clock::SystemClock};
use quorate_domain::{
    ClusterRole, Role, RoleIn, Scope,
    users::{LoginPolicy, RequiredFor, UserState},
};
use secrecy::SecretString;
use std::{
    io::{BufRead, IsTerminal, Stdin, Write},
    str::FromStr,
    sync::Arc,
};

/// Users.
#[derive(Subcommand)]
pub(super) enum User {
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
        /// Read the password as one line from standard input (the default; without this flag, a terminal shows a prompt)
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
    #[command(visible_alias = "set-password")]
    Passwd {
        /// Login name
        #[arg(long)]
        name: String,
        /// Read the password as one line from standard input (the default; without this flag, a terminal shows a prompt)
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
        role: ClusterChoice,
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
    /// Logins with this name are not throttled for ten minutes. The correct password and code are still required. Failed
    /// attempts by other clients never throttle a browser in which the user has logged in since the account was last
    /// changed.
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
        of: Asked,
    },
}

/// A role in a cluster, or none of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClusterChoice(Option<ClusterRole>);

impl FromStr for ClusterChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "default" => Ok(Self(None)),
            text => text.parse().map(|role| Self(Some(role))),
        }
    }
}

/// Of whom a second factor is asked.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Asked {
    Nobody,
    Admins,
    Everyone,
}

pub(super) async fn console(settings: &Settings) -> Result<Console, StartError> {
    let store = serve::open(settings).await?;
    Ok(serve::console(store, settings, Arc::new(SystemClock)))
}

pub(super) async fn user(command: User, settings: &Settings) -> Result<(), StartError> {
    match command {
        User::Add { name, role, password_stdin } => {
            let password = read_password(password_stdin)?;
            console(settings).await?.auth.add_user(&name, role, password).await?;
        }
        User::Passwd { name, password_stdin } => {
            let password = read_password(password_stdin)?;
            console(settings).await?.auth.set_password(&name, password).await?;
        }
        other => change(other, &console(settings).await?).await?,
    }
    Ok(())
}

/// What is done by the methods that the browser and the API use, with a permit of whoever sits at this shell.
async fn change(command: User, console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await?;
    match command {
        User::AddService { name, role } => {
            console.auth.add_service_user(&permit, &name, role).await?;
        }
        User::SetRole { name, role } => {
            console.auth.set_role(&permit, &console.auth.user_named(&name).await?, role).await?;
        }
        User::SetClusterRole { name, cluster, role } => {
            set_cluster_role(console, &permit, &name, &cluster, role).await?;
        }
        User::Enable { name } => {
            console.auth.set_disabled(&permit, &console.auth.user_named(&name).await?, false).await?;
        }
        User::Disable { name } => {
            console.auth.set_disabled(&permit, &console.auth.user_named(&name).await?, true).await?;
        }
        User::ResetTotp { name } => {
            console.auth.reset_second_factor(&permit, &console.auth.user_named(&name).await?).await?
        }
        User::Unlock { name } => console.auth.unlock_user(&permit, &console.auth.user_named(&name).await?).await?,
        User::EndSessions { name } => {
            console.auth.end_sessions(&permit, &console.auth.user_named(&name).await?).await?;
        }
        User::RequireTotp { of } => {
            let second_factor = match of {
                Asked::Nobody => RequiredFor::Nobody,
                Asked::Admins => RequiredFor::Admins,
                Asked::Everyone => RequiredFor::Everyone,
            };
            console.auth.set_login_policy(&permit, LoginPolicy { second_factor }).await?;
        }
        User::List => list(console).await?,
        User::Sessions => sessions(console).await?,
        User::Add { .. } | User::Passwd { .. } => {}
    }
    Ok(())
}

async fn set_cluster_role(
    console: &Console,
    permit: &Permit<act::ManageUsers>,
    name: &str,
    cluster: &str,
    role: ClusterChoice,
) -> Result<(), StartError> {
    let user = console.auth.user_named(name).await?;
    let cluster = console.auth.cluster_named(cluster).await?;
    let view = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    let mut roles = console.auth.cluster_roles(&view, &user).await?;
    roles.retain(|of| of.cluster != cluster);
    roles.extend(role.0.map(|role| RoleIn { cluster, role }));
    Ok(console.auth.set_cluster_roles(permit, &user, &roles).await?)
}

async fn list(console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    for user in console.auth.users(&permit).await? {
        let clusters: Vec<String> = user.clusters.iter().map(|of| format!("{}={}", of.cluster, of.role)).collect();
        let state = match user.state {
            UserState::Invited => "invited",
            UserState::Active => "active",
            UserState::Disabled => "disabled",
        };
        let factor = if user.second_factor { "totp" } else { "-" };
        let clusters = if clusters.is_empty() { "-".to_owned() } else { clusters.join(",") };
        let kind = if user.kind.logs_in() { "person" } else { "service" };
        println!("{}\t{}\t{clusters}\t{factor}\t{state}\t{kind}", user.name, user.role);
    }
    Ok(())
}

async fn sessions(console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await?;
    for session in console.auth.sessions(&permit, None, None).await? {
        let (since, seen) = (session.since.to_utc_text(), session.seen.to_utc_text());
        println!("{}\t{since}\t{seen}\t{}\t{}", session.name, session.source, session.browser);
    }
    Ok(())
}

/// One line of standard input without its end; at a terminal it is asked for and not shown.
fn read_password(from_pipe: bool) -> Result<SecretString, StartError> {
    let failed = |source| StartError::System { what: "cannot read the password from standard input", source };
    let stdin = std::io::stdin();
    let hidden = if !from_pipe && stdin.is_terminal() { Some(Hidden::ask(&stdin).map_err(failed)?) } else { None };
    let mut line = String::new();
    let read = stdin.lock().read_line(&mut line);
    drop(hidden);
    read.map_err(failed)?;
    let end = line.trim_end_matches(['\r', '\n']).len();
    line.truncate(end);
    Ok(SecretString::from(line))
}

/// A terminal that does not show what is typed, until this is dropped.
struct Hidden(Termios);

impl Hidden {
    fn ask(stdin: &Stdin) -> std::io::Result<Self> {
        eprint!("Password: ");
        std::io::stderr().flush()?;
        let before = termios::tcgetattr(stdin)?;
        let mut quiet = before.clone();
        quiet.local_flags.remove(LocalFlags::ECHO);
        termios::tcsetattr(stdin, SetArg::TCSANOW, &quiet)?;
        Ok(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(std::io::stdin(), SetArg::TCSANOW, &self.0);
        eprintln!();
    }
}
