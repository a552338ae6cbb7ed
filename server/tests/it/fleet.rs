//! Many clusters over HTTP: labels, filters, maintenance and numbers, of a real cluster that is adopted as a person would.

use crate::{
    keys::{Keys, field},
    support::{outcome, until},
};
use quorate_domain::Role;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const HOUR: i64 = 3_600_000;

impl Keys {
    async fn filtered(&self, filter: &str) -> usize {
        let asked = self.request(Role::Viewer, Method::GET, "/clusters").query(&[("filter", filter)]);
        let (status, found) = outcome(asked).await;
        assert_eq!(status, StatusCode::OK, "{filter}: {found}");
        found.as_array().map_or(0, Vec::len)
    }

    async fn label(&self, labels: Value) -> (StatusCode, Value) {
        outcome(self.asked(Role::Operator, Method::PUT, "/labels", &[]).json(&labels)).await
    }

    async fn maintain(&self, role: Role, body: Value) -> (StatusCode, Value) {
        outcome(self.asked(role, Method::PUT, "/maintenance", &[]).json(&body)).await
    }

    async fn end(&self, role: Role) -> StatusCode {
        outcome(self.asked(role, Method::DELETE, "/maintenance", &[])).await.0
    }

    /// Tries to delete a key by an operation like any other.
    async fn operate(&self) -> (StatusCode, Value) {
        // There already, where the last one was refused.
        let key = json!({"key": "/gone/a", "seen": "0", "value": "x"});
        outcome(self.asked(Role::Admin, Method::PUT, "/keys/value", &[]).json(&key)).await;
        let params = json!({"cluster": self.cluster, "prefix": "/gone/"});
        let plan = self.json(Method::POST, "/plans", json!({"kind": "delete_keys", "params": params})).await;
        let start = json!({
            "kind": "delete_keys",
            "params": plan["params"],
            "digest": plan["digest"],
            "confirm": plan["confirm"],
        });
        outcome(self.request(Role::Admin, Method::POST, "/operations").json(&start)).await
    }

    async fn metrics(&self) -> String {
        self.http.get(self.app.url("/metrics")).send().await.expect("metrics").text().await.expect("text")
    }

    fn now(&self) -> i64 {
        use quorate_core::clock::Clock;
        self.app.clock.now().0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_are_kept_shown_and_found() {
    let keys = Keys::of(1).await;
    let (status, labels) = keys.label(json!(["team=db", " env=prod "])).await;
    assert_eq!((status, &labels), (StatusCode::OK, &json!(["env=prod", "team=db"])));
    until("the view has them", async || keys.get("", &[]).await["notes"]["labels"] == labels).await;
    for (filter, found) in
        [("env=prod", 1), ("-env=prod", 0), ("env=test", 0), ("orders healthy", 1), ("team= m0", 1), ("x", 0)]
    {
        assert_eq!(keys.filtered(filter).await, found, "{filter}");
    }
    let (status, problem) = keys.label(json!(["env"])).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "labels"));
    let row = keys.app.audit().await.into_iter().find(|row| row.starts_with("cluster.labels|ok|"));
    assert!(row.as_ref().is_some_and(|row| row.ends_with("|orders|env=prod, team=db")), "{row:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_are_ones_own() {
    let keys = Keys::of(1).await;
    let save = async |role, name: &str, query: &str| {
        outcome(keys.request(role, Method::PUT, "/filters").json(&json!({"name": name, "query": query}))).await
    };
    let (status, all) = save(Role::Viewer, "mine", "env=prod").await;
    assert_eq!((status, all), (StatusCode::OK, json!([{"name": "mine", "query": "env=prod"}])));
    let (_, all) = save(Role::Viewer, "Mine", " env=test  x ").await;
    assert_eq!(all, json!([{"name": "Mine", "query": "env=test x"}]), "in place of the one of its name");
    let (_, others) = outcome(keys.request(Role::Admin, Method::GET, "/filters")).await;
    assert_eq!(others, json!([]));
    let (status, problem) = save(Role::Viewer, "", "").await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "name"));
    let gone = async |role| outcome(keys.request(role, Method::DELETE, "/filters").query(&[("name", "mine")])).await;
    assert_eq!(gone(Role::Admin).await.0, StatusCode::NOT_FOUND, "it is another user's");
    assert_eq!(gone(Role::Viewer).await, (StatusCode::OK, json!([])));
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_works_on_a_cluster_keeps_others_off_until_it_is_over() {
    let keys = Keys::of(1).await;
    let hour = json!({"until": keys.now() + HOUR, "reason": "new disks"});
    let (status, set) = keys.maintain(Role::Operator, hour.clone()).await;
    assert_eq!(status, StatusCode::OK, "{set}");
    let (status, problem) = keys.operate().await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    let title = problem["title"].as_str().unwrap_or_default();
    assert!(title.contains("maintenance window on orders until") && title.ends_with(": new disks"), "{title}");
    let (status, problem) = keys.maintain(Role::Admin, hour.clone()).await;
    assert_eq!(status, StatusCode::CONFLICT, "one at a time: {problem}");
    let taken = outcome(keys.asked(Role::Admin, Method::POST, "/snapshots", &[]).json(&json!({}))).await;
    assert!(taken.0.is_success(), "snapshots go on: {}", taken.1);
    assert_eq!(keys.end(Role::Viewer).await, StatusCode::FORBIDDEN);
    assert_eq!(keys.end(Role::Admin).await, StatusCode::NO_CONTENT);
    assert_eq!(keys.end(Role::Admin).await, StatusCode::NOT_FOUND);

    // One's own keeps oneself off nothing, and it is over by itself.
    assert_eq!(keys.maintain(Role::Admin, hour.clone()).await.0, StatusCode::OK);
    let (status, started) = keys.operate().await;
    assert_eq!(status, StatusCode::ACCEPTED, "{started}");
    keys.done(&started).await;
    keys.app.clock.advance(HOUR);
    until("it is over", async || keys.get("", &[]).await["notes"]["maintenance"].is_null()).await;
    let rows: Vec<String> =
        keys.app.audit().await.into_iter().filter(|row| row.starts_with("maintenance.")).rev().collect();
    let said: Vec<&str> = rows.iter().filter_map(|row| row.split('|').next()).collect();
    assert_eq!(said, ["maintenance.begin", "maintenance.end", "maintenance.begin", "maintenance.end"]);
    assert!(rows[3].contains("|ok|console|orders|"), "{rows:?}");
    assert!(rows.iter().all(|row| row.ends_with("new disks")), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_is_planned_begins_at_its_time() {
    let keys = Keys::of(1).await;
    let planned = json!({"from": keys.now() + HOUR, "until": keys.now() + 2 * HOUR, "reason": "kernel"});
    assert_eq!(keys.maintain(Role::Operator, planned).await.0, StatusCode::OK);
    assert_eq!(keys.operate().await.0, StatusCode::ACCEPTED, "not yet");
    until("the cluster is free", async || keys.get("", &[]).await["operation"].is_null()).await;
    keys.app.clock.advance(HOUR);
    assert_eq!(keys.operate().await.0, StatusCode::CONFLICT);
    let wrong = json!({"until": keys.now(), "reason": ""});
    assert_eq!(keys.end(Role::Operator).await, StatusCode::NO_CONTENT);
    let (status, problem) = keys.maintain(Role::Operator, wrong).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "until"));
    assert_eq!(problem["fields"][1]["field"], "reason");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scraper_reads_what_is_known_of_every_cluster() {
    let keys = Keys::of(3).await;
    let has = async |line: &str| keys.metrics().await.lines().any(|is| is == line);
    until("all answer", async || has("quorate_cluster_members{cluster=\"orders\",state=\"answering\"} 3").await).await;
    until("backups are known", async || has("quorate_cluster_backup_missing{cluster=\"orders\"} 1").await).await;
    // The view lags behind finished operations, and a slow member or an election changes it for a moment.
    for line in [
        "quorate_clusters 1",
        "quorate_operations_unfinished 0",
        "quorate_cluster_has_leader{cluster=\"orders\"} 1",
        "quorate_cluster_fault_tolerance{cluster=\"orders\"} 1",
        "quorate_cluster_health{cluster=\"orders\",level=\"healthy\"} 1",
        "quorate_cluster_maintenance{cluster=\"orders\"} 0",
    ] {
        until(line, async || has(line).await).await;
    }
    assert!(keys.metrics().await.contains("quorate_http_requests_total"), "the console's own are there, too");
    let hour = json!({"until": keys.now() + HOUR, "reason": "new disks"});
    assert_eq!(keys.maintain(Role::Operator, hour).await.0, StatusCode::OK);
    until("it is told", async || has("quorate_cluster_maintenance{cluster=\"orders\"} 1").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_hour_is_there_in_steps() {
    let keys = Keys::of(1).await;
    let steps = async || {
        let trend = keys.get("/trend", &[("step", "60")]).await;
        assert_eq!(trend["step_seconds"], 60);
        let points = trend["db_kib"].as_array().expect("points").clone();
        (points.len(), points.iter().filter(|point| !point.is_null()).count())
    };
    until("there is a point", async || steps().await == (60, 1)).await;
    keys.app.clock.advance(60_000);
    until("there is another", async || steps().await == (60, 2)).await;
}
