//! A baseline for the index benchmark: lists all keys with a plain etcd client. Usage: `list ENDPOINT PAGE`. It keeps
//! only the last key of each page, and reads all pages at one revision.

use quorate_etcd::etcd_client::{Client, GetOptions};
use std::env;
use std::error::Error;
use tokio::time::Instant;

/// The gRPC response size limit, set higher than the size of any page.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let (Some(endpoint), Some(page)) = (arguments.next(), arguments.next()) else {
        return Err("list ENDPOINT PAGE, such as: list http://127.0.0.1:2379 100000".into());
    };
    let page: i64 = page.parse()?;
    let client = Client::connect([endpoint], None).await?;
    let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
    let started = Instant::now();
    let (mut from, mut revision, mut keys) = (vec![0], 0, 0);
    loop {
        // The range extends to the last key, so etcd counts all remaining keys for each page.
        let options = GetOptions::new().with_range(vec![0]).with_keys_only().with_limit(page).with_revision(revision);
        let response = kv.get(from, Some(options)).await?;
        revision = response.header().map_or(0, |header| header.revision());
        keys += response.kvs().len();
        let Some(last) = response.kvs().last().filter(|_| response.more()) else { break };
        from = [last.key(), &[0]].concat();
    }
    println!("{{\"keys\": {keys}, \"seconds\": {:.3}}}", started.elapsed().as_secs_f64());
    Ok(())
}
