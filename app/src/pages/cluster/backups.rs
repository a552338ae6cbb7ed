//! The Backups tab of a cluster. Its content is in `pages::backups`.

use super::cluster_tab;
use crate::components::load;
use crate::pages::backups::cluster_backups_view;
use crate::pages::load_by_path_id;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::ClusterId;

#[component]
pub(crate) fn Backups() -> AnyView {
    let data = load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id.clone()).await?;
        let backups = rpc::snapshots::backups(id.clone()).await?;
        let recording = rpc::continuous_backup::recording(id.clone(), None).await?;
        let kubernetes = rpc::continuous_backup::kubernetes_prefixes(id.clone()).await?;
        Ok((page, backups, recording, kubernetes, rpc::opened_snapshots::drills(Some(id)).await?))
    });
    load(data, |(page, backups, recording, kubernetes, drills)| {
        cluster_tab(page, |id, _| cluster_backups_view(&id, backups, recording, kubernetes, drills))
    })
}
