//! Issues permits, and checks re-authentication and typed confirmations. Every refusal is audited.

use crate::{
    actor::{Actor, AuthMethod},
    auth::Auth,
    error::CoreError,
    permit::{Act, Permit, RunPermit, account_denial, action_name, hidden_cluster_error, scope_of},
};
use quorate_domain::{
    ApprovalId, ClusterId, DrillId, OperationId, Problem, ProblemKind, Scope, SnapshotId, plan::OperationClass,
};

impl Auth {
    /// For the scope of an opened snapshot: the scope of its cluster. This counts as activity on the snapshot.
    fn opened_scope(&self, scope: &Scope) -> Option<Scope> {
        let (Scope::Cluster(id) | Scope::Keys(id, _)) = scope else { return None };
        let (_, cluster) = self.opened.source(id)?;
        self.opened.touch(id);
        Some(scope_of(cluster.as_ref()))
    }

    /// Asks whether `actor` may do `A` in `scope`. A refusal is written to the audit trail.
    ///
    /// # Errors
    /// `Forbidden` when the role, the rules for keys, or the kind of token does not allow it; `NotFound` for a cluster that the
    /// actor does not see, as if there were none.
    pub async fn permit<A: Act>(&self, actor: &Actor, scope: Scope) -> Result<Permit<A>, CoreError> {
        let reason = match Permit::issue(actor, &scope, self.opened_scope(&scope).as_ref()) {
            Ok(permit) => return Ok(permit),
            Err(reason) => reason,
        };
        let object = self.denial_object(actor, &scope).await;
        self.audit.record_denial(actor, &action_name(A::ACTION), &object, &reason).await;
        Err(hidden_cluster_error(actor, A::ACTION, &scope)
            .unwrap_or_else(|| Problem::new(ProblemKind::Forbidden, reason).into()))
    }

    /// Asks whether `actor` may do `A` with a snapshot: in its cluster, if it has one or had one that is forgotten. That there
    /// is none is the method's to say, also of one that the actor does not see.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_snapshot<A: Act>(&self, actor: &Actor, id: &SnapshotId) -> Result<Permit<A>, CoreError> {
        let cluster_id = self.store.snapshot(id).await?.and_then(|snapshot| snapshot.owning_cluster().cloned());
        self.permit(actor, visible_scope(actor, cluster_id)).await
    }

    /// The same with a drill.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_drill<A: Act>(&self, actor: &Actor, id: &DrillId) -> Result<Permit<A>, CoreError> {
        let cluster_id = self.store.drill(id).await?.and_then(|drill| drill.cluster);
        self.permit(actor, visible_scope(actor, cluster_id)).await
    }

    /// The same with an operation.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_operation<A: Act>(&self, actor: &Actor, id: &OperationId) -> Result<Permit<A>, CoreError> {
        let cluster_id = self.store.cluster_of_operation(id).await?;
        self.permit(actor, visible_scope(actor, cluster_id)).await
    }

    /// The same with a request for approval.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_approval<A: Act>(&self, actor: &Actor, id: &ApprovalId) -> Result<Permit<A>, CoreError> {
        let cluster_id = self.store.approval_request(id).await?.map(|request| request.cluster);
        self.permit(actor, visible_scope(actor, cluster_id)).await
    }

    /// Asks whether `actor` may run what a request for approval asks for, and so decide it.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_decision(&self, actor: &Actor, id: &ApprovalId) -> Result<RunPermit, CoreError> {
        let request = self.store.approval_request(id).await?;
        match request.filter(|request| actor.rights.can_see(&request.cluster)) {
            Some(request) => self.permit_class(actor, request.class, Scope::Cluster(request.cluster)).await,
            None => self.permit_class(actor, OperationClass::Guarded, Scope::Global).await,
        }
    }

    /// The same with a snapshot that is open, by the id it is open under.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub async fn permit_opened<A: Act>(&self, actor: &Actor, id: &ClusterId) -> Result<Permit<A>, CoreError> {
        let cluster_id = self.opened.source(id).and_then(|(_, cluster)| cluster);
        self.permit(actor, visible_scope(actor, cluster_id)).await
    }

    /// Asks whether `actor` may plan and start operations of `class` in `scope`.
    ///
    /// # Errors
    /// As [`Auth::permit`].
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
        expected: Option<&str>,
        typed: Option<&str>,
    ) -> Result<(), CoreError> {
        if permit.class() == OperationClass::Dangerous {
            self.check_dangerous(permit.actor(), title).await?;
        }
        match expected {
            Some(name) if typed != Some(name) => {
                Err(Problem::field("confirm", format!("Type the name {name} to confirm")).into())
            }
            _ => Ok(()),
        }
    }

    /// The half of [`Auth::check_start`] that concerns the actor, for dangerous acts that are not operations.
    ///
    /// # Errors
    /// `Reauthenticate` for a session, `Forbidden` for a token; both leave an audit row.
    pub async fn check_dangerous(&self, actor: &Actor, title: &str) -> Result<(), CoreError> {
        if let AuthMethod::Token { destructive: false, name, .. } = &actor.auth_method {
            let reason = format!("The token {name} is not allowed to start destructive operations");
            self.audit.record_denial(actor, "operation.start", title, &reason).await;
            let problem = Problem::new(ProblemKind::Forbidden, reason);
            return Err(problem.with_detail("Create a token with the scope “destructive”.").into());
        }
        self.require_reauthentication(actor, "operation.start", title).await
    }

    /// Whether a person in the browser gave the password lately: somebody who finds an unlocked browser must not go on from there.
    ///
    /// # Errors
    /// `Reauthenticate` for a session, with an audit row `action` about `object`.
    pub(crate) async fn require_reauthentication(
        &self,
        actor: &Actor,
        action: &str,
        object: &str,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        if !matches!(actor.auth_method, AuthMethod::Session)
            || actor.reauthenticated_until.is_some_and(|until| until > now)
        {
            return Ok(());
        }
        let title =
            if actor.has_password { "Enter your password again to continue" } else { "Re-authenticate to continue" };
        let problem = Problem::new(ProblemKind::Reauthenticate, title)
            .with_detail("Sensitive actions require re-authentication, which is valid for five minutes.");
        self.audit.record_denial(actor, action, object, &problem.title).await;
        Err(problem.into())
    }

    /// Refuses accounts to tokens that the command line did not make, where the permit itself is for something else.
    ///
    /// # Errors
    /// `Forbidden`, with an audit row.
    pub(crate) async fn check_account_access(
        &self,
        actor: &Actor,
        action: &str,
        object: &str,
    ) -> Result<(), CoreError> {
        let Some(reason) = account_denial(actor) else { return Ok(()) };
        self.audit.record_denial(actor, action, object, &reason).await;
        Err(Problem::new(ProblemKind::Forbidden, reason).into())
    }

    /// What a denial's row says it was about; whoever does not see a cluster reads the own rows, and finds no name there.
    pub(crate) async fn denial_object(&self, actor: &Actor, scope: &Scope) -> String {
        match scope {
            Scope::Cluster(cluster) | Scope::Keys(cluster, _) if !actor.rights.can_see(cluster) => cluster.to_string(),
            _ => self.audit.scope_object(scope).await,
        }
    }
}

/// The scope of something of `cluster`; of a cluster that `actor` does not see there is nothing.
fn visible_scope(actor: &Actor, cluster: Option<ClusterId>) -> Scope {
    scope_of(cluster.filter(|cluster| actor.rights.can_see(cluster)).as_ref())
}
