//! Who is asking: the request's context on the server, the session's state in the page.
//!
//! Invariant: server functions learn the actor from `RequestContext` and from nowhere else; what a page hides by
//! `Session::may` the server refuses all the same. Cookies live in the server crate, behind `SessionPort`.

use crate::rpc;
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{Action, ClusterId, Rights, Role, Scope, users::SessionInfo};
use serde::{Deserialize, Serialize};
use std::fmt;

#[cfg(feature = "ssr")]
pub use request::*;

/// A secret on its way from a form to the server; its `Debug` shows nothing, and it is never in an answer.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretInput(String);

impl SecretInput {
    /// Wraps what was typed.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The value for the service layer.
    #[cfg(feature = "ssr")]
    pub fn into_secret(self) -> secrecy::SecretString {
        self.0.into()
    }
}

impl fmt::Debug for SecretInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretInput(…)")
    }
}

/// The logged-in person as the page knows it.
#[derive(Clone, Copy)]
pub(crate) struct Session {
    info: RwSignal<Option<SessionInfo>>,
    /// The server said that it is over; the page stays readable until the person logs in again.
    ended: RwSignal<bool>,
}

impl Session {
    /// Takes the session that the server rendered the page for.
    pub(crate) fn provide() -> Self {
        let initial = SharedValue::new(initial_session).into_inner();
        let session = Self { info: RwSignal::new(initial), ended: RwSignal::new(false) };
        provide_context(session);
        session
    }

    /// The session of this page.
    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Whether somebody is logged in.
    pub(crate) fn is_active(self) -> bool {
        self.info.with_untracked(Option::is_some) && !self.ended.get_untracked()
    }

    /// Whether the page was rendered for somebody.
    pub(crate) fn has_user(self) -> bool {
        self.info.with(Option::is_some)
    }

    /// Whether the session ended while the page was open.
    pub(crate) fn has_ended(self) -> bool {
        self.ended.get()
    }

    /// The user's name; empty when nobody is logged in.
    pub(crate) fn name(self) -> String {
        self.info.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone()))
    }

    /// The user's role, if somebody is logged in.
    pub(crate) fn role(self) -> Option<Role> {
        self.info.with(|s| s.as_ref().map(|s| s.role))
    }

    /// Whether the button for `action` is worth showing, where it is about the whole console.
    pub(crate) fn can(self, action: Action) -> bool {
        self.allows(action, &Scope::Global)
    }

    /// The same about one cluster, or about what belongs to none.
    pub(crate) fn can_in(self, cluster: Option<&ClusterId>, action: Action) -> bool {
        self.allows(action, &cluster.map_or(Scope::Global, |cluster| Scope::Cluster(cluster.clone())))
    }

    /// The role that counts for what belongs to `cluster`, or to none.
    pub(crate) fn role_in(self, cluster: Option<&ClusterId>) -> Option<Role> {
        let rights = self.rights()?;
        cluster.map_or(Some(rights.role), |cluster| rights.role_in(cluster))
    }

    fn allows(self, action: Action, scope: &Scope) -> bool {
        self.rights().is_some_and(|rights| rights.allows(action, scope))
    }

    /// What the user may: where, and with which keys.
    pub(crate) fn rights(self) -> Option<Rights> {
        self.info.with(|s| {
            let s = s.as_ref()?;
            let (clusters, key_rules) = (s.clusters.clone(), s.key_rules.clone());
            Some(Rights { clusters, key_rules, ..Rights::from_role(s.role) })
        })
    }

    /// Whether the user has a second factor.
    pub(crate) fn has_second_factor(self) -> bool {
        self.info.with(|s| s.as_ref().is_some_and(|s| s.second_factor))
    }

    /// Whether the user has a password; without one, a provider proves who it is.
    pub(crate) fn has_password(self) -> bool {
        self.info.with(|s| s.as_ref().is_none_or(|s| s.password))
    }

    /// The user has a second factor from now on, or none any more.
    pub(crate) fn set_second_factor(self, enabled: bool) {
        self.info.update(|s| {
            if let Some(s) = s {
                s.second_factor = enabled;
            }
        });
    }

    /// The server said that the session is over. A refused login ends nothing, and neither does a request that was under way while the
    /// session took a new id: so it is asked once more.
    pub(crate) fn recheck(self) {
        spawn_local(async move {
            self.confirm_ended().await;
        });
    }

    /// Asks whether the session is over, and has the page say so if it is. No answer ends nothing.
    pub(crate) async fn confirm_ended(self) -> bool {
        let ended = self.query_ended().await;
        // Where nobody was logged in, nothing ended.
        if ended && self.info.with_untracked(Option::is_some) {
            let _ = self.ended.try_set(true);
        }
        ended
    }

    /// Asks whether the session is over, or the browser's is somebody else's by now, and leaves the page as it is.
    pub(crate) async fn query_ended(self) -> bool {
        let Some(user) = self.info.with_untracked(|s| s.as_ref().map(|s| s.user.clone())) else { return true };
        let current = rpc::access::current_session().await;
        current.is_ok_and(|current| current.is_none_or(|current| current.user != user))
    }
}

#[cfg(feature = "ssr")]
fn initial_session() -> Option<SessionInfo> {
    use_context::<RequestContext>()?.actor.map(|actor| actor.session_info())
}

#[cfg(not(feature = "ssr"))]
fn initial_session() -> Option<SessionInfo> {
    None
}

#[cfg(feature = "ssr")]
mod request {
    use crate::error::AppError;
    use leptos::prelude::*;
    use quorate_core::{Console, KnownBrowser, LoggedIn, LoginOutcome, PendingLogin, actor::Actor};
    use quorate_domain::{Problem, ProblemKind, SessionId, Timestamp, users::LoginStep};
    use std::sync::Arc;

    /// What the cookie layer does when a server function asks for it.
    #[async_trait::async_trait]
    pub trait SessionPort: Send + Sync {
        /// Starts a session with a new id.
        async fn log_in(&self, user: LoggedIn) -> Result<(), Problem>;
        /// Keeps a login that lacks its second factor, with a new id.
        async fn set_pending_login(&self, pending: PendingLogin) -> Result<(), Problem>;
        /// The login of this request that lacks its second factor.
        fn pending_login(&self) -> Option<PendingLogin>;
        /// Why the last login through a provider failed in this browser.
        async fn sso_error(&self) -> Result<Option<Problem>, Problem>;
        /// Who was logged in with this browser before.
        async fn known_browser(&self) -> Result<Option<KnownBrowser>, Problem>;
        /// What lists call this session.
        fn public_id(&self) -> Option<SessionId>;
        /// Ends this session.
        async fn log_out(&self) -> Result<(), Problem>;
        /// Notes until when destructive operations need no new password; the session goes on under a new id.
        async fn set_reauthenticated(&self, until: Timestamp) -> Result<(), Problem>;
    }

    /// One request, as pages and server functions see it. The server provides it by context for both.
    #[derive(Clone)]
    pub struct RequestContext {
        /// The service layer.
        pub console: Console,
        /// Who asks; none before login.
        pub actor: Option<Actor>,
        /// The cookie's session.
        pub session: Arc<dyn SessionPort>,
        /// The client's address, for throttling and audit rows.
        pub source: String,
    }

    impl RequestContext {
        /// Goes as far as was proved: into a session, or halfway to one.
        ///
        /// # Errors
        /// The session could not be kept.
        pub(crate) async fn apply_login(&self, outcome: LoginOutcome) -> Result<LoginStep, AppError> {
            let step = outcome.step();
            match outcome {
                LoginOutcome::Complete(user) => self.session.log_in(user).await?,
                LoginOutcome::Pending(pending) => self.session.set_pending_login(pending).await?,
            }
            Ok(step)
        }

        /// The login that is halfway.
        ///
        /// # Errors
        /// `Unauthenticated` without one.
        pub(crate) fn pending_login(&self) -> Result<PendingLogin, AppError> {
            let timed_out = || Problem::new(ProblemKind::Unauthenticated, "Login timed out. Log in again");
            Ok(self.session.pending_login().ok_or_else(timed_out)?)
        }
    }

    /// Puts `context` where pages and server functions find it.
    pub fn provide(context: RequestContext) {
        provide_context(context);
    }

    /// The context of this request.
    ///
    /// # Errors
    /// `Internal` when the server did not provide it.
    pub(crate) fn request() -> Result<RequestContext, AppError> {
        use_context()
            .ok_or_else(|| Problem::new(ProblemKind::Internal, "Internal error: missing request context").into())
    }

    /// The service layer and who asks it.
    ///
    /// # Errors
    /// `Unauthenticated` when nobody is logged in.
    pub(crate) fn caller() -> Result<(Console, Actor), AppError> {
        let context = request()?;
        let actor = context.actor.ok_or_else(|| {
            AppError::from(Problem::new(
                ProblemKind::Unauthenticated,
                "You are not logged in, or your session has ended",
            ))
        })?;
        Ok((context.console, actor))
    }

    /// Whether this request is a form that the browser posted by itself.
    pub(crate) fn is_native_form_post() -> bool {
        use_context::<http::request::Parts>().is_some_and(|parts| {
            let accept = parts.headers.get(http::header::ACCEPT).and_then(|accept| accept.to_str().ok());
            parts.method == http::Method::POST && accept.is_some_and(|accept| accept.contains("text/html"))
        })
    }

    /// After a form that was posted without wasm, goes to `path`; with wasm the page does that itself.
    pub(crate) fn redirect_form(path: &str) {
        if is_native_form_post() {
            leptos_axum::redirect(path);
        }
    }
}
