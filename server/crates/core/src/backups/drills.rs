//! Restore drills: a snapshot is restored into a temporary etcd, one at a time. A drill that a console restart
//! interrupts starts again.

mod first_look;
mod on_hosts;

use crate::{
    audit::{AuditDraft, CONSOLE},
    backups::{
        Backups,
        snapshots::{locked, next_drill},
        temporary_etcd::{Cancel, Lifeless},
    },
    error::{CoreError, chain},
    jobs::Jobs,
    permit::{Permit, act},
};
use quorate_domain::{
    ClusterId, HostId, Problem, Seen,
    ids::{DrillId, SnapshotId},
    snapshots::{Content, Drill, NewDrill, Snapshot, SnapshotState},
    wide::Wide,
    words::counted,
};
use quorate_etcd::{ContentAt, content};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How many drills are listed.
const LISTED: u32 = 200;
/// How often it is looked for drills that are due.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// What a drill says that an ended console left.
const CUT_OFF: &str = "The console stopped during the drill; the drill was restarted";
const CUT_OFF_AGAIN: &str = "The console stopped during the drill; run the drill again";

/// A drill that is about to begin.
struct Beginning {
    id: DrillId,
    snapshot: Snapshot,
    /// The host, if it is not the console's own machine.
    host: Option<(HostId, String)>,
    actor: String,
}

/// A snapshot that was gone through.
struct Found {
    at: ContentAt,
    /// From its bytes in the vault to an etcd that answered.
    recovered: Duration,
}

impl Backups {
    pub(crate) fn start_drill_job(&self, jobs: &Jobs) {
        jobs.every("drill", LOOK_EVERY, self, |service| async move { service.begin_due_drills().await });
        jobs.every("content_check", LOOK_EVERY, self, |service| async move { service.check_left_content().await });
    }

    /// Begins to try out whether a snapshot comes back, here or on a host; the row says what became of it.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` for one that is not good or cannot be decrypted; `Invalid` at `host` for one that cannot take it now;
    /// `Forbidden` for one that the permit does not reach.
    pub async fn drill(
        &self,
        permit: &Permit<act::TakeSnapshots>,
        id: &SnapshotId,
        wanted: &NewDrill,
    ) -> Result<Drill, CoreError> {
        let snapshot = self.good_snapshot_for(permit, id).await?;
        let id = DrillId::from_random(self.random());
        let host = match &wanted.host {
            None => None,
            Some(host) => {
                let host = self.drill_host_for(permit, snapshot.cluster.as_ref(), host, "host").await?;
                // Told now and not when it is its turn: whoever chose is still there.
                let fit = self.fit_for_drill(&host.0, &id, snapshot.bytes.0).await;
                fit.map_err(|why| Problem::field("host", why))?;
                Some(host)
            }
        };
        let row = AuditDraft::by(permit.actor(), "snapshot.drill", &snapshot.name);
        self.begin_drill(Beginning { id, snapshot, host, actor: permit.actor().label() }, row).await
    }

    /// Ends a drill that runs; nothing of it stays but its row, which says nothing about the snapshot.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` when it does not run any more.
    pub async fn cancel_drill(&self, permit: &Permit<act::TakeSnapshots>, id: &DrillId) -> Result<(), CoreError> {
        let missing = || CoreError::not_found("drill", id);
        let drill = self.store.drill(id).await?.ok_or_else(missing)?;
        permit.reaches(drill.cluster.as_ref(), missing)?;
        let running = &self.throwaways.drills;
        if !locked(running).contains_key(id) {
            return Err(CoreError::conflict("This drill is no longer running"));
        }
        self.audit.record(AuditDraft::by(permit.actor(), "drill.cancel", &drill.snapshot_name)).await?;
        if let Some(cancel) = locked(running).get_mut(id) {
            cancel.by = permit.actor().label();
            cancel.token.cancel();
        }
        Ok(())
    }

    /// The newest drills, of a cluster or of all, newest first.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn drills(
        &self,
        permit: &Permit<act::ViewSnapshots>,
        cluster: Option<&ClusterId>,
    ) -> Result<Vec<Drill>, CoreError> {
        Ok(self.store.drills(cluster, &permit.actor().rights.seen(), LISTED).await?)
    }

    /// One drill.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn drill_of(&self, permit: &Permit<act::ViewSnapshots>, id: &DrillId) -> Result<Drill, CoreError> {
        let missing = || CoreError::not_found("drill", id);
        let drill = self.store.drill(id).await?.ok_or_else(missing)?;
        permit.reaches(drill.cluster.as_ref(), missing)?;
        Ok(drill)
    }

    /// Brings a snapshot to life and reads all of it, when it is its turn.
    async fn go_through(&self, snapshot: &Snapshot) -> Result<Found, Lifeless> {
        let turn = self.throwaways.turn.clone();
        let _turn = turn.acquire_owned().await.map_err(|error| error.to_string())?;
        let begun = Instant::now();
        let etcd = self.bring_to_life(snapshot, &|_| {}).await?;
        let recovered = begun.elapsed();
        let read = content(etcd.client(), Some(etcd.revision())).await;
        // Gone before the next one needs its room.
        if let Err(error) = etcd.end().await {
            tracing::warn!(error = %error, "cannot remove a temporary etcd");
        }
        let at = read.map_err(|error| format!("the snapshot was restored, but its keys could not be read: {error}"))?;
        Ok(Found { at, recovered })
    }

    async fn begin_drill(&self, begin: Beginning, row: AuditDraft) -> Result<Drill, CoreError> {
        let Beginning { id, snapshot, host, actor } = begin;
        let now = self.now();
        let (host, host_name) = host.map_or((None, String::new()), |(id, name)| (Some(id), name));
        let drill = Drill {
            id,
            snapshot: snapshot.id.clone(),
            snapshot_name: snapshot.name.clone(),
            cluster: snapshot.whose().cloned(),
            at: now,
            ended_at: None,
            recovered_millis: None,
            content: None,
            problem: String::new(),
            actor,
            left: host.is_some(),
            host,
            host_name,
            cancelled: false,
        };
        let stop = self.stop.clone();
        let mut tx = self.store.begin().await?;
        tx.insert_drill(&drill).await?;
        let place = if drill.host_name.is_empty() { String::new() } else { format!(" on {}", drill.host_name) };
        row.detail(&format!("{}{place}", snapshot.cluster_name)).write(&mut tx, now).await?;
        tx.commit().await?;
        let cancel = CancellationToken::new();
        let throwaways = &self.throwaways;
        locked(&throwaways.drills).insert(drill.id.clone(), Cancel { token: cancel.clone(), by: String::new() });
        self.tell_drill(&drill).await;
        let (service, begun) = (self.clone(), drill.clone());
        throwaways.tasks.spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.run_drill(begun, &snapshot, &cancel).await {
                tracing::error!(error = chain(&error), "cannot record the result of a restore drill");
            }
        }));
        Ok(drill)
    }

    async fn run_drill(
        &self,
        mut drill: Drill,
        snapshot: &Snapshot,
        cancel: &CancellationToken,
    ) -> Result<(), CoreError> {
        let found = match drill.host.clone() {
            None => cancel.run_until_cancelled(self.go_through(snapshot)).await,
            Some(host) => {
                let there = self.go_through_there(snapshot, &drill, &host, cancel).await;
                drill.left = there.left;
                there.found
            }
        };
        let cancelled = locked(&self.throwaways.drills).remove(&drill.id);
        match found {
            None => {
                drill.cancelled = true;
                drill.problem = format!("Cancelled by {}", cancelled.map(|cancel| cancel.by).unwrap_or_default());
            }
            Some(Err(lifeless)) => {
                if lifeless.refused {
                    self.note_no_way_back(snapshot, &lifeless.why).await;
                }
                drill.problem = lifeless.why;
            }
            Some(Ok(found)) => {
                let millis = u64::try_from(found.recovered.as_millis()).unwrap_or(u64::MAX);
                drill.recovered_millis = Some(Wide(millis));
                drill.problem = self.judge(snapshot, &found.at).await.unwrap_or_else(|error| chain(&error));
                drill.content = Some(found.at.content);
            }
        }
        self.end_drill(&drill).await
    }

    async fn end_drill(&self, drill: &Drill) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.end_drill(drill, self.now()).await?;
        tx.commit().await?;
        self.tell_drill(drill).await;
        Ok(())
    }

    /// Tabs read again how backups stand; the snapshot may be gone by now.
    async fn tell_drill(&self, drill: &Drill) {
        let _ = self.tell_snapshot(&drill.snapshot).await;
    }

    /// What is wrong with what came back; empty if nothing is.
    async fn judge(&self, snapshot: &Snapshot, found: &ContentAt) -> Result<String, CoreError> {
        // What was noted meanwhile counts: a drill may begin before the snapshot was gone through for the first time.
        let Some(row) = self.store.snapshot(&snapshot.id).await? else { return Ok(String::new()) };
        let wrong = row.content.as_ref().map(|known| difference(known, &found.content)).unwrap_or_default();
        // What could not be gone through before was by now.
        let news = row.content.is_none() || row.refused;
        if news
            && wrong.is_empty()
            && let Err(error) = self.note_content(snapshot, Ok(found)).await
        {
            tracing::warn!(snapshot = snapshot.name, error = chain(&error), "cannot record the content of a snapshot");
        }
        Ok(wrong)
    }

    /// Ends the drills that an ended console left, and begins them anew: it says nothing about a snapshot that the console was ended. Not
    /// one that was cut off before, which may be what ends consoles; and none of `a_copy` of a database.
    pub(crate) async fn end_left_drills(&self, a_copy: bool) -> Result<(), CoreError> {
        for mut drill in self.store.drills_running().await? {
            let anew = if a_copy { None } else { self.anew(&drill).await? };
            (drill.cancelled, drill.problem) = (true, if anew.is_some() { CUT_OFF } else { CUT_OFF_AGAIN }.to_owned());
            if anew.is_some() {
                let mut tx = self.store.begin().await?;
                tx.mark_drill_restarted(&drill.id).await?;
                tx.commit().await?;
            }
            self.end_drill(&drill).await?;
            if let Some(begin) = anew {
                let row = AuditDraft::by_console("snapshot.drill", &drill.snapshot_name);
                self.begin_drill(begin, row).await?;
            }
        }
        Ok(())
    }

    /// A drill that was cut off, once more; none where that cannot be, or where the one before it was cut off, too.
    async fn anew(&self, drill: &Drill) -> Result<Option<Beginning>, CoreError> {
        let all = self.store.drills(drill.cluster.as_ref(), &Seen::default(), LISTED).await?;
        let before = all.iter().find(|other| other.snapshot == drill.snapshot && other.id != drill.id);
        let snapshot = self.store.snapshot(&drill.snapshot).await?.filter(|row| row.unreadable().is_none());
        let host = drill.host.clone().map(|id| (id, drill.host_name.clone()));
        let host_is_gone = host.is_none() && !drill.host_name.is_empty();
        let Some(snapshot) = snapshot else { return Ok(None) };
        let restarted_before = match before {
            Some(before) => self.store.drill_was_restarted(&before.id).await?,
            None => false,
        };
        if host_is_gone || restarted_before {
            return Ok(None);
        }
        let (id, actor) = (DrillId::from_random(self.random()), drill.actor.clone());
        Ok(Some(Beginning { id, snapshot, host, actor }))
    }

    async fn begin_due_drills(&self) -> Result<(), CoreError> {
        let now = self.now();
        for schedule in self.store.schedules().await? {
            if !schedule.given.enabled || schedule.next_drill_at.is_none_or(|due| now < due) {
                continue;
            }
            // It stays due, and begins when the maintenance is over.
            if self.clusters.maintenance_of(&schedule.cluster).await?.is_some() {
                continue;
            }
            // Without a snapshot it stays due, and becomes overdue, which is an alarm. One that somebody brought is none of the schedule's.
            let newest = self.store.newest_snapshot(&schedule.cluster, Some(SnapshotState::Good)).await?;
            let Some(snapshot) = newest else { continue };
            // What nobody can decrypt is not tried out, and the schedule says so.
            let off = schedule.drills_off || snapshot.locked;
            let host = match &schedule.given.drill_host {
                _ if off => None,
                None => None,
                // The same without the host, which is not let go of while a schedule names it.
                // Beside an operation there it waits.
                Some(host) => match self.store.host(host).await?.filter(|host| host.operation.is_none()) {
                    Some(host) => Some((host.id, host.name)),
                    None => continue,
                },
            };
            let mut tx = self.store.begin().await?;
            tx.set_next_drill(&schedule.id, next_drill(&schedule.given, now)).await?;
            tx.commit().await?;
            if off {
                continue;
            }
            let row = AuditDraft::by_console("snapshot.drill", &snapshot.name);
            let (id, actor) = (DrillId::from_random(self.random()), CONSOLE.to_owned());
            self.begin_drill(Beginning { id, snapshot, host, actor }, row).await?;
        }
        Ok(())
    }
}

/// What is wrong with what came back; empty if it is what there was.
fn difference(known: &Content, found: &Content) -> String {
    if known == found {
        return String::new();
    }
    if known.keys != found.keys {
        let found = counted(found.keys.0, "key");
        return format!("The restored snapshot has {found}, but had {} when it was taken", known.keys);
    }
    format!(
        "The restored values or revisions differ from those in the original snapshot: the checksum is {}, \
         expected {}",
        found.digest, known.digest
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_came_back_otherwise_is_told() {
        let content = |keys, digest: &str| Content { keys: Wide(keys), digest: digest.into() };
        assert_eq!(difference(&content(2, "a"), &content(2, "a")), "");
        assert!(difference(&content(2, "a"), &content(1, "b")).contains("1 key, but had 2"));
        assert!(difference(&content(2, "a"), &content(2, "b")).contains("checksum is b, expected a"));
    }
}
