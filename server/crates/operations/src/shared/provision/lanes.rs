//! Builds the lanes that install and configure etcd on a host, without I/O.
//!
//! Before a lane changes anything that may belong to another installation, it checks the inspection's assumptions again
//! and writes a start marker on the host.

use super::inspect::{InspectedHost, ProvisionInspection};
use super::release::ResolvedRelease;
use crate::plan::effect::{Action, Condition, Effect, LaneLocation, Run};
use crate::plan::retire;
use crate::plan::service::Service;
use crate::plan::service::systemd::{self, Systemd};
use crate::plan::steps::files::{self, Ownership};
use crate::plan::steps::{ReversibleActions, accounts, binaries, packages, start_marker, undo_dir};
use crate::plan::{Lane, Step};
use quorate_domain::etcd::conf::{CONF_PATH, DROP_IN_CONTENT, DROP_IN_PATH, LOCAL_UNIT_PATH, UNIT, UNIT_PATH};
use quorate_domain::hosts::packages::PackageManager;
use quorate_domain::hosts::{DEFAULT_DATA_DIR, EtcdFacts, HostFacts, HostSummary};
use quorate_domain::operations::install::{BIN_DIR, BinarySource, InstallLayout, InstallParams};

/// Ignores `etcd --version`, which the console's own inspection can run at the same time.
const NO_ETCD_SERVER_TEST: &str = "! for p in $(pidof etcd); do tr '\\0' ' ' <\"/proc/$p/cmdline\"; echo; done 2>/dev/null \
    | grep -qv -e '^$' -e ' --version '";

/// How long a started member may take to become ready. A leader election takes seconds, but slow disks need longer.
const START_TIMEOUT_SECONDS: u32 = 120;
/// The seconds allowed for a new member to contact its peers at its first start. Each peer takes up to a second.
const PEER_CONTACT_TIMEOUT_SECONDS: u32 = 60;

/// The hosts to provision and their parameters. `params.token` names the directory on each host that keeps the replaced
/// files.
pub(crate) struct Provision<'a> {
    params: &'a InstallParams,
    release: &'a ResolvedRelease,
    pub hosts: Vec<ProvisionHost<'a>>,
}

pub(crate) struct ProvisionHost<'a> {
    pub host: &'a HostSummary,
    /// The index in `params.members`.
    pub index: usize,
    facts: Option<&'a HostFacts>,
    inspected: &'a InspectedHost,
    footprint: &'a InstallLayout,
}

impl<'a> Provision<'a> {
    pub fn new(
        params: &'a InstallParams,
        hosts: &'a [HostSummary],
        inspection: &'a ProvisionInspection,
        release: &'a ResolvedRelease,
    ) -> Self {
        let pairs = hosts.iter().zip(&inspection.hosts).enumerate();
        let to_member_host =
            |(index, (host, inspected)): (usize, (&'a HostSummary, &'a InspectedHost))| ProvisionHost {
                host,
                index,
                facts: inspected.facts.as_ref().ok(),
                inspected,
                footprint: &inspected.blueprint.footprint,
            };
        Self { params, release, hosts: pairs.map(to_member_host).collect() }
    }

    pub fn step(&self, key: &str, title: &str, lane: impl Fn(&ProvisionHost<'a>) -> Lane) -> Step {
        Step::new(key, title, self.hosts.iter().map(lane).collect())
    }

    /// The steps that precede the configuration: binaries (unless already installed), user and directories.
    pub fn preparation_steps(&self) -> Vec<Step> {
        let params = self.params;
        let title = "Create the etcd user and directories";
        let accounts_step = self.step("user_and_directories", title, |member_host| {
            self.guarded_lane(
                member_host,
                "user_and_directories",
                member_host.no_other_etcd_guard(),
                self.directories(member_host),
            )
        });
        let transfer = match params.source {
            BinarySource::Installed => return vec![accounts_step],
            BinarySource::Package => {
                let title = format!("Install etcd {} with the package manager and pin the version", params.version());
                // Create the user and directory first. The package would create them too, but the rollback must know
                // that they did not exist.
                return vec![
                    accounts_step,
                    self.step("install_packages", &title, |member_host| self.packages_lane(member_host)),
                ];
            }
            BinarySource::Push => "Upload",
            BinarySource::Download => "Download",
        };
        let title = format!("{transfer} etcd {}, verify its SHA-256 checksum and unpack it", params.version());
        let transfer = self.step("bring_archive", &title, |member_host| self.archive_lane(member_host));
        let dir = self.hosts.first().map_or(BIN_DIR, |member_host| &member_host.footprint.bin_dir);
        let title = format!("Install etcd, etcdctl and etcdutl in {dir}");
        let install = self.step("install_binaries", &title, |member_host| self.binaries_lane(member_host));
        // A binary directory other than `BIN_DIR` may not exist yet, so the directories are then created first.
        if dir == BIN_DIR { vec![transfer, install, accounts_step] } else { vec![accounts_step, transfer, install] }
    }

    /// Removes the uploaded archives after the members have started. An upload is synced, so on a disk mounted with
    /// discard, removing it earlier would delay the first start by seconds.
    pub fn remove_archives_step(&self) -> Option<Step> {
        let lane = |member_host: &ProvisionHost<'a>| {
            member_host.lane(member_host.release(self.release).map(binaries::remove_archive).unwrap_or_default())
        };
        (self.params.source == BinarySource::Push).then(|| self.step("remove_archive", "Remove the archive", lane))
    }

    /// A lane that runs `guard`, writes the start marker, then runs `work`. Its rollback is skipped if the marker is
    /// missing.
    fn guarded_lane(
        &self,
        member_host: &ProvisionHost<'_>,
        key: &str,
        guard: ReversibleActions,
        work: ReversibleActions,
    ) -> Lane {
        let (marker, not_started) = start_marker(&self.params.token, key);
        Lane { undo_unless: Some(not_started), ..member_host.lane(guard.then(marker).then(work)) }
    }

    /// `None` if the requested version was already installed. Neither a step nor its rollback changes it then.
    fn release_to_install(&self, member_host: &ProvisionHost<'_>) -> Option<&binaries::Release> {
        let is_installed = member_host.etcd()?.binary_version == Some(self.params.version());
        member_host.release(self.release).filter(|_| !is_installed)
    }

    fn archive_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        let dir = &member_host.footprint.bin_dir;
        let work = match self.release_to_install(member_host) {
            Some(release) if self.params.source == BinarySource::Push => {
                binaries::push(release).then(binaries::unpack(release, dir))
            }
            // The archive is gone before the step's sync, so it is never written to the disk.
            Some(release) => {
                binaries::download(release).then(binaries::unpack(release, dir)).then(binaries::remove_archive(release))
            }
            None => ReversibleActions::default(),
        };
        Lane { unless: Some(binaries::is_installed(self.params.version(), dir)), ..member_host.lane(work) }
    }

    fn binaries_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        let dir = &member_host.footprint.bin_dir;
        let work = match (self.release_to_install(member_host), member_host.facts) {
            (Some(_), Some(facts)) => {
                let present: Vec<String> = facts.etcd.binaries.iter().map(|(name, _)| name.clone()).collect();
                binaries::install(dir, &present, facts.selinux != "absent", &self.params.token)
            }
            _ => ReversibleActions::default(),
        };
        let lane = self.guarded_lane(member_host, "install_binaries", member_host.no_other_etcd_guard(), work);
        Lane { unless: Some(binaries::is_installed(self.params.version(), dir)), ..lane }
    }

    fn packages_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        let params = self.params;
        let package_facts = member_host.facts.and_then(|facts| Some((facts.packages.as_ref()?, &facts.etcd)));
        let mut work = package_facts.map_or_else(ReversibleActions::default, |(offered, etcd)| {
            packages::install(offered, params.version(), etcd, &params.token)
        });
        let version_guard = Effect::Guard {
            condition: binaries::is_installed(params.version(), BIN_DIR),
            otherwise:
                "the installed etcd version does not match the package version. Roll back and choose another source"
                    .into(),
        };
        work.actions.push(version_guard.into());
        // rpm resets the owner and mode of the directories that its package contains.
        if package_facts.is_some_and(|(offered, _)| offered.manager == PackageManager::Dnf) {
            work.actions.extend(self.directories(member_host).actions);
        }
        // Packages create the default data directory even if another one is configured.
        if member_host.footprint.data_dir != DEFAULT_DATA_DIR
            && !member_host.inspected.ownership.contains_key(DEFAULT_DATA_DIR)
        {
            let remove = Run::new(["rmdir", "--ignore-fail-on-non-empty", DEFAULT_DATA_DIR]);
            work.undo.push(Action::from(remove).unless(Condition::absent(DEFAULT_DATA_DIR)));
        }
        self.guarded_lane(member_host, "install_packages", member_host.no_other_etcd_guard(), work)
    }

    fn directories(&self, member_host: &ProvisionHost<'_>) -> ReversibleActions {
        let (blueprint, InstallLayout { user, data_dir, .. }) =
            (&member_host.inspected.blueprint, member_host.footprint);
        let user_existed = member_host.etcd().is_some_and(|e| e.user_exists);
        let mut work = accounts::ensure_service_user(user, &blueprint.group, &blueprint.home, user_existed, data_dir);
        for directory in &blueprint.directories {
            let before = member_host.inspected.ownership.get(&directory.path);
            if before.is_none() || !directory.shared {
                work = work.then(files::directory(&directory.path, &directory.ownership, before));
            }
        }
        work
    }

    pub fn write_files(&self, member_host: &ProvisionHost<'_>, files: ReversibleActions) -> Lane {
        let work = self.remove_old_drop_ins(member_host).then(files);
        self.guarded_lane(member_host, "write_files", member_host.no_other_etcd_guard(), work)
    }

    fn remove_old_drop_ins(&self, member_host: &ProvisionHost<'_>) -> ReversibleActions {
        let old = member_host.etcd().into_iter().flat_map(EtcdFacts::member_drop_ins);
        let unplanned = old.filter(|path| !member_host.footprint.unit_files.iter().any(|file| file == path));
        let remove = |path: &str| {
            let removal = ReversibleActions::run(Run::new(["rm", "-f", path]));
            systemd::with_daemon_reload(files::back_up(path, &self.params.token).then(removal))
        };
        unplanned.map(remove).fold(ReversibleActions::default(), ReversibleActions::then)
    }

    /// Prepares for overwriting `path`: the rollback restores the existing file, or removes the file if it is new.
    pub fn back_up_before_overwrite(&self, member_host: &ProvisionHost<'_>, path: &str) -> ReversibleActions {
        if member_host.inspected.ownership.contains_key(path) {
            files::back_up(path, &self.params.token)
        } else {
            ReversibleActions { actions: Vec::new(), undo: vec![Run::new(["rm", "-f", path]).into()] }
        }
    }

    /// The files of the console's standard layout: `conf` as etcd.conf, the unit and its drop-in.
    pub fn write_standard_files(&self, member_host: &ProvisionHost<'_>, conf: &str) -> ReversibleActions {
        let etcd = member_host.etcd();
        let root = Ownership::new("root", "root", 0o644);
        let root_dir = Ownership::new("root", "root", 0o755);
        let drop_in_dir = parent(DROP_IN_PATH);
        let token = &self.params.token;
        let conf =
            files::put(CONF_PATH, &accounts::etcd_ownership(0o644), conf, etcd.and_then(|e| e.conf.as_deref()), token);
        let (unit_path, unit) = match etcd {
            // With packages, the console's unit replaces the mask at `LOCAL_UNIT_PATH`.
            Some(etcd) if self.params.source == BinarySource::Package => (LOCAL_UNIT_PATH, etcd.local_unit.as_deref()),
            etcd => etcd.map_or((UNIT_PATH, None), EtcdFacts::unit_file),
        };
        let is_new = unit.is_none() && self.params.source != BinarySource::Package;
        let unit = files::put(unit_path, &root, UNIT, unit, token)
            .then(files::directory(drop_in_dir, &root_dir, member_host.inspected.ownership.get(drop_in_dir)))
            .then(files::put(DROP_IN_PATH, &root, DROP_IN_CONTENT, etcd.and_then(|e| e.drop_in.as_deref()), token));
        conf.then(match is_new {
            true => systemd::with_first_load(unit, &member_host.footprint.unit),
            false => systemd::with_daemon_reload(unit),
        })
    }

    pub fn start(&self, member_host: &ProvisionHost<'_>) -> Lane {
        self.start_lane(member_host, wait_until_ready(member_host))
    }

    /// Enables and starts etcd, and waits until it has created its WAL, which happens after it has contacted its peers.
    /// A misconfigured member, or one missing from its peers' member list, exits before that.
    pub fn start_and_wait_for_wal_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        let condition = Condition::exists(&format!("{}/member/wal", member_host.footprint.data_dir));
        let wait = Effect::Wait { condition, deadline_seconds: PEER_CONTACT_TIMEOUT_SECONDS };
        self.start_lane(member_host, ReversibleActions { actions: vec![wait.into()], undo: Vec::new() })
    }

    pub fn place_data_lane(&self, member_host: &ProvisionHost<'_>, work: ReversibleActions) -> Lane {
        // A retry skips the guard, because an existing `member/` then comes from the earlier attempt.
        self.guarded_lane(member_host, "place", self.guard_unless_started(member_host, "place"), work)
    }

    pub fn start_restored_member_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        let work = member_host.enable_and_start().then(wait_until_ready(member_host));
        let lane = self.guarded_lane(member_host, "start", ReversibleActions::default(), work);
        Lane { diagnose: vec![member_host.service().log_tail_command()], ..lane }
    }

    /// Waits until the unit that `start_and_wait_for_wal_lane` started is active. Starts it again if it was stopped in the
    /// meantime.
    pub fn wait_until_active_lane(&self, member_host: &ProvisionHost<'_>) -> Lane {
        // The step that enabled the service provides the rollback.
        let start = ReversibleActions { actions: member_host.service().start(), undo: Vec::new() };
        let work = start.then(wait_until_ready(member_host));
        Lane { diagnose: vec![member_host.service().log_tail_command()], ..member_host.lane(work) }
    }

    fn start_lane(&self, member_host: &ProvisionHost<'_>, wait: ReversibleActions) -> Lane {
        let params = self.params;
        let work = retire::set_aside_on_rollback(&member_host.footprint.data_dir, &params.token)
            .then(member_host.enable_and_start())
            .then(wait);
        // A retry skips the guard, because a running etcd and an existing `member/` then come from the earlier attempt.
        let guard = self.guard_unless_started(member_host, "start");
        Lane {
            diagnose: vec![member_host.service().log_tail_command()],
            ..self.guarded_lane(member_host, "start", guard, work)
        }
    }

    /// Returns `no_other_etcd_guard` with a condition that skips it once the step `key` has started.
    fn guard_unless_started(&self, member_host: &ProvisionHost<'_>, key: &str) -> ReversibleActions {
        let started = Condition::exists(&format!("{}/begun-{key}", undo_dir(&self.params.token)));
        let skip_if_started = |action: Action| action.unless(started.clone());
        ReversibleActions {
            actions: member_host.no_other_etcd_guard().actions.into_iter().map(skip_if_started).collect(),
            undo: Vec::new(),
        }
    }
}

impl ProvisionHost<'_> {
    pub fn service(&self) -> Service {
        Systemd::service(&self.footprint.unit)
    }

    pub fn lane(&self, work: ReversibleActions) -> Lane {
        Lane::new(LaneLocation::for_host(self.host), work)
    }

    /// Enables and starts etcd. A fence is released only at this point, so that no other tool can start etcd with the
    /// excluded member's configuration.
    fn enable_and_start(&self) -> ReversibleActions {
        let (service, fenced) = (self.service(), self.etcd().is_some_and(EtcdFacts::is_fenced));
        let release = if fenced { service.release_fence() } else { ReversibleActions::default() };
        release.then(service.enable_and_start(self.etcd().is_some_and(|e| e.unit_enabled)))
    }

    /// A guard that no etcd process or data has appeared on the host since the inspection. A retry can happen days
    /// after the review.
    fn no_other_etcd_guard(&self) -> ReversibleActions {
        // One command, to save round trips. pidof is normally installed with systemd's dependencies; without it, only
        // the directory tests apply.
        let (data_dir, mut is_stopped) = (&self.footprint.data_dir, NO_ETCD_SERVER_TEST);
        let mut arguments = vec![data_dir.as_str()];
        if self.inspected.shared {
            is_stopped = "systemctl show --property=MainPID -- \"$2\" | grep -qx MainPID=0";
            arguments.push(self.footprint.unit.as_str());
        }
        let script = format!("{is_stopped} && [ ! -e \"$1/member\" ] && [ ! -e \"$1/wal\" ]");
        let guard = Effect::Guard {
            condition: Condition::succeeds(["/bin/sh", "-c", script.as_str(), "sh"].into_iter().chain(arguments)),
            otherwise: format!(
                "since the review, etcd was started on this host, or member/ or wal/ appeared in {data_dir}. \
                 The console never modifies a running etcd or existing data. Roll back and review the plan \
                 again"
            ),
        };
        ReversibleActions { actions: vec![guard.into()], undo: Vec::new() }
    }

    fn release<'r>(&self, resolved: &'r ResolvedRelease) -> Option<&'r binaries::Release> {
        resolved.for_arch(self.facts?.arch?)
    }

    fn etcd(&self) -> Option<&EtcdFacts> {
        self.facts.map(|f| &f.etcd)
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("/", |(dir, _)| dir)
}

fn wait_until_ready(member_host: &ProvisionHost<'_>) -> ReversibleActions {
    let wait = Effect::Wait { condition: member_host.service().is_ready(), deadline_seconds: START_TIMEOUT_SECONDS };
    ReversibleActions { actions: vec![wait.into()], undo: Vec::new() }
}
