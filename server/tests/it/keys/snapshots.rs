//! Snapshots over HTTP: creation, ranged downloads, uploads and interrupted uploads.

use super::ClusterFixture;
use crate::support::until;
use quorate_domain::Role;
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

impl ClusterFixture {
    /// Takes a snapshot and waits until it is good.
    pub(super) async fn take_snapshot(&self) -> Value {
        let path = format!("/clusters/{}/snapshots", self.cluster);
        let started = self.json(Method::POST, &path, json!({})).await;
        let path = format!("/snapshots/{}", started["id"].as_str().expect("an id"));
        until("the snapshot is good", async || self.json(Method::GET, &path, Value::Null).await["state"] == "good")
            .await;
        self.json(Method::GET, &path, Value::Null).await
    }

    async fn snapshot_file(&self, method: Method, snapshot: &Value, headers: &[(&str, &str)]) -> Response {
        let path = format!("/snapshots/{}/file", snapshot["id"].as_str().expect("an id"));
        let request = self.request(Role::Admin, method, &path);
        headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value))
            .send()
            .await
            .expect("answer")
    }

    async fn snapshot_count(&self) -> usize {
        self.json(Method::GET, "/snapshots", Value::Null).await.as_array().expect("rows").len()
    }
}

fn header(response: &Response, name: &str) -> String {
    response.headers().get(name).map(|value| value.to_str().expect("text").to_owned()).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_download_has_a_length_and_etag_and_can_resume() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/a", "needle").await;
    let snapshot = fixture.take_snapshot().await;
    let (bytes, sha256) = (snapshot["bytes"].as_str().expect("bytes"), snapshot["sha256"].as_str().expect("sha256"));
    let tag = format!("\"{sha256}\"");
    let head = fixture.snapshot_file(Method::HEAD, &snapshot, &[]).await;
    assert_eq!(head.status(), StatusCode::OK);
    assert_eq!([header(&head, "content-length"), header(&head, "etag")], [bytes.to_owned(), tag.clone()]);
    let name = snapshot["name"].as_str().expect("name");
    let contents = fixture.snapshot_file(Method::GET, &snapshot, &[]).await;
    assert_eq!(header(&contents, "content-disposition"), format!("attachment; filename=\"{name}\""));
    let contents = contents.bytes().await.expect("all of it");
    assert_eq!(contents.len().to_string(), bytes);
    let remainder =
        fixture.snapshot_file(Method::GET, &snapshot, &[("range", "bytes=1000-"), ("if-range", &tag)]).await;
    assert_eq!(remainder.status(), StatusCode::PARTIAL_CONTENT);
    assert_eq!(header(&remainder, "content-range"), format!("bytes 1000-{}/{bytes}", contents.len() - 1));
    assert!(remainder.bytes().await.expect("the rest") == contents.slice(1000..));
    let stale_etag =
        fixture.snapshot_file(Method::GET, &snapshot, &[("range", "bytes=1000-"), ("if-range", "\"other\"")]).await;
    assert_eq!(stale_etag.status(), StatusCode::OK, "it is another file by now");
    let past_end = fixture.snapshot_file(Method::GET, &snapshot, &[("range", &format!("bytes={bytes}-"))]).await;
    assert_eq!(past_end.status(), StatusCode::RANGE_NOT_SATISFIABLE);
    assert_eq!(header(&past_end, "content-range"), format!("bytes */{bytes}"));
    let not_modified = fixture.snapshot_file(Method::GET, &snapshot, &[("if-none-match", &tag)]).await;
    assert_eq!(not_modified.status(), StatusCode::NOT_MODIFIED);
    let audit = fixture.app.audit_log().await;
    assert_eq!(audit.iter().filter(|row| row.starts_with("snapshot.download|ok|")).count(), 2, "twice from the start");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_upload_is_accepted_and_an_aborted_upload_leaves_no_files() {
    let fixture = ClusterFixture::new(1).await;
    let contents =
        fixture.snapshot_file(Method::GET, &fixture.take_snapshot().await, &[]).await.bytes().await.expect("all of it");
    let upload = fixture.request(Role::Admin, Method::POST, "/snapshots?name=old").body(contents.clone());
    let uploaded = upload.send().await.expect("answer");
    assert_eq!(uploaded.status(), StatusCode::CREATED);
    let uploaded: Value = uploaded.json().await.expect("json");
    assert_eq!((&uploaded["sealed_by_etcd"], &uploaded["cluster"]), (&json!(true), &Value::Null));
    assert_eq!(fixture.snapshot_count().await, 2);
    let mut connection = TcpStream::connect(fixture.app.address).await.expect("a connection");
    let head = format!(
        "POST /api/v1/snapshots HTTP/1.1\r\nhost: {}\r\nauthorization: Bearer {}\r\ncontent-length: {}\r\n\r\n",
        fixture.app.address,
        fixture.tokens[2],
        contents.len()
    );
    connection.write_all(head.as_bytes()).await.expect("sent");
    connection.write_all(&contents[..contents.len() / 100 * 99]).await.expect("sent");
    until("the upload is on its way", async || fixture.snapshot_count().await == 3).await;
    drop(connection);
    until("nothing is left of it", async || fixture.snapshot_count().await == 2).await;
    // A background content check replaces a manifest through a `.part` file; the two count as one file.
    let files: BTreeSet<String> = std::fs::read_dir(fixture.app.data_dir().join("vault"))
        .expect("the vault")
        .map(|entry| entry.expect("an entry").file_name())
        .map(|name| name.to_string_lossy().replace(".manifest.json.part", ".manifest.json"))
        .collect();
    assert_eq!(files.len(), 5, "two databases, their manifests, and the mark of the vault");
    let broken =
        fixture.request(Role::Admin, Method::POST, "/snapshots").body(vec![0; 5000]).send().await.expect("answer");
    assert_eq!(broken.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let problem: Value = broken.json().await.expect("json");
    assert_eq!(problem["fields"][0]["field"], "file");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_paging_survives_deletion_and_a_repaired_file_is_rechecked() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/a", "needle").await;
    let mut snapshots = Vec::new();
    for _ in 0..3 {
        snapshots.insert(0, fixture.take_snapshot().await);
        fixture.app.clock.advance(1000);
    }
    let id = |snapshot: &Value| snapshot["id"].as_str().expect("an id").to_owned();
    let page = fixture.json(Method::GET, "/snapshots?limit=1", Value::Null).await;
    assert_eq!(id(&page[0]), id(&snapshots[0]));
    let after = format!("{}_{}", page[0]["at"], id(&page[0]));
    let deleted = fixture.request(Role::Admin, Method::DELETE, &format!("/snapshots/{}", id(&snapshots[0])));
    assert_eq!(deleted.send().await.expect("answer").status(), StatusCode::NO_CONTENT);
    let page = fixture.json(Method::GET, &format!("/snapshots?limit=5&after={after}"), Value::Null).await;
    let remaining: Vec<String> = page.as_array().expect("rows").iter().map(id).collect();
    assert_eq!(remaining, [id(&snapshots[1]), id(&snapshots[2])]);
    let bad = fixture.request(Role::Admin, Method::GET, "/snapshots?after=yesterday").send().await.expect("answer");
    assert_eq!(bad.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let bad: Value = bad.json().await.expect("json");
    assert_eq!(bad["fields"][0]["field"], "after");

    // A background content check that read the truncated file could mark the snapshot as failed after its repair.
    let path = format!("/snapshots/{}", id(&snapshots[1]));
    until("its content is verified", async || {
        !fixture.json(Method::GET, &path, Value::Null).await["content"].is_null()
    })
    .await;
    let file = fixture.app.data_dir().join("vault").join(snapshots[1]["name"].as_str().expect("a name"));
    let contents = std::fs::read(&file).expect("the file");
    std::fs::write(&file, &contents[..contents.len() - 1]).expect("cut");
    assert_eq!(fixture.snapshot_file(Method::GET, &snapshots[1], &[]).await.status(), StatusCode::CONFLICT);
    std::fs::write(&file, &contents).expect("whole again");
    assert_eq!(fixture.json(Method::GET, &path, Value::Null).await["state"], "failed");
    let check = fixture.request(Role::Admin, Method::POST, &format!("{path}/check")).send().await.expect("answer");
    assert_eq!(check.status(), StatusCode::ACCEPTED);
    until("it is good again", async || fixture.json(Method::GET, &path, Value::Null).await["state"] == "good").await;
    assert_eq!(fixture.snapshot_file(Method::GET, &snapshots[1], &[]).await.status(), StatusCode::OK);
    // A snapshot cannot be forgotten while it is being read, even by a content check, so retry.
    until("it is forgotten", async || {
        let forget_request = fixture.request(Role::Admin, Method::DELETE, &format!("{path}?forget=true"));
        let status = forget_request.send().await.expect("answer").status();
        assert!(matches!(status, StatusCode::NO_CONTENT | StatusCode::CONFLICT), "{status}");
        status == StatusCode::NO_CONTENT
    })
    .await;
    assert!(file.exists(), "the console forgot it, and that is all");
}
