//! Judges each step by itself.

use super::{ReadinessFacts, Storage, StoragePlace};
use crate::backups::continuous::{DEFAULT_MAX_LOG_MIB, log_estimate};
use crate::clusters::patroni::etcd_requires_login_for_lease_renewal;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{BackupFacts, BackupHealth, Schedule, SnapshotState};
use quorate_domain::clusters::applications::Application;
use quorate_domain::clusters::applications::outline::v3_prefixes;
use quorate_domain::clusters::patroni::{PATRONI_UPGRADE_ADVICE, PatroniCluster, PatroniNode};
use quorate_domain::clusters::{Manager, MemberView, Scheme, is_local_url};
use quorate_domain::etcd::auth::{AuthenticationParams, CONSOLE_USER, EtcdPermission, ROOT};
use quorate_domain::etcd::version::{IssueSeverity, RELEASE_DATA_DATE, Version};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::monitoring::readiness::StepStatus::{
    self, Done, InProgress, NotApplicable, NotNeeded, Open, Unknown,
};
use quorate_domain::monitoring::readiness::{ReadinessStep, StepAction, StepCode};
use quorate_domain::notifications::Channel;
use quorate_domain::operations::capabilities::capability;
use quorate_domain::operations::membership::{ClusterSettings, SettingsParams};
use quorate_domain::operations::tls::TlsParams;
use quorate_domain::operations::upgrade::UpgradeParams;
use quorate_domain::operations::{OperationKind, OperationParams, OperationSummary};
use quorate_domain::pki::ClusterPki;
use quorate_domain::plural::pluralize;

const AUTHENTICATION_UNKNOWN: &str = "The console has not read the state of authentication yet.";
const PATRONI_UNKNOWN: &str = "The console has not read the keys in which Patroni registers its nodes.";
const KEYS_UNKNOWN: &str = "The console has not read the keys that show the applications yet.";
const V2_PATRONI_NEEDS_NO_LOGIN: &str = "Patroni uses the v2 API, which needs no etcd user.";
const OPEN_V2_KEYS: &str = "enable-v2 is on, and authentication does not cover the v2 API. Every client that can connect may \
                            read and change the v2 keys. Move their clients to v3, then turn off enable-v2.";
const KUBERNETES_USES_CERTIFICATES: &str = "Kubernetes is the client, and its certificate gives it access.";
/// An application is dated before etcd has its user.
const USER_CREATION_MILLIS: i64 = 60_000;

struct Verdict {
    status: StepStatus,
    detail: String,
    action: Option<StepAction>,
}

fn verdict(status: StepStatus, detail: impl Into<String>) -> Verdict {
    Verdict { status, detail: detail.into(), action: None }
}

impl Verdict {
    fn with(self, action: StepAction) -> Self {
        Self { action: Some(action), ..self }
    }

    fn by_hand(self, section: &str) -> Self {
        self.with(StepAction::Manual { section: section.to_owned() })
    }

    fn and(self, sentence: Option<impl AsRef<str>>) -> Self {
        match sentence {
            Some(sentence) => Self { detail: format!("{} {}", self.detail, sentence.as_ref()), ..self },
            None => self,
        }
    }
}

pub(super) fn judge(code: StepCode, facts: &ReadinessFacts<'_>) -> ReadinessStep {
    let mut found = match code {
        StepCode::Backups => backups(facts),
        StepCode::RestoreTest => restore_test(facts),
        StepCode::Alerts => alerts(facts),
        StepCode::PatchRelease => patch_release(facts),
        StepCode::Compaction => compaction(facts),
        StepCode::Applications => applications(facts),
        StepCode::Tls => tls(facts),
        StepCode::ClientVersions => client_versions(facts),
        StepCode::Authentication => authentication(facts),
        StepCode::AutoReclaim => auto_reclaim(facts),
        StepCode::ContinuousBackup => continuous_backup(facts),
    };

    if let Some(operation) = facts.operation.filter(|operation| takes_step(operation, code, found.status)) {
        let needs = if code == StepCode::Tls { facts.restart_needs() } else { None };
        found = verdict(InProgress, format!("“{}”: {}.", operation.title, operation.state.label()))
            .and(needs)
            .with(StepAction::ViewOperation { operation: operation.id.clone() });
    } else if found.status.is_pending() && facts.is_waived(code) {
        found = Verdict { status: NotNeeded, action: None, ..found };
    }
    let Verdict { status, detail, action } = found;
    ReadinessStep { code, title: code.title().to_owned(), status, detail, action }
}

/// A step can look done while its operation can still roll back. A change of settings can have any purpose.
fn takes_step(operation: &OperationSummary, code: StepCode, status: StepStatus) -> bool {
    let is = |kind: OperationKind| operation.kind == kind.name();
    match code {
        StepCode::PatchRelease => is(OperationKind::UpgradeCluster),
        StepCode::Compaction => is(OperationKind::EditSettings) && status.is_pending(),
        StepCode::Tls => is(OperationKind::EnableTls),
        StepCode::Authentication => is(OperationKind::SetAuthentication),
        StepCode::Backups
        | StepCode::RestoreTest
        | StepCode::Alerts
        | StepCode::Applications
        | StepCode::ClientVersions
        | StepCode::AutoReclaim
        | StepCode::ContinuousBackup => false,
    }
}

impl ReadinessFacts<'_> {
    /// Dismissed advice counts for the gap that it was about.
    fn is_waived(&self, code: StepCode) -> bool {
        let is_current = |advice: &&FindingCode| match advice {
            FindingCode::NoBackup => !self.backup_health.scheduled,
            FindingCode::BackupsOnConsoleDisk => self.backup_health.scheduled,
            _ => true,
        };
        self.settings.not_needed.contains(&code)
            || code.advice().iter().filter(is_current).any(|advice| self.settings.dismissed.contains(advice))
    }

    fn schedules(&self) -> impl Iterator<Item = &Schedule> {
        self.backups.schedules.iter().filter(|schedule| schedule.settings.enabled)
    }

    /// An enabled schedule that writes to such a place, and its storage. The bucket with the newest backup comes first.
    fn schedule_to(&self, place: StoragePlace) -> Option<(&Schedule, &Storage)> {
        let schedules = self.schedules().filter_map(|schedule| {
            let storage = self.storage.iter().find(|storage| storage.id == schedule.settings.vault)?;
            (storage.place == place).then_some((schedule, storage))
        });
        schedules.min_by_key(|(_, storage)| self.bucket_snapshot.is_none_or(|snapshot| snapshot.vault != storage.id))
    }

    /// Judges `schedule` by the buckets alone, because the cluster's backup status counts snapshots in any storage.
    fn has_current_bucket_snapshot(&self, schedule: &Schedule) -> bool {
        let Some(snapshot) = self.bucket_snapshot else { return false };
        let schedules = vec![Schedule { at: snapshot.at, ..schedule.clone() }];
        let in_bucket = BackupFacts { schedules, good: Some(snapshot.clone()), ..BackupFacts::default() };
        BackupHealth::new(&in_bucket, self.run_after, self.now).overdue_since.is_none()
    }

    fn is_taking_snapshot(&self) -> bool {
        self.backups.latest_attempt.as_ref().is_some_and(|snapshot| snapshot.state == SnapshotState::Taking)
    }

    /// `None` unless every member has reported a version.
    fn versions(&self) -> Option<(Version, Version)> {
        let version = |member: &MemberView| member.status.as_ref()?.version.parse::<Version>().ok();
        let all: Vec<Version> = self.view.members.iter().map(version).collect::<Option<_>>()?;
        Some((*all.iter().min()?, *all.iter().max()?))
    }

    /// The smallest upgrade to a current release.
    fn upgrade_target(&self) -> Option<Version> {
        let (oldest, newest) = self.versions()?;
        let target = newest.max(Version::OLDEST_MANAGED).latest_patch()?.max(newest);
        (oldest < target).then_some(target)
    }

    pub(super) fn has_tls(&self) -> bool {
        let mut urls = self.view.members.iter().flat_map(|member| member.peer_urls.iter().chain(&member.client_urls));
        self.record.scheme == Scheme::Https && !urls.any(|url| url.starts_with("http:") && !is_local_url(url))
    }

    fn manager(&self) -> Option<Manager> {
        self.record.members.iter().find_map(|member| member.layout.manager)
    }

    pub(super) fn serves_kubernetes(&self) -> bool {
        self.manager().is_some()
            || self.probed.serves_kubernetes == Some(true)
            || self.outline.is_some_and(|outline| !outline.kubernetes().is_empty())
    }

    fn nodes(&self) -> impl Iterator<Item = &PatroniNode> {
        self.patroni.into_iter().flatten().flat_map(|cluster| &cluster.nodes)
    }

    /// The Patroni clusters that must log in. Those on the v2 API need not.
    fn v3_patroni(&self) -> impl Iterator<Item = &PatroniCluster> {
        self.patroni.into_iter().flatten().filter(|cluster| !cluster.scope.uses_v2_api)
    }

    fn v3_nodes(&self) -> impl Iterator<Item = &PatroniNode> {
        self.v3_patroni().flat_map(|cluster| &cluster.nodes)
    }

    fn has_only_v2_patroni(&self) -> bool {
        self.patroni.is_some_and(|clusters| !clusters.is_empty()) && self.v3_patroni().next().is_none()
    }

    /// The number of folders in use, apart from those of Patroni and Kubernetes, that `permissions` do not cover.
    fn folders_outside(&self, permissions: &[EtcdPermission]) -> usize {
        let patroni = v3_prefixes(self.patroni.unwrap_or_default());
        self.outline.map_or(0, |outline| outline.unclaimed(&patroni, permissions).folders.len())
    }

    fn folders_without_user(&self) -> usize {
        let auth = self.etcd_users.map(|(auth, _)| auth);
        if auth.is_some_and(|auth| auth.has_application_with_root_role()) {
            return 0;
        }
        let mut permissions = auth.map(|auth| auth.application_permissions()).unwrap_or_default();
        permissions.extend(self.current_applications().into_iter().flat_map(Application::permissions));
        self.folders_outside(&permissions)
    }

    /// The oldest Patroni that cannot log in to a current etcd release.
    fn outdated_patroni(&self) -> Option<Version> {
        self.v3_nodes().filter(|node| node.skips_login()).filter_map(|node| node.version).min()
    }

    pub(super) fn upgrade_would_lock_out_patroni(&self) -> bool {
        self.probed.has_authentication == Some(true)
            && self.outdated_patroni().is_some()
            && self.upgrade_target().is_some_and(etcd_requires_login_for_lease_renewal)
    }

    /// Whether authentication is on, or is still to be enabled.
    fn wants_authentication(&self) -> bool {
        self.probed.has_authentication == Some(true) || !self.is_waived(StepCode::Authentication)
    }

    /// kubeadm and the distributions set etcd up without users.
    fn has_only_kubernetes_clients(&self) -> bool {
        self.serves_kubernetes()
            && self.has_tls()
            && self.nodes().next().is_none()
            && self.applications.is_empty()
            && self.folders_outside(&[]) == 0
    }

    /// The applications, without those whose user was deleted outside the console.
    fn current_applications(&self) -> Vec<&Application> {
        let exists = |application: &&Application| {
            self.etcd_users.is_none_or(|(auth, read_at)| {
                application.users().any(|user| auth.user(user).is_some())
                    || read_at <= application.issued_at.plus_millis(USER_CREATION_MILLIS)
            })
        };
        self.applications.iter().filter(exists).collect()
    }

    /// The users with a role that belong to neither etcd, the console nor an application.
    fn other_users(&self) -> Vec<&str> {
        let Some((auth, _)) = self.etcd_users else { return Vec::new() };
        let is_other = |name: &&str| {
            ![ROOT, CONSOLE_USER].contains(name)
                && auth.console_user.as_deref() != Some(*name)
                && self.applications.iter().flat_map(Application::users).all(|user| user != *name)
        };
        auth.users
            .iter()
            .filter(|user| !user.roles.is_empty())
            .map(|user| user.name.as_str())
            .filter(is_other)
            .collect()
    }

    /// What else the clients' one restart must include.
    fn restart_needs(&self) -> Option<String> {
        let version = self.outdated_patroni().filter(|_| self.wants_authentication())?;
        Some(format!(
            "{PATRONI_UPGRADE_ADVICE} in the same restart, because Patroni {version} cannot log in to a current etcd."
        ))
    }

    /// For a step that restarts the members.
    fn pause_advice(&self) -> Option<&'static str> {
        (self.record.scheme == Scheme::Https && self.nodes().next().is_some())
            .then_some("Pause Patroni first, because a member with TLS can cause a demotion when it stops.")
    }

    /// Offers the operation, or says why the console cannot run it.
    fn offer(&self, found: Verdict, code: StepCode, label: &str, params: &OperationParams) -> Verdict {
        // None of these kinds needs a CA.
        let capability = capability(self.record, &ClusterPki::default(), params.kind());
        if capability.possible {
            return found.with(StepAction::Plan {
                label: label.into(),
                kind: capability.kind,
                params: params.to_json(),
            });
        }
        let section = match self.manager() {
            Some(Manager::StaticPod) => "kubernetes#tasks-for-kubeadm",
            Some(Manager::K3s | Manager::Rke2 | Manager::K0s) => "distributions",
            None => code.manual_section(),
        };
        let remedy = (!capability.remedy.is_empty()).then(|| format!("{}.", capability.remedy));
        found.and(Some(format!("{}.", capability.reason))).and(remedy).by_hand(section)
    }
}

fn date(at: Timestamp) -> String {
    at.to_utc_text().chars().take(10).collect()
}

fn backups(facts: &ReadinessFacts<'_>) -> Verdict {
    let back_up = |storage: &Storage| StepAction::BackUp { vault: storage.id.clone(), name: storage.name.clone() };
    let health = facts.backup_health;

    if let Some((schedule, storage)) = facts.schedule_to(StoragePlace::Bucket) {
        let name = &storage.name;
        let is_due = schedule.next_at.is_some_and(|due| due <= facts.now) && health.overdue_since.is_none();
        return if !storage.is_available {
            verdict(Open, format!("The backup storage {name} is unavailable."))
                .by_hand(StepCode::Backups.manual_section())
        } else if facts.has_current_bucket_snapshot(schedule)
            && health.problem.is_empty()
            && health.overdue_since.is_none()
        {
            verdict(Done, format!("Scheduled snapshots go to the storage {name}."))
        } else if is_due || facts.is_taking_snapshot() {
            verdict(InProgress, format!("The console is taking a snapshot for {name}."))
        } else if health.problem.is_empty() {
            verdict(Open, format!("The backup storage {name} has no current snapshot.")).with(back_up(storage))
        } else {
            let problem = health.problem.trim_end_matches('.');
            verdict(Open, format!("The latest snapshot failed: {problem}.")).with(back_up(storage))
        };
    }

    let found = match facts.schedule_to(StoragePlace::Unknown) {
        Some((_, Storage { name, .. })) => verdict(
            Unknown,
            format!(
                "Snapshots go to the storage {name}, which has a local path or address. The console cannot tell \
                 whether it is on another machine."
            ),
        ),
        None if health.scheduled => {
            verdict(Open, "Snapshots stay on the console's machine, and would be lost with it.")
        }
        None => verdict(Open, "No snapshots are scheduled."),
    };
    let buckets = facts.storage.iter().filter(|storage| storage.place == StoragePlace::Bucket && storage.is_available);
    let bucket = buckets.min_by_key(|storage| Some(&storage.id) != facts.default_storage);
    found.with(bucket.map_or(StepAction::AddStorage, back_up))
}

fn restore_test(facts: &ReadinessFacts<'_>) -> Verdict {
    let health = facts.backup_health;
    if !health.scheduled && facts.is_waived(StepCode::Backups) {
        return verdict(NotApplicable, "No snapshots are scheduled.");
    }
    if health.drills_disabled || facts.backups.good.as_ref().is_some_and(|snapshot| snapshot.locked) {
        let detail = "The console cannot decrypt the snapshots. Store the age identity, or test a restore yourself.";
        return verdict(Unknown, detail).by_hand("backups#encryption-keys");
    }

    let next_drill = facts.schedules().filter_map(|schedule| schedule.next_drill_at).min();
    let is_on_time = health.drill_overdue_since.is_none();
    let passed = health.last_drill.filter(|_| health.drill_problem.is_empty());
    let is_due = next_drill.is_some_and(|due| due <= facts.now) && is_on_time && health.problem.is_empty();
    let detail = match passed {
        Some(at) if next_drill.is_some() && is_on_time => {
            return verdict(Done, format!("A restore drill passed on {}, and drills are scheduled.", date(at)));
        }
        _ if facts.is_drill_running || is_due => {
            return verdict(InProgress, "The console is restoring a snapshot into a temporary etcd.");
        }
        Some(at) => format!("The last restore drill was on {}. Run one now, and then every week.", date(at)),
        None if health.drill_problem.is_empty() => {
            "Restore a snapshot into a temporary etcd now, and once a week. The cluster is not affected.".to_owned()
        }
        None => format!("The latest restore drill failed: {}.", health.drill_problem.trim_end_matches('.')),
    };
    verdict(Open, detail).with(StepAction::RunDrill)
}

fn alerts(facts: &ReadinessFacts<'_>) -> Verdict {
    let labels = &facts.view.notes.labels;
    let receives = |channel: &&Channel| channel.settings.labels.iter().all(|label| labels.contains(label));
    let channels = facts.channels.iter().filter(receives);
    let best = channels.min_by_key(|channel| (channel.failing_since.is_some(), channel.last_delivered_at.is_none()));
    let Some(channel) = best else {
        return verdict(Open, "No notification channel receives this cluster's alerts.").with(StepAction::AddChannel);
    };

    let detail = match (channel.failing_since, channel.last_delivered_at) {
        (None, Some(at)) => {
            return verdict(Done, format!("A channel receives the alerts. Its last delivery was on {}.", date(at)));
        }
        (None, None) => "The notification channel has not delivered a message yet.",
        (Some(_), _) => "The notification channel is failing. Correct it under Settings → Notifications.",
    };
    verdict(Open, detail).with(StepAction::TestChannel { channel: channel.id.clone() })
}

fn patch_release(facts: &ReadinessFacts<'_>) -> Verdict {
    let Some((oldest, newest)) = facts.versions() else {
        return verdict(Unknown, "Some members have reported no version that the console can read.");
    };
    if newest.is_unknown_minor() {
        return verdict(Unknown, format!("The console has no data about etcd {newest}. Upgrade the console."));
    }
    let Some(target) = facts.upgrade_target() else {
        if facts.is_release_list_outdated {
            let detail = format!(
                "All members run etcd {oldest}, but the console's list of releases is from {RELEASE_DATA_DATE}."
            );
            return verdict(Unknown, detail)
                .and(Some("Upgrade the console, or check etcd's changelog."))
                .by_hand(StepCode::PatchRelease.manual_section());
        }
        return verdict(Done, format!("All members run etcd {oldest}, which is current as of {RELEASE_DATA_DATE}."));
    };

    let outdated = facts.outdated_patroni().filter(|_| etcd_requires_login_for_lease_renewal(target));
    if let (Some(version), None) = (outdated, facts.probed.has_authentication) {
        let risk = format!("If it is on, Patroni {version} cannot log in to etcd {target}.");
        return verdict(Unknown, AUTHENTICATION_UNKNOWN).and(Some(risk));
    }

    let serious = oldest.known_issues().iter().filter(|issue| issue.severity > IssueSeverity::Note).count();
    let issues = (serious > 0).then(|| format!("It has {}.", pluralize(serious as u64, "serious known issue")));
    let patroni = outdated.map(|version| match facts.probed.has_authentication {
        Some(true) => format!("Patroni {version} cannot log in to etcd {target}."),
        _ => format!("Patroni {version} works with etcd {target} only without authentication. Upgrade Patroni later."),
    });
    let found = verdict(Open, format!("etcd {oldest} is older than {target}.")).and(issues).and(patroni);
    let params = OperationParams::UpgradeCluster(UpgradeParams::new(facts.view.id.clone(), target));
    facts.offer(found.and(facts.pause_advice()), StepCode::PatchRelease, &format!("Upgrade to {target}"), &params)
}

fn compaction(facts: &ReadinessFacts<'_>) -> Verdict {
    let params = OperationParams::EditSettings(SettingsParams {
        cluster: facts.view.id.clone(),
        settings: ClusterSettings { auto_compaction_hours: Some(1), ..ClusterSettings::default() },
        accept_low_quota: false,
        token: String::new(),
    });
    let can_read_settings = || capability(facts.record, &ClusterPki::default(), params.kind()).possible;

    let found = match (facts.probed.compacts, facts.probed.serves_kubernetes) {
        (Some(true), _) => return verdict(Done, "Auto-compaction is on."),
        _ if facts.serves_kubernetes() => return verdict(Done, "Kubernetes compacts the history."),
        (Some(false), Some(_)) => verdict(
            Open,
            "Auto-compaction is off, so the history will fill the quota. Keep 1 hour of it, unless a client compacts.",
        )
        .and(facts.pause_advice()),
        (None, _) if !can_read_settings() => {
            verdict(Unknown, "Check that auto-compaction-retention is set on each member, for example to 1h.")
        }
        _ => return verdict(Unknown, "The console has not inspected the members' settings yet."),
    };
    facts.offer(found, StepCode::Compaction, "Enable compaction", &params)
}

fn applications(facts: &ReadinessFacts<'_>) -> Verdict {
    let (current, others) = (facts.current_applications(), facts.other_users());
    let needs_tls = !facts.has_tls() && !facts.is_waived(StepCode::Tls);
    let is_before_tls = needs_tls && facts.record.scheme == Scheme::Http;
    let plain = current.iter().filter(|application| !application.tls).count();
    if is_before_tls && plain > 0 {
        let count = pluralize(plain as u64, "application");
        return verdict(Open, format!("Found {count} whose download has no certificate, and will not work with TLS."))
            .and(Some("On the Security tab, select New download and Use TLS."))
            .by_hand(StepCode::Applications.manual_section());
    }
    if facts.probed.has_authentication == Some(true) {
        return verdict(Done, "Authentication is on, so only clients with a user have access.");
    }
    if facts.has_only_kubernetes_clients() {
        return verdict(NotApplicable, KUBERNETES_USES_CERTIFICATES);
    }

    let has_user = |prefix: &Key| {
        let writers = facts.etcd_users.map(|(auth, _)| auth.writers(prefix)).unwrap_or_default();
        current.iter().any(|application| application.covers(prefix)) || writers.iter().any(|name| others.contains(name))
    };
    let prefixes = facts.v3_patroni().map(|cluster| Key::raw(cluster.scope.prefix().as_str()));
    let (missing, users) = (prefixes.filter(|prefix| !has_user(prefix)).count(), current.len() + others.len());
    let folders = facts.folders_without_user();
    if missing + folders == 0 && users > 0 {
        let certificates = (is_before_tls && !others.is_empty()).then_some(
            "For TLS, a user that was not added as an application needs a certificate from the Security tab.",
        );
        return match facts.patroni.and(facts.outline) {
            Some(_) => verdict(Done, format!("etcd has {} for applications.", pluralize(users as u64, "user")))
                .and(certificates),
            None => verdict(Unknown, KEYS_UNKNOWN).with(StepAction::AddApplication),
        };
    }

    if !needs_tls && !facts.wants_authentication() {
        return verdict(NotApplicable, "Users have no effect without authentication.");
    }
    if !needs_tls && folders == 0 && facts.has_only_v2_patroni() && !facts.serves_kubernetes() {
        return verdict(NotApplicable, V2_PATRONI_NEEDS_NO_LOGIN);
    }
    let found = |count: usize, noun: &str| {
        (count > 0).then(|| format!("Found {} without a user.", pluralize(count as u64, noun)))
    };
    let when = match needs_tls {
        true => "Install the downloads later, during the move to TLS, so that each client restarts once.",
        false => "Install each download, and restart its client.",
    };
    verdict(Open, "Give each application a user and a certificate.")
        .and(found(missing, "Patroni cluster"))
        .and(found(folders, "folder"))
        .and(Some(when))
        .and(facts.restart_needs())
        .with(StepAction::AddApplication)
}

fn tls(facts: &ReadinessFacts<'_>) -> Verdict {
    let found = match facts.record.scheme {
        Scheme::Https if facts.has_tls() => match facts.probed.listens_only_with_tls {
            Some(true) => return verdict(Done, "Clients and peers use TLS."),
            Some(false) => verdict(Open, "Some members advertise only HTTPS URLs, but also listen for plain HTTP."),
            None => {
                return verdict(
                    Done,
                    "The members advertise HTTPS URLs. The console has not inspected their listeners.",
                );
            }
        },
        Scheme::Http => verdict(
            Open,
            "Traffic is not encrypted. The operation waits while you give each client its certificate and restart it.",
        )
        .and(facts.restart_needs()),
        Scheme::Https => verdict(Open, "Some members still use plain HTTP for peers or clients."),
    };
    let params = OperationParams::EnableTls(TlsParams { cluster: facts.view.id.clone(), token: String::new() });
    facts.offer(found, StepCode::Tls, "Enable TLS", &params)
}

fn client_versions(facts: &ReadinessFacts<'_>) -> Verdict {
    let Some(clusters) = facts.patroni else { return verdict(Unknown, PATRONI_UNKNOWN) };
    if clusters.is_empty() {
        return verdict(NotApplicable, "No Patroni cluster was found. Other clients report no version.");
    }
    if facts.has_only_v2_patroni() {
        return verdict(NotApplicable, V2_PATRONI_NEEDS_NO_LOGIN);
    }

    if let Some(version) = facts.outdated_patroni() {
        if !facts.wants_authentication() {
            return verdict(NotApplicable, format!("Patroni {version} works while authentication is off."));
        }
        let detail = format!("Patroni {version} cannot log in to a current etcd. {PATRONI_UPGRADE_ADVICE}.");
        return verdict(Open, detail).by_hand(StepCode::ClientVersions.manual_section());
    }
    // `None` sorts first.
    match facts.v3_nodes().map(|node| node.version).min().flatten() {
        Some(version) if facts.v3_patroni().all(|cluster| !cluster.nodes.is_empty()) => verdict(
            Done,
            format!("All running nodes have Patroni {version} or later. Other clients report no version."),
        ),
        _ => verdict(Unknown, "Some Patroni nodes are stopped, or report no version.")
            .by_hand(StepCode::ClientVersions.manual_section()),
    }
}

fn authentication(facts: &ReadinessFacts<'_>) -> Verdict {
    match facts.probed.has_authentication {
        Some(true) if facts.probed.has_open_v2_api => verdict(Open, OPEN_V2_KEYS).by_hand("etcd-users#the-v2-api"),
        Some(true) => verdict(Done, "Clients must log in."),
        _ if facts.has_only_kubernetes_clients() => verdict(NotApplicable, KUBERNETES_USES_CERTIFICATES),
        None => verdict(Unknown, AUTHENTICATION_UNKNOWN),
        Some(false) => {
            let params = OperationParams::SetAuthentication(AuthenticationParams {
                cluster: facts.view.id.clone(),
                enabled: true,
                ignore_client_checks: false,
                token: String::new(),
            });
            let found = verdict(Open, "Every client that can connect may read and change all keys.")
                .and(facts.probed.has_open_v2_api.then_some("The v2 keys stay open until you turn off enable-v2."));
            facts.offer(found, StepCode::Authentication, "Enable authentication", &params)
        }
    }
}

fn auto_reclaim(facts: &ReadinessFacts<'_>) -> Verdict {
    match facts.has_auto_reclaim {
        true => verdict(Done, "The console reclaims space after a NOSPACE alarm."),
        false => verdict(Open, "After a NOSPACE alarm, etcd rejects writes until somebody reclaims space.")
            .with(StepAction::EnableAutoReclaim),
    }
}

fn continuous_backup(facts: &ReadinessFacts<'_>) -> Verdict {
    if facts.has_continuous_backup {
        return verdict(Done, "Continuous backup is on.");
    }
    let estimate = facts.probed.log_bytes_per_hour.map(|rate| log_estimate(rate, u64::from(DEFAULT_MAX_LOG_MIB) << 20));
    verdict(Open, "Without continuous backup, a deleted namespace can lose its changes since the last snapshot.")
        .and(Some(estimate.as_deref().unwrap_or("The write rate of Kubernetes is not known.")))
        .and(Some("Choose encrypted storage, because the log contains all Secrets."))
        .with(StepAction::EnableContinuousBackup)
}
