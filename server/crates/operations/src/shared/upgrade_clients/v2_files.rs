//! Finds v2 keys in a member's files when the v2 API cannot list them. `etcdutl check v2store` names no keys, and older
//! releases do not have it. The result is an estimate, because the WAL also records requests that failed and keys that
//! have expired.

use crate::plan::config::MemberConfig;
use quorate_etcd::V2Store;
use quorate_remote::{Command, Host};
use std::collections::BTreeSet;
use std::time::Duration;

const SCAN_SCRIPT: &str = include_str!("v2_scan.sh");

pub(crate) fn directories(config: &MemberConfig, data_dir: &str) -> [String; 2] {
    let wal = config.path("wal-dir").unwrap_or_else(|| format!("{data_dir}/member/wal"));
    [data_dir.to_owned(), wal]
}

pub(crate) async fn read(host: &Host, [data, wal]: &[String; 2]) -> Result<V2Store, String> {
    let command = Command::script(SCAN_SCRIPT, &[data, wal]).root().deadline(Duration::from_secs(30));
    let output = host.run_ok(command).await.map_err(|error| error.to_string())?;
    Ok(replay_requests(&output.text()))
}

fn replay_requests(requests: &str) -> V2Store {
    let (mut keys, mut used) = (BTreeSet::<&str>::new(), false);
    for line in requests.lines() {
        used = true;
        match line.split_once(' ') {
            Some(("PUT" | "POST", key)) => _ = keys.insert(key),
            Some(("DELETE", path)) => {
                keys.retain(|key| !key.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')));
            }
            _ => {}
        }
    }
    V2Store { keys: keys.into_iter().map(str::to_owned).collect(), used }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaying_a_v2_delete_request_removes_the_key_and_its_children() {
        let store = replay_requests("USED\nPUT /a/b\nPUT /ab\nPUT /c\nDELETE /a\nDELETE /c\nPOST /queue\n");
        assert_eq!(store, V2Store { keys: vec!["/ab".into(), "/queue".into()], used: true });
        assert_eq!(replay_requests(""), V2Store::default());
    }
}
