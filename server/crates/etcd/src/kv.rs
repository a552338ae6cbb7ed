//! Key-value requests to one member. A range reports the revision that it was read at. A change is one transaction,
//! which is applied only if no guarded key was modified. `keys` and `core` choose the member and the page size.

use crate::client::MemberClient;
use crate::error::EtcdError;
use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, GetOptions, GetResponse, KeyValue, PutOptions, ResponseHeader,
    SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse,
};
use futures::future::try_join_all;
use quorate_domain::etcd::version::Version;
use std::time::Duration;

/// The maximum response size. tonic's default of 4 MiB is less than etcd may send.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Pair {
    pub key: Vec<u8>,
    /// Empty in a keys-only response.
    pub value: Vec<u8>,
    pub create_revision: i64,
    pub mod_revision: i64,
    /// The number of writes since the key was created.
    pub version: i64,
    /// The lease ID, or 0 for none.
    pub lease: i64,
}

impl From<KeyValue> for Pair {
    fn from(kv: KeyValue) -> Self {
        let (create_revision, mod_revision) = (kv.create_revision(), kv.mod_revision());
        let (version, lease) = (kv.version(), kv.lease());
        let (key, value) = kv.into_key_value();
        Self { key, value, create_revision, mod_revision, version, lease }
    }
}

/// A range request for the keys from `from` (inclusive) to `end` (exclusive).
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Range {
    /// The first key. Empty means the start of the keyspace.
    pub from: Vec<u8>,
    pub end: RangeEnd,
    /// The maximum number of keys, or 0 for no limit.
    pub limit: i64,
    /// The revision to read at, or 0 for the current one.
    pub revision: i64,
    pub keys_only: bool,
    pub count_only: bool,
    /// Reads the member's local data, which can be stale.
    pub serializable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum RangeEnd {
    /// The range contains only the key `from`.
    #[default]
    Single,
    /// Before this key (exclusive).
    Before(Vec<u8>),
    Last,
}

impl Range {
    pub fn single(key: impl Into<Vec<u8>>) -> Self {
        Self { from: key.into(), ..Self::default() }
    }

    fn options(&self) -> (Vec<u8>, GetOptions) {
        let mut options = GetOptions::new().with_limit(self.limit).with_revision(self.revision);
        let mut from = self.from.clone();
        match &self.end {
            RangeEnd::Single => {}
            end => {
                options = options.with_range(end.to_wire());
                // etcd rejects an empty key; the smallest key is a zero byte.
                if from.is_empty() {
                    from.push(0);
                }
            }
        }
        if self.keys_only {
            options = options.with_keys_only();
        }
        if self.count_only {
            options = options.with_count_only();
        }
        if self.serializable {
            options = options.with_serializable();
        }
        (from, options)
    }
}

impl RangeEnd {
    pub(crate) fn to_wire(&self) -> Vec<u8> {
        match self {
            Self::Single => Vec::new(),
            Self::Before(key) => key.clone(),
            Self::Last => vec![0],
        }
    }

    /// The end of the range of keys that start with `prefix`. An empty prefix matches all keys.
    pub fn of_prefix(prefix: &[u8]) -> Self {
        quorate_domain::keys::Key(prefix.to_vec()).prefix_end().map_or(Self::Last, |end| Self::Before(end.0))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct RangeReply {
    pub cluster_id: u64,
    /// The member's current revision.
    pub revision: i64,
    /// The key-value pairs, sorted by key.
    pub pairs: Vec<Pair>,
    /// The number of keys in the range, regardless of the limit.
    pub count: u64,
    pub more: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put { key: Vec<u8>, value: Vec<u8>, lease: PutLease },
    Delete { key: Vec<u8> },
}

impl Write {
    /// The value is `None` for a deletion.
    pub fn key_and_value(&self) -> (&[u8], Option<&[u8]>) {
        match self {
            Self::Put { key, value, .. } => (key, Some(value)),
            Self::Delete { key } => (key, None),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PutLease {
    #[default]
    None,
    /// Keeps the key's current lease. etcd rejects this if the key does not exist.
    Keep,
    Id(i64),
}

/// A transaction that applies `writes` only if all guards hold.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct GuardedTxn {
    /// Keys with their expected `mod_revision`, which is 0 for a key that must not exist.
    pub guards: Vec<(Vec<u8>, i64)>,
    pub writes: Vec<Write>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnOutcome {
    pub succeeded: bool,
    /// The revision of the write, or the revision at which a guard failed.
    pub revision: i64,
    /// If a guard failed, the guarded keys that exist, in the order of the guards.
    pub current: Vec<Pair>,
}

pub(crate) fn header_revision(header: Option<&ResponseHeader>) -> Result<i64, EtcdError> {
    Ok(header.ok_or_else(|| EtcdError::Malformed("missing response header".into()))?.revision())
}

fn kv(etcd: &Client) -> etcd_client::KvClient {
    etcd.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES)
}

fn range_reply(mut response: GetResponse) -> Result<RangeReply, EtcdError> {
    Ok(RangeReply {
        cluster_id: response.header().map_or(0, ResponseHeader::cluster_id),
        revision: header_revision(response.header())?,
        count: u64::try_from(response.count()).unwrap_or_default(),
        more: response.more(),
        pairs: response.take_kvs().into_iter().map(Pair::from).collect(),
    })
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Reads a range. Callers can check the error with [`EtcdError::is_compacted`].
    pub async fn range(&self, range: &Range, deadline: Duration) -> Result<RangeReply, EtcdError> {
        self.call(deadline, async |etcd| {
            let (from, options) = range.options();
            range_reply(kv(&etcd).get(from, Some(options)).await?)
        })
        .await
    }

    /// Whether this member's keys-only ranges lack the lease IDs, so that [`Self::fill_lease_ids`] is needed.
    pub async fn keys_only_omits_leases(&self, deadline: Duration) -> bool {
        let version = self.status(deadline).await.ok().and_then(|reply| reply.status.version.parse().ok());
        version.is_some_and(Version::keys_only_omits_leases)
    }

    /// Adds the leases to `page`, the reply to the keys-only `range`.
    pub async fn fill_lease_ids(
        &self,
        range: &Range,
        page: &mut RangeReply,
        deadline: Duration,
    ) -> Result<(), EtcdError> {
        let (Some(first), Some(last)) = (page.pairs.first(), page.pairs.last()) else { return Ok(()) };
        let same_keys = Range {
            from: first.key.clone(),
            end: RangeEnd::Before([&last.key[..], &[0]].concat()),
            revision: if range.revision == 0 { page.revision } else { range.revision },
            keys_only: true,
            serializable: true,
            ..Range::default()
        };
        // To sort by value, etcd must read the stored records, which have the leases. It still sends no values.
        let sorted = self.call(deadline, async |etcd| {
            let (from, options) = same_keys.options();
            range_reply(kv(&etcd).get(from, Some(options.with_sort(SortTarget::Value, SortOrder::Ascend))).await?)
        });
        page.pairs = sorted.await?.pairs;
        page.pairs.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(())
    }

    /// Reads several keys with the options of `like`, and returns those that exist, in the order of `keys`. The
    /// member's `--max-txn-ops` limits their number.
    pub async fn get_many(&self, keys: &[&[u8]], like: &Range, deadline: Duration) -> Result<Vec<Pair>, EtcdError> {
        let version = self.status(deadline).await.ok().and_then(|reply| reply.status.version.parse().ok());
        self.get_many_like(keys, like, version, deadline).await
    }

    /// Like [`Self::get_many`], for a known `version`. It is one transaction if that is safe on that version.
    pub async fn get_many_like(
        &self,
        keys: &[&[u8]],
        like: &Range,
        version: Option<Version>,
        deadline: Duration,
    ) -> Result<Vec<Pair>, EtcdError> {
        let ranges: Vec<Range> = keys.iter().map(|key| Range { from: key.to_vec(), ..like.clone() }).collect();
        self.read_ranges(&ranges, version, deadline).await
    }

    /// Like [`Self::get_many_like`], for any ranges.
    pub async fn read_ranges(
        &self,
        ranges: &[Range],
        version: Option<Version>,
        deadline: Duration,
    ) -> Result<Vec<Pair>, EtcdError> {
        if version.is_none_or(Version::panics_on_cancelled_read_transaction) {
            let reads: Vec<_> = ranges.iter().map(|range| self.range(range, deadline)).collect();
            return Ok(try_join_all(reads).await?.into_iter().flat_map(|reply| reply.pairs).collect());
        }

        self.call(deadline, async |etcd| {
            let reads =
                Vec::from_iter(ranges.iter().map(Range::options).map(|(key, options)| TxnOp::get(key, Some(options))));
            let reply = kv(&etcd).txn(Txn::new().and_then(reads)).await?;
            let mut pairs = Vec::new();
            for response in reply.op_responses() {
                let TxnOpResponse::Get(mut range) = response else { continue };
                pairs.extend(range.take_kvs().into_iter().map(Pair::from));
            }
            Ok(pairs)
        })
        .await
    }

    /// Runs a guarded transaction. It is retried only if etcd rejected it for lack of a login. After an error, check
    /// [`EtcdError::may_have_been_applied`].
    pub async fn guarded_txn(&self, change: &GuardedTxn, deadline: Duration) -> Result<TxnOutcome, EtcdError> {
        self.call(deadline, async |etcd| {
            let guards = change
                .guards
                .iter()
                .map(|(key, mod_revision)| Compare::mod_revision(key.clone(), CompareOp::Equal, *mod_revision));
            let reads = change.guards.iter().map(|(key, _)| TxnOp::get(key.clone(), None));
            let txn = Txn::new()
                .when(guards.collect::<Vec<_>>())
                .and_then(change.writes.iter().map(txn_op).collect::<Vec<_>>())
                .or_else(reads.collect::<Vec<_>>());
            let reply = kv(&etcd).txn(txn).await?;
            let mut current = Vec::new();
            if !reply.succeeded() {
                for response in reply.op_responses() {
                    let TxnOpResponse::Get(mut range) = response else { continue };
                    current.extend(range.take_kvs().into_iter().map(Pair::from));
                }
            }
            Ok(TxnOutcome { succeeded: reply.succeeded(), revision: header_revision(reply.header())?, current })
        })
        .await
    }

    /// Deletes a range atomically. Returns the number of deleted keys and the revision.
    pub async fn delete_range(&self, from: &[u8], end: &RangeEnd, deadline: Duration) -> Result<(u64, i64), EtcdError> {
        self.call(deadline, async |etcd| {
            let mut options = DeleteOptions::new();
            let mut from = from.to_vec();
            if *end != RangeEnd::Single {
                options = options.with_range(end.to_wire());
                if from.is_empty() {
                    from.push(0);
                }
            }
            let response = kv(&etcd).delete(from, Some(options)).await?;
            Ok((u64::try_from(response.deleted()).unwrap_or_default(), header_revision(response.header())?))
        })
        .await
    }
}

fn txn_op(write: &Write) -> TxnOp {
    match write {
        Write::Delete { key } => TxnOp::delete(key.clone(), None),
        Write::Put { key, value, lease } => {
            let options = match lease {
                PutLease::None => None,
                PutLease::Keep => Some(PutOptions::new().with_ignore_lease()),
                PutLease::Id(lease) => Some(PutOptions::new().with_lease(*lease)),
            };
            TxnOp::put(key.clone(), value.clone(), options)
        }
    }
}
