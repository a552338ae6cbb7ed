//! Bulk key operations against real etcd processes: saved previous values, changes, rollback, and skipping keys that
//! were modified concurrently.

use crate::support::keys::{export_query, value_query};
use crate::support::{Fixture, actor, assert_field_error, expect_problem};
use futures::TryStreamExt;
use quorate_core::keys::{ExportQuery, FileFormat};
use quorate_core::{Actor, act};
use quorate_domain::auth::key_rules::{KeyRule, KeySettings};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ChangeOrigin, Key, KeySearch, RestoreKey};
use quorate_domain::operations::plan::{PlanView, StartOutcome};
use quorate_domain::operations::{OperationAction, OperationDetail, OperationState, StepState};
use quorate_domain::{OperationId, ProblemKind, Role, Scope};
use quorate_etcd::{GuardedTxn, PutLease, Range, Write};
use quorate_keys::bulk::BATCH_KEYS;
use quorate_testkit::etcd::{CALL_TIMEOUT, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use serde_json::{Value, json};

impl Fixture {
    /// Writes `key` with a new lease, and returns the lease.
    async fn put_leased(&self, key: &str) -> i64 {
        let client = self.etcd.client(0);
        let lease = client.grant_lease(600, CALL_TIMEOUT).await.unwrap();
        let writes = vec![Write::Put { key: key.into(), value: b"x".to_vec(), lease: PutLease::Id(lease) }];
        client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, CALL_TIMEOUT).await.unwrap();
        lease
    }
}

pub(crate) async fn start(fixture: &Fixture, plan: &PlanView) -> OperationId {
    match fixture.start(&Actor::cli(), plan, "").await.unwrap() {
        StartOutcome::Started { operation } => operation,
        other => panic!("the operation did not start: {other:?}"),
    }
}

pub(crate) async fn wait_until_inactive(fixture: &Fixture, id: &OperationId) -> OperationDetail {
    let permit = fixture.global_permit::<act::ViewOperations>().await;
    let detail = until_some(SETTLE_TIMEOUT, "the operation is inactive", async || {
        let detail = fixture.console.operations.operation(&permit, id).await.unwrap();
        (!detail.summary.state.is_active()).then_some(detail)
    });
    detail.await
}

pub(crate) async fn run_to_completion(fixture: &Fixture, plan: &PlanView) -> OperationDetail {
    assert!(plan.can_start(), "{:?}", plan.checks);
    let detail = wait_until_inactive(fixture, &start(fixture, plan).await).await;
    assert_eq!(detail.summary.state, OperationState::Done, "{}", detail.summary.reason);
    detail
}

#[tokio::test]
async fn prefix_delete_skips_keys_changed_since_planning_and_saves_a_restorable_export() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for n in 0..250 {
        fixture.put(&format!("/app/{n:03}"), &format!("value of {n}")).await;
    }
    fixture.put("/apple", "stays").await;
    let plan = fixture.plan_delete(&Actor::cli()).await;
    assert!(plan.checks.iter().any(|check| check.message.contains("/app/000")), "{:?}", plan.checks);
    let serialized = serde_json::to_string(&plan).unwrap();
    assert!(!serialized.contains("value of"), "a plan contains no values");
    fixture.put("/app/007", "somebody was faster").await;
    let detail = run_to_completion(&fixture, &plan).await;
    let has_manual_step = |plan: &PlanView| plan.runbook.contains("\necho 'Run manually");
    assert!(
        has_manual_step(&plan) && !has_manual_step(&detail.plan),
        "the runbook omits completed steps: {}",
        detail.plan.runbook
    );
    assert_eq!(fixture.value("/app/006").await, None);
    assert_eq!(fixture.value("/app/007").await.as_deref(), Some("somebody was faster"));
    assert_eq!(fixture.value("/apple").await.as_deref(), Some("stays"));
    assert!(
        detail.output.iter().any(|line| line.text.contains("1 skipped (changed in the meantime)")),
        "{:?}",
        detail.output
    );
    assert!(!detail.output.iter().any(|line| line.text.contains("value of")), "the output contains no values");

    let saved_file = fixture.key_files().await.remove(0);
    assert_eq!((saved_file.keys.0, saved_file.origin), (250, format!("before delete_keys {}", detail.summary.id)));
    let params = json!({"cluster": fixture.id, "file": saved_file.id, "mode": "skip"});
    let import_plan = fixture.plan(&Actor::cli(), "import_keys", params).await.unwrap();
    run_to_completion(&fixture, &import_plan).await;
    assert_eq!(fixture.value("/app/249").await.as_deref(), Some("value of 249"));
    assert_eq!(fixture.value("/app/007").await.as_deref(), Some("somebody was faster"), "existing keys are skipped");
}

#[tokio::test]
async fn prefix_delete_works_after_the_reviewed_revision_is_compacted() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app/a", "/app/b"] {
        fixture.put(key, "x").await;
    }
    let plan = fixture.plan_delete(&Actor::cli()).await;
    fixture.put("/app/b", "somebody was faster").await;
    let revision = i64::try_from(fixture.revision().await).unwrap();
    let client = fixture.etcd.client(0);
    let compacted = client.call(CALL_TIMEOUT, async |etcd| {
        etcd.kv_client().compact(revision, None).await?;
        Ok(())
    });
    compacted.await.unwrap();
    run_to_completion(&fixture, &plan).await;
    assert_eq!(fixture.value("/app/a").await, None);
    assert_eq!(fixture.value("/app/b").await.as_deref(), Some("somebody was faster"));
    assert_eq!(fixture.key_files().await.remove(0).keys.0, 1, "skipped keys are not saved");
}

#[tokio::test]
async fn prefix_delete_completes_while_one_member_is_isolated() {
    let fixture = Fixture::with_system_clock(3, |_| {}).await;
    fixture.put("/app/a", "x").await;
    fixture.etcd.isolate(0).await;
    until(SETTLE_TIMEOUT, "the isolated member has no leader", async || {
        fixture.etcd.status(0).await.is_ok_and(|reply| reply.status.leader.is_none())
    })
    .await;
    fixture.etcd.wait_for_leader_among(&[1, 2]).await;
    let plan = fixture.plan_delete(&Actor::cli()).await;
    run_to_completion(&fixture, &plan).await;
    let remaining = fixture.etcd.client(1).range(&Range::single("/app/a"), CALL_TIMEOUT).await.unwrap();
    assert_eq!(remaining.pairs, []);
}

#[tokio::test]
async fn soak_import_cancels_between_batches_and_rolls_back_its_writes() {
    const KEYS: usize = 20_000;
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/in/00000", "was there").await;
    let lines: String = (0..KEYS).map(|n| format!("{{\"key\":\"/in/{n:05}\",\"value\":\"new\"}}\n")).collect();
    let file = fixture.store_key_file("f", &lines).await.unwrap();
    let params = json!({"cluster": fixture.id, "file": file.id, "mode": "overwrite"});
    let plan = fixture.plan(&Actor::cli(), "import_keys", params).await.unwrap();
    let id = start(&fixture, &plan).await;

    // The first progress report precedes the second batch. Pausing etcd keeps the import from finishing before the
    // cancel.
    let second_batch = format!("/in/{BATCH_KEYS:05}");
    until(SETTLE_TIMEOUT, "the second batch is written", async || fixture.value(&second_batch).await.is_some()).await;
    fixture.etcd.member(0).pause();
    let view = fixture.global_permit::<act::ViewOperations>().await;
    until_some(SETTLE_TIMEOUT, "the keys are being written", async || {
        let lines = fixture.console.operations.output(&view, &id, 0).await.unwrap();
        lines.iter().any(|line| line.step == 1 && line.progress.is_some()).then_some(())
    })
    .await;
    fixture.console.operations.apply_action(&Actor::cli(), &id, OperationAction::Cancel).await.unwrap();
    fixture.etcd.member(0).resume();
    let detail = wait_until_inactive(&fixture, &id).await;
    assert_eq!((detail.summary.state, detail.steps[1]), (OperationState::Stuck, StepState::Stopped));
    assert!(
        detail.choices.contains(&OperationAction::Undo) && detail.choices.contains(&OperationAction::Retry),
        "{:?}",
        detail.choices
    );
    assert_eq!(fixture.value("/in/00000").await.as_deref(), Some("new"));
    assert_eq!(fixture.value(&format!("/in/{:05}", KEYS - 1)).await, None, "the import stopped before the last key");

    fixture.console.operations.apply_action(&Actor::cli(), &id, OperationAction::Undo).await.unwrap();
    assert_eq!(wait_until_inactive(&fixture, &id).await.summary.state, OperationState::RolledBack);
    assert_eq!(fixture.value("/in/00000").await.as_deref(), Some("was there"));
    assert_eq!(fixture.value("/in/00001").await, None);
}

#[tokio::test]
async fn copy_targets_are_the_clusters_with_writable_keys() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let targets = async |actor: &Actor| {
        let permit = fixture.permit_as::<act::ViewClusters>(actor, Scope::Global).await;
        let clusters = fixture.console.keys.writable_clusters(&permit).await.unwrap();
        clusters.into_iter().map(|(id, _)| id).collect::<Vec<_>>()
    };
    let rule = |write| KeyRule { cluster: None, prefix: "/a/".parse().unwrap(), read: true, write, delete: false };
    assert_eq!(targets(&actor(Role::Operator, vec![])).await, std::slice::from_ref(&fixture.id));
    assert_eq!(targets(&actor(Role::Operator, vec![rule(true)])).await, std::slice::from_ref(&fixture.id));
    assert!(targets(&actor(Role::Operator, vec![rule(false)])).await.is_empty());
    assert!(targets(&actor(Role::Viewer, vec![])).await.is_empty());
}

#[tokio::test]
async fn copying_keys_to_another_prefix_saves_the_overwritten_values() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for n in 0..120 {
        fixture.put(&format!("/a/{n:03}"), &n.to_string()).await;
    }
    fixture.put("/b/000", "was there").await;
    let params = json!({
        "cluster": fixture.id, "from": fixture.id, "prefix": "/a/", "to_prefix": "/b/", "mode": "overwrite",
    });
    let plan = fixture.plan(&Actor::cli(), "copy_keys", params).await.unwrap();
    run_to_completion(&fixture, &plan).await;
    assert_eq!(fixture.value("/b/000").await.as_deref(), Some("0"));
    assert_eq!(fixture.value("/b/119").await.as_deref(), Some("119"));
    assert_eq!(fixture.value("/a/119").await.as_deref(), Some("119"));
    let reasons: Vec<(String, u64)> = fixture
        .key_files()
        .await
        .into_iter()
        .map(|file| (file.origin.split(' ').take(2).collect::<Vec<_>>().join(" "), file.keys.0))
        .collect();
    assert!(
        reasons.contains(&("before copy_keys".into(), 1)) && reasons.contains(&("taken by".into(), 120)),
        "{reasons:?}"
    );
}

#[tokio::test]
async fn imported_and_copied_keys_keep_a_live_lease_and_become_permanent_only_on_request() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let live = fixture.put_leased("/app/leader").await;
    let expired = fixture.put_leased("/app/lock").await;
    let lease_of = async |key: &str| fixture.get(key).await.map(|pair| pair.lease);
    let plan = async |kind, params: &Value| fixture.plan(&Actor::cli(), kind, params.clone()).await.unwrap();
    let revision = fixture.revision().await.to_string();

    run_to_completion(&fixture, &fixture.plan_delete(&Actor::cli()).await).await;
    fixture.etcd.client(0).revoke_lease(expired, CALL_TIMEOUT).await.unwrap();
    let import = json!({"cluster": fixture.id, "file": fixture.key_files().await[0].id, "mode": "skip"});
    let copy = json!({
        "cluster": fixture.id, "from": fixture.id, "prefix": "/app/", "to_prefix": "/copy/", "mode": "skip",
        "revision": revision,
    });

    for (kind, mut params, prefix) in [("import_keys", import, "/app"), ("copy_keys", copy, "/copy")] {
        let (leader, lock) = (format!("{prefix}/leader"), format!("{prefix}/lock"));
        let reviewed = plan(kind, &params).await;
        let counts_it = |text: &str| text.contains("1 key with an expired") || text.contains("(1 with an expired");
        assert!(reviewed.checks.iter().any(|check| counts_it(&check.message)), "{:?}", reviewed.checks);
        let output = run_to_completion(&fixture, &reviewed).await.output;
        assert!(output.iter().any(|line| counts_it(&line.text)), "{output:?}");
        assert_eq!((lease_of(&leader).await, lease_of(&lock).await), (Some(live), None), "{kind}");

        params["allow_permanent"] = json!(true);
        run_to_completion(&fixture, &plan(kind, &params).await).await;
        assert_eq!((lease_of(&leader).await, lease_of(&lock).await), (Some(live), Some(0)), "{kind}");
    }
}

#[tokio::test]
async fn deleting_or_overwriting_most_keys_needs_the_typed_name() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app/a", "/app/b", "/app/c", "/other/a", "/other/b"] {
        fixture.put(key, key).await;
    }
    let plan = async |kind: &str, params: Value| fixture.plan(&Actor::cli(), kind, params).await.unwrap();
    let delete = |prefix: &str| json!({"cluster": fixture.id, "prefix": prefix});
    assert_eq!(plan("delete_keys", delete("/other/")).await.confirm, None);

    let file = fixture.store_key_file("a.json", r#"{"/app/a": "1", "/app/b": "2", "/app/c": "3", "/new": "4"}"#).await;
    let file = file.unwrap().id;
    for (mode, name) in [("skip", None), ("overwrite", Some("orders"))] {
        let import = plan("import_keys", json!({"cluster": fixture.id, "file": file, "mode": mode})).await;
        assert_eq!(import.confirm.as_deref(), name, "{mode}");
    }

    // Later writes do not change what the reviewed plan requires.
    let reviewed = plan("delete_keys", delete("/app/")).await;
    for key in ["/later/a", "/later/b"] {
        fixture.put(key, key).await;
    }
    let unconfirmed = PlanView { confirm: None, ..reviewed.clone() };
    let refused = fixture.start(&Actor::cli(), &unconfirmed, "").await;
    assert!(expect_problem(refused).message_for("confirm").is_some());
    run_to_completion(&fixture, &reviewed).await;
    assert_eq!(fixture.value("/app/a").await, None);
}

#[tokio::test]
async fn copy_cannot_strip_a_prefix_that_is_a_key() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app", "/app/a"] {
        fixture.put(key, "1").await;
    }
    let copy = async |prefix: &str| {
        let params =
            json!({"cluster": fixture.id, "from": fixture.id, "prefix": prefix, "to_prefix": "", "mode": "skip"});
        fixture.plan(&Actor::cli(), "copy_keys", params).await
    };
    assert!(copy("/app").await.unwrap_err().message_for("to_prefix").is_some());
    assert!(copy("/app/").await.unwrap().can_start());
}

#[tokio::test]
async fn key_history_names_the_author_of_an_operation_and_of_a_revocation() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/app/a", "1").await;
    let operation = run_to_completion(&fixture, &fixture.plan_delete(&Actor::cli()).await).await.summary.id;
    let lease = quorate_domain::LeaseId(fixture.put_leased("/lock").await.cast_unsigned());
    fixture.console.keys.revoke_lease(&fixture.permit().await, lease, None).await.unwrap();

    for (key, operation) in [("/app/a", Some(operation)), ("/lock", None)] {
        let changes = fixture.history(key, None, 10).await.changes;
        let deletion = &changes[0];
        assert_eq!((deletion.deleted, deletion.origin), (true, ChangeOrigin::Console), "{key}");
        assert_eq!((deletion.actor.as_deref(), &deletion.operation), (Some("cli"), &operation));
        assert_ne!(changes[1].origin, ChangeOrigin::Console, "{key}");
    }
}

#[tokio::test]
async fn restored_key_keeps_a_live_lease_and_becomes_permanent_only_on_request() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let lease = fixture.put_leased("/lock").await;
    let revision = fixture.revision().await;
    let restore = async |allow_permanent| {
        let request = RestoreKey {
            key: Key::raw("/lock"),
            revision: revision.into(),
            timeline: None,
            expected_revision: JsonU64(0),
            allow_permanent,
        };
        fixture.console.keys.restore_key(&fixture.key_permit("/lock").await, &request).await
    };
    let lease_of_key = async || fixture.get("/lock").await.map(|pair| pair.lease);

    fixture.delete("/lock", revision).await;
    restore(false).await.unwrap();
    assert_eq!(lease_of_key().await, Some(lease));

    fixture.etcd.client(0).revoke_lease(lease, CALL_TIMEOUT).await.unwrap();
    assert!(expect_problem(restore(false).await).message_for("allow_permanent").is_some());
    assert_eq!(lease_of_key().await, None);
    restore(true).await.unwrap();
    assert_eq!(lease_of_key().await, Some(0));
}

#[tokio::test]
async fn undone_deletion_keeps_a_live_lease_and_makes_a_key_permanent_only_on_request() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let lease = fixture.put_leased("/lock").await;
    let delete = async || fixture.delete("/lock", fixture.revision().await).await.undo.unwrap();
    let lease_of_key = async || fixture.get("/lock").await.map(|pair| pair.lease);
    fixture.undo(&delete().await).await.unwrap();
    assert_eq!(lease_of_key().await, Some(lease));

    let undo = delete().await;
    fixture.etcd.client(0).revoke_lease(lease, CALL_TIMEOUT).await.unwrap();
    assert!(expect_problem(fixture.undo(&undo).await).message_for("allow_permanent").is_some());
    assert_eq!(lease_of_key().await, None);
    fixture.console.keys.undo_edit(&fixture.permit().await, &undo, false, true).await.unwrap();
    assert_eq!(lease_of_key().await, Some(0));
}

#[tokio::test]
async fn secrets_are_masked_under_any_kubernetes_prefix() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    let secret = "/kubernetes.io/secrets/shop/db";
    fixture.put(secret, "hush").await;
    fixture.put("/kubernetes.io/pods/shop/db", "hush").await;
    let keys = &fixture.console.keys;

    let view = keys.value(&fixture.key_permit(secret).await, &value_query(secret, false)).await.unwrap();
    assert!(view.masked && view.text.is_empty());

    let search = KeySearch { pattern: "hush".into(), ..KeySearch::default() };
    let page = keys.search_values(&fixture.permit().await, &search).await.unwrap();
    let hits: Vec<String> = page.hits.iter().map(|hit| hit.key.to_string()).collect();
    assert!(hits == ["/kubernetes.io/pods/shop/db"] && page.note.contains("masked"), "{page:?}");

    let export = async |reveal| {
        let query = ExportQuery { reveal, ..export_query("/kubernetes.io/", FileFormat::Ndjson) };
        keys.export_keys(&fixture.key_permit("/kubernetes.io/").await, &query).await
    };
    assert_field_error(&expect_problem(export(None).await.map(drop)), "reveal", "1 masked key");
    let file = String::from_utf8(export(Some(false)).await.unwrap().parts.try_concat().await.unwrap()).unwrap();
    assert!(file.contains("/pods/") && !file.contains("/secrets/"), "{file}");

    let copy = async |prefix: &str| {
        let params =
            json!({"cluster": fixture.id, "from": fixture.id, "prefix": prefix, "to_prefix": "/old/", "mode": "skip"});
        fixture.plan(&Actor::cli(), "copy_keys", params).await
    };
    assert_field_error(&copy("/kubernetes.io/secrets/").await.unwrap_err(), "to_prefix", "has masked values");
    assert!(copy("/kubernetes.io/").await.is_ok(), "the copies are masked too");
}

#[tokio::test]
async fn masked_values_are_not_copied_to_an_unmasked_prefix() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/registry/pods/a", "a pod").await;
    let copy = async |prefix: &str, to: &str| {
        let params =
            json!({"cluster": fixture.id, "from": fixture.id, "prefix": prefix, "to_prefix": to, "mode": "skip"});
        fixture.plan(&Actor::cli(), "copy_keys", params).await
    };
    assert!(copy("/registry/", "/old/").await.is_ok(), "no masked values exist yet");
    fixture.put("/registry/secrets/a", "hush").await;
    for prefix in ["/registry/", "/registry/secrets/"] {
        let problem = copy(prefix, "/old/").await.unwrap_err();
        assert_field_error(&problem, "to_prefix", "has masked values");
    }
    assert!(copy("/registry/secrets/", "/registry/secrets/old/").await.is_ok());

    let old_revision = fixture.revision().await;
    fixture.etcd.client(0).canary_delete(b"/registry/secrets/a", CALL_TIMEOUT).await.unwrap();
    let mut params = copy("/registry/", "/old/").await.unwrap().params;
    params["revision"] = json!(old_revision.to_string());
    let problem = fixture.plan(&Actor::cli(), "copy_keys", params).await.unwrap_err();
    assert_field_error(&problem, "to_prefix", "has masked values");
}

#[tokio::test]
async fn bulk_plan_requires_permission_for_every_key() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    fixture.put("/app/a", "x").await;
    fixture.put("/other/hidden", "x").await;
    let rule = KeyRule { cluster: None, prefix: "/app/".parse().unwrap(), read: true, write: true, delete: true };
    let anna = actor(Role::Operator, vec![rule]);
    let is_forbidden = async |kind: &str, params: Value| match fixture.plan(&anna, kind, params).await {
        Err(problem) => problem.kind == ProblemKind::Forbidden && !format!("{problem:?}").contains("hidden"),
        Ok(_) => false,
    };
    let id = &fixture.id;
    assert!(is_forbidden("delete_keys", json!({"cluster": id, "prefix": "/"})).await);
    let copy = |to: &str| json!({"cluster": id, "from": id, "prefix": "/app/", "to_prefix": to, "mode": "skip"});
    assert!(is_forbidden("copy_keys", copy("/other/")).await);
    let text = "{\"key\":\"/other/hidden\",\"value\":\"y\"}\n";
    let file = fixture.store_key_file("f", text).await.unwrap();
    assert!(is_forbidden("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})).await);
    let audit = format!("{:?}", fixture.audit_events(&Actor::cli()).await);
    assert!(audit.contains("key.import") && !audit.contains("/other/hidden"), "{audit}");
    assert!(fixture.plan(&anna, "copy_keys", copy("/app/copy/")).await.is_ok());
    assert!(fixture.plan(&anna, "delete_keys", json!({"cluster": id, "prefix": "/app/"})).await.is_ok());
}

#[tokio::test]
async fn bulk_operations_are_audited_and_hide_key_names_from_restricted_users() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/pay/roll", "/pay/slip", "/app/a"] {
        fixture.put(key, "x").await;
    }
    let id = &fixture.id;
    let file = fixture.store_key_file("f", "{\"key\":\"/pay/new\",\"value\":\"y\"}\n").await.unwrap();
    let operations = [
        ("copy_keys", json!({"cluster": id, "from": id, "prefix": "/pay/", "to_prefix": "/old/pay/", "mode": "skip"})),
        ("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})),
        ("delete_keys", json!({"cluster": id, "prefix": "/pay/"})),
    ];
    let mut ids = Vec::new();
    for (kind, params) in operations {
        let plan = fixture.plan(&Actor::cli(), kind, params).await.unwrap();
        ids.push(run_to_completion(&fixture, &plan).await.summary.id);
    }
    let rows = async |actor: &Actor| {
        let events = fixture.audit_events(actor).await;
        events.into_iter().rev().map(|row| (row.action, row.object, row.detail)).collect::<Vec<_>>()
    };
    let expected = [
        ("key.copy", "orders /old/pay/", format!("{}, from orders /pay/", ids[0])),
        ("key.import", "orders /pay/", ids[1].to_string()),
        ("key.delete_prefix", "orders /pay/", ids[2].to_string()),
    ];
    let admin_rows = rows(&Actor::cli()).await;
    for (action, object, detail) in expected {
        assert!(admin_rows.contains(&(action.to_owned(), object.to_owned(), detail)), "{action}: {admin_rows:#?}");
    }

    let rule =
        |prefix: &str| KeyRule { cluster: None, prefix: Key::raw(prefix), read: true, write: true, delete: true };
    let anna = actor(Role::Operator, vec![rule("/app/")]);
    let anna_rows = rows(&anna).await;
    assert!(anna_rows.iter().any(|(action, object, _)| action == "key.delete_prefix" && object.is_empty()));
    assert!(!format!("{anna_rows:?}").contains("/pay/"), "{anna_rows:#?}");
    let view = fixture.permit_as::<act::ViewOperations>(&anna, Scope::Global).await;
    let list = fixture.console.operations.operations(&view, None, false, None, 50).await.unwrap();
    assert!(list.len() >= 3 && !format!("{list:?}").contains("/pay/"), "{list:#?}");
    for id in &ids {
        let operation = fixture.console.operations.operation(&view, id).await.unwrap();
        let output = fixture.console.operations.output(&view, id, 0).await.unwrap();
        assert!(!output.is_empty() && operation.steps.len() == operation.plan.steps.len());
        let serialized = serde_json::to_string(&(&operation, &output)).unwrap();
        assert!(!serialized.contains("/pay") && serialized.contains("your key rules restrict"), "{serialized}");
    }
    let bert = actor(Role::Viewer, vec![rule("/pay/")]);
    let view = fixture.permit_as::<act::ViewOperations>(&bert, Scope::Global).await;
    let operation = fixture.console.operations.operation(&view, &ids[2]).await.unwrap();
    assert!(
        operation.plan.checks.iter().any(|check| check.message.contains("/pay/roll")),
        "bert's rule covers the prefix"
    );

    let settings = KeySettings { hash_in_audit: true, ..KeySettings::default() };
    let manage = fixture.permit::<act::ManageKeys>().await;
    fixture.console.keys.set_key_settings(&manage, &settings).await.unwrap();
    let params = json!({"cluster": id, "prefix": "/old/"});
    let plan = fixture.plan(&Actor::cli(), "delete_keys", params).await.unwrap();
    run_to_completion(&fixture, &plan).await;
    let last = rows(&Actor::cli()).await.into_iter().rfind(|(action, ..)| action == "key.delete_prefix");
    let hash = "0da8bba3f971e84a1cb42935a03959b06879abcffc01c472d41030227bb19cf7";
    assert_eq!(last.map(|(_, object, _)| object), Some(format!("orders sha256:{hash}")));
}
