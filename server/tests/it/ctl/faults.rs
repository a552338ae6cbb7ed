//! `quorate ctl` with proxies and failing output.

use super::{Ctl, Fixture};
use crate::support::{App, assert_contains_all};
use axum::response::IntoResponse;
use http::StatusCode;
use quorate_testkit::json::ValueExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

async fn console() -> (App, Ctl) {
    let (app, api) = App::with_admin_api().await;
    let ctl = Ctl { url: app.url(""), token: api.token.clone() };
    (app, ctl)
}

#[tokio::test(flavor = "multi_thread")]
async fn full_output_device_is_an_error_but_a_closed_pipe_is_not() {
    let (_app, ctl) = console().await;
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    assert_eq!(ctl.command("inventory").stdout(full).status().await.unwrap().code(), Some(1));

    let (_, closed) = std::io::pipe().unwrap();
    assert_eq!(ctl.command("inventory").stdout(closed).status().await.unwrap().code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn http_proxy_is_bypassed_for_loopback_and_named_in_errors() {
    let (_app, mut ctl) = console().await;
    let run = async |ctl: &Ctl| ctl.command("clusters").env("http_proxy", "http://127.0.0.1:1").output().await.unwrap();
    assert!(run(&ctl).await.status.success());

    ctl.url = "http://quorate.invalid".into();
    assert_contains_all(&String::from_utf8_lossy(&run(&ctl).await.stderr), &["http_proxy", "no_proxy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_an_operation_outlasts_gateway_errors() {
    let Fixture { app: _app, etcd: _etcd, api, mut ctl, .. } = Fixture::new().await;
    let id = api.get("/operations").await[0]["id"].expect_str().to_owned();
    let detail = api.get(&format!("/operations/{id}")).await;

    // The operation runs, the console restarts behind its proxy, and the operation is done.
    let requests = Arc::new(AtomicUsize::new(0));
    let gateway = axum::Router::new().fallback(move || {
        let mut detail = detail.clone();
        std::future::ready(match requests.fetch_add(1, Ordering::SeqCst) {
            0..=2 => {
                detail["summary"]["state"] = "running".into();
                axum::Json(detail).into_response()
            }
            3 | 4 => StatusCode::BAD_GATEWAY.into_response(),
            _ => axum::Json(detail).into_response(),
        })
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    ctl.url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, gateway).into_future());

    assert_eq!(ctl.json(0, &format!("operation wait {id}")).await["state"], "done");
}
