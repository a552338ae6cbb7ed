//! Contents of real clusters. Invariant: nothing here asserts how long a thing took.

use quorate_domain::wide::Wide;
use quorate_etcd::{
    Change, MemberClient, PutLease, Range, RangeEnd, Write, content, content_by, etcd_client, stride::Size,
};
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE, etcd_binary},
    until::until,
};
use sha2::{Digest, Sha256};

async fn change(client: &MemberClient, writes: Vec<Write>) -> i64 {
    client.change(&Change { seen: Vec::new(), writes }, CALL).await.expect("written").revision
}

fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Write {
    Write::Put { key: key.into(), value: value.into(), lease: PutLease::None }
}

/// Keys of two folders with a wide gap between them, some of them no text, some values large.
async fn fill(client: &MemberClient) {
    for batch in 0..12_u8 {
        let writes = (0..50_u8).map(|n| match batch {
            0..8 => put(format!("/a/folder-{batch}/key-{n:03}"), format!("value {n}")),
            8 => put(vec![b'/', 255, n], vec![n; usize::from(n)]),
            9 => put([vec![b'z'; 300], vec![n]].concat(), vec![]),
            _ => put(format!("/q/{batch}/{n}"), vec![b'x'; 9000]),
        });
        change(client, writes.collect()).await;
    }
    change(client, vec![put([0], "the first key there can be"), put(vec![255; 20], "behind all prefixes")]).await;
    change(client, vec![put("/large", vec![7; 1_200_000])]).await;
}

#[tokio::test]
async fn a_content_is_the_same_in_pages_of_any_size_and_another_after_any_change() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let empty = content(&client, None).await.expect("an empty cluster");
    assert_eq!((empty.content.keys, empty.content.digest), (Wide(0), hex::encode(Sha256::digest(b""))));
    fill(&client).await;
    let whole = content(&client, None).await.expect("content");
    let all = Range { end: RangeEnd::Last, ..Range::default() };
    let pairs = client.range(&all, CALL).await.expect("all keys");
    let mut hash = Sha256::new();
    for pair in &pairs.pairs {
        for bytes in [&pair.key, &pair.value] {
            hash.update(u32::try_from(bytes.len()).expect("short").to_le_bytes());
            hash.update(bytes);
        }
        hash.update(pair.mod_revision.to_le_bytes());
    }
    assert_eq!(
        (whole.content.keys, whole.revision),
        (Wide(603), Wide(u64::try_from(pairs.revision).expect("positive")))
    );
    assert_eq!(whole.content.digest, hex::encode(hash.finalize()));
    for (bytes, growth, most) in [(1, 1, 1), (100, 2, 3), (5000, 16, 100), (1 << 20, 2, 7), (64 << 20, 100, 100_000)] {
        let again = content_by(&client, None, Size { bytes, growth, most }).await.expect("content");
        assert_eq!(again, whole, "pages of {bytes} bytes, growing by {growth}, of {most} keys");
    }

    let before = Some(whole.revision);
    let mut known = vec![whole.content.digest.clone()];
    let same = vec![put("/a/folder-1/key-007", "value 7")];
    for writes in [vec![put("/a/folder-1/key-007", "value 8")], same, vec![Write::Delete { key: b"/large".to_vec() }]] {
        change(&client, writes).await;
        let now = content(&client, None).await.expect("content").content;
        assert!(!known.contains(&now.digest), "every change shows, also one that writes what was there");
        known.push(now.digest);
    }
    assert_eq!(content(&client, before).await.expect("as it was"), whole);
    let ahead = content(&client, Some(Wide(1 << 40))).await.expect_err("not there yet");
    assert!(ahead.is_ahead(), "{ahead}");
}

#[tokio::test]
async fn a_restored_cluster_is_read_as_it_began_though_a_lease_ran_out_since_and_all_before_counts_as_compacted() {
    for (bump, version) in [(None, "3.5.16"), (Some(1000), "3.5.16"), (Some(1000), "3.5.30")] {
        let mut etcd = EtcdCluster::start_version(version, 1).await;
        fill(&etcd.client(0)).await;
        let lease = etcd.client(0).grant_lease(2, CALL).await.expect("a lease");
        let session = Write::Put { key: b"/session".into(), value: b"here".into(), lease: PutLease::Of(lease) };
        let revision = change(&etcd.client(0), vec![session]).await;
        let data = etcd.member(0).data_dir();
        let saved = data.with_extension("saved");
        // etcd writes its database out when it ends, and the log holds the rest: so a snapshot, as a console takes it.
        let save = async |client: etcd_client::Client| {
            let (mut stream, mut bytes) = (client.maintenance_client().snapshot().await?, Vec::new());
            while let Some(part) = stream.message().await? {
                bytes.extend_from_slice(part.blob());
            }
            Ok(bytes)
        };
        std::fs::write(&saved, etcd.client(0).call(PATIENCE, &save).await.expect("a snapshot")).expect("written");
        // After the snapshot and at a fixed revision: under load, reading all keys can outlast the lease.
        let revision = Wide(u64::try_from(revision).expect("positive"));
        let taken = content(&etcd.client(0), Some(revision)).await.expect("content");
        etcd.member_mut(0).kill();
        std::fs::remove_dir_all(&data).expect("removed");
        let (name, peer_url) = (etcd.member(0).name(), etcd.member(0).peer_url());
        let mut restore = std::process::Command::new(etcd_binary(version).with_file_name("etcdutl"));
        restore.args(["snapshot", "restore"]).arg(&saved).arg("--data-dir").arg(&data).args(["--name", name]);
        restore
            .arg("--initial-cluster")
            .arg(format!("{name}={peer_url}"))
            .args(["--initial-cluster-token", "restored"]);
        restore.args(["--initial-advertise-peer-urls", peer_url]);
        if let Some(bump) = bump {
            restore.arg("--bump-revision").arg(bump.to_string()).arg("--mark-compacted");
        }
        let ended = restore.output().expect("etcdutl runs");
        assert!(ended.status.success(), "{ended:?}");
        etcd.member_mut(0).run();
        etcd.leader_among(&[0]).await;
        let client = etcd.client(0);
        let session = Range { from: b"/session".into(), ..Range::default() };
        until(PATIENCE, "the lease runs out", async || {
            client.range(&session, CALL).await.is_ok_and(|reply| reply.pairs.is_empty())
        })
        .await;

        let began = Wide(taken.revision.0 + bump.unwrap_or(0));
        let now = content(&client, None).await.expect("content");
        assert!(now.content != taken.content && now.revision > began, "{now:?}");
        let then = content(&client, Some(began)).await.expect("as it began");
        assert_eq!(then.content, taken.content, "by {bump:?} with {version}");
        if bump.is_some() {
            let error = content(&client, Some(Wide(began.0 - 1))).await.expect_err("before it began");
            assert!(error.is_compacted(), "{error}");
        }
    }
}
