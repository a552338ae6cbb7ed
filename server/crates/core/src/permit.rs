//! Permits: a proof that somebody may do something, without which no service method can be called. Invariant: the
//! only way to get one is `Console::permit`, which asks `domain::access` and writes a row when the answer is no (the one exception
//! is `RunPermit::of_another`, which asks the same about somebody who is not the one who asks, and writes none); a
//! method takes the object it acts on from the permit's scope, or asks again about the cluster of the object that it was
//! given, so a check for one object never serves another. What belongs to a cluster that somebody does not see is not found.

use crate::{
    actor::{Actor, Via},
    audit::AuditDraft,
    console::Console,
    error::CoreError,
};
use quorate_domain::{
    Action, ApprovalId, ClusterId, DrillId, OperationId, Problem, ProblemKind, Scope, SnapshotId, TokenScope,
    access::allows,
    audit::AuditOutcome,
    keys::{self, Key},
    plan::OperationClass,
};
use std::marker::PhantomData;

/// The most prefixes that a refusal names.
const PREFIXES_NAMED: usize = 5;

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
    SteerOperations,
    OverrideOperations,
    ForgetClusters,
    TendClusters,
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
);

/// A proof that `actor` may do `A` in a scope. Made by [`Console::permit`], and beside it by `RunPermit::of_another` only.
#[derive(Clone, Debug)]
pub struct Permit<A: Act> {
    actor: Actor,
    scope: Scope,
    act: PhantomData<A>,
}

impl<A: Act> Permit<A> {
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
            Scope::Global => Err(CoreError::internal("a permit for a cluster was asked for the whole console")),
        }
    }

    /// Whether it is good for something that belongs to `cluster`, or to none. `missing` is the answer about something of a
    /// cluster that the holder does not see.
    ///
    /// # Errors
    /// `missing`; `Forbidden` for a permit of another scope that does not reach so far.
    pub(crate) fn reaches(
        &self,
        cluster: Option<&ClusterId>,
        missing: impl FnOnce() -> CoreError,
    ) -> Result<(), CoreError> {
        if !self.actor.rights.sees_of(cluster) {
            return Err(missing());
        }
        match refusal(&self.actor, A::ACTION, &scope_of(cluster)) {
            Some(why) => Err(Problem::new(ProblemKind::Forbidden, why).into()),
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
    pub(crate) fn reaches(&self, scope: &Scope) -> Result<(), CoreError> {
        let (actor, action) = (self.actor(), self.class().action());
        let Some(why) = refusal(actor, action, scope) else { return Ok(()) };
        Err(hidden(actor, action, scope).unwrap_or_else(|| Problem::new(ProblemKind::Forbidden, why).into()))
    }

    /// The permit that `actor` would get now, who is not the one who asks: where there is none, nobody tried anything and there is
    /// no row.
    pub(crate) fn of_another(actor: &Actor, class: OperationClass, scope: Scope) -> Option<Self> {
        let action = class.action();
        if refusal(actor, action, &scope).is_some() {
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

impl Console {
    /// Asks whether `actor` may do `A` in `scope`. A refusal is written to the audit trail.
    ///
    /// # Errors
    /// `Forbidden` when the role, the rules for keys, or the kind of token does not allow it; `NotFound` for a cluster that the
    /// actor does not see, as if there were none.
    pub async fn permit<A: Act>(&self, actor: &Actor, scope: Scope) -> Result<Permit<A>, CoreError> {
        let refused = match self.opened_scope(&scope) {
            Some(of) => self.opened_refusal(actor, A::ACTION, &of),
            None => refusal(actor, A::ACTION, &scope),
        };
        let Some(why) = refused else { return Ok(Permit { actor: actor.clone(), scope, act: PhantomData }) };
        let object = self.told_object(actor, &scope).await;
        self.record_denial(actor, &action_name(A::ACTION), &object, &why).await;
        Err(hidden(actor, A::ACTION, &scope).unwrap_or_else(|| Problem::new(ProblemKind::Forbidden, why).into()))
    }

    /// Asks whether `actor` may do `A` with a snapshot: in its cluster, if it has one or had one that is forgotten. That there
    /// is none is the method's to say, also of one that the actor does not see.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_snapshot<A: Act>(&self, actor: &Actor, id: &SnapshotId) -> Result<Permit<A>, CoreError> {
        let of = self.0.store.snapshot(id).await?.and_then(|snapshot| snapshot.whose().cloned());
        self.permit(actor, seen_scope(actor, of)).await
    }

    /// The same with a drill.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_drill<A: Act>(&self, actor: &Actor, id: &DrillId) -> Result<Permit<A>, CoreError> {
        let of = self.0.store.drill(id).await?.and_then(|drill| drill.cluster);
        self.permit(actor, seen_scope(actor, of)).await
    }

    /// The same with an operation.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_operation<A: Act>(&self, actor: &Actor, id: &OperationId) -> Result<Permit<A>, CoreError> {
        let of = self.0.store.cluster_of_operation(id).await?;
        self.permit(actor, seen_scope(actor, of)).await
    }

    /// The same with a request for approval.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_approval<A: Act>(&self, actor: &Actor, id: &ApprovalId) -> Result<Permit<A>, CoreError> {
        let of = self.0.store.approval_request(id).await?.map(|request| request.cluster);
        self.permit(actor, seen_scope(actor, of)).await
    }

    /// Asks whether `actor` may run what a request for approval asks for, and so decide it.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_decision(&self, actor: &Actor, id: &ApprovalId) -> Result<RunPermit, CoreError> {
        let request = self.0.store.approval_request(id).await?;
        match request.filter(|request| actor.rights.sees(&request.cluster)) {
            Some(request) => self.permit_class(actor, request.class, Scope::Cluster(request.cluster)).await,
            None => self.permit_class(actor, OperationClass::Guarded, Scope::Global).await,
        }
    }

    /// The same with a snapshot that is open, by the id it is open under.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_opened<A: Act>(&self, actor: &Actor, id: &ClusterId) -> Result<Permit<A>, CoreError> {
        let of = self.opened_source(id).and_then(|(_, cluster)| cluster);
        self.permit(actor, seen_scope(actor, of)).await
    }

    /// Asks whether `actor` may plan and start operations of `class` in `scope`.
    ///
    /// # Errors
    /// As [`Console::permit`].
    pub async fn permit_class(
        &self,
        actor: &Actor,
        class: OperationClass,
        scope: Scope,
    ) -> Result<RunPermit, CoreError> {
        Ok(match class {
            OperationClass::Guarded => RunPermit::Guarded(self.permit(actor, scope).await?),
            OperationClass::Dangerous => RunPermit::Dangerous(self.permit(actor, scope).await?),
        })
    }

    /// The last gate before a start: a dangerous operation needs the password given again within five minutes (a
    /// session) or the scope `destructive` (a token), and the typed name where the plan asks for one.
    /// `title` names the operation in the audit row of a refusal.
    ///
    /// # Errors
    /// `Reauthenticate`, `Forbidden`, or `Invalid` at the field `confirm`.
    pub async fn check_start(
        &self,
        permit: &RunPermit,
        title: &str,
        wanted: Option<&str>,
        typed: Option<&str>,
    ) -> Result<(), CoreError> {
        if permit.class() == OperationClass::Dangerous {
            self.check_dangerous(permit.actor(), title).await?;
        }
        match wanted {
            Some(name) if typed != Some(name) => {
                Err(Problem::field("confirm", format!("Type the name {name} to confirm")).into())
            }
            _ => Ok(()),
        }
    }

    /// The half of [`Console::check_start`] that concerns the actor, for dangerous acts that are not operations.
    ///
    /// # Errors
    /// `Reauthenticate` for a session, `Forbidden` for a token; both leave an audit row.
    pub async fn check_dangerous(&self, actor: &Actor, title: &str) -> Result<(), CoreError> {
        if let Via::Token { destructive: false, name, .. } = &actor.via {
            let why = format!("The token {name} may not start destructive operations");
            self.record_denial(actor, "operation.start", title, &why).await;
            let problem = Problem::new(ProblemKind::Forbidden, why);
            return Err(problem.with_detail("Make a token with the scope “destructive”.").into());
        }
        self.check_person(actor, "operation.start", title).await
    }

    /// Whether a person in the browser gave the password lately: somebody who finds an unlocked browser must not go on from there.
    ///
    /// # Errors
    /// `Reauthenticate` for a session, with an audit row `action` about `object`.
    pub(crate) async fn check_person(&self, actor: &Actor, action: &str, object: &str) -> Result<(), CoreError> {
        let now = self.0.clock.now();
        if !matches!(actor.via, Via::Session) || actor.reauthenticated_until.is_some_and(|until| until > now) {
            return Ok(());
        }
        let title =
            if actor.password { "Give your password again to go on" } else { "Prove again who you are to go on" };
        let problem = Problem::new(ProblemKind::Reauthenticate, title)
            .with_detail("It is asked for before what can do harm, and counts for five minutes.");
        self.record_denial(actor, action, object, &problem.title).await;
        Err(problem.into())
    }

    /// Refuses accounts to tokens that the command line did not make, where the permit itself is for something else.
    ///
    /// # Errors
    /// `Forbidden`, with an audit row.
    pub(crate) async fn check_accounts(&self, actor: &Actor, action: &str, object: &str) -> Result<(), CoreError> {
        let Some(why) = account_refusal(actor) else { return Ok(()) };
        self.record_denial(actor, action, object, &why).await;
        Err(Problem::new(ProblemKind::Forbidden, why).into())
    }

    /// What a denial's row says it was about; whoever does not see a cluster reads the own rows, and finds no name there.
    pub(crate) async fn told_object(&self, actor: &Actor, scope: &Scope) -> String {
        match scope {
            Scope::Cluster(cluster) | Scope::Keys(cluster, _) if !actor.rights.sees(cluster) => cluster.to_string(),
            _ => self.scope_object(scope).await,
        }
    }

    pub(crate) async fn record_denial(&self, actor: &Actor, action: &str, object: &str, why: &str) {
        let draft = AuditDraft::by(actor, action, object).outcome(AuditOutcome::Denied).detail(why);
        if let Err(error) = self.record(draft).await {
            tracing::error!(error = %error, "a denial could not be written to the audit trail");
        }
    }
}

/// The scope of something of `cluster`; of a cluster that `actor` does not see there is nothing.
fn seen_scope(actor: &Actor, cluster: Option<ClusterId>) -> Scope {
    scope_of(cluster.filter(|cluster| actor.rights.sees(cluster)).as_ref())
}

/// The answer about a cluster that `actor` does not see: what anybody of that role hears about one that is not there. A token that
/// is for other clusters is told that instead, whether it is there or not.
fn hidden(actor: &Actor, action: Action, scope: &Scope) -> Option<CoreError> {
    let (Scope::Cluster(cluster) | Scope::Keys(cluster, _)) = scope else { return None };
    if actor.rights.is_for_others(cluster) {
        return None;
    }
    let there = actor.rights.sees(cluster) || !actor.rights.allows(action, &Scope::Global);
    (!there).then(|| CoreError::not_found("cluster", cluster))
}

/// Why `actor` may not; none if it may.
fn refusal(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let rights = &actor.rights;
    if !rights.allows(action, scope) {
        let least = action.least_role();
        let told = limits_refusal(actor, action, scope).or_else(|| rules_refusal(actor, action, scope));
        return Some(told.unwrap_or_else(|| match (scope, rights.role_for(scope)) {
            (Scope::Cluster(cluster) | Scope::Keys(cluster, _), Some(role)) if role != rights.console_role() => {
                format!("The role {role} in {cluster} does not allow this; it takes {least}")
            }
            _ => format!("The role {} does not allow this; it takes {least}", rights.console_role()),
        }));
    }
    match action {
        Action::ManageUsers | Action::ManageOwnTokens => account_refusal(actor),
        _ => None,
    }
}

/// What a token hears that is for some clusters, about another one or the console; none when that is not why.
fn limits_refusal(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let (Via::Token { name, .. }, Some(token)) = (&actor.via, actor.rights.token.as_ref()) else { return None };
    let outside = match scope {
        Scope::Global => token.limited() && allows(token.role.min(actor.rights.role), action),
        Scope::Cluster(cluster) | Scope::Keys(cluster, _) => actor.rights.is_for_others(cluster),
    };
    let what = if *scope == Scope::Global { "this is about the whole console" } else { "this is not one of them" };
    outside.then(|| format!("The token {name} is for some clusters only, and {what}"))
}

fn account_refusal(actor: &Actor) -> Option<String> {
    match &actor.via {
        Via::Token { cli: false, name, .. } => Some(format!(
            "The token {name} may not manage users or tokens; use the browser, or a token made by `quorate token create`"
        )),
        Via::Token { name, .. } if actor.rights.token.as_ref().is_some_and(TokenScope::limited) => {
            Some(format!("The token {name} is for some clusters only, and may not manage users or tokens"))
        }
        _ => None,
    }
}

/// What rules for keys allow instead; none when they have no say. The key that was asked for is not repeated.
fn rules_refusal(actor: &Actor, action: Action, scope: &Scope) -> Option<String> {
    let (Scope::Cluster(cluster) | Scope::Keys(cluster, _)) = scope else { return None };
    if !keys::about_keys(action) || !actor.rights.sees(cluster) || !actor.rights.ruled_in(cluster) {
        return None;
    }
    let doing = match action {
        Action::ReadValues => "read values",
        Action::WriteKeys => "write keys",
        Action::DeleteKeys => "delete keys",
        _ => "see keys",
    };
    let prefixes = actor.rights.prefixes(action, cluster).unwrap_or_default();
    let mut named: Vec<String> = prefixes.iter().take(PREFIXES_NAMED).map(Key::to_string).collect();
    match prefixes.len().saturating_sub(named.len()) {
        0 => {}
        more => named.push(format!("{more} more prefixes")),
    }
    Some(match named.as_slice() {
        [] => format!("The rules of {} do not let them {doing} in this cluster", actor.name),
        named => {
            format!("In this cluster the rules of {} let them {doing} below {} only", actor.name, named.join(", "))
        }
    })
}

/// An action as rows of refusals say it.
pub(crate) fn action_name(action: Action) -> String {
    match serde_json::to_value(action) {
        Ok(serde_json::Value::String(word)) => format!("permit.{word}"),
        _ => "permit".into(),
    }
}

#[cfg(test)]
mod tests;
