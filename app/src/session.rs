//! The session state in the page. `Session::can` only hides controls; the server enforces permissions itself.

use crate::clock::sleep;
use crate::rpc;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::auth::users::SessionInfo;
use quorate_domain::{Action, ClusterId, Rights, Role, Scope};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A secret sent from a form to the server. `Debug` redacts it, and it never appears in a response.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretInput(String);

impl SecretInput {
    pub fn new(text: String) -> Self {
        Self(text)
    }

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

/// The client-side state of the logged-in user's session.
#[derive(Clone, Copy)]
pub(crate) struct Session {
    info: RwSignal<Option<SessionInfo>>,
    /// Set when the server reports that the session has ended. The page stays readable until the user logs in again.
    ended: RwSignal<bool>,
}

impl Session {
    /// Provides the session that the page was rendered for.
    pub(crate) fn provide() -> Self {
        let initial = SharedValue::new(initial_session).into_inner();
        let session = Self { info: RwSignal::new(initial), ended: RwSignal::new(false) };
        provide_context(session);
        #[cfg(not(feature = "ssr"))]
        rpc::track_session(session);
        session
    }

    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Whether a user is logged in and the session has not ended. Does not subscribe to the signals.
    pub(crate) fn is_active(self) -> bool {
        self.info.with_untracked(Option::is_some) && !self.ended.get_untracked()
    }

    /// Whether the page was rendered for a logged-in user.
    pub(crate) fn has_user(self) -> bool {
        self.info.with(Option::is_some)
    }

    /// Whether the session ended while the page was open.
    pub(crate) fn has_ended(self) -> bool {
        self.ended.get()
    }

    /// The user's name, or an empty string without a session.
    pub(crate) fn name(self) -> String {
        self.info.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone()))
    }

    pub(crate) fn role(self) -> Option<Role> {
        self.info.with(|s| s.as_ref().map(|s| s.role))
    }

    /// Whether the user has console-wide permission for `action`.
    pub(crate) fn can(self, action: Action) -> bool {
        self.allows(action, &Scope::Global)
    }

    /// Whether the user has permission for `action` in `cluster`, or console-wide for `None`.
    pub(crate) fn can_in(self, cluster: Option<&ClusterId>, action: Action) -> bool {
        self.allows(action, &cluster.map_or(Scope::Global, |cluster| Scope::Cluster(cluster.clone())))
    }

    /// The user's role in `cluster`, or the console role for `None`.
    pub(crate) fn role_in(self, cluster: Option<&ClusterId>) -> Option<Role> {
        let rights = self.rights()?;
        cluster.map_or(Some(rights.role), |cluster| rights.role_in(cluster))
    }

    fn allows(self, action: Action, scope: &Scope) -> bool {
        self.rights().is_some_and(|rights| rights.allows(action, scope))
    }

    /// The user's console role, cluster roles and key rules.
    pub(crate) fn rights(self) -> Option<Rights> {
        self.info.with(|s| {
            let s = s.as_ref()?;
            let (clusters, key_rules) = (s.clusters.clone(), s.key_rules.clone());
            Some(Rights { clusters, key_rules, ..Rights::from_role(s.role) })
        })
    }

    pub(crate) fn has_second_factor(self) -> bool {
        self.info.with(|s| s.as_ref().is_some_and(|s| s.second_factor))
    }

    /// Whether the user has a password. Other users authenticate through single sign-on.
    pub(crate) fn has_password(self) -> bool {
        self.info.with(|s| s.as_ref().is_none_or(|s| s.password))
    }

    /// Records that the user has added or removed a second factor.
    pub(crate) fn set_second_factor(self, enabled: bool) {
        self.info.update(|s| {
            if let Some(s) = s {
                s.second_factor = enabled;
            }
        });
    }

    /// Handles an `Unauthenticated` error by checking the session again. That error also occurs after a failed login,
    /// or if the session ID was rotated while a request was in flight.
    pub(crate) fn recheck(self) {
        spawn_local(async move {
            // The end is final, so give the cookie of a rotation time to arrive.
            sleep(Duration::from_secs(1)).await;
            if self.is_active() && self.query_session_ended().await {
                self.refresh_session_ended().await;
            }
        });
    }

    /// Asks the server whether the session has ended and, if so, marks it as ended. A failed request counts as not
    /// ended.
    pub(crate) async fn refresh_session_ended(self) -> bool {
        let ended = self.query_session_ended().await;
        // A page without a user has no session to end.
        if ended && self.info.with_untracked(Option::is_some) {
            let _ = self.ended.try_set(true);
        }
        ended
    }

    /// Checks whether the session has ended or now belongs to another user, without updating the page.
    pub(crate) async fn query_session_ended(self) -> bool {
        let Some(user) = self.info.with_untracked(|s| s.as_ref().map(|s| s.user.clone())) else { return true };
        let current = rpc::access::current_session().await;
        current.is_ok_and(|current| current.is_none_or(|current| current.user != user))
    }
}

#[cfg(feature = "ssr")]
fn initial_session() -> Option<SessionInfo> {
    use_context::<std::sync::Arc<dyn rpc::Backend>>()?.session_info()
}

#[cfg(not(feature = "ssr"))]
fn initial_session() -> Option<SessionInfo> {
    None
}
