//! Fills a disposable etcd with keys for benchmarks and browser tests. Usage: `seed URL COUNT [KEYS BATCH
//! WRITERS VALUE_BYTES]`, for COUNT puts to KEYS distinct keys. The keys are deterministic: 1000 per folder, 40 bytes
//! each, with 100-byte values by default.

use quorate_etcd::{GuardedTxn, MemberClient, MemberEndpoint, PutLease, Write};
use std::env;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The default number of keys per transaction. etcd allows 128 operations by default (`--max-txn-ops`).
const BATCH_KEYS: usize = 100;
/// The default number of concurrent transactions. etcd commits many of them with one fsync.
const WRITERS: usize = 16;
const DEADLINE: Duration = Duration::from_secs(30);
const KEY_BYTES: usize = 40;
const VALUE_BYTES: usize = 100;

/// Hashes a number to 64 bits, so that keys and values do not compress unrealistically well.
fn hash_number(number: usize) -> u64 {
    (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn key(number: usize) -> Vec<u8> {
    let mut key = format!("/bench/{:04}/{number:08}-{:016x}", number / 1000, hash_number(number)).into_bytes();
    key.resize(KEY_BYTES, b'.');
    key
}

/// A longer value repeats its first `VALUE_BYTES`, so that gigabytes are generated quickly.
fn value(number: usize, length: usize) -> Vec<u8> {
    let mut value = Vec::with_capacity(VALUE_BYTES + 16);
    while value.len() < VALUE_BYTES {
        value.extend_from_slice(format!("{:016x}", hash_number(number ^ (value.len() << 32))).as_bytes());
    }
    value.truncate(VALUE_BYTES);
    let mut value = value.repeat(length.div_ceil(VALUE_BYTES));
    value.truncate(length);
    value
}

async fn write_batches(
    client: MemberClient,
    next: Arc<AtomicUsize>,
    count: usize,
    distinct_keys: usize,
    batch: usize,
    value_bytes: usize,
) -> Result<(), quorate_etcd::EtcdError> {
    loop {
        let first = next.fetch_add(batch, Ordering::Relaxed);
        if first >= count {
            return Ok(());
        }
        let put = |number: usize| Write::Put {
            key: key(number % distinct_keys),
            value: value(number, value_bytes),
            lease: PutLease::None,
        };
        let writes = (first..count.min(first + batch)).map(put).collect();
        client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, DEADLINE).await?;
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let (Some(endpoint), Some(count)) = (arguments.next(), arguments.next()) else {
        return Err("seed URL COUNT [KEYS BATCH WRITERS VALUE_BYTES], such as: seed http://127.0.0.1:2379 1000".into());
    };
    let count: usize = count.parse()?;
    let mut next_argument_or = |default: usize| arguments.next().map_or(Ok(default), |text| text.parse::<usize>());
    let (distinct_keys, batch, concurrency) =
        (next_argument_or(count)?, next_argument_or(BATCH_KEYS)?, next_argument_or(WRITERS)?);
    let value_bytes = next_argument_or(VALUE_BYTES)?;
    let client = MemberClient::connect(&MemberEndpoint::direct(endpoint))?;
    let (next, started) = (Arc::new(AtomicUsize::new(0)), Instant::now());
    let mut writers = JoinSet::new();
    for _ in 0..concurrency {
        writers.spawn(write_batches(client.clone(), next.clone(), count, distinct_keys, batch, value_bytes));
    }
    while let Some(result) = writers.join_next().await {
        result??;
    }
    println!("{{\"keys\": {distinct_keys}, \"seconds\": {:.3}}}", started.elapsed().as_secs_f64());
    Ok(())
}
