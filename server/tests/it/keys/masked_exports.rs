//! A download with masked keys needs the caller's choice.

use super::{ClusterFixture, send_json};
use quorate_domain::Role;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};

#[tokio::test(flavor = "multi_thread")]
async fn download_with_masked_keys_is_refused_until_the_caller_includes_or_omits_them() {
    let fixture = ClusterFixture::new(1).await;
    let get = |path: &str, query: &[(&str, &str)]| fixture.cluster_request(Role::Admin, Method::GET, path, query);
    let download = async |path: &str, query: &[(&str, &str)]| {
        get(path, query).send().await.unwrap().error_for_status().unwrap().text().await.unwrap()
    };
    fixture.create_key("/registry/pods/a", "pod").await;
    assert_eq!(download("/keys/export", &[]).await.lines().count(), 1, "no key is masked yet");

    fixture.create_key("/registry/secrets/a", "secret").await;
    let complete = download("/keys/export", &[("reveal", "true")]).await;
    let upload = fixture.cluster_request(Role::Admin, Method::POST, "/keys/files", &[]).body(complete);
    let stored = send_json(upload).await.assert_status(StatusCode::CREATED);

    for path in ["/keys/export", &format!("/keys/files/{}", stored["id"].expect_str())] {
        let problem = send_json(get(path, &[])).await.assert_invalid("reveal");
        assert!(problem["title"].expect_str().contains("1 masked key."), "{problem}");
        assert_eq!(download(path, &[("reveal", "true")]).await.lines().count(), 2, "{path}");
        assert_eq!(download(path, &[("reveal", "false")]).await.lines().count(), 1, "{path}");
    }
    assert_eq!(download("/keys/export", &[("prefix", "/registry/pods/")]).await.lines().count(), 1);
}
