//! Reading the keys of a real cluster: paging, values, masking, key rules and comparison across members.

use crate::orders;
use quorate_core::clock::SystemClock;
use quorate_core::{Actor, AuthMethod, Console, CoreError, act};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, Key, KeyPage, KeyQuery, KeyRule, KeySearch, Source, ValueQuery};
use quorate_domain::{ClusterId, ProblemKind, Rights, Role, Scope, UserId};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use std::sync::Arc;
use tempfile::TempDir;

/// A console with one registered cluster.
struct KeysFixture {
    etcd: EtcdCluster,
    console: Console,
    id: ClusterId,
    _dir: TempDir,
}

impl KeysFixture {
    async fn new(size: usize) -> Self {
        let etcd = EtcdCluster::start(size).await;
        let (console, _, dir) = orders::console(&etcd, Arc::new(SystemClock)).await;
        let id = orders::record(&etcd).id;
        let fixture = Self { etcd, console, id, _dir: dir };
        let view = fixture
            .console
            .auth
            .permit::<act::ViewClusters>(&Actor::cli(), fixture.cluster_scope())
            .await
            .expect("permit");
        until(SETTLE_TIMEOUT, "all members are seen", async || {
            fixture
                .console
                .clusters
                .cluster(&view)
                .await
                .is_ok_and(|v| v.members.len() == size && v.members.iter().all(|m| m.is_healthy()))
        })
        .await;
        fixture
    }

    fn cluster_scope(&self) -> Scope {
        Scope::Cluster(self.id.clone())
    }

    fn key_scope(&self, key: &str) -> Scope {
        Scope::Keys(self.id.clone(), key.as_bytes().to_vec())
    }

    async fn put(&self, key: &str, value: &str) {
        self.etcd.client(0).canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.expect("put");
    }

    async fn wait_for_index(&self, key_count: u64) {
        let permit =
            self.console.auth.permit::<act::ViewKeys>(&Actor::cli(), self.cluster_scope()).await.expect("permit");
        until(SETTLE_TIMEOUT, "the index is there", async || {
            let state = self.console.keys.key_index(&permit).await.expect("state");
            state.phase == IndexPhase::Live && state.keys == JsonU64(key_count)
        })
        .await;
    }
}

fn actor(role: Role, key_rules: Vec<KeyRule>) -> Actor {
    Actor {
        user: UserId::from_random([9; 10]),
        name: "anna".into(),
        rights: Rights { key_rules, ..Rights::from_role(role) },
        auth_method: AuthMethod::Session,
        ..Actor::cli()
    }
}

fn query(prefix: &str) -> KeyQuery {
    KeyQuery {
        prefix: Key::raw(prefix),
        separator: Key::raw("/"),
        after: None,
        revision: None,
        limit: 100,
        descending: false,
    }
}

fn value_query(key: &str, reveal: bool) -> ValueQuery {
    ValueQuery { key: Key::raw(key), revision: None, form: None, all: false, reveal }
}

fn kind(error: CoreError) -> ProblemKind {
    quorate_domain::Problem::from(error).kind
}

#[tokio::test]
async fn key_rules_restrict_listing_search_and_reads_to_their_prefixes() {
    let fixture = KeysFixture::new(1).await;
    for key in ["/app/a", "/app/b", "/other/c"] {
        fixture.put(key, "needle").await;
    }
    fixture.wait_for_index(3).await;
    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: false, delete: false };
    let anna = actor(Role::Viewer, vec![rule]);
    let view_permit =
        fixture.console.auth.permit::<act::ViewKeys>(&anna, fixture.cluster_scope()).await.expect("somewhere");
    let page = fixture.console.keys.keys_page(&view_permit, &query("/")).await.expect("a page");
    assert_eq!(page.source, Source::Index);
    assert_eq!(page.entries.iter().map(|entry| entry.name.to_string()).collect::<Vec<_>>(), ["/app/"]);
    assert!(!page.note.is_empty(), "that more may be there is said");
    let search = KeySearch { pattern: "c".into(), ..KeySearch::default() };
    assert!(fixture.console.keys.search_keys(&view_permit, &search).await.expect("searched").hits.is_empty());

    let read = fixture.console.auth.permit::<act::ReadValues>(&anna, fixture.cluster_scope()).await.expect("somewhere");
    let search = KeySearch { pattern: "needle".into(), in_values: true, ..KeySearch::default() };
    let results = fixture.console.keys.search_values(&read, &search).await.expect("searched");
    assert_eq!(results.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>(), ["/app/a", "/app/b"]);
    let error = fixture
        .console
        .auth
        .permit::<act::ReadValues>(&anna, fixture.key_scope("/other/c"))
        .await
        .expect_err("not hers");
    assert_eq!(kind(error), ProblemKind::Forbidden);
    fixture.console.stop().await;
}

#[tokio::test]
async fn masked_value_is_revealed_only_on_request_and_audited() {
    let fixture = KeysFixture::new(1).await;
    let key = "/registry/secrets/default/token";
    fixture.put(key, "hunter2").await;
    let permit =
        fixture.console.auth.permit::<act::ReadValues>(&Actor::cli(), fixture.key_scope(key)).await.expect("permit");
    let masked = fixture.console.keys.value(&permit, &value_query(key, false)).await.expect("masked");
    assert!(masked.masked && masked.text.is_empty());
    let error = fixture.console.keys.value_bytes(&permit, &value_query(key, false)).await.expect_err("masked");
    assert_eq!(kind(error), ProblemKind::Forbidden);
    let revealed = fixture.console.keys.value(&permit, &value_query(key, true)).await.expect("revealed");
    assert_eq!((revealed.masked, revealed.text.as_str()), (false, "hunter2"));
    let audit_permit =
        fixture.console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await.expect("permit");
    let rows = fixture.console.audit.audit_page(&audit_permit, None, 10).await.expect("rows").events;
    let reveals: Vec<_> = rows.iter().filter(|row| row.action == "key.reveal").collect();
    assert_eq!((reveals.len(), reveals[0].object.as_str()), (1, "orders /registry/secrets/default/token"));

    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: true, delete: true };
    let anna = actor(Role::Operator, vec![rule]);
    let audit_permit = fixture.console.auth.permit::<act::ViewAudit>(&anna, Scope::Global).await.expect("permit");
    let rows = fixture.console.audit.audit_page(&audit_permit, None, 10).await.expect("rows").events;
    let reveal = rows.iter().find(|row| row.action == "key.reveal").expect("that something was revealed is told");
    assert!(reveal.object.is_empty() && !reveal.detail.contains("token"), "{reveal:?}");

    let cluster =
        fixture.console.auth.permit::<act::ReadValues>(&Actor::cli(), fixture.cluster_scope()).await.expect("permit");
    let search = KeySearch { pattern: "hunter".into(), in_values: true, ..KeySearch::default() };
    let results = fixture.console.keys.search_values(&cluster, &search).await.expect("searched");
    assert!(results.hits.is_empty() && results.note.contains("masked"), "{results:?}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn descending_key_listing_pages_only_in_descending_order() {
    let fixture = KeysFixture::new(1).await;
    for key in ["/a", "/b", "/c", "/d"] {
        fixture.put(key, "x").await;
    }
    let view_permit =
        fixture.console.auth.permit::<act::ViewKeys>(&Actor::cli(), fixture.cluster_scope()).await.expect("permit");
    let mut descending_query = KeyQuery { descending: true, limit: 3, ..query("/") };
    let page = fixture.console.keys.keys_page(&view_permit, &descending_query).await.expect("a page");
    let names = |page: &KeyPage| page.entries.iter().map(|entry| entry.name.to_string()).collect::<Vec<_>>();
    match page.source {
        Source::Index => assert_eq!(names(&page), ["/d", "/c", "/b"], "the first index was waited for"),
        Source::Etcd => assert!(page.next.is_none(), "{page:?}"),
    }
    fixture.wait_for_index(4).await;
    descending_query.after = Some(Key::raw("/b"));
    assert_eq!(names(&fixture.console.keys.keys_page(&view_permit, &descending_query).await.expect("a page")), ["/a"]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn all_members_agree_on_a_value_and_a_dead_member_is_named() {
    let mut fixture = KeysFixture::new(3).await;
    fixture.put("/a", "x").await;
    let permit =
        fixture.console.auth.permit::<act::ReadValues>(&Actor::cli(), fixture.key_scope("/a")).await.expect("permit");
    let report = fixture.console.keys.read_key_on_all_members(&permit).await.expect("asked");
    assert_eq!((report.agree, report.members.len()), (Some(true), 3), "{}", report.summary);
    let repeated = fixture.console.keys.read_key_on_all_members(&permit).await.expect("asked");
    assert_eq!(report.members[0].digest, repeated.members[0].digest);
    let secret = "/registry/secrets/a";
    fixture.put(secret, "yes").await;
    let masked =
        fixture.console.auth.permit::<act::ReadValues>(&Actor::cli(), fixture.key_scope(secret)).await.expect("permit");
    let first = fixture.console.keys.read_key_on_all_members(&masked).await.expect("asked");
    let second = fixture.console.keys.read_key_on_all_members(&masked).await.expect("asked");
    assert_eq!((first.agree, second.agree), (Some(true), Some(true)), "{}", first.summary);
    assert_ne!(first.members[0].digest, second.members[0].digest, "it says nothing of a masked value");
    fixture.etcd.member_mut(2).kill();
    let name = fixture.etcd.member(2).name().to_owned();
    let report = fixture.console.keys.read_key_on_all_members(&permit).await.expect("asked");
    assert!(report.agree == Some(true) && report.summary.contains(&name), "{}", report.summary);
    let current = fixture.console.keys.value(&permit, &value_query("/a", false)).await.expect("another member answers");
    assert_eq!(current.text, "x");
    fixture.console.stop().await;
}
