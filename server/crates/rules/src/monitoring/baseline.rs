//! The recorded state of a healthy member, and the comparisons with it. No configuration file shows everything that a
//! boot will do, but a difference afterwards does.

use crate::clusters::expected::VolumeChange;
use crate::hosts::firewall::PortAccess;
use crate::monitoring::diagnosis::{Cause, LinkFault, LinkLayer, link_cause};
use quorate_domain::OperationId;
use quorate_domain::monitoring::diagnosis::CauseKind;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// A member has one record for each moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Healthy,
    BeforeBoot,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// Changes when the host is reinstalled.
    pub installation: String,
    pub boot_id: String,
    pub volumes: Vec<Volume>,
    /// `None` if the member did not respond.
    pub revision: Option<u64>,
    /// A volume that the member had, and now works without.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_volume: Option<VolumeChange>,
    /// The operation that takes the host down. Only such an operation reads the following fields.
    pub operation: Option<OperationId>,
    pub link_faults: Vec<LinkFault>,
    pub client_access: PortAccess,
}

/// The file system under a data or WAL directory. Unknown values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub directory: String,
    pub mount_point: String,
    pub source: String,
    pub uuid: String,
    /// The creation time of the file system, for guests that cannot read its UUID.
    pub created: String,
    /// The directory's path inside the file system, which tells bind mounts and subvolumes apart.
    pub inner_path: String,
}

/// A reason to keep the next host up.
#[derive(Debug, PartialEq, Eq)]
pub struct BootDifference {
    pub message: String,
    /// Whether waiting cannot help.
    pub is_final: bool,
}

impl Volume {
    fn is_same(&self, other: &Self) -> bool {
        let agree = |a: &str, b: &str| a.is_empty() || b.is_empty() || a == b;
        // Device names can change at each boot. The names of datasets and shares do not.
        let is_same_source = self.source == other.source || [self, other].iter().all(|v| v.source.starts_with("/dev/"));
        // Some systems boot from a new snapshot of the root file system after each update.
        let is_root = self.mount_point == "/" && other.mount_point == "/";

        is_root
            || (is_same_source
                && self.inner_path == other.inner_path
                && agree(&self.uuid, &other.uuid)
                && agree(&self.created, &other.created))
    }

    fn is_mounted_below(&self, other: &Self) -> bool {
        self.mount_point != other.mount_point && Path::new(&self.mount_point).starts_with(&other.mount_point)
    }

    fn describe(&self) -> String {
        let Self { mount_point, source, uuid, inner_path, .. } = self;
        if mount_point == "/" {
            return "the root file system".into();
        }

        let path = if inner_path.is_empty() { String::new() } else { format!("[{inner_path}]") };
        if uuid.is_empty() { format!("{source}{path}") } else { format!("{source}{path} (UUID {uuid})") }
    }

    fn change_to(&self, now: &Self) -> VolumeChange {
        VolumeChange {
            directory: self.directory.clone(),
            mount_point: self.mount_point.clone(),
            expected: self.describe(),
            found: now.describe(),
            is_missing: self.is_mounted_below(now),
        }
    }
}

impl VolumeChange {
    pub fn evidence(&self) -> String {
        let Self { directory, mount_point, expected, found, is_missing } = self;
        let places = format!("{directory} was on {expected}, and is now on {found}");
        match is_missing {
            true => format!("the data disk {mount_point} is not mounted. {places}"),
            false => format!("the data disk has changed. {places}"),
        }
    }

    pub fn cause(&self) -> Cause {
        let if_lost = match self.is_missing {
            true => "mount a new disk there and replace the member, or replace it on another host",
            false => "replace the member",
        };
        let advice = format!(
            "Mount the original disk at {} while etcd is stopped. If you moved the current data on purpose, start etcd \
             on the host. If the disk is lost, {if_lost}",
            self.mount_point
        );
        Cause::manual(CauseKind::Disk, self.evidence(), advice)
    }
}

impl Baseline {
    /// Whether a volume could go missing while the host runs.
    pub fn has_data_disk(&self) -> bool {
        self.volumes.iter().any(|volume| volume.mount_point != "/")
    }

    fn moved_volumes<'a>(&'a self, now: &'a Self) -> impl Iterator<Item = (&'a Volume, &'a Volume)> {
        self.volumes.iter().filter_map(|before| {
            let after = now.volumes.iter().find(|after| after.directory == before.directory)?;
            (!before.is_same(after)).then_some((before, after))
        })
    }

    /// The recorded volume that the member lacks `now`. Its data is then out of reach, but not known to be lost.
    pub fn absent_volume(&self, now: &Self) -> Option<VolumeChange> {
        if self.installation != now.installation {
            return None;
        }

        // A new mount on top of the recorded one is a move to a dedicated disk.
        let moved = self.moved_volumes(now).filter(|(before, after)| !after.is_mounted_below(before));
        // A member that responds has been moved, unless it has started over under the bare mount point.
        let is_accident =
            |change: &VolumeChange| now.revision.is_none() || (change.is_missing && now.revision < self.revision);
        moved.map(|(before, after)| before.change_to(after)).filter(is_accident).max_by_key(|change| change.is_missing)
    }

    /// The record of a member that is healthy in the state `now`. A member that boots without its volume can rejoin
    /// and catch up on the disk below, so the volume stays lost until something is mounted in its place.
    #[must_use]
    pub fn followed_by(&self, now: Self) -> Self {
        let changes = self.moved_volumes(&now).map(|(before, after)| before.change_to(after));
        let is_still_missing = |change: &VolumeChange| {
            let recorded = Volume { mount_point: change.mount_point.clone(), ..Volume::default() };
            now.volumes.iter().any(|volume| volume.directory == change.directory && recorded.is_mounted_below(volume))
        };

        let lost_volume = self.lost_volume.clone().into_iter().chain(changes).find(is_still_missing);
        Self { lost_volume: lost_volume.filter(|_| self.installation == now.installation), ..now }
    }

    /// The record to keep when a host is about to go down in the state `now`.
    #[must_use]
    pub fn renewed(self, now: Self) -> Self {
        if self.operation != now.operation {
            now
        } else if self.boot_id != now.boot_id {
            // A job that starts over must not make the result of a bad boot its reference.
            self
        } else if now.revision.is_none() {
            // A patch has stopped the member.
            Self { revision: self.revision, link_faults: self.link_faults, ..now }
        } else {
            now
        }
    }

    /// Compares the state after a boot with this record. Clients need not return, because they stay on other members.
    pub fn boot_difference(&self, now: &Self, is_leader: bool) -> Option<BootDifference> {
        let difference = |message, is_final| Some(BootDifference { message, is_final });
        if let Some((before, after)) = self.moved_volumes(now).next() {
            let evidence = before.change_to(after).evidence();
            return difference(format!("{evidence}. Stop etcd, correct the mounts and start etcd"), true);
        }

        let Some(revision) = now.revision else { return difference("the member does not respond".into(), false) };
        if let Some(before) = self.revision.filter(|before| revision < *before) {
            let message = format!("the data is older: revision {before} has become {revision}. Check the data disk");
            // A leader has no member to catch up with, and new writes would soon hide the difference.
            return difference(message, is_leader);
        }

        // Peers can still hold unacknowledged data for connections from before the boot.
        let is_new = |fault: &&LinkFault| fault.layer != LinkLayer::Data && !self.had(fault);
        if let Some(cause) = link_cause(&Vec::from_iter(now.link_faults.iter().filter(is_new).cloned())) {
            return difference(format!("{}. {}", cause.evidence, cause.advice), false);
        }

        let lost = self.client_access.lost_in(&now.client_access)?;
        difference(
            format!("the firewall no longer admits {lost}. Restore the rules, and save them on every host"),
            false,
        )
    }

    fn had(&self, fault: &LinkFault) -> bool {
        let key = |fault: &LinkFault| (fault.from.clone(), fault.to.clone(), std::mem::discriminant(&fault.layer));
        self.link_faults.iter().any(|known| key(known) == key(fault))
    }
}

#[cfg(test)]
mod tests;
