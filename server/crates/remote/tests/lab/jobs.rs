//! Detached jobs run exactly once and survive everything except a host failure.

use super::support::*;
use quorate_remote::{Command, Host, JobSpec, JobStartOutcome, JobState, RemoteError};
use std::sync::Arc;

fn job_spec(unit: &str, argv: &[&str]) -> JobSpec {
    let argv = argv.iter().map(|arg| (*arg).to_owned()).collect();
    JobSpec { unit: format!("quorate-test-{unit}"), argv, deadline: 60 * SECOND, use_proxy: false }
}

async fn wait_for_job(host: &Arc<Host>, unit: &str) -> (i32, String) {
    let mut output = Vec::new();
    let end = host.wait_job(unit, 60 * SECOND, &mut |bytes| output.extend_from_slice(bytes)).await.expect("wait");
    let JobState::Exited(end) = end else { panic!("{end:?}") };
    (end.status, String::from_utf8_lossy(&output).into_owned())
}

async fn clear_job_with_retry(host: &Host, unit: &str) {
    until(10 * SECOND, "the unit is gone", async || host.clear_job(unit).await.is_ok()).await;
}

#[tokio::test]
async fn job_receives_literal_arguments_and_reports_its_output_and_exit_status() {
    let fixture = LabFixture::new(1).await;
    for user in ["root", "ops", "opspw"] {
        let host = fixture.host(0, user).await;
        let special_args = ["$HOME", "%n", "a\nb", "it's", "$(id)", "", "${x}", "\\"];
        let mut argv = vec!["sh", "-c", "printf '%s|' \"$@\"; id -u >&2; exit 7", "sh"];
        argv.extend(special_args);
        let spec = job_spec(&format!("literal-{user}"), &argv);
        clear_job_with_retry(&host, &spec.unit).await;
        assert_eq!(host.job_state(&spec.unit).await.expect("job"), JobState::Absent);
        assert_eq!(host.start_job(&spec).await.expect("start"), JobStartOutcome::Started);
        let (status, output) = wait_for_job(&host, &spec.unit).await;
        assert_eq!((status, output.as_str()), (7, format!("{}|0\n", special_args.join("|")).as_str()), "{user}");
        let JobState::Exited(end) = host.job_state(&spec.unit).await.expect("job") else { panic!("not ended") };
        assert_eq!((end.status, String::from_utf8_lossy(&end.output).into_owned()), (7, output));
        assert_eq!(host.start_job(&spec).await.expect("start"), JobStartOutcome::AlreadyStarted);
        clear_job_with_retry(&host, &spec.unit).await;
        assert_eq!(host.job_state(&spec.unit).await.expect("job"), JobState::Absent);
    }
}

#[tokio::test]
async fn a_job_outlives_the_console_and_is_never_started_twice() {
    let spec = job_spec(
        "outlives",
        &["sh", "-c", "echo ran >>/srv/outlives; while [ ! -e /srv/go-on ]; do sleep 0.05; done; echo done"],
    );
    let (fixture, host) = connected("ops").await;
    stdout_of(&host, sh("rm -f /srv/outlives /srv/go-on")).await;
    clear_job_with_retry(&host, &spec.unit).await;
    let starts = futures::future::join_all((0..6).map(|_| host.start_job(&spec))).await;
    let started = starts.into_iter().map(|s| s.expect("start")).filter(|s| *s == JobStartOutcome::Started).count();
    assert_eq!(started, 1);
    fixture.console.pool.close().await;
    drop(host);
    let console = TestConsole::new(&fixture.key).await;
    let host = console.host(&fixture.target(0, "ops")).await;
    assert_eq!(host.job_state(&spec.unit).await.expect("job"), JobState::Running);
    assert_eq!(host.start_job(&spec).await.expect("start"), JobStartOutcome::AlreadyStarted);
    let still_running = host.clear_job(&spec.unit).await.expect_err("the job is running");
    assert!(matches!(still_running, RemoteError::JobStillRunning { .. }), "{still_running}");
    let state_after_short_wait = host.wait_job(&spec.unit, SECOND / 2, &mut |_| {}).await.expect("wait");
    assert_eq!(state_after_short_wait, JobState::Running);
    stdout_of(&host, sh("touch /srv/go-on")).await;
    assert_eq!(wait_for_job(&host, &spec.unit).await, (0, "done\n".to_owned()));
    assert_eq!(host.start_job(&spec).await.expect("start"), JobStartOutcome::AlreadyStarted);
    assert_eq!(stdout_of(&host, sh("cat /srv/outlives")).await, "ran");
    clear_job_with_retry(&host, &spec.unit).await;
}

#[tokio::test]
async fn waiting_for_a_job_survives_a_broken_connection() {
    let (_fixture, host) = connected("root").await;
    let spec =
        job_spec("broken", &["sh", "-c", "i=0; while [ $i -lt 30 ]; do echo line $i; i=$((i+1)); sleep 0.1; done"]);
    clear_job_with_retry(&host, &spec.unit).await;
    host.start_job(&spec).await.expect("start");
    let disconnect = async {
        for _ in 0..3 {
            until(10 * SECOND, "the host is reachable", async || host.run(sh("true")).await.is_ok()).await;
            kill_connection(&host).await;
        }
    };
    let ((status, output), ()) = tokio::join!(wait_for_job(&host, &spec.unit), disconnect);
    let expected: String = (0..30).map(|i| format!("line {i}\n")).collect();
    assert_eq!((status, output), (0, expected));
    clear_job_with_retry(&host, &spec.unit).await;
}

#[tokio::test]
async fn job_is_killed_at_its_deadline() {
    let (_fixture, host) = connected("ops").await;
    let spec = JobSpec { deadline: SECOND / 2, ..job_spec("late", &["sleep", "300"]) };
    clear_job_with_retry(&host, &spec.unit).await;
    host.start_job(&spec).await.expect("start");
    assert_eq!(wait_for_job(&host, &spec.unit).await.0, 124);
    clear_job_with_retry(&host, &spec.unit).await;
}

#[tokio::test]
async fn job_ended_by_a_kill_or_reboot_is_reported_as_lost_and_not_restarted() {
    let (fixture, host) = connected("ops").await;
    let (killed, rebooted) = (job_spec("killed", &["sleep", "300"]), job_spec("rebooted", &["sleep", "300"]));
    for spec in [&killed, &rebooted] {
        host.start_job(spec).await.expect("start");
        assert_eq!(host.job_state(&spec.unit).await.expect("job"), JobState::Running);
    }
    stdout_of(&host, Command::new(["systemctl", "kill", "--signal=KILL", &killed.unit]).root()).await;
    let end = host.wait_job(&killed.unit, 30 * SECOND, &mut |_| {}).await.expect("wait");
    assert_eq!(end, JobState::Lost);
    let finished = job_spec("finished", &["true"]);
    host.start_job(&finished).await.expect("start");
    host.wait_job(&finished.unit, 30 * SECOND, &mut |_| {}).await.expect("wait");
    fixture.lab.kill(fixture.lab_host(0)).await;
    fixture.lab.start(fixture.lab_host(0)).await;
    until(30 * SECOND, "the host responds", async || host.run(Command::new(["true"])).await.is_ok()).await;
    assert_eq!(host.job_state(&rebooted.unit).await.expect("job"), JobState::Lost);
    assert_eq!(host.job_state(&finished.unit).await.expect("job"), JobState::Lost, "its files may be lost");
    assert_eq!(host.start_job(&rebooted).await.expect("start"), JobStartOutcome::AlreadyStarted);
    assert_eq!(host.job_state(&rebooted.unit).await.expect("job"), JobState::Lost);
    host.clear_job(&rebooted.unit).await.expect("clear");
    assert_eq!(host.job_state(&rebooted.unit).await.expect("job"), JobState::Absent);
}

#[tokio::test]
async fn new_jobs_use_their_own_directory_and_jobs_in_the_legacy_directory_are_still_found() {
    let fixture = LabFixture::new(1).await;
    let (host, lab_host) = (fixture.host(0, "ops").await, fixture.lab_host(0));
    let new = job_spec("new", &["true"]);
    host.start_job(&new).await.expect("start");
    assert_eq!(wait_for_job(&host, &new.unit).await.0, 0);
    assert_eq!(fixture.lab.exec(lab_host, "ls -d /var/lib/quorate*").await.trim(), "/var/lib/quorate-host");

    let old = job_spec("old", &["false"]);
    let dir = format!("/var/lib/quorate/jobs/{}", old.unit);
    fixture.lab.exec(lab_host, &format!("mkdir -p {dir} && echo 003 >{dir}/rc && echo done >{dir}/out")).await;
    assert_eq!(host.start_job(&old).await.expect("start"), JobStartOutcome::AlreadyStarted);
    assert!(matches!(host.job_state(&old.unit).await.expect("job"), JobState::Exited(end) if end.status == 3));
    assert_eq!(wait_for_job(&host, &old.unit).await, (3, "done\n".to_owned()));
    host.clear_job(&old.unit).await.expect("clear");
    assert_eq!(fixture.lab.exec(lab_host, "ls /var/lib/quorate/jobs").await, "");
}

#[tokio::test]
async fn a_download_job_gets_the_proxy_variables_of_the_login_and_leaves_no_password_behind() {
    let fixture = LabFixture::new(1).await;
    let (lab_host, proxy) = (fixture.lab_host(0), "http://u:proxy-password@127.0.0.1:9");
    fixture.lab.exec(lab_host, &format!("echo https_proxy={proxy} >>/etc/environment")).await;
    for user in ["root", "ops", "opspw"] {
        let host = fixture.host(0, user).await;
        for (use_proxy, expected) in [(true, proxy), (false, "")] {
            let name = format!("proxy-{user}-{use_proxy}");
            let spec = JobSpec { use_proxy, ..job_spec(&name, &["sh", "-c", "printf %s \"$https_proxy\""]) };
            host.start_job(&spec).await.expect("start");
            assert_eq!(wait_for_job(&host, &spec.unit).await, (0, expected.to_owned()), "{name}");
        }
    }
    let find_password_script =
        "grep -r --exclude=out proxy-password /var/lib/quorate-host; journalctl | grep proxy-password; true";
    assert_eq!(fixture.lab.exec(lab_host, find_password_script).await, "");
}
