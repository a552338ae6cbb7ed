//! Operations on many keys by a whole console over real etcd processes: what is kept, what is changed, what is taken back, what
//! is left alone because somebody was faster.

use crate::bulk_stage::Stage;
use quorate_core::{Actor, act};
use quorate_domain::{
    OperationId, Problem, ProblemKind, Role, Scope,
    keys::{KeyFile, KeyRule, KeySettings},
    operation::{Choice, OperationDetail, OperationState, StepState},
    plan::{PlanRequest, PlanView, StartOutcome, StartRequest},
};
use quorate_etcd::Range;
use quorate_keys::bulk::BATCH_KEYS;
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE},
    until::{until, until_some},
};
use serde_json::{Value, json};

async fn plan(stage: &Stage, actor: &Actor, kind: &str, params: Value) -> Result<PlanView, Problem> {
    let permit = stage.console.operations.permit_run(actor, kind, &params).await.map_err(Problem::from)?;
    stage.console.operations.plan(&permit, PlanRequest { kind: kind.into(), params }).await.map_err(Problem::from)
}

async fn start(stage: &Stage, plan: &PlanView) -> OperationId {
    let permit = stage.console.operations.permit_run(&Actor::cli(), &plan.kind, &plan.params).await.expect("a permit");
    let request = StartRequest {
        kind: plan.kind.clone(),
        params: plan.params.clone(),
        digest: plan.digest.clone(),
        confirm: plan.confirm.clone(),
        reason: None,
    };
    match stage.console.operations.start(&permit, request).await.expect("started") {
        StartOutcome::Started { operation } => operation,
        other => panic!("the plan is the same, and nobody else is asked: {other:?}"),
    }
}

async fn ended(stage: &Stage, id: &OperationId) -> OperationDetail {
    let permit = stage.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await;
    let detail = until_some(PATIENCE, "the operation rests", async || {
        let detail = stage.console.operations.operation(&permit, id).await.expect("the operation");
        (!detail.summary.state.active()).then_some(detail)
    });
    detail.await
}

async fn done(stage: &Stage, plan: &PlanView) -> OperationDetail {
    assert!(plan.startable(), "{:?}", plan.checks);
    let detail = ended(stage, &start(stage, plan).await).await;
    assert_eq!(detail.summary.state, OperationState::Done, "{}", detail.summary.reason);
    detail
}

async fn files(stage: &Stage) -> Vec<KeyFile> {
    let permit = stage.permit::<act::WriteKeys>(&Actor::cli(), stage.cluster()).await;
    stage.console.keys.key_files(&permit).await.expect("files")
}

#[tokio::test]
async fn a_prefix_goes_but_for_what_was_written_after_the_review_and_comes_back_from_the_kept_file() {
    let stage = Stage::raise().await;
    for n in 0..250 {
        stage.put(&format!("/app/{n:03}"), &format!("value of {n}")).await;
    }
    stage.put("/apple", "stays").await;
    let params = json!({"cluster": stage.id(), "prefix": "/app/"});
    let plan = plan(&stage, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    assert!(plan.checks.iter().any(|check| check.answer.contains("/app/000")), "{:?}", plan.checks);
    let told = serde_json::to_string(&plan).expect("json");
    assert!(!told.contains("value of"), "a plan holds no value");
    stage.put("/app/007", "somebody was faster").await;
    let detail = done(&stage, &plan).await;
    let by_hand = |plan: &PlanView| plan.runbook.contains("\necho 'Run manually");
    assert!(by_hand(&plan) && !by_hand(&detail.plan), "what is done is not left to do: {}", detail.plan.runbook);
    assert_eq!(stage.value("/app/006").await, None);
    assert_eq!(stage.value("/app/007").await.as_deref(), Some("somebody was faster"));
    assert_eq!(stage.value("/apple").await.as_deref(), Some("stays"));
    assert!(
        detail.output.iter().any(|line| line.text.contains("1 skipped (changed in the meantime)")),
        "{:?}",
        detail.output
    );
    assert!(!detail.output.iter().any(|line| line.text.contains("value of")), "nor does its output");

    let kept = files(&stage).await.remove(0);
    assert_eq!((kept.keys.0, kept.why), (250, format!("before delete_keys {}", detail.summary.id)));
    let params = json!({"cluster": stage.id(), "file": kept.id, "mode": "skip"});
    let back = self::plan(&stage, &Actor::cli(), "import_keys", params).await.expect("a plan");
    done(&stage, &back).await;
    assert_eq!(stage.value("/app/249").await.as_deref(), Some("value of 249"));
    assert_eq!(stage.value("/app/007").await.as_deref(), Some("somebody was faster"), "what is there stays");
}

#[tokio::test]
async fn what_was_reviewed_goes_although_etcd_has_compacted_that_revision_away() {
    let stage = Stage::raise().await;
    for key in ["/app/a", "/app/b"] {
        stage.put(key, "x").await;
    }
    let params = json!({"cluster": stage.id(), "prefix": "/app/"});
    let plan = plan(&stage, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    stage.put("/app/b", "somebody was faster").await;
    let now = i64::try_from(stage.revision().await).expect("a revision");
    let client = stage.etcd.client(0);
    let compacted = client.call(CALL, async |etcd| {
        etcd.kv_client().compact(now, None).await?;
        Ok(())
    });
    compacted.await.expect("compacted");
    done(&stage, &plan).await;
    assert_eq!(stage.value("/app/a").await, None);
    assert_eq!(stage.value("/app/b").await.as_deref(), Some("somebody was faster"));
    assert_eq!(files(&stage).await.remove(0).keys.0, 1, "what stays needs no way back");
}

#[tokio::test]
async fn a_member_that_is_cut_off_from_its_peers_is_not_asked_while_others_follow_a_leader() {
    let stage = Stage::over(EtcdCluster::start(3).await, |_| {}).await;
    stage.put("/app/a", "x").await;
    stage.etcd.isolate(0).await;
    until(PATIENCE, "the first member knows that it is alone", async || {
        stage.etcd.status(0).await.is_ok_and(|reply| reply.status.leader.is_none())
    })
    .await;
    stage.etcd.leader_among(&[1, 2]).await;
    let params = json!({"cluster": stage.id(), "prefix": "/app/"});
    let plan = plan(&stage, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    done(&stage, &plan).await;
    let left = stage.etcd.client(1).range(&Range::of("/app/a"), CALL).await.expect("a range");
    assert_eq!(left.pairs, []);
}

#[tokio::test]
async fn an_import_stops_between_two_batches_and_its_undo_takes_back_what_it_wrote() {
    const KEYS: usize = 20_000;
    let stage = Stage::raise().await;
    stage.put("/in/00000", "was there").await;
    let write = stage.permit::<act::WriteKeys>(&Actor::cli(), stage.cluster()).await;
    let lines: String = (0..KEYS).map(|n| format!("{{\"key\":\"/in/{n:05}\",\"value\":\"new\"}}\n")).collect();
    let body = futures::stream::iter([Ok::<_, std::io::Error>(lines)]);
    let file = stage.console.keys.keep_key_file(&write, "f", Default::default(), body).await.expect("kept");
    let params = json!({"cluster": stage.id(), "file": file.id, "mode": "overwrite"});
    let plan = plan(&stage, &Actor::cli(), "import_keys", params).await.expect("a plan");
    let id = start(&stage, &plan).await;

    // The first progress report precedes the second batch. Pausing etcd keeps the import from finishing before the cancel.
    let second_batch = format!("/in/{BATCH_KEYS:05}");
    until(PATIENCE, "the second batch is written", async || stage.value(&second_batch).await.is_some()).await;
    stage.etcd.member(0).pause();
    let view = stage.permit::<act::ViewOperations>(&Actor::cli(), Scope::Global).await;
    until_some(PATIENCE, "the keys are being written", async || {
        let lines = stage.console.operations.output(&view, &id, 0).await.expect("output");
        lines.iter().any(|line| line.step == 1 && line.progress.is_some()).then_some(())
    })
    .await;
    stage.console.operations.steer(&Actor::cli(), &id, Choice::Cancel).await.expect("cancelled");
    stage.etcd.member(0).resume();
    let detail = ended(&stage, &id).await;
    assert_eq!((detail.summary.state, detail.steps[1]), (OperationState::Stuck, StepState::Stopped));
    assert!(detail.choices.contains(&Choice::Undo) && detail.choices.contains(&Choice::Retry), "{:?}", detail.choices);
    assert_eq!(stage.value("/in/00000").await.as_deref(), Some("new"));
    assert_eq!(stage.value(&format!("/in/{:05}", KEYS - 1)).await, None, "it did not come so far");

    stage.console.operations.steer(&Actor::cli(), &id, Choice::Undo).await.expect("undone");
    assert_eq!(ended(&stage, &id).await.summary.state, OperationState::Unwound);
    assert_eq!(stage.value("/in/00000").await.as_deref(), Some("was there"));
    assert_eq!(stage.value("/in/00001").await, None);
}

#[tokio::test]
async fn clusters_to_copy_to_are_those_with_keys_that_may_be_written() {
    let stage = Stage::raise().await;
    let targets = async |actor: &Actor| {
        let permit = stage.permit::<act::ViewClusters>(actor, Scope::Global).await;
        let all = stage.console.keys.clusters_to_write(&permit).await.expect("clusters");
        all.into_iter().map(|(id, _)| id).collect::<Vec<_>>()
    };
    let rule =
        |write| KeyRule { cluster: None, prefix: "/a/".parse().expect("a key"), read: true, write, delete: false };
    assert_eq!(targets(&Stage::somebody(Role::Operator, vec![])).await, [stage.id().clone()]);
    assert_eq!(targets(&Stage::somebody(Role::Operator, vec![rule(true)])).await, [stage.id().clone()]);
    assert!(targets(&Stage::somebody(Role::Operator, vec![rule(false)])).await.is_empty());
    assert!(targets(&Stage::somebody(Role::Viewer, vec![])).await.is_empty());
}

#[tokio::test]
async fn keys_are_copied_to_another_prefix_and_what_was_there_is_kept() {
    let stage = Stage::raise().await;
    for n in 0..120 {
        stage.put(&format!("/a/{n:03}"), &n.to_string()).await;
    }
    stage.put("/b/000", "was there").await;
    let params = json!({
        "cluster": stage.id(), "from": stage.id(), "prefix": "/a/", "to_prefix": "/b/", "mode": "overwrite",
    });
    let plan = plan(&stage, &Actor::cli(), "copy_keys", params).await.expect("a plan");
    done(&stage, &plan).await;
    assert_eq!(stage.value("/b/000").await.as_deref(), Some("0"));
    assert_eq!(stage.value("/b/119").await.as_deref(), Some("119"));
    assert_eq!(stage.value("/a/119").await.as_deref(), Some("119"));
    let whys: Vec<(String, u64)> = files(&stage)
        .await
        .into_iter()
        .map(|file| (file.why.split(' ').take(2).collect::<Vec<_>>().join(" "), file.keys.0))
        .collect();
    assert!(whys.contains(&("before copy_keys".into(), 1)) && whys.contains(&("taken by".into(), 120)), "{whys:?}");
}

#[tokio::test]
async fn masked_values_are_not_copied_to_where_everybody_reads_them() {
    let stage = Stage::raise().await;
    stage.put("/registry/pods/a", "a pod").await;
    let copy = async |prefix: &str, to: &str| {
        let params =
            json!({"cluster": stage.id(), "from": stage.id(), "prefix": prefix, "to_prefix": to, "mode": "skip"});
        plan(&stage, &Actor::cli(), "copy_keys", params).await
    };
    assert!(copy("/registry/", "/old/").await.is_ok(), "there are none yet");
    stage.put("/registry/secrets/a", "hush").await;
    for prefix in ["/registry/", "/registry/secrets/"] {
        let refused = copy(prefix, "/old/").await.expect_err("a masked value");
        assert!(refused.message_for("to_prefix").is_some_and(|why| why.contains("has masked values")), "{refused:?}");
    }
    assert!(copy("/registry/secrets/", "/registry/secrets/old/").await.is_ok());

    let then = stage.revision().await;
    stage.etcd.client(0).canary_delete(b"/registry/secrets/a", CALL).await.expect("deleted");
    let mut params = copy("/registry/", "/old/").await.expect("there are none any more").params;
    params["revision"] = json!(then.to_string());
    let refused = plan(&stage, &Actor::cli(), "copy_keys", params).await.expect_err("there was one then");
    assert!(refused.message_for("to_prefix").is_some_and(|why| why.contains("has masked values")), "{refused:?}");
}

#[tokio::test]
async fn whoever_may_not_do_it_with_every_key_gets_no_plan() {
    let stage = Stage::raise().await;
    stage.put("/app/a", "x").await;
    stage.put("/other/hidden", "x").await;
    let rule =
        KeyRule { cluster: None, prefix: "/app/".parse().expect("a key"), read: true, write: true, delete: true };
    let anna = Stage::somebody(Role::Operator, vec![rule]);
    let refused = async |kind: &str, params: Value| match plan(&stage, &anna, kind, params).await {
        Err(problem) => problem.kind == ProblemKind::Forbidden && !format!("{problem:?}").contains("hidden"),
        Ok(_) => false,
    };
    let id = stage.id();
    assert!(refused("delete_keys", json!({"cluster": id, "prefix": "/"})).await);
    let copy = |to: &str| json!({"cluster": id, "from": id, "prefix": "/app/", "to_prefix": to, "mode": "skip"});
    assert!(refused("copy_keys", copy("/other/")).await);
    let all = stage.permit::<act::WriteKeys>(&Actor::cli(), stage.cluster()).await;
    let text = "{\"key\":\"/other/hidden\",\"value\":\"y\"}\n";
    let body = futures::stream::iter([Ok::<_, std::io::Error>(text)]);
    let file = stage.console.keys.keep_key_file(&all, "f", Default::default(), body).await.expect("kept");
    assert!(refused("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})).await);
    let audit = stage.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await;
    let audit = format!("{:?}", stage.console.audit.audit_page(&audit, None, 200).await.expect("the audit log").events);
    assert!(audit.contains("key.import") && !audit.contains("/other/hidden"), "{audit}");
    assert!(plan(&stage, &anna, "copy_keys", copy("/app/copy/")).await.is_ok());
    assert!(plan(&stage, &anna, "delete_keys", json!({"cluster": id, "prefix": "/app/"})).await.is_ok());
}

#[tokio::test]
async fn the_trail_says_which_keys_many_were_and_whoever_may_not_see_them_reads_their_names_nowhere() {
    let stage = Stage::raise().await;
    for key in ["/pay/roll", "/pay/slip", "/app/a"] {
        stage.put(key, "x").await;
    }
    let id = stage.id();
    let write = stage.permit::<act::WriteKeys>(&Actor::cli(), stage.cluster()).await;
    let body = futures::stream::iter([Ok::<_, std::io::Error>("{\"key\":\"/pay/new\",\"value\":\"y\"}\n")]);
    let file = stage.console.keys.keep_key_file(&write, "f", Default::default(), body).await.expect("kept");
    let works = [
        ("copy_keys", json!({"cluster": id, "from": id, "prefix": "/pay/", "to_prefix": "/old/pay/", "mode": "skip"})),
        ("import_keys", json!({"cluster": id, "file": file.id, "mode": "skip"})),
        ("delete_keys", json!({"cluster": id, "prefix": "/pay/"})),
    ];
    let mut ids = Vec::new();
    for (kind, params) in works {
        let plan = plan(&stage, &Actor::cli(), kind, params).await.expect("a plan");
        ids.push(done(&stage, &plan).await.summary.id);
    }
    let rows = async |actor: &Actor| {
        let permit = stage.permit::<act::ViewAudit>(actor, Scope::Global).await;
        let page = stage.console.audit.audit_page(&permit, None, 200).await.expect("the trail");
        let mut rows: Vec<_> = page.events.into_iter().map(|row| (row.action, row.object, row.detail)).collect();
        rows.reverse();
        rows
    };
    let expected = [
        ("key.copy", "orders /old/pay/", format!("{}, from orders /pay/", ids[0])),
        ("key.import", "orders /pay/", ids[1].to_string()),
        ("key.delete_prefix", "orders /pay/", ids[2].to_string()),
    ];
    let all = rows(&Actor::cli()).await;
    for (action, object, detail) in expected {
        assert!(all.contains(&(action.to_owned(), object.to_owned(), detail)), "{action}: {all:#?}");
    }

    let rule = |prefix: &str| KeyRule {
        cluster: None,
        prefix: prefix.parse().expect("a key"),
        read: true,
        write: true,
        delete: true,
    };
    let anna = Stage::somebody(Role::Operator, vec![rule("/app/")]);
    let hers = rows(&anna).await;
    assert!(hers.iter().any(|(action, object, _)| action == "key.delete_prefix" && object.is_empty()));
    assert!(!format!("{hers:?}").contains("/pay/"), "{hers:#?}");
    let view = stage.permit::<act::ViewOperations>(&anna, Scope::Global).await;
    let list = stage.console.operations.operations(&view, None, None, 50).await.expect("operations");
    assert!(list.len() >= 3 && !format!("{list:?}").contains("/pay/"), "{list:#?}");
    for id in &ids {
        let whole = stage.console.operations.operation(&view, id).await.expect("the operation");
        let output = stage.console.operations.output(&view, id, 0).await.expect("output");
        assert!(!output.is_empty() && whole.steps.len() == whole.plan.steps.len());
        let told = serde_json::to_string(&(&whole, &output)).expect("json");
        assert!(!told.contains("/pay") && told.contains("your key rules restrict"), "{told}");
    }
    let bert = Stage::somebody(Role::Viewer, vec![rule("/pay/")]);
    let view = stage.permit::<act::ViewOperations>(&bert, Scope::Global).await;
    let whole = stage.console.operations.operation(&view, &ids[2]).await.expect("the operation");
    assert!(whole.plan.checks.iter().any(|check| check.answer.contains("/pay/roll")), "all of it is his to see");

    let settings = KeySettings { hash_in_audit: true, ..KeySettings::default() };
    let manage = stage.permit::<act::ManageKeys>(&Actor::cli(), stage.cluster()).await;
    stage.console.keys.set_key_settings(&manage, &settings).await.expect("set");
    let params = json!({"cluster": id, "prefix": "/old/"});
    let plan = plan(&stage, &Actor::cli(), "delete_keys", params).await.expect("a plan");
    done(&stage, &plan).await;
    let last = rows(&Actor::cli()).await.into_iter().rfind(|(action, ..)| action == "key.delete_prefix");
    let hash = "0da8bba3f971e84a1cb42935a03959b06879abcffc01c472d41030227bb19cf7";
    assert_eq!(last.map(|(_, object, _)| object), Some(format!("orders sha256:{hash}")));
}
