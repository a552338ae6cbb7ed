//! Metric history of a real cluster, over HTTP.

use crate::keys::ClusterFixture;
use crate::support::until;
use quorate_domain::Role;
use quorate_testkit::json::ValueExt;
use reqwest::{Method, StatusCode};
use serde_json::Value;

fn metric_values(history: &Value, metric: &str) -> Vec<Value> {
    let series = history["series"].items().find(|series| series["metric"] == metric);
    series.and_then(|series| series["values"].as_array()).cloned().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn member_metrics_are_sampled_in_the_background_and_missing_points_are_null() {
    let fixture = ClusterFixture::new(1).await;
    let read = async |range: &str| fixture.get("/metrics", &[("range", range)]).await;
    let sampled = async || metric_values(&read("1h").await, "memory_bytes").last().is_some_and(Value::is_number);
    until("the first sample is taken", sampled).await;
    for (range, points) in [("1h", 60), ("6h", 360), ("24h", 288), ("7d", 168), ("30d", 720)] {
        let history = read(range).await;
        let quota = metric_values(&history, "quota_bytes");
        assert_eq!((quota.len(), quota[points - 1].as_f64()), (points, Some(2_147_483_648.0)), "{range}");
        assert!(quota[..points - 1].iter().all(Value::is_null), "{range}: {quota:?}");
        assert_eq!(history["series"][0]["member"], "m0");
        let marks = history["marks"].as_array().expect("marks");
        assert!(marks.iter().any(|mark| mark["operation"].is_string()), "the adoption is marked: {marks:?}");
    }
    let (status, problem) = fixture.query(Role::Viewer, Method::GET, "/metrics", &[("range", "1y")]).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
    let unknown = fixture.get_as(Role::Viewer, "/clusters/c-none/metrics").await;
    assert_eq!(unknown.0, StatusCode::NOT_FOUND);
}
