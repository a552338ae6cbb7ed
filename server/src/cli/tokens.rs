//! `quorate token …`. Invariant: a token is printed once, on standard output, alone; whatever else is said goes to standard error.

use super::accounts::console;
use crate::{serve::StartError, settings::Settings};
use clap::Subcommand;
use quorate_core::{Actor, Console, act};
use quorate_domain::{
    Role, Scope, TokenId,
    tokens::{CreateToken, TokenExpiry, TokenStanding},
};
use secrecy::ExposeSecret;

/// Tokens.
#[derive(Subcommand)]
pub(super) enum Token {
    /// Make a token and print it; it cannot be shown again
    ///
    /// A token made here may also manage users and tokens, as far as its role goes and unless it is for some clusters only.
    /// For example: quorate token create --name ci --role operator --cluster orders --expires 30d --user ci-bot
    Create {
        /// What it is for
        #[arg(long)]
        name: String,
        /// viewer, operator or admin; at most the owner's
        #[arg(long)]
        role: Role,
        /// Allow destructive operations (each still needs its `confirm`)
        #[arg(long)]
        destructive: bool,
        /// A cluster it is for, by name or id; may be given several times [default: all that its owner sees]
        #[arg(long, value_name = "CLUSTER")]
        cluster: Vec<String>,
        /// When it ends: days (90d), the last day (2027-02-28, UTC), or never
        #[arg(long, default_value = "90d", value_name = "END")]
        expires: TokenExpiry,
        /// The owner, a person or a service user; with the owner's account the token dies [default: the oldest person whose
        /// role is enough]
        #[arg(long)]
        user: Option<String>,
    },
    /// Show all tokens: id, name, owner, role, clusters, end, last use, from where, who made it
    List,
    /// End a token at once
    Revoke {
        /// Its id, as `quorate token list` shows it
        id: TokenId,
    },
}

pub(super) async fn token(command: Token, settings: &Settings) -> Result<(), StartError> {
    let console = console(settings).await?;
    match command {
        Token::Create { name, role, destructive, cluster, expires, user } => {
            let mut clusters = Vec::new();
            for name in &cluster {
                clusters.push(console.auth.cluster_named(name).await?);
            }
            let wanted = CreateToken { destructive, clusters, expires, ..CreateToken::new(name, role) };
            let (summary, token) = console.auth.create_token_for(user.as_deref(), wanted).await?;
            match summary.expires_at {
                Some(end) => eprintln!("quorate: this token ends on {}", end.to_utc_text()),
                None => eprintln!("quorate: this token has no end; revoke it when nothing needs it any more"),
            }
            println!("{}", token.expose_secret());
        }
        Token::List => list(&console).await?,
        Token::Revoke { id } => {
            let permit = console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await?;
            console.auth.revoke_token(&permit, &id).await?;
        }
    }
    Ok(())
}

async fn list(console: &Console) -> Result<(), StartError> {
    let permit = console.auth.permit::<act::ManageOwnTokens>(&Actor::cli(), Scope::Global).await?;
    let now = console.now();
    for token in console.auth.tokens(&permit).await? {
        let clusters: Vec<String> = token.clusters.iter().map(ToString::to_string).collect();
        let clusters = if clusters.is_empty() { "all".to_owned() } else { clusters.join(",") };
        let end = match (token.expires_at, token.standing(now)) {
            (Some(end), TokenStanding::Expired) => format!("expired {}", end.to_utc_text()),
            (Some(end), _) => end.to_utc_text(),
            (None, _) => "never".to_owned(),
        };
        let used = token.last_used.map_or_else(|| "never".to_owned(), |used| used.to_utc_text());
        let source = if token.last_source.is_empty() { "-" } else { &token.last_source };
        let role = if token.destructive { format!("{},destructive", token.role) } else { token.role.to_string() };
        println!(
            "{}\t{}\t{}\t{role}\t{clusters}\t{end}\t{used}\t{source}\t{}",
            token.id, token.name, token.owner, token.made_by
        );
    }
    Ok(())
}
