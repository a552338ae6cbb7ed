//! A download that would lack keys needs the caller's choice, and says what it lacks.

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

#[tokio::test(flavor = "multi_thread")]
async fn export_says_what_it_lacks_and_refuses_a_prefix_without_keys() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/registry/pods/a", "pod").await;
    fixture.create_key("/registry/secrets/a", "secret").await;
    let browser = fixture.app.logged_in("admin").await;

    for (query, expected) in [
        ("prefix=/registry/&reveal=false", (StatusCode::OK, "The file lacks 1 masked key.")),
        ("prefix=/registry/secrets/&reveal=false", (StatusCode::OK, "The file lacks 1 masked key.")),
        ("prefix=/registry/&reveal=true", (StatusCode::OK, "")),
        ("prefix=/regsitry/", (StatusCode::UNPROCESSABLE_ENTITY, "")),
        ("prefix=/regsitry/&allow_empty=true", (StatusCode::OK, "")),
    ] {
        let api = fixture.cluster_request(Role::Admin, Method::GET, &format!("/keys/export?{query}"), &[]);
        let page =
            browser.client.head(fixture.app.url(&format!("/transfers/clusters/{}/export?{query}", fixture.cluster)));
        for request in [api, page] {
            let response = request.send().await.unwrap();
            let notice = response.headers().get("quorate-notice").map_or("", |notice| notice.to_str().unwrap());
            assert_eq!((response.status(), notice), expected, "{query}");
        }
    }

    let problem = fixture.query(Role::Admin, Method::GET, "/keys/export", &[("prefix", "/regsitry/")]).await;
    assert!(problem.assert_invalid("prefix")["title"].expect_str().contains("no key starts with /regsitry/"));
}
