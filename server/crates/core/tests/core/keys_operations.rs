//! Bulk key operations against real etcd processes: saved previous values, changes, rollback, and skipping keys that
//! were modified concurrently.

use crate::bulk_fixture::BulkFixture;
use quorate_core::{Actor, act};
use quorate_domain::keys::{KeyFile, KeyRule, KeySettings};
use quorate_domain::operations::plan::{PlanRequest, PlanView, StartOutcome, StartRequest};
use quorate_domain::operations::{OperationAction, OperationDetail, OperationState, StepState};
use quorate_domain::{OperationId, Problem, ProblemKind, Role, Scope};
use quorate_etcd::Range;
use quorate_keys::bulk::BATCH_KEYS;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use serde_json::{Value, json};

async fn plan(fixture: &BulkFixture, actor: &Actor, kind: &str, params: Value) -> Result<PlanView, Problem> {
    let permit = fixture.console.operations.permit_run(actor, kind, &params).await.map_err(Problem::from)?;
    fixture.console.operations.plan(&permit, PlanRequest { kind: kind.into(), params }).await.map_err(Problem::from)
}

async fn start(fixture: &BulkFixture, plan: &PlanView) -> OperationId {
    let permit =
        fixture.console.operations.permit_run(&Actor::cli(), &plan.kind, &plan.params).await.expect("a permit");
    let request = StartRequest {
        kind: plan.kind.clone(),
        params: plan.params.clone(),
        digest: plan.digest.clone(),
        confirm: plan.confirm.clone(),
        reason: None,
    };
    match fixture.console.operations.start(&permit, request).await.expect("started") {
        StartOutcome::Started { operation } => operation,
        other => panic!("the plan is the same, and nobody else is asked: {other:?}"),
    }
}

async fn wait_until_inactive(fixture: &BulkFixture, id: &OperationId) -> OperationDetail {
    let permit = fixture.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await;
    let detail = until_some(SETTLE_TIMEOUT, "the operation rests", async || {
        let detail = fixture.console.operations.operation(&permit, id).await.expect("the operation");
        (!detail.summary.state.is_active()).then_some(detail)
    });
    detail.await
}

async fn run_to_completion(fixture: &BulkFixture, plan: &PlanView) -> OperationDetail {
    assert!(plan.can_start(), "{:?}", plan.checks);
    let detail = wait_until_inactive(fixture, &start(fixture, plan).await).await;
    assert_eq!(detail.summary.state, OperationState::Done, "{}", detail.summary.reason);
    detail
}

async fn files(fixture: &BulkFixture) -> Vec<KeyFile> {
    let permit = fixture.permit::<act::WriteKeys>(&Actor::cli(), fixture.cluster_scope()).await;
    fixture.console.keys.key_files(&permit).await.expect("files")
}

#[tokio::test]
async fn prefix_delete_skips_newer_writes_and_can_be_restored_from_its_file() {
    let fixture = BulkFixture::new().await;
    for n in 0..250 {
        fixture.put(&format!("/app/{n:03}"), &format!("value of {n}")).await;
    }
    fixture.put("/apple", "stays").await;
    let params = json!({"cluster": fixture.id(), "prefix": "/app/"});
    let plan = plan(&fixture, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    assert!(plan.checks.iter().any(|check| check.message.contains("/app/000")), "{:?}", plan.checks);
    let serialized = serde_json::to_string(&plan).expect("json");
    assert!(!serialized.contains("value of"), "a plan holds no value");
    fixture.put("/app/007", "somebody was faster").await;
    let detail = run_to_completion(&fixture, &plan).await;
    let has_manual_step = |plan: &PlanView| plan.runbook.contains("\necho 'Run manually");
    assert!(
        has_manual_step(&plan) && !has_manual_step(&detail.plan),
        "what is done is not left to do: {}",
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
    assert!(!detail.output.iter().any(|line| line.text.contains("value of")), "nor does its output");

    let saved_file = files(&fixture).await.remove(0);
    assert_eq!((saved_file.keys.0, saved_file.origin), (250, format!("before delete_keys {}", detail.summary.id)));
    let params = json!({"cluster": fixture.id(), "file": saved_file.id, "mode": "skip"});
    let import_plan = self::plan(&fixture, &Actor::cli(), "import_keys", params).await.expect("a plan");
    run_to_completion(&fixture, &import_plan).await;
    assert_eq!(fixture.value("/app/249").await.as_deref(), Some("value of 249"));
    assert_eq!(fixture.value("/app/007").await.as_deref(), Some("somebody was faster"), "what is there stays");
}

#[tokio::test]
async fn prefix_delete_works_after_the_reviewed_revision_is_compacted() {
    let fixture = BulkFixture::new().await;
    for key in ["/app/a", "/app/b"] {
        fixture.put(key, "x").await;
    }
    let params = json!({"cluster": fixture.id(), "prefix": "/app/"});
    let plan = plan(&fixture, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    fixture.put("/app/b", "somebody was faster").await;
    let revision = i64::try_from(fixture.revision().await).expect("a revision");
    let client = fixture.etcd.client(0);
    let compacted = client.call(CALL_TIMEOUT, async |etcd| {
        etcd.kv_client().compact(revision, None).await?;
        Ok(())
    });
    compacted.await.expect("compacted");
    run_to_completion(&fixture, &plan).await;
    assert_eq!(fixture.value("/app/a").await, None);
    assert_eq!(fixture.value("/app/b").await.as_deref(), Some("somebody was faster"));
    assert_eq!(files(&fixture).await.remove(0).keys.0, 1, "what stays needs no way back");
}

#[tokio::test]
async fn bulk_operation_avoids_an_isolated_member() {
    let fixture = BulkFixture::with_cluster(EtcdCluster::start(3).await, |_| {}).await;
    fixture.put("/app/a", "x").await;
    fixture.etcd.isolate(0).await;
    until(SETTLE_TIMEOUT, "the first member knows that it is alone", async || {
        fixture.etcd.status(0).await.is_ok_and(|reply| reply.status.leader.is_none())
    })
    .await;
    fixture.etcd.leader_among(&[1, 2]).await;
    let params = json!({"cluster": fixture.id(), "prefix": "/app/"});
    let plan = plan(&fixture, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    run_to_completion(&fixture, &plan).await;
    let remaining = fixture.etcd.client(1).range(&Range::single("/app/a"), CALL_TIMEOUT).await.expect("a range");
    assert_eq!(remaining.pairs, []);
}

#[tokio::test]
async fn import_cancels_between_batches_and_rolls_back_its_writes() {
    const KEYS: usize = 20_000;
    let fixture = BulkFixture::new().await;
    fixture.put("/in/00000", "was there").await;
    let write = fixture.permit::<act::WriteKeys>(&Actor::cli(), fixture.cluster_scope()).await;
    let lines: String = (0..KEYS).map(|n| format!("{{\"key\":\"/in/{n:05}\",\"value\":\"new\"}}\n")).collect();
    let body = futures::stream::iter([Ok::<_, std::io::Error>(lines)]);
    let file = fixture.console.keys.store_key_file(&write, "f", Default::default(), body).await.expect("kept");
    let params = json!({"cluster": fixture.id(), "file": file.id, "mode": "overwrite"});
    let plan = plan(&fixture, &Actor::cli(), "import_keys", params).await.expect("a plan");
    let id = start(&fixture, &plan).await;

    // The first progress report precedes the second batch. Pausing etcd keeps the import from finishing before the
    // cancel.
    let second_batch = format!("/in/{BATCH_KEYS:05}");
    until(SETTLE_TIMEOUT, "the second batch is written", async || fixture.value(&second_batch).await.is_some()).await;
    fixture.etcd.member(0).pause();
    let view = fixture.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await;
    until_some(SETTLE_TIMEOUT, "the keys are being written", async || {
        let lines = fixture.console.operations.output(&view, &id, 0).await.expect("output");
        lines.iter().any(|line| line.step == 1 && line.progress.is_some()).then_some(())
    })
    .await;
    fixture.console.operations.apply_action(&Actor::cli(), &id, OperationAction::Cancel).await.expect("cancelled");
    fixture.etcd.member(0).resume();
    let detail = wait_until_inactive(&fixture, &id).await;
    assert_eq!((detail.summary.state, detail.steps[1]), (OperationState::Stuck, StepState::Stopped));
    assert!(
        detail.choices.contains(&OperationAction::Undo) && detail.choices.contains(&OperationAction::Retry),
        "{:?}",
        detail.choices
    );
    assert_eq!(fixture.value("/in/00000").await.as_deref(), Some("new"));
    assert_eq!(fixture.value(&format!("/in/{:05}", KEYS - 1)).await, None, "it did not come so far");

    fixture.console.operations.apply_action(&Actor::cli(), &id, OperationAction::Undo).await.expect("undone");
    assert_eq!(wait_until_inactive(&fixture, &id).await.summary.state, OperationState::RolledBack);
    assert_eq!(fixture.value("/in/00000").await.as_deref(), Some("was there"));
    assert_eq!(fixture.value("/in/00001").await, None);
}

#[tokio::test]
async fn copy_targets_are_the_clusters_with_writable_keys() {
    let fixture = BulkFixture::new().await;
    let targets = async |actor: &Actor| {
        let permit = fixture.permit::<act::ViewClusters>(actor, Scope::Global).await;
        let clusters = fixture.console.keys.writable_clusters(&permit).await.expect("clusters");
        clusters.into_iter().map(|(id, _)| id).collect::<Vec<_>>()
    };
    let rule =
        |write| KeyRule { cluster: None, prefix: "/a/".parse().expect("a key"), read: true, write, delete: false };
    assert_eq!(targets(&BulkFixture::actor(Role::Operator, vec![])).await, [fixture.id().clone()]);
    assert_eq!(targets(&BulkFixture::actor(Role::Operator, vec![rule(true)])).await, [fixture.id().clone()]);
    assert!(targets(&BulkFixture::actor(Role::Operator, vec![rule(false)])).await.is_empty());
    assert!(targets(&BulkFixture::actor(Role::Viewer, vec![])).await.is_empty());
}

#[tokio::test]
async fn copying_keys_to_another_prefix_saves_the_overwritten_values() {
    let fixture = BulkFixture::new().await;
    for n in 0..120 {
        fixture.put(&format!("/a/{n:03}"), &n.to_string()).await;
    }
    fixture.put("/b/000", "was there").await;
    let params = json!({
        "cluster": fixture.id(), "from": fixture.id(), "prefix": "/a/", "to_prefix": "/b/", "mode": "overwrite",
    });
    let plan = plan(&fixture, &Actor::cli(), "copy_keys", params).await.expect("a plan");
    run_to_completion(&fixture, &plan).await;
    assert_eq!(fixture.value("/b/000").await.as_deref(), Some("0"));
    assert_eq!(fixture.value("/b/119").await.as_deref(), Some("119"));
    assert_eq!(fixture.value("/a/119").await.as_deref(), Some("119"));
    let reasons: Vec<(String, u64)> = files(&fixture)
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
async fn masked_values_are_not_copied_to_an_unmasked_prefix() {
    let fixture = BulkFixture::new().await;
    fixture.put("/registry/pods/a", "a pod").await;
    let copy = async |prefix: &str, to: &str| {
        let params =
            json!({"cluster": fixture.id(), "from": fixture.id(), "prefix": prefix, "to_prefix": to, "mode": "skip"});
        plan(&fixture, &Actor::cli(), "copy_keys", params).await
    };
    assert!(copy("/registry/", "/old/").await.is_ok(), "there are none yet");
    fixture.put("/registry/secrets/a", "hush").await;
    for prefix in ["/registry/", "/registry/secrets/"] {
        let problem = copy(prefix, "/old/").await.expect_err("a masked value");
        assert!(
            problem.message_for("to_prefix").is_some_and(|message| message.contains("has masked values")),
            "{problem:?}"
        );
    }
    assert!(copy("/registry/secrets/", "/registry/secrets/old/").await.is_ok());

    let old_revision = fixture.revision().await;
    fixture.etcd.client(0).canary_delete(b"/registry/secrets/a", CALL_TIMEOUT).await.expect("deleted");
    let mut params = copy("/registry/", "/old/").await.expect("there are none any more").params;
    params["revision"] = json!(old_revision.to_string());
    let problem = plan(&fixture, &Actor::cli(), "copy_keys", params).await.expect_err("there was one then");
    assert!(
        problem.message_for("to_prefix").is_some_and(|message| message.contains("has masked values")),
        "{problem:?}"
    );
}

#[tokio::test]
async fn bulk_plan_requires_permission_for_every_key() {
    let fixture = BulkFixture::new().await;
    fixture.put("/app/a", "x").await;
    fixture.put("/other/hidden", "x").await;
    let rule =
        KeyRule { cluster: None, prefix: "/app/".parse().expect("a key"), read: true, write: true, delete: true };
    let anna = BulkFixture::actor(Role::Operator, vec![rule]);
    let is_forbidden = async |kind: &str, params: Value| match plan(&fixture, &anna, kind, params).await {
        Err(problem) => problem.kind == ProblemKind::Forbidden && !format!("{problem:?}").contains("hidden"),
        Ok(_) => false,
    };
    let id = fixture.id();
    assert!(is_forbidden("delete_keys", json!({"cluster": id, "prefix": "/"})).await);
    let copy = |to: &str| json!({"cluster": id, "from": id, "prefix": "/app/", "to_prefix": to, "mode": "skip"});
    assert!(is_forbidden("copy_keys", copy("/other/")).await);
    let write_permit = fixture.permit::<act::WriteKeys>(&Actor::cli(), fixture.cluster_scope()).await;
    let text = "{\"key\":\"/other/hidden\",\"value\":\"y\"}\n";
    let body = futures::stream::iter([Ok::<_, std::io::Error>(text)]);
    let file = fixture.console.keys.store_key_file(&write_permit, "f", Default::default(), body).await.expect("kept");
    assert!(is_forbidden("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})).await);
    let audit = fixture.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await;
    let audit =
        format!("{:?}", fixture.console.audit.audit_page(&audit, None, 200).await.expect("the audit log").events);
    assert!(audit.contains("key.import") && !audit.contains("/other/hidden"), "{audit}");
    assert!(plan(&fixture, &anna, "copy_keys", copy("/app/copy/")).await.is_ok());
    assert!(plan(&fixture, &anna, "delete_keys", json!({"cluster": id, "prefix": "/app/"})).await.is_ok());
}

#[tokio::test]
async fn bulk_operations_are_audited_and_hide_key_names_from_restricted_users() {
    let fixture = BulkFixture::new().await;
    for key in ["/pay/roll", "/pay/slip", "/app/a"] {
        fixture.put(key, "x").await;
    }
    let id = fixture.id();
    let write = fixture.permit::<act::WriteKeys>(&Actor::cli(), fixture.cluster_scope()).await;
    let body = futures::stream::iter([Ok::<_, std::io::Error>("{\"key\":\"/pay/new\",\"value\":\"y\"}\n")]);
    let file = fixture.console.keys.store_key_file(&write, "f", Default::default(), body).await.expect("kept");
    let operations = [
        ("copy_keys", json!({"cluster": id, "from": id, "prefix": "/pay/", "to_prefix": "/old/pay/", "mode": "skip"})),
        ("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})),
        ("delete_keys", json!({"cluster": id, "prefix": "/pay/"})),
    ];
    let mut ids = Vec::new();
    for (kind, params) in operations {
        let plan = plan(&fixture, &Actor::cli(), kind, params).await.expect("a plan");
        ids.push(run_to_completion(&fixture, &plan).await.summary.id);
    }
    let rows = async |actor: &Actor| {
        let permit = fixture.permit::<act::ViewAudit>(actor, Scope::Global).await;
        let page = fixture.console.audit.audit_page(&permit, None, 200).await.expect("the trail");
        let mut rows: Vec<_> = page.events.into_iter().map(|row| (row.action, row.object, row.detail)).collect();
        rows.reverse();
        rows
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

    let rule = |prefix: &str| KeyRule {
        cluster: None,
        prefix: prefix.parse().expect("a key"),
        read: true,
        write: true,
        delete: true,
    };
    let anna = BulkFixture::actor(Role::Operator, vec![rule("/app/")]);
    let anna_rows = rows(&anna).await;
    assert!(anna_rows.iter().any(|(action, object, _)| action == "key.delete_prefix" && object.is_empty()));
    assert!(!format!("{anna_rows:?}").contains("/pay/"), "{anna_rows:#?}");
    let view = fixture.permit::<act::ViewOperations>(&anna, Scope::Global).await;
    let list = fixture.console.operations.operations(&view, None, None, 50).await.expect("operations");
    assert!(list.len() >= 3 && !format!("{list:?}").contains("/pay/"), "{list:#?}");
    for id in &ids {
        let operation = fixture.console.operations.operation(&view, id).await.expect("the operation");
        let output = fixture.console.operations.output(&view, id, 0).await.expect("output");
        assert!(!output.is_empty() && operation.steps.len() == operation.plan.steps.len());
        let serialized = serde_json::to_string(&(&operation, &output)).expect("json");
        assert!(!serialized.contains("/pay") && serialized.contains("your key rules restrict"), "{serialized}");
    }
    let bert = BulkFixture::actor(Role::Viewer, vec![rule("/pay/")]);
    let view = fixture.permit::<act::ViewOperations>(&bert, Scope::Global).await;
    let operation = fixture.console.operations.operation(&view, &ids[2]).await.expect("the operation");
    assert!(operation.plan.checks.iter().any(|check| check.message.contains("/pay/roll")), "all of it is his to see");

    let settings = KeySettings { hash_in_audit: true, ..KeySettings::default() };
    let manage = fixture.permit::<act::ManageKeys>(&Actor::cli(), fixture.cluster_scope()).await;
    fixture.console.keys.set_key_settings(&manage, &settings).await.expect("set");
    let params = json!({"cluster": id, "prefix": "/old/"});
    let plan = plan(&fixture, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    run_to_completion(&fixture, &plan).await;
    let last = rows(&Actor::cli()).await.into_iter().rfind(|(action, ..)| action == "key.delete_prefix");
    let hash = "0da8bba3f971e84a1cb42935a03959b06879abcffc01c472d41030227bb19cf7";
    assert_eq!(last.map(|(_, object, _)| object), Some(format!("orders sha256:{hash}")));
}
