//! A watch response above the client's decoding limit, from a real etcd.

use quorate_etcd::{RangeEnd, WatchRange};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use tokio::time::timeout;

#[tokio::test]
async fn soak_watch_delivers_each_event_once_after_an_oversized_response() {
    const KEY_COUNT: usize = 70;
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    for n in 0..KEY_COUNT {
        client.canary_put(format!("k{n}").as_bytes(), &vec![b'x'; 1 << 20], SETTLE_TIMEOUT).await.expect("put");
    }
    let range = WatchRange { end: RangeEnd::Last, with_prev_kv: true, ..WatchRange::default() };
    let mut watch = client.watch(&range, SETTLE_TIMEOUT).await.expect("a watch");
    client.canary_put(b"before", b"", SETTLE_TIMEOUT).await.expect("put");
    let deleted = client.call(SETTLE_TIMEOUT, async |etcd| {
        let prefix = quorate_etcd::etcd_client::DeleteOptions::new().with_prefix();
        etcd.kv_client().delete("k", Some(prefix)).await?;
        Ok(())
    });
    deleted.await.expect("delete");

    let mut deleted_flags = Vec::new();
    while deleted_flags.len() <= KEY_COUNT {
        let batch = timeout(SETTLE_TIMEOUT, watch.next()).await.expect("in time").expect("events");
        deleted_flags.extend(batch.events.iter().map(|event| event.deleted));
    }
    assert_eq!(deleted_flags, [vec![false], vec![true; KEY_COUNT]].concat());
}
