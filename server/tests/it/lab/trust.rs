//! Hosts that are trusted without anybody comparing keys: by pasted known_hosts lines, and by an authority that signed their keys. And a trust
//! that is given while the host is being asked.

use quorate_testkit::{
    app::{App, text},
    host_ca::HostCa,
    lab::{Lab, LabHost, logins},
    until::until,
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};

const SOON: Duration = Duration::from_secs(30);

/// A console and leased hosts that know its key, none registered.
async fn stage(hosts: usize) -> (App, Lab, tempfile::TempDir) {
    let lab = Lab::lease(hosts).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    lab.authorize(&text(&app.get("/ssh-key").await["public_key"])).await;
    (app, lab, dir)
}

/// Waits until the host's row is as `wanted`, and gives it.
async fn row_when(app: &App, id: &str, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    let mut row = Value::Null;
    until(SOON, what, async || {
        row = app.get(&format!("/hosts/{id}")).await;
        wanted(&row)
    })
    .await;
    row
}

fn line(host: &LabHost) -> Value {
    json!({"target": host.target(logins::SUDO), "name": host.name})
}

/// Known_hosts lines of a host's keys, its name hashed.
async fn hashed(lab: &Lab, host: &LabHost) -> String {
    let plain: String = lab.host_keys(host).iter().map(|key| format!("{} {key}\n", host.address)).collect();
    let hash = "cat >/tmp/known && ssh-keygen -q -H -f /tmp/known >/dev/null 2>&1 && cat /tmp/known && rm /tmp/known*";
    let output = lab.exec_with_input(host, hash, plain.as_bytes()).await;
    let text = String::from_utf8(output.stdout).expect("text");
    assert!(text.starts_with("|1|"), "{text}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn pasted_lines_trust_whom_they_name_and_warn_of_another_key() {
    let (app, lab, _dir) = stage(2).await;
    let (one, two) = (&lab.hosts()[0], &lab.hosts()[1]);
    // The second host's lines name the first one's keys.
    let wrong: String = lab.host_keys(one).iter().map(|key| format!("{} {key}\n", two.address)).collect();
    let lines = format!("{}{wrong}", hashed(&lab, one).await);
    let rows = app.post("/hosts", json!({"hosts": [line(one), line(two)], "known_hosts": lines})).await;
    let [first, second] = [text(&rows[0]["id"]), text(&rows[1]["id"])];
    let row = row_when(&app, &first, "it is trusted and looked at", |row| row["facts"].is_object()).await;
    assert_eq!((&row["trust"]["state"], &row["trust"]["ca"]), (&json!("trusted"), &Value::Null), "{row}");
    let row = row_when(&app, &second, "it was asked", |row| row["contact"]["state"] == "failed").await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    assert!(text(&row["contact"]["reason"]).contains("does not match the pasted known_hosts lines"), "{row}");
    let (status, problem) = app.request(Method::POST, &format!("/hosts/{second}/facts"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "nothing is sent to it: {problem}");
    let trail = app.get("/audit").await.to_string();
    assert!(trail.contains("by pasted known_hosts lines: SHA256:"), "{trail}");

    // The right lines for the one that waits; then one that revokes what was trusted.
    let right: String = lab.host_keys(two).iter().map(|key| format!("{} {key}\n", two.address)).collect();
    let taken = app.post("/hosts/known-hosts", json!({"known_hosts": right})).await;
    assert_eq!((&taken["trusted"], &taken["refused"]), (&json!([two.name]), &json!([])), "{taken}");
    row_when(&app, &second, "it is looked at", |row| row["facts"].is_object()).await;
    let revoked: String = lab.host_keys(two).iter().map(|key| format!("@revoked * {key}\n")).collect();
    let taken = app.post("/hosts/known-hosts", json!({"known_hosts": revoked})).await;
    assert_eq!(taken["refused"], json!([two.name]), "{taken}");
    let row = app.get(&format!("/hosts/{second}")).await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    let fingerprints: Vec<&Value> =
        row["trust"]["offered"].as_array().expect("keys").iter().map(|key| &key["fingerprint"]).collect();
    let trust = format!("/hosts/{second}/trust");
    let (status, problem) = app.request(Method::POST, &trust, Some(json!({ "fingerprints": fingerprints }))).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "nobody can trust a revoked key: {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_of_an_authority_are_trusted_without_a_press_and_stay_so_with_a_new_key() {
    let (app, lab, _dir) = stage(2).await;
    let (ca, later) = (HostCa::new(), HostCa::new());
    for host in lab.hosts() {
        ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    }
    let hosts: Vec<Value> = lab.hosts().iter().map(line).collect();
    let rows = app.post("/hosts", json!({ "hosts": hosts })).await;
    let ids: Vec<String> = rows.as_array().expect("rows").iter().map(|row| text(&row["id"])).collect();
    app.offered(&ids[0]).await;
    app.offered(&ids[1]).await;
    // It vouches for other addresses only, then for these.
    let new = |name: &str, patterns: &str, ca: &HostCa| json!({"name": name, "patterns": patterns, "public_key": ca.public_key()});
    app.post("/host-cas", new("elsewhere", "*.corp", &ca)).await;
    let corp = app.post("/host-cas", new("corp", "10.77.*", &ca)).await;
    for id in &ids {
        let row = row_when(&app, id, "it is trusted by its certificate", |row| row["facts"].is_object()).await;
        assert_eq!((&row["trust"]["state"], &row["trust"]["ca"]), (&json!("trusted"), &corp["id"]), "{row}");
    }
    let plan = app
        .post(
            "/plans",
            json!({"kind": "install_cluster", "params": {"name": "x", "download_url": lab.mirror(),
        "members": ids.iter().map(|id| json!({"host": id})).collect::<Vec<_>>()}}),
        )
        .await;
    let machines =
        plan["checks"].as_array().expect("checks").iter().filter(|check| check["name"] == "own_machine").count();
    assert_eq!(machines, 0, "two hosts of one authority are two machines: {}", plan["checks"]);

    // A new key with a new certificate is no change, and an expired one is said and heals.
    let (host, id) = (&lab.hosts()[0], &ids[0]);
    let facts = format!("/hosts/{id}/facts");
    let before = app.get(&format!("/hosts/{id}")).await["trust"]["keys"].clone();
    ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    let row = app.post(&facts, json!({})).await;
    assert_eq!(row["trust"]["ca"], corp["id"], "{row}");
    assert_ne!(row["trust"]["keys"], before, "the new key is known");
    ca.certify(&lab, host, &host.address, "-2h:-1h").await;
    let (status, problem) = app.request(Method::POST, &facts, Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    assert!(text(&problem["title"]).contains("certificate has expired"), "{problem}");
    ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    let row = app.post(&facts, json!({})).await;
    assert_eq!((&row["trust"]["ca"], &row["contact"]["state"]), (&corp["id"], &json!("ok")), "{row}");

    // No certificate any more: nothing is sent until a person decides.
    HostCa::strip(&lab, host).await;
    let (status, problem) = app.request(Method::POST, &facts, Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    let row = app.get(&format!("/hosts/{id}")).await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    assert!(text(&row["contact"]["reason"]).contains("certificate"), "{row}");

    // An authority that hosts are trusted by goes with their trust, or with another one that signed their keys.
    let path = format!("/host-cas/{}", text(&corp["id"]));
    let (status, problem) = app.request(Method::DELETE, &path, None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(text(&problem["title"]).contains(&lab.hosts()[1].name), "{problem}");
    let next = app.post("/host-cas", new("later", "10.77.*", &later)).await;
    later.certify(&lab, &lab.hosts()[1], &lab.hosts()[1].address, "-5m:+1h").await;
    let (status, problem) = app.request(Method::DELETE, &format!("{path}?distrust=true"), None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    let row =
        row_when(&app, &ids[1], "the other authority vouches for it", |row| row["trust"]["state"] == "trusted").await;
    assert_eq!(row["trust"]["ca"], next["id"], "{row}");
    let trail = app.get("/audit").await.to_string();
    for wanted in ["host_ca.add", "host_ca.remove", "by a certificate from corp"] {
        assert!(trail.contains(wanted), "{wanted}: {trail}");
    }
}

/// A port of this machine that leads to a host's sshd while it is open, and holds whoever comes while it is not.
struct Gate {
    port: u16,
    open: watch::Sender<bool>,
    /// How many came.
    came: watch::Sender<u32>,
}

impl Gate {
    async fn before(host: &LabHost) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (port, to) = (listener.local_addr().expect("bound").port(), format!("{}:22", host.address));
        let (open, seen) = watch::channel(true);
        let came = watch::Sender::new(0);
        let comes = came.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                comes.send_modify(|came| *came += 1);
                let (mut seen, to) = (seen.clone(), to.clone());
                tokio::spawn(async move {
                    seen.wait_for(|open| *open).await.expect("the gate stands");
                    let mut sshd = TcpStream::connect(to).await.expect("sshd");
                    let _ = copy_bidirectional(&mut stream, &mut sshd).await;
                });
            }
        });
        Self { port, open, came }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trust_that_is_given_while_the_host_is_asked_stays() {
    let (app, lab, _dir) = stage(1).await;
    let gate = Gate::before(&lab.hosts()[0]).await;
    let target = format!("{}@127.0.0.1:{}", logins::SUDO, gate.port);
    let rows = app.post("/hosts", json!({"hosts": [{"target": target, "name": "gated"}]})).await;
    let id = text(&rows[0]["id"]);
    let offered = app.offered(&id).await;

    gate.open.send_replace(false);
    let mut came = gate.came.subscribe();
    let keys = format!("/hosts/{id}/keys");
    let asking = app.request(Method::POST, &keys, Some(json!({})));
    let trusting = async {
        came.changed().await.expect("the gate stands");
        app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
        gate.open.send_replace(true);
    };
    let ((status, row), ()) = tokio::join!(asking, trusting);
    assert_eq!((status, &row["trust"]["state"]), (StatusCode::OK, &json!("trusted")), "{row}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_way_with_a_certificate_leads_to_a_host_with_one() {
    let (app, lab, _dir) = stage(2).await;
    let (ca, [way, behind]) = (HostCa::new(), [&lab.hosts()[0], &lab.hosts()[1]]);
    for host in [way, behind] {
        ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    }
    app.post("/host-cas", json!({"name": "corp", "patterns": "*", "public_key": ca.public_key()})).await;
    let rows = app.post("/hosts", json!({"hosts": [line(way)]})).await;
    let jump = rows[0]["id"].clone();
    // Its way may not be trusted yet: then it is asked once that is.
    let hosts = json!([{"target": behind.target(logins::SUDO), "jump": jump}]);
    let rows = app.post("/hosts", json!({ "hosts": hosts })).await;
    let row = row_when(&app, &text(&rows[0]["id"]), "it is looked at", |row| row["facts"].is_object()).await;
    assert!(row["trust"]["ca"].is_string(), "{row}");
    assert_eq!((&row["facts"]["hostname"], &row["jump"]), (&json!(behind.name), &jump), "{row}");
}
