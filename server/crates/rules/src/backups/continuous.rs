//! The catalog and the recorder of a continuous backup.

mod catalog;
mod defaults;
mod state;
mod unattached;

pub use catalog::{
    BaseSnapshot, RecordedRevisionRange, SegmentInfo, expired_base_count, snapshot_index_for_revision, windows,
};
pub use defaults::{
    DEFAULT_MAX_LOG_MIB, LogStorage, RecordingObstacle, counted_base_bytes, log_estimate, log_size_limit,
};
pub use state::{LogGap, RecorderPosition, RecorderState, TimelineEnd};
pub use unattached::{expendable_bases, found_log, log_expiry};
