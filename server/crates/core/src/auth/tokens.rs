//! API tokens. A token is shown once and stored as a hash. It never exceeds its owner's current role, and stops working
//! when it expires, is revoked or its owner is disabled. The first use after that is audited.

use crate::{
    actor::{Actor, Via, token_label},
    audit::AuditDraft,
    auth::Auth,
    error::CoreError,
    permit::{Permit, act},
    random,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_domain::{
    Action, ClusterId, Problem, ProblemKind, Rights, Role, Scope, Timestamp, TokenId, TokenScope, UserId,
    audit::AuditOutcome,
    names,
    problem::FieldError,
    tokens::{CLUSTERS_MAX, CreateToken, TokenExpiry, TokenSummary},
    users::{UserKind, UserState},
};
use quorate_store::{TokenRow, UserRow};
use secrecy::SecretString;

/// What every token starts with, so that scanners of repositories recognise one.
pub const PREFIX: &str = "quorate_";
/// The time of last use is written at most this often.
const USE_GRAIN_MILLIS: u64 = 60_000;

/// Who makes a token, as far as it matters to the token.
#[derive(Clone, Copy)]
struct Maker<'a> {
    actor: &'a Actor,
    /// The strongest role that it may hand on.
    most: Role,
    /// Whether it is the command line.
    cli: bool,
}

/// Why a token that was there once is none now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dead {
    Expired(Timestamp),
    Revoked,
    OwnerDisabled,
}

impl Dead {
    pub(crate) fn of(token: &TokenRow, owner: &UserRow, now: Timestamp) -> Option<Self> {
        match token.expires_at {
            _ if token.revoked_at.is_some() => Some(Self::Revoked),
            Some(end) if end <= now => Some(Self::Expired(end)),
            _ if owner.state != UserState::Active => Some(Self::OwnerDisabled),
            _ => None,
        }
    }

    /// The word that is kept of a use.
    fn word(self) -> &'static str {
        match self {
            Self::Expired(_) => "expired",
            Self::Revoked => "revoked",
            Self::OwnerDisabled => "owner",
        }
    }

    /// What whoever sends it is told.
    fn problem(self, token: &TokenRow) -> Problem {
        let title = match self {
            Self::Expired(end) => {
                format!("The token {} expired on {}; create a new token", token.name, end.to_utc_text())
            }
            Self::Revoked => format!("The token {} was revoked; create a new token", token.name),
            Self::OwnerDisabled => format!("The owner of the token {} is disabled", token.name),
        };
        Problem::new(ProblemKind::Unauthenticated, title)
    }
}

/// A token that was sent: whose it is, and why it is dead, if it is.
struct Sent {
    token: TokenRow,
    owner: UserRow,
    dead: Option<Dead>,
}

impl Auth {
    /// The person who stands behind an actor: behind a program, whoever made its token. None for the console's own machine, and for
    /// what that made a token for.
    pub(crate) async fn person_behind(&self, actor: &Actor) -> Result<Option<UserId>, CoreError> {
        match &actor.via {
            Via::Cli => Ok(None),
            Via::Session => Ok(Some(actor.user.clone())),
            Via::Token { id, .. } => self.person_of(id).await,
        }
    }

    pub(crate) async fn person_of(&self, token: &TokenId) -> Result<Option<UserId>, CoreError> {
        Ok(self.store.token(token).await?.and_then(|token| token.person))
    }

    /// The actor's own tokens; an admin sees everybody's.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn tokens(&self, permit: &Permit<act::ManageOwnTokens>) -> Result<Vec<TokenSummary>, CoreError> {
        let actor = permit.actor();
        let all = actor.rights.allows(Action::ManageUsers, &Scope::Global);
        let users = self.store.users().await?;
        let rows = self.store.tokens().await?.into_iter();
        let live = rows.filter(|row| row.revoked_at.is_none() && (all || row.owner == actor.user));
        Ok(live.filter_map(|row| summary(row, &users)).collect())
    }

    /// The service users whose tokens the actor may make, by name; none for whoever is no admin.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn service_users_to_equip(
        &self,
        permit: &Permit<act::ManageOwnTokens>,
    ) -> Result<Vec<(UserId, String)>, CoreError> {
        if !permit.actor().rights.allows(Action::ManageUsers, &Scope::Global) {
            return Ok(Vec::new());
        }
        let mut users = self.store.users().await?;
        users.retain(|user| user.kind == UserKind::Service && user.state == UserState::Active);
        Ok(users.into_iter().map(|user| (user.id, user.name)).collect())
    }

    /// Makes a token: the actor's own, or as an admin one of a service user. The second half of the answer is the token, to be
    /// shown once. A token goes on where the session ended that it was made in, so making one that may change something, or that
    /// never ends, asks for the password again.
    ///
    /// # Errors
    /// `Invalid` at `name`, `role`, `clusters.<n>`, `expires` or `owner`; `Reauthenticate`; `Forbidden` for somebody else's.
    pub async fn create_token(
        &self,
        permit: &Permit<act::ManageOwnTokens>,
        wanted: CreateToken,
    ) -> Result<(TokenSummary, SecretString), CoreError> {
        let actor = permit.actor();
        let owner = self.owner_of_new(actor, wanted.owner.as_ref()).await?;
        if wanted.destructive {
            self.check_dangerous(actor, &format!("destructive token {}", wanted.name)).await?;
        } else if wanted.role > Role::Viewer
            || wanted.expires == TokenExpiry::Never
            || self.rights_of(&owner).await?.writes_as_viewer()
        {
            self.check_person(actor, "token.create", &wanted.name).await?;
        }
        // A token that makes a token hands on at most what it has itself.
        let maker = Maker { actor, most: actor.rights.most(), cli: false };
        self.mint(maker, owner, wanted).await
    }

    /// The command line's way: for `owner`, or for the oldest person whose role is enough. Such a token may also manage
    /// users and tokens, unless it is for some clusters only.
    ///
    /// # Errors
    /// `NotFound` when there is no such user; `Invalid` as [`Auth::create_token`].
    pub async fn create_token_for(
        &self,
        owner: Option<&str>,
        wanted: CreateToken,
    ) -> Result<(TokenSummary, SecretString), CoreError> {
        let role = wanted.role;
        let mut users = self.store.users().await?;
        users.retain(|user| user.state == UserState::Active);
        users.sort_by_key(|user| user.created_at);
        let found = match owner {
            Some(owner) => users.into_iter().find(|user| user.name.eq_ignore_ascii_case(owner)),
            None => users.into_iter().find(|user| user.kind == UserKind::Person && user.role >= role),
        };
        let found = found.ok_or_else(|| match owner {
            Some(owner) => CoreError::not_found("active user", owner),
            None => CoreError::from(
                Problem::field("role", format!("There is no active user with the role {role} to own the token"))
                    .with_detail("Create a user with `quorate user add`."),
            ),
        })?;
        self.mint(Maker { actor: &Actor::cli(), most: Role::Admin, cli: true }, found, wanted).await
    }

    /// Ends a token: one's own, or as an admin anybody's.
    ///
    /// # Errors
    /// `NotFound`, also for somebody else's.
    pub async fn revoke_token(&self, permit: &Permit<act::ManageOwnTokens>, token: &TokenId) -> Result<(), CoreError> {
        let missing = || CoreError::not_found("token", token);
        let name = self.tokens(permit).await?.into_iter().find(|row| &row.id == token).ok_or_else(missing)?.name;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        tx.revoke_token(token, now).await?;
        AuditDraft::by(permit.actor(), "token.revoke", &name).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    /// The actor behind a bearer token, or what to answer instead. The use is noted; of a token that is dead, once.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn actor_for_token(&self, token: &str, source: &str) -> Result<Result<Actor, Problem>, CoreError> {
        let unknown = || Problem::new(ProblemKind::Unauthenticated, "Invalid API token");
        let Some(sent) = self.sent_token(token).await? else { return Ok(Err(unknown())) };
        if let Some(dead) = sent.dead {
            self.note_refusal(&sent, dead, source).await;
            return Ok(Err(dead.problem(&sent.token)));
        }
        let now = self.clock.now();
        let known = sent.token.last_used.is_some_and(|used| now.since(used) < USE_GRAIN_MILLIS);
        if !known || !sent.token.refused.is_empty() {
            self.note_use(&sent.token.id, source).await;
        }
        Ok(Ok(self.token_actor(sent, source).await?))
    }

    /// What ended what was opened with a token as `then`: none while the token stands for the same. It is no use of the token.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn token_changed(&self, token: &str, then: &Actor) -> Result<Option<String>, CoreError> {
        let Some(sent) = self.sent_token(token).await? else {
            return Ok(Some("The token no longer exists".to_owned()));
        };
        if let Some(dead) = sent.dead {
            return Ok(Some(dead.problem(&sent.token).title));
        }
        let now = self.token_actor(sent, &then.source).await?;
        Ok((now.rights != then.rights).then(|| "The token's permissions changed. Reconnect.".to_owned()))
    }

    async fn sent_token(&self, token: &str) -> Result<Option<Sent>, CoreError> {
        if !token.starts_with(PREFIX) || token.len() > 100 {
            return Ok(None);
        }
        let Some(token) = self.store.token_by_hash(&random::sha256_hex(token)).await? else { return Ok(None) };
        let Some(owner) = self.store.user(&token.owner).await? else { return Ok(None) };
        let dead = Dead::of(&token, &owner, self.clock.now());
        Ok(Some(Sent { token, owner, dead }))
    }

    async fn token_actor(&self, sent: Sent, source: &str) -> Result<Actor, CoreError> {
        let Sent { token: row, owner, .. } = sent;
        Ok(Actor {
            rights: Rights { token: Some(row.scope()), ..self.rights_of(&owner).await? },
            second_factor: false,
            password: owner.password_hash.is_some(),
            user: owner.id,
            name: owner.name,
            via: Via::Token {
                id: row.id,
                name: row.name,
                destructive: row.destructive,
                cli: row.cli,
                expires_at: row.expires_at,
            },
            source: source.to_owned(),
            reauthenticated_until: None,
        })
    }

    /// Whom a token will belong to that `actor` makes for `wanted`.
    async fn owner_of_new(&self, actor: &Actor, wanted: Option<&UserId>) -> Result<UserRow, CoreError> {
        let other = wanted.filter(|user| **user != actor.user);
        if other.is_some() && !actor.rights.allows(Action::ManageUsers, &Scope::Global) {
            let why = "Only admins can create tokens for service accounts";
            self.audit.record_denial(actor, "token.create", "", why).await;
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        let owner = self.store.user(other.unwrap_or(&actor.user)).await?;
        let owner = owner.ok_or_else(|| Problem::field("owner", "The token's owner must be an existing user"))?;
        let wrong = match other {
            Some(_) if owner.kind == UserKind::Person => {
                "You cannot create a token for another person; choose a service account"
            }
            Some(_) if owner.state != UserState::Active => "This service account is disabled; enable it first",
            _ => return Ok(owner),
        };
        Err(Problem::field("owner", wrong).into())
    }

    async fn mint(
        &self,
        maker: Maker<'_>,
        owner: UserRow,
        wanted: CreateToken,
    ) -> Result<(TokenSummary, SecretString), CoreError> {
        let CreateToken { name, role, destructive, clusters, expires, owner: _ } = wanted;
        names::check_name(&name).map_err(|why| Problem::field("name", why))?;
        let now = self.clock.now();
        let expires_at = expires.end(now).map_err(|why| Problem::field("expires", why))?;
        if let Some(most) = maker.actor.ends_at().filter(|most| expires_at.is_none_or(|end| end > *most)) {
            let why = format!(
                "The new token must not outlive the token that creates it, which expires on {}",
                most.to_utc_text()
            );
            return Err(Problem::field("expires", why).into());
        }
        let rights = self.rights_of(&owner).await?;
        let names = self.names_of(&clusters, &rights).await?;
        let scope = TokenScope { role: Role::Admin, clusters: clusters.clone() };
        let most = Rights { token: Some(scope), ..rights }.most().min(maker.most);
        if role > most {
            let there = if clusters.is_empty() { "" } else { " in these clusters" };
            let why = format!(
                "The highest role of {}{there} is {most}; a token's role cannot exceed its owner's",
                owner.name
            );
            return Err(Problem::field("role", why).into());
        }
        let person =
            if owner.kind.logs_in() { Some(owner.id.clone()) } else { self.person_behind(maker.actor).await? };
        let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random::bytes::<32>()));
        let row = TokenRow {
            id: TokenId::from_random(random::bytes()),
            name,
            owner: owner.id.clone(),
            role,
            clusters,
            destructive,
            cli: maker.cli,
            hash: random::sha256_hex(&token),
            created_at: now,
            made_by: maker.actor.label(),
            person,
            expires_at,
            last_used: None,
            last_source: String::new(),
            revoked_at: None,
            refused: String::new(),
        };
        let mut tx = self.store.begin().await?;
        tx.insert_token(&row).await?;
        let detail = created_words(&row, &owner, &names);
        AuditDraft::by(maker.actor, "token.create", &row.name).detail(&detail).write(&mut tx, now).await?;
        tx.commit().await?;
        let summary = summary(row, &[owner]).ok_or_else(|| CoreError::internal("the new token has no owner"))?;
        Ok((summary, SecretString::from(token)))
    }

    /// The names of the clusters that a token will be for; its owner, who has `rights`, has to see them.
    async fn names_of(&self, clusters: &[ClusterId], rights: &Rights) -> Result<Vec<String>, CoreError> {
        if clusters.len() > CLUSTERS_MAX {
            let why =
                format!("A token can be limited to at most {CLUSTERS_MAX} clusters; select none to allow all clusters");
            return Err(Problem::field("clusters", why).into());
        }
        let (mut names, mut wrong) = (Vec::new(), Vec::new());
        for (at, cluster) in clusters.iter().enumerate() {
            let mut at_cluster = |message| wrong.push(FieldError { field: format!("clusters.{at}"), message });
            match self.store.cluster(cluster).await?.filter(|_| rights.sees(cluster)) {
                _ if clusters.iter().take(at).any(|other| other == cluster) => {
                    at_cluster(format!("The cluster {cluster} is listed twice"));
                }
                Some(record) => names.push(record.name),
                None => at_cluster(format!("Cluster {cluster} not found, or not visible to the token's owner")),
            }
        }
        if wrong.is_empty() { Ok(names) } else { Err(Problem::invalid(wrong).into()) }
    }

    /// Best effort: a full disk must not lock scripts out that only read.
    async fn note_use(&self, token: &TokenId, source: &str) {
        let noted = async {
            let mut tx = self.store.begin().await?;
            tx.set_token_used(token, source, self.clock.now()).await?;
            tx.commit().await
        };
        if let Err(error) = noted.await {
            tracing::warn!(error = %error, "cannot record the last use of a token");
        }
    }

    /// Writes that a dead token was used, the first time after it died: a script that goes on must not fill the trail.
    async fn note_refusal(&self, sent: &Sent, dead: Dead, source: &str) {
        let Sent { token, owner, .. } = sent;
        if token.refused == dead.word() {
            return;
        }
        let noted = async {
            let mut tx = self.store.begin().await?;
            if tx.set_token_refused(&token.id, dead.word()).await? {
                let draft = AuditDraft::of(&token_label(&token.name, &owner.name), source, "token.use", &token.name);
                let draft = draft.outcome(AuditOutcome::Denied).detail(&dead.problem(token).title);
                draft.write(&mut tx, self.clock.now()).await?;
            }
            Ok::<_, CoreError>(tx.commit().await?)
        };
        if let Err(error) = noted.await {
            tracing::warn!(error = %error, "cannot record the use of an inactive token");
        }
    }
}

/// `operator for ci, only in orders, until 2027-02-27 …, destructive`, as the row of the trail says it.
fn created_words(token: &TokenRow, owner: &UserRow, clusters: &[String]) -> String {
    let mut words = format!("{} for {}", token.role, owner.name);
    if !clusters.is_empty() {
        words.push_str(&format!(", only in {}", clusters.join(" and ")));
    }
    match token.expires_at {
        Some(end) => words.push_str(&format!(", until {}", end.to_utc_text())),
        None => words.push_str(", no expiry"),
    }
    if token.destructive {
        words.push_str(", destructive");
    }
    words
}

fn summary(row: TokenRow, users: &[UserRow]) -> Option<TokenSummary> {
    let owner = users.iter().find(|user| user.id == row.owner)?.name.clone();
    let TokenRow {
        id, name, role, clusters, destructive, created_at, made_by, expires_at, last_used, last_source, ..
    } = row;
    Some(TokenSummary {
        id,
        name,
        owner,
        role,
        clusters,
        destructive,
        created_at,
        made_by,
        expires_at,
        last_used,
        last_source,
    })
}
