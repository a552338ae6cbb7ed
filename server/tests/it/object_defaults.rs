//! An object that the API creates from only the required input has the values that its form preselects. The forms read
//! them from the same definitions in `domain`; `defaults.spec.ts` submits the forms themselves.

use crate::keys::ClusterFixture;
use quorate_domain::Role;
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::backups::continuous::DEFAULT_RETENTION_HOURS;
use quorate_domain::backups::snapshots::{Retention, default_drill_cron};
use quorate_domain::notifications::ChannelSettings;
use quorate_domain::operations::defrag_schedule::DefragSettings;
use reqwest::Method;
use serde_json::{Value, json};

/// The routes that return status 201, and whose form preselects nothing that the request can omit.
const WITHOUT_PRESELECTION: [&str; 9] = [
    "/clusters/{id}/client-certificates",
    "/clusters/{id}/leases",
    "/credentials",
    "/host-cas",
    "/opened-snapshots/{id}/key-files",
    "/ssh-keys",
    "/ssh-keys/agents",
    // Their options are detected from the file or its source.
    "/clusters/{id}/keys/files",
    "/clusters/{id}/point-in-time",
];
/// An upload has no JSON body. Its storage follows the same rule as that of a new snapshot.
const UPLOAD: &str = "/snapshots";

#[tokio::test(flavor = "multi_thread")]
async fn required_input_gives_every_object_the_preselected_values() {
    let fixture = ClusterFixture::new(1).await;
    let (api, now) = (&fixture.admin, fixture.app.console.now());
    let vault = api.get("/vaults").await[0]["id"].take();
    let place = json!({"kind": "local", "directory": fixture.app.data_dir().join("nfs")});
    let token = CreateToken::new("ci", Role::Viewer);
    let expires_at = token.expires.expires_at(now).expect("a valid expiry");
    let channel = ChannelSettings { target: "http://127.0.0.1:1".into(), ..ChannelSettings::default() };

    // Each row has a route, the required input, and the expected value at each JSON pointer into the response.
    let objects = [
        (
            "POST /tokens",
            json!({"name": token.name, "role": token.role}),
            json!({"/summary/destructive": token.destructive, "/summary/locks_only": token.locks_only,
                "/summary/clusters": token.clusters, "/summary/expires_at": expires_at}),
        ),
        ("POST /users", json!({"name": "bea", "role": "viewer"}), json!({})),
        ("POST /service-users", json!({"name": "bot", "role": "viewer"}), json!({"/role": "viewer", "/clusters": []})),
        (
            "POST /notification-channels",
            json!({"name": "pager", "kind": "webhook", "url": channel.target}),
            json!({"/settings": channel}),
        ),
        (
            "POST /silences",
            json!({"code": "job_stopped", "severity": "warning", "until": now.plus_millis(3_600_000), "reason": "x"}),
            json!({"/subject": "", "/cluster": null}),
        ),
        (
            "POST /hosts",
            json!({"hosts": [{"target": "ops@127.0.0.1:1"}]}),
            json!({"/0/elevation": "sudo", "/0/jump": null, "/0/key": null, "/0/labels": []}),
        ),
        (
            "POST /vaults",
            json!({"name": "nfs", "place": place, "encryption": "generate"}),
            json!({"/has_identity": true, "/budget": null}),
        ),
        (
            "POST /clusters/{id}/schedules",
            json!({"vault": vault, "cron": "0 0 1 1 *", "time_zone": "UTC", "retention": {}, "enabled": true}),
            json!({"/given/retention": Retention::default(), "/given/drill_cron": default_drill_cron(),
                "/given/drill_host": null, "/given/jitter_seconds": 0}),
        ),
        (
            "POST /clusters/{id}/applications",
            json!({"name": "billing", "prefixes": ["/billing/"], "client": "grpc"}),
            json!({"/application/tls": true}),
        ),
        ("POST /clusters/{id}/snapshots", json!({}), json!({"/vault": vault})),
        ("POST /console/backups", json!({}), json!({"/vault": vault})),
        ("PUT /clusters/{id}/defrag-schedule", json!({}), json!({"/settings": DefragSettings::default()})),
        (
            "PUT /clusters/{id}/continuous-backup",
            json!({"enabled": true}),
            json!({"/vault": vault, "/retention_hours": DEFAULT_RETENTION_HOURS}),
        ),
    ];

    for (route, required, expected) in &objects {
        let (method, path) = route.split_once(' ').expect("a method and a path");
        let method: Method = method.parse().expect("a method");
        let created = api.call_ok(method, &path.replace("{id}", &fixture.cluster), required.clone()).await;
        for (pointer, value) in expected.as_object().expect("pointers") {
            assert_eq!(created.pointer(pointer), Some(value), "{route}: {pointer}");
        }
    }
    let invited = fixture.app.user("bea").await;
    assert_eq!((invited.role, invited.clusters.len()), (Role::Viewer, 0));

    let document = api.get("/openapi.json").await;
    let creates = |item: &Value| !item["post"]["responses"]["201"].is_null();
    for (path, _) in document["paths"].as_object().expect("paths").iter().filter(|(_, item)| creates(item)) {
        let path = path.trim_start_matches("/api/v1");
        let has_row = objects.iter().any(|(route, ..)| route.strip_prefix("POST ") == Some(path));
        assert!(has_row || path == UPLOAD || WITHOUT_PRESELECTION.contains(&path), "add a row for POST {path}");
    }
}
