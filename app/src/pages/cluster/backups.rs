//! The Backups tab of a cluster. Its content is in `pages::backups`.

use super::{cluster_header, cluster_not_found, seed_cluster};
use crate::components::load::load;
use crate::data::{Boxed, PageData};
use crate::pages::backups::cluster_backups_view;
use crate::pages::{not_found_error, path_id};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::ClusterId;

#[component]
pub(crate) fn Backups() -> AnyView {
    let data = PageData::keyed(path_id(), |id| async move {
        let id: ClusterId = id.parse().map_err(|_| not_found_error("cluster"))?;
        let page = rpc::clusters::cluster(id.clone()).await?;
        let backups = rpc::snapshots::backups(id.clone()).await?;
        Ok((page, backups, rpc::opened_snapshots::drills(Some(id)).await?))
    });
    load(data, |(page, backups, drills)| {
        let id = page.view.id.clone();
        let Some(view) = seed_cluster(page) else { return cluster_not_found() };
        view! {
            {cluster_header(view)}
            {cluster_backups_view(&id, backups, drills)}
        }
        .boxed()
    })
}
