//! `quorate ctl application`.

use super::Fixture;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;

#[tokio::test(flavor = "multi_thread")]
async fn application_is_added_and_gets_new_credentials() {
    let (fixture, directory) = (Fixture::new().await, tempfile::tempdir().expect("directory"));
    let (ctl, file) = (&fixture.ctl, directory.path().join("web.tar.gz"));
    let target = format!("orders web {}", file.display());
    let (_, refusal) = ctl.run(3, &format!("application add {target} --prefix /web/")).await;
    assert!(refusal.contains("type of client") && !file.exists(), "{refusal}");

    let (text, _) = ctl.run(0, &format!("application add {target} --prefix /web/ --client gateway --tls false")).await;
    assert!(text.contains("/v3/auth/authenticate"), "{text}");
    assert_eq!(file.metadata().expect("a file").permissions().mode() & 0o777, 0o600);

    let first = std::fs::read(&file).expect("a file");
    let replaced = ctl.json(0, &format!("application replace {target}")).await;
    assert_eq!(replaced["application"]["old_users"], json!(["web"]));
    assert_ne!(std::fs::read(&file).expect("a file"), first);

    ctl.run(2, "application end-old orders web").await;
    ctl.run(0, "application end-old orders web --yes").await;
    assert_eq!(ctl.json(0, "application list orders").await[0]["old_users"], json!([]));
}
