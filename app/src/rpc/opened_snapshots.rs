//! Snapshots that are opened for browsing, and restore drills.

use super::wire::calls;
use quorate_domain::backups::snapshots;
use quorate_domain::ids::{DrillId, SnapshotId};
use quorate_domain::{ClusterId, keys};

calls! {
    /// Opens a snapshot, or returns it if it is already open.
    admin fn open_snapshot(id: SnapshotId) -> snapshots::OpenedSnapshot;

    /// Lists the snapshots that are open or being opened.
    admin fn opened_snapshots() -> Vec<snapshots::OpenedSnapshot>;

    /// Returns the status of an opened snapshot, and resets its idle timeout.
    admin fn opened_snapshot(id: ClusterId) -> snapshots::OpenedSnapshot;

    admin fn close_snapshot(id: ClusterId) -> ();

    /// Saves keys from an opened snapshot as a key export, for import into a cluster.
    admin fn keys_from_snapshot(id: ClusterId, take: snapshots::ExtractKeysRequest) -> keys::KeyFile as KeyFileScan;

    /// Starts a restore drill on the console or on a host.
    operator fn start_drill(id: SnapshotId, wanted: snapshots::NewDrill) -> snapshots::Drill;

    operator fn cancel_drill(id: DrillId) -> ();

    /// Lists the latest drills of one cluster or of all clusters.
    viewer fn drills(cluster: Option<ClusterId>) -> Vec<snapshots::Drill>;
}
