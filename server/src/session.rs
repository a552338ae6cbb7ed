//! Browser sessions: cookie, limits, and who is behind them. Invariant: a session lives 30 minutes after its last
//! request (the event stream is none) and 12 hours at most, gets a new id at login and whenever somebody proves anew who they are, and
//! is looked up in the database on every request, so that ending it counts at once. A login that is halfway is no session: nobody is
//! behind it, and it gets another id, too. There is a row only for whoever has shown a right password, or was vouched for; what
//! browsers of strangers need to keep is in `jar`. Whether a session's user is still good is `core::sessions`' answer.

pub mod jar;
pub mod store;

use crate::{
    api::problem::ApiProblem,
    http::{peer::source_in, public_url::PublicUrl},
    state::AppState,
};
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http::header;
use jar::{Jar, Kept};
use quorate_core::{
    Console, Halfway, KnownBrowser, LoggedIn, OidcAttempt, actor::Actor, auth::sessions::browser_words,
    error::CoreError,
};
use quorate_domain::{Problem, ProblemKind, SessionId, Timestamp, UserId};
use serde::{Deserialize, Serialize};
use store::Sessions;
use tower_sessions::{Expiry, Session, SessionManagerLayer, cookie::SameSite};

/// How long a session lives without a request.
pub const IDLE_MILLIS: i64 = 30 * 60 * 1000;
/// How long a session lives at most.
pub const ABSOLUTE_MILLIS: i64 = 12 * 60 * 60 * 1000;
/// The last request is written down at most this often.
const SEEN_GRAIN_MILLIS: u64 = 60_000;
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
pub(crate) const KEY: &str = "login";
/// The key of a login that is halfway; never beside the other one.
const HALFWAY: &str = "halfway";
/// The most characters of the words for why a login failed that a browser keeps.
const REFUSAL_MAX: usize = 500;

/// The cookie's name over TLS: browsers take it from this very host over TLS only.
pub const SECURE_COOKIE: &str = "__Host-quorate";
/// How the cookie's name begins on loopback; the port follows, because browsers do not tell ports apart and two
/// consoles on one machine would log each other out.
pub const PLAIN_COOKIE: &str = "quorate-";

/// What a session holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// What lists and streams know it by, whatever its id is.
    pub listed: SessionId,
    /// Whose it is.
    pub user: UserId,
    /// Ends with the user's epoch.
    pub auth_epoch: i64,
    /// When the login was.
    pub born: Timestamp,
    /// Last request, by the grain.
    pub seen: Timestamp,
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
pub struct HalfwayIn(pub Option<Halfway>);

/// What lists call the session of this request, if somebody is logged in.
#[derive(Clone, Debug)]
pub struct ListedIn(pub Option<SessionId>);

/// The actor behind the cookie of this request, if any.
#[derive(Clone, Debug)]
pub struct SessionActor(pub Option<Actor>);

impl SessionActor {
    /// Who it is.
    ///
    /// # Errors
    /// Nobody is logged in.
    pub fn known(self) -> Result<Actor, Problem> {
        self.0.ok_or_else(not_logged_in)
    }
}

/// What is answered to nobody.
pub fn not_logged_in() -> Problem {
    Problem::new(ProblemKind::Unauthenticated, "You are not logged in, or the session ended")
}

/// The cookie layer. `Lax` and not `Strict`, so that a link to an operation in a chat opens that page instead of the
/// login; what `Lax` leaves open is closed by `http::csrf`, for reading server functions too.
pub fn layer(console: Console, url: &PublicUrl) -> SessionManagerLayer<Sessions> {
    SessionManagerLayer::new(Sessions::new(console))
        .with_name(cookie_name(url))
        .with_secure(url.https())
        .with_http_only(true)
        .with_same_site(SameSite::Lax)
        .with_path("/")
        .with_expiry(Expiry::OnSessionEnd)
}

fn cookie_name(url: &PublicUrl) -> String {
    if url.https() { SECURE_COOKIE.to_owned() } else { format!("{PLAIN_COOKIE}{}", url.port()) }
}

/// Finds the actor behind the cookie and notes that the session is in use.
pub async fn load(State(state): State<AppState>, mut request: Request, next: Next) -> Response {
    let Some(session) = request.extensions().get::<Session>().cloned() else {
        return ApiProblem(Problem::new(ProblemKind::Internal, "Sessions are not configured for this route"))
            .into_response();
    };
    let source = source_in(request.extensions());
    let counts = !BACKGROUND_PATHS.contains(&request.uri().path());
    let found = async {
        let (actor, listed) = current(&state.console, &session, &source, counts).await?.unzip();
        let halfway = if actor.is_none() { session.get::<Halfway>(HALFWAY).await.map_err(broken)? } else { None };
        Ok::<_, CoreError>((SessionActor(actor), ListedIn(listed), HalfwayIn(halfway)))
    };
    match found.await {
        Ok((actor, listed, halfway)) => {
            request.extensions_mut().insert(actor);
            request.extensions_mut().insert(listed);
            request.extensions_mut().insert(halfway);
            next.run(request).await
        }
        Err(error) => ApiProblem::from(error).into_response(),
    }
}

async fn current(
    console: &Console,
    session: &Session,
    source: &str,
    counts: bool,
) -> Result<Option<(Actor, SessionId)>, CoreError> {
    let Some(login) = session.get::<Login>(KEY).await.map_err(broken)? else { return Ok(None) };
    let actor = actor_of(console, &login, source).await?;
    if actor.is_none() {
        session.flush().await.map_err(broken)?;
    } else if counts && console.now().since(login.seen) >= SEEN_GRAIN_MILLIS {
        note_seen(console, session).await;
    }
    Ok(actor.map(|actor| (actor, login.listed)))
}

/// Notes that the session is in use. A database that cannot be written just now costs the note and not the page: the layer
/// would save a changed session after the answer is made, and give an empty one instead when that fails.
async fn note_seen(console: &Console, session: &Session) {
    let Some(id) = session.id() else { return };
    if let Err(error) = store::note_seen(console, &id).await {
        tracing::warn!(error = quorate_core::error::chain(&error), "cannot record session activity");
    }
}

async fn actor_of(console: &Console, login: &Login, source: &str) -> Result<Option<Actor>, CoreError> {
    if console.now() >= login.born.plus_millis(ABSOLUTE_MILLIS) {
        return Ok(None);
    }
    console.auth.actor_for_session(&login.user, login.auth_epoch, login.reauthenticated_until, source).await
}

/// Whether the session that a stream was opened with is still good, whatever its id is by now, and its user may what `then` says.
pub async fn still_good(console: &Console, session: &SessionId, then: &Actor) -> Result<bool, CoreError> {
    let Some(data) = console.auth.listed_session(session).await? else { return Ok(false) };
    match store::login_in(&data) {
        Some(login) => {
            let now = actor_of(console, &login, &then.source).await?;
            Ok(now.is_some_and(|now| now.rights == then.rights))
        }
        None => Ok(false),
    }
}

fn broken(error: tower_sessions::session::Error) -> CoreError {
    let Some(reason) = store::out_of_reach(&error) else {
        return CoreError::caused("cannot save the session", error);
    };
    Problem::new(ProblemKind::Unavailable, "Session storage is temporarily unavailable").with_detail(reason).into()
}

/// What server functions may do to the session of their request.
#[derive(Clone)]
pub struct Port {
    session: Session,
    jar: Jar,
    console: Console,
    listed: Option<SessionId>,
    halfway: Option<Halfway>,
    source: String,
    browser: String,
}

impl Port {
    /// The port of the request with this head.
    pub fn of(parts: &http::request::Parts, console: Console) -> Option<Self> {
        let extensions = &parts.extensions;
        let agent = parts.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        Some(Self {
            session: extensions.get::<Session>()?.clone(),
            jar: extensions.get::<Jar>()?.clone(),
            console,
            listed: extensions.get::<ListedIn>().and_then(|listed| listed.0.clone()),
            halfway: extensions.get::<HalfwayIn>().and_then(|halfway| halfway.0.clone()),
            source: source_in(extensions),
            browser: browser_words(agent),
        })
    }

    /// The login of this request that is halfway.
    pub fn halfway(&self) -> Option<Halfway> {
        self.halfway.clone()
    }

    /// Who was logged in with this browser before.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn known(&self) -> Result<Option<KnownBrowser>, Problem> {
        let Some(text) = self.jar.text(Kept::Known) else { return Ok(None) };
        Ok(self.console.auth.known_browser(&text).await?)
    }

    /// Why the last login through a provider failed.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn refused(&self) -> Result<Option<Problem>, Problem> {
        Ok(self.jar.read(&self.console, Kept::Refused).await?)
    }

    /// Lets the browser keep a login that goes to a provider until the way back.
    ///
    /// # Errors
    /// The storage failed, or there is too much to keep.
    pub async fn begin_attempt(&self, attempt: &OidcAttempt) -> Result<(), Problem> {
        self.jar.forget(Kept::Refused);
        if self.jar.keep(&self.console, Kept::Attempt, attempt).await? {
            return Ok(());
        }
        Err(Problem::new(ProblemKind::Invalid, "The redirect URL is too long; start again from the login page"))
    }

    /// Takes the login out that an answer with this state belongs to: there is none for the next one.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn take_attempt(&self, state: &str) -> Result<Option<OidcAttempt>, Problem> {
        let kept: Option<OidcAttempt> = self.jar.read(&self.console, Kept::Attempt).await?;
        let attempt = kept.filter(|attempt| attempt.is_of(state));
        if attempt.is_some() {
            self.jar.forget(Kept::Attempt);
        }
        Ok(attempt)
    }

    /// Lets the browser keep why a login through a provider failed, for the page that says so.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn refuse(&self, problem: &Problem) -> Result<(), Problem> {
        let short = |text: &str| text.chars().take(REFUSAL_MAX).collect::<String>();
        let told = Problem::new(problem.kind, short(&problem.title)).with_detail(short(&problem.detail));
        self.jar.keep(&self.console, Kept::Refused, &told).await?;
        Ok(())
    }

    /// What lists call the session of this request.
    pub fn listed(&self) -> Option<SessionId> {
        self.listed.clone()
    }

    /// Keeps a login that is halfway, under a new id.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn begin_halfway(&self, halfway: Halfway) -> Result<(), Problem> {
        self.renew(HALFWAY, halfway).await
    }

    /// Starts a session under a new id; whatever id the browser sent is worth nothing from now on. The browser is known by it later.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn begin(&self, who: LoggedIn) -> Result<(), Problem> {
        let now = self.console.now();
        let known = self.console.auth.remember_browser(&who).await?;
        let LoggedIn { user, auth_epoch } = who;
        let (source, browser) = (self.source.clone(), self.browser.clone());
        let (listed, reauthenticated_until) = (store::new_listed(), None);
        let login = Login { listed, user, auth_epoch, born: now, seen: now, reauthenticated_until, source, browser };
        self.renew(KEY, login).await?;
        self.jar.put(Kept::Known, &known);
        self.jar.forget(Kept::Refused);
        Ok(())
    }

    /// Goes on under a new id with `value` and nothing else.
    async fn renew(&self, key: &str, value: impl Serialize) -> Result<(), Problem> {
        let kept = async {
            self.session.cycle_id().await?;
            self.session.clear().await;
            self.session.insert(key, value).await?;
            self.session.save().await
        };
        kept.await.map_err(|error| broken(error).into())
    }

    /// Ends the session, and takes what its pages left in the browser.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn end(&self) -> Result<(), Problem> {
        self.jar.clear_site();
        self.session.flush().await.map_err(|error| Problem::from(broken(error)))?;
        self.jar.end_session();
        Ok(())
    }

    /// Notes until when the password counts as given again. The session goes on under a new id: whoever had the old one has nothing of
    /// that.
    ///
    /// # Errors
    /// The storage failed, or the session ended meanwhile.
    pub async fn note_reauthenticated(&self, until: Timestamp) -> Result<(), Problem> {
        let login = self.session.get::<Login>(KEY).await.map_err(|error| Problem::from(broken(error)))?;
        let ended = || Problem::new(ProblemKind::Unauthenticated, "The session ended");
        let login = Login { reauthenticated_until: Some(until), ..login.ok_or_else(ended)? };
        let before = self.session.id().ok_or_else(ended)?;
        let renewed = store::renew(&self.console, &before, &login).await;
        let renewed = renewed.map_err(|error| Problem::from(broken(error.into())))?;
        self.jar.renew_session(&renewed.ok_or_else(ended)?);
        Ok(())
    }
}
