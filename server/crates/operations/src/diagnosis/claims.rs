//! Looks for a second source when a member's log claims that it was removed, or that its data is damaged.

use crate::error::CallError;
use crate::inspection::Directories;
use crate::inspection::survivor::{self, DataDirState};
use crate::plan::config::MemberConfig;
use quorate_domain::MemberId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_remote::{Command, Host};
use quorate_rules::monitoring::diagnosis::{LogClaim, reports_damaged_database};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Lists the snapshot directory `$1`, and lets etcd's own tool in the directory `$2` walk all pages of the database.
const CHECK_SCRIPT: &str = r#"export QUORATE_INSPECTION=1 ETCDCTL_API=3
ls -- "$1"
tool=$2/etcdutl
[ -x "$tool" ] || tool=$2/etcdctl
timeout 15 "$tool" snapshot status "$1/db" 2>&1 | head -n 20"#;

/// What the console has seen through etcd's API.
#[derive(Clone, Copy)]
pub(super) struct Witnesses<'a> {
    /// The member list, if the cluster has a leader.
    pub member_ids: Option<&'a [MemberId]>,
    /// The applied index in the member's last response.
    pub last_index: Option<u64>,
}

pub(super) async fn is_confirmed(
    claim: LogClaim,
    host: &Host,
    member: &ClusterMemberRecord,
    config: &MemberConfig,
    witnesses: Witnesses<'_>,
) -> Result<bool, CallError> {
    let directories = Directories::of(config);

    if claim == LogClaim::Removed {
        let stored = survivor::stored_members(host, &directories.data).await?;
        let own =
            stored.iter().find(|stored| stored.peer_urls.contains(&member.peer_url) || stored.name == member.name);
        return Ok(match own {
            Some(own) => witnesses.member_ids.is_some_and(|ids| !ids.contains(&own.id)),
            // The member has applied its own removal.
            None => !stored.is_empty(),
        });
    }

    let DataDirState::Present(data) = directories.read(host).await? else { return Ok(false) };
    if data.last.zip(witnesses.last_index).is_some_and(|(last, reported)| last.index.0 < reported) {
        return Ok(true);
    }

    let binary = config.outside_sandbox().binary;
    let tools = binary.rsplit_once('/').map_or("", |(directory, _)| directory);
    let command = Command::script(CHECK_SCRIPT, &[&format!("{}/member/snap", directories.data), tools]);
    let output = host.run(command.root().deadline(TIMEOUT)).await?.text().into_owned();
    Ok(shows_damage(&output, data.consistent_index.map(|index| index.0)))
}

fn shows_damage(output: &str, applied_index: Option<u64>) -> bool {
    let snapshot_indexes = output.lines().filter_map(|name| name.strip_suffix(".snap")?.split_once('-'));
    let newest = snapshot_indexes.filter_map(|(_, index)| u64::from_str_radix(index, 16).ok()).max();
    let is_behind_its_snapshot = newest > Some(applied_index.unwrap_or(0));

    is_behind_its_snapshot || reports_damaged_database(output) || output.contains("integrity check failed")
}

#[test]
fn damage_needs_a_failed_check_or_a_database_behind_its_snapshot() {
    let listing = "0000000000000002-000000000000002c.snap\ndb\n";
    assert!(shows_damage(listing, Some(9)));
    assert!(!shows_damage(listing, Some(0x2c)));
    assert!(!shows_damage("db\ntimeout: failed to run command 'etcdctl'", Some(9)));
    assert!(shows_damage("db\nError: snapshot file integrity check failed. 2 errors found.", Some(9)));
}
