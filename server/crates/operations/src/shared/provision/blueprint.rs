//! The user, directories and files that etcd gets on one host.

use crate::plan::steps::accounts;
use crate::plan::steps::files::Ownership;
use quorate_domain::operations::install::InstallLayout;

#[derive(Clone, Debug)]
pub(crate) struct Blueprint {
    pub footprint: InstallLayout,
    pub group: String,
    /// The home directory of a new user; empty for the host's default.
    pub home: String,
    /// The directories that must exist, parents first.
    pub directories: Vec<Directory>,
    /// The files whose existence the host inspection checks.
    pub files: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Directory {
    pub path: String,
    pub ownership: Ownership,
    /// Whether other software may use the directory. An existing shared directory keeps its owner and mode.
    pub shared: bool,
}

impl Blueprint {
    pub fn standard(data_dir: &str) -> Self {
        let etcd_directory = |path: &str, mode| Directory {
            path: path.into(),
            ownership: accounts::etcd_ownership(mode),
            shared: false,
        };
        Self {
            footprint: InstallLayout::new(data_dir),
            group: accounts::USER.into(),
            home: String::new(),
            directories: vec![etcd_directory("/etc/etcd", 0o755), etcd_directory(data_dir, 0o700)],
            files: Vec::new(),
        }
    }
}
