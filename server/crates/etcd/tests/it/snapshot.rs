//! Snapshot streams from real etcd processes. These tests make no assertions about timing.

use quorate_etcd::{EtcdError, MemberClient, SnapshotStream};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use std::time::Duration;

/// More data than the connection buffers hold while the client does not read.
const LARGE_SNAPSHOT_MIB: usize = 48;

async fn write_test_data(client: &MemberClient, megabytes: usize) {
    let value = vec![7; 1 << 20];
    for n in 0..megabytes {
        client.canary_put(format!("/blob/{n}").as_bytes(), &value, SETTLE_TIMEOUT).await.expect("put");
    }
}

/// Reads the rest of a stream. Returns the number of bytes and the final result.
async fn drain(stream: &mut SnapshotStream, deadline: Duration) -> (u64, Result<(), EtcdError>) {
    let mut bytes = 0;
    loop {
        match stream.next(deadline).await {
            Ok(Some(chunk)) => bytes += chunk.bytes.len() as u64,
            Ok(None) => return (bytes, Ok(())),
            Err(error) => return (bytes, Err(error)),
        }
    }
}

#[tokio::test]
async fn snapshot_stream_is_complete_and_reports_the_remaining_bytes() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    write_test_data(&client, 3).await;
    let mut stream = client.snapshot(CALL_TIMEOUT).await.expect("a snapshot stream");
    let first = stream.next(SETTLE_TIMEOUT).await.expect("a chunk").expect("not the end");
    let total = first.bytes.len() as u64 + first.remaining;
    assert_eq!(total % 512, 32, "whole pages followed by a SHA-256 checksum");
    let mut remaining = first.remaining;
    while let Some(chunk) = stream.next(SETTLE_TIMEOUT).await.expect("a chunk") {
        remaining -= chunk.bytes.len() as u64;
        assert_eq!(chunk.remaining, remaining);
    }
    assert_eq!(remaining, 0);
    assert!(total > 3 << 20);
}

#[tokio::test]
async fn snapshot_stream_fails_if_the_member_dies_or_hangs() {
    let mut etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    write_test_data(&client, LARGE_SNAPSHOT_MIB).await;
    let mut stream = client.snapshot(CALL_TIMEOUT).await.expect("a snapshot stream");
    let first = stream.next(SETTLE_TIMEOUT).await.expect("a chunk").expect("not the end");
    etcd.member(0).pause();
    let (bytes, end) = drain(&mut stream, Duration::from_millis(300)).await;
    assert!(end.is_err_and(|error| error.is_unresponsive()), "the member is unresponsive");
    assert!(bytes < first.remaining);
    etcd.member(0).resume();

    let mut stream = client.snapshot(SETTLE_TIMEOUT).await.expect("a snapshot stream");
    let first = stream.next(SETTLE_TIMEOUT).await.expect("a chunk").expect("not the end");
    etcd.member_mut(0).kill();
    let (bytes, end) = drain(&mut stream, SETTLE_TIMEOUT).await;
    assert!(end.is_err(), "the member is down");
    assert!(bytes < first.remaining);
}
