//! Restore drills on a host. Files that an interrupted drill left are recorded, and removed when the host is reachable
//! again or before its next drill.

use super::Found;
use crate::{
    backups::{Backups, temporary_etcd::Lifeless},
    error::{CoreError, chain},
    jobs::Jobs,
    permit::{Act, Permit},
};
use futures::future::join_all;
use quorate_domain::{
    ClusterId, DrillId, HostId, Problem, ProblemKind, Scope,
    snapshots::{Drill, Snapshot},
    version::Arch,
};
use quorate_etcd::content;
use quorate_remote::releases;
use quorate_throwaway::{HostRoom, HostThrowaway, Programs, Room};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How often hosts are asked again on which something was left.
const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// How long a drill may take on a host besides its bytes, and how many of them a second are expected at least of network and disk.
const LEAST: Duration = Duration::from_secs(15 * 60);
const BYTES_A_SECOND: u64 = 2 << 20;

/// What a drill on a host came to: none if it was cancelled.
pub(super) struct There {
    pub(super) found: Option<Result<Found, Lifeless>>,
    /// Something of it may still be there.
    pub(super) left: bool,
}

impl There {
    fn nothing_begun(problem: Option<String>) -> Self {
        Self { found: problem.map(|why| Err(why.into())), left: false }
    }
}

/// A host that can take a drill.
pub(super) struct Fit {
    room: HostRoom,
    arch: Arch,
}

/// How long all of it may take.
fn limit(bytes: u64) -> Duration {
    LEAST + Duration::from_secs(bytes / BYTES_A_SECOND)
}

impl Backups {
    pub(crate) fn start_drill_cleanup_job(&self, jobs: &Jobs) {
        jobs.every("drill_cleanup", SWEEP_EVERY, self, |service| async move {
            let left = service.left_on_hosts().await?;
            Ok(join_all(left.keys().map(|host| service.sweep_host(host))).await)
        });
    }

    /// Which host it is, if the permit's holder may have drills of that cluster made there: hosts that carry no member of it are the
    /// console's. `field` is where it was chosen.
    ///
    /// # Errors
    /// `Invalid` at `field`; `Forbidden`, with an audit row.
    pub(crate) async fn drill_host_for<A: Act>(
        &self,
        permit: &Permit<A>,
        cluster: Option<&ClusterId>,
        host: &HostId,
        field: &str,
    ) -> Result<(HostId, String), CoreError> {
        let Some(row) = self.store.host(host).await? else {
            return Err(Problem::field(field, "Host not found").into());
        };
        let own = cluster.is_some() && row.cluster.as_ref() == cluster;
        let actor = permit.actor();
        if !own && !actor.rights.allows(A::ACTION, &Scope::Global) {
            let least = A::ACTION.least_role();
            let why =
                format!("{} hosts no member of this cluster: a drill on it requires the global {least} role", row.name);
            self.audit.record_denial(actor, "snapshot.drill", &row.name, &why).await;
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        Ok((row.id, row.name))
    }

    /// Looks whether a host can take a drill now: trusted, reached, not worked on, with enough of its disk free.
    ///
    /// # Errors
    /// Why not, in words.
    pub(super) async fn fit_for_drill(&self, host: &HostId, drill: &DrillId, bytes: u64) -> Result<Fit, String> {
        let row = self.store.host(host).await.map_err(|error| chain(&error))?;
        let row = row.ok_or("The selected host is no longer registered")?;
        if row.operation.is_some() {
            return Err(format!("An operation is in progress on {}: wait for it to finish", row.name));
        }
        let reached = self.hosts.connected(host).await;
        let reached = reached
            .map_err(|why| format!("{} is unreachable: {}", row.name, quorate_remote::beside(&row.name, why)))?;
        let room = HostRoom::of(reached, drill.as_str());
        let arch = room.look(bytes).await.map_err(|error| error.to_string())?;
        Ok(Fit { room, arch })
    }

    /// Goes through a snapshot on a host, when it is its turn.
    pub(super) async fn go_through_there(
        &self,
        snapshot: &Snapshot,
        drill: &Drill,
        host: &HostId,
        cancel: &CancellationToken,
    ) -> There {
        let turn = self.throwaways.turn.clone();
        let Some(turn) = cancel.run_until_cancelled(turn.acquire_owned()).await else {
            return There::nothing_begun(None);
        };
        let _turn = match turn {
            Ok(turn) => turn,
            Err(error) => return There::nothing_begun(Some(error.to_string())),
        };
        // What lies there of another one takes the room of this one.
        let fit = async {
            self.sweep_host(host).await;
            self.fit_for_drill(host, &drill.id, snapshot.bytes.0).await
        };
        let fit = match cancel.run_until_cancelled(fit).await {
            None => return There::nothing_begun(None),
            Some(Err(problem)) => return There::nothing_begun(Some(problem)),
            Some(Ok(fit)) => fit,
        };
        // Not given up in the middle: what is not there yet cannot be cleared.
        let made = fit.room.make().await.map_err(|error| error.to_string());
        let found = match made {
            Err(problem) => Some(Err(problem.into())),
            Ok(()) => {
                let limit = limit(snapshot.bytes.0);
                let late = |_| Err(format!("the drill timed out after {} minutes", limit.as_secs() / 60).into());
                let work = timeout(limit, self.live_there(snapshot, &fit, limit));
                cancel.run_until_cancelled(work).await.map(|ended| ended.unwrap_or_else(late))
            }
        };
        let Err(error) = fit.room.clear().await else { return There { found, left: false } };
        tracing::warn!(host = drill.host_name, error = %error, "cannot remove the files of a restore drill from a host; will retry");
        let rest = format!("The drill's files on {} will be removed when the host is reachable", drill.host_name);
        let more = |lifeless: Lifeless| Lifeless { why: format!("{}. {rest}", lifeless.why), ..lifeless };
        let found = found.map(|found| found.map_err(more));
        There { found, left: true }
    }

    /// Restores a snapshot on a host, and reads all of it from here.
    async fn live_there(&self, snapshot: &Snapshot, fit: &Fit, limit: Duration) -> Result<Found, Lifeless> {
        let begun = Instant::now();
        let programs = self.programs_for(snapshot, fit.arch).await?;
        let here = Room::new(&self.rooms())?;
        here.holds(snapshot.bytes.0)?;
        let database = here.database();
        self.fetch_snapshot(&snapshot.id, &database).await?;
        let (access, sealed) = (self.login_for(snapshot).await?, snapshot.sealed_by_etcd == Some(true));
        let etcd = HostThrowaway::restore(&fit.room, &database, &programs, sealed, &access, limit);
        let etcd = etcd.await?;
        let recovered = begun.elapsed();
        // It lies there now.
        if let Err(error) = here.clear().await {
            tracing::warn!(error = %error, "cannot remove the local copy of a snapshot after uploading it to a host");
        }
        let read = content(etcd.client(), Some(etcd.revision())).await;
        let at = read.map_err(|error| format!("the snapshot was restored, but its keys could not be read: {error}"))?;
        Ok(Found { at, recovered })
    }

    /// The release that wrote the snapshot, for a host; where nobody knows which that was, the newest that can be had.
    async fn programs_for(&self, snapshot: &Snapshot, arch: Arch) -> Result<Programs, String> {
        let (base, cache) = (&self.config.etcd_download_url, self.config.release_cache());
        let version = self.release_for(snapshot.version, arch).await;
        match releases::fetch_release(base, version, arch, &cache, &mut |_| {}).await {
            Ok(release) => Ok(Programs { version, release }),
            Err(error) => Err(format!("cannot download etcd {version} to the console: {error}")),
        }
    }

    async fn left_on_hosts(&self) -> Result<BTreeMap<HostId, Vec<DrillId>>, CoreError> {
        let mut all: BTreeMap<HostId, Vec<DrillId>> = BTreeMap::new();
        for drill in self.store.drills_left().await? {
            if let Some(host) = drill.host {
                all.entry(host).or_default().push(drill.id);
            }
        }
        Ok(all)
    }

    /// Removes what drills that have ended left on a host, if it is reached.
    async fn sweep_host(&self, host: &HostId) {
        if let Err(why) = self.try_sweep_host(host).await {
            tracing::debug!(%host, why, "cannot remove the files of earlier restore drills from a host; will retry");
        }
    }

    async fn try_sweep_host(&self, host: &HostId) -> Result<(), String> {
        let words = |error: CoreError| chain(&error);
        let left = self.left_on_hosts().await.map_err(words)?.remove(host).unwrap_or_default();
        if left.is_empty() {
            return Ok(());
        }
        let reached = self.hosts.connected(host).await?;
        for id in left {
            HostRoom::of(reached.clone(), id.as_str()).clear().await.map_err(|error| error.to_string())?;
            self.left_nothing(&id).await.map_err(words)?;
            tracing::info!(%host, drill = %id, "removed the files of a restore drill from a host");
        }
        Ok(())
    }

    async fn left_nothing(&self, id: &DrillId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.drill_left_nothing(id).await?;
        tx.commit().await?;
        if let Some(drill) = self.store.drill(id).await? {
            self.tell_drill(&drill).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_database_may_take_longer_but_not_for_ever() {
        assert_eq!(limit(0), LEAST);
        assert_eq!(limit(8 << 30), LEAST + Duration::from_secs(4096));
    }
}
