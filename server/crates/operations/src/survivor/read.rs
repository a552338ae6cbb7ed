//! Gets from a host what `wal` and `bolt` want of a data directory. Invariant: slices of some megabytes, by what every host has; the
//! log is read only until it ends, so that the 64 MB etcd keeps ready for it do not travel.

use super::wal;
use async_trait::async_trait;
use quorate_bolt::{self as bolt, Parts};
use quorate_domain::{
    snapshots::{LogEnd, LogPosition, Remains},
    wide::Wide,
};
use quorate_remote::{Command, Host};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(30);
/// What is brought of a log at once.
const SLICE: usize = 1 << 20;
/// A segment has 64 MB and what its last record needs; one that goes on is none.
const SEGMENT_MOST: u64 = 256 << 20;
/// Segments that are looked into, newest first: one that was just begun has no entry yet.
const SEGMENTS: usize = 3;

/// $1 data directory, $2 directory of the log. What cannot be looked at says why in the place of what is there. Mounts come last, because
/// looking is what mounts some.
const LIST: &str = r#"export LC_ALL=C
say() { printf '%s\t%s\n' "$1" "$2"; }
meant() { findmnt --fstab --mountpoint "$1" >/dev/null 2>&1 || systemctl show --property=LoadState "$1" 2>/dev/null | grep -qx LoadState=loaded; }
say member "$(stat -c %F -- "$1/member" 2>&1)"
if why=$(ls -- "$2" 2>&1 >/dev/null); then
  for f in "$2"/*.wal; do [ ! -e "$f" ] || say wal "${f##*/}"; done
else
  say log "$why"
fi
say db "$(stat -c %s -- "$1/member/snap/db" 2>&1)"
for d in "$1"/aside-*/member; do [ ! -d "$d" ] || say aside "$d"; done
[ ! -e "$1/member" ] || say bytes "$(du -sbL -- "$1/member" 2>/dev/null | cut -f 1)"
[ "$2" = "$1/member/wal" ] || [ ! -e "$2" ] || say bytes "$(du -sbL --exclude='aside-*' -- "$2" 2>/dev/null | cut -f 1)"
for d in "$1" "$2"; do
  d=$(readlink -m -- "$d")
  while [ -n "$d" ]; do
    mountpoint -q -- "$d" || ! meant "$d" || say unmounted "$d"
    d=${d%/*}
  done
done
"#;

/// $1 path, $2 bytes to leave out, $3 bytes. One program, whose status is the script's: a disk that cannot be read is no end of a file.
const PART: &str = r#"exec dd if="$1" iflag=skip_bytes,count_bytes skip="$2" count="$3" bs=1M status=none"#;

/// What there is not.
const MISSING: &str = "No such file or directory";

/// What a data directory has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// Data in its place.
    Remains(Remains),
    /// None, and where some lies that was set aside.
    Nothing {
        /// Of several the newest.
        aside: Option<String>,
    },
    /// A disk at or above it is not mounted, so that whatever lies there is none of it.
    Unmounted {
        /// Where it belongs.
        at: String,
    },
}

/// What `LIST` said.
#[derive(Debug, Default, PartialEq, Eq)]
struct Listed {
    /// Names of the segments of the log, oldest first.
    segments: Vec<String>,
    /// Why the log was not looked at.
    log_problem: Option<String>,
    /// Bytes of the database, or why it was not looked at; none where there is none.
    db: Option<Result<u64, String>>,
    bytes: u64,
    aside: Option<String>,
    /// Where something should be mounted and is not; of several the nearest to the data.
    unmounted: Option<String>,
}

impl Listed {
    /// Reads `name<tab>answer` lines.
    ///
    /// # Errors
    /// It could not be looked at.
    fn read(text: &str) -> Result<Self, String> {
        let (mut listed, mut looked) = (Self::default(), false);
        for (name, said) in text.lines().filter_map(|line| line.split_once('\t')) {
            let missing = said.ends_with(MISSING);
            match name {
                "member" if missing || said == "directory" => looked = true,
                "member" => return Err(said.to_owned()),
                "wal" if is_segment(said) => listed.segments.push(said.to_owned()),
                "log" if !missing => listed.log_problem = Some(said.to_owned()),
                "db" if !missing => listed.db = Some(said.parse().map_err(|_| said.to_owned())),
                "bytes" => {
                    let bytes =
                        said.parse::<u64>().map_err(|_| format!("du printed {said:?} as the size of the data"))?;
                    listed.bytes = listed.bytes.saturating_add(bytes);
                }
                "aside" => listed.aside = Some(said.to_owned()),
                "unmounted" if listed.unmounted.is_none() => listed.unmounted = Some(said.to_owned()),
                _ => {}
            }
        }
        listed.segments.sort_unstable();
        if looked { Ok(listed) } else { Err("the host returned no listing of the data directory".into()) }
    }

    fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.log_problem.is_none() && self.db.is_none()
    }
}

/// Where the log of a data directory is.
pub fn wal_dir_of(data_dir: &str, wal_dir: Option<&str>) -> String {
    wal_dir.map_or_else(|| format!("{data_dir}/member/wal"), str::to_owned)
}

/// A file of a host.
struct Remote<'a> {
    host: &'a Host,
    path: &'a str,
}

#[async_trait]
impl Parts for Remote<'_> {
    async fn part(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, String> {
        let (from, most) = (offset.to_string(), bytes.to_string());
        let part = Command::script(PART, &[self.path, &from, &most]).root().deadline(DEADLINE).cap(bytes);
        Ok(self.host.run_ok(part).await.map_err(|error| error.to_string())?.stdout)
    }
}

/// What the data directory of a member knows. A log that cannot be read is a damaged one: the database beside it may be whole.
///
/// # Errors
/// The host could not be asked, or its data not be read, in words: that is not the same as no data.
pub async fn data(host: &Host, data_dir: &str, wal_dir: Option<&str>) -> Result<Data, String> {
    let wal_dir = wal_dir_of(data_dir, wal_dir);
    let list = Command::script(LIST, &[data_dir, &wal_dir]).root().deadline(DEADLINE);
    let listed = Listed::read(&host.run(list).await.map_err(|error| error.to_string())?.text())?;
    if let Some(at) = &listed.unmounted {
        return Ok(Data::Unmounted { at: at.clone() });
    }
    if listed.is_empty() {
        return Ok(Data::Nothing { aside: listed.aside });
    }
    let problem = listed.log_problem.unwrap_or_else(|| "WAL not found".into());
    let (mut log, mut failed) = (unread(problem), None);
    for (number, name) in listed.segments.iter().rev().take(SEGMENTS).enumerate() {
        let path = format!("{wal_dir}/{name}");
        let said = segment(&Remote { host, path: &path }).await.unwrap_or_else(|why| {
            let problem = format!("cannot read the WAL: {why}");
            failed = Some(why);
            unread(problem)
        });
        log = if number == 0 { said } else { before(log, said) };
        if log.last.is_some() || log.end == LogEnd::Damaged {
            break;
        }
    }
    let path = format!("{data_dir}/member/snap/db");
    let (database, db_bytes) = match listed.db {
        Some(Ok(bytes)) => (bolt::said(&Remote { host, path: &path }).await, bytes),
        Some(Err(why)) => (Err(why), 0),
        None => (Err("database not found".into()), 0),
    };
    // Of a disk from which nothing is read, nobody knows what it has.
    if let Some(why) = failed.filter(|_| database.is_err()) {
        return Err(why);
    }
    Ok(Data::Remains(put_together(log, database, db_bytes, listed.bytes)))
}

/// A member as a database records it.
#[derive(serde::Deserialize)]
pub struct StoredMember {
    /// Its peer URLs.
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// Whether it joined as a learner. etcd before 3.5.20 does not record a promotion here.
    #[serde(default, rename = "isLearner")]
    pub learner: bool,
}

/// The members that the database in `data_dir` records.
///
/// # Errors
/// The database could not be read.
pub async fn members(host: &Host, data_dir: &str) -> Result<Vec<StoredMember>, String> {
    let stored = bolt::members(&Remote { host, path: &format!("{data_dir}/member/snap/db") }).await?;
    stored.iter().map(|json| serde_json::from_slice(json).map_err(|error| error.to_string())).collect()
}

/// A log of which nothing is known but why.
fn unread(problem: String) -> wal::Said {
    wal::Said { last: None, commit: None, cluster: None, end: LogEnd::Damaged, problem }
}

/// A newer segment that has no entry, and the one before it.
fn before(newer: wal::Said, older: wal::Said) -> wal::Said {
    let last: Option<LogPosition> = newer.last.or(older.last);
    let (commit, cluster) = (newer.commit.or(older.commit), newer.cluster.or(older.cluster));
    match older.end {
        // Only the newest segment may end in the middle of a record.
        LogEnd::Whole => wal::Said { last, commit, cluster, ..newer },
        LogEnd::Cut => {
            let problem = "the WAL is truncated before its last segment, so etcd cannot open it".into();
            wal::Said { last, commit, cluster, end: LogEnd::Damaged, problem }
        }
        LogEnd::Damaged => wal::Said { last, cluster, ..older },
    }
}

pub(super) fn put_together(log: wal::Said, database: Result<bolt::Said, String>, db_bytes: u64, bytes: u64) -> Remains {
    let (database, db_problem) = match database {
        Ok(said) => (said, String::new()),
        Err(why) => (bolt::Said::default(), why),
    };
    Remains {
        last: log.last,
        commit: log.commit,
        log_end: log.end,
        log_problem: log.problem,
        consistent_index: database.consistent_index.map(Wide),
        revision: database.revision.map(Wide),
        etcd_cluster: log.cluster.map_or_else(String::new, |cluster| format!("{cluster:x}")),
        db_problem,
        alarms: database.alarms.names(),
        db_bytes: Wide(db_bytes),
        bytes: Wide(bytes),
    }
}

/// `0000000000000001-00000000000186a2.wal`
fn is_segment(name: &str) -> bool {
    let hex = |text: &str| text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
    let numbers = name.strip_suffix(".wal").and_then(|stem| stem.split_once('-'));
    numbers.is_some_and(|(sequence, index)| hex(sequence) && hex(index))
}

pub(super) async fn segment(file: &impl Parts) -> Result<wal::Said, String> {
    let mut segment = wal::Segment::default();
    let mut offset = 0;
    while offset < SEGMENT_MOST {
        let part = file.part(offset, SLICE).await?;
        if part.is_empty() || !segment.feed(&part) {
            break;
        }
        offset += part.len() as u64;
    }
    Ok(segment.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

    /// What the script says of a directory here, with programs of a test's own first in `path`.
    fn list(data: &Path, path: &str) -> Result<Listed, String> {
        let wal = data.join("member/wal");
        let mut command = Command::new("sh");
        command.args(["-c", LIST, "sh"]).args([data, &wal]).env("PATH", path);
        // What this machine mounts is none of a test's business.
        let output = command.env("LIBMOUNT_FSTAB", data.with_file_name("fstab")).output().expect("sh runs");
        Listed::read(&String::from_utf8_lossy(&output.stdout))
    }

    /// Puts a program into `folder`; a path in which it comes first.
    fn program(folder: &Path, name: &str, text: &str) -> String {
        let file = folder.join(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("a program");
        format!("{}:{}", folder.display(), std::env::var("PATH").expect("a path"))
    }

    #[test]
    fn no_data_is_told_from_data_that_cannot_be_looked_at() {
        let (dir, quiet) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let path = program(quiet.path(), "systemctl", "exit 1");
        let data = dir.path().join("data");
        fs::create_dir_all(&data).expect("made");
        assert!(list(&data, &path).expect("looked at").is_empty());
        fs::create_dir_all(data.join("aside-a/member")).expect("made");
        fs::create_dir_all(data.join("aside-b/member")).expect("made");
        let listed = list(&data, &path).expect("looked at");
        assert!(listed.is_empty() && listed.aside.is_some_and(|aside| aside.ends_with("aside-b/member")));
        fs::create_dir_all(data.join("member/wal")).expect("made");
        fs::create_dir_all(data.join("member/snap")).expect("made");
        fs::write(data.join("member/wal/0000000000000001-00000000000186a2.wal"), "x").expect("written");
        fs::write(data.join("member/snap/db"), "four").expect("written");
        let listed = list(&data, &path).expect("looked at");
        assert_eq!((listed.segments.len(), &listed.db, listed.bytes > 0), (1, &Some(Ok(4)), true), "{listed:?}");

        // A disk that fails answers otherwise than one that is empty.
        let programs = tempfile::tempdir().expect("a directory");
        program(programs.path(), "systemctl", "exit 1");
        let broken = |name: &str| {
            program(programs.path(), name, &format!("echo \"{name}: cannot open: Input/output error\" >&2; exit 1"))
        };
        let log_only = list(&data, &broken("ls")).expect("looked at");
        assert!(log_only.log_problem.is_some_and(|why| why.contains("Input/output error")));
        assert!(list(&data, &broken("stat")).expect_err("not looked at").contains("Input/output error"));
        assert!(Listed::read("").is_err(), "a script that said nothing");
        fs::remove_dir_all(&data).expect("removed");
        fs::write(&data, "a file").expect("written");
        assert!(list(&data, &path).expect_err("no directory").contains("Not a directory"));
    }

    #[test]
    fn large_sizes_are_exact_and_unreadable_sizes_are_errors() {
        let (dir, programs) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        program(programs.path(), "systemctl", "exit 1");
        let data = dir.path().join("data");
        fs::create_dir_all(data.join("member")).expect("made");
        // mawk's format for this number.
        program(programs.path(), "awk", "echo 2.68435e+09");
        let path = program(programs.path(), "du", "printf '2684354561\\t/data/member\\n'");
        assert_eq!(list(&data, &path).expect("listed").bytes, 2_684_354_561);
        let path = program(programs.path(), "du", "exit 1");
        assert!(list(&data, &path).expect_err("no size").contains("size of the data"));
    }

    #[test]
    fn a_disk_that_is_not_mounted_is_named_whatever_lies_in_its_place() {
        let (dir, quiet) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
        let above = dir.path().canonicalize().expect("a path");
        let data = above.join("data");
        fs::create_dir_all(data.join("member/snap")).expect("made");
        let fstab = |target: &Path| {
            let text = format!("# disks\nUUID=1 / ext4 defaults 0 1\nUUID=2 {} ext4 nofail 0 2\n", target.display());
            fs::write(above.join("fstab"), text).expect("written");
        };
        let unmounted = |path: &str| list(&data, path).expect("looked at").unmounted;
        let path = program(quiet.path(), "systemctl", "echo LoadState=not-found");
        assert_eq!(unmounted(&path), None);
        for target in [&data, &above] {
            fstab(target);
            assert_eq!(unmounted(&path).as_deref(), target.to_str());
        }
        // Beside it is nothing of its own.
        fstab(&above.join("data2"));
        assert_eq!(unmounted(&path), None);
        let unit = format!("[ \"$3\" != {} ] || echo LoadState=loaded", data.display());
        assert_eq!(unmounted(&program(quiet.path(), "systemctl", &unit)).as_deref(), data.to_str());
    }

    #[test]
    fn a_part_that_cannot_be_read_is_no_end_of_the_file() {
        let part = |path: &str, from: &str, bytes: &str| {
            Command::new("sh").env("LC_ALL", "C").args(["-c", PART, "sh", path, from, bytes]).output().expect("sh runs")
        };
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("0.wal");
        fs::write(&file, "0123456789").expect("written");
        for (from, bytes, wanted) in [("0", "4", "0123"), ("3", "4", "3456"), ("8", "4", "89"), ("10", "4", "")] {
            let read = part(file.to_str().expect("text"), from, bytes);
            assert!(read.status.success() && read.stdout == wanted.as_bytes(), "{read:?}");
        }
        // Nothing is mapped there: the kernel answers as a bad sector does.
        let read = part("/proc/self/mem", "0", "4");
        assert!(!read.status.success(), "{read:?}");
        assert!(String::from_utf8_lossy(&read.stderr).contains("Input/output error"), "{read:?}");
    }

    #[test]
    fn only_names_that_etcd_gives_are_segments() {
        assert!(is_segment("0000000000000001-00000000000186a2.wal"));
        for bad in ["0.tmp", "x-y.wal", "0000000000000001-00000000000186a2.wal.broken", "../0000000000-1.wal"] {
            assert!(!is_segment(bad), "{bad}");
        }
        for script in [LIST, PART] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
    }
}
