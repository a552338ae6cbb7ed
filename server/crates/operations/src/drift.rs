//! Reading what lies on the hosts of a cluster, and holding it against what is expected. Invariant: looks only; what is
//! expected is `domain::config`'s to say, mending it is the kind `repair_drift`'s.

use crate::{
    config::{Change, ConfigFile, FileRole, MemberConfig},
    context::Planner,
    error::PlanError,
    membership::{PlanningContext, Seat, initial_cluster},
    render,
    steps::{accounts, files::Ownership},
};
use futures::future::join_all;
use quorate_domain::{
    ClusterId,
    config::{self, Drift, MemberConfig as MemberReport, Own, SeenFile, Settings},
    etcd_conf::{DROP_IN, DROP_IN_PATH, UNIT},
    version::Version,
};
use quorate_remote::{Command, Host, facts};
use std::time::Duration;

/// The state of the etcd service on a member's host.
pub(crate) struct Found {
    /// Whether the unit starts at boot.
    pub enabled: bool,
    /// The version of the binary.
    pub version: Option<Version>,
    /// The files that the console installed. Empty in an adopted cluster, whose unit can have any content.
    pub installed: Vec<Installed>,
}

/// A systemd file that the console installed.
pub(crate) struct Installed {
    /// `unit` or `drop-in`.
    pub what: &'static str,
    /// Its path.
    pub path: &'static str,
    /// The content that it was installed with.
    pub expected: &'static str,
    /// Its content now; `None` if it is missing.
    pub text: Option<String>,
}

/// A cluster's members with what lies on their hosts, and what all of them should share.
pub(crate) struct Inspection {
    /// The cluster.
    pub scene: PlanningContext,
    /// In the order of the scene's seats. The error says why a host was not read.
    pub found: Vec<Result<Found, String>>,
    shared: Settings,
    initial_cluster: String,
    version: Version,
}

impl Planner {
    /// The configuration of every member, and where it differs from what is expected.
    ///
    /// # Errors
    /// No such cluster, or the store failed. A host that is not reached says so in its place.
    pub async fn configurations(&self, cluster: &ClusterId) -> Result<Vec<MemberReport>, PlanError> {
        let inspection = Box::pin(Inspection::look(self, cluster)).await?;
        if let Err(why) = &inspection.scene.seen {
            return Err(PlanError::field("cluster", why));
        }
        let mut members: Vec<MemberReport> = (0..inspection.scene.seats.len()).map(|i| inspection.member(i)).collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(members)
    }
}

impl Inspection {
    /// Looks at the cluster and reads its hosts in parallel.
    ///
    /// # Errors
    /// As [`PlanningContext::look`].
    pub async fn look(planner: &Planner, cluster: &ClusterId) -> Result<Self, PlanError> {
        let scene = PlanningContext::look(planner, cluster).await?;
        let found = join_all(scene.seats.iter().map(|seat| read(planner, &scene, seat))).await;
        Ok(Self::of(scene, found))
    }

    /// Of what was read.
    pub fn of(scene: PlanningContext, found: Vec<Result<Found, String>>) -> Self {
        let configs = scene.seats.iter().filter_map(|seat| seat.config.as_ref().ok());
        let shared = config::shared(&configs.map(MemberConfig::settings).collect::<Vec<_>>());
        let (initial_cluster, version) = (initial_cluster(&scene, &[], &[]), scene.version());
        Self { scene, found, shared, initial_cluster, version }
    }

    /// The settings that differ. One is repairable if the expected value can be written in this member's layout.
    fn differences(&self, seat: &Seat, config: &MemberConfig) -> Vec<Drift> {
        let member = seat.member();
        let own = Own {
            name: member.name,
            peer_url: member.peer_url,
            client_url: member.client_url,
            initial_cluster: config.discovery().is_empty().then(|| self.initial_cluster.clone()),
        };
        let mut drift = config::differences(config.settings(), &own, &self.shared);
        for d in &mut drift {
            d.repairable = d.repairable && config.with(&[(d.what.as_str(), Some(d.expected.clone()))]).is_ok();
        }
        drift
    }

    /// The owner and mode that the main file must have. An adopted cluster keeps its own.
    fn ownership(&self, config: &MemberConfig) -> Ownership {
        let main = config.main_file();
        let installed = !self.scene.record.adopted && main.role == FileRole::Yaml;
        if installed { accounts::own(0o644) } else { main.ownership.clone() }
    }

    /// A member's configuration after a repair.
    ///
    /// # Errors
    /// As [`MemberConfig::with`].
    pub fn repaired(&self, seat: &Seat, config: &MemberConfig) -> Result<MemberConfig, String> {
        let drift = self.differences(seat, config);
        let repairable = drift.iter().filter(|d| d.repairable);
        let changes: Vec<Change> = repairable.map(|d| (d.what.as_str(), Some(d.expected.clone()))).collect();
        Ok(config.with(&changes)?.with_main_ownership(&self.ownership(config)))
    }

    /// The report about one member.
    pub fn member(&self, i: usize) -> MemberReport {
        let (seat, found) = (&self.scene.seats[i], &self.found[i]);
        let config = seat.config.as_ref().ok();
        let layout = seat.layout();
        MemberReport {
            id: seat.listed.id,
            name: seat.name(),
            host: seat.host.as_ref().map(|host| host.id.clone()),
            problem: found.as_ref().err().cloned().unwrap_or_default(),
            not_here: layout.steerable().err().unwrap_or_default(),
            files: config.zip(found.as_ref().ok()).map_or_else(Vec::new, |(c, found)| self.files(seat, c, found)),
            dead: config.map_or_else(Vec::new, |config| config.ignored().to_vec()),
            drift: match found {
                Ok(found) if layout.steerable().is_ok() => self.drift(seat, found),
                _ => Vec::new(),
            },
        }
    }

    /// The main file first, each with the changes that a repair would make.
    fn files(&self, seat: &Seat, config: &MemberConfig, found: &Found) -> Vec<SeenFile> {
        let repaired = self.repaired(seat, config).unwrap_or_else(|_| config.clone());
        let seen = |file: &ConfigFile| {
            let before = config.files().iter().find(|before| before.path == file.path);
            let text = before.map_or_else(String::new, |before| config.public_text(before));
            let installed = found.installed.iter().find(|installed| installed.path == file.path);
            let after = installed.map_or_else(|| repaired.public_text(file), |installed| installed.expected.into());
            SeenFile {
                path: file.path.clone(),
                ownership: describe(&before.unwrap_or(file).ownership),
                diff: if after == text { Vec::new() } else { render::diff(&text, &after) },
                text,
            }
        };
        let mut files: Vec<SeenFile> = repaired.files().iter().map(seen).collect();
        files.sort_by_key(|file| file.path != config.main_file().path);
        files
    }

    fn drift(&self, seat: &Seat, found: &Found) -> Vec<Drift> {
        let item = |what: &str, found: &str, expected: &str, repairable: bool| Drift {
            what: what.into(),
            found: found.into(),
            expected: expected.into(),
            repairable,
        };
        let mut drift = match &seat.config {
            Ok(config) => self.differences(seat, config),
            Err(why) => vec![item("file", why, "a readable configuration", false)],
        };
        for file in &found.installed {
            drift.extend(match &file.text {
                None => Some(item(file.what, "", file.path, true)),
                Some(text) => {
                    (text != file.expected).then(|| item(file.what, "modified content", "default content", true))
                }
            });
        }
        if let Ok(config) = &seat.config {
            let (owner, expected) = (describe(&config.main_file().ownership), describe(&self.ownership(config)));
            drift.extend((owner != expected).then(|| item("owner", &owner, &expected, true)));
            let conflict = |name: &String| item(name, "both a flag and a variable", "only one of them", false);
            drift.extend(config.conflicts().iter().map(conflict));
        }
        drift.extend((!found.enabled).then(|| item("enabled", "no", "starts at boot", true)));
        // Without a configuration, the path of an adopted member's binary is unknown.
        if seat.config.is_ok() || !self.scene.record.adopted {
            drift.extend(config::version_drift(found.version, self.version));
        }
        drift
    }
}

fn describe(Ownership { owner, group, mode }: &Ownership) -> String {
    format!("{owner}:{group} {mode:o}")
}

async fn read(planner: &Planner, scene: &PlanningContext, seat: &Seat) -> Result<Found, String> {
    let Some(host) = &seat.connection else {
        return Err(seat.reached.clone().err().unwrap_or_else(|| "host unreachable".into()));
    };
    if scene.record.adopted {
        return read_adopted(host, seat).await;
    }
    let known = seat.record.as_ref().map(|r| r.data_dir.as_str()).filter(|dir| !dir.is_empty());
    let (client, peer) = scene.ports();
    let facts = facts::gather(host, known.unwrap_or("/var/lib/etcd"), &[client, peer], planner.inventory.now()).await;
    let etcd = facts.map_err(|error| error.to_string())?.etcd;
    let (path, unit) = etcd.unit_file();
    let installed = vec![
        Installed { what: "unit", path, expected: UNIT, text: unit.map(str::to_owned) },
        Installed { what: "drop-in", path: DROP_IN_PATH, expected: DROP_IN, text: etcd.drop_in.clone() },
    ];
    Ok(Found { enabled: etcd.unit_enabled, version: etcd.binary_version, installed })
}

async fn read_adopted(host: &Host, seat: &Seat) -> Result<Found, String> {
    let binary = seat.config.as_ref().map_or("true", |config| config.binary.as_str());
    let script = r#"[ -z "$1" ] || systemctl is-enabled -- "$1"; "$2" --version"#;
    let command = Command::script(script, &[&seat.layout().unit, binary]).root().deadline(Duration::from_secs(10));
    let output = host.run(command).await.map_err(|error| error.to_string())?;
    let text = output.text();
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: ")?.trim().parse().ok());
    Ok(Found { enabled: !text.starts_with("disabled"), version, installed: Vec::new() })
}
