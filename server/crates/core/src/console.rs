//! `Console` creates, connects, starts and stops the service areas (`Auth`, `Hosts` and so on). No area depends on
//! `Console`.

mod checklist;
mod clock_repair;
mod fleet;
mod metrics;
mod report;
mod restored;
mod support_bundle;

#[cfg(test)]
pub(crate) use self::metrics::render_job_metrics;
pub use self::restored::RestoreReport;
pub use self::support_bundle::SupportBundle;

use crate::audit::Audit;
use crate::auth::Auth;
use crate::backups::Backups;
use crate::clock::Clock;
use crate::clusters::Clusters;
use crate::config::Config;
use crate::context::{Context, Opaque, OpenedSnapshots};
use crate::error::CoreError;
use crate::history::History;
use crate::hosts::Hosts;
use crate::jobs::Jobs;
use crate::keys::{Keys, OpenedSnapshotRegistry};
use crate::live::ClusterMonitor;
use crate::monitoring::Monitoring;
use crate::notifications::Notifications;
use crate::operations::Operations;
use crate::pki::Pki;
use quorate_keys::IndexMemoryBudget;
use quorate_remote::HostPool;
use quorate_store::Store;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const PRUNE_INTERVAL: Duration = Duration::from_secs(6 * 3600);

/// The service layer. Clones share all state.
#[derive(Clone)]
pub struct Console {
    pub audit: Audit,
    pub auth: Auth,
    pub hosts: Hosts,
    pub clusters: Clusters,
    pub history: History,
    pub pki: Pki,
    pub backups: Backups,
    pub keys: Keys,
    pub operations: Operations,
    pub monitoring: Monitoring,
    pub notifications: Notifications,
    pub(crate) jobs: Jobs,
    context: Opaque<Context>,
}

impl Deref for Console {
    type Target = Context;

    fn deref(&self) -> &Context {
        (*self.context).borrow()
    }
}

#[quorate_macros::boxed_futures]
impl Console {
    /// Creates a console that uses only the database until [`Self::start`], so that a CLI command can run while a
    /// server is running.
    pub fn new(store: Store, clock: Arc<dyn Clock>, config: Config) -> Self {
        let budget = Arc::new(IndexMemoryBudget::new(config.max_key_index_bytes, config.max_total_key_index_bytes));
        let context = Arc::new(Context::new(store, clock, config));
        let opened = Arc::new(OpenedSnapshotRegistry::default());
        let opened_snapshots: Arc<dyn OpenedSnapshots> = opened.clone();
        let audit = Audit::new(&context, (&opened_snapshots,));
        let auth = Auth::new(&context, (&audit, &opened_snapshots));
        let hosts = Hosts::new(&context, (&audit,));
        let clusters = Clusters::new(&context, (&hosts,));
        let history = History::new(&context, (&clusters,));
        let pki = Pki::new(&context, (&auth, &hosts, &clusters));
        let backups = Backups::new(&context, (&audit, &hosts, &clusters, &pki, &clusters.backup_clock()));
        let keys = Keys::new(&context, (&audit, &auth, &clusters, &pki, &backups, &opened, &budget));
        let operations = Operations::new(&context, (&audit, &auth, &hosts, &clusters, &pki, &backups, &keys));
        let notifications = Notifications::new(&context, ());
        let jobs = Jobs::new(context.clone());
        let monitoring =
            Monitoring::new(&context, (&audit, &auth, &hosts, &clusters, &pki, &backups, &keys, &operations, &jobs));
        Self {
            audit,
            auth,
            hosts,
            clusters,
            history,
            pki,
            backups,
            keys,
            operations,
            notifications,
            jobs,
            monitoring,
            context,
        }
    }

    /// Starts SSH, the pollers, the background jobs and the engine, and resumes unfinished work. Call it once per
    /// process.
    pub async fn start(&self) -> Result<(), CoreError> {
        let key = self.hosts.console_ssh_key().await?;
        let pool = HostPool::new(&self.runtime_dir(), &key).await;
        self.hosts
            .set_pool(pool.map_err(|e| CoreError::internal_with_source("cannot start the SSH connection pool", e))?)?;
        let clusters = Arc::new(self.clusters.clone());
        self.set_cluster_monitor(ClusterMonitor::new(
            &self.config.version,
            self.clock.clone(),
            clusters.clone(),
            clusters,
        ))?;
        self.operations.start_engine()?;
        self.hosts.load_keys_into_pool().await?;
        // This must run before anything acts on the outdated rows of a restored database.
        let restored = self.prepare_restored_database().await?;
        if let Some(report) = &restored {
            tracing::warn!(
                operations = report.operations.len(),
                "the database was restored from a console backup; its unfinished operations are paused"
            );
        }
        self.clusters.check_clock_after_downtime().await?;
        self.backups.clean_up_temp_etcds().await;
        self.backups.relocate_vaults().await?;
        self.backups.recreate_lost_vaults().await?;
        self.backups.ensure_default_vault().await?;
        self.backups.clean_up_snapshots().await?;
        self.backups.clean_up_console_backups().await?;
        self.backups.recover_interrupted_drills(restored.is_some()).await?;
        self.backups.queue_due_content_checks().await?;
        if restored.is_some() {
            self.backups.analyze_after_console_restore().await?;
        }
        self.clusters.load_expected_states().await?;
        self.clusters.start_polling_all_clusters().await?;
        self.backups.start_continuous_backups().await?;
        self.hosts.scan_new_hosts().await?;
        self.start_jobs();
        self.operations.publish_unfinished_operations().await?;
        let resumed = self.operations.engine()?.recover().await?;
        if resumed > 0 {
            tracing::info!(resumed, "resumed unfinished operations");
        }
        Ok(())
    }

    fn start_jobs(&self) {
        let jobs = &self.jobs;
        self.start_clock_job();
        self.audit.start_forwarding_jobs(jobs);
        self.auth.start_session_expiry_job(jobs);
        self.hosts.start_facts_job(jobs);
        self.clusters.start_unit_state_job(jobs);
        self.clusters.start_maintenance_expiry_job(jobs);
        self.history.start_history_jobs(jobs);
        self.backups.start_snapshot_schedule_job(jobs);
        self.backups.start_revision_sample_job(jobs);
        self.backups.start_expected_state_job(jobs);
        self.backups.start_drill_job(jobs);
        self.backups.start_drill_cleanup_job(jobs);
        self.backups.start_console_backup_job(jobs);
        self.backups.start_catalog_job(jobs);
        self.backups.start_conversion_job(jobs);
        self.backups.start_ownership_job(jobs);
        self.keys.start_idle_eviction_job(jobs);
        self.keys.start_deletion_job(jobs);
        self.operations.start_host_task_job(jobs);
        self.operations.start_excluded_host_job(jobs);
        self.operations.start_renewal_job(jobs);
        self.operations.start_defrag_schedule_job(jobs);
        self.operations.start_auto_reclaim_job(jobs);
        self.operations.start_followup_job(jobs);
        self.operations.start_approval_expiry_job(jobs);
        self.notifications.start_delivery_job(jobs);
        self.monitoring.start_jobs();
        jobs.every("prune", PRUNE_INTERVAL, self, |console| async move {
            if console.clusters.check_clock().await?.doubt.is_none() {
                console.store.prune(console.now()).await?;
            }
            Ok(())
        });
    }

    /// Closes SSH connections and stops the pollers; running operations resume at the next start.
    pub async fn stop(&self) {
        let (Ok(engine), Ok(live), Ok(pool)) = (self.operations.engine(), self.live(), self.hosts.pool()) else {
            return;
        };
        // Stop the engine first, because a running step would fail if its connection were closed.
        engine.stop().await;
        self.stop.cancel();
        self.keys.shutdown().await;
        self.backups.stop_temp_etcds().await;
        live.close().await;
        self.history.close().await;
        pool.close().await;
    }

    /// Checks that the database is writable.
    pub async fn ready(&self) -> Result<(), CoreError> {
        Ok(self.store.ready().await?)
    }

    /// Returns the directory for sockets. Socket paths are limited to 108 bytes, and paths in the SSH configuration are
    /// not quoted. If the data directory's path is too long or has special characters, a short temporary directory is
    /// used.
    fn runtime_dir(&self) -> PathBuf {
        const MAX_PATH_LEN: usize = 48;
        let run_dir = self.config.data_dir.join("run");
        let is_safe = |b: &u8| b.is_ascii_alphanumeric() || b"/._-".contains(b);
        // A full disk has no space for sockets either.
        let memory = Some(PathBuf::from("/dev/shm")).filter(|dir| self.store.was_opened_on_full_disk() && dir.is_dir());
        if memory.is_none()
            && run_dir.as_os_str().len() <= MAX_PATH_LEN
            && run_dir.as_os_str().as_encoded_bytes().iter().all(is_safe)
        {
            return run_dir;
        }
        use sha2::{Digest, Sha256};
        let digest = Sha256::digest(self.config.data_dir.as_os_str().as_encoded_bytes());
        memory.unwrap_or_else(std::env::temp_dir).join(format!("quorate-{}", hex::encode(&digest[..6])))
    }
}
