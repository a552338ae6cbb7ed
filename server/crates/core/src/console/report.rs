//! Collects the audit report and the daily check from the calls that the pages use, with the reader's own permits.

use crate::actor::Actor;
use crate::audit::MAX_PAGE_SIZE;
use crate::clusters::rename::{RENAME_ACTION, entries_about};
use crate::console::Console;
use crate::error::CoreError;
use crate::permit::{ActionMarker, Permit, act};
use futures::future::join_all;
use quorate_domain::audit::AuditFilter;
use quorate_domain::auth::tokens::TokenSummary;
use quorate_domain::backups::snapshots::{BackupHealth, Drill};
use quorate_domain::clusters::{ClusterView, HealthReason, Scheme};
use quorate_domain::etcd::version::RELEASE_DATA_DATE;
use quorate_domain::monitoring::readiness::Readiness;
use quorate_domain::pki::{CertificateStatus, CertificateUse};
use quorate_domain::{Action, ClusterId, Problem, Scope};
use quorate_rules::report::check::{CheckInput, DailyCheck};
use quorate_rules::report::{
    AuditLogHead, ClusterReport, Omission, Report, ReportSection as Section, ReportedBackups, ReportedStorage,
    ReportedUser, ReportedVersion, StepWaiver,
};
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

const CONCURRENT_READS: usize = 24;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const ALL_READS_TIMEOUT: Duration = Duration::from_secs(15);
const LISTED_DRILLS: usize = 3;

/// The data of a section, or the reason for its omission.
type Part<T> = Result<T, String>;

/// A denial is not audited, because the reader did not ask for this section by itself.
fn permit<A: ActionMarker>(actor: &Actor, cluster: Option<&ClusterId>) -> Part<Permit<A>> {
    Permit::issue(actor, &crate::permit::scope_of(cluster), None)
}

fn reason(error: CoreError) -> String {
    Problem::from(error).title
}

fn omit(report: &mut Report, section: Section, cluster: Option<&str>, reason: &str) {
    report.omitted.push(Omission { section, cluster: cluster.map(str::to_owned), reason: reason.to_owned() });
}

fn keep<T>(report: &mut Report, sections: &[Section], cluster: Option<&str>, part: Part<T>) -> Option<T> {
    part.map_err(|reason| sections.iter().for_each(|section| omit(report, *section, cluster, &reason))).ok()
}

/// Limits the requests to members for one section, so that a slow section does not use up the time of another.
struct MemberReads {
    slots: Semaphore,
    deadline: Instant,
}

impl MemberReads {
    fn new() -> Self {
        Self { slots: Semaphore::new(CONCURRENT_READS), deadline: Instant::now() + ALL_READS_TIMEOUT }
    }

    async fn read<T>(&self, view: &ClusterView, request: impl Future<Output = Result<T, CoreError>>) -> Part<T> {
        match view.health_reason() {
            HealthReason::NotPolled | HealthReason::Unreachable => return Err("The cluster is unreachable".to_owned()),
            // A member without a leader accepts a request, and lets it time out.
            HealthReason::NoQuorum => return Err("The cluster has no quorum".to_owned()),
            _ => {}
        }
        let in_turn = async {
            let _slot = self.slots.acquire().await;
            timeout(READ_TIMEOUT, request).await
        };
        match timeout_at(self.deadline, in_turn).await {
            Ok(Ok(result)) => result.map_err(reason),
            Ok(Err(_)) => Err(format!("The members did not respond within {} seconds", READ_TIMEOUT.as_secs())),
            Err(_) => Err("The time for all clusters ran out; create a report for this cluster alone".to_owned()),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Console {
    /// Checks the console and the visible clusters, or those that `names` has by name or ID. Contacts no member.
    pub async fn daily_check(
        &self,
        viewer: &Permit<act::ViewClusters>,
        names: &[String],
        strict: bool,
    ) -> Result<DailyCheck, CoreError> {
        let (views, findings) = (self.clusters.fleet(viewer).await?, self.monitoring.findings(viewer));
        let open = |list: Readiness| {
            let steps = list.steps.into_iter().filter(|step| !step.status.is_settled());
            (list.cluster, steps.map(|step| step.title).collect())
        };
        let open_steps: HashMap<_, _> = self.monitoring.all_readiness(viewer).await?.into_iter().map(open).collect();
        let input = CheckInput { views: &views, findings: &findings, open_steps: &open_steps, names, strict };
        Ok(input.evaluate(self.now()))
    }

    /// Creates the report for the permit's cluster, or for all visible clusters if its scope is global.
    pub async fn report(&self, viewer: &Permit<act::ViewClusters>) -> Result<Report, CoreError> {
        let (actor, cluster) = (viewer.actor(), viewer.cluster().ok().cloned());
        let views = match cluster {
            Some(_) => vec![self.clusters.cluster(viewer).await?],
            None => self.clusters.fleet(viewer).await?,
        };
        let mut report = Report {
            created_at: self.now(),
            reader: actor.label(),
            console_version: env!("CARGO_PKG_VERSION").to_owned(),
            release_list_date: RELEASE_DATA_DATE.to_owned(),
            cluster,
            ..Report::default()
        };
        if report.cluster.is_none() && !actor.rights.visible_clusters().is_all() {
            omit(
                &mut report,
                Section::Clusters,
                None,
                "The reader's roles or the token's scope can hide other clusters",
            );
        }

        let mut statuses = self.add_console_backups(&mut report, actor).await?;
        let (certificate_reads, user_reads) = (MemberReads::new(), MemberReads::new());
        let mut reads = Vec::new();
        for view in &views {
            let users = async {
                let admin = permit(actor, Some(&view.id))?;
                let at = self.now();
                let auth = user_reads.read(view, self.keys.etcd_auth(&admin)).await;
                auth.inspect(|auth| self.monitoring.record_etcd_auth(&view.id, auth.clone(), at))
            };
            reads.push(futures::future::join(self.served_certificates(actor, view, &certificate_reads), users));
        }

        let results = join_all(reads).await;

        // The lists come after the users, so that both agree on authentication.
        let lists = match report.cluster {
            Some(_) => vec![self.monitoring.readiness(viewer).await?],
            None => self.monitoring.all_readiness(viewer).await?,
        };
        let mut lists: HashMap<_, _> = lists.into_iter().map(|list| (list.cluster.clone(), list)).collect();

        for (view, (served, etcd_auth)) in views.iter().zip(results) {
            let (name, mut entry) = (Some(view.name.as_str()), ClusterReport::new(view));
            entry.readiness = lists.remove(&view.id);
            entry.versions.extend(self.patroni_versions(actor, &view.id));
            if actor.rights.has_key_rules_in(&view.id) {
                omit(&mut report, Section::Versions, name, "The reader's key rules can hide Patroni clusters");
            }
            let backups = self.reported_backups(actor, &view.id, statuses.remove(&view.id)).await;
            entry.backups = keep(&mut report, &[Section::Backups, Section::Drills], name, backups);
            entry.etcd_auth = keep(&mut report, &[Section::EtcdUsers], name, etcd_auth);

            let stored = self.add_stored_certificates(actor, &mut entry).await;
            if let Some(served) = keep(&mut report, &[Section::Certificates], name, stored.and(served)) {
                entry.certificates = served;
                entry.certificates.sort_by_key(|status| (status.member.is_empty(), status.member.clone()));
            }
            report.clusters.push(entry);
        }

        let waivers = self.add_waivers(actor, &mut report.clusters).await;
        let waivers =
            waivers.map_err(|reason| format!("Who marked a step as not needed is in the audit log. {reason}"));
        keep(&mut report, &[Section::Readiness], None, waivers);
        let users = self.reported_users(actor, &report).await;
        report.users = keep(&mut report, &[Section::Users], None, users);
        let tokens = self.reported_tokens(actor, &report).await;
        report.tokens = keep(&mut report, &[Section::Tokens], None, tokens);
        if report.tokens.is_some() && !actor.rights.allows(Action::ManageUsers, &Scope::Global) {
            omit(&mut report, Section::Tokens, None, "The tokens of other users require the admin role");
        }
        let head = self.audit_log_head(actor).await;
        report.audit_log = keep(&mut report, &[Section::AuditLog], None, head);
        Ok(report)
    }

    /// Adds the storage and the console's own backups. Returns the backup status of the clusters.
    async fn add_console_backups(
        &self,
        report: &mut Report,
        actor: &Actor,
    ) -> Result<HashMap<ClusterId, BackupHealth>, CoreError> {
        let Some(viewer) = keep(report, &[Section::Backups], None, permit::<act::ViewSnapshots>(actor, None)) else {
            return Ok(HashMap::new());
        };
        let vaults = self.backups.vaults(&viewer).await?;
        let local = self.backups.data_directory_vaults(&vaults);
        for vault in vaults {
            let on_console_disk = self.backups.is_on_console_disk(&vault.location).await;
            report.storage.push(ReportedStorage {
                encrypted: vault.recipient.is_some(),
                in_data_directory: local.contains(&vault.id),
                on_console_disk,
                id: vault.id,
                name: vault.name,
            });
        }

        let own = self.backups.console_backups(&viewer).await?;
        (report.console_backups, report.console_backup_schedule) = (Some(own.health), own.schedule);
        Ok(self.fleet_backups(&viewer).await?.into_iter().collect())
    }

    async fn reported_backups(
        &self,
        actor: &Actor,
        id: &ClusterId,
        status: Option<BackupHealth>,
    ) -> Part<ReportedBackups> {
        let viewer = permit(actor, Some(id))?;
        let mut drills = self.backups.drills(&viewer, Some(id)).await.map_err(reason)?;
        let older = drills.split_off(LISTED_DRILLS.min(drills.len()));
        let has_passed = |drill: &Drill| drill.ended_at.is_some() && !drill.cancelled && drill.problem.is_empty();
        if !drills.iter().any(has_passed) {
            drills.extend(older.into_iter().find(has_passed));
        }

        let schedules = self.backups.schedules(&viewer).await.map_err(reason)?;
        let continuous = self.backups.continuous_backup(&viewer).await.map_err(reason)?;
        Ok(ReportedBackups { status, schedules, continuous, drills })
    }

    async fn add_waivers(&self, actor: &Actor, clusters: &mut [ClusterReport]) -> Part<()> {
        if clusters.iter().all(|cluster| cluster.waived_steps().is_empty()) {
            return Ok(());
        }
        let reader = permit(actor, None)?;
        if !actor.rights.visible_clusters().is_all() {
            return Err("The entries of other users require access to all clusters".to_owned());
        }
        let mut events = Vec::new();
        for action in ["cluster.finding_settings", RENAME_ACTION] {
            let filter = AuditFilter { action: action.into(), ..AuditFilter::default() };
            events.extend(self.audit.search_audit(&reader, &filter, None, MAX_PAGE_SIZE).await.map_err(reason)?.events);
        }
        events.sort_by_key(|event| std::cmp::Reverse(event.seq));

        for cluster in clusters.iter_mut().filter(|cluster| !cluster.waived_steps().is_empty()) {
            // Older entries are about a removed cluster of the same name.
            let since = self.clusters.load_cluster_record(&cluster.id).await.map_err(reason)?.created_at;
            let changes = entries_about(&cluster.name, events.iter().filter(|event| event.at >= since));
            cluster.waivers =
                cluster.waived_steps().into_iter().filter_map(|step| StepWaiver::find(step, &changes)).collect();
        }
        Ok(())
    }

    fn patroni_versions(&self, actor: &Actor, id: &ClusterId) -> Vec<ReportedVersion> {
        let Some(known) = self.clusters.known_patroni(id) else { return Vec::new() };
        let known = known.shown_to(&actor.rights);
        let versions = known.nodes().map(|node| ReportedVersion {
            software: "Patroni".into(),
            node: node.name.clone(),
            version: node.version.map(|version| version.to_string()),
            seen_at: Some(known.read_at),
            known_issues: None,
        });
        versions.collect()
    }

    async fn served_certificates(
        &self,
        actor: &Actor,
        view: &ClusterView,
        reads: &MemberReads,
    ) -> Part<Vec<CertificateStatus>> {
        let viewer = permit(actor, Some(&view.id))?;
        let has_peer_tls = view.members.iter().flat_map(|member| &member.peer_urls).any(|url| url.starts_with("https"));
        if view.scheme == Scheme::Http && !has_peer_tls {
            // There is no handshake to make, so the cluster can be down.
            return self.pki.certificates(&viewer).await.map_err(reason);
        }
        reads.read(view, self.pki.certificates(&viewer)).await
    }

    async fn add_stored_certificates(&self, actor: &Actor, entry: &mut ClusterReport) -> Part<()> {
        let pki = self.pki.cluster_pki(&permit(actor, Some(&entry.id))?).await.map_err(reason)?;
        let stored = [
            (CertificateUse::Console, pki.console),
            (CertificateUse::Ca, pki.current),
            (CertificateUse::NextCa, pki.next),
        ];
        entry.certificates.extend(stored.into_iter().filter(|(_, info)| info.is_some()).map(|(usage, certificate)| {
            let validity = certificate.as_ref().map(|info| info.validity(self.now()));
            let (member, url, problem) = Default::default();
            CertificateStatus { usage, member, url, certificate, validity, problem }
        }));
        entry.client_certificates = pki.clients;
        Ok(())
    }

    async fn reported_users(&self, actor: &Actor, report: &Report) -> Part<Vec<ReportedUser>> {
        let (viewer, key_admin) = (permit(actor, None)?, permit(actor, None)?);
        let mut users = Vec::new();
        for mut user in self.auth.users(&viewer).await.map_err(reason)? {
            let mut key_rules = self.keys.key_rules(&key_admin, &user.id).await.map_err(reason)?;
            key_rules.retain(|rule| rule.cluster.as_ref().is_none_or(|id| report.has_cluster(id)));
            user.clusters.retain(|assigned| report.has_cluster(&assigned.cluster));
            users.push(ReportedUser { user, key_rules });
        }
        Ok(users)
    }

    async fn reported_tokens(&self, actor: &Actor, report: &Report) -> Part<Vec<TokenSummary>> {
        let mut tokens = self.auth.tokens(&permit(actor, None)?).await.map_err(reason)?;
        if let Some(id) = &report.cluster {
            tokens.retain(|token| token.clusters.is_empty() || token.clusters.contains(id));
        }
        Ok(tokens)
    }

    async fn audit_log_head(&self, actor: &Actor) -> Part<AuditLogHead> {
        let page = self.audit.audit_page(&permit(actor, None)?, None, 1).await.map_err(reason)?;
        match page.events.first().filter(|_| !page.head.is_empty()) {
            Some(newest) => Ok(AuditLogHead { at: newest.at, head: page.head, forwarding: page.shipping }),
            None => Err("The head requires access to all clusters and all key names".to_owned()),
        }
    }
}
