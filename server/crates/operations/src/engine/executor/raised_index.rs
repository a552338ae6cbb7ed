//! Raises the Raft index of data that etcdutl has restored and no etcd has opened. The files then look as if a leader
//! had sent a snapshot at that index. Only a few pages of the database are read.

use super::StepExecutor;
use super::raft_snapshot::{self, Metadata};
use crate::error::OperationError;
use crate::inspection::survivor::{RemoteFile, snapshot_records};
use crate::plan::effect::LaneLocation;
use quorate_bolt::ReadAt;
use quorate_remote::Command;
use std::sync::OnceLock;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";
/// Limits the reads of the Raft snapshot and the WAL. They have less than 8 KiB, and less than 1 KiB more for each member.
const MAX_BYTES: usize = 128 << 10;

const READ_FIRST_SNAPSHOT_SCRIPT: &str = r#"set -- "$1"/*.snap; exec cat -- "$1""#;
const WRITE_SCRIPT: &str = include_str!("raise_index.sh");

impl StepExecutor {
    pub(super) async fn raise_raft_index(
        &self,
        location: &LaneLocation,
        snap_dir: &str,
        wal_dir: &str,
        index: u64,
    ) -> Result<(), OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let host_error = |source| OperationError::Host { host: name.clone(), source };
        let read = Command::script(READ_FIRST_SNAPSHOT_SCRIPT, &[snap_dir]).root().output_limit(MAX_BYTES);
        let snapshot = host.run_ok(read.deadline(TIMEOUT)).await.map_err(host_error)?.stdout;

        let (wal_path, database_path) = (format!("{wal_dir}/{SEGMENT}"), format!("{snap_dir}/db"));
        let interrupted = OnceLock::new();
        let wal = RemoteFile { host: &host, path: &wal_path, interrupted: &interrupted };
        let database = RemoteFile { host: &host, path: &database_path, interrupted: &interrupted };
        let changes = Changes::calculate(&snapshot, &wal, &database, index).await;
        let changes = changes.map_err(|reason| match interrupted.get() {
            Some(error) => host_error(error.clone()),
            None => OperationError::Verify(format!(
                "{name}: cannot raise the Raft index of {snap_dir}: {reason}. Retry, or roll back and plan again"
            )),
        })?;

        let write = Command::script(WRITE_SCRIPT, &[]).args(changes.arguments(snap_dir, &wal_path));
        host.run_ok(write.stdin(changes.snapshot).root().deadline(TIMEOUT)).await.map_err(host_error)?;
        self.print(location, format!("raised the Raft index to {index}"));
        Ok(())
    }
}

struct Changes {
    term: u64,
    index: u64,
    snapshot: Vec<u8>,
    wal_offset: u64,
    wal_records: Vec<u8>,
    index_offset: u64,
}

impl Changes {
    async fn calculate(snapshot: &[u8], wal: &impl ReadAt, database: &impl ReadAt, index: u64) -> Result<Self, String> {
        let (snapshot, Metadata { conf_state, term, .. }) =
            raft_snapshot::with_index(snapshot, index).ok_or("the Raft snapshot is damaged")?;
        let (head, index_offset) =
            tokio::try_join!(wal.read_at(0, MAX_BYTES), quorate_bolt::consistent_index_offset(database))?;
        let (wal_offset, wal_records) =
            snapshot_records(&head, term, index, conf_state).ok_or("the WAL is damaged, or has no Raft snapshot")?;
        Ok(Self { term, index, snapshot, wal_offset, wal_records, index_offset })
    }

    /// The arguments of [`WRITE_SCRIPT`].
    fn arguments(&self, snap_dir: &str, wal_path: &str) -> [String; 7] {
        let escape = |bytes: &[u8]| Vec::from_iter(bytes.iter().map(|byte| format!("\\0{byte:03o}"))).concat();
        [
            snap_dir.to_owned(),
            format!("{:016x}-{:016x}.snap", self.term, self.index),
            wal_path.to_owned(),
            self.wal_offset.to_string(),
            escape(&self.wal_records),
            self.index_offset.to_string(),
            escape(&self.index.to_be_bytes()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_etcd::{MemberClient, MemberEndpoint};
    use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
    use quorate_testkit::until::until_some;
    use std::fs;
    use std::path::Path;

    const INDEX: u64 = 1 << 50;
    const KEY: &[u8] = b"/quorate/canary/test";

    struct MemoryFile(Vec<u8>);

    #[async_trait::async_trait]
    impl ReadAt for MemoryFile {
        async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String> {
            Ok(self.0.iter().skip(usize::try_from(offset).unwrap()).take(len).copied().collect())
        }
    }

    async fn raise(data: &Path) {
        let path = |name: &str| format!("{}/member/{name}", data.display());
        let (snap_dir, wal_path, input) = (path("snap"), path(&format!("wal/{SEGMENT}")), data.with_file_name("input"));
        let shell = |script: &str| {
            let mut command = std::process::Command::new("sh");
            command.args(["-c", script, "sh"]);
            command
        };

        let snapshot = shell(READ_FIRST_SNAPSHOT_SCRIPT).arg(&snap_dir).output().unwrap().stdout;
        let [wal, database] = [&wal_path, &path("snap/db")].map(|path| MemoryFile(fs::read(path).unwrap()));
        let changes = Changes::calculate(&snapshot, &wal, &database, INDEX).await.unwrap();
        fs::write(&input, &changes.snapshot).unwrap();
        let mut write = shell(WRITE_SCRIPT);
        write.args(changes.arguments(&snap_dir, &wal_path)).stdin(fs::File::open(&input).unwrap());
        assert!(write.status().unwrap().success());
    }

    #[tokio::test]
    async fn soak_client_with_an_old_token_logs_in_again_on_every_release_line() {
        for version in ["3.5.16", "3.5.37", "3.6.18", "3.7.5"] {
            let mut cluster = EtcdCluster::start_version(version, 1).await;
            for _ in 0..20 {
                cluster.client(0).canary_put(KEY, b"kept", CALL_TIMEOUT).await.unwrap();
            }
            let access = cluster.enable_auth(0).await.access().unwrap();
            let endpoint = MemberEndpoint::direct(cluster.member(0).client_url()).with_access(access);
            let client = MemberClient::connect(&endpoint).unwrap();
            client.canary_get(KEY, CALL_TIMEOUT).await.unwrap();

            let member = cluster.member_mut(0);
            let snapshot = member.data_dir().with_file_name("snapshot.db");
            member.kill();
            fs::copy(member.data_dir().join("member/snap/db"), &snapshot).unwrap();
            member.replace_data(&snapshot, "restored", &["--skip-hash-check"]);
            // The second call is a retry.
            raise(&member.data_dir()).await;
            raise(&member.data_dir()).await;

            for _ in 0..2 {
                member.run();
                let read = async || client.canary_get(KEY, CALL_TIMEOUT).await.ok();
                let value = until_some(SETTLE_TIMEOUT, "the client has logged in again", read).await;
                assert_eq!(value.as_deref(), Some(&b"kept"[..]), "{version}");
                assert!(client.status(CALL_TIMEOUT).await.unwrap().status.raft_index.0 > INDEX, "{version}");
                member.kill();
            }
        }
    }
}
