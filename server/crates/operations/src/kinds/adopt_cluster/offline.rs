//! Reads a cluster's members and version from one host, for when its etcd does not respond.

use super::seed::SeedMember;
use crate::error::CallError;
use crate::inspection::survivor;
use crate::planner::Planner;
use crate::planner::locate::Locator;
use quorate_domain::names::{split_url, url_host};
use quorate_etcd::{ListedMember, bootstrap_member_id};
use quorate_remote::Command;
use std::collections::BTreeMap;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);

/// Returns the members and the file that lists them. The database takes precedence, because `initial-cluster` does not
/// follow membership changes.
pub(super) async fn members(
    planner: &Planner,
    locator: &mut Locator<'_>,
    seed: &SeedMember,
) -> Result<(Vec<ListedMember>, String), CallError> {
    let host = planner.connect(&seed.host.id, &seed.host.name).await?;
    let database = format!("{}/member/snap/db", seed.server.data_dir);
    let stored = survivor::stored_members(&host, &seed.server.data_dir).await;
    let configured = seed.server.config.as_ref().and_then(|config| Some((config.get("initial-cluster")?, config)));
    let (mut members, source) = match (stored, configured) {
        (Ok(stored), _) if !stored.is_empty() => (stored, database),
        (_, Some((peers, config))) => (
            parse_initial_cluster(peers, &seed.server.token),
            format!("initial-cluster in {}", config.main_file().path),
        ),
        (Ok(_), None) => return Err(format!("{database} lists no members, and initial-cluster is not set").into()),
        (Err(error), None) => return Err(CallError::context(format!("cannot read {database}"), error)),
    };
    if members.is_empty() {
        return Err(format!("{source} lists no members").into());
    }
    members.sort_by_key(|member| member.id);
    for member in &mut members {
        if member.client_urls.is_empty() {
            let location = locator.locate(std::slice::from_ref(&member.peer_urls)).await.pop().flatten();
            member.client_urls = match location.and_then(|location| location.process.ok().flatten()) {
                Some(server) => server.client_urls,
                None => assumed_client_url(member, &seed.url).into_iter().collect(),
            };
        }
    }
    ListedMember::put_own_urls_first(&mut members);
    Ok((members, format!("{source} on {}", seed.host.name)))
}

/// The version of the binary that the member's unit starts.
pub(super) async fn version(planner: &Planner, seed: &SeedMember) -> Result<String, CallError> {
    let Some(config) = &seed.server.config else {
        return Err(format!("cannot determine the etcd version: {}", seed.server.layout.unmanaged_reason).into());
    };
    let host = planner.connect(&seed.host.id, &seed.host.name).await?;
    config.cache_tools(&host).await?;
    let command = Command::script(r#""$1" --version </dev/null"#, &[config.binary.as_str()]);
    let output = host.run(command.root().deadline(DEADLINE)).await?;
    let text = output.text();
    match text.lines().find_map(|line| line.strip_prefix("etcd Version: ")) {
        Some(version) => Ok(version.trim().to_owned()),
        None => Err(format!("`{} --version` failed: {}", config.binary, output.error_text().trim()).into()),
    }
}

/// Parses `initial-cluster`, which repeats a member's name for each of its peer URLs.
fn parse_initial_cluster(peers: &str, token: &str) -> Vec<ListedMember> {
    let mut urls = BTreeMap::<&str, Vec<String>>::new();
    for (name, url) in peers.split(',').filter_map(|peer| peer.trim().split_once('=')) {
        urls.entry(name).or_default().push(url.to_owned());
    }
    let mut members = Vec::new();
    for (name, mut peer_urls) in urls {
        peer_urls.sort();
        let id = bootstrap_member_id(&peer_urls, token);
        members.push(ListedMember { id, name: name.into(), peer_urls, client_urls: Vec::new(), is_learner: false });
    }
    members
}

/// The member's peer address with the scheme and port of another member's client URL.
fn assumed_client_url(member: &ListedMember, other_url: &str) -> Option<String> {
    let (address, _) = split_url(member.peer_urls.first()?).ok()?;
    let (scheme, port) = (other_url.split_once("://")?.0, split_url(other_url).ok()?.1);
    Some(format!("{scheme}://{}:{port}", url_host(&address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_derived_from_initial_cluster_if_there_is_no_database() {
        let members = parse_initial_cluster("b=http://db2:2380, a=http://db1:2380,a=http://10.0.0.1:2380", "token");
        let summary: Vec<_> = members.iter().map(|member| (member.name.as_str(), member.peer_urls.len())).collect();
        assert_eq!(summary, [("a", 2), ("b", 1)]);
        assert_eq!(assumed_client_url(&members[1], "https://db1:2479").as_deref(), Some("https://db2:2479"));
    }
}
