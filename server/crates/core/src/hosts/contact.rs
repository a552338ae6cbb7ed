//! Contact with a host outside operations: logging in to it, its facts. Invariant: nothing is sent to a host that is not trusted;
//! whoever meets another key than the pinned one has that judged (`trust`).

use super::{history, judge::Shown, reach::untrusted};
use crate::{
    audit::AuditDraft,
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use futures::future::join_all;
use quorate_domain::{
    HostId, Problem, ProblemKind,
    audit::AuditOutcome,
    host::{Contact, HostFacts, HostKey, HostSummary, KeyPlaced, Trust, USUAL_DATA_DIR, USUAL_PORTS},
};
use quorate_remote::{Command, Host, RemoteError, disk, facts, packages};
use secrecy::SecretString;
use std::time::Duration;
use tokio::time::timeout;

/// The limits of [`Hosts::reachable`], which a page waits for.
const PING: Duration = Duration::from_secs(5);
const MOST_PINGED: usize = 16;

impl Hosts {
    /// Logs in to a trusted host with a password, once, and puts the console's public key into the login's authorized_keys.
    /// The password is not kept.
    ///
    /// # Errors
    /// `Invalid` at `password` when it is not the login's; `Conflict` when the host's key is not trusted; `Unreachable`.
    pub async fn place_key(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        password: &SecretString,
    ) -> Result<KeyPlaced, CoreError> {
        let row = self.host_summary(id).await?;
        let target = self.target(id).await.map_err(|why| CoreError::conflict(format!("{}: {why}", row.name)))?;
        let placed = self.pool()?.place_key(&target, password).await;
        let (detail, outcome) = match &placed {
            Ok(KeyPlaced::Added) => (format!("added for {}", row.user), AuditOutcome::Ok),
            Ok(KeyPlaced::Present) => (format!("already present for {}", row.user), AuditOutcome::Ok),
            Err(error) => (error.to_string(), AuditOutcome::Failed),
        };
        self.audit
            .record(AuditDraft::by(permit.actor(), "host.place_key", &row.name).detail(&detail).outcome(outcome))
            .await?;
        let placed = placed.map_err(|error| match error {
            RemoteError::PasswordRefused { .. } | RemoteError::Invalid { .. } => {
                Problem::field("password", error.beside(&row.name))
            }
            error => Problem::new(ProblemKind::Unreachable, error.beside(&row.name)),
        })?;
        self.look_again(id);
        Ok(placed)
    }

    /// Looks at a host in the background: it was just trusted, or somebody met another key than the pinned one there.
    pub(crate) fn look_again(&self, id: &HostId) {
        let (service, host) = (self.clone(), id.clone());
        if !self.is_running() || !self.tasks.ask_for(id) {
            return;
        }
        tokio::spawn(async move {
            if !service.is_running() {
                return;
            }
            let _turn = service.tasks.turn().await;
            // What goes wrong is in the host's row; only a console that is going away has more to say.
            if let Err(error) = service.look_and_note(&host).await {
                tracing::info!(%host, error = crate::error::chain(&error), "host check failed");
            }
        });
    }

    /// Gathers a host's facts anew, and measures its data disk unless etcd runs there.
    ///
    /// # Errors
    /// `NotFound`, or `Unreachable` with the reason (which the host's row keeps too).
    pub async fn check_host(&self, permit: &Permit<act::CheckHosts>, id: &HostId) -> Result<HostSummary, CoreError> {
        let row = self.host_summary(id).await?;
        self.audit.record(AuditDraft::by(permit.actor(), "host.check", &row.name)).await?;
        let host = self.look_and_note(id).await?;
        self.shown_to(permit.actor(), host).await
    }

    /// Those of `ids` that answer over SSH now. A host's row has only the result of its last check.
    pub async fn reachable(&self, _permit: &Permit<act::CheckHosts>, ids: &[HostId]) -> Vec<HostId> {
        let answers = join_all(ids.iter().take(MOST_PINGED).map(|id| timeout(PING, self.answers(id)))).await;
        ids.iter().zip(answers).filter(|(_, answer)| *answer == Ok(true)).map(|(id, _)| id.clone()).collect()
    }

    async fn answers(&self, id: &HostId) -> bool {
        let Ok(host) = self.connected(id).await else { return false };
        host.run_ok(Command::new(["true"])).await.is_ok()
    }

    pub(super) async fn look_and_note(&self, id: &HostId) -> Result<HostSummary, CoreError> {
        let tasks = &self.tasks;
        let guard = tasks.of(id);
        let _one_at_a_time = guard.lock().await;
        tasks.begin(id);
        let mut row = self.host_summary(id).await?;
        if !matches!(row.trust, Trust::Trusted { ca: None, .. }) {
            // No key of its own is pinned: a certificate may have come or gone, or be of another key.
            let asked = self.ask_keys(id).await?;
            if let Some(reason) = asked.failed.or_else(|| untrusted(&asked.host).map(str::to_owned)) {
                return Err(Problem::new(ProblemKind::Unreachable, reason).into());
            }
            row = asked.host;
        }
        let looked = self.look_at(id).await;
        let shown = match &looked {
            Err(LookError { offered: Some(keys), .. }) => {
                Some(Shown { keys: keys.clone(), certificate: self.certificate(&row).await })
            }
            _ => None,
        };
        let now = self.clock.now();
        let mut tx = self.store.begin().await?;
        let before = history::row(&mut tx, id).await?;
        if (&before.address, before.port) != (&row.address, row.port) {
            // What was found is another machine's by now.
            return Ok(before);
        }
        let mut newly_trusted = false;
        let failed = match looked {
            Ok(facts) => {
                tx.set_host_facts(id, Some(&facts)).await?;
                tx.set_host_contact(id, &Contact::Ok { at: now }).await?;
                None
            }
            Err(LookError { reason, on_the_way, .. }) => {
                let mut reason = quorate_remote::beside(&row.name, reason);
                if let (true, Some(jump)) = (on_the_way, &row.jump) {
                    self.look_again(jump);
                }
                if let Some(shown) = shown {
                    let verdict = self.judge_shown(&mut tx, &before, &shown, now).await?;
                    newly_trusted = verdict.newly_trusted();
                    reason = verdict.warning.unwrap_or(reason);
                }
                tx.set_host_contact(id, &Contact::Failed { at: now, reason: reason.clone() }).await?;
                Some(reason)
            }
        };
        history::tell(&mut tx, &before, "", now).await?;
        tx.commit().await?;
        if newly_trusted {
            self.enter_anew(id).await?;
            self.look_again(id);
        }
        let host = self.told(id).await?;
        match failed {
            None => Ok(host),
            Some(reason) => Err(Problem::new(ProblemKind::Unreachable, reason).into()),
        }
    }

    /// The facts of a host, without disk latency and packages.
    pub(super) async fn gather(&self, host: &Host) -> Result<HostFacts, RemoteError> {
        facts::gather(host, USUAL_DATA_DIR, &USUAL_PORTS, self.clock.now()).await
    }

    async fn look_at(&self, id: &HostId) -> Result<HostFacts, LookError> {
        let target = self.target(id).await.map_err(LookError::because)?;
        let pool = self.pool().map_err(|e| LookError::because(e.to_string()))?;
        let host = pool.host(&target).await?;
        // The probe goes on without root; asking for root alone tells why it is not to be had. A host that is only the way
        // to others needs none.
        match host.run(Command::new(["true"]).root()).await {
            Err(error) if error.no_root() => {
                let hosts = self.store.hosts().await.map_err(|error| LookError::because(error.to_string()))?;
                if !hosts.iter().any(|other| other.jump.as_ref() == Some(id)) {
                    return Err(error.into());
                }
            }
            asked => drop(asked?),
        }
        let mut facts = self.gather(&host).await?;
        // A disk that takes no write (full, read-only) is no reason to lose everything else that the host said.
        facts.disk = match disk::measure(&host, USUAL_DATA_DIR).await {
            Ok(disk) => disk,
            Err(error) => {
                tracing::info!(host = %id, %error, "cannot measure the data disk");
                None
            }
        };
        facts.packages = match packages::look(&host).await {
            Ok(packages) => packages,
            Err(error) => {
                tracing::info!(host = %id, %error, "cannot query the package manager");
                None
            }
        };
        Ok(facts)
    }
}

/// Why a host could not be looked at, and the keys it offered instead of the pinned ones.
struct LookError {
    reason: String,
    offered: Option<Vec<HostKey>>,
    /// It is a host on the way that offers another key.
    on_the_way: bool,
}

impl LookError {
    fn because(reason: String) -> Self {
        Self { reason, offered: None, on_the_way: false }
    }
}

impl From<RemoteError> for LookError {
    fn from(error: RemoteError) -> Self {
        let reason = error.to_string();
        match error {
            RemoteError::HostKeyChanged { offered, .. } => Self { offered: Some(offered), ..Self::because(reason) },
            error => Self { on_the_way: error.key_changed(), ..Self::because(reason) },
        }
    }
}
