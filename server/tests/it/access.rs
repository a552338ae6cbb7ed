//! The minimum role of every API operation, tested as an unauthenticated client, viewer, operator and admin. One test
//! checks that the table covers the OpenAPI document, and another sends each request to a running console.

use crate::support::App;
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::{ClusterId, ClusterRole, Role, RoleAssignment};
use quorate_testkit::http::http_client;
use quorate_testkit::json::ValueExt;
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

/// Creates a row of the access table. `route` is a method and a path, separated by a space.
fn row(id: &'static str, route: &'static str, min_role: Role) -> AccessRule {
    let (method, path) = route.split_once(' ').expect(route);
    AccessRule { id, method: method.parse().expect(route), path, min_role, body: None }
}

impl AccessRule {
    fn with_body(self, body: Value) -> Self {
        Self { body: Some(body), ..self }
    }

    async fn status(&self, client: &Client, app: &App, token: Option<&str>) -> StatusCode {
        let mut request = client.request(self.method.clone(), app.url(&format!("/api/v1{}", self.path)));
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        if let Some(body) = &self.body {
            request = request.json(body);
        }
        request.send().await.expect(self.id).status()
    }
}

/// Returns the minimum role of every API operation. The IDs in the paths are well-formed but do not exist, so an
/// authorized caller may get 404, but never 401 or 403.
fn access_table() -> Vec<AccessRule> {
    use Role::{Admin, Operator, Viewer};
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
        row("make_plan", "POST /plans", Admin).with_body(install),
        row("get_plan_differences", "POST /plans/differences", Operator)
            .with_body(json!({"kind": "import_keys", "params": {}})),
        row("list_operations", "GET /operations", Viewer),
        row("start_operation", "POST /operations", Admin).with_body(start),
        row("get_operation", "GET /operations/op-none", Viewer),
        row("get_operation_output", "GET /operations/op-none/output", Viewer),
        row("list_operation_applications", "GET /operations/op-none/applications", Viewer),
        row("stream_operation_events", "GET /operations/op-none/events", Viewer),
        row("list_operation_clients", "GET /operations/op-none/clients", Operator),
        row("retry_operation", "POST /operations/op-none/retry", Operator),
        row("proceed_operation", "POST /operations/op-none/proceed", Admin),
        row("skip_operation_step", "POST /operations/op-none/skip", Admin),
        row("undo_operation", "POST /operations/op-none/undo", Admin),
        row("cancel_operation", "POST /operations/op-none/cancel", Operator),
        row("hand_over_operation", "POST /operations/op-none/hand-over", Admin),
        row("list_approvals", "GET /approvals", Viewer),
        row("get_approval", "GET /approvals/ap-none", Viewer),
        row("check_approval", "GET /approvals/ap-none/plan", Operator),
        row("approve_request", "POST /approvals/ap-none/approve", Operator).with_body(json!({"reason": "x"})),
        row("reject_request", "POST /approvals/ap-none/reject", Operator).with_body(json!({"reason": "x"})),
        row("withdraw_request", "POST /approvals/ap-none/withdraw", Operator),
        row("set_two_person_rule", "PUT /clusters/c-none/two-person-rule", Admin)
            .with_body(json!({"on": true, "reason": "prod"})),
        row("list_leftovers", "GET /leftovers", Admin),
        row("list_releases", "GET /releases?download_url=http://127.0.0.1:9/", Admin),
        row("keep_credentials", "POST /credentials", Admin).with_body(json!({"user": "root", "password": "x"})),
        row("list_clusters", "GET /clusters", Viewer),
        row("get_cluster", "GET /clusters/c-none", Viewer),
        row("forget_cluster", "DELETE /clusters/c-none", Admin),
        row("get_cluster_status", "GET /clusters/c-none/status", Viewer),
        row("list_cluster_members", "GET /clusters/c-none/members", Viewer),
        row("get_cluster_links", "GET /clusters/c-none/links", Viewer),
        row("check_cluster_consistency", "POST /clusters/c-none/consistency-check", Operator),
        row("accept_loss", "POST /clusters/c-none/accept-loss", Admin).with_body(json!({"code": "data_lost"})),
        row("list_queues", "GET /clusters/c-none/queues", Viewer),
        row("mark_queue", "POST /clusters/c-none/queues", Admin).with_body(json!({"prefix": "/jobs/"})),
        row("unmark_queue", "DELETE /clusters/c-none/queues?prefix=/jobs/", Admin),
        row("diagnose_cluster", "POST /clusters/c-none/diagnosis", Operator),
        row("get_cluster_activity", "GET /clusters/c-none/activity", Viewer),
        row("list_cluster_capabilities", "GET /clusters/c-none/capabilities", Viewer),
        row("get_cluster_connection", "GET /clusters/c-none/connection", Viewer),
        row("set_cluster_connection", "PUT /clusters/c-none/connection", Admin).with_body(json!({})),
        row("get_member_host", "GET /clusters/c-none/members/m1/host", Viewer),
        row("set_member_host", "PUT /clusters/c-none/members/m1/host", Admin).with_body(json!({"host": null})),
        row("get_cluster_metrics", "GET /clusters/c-none/metrics", Viewer),
        row("get_cluster_trend", "GET /clusters/c-none/trend", Viewer),
        row("get_cluster_name", "GET /clusters/c-none/name", Viewer),
        row("set_cluster_name", "PUT /clusters/c-none/name", Admin).with_body(json!({"name": "billing"})),
        row("get_cluster_labels", "GET /clusters/c-none/labels", Viewer),
        row("set_cluster_labels", "PUT /clusters/c-none/labels", Operator).with_body(json!(["env=prod"])),
        row("get_cluster_managed_by", "GET /clusters/c-none/managed-by", Viewer),
        row("set_cluster_managed_by", "PUT /clusters/c-none/managed-by", Operator)
            .with_body(json!({"managed_by": "Ansible"})),
        row("set_cluster_maintenance", "PUT /clusters/c-none/maintenance", Operator)
            .with_body(json!({"until": 0, "reason": "disks"})),
        row("end_cluster_maintenance", "DELETE /clusters/c-none/maintenance", Operator),
        row("list_findings", "GET /findings", Viewer),
        row("list_cluster_findings", "GET /clusters/c-none/findings", Viewer),
        row("get_finding_settings", "GET /clusters/c-none/finding-settings", Viewer),
        row("set_finding_settings", "PUT /clusters/c-none/finding-settings", Operator).with_body(json!({})),
        row("list_alerts", "GET /alerts?state=all", Viewer),
        row("list_silences", "GET /silences", Viewer),
        row("create_silence", "POST /silences", Operator)
            .with_body(json!({"code": "job_stopped", "severity": "warning", "until": 0, "reason": "x"})),
        row("end_silence", "DELETE /silences/si-none", Operator),
        row("list_filters", "GET /filters", Viewer),
        row("save_filter", "PUT /filters", Viewer).with_body(json!({"name": "mine", "query": "env=prod"})),
        row("delete_filter", "DELETE /filters?name=mine", Viewer),
        row("list_cluster_events", "GET /clusters/c-none/events", Viewer),
        row("list_cluster_configurations", "GET /clusters/c-none/configurations", Operator),
        row("list_cluster_survivors", "GET /clusters/c-none/survivors", Admin),
        row("get_cluster_move", "GET /clusters/c-none/move", Operator),
        row("list_cluster_patroni_scopes", "GET /clusters/c-none/patroni", Viewer),
        row("list_cluster_journals", "GET /clusters/c-none/journals", Operator),
        row("download_support_bundle", "GET /clusters/c-none/support-bundle", Operator),
        row("get_etcd_auth", "GET /clusters/c-none/etcd-auth", Admin),
        row("get_etcd_user", "GET /clusters/c-none/etcd-users/x", Admin),
        row("put_etcd_user", "PUT /clusters/c-none/etcd-users/x", Admin).with_body(json!({})),
        row("delete_etcd_user", "DELETE /clusters/c-none/etcd-users/x", Admin),
        row("get_etcd_role", "GET /clusters/c-none/etcd-roles/x", Admin),
        row("put_etcd_role", "PUT /clusters/c-none/etcd-roles/x", Admin).with_body(json!({"permissions": []})),
        row("delete_etcd_role", "DELETE /clusters/c-none/etcd-roles/x", Admin),
        row("list_applications", "GET /clusters/c-none/applications", Admin),
        row("add_application", "POST /clusters/c-none/applications", Admin)
            .with_body(json!({"name": "x", "prefixes": []})),
        row("replace_application_credentials", "POST /clusters/c-none/applications/x/credentials", Admin)
            .with_body(json!({})),
        row("end_old_application_credentials", "DELETE /clusters/c-none/applications/x/old-credentials", Admin),
        row("get_cluster_ca", "GET /clusters/c-none/ca", Viewer),
        row("import_cluster_ca", "PUT /clusters/c-none/ca", Admin).with_body(pair.clone()),
        row("get_member_certificate", "GET /clusters/c-none/member-certificates/m1", Viewer),
        row("upload_member_certificate", "PUT /clusters/c-none/member-certificates/m1", Admin).with_body(pair),
        row("delete_member_certificate", "DELETE /clusters/c-none/member-certificates/m1", Admin),
        row("issue_client_certificate", "POST /clusters/c-none/client-certificates", Admin)
            .with_body(json!({"name": "x"})),
        row("list_cluster_certificates", "GET /clusters/c-none/certificates", Viewer),
        row("set_certificate_auto_renew", "PUT /clusters/c-none/auto-renew", Admin).with_body(json!({"enabled": true})),
        row("list_backups", "GET /backups", Viewer),
        row("get_cluster_backups", "GET /clusters/c-none/backups", Viewer),
        row("take_snapshot", "POST /clusters/c-none/snapshots", Operator).with_body(json!({})),
        row("get_continuous_backup", "GET /clusters/c-none/continuous-backup", Viewer),
        row("set_continuous_backup", "PUT /clusters/c-none/continuous-backup", Admin)
            .with_body(json!({"enabled": true})),
        row("list_recorded_activity", "GET /clusters/c-none/continuous-backup/activity", Viewer),
        row("build_point_in_time_snapshot", "POST /clusters/c-none/point-in-time", Admin).with_body(json!({})),
        row("list_recorded_changes", "GET /clusters/c-none/changes?from_revision=2&to_revision=3", Admin),
        row("get_recorded_change", "GET /clusters/c-none/changes/value?from_revision=2&to_revision=3&key=a", Admin),
        row("list_snapshots", "GET /snapshots", Viewer),
        row("upload_snapshot", "POST /snapshots", Admin),
        row("get_snapshot", "GET /snapshots/sn-none", Viewer),
        row("delete_snapshot", "DELETE /snapshots/sn-none", Admin),
        row("get_snapshot_bundle", "GET /snapshots/sn-none/bundle", Admin),
        row("download_snapshot", "GET /snapshots/sn-none/file", Admin),
        row("set_snapshot_owner", "PUT /snapshots/sn-none/owner", Admin).with_body(json!({"cluster": null})),
        row("protect_snapshot", "PUT /snapshots/sn-none/protection", Admin).with_body(json!({"protected": true})),
        row("release_snapshot", "POST /snapshots/sn-none/release", Admin),
        row("cancel_snapshot", "POST /snapshots/sn-none/cancel", Operator),
        row("check_snapshot", "POST /snapshots/sn-none/check", Admin),
        row("list_schedule_runs", "GET /schedules/runs?cron=0%200%20*%20*%20*&time_zone=UTC", Viewer),
        row("list_schedules", "GET /clusters/c-none/schedules", Viewer),
        row("create_schedule", "POST /clusters/c-none/schedules", Admin).with_body(schedule.clone()),
        row("get_schedule", "GET /clusters/c-none/schedules/sc-none", Viewer),
        row("edit_schedule", "PUT /clusters/c-none/schedules/sc-none", Admin).with_body(schedule),
        row("delete_schedule", "DELETE /clusters/c-none/schedules/sc-none", Admin),
        row("get_console_backups", "GET /console/backups", Viewer),
        row("back_up_console", "POST /console/backups", Admin).with_body(json!({"vault": "v-none"})),
        row("get_console_schedule", "GET /console/backups/schedule", Viewer),
        row("set_console_schedule", "PUT /console/backups/schedule", Admin).with_body(backup_schedule),
        row("get_default_vault", "GET /console/default-vault", Viewer),
        row("set_default_vault", "PUT /console/default-vault", Admin).with_body(json!({"vault": "v-none"})),
        row("list_unattached_logs", "GET /unattached-logs", Viewer),
        row("delete_unattached_log", "DELETE /vaults/v-none/unattached-logs/tl-none", Admin),
        row("list_vaults", "GET /vaults", Viewer),
        row("create_vault", "POST /vaults", Admin).with_body(vault.clone()),
        row("get_vault", "GET /vaults/v-none", Viewer),
        row("edit_vault", "PUT /vaults/v-none", Admin).with_body(vault),
        row("delete_vault", "DELETE /vaults/v-none", Admin),
        row("scan_vault", "POST /vaults/v-none/scan", Admin),
        row("get_backup_settings", "GET /clusters/c-none/backup-settings", Viewer),
        row("set_backup_settings", "PUT /clusters/c-none/backup-settings", Admin).with_body(json!({})),
        row("take_over_snapshots", "POST /clusters/c-none/snapshots/take-over", Admin),
        row("enable_console_backups", "POST /console/backups/enable", Admin),
        row("confirm_console_restore", "POST /console/confirm-restore", Admin),
        row("confirm_master_key_saved", "POST /console/confirm-master-key", Admin),
        row("get_recovery_sheet", "GET /console/recovery-sheet", Admin),
        row("accept_cluster_changes", "POST /clusters/c-none/accept-changes", Admin),
        row("retire_client_certificate", "DELETE /clusters/c-none/client-certificates/x", Admin),
        row("try_vault", "POST /vaults/v-none/try", Admin),
        row("list_keys", "GET /clusters/c-none/keys?separator=/&limit=10", Viewer),
        row("get_key_index", "GET /clusters/c-none/keys/index", Viewer),
        row("get_key_settings", "GET /clusters/c-none/keys/settings", Viewer),
        row("set_key_settings", "PUT /clusters/c-none/keys/settings", Admin)
            .with_body(json!({"masked": [], "hash_in_audit": false, "undo_hours": 72})),
        row("search_keys", "POST /clusters/c-none/keys/search", Viewer).with_body(json!({"pattern": "a"})),
        row("get_key_usage", "GET /clusters/c-none/keys/usage", Viewer),
        row("get_cluster_space", "GET /clusters/c-none/space", Viewer),
        row("analyze_cluster_space", "POST /clusters/c-none/space", Viewer),
        row("get_snapshot_space", "GET /snapshots/sn-none/space", Viewer),
        row("analyze_snapshot_space", "POST /snapshots/sn-none/space", Viewer),
        row("list_kubernetes_deletions", "GET /clusters/c-none/kubernetes/deletions", Viewer),
        row("get_readiness", "GET /clusters/c-none/readiness", Viewer),
        row("get_auto_reclaim", "GET /clusters/c-none/auto-reclaim", Viewer),
        row("set_auto_reclaim", "PUT /clusters/c-none/auto-reclaim", Admin).with_body(json!({"enabled": true})),
        row("get_defrag_schedule", "GET /clusters/c-none/defrag-schedule", Viewer),
        row("set_defrag_schedule", "PUT /clusters/c-none/defrag-schedule", Operator).with_body(json!({})),
        row("delete_defrag_schedule", "DELETE /clusters/c-none/defrag-schedule", Operator),
        row("scan_key_sizes", "POST /clusters/c-none/keys/sizes", Viewer).with_body(json!({"prefix": "/"})),
        row("get_key_value", "GET /clusters/c-none/keys/value?key=/a", Operator),
        row("put_key", "PUT /clusters/c-none/keys/value", Operator)
            .with_body(json!({"key": "/a", "seen": "0", "value": "x"})),
        row("delete_key", "DELETE /clusters/c-none/keys/value?key=/a&seen=1", Operator),
        row("get_key_value_raw", "GET /clusters/c-none/keys/value/raw?key=/a", Operator),
        row("get_key_history", "GET /clusters/c-none/keys/history?key=/a", Operator),
        row("get_key_diff", "GET /clusters/c-none/keys/diff?key=/a&from=1", Operator),
        row("watch_keys", "GET /clusters/c-none/keys/watch?prefix=/a", Operator),
        row("merge_key_values", "POST /clusters/c-none/keys/merge", Operator)
            .with_body(json!({"base": "a", "mine": "b", "theirs": "a"})),
        row("get_key_on_every_member", "GET /clusters/c-none/keys/every-member?key=/a", Operator),
        row("move_key", "POST /clusters/c-none/keys/move", Operator)
            .with_body(json!({"from": "/a", "seen": "1", "to": "/b"})),
        row("restore_key", "POST /clusters/c-none/keys/restore", Operator)
            .with_body(json!({"key": "/a", "revision": "1", "seen": "2"})),
        row("list_key_undos", "GET /clusters/c-none/keys/undos", Operator),
        row("undo_key_edit", "POST /clusters/c-none/keys/undos/ku-none", Operator),
        row("export_keys", "GET /clusters/c-none/keys/export?prefix=/a", Operator),
        row("compare_keys", "POST /clusters/c-none/keys/compare", Operator).with_body(json!({"prefix": "/a"})),
        row("list_key_files", "GET /clusters/c-none/keys/files", Operator),
        row("compare_key_values", "POST /clusters/c-none/keys/compare/value", Operator).with_body(json!({"key": "/a"})),
        row("get_key_file", "GET /clusters/c-none/keys/files/kf-none", Operator),
        row("drop_key_file", "DELETE /clusters/c-none/keys/files/kf-none", Operator),
        row("get_key_file_diff", "GET /clusters/c-none/keys/files/kf-none/diff?key=/a", Operator),
        row("upload_key_file", "POST /clusters/c-none/keys/files", Operator),
        row("preview_key_import", "POST /clusters/c-none/keys/files/kf-none/preview", Operator)
            .with_body(json!({"mode": "skip"})),
        row("list_leases", "GET /clusters/c-none/leases", Viewer),
        row("grant_lease", "POST /clusters/c-none/leases", Operator).with_body(json!({"ttl": 60})),
        row("get_lease", "GET /clusters/c-none/leases/7d", Viewer),
        row("revoke_lease", "DELETE /clusters/c-none/leases/7d", Operator),
        row("keep_lease_alive", "POST /clusters/c-none/leases/7d/keep-alive", Operator),
        row("list_key_rules", "GET /users/u-none/key-rules", Admin),
        row("set_key_rules", "PUT /users/u-none/key-rules", Admin).with_body(json!([])),
        row("start_drill", "POST /snapshots/sn-none/drills", Operator).with_body(json!({})),
        row("list_drills", "GET /drills", Viewer),
        row("get_drill", "GET /drills/dr-none", Viewer),
        row("cancel_drill", "POST /drills/dr-none/cancel", Operator),
        row("open_snapshot", "POST /snapshots/sn-none/open", Admin),
        row("list_opened_snapshots", "GET /opened-snapshots", Admin),
        row("get_opened_snapshot", "GET /opened-snapshots/c-none", Admin),
        row("close_snapshot", "DELETE /opened-snapshots/c-none", Admin),
        row("take_keys_of_snapshot", "POST /opened-snapshots/c-none/key-files", Admin)
            .with_body(json!({"cluster": "c-none", "prefix": "/a"})),
        row("list_hosts", "GET /hosts", Viewer),
        row("add_hosts", "POST /hosts", Admin).with_body(json!({"hosts": []})),
        row("get_host", "GET /hosts/h-none", Viewer),
        row("edit_host", "PUT /hosts/h-none", Admin)
            .with_body(json!({"name": "a", "target": "root@10.0.0.1", "elevation": "root"})),
        row("forget_host", "DELETE /hosts/h-none", Admin),
        row("get_host_labels", "GET /hosts/h-none/labels", Viewer),
        row("set_host_labels", "PUT /hosts/h-none/labels", Admin).with_body(json!(["env=prod"])),
        row("list_host_events", "GET /hosts/h-none/events", Viewer),
        row("label_hosts", "POST /hosts/labels", Admin).with_body(json!({"filter": "", "set": ["env=prod"]})),
        row("check_hosts", "POST /hosts/checks", Operator).with_body(json!({})),
        row("get_host_sweep", "GET /hosts/checks", Viewer),
        row("cancel_host_sweep", "DELETE /hosts/checks", Operator),
        row("fetch_host_keys", "POST /hosts/h-none/keys", Admin),
        row("trust_host", "POST /hosts/h-none/trust", Admin).with_body(json!({"fingerprints": []})),
        row("begin_host_maintenance", "POST /hosts/h-none/maintenance/begin", Operator),
        row("end_host_maintenance", "POST /hosts/h-none/maintenance/end", Operator),
        row("check_host", "POST /hosts/h-none/facts", Operator),
        row("list_host_checks", "GET /hosts/h-none/checks", Viewer),
        row("list_host_tasks", "GET /hosts/h-none/tasks", Viewer),
        row("forget_host_task", "DELETE /hosts/h-none/tasks/ht-none", Admin),
        row("list_host_cas", "GET /host-cas", Admin),
        row("add_host_ca", "POST /host-cas", Admin)
            .with_body(json!({"name": "x", "patterns": "*", "public_key": "none"})),
        row("remove_host_ca", "DELETE /host-cas/ca-none", Admin),
        row("paste_known_hosts", "POST /hosts/known-hosts", Admin).with_body(json!({"known_hosts": ""})),
        row("list_ssh_keys", "GET /ssh-keys", Viewer),
        row("import_ssh_key", "POST /ssh-keys", Admin).with_body(json!({"name": "x", "private_key": "none"})),
        row("add_ssh_agent", "POST /ssh-keys/agents", Admin).with_body(json!({"name": "x", "socket": "none"})),
        row("delete_ssh_key", "DELETE /ssh-keys/sk-none", Admin),
        row("place_ssh_key", "POST /hosts/h-none/authorized-key", Admin).with_body(json!({"password": "x"})),
        row("set_sudo_password", "PUT /hosts/h-none/sudo-password", Admin).with_body(json!({"password": "x"})),
        row("get_ssh_key", "GET /ssh-key", Viewer),
        row("list_users", "GET /users", Admin),
        row("invite_user", "POST /users", Admin).with_body(json!({"name": "-", "role": "viewer"})),
        row("add_service_user", "POST /service-users", Admin).with_body(json!({"name": "-", "role": "viewer"})),
        row("get_user", "GET /users/u-none", Admin),
        row("change_user", "PATCH /users/u-none", Admin).with_body(json!({"disabled": true})),
        row("delete_user", "DELETE /users/u-none", Admin),
        row("reset_user_password", "POST /users/u-none/reset-password", Admin),
        row("list_cluster_roles", "GET /users/u-none/cluster-roles", Admin),
        row("set_cluster_roles", "PUT /users/u-none/cluster-roles", Admin).with_body(json!([])),
        row("reset_second_factor", "DELETE /users/u-none/second-factor", Admin),
        row("get_login_policy", "GET /login-policy", Admin),
        row("set_login_policy", "PUT /login-policy", Admin).with_body(json!({"second_factor": "nobody"})),
        row("get_single_sign_on", "GET /single-sign-on", Admin),
        row("set_single_sign_on", "PUT /single-sign-on", Admin).with_body(sign_on.clone()),
        row("try_single_sign_on", "POST /single-sign-on/try", Admin).with_body(sign_on),
        row("list_sessions", "GET /sessions", Admin),
        row("list_user_sessions", "GET /users/u-none/sessions", Admin),
        row("end_user_sessions", "DELETE /users/u-none/sessions", Admin),
        row("end_session", "DELETE /users/u-none/sessions/se-none", Admin),
        row("list_tokens", "GET /tokens", Viewer),
        row("create_token", "POST /tokens", Viewer).with_body(json!({"name": "-", "role": "viewer"})),
        row("confirm_token", "POST /tokens/t-none/confirm", Admin),
        row("revoke_token", "DELETE /tokens/t-none", Viewer),
        row("get_report", "GET /report", Viewer),
        row("get_daily_check", "GET /check", Viewer),
        row("list_audit_events", "GET /audit", Operator),
        row("export_audit_events", "GET /audit/export", Operator),
        row("verify_audit_trail", "GET /audit/verify", Operator),
        row("list_notification_channels", "GET /notification-channels", Admin),
        row("create_notification_channel", "POST /notification-channels", Admin).with_body(channel.clone()),
        row("get_notification_channel", "GET /notification-channels/nc-none", Admin),
        row("edit_notification_channel", "PUT /notification-channels/nc-none", Admin).with_body(channel),
        row("delete_notification_channel", "DELETE /notification-channels/nc-none", Admin),
        row("test_notification_channel", "POST /notification-channels/nc-none/test", Admin),
        row("list_prometheus_targets", "GET /prometheus/targets", Viewer),
        row("get_serving", "GET /serving", Viewer),
    ]
}

#[test]
fn access_table_covers_every_api_operation() {
    let document = quorate_server::api::document();
    let mut documented = BTreeSet::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("operations") {
            let id = operation["operationId"].expect_str().to_owned();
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
            "tl-none" => "{log}",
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
    let client = http_client();
    for row in access_table() {
        for (role, token) in &callers {
            let status = row.status(&client, &app, token.as_deref()).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn lock_token_reaches_no_other_route_of_an_operator() {
    let (app, client) = (App::with_users().await, http_client());
    let request = |role| CreateToken { locks_only: true, ..CreateToken::new("patch", role) };
    assert!(app.console.auth.create_cli_token(Some("admin"), request(Role::Admin)).await.is_err());
    let (_, token) = app.console.auth.create_cli_token(Some("admin"), request(Role::Operator)).await.expect("token");

    let mut allowed = Vec::new();
    for row in access_table().into_iter().filter(|row| row.min_role > Role::Viewer || row.path == "/tokens") {
        if row.status(&client, &app, Some(token.expose_secret())).await != StatusCode::FORBIDDEN {
            allowed.push(row.id);
        }
    }
    assert_eq!(allowed, ["begin_host_maintenance", "end_host_maintenance"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_that_raises_lowers_or_hides_applies_only_to_its_cluster() {
    let (raised, lowered) = ((Role::Viewer, ClusterRole::Admin), (Role::Admin, ClusterRole::Viewer));
    assert_access_with_cluster_roles([raised, lowered, (Role::Operator, ClusterRole::None)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_every_cluster_role_applies_to_its_cluster_and_every_console_role_elsewhere() {
    let pairs = Role::ALL.into_iter().flat_map(|role| ClusterRole::ALL.map(|cluster_role| (role, cluster_role)));
    assert_access_with_cluster_roles(pairs).await;
}

/// Checks the access table for each pair of a console role and a cluster role.
async fn assert_access_with_cluster_roles(pairs: impl IntoIterator<Item = (Role, ClusterRole)>) {
    let app = App::with_users().await;
    app.add_user("second", Role::Admin).await;
    let store = app.open_store().await;
    let client = http_client();
    let cluster: ClusterId = "c-none".parse().expect("id");
    for (role, cluster_role) in pairs {
        let user = app.user_id(role.as_str()).await;
        let mut tx = store.begin().await.expect("transaction");
        tx.set_cluster_roles(&user, &[RoleAssignment { cluster: cluster.clone(), role: cluster_role }])
            .await
            .expect("set");
        tx.commit().await.expect("commit");
        let highest_role = cluster_role.role().map_or(role, |cluster_role| cluster_role.max(role));
        let name = format!("{role}-{cluster_role}");
        let new_token = CreateToken { destructive: true, ..CreateToken::new(name, highest_role) };
        let created = app.console.auth.create_cli_token(Some(role.as_str()), new_token).await;
        let token = created.expect("token").1;
        // Skip `take_keys_of_snapshot`, which needs permissions on both an opened snapshot and a cluster.
        for row in access_table().into_iter().filter(|row| row.id != "take_keys_of_snapshot") {
            let status = row.status(&client, &app, Some(token.expose_secret())).await;
            let (caller, is_cluster_path) = (
                format!("{} as {role}, cluster role {cluster_role}", row.id),
                row.path.starts_with("/clusters/c-none"),
            );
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
    let rpc = http_client().post(app.url("/rpc/hosts")).bearer_auth(&token).json(&json!({})).send().await.expect("rpc");
    assert_eq!(rpc.status(), StatusCode::UNAUTHORIZED);
    let events = http_client().get(app.url("/events")).bearer_auth(&token).send().await.expect("events");
    assert_eq!(events.status(), StatusCode::UNAUTHORIZED);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_login_functions_answer_without_a_session() {
    let app = App::with_users().await;
    let browser = app.browser();

    let mut open = BTreeSet::new();
    for path in quorate_app::rpc::endpoints().iter().map(|endpoint| endpoint.path) {
        let name = path.trim_start_matches("/rpc/");
        if browser.call(name, json!({})).await != StatusCode::UNAUTHORIZED {
            open.insert(name);
        }
    }
    let expected = ["login", "login_options", "redeem_setup", "invited_account", "redeem_invite", "current_session"];
    assert_eq!(open, BTreeSet::from(expected));
}

/// Sends the table's requests to a real cluster and user. Requests for other objects fail, and are not covered.
#[tokio::test(flavor = "multi_thread")]
async fn accepted_changes_have_an_audit_record() {
    let fixture = crate::keys::ClusterFixture::new(1).await;
    let (cluster, user) = (&fixture.cluster, fixture.app.user_id("viewer").await);
    let head = async || fixture.admin.get("/audit?limit=1").await;
    let mut changes: Vec<_> = access_table().into_iter().filter(|row| row.method != Method::GET).collect();
    changes.sort_by_key(|row| (row.method == Method::DELETE, row.path.ends_with("-none")));

    let mut audited = Vec::new();
    let mut unaudited = Vec::new();
    for row in changes {
        let path = row.path.replace("/clusters/c-none", &format!("/clusters/{cluster}"));
        let path = path.replace("/u-none", &format!("/{user}"));
        let before = head().await;
        let request = fixture.admin.request(row.method, &path).json(&row.body.unwrap_or_default());
        if request.send().await.expect(row.id).status().is_success() {
            if head().await == before { &mut unaudited } else { &mut audited }.push(row.id);
        }
    }

    // These only read, except for the last three, for which the table requests the state that already exists.
    let exempt = "check_cluster_consistency compare_key_values compare_keys diagnose_cluster merge_key_values \
        scan_key_sizes search_keys cancel_host_sweep set_cluster_roles set_key_rules";
    unaudited.retain(|id| !exempt.split(' ').any(|exempt| exempt == *id));
    assert!(unaudited.is_empty(), "{unaudited:?}; audited: {audited:?}");
    assert!(audited.contains(&"put_key") && audited.contains(&"forget_cluster"), "{audited:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operation_does_not_start_with_the_digest_of_another_plan() {
    let fixture = crate::keys::ClusterFixture::new(1).await;
    let mut plans = Vec::new();
    for key in ["/reviewed/", "/other/"] {
        fixture.send(Role::Admin, Method::PUT, "/keys/value", &json!({"key": key, "seen": "0", "value": "x"})).await;
        plans.push(fixture.admin.plan("delete_keys", json!({"cluster": fixture.cluster, "prefix": key})).await);
    }

    for (reviewed, expected) in plans.iter().zip([StatusCode::CONFLICT, StatusCode::ACCEPTED]) {
        let start = json!({"kind": "delete_keys", "params": plans[1]["params"], "digest": reviewed["digest"]});
        let (status, body) = fixture.admin.try_post("/operations", start).await;
        assert_eq!(status, expected);
        assert!(
            status.is_success() || body["detail"].expect_str().starts_with("The parameter prefix differs."),
            "{body}"
        );
    }
}
