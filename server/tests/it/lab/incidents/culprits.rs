//! Incidents in which etcd stays up. The first follower's host misbehaves or suffers, and the second follower's host runs
//! an innocent client. Nobody requests the activity before the finding appears.

use super::{REVERT, SCRIPT_PRELUDE, TLS_LAYOUT, incidents};
use crate::lab::cluster::LabCluster;
use quorate_domain::monitoring::findings::{FindingCode, Input};
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// `job` starts a unit, and `fill` stores 1 MB under each of some keys. etcdctl and `$ENDPOINTS` use the leader.
const PRELUDE: &str = r#"export PATH=/root/client:$PATH ENDPOINTS=http$([ ! -e /root/client/ca.pem ] || echo s)://{leader}:2379
job() { printf %s "$2" >/root/$1.sh; systemd-run -q --unit=$1 -p LimitNOFILE=4096 -p StandardOutput=null -E PATH -E ENDPOINTS bash /root/$1.sh; }
head -c 1000000 /dev/zero | tr '\0' v >/root/value
fill() { for i in $(seq $1); do etcdctl put /reports/daily/$i </root/value; done; }
drop() { nft "add table inet fault; add chain inet fault in { type filter hook prerouting priority -500; }; add rule inet fault in $* drop"; }
"#;
const INNOCENT: &str = "job innocent 'etcdctl watch /innocent & while sleep 2; do etcdctl put /innocent 1; done'";
const SMALL_QUOTA: &str = "echo 'quota-backend-bytes: 67108864' >>$conf";
const LOGIN_LAYOUT: &str = "yaml+login+v3.5.37";

#[derive(Clone, Copy)]
struct Incident {
    layout: &'static str,
    /// Runs on each host, before its member is restarted.
    setup: &'static str,
    on_leader: &'static str,
    on_follower: &'static str,
    /// The role (0 for the leader, 1 for the follower) and a command of `lab.sh`.
    lab: (usize, &'static [&'static str]),
    code: &'static str,
    evidence: &'static [&'static str],
    /// The operations that the findings offer, in order.
    fixes: &'static [&'static str],
}

const BASE: Incident = Incident {
    layout: "yaml+v3.5.37",
    setup: "",
    on_leader: "",
    on_follower: "",
    lab: (0, &[]),
    code: "member_down",
    evidence: &[],
    fixes: &[],
};

incidents! {
    soak_connection_leak: Incident {
        setup: "drop_in LimitNOFILE=1024",
        on_follower: "job culprit 'for i in {1..1100}; do exec {fd}<>/dev/tcp/{leader}/2379; done; exec sleep 999'",
        code: "connection_leak",
        evidence: &["{follower} (sleep on", "holds 1,100 of", "accepts no more"],
        ..BASE
    };
    soak_noisy_disk: Incident {
        lab: (0, &["slowdisk", "200"]),
        on_leader: "job culprit 'for i in {1..16}; do dd if=/dev/zero of=/var/lib/backup$i bs=4k oflag=direct,dsync & done; wait'",
        code: "slow_fsync",
        evidence: &["dd in culprit.service"],
        fixes: &["move_leader"],
        ..BASE
    };
    soak_big_reads: Incident {
        layout: "yaml+v3.6.18",
        on_follower: "fill 27; job culprit 'while sleep 1; do etcdctl get --prefix /reports/; done'",
        code: "expensive_requests",
        evidence: &["{follower} ("],
        ..BASE
    };
    soak_big_reads_through_the_json_gateway: Incident {
        on_follower: r#"fill 20; job culprit 'while sleep 1; do curl -s $ENDPOINTS/v3/kv/range -d "{\"key\":\"Lw==\",\"range_end\":\"MA==\"}"; done'"#,
        code: "expensive_requests",
        evidence: &["{follower} ("],
        ..BASE
    };
    soak_out_of_memory: Incident {
        setup: "drop_in LimitDATA=450M",
        on_follower: "fill 27; job culprit 'while :; do for i in {1..16}; do etcdctl get --prefix /reports/ & done; sleep 25; done'",
        code: "member_flapping",
        evidence: &["fatal error: ", "memory"],
        fixes: &[REVERT],
        ..BASE
    };
    soak_hot_key: Incident {
        setup: SMALL_QUOTA,
        on_follower: "job culprit 'while sleep 0.5; do etcdctl put /jobs/state </root/value; done'",
        code: "no_space",
        evidence: &["{follower} (", "“/jobs/state”", "history"],
        fixes: &["reclaim_space", "edit_settings"],
        ..BASE
    };
    soak_key_flood: Incident {
        setup: SMALL_QUOTA,
        on_follower: "job culprit 'while sleep 0.5; do etcdctl put /reports/new/$((i++)) </root/value; done'",
        code: "no_space",
        evidence: &["{follower} (", "folder “/reports/new/” holds"],
        fixes: &["edit_settings"],
        ..BASE
    };
    soak_watch_leak: Incident {
        on_follower: "job culprit '{ yes watch /services/leaked | head -n 12000; sleep 999; } | etcdctl watch -i'",
        code: "watch_leak",
        evidence: &["{follower} (etcdctl"],
        ..BASE
    };
    soak_lease_leak: Incident {
        on_follower: r#"job culprit 'curl -s --rate 500/s -d "{\"TTL\":3600}" "$ENDPOINTS/v3/lease/grant?[1-999999]"'"#,
        code: "lease_leak",
        evidence: &["{follower} (curl"],
        ..BASE
    };
    soak_expired_client: Incident {
        layout: TLS_LAYOUT,
        on_follower: "cd /root/client; openssl req -new -key client.key -subj /CN=old | openssl x509 -req -CA ca.pem -CAkey ca.key -days 0 -out old.pem
            job culprit 'cd /root/client; while sleep 0.5; do curl -s --cacert ca.pem --cert old.pem --key client.key $ENDPOINTS/version; done'",
        code: "rejected_clients",
        evidence: &["{follower} (", "certificate has expired", "renew"],
        ..BASE
    };
    // The first samples see too few attempts, and each member alone always does.
    soak_wrong_password: Incident {
        layout: LOGIN_LAYOUT,
        on_follower: "etcdctl user add billing:right
            job culprit 'while :; do for host in {leader} {follower} {innocent}; do
                sleep 2.5 & etcdctl.bin --endpoints=$host:2379 --user=billing:MARKED get a; wait; done; done'",
        code: "rejected_clients",
        evidence: &["the user billing"],
        ..BASE
    };
    // With the default cost of a password hash, a busy machine cannot reach the rate of the finding.
    soak_login_for_every_request: Incident {
        layout: LOGIN_LAYOUT,
        setup: "echo 'bcrypt-cost: 4' >>$conf",
        on_follower: "etcdctl user add billing:right; etcdctl user grant-role billing root
            job culprit 'for i in {1..6}; do while :; do
                sleep 0.5 & etcdctl.bin --endpoints=$ENDPOINTS --user=billing:right get a; wait; done & done; wait'",
        code: "expensive_requests",
        evidence: &["logins per second", "{follower} ("],
        ..BASE
    };
    soak_far_member: Incident {
        lab: (1, &["slow", "100", "1"]),
        code: "slow_peers",
        evidence: &["a round trip takes 2", "network of {follower_name}"],
        fixes: &["edit_settings"],
        ..BASE
    };
    soak_mtu: Incident {
        on_follower: "drop ip saddr != 10.77.0.1 meta length gt 1450; fill 1",
        evidence: &["packets of 1500 bytes are lost between {follower_name} and"],
        ..BASE
    };
    soak_one_way: Incident {
        on_follower: "drop ip saddr {leader}",
        evidence: &["at {leader}:2380: no packet gets a response"],
        ..BASE
    };
    soak_blocked_port_between_followers: Incident {
        on_follower: "drop ip saddr {innocent} ip protocol tcp",
        code: "peer_link_down",
        evidence: &["the TCP port is blocked"],
        ..BASE
    };
    soak_peer_name_does_not_resolve: Incident {
        layout: "host-names+v3.5.37",
        on_follower: "echo '127.0.0.1 localhost' >/etc/hosts; drop tcp dport 2380; restart",
        evidence: &["the name does not resolve", "host of {follower_name}"],
        ..BASE
    };
    soak_suspended_process: Incident {
        on_follower: "systemctl kill --signal=STOP etcd",
        evidence: &["{follower_name} is suspended"],
        ..BASE
    };
}

async fn run_incident(incident: Incident) {
    let cluster = LabCluster::adopt_with_test_key(incident.layout).await;
    // The files before the setup are known-good.
    cluster.diagnose().await;
    for host in (0..3).filter(|_| !incident.setup.is_empty()) {
        cluster.exec(host, &format!("{SCRIPT_PRELUDE}{}; systemctl restart etcd", incident.setup)).await;
    }
    cluster.diagnose().await;
    cluster.wait_healthy(3).await;

    let leader = cluster.leader_index().await;
    let host = |role: usize| cluster.host((leader + role) % 3);
    let expand = |text: &str| {
        let text = text.replace("{leader}", &host(0).address).replace("{follower}", &host(1).address);
        text.replace("{innocent}", &host(2).address).replace("{follower_name}", &format!("node{}", host(1).number))
    };
    let lab = &cluster.env.lab;
    for (role, script) in [(2, INNOCENT), (0, incident.on_leader), (1, incident.on_follower)] {
        lab.exec(host(role), &expand(&format!("{SCRIPT_PRELUDE}{PRELUDE}{script}"))).await;
    }
    if let (role, [command, arguments @ ..]) = incident.lab {
        lab.inject(host(role), command, arguments).await;
    }

    let started = Instant::now();
    let has_evidence = |finding: &Value| {
        let evidence = text(&finding["evidence"]);
        let accuses_innocent = finding["cause"] == "client" && evidence.contains(&host(2).address);
        assert!(!accuses_innocent && !evidence.contains("innocent") && !evidence.contains("MARKED"), "{evidence}");
        incident.evidence.iter().all(|part| evidence.contains(&expand(part)))
    };
    let fix = json!(incident.fixes.first());
    let mut finding =
        cluster.wait_for_finding(|f| has_evidence(f) && f["code"] == incident.code && f["fix"] == fix).await;
    eprintln!("after {} s: {}", started.elapsed().as_secs(), finding["evidence"]);

    if incident.code == "connection_leak" {
        // The member accepts no new client, but its peers still receive its messages.
        let is_blocked = |member: &Value| member["verdict"]["state"] == "working_unreachable";
        cluster
            .env
            .app
            .wait_for(&format!("/clusters/{}", cluster.id), |view| view["members"].items().any(is_blocked))
            .await;
    }
    if ["member_down", "member_flapping", "connection_leak"].contains(&incident.code) {
        let alerts = cluster
            .env
            .app
            .wait_for("/alerts?state=all", |alerts| alerts.items().any(|alert| has_evidence(&alert["finding"])))
            .await;
        assert_eq!(
            alerts.items().filter(|alert| alert["finding"]["subject"] == finding["subject"]).count(),
            1,
            "{alerts}"
        );
    }

    lab.try_exec(host(1), "systemctl stop culprit").await;
    for fix in incident.fixes {
        if finding["fix"] != *fix {
            finding = cluster.wait_for_finding(|finding| finding["fix"] == *fix).await;
        }
        cluster.run(fix, finding["fix_params"].clone()).await;
        cluster.env.etcdctl((leader + 2) % 3, "put /after written").await;
        let is_offered = |findings: &Value| findings.items().any(|status| status["finding"]["fix"] == *fix);
        cluster.env.app.wait_for(&format!("/clusters/{}/findings", cluster.id), |findings| !is_offered(findings)).await;
    }
    lab.try_exec(host(0), "systemctl stop culprit").await;
}

impl LabCluster {
    /// Takes enough samples for a finding, asserts that they raise none, and returns the last one.
    pub(in crate::lab) async fn assert_activity_is_harmless(&self) -> Value {
        let mut samples = BTreeSet::new();
        let activity = loop {
            let activity = self.get("/activity").await;
            samples.insert(activity["taken_at"].to_string());
            if samples.len() == 4 {
                break activity;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        };

        for finding in self.warning_and_critical_findings().await {
            assert!(
                FindingCode::ALL
                    .iter()
                    .filter(|code| code.policy().input == Input::Activity)
                    .all(|code| finding["code"] != code.name()),
                "{finding}"
            );
        }
        assert!(activity["members"].items().all(|member| member["problems"] == json!([])), "{activity}");
        activity
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn monitoring_causes_no_warning_in_the_log_and_its_traffic_is_marked() {
    let cluster = LabCluster::adopted("env-tls+fast+v3.6.18", 1, 1).await;
    cluster.exec(0, "journalctl --cursor-file=/root/cursor -n 1").await;

    assert!(cluster.get("/certificates").await.items().all(|status| status["problem"] == ""));
    cluster.get("/links").await;
    cluster.diagnose().await;
    let activity = cluster.assert_activity_is_harmless().await;
    assert_eq!(activity["clients"].items().map(|client| &client["console"]).collect::<Vec<_>>(), [true], "{activity}");

    // A busy test machine makes any request slow.
    let warnings = r#"journalctl --cursor-file=/root/cursor -u etcd -o cat | grep -Ev '"info"|took too long|request stats|slow fdatasync' || true"#;
    assert_eq!(cluster.exec(0, warnings).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_search_for_patroni_abandons_no_connection() {
    let cluster = LabCluster::adopted(TLS_LAYOUT, 3, 3).await;
    for host in 0..3 {
        cluster.exec(host, "journalctl --cursor-file=/root/cursor -n 1").await;
    }

    for _ in 0..20 {
        cluster.get("/patroni").await;
    }
    for host in 0..3 {
        // With `--cursor-file`, journalctl fails if there is no new entry.
        let log = cluster.exec(host, "journalctl --after-cursor=$(cat /root/cursor) -u etcd -o cat").await;
        assert!(!log.contains("rejected connection") && !log.contains("WARNING"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_thousand_writes_per_second_raise_no_finding() {
    let cluster = LabCluster::adopted(BASE.layout, 3, 3).await;
    let put = std::path::Path::new(env!("CARGO_BIN_EXE_quorate")).with_file_name("put");
    let url = format!("http://{}:2379", cluster.host(0).address);
    let _load = tokio::process::Command::new(put).args([&url, "200", "300", "5"]).kill_on_drop(true).spawn().unwrap();

    let activity = cluster.assert_activity_is_harmless().await;
    assert_eq!(
        (&activity["prefixes"][0]["key"], &activity["clients"].items().any(|c| c["console"] == false)),
        (&json!("/bench/"), &true)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_that_keeps_pausing_is_named() {
    let cluster = LabCluster::adopted(BASE.layout, 3, 3).await;
    let host = cluster.host((cluster.leader_index().await + 1) % 3);
    let pauses = async {
        loop {
            cluster.env.lab.pause(host).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            cluster.env.lab.resume(host).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
    };

    let expected = format!("The host of node{} did not run for", host.number);
    tokio::select! {
        _ = cluster.wait_for_finding(|finding| text(&finding["evidence"]).contains(&expected)) => {}
        () = pauses => {}
    }
}
