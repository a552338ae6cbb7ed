//! The setup checklist on the cluster list.

use crate::support::App;
use reqwest::StatusCode;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn checklist_is_shown_to_admins_until_it_is_dismissed() {
    let app = App::with_users().await;
    let (admin, operator) = (app.logged_in("admin").await, app.logged_in("operator").await);
    assert!(admin.html("/").await.contains("Setup checklist"));
    assert!(!operator.html("/").await.contains("Setup checklist"));
    for name in ["get_checklist", "confirm_master_key_saved", "dismiss_checklist"] {
        assert_eq!(operator.call(name, json!({})).await, StatusCode::FORBIDDEN, "{name}");
    }

    let mut expected = json!({"hosts": false, "cluster": false, "remote_backups": false, "console_backups": false, "channel": false, "master_key": false});
    assert_eq!(admin.rpc_json("get_checklist", json!({})).await, expected);
    expected["master_key"] = json!(true);
    assert_eq!(admin.rpc_json("confirm_master_key_saved", json!({})).await, expected);

    assert_eq!(admin.call("dismiss_checklist", json!({})).await, StatusCode::OK);
    assert_eq!(admin.rpc_json("get_checklist", json!({})).await, Value::Null);
    assert!(!admin.html("/").await.contains("Setup checklist"));
    let log = app.audit_log().await.join("\n");
    assert!(log.contains("checklist.confirm") && log.contains("checklist.dismiss"), "{log}");
}
