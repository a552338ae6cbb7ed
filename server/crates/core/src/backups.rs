//! Backups: snapshots, backup storage, restore drills and console backups.

pub(crate) mod console_backups;
mod continuous;
pub mod drills;
mod gate;
mod losses;
mod own_machine;
mod protection;
mod recovery_sheet;
pub(crate) mod restore_marker;
mod restored_auth;
pub mod snapshots;
pub mod storage;
pub(crate) mod temporary_etcd;

pub(crate) use continuous::{KeyLogSearch, RecordedTimeline};

use crate::audit::Audit;
use crate::clock::Clock;
use crate::clusters::Clusters;
use crate::context::area;
use crate::hosts::Hosts;
use crate::pki::Pki;
use quorate_domain::Timestamp;
use std::sync::Arc;

area! {
    /// This area has its own clock, which follows the hosts while the console's is wrong. A backup's date is also in
    /// its file name and manifest, where it cannot be corrected later.
    Backups { audit: Audit, hosts: Hosts, clusters: Clusters, pki: Pki, clock: Arc<dyn Clock> }
    state {
        snapshots: snapshots::SnapshotTracker,
        temp_etcds: temporary_etcd::TemporaryEtcdState,
        recorders: continuous::Recorders,
        protection: protection::Protection,
        own_machine: own_machine::OwnMachine,
    }
}

impl Backups {
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }
}
