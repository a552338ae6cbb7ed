//! The caller of a page or of a call. It is the only source of the caller's identity for both.

use crate::edits::{EditLock, Edits, Object};
use crate::http::budget::Budget;
use crate::http::peer::client_address;
use crate::session::{SessionActor, SessionHandle};
use crate::state::AppState;
use http::request::Parts;
use quorate_app::rpc::Backend;
use quorate_core::permit::ActionMarker;
use quorate_core::{Actor, Console, LoginOutcome, PendingLogin, Permit};
use quorate_domain::auth::users::{LoginStep, SessionInfo};
use quorate_domain::edits::EditVersion;
use quorate_domain::{Problem, ProblemKind, Scope, SnapshotId, Timestamp};
use std::sync::OnceLock;

pub(crate) struct RequestContext {
    pub(super) console: Console,
    pub(super) edits: Edits,
    pub(super) budget: Budget,
    /// The caller, or `None` before login.
    pub(super) actor: Option<Actor>,
    pub(super) session: SessionHandle,
    /// The client's address, for rate limiting and the audit log.
    pub(super) source: String,
    /// The page to open after a form that was posted without wasm.
    pub(super) next_page: OnceLock<String>,
}

impl Backend for RequestContext {
    fn session_info(&self) -> Option<SessionInfo> {
        self.actor.as_ref().map(Actor::session_info)
    }

    fn now(&self) -> Timestamp {
        self.console.now()
    }
}

impl RequestContext {
    /// Returns `None` for a request that did not pass through the session layer.
    pub(crate) fn new(state: &AppState, parts: &Parts) -> Option<Self> {
        Some(Self {
            console: state.console.clone(),
            edits: state.edits.clone(),
            budget: state.budget.clone(),
            actor: parts.extensions.get::<SessionActor>().and_then(|actor| actor.0.clone()),
            session: SessionHandle::from_parts(parts, state.console.clone())?,
            source: client_address(&parts.extensions),
            next_page: OnceLock::new(),
        })
    }

    pub(super) fn actor(&self) -> Result<&Actor, Problem> {
        self.actor.as_ref().ok_or_else(crate::session::not_logged_in)
    }

    /// Returns the caller's console-wide permit for `A`.
    pub(super) async fn authorize<A: ActionMarker>(&self) -> Result<Permit<A>, Problem> {
        self.authorize_in(Scope::Global).await
    }

    pub(super) async fn authorize_in<A: ActionMarker>(&self, scope: Scope) -> Result<Permit<A>, Problem> {
        Ok(self.console.auth.permit(self.actor()?, scope).await?)
    }

    pub(super) async fn authorize_snapshot<A: ActionMarker>(&self, id: &SnapshotId) -> Result<Permit<A>, Problem> {
        Ok(self.console.auth.permit_snapshot(self.actor()?, id).await?)
    }

    /// Locks `object`, and fails if it has changed since the form loaded `version`.
    pub(super) async fn begin_edit(&self, object: Object, version: &EditVersion) -> Result<EditLock, Problem> {
        let (lock, _, current) = self.edits.begin(&self.console, self.actor()?, &object).await?;
        version.check(current, object.noun())?;
        Ok(lock)
    }

    /// Stores the outcome of a password check as either a session or a pending login.
    pub(super) async fn apply_login(&self, outcome: LoginOutcome) -> Result<LoginStep, Problem> {
        let step = outcome.step();
        match outcome {
            LoginOutcome::Complete(user) => self.session.start(user).await?,
            LoginOutcome::Pending(pending) => self.session.start_pending_login(pending).await?,
        }
        Ok(step)
    }

    /// Returns the login that is waiting for its second factor.
    pub(super) fn pending_login(&self) -> Result<PendingLogin, Problem> {
        let timed_out = || Problem::new(ProblemKind::Unauthenticated, "Login timed out. Log in again");
        self.session.pending_login().ok_or_else(timed_out)
    }

    /// With wasm, the page navigates by itself.
    pub(super) fn redirect_if_form_post(&self, path: &str) {
        self.next_page.get_or_init(|| path.to_owned());
    }
}
