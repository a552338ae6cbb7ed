//! Which backups are kept, and which of them have the newest good data.

pub mod before_loss;
pub mod console_backup;
pub mod continuous;
pub mod good_data;
pub mod protection;
pub mod raft_index;
pub mod restore_history;
pub mod snapshots;
pub mod space_results;
