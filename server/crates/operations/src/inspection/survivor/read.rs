//! Fetches the parts of a data directory that `wal` and `bolt` need, in small chunks and with standard tools. The WAL
//! is read only up to its last record, so its preallocated 64 MB are not transferred.

use super::wal;
use crate::error::CallError;
use async_trait::async_trait;
use quorate_bolt::{self as bolt, ReadAt};
use quorate_domain::MemberId;
use quorate_domain::backups::snapshots::{LogPosition, SurvivingData, WalState};
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::ListedMember;
use quorate_etcd::stored_auth::AuthBuckets;
use quorate_remote::{Command, Host, Output, RemoteError};
use std::collections::VecDeque;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Mutex;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const WAL_CHUNK_BYTES: usize = 1 << 20;
/// The maximum number of bytes to read from one WAL segment. A real segment has 64 MB plus its last record.
const MAX_SEGMENT_BYTES: u64 = 256 << 20;
/// The number of segments to read, newest first. A new segment may have no entries yet.
const MAX_SEGMENTS_TO_READ: usize = 3;
const MAX_KNOWN_SEGMENTS: usize = 64;

const LIST_SCRIPT: &str = include_str!("list.sh");

/// Reads `$3` bytes at offset `$2` of the file `$1`. The exit status is that of `dd`, so a read error cannot look like
/// the end of the file.
/// `QUORATE_INSPECTION` keeps a concurrent diagnosis from reporting the reader as a user of the data.
const READ_SCRIPT: &str =
    r#"exec env QUORATE_INSPECTION=1 dd if="$1" iflag=skip_bytes,count_bytes skip="$2" count="$3" bs=1M status=none"#;

const NOT_FOUND_MESSAGE: &str = "No such file or directory";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataDirState {
    Present(Box<SurvivingData>),
    Empty {
        /// The newest data that was moved aside, if any.
        aside: Option<String>,
    },
    /// A disk at or above the directory is not mounted, so any content is not the member's data.
    Unmounted {
        mount_point: String,
    },
}

#[derive(Debug, Default, PartialEq, Eq)]
struct DataDirListing {
    /// Names of the WAL segments, oldest first.
    segments: Vec<String>,
    wal_error: Option<String>,
    /// The database's size in bytes, or the error from reading it; `None` if it does not exist.
    db: Option<Result<u64, String>>,
    bytes: u64,
    aside: Option<String>,
    /// The missing mount point that is closest to the data.
    unmounted: Option<String>,
}

impl DataDirListing {
    /// Parses `name<tab>value` lines. Fails if the data directory could not be inspected.
    fn parse(text: &str) -> Result<Self, String> {
        let (mut listing, mut inspected) = (Self::default(), false);
        for (name, value) in text.lines().filter_map(|line| line.split_once('\t')) {
            let missing = value.ends_with(NOT_FOUND_MESSAGE);
            match name {
                "member" if missing || value == "directory" => inspected = true,
                "member" => return Err(value.to_owned()),
                "wal" if is_wal_segment_name(value) => listing.segments.push(value.to_owned()),
                "log" if !missing => listing.wal_error = Some(value.to_owned()),
                "db" if !missing => listing.db = Some(value.parse().map_err(|_| value.to_owned())),
                "bytes" => {
                    let bytes =
                        value.parse::<u64>().map_err(|_| format!("du printed {value:?} as the size of the data"))?;
                    listing.bytes = listing.bytes.saturating_add(bytes);
                }
                "aside" => listing.aside = Some(value.to_owned()),
                "unmounted" if listing.unmounted.is_none() => listing.unmounted = Some(value.to_owned()),
                _ => {}
            }
        }
        listing.segments.sort_unstable();
        if inspected { Ok(listing) } else { Err("the host returned no listing of the data directory".into()) }
    }

    fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.wal_error.is_none() && self.db.is_none()
    }
}

pub fn wal_dir_of(data_dir: &str, wal_dir: Option<&str>) -> String {
    wal_dir.map_or_else(|| format!("{data_dir}/member/wal"), str::to_owned)
}

pub(crate) struct RemoteFile<'a> {
    pub host: &'a Host,
    pub path: &'a str,
    /// Set if a read did not finish, which says nothing about the file.
    pub interrupted: &'a OnceLock<RemoteError>,
}

#[async_trait]
impl ReadAt for RemoteFile<'_> {
    async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String> {
        let (from, count) = (offset.to_string(), len.to_string());
        let command =
            Command::script(READ_SCRIPT, &[self.path, &from, &count]).root().deadline(READ_TIMEOUT).output_limit(len);
        self.host.run_ok(command).await.map(|output| output.stdout).map_err(|error| self.describe(error))
    }
}

impl RemoteFile<'_> {
    fn describe(&self, error: RemoteError) -> String {
        match error {
            RemoteError::CommandFailed { .. } => error.to_string(),
            _ => self.interrupted.get_or_init(|| error).to_string(),
        }
    }

    /// A recovery inspects each survivor three times, and 64 MB take minutes on a slow link. So an unchanged segment is
    /// read only once.
    async fn summarize_segment(&self) -> Result<wal::WalSummary, CallError> {
        static KNOWN: Mutex<VecDeque<(String, wal::WalSummary)>> = Mutex::const_new(VecDeque::new());

        // A bad block in the unused part fails only the checksum.
        let command = Command::new(["env", "QUORATE_INSPECTION=1", "cksum", "--", self.path]);
        let checksum = self.host.run(command.root().deadline(READ_TIMEOUT)).await;
        let Some(checksum) = checksum.ok().filter(Output::success) else { return read_segment(self).await };
        let key = format!("{} {}", self.host.id(), checksum.text());
        let checksum = Vec::from_iter(checksum.text().split(' ').take(2)).join(" ");
        if let Some((_, summary)) = KNOWN.lock().await.iter().find(|(known, _)| *known == key) {
            return Ok(summary.clone());
        }

        let summary = wal::WalSummary { checksum, ..read_segment(self).await? };
        let mut known = KNOWN.lock().await;
        known.push_front((key, summary.clone()));
        known.truncate(MAX_KNOWN_SEGMENTS);
        Ok(summary)
    }
}

/// Inspects a member's data directory. An unreadable WAL is reported as damaged, because the database may still be
/// intact. An error means that the data is unknown, not that there is none.
pub async fn inspect_data_dir(host: &Host, data_dir: &str, wal_dir: Option<&str>) -> Result<DataDirState, CallError> {
    let wal_dir = wal_dir_of(data_dir, wal_dir);
    let list = Command::script(LIST_SCRIPT, &[data_dir, &wal_dir]).root().deadline(READ_TIMEOUT);
    let listing = DataDirListing::parse(&host.run(list).await?.text())?;
    if let Some(mount_point) = &listing.unmounted {
        return Ok(DataDirState::Unmounted { mount_point: mount_point.clone() });
    }
    if listing.is_empty() {
        return Ok(DataDirState::Empty { aside: listing.aside });
    }
    let interrupted = &OnceLock::new();
    let has_no_wal = listing.segments.is_empty() && listing.wal_error.is_none();
    let problem = listing.wal_error.unwrap_or_else(|| "WAL not found".into());
    let (mut log, mut read_error) = (unreadable_wal(problem), None);
    for (number, name) in listing.segments.iter().rev().take(MAX_SEGMENTS_TO_READ).enumerate() {
        let path = format!("{wal_dir}/{name}");
        let summary = RemoteFile { host, path: &path, interrupted }.summarize_segment().await.unwrap_or_else(|error| {
            let problem = format!("cannot read the WAL: {error}");
            read_error = Some(error);
            unreadable_wal(problem)
        });
        log = if number == 0 { summary } else { merge_segments(log, summary) };
        if log.has_entries || log.end == WalState::Damaged {
            break;
        }
    }
    let path = format!("{data_dir}/member/snap/db");
    let (database, db_bytes) = match listing.db {
        Some(Ok(bytes)) => (bolt::read_metadata(&RemoteFile { host, path: &path, interrupted }).await, bytes),
        Some(Err(error)) => (Err(error), 0),
        None => (Err("database not found".into()), 0),
    };
    if let Some(error) = interrupted.get() {
        return Err(error.clone().into());
    }
    // If neither the WAL nor the database can be read, the content of the disk is unknown.
    if let Some(error) = read_error.filter(|_| database.is_err()) {
        return Err(error);
    }

    // A failed start on an empty directory leaves a new database behind.
    let wal_commit = listing.segments.last().and_then(|segment| log.commit_all(segment));
    let data = SurvivingData { wal_commit, ..surviving_data(log, database, db_bytes, listing.bytes) };
    let is_new = has_no_wal
        && data.db_problem.is_empty()
        && data.consistent_index <= Some(JsonU64(0))
        && data.revision <= Some(JsonU64(1));
    Ok(if is_new { DataDirState::Empty { aside: listing.aside } } else { DataDirState::Present(Box::new(data)) })
}

#[derive(serde::Deserialize)]
struct StoredMember {
    #[serde(default)]
    id: u64,
    #[serde(default)]
    name: String,
    #[serde(default, rename = "clientURLs")]
    client_urls: Vec<String>,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default, rename = "isLearner")]
    is_learner: bool,
}

/// The members that the database in `data_dir` records. etcd before 3.5.20 does not record a promotion there.
pub async fn stored_members(host: &Host, data_dir: &str) -> Result<Vec<ListedMember>, CallError> {
    let (path, interrupted) = (format!("{data_dir}/member/snap/db"), OnceLock::new());
    let stored = bolt::members(&RemoteFile { host, path: &path, interrupted: &interrupted }).await?;
    stored.iter().map(|json| parse_member(json).map_err(CallError::console)).collect()
}

fn parse_member(json: &[u8]) -> Result<ListedMember, serde_json::Error> {
    let StoredMember { id, name, mut peer_urls, mut client_urls, is_learner } = serde_json::from_slice(json)?;
    // etcd's member list is sorted, and the inventory records the first URL.
    peer_urls.sort();
    client_urls.sort();
    Ok(ListedMember { id: MemberId(id), name, peer_urls, client_urls, is_learner })
}

/// The revision of the database in `data_dir`, if it can be read.
pub async fn stored_revision(host: &Host, data_dir: &str) -> Option<u64> {
    let (path, interrupted) = (format!("{data_dir}/member/snap/db"), OnceLock::new());
    bolt::read_metadata(&RemoteFile { host, path: &path, interrupted: &interrupted }).await.ok()?.revision
}

/// The cluster version that the database in `data_dir` records.
pub async fn stored_version(host: &Host, data_dir: &str) -> Result<Option<bolt::MajorMinor>, CallError> {
    let (path, interrupted) = (format!("{data_dir}/member/snap/db"), OnceLock::new());
    Ok(bolt::cluster_version(&RemoteFile { host, path: &path, interrupted: &interrupted }).await?)
}

pub async fn stored_users(host: &Host, data_dir: &str) -> Result<AuthBuckets, CallError> {
    let (path, interrupted) = (format!("{data_dir}/member/snap/db"), OnceLock::new());
    Ok(AuthBuckets::read_at(&RemoteFile { host, path: &path, interrupted: &interrupted }).await?)
}

fn unreadable_wal(problem: String) -> wal::WalSummary {
    wal::WalSummary { end: WalState::Damaged, problem, ..wal::SegmentParser::default().finish() }
}

/// Combines a newer segment that has no entries with the segment before it.
pub(super) fn merge_segments(newer: wal::WalSummary, older: wal::WalSummary) -> wal::WalSummary {
    let last: Option<LogPosition> = newer.last.max(older.last);
    let (commit, cluster) = (newer.commit.or(older.commit), newer.cluster_id.or(older.cluster_id));
    match older.end {
        // Only the newest segment may end in the middle of a record.
        WalState::Intact => {
            wal::WalSummary { last, commit, cluster_id: cluster, has_entries: older.has_entries, ..newer }
        }
        WalState::PartialRecord => {
            let problem = "the WAL is truncated before its last segment, so etcd cannot open it".into();
            wal::WalSummary { last, commit, cluster_id: cluster, end: WalState::Damaged, problem, ..newer }
        }
        WalState::Damaged => wal::WalSummary { last, cluster_id: cluster, ..older },
    }
}

pub(super) fn surviving_data(
    log: wal::WalSummary,
    database: Result<bolt::DatabaseMetadata, String>,
    db_bytes: u64,
    bytes: u64,
) -> SurvivingData {
    let (database, db_problem) = match database {
        Ok(metadata) => (metadata, String::new()),
        Err(error) => (bolt::DatabaseMetadata::default(), error),
    };
    SurvivingData {
        last: log.last,
        commit: log.commit,
        log_end: log.end,
        log_problem: log.problem,
        consistent_index: database.consistent_index.map(JsonU64),
        revision: database.revision.map(JsonU64),
        etcd_cluster: log.cluster_id.map_or_else(String::new, |cluster| format!("{cluster:x}")),
        db_problem,
        alarms: database.alarms.names(),
        db_bytes: JsonU64(db_bytes),
        bytes: JsonU64(bytes),
        wal_commit: None,
    }
}

/// Whether `name` is a WAL segment name, such as `0000000000000001-00000000000186a2.wal`.
fn is_wal_segment_name(name: &str) -> bool {
    let hex = |text: &str| text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
    let numbers = name.strip_suffix(".wal").and_then(|stem| stem.split_once('-'));
    numbers.is_some_and(|(sequence, index)| hex(sequence) && hex(index))
}

pub(super) async fn read_segment(file: &impl ReadAt) -> Result<wal::WalSummary, CallError> {
    let mut segment = wal::SegmentParser::default();
    let mut offset = 0;
    while offset < MAX_SEGMENT_BYTES {
        let chunk = file.read_at(offset, WAL_CHUNK_BYTES).await?;
        if chunk.is_empty() || !segment.feed(&chunk) {
            break;
        }
        offset += chunk.len() as u64;
    }
    Ok(segment.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;
    use std::process::Command;

    /// Runs the listing script on a local directory. `path` is the `PATH`, with the test's fake programs first.
    fn list(data: &Path, path: &str) -> Result<DataDirListing, String> {
        let wal = data.join("member/wal");
        let mut command = Command::new("sh");
        command.args(["-c", LIST_SCRIPT, "sh"]).args([data, &wal]).env("PATH", path);
        // Ignore this machine's fstab.
        let output = command.env("LIBMOUNT_FSTAB", data.with_file_name("fstab")).output().expect("sh runs");
        DataDirListing::parse(&String::from_utf8_lossy(&output.stdout))
    }

    /// Writes a fake program to `folder`, and returns a `PATH` in which it comes first.
    fn fake_program(folder: &Path, name: &str, text: &str) -> String {
        let file = folder.join(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("made executable");
        format!("{}:{}", folder.display(), std::env::var("PATH").expect("a path"))
    }

    #[test]
    fn data_dir_listing_distinguishes_missing_from_unreadable_data() {
        let (dir, bin_dir) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let path = fake_program(bin_dir.path(), "systemctl", "exit 1");
        let data = dir.path().join("data");
        fs::create_dir_all(&data).expect("made");
        assert!(list(&data, &path).expect("listed").is_empty());
        fs::create_dir_all(data.join("aside-a/member")).expect("made");
        fs::create_dir_all(data.join("aside-b/member")).expect("made");
        let listing = list(&data, &path).expect("listed");
        assert!(listing.is_empty() && listing.aside.is_some_and(|aside| aside.ends_with("aside-b/member")));
        fs::create_dir_all(data.join("member/wal")).expect("made");
        fs::create_dir_all(data.join("member/snap")).expect("made");
        fs::write(data.join("member/wal/0000000000000001-00000000000186a2.wal"), "x").expect("written");
        fs::write(data.join("member/snap/db"), "four").expect("written");
        let listing = list(&data, &path).expect("listed");
        assert_eq!((listing.segments.len(), &listing.db, listing.bytes > 0), (1, &Some(Ok(4)), true), "{listing:?}");

        // A failing disk must not look like an empty one.
        let programs = tempfile::tempdir().expect("a directory");
        fake_program(programs.path(), "systemctl", "exit 1");
        let broken = |name: &str| {
            fake_program(
                programs.path(),
                name,
                &format!("echo \"{name}: cannot open: Input/output error\" >&2; exit 1"),
            )
        };
        let wal_unreadable = list(&data, &broken("ls")).expect("listed");
        assert!(wal_unreadable.wal_error.is_some_and(|error| error.contains("Input/output error")));
        assert!(list(&data, &broken("stat")).expect_err("not looked at").contains("Input/output error"));
        assert!(DataDirListing::parse("").is_err(), "empty script output");
        fs::remove_dir_all(&data).expect("removed");
        fs::write(&data, "a file").expect("written");
        assert!(list(&data, &path).expect_err("no directory").contains("Not a directory"));
    }

    #[test]
    fn data_dir_listing_reports_large_sizes_exactly_and_fails_if_du_fails() {
        let (dir, programs) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        fake_program(programs.path(), "systemctl", "exit 1");
        let data = dir.path().join("data");
        fs::create_dir_all(data.join("member")).expect("made");
        // A fake awk prints the size in mawk's scientific notation, which must not affect the result.
        fake_program(programs.path(), "awk", "echo 2.68435e+09");
        let path = fake_program(programs.path(), "du", "printf '2684354561\\t/data/member\\n'");
        assert_eq!(list(&data, &path).expect("listed").bytes, 2_684_354_561);
        let path = fake_program(programs.path(), "du", "exit 1");
        assert!(list(&data, &path).expect_err("no size").contains("size of the data"));
    }

    #[test]
    fn data_dir_size_omits_the_preallocated_wal_file() {
        let (dir, programs) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let path = fake_program(programs.path(), "systemctl", "exit 1");
        fs::create_dir_all(dir.path().join("member/wal")).expect("made");
        fs::write(dir.path().join("member/wal/0.tmp"), vec![0; 1 << 20]).expect("written");
        assert!(list(dir.path(), &path).expect("listed").bytes < 1 << 20);
    }

    #[test]
    fn data_dir_listing_reports_an_unmounted_disk_even_if_the_mount_point_has_files() {
        let (dir, bin_dir) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let parent = dir.path().canonicalize().expect("a path");
        let data = parent.join("data");
        fs::create_dir_all(data.join("member/snap")).expect("made");
        let fstab = |target: &Path| {
            let text = format!("# disks\nUUID=1 / ext4 defaults 0 1\nUUID=2 {} ext4 nofail 0 2\n", target.display());
            fs::write(parent.join("fstab"), text).expect("written");
        };
        let unmounted = |path: &str| list(&data, path).expect("listed").unmounted;
        let path = fake_program(bin_dir.path(), "systemctl", "echo LoadState=not-found");
        assert_eq!(unmounted(&path), None);
        for target in [&data, &parent] {
            fstab(target);
            assert_eq!(unmounted(&path).as_deref(), target.to_str());
        }
        // A sibling mount point is not reported.
        fstab(&parent.join("data2"));
        assert_eq!(unmounted(&path), None);
        let unit = format!("[ \"$3\" != {} ] || echo LoadState=loaded", data.display());
        assert_eq!(unmounted(&fake_program(bin_dir.path(), "systemctl", &unit)).as_deref(), data.to_str());
    }

    #[test]
    fn read_error_is_not_treated_as_end_of_file() {
        let read_at = |path: &str, from: &str, bytes: &str| {
            Command::new("sh")
                .env("LC_ALL", "C")
                .args(["-c", READ_SCRIPT, "sh", path, from, bytes])
                .output()
                .expect("sh runs")
        };
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("0.wal");
        fs::write(&file, "0123456789").expect("written");
        for (from, bytes, expected) in [("0", "4", "0123"), ("3", "4", "3456"), ("8", "4", "89"), ("10", "4", "")] {
            let output = read_at(file.to_str().expect("text"), from, bytes);
            assert!(output.status.success() && output.stdout == expected.as_bytes(), "{output:?}");
        }
        // Address 0 is not mapped, so the kernel returns the same error as for a bad sector.
        let output = read_at("/proc/self/mem", "0", "4");
        assert!(!output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("Input/output error"), "{output:?}");
    }

    #[test]
    fn member_json_from_the_etcd_database_is_parsed_with_its_64_bit_id_and_name() {
        let json = r#"{"id":18446744073709551615,"peerURLs":["http://db1:2380"],"name":"a"}"#;
        let member = parse_member(json.as_bytes()).expect("a member");
        assert_eq!((member.id, member.name.as_str()), (MemberId(u64::MAX), "a"));
    }

    #[test]
    fn recognizes_only_wal_segment_names() {
        assert!(is_wal_segment_name("0000000000000001-00000000000186a2.wal"));
        for bad in ["0.tmp", "x-y.wal", "0000000000000001-00000000000186a2.wal.broken", "../0000000000-1.wal"] {
            assert!(!is_wal_segment_name(bad), "{bad}");
        }
        for script in [LIST_SCRIPT, READ_SCRIPT] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
    }
}
