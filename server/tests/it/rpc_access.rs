//! Sends every `/rpc` call with every role, and compares the result with the role in its declaration.

use crate::support::App;
use quorate_domain::Role;
use quorate_testkit::json::ValueExt;
use reqwest::StatusCode;
use serde_json::{Value, json};

const ID_PREFIXES: &str = "Cluster:c Host:h SshKey:sk HostCa:ca HostTask:ht Operation:op Approval:ap User:u Token:t \
    KeyUndo:ku KeyFile:kf Vault:v Silence:si Snapshot:sn Schedule:sc Drill:dr Channel:nc Timeline:tl";

/// Builds well-formed arguments, because they are decoded before the role is checked. Most types have a schema in the API.
pub(crate) struct Samples(pub(crate) Value);

impl Samples {
    pub(crate) fn of_type(&self, name: &str) -> Value {
        let name = name.split('<').next().and_then(|path| path.rsplit([':', '/']).next()).unwrap_or(name).trim();
        let mut ids = ID_PREFIXES.split(' ').filter_map(|entry| entry.split_once(':'));
        if let Some((_, prefix)) = ids.find(|(kind, _)| name.strip_suffix("Id") == Some(kind)) {
            return format!("{prefix}-none").into();
        }

        match name {
            "Option" => Value::Null,
            "Vec" => json!([]),
            "bool" => json!(true),
            "u32" | "usize" | "EditVersion" => json!(1),
            "String" | "SecretInput" | "Key" => json!("1"),
            "OperationAction" => json!("retry"),
            "PlanRequest" => json!({"kind": "move_leader", "params": {"cluster": "c-none"}}),
            "StartRequest" => json!({"kind": "move_leader", "params": {"cluster": "c-none"}, "digest": ""}),
            "ConnectionMode" => json!("ssh"),
            "MetricRange" => json!("1h"),
            "NewCredentials" => {
                json!({"ca": "", "certificate": "", "key": "", "passphrase": "", "user": "", "password": ""})
            }
            "HostSettings" => json!({"name": "", "target": "", "elevation": "root"}),
            "NewVault" => json!({"name": "", "place": {"kind": "local", "directory": "nowhere"}}),
            "ExtractKeysRequest" => json!({"cluster": "c-none"}),
            "SpaceRequest" => json!({"cluster": "c-none", "query": {}}),
            "KeyQuery" => json!({"limit": 1}),
            "HistoryQuery" => json!({"key": "a", "limit": 1}),
            "ValueQuery" => json!({"key": "a"}),
            "DiffQuery" => json!({"key": "a", "from": "1"}),
            "DeleteKey" => json!({"key": "a", "seen": "1"}),
            "ChangeRange" => json!({"from_revision": "2", "to_revision": "3"}),
            _ => self.of_schema(&self.0["components"]["schemas"][name]),
        }
    }

    fn of_schema(&self, schema: &Value) -> Value {
        if let Some(reference) = schema["$ref"].as_str() {
            return self.of_type(reference);
        }
        if let Some(variant) = schema["oneOf"].get(0) {
            return self.of_schema(variant);
        }

        let required = schema["required"].as_array().into_iter().flatten().map(|name| name.expect_str());
        match schema["type"].as_str() {
            Some("string") => schema["enum"].get(0).cloned().unwrap_or(json!("1")),
            Some("integer" | "number") => json!(1),
            Some("boolean") => json!(true),
            Some("array") => json!([]),
            _ => required.map(|name| (name, self.of_schema(&schema["properties"][name]))).collect(),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_requires_its_declared_role() {
    let samples = Samples(quorate_server::api::document());
    let mut endpoints = quorate_app::rpc::endpoints();
    endpoints.retain(|endpoint| endpoint.role != "anyone");
    // These end the session.
    endpoints.sort_by_key(|endpoint| {
        ["/rpc/set_login_policy", "/rpc/logout"].iter().position(|path| *path == endpoint.path)
    });

    let (app, mut wrong) = (App::with_users().await, Vec::new());
    for role in Role::ALL {
        let browser = app.logged_in(role.as_str()).await;
        browser.reauthenticate().await;

        for endpoint in &endpoints {
            let body: Value = endpoint.arguments.iter().map(|(name, kind)| (*name, samples.of_type(kind))).collect();
            let response = browser.rpc(endpoint.path.trim_start_matches("/rpc/"), body.clone()).await;
            let (status, text) = (response.status(), response.text().await.unwrap());

            let is_checked = status != StatusCode::UNAUTHORIZED && !text.contains("\"Invalid request\"");
            if !is_checked || (status == StatusCode::FORBIDDEN) != (role < endpoint.role.parse().unwrap()) {
                wrong.push(format!("{} as {role} with {body}: {status} {text:.100}", endpoint.path));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
