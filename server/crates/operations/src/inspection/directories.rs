//! A member's data and WAL directories on its host.

use crate::error::CallError;
use crate::inspection::survivor::{self, DataDirState};
use crate::plan::config::{MemberConfig, settings};
use quorate_remote::Host;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Directories {
    pub data: String,
    /// `None` if the WAL is in the data directory.
    pub wal: Option<String>,
}

#[quorate_macros::boxed_futures]
impl Directories {
    pub fn of(config: &MemberConfig) -> Self {
        let config = config.outside_sandbox();
        Self { data: settings::data_dir(&config), wal: settings::wal_dir(&config) }
    }

    /// Without a configuration, only the `recorded` data directory is known.
    pub fn of_or(config: Option<&MemberConfig>, recorded: &str) -> Self {
        config.map_or_else(|| Self { data: recorded.into(), wal: None }, Self::of)
    }

    pub fn wal_dir(&self) -> String {
        survivor::wal_dir_of(&self.data, self.wal.as_deref())
    }

    /// The data directory, and then a separate WAL directory.
    pub fn to_vec(&self) -> Vec<String> {
        [&self.data].into_iter().chain(&self.wal).cloned().collect()
    }

    pub async fn read(&self, host: &Host) -> Result<DataDirState, CallError> {
        survivor::inspect_data_dir(host, &self.data, self.wal.as_deref()).await
    }
}
