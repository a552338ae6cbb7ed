//! Reading keys: paging across compactions, search, history and comparison across members.

use super::{ClusterFixture, parse_u64};
use crate::streams::stream_yields_text;
use crate::support::until;
use quorate_domain::Role;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

async fn compact(etcd: &EtcdCluster) {
    let etcd = etcd.client(0);
    let request = etcd.call(CALL_TIMEOUT, async |client| {
        let revision = client.kv_client().get("x", None).await?.header().map_or(0, |header| header.revision());
        client.kv_client().compact(revision, None).await?;
        Ok(())
    });
    request.await.expect("compacted");
}

#[tokio::test(flavor = "multi_thread")]
async fn paging_across_a_compaction_loses_no_key_and_reports_the_revision_change() {
    let fixture = ClusterFixture::new(1).await;
    let etcd = fixture.etcd.client(0);
    let expected: Vec<String> = (0..30).map(|number| format!("/jobs/{number:02}")).collect();
    for key in &expected {
        etcd.canary_put(key.as_bytes(), b"x", CALL_TIMEOUT).await.expect("put");
    }
    let first = fixture.get("/keys", &[("prefix", "/jobs/"), ("limit", "10")]).await;
    etcd.canary_put(b"/other", b"x", CALL_TIMEOUT).await.expect("put");
    compact(&fixture.etcd).await;
    let mut names: Vec<Value> = first["entries"].as_array().expect("entries").clone();
    let (mut page, revision) = (first.clone(), first["revision"].expect_str().to_owned());
    let mut reports_revision_change = false;
    while let Some(after) = page["next"].as_str().map(str::to_owned) {
        let query = [("prefix", "/jobs/"), ("limit", "10"), ("after", &after), ("revision", &revision)];
        page = fixture.get("/keys", &query).await;
        reports_revision_change |= page["source"] == "index" || page["note"] != "";
        names.extend(page["entries"].items().cloned());
    }
    let names: Vec<&str> = names.iter().map(|entry| entry["name"].expect_str()).collect();
    assert_eq!(names, expected);
    assert!(reports_revision_change, "pages from different revisions need a note: {page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_listing_from_the_index_includes_the_key_count_of_each_folder() {
    let fixture = ClusterFixture::new(1).await;
    for key in ["/a/1", "/a/2", "/b/1", "/c"] {
        fixture.create_key(key, "x").await;
    }
    until("the index is up to date", async || {
        let index = fixture.get("/keys/index", &[]).await;
        index["phase"] == "live" && parse_u64(&index["keys"]) == 4
    })
    .await;
    let query = [("separator", "/"), ("prefix", "/"), ("descending", "true"), ("limit", "10")];
    let page = fixture.get("/keys", &query).await;
    assert_eq!(page["source"], "index");
    let rows: Vec<(&Value, &Value)> = page["entries"].items().map(|entry| (&entry["name"], &entry["keys"])).collect();
    let (c, b, a) = (json!("/c"), json!("/b/"), json!("/a/"));
    assert_eq!(rows.iter().map(|row| row.0).collect::<Vec<_>>(), [&c, &b, &a]);
    assert_eq!((rows[1].1, rows[2].1), (&json!("1"), &json!("2")));
    let mod_revision = fixture.create_key("/a/3", "x").await;
    let page = fixture.get("/keys", &query).await;
    assert!(parse_u64(&page["revision"]) >= mod_revision, "a listing includes the caller's own write: {page}");
    assert_eq!(page["entries"][2]["keys"], "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn search_matches_key_names_and_values() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/service/pg-main/leader", "db1.example.net").await;
    fixture.create_key("/service/pg-main/config", "{\"ttl\": 30}").await;
    fixture.create_key("/service/PG-other/leader", "db2.example.net").await;
    fixture.create_key("/jobs/\\xff", "db3.example.net").await;
    let search_all = async |search: Value| {
        let mut hits: Vec<String> = Vec::new();
        let mut search = search;
        loop {
            let (status, page) = fixture.post("/keys/search", search.clone()).await;
            assert_eq!(status, StatusCode::OK, "{search}: {page}");
            let page_hits = page["hits"].items();
            hits.extend(page_hits.map(|hit| hit["key"].expect_str().to_owned()));
            if page["next"].is_null() {
                return hits;
            }
            search["after"] = page["next"].clone();
        }
    };
    let leaders = ["/service/PG-other/leader", "/service/pg-main/leader"];
    assert_eq!(search_all(json!({"pattern": "leader", "limit": 1})).await, leaders);
    assert_eq!(search_all(json!({"pattern": "/service/*/leader", "how": "glob"})).await, leaders);
    assert_eq!(search_all(json!({"pattern": "pg-(main|other)/leader$", "how": "regex"})).await, leaders[1..]);
    assert_eq!(
        search_all(json!({"pattern": "pg-(main|other)/leader$", "how": "regex", "ignore_case": true})).await,
        leaders
    );
    assert_eq!(search_all(json!({"pattern": "/jobs/", "how": "prefix"})).await, ["/jobs/\\xff"]);
    assert!(search_all(json!({"pattern": "example.net"})).await.is_empty(), "values are not searched by default");
    assert_eq!(search_all(json!({"pattern": "db3.example", "in_values": true})).await, ["/jobs/\\xff"]);
    assert_eq!(search_all(json!({"prefix": "/service/", "pattern": "example.net", "in_values": true})).await, leaders);
    fixture.post("/keys/search", json!({"pattern": "(", "how": "regex"})).await.assert_invalid("pattern");
}

#[tokio::test(flavor = "multi_thread")]
async fn value_sizes_are_available_after_a_scan() {
    let fixture = ClusterFixture::new(1).await;
    for (key, length) in [("/a", 10), ("/b", 2000), ("/c", 30)] {
        fixture.create_key(key, &"x".repeat(length)).await;
    }
    until("the index is up to date", async || fixture.get("/keys/index", &[]).await["phase"] == "live").await;
    let mut scan = json!({"prefix": "/"});
    loop {
        let page = fixture.post("/keys/sizes", scan.clone()).await.assert_status(StatusCode::OK);
        if page["next"].is_null() {
            break;
        }
        scan["after"] = page["next"].clone();
    }
    let page = fixture.get("/keys", &[("limit", "10")]).await;
    let sizes: Vec<u64> = page["entries"].items().map(|e| parse_u64(&e["meta"]["size"])).collect();
    assert_eq!(sizes, [10, 2000, 30]);
    assert!(!fixture.get("/keys/index", &[]).await["sizes_at"].is_null());
    let (_, results) = fixture.post("/keys/search", json!({"min_size": "1000"})).await;
    assert_eq!(results["hits"].as_array().expect("hits").len(), 1, "{results}");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_history_supports_diff_and_restore_also_after_compaction() {
    let fixture = ClusterFixture::new(1).await;
    let first = fixture.create_key("/conf", "{\"a\": 1}").await;
    let (_, response) = fixture.put("/conf", first, "{\"a\": 2}").await;
    let second = parse_u64(&response["revision"]);
    let (_, response) = fixture.put("/conf", second, "{ \"a\":2 }").await;
    let third = parse_u64(&response["revision"]);
    let history = fixture.get("/keys/history", &[("key", "/conf")]).await;
    let changes = history["changes"].as_array().expect("changes");
    assert_eq!(changes.iter().map(|change| parse_u64(&change["revision"])).collect::<Vec<_>>(), [third, second, first]);
    assert_eq!(changes[2]["text"], "{\"a\": 1}");

    let (from, to) = (first.to_string(), second.to_string());
    let diff = fixture.get("/keys/diff", &[("key", "/conf"), ("from", &from), ("to", &to)]).await;
    let lines = |change: &str| {
        let lines = diff["lines"].items().filter(|line| line["change"] == change);
        lines.map(|line| line["text"].expect_str().trim().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!((lines("removed"), lines("added")), (vec!["\"a\": 1".to_owned()], vec!["\"a\": 2".to_owned()]));
    let diff = fixture.get("/keys/diff", &[("key", "/conf"), ("from", &to)]).await;
    assert_eq!((&diff["same"], &diff["same_json"]), (&json!(false), &json!(true)), "{diff}");

    let restore = |mod_revision: u64, revision: u64| json!({"key": "/conf", "revision": revision.to_string(), "seen": mod_revision.to_string()});
    fixture.post("/keys/restore", restore(second, first)).await.assert_status(StatusCode::CONFLICT);
    let response = fixture.post("/keys/restore", restore(third, first)).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.value_bytes("/conf").await, b"{\"a\": 1}");
    let restored_revision = parse_u64(&response["revision"]);
    let old_value = fixture.get("/keys/value", &[("key", "/conf"), ("revision", &to)]).await;
    assert_eq!(parse_u64(&old_value["meta"]["mod_revision"]), second);

    compact(&fixture.etcd).await;
    let history = fixture.get("/keys/history", &[("key", "/conf")]).await;
    assert!(parse_u64(&history["compacted"]) >= restored_revision, "{history}");
    let summaries: Vec<_> = history["changes"].items().map(|change| change["summary"].expect_str()).collect();
    assert_eq!(summaries, ["a 2 → 1", "changed", "a 1 → 2", "created"], "the console saved the values: {history}");
    assert_eq!(fixture.get("/keys/diff", &[("key", "/conf"), ("from", &from)]).await["same"], true);
    fixture.post("/keys/restore", restore(restored_revision, second)).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.value_bytes("/conf").await, b"{\"a\": 2}");
    let compacted_query = [("key", "/conf"), ("revision", from.as_str())];
    let (status, problem) = fixture.query(Role::Admin, Method::GET, "/keys/value", &compacted_query).await;
    assert!(status.is_client_error(), "{status} {problem}");
    assert!(problem["title"].expect_str().contains("compact"), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_report_the_same_value_for_a_key() {
    let fixture = ClusterFixture::new(3).await;
    let revision = fixture.create_key("/app/mode", "x").await;
    let mut report = Value::Null;
    quorate_testkit::until::until(SETTLE_TIMEOUT, "all members agree", async || {
        report = fixture.get("/keys/every-member", &[("key", "/app/mode")]).await;
        report["agree"] == true
    })
    .await;
    let members = report["members"].as_array().expect("members");
    assert_eq!(members.len(), 3, "{report}");
    for member in members {
        assert_eq!((parse_u64(&member["mod_revision"]), parse_u64(&member["size"])), (revision, 1));
        assert_eq!(member["digest"], members[0]["digest"]);
        assert_eq!(member["digest"].expect_str().len(), 16);
    }
    assert!(report["words"].as_str().is_some_and(|summary| !summary.is_empty()), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_streams_changes_only_to_users_who_may_read_values() {
    let fixture = ClusterFixture::new(1).await;
    let watch = async |role, prefix| {
        fixture.cluster_request(role, Method::GET, "/keys/watch", &[("prefix", prefix)]).send().await
    };
    let mut stream = watch(Role::Operator, "/jobs/").await.expect("stream");
    assert_eq!(stream.status(), StatusCode::OK);
    assert!(stream_yields_text(&mut stream, "\"revision\"").await);
    fixture.create_key("/other/1", "not asked for").await;
    fixture.create_key("/jobs/1", "first words").await;
    assert!(stream_yields_text(&mut stream, "first words").await);
    assert_eq!(watch(Role::Viewer, "/jobs/").await.expect("response").status(), StatusCode::FORBIDDEN);
}
