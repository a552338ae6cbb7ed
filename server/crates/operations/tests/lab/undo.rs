//! An undo, and what its step left running on a host when the console lost it.

use super::world::{PATIENCE, World};
use futures::{FutureExt, future::ready};
use quorate_domain::{HostId, OperationId};
use quorate_operations::{
    effect::{Place, Run},
    executor::{Executor, Task, Work},
    plan::Lane,
    steps::Part,
};
use quorate_remote::{Command, JobState};
use quorate_testkit::until::until;
use std::sync::Arc;
use tokio::sync::Notify;

/// Packages that arrive late, in small.
const LATE: &str = "while [ ! -e /srv/go-on ]; do sleep 0.05; done; touch /srv/late";

#[tokio::test(flavor = "multi_thread")]
async fn what_a_job_does_after_its_console_lost_it_is_taken_back_too() {
    let world = World::new(1, 1).await;
    let (number, name) = (world.lab.hosts()[0].number, world.lab.hosts()[0].name.clone());
    world
        .on_console(async move |engine, _| {
            let (planner, id) = (engine.planner().clone(), HostId::from_random([number; 10]));
            let host = planner.connect(&id, &name).await.expect("a connection");
            let job = Run::new(["/bin/sh", "-c", LATE]).within(60).as_job();
            let remove = Run::new(["rm", "-f", "/srv/late"]);
            let part = Part { actions: vec![job.into()], undo: vec![remove.into()] };
            let lane = Lane::at(Place::Host { id, name }, part);
            let waits = Arc::new(Notify::new());
            let told = waits.clone();
            let task = Task {
                operation: OperationId::from_random([250; 10]),
                cluster: None,
                step: 0,
                output: Arc::new(move |_: &str, line: String, _| {
                    if line.starts_with("waiting: ") {
                        told.notify_one();
                    }
                }),
                cancelled: Arc::new(|| ready(false).boxed()),
            };
            let unit = format!("quorate-{}-0-0", task.operation);
            let runs = until(PATIENCE, "the job runs", async || {
                host.job(&unit).await.is_ok_and(|state| state == JobState::Running)
            });
            tokio::select! {
                ended = planner.run(&task, &lane.place, Work::forward(&lane)) => panic!("it waits for the test: {ended:?}"),
                () = runs => {}
            }
            tokio::select! {
                ended = planner.run(&task, &lane.place, Work::back(&lane)) => panic!("it did not wait: {ended:?}"),
                () = waits.notified() => {}
            }
            host.run_ok(Command::new(["touch", "/srv/go-on"]).root()).await.expect("the job goes on");
            planner.run(&task, &lane.place, Work::back(&lane)).await.expect("undone");
            let late = host.run(Command::new(["test", "-e", "/srv/late"]).root()).await.expect("looked");
            assert_eq!(late.status, 1, "what came late is gone");
            assert_eq!(host.job(&unit).await.expect("asked"), JobState::Absent);
        })
        .await;
}
