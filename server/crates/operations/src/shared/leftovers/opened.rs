//! Asks a host which files etcd would open at its next start. Somebody may have pointed it at old data by hand.

use crate::error::CallError;
use crate::inspection::discover::installed_servers;
use crate::inspection::process::opened_paths;
use crate::plan::config::MemberConfig;
use crate::plan::config::settings::{data_dir, wal_dir};
use crate::planner::Planner;
use quorate_domain::clusters::Layout;
use quorate_domain::hosts::HostSummary;
use quorate_remote::Command;
use std::collections::BTreeSet;

/// Prints the units that certainly start etcd. A unit that only mentions it, such as a backup job, need not be readable.
const ETCD_UNITS_SCRIPT: &str = r#"for unit in $({ echo etcd.service
  grep -lsE '^ExecStart=([^ ]*/)?etcd( |$)' /etc/systemd/system/*.service /lib/systemd/system/*.service | sed 's|.*/||'
} | sort -u); do
  [ "$(systemctl show --property=LoadState -- "$unit" 2>/dev/null)" != LoadState=loaded ] || echo "$unit"
done"#;

fn paths_of(config: &MemberConfig) -> impl Iterator<Item = String> {
    let files = config.files().iter().map(|file| file.path.clone());
    // An upgrade's backup can be a hard link to the binary.
    let named = opened_paths(config).into_iter().filter(|path| *path != config.binary);
    files.chain(named).chain([data_dir(config)]).chain(wal_dir(config))
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// The paths of every etcd on a host, whether it runs or not. Fails if one of them cannot be determined.
    pub(crate) async fn paths_opened_at_start(&self, host: &HostSummary) -> Result<BTreeSet<String>, CallError> {
        let connection = self.connect(&host.id, &host.name).await?;
        let servers = installed_servers(&connection).await?;
        let units = Command::script(ETCD_UNITS_SCRIPT, &[]).root().deadline(super::LIST_TIMEOUT);
        let units = connection.run_ok(units).await?.text().into_owned();

        let mut paths: BTreeSet<String> = servers.iter().map(|server| server.data_dir.clone()).collect();
        let mut configs: Vec<MemberConfig> = servers.into_iter().filter_map(|server| server.config).collect();
        let mut required: Vec<Layout> =
            units.lines().map(|unit| Layout { unit: unit.into(), ..Layout::default() }).collect();
        for member in self.clusters.all_clusters().await?.into_iter().flat_map(|record| record.members) {
            if member.host.as_ref() == Some(&host.id)
                && member.layout.check_controllable().is_ok()
                && !member.layout.is_plain_container()
            {
                required.push(member.layout);
            }
        }

        for layout in required {
            if layout.is_containerized() || configs.iter().all(|config| config.unit != layout.unit) {
                configs.push(MemberConfig::read_layout(&connection, &layout).await?);
            }
        }
        paths.extend(configs.iter().flat_map(paths_of));
        Ok(paths)
    }
}
