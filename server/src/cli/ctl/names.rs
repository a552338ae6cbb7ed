//! Converts names to the IDs that the API expects. An ID is accepted wherever a name is.

use super::client::Client;
use super::failure::Failure;
use super::snapshot;
use quorate_domain::clusters::{ClusterView, MemberView};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::{HostId, MemberId};
use serde_json::Value;

pub(super) async fn cluster(client: &Client, name: &str) -> Result<ClusterView, Failure> {
    let (clusters, name): (Vec<ClusterView>, _) = (client.get("/clusters").await?, name.trim());
    let found = clusters.into_iter().find(|view| view.name == name || view.id.as_str() == name);
    found.ok_or_else(|| Failure::error(format!("Cluster {name} not found. Run `quorate ctl clusters`.")))
}

/// Names take precedence, because a name such as `db1` is also a hexadecimal ID.
pub(super) fn member<'a>(view: &'a ClusterView, name: &str) -> Result<&'a MemberView, Failure> {
    let named: Vec<&MemberView> = view.members.iter().filter(|member| member.name == name).collect();
    let cluster = &view.name;
    if named.len() > 1 {
        return Err(Failure::error(format!("Several members of {cluster} are named {name}. Use the member ID.")));
    }
    let id = name.parse::<MemberId>().ok();
    named.first().copied().or_else(|| view.members.iter().find(|member| Some(member.id) == id)).ok_or_else(|| {
        Failure::error(format!("Member {name} not found in {cluster}. Run `quorate ctl status {cluster}`."))
    })
}

async fn host(client: &Client, name: &str) -> Result<HostId, Failure> {
    let hosts: Vec<HostSummary> = client.get("/hosts").await?;
    let found = hosts.into_iter().find(|host| host.name == name || host.id.as_str() == name);
    found.map(|host| host.id).ok_or_else(|| Failure::error(format!("Host {name} not found. Add it under Hosts.")))
}

/// Replaces the names of clusters, members, hosts and snapshots in the parameters of an operation.
pub(super) async fn resolve(client: &Client, kind: OperationKind, params: &mut Value) -> Result<(), Failure> {
    let view = match params["cluster"].as_str() {
        Some(name) => Some(cluster(client, name).await?),
        None => None,
    };
    let mut fields = Vec::new();
    collect_strings("", params, &mut fields);
    for (path, text) in fields {
        *text = match (path.as_str(), &view) {
            ("cluster", Some(view)) => view.id.to_string(),
            ("from", _) if matches!(kind, OperationKind::CopyKeys | OperationKind::RestoreNew) => {
                cluster(client, text).await?.id.to_string()
            }
            // These kinds take names, because stopped members have no known ID.
            ("member" | "members", Some(view))
                if !matches!(kind, OperationKind::StartMembers | OperationKind::RevertChange) =>
            {
                member(view, text)?.id.to_string()
            }
            ("snapshot" | "way.snapshot", _) => snapshot::find(client, view.as_ref(), text).await?.to_string(),
            (path, _) if matches!(path, "host" | "hosts" | "unfenced" | "left_out") || path.ends_with(".host") => {
                host(client, text).await?.to_string()
            }
            _ => continue,
        };
    }
    Ok(())
}

/// Collects every string with its dotted path. List positions are not part of a path.
fn collect_strings<'a>(path: &str, value: &'a mut Value, found: &mut Vec<(String, &'a mut String)>) {
    match value {
        Value::String(text) => found.push((path.to_owned(), text)),
        Value::Array(items) => {
            for item in items {
                collect_strings(path, item, found);
            }
        }
        Value::Object(fields) => {
            for (key, item) in fields {
                collect_strings(format!("{path}.{key}").trim_start_matches('.'), item, found);
            }
        }
        _ => {}
    }
}
