//! Compares a snapshot with a cluster or another snapshot. The snapshot is opened first and then compared like a
//! cluster.

use super::compare::{CompareSource, CompareState};
use crate::components::keys::snapshot_opener::SnapshotOpener;
use crate::pages::{load_by_path_id, load_page};
use crate::rpc;
use crate::wizards::prefix_from_query;
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{OpenedSnapshot, Snapshot, SnapshotState};
use quorate_domain::{ClusterId, SnapshotId};

#[component]
pub(crate) fn CompareSnapshot() -> AnyView {
    let prefix = prefix_from_query();
    let data = load_by_path_id("snapshot", |id: SnapshotId| async move {
        let snapshot = rpc::snapshots::snapshot(id).await?;
        let clusters = rpc::clusters::fleet().await?.into_iter().map(|view| (view.id, view.name)).collect::<Vec<_>>();
        let others = rpc::snapshots::list_snapshots(snapshot.cluster.clone(), Some(SnapshotState::Good), None).await?;
        Ok((snapshot, clusters, others))
    });
    load_page("Compare keys", data, move |(snapshot, clusters, others)| {
        page(&snapshot, prefix, target_options(&snapshot, clusters, &others))
    })
}

/// The comparison targets: the snapshot's own cluster, then other clusters, then other snapshots, newest first.
fn target_options(
    source: &Snapshot,
    clusters: Vec<(ClusterId, String)>,
    snapshots: &[Snapshot],
) -> Vec<(String, String)> {
    let (own, rest): (Vec<_>, Vec<_>) = clusters.into_iter().partition(|(id, _)| Some(id) == source.cluster.as_ref());
    let own = own.into_iter().map(|(id, name)| (id.to_string(), format!("{name} (live)")));
    let rest = rest.into_iter().map(|(id, name)| (id.to_string(), name));
    let snapshots = snapshots.iter().filter(|snapshot| snapshot.is_good() && snapshot.id != source.id);
    let snapshots = snapshots.map(|snapshot| (snapshot.id.to_string(), snapshot.name.clone()));
    own.chain(rest).chain(snapshots).collect()
}

fn page(snapshot: &Snapshot, prefix: RwSignal<String>, choices: Vec<(String, String)>) -> AnyView {
    let (opener, opened_snapshot) = (SnapshotOpener::new(snapshot.id.clone()), RwSignal::new(None::<OpenedSnapshot>));
    let on_opened = Callback::new(move |opened: OpenedSnapshot| {
        opener.keep_alive(opened.clone(), Callback::new(move |()| _ = opened_snapshot.try_set(None)));
        let _ = opened_snapshot.try_set(Some(opened));
    });
    opener.open_on_mount(on_opened);
    let content = move || match opened_snapshot.get() {
        None => opener.view(on_opened),
        Some(opened) => {
            let default_target = choices.first().map(|(id, _)| id.clone()).unwrap_or_default();
            CompareState::new(CompareSource::Snapshot(opened), prefix, default_target, choices.clone()).view()
        }
    };
    view! { {move || content()} }.into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn comparison_targets_list_the_source_cluster_first_and_omit_failed_snapshots() {
        let source = sample::snapshot();
        let id = |n| SnapshotId::from_random([n; 10]);
        let good = Snapshot { id: id(7), name: "older.db".into(), ..source.clone() };
        let failed = Snapshot { id: id(8), state: SnapshotState::Failed, ..source.clone() };
        let clusters = vec![
            (ClusterId::from_random([9; 10]), "other".to_owned()),
            (ClusterId::from_random([1; 10]), "demo".to_owned()),
        ];
        let targets = target_options(&source, clusters, &[source.clone(), good, failed]);
        let labels: Vec<&str> = targets.iter().map(|(_, labels)| labels.as_str()).collect();
        assert_eq!(labels, ["demo (live)", "other", "older.db"]);
    }
}
