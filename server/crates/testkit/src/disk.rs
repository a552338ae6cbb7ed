//! A directory on a disk that loses unsynced data in a power cut. `end2end/lab/disk.sh` provides it, as root.

use crate::lab::script;
use std::path::{Path, PathBuf};
use std::process::Output;
use tempfile::TempDir;

pub struct VolatileDisk {
    path: PathBuf,
    _parent: TempDir,
}

impl VolatileDisk {
    pub fn create() -> Self {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let disk = Self { path: parent.path().join("disk"), _parent: parent };
        std::fs::create_dir(&disk.path).expect("a mount point");

        let output = disk.run("create");
        assert!(output.status.success(), "{output:?}");
        disk
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Drops all unsynced data. Kill the processes that use the disk first.
    pub fn cut_power(&self) {
        let output = self.run("cut");
        assert!(output.status.success(), "{output:?}");
    }

    fn run(&self, command: &str) -> Output {
        script("disk.sh", &[command]).arg(&self.path).as_std_mut().output().expect("disk.sh starts")
    }
}

impl Drop for VolatileDisk {
    fn drop(&mut self) {
        self.run("remove");
    }
}
