//! Collects the members' configuration files for a snapshot. This is best effort: a failure is recorded and does not
//! fail the snapshot.

use crate::backups::Backups;
use futures::future::join_all;
use quorate_domain::{
    cluster::{ClusterMemberRecord, ClusterRecord},
    snapshots::MemberFiles,
};
use quorate_remote::{Command, Host};
use std::time::Duration;
use tokio::time::timeout;

/// For all files of one host.
const DEADLINE: Duration = Duration::from_secs(15);
/// A configuration is a page; what is longer is not one.
const CAP: usize = 64 << 10;

impl Backups {
    /// The files of all members, as far as their hosts gave them.
    pub(super) async fn member_files(&self, record: &ClusterRecord) -> Vec<MemberFiles> {
        join_all(record.members.iter().map(|member| async move {
            let read = timeout(DEADLINE, self.files_of(member)).await;
            read.unwrap_or_else(|_| unread(member, "the connection to the host timed out".into()))
        }))
        .await
    }

    async fn files_of(&self, member: &ClusterMemberRecord) -> MemberFiles {
        let Some(id) = &member.host else { return unread(member, "no host is registered for this member".into()) };
        let host = match self.hosts.connected(id).await {
            Ok(host) => host,
            Err(why) => return unread(member, why),
        };
        let mut found = MemberFiles { member: member.name.clone(), files: Vec::new(), problem: String::new() };
        let mut problems = Vec::new();
        if member.layout.conf.is_empty() {
            problems.push("the path of the configuration file is unknown".to_owned());
        } else {
            match host.read_file(&member.layout.conf, CAP, true).await {
                Ok(Some(file)) if !file.truncated => {
                    found.files.push((member.layout.conf.clone(), String::from_utf8_lossy(&file.bytes).into_owned()));
                }
                Ok(Some(_)) => problems.push(format!("{} is too large", member.layout.conf)),
                Ok(None) => problems.push(format!("{} not found", member.layout.conf)),
                Err(error) => problems.push(format!("{}: {error}", member.layout.conf)),
            }
        }
        match unit_text(&host, &member.layout.unit).await {
            Ok(Some(text)) => found.files.push((member.layout.unit.clone(), text)),
            Ok(None) => problems.push("the systemd unit is unknown".to_owned()),
            Err(why) => problems.push(format!("{}: {why}", member.layout.unit)),
        }
        found.problem = problems.join("; ");
        found
    }
}

fn unread(member: &ClusterMemberRecord, problem: String) -> MemberFiles {
    MemberFiles { member: member.name.clone(), files: Vec::new(), problem }
}

/// A unit with its drop-ins, as systemd reads them.
async fn unit_text(host: &Host, unit: &str) -> Result<Option<String>, String> {
    if unit.is_empty() {
        return Ok(None);
    }
    let command = Command::new(["systemctl", "cat", "--no-pager", "--", unit]).cap(CAP).deadline(DEADLINE);
    let output = host.run_ok(command).await.map_err(|error| error.to_string())?;
    Ok(Some(output.text().into_owned()))
}
