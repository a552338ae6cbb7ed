//! Permits: proof that an actor may do something, which every service method requires.
//!
//! A method takes its object from the permit's scope, or checks the cluster of the object that it was given, so a permit for one
//! object never serves another. Objects of a cluster that the actor cannot see are reported as not found.

use crate::{
    actor::{Actor, AuthMethod},
    error::CoreError,
};
use quorate_domain::{
    Action, ClusterId, Problem, ProblemKind, Role, Scope, TokenScope,
    access::allows,
    keys::{self, Key},
    plan::OperationClass,
};
use std::marker::PhantomData;

/// The most prefixes that a refusal names.
const MAX_LISTED_PREFIXES: usize = 5;

/// A marker type that stands for one action.
pub trait Act: Send + Sync + 'static {
    /// The action it stands for.
    const ACTION: Action;
}

macro_rules! acts {
    ($($name:ident),+ $(,)?) => {
        /// One marker type per action.
        pub mod act {
            $(
                #[doc = concat!("Marks permits for `Action::", stringify!($name), "`.")]
                #[derive(Clone, Copy, Debug)]
                pub struct $name;

                impl super::Act for $name {
                    const ACTION: quorate_domain::Action = quorate_domain::Action::$name;
                }
            )+

            #[cfg(test)]
            pub(super) const ALL: &[quorate_domain::Action] = &[$(quorate_domain::Action::$name),+];
        }
    };
}

acts!(
    ViewClusters,
    ViewHosts,
    ViewOperations,
    ViewAudit,
    CheckHosts,
    ManageHosts,
    RunGuarded,
    RunDangerous,
    ControlOperations,
    OverrideOperations,
    ForgetClusters,
    ConfigureClusters,
    ViewKeys,
    ReadValues,
    WriteKeys,
    DeleteKeys,
    ManageKeys,
    ViewSnapshots,
    TakeSnapshots,
    ReadSnapshots,
    ManageSnapshots,
    ViewUsers,
    ManageUsers,
    ManageOwnTokens,
    ManageNotifications,
);

/// A proof that `actor` may do `A` in a scope. Made by `Auth::permit`, and beside it by `RunPermit::of_another` only.
#[derive(Clone, Debug)]
pub struct Permit<A: Act> {
    actor: Actor,
    scope: Scope,
    act: PhantomData<A>,
}

impl<A: Act> Permit<A> {
    /// The permit, or the reason for refusing it. `opened` is the scope of the snapshot's cluster if `scope` is an opened snapshot.
    /// Only `Auth::permit` calls this, so that refusals are audited.
    pub(crate) fn issue(actor: &Actor, scope: &Scope, opened: Option<&Scope>) -> Result<Self, String> {
        let denial = match opened {
            Some(cluster_scope) => opened_snapshot_denial(actor, A::ACTION, cluster_scope),
            None => denial_reason(actor, A::ACTION, scope),
        };
        denial.map_or_else(|| Ok(Self { actor: actor.clone(), scope: scope.clone(), act: PhantomData }), Err)
    }

    /// Who holds it.
    pub fn actor(&self) -> &Actor {
        &self.actor
    }

    /// What it is about.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The cluster it is about.
    ///
    /// # Errors
    /// It was asked for the whole console; that is a fault of the caller's code.
    pub fn cluster(&self) -> Result<&ClusterId, CoreError> {
        match &self.scope {
            Scope::Cluster(cluster) | Scope::Keys(cluster, _) => Ok(cluster),
            Scope::Global => Err(CoreError::internal("expected a permit for a cluster, but its scope is global")),
        }
    }

    /// Whether it is good for something that belongs to `cluster`, or to none. `missing` is the answer about something of a
    /// cluster that the holder does not see.
    ///
    /// # Errors
    /// `missing`; `Forbidden` for a permit of another scope that does not reach so far.
    pub(crate) fn ensure_covers(
        &self,
        cluster: Option<&ClusterId>,
        missing: impl FnOnce() -> CoreError,
    ) -> Result<(), CoreError> {
        if !self.actor.rights.can_see_object_in(cluster) {
            return Err(missing());
        }
        match denial_reason(&self.actor, A::ACTION, &scope_of(cluster)) {
            Some(reason) => Err(Problem::new(ProblemKind::Forbidden, reason).into()),
            None => Ok(()),
        }
    }
}

/// What an action is about whose object belongs to `cluster`, or to none.
pub(crate) fn scope_of(cluster: Option<&ClusterId>) -> Scope {
    cluster.map_or(Scope::Global, |cluster| Scope::Cluster(cluster.clone()))
}

/// A proof that `actor` may plan and start operations of a class.
#[derive(Clone, Debug)]
pub enum RunPermit {
    /// Guarded operations.
    Guarded(Permit<act::RunGuarded>),
    /// Dangerous operations.
    Dangerous(Permit<act::RunDangerous>),
}

impl RunPermit {
    /// Who holds it.
    pub fn actor(&self) -> &Actor {
        match self {
            Self::Guarded(permit) => permit.actor(),
            Self::Dangerous(permit) => permit.actor(),
        }
    }

    /// Whether operations of its class may be run in `scope` as well.
    ///
    /// # Errors
    /// `Forbidden`; `NotFound` for a cluster that the holder does not see.
    pub(crate) fn ensure_covers(&self, scope: &Scope) -> Result<(), CoreError> {
        let (actor, action) = (self.actor(), self.class().action());
        let Some(reason) = denial_reason(actor, action, scope) else { return Ok(()) };
        Err(hidden_cluster_error(actor, action, scope)
            .unwrap_or_else(|| Problem::new(ProblemKind::Forbidden, reason).into()))
    }

    /// The permit that `actor` would get now, who is not the one who asks: where there is none, nobody tried anything and there is
    /// no row.
    pub(crate) fn on_behalf_of(actor: &Actor, class: OperationClass, scope: Scope) -> Option<Self> {
        let action = class.action();
        if denial_reason(actor, action, &scope).is_some() {
            return None;
        }
        let actor = actor.clone();
        Some(match class {
            OperationClass::Guarded => Self::Guarded(Permit { actor, scope, act: PhantomData }),
            OperationClass::Dangerous => Self::Dangerous(Permit { actor, scope, act: PhantomData }),
        })
    }

    /// The class it covers.
    pub fn class(&self) -> OperationClass {
        match self {
            Self::Guarded(_) => OperationClass::Guarded,
            Self::Dangerous(_) => OperationClass::Dangerous,
        }
    }
}

/// The answer about a cluster that `actor` does not see: what anybody of that role hears about one that is not there. A token that
/// is for other clusters is told that instead, whether it is there or not.
pub(crate) fn hidden_cluster_error(actor: &Actor, action: Action, scope: &Scope) -> Option<CoreError> {
    let (Scope::Cluster(cluster) | Scope::Keys(cluster, _)) = scope else { return None };
    if actor.rights.token_excludes(cluster) {
        return None;
    }
    let report_forbidden = actor.rights.can_see(cluster) || !actor.rights.allows(action, &Scope::Global);
    (!report_forbidden).then(|| CoreError::not_found("cluster", cluster))
}

/// Why `actor` may not do `action` with an opened snapshot of `scope`; none if it may. Who may read snapshots is an admin
/// there, whom no rules for keys narrow.
fn opened_snapshot_denial(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    if !matches!(action, Action::ViewKeys | Action::ReadValues) {
        return Some("An opened snapshot is read-only".to_owned());
    }
    let needed = Action::ReadSnapshots;
    (!actor.rights.allows(needed, scope)).then(|| {
        let role = actor.rights.role_for(scope).unwrap_or(Role::Viewer);
        format!("The role {role} does not allow browsing snapshots; {} is required", needed.min_role())
    })
}

/// Why `actor` may not; none if it may.
fn denial_reason(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let rights = &actor.rights;
    if !rights.allows(action, scope) {
        let min_role = action.min_role();
        let specific = token_scope_denial(actor, action, scope).or_else(|| key_rule_denial(actor, action, scope));
        return Some(specific.unwrap_or_else(|| match (scope, rights.role_for(scope)) {
            (Scope::Cluster(cluster) | Scope::Keys(cluster, _), Some(role)) if role != rights.console_role() => {
                format!("The role {role} in {cluster} does not allow this action; {min_role} is required")
            }
            _ => format!("The role {} does not allow this action; {min_role} is required", rights.console_role()),
        }));
    }
    match action {
        Action::ManageUsers | Action::ManageOwnTokens => account_denial(actor),
        _ => None,
    }
}

/// What a token hears that is for some clusters, about another one or the console; none when that is not why.
fn token_scope_denial(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let (AuthMethod::Token { name, .. }, Some(token)) = (&actor.auth_method, actor.rights.token.as_ref()) else {
        return None;
    };
    let outside = match scope {
        Scope::Global => token.is_limited() && allows(token.role.min(actor.rights.role), action),
        Scope::Cluster(cluster) | Scope::Keys(cluster, _) => actor.rights.token_excludes(cluster),
    };
    let explanation = if *scope == Scope::Global {
        "this action applies to the entire console"
    } else {
        "this cluster is not one of them"
    };
    outside.then(|| format!("The token {name} is limited to specific clusters, and {explanation}"))
}

pub(crate) fn account_denial(actor: &Actor) -> Option<String> {
    match &actor.auth_method {
        AuthMethod::Token { cli: false, name, .. } => Some(format!(
            "The token {name} cannot manage users or tokens; use the browser, or a token created with `quorate \
             token create`"
        )),
        AuthMethod::Token { name, .. } if actor.rights.token.as_ref().is_some_and(TokenScope::is_limited) => {
            Some(format!("The token {name} is limited to specific clusters and cannot manage users or tokens"))
        }
        _ => None,
    }
}

/// What rules for keys allow instead; none when they have no say. The key that was asked for is not repeated.
fn key_rule_denial(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let (Scope::Cluster(cluster) | Scope::Keys(cluster, _)) = scope else { return None };
    if !keys::is_key_action(action) || !actor.rights.can_see(cluster) || !actor.rights.has_key_rules_in(cluster) {
        return None;
    }
    let verb = match action {
        Action::ReadValues => "read values",
        Action::WriteKeys => "write keys",
        Action::DeleteKeys => "delete keys",
        _ => "list keys",
    };
    let prefixes = actor.rights.prefixes(action, cluster).unwrap_or_default();
    let mut listed: Vec<String> = prefixes.iter().take(MAX_LISTED_PREFIXES).map(Key::to_string).collect();
    match prefixes.len().saturating_sub(listed.len()) {
        0 => {}
        more => listed.push(format!("{more} more prefixes")),
    }
    Some(match listed.as_slice() {
        [] => format!("Key rules do not allow {} to {verb} in this cluster", actor.name),
        listed => {
            format!("In this cluster, key rules allow {} to {verb} only under {}", actor.name, listed.join(", "))
        }
    })
}

/// An action as rows of refusals say it.
pub(crate) fn action_name(action: Action) -> String {
    match serde_json::to_value(action) {
        Ok(serde_json::Value::String(name)) => format!("permit.{name}"),
        _ => "permit".into(),
    }
}

#[cfg(test)]
mod tests;
