//! The manual that the console serves.

use crate::support::App;
use reqwest::StatusCode;

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_is_served_to_every_logged_in_user() {
    let app = App::with_users().await;
    let anonymous = app.browser().page("/manual/hosts").await;
    assert_eq!(anonymous.headers()["location"], "/login?next=/manual/hosts");

    let browser = app.logged_in("viewer").await;
    for (path, status, text) in [
        ("/manual", StatusCode::OK, r#"href="/manual/hosts#ssh-keys""#),
        ("/manual/hosts", StatusCode::OK, r#"<h2 id="ssh-keys">SSH keys</h2>"#),
        ("/manual/hosts.md", StatusCode::OK, "<title>Hosts · Quorate</title>"),
        ("/manual/internals/ssh", StatusCode::OK, "<h1 id="),
        ("/manual/no-such-page", StatusCode::NOT_FOUND, "The manual has no such page."),
    ] {
        let response = browser.page(path).await;
        assert_eq!(response.status(), status, "{path}");
        let html = response.text().await.expect(path);
        assert!(html.contains(text) && !html.contains("<script"), "{path}: {html}");
    }
}
