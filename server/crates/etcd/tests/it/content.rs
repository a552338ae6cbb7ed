//! Content digests of real clusters. These tests make no assertions about timing.

use quorate_domain::json_u64::JsonU64;
use quorate_etcd::pager::PageSize;
use quorate_etcd::{
    GuardedTxn, MemberClient, PutLease, Range, RangeEnd, Write, content, etcd_client, hash_content_with_page_size,
};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, etcd_binary};
use quorate_testkit::until::until;
use sha2::{Digest, Sha256};

async fn apply(client: &MemberClient, writes: Vec<Write>) -> i64 {
    client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, CALL_TIMEOUT).await.expect("written").revision
}

fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Write {
    Write::Put { key: key.into(), value: value.into(), lease: PutLease::None }
}

/// Writes keys under widely separated prefixes, including binary keys and large values.
async fn write_test_keys(client: &MemberClient) {
    for batch in 0..12_u8 {
        let writes = (0..50_u8).map(|n| match batch {
            0..8 => put(format!("/a/folder-{batch}/key-{n:03}"), format!("value {n}")),
            8 => put(vec![b'/', 255, n], vec![n; usize::from(n)]),
            9 => put([vec![b'z'; 300], vec![n]].concat(), vec![]),
            _ => put(format!("/q/{batch}/{n}"), vec![b'x'; 9000]),
        });
        apply(client, writes.collect()).await;
    }
    apply(client, vec![put([0], "the first key there can be"), put(vec![255; 20], "behind all prefixes")]).await;
    apply(client, vec![put("/large", vec![7; 1_200_000])]).await;
}

#[tokio::test]
async fn content_digest_ignores_page_size_and_detects_every_change() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let empty = content(&client, None).await.expect("an empty cluster");
    assert_eq!((empty.content.keys, empty.content.digest), (JsonU64(0), hex::encode(Sha256::digest(b""))));
    write_test_keys(&client).await;
    let baseline = content(&client, None).await.expect("content");
    let all = Range { end: RangeEnd::Last, ..Range::default() };
    let pairs = client.range(&all, CALL_TIMEOUT).await.expect("all keys");
    let mut hash = Sha256::new();
    for pair in &pairs.pairs {
        for bytes in [&pair.key, &pair.value] {
            hash.update(u32::try_from(bytes.len()).expect("short").to_le_bytes());
            hash.update(bytes);
        }
        hash.update(pair.mod_revision.to_le_bytes());
    }
    assert_eq!(
        (baseline.content.keys, baseline.revision),
        (JsonU64(603), JsonU64(u64::try_from(pairs.revision).expect("positive")))
    );
    assert_eq!(baseline.content.digest, hex::encode(hash.finalize()));
    for (bytes, max_growth, max_keys) in
        [(1, 1, 1), (100, 2, 3), (5000, 16, 100), (1 << 20, 2, 7), (64 << 20, 100, 100_000)]
    {
        let with_page_size = hash_content_with_page_size(&client, None, PageSize { bytes, max_growth, max_keys })
            .await
            .expect("content");
        assert_eq!(with_page_size, baseline, "pages of {bytes} bytes, growing by {max_growth}, of {max_keys} keys");
    }

    let baseline_revision = Some(baseline.revision);
    let mut digests = vec![baseline.content.digest.clone()];
    let original_value = vec![put("/a/folder-1/key-007", "value 7")];
    for writes in
        [vec![put("/a/folder-1/key-007", "value 8")], original_value, vec![Write::Delete { key: b"/large".to_vec() }]]
    {
        apply(&client, writes).await;
        let current = content(&client, None).await.expect("content").content;
        assert!(!digests.contains(&current.digest), "every write changes the digest");
        digests.push(current.digest);
    }
    assert_eq!(content(&client, baseline_revision).await.expect("content at the old revision"), baseline);
    let error = content(&client, Some(JsonU64(1 << 40))).await.expect_err("a future revision");
    assert!(error.is_future_revision(), "{error}");
}

#[tokio::test]
async fn soak_restored_cluster_has_the_snapshot_content_at_its_first_revision() {
    for (bump, version) in [(None, "3.5.16"), (Some(1000), "3.5.16"), (Some(1000), "3.5.30")] {
        let mut etcd = EtcdCluster::start_version(version, 1).await;
        write_test_keys(&etcd.client(0)).await;
        let lease = etcd.client(0).grant_lease(2, CALL_TIMEOUT).await.expect("a lease");
        let session = Write::Put { key: b"/session".into(), value: b"here".into(), lease: PutLease::Id(lease) };
        let revision = apply(&etcd.client(0), vec![session]).await;
        let data = etcd.member(0).data_dir();
        let snapshot_path = data.with_extension("saved");
        // Until shutdown, recent writes may be only in the WAL, so take a snapshot as the console does.
        let save = async |client: etcd_client::Client| {
            let (mut stream, mut bytes) = (client.maintenance_client().snapshot().await?, Vec::new());
            while let Some(part) = stream.message().await? {
                bytes.extend_from_slice(part.blob());
            }
            Ok(bytes)
        };
        std::fs::write(&snapshot_path, etcd.client(0).call(SETTLE_TIMEOUT, &save).await.expect("a snapshot"))
            .expect("written");
        // Compute the digest after the snapshot and at a fixed revision: under load, the lease can expire while the
        // keys are read.
        let revision = JsonU64(u64::try_from(revision).expect("positive"));
        let saved_content = content(&etcd.client(0), Some(revision)).await.expect("content");
        etcd.member_mut(0).kill();
        std::fs::remove_dir_all(&data).expect("removed");
        let (name, peer_url) = (etcd.member(0).name(), etcd.member(0).peer_url());
        let mut restore = std::process::Command::new(etcd_binary(version).with_file_name("etcdutl"));
        restore.args(["snapshot", "restore"]).arg(&snapshot_path).arg("--data-dir").arg(&data).args(["--name", name]);
        restore
            .arg("--initial-cluster")
            .arg(format!("{name}={peer_url}"))
            .args(["--initial-cluster-token", "restored"]);
        restore.args(["--initial-advertise-peer-urls", peer_url]);
        if let Some(bump) = bump {
            restore.arg("--bump-revision").arg(bump.to_string()).arg("--mark-compacted");
        }
        let output = restore.output().expect("etcdutl runs");
        assert!(output.status.success(), "{output:?}");
        etcd.member_mut(0).run();
        etcd.wait_for_leader_among(&[0]).await;
        let client = etcd.client(0);
        let session = Range { from: b"/session".into(), ..Range::default() };
        until(SETTLE_TIMEOUT, "the lease expires", async || {
            client.range(&session, CALL_TIMEOUT).await.is_ok_and(|reply| reply.pairs.is_empty())
        })
        .await;

        let first_revision = JsonU64(saved_content.revision.0 + bump.unwrap_or(0));
        let current = content(&client, None).await.expect("content");
        assert!(current.content != saved_content.content && current.revision > first_revision, "{current:?}");
        let initial = content(&client, Some(first_revision)).await.expect("content at the first revision");
        assert_eq!(initial.content, saved_content.content, "revision bump {bump:?}, etcd {version}");
        if bump.is_some() {
            let error = content(&client, Some(JsonU64(first_revision.0 - 1))).await.expect_err("a compacted revision");
            assert!(error.is_compacted(), "{error}");
        }
    }
}
