//! The acceptance of a rollback's loss, through the API and `ctl`.

use super::Fixture;
use crate::support::{assert_contains_all, send_json};
use quorate_domain::OperationId;
use quorate_domain::operations::{LogKind, OperationKind};
use quorate_operations::Plan;
use quorate_operations::engine::render::plan_view;
use quorate_operations::plan::effect::{Effect, LaneLocation, ReversibleActions};
use quorate_operations::plan::{Lane, Step};
use quorate_store::NewOperation;
use reqwest::{Method, StatusCode};
use serde_json::json;

const HARM: &str = "A rollback deletes 1 claim.";

impl Fixture {
    /// Stores an operation whose only step has failed. Its rollback action needs no cluster.
    async fn paused_operation(&self, harm: Option<&str>) -> OperationId {
        let notice = Effect::Notice { text: "Rolled back.".into() };
        let work = ReversibleActions { actions: Vec::new(), undo: vec![notice.into()] };
        let plan = Plan {
            steps: vec![Step::new("restore", "Restore", vec![Lane::new(LaneLocation::Console, work)])],
            rollback_harm: harm.map(str::to_owned),
            ..Plan::new(OperationKind::UndoChanges, "Restore shop".into(), json!({}))
        };
        let (id, now) = (OperationId::from_random([1; 10]), self.app.console.now());
        let row = NewOperation {
            id: id.clone(),
            kind: plan.kind.clone(),
            kind_version: plan.kind_version,
            class: plan.class,
            title: plan.title.clone(),
            cluster: None,
            cluster_name: String::new(),
            actor: "ada".into(),
            approved_by: String::new(),
            plan_json: json!(plan).to_string(),
            view_json: json!(plan_view(&plan)).to_string(),
            step_count: 1,
            other_clusters: Vec::new(),
            hosts: Vec::new(),
            started_at: now,
        };

        let store = self.app.open_store().await;
        let mut tx = store.begin().await.expect("begins");
        tx.insert_operation(&row).await.expect("inserted");
        for kind in [LogKind::Started, LogKind::Failed] {
            tx.append_log(&id, 0, kind, "", now).await.expect("appended");
        }
        tx.commit().await.expect("commits");
        id
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_with_a_loss_needs_its_acceptance_which_is_audited() {
    let fixture = Fixture::new().await;
    let (api, ctl, id) = (&fixture.api, &fixture.ctl, fixture.paused_operation(Some(HARM)).await);
    let path = format!("/operations/{id}/undo");
    assert_eq!(api.get(&format!("/operations/{id}")).await["plan"]["rollback_harm"], HARM);

    let (status, problem) = send_json(api.request(Method::POST, &path)).await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert_contains_all(&problem.to_string(), &[HARM, "accept=rollback_loss"]);
    for body in [json!({"accept": ["bump"]}), json!({"accept": true}), json!({"force": true})] {
        assert_eq!(api.try_post(&path, body).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    }

    let rollback = format!("operation rollback {id} --yes");
    assert_contains_all(&ctl.run(3, &rollback).await.1, &[HARM, "(--accept rollback_loss)"]);
    assert_eq!(ctl.json(0, &format!("{rollback} --accept rollback_loss")).await["state"], "unwound");
    assert_contains_all(&fixture.app.audit_log().await.join("\n"), &["Restore shop (accepted: rollback_loss)"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_without_a_loss_needs_no_request_body() {
    let fixture = Fixture::new().await;
    let id = fixture.paused_operation(None).await;
    let (status, summary) = send_json(fixture.api.request(Method::POST, &format!("/operations/{id}/undo"))).await;
    assert_eq!(status, StatusCode::OK, "{summary}");
}
