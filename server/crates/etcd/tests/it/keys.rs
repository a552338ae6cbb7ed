//! Keys, watches and leases against real etcd processes. These tests make no assertions about timing.

use quorate_etcd::{
    GuardedTxn, KeyWatch, MemberClient, Pair, PutLease, Range, RangeEnd, WatchEnd, WatchRange, WatchedEvent, Write,
    etcd_client,
};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, SecuredEtcd};
use quorate_testkit::until::until;
use tokio::time::timeout;

fn write(key: &str, value: &[u8], lease: PutLease) -> Write {
    Write::Put { key: key.as_bytes().to_vec(), value: value.to_vec(), lease }
}

/// Writes a key without a guard, and returns the revision.
async fn put(client: &MemberClient, key: &str, value: &[u8]) -> i64 {
    let change = GuardedTxn { guards: Vec::new(), writes: vec![write(key, value, PutLease::None)] };
    client.guarded_txn(&change, CALL_TIMEOUT).await.expect("put").revision
}

async fn compact(client: &MemberClient, revision: i64) {
    let compacted = client.call(CALL_TIMEOUT, async |etcd| {
        let physical = etcd_client::CompactionOptions::new().with_physical();
        etcd.kv_client().compact(revision, Some(physical)).await?;
        Ok(())
    });
    compacted.await.expect("compacted");
}

fn all_keys() -> Range {
    Range { end: RangeEnd::Last, ..Range::default() }
}

async fn collect_events(watch: &mut KeyWatch, count: usize) -> Vec<WatchedEvent> {
    let mut events = Vec::new();
    while events.len() < count {
        events.extend(timeout(SETTLE_TIMEOUT, watch.next()).await.expect("in time").expect("watch events").events);
    }
    events
}

#[tokio::test]
async fn pages_at_a_fixed_revision_ignore_later_writes() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    for n in 0..7 {
        put(&client, &format!("k{n}"), b"v").await;
    }
    let mut page = Range { limit: 3, keys_only: true, ..all_keys() };
    let first = client.range(&page, CALL_TIMEOUT).await.expect("page");
    assert_eq!((first.pairs.len(), first.more, first.count), (3, true, 7));
    assert!(first.pairs.iter().all(|pair| pair.value.is_empty() && pair.mod_revision > 0));
    put(&client, "k35", b"too late").await;
    let mut keys: Vec<Vec<u8>> = first.pairs.into_iter().map(|pair| pair.key).collect();
    page.revision = first.revision;
    loop {
        page.from = [keys.last().expect("a key").as_slice(), &[0]].concat();
        let next = client.range(&page, CALL_TIMEOUT).await.expect("page");
        keys.extend(next.pairs.into_iter().map(|pair| pair.key));
        if !next.more {
            break;
        }
    }
    let expected: Vec<Vec<u8>> = (0..7).map(|n| format!("k{n}").into_bytes()).collect();
    assert_eq!(keys, expected);
    let revision = put(&client, "k0", b"again").await;
    compact(&client, revision).await;
    let error = client.range(&page, CALL_TIMEOUT).await.expect_err("a compacted revision");
    assert!(error.is_compacted(), "{error}");
    let count = client.range(&Range { count_only: true, ..all_keys() }, CALL_TIMEOUT).await.expect("count");
    assert_eq!((count.count, count.pairs.len()), (8, 0));
}

#[tokio::test]
async fn prefix_range_contains_only_keys_with_the_prefix() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    for key in ["/a", "/a/1", "/a/2", "/a0", "/b"] {
        put(&client, key, b"").await;
    }
    let prefix_range = Range { from: b"/a/".to_vec(), end: RangeEnd::of_prefix(b"/a/"), ..Range::default() };
    let keys: Vec<Vec<u8>> =
        client.range(&prefix_range, CALL_TIMEOUT).await.expect("range").pairs.into_iter().map(|p| p.key).collect();
    assert_eq!(keys, [b"/a/1".to_vec(), b"/a/2".to_vec()]);
    let single = client.range(&Range::single("/a"), CALL_TIMEOUT).await.expect("a single key");
    assert_eq!((single.pairs.len(), single.count), (1, 1));
    assert_eq!(client.range(&Range::single("/none"), CALL_TIMEOUT).await.expect("none").pairs, []);
    let (deleted, _) = client.delete_range(b"/a/", &RangeEnd::of_prefix(b"/a/"), CALL_TIMEOUT).await.expect("delete");
    assert_eq!((deleted, client.range(&all_keys(), CALL_TIMEOUT).await.expect("the remaining keys").count), (2, 3));
}

#[tokio::test]
async fn txn_writes_atomically_if_mod_revisions_match_and_otherwise_returns_the_current_keys() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let first = put(&client, "a", b"1").await;
    let rename = GuardedTxn {
        guards: vec![(b"a".to_vec(), first), (b"b".to_vec(), 0)],
        writes: vec![write("b", b"1", PutLease::None), Write::Delete { key: b"a".to_vec() }],
    };
    let applied = client.guarded_txn(&rename, CALL_TIMEOUT).await.expect("renamed");
    assert!(applied.succeeded && applied.revision == first + 1 && applied.current.is_empty());
    let conflict = client.guarded_txn(&rename, CALL_TIMEOUT).await.expect("a conflict response");
    assert!(!conflict.succeeded);
    let current: Vec<(&[u8], i64)> = conflict.current.iter().map(|p| (p.key.as_slice(), p.mod_revision)).collect();
    assert_eq!(current, [(&b"b"[..], applied.revision)], "only existing keys are returned");
    let pair = client.range(&Range::single("b"), CALL_TIMEOUT).await.expect("range").pairs.remove(0);
    let expected = Pair {
        key: b"b".to_vec(),
        value: b"1".to_vec(),
        create_revision: applied.revision,
        mod_revision: applied.revision,
        version: 1,
        lease: 0,
    };
    assert_eq!(pair, expected);
}

#[tokio::test]
async fn put_succeeds_below_the_request_size_limit_and_fails_above() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    put(&client, "large", &vec![b'x'; 1_400_000]).await;
    let change = GuardedTxn { guards: vec![], writes: vec![write("large", &vec![b'x'; 1_600_000], PutLease::None)] };
    let error = client.guarded_txn(&change, CALL_TIMEOUT).await.expect_err("too large");
    assert!(error.is_request_too_large() && !error.may_have_been_applied(), "{error}");
    for n in 0..5 {
        put(&client, &format!("large{n}"), &vec![b'x'; 1_400_000]).await;
    }
    let reply = client.range(&all_keys(), CALL_TIMEOUT).await.expect("a response larger than 7 MiB");
    assert_eq!(reply.pairs.iter().map(|p| p.value.len()).sum::<usize>(), 6 * 1_400_000);
}

#[tokio::test]
async fn put_can_keep_a_lease_and_revocation_deletes_attached_keys() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let lease = client.grant_lease(600, CALL_TIMEOUT).await.expect("grant");
    let writes = |lease| GuardedTxn { guards: vec![], writes: vec![write("a", b"1", lease)] };
    client.guarded_txn(&writes(PutLease::Id(lease)), CALL_TIMEOUT).await.expect("put");
    client.guarded_txn(&writes(PutLease::Keep), CALL_TIMEOUT).await.expect("put again");
    let reply = client.lease(lease, true, CALL_TIMEOUT).await.expect("lease");
    assert_eq!((reply.id, reply.granted, reply.keys), (lease, 600, vec![b"a".to_vec()]));
    assert!((1..=600).contains(&reply.ttl));
    assert_eq!(client.leases(CALL_TIMEOUT).await.expect("leases"), [lease]);
    assert_eq!(client.keep_lease_alive(lease, CALL_TIMEOUT).await.expect("alive"), 600);
    client.guarded_txn(&writes(PutLease::None), CALL_TIMEOUT).await.expect("put without a lease");
    assert_eq!(client.lease(lease, true, CALL_TIMEOUT).await.expect("lease").keys, Vec::<Vec<u8>>::new());
    client.guarded_txn(&writes(PutLease::Id(lease)), CALL_TIMEOUT).await.expect("put");
    client.revoke_lease(lease, CALL_TIMEOUT).await.expect("revoke");
    assert_eq!(client.range(&Range::single("a"), CALL_TIMEOUT).await.expect("range").pairs, []);
    assert_eq!(client.lease(lease, false, CALL_TIMEOUT).await.expect("a response").ttl, -1);
    assert!(client.keep_lease_alive(lease, CALL_TIMEOUT).await.expect("a response") <= 0);
    let error = client.guarded_txn(&writes(PutLease::Id(lease)), CALL_TIMEOUT).await.expect_err("no such lease");
    assert!(error.is_lease_not_found() && !error.may_have_been_applied(), "{error}");
    let error = client.revoke_lease(lease, CALL_TIMEOUT).await.expect_err("no such lease");
    assert!(error.is_lease_not_found(), "{error}");
}

#[tokio::test]
async fn watch_starts_at_a_revision_and_reports_previous_values() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let first = put(&client, "/a/x", b"1").await;
    put(&client, "/b", b"not watched").await;
    put(&client, "/a/x", b"2").await;
    client.delete_range(b"/a/x", &RangeEnd::Single, CALL_TIMEOUT).await.expect("delete");
    let range =
        WatchRange { from: b"/a/".to_vec(), end: RangeEnd::of_prefix(b"/a/"), start: first, with_prev_kv: true };
    let mut watch = client.watch(&range, CALL_TIMEOUT).await.expect("a watch");
    let events = collect_events(&mut watch, 3).await;
    let summaries: Vec<_> = events
        .iter()
        .map(|event| (event.pair.value.as_slice(), event.deleted, event.previous.as_ref().map(|p| p.value.as_slice())))
        .collect();
    assert_eq!(
        summaries,
        [(&b"1"[..], false, None), (&b"2"[..], false, Some(&b"1"[..])), (&b""[..], true, Some(&b"2"[..]))]
    );
    put(&client, "/b", b"2").await;
    let revision = put(&client, "/c", b"3").await;
    watch.request_progress().await.expect("a progress request");
    let progress = timeout(SETTLE_TIMEOUT, watch.next()).await.expect("in time").expect("progress");
    assert!(progress.events.is_empty() && progress.revision >= revision);
}

#[tokio::test]
async fn watch_from_a_compacted_revision_reports_the_oldest_available_revision() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    put(&client, "a", b"1").await;
    let second = put(&client, "a", b"2").await;
    let third = put(&client, "a", b"3").await;
    compact(&client, second).await;
    let range = WatchRange { from: b"a".to_vec(), start: 1, with_prev_kv: true, ..WatchRange::default() };
    let end = match client.watch(&range, CALL_TIMEOUT).await {
        Err(end) => end,
        Ok(mut watch) => timeout(SETTLE_TIMEOUT, watch.next()).await.expect("in time").expect_err("compacted"),
    };
    assert!(matches!(end, WatchEnd::Compacted(revision) if revision == second), "{end:?}");
    let resumed_range = WatchRange { start: second + 1, ..range };
    let mut watch = client.watch(&resumed_range, CALL_TIMEOUT).await.expect("a watch");
    let events = collect_events(&mut watch, 1).await;
    assert_eq!(
        (events[0].pair.mod_revision, events[0].previous.as_ref().map(|p| p.mod_revision)),
        (third, Some(second))
    );
}

#[tokio::test]
async fn fragmented_watch_response_delivers_all_events() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let first = put(&client, "k", b"1").await;
    for _ in 0..6 {
        put(&client, "k", &vec![b'x'; 1_000_000]).await;
    }
    let range = WatchRange { from: b"k".to_vec(), start: first, with_prev_kv: true, ..WatchRange::default() };
    let mut watch = client.watch(&range, CALL_TIMEOUT).await.expect("a watch");
    let events = collect_events(&mut watch, 7).await;
    let revisions: Vec<i64> = events.iter().map(|event| event.pair.mod_revision).collect();
    assert_eq!(revisions, (first..first + 7).collect::<Vec<_>>());
}

#[tokio::test]
async fn watch_ends_when_its_member_dies() {
    let mut etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let range = WatchRange { end: RangeEnd::Last, ..WatchRange::default() };
    let mut watch = client.watch(&range, CALL_TIMEOUT).await.expect("a watch");
    etcd.member_mut(0).kill();
    let end = timeout(SETTLE_TIMEOUT, watch.next()).await.expect("in time").expect_err("the member is down");
    assert!(matches!(end, WatchEnd::Broken(_)), "{end:?}");
}

#[tokio::test]
async fn granted_ranges_match_the_roles_of_the_user() {
    let etcd = SecuredEtcd::start().await;
    etcd.enable_auth().await;
    let root = etcd.client(&etcd.root_credentials());
    let created = root.call(CALL_TIMEOUT, async |etcd| {
        use etcd_client::Permission;
        let mut auth = etcd.auth_client();
        auth.user_add("anna".to_owned(), "anna's password".to_owned(), None).await?;
        auth.user_add("bert".to_owned(), "bert's password".to_owned(), None).await?;
        auth.role_add("reader".to_owned()).await?;
        auth.role_grant_permission("reader".to_owned(), Permission::read("/a/").with_prefix()).await?;
        auth.role_grant_permission("reader".to_owned(), Permission::read_write("/b")).await?;
        auth.user_grant_role("anna".to_owned(), "reader".to_owned()).await?;
        Ok(())
    });
    created.await.expect("users and roles");
    let login = |user: &str| {
        let credentials = etcd.root_credentials();
        etcd.client(&quorate_etcd::RawCredentials {
            user: user.into(),
            password: format!("{user}'s password").into(),
            ..credentials
        })
    };
    assert_eq!(root.granted_ranges(CALL_TIMEOUT).await.expect("root"), None, "root is unrestricted");
    let anna = login("anna");
    let granted = anna.granted_ranges(CALL_TIMEOUT).await.expect("anna").expect("some ranges");
    let summaries: Vec<_> = granted.iter().map(|g| (g.from.as_slice(), g.end.clone(), g.read, g.write)).collect();
    assert_eq!(
        summaries,
        [(&b"/a/"[..], RangeEnd::of_prefix(b"/a/"), true, false), (&b"/b"[..], RangeEnd::Single, true, true)]
    );
    let prefix_range = Range { from: b"/a/".to_vec(), end: RangeEnd::of_prefix(b"/a/"), ..Range::default() };
    assert_eq!(anna.range(&prefix_range, CALL_TIMEOUT).await.expect("a permitted range").pairs, []);
    put(&anna, "/b", b"1").await;
    let error = anna.range(&all_keys(), CALL_TIMEOUT).await.expect_err("permission denied");
    assert!(error.is_denied(), "{error}");
    let change = GuardedTxn { guards: vec![], writes: vec![write("/a/x", b"1", PutLease::None)] };
    let error = anna.guarded_txn(&change, CALL_TIMEOUT).await.expect_err("the range is read-only");
    assert!(error.is_denied() && !error.may_have_been_applied(), "{error}");
    let bert = login("bert");
    assert_eq!(bert.granted_ranges(CALL_TIMEOUT).await.expect("bert"), Some(Vec::new()), "a user without rights");
    assert!(bert.range(&prefix_range, CALL_TIMEOUT).await.expect_err("permission denied").is_denied());
    until(SETTLE_TIMEOUT, "the watch is denied", async || {
        let range = WatchRange { end: RangeEnd::Last, ..WatchRange::default() };
        match bert.watch(&range, CALL_TIMEOUT).await {
            Err(WatchEnd::Broken(_)) => true,
            Err(WatchEnd::Compacted(_)) => false,
            Ok(mut watch) => matches!(watch.next().await, Err(WatchEnd::Broken(_))),
        }
    })
    .await;
}

#[tokio::test]
async fn releases_that_a_cancelled_transaction_can_crash_are_read_without_one() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    for key in ["a", "c"] {
        put(&client, key, b"1").await;
    }
    let transactions = async || {
        let metrics = client.metrics(CALL_TIMEOUT).await.expect("metrics");
        metrics
            .lines()
            .find(|line| line.starts_with("grpc_server_started_total{grpc_method=\"Txn\""))
            .map(str::to_owned)
    };

    for (version, is_transaction) in [("3.5.0", false), ("3.5.6", false), ("unknown", false), ("3.5.7", true)] {
        let (before, keys) = (transactions().await, ["c", "b", "a"].map(str::as_bytes));
        let pairs = client.get_many_like(&keys, &Range::default(), version.parse().ok(), CALL_TIMEOUT).await;
        assert_eq!(Vec::from_iter(pairs.expect("pairs").into_iter().map(|pair| pair.key)), [b"c", b"a"]);
        assert_eq!(transactions().await != before, is_transaction, "{version}");
    }
}
