//! Hosts that download etcd themselves. The plan reports hosts that cannot download it, and the download uses the SSH
//! user's proxy.

use super::{LabEnv, TIMEOUT};
use quorate_core::config::UPSTREAM_RELEASES;
use quorate_testkit::app::text;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn plan_reports_each_host_that_cannot_download_the_release() {
    let env = LabEnv::new(2).await;
    let hosts = env.lab.hosts();
    // Replace curl on both hosts, so that the test needs no network access.
    env.lab.fake_program(&hosts[0], "curl", "true").await;
    let failing_curl = "echo \"curl: (5) Unsupported proxy syntax in 'http://u:proxy-password@p:x'\" >&2; exit 5";
    env.lab.fake_program(&hosts[1], "curl", failing_curl).await;
    let params = env.install_params_with(&json!({"download_url": UPSTREAM_RELEASES}));
    let plan = env.app.plan("install_cluster", params).await;
    let checks = plan["checks"].as_array().expect("checks");
    let failed: Vec<&Value> = checks.iter().filter(|check| check["verdict"] == "fail").collect();
    let [check] = failed.as_slice() else { panic!("{failed:?}") };
    assert_eq!((text(&check["name"]), text(&check["subject"])), ("download".to_owned(), hosts[1].name.clone()));
    assert!(text(&check["answer"]).ends_with("Unsupported proxy syntax in 'http://<hidden>@p:x'"), "{check}");
    assert!(text(&check["advice"]).contains("push"), "{check}");
}

#[tokio::test(flavor = "multi_thread")]
async fn download_uses_the_ssh_users_proxy_and_redacts_the_proxy_password() {
    let env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    // Set the proxy in .bashrc, which Bash reads for every SSH command. The console's open connection would not see a
    // change to /etc/environment.
    let export = "echo export https_proxy=http://u:proxy-password@127.0.0.1:9";
    env.lab.exec(host, &format!("for home in /root /home/*; do {export} >$home/.bashrc; done")).await;
    // The mirror uses plain HTTP, so the real curl ignores https_proxy.
    let proxy_requiring_curl = "echo \"proxy: ${https_proxy:?}\" >&2; exec /usr/bin/curl \"$@\"";
    env.lab.fake_program(host, "curl", proxy_requiring_curl).await;
    let operation = env.app.start_operation("install_cluster", env.install_params("demo")).await;
    env.app.wait_done(&operation, TIMEOUT).await;
    let output = env.app.get(&format!("/operations/{operation}/output")).await.to_string();
    assert!(output.contains("proxy: http://<hidden>@127.0.0.1:9") && !output.contains("proxy-password"), "{output}");
}
