//! Reading member logs from the hosts' journals, with cursors and explanations of known errors.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn systemd_journal_api_returns_lines_after_a_cursor_and_explains_etcd_errors() {
    let env = LabEnv::new(3).await;
    env.install().await;
    let id = text(&env.app.get("/clusters").await[0]["id"]);
    let hosts = env.lab.hosts();
    let journals = async |query: &str| env.app.get(&format!("/clusters/{id}/journals{query}")).await;
    let lines = |journal: &Value| journal["lines"].as_array().expect("lines").clone();

    let initial = journals("").await;
    for host in hosts {
        let member_journal = initial.find_by("member", &host.name);
        assert!(member_journal["problem"].is_null(), "{member_journal}");
        let ready = lines(member_journal).into_iter().find(|line| line["text"] == "ready to serve client requests");
        assert_eq!(ready.expect("readiness line")["level"], "info");
    }

    // A member without data whose cluster state is `new`: etcd refuses to start, and the console explains the error.
    let broken = &hosts[2];
    let member_journal = journals(&format!("?member={}", broken.name)).await;
    let cursor = text(&member_journal[0]["cursor"]);
    let break_script = "systemctl stop etcd; rm -rf /var/lib/etcd/member; \
                 sed -i 's/^initial-cluster-state.*/initial-cluster-state: new/' /etc/etcd/etcd.conf; \
                 systemctl start --no-block etcd";
    env.lab.exec(broken, break_script).await;
    // Match the specific error, because on a loaded machine it is preceded by slow-request warnings, which have
    // explanations too.
    let is_refusal = |line: &Value| line.to_string().contains("already been bootstrapped");
    let mut after_cursor = Value::Null;
    until(TIMEOUT, "the start failure is explained", async || {
        after_cursor = journals(&format!("?member={}&after={}", broken.name, percent_encode(&cursor))).await;
        lines(&after_cursor[0]).iter().any(|line| is_refusal(line) && !line["explanation"].is_null())
    })
    .await;
    let new_lines = lines(&after_cursor[0]);
    assert!(
        new_lines.iter().all(|line| !lines(&member_journal[0]).contains(line)),
        "the cursor must exclude earlier lines"
    );
    let explained =
        new_lines.iter().find(|line| is_refusal(line) && !line["explanation"].is_null()).expect("explanation");
    assert_eq!(explained["explanation"]["remedy"], "replace_member");
    assert!(new_lines.iter().any(|line| text(&line["text"]).contains("Stopped etcd")), "systemd's lines are missing");

    env.lab.kill(broken).await;
    let after_power_loss = journals("?lines=1").await;
    for journal in after_power_loss.items() {
        let is_down = journal["member"] == broken.name;
        assert_eq!(lines(journal).len(), usize::from(!is_down), "{journal}");
        assert_eq!(journal["problem"].is_null(), !is_down, "{journal}");
    }
}

fn percent_encode(text: &str) -> String {
    text.replace('%', "%25").replace('=', "%3D").replace(';', "%3B").replace('&', "%26").replace('+', "%2B")
}
