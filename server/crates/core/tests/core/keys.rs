//! Reading the keys of a real cluster: paging, values, masking, key rules and comparison across members.

use crate::support::keys::{key_query, value_query};
use crate::support::{Fixture, actor};
use quorate_core::act;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, Key, KeyPage, KeyQuery, KeySearch, Source};
use quorate_domain::{Problem, ProblemKind, Role, Scope};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;

impl Fixture {
    async fn wait_for_index(&self, key_count: u64) {
        let permit = self.permit::<act::ViewKeys>().await;
        until(SETTLE_TIMEOUT, "the index is live", async || {
            let state = self.console.keys.key_index(&permit).await.unwrap();
            state.phase == IndexPhase::Live && state.keys == JsonU64(key_count)
        })
        .await;
    }
}

#[tokio::test]
async fn key_rules_restrict_listing_search_and_reads_to_their_prefixes() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app/a", "/app/b", "/other/c"] {
        fixture.put(key, "needle").await;
    }
    fixture.wait_for_index(3).await;
    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: false, delete: false };
    let anna = actor(Role::Viewer, vec![rule]);
    let view_permit = fixture.permit_as::<act::ViewKeys>(&anna, fixture.cluster_scope()).await;
    let page = fixture.console.keys.keys_page(&view_permit, &key_query("/")).await.unwrap();
    assert_eq!(page.source, Source::Index);
    assert_eq!(page.entries.iter().map(|entry| entry.name.to_string()).collect::<Vec<_>>(), ["/app/"]);
    assert!(!page.note.is_empty(), "the note mentions hidden keys");
    let search = KeySearch { pattern: "c".into(), ..KeySearch::default() };
    assert!(fixture.console.keys.search_keys(&view_permit, &search).await.unwrap().hits.is_empty());

    let read = fixture.permit_as::<act::ReadValues>(&anna, fixture.cluster_scope()).await;
    let search = KeySearch { pattern: "needle".into(), in_values: true, ..KeySearch::default() };
    let results = fixture.console.keys.search_values(&read, &search).await.unwrap();
    assert_eq!(results.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>(), ["/app/a", "/app/b"]);
    let error = fixture.console.auth.permit::<act::ReadValues>(&anna, fixture.key_scope("/other/c")).await.unwrap_err();
    assert_eq!(Problem::from(error).kind, ProblemKind::Forbidden);
    fixture.console.stop().await;
}

#[tokio::test]
async fn masked_value_is_revealed_only_on_request_and_audited() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let key = "/registry/secrets/default/token";
    fixture.put(key, "hunter2").await;
    let permit = fixture.key_permit::<act::ReadValues>(key).await;
    let masked = fixture.console.keys.value(&permit, &value_query(key, false)).await.unwrap();
    assert!(masked.masked && masked.text.is_empty());
    let error = fixture.console.keys.value_bytes(&permit, &value_query(key, false)).await.unwrap_err();
    assert_eq!(Problem::from(error).kind, ProblemKind::Forbidden);
    let revealed = fixture.console.keys.value(&permit, &value_query(key, true)).await.unwrap();
    assert_eq!((revealed.masked, revealed.text.as_str()), (false, "hunter2"));
    let audit_permit = fixture.global_permit::<act::ViewAudit>().await;
    let rows = fixture.console.audit.audit_page(&audit_permit, None, 10).await.unwrap().events;
    let reveals: Vec<_> = rows.iter().filter(|row| row.action == "key.reveal").collect();
    assert_eq!((reveals.len(), reveals[0].object.as_str()), (1, "orders /registry/secrets/default/token"));

    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: true, delete: true };
    let anna = actor(Role::Operator, vec![rule]);
    let audit_permit = fixture.permit_as::<act::ViewAudit>(&anna, Scope::Global).await;
    let rows = fixture.console.audit.audit_page(&audit_permit, None, 10).await.unwrap().events;
    let reveal = rows.iter().find(|row| row.action == "key.reveal").unwrap();
    assert!(reveal.object.is_empty() && !reveal.detail.contains("token"), "{reveal:?}");

    let cluster = fixture.permit::<act::ReadValues>().await;
    let search = KeySearch { pattern: "hunter".into(), in_values: true, ..KeySearch::default() };
    let results = fixture.console.keys.search_values(&cluster, &search).await.unwrap();
    assert!(results.hits.is_empty() && results.note.contains("masked"), "{results:?}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn descending_key_listing_is_paginated_only_from_the_key_index() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/a", "/b", "/c", "/d"] {
        fixture.put(key, "x").await;
    }
    let view_permit = fixture.permit::<act::ViewKeys>().await;
    let mut descending_query = KeyQuery { descending: true, limit: 3, ..key_query("/") };
    let page = fixture.console.keys.keys_page(&view_permit, &descending_query).await.unwrap();
    let names = |page: &KeyPage| page.entries.iter().map(|entry| entry.name.to_string()).collect::<Vec<_>>();
    match page.source {
        Source::Index => assert_eq!(names(&page), ["/d", "/c", "/b"]),
        Source::Etcd => assert!(page.next.is_none(), "{page:?}"),
    }
    fixture.wait_for_index(4).await;
    descending_query.after = Some(Key::raw("/b"));
    assert_eq!(names(&fixture.console.keys.keys_page(&view_permit, &descending_query).await.unwrap()), ["/a"]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn all_members_agree_on_a_value_and_a_dead_member_is_reported() {
    let mut fixture = Fixture::with_system_clock(3, |_| {}).await;
    fixture.put("/a", "x").await;
    let permit = fixture.key_permit::<act::ReadValues>("/a").await;
    let report = fixture.console.keys.read_key_on_all_members(&permit).await.unwrap();
    assert_eq!((report.agree, report.members.len()), (Some(true), 3), "{}", report.summary);
    let repeated = fixture.console.keys.read_key_on_all_members(&permit).await.unwrap();
    assert_eq!(report.members[0].digest, repeated.members[0].digest);
    let secret = "/registry/secrets/a";
    fixture.put(secret, "yes").await;
    let masked = fixture.key_permit::<act::ReadValues>(secret).await;
    let first = fixture.console.keys.read_key_on_all_members(&masked).await.unwrap();
    let second = fixture.console.keys.read_key_on_all_members(&masked).await.unwrap();
    assert_eq!((first.agree, second.agree), (Some(true), Some(true)), "{}", first.summary);
    assert_ne!(first.members[0].digest, second.members[0].digest, "the digest must not identify a masked value");
    fixture.etcd.member_mut(2).kill();
    let name = fixture.etcd.member(2).name().to_owned();
    let report = fixture.console.keys.read_key_on_all_members(&permit).await.unwrap();
    assert!(report.agree == Some(true) && report.summary.contains(&name), "{}", report.summary);
    let current = fixture.console.keys.value(&permit, &value_query("/a", false)).await.unwrap();
    assert_eq!(current.text, "x");
    fixture.console.stop().await;
}
