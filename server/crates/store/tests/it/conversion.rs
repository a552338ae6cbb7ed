//! Migration 0058, which converts the JSON of earlier releases.

use crate::support::{database_at_schema, migrated_store, open};
use quorate_store::Store;
use serde_json::{Value, json};
use sqlx::Connection;

/// The password makes migration 0040 keep an encrypted copy of the paused plan.
const OLD_ROWS: &str = r#"
    INSERT INTO clusters (id, name, scheme, reach, version, token, quota, created_at)
        VALUES ('c-aaaa', 'demo', 'http', 'direct', '3.5.16', 't', 1, 100);
    INSERT INTO cluster_members (cluster, position, name, client_url, peer_url, data_dir, layout) VALUES
        ('c-aaaa', 0, 'a', 'http://0.0.0.0:2379', 'http://10.0.0.1:2380', '/d',
            '{"unit":"etcd.service","conf":"","not_here":"its settings are flags"}'),
        ('c-aaaa', 1, 'b', 'http://127.0.0.1:2379', 'http://10.0.0.2:2380', '/d',
            '{"unit":"etcd.service","conf":"/etcd.service","not_here":"it runs a script"}'),
        ('c-aaaa', 2, 'c', '', 'http://10.0.0.3:2380', '/d', '{"unit":"","conf":"","not_here":"no host"}');
    INSERT INTO operations (id, kind, kind_version, class, title, cluster_name, actor, plan_json, view_json,
        step_count, state, started_at, updated_at)
        SELECT column1, 'restore_in_place', 1, 'dangerous', 'Restore', 'demo', 'anna', '{"steps":[
            {"key":"open_firewall"}, {"key":"create_ca"}, {"key":"activate"}, {"key":"stage_3.6.1"}, {"key":"hold"},
            {"key":"close"}, {"key":"start_a"}, {"key":"content"}, {"key":"open_a"},
            {"key":"note","lanes":[{"actions":[
                {"effect":{"put_file":{"path":"/e.quorate-edit","before":null,"content":"ETCD_USER=s3cret"}}},
                {"effect":{"record_quota":{"quota":"7"}}}, {"effect":{"record_token":{"token":"t"}}}],
              "undo":[{"effect":{"record_members":{"members":[
                {"client_url":"http://0.0.0.0:2379","peer_url":"http://10.0.0.1:2380",
                 "layout":{"unit":"etcd.service","conf":"","not_here":"its settings are flags"}}]}}}]}]}]}',
            '{}', 10, column2, 1, 1 FROM (VALUES ('op-aaaa', 'stuck'), ('op-bbbb', 'done'));
    INSERT INTO alerts (cluster_name, labels, finding, started_at) VALUES ('', '[]',
        '{"code":"member_down","severity":"warning","subject":"a","evidence":"Down.","fix":null}', 1);
    INSERT INTO notification_channels (id, name, kind, settings, secret) VALUES ('nc-aaaa', 'ops', 'webhook', '{}', '');
    INSERT INTO notification_queue (channel, alert, at)
        SELECT 'nc-aaaa', json_object('finding', json(finding)), 1 FROM alerts;
"#;

async fn steps(store: &Store, operation: &str) -> Vec<Value> {
    let row = store.operation(&operation.parse().unwrap()).await.unwrap().unwrap();
    serde_json::from_str::<Value>(&row.plan_json).unwrap()["steps"].as_array().unwrap().clone()
}

async fn assert_converted(store: &Store) {
    for (operation, content) in [("op-aaaa", "ETCD_USER=s3cret"), ("op-bbbb", "ETCD_USER=<hidden>")] {
        let steps = steps(store, operation).await;
        assert_eq!(
            Value::from_iter(steps.iter().map(|step| step["role"].clone())),
            json!([null, "create_ca", "activate_ca", {"stage": "3.6.1"}, "hold", "close", "start", "verify_content",
                "open", null])
        );
        assert_eq!(
            steps[9]["lanes"][0],
            json!({
                "actions": [
                    {"effect": {"run": {"argv": ["cp", "--archive", "--", "/e", "/e.quorate-edit"], "deadline_seconds": 30}}},
                    {"effect": {"put_file": {"path": "/e.quorate-edit", "before": null, "content": content}}},
                    {"effect": {"update_cluster": {"quota": "7"}}},
                    {"effect": {"update_cluster": {"token": "t"}}},
                ],
                "undo": [{"effect": {"update_cluster": {"members": [{
                    "client_url": "http://10.0.0.1:2379",
                    "peer_url": "http://10.0.0.1:2380",
                    "layout": {"unit": "etcd.service", "conf": "", "not_here": ""},
                }]}}}],
            })
        );
    }

    let members = store.clusters().await.unwrap().remove(0).members;
    assert_eq!(
        Vec::from_iter(members.iter().map(|member| (&*member.client_url, &*member.layout.unmanaged_reason))),
        [("http://10.0.0.1:2379", ""), ("http://127.0.0.1:2379", "it runs a script"), ("", "no host")]
    );
    assert_eq!(store.firing_alerts().await.unwrap()[0].finding.summary(), "Down.");

    let mut conn = crate::support::raw(store.path()).await;
    let queued = sqlx::query_scalar::<_, String>("SELECT alert ->> '$.finding.problem' FROM notification_queue");
    assert_eq!(queued.fetch_one(&mut conn).await.unwrap(), "Down.");
}

#[tokio::test]
async fn old_json_is_converted_once_also_in_an_encrypted_plan() {
    let (dir, store) = migrated_store(39, OLD_ROWS).await;
    assert_converted(&store).await;
    store.close().await;
    assert_converted(&open(dir.path()).await).await;
}

#[tokio::test]
async fn failed_conversion_changes_nothing_and_the_next_start_repeats_it() {
    const FAIL: &str = "CREATE TRIGGER fail BEFORE UPDATE OF client_url ON cluster_members
        BEGIN SELECT RAISE(ABORT, 'the last statement fails'); END";
    let (dir, key, mut conn) = database_at_schema(39).await;
    sqlx::raw_sql(OLD_ROWS).execute(&mut conn).await.unwrap();
    quorate_store::MIGRATOR.run(&mut conn).await.unwrap();
    sqlx::raw_sql(FAIL).execute(&mut conn).await.unwrap();
    Store::open(dir.path(), key).await.unwrap_err();

    let converted = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM operations WHERE instr(plan_json, 'role')");
    assert_eq!(converted.fetch_one(&mut conn).await.unwrap(), 0);
    sqlx::raw_sql("DROP TRIGGER fail").execute(&mut conn).await.unwrap();
    conn.close().await.unwrap();
    assert_converted(&open(dir.path()).await).await;
}
