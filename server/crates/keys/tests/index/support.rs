//! Test support: a background writer, a switchable member source, and reads directly from etcd. Writers are seeded, and
//! stop before any comparison.

use async_trait::async_trait;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, Key, KeyEntry, KeyMeta, KeyQuery};
use quorate_domain::{LeaseId, Timestamp};
use quorate_etcd::{GuardedTxn, MemberClient, PutLease, Range, RangeEnd, Write};
use quorate_keys::{IndexMaintainer, IndexSource, KeyIndex, VisibleKeys, pager};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

/// An index source that provides the first reachable member. After `make_unavailable`, it fails until `make_available` is called.
pub struct TestIndexSource {
    clients: Mutex<Vec<MemberClient>>,
    unavailable: AtomicBool,
}

impl TestIndexSource {
    pub fn from_clients(clients: Vec<MemberClient>) -> Arc<Self> {
        Arc::new(Self { clients: Mutex::new(clients), unavailable: AtomicBool::new(false) })
    }

    pub fn from_members(cluster: &EtcdCluster, members: &[usize]) -> Arc<Self> {
        Self::from_clients(members.iter().map(|&i| cluster.client(i)).collect())
    }

    pub fn switch_to(&self, cluster: &EtcdCluster, members: &[usize]) {
        *self.clients.lock().expect("lock") = members.iter().map(|&i| cluster.client(i)).collect();
    }

    pub fn make_unavailable(&self) {
        self.unavailable.store(true, Ordering::SeqCst);
    }

    pub fn make_available(&self) {
        self.unavailable.store(false, Ordering::SeqCst);
    }
}

#[async_trait]
impl IndexSource for TestIndexSource {
    async fn client(&self) -> Result<MemberClient, String> {
        if self.unavailable.load(Ordering::SeqCst) {
            return Err("the test source is closed".to_owned());
        }
        let clients = self.clients.lock().expect("lock").clone();
        for client in clients {
            let status = client.status(CALL_TIMEOUT).await;
            // With authentication enabled, status needs a privileged login. The maintainer handles that error itself.
            if status.is_ok_and(|status| status.status.leader.is_some()) || client.endpoint().url.starts_with("https") {
                return Ok(client);
            }
        }
        Err("no member responds".to_owned())
    }

    fn now(&self) -> Timestamp {
        Timestamp(1000)
    }
}

/// A background task that writes and deletes keys continuously.
pub struct BackgroundWriter {
    writes: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl BackgroundWriter {
    pub fn start(client: MemberClient, seed: u64) -> Self {
        let (write_count, stopped) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (count, stop) = (write_count.clone(), stopped.clone());
        let task = tokio::spawn(async move {
            let mut random = Random(seed);
            let lease = client.grant_lease(3600, CALL_TIMEOUT).await.unwrap_or_default();
            while !stop.load(Ordering::SeqCst) {
                let written = match random.next_below(8) {
                    0 => {
                        let from = key_name(random.next_below(3000));
                        let range_end = RangeEnd::Before([from.as_slice(), b"~"].concat());
                        client.delete_range(&from, &range_end, CALL_TIMEOUT).await.is_ok()
                    }
                    _ => {
                        let writes = (0..1 + random.next_below(4)).map(|i| {
                            let key = [key_name(random.next_below(3000)), format!("/{i}").into_bytes()].concat();
                            match random.next_below(4) {
                                0 => Write::Delete { key },
                                1 => Write::Put { key, value: Vec::new(), lease: PutLease::Id(lease) },
                                _ => Write::Put { key, value: vec![b'v'; 20], lease: PutLease::None },
                            }
                        });
                        let writes = writes.collect();
                        client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, CALL_TIMEOUT).await.is_ok()
                    }
                };
                count.fetch_add(u64::from(written), Ordering::SeqCst);
                tokio::task::yield_now().await;
            }
        });
        Self { writes: write_count, stopped, task }
    }

    /// Waits for `more` further writes.
    pub async fn wait_for_writes(&mut self, more: u64) {
        let target = self.writes.load(Ordering::SeqCst) + more;
        until(SETTLE_TIMEOUT, "writes are done", async || self.writes.load(Ordering::SeqCst) >= target).await;
    }

    pub async fn stop(self) {
        self.stopped.store(true, Ordering::SeqCst);
        self.task.await.expect("the writer");
    }
}

/// A xorshift pseudo-random generator.
struct Random(u64);

impl Random {
    fn next_below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }
}

fn key_name(i: u64) -> Vec<u8> {
    format!("/churn/{:02}/{i:05}", i % 40).into_bytes()
}

/// Applies `writes` in one transaction and returns the new revision.
pub async fn apply(client: &MemberClient, writes: Vec<Write>) -> u64 {
    let reply = client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, CALL_TIMEOUT).await.expect("written");
    assert!(reply.succeeded);
    reply.revision.cast_unsigned()
}

/// Writes `count` keys.
pub async fn write_keys(client: &MemberClient, count: u64) {
    let names: Vec<u64> = (0..count).collect();
    for batch in names.chunks(100) {
        let put = |i: &u64| Write::Put { key: key_name(*i), value: i.to_string().into_bytes(), lease: PutLease::None };
        apply(client, batch.iter().map(put).collect()).await;
    }
}

pub async fn put(client: &MemberClient, key: &[u8], value: &[u8]) {
    apply(client, vec![Write::Put { key: key.to_vec(), value: value.to_vec(), lease: PutLease::None }]).await;
}

/// Compacts up to the current revision.
pub async fn compact(client: &MemberClient) {
    let (revision, _) = read_all_keys(client).await;
    let revision = revision.cast_signed();
    let compacted = client.call(CALL_TIMEOUT, async |etcd| {
        etcd.kv_client().compact(revision, None).await?;
        Ok(())
    });
    compacted.await.expect("compacted");
}

/// Reads the revision and all keys directly from etcd.
pub async fn read_all_keys(client: &MemberClient) -> (u64, Vec<(Vec<u8>, KeyMeta)>) {
    let reply = client.range(&Range { end: RangeEnd::Last, ..Range::default() }, CALL_TIMEOUT).await.expect("all keys");
    let pairs = reply.pairs.into_iter().map(|pair| {
        let number = |n: i64| JsonU64(n.cast_unsigned());
        let meta = KeyMeta {
            create_revision: number(pair.create_revision),
            mod_revision: number(pair.mod_revision),
            version: number(pair.version),
            lease: (pair.lease != 0).then_some(LeaseId(pair.lease.cast_unsigned())),
            size: Some(JsonU64(pair.value.len() as u64)),
            changed_at: None,
        };
        (pair.key, meta)
    });
    (reply.revision.cast_unsigned(), pairs.collect())
}

pub async fn wait_for_phase(maintainer: &IndexMaintainer, phase: IndexPhase) {
    until(SETTLE_TIMEOUT, &format!("the index is {phase:?}"), async || maintainer.state().phase == phase).await;
}

pub fn query(prefix: &str, separator: &str, limit: u32) -> KeyQuery {
    let (prefix, separator) = (Key::raw(prefix), Key::raw(separator));
    KeyQuery { prefix, separator, after: None, revision: None, limit, descending: false }
}

/// All entries of the index, page by page.
pub fn index_entries(index: &KeyIndex, query: &KeyQuery, visible: &VisibleKeys) -> Vec<KeyEntry> {
    let (mut query, mut entries) = (query.clone(), Vec::new());
    loop {
        let (page, next, _) = index.page(&query, visible);
        entries.extend(page);
        query.after = next;
        if query.after.is_none() {
            return entries;
        }
    }
}

/// Every key of the index.
pub fn indexed_keys(index: &KeyIndex) -> Vec<(Vec<u8>, KeyMeta)> {
    let entries = index_entries(index, &query("", "", 1000), &VisibleKeys::all());
    entries.into_iter().map(|entry| (entry.name.0, entry.meta.expect("a key"))).collect()
}

/// All entries from etcd, page by page.
pub async fn etcd_entries(client: &MemberClient, query: &KeyQuery, visible: &VisibleKeys) -> Vec<KeyEntry> {
    let (mut query, mut entries) = (query.clone(), Vec::new());
    loop {
        let page = pager::page(client, &query, visible, CALL_TIMEOUT).await.expect("a page");
        assert_eq!(page.note, "");
        entries.extend(page.entries);
        query.revision = Some(JsonU64(page.revision));
        query.after = page.next;
        if query.after.is_none() {
            return entries;
        }
    }
}
