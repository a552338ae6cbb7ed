//! Collects the members' configuration files for a snapshot. This is best effort: a failure is recorded and does not
//! fail the snapshot.

use crate::backups::Backups;
use futures::future::join_all;
use quorate_domain::backups::snapshots::MemberFiles;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_operations::CallError;
use quorate_operations::plan::config::MemberConfig;
use std::time::Duration;
use tokio::time::timeout;

const READ_TIMEOUT: Duration = Duration::from_secs(15);

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) async fn collect_member_config_files(&self, record: &ClusterRecord) -> Vec<MemberFiles> {
        join_all(record.members.iter().map(|member| async move {
            let read = timeout(READ_TIMEOUT, self.read_config_files(member)).await;
            let (files, problem) = match read.unwrap_or_else(|_| Err("the connection to the host timed out".into())) {
                Ok(files) => (files, String::new()),
                Err(problem) => (Vec::new(), problem.to_string()),
            };
            MemberFiles { member: member.name.clone(), files, problem }
        }))
        .await
    }

    /// Returns the path and text of each file, without the variables that can contain passwords.
    async fn read_config_files(&self, member: &ClusterMemberRecord) -> Result<Vec<(String, String)>, CallError> {
        let id = member.host.as_ref().ok_or("no host is registered for this member")?;
        member.layout.check_controllable()?;
        let host = self.hosts.connected(id).await?;
        let config = MemberConfig::read_layout(&host, &member.layout).await?;
        Ok(config.files().iter().map(|file| (file.path.clone(), config.portable_text(file))).collect())
    }
}
