//! Writes at a steady rate and reports the latency. Usage: `put ENDPOINT RATE SECONDS BATCH`, for RATE transactions per
//! second of BATCH keys each. The load is open-loop, as with real clients: a slow request does not delay the next.

use quorate_etcd::{GuardedTxn, MemberClient, MemberEndpoint, PutLease, Write};
use std::env;
use std::error::Error;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

const DEADLINE: Duration = Duration::from_secs(30);

async fn send_timed_txn(
    client: MemberClient,
    number: usize,
    batch_size: usize,
) -> Result<(Duration, i64), quorate_etcd::EtcdError> {
    let put = |index| {
        let key = format!("/bench/{:04}/changed-{:020}", number % 10, index).into_bytes();
        Write::Put { key, value: vec![b'v'; 100], lease: PutLease::None }
    };
    let change = GuardedTxn { guards: Vec::new(), writes: (0..batch_size).map(put).collect() };
    let started = Instant::now();
    let result = client.guarded_txn(&change, DEADLINE).await?;
    Ok((started.elapsed(), result.revision))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [endpoint, rate, seconds, batch_size] = arguments.as_slice() else {
        return Err("put ENDPOINT RATE SECONDS BATCH, such as: put http://127.0.0.1:2379 200 10 10".into());
    };
    let (rate, seconds, batch_size): (f64, f64, usize) = (rate.parse()?, seconds.parse()?, batch_size.parse()?);
    let client = MemberClient::connect(&MemberEndpoint::direct(endpoint.as_str()))?;
    send_timed_txn(client.clone(), 0, 1).await?; // connects
    let mut ticks = interval(Duration::from_secs_f64(1.0 / rate));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (mut requests, started) = (JoinSet::new(), Instant::now());
    let mut number = 0;
    while started.elapsed().as_secs_f64() < seconds {
        ticks.tick().await;
        requests.spawn(send_timed_txn(client.clone(), number, batch_size));
        number += 1;
    }
    let (mut latencies, mut revision) = (Vec::with_capacity(number), 0);
    while let Some(result) = requests.join_next().await {
        let (latency, write_revision) = result??;
        latencies.push(latency);
        revision = revision.max(write_revision);
    }
    let elapsed = started.elapsed().as_secs_f64();
    latencies.sort();
    let quantile = |percent: usize| {
        latencies.get(latencies.len() * percent / 100).or(latencies.last()).map_or(0.0, Duration::as_secs_f64)
    };
    let (p50, p99, changes) = (quantile(50) * 1000.0, quantile(99) * 1000.0, number * batch_size);
    println!(
        "{{\"changes\": {changes}, \"seconds\": {elapsed:.3}, \"p50_ms\": {p50:.3}, \"p99_ms\": {p99:.3}, \"revision\": {revision}}}"
    );
    Ok(())
}
