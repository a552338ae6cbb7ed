//! The event stream: who may open it and when it ends. It must not keep a session or the process alive.

use crate::support::{App, Browser, PASSWORD, read_stream, until};
use quorate_domain::Role;
use reqwest::{Response, StatusCode};
use serde_json::json;
use std::time::Duration;

/// Returns whether `expected` appears in the stream within five seconds.
pub(crate) async fn stream_yields_text(stream: &mut Response, expected: &str) -> bool {
    read_stream(stream, expected, 5).await.contains(expected)
}

async fn assert_stream_ends(mut response: Response) {
    let read = async { while let Ok(Some(_)) = response.chunk().await {} };
    assert!(tokio::time::timeout(Duration::from_secs(5), read).await.is_ok(), "the stream is still open");
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_requires_a_login_and_starts_with_a_hello_event() {
    let app = App::with_users().await;
    assert_eq!(app.browser().page("/events").await.status(), StatusCode::UNAUTHORIZED);
    let browser = app.logged_in("viewer").await;
    assert!(stream_yields_text(&mut browser.events().await, "event: hello").await);
}

/// An event that ends a session and its stream.
#[derive(Clone, Copy, Debug)]
enum SessionEnd {
    Logout,
    NewPassword,
    RoleChange,
    Disabled,
    /// An open stream does not count as activity.
    IdleTimeout,
    MaxLifetime,
}

async fn end_session(app: &App, end: SessionEnd, name: &str, browser: &Browser<'_>) {
    let permit = app.manage_users_permit().await;
    let user = app.user_id(name).await;
    match end {
        SessionEnd::Logout => assert_eq!(browser.form("logout", &[]).await.status(), StatusCode::OK),
        SessionEnd::NewPassword => {
            let other_browser = app.logged_in(name).await;
            let change = json!({"current": PASSWORD, "new": "river glass mint oak"});
            assert_eq!(other_browser.call("change_password", change).await, StatusCode::OK);
        }
        SessionEnd::RoleChange => {
            app.console.auth.set_role(&permit, &user, Role::Viewer).await.map(drop).expect("role")
        }
        SessionEnd::Disabled => app.console.auth.set_disabled(&permit, &user, true).await.map(drop).expect("disabled"),
        SessionEnd::IdleTimeout => app.clock.advance(30 * 60 * 1000 + 1),
        SessionEnd::MaxLifetime => {
            for _ in 0..(12 * 60 / 20 - 1) {
                app.clock.advance(20 * 60 * 1000);
                assert!(browser.user_name().await.is_some(), "a request resets the idle timeout");
            }
            app.clock.advance(20 * 60 * 1000);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_ends_whenever_its_session_ends() {
    let app = App::start().await;
    use SessionEnd::{Disabled, IdleTimeout, Logout, MaxLifetime, NewPassword, RoleChange};
    for end in [Logout, NewPassword, RoleChange, Disabled, IdleTimeout, MaxLifetime] {
        let name = format!("{end:?}").to_lowercase();
        app.add_user(&name, Role::Operator).await;
        let browser = app.logged_in(&name).await;
        let mut stream = browser.events().await;
        assert!(stream_yields_text(&mut stream, "event: hello").await, "{end:?}");
        end_session(&app, end, &name, &browser).await;
        assert!(stream_yields_text(&mut stream, "event: goodbye").await, "{end:?}");
        assert_stream_ends(stream).await;
        assert!(browser.user_name().await.is_none(), "{end:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_event_streams_do_not_delay_console_shutdown() {
    let app = App::with_users().await;
    let (viewer, admin) = (app.logged_in("viewer").await, app.logged_in("admin").await);
    let (mut first, second) = (viewer.events().await, admin.events().await);
    assert!(stream_yields_text(&mut first, "event: hello").await);
    app.stop.cancel();
    let stopped = tokio::time::timeout(Duration::from_secs(5), async {
        assert_stream_ends(first).await;
        assert_stream_ends(second).await;
        until("the server ended", || async { app.server_task.is_finished() }).await;
    });
    assert!(stopped.await.is_ok(), "shutdown took over five seconds");
}
