//! Browser sessions: cookie, limits, and who is behind them. Invariant: a session lives 30 minutes after its last
//! request (the event stream is none) and 12 hours at most, gets a new id at login and whenever somebody proves anew who they are, and
//! is looked up in the database on every request, so that ending it counts at once. A login that is halfway is no session: nobody is
//! behind it, and it gets another id, too. There is a row only for whoever has shown a right password, or was vouched for; what
//! browsers of strangers need to keep is in `jar`. Whether a session's user is still good is `core::sessions`' answer.

pub mod jar;
pub mod store;

use crate::{
    api::problem::ApiProblem,
    http::{peer::client_address, public_url::PublicUrl},
    state::AppState,
};
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::header;
use jar::{CookieKind, Jar};
use quorate_core::{
    Console, KnownBrowser, LoggedIn, OidcAttempt, PendingLogin, actor::Actor, auth::sessions::describe_user_agent,
    error::CoreError,
};
use quorate_domain::{Problem, ProblemKind, SessionId, Timestamp, UserId};
use serde::{Deserialize, Serialize};
use store::DbSessionStore;
use tower_sessions::{Expiry, Session, SessionManagerLayer, cookie::SameSite};

/// How long a session lives without a request.
pub const IDLE_TIMEOUT_MILLIS: i64 = 30 * 60 * 1000;
/// How long a session lives at most.
pub const MAX_LIFETIME_MILLIS: i64 = 12 * 60 * 60 * 1000;
/// The last request is written down at most this often.
const ACTIVITY_INTERVAL_MILLIS: u64 = 60_000;
/// Open pages repeat these requests without the user, so they do not postpone the idle timeout.
const BACKGROUND_PATHS: [&str; 6] = [
    "/events",
    "/rpc/channels",
    "/rpc/cluster_charts",
    "/rpc/cluster_findings",
    "/rpc/fleet_findings",
    "/rpc/list_clusters",
];
/// The key of a login in a session's data.
pub(crate) const LOGIN_KEY: &str = "login";
/// The key of a login that is halfway; never beside the other one.
const PENDING_LOGIN_KEY: &str = "halfway";
/// The most characters of the words for why a login failed that a browser keeps.
const MAX_ERROR_CHARS: usize = 500;

/// The cookie's name over TLS: browsers take it from this very host over TLS only.
pub const SECURE_COOKIE: &str = "__Host-quorate";
/// How the cookie's name begins on loopback; the port follows, because browsers do not tell ports apart and two
/// consoles on one machine would log each other out.
pub const PLAIN_COOKIE: &str = "quorate-";

/// What a session holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// What lists and streams know it by, whatever its id is.
    #[serde(rename = "listed")]
    pub public_id: SessionId,
    /// Whose it is.
    pub user: UserId,
    /// Ends with the user's epoch.
    pub auth_epoch: i64,
    /// When the login was.
    #[serde(rename = "born")]
    pub logged_in_at: Timestamp,
    /// Last request, by the grain.
    #[serde(rename = "seen")]
    pub last_seen: Timestamp,
    /// Until when the password counts as given again.
    pub reauthenticated_until: Option<Timestamp>,
    /// Where the login came from.
    #[serde(default)]
    pub source: String,
    /// What it came with, in words.
    #[serde(default)]
    pub browser: String,
}

/// The login that is halfway behind the cookie of this request, if any.
#[derive(Clone, Debug)]
pub struct SessionPendingLogin(pub Option<PendingLogin>);

/// What lists call the session of this request, if somebody is logged in.
#[derive(Clone, Debug)]
pub struct PublicSessionId(pub Option<SessionId>);

/// The actor behind the cookie of this request, if any.
#[derive(Clone, Debug)]
pub struct SessionActor(pub Option<Actor>);

impl SessionActor {
    /// Who it is.
    ///
    /// # Errors
    /// Nobody is logged in.
    pub fn require(self) -> Result<Actor, Problem> {
        self.0.ok_or_else(not_logged_in)
    }
}

/// What is answered to nobody.
pub fn not_logged_in() -> Problem {
    Problem::new(ProblemKind::Unauthenticated, "You are not logged in, or the session ended")
}

/// The cookie layer. `Lax` and not `Strict`, so that a link to an operation in a chat opens that page instead of the
/// login; what `Lax` leaves open is closed by `http::csrf`, for reading server functions too.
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
    if url.is_https() { SECURE_COOKIE.to_owned() } else { format!("{PLAIN_COOKIE}{}", url.port()) }
}

/// Finds the actor behind the cookie and notes that the session is in use.
pub async fn load(State(state): State<AppState>, mut request: Request, next: Next) -> Response {
    let Some(session) = request.extensions().get::<Session>().cloned() else {
        return ApiProblem(Problem::new(ProblemKind::Internal, "Sessions are not configured for this route"))
            .into_response();
    };
    let source = client_address(request.extensions());
    let is_activity = !BACKGROUND_PATHS.contains(&request.uri().path());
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
    let actor = actor_of(console, &login, source).await?;
    if actor.is_none() {
        session.flush().await.map_err(session_error)?;
    } else if is_activity && console.now().since(login.last_seen) >= ACTIVITY_INTERVAL_MILLIS {
        record_activity(console, session).await;
    }
    Ok(actor.map(|actor| (actor, login.public_id)))
}

/// Notes that the session is in use. A database that cannot be written just now costs the note and not the page: the layer
/// would save a changed session after the answer is made, and give an empty one instead when that fails.
async fn record_activity(console: &Console, session: &Session) {
    let Some(id) = session.id() else { return };
    if let Err(error) = store::record_activity(console, &id).await {
        tracing::warn!(error = quorate_core::error::chain(&error), "cannot record session activity");
    }
}

async fn actor_of(console: &Console, login: &Login, source: &str) -> Result<Option<Actor>, CoreError> {
    if console.now() >= login.logged_in_at.plus_millis(MAX_LIFETIME_MILLIS) {
        return Ok(None);
    }
    console.auth.actor_for_session(&login.user, login.auth_epoch, login.reauthenticated_until, source).await
}

/// Whether the session that a stream was opened with is still good, whatever its id is by now, and its user may what `then` says.
pub async fn is_still_valid(console: &Console, session: &SessionId, original_actor: &Actor) -> Result<bool, CoreError> {
    let Some(data) = console.auth.listed_session(session).await? else { return Ok(false) };
    match store::decode_login(&data) {
        Some(login) => {
            let current = actor_of(console, &login, &original_actor.source).await?;
            Ok(current.is_some_and(|current| current.rights == original_actor.rights))
        }
        None => Ok(false),
    }
}

fn session_error(error: tower_sessions::session::Error) -> CoreError {
    let Some(reason) = store::backend_message(&error) else {
        return CoreError::caused("cannot save the session", error);
    };
    Problem::new(ProblemKind::Unavailable, "Session storage is temporarily unavailable").with_detail(reason).into()
}

/// What server functions may do to the session of their request.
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
    /// The port of the request with this head.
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

    /// The login of this request that is halfway.
    pub fn pending_login(&self) -> Option<PendingLogin> {
        self.pending_login.clone()
    }

    /// Who was logged in with this browser before.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn known_browser(&self) -> Result<Option<KnownBrowser>, Problem> {
        let Some(text) = self.jar.raw_value(CookieKind::KnownBrowser) else { return Ok(None) };
        Ok(self.console.auth.known_browser(&text).await?)
    }

    /// Why the last login through a provider failed.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn sso_error(&self) -> Result<Option<Problem>, Problem> {
        Ok(self.jar.read(&self.console, CookieKind::SsoError).await?)
    }

    /// Lets the browser keep a login that goes to a provider until the way back.
    ///
    /// # Errors
    /// The storage failed, or there is too much to keep.
    pub async fn store_attempt(&self, attempt: &OidcAttempt) -> Result<(), Problem> {
        self.jar.remove(CookieKind::SsoError);
        if self.jar.store(&self.console, CookieKind::SsoAttempt, attempt).await? {
            return Ok(());
        }
        Err(Problem::new(ProblemKind::Invalid, "The redirect URL is too long; start again from the login page"))
    }

    /// Takes the login out that an answer with this state belongs to: there is none for the next one.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn take_attempt(&self, state: &str) -> Result<Option<OidcAttempt>, Problem> {
        let stored: Option<OidcAttempt> = self.jar.read(&self.console, CookieKind::SsoAttempt).await?;
        let attempt = stored.filter(|attempt| attempt.matches_state(state));
        if attempt.is_some() {
            self.jar.remove(CookieKind::SsoAttempt);
        }
        Ok(attempt)
    }

    /// Lets the browser keep why a login through a provider failed, for the page that says so.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn store_sso_error(&self, problem: &Problem) -> Result<(), Problem> {
        let truncate = |text: &str| text.chars().take(MAX_ERROR_CHARS).collect::<String>();
        let truncated = Problem::new(problem.kind, truncate(&problem.title)).with_detail(truncate(&problem.detail));
        self.jar.store(&self.console, CookieKind::SsoError, &truncated).await?;
        Ok(())
    }

    /// What lists call the session of this request.
    pub fn public_id(&self) -> Option<SessionId> {
        self.public_id.clone()
    }

    /// Keeps a login that is halfway, under a new id.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn start_pending_login(&self, pending: PendingLogin) -> Result<(), Problem> {
        self.replace(PENDING_LOGIN_KEY, pending).await
    }

    /// Starts a session under a new id; whatever id the browser sent is worth nothing from now on. The browser is known by it later.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn start(&self, logged_in: LoggedIn) -> Result<(), Problem> {
        let now = self.console.now();
        let browser_cookie = self.console.auth.remember_browser(&logged_in).await?;
        let LoggedIn { user, auth_epoch } = logged_in;
        let (source, browser) = (self.source.clone(), self.browser.clone());
        let (public_id, reauthenticated_until) = (store::new_public_id(), None);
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

    /// Goes on under a new id with `value` and nothing else.
    async fn replace(&self, key: &str, value: impl Serialize) -> Result<(), Problem> {
        let save = async {
            self.session.cycle_id().await?;
            self.session.clear().await;
            self.session.insert(key, value).await?;
            self.session.save().await
        };
        save.await.map_err(|error| session_error(error).into())
    }

    /// Ends the session, and takes what its pages left in the browser.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn end(&self) -> Result<(), Problem> {
        self.jar.clear_storage();
        self.session.flush().await.map_err(|error| Problem::from(session_error(error)))?;
        self.jar.end_session();
        Ok(())
    }

    /// Notes until when the password counts as given again. The session goes on under a new id: whoever had the old one has nothing of
    /// that.
    ///
    /// # Errors
    /// The storage failed, or the session ended meanwhile.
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
