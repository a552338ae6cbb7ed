//! The backup steps of the readiness list: their facts, and the two actions that complete them.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::{
    BackupFacts, BackupHealth, NewDrill, NewSchedule, Schedule, Snapshot, VaultLocation, default_drill_cron,
};
use quorate_domain::{ClusterId, VaultId};
use quorate_rules::monitoring::readiness::{Storage, StoragePlace};
use std::collections::{HashMap, HashSet};

pub(crate) struct BackupReadiness {
    pub storage: Vec<Storage>,
    pub clusters: HashMap<ClusterId, (BackupFacts, BackupHealth)>,
    /// Each cluster's newest backup in a bucket.
    pub in_bucket: HashMap<ClusterId, Snapshot>,
    pub drilling: HashSet<ClusterId>,
    /// The clusters whose continuous backup is enabled.
    pub recorded: HashSet<ClusterId>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Reads the facts of one cluster, or of all.
    pub(crate) async fn backup_readiness(&self, cluster: Option<&ClusterId>) -> Result<BackupReadiness, CoreError> {
        // Work that ends between these queries must not look as if it had never started, so its result is read last.
        let drilling = self.store.running_drills().await?.into_iter().filter_map(|drill| drill.cluster).collect();
        let facts = match cluster {
            Some(id) => vec![(id.clone(), self.backup_facts(id).await?)],
            None => self.all_backup_facts().await?,
        };
        let storage = self.storage_places().await?;
        let local = storage.iter().filter(|storage| storage.place != StoragePlace::Bucket);
        let local: Vec<VaultId> = local.map(|storage| storage.id.clone()).collect();
        let in_bucket = match local.len() == storage.len() {
            true => Vec::new(),
            false => self.store.newest_backups(cluster, &local).await?,
        };

        let logs = match cluster {
            Some(id) => Vec::from_iter(self.store.continuous_backup(id).await?),
            None => self.store.continuous_backups().await?,
        };

        let healths = self.healths_of(&facts);
        Ok(BackupReadiness {
            storage,
            clusters: facts.into_iter().zip(healths).map(|((id, facts), (_, health))| (id, (facts, health))).collect(),
            in_bucket: in_bucket
                .into_iter()
                .filter_map(|snapshot| Some((snapshot.cluster.clone()?, snapshot)))
                .collect(),
            drilling,
            recorded: logs.into_iter().filter(|log| log.enabled).map(|log| log.cluster).collect(),
        })
    }

    async fn storage_places(&self) -> Result<Vec<Storage>, CoreError> {
        let mut storage = Vec::new();
        for vault in self.store.vault_statuses().await? {
            let place = match &vault.location {
                VaultLocation::S3 { endpoint, .. } if !self.own_machine.serves(endpoint).await => StoragePlace::Bucket,
                location if self.is_outside_data_directory(location) => StoragePlace::Unknown,
                _ => StoragePlace::DataDirectory,
            };
            storage.push(Storage { id: vault.id, name: vault.name, place, is_available: vault.unavailable.is_none() });
        }
        Ok(storage)
    }

    /// Makes a schedule of the permit's cluster write to `vault`, and runs it now. A schedule in the data directory
    /// moves there. One with other storage was somebody's choice, so it stays, and a daily schedule is added.
    pub async fn back_up_to(&self, permit: &Permit<act::ManageSnapshots>, vault: &VaultId) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let (schedules, storage) = (self.enabled_schedules(&record.id).await?, self.storage_places().await?);
        let is_local = |schedule: &&Schedule| {
            let used = storage.iter().find(|storage| storage.id == schedule.settings.vault);
            used.is_some_and(|storage| storage.place == StoragePlace::DataDirectory)
        };

        let schedule = if let Some(schedule) = schedules.iter().find(|schedule| schedule.settings.vault == *vault) {
            schedule.clone()
        } else if let Some(local) = schedules.iter().find(is_local) {
            self.edit_schedule(permit, &local.id, NewSchedule { vault: vault.clone(), ..local.settings.clone() })
                .await?
        } else {
            let (daily, _) = self.daily_schedule(&record).await?;
            self.create_schedule(permit, NewSchedule { vault: vault.clone(), ..daily.settings }).await?
        };
        self.run_schedule_now(schedule).await
    }

    /// Schedules restore drills for the permit's cluster, and runs one. Without a snapshot, the schedule takes one first.
    pub async fn test_restore(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        drill_permit: &Permit<act::TakeSnapshots>,
    ) -> Result<(), CoreError> {
        let cluster = permit.cluster()?;
        if self.enabled_schedules(cluster).await?.is_empty() {
            self.create_daily_schedule(permit).await?;
        }
        let schedules = self.enabled_schedules(cluster).await?.into_iter();
        let mut schedule = schedules
            .min_by_key(|schedule| (schedule.drills_disabled, schedule.next_drill_at.is_none()))
            .ok_or_else(|| CoreError::conflict("The snapshot schedule was removed. Try again"))?;
        if schedule.next_drill_at.is_none() {
            let settings = NewSchedule { drill_cron: default_drill_cron(), ..schedule.settings.clone() };
            schedule = self.edit_schedule(permit, &schedule.id, settings).await?;
        }

        match self.store.newest_backups(Some(cluster), &[]).await?.pop() {
            Some(snapshot) => {
                let request = NewDrill { host: schedule.settings.drill_host };
                self.start_drill(drill_permit, &snapshot.id, &request).await.map(drop)
            }
            // A due drill waits for its snapshot, also through a restart of the console.
            None => self.run_schedule_now(Schedule { next_drill_at: Some(self.now()), ..schedule }).await,
        }
    }

    async fn enabled_schedules(&self, cluster: &ClusterId) -> Result<Vec<Schedule>, CoreError> {
        let mut schedules = self.store.schedules_of_cluster(cluster).await?;
        schedules.retain(|schedule| schedule.settings.enabled);
        Ok(schedules)
    }

    async fn run_schedule_now(&self, schedule: Schedule) -> Result<(), CoreError> {
        let before_jitter = self.now().plus_millis(-1000 * i64::from(schedule.settings.jitter_seconds));
        let mut tx = self.store.begin().await?;
        tx.update_schedule(&Schedule { next_at: Some(before_jitter), ..schedule }).await?;
        Ok(tx.commit().await?)
    }
}
