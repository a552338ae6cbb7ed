//! `quorate ctl check` as a monitoring plugin.

use super::{Ctl, Fixture};
use crate::support::{App, assert_contains_all, until};
use quorate_domain::Role;
use quorate_testkit::json::ReplyExt;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_exit_status_follows_the_cluster_with_a_viewers_token() {
    let mut fixture = Fixture::new().await;
    let ctl = Ctl { url: fixture.ctl.url.clone(), token: fixture.app.token(Role::Viewer, false).await };
    let (app, api) = (&fixture.app, &fixture.api);
    let has_status = async |status: &str| api.get("/check").await["status"] == status;
    until("the adopted cluster is fine", || has_status("ok")).await;

    let text = ctl.run(0, "check").await.0;
    assert!(text.starts_with("QUORATE OK - 1 cluster, no problems.\nINFO orders: Open readiness steps: "), "{text}");
    assert!(ctl.run(1, "check orders --strict").await.0.starts_with("QUORATE WARNING - 1 cluster, 1 warning."));
    assert_contains_all(&ctl.run(3, "check orders a|b&c").await.0, &["\nUNKNOWN a¦b&c: Cluster not found"]);

    fixture.etcd.member_mut(0).kill();
    until("the outage is a finding", async || api.get("/check").await["problems"][0]["code"] == "unreachable").await;
    assert_contains_all(&ctl.run(2, "check").await.0, &["QUORATE CRITICAL", "\nCRITICAL orders: Cluster unreachable."]);
    assert_eq!(ctl.json(2, "check").await["problems"][0]["cluster"], "orders");

    let window = json!({"until": app.console.now().plus_millis(3_600_000), "reason": "new disks"});
    api.try_put(&format!("{}/maintenance", fixture.path), window).await.assert_success();
    until("the window covers the outage", || has_status("ok")).await;
    assert_contains_all(&ctl.run(0, "check").await.0, &["\nSILENCED orders: Cluster unreachable."]);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_that_cannot_run_is_unknown() {
    let app = App::with_users().await;
    let (url, token) = (app.url(""), app.token(Role::Viewer, false).await);
    // The kernel accepts connections to this port, and nothing answers them.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("port");
    let silent_url = format!("http://{}", silent.local_addr().expect("address"));
    let expect_unknown = async |url: &str, token: &str, args: &str, reason: &str| {
        let text = Ctl { url: url.to_owned(), token: token.to_owned() }.run(3, args).await.0;
        assert!(text.starts_with("QUORATE UNKNOWN - ") && text.contains(reason), "{args}: {text}");
    };

    expect_unknown(&url, &token, "check", "No cluster is visible").await;
    expect_unknown(&url, "quorate_wrong", "check", "token").await;
    expect_unknown(&url, "", "check", "QUORATE_TOKEN").await;
    expect_unknown("nowhere", &token, "check", "QUORATE_URL").await;
    expect_unknown(&url, &token, "check --bogus", "--bogus").await;
    expect_unknown(&url, &token, "--bogus check", "--bogus").await;
    expect_unknown(&silent_url, &token, "check --timeout 1", "did not respond within 1 s").await;

    let ctl = Ctl { url, token };
    assert_eq!(ctl.json(3, "check --timeout never").await["status"], "unknown");
    assert_contains_all(&ctl.run(0, "check --help").await.0, &["--strict"]);
    ctl.run(2, "status check --bogus").await;
}
