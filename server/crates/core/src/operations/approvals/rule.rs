//! Switches a cluster's two-person rule. One person enables it; two people, or the command line, disable it. Disabling
//! it ends its open requests.

use super::{Approving, ask::Wanted, keep::void_all};
use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::{CoreError, chain},
    operations::Operations,
    permit::{Permit, act},
};
use quorate_domain::{
    Action, ApprovalId, ClusterId, Problem, ProblemKind, Scope,
    approval::{RULE_OFF, TwoPersonRule, TwoPersonRuleNow, tidy_reason},
    cluster::{ClusterEventKind, ClusterRecord},
    live::LiveMessage,
    plan::OperationClass,
};
use quorate_store::{NewClusterEvent, Tx};

/// Why requests are void once the rule is off.
const OFF: &str = "the two-person rule was disabled";

impl Operations {
    /// Switches the rule of the permit's cluster on; or, where it is on, asks somebody else to switch it off.
    ///
    /// # Errors
    /// `NotFound`; `Reauthenticate`; `Invalid` at `reason`; `Conflict` where nobody else could approve anything.
    pub async fn set_two_person_rule(
        &self,
        permit: &Permit<act::RunDangerous>,
        wanted: TwoPersonRule,
    ) -> Result<TwoPersonRuleNow, CoreError> {
        let (id, actor) = (permit.cluster()?, permit.actor());
        let record = self.clusters.record_of(id).await?;
        let title = format!("{}: two-person rule", record.name);
        self.auth.check_dangerous(actor, &title).await?;
        let reason = tidy_reason(&wanted.reason).map_err(|why| Problem::field("reason", why))?;
        let on = self.store.notes_of(id).await?.two_persons;
        if on == wanted.on {
            return Ok(TwoPersonRuleNow { on, request: None });
        }
        if on {
            let title = format!("{}: disable the two-person rule", record.name);
            let wanted = Wanted {
                cluster: id,
                cluster_name: &record.name,
                kind: RULE_OFF,
                class: OperationClass::Dangerous,
                title: &title,
                digest: String::new(),
                params: "{}".into(),
                view: String::new(),
            };
            return Ok(TwoPersonRuleNow { on, request: Some(self.ask(actor, wanted, &reason).await?) });
        }
        self.check_others(actor, &record).await?;
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        tx.set_two_persons(id, true).await?;
        let draft = AuditDraft::by(actor, "two_person_rule.on", &record.name).detail(&reason);
        draft.write(&mut tx, now).await?;
        let told =
            self.note_rule(&mut tx, id, &format!("{} enabled the two-person rule: {reason}", actor.label())).await?;
        tx.commit().await?;
        self.tell_rule(id, told, &[]).await;
        Ok(TwoPersonRuleNow { on: true, request: None })
    }

    /// Switches the rule of a cluster off from the console's own machine, where nobody else is asked: the way back in when the
    /// second person is not to be had. A console that runs shows it within seconds.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `reason`; `Conflict` when it is off.
    pub async fn switch_two_persons_off(&self, id: &ClusterId, reason: &str) -> Result<(), CoreError> {
        let record = self.clusters.record_of(id).await?;
        let reason = tidy_reason(reason).map_err(|why| Problem::field("reason", why))?;
        let mut tx = self.store.begin().await?;
        if !tx.notes_of(id).await?.two_persons {
            return Err(CoreError::conflict(format!("The two-person rule is not enabled for {}", record.name)));
        }
        let draft = AuditDraft::by(&Actor::cli(), "two_person_rule.override", &record.name).detail(&reason);
        draft.write(&mut tx, self.clock.now()).await?;
        let words =
            format!("The two-person rule was disabled from the command line on the console's machine: {reason}");
        let (told, void) = self.off_in(&mut tx, id, &words).await?;
        tx.commit().await?;
        self.tell_rule(id, told, &void).await;
        Ok(())
    }

    /// Switches the rule off by two.
    pub(super) async fn switch_off_approved(&self, approving: &Approving<'_>) -> Result<(), CoreError> {
        let (request, approver) = (approving.request, approving.approver);
        let mut tx = self.store.begin().await?;
        self.settle_approval(&mut tx, approving, None).await?;
        let detail = format!("approved by {}: {}", approver.label(), request.reason);
        AuditDraft::of(&request.requested_by, "", "two_person_rule.off", &request.cluster_name)
            .detail(&detail)
            .write(&mut tx, self.clock.now())
            .await?;
        let words = format!(
            "{} and {} disabled the two-person rule: {}",
            request.requested_by,
            approver.label(),
            request.reason
        );
        let (told, mut void) = self.off_in(&mut tx, &request.cluster, &words).await?;
        tx.commit().await?;
        void.push(request.id.clone());
        self.tell_rule(&request.cluster, told, &void).await;
        Ok(())
    }

    /// Switches it off within `tx`: the event, and the requests that are void by it.
    async fn off_in(
        &self,
        tx: &mut Tx,
        id: &ClusterId,
        words: &str,
    ) -> Result<(LiveMessage, Vec<ApprovalId>), CoreError> {
        tx.set_two_persons(id, false).await?;
        let void = void_all(tx, Some(id), OFF, self.clock.now()).await?;
        let told = self.note_rule(tx, id, words).await?;
        Ok((told, void.into_iter().map(|request| request.id).collect()))
    }

    async fn note_rule(&self, tx: &mut Tx, id: &ClusterId, words: &str) -> Result<LiveMessage, CoreError> {
        let (at, kind) = (self.clock.now(), ClusterEventKind::RuleChanged);
        let new = NewClusterEvent { cluster: id.clone(), at, kind, text: words.to_owned() };
        Ok(LiveMessage::ClusterEvent { event: tx.insert_cluster_event(&new).await? })
    }

    async fn tell_rule(&self, id: &ClusterId, event: LiveMessage, decided: &[ApprovalId]) {
        self.publish(event);
        match self.store.notes_of(id).await {
            Ok(notes) => self.clusters.show_notes(id, notes),
            Err(error) => {
                tracing::warn!(cluster = %id, error = chain(&error), "cannot read the two-person rule status of a cluster")
            }
        }
        for request in decided {
            self.tell_approval(request).await;
        }
    }

    /// Refuses a rule under which nothing could be started: another person has to be there who may.
    async fn check_others(&self, actor: &Actor, record: &ClusterRecord) -> Result<(), CoreError> {
        let (scope, own) = (Scope::Cluster(record.id.clone()), self.auth.person_behind(actor).await?);
        for user in self.store.users().await? {
            let other = own.as_ref() != Some(&user.id) && user.may_log_in();
            if other && self.auth.rights_of(&user).await?.allows(Action::RunDangerous, &scope) {
                return Ok(());
            }
        }
        let why =
            format!("No other user can run dangerous operations in {}, so no request could be approved", record.name);
        Err(Problem::new(ProblemKind::Conflict, why)
            .with_detail("First give the admin role in this cluster to another user who has logged in at least once.")
            .into())
    }
}
