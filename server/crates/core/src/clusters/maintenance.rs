//! Maintenance windows. They block other users' operations and automatic changes to members, but not snapshots or
//! fencing. Their start and end are audited.

use crate::{
    audit::AuditDraft,
    clusters::Clusters,
    error::CoreError,
    jobs::Jobs,
    permit::{Permit, act},
};
use quorate_domain::{
    ClusterId, Problem, ProblemKind, UserId,
    fleet::{Maintenance, NewMaintenance, Phase},
};
use std::time::Duration;

/// How often it is looked for one whose time is over.
const LOOK_EVERY: Duration = Duration::from_secs(2);

fn words(maintenance: &Maintenance) -> String {
    let Maintenance { from, until, reason, .. } = maintenance;
    format!("{} to {}: {reason}", from.to_utc_text(), until.to_utc_text())
}

impl Clusters {
    pub(crate) fn start_maintenance_expiry_job(&self, jobs: &Jobs) {
        jobs.every(
            "maintenance_expiry",
            LOOK_EVERY,
            self,
            |service| async move { service.end_over_maintenance().await },
        );
    }

    /// Puts the permit's cluster under maintenance of the permit's holder, in place of one of theirs.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `from`, `until` or `reason`; `Conflict` while somebody else has it under maintenance.
    pub async fn set_maintenance(
        &self,
        permit: &Permit<act::TendClusters>,
        new: NewMaintenance,
    ) -> Result<Maintenance, CoreError> {
        let id = permit.cluster()?;
        let record = self.record_of(id).await?;
        let (actor, now) = (permit.actor(), self.clock.now());
        let maintenance = new.set_by(actor.label(), actor.user.clone(), now).map_err(Problem::invalid)?;
        let mut tx = self.store.begin().await?;
        let mut notes = tx.notes_of(id).await?;
        if let Some(other) = notes.maintenance.filter(|m| m.phase(now) != Phase::Over && m.user != actor.user) {
            return Err(kept_off(&record.name, &other).into());
        }
        tx.set_maintenance(id, Some(&maintenance)).await?;
        let draft = AuditDraft::by(actor, "maintenance.begin", &record.name).detail(&words(&maintenance));
        draft.write(&mut tx, now).await?;
        tx.commit().await?;
        notes.maintenance = Some(maintenance.clone());
        self.show_notes(id, notes);
        Ok(maintenance)
    }

    /// Ends the maintenance of the permit's cluster, whoever set it.
    ///
    /// # Errors
    /// `NotFound` for the cluster, or when there is none.
    pub async fn end_maintenance(&self, permit: &Permit<act::TendClusters>) -> Result<(), CoreError> {
        let id = permit.cluster()?;
        let record = self.record_of(id).await?;
        let draft = AuditDraft::by(permit.actor(), "maintenance.end", &record.name);
        if !self.end_if(id, draft, |_| true).await? {
            return Err(
                Problem::new(ProblemKind::NotFound, format!("{} has no maintenance window", record.name)).into()
            );
        }
        Ok(())
    }

    async fn end_if(
        &self,
        id: &ClusterId,
        draft: AuditDraft,
        ends: impl FnOnce(&Maintenance) -> bool,
    ) -> Result<bool, CoreError> {
        let mut tx = self.store.begin().await?;
        let mut notes = tx.notes_of(id).await?;
        let Some(old) = notes.maintenance.take().filter(ends) else { return Ok(false) };
        tx.set_maintenance(id, None).await?;
        draft.detail(&format!("set by {}, {}", old.actor, words(&old))).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.show_notes(id, notes);
        Ok(true)
    }

    /// The maintenance of a cluster that goes on now.
    pub(crate) async fn maintenance_of(&self, id: &ClusterId) -> Result<Option<Maintenance>, CoreError> {
        let now = self.clock.now();
        Ok(self.store.notes_of(id).await?.maintenance.filter(|m| m.phase(now) == Phase::Active))
    }

    /// Whether `user` may start an operation on a cluster, or let one go on that rests, as far as maintenance goes.
    ///
    /// # Errors
    /// `Conflict` while it is under maintenance of another user.
    pub(crate) async fn check_maintenance(&self, id: &ClusterId, name: &str, user: &UserId) -> Result<(), CoreError> {
        match self.maintenance_of(id).await? {
            Some(other) if other.user != *user => Err(kept_off(name, &other).into()),
            _ => Ok(()),
        }
    }

    async fn end_over_maintenance(&self) -> Result<(), CoreError> {
        let (live, now) = (self.live()?, self.clock.now());
        let over = |m: &Maintenance| m.phase(now) == Phase::Over;
        for view in live.views() {
            if view.notes.maintenance.as_ref().is_some_and(over) {
                self.end_if(&view.id, AuditDraft::by_console("maintenance.end", &view.name), over).await?;
            }
        }
        Ok(())
    }
}

/// Why somebody else has to wait.
fn kept_off(name: &str, by: &Maintenance) -> Problem {
    let title =
        format!("{} has a maintenance window on {name} until {}: {}", by.actor, by.until.to_utc_text(), by.reason);
    Problem::new(ProblemKind::Conflict, title).with_detail(
        "Wait, contact that user, or end the maintenance window on the cluster page. Ending it is recorded in \
         the audit log.",
    )
}
