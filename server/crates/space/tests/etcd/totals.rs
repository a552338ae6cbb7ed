//! After random changes, the figures must equal those that follow from etcd's own ranges, watches and status.

use crate::member::Member;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, TestRunner};
use prost::Message;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping, SpacePart, SpaceQuery, SpaceUsage};
use quorate_etcd::etcd_client::{DeleteOptions, EventType, GetOptions, KeyValue, PutOptions, Txn, TxnOp, WatchOptions};
use quorate_space::Analysis;
use quorate_testkit::etcd::{CALL_TIMEOUT, ETCD_3_5, ETCD_3_6, ETCD_3_7, VERSION};
use quorate_testkit::until::until_some;
use std::collections::BTreeMap;

const PAGE_BYTES: u64 = 4096;
/// A record's element header in its page, and its row key. The row key of a deletion has one more byte.
const ROW_BYTES: usize = 16 + 17;
const FOLDERS: [&[u8]; 6] = [b"", b"/", b"/app/", b"/app/jobs/", b"/app/jobs/done/", b"raw\xff/"];
/// `jobs` is also the name of a folder, and the last name needs two bytes for its length.
const NAMES: [&[u8]; 5] = [b"a", b"b", b"jobs", b"\0\xfe", &[b'n'; 200]];

#[derive(Clone, Debug)]
enum Step {
    /// Puts a value of this length.
    Put(Key, usize),
    /// The same with the current lease.
    PutLeased(Key, usize),
    /// Puts and deletes several keys in one revision.
    Txn(BTreeMap<Key, Option<usize>>),
    Delete(Key),
    DeleteFolder(Key),
    RevokeLease,
    /// Compacts to one of the revisions that are left.
    Compact(Index),
    /// Compacts to the newest revision. If that is a deletion, etcd 3.4.23 removes its tombstones, and the later
    /// releases keep them.
    CompactAll,
    Defragment,
}

/// There are few keys, so that most are rewritten, deleted and created again.
fn key() -> impl Strategy<Value = Key> {
    (0..FOLDERS.len(), 0..NAMES.len()).prop_map(|(folder, name)| Key([FOLDERS[folder], NAMES[name]].concat()))
}

fn value_length() -> impl Strategy<Value = usize> {
    prop_oneof![1 => Just(0_usize), 5 => 1..300_usize, 3 => 300..5000_usize, 2 => 5000..100_000_usize]
}

fn step() -> impl Strategy<Value = Step> {
    let writes = proptest::collection::btree_map(key(), proptest::option::weighted(0.7, value_length()), 1..10);
    prop_oneof![
        16 => (key(), value_length()).prop_map(|(key, length)| Step::Put(key, length)),
        6 => (key(), value_length()).prop_map(|(key, length)| Step::PutLeased(key, length)),
        10 => writes.prop_map(Step::Txn),
        8 => key().prop_map(Step::Delete),
        2 => (1..FOLDERS.len()).prop_map(|folder| Step::DeleteFolder(Key(FOLDERS[folder].to_vec()))),
        2 => Just(Step::RevokeLease),
        2 => any::<Index>().prop_map(Step::Compact),
        1 => Just(Step::CompactAll),
        1 => Just(Step::Defragment),
    ]
}

/// One stored revision of a key.
struct Record {
    key: Vec<u8>,
    bytes: u64,
    is_current: bool,
}

/// etcd's `mvccpb.KeyValue`, which is the value of a row.
#[derive(Clone, PartialEq, Message)]
struct PbKeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "2")]
    create_revision: i64,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
    #[prost(int64, tag = "6")]
    lease: i64,
}

fn stored_bytes(kv: &KeyValue, event: EventType) -> u64 {
    let key = kv.key().to_vec();
    let bytes = match event {
        // A tombstone has only the key. A watch adds the revision.
        EventType::Delete => 1 + PbKeyValue { key, ..PbKeyValue::default() }.encoded_len(),
        EventType::Put => PbKeyValue {
            key,
            create_revision: kv.create_revision(),
            mod_revision: kv.mod_revision(),
            version: kv.version(),
            value: kv.value().to_vec(),
            lease: kv.lease(),
        }
        .encoded_len(),
    };
    (ROW_BYTES + bytes) as u64
}

fn usage_of(records: &[Record], has_key: impl Fn(&[u8]) -> bool) -> SpaceUsage {
    let mut usage = SpaceUsage::default();
    for record in records.iter().filter(|record| has_key(&record.key)) {
        usage.revisions.0 += 1;
        if record.is_current {
            usage.keys.0 += 1;
            usage.current_bytes.0 += record.bytes;
        } else {
            usage.history_bytes.0 += record.bytes;
        }
    }
    usage
}

/// Checks every row of a folder and of its subfolders. The database is too small for any part to be merged.
fn check_folder(analysis: &Analysis, query: &SpaceQuery, records: &[Record]) {
    let rows = analysis.table(query, None).rows;
    for row in &rows {
        let expected = match row.part {
            SpacePart::Folder => usage_of(records, |key| row.prefix.is_prefix_of(key)),
            SpacePart::Key => usage_of(records, |key| key == row.prefix.as_bytes()),
            _ => panic!("neither a folder nor a key: {row:?}"),
        };
        assert_eq!(row.usage, expected, "{}", row.prefix);
        assert_eq!(row.open.is_some(), row.part == SpacePart::Folder, "{}", row.prefix);
        if let Some(subfolder) = &row.open {
            check_folder(analysis, subfolder, records);
        }
    }
    let listed: u64 = rows.iter().map(|row| row.usage.bytes()).sum();
    assert_eq!(listed, usage_of(records, |key| query.prefix.is_prefix_of(key)).bytes(), "all of {query:?}");
}

struct Run {
    member: Member,
    lease: i64,
    /// The compaction revision. A new database starts at revision 1.
    oldest: i64,
}

impl Run {
    async fn start(version: &str) -> Self {
        let mut run = Self { member: Member::start(version, &[]).await, lease: 0, oldest: 1 };
        run.lease = run.grant_lease().await;
        run
    }

    async fn grant_lease(&mut self) -> i64 {
        self.member.etcd.lease_grant(3600, None).await.expect("a lease").id()
    }

    async fn apply(&mut self, step: Step) {
        let value = |length: usize| vec![b'v'; length];
        let write = |(key, length): (Key, Option<usize>)| match length {
            Some(length) => TxnOp::put(key.0, value(length), None),
            None => TxnOp::delete(key.0, None),
        };
        let etcd = &mut self.member.etcd;
        match step {
            Step::Put(key, length) => {
                etcd.put(key.0, value(length), None).await.expect("put");
            }
            Step::PutLeased(key, length) => {
                etcd.put(key.0, value(length), Some(PutOptions::new().with_lease(self.lease))).await.expect("put");
            }
            Step::Txn(writes) => {
                let writes: Vec<TxnOp> = writes.into_iter().map(write).collect();
                etcd.txn(Txn::new().and_then(writes)).await.expect("committed");
            }
            Step::Delete(key) => {
                etcd.delete(key.0, None).await.expect("deleted");
            }
            Step::DeleteFolder(folder) => {
                etcd.delete(folder.0, Some(DeleteOptions::new().with_prefix())).await.expect("deleted");
            }
            Step::RevokeLease => {
                etcd.lease_revoke(self.lease).await.expect("revoked");
                self.lease = self.grant_lease().await;
            }
            Step::Compact(index) => self.compact(|choices| index.index(choices)).await,
            Step::CompactAll => self.compact(|_| 0).await,
            Step::Defragment => {
                self.member.defragment().await;
            }
        }
    }

    /// `keep` selects how many of the revisions after the last compaction remain after this one.
    async fn compact(&mut self, keep: impl FnOnce(usize) -> usize) {
        let newest = self.member.revision().await;
        if newest > self.oldest {
            self.oldest = newest - keep((newest - self.oldest) as usize) as i64;
            self.member.compact(self.oldest).await;
        }
    }

    async fn range_at(&self, revision: i64) -> Vec<KeyValue> {
        let mut kv = self.member.etcd.kv_client().max_decoding_message_size(usize::MAX);
        let options = GetOptions::new().with_all_keys().with_revision(revision);
        kv.get("", Some(options)).await.expect("a range").take_kvs()
    }

    /// Lists the records that etcd stores up to `newest`: the keys that existed at the compaction revision, and the
    /// events from that revision on. The watch also shows whether this release kept the tombstones of that revision.
    async fn records(&mut self, newest: i64) -> Vec<Record> {
        let identify = |kv: &KeyValue| (kv.key().to_vec(), kv.mod_revision());
        let kept = self.range_at(self.oldest).await;
        let mut stored: BTreeMap<_, _> =
            kept.iter().map(|kv| (identify(kv), stored_bytes(kv, EventType::Put))).collect();

        // A watch has no end, and the newest revision may have no event left.
        self.member.etcd.put("end-of-watch", "", None).await.expect("put");
        let mut client = self.member.etcd.watch_client().max_decoding_message_size(usize::MAX);
        let options = WatchOptions::new().with_all_keys().with_start_revision(self.oldest);
        let mut stream = client.watch("", Some(options)).await.expect("a watch");
        'watch: loop {
            let response = stream.message().await.expect("a response").expect("an open watch");
            assert!(!response.canceled(), "{response:?}");
            for event in response.events() {
                let kv = event.kv().expect("a key");
                if kv.mod_revision() > newest {
                    break 'watch;
                }
                stored.insert(identify(kv), stored_bytes(kv, event.event_type()));
            }
        }

        let current: Vec<_> = self.range_at(newest).await.iter().map(identify).collect();
        stored.into_iter().map(|(id, bytes)| Record { is_current: current.contains(&id), key: id.0, bytes }).collect()
    }

    /// Returns an analysis whose file size and free space agree with etcd's status. etcd counts freed pages as in use
    /// until a later commit releases them, so each attempt commits a change that frees few pages and has no revision.
    async fn analyze_settled(&mut self) -> Analysis {
        until_some(CALL_TIMEOUT, "the file size and the free space match etcd's status", async || {
            self.grant_lease().await;
            let analysis = self.member.analyze_snapshot().await;
            let status = self.member.status().await;
            let size = status.db_size().cast_unsigned();
            let free = size - status.raft_used_db_size().cast_unsigned();
            let database = &analysis.database;
            if database.file_bytes.0 == size && (free..=free + 6 * PAGE_BYTES).contains(&database.free_bytes.0) {
                return Some(analysis);
            }
            eprintln!("etcd has {size} bytes, of which {free} are free; the analysis has {database:?}");
            None
        })
        .await
    }

    /// Returns the predicted size after a reclaim.
    async fn check(&mut self) -> u64 {
        let analysis = self.analyze_settled().await;
        let newest = self.member.revision().await;
        let records = self.records(newest).await;
        let database = &analysis.database;
        assert_eq!(database.revision.0, newest.cast_unsigned());
        assert_eq!(database.usage, usage_of(&records, |_| true));
        assert_eq!(database.usage.bytes() + database.overhead_bytes.0 + database.free_bytes.0, database.file_bytes.0);
        assert_eq!(database.error_bytes.0, 0);
        check_folder(&analysis, &SpaceQuery { by: Some(SpaceGrouping::Folder), ..SpaceQuery::default() }, &records);
        database.reclaimed_bytes.0
    }
}

async fn run_rounds(version: &str, rounds: Vec<Vec<Step>>) {
    let mut run = Run::start(version).await;
    let mut predicted = 0;
    for steps in rounds {
        for step in steps {
            run.apply(step).await;
        }
        predicted = run.check().await;
    }

    run.apply(Step::CompactAll).await;
    let real = run.member.defragment().await;
    // In a small file, the pages of the other buckets and those that the defragmentation itself frees are significant.
    assert!(predicted.abs_diff(real) <= real * 15 / 100 + 8 * PAGE_BYTES, "predicted {predicted} bytes, got {real}");

    // Few random rounds end with a compaction at a deletion, which may leave no record of the newest revision.
    for step in [Step::Put(Key::raw("/last"), 1), Step::Delete(Key::raw("/last")), Step::CompactAll] {
        run.apply(step).await;
    }
    run.check().await;
}

/// Each case starts a member, and compares the figures after each of its rounds.
fn check_release(version: &str, cases: u32, rounds: usize) {
    let config = Config { cases, max_shrink_time: 30_000, failure_persistence: None, ..Config::default() };
    let result = TestRunner::new(config).run(&vec(vec(step(), 0..80), rounds), |rounds| {
        tokio::runtime::Runtime::new().expect("a runtime").block_on(run_rounds(version, rounds));
        Ok(())
    });
    if let Err(error) = result {
        panic!("etcd {version}: {error}");
    }
}

#[test]
fn figures_match_etcd_after_random_changes() {
    check_release(VERSION, 1, 2);
}

#[test]
fn soak_figures_match_every_etcd_release_after_random_changes() {
    for version in ["3.4.23", VERSION, ETCD_3_5, ETCD_3_6, ETCD_3_7] {
        check_release(version, 5, 8);
    }
}
