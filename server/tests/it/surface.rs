//! Snapshots of the command line, the configuration keys and the metrics, so that a review sees each change that can
//! break a program. `openapi.rs` does the same for the API.

use crate::keys::ClusterFixture;
use crate::support::{App, until};
use quorate_domain::Role;
use quorate_server::settings::Settings;
use std::collections::{BTreeMap, BTreeSet};

fn describe_argument(argument: &clap::Arg) -> String {
    let mut words = Vec::from_iter(argument.get_short().map(|short| format!("-{short}")));
    words.push(argument.get_long().map_or_else(|| format!("<{}>", argument.get_id()), |long| format!("--{long}")));
    if argument.get_action().takes_values() {
        let choices = Vec::from_iter(argument.get_possible_values().iter().map(|value| value.get_name().to_owned()));
        if !choices.is_empty() {
            words.push(choices.join("|"));
        } else if !argument.is_positional() {
            words.push("VALUE".into());
        }
        words.extend(argument.get_default_values().iter().map(|value| format!("[default: {}]", value.display())));
    }
    words.extend(argument.get_env().map(|variable| format!("[env: {}]", variable.display())));
    words.extend(argument.is_required_set().then(|| "[required]".to_owned()));
    words.join(" ")
}

/// A global option appears only under the command that declares it, because the command is not built.
fn describe_command(path: &str, command: &clap::Command, lines: &mut Vec<String>) {
    lines.push(path.to_owned());
    let visible = command.get_arguments().filter(|argument| !argument.is_hide_set());
    lines.extend(visible.map(|argument| format!("    {}", describe_argument(argument))));
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        describe_command(&format!("{path} {}", subcommand.get_name()), subcommand, lines);
    }
}

#[test]
fn command_line_matches_the_snapshot() {
    let mut lines = Vec::new();
    describe_command("quorate", &quorate_server::cli::command(), &mut lines);
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn configuration_matches_the_snapshot() {
    insta::assert_snapshot!(format!("{:#}", serde_json::json!(Settings::default())));
}

#[tokio::test(flavor = "multi_thread")]
async fn list_of_metrics_matches_the_snapshot() {
    let fixture = ClusterFixture::new(1).await;
    // The certificate's metric belongs to the process, so a second console with TLS adds it to the first.
    let _tls = App::with_settings(|settings| settings.tls_self_signed = true).await;
    let token = fixture.app.token(Role::Viewer, false).await;
    let scrape = async || {
        let response = fixture.http.get(fixture.app.url("/metrics")).bearer_auth(&token).send().await;
        response.expect("a response").text().await.expect("metrics")
    };
    for sample in ["quorate_tls_", "quorate_finding{", "quorate_member_up{", "quorate_job_last_run_success{"] {
        until(sample, async || scrape().await.contains(sample)).await;
    }

    let text = scrape().await;
    let types: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    let lines = types.iter().map(|(name, kind)| {
        let samples = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
        let labels = samples.flat_map(|sample| sample.split("\",").filter_map(|pair| Some(pair.split_once('=')?.0)));
        // Time decides whether an alert or a cluster's latency has a sample yet, so their labels are left out.
        let labels = labels.filter(|label| *label != "cluster" && !name.starts_with("quorate_alert_"));
        Vec::from_iter([*name, *kind].into_iter().chain(BTreeSet::from_iter(labels))).join(" ")
    });
    insta::assert_snapshot!(Vec::from_iter(lines).join("\n"));
}
