//! Browser sessions: the session cookie, the timeouts, and the lookup of the logged-in user.
//!
//! A session expires 30 minutes after the last request that a person caused, and after 12 hours at most. Its
//! ID is rotated at login and at every reauthentication. Every request looks it up in the database, so revocation takes
//! effect immediately. `core` decides whether the user is still valid.
//!
//! A login that waits for its second factor has no actor, and its session ID is rotated too. A session row is created
//! only after a correct password or single sign-on. State for unauthenticated browsers is in signed cookies (`jar`).

pub mod jar;
pub mod store;

use crate::api::problem::ApiProblem;
use crate::http::peer::client_address;
use crate::http::public_url::PublicUrl;
use crate::state::AppState;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::header;
use jar::{CookieKind, Jar};
use quorate_core::actor::Actor;
use quorate_core::auth::sessions::describe_user_agent;
use quorate_core::error::CoreError;
use quorate_core::{AuthenticatedUser, Console, KnownBrowser, OidcAttempt, PendingLogin};
use quorate_domain::{Problem, ProblemKind, SessionId, Timestamp, UserId};
use serde::{Deserialize, Serialize};
use store::DbSessionStore;
use tower_sessions::cookie::SameSite;
use tower_sessions::{Expiry, Session, SessionManagerLayer};

pub const IDLE_TIMEOUT_MILLIS: i64 = 30 * 60 * 1000;
pub const MAX_LIFETIME_MILLIS: i64 = 12 * 60 * 60 * 1000;
/// The minimum interval between database writes of a session's `last_seen` time.
const LAST_SEEN_WRITE_INTERVAL_MILLIS: u64 = 60_000;
/// The paths that open pages poll. They do not reset the idle timeout, unless the page reports a person's input.
const BACKGROUND_PATHS: [&str; 12] = [
    "/events",
    "/rpc/activity_sample",
    "/rpc/alerts",
    "/rpc/channels",
    "/rpc/cluster_charts",
    "/rpc/cluster_figures",
    "/rpc/cluster_findings",
    "/rpc/cluster_links",
    "/rpc/fleet_findings",
    "/rpc/key_index",
    "/rpc/keys_page",
    "/rpc/list_clusters",
];
/// The key of the `Login` in a session's data.
pub(crate) const LOGIN_KEY: &str = "login";
/// The key of the `PendingLogin` in a session's data. A session never has both this key and `LOGIN_KEY`.
const PENDING_LOGIN_KEY: &str = "halfway";
/// The maximum length of a single sign-on error message that is stored in a cookie.
const MAX_ERROR_CHARS: usize = 500;

/// The cookie's name over HTTPS. The `__Host-` prefix makes browsers accept it only from this exact host, over TLS.
pub const SECURE_COOKIE_NAME: &str = "__Host-quorate";
/// The prefix of the cookie's name over plain HTTP. The port is appended because browsers share cookies between ports,
/// so two consoles on one host would log each other out.
pub const PLAIN_COOKIE_PREFIX: &str = "quorate-";

/// The data of an authenticated session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The stable ID that session lists and event streams use. It survives rotation of the cookie's ID.
    #[serde(rename = "listed")]
    pub public_id: SessionId,
    pub user: UserId,
    /// The user's authentication epoch at login. The session ends when the user's epoch changes.
    pub auth_epoch: i64,
    #[serde(rename = "born")]
    pub logged_in_at: Timestamp,
    /// The time of the last request, accurate to `LAST_SEEN_WRITE_INTERVAL_MILLIS`.
    #[serde(rename = "seen")]
    pub last_seen: Timestamp,
    /// When the last reauthentication expires.
    pub reauthenticated_until: Option<Timestamp>,
    /// The client's address at login.
    #[serde(default)]
    pub source: String,
    /// A short description of the browser.
    #[serde(default)]
    pub browser: String,
}

/// Request extension: the session's pending login, if any.
#[derive(Clone, Debug)]
pub struct SessionPendingLogin(pub Option<PendingLogin>);

/// Request extension: the session's public ID, if a user is logged in.
#[derive(Clone, Debug)]
pub struct PublicSessionId(pub Option<SessionId>);

/// Request extension: the actor that the session cookie authenticates, if any.
#[derive(Clone, Debug)]
pub struct SessionActor(pub Option<Actor>);

impl SessionActor {
    /// Returns the actor, or `Unauthenticated` if there is none.
    pub fn require(self) -> Result<Actor, Problem> {
        self.0.ok_or_else(not_logged_in)
    }
}

/// The error for a request without a valid session.
pub fn not_logged_in() -> Problem {
    Problem::new(ProblemKind::Unauthenticated, "You are not logged in, or the session ended")
}

/// The session cookie layer.
///
/// The cookie is `SameSite=Lax` rather than `Strict`, so that a link from a chat opens its page instead of the login
/// page. `http::csrf` blocks the requests that `Lax` allows, including read-only server functions.
pub fn layer(console: Console, url: &PublicUrl) -> SessionManagerLayer<DbSessionStore> {
    SessionManagerLayer::new(DbSessionStore::new(console))
        .with_name(cookie_name(url))
        .with_secure(url.is_https())
        .with_http_only(true)
        .with_same_site(SameSite::Lax)
        .with_path("/")
        .with_expiry(Expiry::OnSessionEnd)
}

fn cookie_name(url: &PublicUrl) -> String {
    if url.is_https() { SECURE_COOKIE_NAME.to_owned() } else { format!("{PLAIN_COOKIE_PREFIX}{}", url.port()) }
}

/// Middleware that resolves the cookie to an actor and records the session's activity.
pub async fn load(State(state): State<AppState>, mut request: Request, next: Next) -> Response {
    let Some(session) = request.extensions().get::<Session>().cloned() else {
        return ApiProblem(Problem::new(ProblemKind::Internal, "Sessions are not configured for this route"))
            .into_response();
    };
    let source = client_address(request.extensions());
    let is_activity = match request.headers().get(quorate_app::rpc::USER_ACTIVE_HEADER) {
        Some(value) => value == "true",
        None => !BACKGROUND_PATHS.contains(&request.uri().path()),
    };
    let lookup = async {
        let (actor, public_id) = current_actor(&state.console, &session, &source, is_activity).await?.unzip();
        let pending = if actor.is_none() {
            session.get::<PendingLogin>(PENDING_LOGIN_KEY).await.map_err(session_error)?
        } else {
            None
        };
        Ok::<_, CoreError>((SessionActor(actor), PublicSessionId(public_id), SessionPendingLogin(pending)))
    };
    match lookup.await {
        Ok((actor, public_id, pending)) => {
            request.extensions_mut().insert(actor);
            request.extensions_mut().insert(public_id);
            request.extensions_mut().insert(pending);
            next.run(request).await
        }
        Err(error) => ApiProblem::from(error).into_response(),
    }
}

async fn current_actor(
    console: &Console,
    session: &Session,
    source: &str,
    is_activity: bool,
) -> Result<Option<(Actor, SessionId)>, CoreError> {
    let Some(login) = session.get::<Login>(LOGIN_KEY).await.map_err(session_error)? else { return Ok(None) };
    let actor = actor_for_login(console, &login, source).await?;
    if actor.is_none() {
        session.flush().await.map_err(session_error)?;
    } else if is_activity && console.now().since(login.last_seen) >= LAST_SEEN_WRITE_INTERVAL_MILLIS {
        record_activity(console, session).await;
    }
    Ok(actor.map(|actor| (actor, login.public_id)))
}

/// Records the session's activity. A failure is logged and otherwise ignored.
///
/// This writes to the store directly. The session layer would save a modified session after the response is built, and
/// would return an empty response instead if the database were unwritable.
async fn record_activity(console: &Console, session: &Session) {
    let Some(id) = session.id() else { return };
    if let Err(error) = store::record_activity(console, &id).await {
        tracing::warn!(error = quorate_core::error::chain(&error), "cannot record session activity");
    }
}

async fn actor_for_login(console: &Console, login: &Login, source: &str) -> Result<Option<Actor>, CoreError> {
    if console.now() >= login.logged_in_at.plus_millis(MAX_LIFETIME_MILLIS) {
        return Ok(None);
    }
    console.auth.actor_for_session(&login.user, login.auth_epoch, login.reauthenticated_until, source).await
}

/// Whether a stream's session is still valid, even after ID rotation, and its user still has the rights of
/// `original_actor`.
pub async fn is_session_still_valid(
    console: &Console,
    session: &SessionId,
    original_actor: &Actor,
) -> Result<bool, CoreError> {
    let Some(data) = console.auth.session_by_public_id(session).await? else { return Ok(false) };
    let Some(login) = store::decode_login(&data) else { return Ok(false) };
    let current = actor_for_login(console, &login, &original_actor.source).await?;
    Ok(current.is_some_and(|current| current.rights == original_actor.rights))
}

fn session_error(error: tower_sessions::session::Error) -> CoreError {
    let Some(reason) = store::backend_error_message(&error) else {
        return CoreError::internal_with_source("cannot save the session", error);
    };
    Problem::new(ProblemKind::Unavailable, "Session storage is temporarily unavailable").with_detail(reason).into()
}

/// Gives server functions access to their request's session.
#[derive(Clone)]
pub struct SessionHandle {
    session: Session,
    jar: Jar,
    console: Console,
    public_id: Option<SessionId>,
    pending_login: Option<PendingLogin>,
    source: String,
    browser: String,
}

impl SessionHandle {
    /// Returns `None` if the session layers did not run for this request.
    pub fn from_parts(parts: &http::request::Parts, console: Console) -> Option<Self> {
        let extensions = &parts.extensions;
        let agent = parts.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        Some(Self {
            session: extensions.get::<Session>()?.clone(),
            jar: extensions.get::<Jar>()?.clone(),
            console,
            public_id: extensions.get::<PublicSessionId>().and_then(|public_id| public_id.0.clone()),
            pending_login: extensions.get::<SessionPendingLogin>().and_then(|pending| pending.0.clone()),
            source: client_address(extensions),
            browser: describe_user_agent(agent),
        })
    }

    /// Returns the login that is waiting for its second factor, if any.
    pub fn pending_login(&self) -> Option<PendingLogin> {
        self.pending_login.clone()
    }

    /// Returns the verified known-browser cookie, which shows that a user has logged in from this browser before.
    pub async fn known_browser(&self) -> Result<Option<KnownBrowser>, Problem> {
        let Some(text) = self.jar.raw_value(CookieKind::KnownBrowser) else { return Ok(None) };
        Ok(self.console.auth.known_browser(&text).await?)
    }

    /// Returns the error from this browser's last single sign-on attempt.
    pub async fn sso_error(&self) -> Result<Option<Problem>, Problem> {
        Ok(self.jar.read(&self.console, CookieKind::SsoError).await?)
    }

    /// Stores a single sign-on attempt in a cookie until the provider's callback. Fails if the attempt is too large for
    /// a cookie.
    pub async fn store_sso_attempt(&self, attempt: &OidcAttempt) -> Result<(), Problem> {
        self.jar.remove(CookieKind::SsoError);
        if self.jar.store(&self.console, CookieKind::SsoAttempt, attempt).await? {
            return Ok(());
        }
        Err(Problem::new(ProblemKind::Invalid, "The redirect URL is too long; start again from the login page"))
    }

    /// Removes and returns the attempt that matches `state`, so that it can be used only once.
    pub async fn take_sso_attempt(&self, state: &str) -> Result<Option<OidcAttempt>, Problem> {
        let stored: Option<OidcAttempt> = self.jar.read(&self.console, CookieKind::SsoAttempt).await?;
        let attempt = stored.filter(|attempt| attempt.matches_state(state));
        if attempt.is_some() {
            self.jar.remove(CookieKind::SsoAttempt);
        }
        Ok(attempt)
    }

    /// Stores a single sign-on error in a cookie, for the login page to show.
    pub async fn store_sso_error(&self, problem: &Problem) -> Result<(), Problem> {
        let truncate = |text: &str| text.chars().take(MAX_ERROR_CHARS).collect::<String>();
        let truncated = Problem::new(problem.kind, truncate(&problem.title)).with_detail(truncate(&problem.detail));
        self.jar.store(&self.console, CookieKind::SsoError, &truncated).await?;
        Ok(())
    }

    /// Returns the ID under which this session appears in session lists.
    pub fn public_id(&self) -> Option<SessionId> {
        self.public_id.clone()
    }

    /// Stores a pending login under a new session ID.
    pub async fn start_pending_login(&self, pending: PendingLogin) -> Result<(), Problem> {
        self.replace(PENDING_LOGIN_KEY, pending).await
    }

    /// Starts a session under a new ID, which invalidates the ID that the browser sent. Also marks the browser as known
    /// for later logins.
    pub async fn start(&self, logged_in: AuthenticatedUser) -> Result<(), Problem> {
        let now = self.console.now();
        let browser_cookie = self.console.auth.remember_browser(&logged_in).await?;
        let AuthenticatedUser { user, auth_epoch, reauthenticated_until } = logged_in;
        let (source, browser) = (self.source.clone(), self.browser.clone());
        let public_id = store::new_public_id();
        let login = Login {
            public_id,
            user,
            auth_epoch,
            logged_in_at: now,
            last_seen: now,
            reauthenticated_until,
            source,
            browser,
        };
        self.replace(LOGIN_KEY, login).await?;
        self.jar.set_signed(CookieKind::KnownBrowser, &browser_cookie);
        self.jar.remove(CookieKind::SsoError);
        Ok(())
    }

    /// Rotates the session ID and replaces all session data with `value`.
    async fn replace(&self, key: &str, value: impl Serialize) -> Result<(), Problem> {
        let save = async {
            self.session.cycle_id().await?;
            self.session.clear().await;
            self.session.insert(key, value).await?;
            self.session.save().await
        };
        save.await.map_err(|error| session_error(error).into())
    }

    /// Ends the session and clears the browser storage that its pages used.
    pub async fn end(&self) -> Result<(), Problem> {
        self.jar.clear_storage();
        self.session.flush().await.map_err(|error| Problem::from(session_error(error)))?;
        self.jar.end_session();
        Ok(())
    }

    /// Records when the reauthentication expires. Also rotates the session ID, so that a stolen ID does not gain the
    /// reauthentication. Fails if the session has ended in the meantime.
    pub async fn record_reauthentication(&self, until: Timestamp) -> Result<(), Problem> {
        let login = self.session.get::<Login>(LOGIN_KEY).await.map_err(|error| Problem::from(session_error(error)))?;
        let ended = || Problem::new(ProblemKind::Unauthenticated, "The session ended");
        let login = Login { reauthenticated_until: Some(until), ..login.ok_or_else(ended)? };
        let old_id = self.session.id().ok_or_else(ended)?;
        let renewed = store::rotate_id(&self.console, &old_id, &login).await;
        let renewed = renewed.map_err(|error| Problem::from(session_error(error.into())))?;
        self.jar.renew_session(&renewed.ok_or_else(ended)?);
        Ok(())
    }
}
