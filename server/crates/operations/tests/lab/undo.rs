//! Rollback of a step whose background job was still running when the console lost track of it.

use super::fixture::{LabFixture, OPERATION_TIMEOUT};
use futures::FutureExt;
use futures::future::ready;
use quorate_domain::{HostId, OperationId};
use quorate_operations::engine::executor::{Executor, LaneWork, StepContext};
use quorate_operations::plan::Lane;
use quorate_operations::plan::effect::{LaneLocation, Run};
use quorate_operations::plan::steps::ReversibleActions;
use quorate_remote::{Command, JobState};
use quorate_testkit::until::until;
use std::sync::Arc;
use tokio::sync::Notify;

/// Simulates a slow package installation.
const SLOW_JOB_SCRIPT: &str = "while [ ! -e /srv/go-on ]; do sleep 0.05; done; touch /srv/late";

#[tokio::test(flavor = "multi_thread")]
async fn rollback_waits_for_a_running_job_and_reverts_its_changes() {
    let fixture = LabFixture::new(1, 1).await;
    let (number, name) = (fixture.lab.hosts()[0].number, fixture.lab.hosts()[0].name.clone());
    fixture
        .run_on_console_runtime(async move |engine, _| {
            let (planner, id) = (engine.planner().clone(), HostId::from_random([number; 10]));
            let host = planner.connect(&id, &name).await.expect("a connection");
            let job = Run::new(["/bin/sh", "-c", SLOW_JOB_SCRIPT]).with_timeout(60).as_job();
            let remove = Run::new(["rm", "-f", "/srv/late"]);
            let actions = ReversibleActions { actions: vec![job.into()], undo: vec![remove.into()] };
            let lane = Lane::new(LaneLocation::Host { id, name }, actions);
            let waiting = Arc::new(Notify::new());
            let notifier = waiting.clone();
            let step_context = StepContext {
                operation: OperationId::from_random([250; 10]),
                cluster: None,
                step: 0,
                output: Arc::new(move |_: &str, line: String, _| {
                    if line.starts_with("waiting: ") {
                        notifier.notify_one();
                    }
                }),
                cancelled: Arc::new(|| ready(false).boxed()),
            };
            let unit = format!("quorate-{}-0-0", step_context.operation);
            let job_running = until(OPERATION_TIMEOUT, "the job runs", async || {
                host.job_state(&unit).await.is_ok_and(|state| state == JobState::Running)
            });
            tokio::select! {
                result = planner.run(&step_context, &lane.location, LaneWork::forward(&lane)) => panic!("the step ended before the job was released: {result:?}"),
                () = job_running => {}
            }
            tokio::select! {
                result = planner.run(&step_context, &lane.location, LaneWork::rollback(&lane)) => panic!("rollback did not wait for the job: {result:?}"),
                () = waiting.notified() => {}
            }
            host.run_ok(Command::new(["touch", "/srv/go-on"]).root()).await.expect("the job is released");
            planner.run(&step_context, &lane.location, LaneWork::rollback(&lane)).await.expect("rollback succeeds");
            let marker_check = host.run(Command::new(["test", "-e", "/srv/late"]).root()).await.expect("the command runs");
            assert_eq!(marker_check.status, 1, "rollback removed the job's file");
            assert_eq!(host.job_state(&unit).await.expect("the job state"), JobState::Absent);
        })
        .await;
}
