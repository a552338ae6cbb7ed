//! Lets a new member use a separate WAL directory.
//!
//! At its first start, etcd creates `<wal-dir>.tmp`, deletes `<wal-dir>` with all its contents, and renames the former.
//! That fails on a mount point or below a read-only parent, and deletes the files of others. So the member starts with
//! a subdirectory, and its WAL moves up while it is still a learner.

use crate::plan::config::MemberConfig;
use crate::plan::config::settings;
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberRef, Run};
use crate::plan::retire::create_data_dir;
use crate::plan::service::STOP_TIMEOUT_SECONDS;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Step};
use crate::shared::membership;

const MOVE_UP_SCRIPT: &str =
    r#"[ ! -d "$1" ] || { find "$1" -name '*.wal' -exec mv -t "$2" -- {} + && sync -- "$2" && rm -r -- "$1"; }"#;

pub(crate) struct FirstWal {
    config: MemberConfig,
    first_config: MemberConfig,
    directory: String,
    pub first_directory: String,
}

impl FirstWal {
    /// `config` is the member's lasting configuration. `None` if it has no separate WAL directory on its host.
    pub fn new(config: &MemberConfig, token: &str) -> Result<Option<Self>, String> {
        let Some(directory) = settings::wal_dir(config).filter(|_| !config.is_containerized()) else { return Ok(None) };
        let first_directory = format!("{}/.quorate-{token}-first", directory.trim_end_matches('/'));
        let first_config = config.with(&[("wal-dir", Some(first_directory.clone()))])?;
        Ok(Some(Self { config: config.clone(), first_config, directory, first_directory }))
    }

    pub fn before_start(&self, token: &str) -> ReversibleActions {
        let create = ReversibleActions { actions: create_data_dir(&self.config, &self.directory), undo: Vec::new() };
        create.then(self.first_config.write(&self.config, &format!("{token}-wal")))
    }

    /// These follow the learner's first catch-up, because only then does it find its peers after a restart.
    pub fn steps(&self, location: LaneLocation, cluster: &ClusterTarget, member: &MemberRef) -> [Step; 2] {
        let (service, name) = (self.config.service(), &member.name);
        let move_up = Run::new(["/bin/sh", "-c", MOVE_UP_SCRIPT, "sh", &self.first_directory, &self.directory]);
        let actions = [
            service.block(),
            vec![service.stop(STOP_TIMEOUT_SECONDS), move_up.with_timeout(120).into()],
            self.config.overwrite(&self.first_config),
            service.unblock_and_start(),
        ];
        let work = ReversibleActions { actions: actions.concat(), undo: service.unblock() };
        let lane = Lane { diagnose: vec![service.log_tail_command()], ..Lane::new(location, work) };

        let title = format!("Restart {name} with its WAL in {}", self.directory);
        let catch_up = Step { key: format!("catch_up_again_{name}"), ..membership::catch_up_step(cluster, member) };
        [Step::new(format!("place_wal_{name}"), title, vec![lane]), catch_up]
    }
}
