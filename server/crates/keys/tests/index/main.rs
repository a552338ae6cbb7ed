//! Tests the index, its maintainer and the pager against a real etcd. The expected result is always etcd's response to
//! one full range request. No test asserts timing.

mod support;

use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, Key, KeySearch, MatchMode};
use quorate_etcd::{PutLease, RawCredentials, Write};
use quorate_keys::revert::KeyChanges;
use quorate_keys::{IndexMaintainer, IndexMemoryBudget, Matcher, VisibleKeys, pager};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, SecuredEtcd};
use quorate_testkit::until::until;
use std::sync::Arc;
use support::{
    BackgroundWriter, TestIndexSource, apply, compact, etcd_entries, indexed_keys, put, query, read_all_keys,
    wait_for_phase, write_keys,
};

fn large_budget() -> Arc<IndexMemoryBudget> {
    Arc::new(IndexMemoryBudget::new(64 << 20, 128 << 20))
}

async fn start_live_index(source: Arc<TestIndexSource>) -> IndexMaintainer {
    let maintainer = IndexMaintainer::start(source, large_budget());
    wait_for_phase(&maintainer, IndexPhase::Live).await;
    maintainer
}

/// Waits until the index reaches the cluster's revision, and compares it with etcd.
async fn assert_matches_etcd(maintainer: &IndexMaintainer, client: &quorate_etcd::MemberClient) {
    let (revision, expected) = read_all_keys(client).await;
    assert!(maintainer.wait_for_revision(revision, SETTLE_TIMEOUT).await, "{:?}", maintainer.state());
    wait_for_phase(maintainer, IndexPhase::Live).await;
    let actual = maintainer.read(indexed_keys).expect("an index");
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(&expected) {
        assert_eq!(actual.0, expected.0);
        let (size, changed_at) = (actual.1.size.or(expected.1.size), None);
        let actual = quorate_domain::keys::KeyMeta { size, changed_at, ..actual.1.clone() };
        assert_eq!(actual, expected.1, "{}", Key(expected.0.clone()));
    }
    let state = maintainer.state();
    assert_eq!((state.revision, state.keys), (JsonU64(revision), JsonU64(expected.len() as u64)));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_index_matches_etcd_after_churn_compactions_and_restarts() {
    let mut cluster = EtcdCluster::start(1).await;
    write_keys(&cluster.client(0), 3000).await;
    let mut writer = BackgroundWriter::start(cluster.client(0), 1);
    let maintainer = start_live_index(TestIndexSource::from_members(&cluster, &[0])).await;
    for round in 0..3 {
        writer.wait_for_writes(200).await;
        compact(&cluster.client(0)).await;
        cluster.member_mut(0).kill();
        wait_for_phase(&maintainer, IndexPhase::Behind).await;
        assert!(maintainer.read(|index| index.len()).is_some(), "the stale index is readable, round {round}");
        cluster.member_mut(0).run();
        writer.wait_for_writes(50).await;
    }
    writer.stop().await;
    assert_matches_etcd(&maintainer, &cluster.client(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_index_fails_over_when_the_watched_member_is_killed() {
    let mut cluster = EtcdCluster::start(3).await;
    write_keys(&cluster.client(1), 1500).await;
    let maintainer = start_live_index(TestIndexSource::from_members(&cluster, &[0, 1, 2])).await;
    let mut writer = BackgroundWriter::start(cluster.client(1), 7);
    writer.wait_for_writes(100).await;
    cluster.member_mut(0).kill();
    writer.wait_for_writes(100).await;
    cluster.member_mut(0).run();
    writer.stop().await;
    assert_matches_etcd(&maintainer, &cluster.client(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_rebuilt_if_missed_changes_were_compacted() {
    let mut cluster = EtcdCluster::start(3).await;
    write_keys(&cluster.client(1), 500).await;
    let source = TestIndexSource::from_members(&cluster, &[0, 1]);
    let maintainer = start_live_index(source.clone()).await;
    source.make_unavailable();
    cluster.member_mut(0).kill();
    wait_for_phase(&maintainer, IndexPhase::Behind).await;
    assert!(maintainer.state().reason.contains("Reconnecting the watch"), "{}", maintainer.state().reason);
    let mut writer = BackgroundWriter::start(cluster.client(1), 3);
    writer.wait_for_writes(150).await;
    writer.stop().await;
    compact(&cluster.client(1)).await;
    source.make_available();
    assert_matches_etcd(&maintainer, &cluster.client(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_rebuilt_if_the_cluster_revision_decreases() {
    let (mut before, after) = (EtcdCluster::start(1).await, EtcdCluster::start(1).await);
    write_keys(&before.client(0), 400).await;
    put(&after.client(0), b"/restored", b"1").await;
    let source = TestIndexSource::from_members(&before, &[0]);
    let maintainer = start_live_index(source.clone()).await;
    source.switch_to(&after, &[0]);
    before.member_mut(0).kill();
    until(SETTLE_TIMEOUT, "the index is rebuilt", async || maintainer.read(|index| index.len()) == Some(1)).await;
    assert_matches_etcd(&maintainer, &after.client(0)).await;
    put(&after.client(0), b"/new", b"22").await;
    assert_matches_etcd(&maintainer, &after.client(0)).await;
    let new = maintainer.read(|index| index.get(b"/new")).flatten().expect("the key is indexed");
    assert_eq!((new.size, new.changed_at), (Some(JsonU64(2)), Some(Timestamp(1000))));
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_rebuilt_if_the_cluster_has_different_keys_but_the_same_key_count() {
    let (mut before, after) = (EtcdCluster::start(1).await, EtcdCluster::start(1).await);
    put(&before.client(0), b"/a", b"1").await;
    put(&after.client(0), b"/b", b"1").await;
    let source = TestIndexSource::from_members(&before, &[0]);
    let maintainer = start_live_index(source.clone()).await;
    source.switch_to(&after, &[0]);
    before.member_mut(0).kill();
    let has_new_key = async || maintainer.read(|index| index.get(b"/b").is_some()) == Some(true);
    until(SETTLE_TIMEOUT, "the index is rebuilt", has_new_key).await;
    assert_matches_etcd(&maintainer, &after.client(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_index_is_dropped_and_releases_its_memory() {
    let cluster = EtcdCluster::start(1).await;
    write_keys(&cluster.client(0), 3000).await;
    let small_budget = Arc::new(IndexMemoryBudget::new(16 << 10, 1 << 20));
    let maintainer = IndexMaintainer::start(TestIndexSource::from_members(&cluster, &[0]), small_budget.clone());
    wait_for_phase(&maintainer, IndexPhase::TooLarge).await;
    assert!(maintainer.read(|index| index.len()).is_none() && maintainer.state().reason.contains("MiB"));
    assert_eq!(small_budget.used_bytes(), 0);

    let budget = large_budget();
    let maintainer = IndexMaintainer::start(TestIndexSource::from_members(&cluster, &[0]), budget.clone());
    wait_for_phase(&maintainer, IndexPhase::Live).await;
    assert_eq!(budget.used_bytes() as u64, maintainer.state().bytes.0);
    drop(maintainer);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_disabled_if_the_etcd_user_cannot_list_all_keys() {
    let etcd = SecuredEtcd::start().await;
    etcd.enable_auth().await;
    let root = etcd.client(&etcd.root_credentials());
    let add_user = root.call(CALL_TIMEOUT, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.user_add("reader".to_owned(), "reads".to_owned(), None).await?;
        Ok(())
    });
    add_user.await.expect("a user");
    let reader_credentials = RawCredentials { user: "reader".into(), password: "reads".into(), ..etcd.credentials() };
    let maintainer =
        IndexMaintainer::start(TestIndexSource::from_clients(vec![etcd.client(&reader_credentials)]), large_budget());
    wait_for_phase(&maintainer, IndexPhase::Off).await;
    assert!(maintainer.state().reason.contains("cannot list all keys"), "{}", maintainer.state().reason);
    assert!(maintainer.read(|index| index.len()).is_none());
}

#[tokio::test]
async fn deleted_keys_are_read_from_the_parts_of_a_folder_that_the_user_may_read() {
    let etcd = SecuredEtcd::start().await;
    etcd.enable_auth().await;
    let root = etcd.client(&etcd.root_credentials());
    let add_user = root.call(CALL_TIMEOUT, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.user_add("reader".to_owned(), "reads".to_owned(), None).await?;
        auth.role_add("reader".to_owned()).await?;
        for prefix in ["/app/a", "/app/c"] {
            let permission = quorate_etcd::etcd_client::Permission::read(prefix).with_prefix();
            auth.role_grant_permission("reader".to_owned(), permission).await?;
        }
        auth.user_grant_role("reader".to_owned(), "reader".to_owned()).await?;
        Ok(())
    });
    add_user.await.expect("a user");
    let keys = ["/app/a1", "/app/b1", "/app/c1", "/app/c2"];
    for key in keys {
        put(&root, key.as_bytes(), b"v").await;
    }
    let deleted = apply(&root, keys.map(|key| Write::Delete { key: key.into() }).into()).await;

    let reader = etcd.client(&RawCredentials { user: "reader".into(), password: "reads".into(), ..etcd.credentials() });
    let folder = Key::raw("/app/");
    let changes = KeyChanges::from_cluster(reader, &folder, (deleted, deleted), &[], CALL_TIMEOUT).await;
    let (mut changes, mut found) = (changes.expect("the readable keys"), Vec::new());
    while let Some(batch) = changes.next_batch().await.expect("a batch") {
        found.extend(batch.into_iter().map(|change| change.key));
    }
    assert_eq!((changes.count, found), (3, ["/app/a1", "/app/c1", "/app/c2"].map(Key::raw).into()));
}

#[tokio::test]
async fn listing_from_etcd_matches_listing_from_the_index_for_unusual_keys() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    let unusual_keys: [&[u8]; 16] = [
        b"/a",
        b"/a/",
        b"/a/b",
        b"/a//b",
        b"//",
        b"/",
        b"\xff\xfe/x",
        b"nul\0/x",
        b"line\n/x",
        b"\"<script>'",
        "/שלום/🔑".as_bytes(),
        b"/a!",
        b"/b/1",
        b"/b/2/3",
        b"plain",
        &[b'k'; 4096],
    ];
    for key in unusual_keys {
        put(&client, key, b"v").await;
    }
    write_keys(&client, 700).await;
    let maintainer = start_live_index(TestIndexSource::from_members(&cluster, &[0])).await;
    let restricted = VisibleKeys::from_prefixes([Key::raw("/a"), Key::raw("/b/2"), Key::raw("p")]);
    for visible in [VisibleKeys::all(), restricted] {
        for (prefix, separator, limit) in
            [("", "/", 3), ("", "", 100), ("", "/", 1000), ("/a/", "/", 2), ("/churn/", "/", 7), ("/a", "", 1)]
        {
            let query = query(prefix, separator, limit);
            let mut expected =
                maintainer.read(|index| support::index_entries(index, &query, &visible)).expect("an index");
            let actual = etcd_entries(&client, &query, &visible).await;
            assert_eq!(actual.len(), expected.len(), "{prefix:?} by {separator:?}");
            for (expected, actual) in expected.iter_mut().zip(&actual) {
                // Not every folder is counted, but no count is wrong.
                expected.keys = expected.keys.filter(|_| actual.keys.is_some());
                assert_eq!(expected, actual);
            }
        }
    }
}

#[tokio::test]
async fn paging_continues_at_a_newer_revision_and_reports_that_its_revision_was_compacted() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    write_keys(&client, 60).await;
    let mut request = query("/churn/", "", 20);
    let first = pager::page(&client, &request, &VisibleKeys::all(), CALL_TIMEOUT).await.expect("a page");
    assert_eq!((first.entries.len(), first.keys, first.note.as_str()), (20, Some(60), ""));
    put(&client, b"/churn/zz", b"new").await;
    request.after = first.next;
    request.revision = Some(JsonU64(first.revision));
    let second = pager::page(&client, &request, &VisibleKeys::all(), CALL_TIMEOUT).await.expect("a page");
    assert_eq!((second.revision, second.note.as_str()), (first.revision, ""));
    put(&client, b"/churn/zzz", b"new").await;
    compact(&client).await;
    let third =
        pager::page(&client, &request, &VisibleKeys::all(), CALL_TIMEOUT).await.expect("a page after the compaction");
    assert!(third.revision > first.revision && third.note.contains("compacted"), "{}", third.note);
    assert_eq!(third.entries[0].name, second.entries[0].name);
}

#[tokio::test]
async fn value_search_and_size_scan_respect_the_byte_budget() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    for i in 0..40 {
        let value = if i % 10 == 3 { b"...needle...".to_vec() } else { vec![b'v'; 100] };
        put(&client, format!("/v/{i:02}").as_bytes(), &value).await;
    }
    put(&client, b"/w/needle", b"").await;
    let mut search =
        KeySearch { pattern: "needle".into(), mode: MatchMode::Substring, limit: 2, ..KeySearch::default() };
    let (matcher, all) = (Arc::new(Matcher::new(&search).expect("a pattern")), VisibleKeys::all());
    let (mut hits, mut pages) = (Vec::new(), 0);
    loop {
        let (page, _) =
            pager::search_values(&client, &search, (&matcher, &Default::default()), (&all, None), 500, CALL_TIMEOUT)
                .await
                .expect("a response");
        hits.extend(page.hits.into_iter().map(|hit| (hit.key.to_string(), hit.excerpt.contains("needle"))));
        pages += 1;
        search.after = page.next;
        if search.after.is_none() {
            break;
        }
    }
    let names = ["/v/03", "/v/13", "/v/23", "/v/33"].map(|key| (key.to_owned(), true));
    assert_eq!(hits, [&names[..], &[("/w/needle".to_owned(), false)]].concat());
    assert!(pages >= 3);

    let search = KeySearch { pattern: "needle".into(), ..KeySearch::default() };
    let keys = pager::search_keys(&client, &search, &matcher, (&all, None), CALL_TIMEOUT).await.expect("a response");
    assert_eq!(keys.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>(), ["/w/needle"]);

    let (prefix, mut after, mut sizes) = (Key::raw("/v/"), None, Vec::new());
    loop {
        let (batch, next) =
            pager::scan_sizes(&client, &prefix, after.as_ref(), &all, 1000, CALL_TIMEOUT).await.expect("sizes");
        assert!(next.is_none() || !batch.is_empty());
        sizes.extend(batch);
        after = next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!((sizes.len(), sizes[3].2, sizes[4].2), (40, 12, 100));

    let maintainer = start_live_index(TestIndexSource::from_members(&cluster, &[0])).await;
    maintainer.set_sizes(&sizes, Timestamp(77));
    assert_eq!(maintainer.state().sizes_at, Some(Timestamp(77)));
    let sized = maintainer.read(|index| index.get(b"/v/03")).flatten().expect("a key");
    assert_eq!(sized.size, Some(JsonU64(12)));
}

#[tokio::test]
async fn value_search_scans_every_key_of_a_large_cluster() {
    const KEY_COUNT: u64 = 21_000;
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    write_keys(&client, KEY_COUNT).await;
    let mut search = KeySearch { pattern: "20999".into(), in_values: true, ..KeySearch::default() };
    let matcher = Arc::new(Matcher::new(&search).expect("a pattern"));
    let (mut hits, mut scanned) = (Vec::new(), 0);
    loop {
        let (all, budget) = (VisibleKeys::all(), 8 << 20);
        let (page, _) = pager::search_values(
            &client,
            &search,
            (&matcher, &Default::default()),
            (&all, None),
            budget,
            SETTLE_TIMEOUT,
        )
        .await
        .expect("a response");
        scanned += page.scanned.0;
        hits.extend(page.hits.into_iter().map(|hit| hit.key.to_string()));
        search.after = page.next;
        if search.after.is_none() {
            break;
        }
    }
    assert_eq!((scanned, hits.as_slice()), (KEY_COUNT, &["/churn/39/20999".to_owned()][..]));
}

#[tokio::test]
async fn write_is_visible_after_the_index_reaches_the_write_revision() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    let maintainer = start_live_index(TestIndexSource::from_members(&cluster, &[0])).await;
    let lease = client.grant_lease(600, CALL_TIMEOUT).await.expect("a lease");
    let write = Write::Put { key: b"/mine".to_vec(), value: b"12345".to_vec(), lease: PutLease::Id(lease) };
    let revision = apply(&client, vec![write]).await;
    assert!(maintainer.wait_for_revision(revision, SETTLE_TIMEOUT).await);
    let meta = maintainer.read(|index| index.get(b"/mine")).flatten().expect("the key is indexed");
    assert_eq!((meta.lease.map(|lease| lease.0), meta.size), (Some(lease.cast_unsigned()), Some(JsonU64(5))));
    assert!(!maintainer.wait_for_revision(u64::MAX, std::time::Duration::ZERO).await);
}
