//! [`rule`] decides which files a revert may put back, and [`access`] what needs the user's acceptance.

pub mod access;
pub mod rule;

use serde::{Deserialize, Serialize};

/// Why a setting, a file or a whole member is not reverted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    #[error("force-new-cluster would evict all other members")]
    ForceNewCluster,
    #[error("the database does not fit in the earlier quota")]
    Quota,
    #[error("the member's newest data is not in the earlier directory")]
    DataMoved,
    #[error("the earlier data directory has no intact and current data of this cluster")]
    NoData,
    #[error("the earlier URLs do not match the member list")]
    Urls,
    #[error("the earlier value could form a second cluster")]
    Bootstrap,
    #[error("the member is not in the cluster's member list")]
    NotListed,
    #[error("the members' databases have different cluster IDs or member lists")]
    ListsDiffer,
    #[error("the etcd binary or image has changed, and a revert never changes the version")]
    Binary,
    #[error("a hold, a fence or a mask blocks the member's start")]
    Blocked,
    #[error("other services also use the file")]
    Shared,
    #[error("the earlier certificate has expired, does not match the key, or is not trusted by the peers")]
    Certificate,
    #[error("neither the earlier nor the present certificate is usable, and the console cannot issue one")]
    NoCertificate,
    #[error("the earlier CA has expired, or did not issue the peers' certificates")]
    Authority,
    #[error("the file trusts the CA to which the cluster is rotating")]
    Rotation,
    #[error("the earlier files cannot be adapted to the member's present state")]
    Uneditable,
}

impl Reason {
    /// What to do if this reason refuses a member's revert.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Quota => "Correct the file on the host, and keep a quota above the size of the database",
            Self::DataMoved => "Correct the file on the host, and keep the present data-dir and wal-dir",
            Self::NoData => "Mount the data disk, or replace the member",
            Self::Urls => "Correct the file on the host, and keep the URLs that `etcdctl member list` shows",
            Self::NotListed => "Remove the member from the inventory, or add it again",
            Self::ListsDiffer => "Correct the files on the hosts, or recover the cluster from its newest data",
            Self::Binary => "Install the version that the cluster runs, or downgrade the cluster",
            Self::Blocked => "Finish the operation that blocks the member, or run `systemctl unmask` on its unit",
            Self::Rotation => "Finish the CA rotation, or roll it back",
            Self::Certificate | Self::NoCertificate | Self::Authority => {
                "On the Security tab, import the cluster's CA or upload a certificate for the member"
            }
            Self::ForceNewCluster | Self::Bootstrap | Self::Shared | Self::Uneditable => "Correct the file on the host",
        }
    }
}

/// What a revert would do to one member, as far as an inspection shows. The plan also reads the data and the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The paths that would be written, removed, or given another owner or mode.
    pub files: Vec<String>,
    /// The settings that would change. Empty if the present files cannot be parsed.
    pub settings: Vec<String>,
    /// The settings and files that would not return.
    pub kept: Vec<(String, Reason)>,
    pub refusal: Option<Reason>,
    pub widens_access: bool,
}

impl Preview {
    pub fn is_offered(&self) -> bool {
        self.refusal.is_none() && !self.files.is_empty()
    }
}
