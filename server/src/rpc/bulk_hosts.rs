//! The host list, bulk checks, labels and host events.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::bulk_hosts::{Calls, EVENT_PAGE_SIZE, HostsPage};
use quorate_core::act;
use quorate_domain::edits::EditVersion;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::bulk_hosts::{BulkCheckProgress, HostSelection};
use quorate_domain::operations::host_history::HostEvent;
use quorate_domain::{HostId, Problem};

#[async_trait]
impl Calls for RequestContext {
    async fn all_hosts(&self) -> Result<HostsPage, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(HostsPage {
            hosts: self.console.hosts.hosts_without_file_contents(&permit, None).await?,
            sweep: self.console.hosts.host_sweep(&permit)?,
        })
    }

    async fn hosts_by_id(&self, ids: Vec<HostId>) -> Result<Vec<HostSummary>, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.hosts_without_file_contents(&permit, Some(&ids)).await?)
    }

    async fn reachable_hosts(&self, ids: Vec<HostId>) -> Result<Vec<HostId>, Problem> {
        let permit = self.authorize::<act::CheckHosts>().await?;
        let ids = self.console.clusters.without_patroni_hosts(&permit, ids).await?;
        Ok(self.console.hosts.reachable(&permit, &ids).await)
    }

    async fn get_host_sweep(&self) -> Result<BulkCheckProgress, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.host_sweep(&permit)?)
    }

    async fn check_hosts(&self, wanted: HostSelection) -> Result<BulkCheckProgress, Problem> {
        let permit = self.authorize::<act::CheckHosts>().await?;
        Ok(self.console.hosts.check_many_hosts(&permit, &wanted).await?)
    }

    async fn cancel_host_sweep(&self) -> Result<BulkCheckProgress, Problem> {
        let permit = self.authorize::<act::CheckHosts>().await?;
        Ok(self.console.hosts.cancel_host_sweep(&permit).await?)
    }

    async fn label_hosts(&self, wanted: HostSelection, set: Vec<String>, drop: Vec<String>) -> Result<u32, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.hosts.label_hosts(&permit, &wanted, &set, &drop).await?)
    }

    async fn set_host_labels(&self, id: HostId, labels: Vec<String>, version: EditVersion) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::HostLabels(id.clone()), &version).await?;
        let permit = self.authorize::<act::ManageHosts>().await?;
        self.console.hosts.set_host_labels(&permit, &id, &labels).await?;
        Ok(())
    }

    async fn host_events(&self, id: HostId, before: Option<String>) -> Result<Vec<HostEvent>, Problem> {
        let permit = self.authorize::<act::ViewHosts>().await?;
        Ok(self.console.hosts.host_events(&permit, &id, before.as_deref(), EVENT_PAGE_SIZE).await?)
    }
}
