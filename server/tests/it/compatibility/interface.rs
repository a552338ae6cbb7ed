//! Describes the public interface as a set of facts, such as `GET /healthz`, one per line. Every fact that was recorded
//! for a release must still be true.
//!
//! Facts of the form `X requires Y` are the exception. A requirement may be dropped, but none may be added to a
//! released `X`.

use super::{openapi, releases};
use crate::keys::ClusterFixture;
use crate::support::{App, until};
use quorate_domain::Role;
use quorate_server::settings::Settings;
use reqwest::Method;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

pub type Facts = BTreeSet<String>;

/// Routes that the OpenAPI document does not describe.
const NON_OPENAPI_ROUTES: [&str; 16] = [
    "/api/v1/openapi.json",
    "/events",
    "/healthz",
    "/login/oidc",
    "/login/oidc/again",
    "/login/oidc/callback",
    "/metrics",
    "/readyz",
    "/transfers/audit",
    "/transfers/clusters/ID/export",
    "/transfers/clusters/ID/journals",
    "/transfers/clusters/ID/keys/files",
    "/transfers/clusters/ID/keys/files/ID",
    "/transfers/clusters/ID/value",
    "/transfers/snapshots",
    "/transfers/snapshots/ID",
];

/// The differences that would break a program written against `released`.
pub fn breaking_changes(released: &Facts, current: &Facts) -> Vec<String> {
    let removed =
        released.difference(current).filter(|fact| !fact.contains(" requires ") && !has_gained_fields(fact, current));
    let required = current
        .difference(released)
        .filter(|fact| fact.split_once(" requires ").is_some_and(|(subject, _)| released.contains(subject)));
    removed.map(|fact| format!("removed: {fact}")).chain(required.map(|fact| format!("new: {fact}"))).collect()
}

/// Whether `fact` is the default of an object that now has more fields, and the same value in each released one.
fn has_gained_fields(fact: &str, current: &Facts) -> bool {
    fn parse(fact: &str) -> Option<(&str, serde_json::Map<String, serde_json::Value>)> {
        let (subject, default) = fact.split_once(" defaults to ")?;
        Some((subject, serde_json::from_str(default).ok()?))
    }

    let Some((subject, old)) = parse(fact).filter(|(_, old)| !old.is_empty()) else { return false };
    let mut defaults = current.iter().filter_map(|fact| parse(fact));
    defaults.any(|(other, new)| other == subject && old.iter().all(|(field, value)| new.get(field) == Some(value)))
}

fn add_command_facts(command_path: &str, command: &clap::Command, facts: &mut Facts) {
    facts.insert(command_path.to_owned());
    for argument in command.get_arguments() {
        let name = match argument.get_index() {
            Some(index) => format!("<argument {index}>"),
            None => format!("--{}", argument.get_long().unwrap()),
        };
        let flag = format!("{command_path} {name}");
        let takes_value = argument.get_action().takes_values();
        facts.insert(format!("{flag} takes {}", if takes_value { "a value" } else { "no value" }));
        facts.extend(argument.get_short().map(|short| format!("{command_path} -{short}")));
        facts.extend(argument.get_env().map(|variable| format!("{flag} reads {}", variable.display())));
        facts.extend(argument.get_default_values().iter().map(|value| format!("{flag} defaults to {value:?}")));
        facts.extend(argument.get_possible_values().iter().map(|value| format!("{flag} can be {}", value.get_name())));
        if argument.is_required_set() {
            facts.insert(format!("{command_path} requires {name}"));
        }
    }
    for subcommand in command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help") {
        add_command_facts(&format!("{command_path} {}", subcommand.get_name()), subcommand, facts);
    }
}

fn config_key_facts() -> Facts {
    let Value::Object(defaults) = serde_json::to_value(Settings::default()).unwrap() else { panic!("not a table") };
    defaults.iter().map(|(key, value)| format!("config {key} defaults to {value}")).collect()
}

fn makefile_target_facts() -> Facts {
    let makefile = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../Makefile")).unwrap();
    let documented = makefile.lines().filter(|line| !line.starts_with('\t') && line.contains(" ## "));
    documented.filter_map(|line| line.split_once(':')).map(|(target, _)| format!("make {target}")).collect()
}

async fn non_openapi_route_facts(app: &App) -> Facts {
    let browser = app.logged_in("admin").await;
    let mut facts = Facts::new();
    for path in NON_OPENAPI_ROUTES {
        // The router rejects OPTIONS and lists the route's methods in the `Allow` header.
        let request = browser.client.request(Method::OPTIONS, app.url(path)).header("sec-fetch-site", "same-origin");
        let response = request.send().await.unwrap();
        let allowed = response.headers().get("allow").map_or("", |methods| methods.to_str().unwrap());
        facts.extend(allowed.split_terminator(',').map(|method| format!("{method} {path}")));
    }
    facts
}

async fn metric_facts(fixture: &ClusterFixture) -> Facts {
    // Some metrics exist only with TLS or an open event stream. Metrics are process-wide, so a second console with TLS
    // adds its metric to the fixture's console.
    let _tls = App::with_settings(|settings| settings.tls_self_signed = true).await;
    let browser = fixture.app.logged_in(Role::Viewer.as_str()).await;
    let _stream = browser.get("/events").header("accept", "text/event-stream").send().await.unwrap();
    let scrape = async || fixture.http.get(fixture.app.url("/metrics")).send().await.unwrap().text().await.unwrap();
    until("the TLS metric appears", async || scrape().await.contains("quorate_tls_")).await;
    until("the first finding appears", async || scrape().await.contains("quorate_finding{")).await;
    let mut facts = Facts::new();
    for line in scrape().await.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            facts.insert(format!("metric {name} is a {kind}"));
        } else if let Some((name, rest)) = line.split_once('{')
            // Backup metrics get their first sample from a periodic job, so their labels are not stable here.
            && !name.contains("_backup_")
            && !name.contains("_drill_")
            && !name.contains("_p99_")
        {
            for (label, value) in rest.split_once('}').unwrap().0.split(',').filter_map(|pair| pair.split_once('=')) {
                facts.insert(format!("metric {name} has the label {label}"));
                if ["level", "state"].contains(&label) {
                    facts.insert(format!("metric {name} label {label} can be {value}"));
                }
            }
        }
    }
    facts
}

#[tokio::test(flavor = "multi_thread")]
async fn public_interface_is_backward_compatible_with_every_release() {
    let fixture = ClusterFixture::new(1).await;
    let mut current = openapi::facts(&serde_json::to_value(quorate_server::api::document()).unwrap());
    let mut command = quorate_server::cli::command();
    command.build();
    add_command_facts("quorate", &command, &mut current);
    current.extend(
        quorate_domain::operations::OperationKind::ALL.iter().map(|kind| format!("operation kind {}", kind.name())),
    );
    current.extend(quorate_app::rpc::endpoints().iter().map(|endpoint| format!("POST {}", endpoint.path)));
    current.extend(config_key_facts());
    current.extend(makefile_target_facts());
    current.extend(non_openapi_route_facts(&fixture.app).await);
    current.extend(metric_facts(&fixture).await);

    if let Some(file) = std::env::var_os("QUORATE_RECORD_INTERFACE") {
        fs::write(file, current.iter().map(|fact| format!("{fact}\n")).collect::<String>()).unwrap();
    }
    for release in releases() {
        let released = fs::read_to_string(release.join("interface.txt")).unwrap().lines().map(String::from).collect();
        let changes = breaking_changes(&released, &current);
        assert!(changes.is_empty(), "incompatible with {}:\n{}", release.display(), changes.join("\n"));
    }
}
