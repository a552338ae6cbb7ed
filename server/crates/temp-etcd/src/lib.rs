//! A snapshot brought to life for a while: a throw-away etcd on the console's own machine, or on a host (`on_host`). Nothing reads a
//! snapshot as well as the etcd that wrote it, so its format is not read here a second time.
//!
//! Invariant: such an etcd listens on Unix sockets in a directory of mode 0700 and on no port, runs niced, and ends with its
//! value, or on a host with its room; what a killed console left is ended and removed at the next start (`sweep`, `HostRoom::clear`). Nothing here touches a cluster: where
//! snapshots come from and who may look at them is `core`'s.

mod binaries;
mod error;
mod host_scratch_dir;
mod leases;
mod local;
mod on_host;
mod scratch_dir;

pub use binaries::Binaries;
pub use error::TempEtcdError;
pub use host_scratch_dir::HostScratchDir;
pub use local::TempEtcd;
pub use on_host::{HostTempEtcd, ReleaseArchive};
pub use scratch_dir::{ScratchDir, clean_up_leftovers};
