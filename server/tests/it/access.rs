//! The access table: every API operation × {unauthenticated, viewer, operator, admin}. One test checks that the table
//! covers
//! the OpenAPI document, and another sends each request to a running console.

use crate::support::App;
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::{ClusterId, ClusterRole, Role, RoleAssignment};
use reqwest::{Client, Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::collections::BTreeSet;

struct AccessRule {
    id: &'static str,
    method: Method,
    path: &'static str,
    min_role: Role,
    body: Option<Value>,
}

fn row(id: &'static str, method: Method, path: &'static str, min_role: Role, body: Option<Value>) -> AccessRule {
    AccessRule { id, method, path, min_role, body }
}

/// IDs in paths are well-formed but do not exist, so an authorized caller gets 404 at worst.
fn access_table() -> Vec<AccessRule> {
    use Method as M;
    use Role as R;
    let install = json!({"kind": "install_cluster", "params": {"name": "x", "members": []}});
    let mut start = install.clone();
    start["digest"] = json!("none");
    let pair = json!({"certificate": "", "key": ""});
    let vault = json!({"name": "", "place": {"kind": "local", "directory": "nowhere"}});
    let schedule =
        json!({"vault": "v-none", "cron": "0 0 * * *", "time_zone": "UTC", "retention": {}, "enabled": true});
    let backup_schedule =
        json!({"vault": "v-none", "cron": "0 3 * * *", "time_zone": "UTC", "keep": 7, "enabled": true});
    let channel = json!({"name": "", "kind": "webhook"});
    let sign_on = json!({"settings": {
        "enabled": true, "issuer": "", "client_id": "", "scopes": [], "groups_claim": "groups", "name_claim": "name",
        "roles": [], "default_role": null, "label": "x", "passwords": "everyone",
    }});
    vec![
        row("make_plan", M::POST, "/plans", R::Admin, Some(install)),
        row("list_operations", M::GET, "/operations", R::Viewer, None),
        row("start_operation", M::POST, "/operations", R::Admin, Some(start)),
        row("get_operation", M::GET, "/operations/op-none", R::Viewer, None),
        row("get_operation_output", M::GET, "/operations/op-none/output", R::Viewer, None),
        row("stream_operation_events", M::GET, "/operations/op-none/events", R::Viewer, None),
        row("retry_operation", M::POST, "/operations/op-none/retry", R::Operator, None),
        row("proceed_operation", M::POST, "/operations/op-none/proceed", R::Admin, None),
        row("skip_operation_step", M::POST, "/operations/op-none/skip", R::Admin, None),
        row("undo_operation", M::POST, "/operations/op-none/undo", R::Admin, None),
        row("cancel_operation", M::POST, "/operations/op-none/cancel", R::Operator, None),
        row("hand_over_operation", M::POST, "/operations/op-none/hand-over", R::Admin, None),
        row("list_approvals", M::GET, "/approvals", R::Viewer, None),
        row("get_approval", M::GET, "/approvals/ap-none", R::Viewer, None),
        row("check_approval", M::GET, "/approvals/ap-none/plan", R::Operator, None),
        row("approve_request", M::POST, "/approvals/ap-none/approve", R::Operator, Some(json!({"reason": "x"}))),
        row("reject_request", M::POST, "/approvals/ap-none/reject", R::Operator, Some(json!({"reason": "x"}))),
        row("withdraw_request", M::POST, "/approvals/ap-none/withdraw", R::Operator, None),
        row(
            "set_two_person_rule",
            M::PUT,
            "/clusters/c-none/two-person-rule",
            R::Admin,
            Some(json!({"on": true, "reason": "prod"})),
        ),
        row("list_releases", M::GET, "/releases?download_url=http://127.0.0.1:9/", R::Admin, None),
        row("keep_credentials", M::POST, "/credentials", R::Admin, Some(json!({"user": "root", "password": "x"}))),
        row("list_clusters", M::GET, "/clusters", R::Viewer, None),
        row("get_cluster", M::GET, "/clusters/c-none", R::Viewer, None),
        row("forget_cluster", M::DELETE, "/clusters/c-none", R::Admin, None),
        row("get_cluster_status", M::GET, "/clusters/c-none/status", R::Viewer, None),
        row("list_cluster_members", M::GET, "/clusters/c-none/members", R::Viewer, None),
        row("check_cluster_consistency", M::POST, "/clusters/c-none/consistency-check", R::Operator, None),
        row("list_cluster_capabilities", M::GET, "/clusters/c-none/capabilities", R::Viewer, None),
        row("set_cluster_connection", M::PUT, "/clusters/c-none/connection", R::Admin, Some(json!({}))),
        row("set_member_host", M::PUT, "/clusters/c-none/members/m1/host", R::Admin, Some(json!({"host": null}))),
        row("get_cluster_metrics", M::GET, "/clusters/c-none/metrics", R::Viewer, None),
        row("get_cluster_trend", M::GET, "/clusters/c-none/trend", R::Viewer, None),
        row("set_cluster_labels", M::PUT, "/clusters/c-none/labels", R::Operator, Some(json!(["env=prod"]))),
        row(
            "set_cluster_maintenance",
            M::PUT,
            "/clusters/c-none/maintenance",
            R::Operator,
            Some(json!({"until": 0, "reason": "disks"})),
        ),
        row("end_cluster_maintenance", M::DELETE, "/clusters/c-none/maintenance", R::Operator, None),
        row("list_findings", M::GET, "/findings", R::Viewer, None),
        row("list_cluster_findings", M::GET, "/clusters/c-none/findings", R::Viewer, None),
        row("get_finding_settings", M::GET, "/clusters/c-none/finding-settings", R::Viewer, None),
        row("set_finding_settings", M::PUT, "/clusters/c-none/finding-settings", R::Operator, Some(json!({}))),
        row("list_alerts", M::GET, "/alerts?state=all", R::Viewer, None),
        row("list_filters", M::GET, "/filters", R::Viewer, None),
        row("save_filter", M::PUT, "/filters", R::Viewer, Some(json!({"name": "mine", "query": "env=prod"}))),
        row("delete_filter", M::DELETE, "/filters?name=mine", R::Viewer, None),
        row("list_cluster_events", M::GET, "/clusters/c-none/events", R::Viewer, None),
        row("list_cluster_configurations", M::GET, "/clusters/c-none/configurations", R::Operator, None),
        row("list_cluster_survivors", M::GET, "/clusters/c-none/survivors", R::Admin, None),
        row("list_cluster_patroni_scopes", M::GET, "/clusters/c-none/patroni", R::Viewer, None),
        row("list_cluster_journals", M::GET, "/clusters/c-none/journals", R::Operator, None),
        row("get_etcd_auth", M::GET, "/clusters/c-none/etcd-auth", R::Admin, None),
        row("put_etcd_user", M::PUT, "/clusters/c-none/etcd-users/x", R::Admin, Some(json!({}))),
        row("delete_etcd_user", M::DELETE, "/clusters/c-none/etcd-users/x", R::Admin, None),
        row("put_etcd_role", M::PUT, "/clusters/c-none/etcd-roles/x", R::Admin, Some(json!({"permissions": []}))),
        row("delete_etcd_role", M::DELETE, "/clusters/c-none/etcd-roles/x", R::Admin, None),
        row("get_cluster_ca", M::GET, "/clusters/c-none/ca", R::Viewer, None),
        row("import_cluster_ca", M::PUT, "/clusters/c-none/ca", R::Admin, Some(pair.clone())),
        row("upload_member_certificate", M::PUT, "/clusters/c-none/member-certificates/m1", R::Admin, Some(pair)),
        row("delete_member_certificate", M::DELETE, "/clusters/c-none/member-certificates/m1", R::Admin, None),
        row(
            "issue_client_certificate",
            M::POST,
            "/clusters/c-none/client-certificates",
            R::Admin,
            Some(json!({"name": "x"})),
        ),
        row("list_cluster_certificates", M::GET, "/clusters/c-none/certificates", R::Viewer, None),
        row(
            "set_certificate_auto_renew",
            M::PUT,
            "/clusters/c-none/auto-renew",
            R::Admin,
            Some(json!({"enabled": true})),
        ),
        row("list_backups", M::GET, "/backups", R::Viewer, None),
        row("get_cluster_backups", M::GET, "/clusters/c-none/backups", R::Viewer, None),
        row("take_snapshot", M::POST, "/clusters/c-none/snapshots", R::Operator, Some(json!({}))),
        row("list_snapshots", M::GET, "/snapshots", R::Viewer, None),
        row("upload_snapshot", M::POST, "/snapshots", R::Admin, None),
        row("get_snapshot", M::GET, "/snapshots/sn-none", R::Viewer, None),
        row("delete_snapshot", M::DELETE, "/snapshots/sn-none", R::Admin, None),
        row("get_snapshot_bundle", M::GET, "/snapshots/sn-none/bundle", R::Admin, None),
        row("download_snapshot", M::GET, "/snapshots/sn-none/file", R::Admin, None),
        row("protect_snapshot", M::PUT, "/snapshots/sn-none/protection", R::Admin, Some(json!({"protected": true}))),
        row("cancel_snapshot", M::POST, "/snapshots/sn-none/cancel", R::Operator, None),
        row("check_snapshot", M::POST, "/snapshots/sn-none/check", R::Admin, None),
        row("list_schedule_runs", M::GET, "/schedules/runs?cron=0%200%20*%20*%20*&time_zone=UTC", R::Viewer, None),
        row("list_schedules", M::GET, "/clusters/c-none/schedules", R::Viewer, None),
        row("create_schedule", M::POST, "/clusters/c-none/schedules", R::Admin, Some(schedule.clone())),
        row("edit_schedule", M::PUT, "/clusters/c-none/schedules/sc-none", R::Admin, Some(schedule)),
        row("delete_schedule", M::DELETE, "/clusters/c-none/schedules/sc-none", R::Admin, None),
        row("get_console_backups", M::GET, "/console/backups", R::Viewer, None),
        row("back_up_console", M::POST, "/console/backups", R::Admin, Some(json!({"vault": "v-none"}))),
        row("set_console_schedule", M::PUT, "/console/backups/schedule", R::Admin, Some(backup_schedule)),
        row("list_vaults", M::GET, "/vaults", R::Viewer, None),
        row("create_vault", M::POST, "/vaults", R::Admin, Some(vault.clone())),
        row("get_vault", M::GET, "/vaults/v-none", R::Viewer, None),
        row("edit_vault", M::PUT, "/vaults/v-none", R::Admin, Some(vault)),
        row("delete_vault", M::DELETE, "/vaults/v-none", R::Admin, None),
        row("try_vault", M::POST, "/vaults/v-none/try", R::Admin, None),
        row("list_keys", M::GET, "/clusters/c-none/keys?separator=/&limit=10", R::Viewer, None),
        row("get_key_index", M::GET, "/clusters/c-none/keys/index", R::Viewer, None),
        row("get_key_settings", M::GET, "/clusters/c-none/keys/settings", R::Viewer, None),
        row(
            "set_key_settings",
            M::PUT,
            "/clusters/c-none/keys/settings",
            R::Admin,
            Some(json!({"masked": [], "hash_in_audit": false, "undo_hours": 72})),
        ),
        row("search_keys", M::POST, "/clusters/c-none/keys/search", R::Viewer, Some(json!({"pattern": "a"}))),
        row("get_key_usage", M::GET, "/clusters/c-none/keys/usage", R::Viewer, None),
        row("get_defrag_schedule", M::GET, "/clusters/c-none/defrag-schedule", R::Viewer, None),
        row("set_defrag_schedule", M::PUT, "/clusters/c-none/defrag-schedule", R::Operator, Some(json!({}))),
        row("delete_defrag_schedule", M::DELETE, "/clusters/c-none/defrag-schedule", R::Operator, None),
        row("scan_key_sizes", M::POST, "/clusters/c-none/keys/sizes", R::Viewer, Some(json!({"prefix": "/"}))),
        row("get_key_value", M::GET, "/clusters/c-none/keys/value?key=/a", R::Operator, None),
        row(
            "put_key",
            M::PUT,
            "/clusters/c-none/keys/value",
            R::Operator,
            Some(json!({"key": "/a", "seen": "0", "value": "x"})),
        ),
        row("delete_key", M::DELETE, "/clusters/c-none/keys/value?key=/a&seen=1", R::Operator, None),
        row("get_key_value_raw", M::GET, "/clusters/c-none/keys/value/raw?key=/a", R::Operator, None),
        row("get_key_history", M::GET, "/clusters/c-none/keys/history?key=/a", R::Operator, None),
        row("get_key_diff", M::GET, "/clusters/c-none/keys/diff?key=/a&from=1", R::Operator, None),
        row("watch_keys", M::GET, "/clusters/c-none/keys/watch?prefix=/a", R::Operator, None),
        row(
            "merge_key_values",
            M::POST,
            "/clusters/c-none/keys/merge",
            R::Operator,
            Some(json!({"base": "a", "mine": "b", "theirs": "a"})),
        ),
        row("get_key_on_every_member", M::GET, "/clusters/c-none/keys/every-member?key=/a", R::Operator, None),
        row(
            "move_key",
            M::POST,
            "/clusters/c-none/keys/move",
            R::Operator,
            Some(json!({"from": "/a", "seen": "1", "to": "/b"})),
        ),
        row(
            "restore_key",
            M::POST,
            "/clusters/c-none/keys/restore",
            R::Operator,
            Some(json!({"key": "/a", "revision": "1", "seen": "2"})),
        ),
        row("list_key_undos", M::GET, "/clusters/c-none/keys/undos", R::Operator, None),
        row("undo_key_edit", M::POST, "/clusters/c-none/keys/undos/ku-none", R::Operator, None),
        row("export_keys", M::GET, "/clusters/c-none/keys/export?prefix=/a", R::Operator, None),
        row("compare_keys", M::POST, "/clusters/c-none/keys/compare", R::Operator, Some(json!({"prefix": "/a"}))),
        row("list_key_files", M::GET, "/clusters/c-none/keys/files", R::Operator, None),
        row(
            "compare_key_values",
            M::POST,
            "/clusters/c-none/keys/compare/value",
            R::Operator,
            Some(json!({"key": "/a"})),
        ),
        row("get_key_file", M::GET, "/clusters/c-none/keys/files/kf-none", R::Operator, None),
        row("drop_key_file", M::DELETE, "/clusters/c-none/keys/files/kf-none", R::Operator, None),
        row("get_key_file_diff", M::GET, "/clusters/c-none/keys/files/kf-none/diff?key=/a", R::Operator, None),
        row("upload_key_file", M::POST, "/clusters/c-none/keys/files", R::Operator, None),
        row(
            "preview_key_import",
            M::POST,
            "/clusters/c-none/keys/files/kf-none/preview",
            R::Operator,
            Some(json!({"mode": "skip"})),
        ),
        row("list_leases", M::GET, "/clusters/c-none/leases", R::Viewer, None),
        row("grant_lease", M::POST, "/clusters/c-none/leases", R::Operator, Some(json!({"ttl": 60}))),
        row("get_lease", M::GET, "/clusters/c-none/leases/7d", R::Viewer, None),
        row("revoke_lease", M::DELETE, "/clusters/c-none/leases/7d", R::Operator, None),
        row("keep_lease_alive", M::POST, "/clusters/c-none/leases/7d/keep-alive", R::Operator, None),
        row("list_key_rules", M::GET, "/users/u-none/key-rules", R::Admin, None),
        row("set_key_rules", M::PUT, "/users/u-none/key-rules", R::Admin, Some(json!([]))),
        row("start_drill", M::POST, "/snapshots/sn-none/drills", R::Operator, Some(json!({}))),
        row("list_drills", M::GET, "/drills", R::Viewer, None),
        row("get_drill", M::GET, "/drills/dr-none", R::Viewer, None),
        row("cancel_drill", M::POST, "/drills/dr-none/cancel", R::Operator, None),
        row("open_snapshot", M::POST, "/snapshots/sn-none/open", R::Admin, None),
        row("list_opened_snapshots", M::GET, "/opened-snapshots", R::Admin, None),
        row("get_opened_snapshot", M::GET, "/opened-snapshots/c-none", R::Admin, None),
        row("close_snapshot", M::DELETE, "/opened-snapshots/c-none", R::Admin, None),
        row(
            "take_keys_of_snapshot",
            M::POST,
            "/opened-snapshots/c-none/key-files",
            R::Admin,
            Some(json!({"cluster": "c-none", "prefix": "/a"})),
        ),
        row("list_hosts", M::GET, "/hosts", R::Viewer, None),
        row("add_hosts", M::POST, "/hosts", R::Admin, Some(json!({"hosts": []}))),
        row("get_host", M::GET, "/hosts/h-none", R::Viewer, None),
        row(
            "edit_host",
            M::PUT,
            "/hosts/h-none",
            R::Admin,
            Some(json!({"name": "a", "target": "root@10.0.0.1", "elevation": "root"})),
        ),
        row("forget_host", M::DELETE, "/hosts/h-none", R::Admin, None),
        row("set_host_labels", M::PUT, "/hosts/h-none/labels", R::Admin, Some(json!(["env=prod"]))),
        row("list_host_events", M::GET, "/hosts/h-none/events", R::Viewer, None),
        row("label_hosts", M::POST, "/hosts/labels", R::Admin, Some(json!({"filter": "", "set": ["env=prod"]}))),
        row("check_hosts", M::POST, "/hosts/checks", R::Operator, Some(json!({}))),
        row("get_host_sweep", M::GET, "/hosts/checks", R::Viewer, None),
        row("cancel_host_sweep", M::DELETE, "/hosts/checks", R::Operator, None),
        row("fetch_host_keys", M::POST, "/hosts/h-none/keys", R::Admin, None),
        row("trust_host", M::POST, "/hosts/h-none/trust", R::Admin, Some(json!({"fingerprints": []}))),
        row("check_host", M::POST, "/hosts/h-none/facts", R::Operator, None),
        row("list_host_checks", M::GET, "/hosts/h-none/checks", R::Viewer, None),
        row("list_host_tasks", M::GET, "/hosts/h-none/tasks", R::Viewer, None),
        row("forget_host_task", M::DELETE, "/hosts/h-none/tasks/ht-none", R::Admin, None),
        row("list_host_cas", M::GET, "/host-cas", R::Admin, None),
        row(
            "add_host_ca",
            M::POST,
            "/host-cas",
            R::Admin,
            Some(json!({"name": "x", "patterns": "*", "public_key": "none"})),
        ),
        row("remove_host_ca", M::DELETE, "/host-cas/ca-none", R::Admin, None),
        row("paste_known_hosts", M::POST, "/hosts/known-hosts", R::Admin, Some(json!({"known_hosts": ""}))),
        row("list_ssh_keys", M::GET, "/ssh-keys", R::Viewer, None),
        row("import_ssh_key", M::POST, "/ssh-keys", R::Admin, Some(json!({"name": "x", "private_key": "none"}))),
        row("add_ssh_agent", M::POST, "/ssh-keys/agents", R::Admin, Some(json!({"name": "x", "socket": "none"}))),
        row("delete_ssh_key", M::DELETE, "/ssh-keys/sk-none", R::Admin, None),
        row("place_ssh_key", M::POST, "/hosts/h-none/authorized-key", R::Admin, Some(json!({"password": "x"}))),
        row("set_sudo_password", M::PUT, "/hosts/h-none/sudo-password", R::Admin, Some(json!({"password": "x"}))),
        row("get_ssh_key", M::GET, "/ssh-key", R::Viewer, None),
        row("list_users", M::GET, "/users", R::Admin, None),
        row("invite_user", M::POST, "/users", R::Admin, Some(json!({"name": "-", "role": "viewer"}))),
        row("add_service_user", M::POST, "/service-users", R::Admin, Some(json!({"name": "-", "role": "viewer"}))),
        row("change_user", M::PATCH, "/users/u-none", R::Admin, Some(json!({"disabled": true}))),
        row("delete_user", M::DELETE, "/users/u-none", R::Admin, None),
        row("reset_user_password", M::POST, "/users/u-none/reset-password", R::Admin, None),
        row("list_cluster_roles", M::GET, "/users/u-none/cluster-roles", R::Admin, None),
        row("set_cluster_roles", M::PUT, "/users/u-none/cluster-roles", R::Admin, Some(json!([]))),
        row("reset_second_factor", M::DELETE, "/users/u-none/second-factor", R::Admin, None),
        row("get_login_policy", M::GET, "/login-policy", R::Admin, None),
        row("set_login_policy", M::PUT, "/login-policy", R::Admin, Some(json!({"second_factor": "nobody"}))),
        row("get_single_sign_on", M::GET, "/single-sign-on", R::Admin, None),
        row("set_single_sign_on", M::PUT, "/single-sign-on", R::Admin, Some(sign_on.clone())),
        row("try_single_sign_on", M::POST, "/single-sign-on/try", R::Admin, Some(sign_on)),
        row("list_sessions", M::GET, "/sessions", R::Admin, None),
        row("list_user_sessions", M::GET, "/users/u-none/sessions", R::Admin, None),
        row("end_user_sessions", M::DELETE, "/users/u-none/sessions", R::Admin, None),
        row("end_session", M::DELETE, "/users/u-none/sessions/se-none", R::Admin, None),
        row("list_tokens", M::GET, "/tokens", R::Viewer, None),
        row("create_token", M::POST, "/tokens", R::Viewer, Some(json!({"name": "-", "role": "viewer"}))),
        row("revoke_token", M::DELETE, "/tokens/t-none", R::Viewer, None),
        row("list_audit_events", M::GET, "/audit", R::Operator, None),
        row("export_audit_events", M::GET, "/audit/export", R::Operator, None),
        row("verify_audit_trail", M::GET, "/audit/verify", R::Operator, None),
        row("list_notification_channels", M::GET, "/notification-channels", R::Admin, None),
        row("create_notification_channel", M::POST, "/notification-channels", R::Admin, Some(channel.clone())),
        row("edit_notification_channel", M::PUT, "/notification-channels/nc-none", R::Admin, Some(channel)),
        row("delete_notification_channel", M::DELETE, "/notification-channels/nc-none", R::Admin, None),
        row("test_notification_channel", M::POST, "/notification-channels/nc-none/test", R::Admin, None),
        row("list_prometheus_targets", M::GET, "/prometheus/targets", R::Viewer, None),
        row("get_serving", M::GET, "/serving", R::Viewer, None),
    ]
}

#[test]
fn access_table_covers_every_api_operation() {
    let document = serde_json::to_value(quorate_server::api::document()).expect("json");
    let mut documented = BTreeSet::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("operations") {
            let id = operation["operationId"].as_str().expect("id").to_owned();
            documented.insert(format!("{id} {} {path}", method.to_uppercase()));
        }
    }
    let path_template = |path: &'static str| {
        let part = |part: &'static str| match part {
            "ht-none" => "{task}",
            "ku-none" => "{undo}",
            "kf-none" => "{file}",
            "sc-none" => "{schedule}",
            "se-none" => "{session}",
            "7d" => "{lease}",
            "x" => "{name}",
            "m1" => "{member}",
            part if part.ends_with("-none") => "{id}",
            part => part,
        };
        path.split('?').next().unwrap_or(path).split('/').map(part).collect::<Vec<_>>().join("/")
    };
    let listed = access_table()
        .iter()
        .map(|row| format!("{} {} /api/v1{}", row.id, row.method, path_template(row.path)))
        .collect();
    assert_eq!(documented, listed);
}

#[tokio::test(flavor = "multi_thread")]
async fn api_enforces_the_access_table_for_every_role() {
    let app = App::with_users().await;
    let mut callers = vec![(None, None)];
    for role in Role::ALL {
        callers.push((Some(role), Some(app.token(role, true).await)));
    }
    let client = Client::new();
    for row in access_table() {
        for (role, token) in &callers {
            let mut request = client.request(row.method.clone(), app.url(&format!("/api/v1{}", row.path)));
            if let Some(token) = token {
                request = request.bearer_auth(token);
            }
            if let Some(body) = &row.body {
                request = request.json(body);
            }
            let status = request.send().await.expect(row.id).status();
            let caller = role.map_or("nobody", Role::as_str);
            match role {
                None => assert_eq!(status, StatusCode::UNAUTHORIZED, "{} as {caller}", row.id),
                Some(role) if *role < row.min_role => {
                    assert_eq!(status, StatusCode::FORBIDDEN, "{} as {caller}", row.id)
                }
                Some(_) => {
                    let allowed = status != StatusCode::UNAUTHORIZED && status != StatusCode::FORBIDDEN;
                    assert!(allowed && !status.is_server_error(), "{} as {caller}: {status}", row.id);
                }
            }
        }
    }
    let denied = app.audit_log().await.into_iter().filter(|row| row.contains("|denied|")).count();
    let expected: usize =
        access_table().iter().map(|row| Role::ALL.iter().filter(|role| **role < row.min_role).count()).sum();
    assert_eq!(denied, expected, "each denial is an audit row");
}

/// Runs the table for every combination of console role and cluster role.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_applies_to_its_cluster_and_console_role_elsewhere() {
    let app = App::with_users().await;
    app.add_user("second", Role::Admin).await;
    let store = app.open_store().await;
    let client = Client::new();
    let cluster: ClusterId = "c-none".parse().expect("an id");
    for (role, cluster_role) in
        Role::ALL.into_iter().flat_map(|role| ClusterRole::ALL.map(|cluster_role| (role, cluster_role)))
    {
        let user = app.user_id(role.as_str()).await;
        let mut tx = store.begin().await.expect("begins");
        tx.set_cluster_roles(&user, &[RoleAssignment { cluster: cluster.clone(), role: cluster_role }])
            .await
            .expect("set");
        tx.commit().await.expect("commits");
        let strongest = cluster_role.role().map_or(role, |cluster_role| cluster_role.max(role));
        let name = format!("{role}-{cluster_role}");
        let new_token = CreateToken { destructive: true, ..CreateToken::new(name, strongest) };
        let created = app.console.auth.create_token_for(Some(role.as_str()), new_token).await;
        let token = created.expect("a token").1;
        // The skipped operation involves both an opened snapshot and a cluster.
        for row in access_table().into_iter().filter(|row| row.id != "take_keys_of_snapshot") {
            let path = app.url(&format!("/api/v1{}", row.path));
            let mut request = client.request(row.method.clone(), path).bearer_auth(token.expose_secret());
            if let Some(body) = &row.body {
                request = request.json(body);
            }
            let status = request.send().await.expect(row.id).status();
            let (caller, is_cluster_path) =
                (format!("{} as {role}, {cluster_role} there", row.id), row.path.starts_with("/clusters/c-none"));
            let effective_role = if is_cluster_path { cluster_role.role() } else { Some(role) };
            match effective_role {
                None if role < row.min_role => assert_eq!(status, StatusCode::FORBIDDEN, "{caller}"),
                None => assert_eq!(status, StatusCode::NOT_FOUND, "{caller}"),
                Some(role) if role < row.min_role => assert_eq!(status, StatusCode::FORBIDDEN, "{caller}"),
                Some(_) => assert!(status != StatusCode::FORBIDDEN && !status.is_server_error(), "{caller}: {status}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn api_rejects_cookies_and_ui_endpoints_reject_tokens() {
    let app = App::with_users().await;
    let browser = app.logged_in("admin").await;
    assert_eq!(browser.page("/api/v1/hosts").await.status(), StatusCode::UNAUTHORIZED);
    let token = app.token(Role::Admin, true).await;
    let rpc = Client::new().post(app.url("/rpc/hosts")).bearer_auth(&token).json(&json!({})).send().await.expect("rpc");
    assert_eq!(rpc.status(), StatusCode::UNAUTHORIZED);
    let events = Client::new().get(app.url("/events")).bearer_auth(&token).send().await.expect("events");
    assert_eq!(events.status(), StatusCode::UNAUTHORIZED);
}
