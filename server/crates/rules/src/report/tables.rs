//! A report as tables of text. The server builds them, so the page needs none of the report's types.

use super::{ClusterReport, Report, ReportSection as Section, ReportedUser};
use quorate_domain::audit::AuditShipping;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::auth::tokens::{TokenStatus, TokenSummary};
use quorate_domain::auth::users::{UserKind, UserState};
use quorate_domain::backups::snapshots::{Drill, Retention};
use quorate_domain::etcd::auth::{EtcdAuth, EtcdUser};
use quorate_domain::monitoring::readiness::ReadinessStep;
use quorate_domain::pki::{CertificateInfo, CertificateStatus, CertificateUse, Validity};
use quorate_domain::plural::{pluralize, pluralize_grouped};
use quorate_domain::report::{ReportTable, ReportTables};
use quorate_domain::{ClusterId, Timestamp, VaultId, cron};
use std::collections::BTreeMap;

fn minute(at: Timestamp) -> String {
    at.to_utc_text()[..16].to_owned()
}

fn minute_or(at: Option<Timestamp>, otherwise: &str) -> String {
    at.map_or_else(|| otherwise.to_owned(), minute)
}

/// Joins the lines that are not empty.
fn lines(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

fn text_if(condition: bool, text: &str) -> String {
    if condition { text.to_owned() } else { String::new() }
}

impl Report {
    pub fn tables(&self) -> ReportTables {
        let scope = match (&self.cluster, self.clusters.first()) {
            (Some(_), Some(cluster)) => format!("Cluster {}", cluster.name),
            _ => pluralize(self.clusters.len() as u64, "cluster"),
        };
        let introduction = format!(
            "{scope}, as of {}. Created for {} by Quorate {}, with only the data that this reader may see. All times are UTC.",
            self.created_at.to_utc_text(),
            self.reader,
            self.console_version
        );

        let sections = [
            self.table(Section::Clusters, ["Cluster", "Health", "Labels", "Polled"], self.rows(health_rows)),
            self.table(Section::Readiness, ["Cluster", "Step", "Status", "Details"], self.rows(readiness_rows)),
            self.table(Section::Backups, ["Cluster", "Type", "Newest", "Settings", "Problems"], self.backup_rows()),
            self.table(
                Section::Drills,
                ["Cluster", "Started", "Snapshot", "Result", "Started by"],
                self.rows(drill_rows),
            ),
            self.table(
                Section::Versions,
                ["Cluster", "Version", "Nodes", "Seen", "Known issues"],
                self.rows(version_rows),
            ),
            self.table(
                Section::Certificates,
                ["Cluster", "Use", "Certificate", "Expires", "Status"],
                self.rows(|cluster| certificate_rows(cluster, self.created_at)),
            ),
            self.table(
                Section::Users,
                ["User", "Status", "Login", "Rights", "Last login"],
                self.users.iter().flatten().map(|user| self.user_row(user)).collect(),
            ),
            self.table(
                Section::Tokens,
                ["Token", "Owner", "Rights", "Created", "Expires", "Last used"],
                self.tokens.iter().flatten().map(|token| self.token_row(token)).collect(),
            ),
            self.table(Section::EtcdUsers, ["Cluster", "User", "Roles", "Rights"], self.rows(etcd_user_rows)),
            self.table(Section::AuditLog, ["Head", "Written", "Forwarding"], self.audit_rows()),
        ];
        ReportTables { introduction, tables: self.omissions().into_iter().chain(sections).collect() }
    }

    fn rows<const N: usize>(&self, of: impl Fn(&ClusterReport) -> Vec<[String; N]>) -> Vec<[String; N]> {
        self.clusters.iter().flat_map(of).collect()
    }

    fn table<const N: usize>(&self, section: Section, columns: [&str; N], rows: Vec<[String; N]>) -> ReportTable {
        let is_incomplete = self.omitted.iter().any(|omission| omission.section == section);
        let note = match (is_incomplete, rows.is_empty(), section) {
            (true, true, _) => "Omitted. See “Not included”.".to_owned(),
            (true, false, _) => "Incomplete. See “Not included”.".to_owned(),
            (false, true, _) => "None.".to_owned(),
            (false, false, Section::Versions) => {
                format!("The list of known issues is from {}.", self.release_list_date)
            }
            (false, false, _) => String::new(),
        };
        ReportTable { note, ..ReportTable::new(section.title(), columns, rows) }
    }

    /// One row for each section and reason, because a role omits the same section of every cluster.
    fn omissions(&self) -> Option<ReportTable> {
        let mut groups: BTreeMap<(Section, &str), Vec<&str>> = BTreeMap::new();
        for omission in &self.omitted {
            groups.entry((omission.section, &omission.reason)).or_default().extend(omission.cluster.as_deref());
        }
        let row = |((section, reason), names): ((Section, &str), Vec<&str>)| {
            let is_all = names.len() > 1 && names.len() == self.clusters.len();
            [section.title().to_owned(), if is_all { "All".to_owned() } else { names.join(", ") }, reason.to_owned()]
        };
        let rows: Vec<_> = groups.into_iter().map(row).collect();
        (!rows.is_empty()).then(|| ReportTable::new("Not included", ["Section", "Clusters", "Reason"], rows))
    }

    fn cluster_name(&self, id: &ClusterId) -> Option<&str> {
        self.clusters.iter().find(|cluster| cluster.id == *id).map(|cluster| cluster.name.as_str())
    }

    fn destination(&self, id: &VaultId) -> String {
        let Some(storage) = self.storage.iter().find(|storage| storage.id == *id) else { return id.to_string() };
        let encryption = if storage.encrypted { "encrypted" } else { "not encrypted" };
        format!("{} ({encryption}{})", storage.name, text_if(storage.on_console_disk, ", on the console's disk"))
    }

    fn backup_rows(&self) -> Vec<[String; 5]> {
        let mut rows = self.rows(|cluster| self.cluster_backup_rows(cluster));
        if let Some(status) = &self.console_backups {
            let schedule = self.console_backup_schedule.as_ref().map(|schedule| &schedule.settings);
            let settings = schedule.filter(|settings| settings.enabled).map_or("No schedule".to_owned(), |settings| {
                let destination = self.destination(&settings.vault);
                format!(
                    "{} ({}) to {destination}, keeps {}",
                    cron::describe(&settings.cron),
                    settings.time_zone,
                    settings.keep
                )
            });
            let newest = minute_or(status.last_good, "None");
            rows.push([String::new(), "Console backups".into(), newest, settings, status.problem.clone()]);
        }
        rows
    }

    fn cluster_backup_rows(&self, cluster: &ClusterReport) -> Vec<[String; 5]> {
        let Some(backups) = &cluster.backups else { return Vec::new() };
        let enabled = backups.schedules.iter().map(|schedule| &schedule.settings).filter(|settings| settings.enabled);
        let schedules = lines(enabled.map(|settings| {
            let (destination, kept) = (self.destination(&settings.vault), retention_text(&settings.retention));
            format!("{} ({}) to {destination}, keeps {kept}", cron::describe(&settings.cron), settings.time_zone)
        }));
        let schedules = if schedules.is_empty() { "No schedule".to_owned() } else { schedules };
        let (newest, problems) = backups.status.as_ref().map_or(("Unknown".to_owned(), String::new()), |status| {
            let overdue = |what: &str, since: Option<Timestamp>| {
                since.map(|since| format!("{what} overdue since {}", minute(since))).unwrap_or_default()
            };
            let problems = [
                overdue("Snapshot", status.overdue_since),
                overdue("Restore drill", status.drill_overdue_since),
                status.problem.clone(),
                status.verification_problem.clone(),
                text_if(status.omits_v2_data, "Snapshots omit v2 keys"),
            ];
            (minute_or(status.last_good, "None"), lines(problems))
        });

        let log = &backups.continuous;
        let recording = log.vault.as_ref().filter(|_| log.enabled).map_or("Off".to_owned(), |vault| {
            format!("To {}, keeps {}", self.destination(vault), pluralize(log.retention_hours.into(), "hour"))
        });
        let recorded = minute_or(log.windows.last().map(|window| window.to_time), "None");
        let log_problems =
            lines([&log.problem, &log.verification_problem, &log.maintenance_problem].map(String::clone));
        vec![
            [cluster.name.clone(), "Snapshots".into(), newest, schedules, problems],
            [cluster.name.clone(), "Continuous".into(), recorded, recording, log_problems],
        ]
    }

    fn user_row(&self, ReportedUser { user, key_rules }: &ReportedUser) -> [String; 5] {
        let state = match user.state {
            UserState::Invited if user.is_invitation() => "Invited",
            UserState::Invited => "Password reset",
            UserState::Active => "Active",
            UserState::Disabled => "Disabled",
        };
        let method = match user.kind {
            UserKind::Service => "Service account",
            UserKind::Person if user.provider => "Single sign-on",
            UserKind::Person => "Password",
        };
        let login = lines([method.to_owned(), text_if(user.second_factor, "Second factor")]);

        let name = |id: &ClusterId| self.cluster_name(id).unwrap_or(id.as_str()).to_owned();
        let roles = user.clusters.iter().map(|assigned| format!("{} in {}", assigned.role, name(&assigned.cluster)));
        let rules = key_rules.iter().map(|KeyRule { cluster, prefix, read, write, delete }| {
            let verbs = [(true, "list"), (*read, "read"), (*write, "write"), (*delete, "delete")];
            let verbs: Vec<&str> =
                verbs.into_iter().filter_map(|(is_allowed, verb)| is_allowed.then_some(verb)).collect();
            let keys = if prefix.is_empty() { "all keys".to_owned() } else { prefix.to_string() };
            format!(
                "Key rule: {} {keys} in {}",
                verbs.join(", "),
                cluster.as_ref().map_or("all clusters".to_owned(), name)
            )
        });
        let rights = lines([user.role.to_string()].into_iter().chain(roles).chain(rules));
        [user.name.clone(), state.to_owned(), login, rights, minute_or(user.last_login, "Never")]
    }

    fn token_row(&self, token: &TokenSummary) -> [String; 6] {
        let mut clusters: Vec<&str> = token.clusters.iter().filter_map(|id| self.cluster_name(id)).collect();
        let others = token.clusters.len() - clusters.len();
        let others_text = pluralize(others as u64, "other cluster");
        clusters.extend((others > 0).then_some(others_text.as_str()));
        let scope = if clusters.is_empty() { "the owner's clusters".to_owned() } else { clusters.join(", ") };
        let rights = [
            format!("{} in {scope}", token.role),
            text_if(token.destructive, "Destructive operations"),
            text_if(token.locks_only, "Host locks only"),
            text_if(token.suspended, "Suspended"),
            text_if(token.owner_state == UserState::Invited, "Owner's password reset"),
            text_if(token.status(self.created_at) == TokenStatus::Expired, "Expired"),
        ];

        let owner = token.owner.clone() + &text_if(token.owner_state == UserState::Disabled, " (disabled)");
        let (expires, used) = (minute_or(token.expires_at, "Never"), minute_or(token.last_used, "Never"));
        [token.name.clone(), owner, lines(rights), minute(token.created_at), expires, used]
    }

    fn audit_rows(&self) -> Vec<[String; 3]> {
        let Some(log) = &self.audit_log else { return Vec::new() };
        let describe = |AuditShipping { target, waiting, problem, .. }: &AuditShipping| {
            lines([format!("{target}: {waiting} pending"), problem.clone()])
        };
        let forwarding =
            if log.forwarding.is_empty() { "Off".to_owned() } else { lines(log.forwarding.iter().map(describe)) };
        vec![[log.head.clone(), minute(log.at), forwarding]]
    }
}

fn retention_text(retention: &Retention) -> String {
    let Retention { last, hourly, daily, weekly, monthly, max_age_days } = *retention;
    let rules = [(last, "newest"), (hourly, "hourly"), (daily, "daily"), (weekly, "weekly"), (monthly, "monthly")];
    let rules = rules.into_iter().filter(|(count, _)| *count > 0).map(|(count, rule)| format!("{count} {rule}"));
    let age = max_age_days.map(|days| format!("none older than {}", pluralize(days.into(), "day")));
    rules.chain(age).collect::<Vec<_>>().join(", ")
}

fn health_rows(cluster: &ClusterReport) -> Vec<[String; 4]> {
    let polled = minute_or(cluster.polled_at, "Never");
    vec![[cluster.name.clone(), cluster.health.text.clone(), cluster.labels.join(", "), polled]]
}

fn readiness_rows(cluster: &ClusterReport) -> Vec<[String; 4]> {
    let row = |step: &ReadinessStep| {
        let waiver = cluster.waivers.iter().find(|waiver| waiver.step == step.code);
        let mark = waiver.map(|waiver| format!("Marked by {} at {}.", waiver.actor, minute(waiver.at)));
        let details = lines(mark.into_iter().chain([step.detail.clone()]));
        [cluster.name.clone(), step.title.clone(), step.status.label().to_owned(), details]
    };
    cluster.readiness.iter().flat_map(|list| &list.steps).map(row).collect()
}

fn drill_rows(cluster: &ClusterReport) -> Vec<[String; 5]> {
    let row = |drill: &Drill| {
        let result = if drill.ended_at.is_none() {
            "Running".to_owned()
        } else if drill.cancelled {
            "Cancelled".to_owned()
        } else if !drill.problem.is_empty() {
            format!("Failed: {}", drill.problem)
        } else {
            let keys = drill.content.as_ref().map(|content| pluralize_grouped(content.keys.0, "key"));
            let time = drill.recovered_millis.map(|millis| format!("restored in {} s", millis.0.div_ceil(1000)));
            ["Passed".to_owned()].into_iter().chain(keys).chain(time).collect::<Vec<_>>().join(", ")
        };
        [cluster.name.clone(), minute(drill.at), drill.snapshot_name.clone(), result, drill.actor.clone()]
    };
    match &cluster.backups {
        Some(backups) if backups.drills.is_empty() => {
            vec![[cluster.name.clone(), "Never".into(), String::new(), String::new(), String::new()]]
        }
        Some(backups) => backups.drills.iter().map(row).collect(),
        None => Vec::new(),
    }
}

/// One row for each version, with the time at which the least recent of its nodes was seen.
fn version_rows(cluster: &ClusterReport) -> Vec<[String; 5]> {
    let mut nodes: Vec<_> = cluster.versions.iter().collect();
    nodes.sort_by_key(|node| (node.software.to_lowercase(), node.version.clone()));
    let groups = nodes.chunk_by(|a, b| a.software == b.software && a.version == b.version);
    let rows = groups.map(|group| {
        let (first, names) = (group[0], group.iter().map(|node| node.node.as_str()).collect::<Vec<_>>());
        let issues = match &first.known_issues {
            Some(issues) if issues.is_empty() => "No known issues".to_owned(),
            Some(issues) => issues.join("\n"),
            None => "Not checked".to_owned(),
        };
        let version = format!("{} {}", first.software, first.version.as_deref().unwrap_or("unknown"));
        let seen = minute_or(group.iter().map(|node| node.seen_at).min().flatten(), "Never");
        [cluster.name.clone(), version, names.join(", "), seen, issues]
    });
    rows.collect()
}

fn certificate_rows(cluster: &ClusterReport, now: Timestamp) -> Vec<[String; 5]> {
    let row = |usage: String, description: String, certificate: &CertificateInfo| {
        let validity = match certificate.validity(now) {
            Validity::Valid => "Valid",
            Validity::Expiring => "Expiring",
            Validity::Expired => "Expired",
            Validity::NotYetValid => "Not yet valid",
        };
        [cluster.name.clone(), usage, description, minute(certificate.not_after), validity.to_owned()]
    };
    let served =
        cluster.certificates.iter().map(|CertificateStatus { usage, member, certificate, problem, .. }| {
            let usage = match usage {
                CertificateUse::Client => format!("{member}, client port"),
                CertificateUse::Peer => format!("{member}, peer port"),
                CertificateUse::Console => "Console".to_owned(),
                CertificateUse::Ca => "CA".to_owned(),
                CertificateUse::NextCa => "Next CA".to_owned(),
            };
            match certificate {
                Some(info) => row(usage, format!("{}\nIssuer: {}", info.subject, info.issuer), info),
                None => [cluster.name.clone(), usage, problem.clone(), String::new(), "Unreadable".to_owned()],
            }
        });
    let issued = cluster.client_certificates.iter().map(|(name, not_after)| {
        let info = CertificateInfo { not_after: *not_after, ..CertificateInfo::default() };
        let mut cells = row("Client".to_owned(), name.clone(), &info);
        // The console stores only the date, so it cannot verify the certificate.
        if info.validity(now) == Validity::Valid {
            cells[4] = "Not expired".into();
        }
        cells
    });
    served.chain(issued).collect()
}

fn etcd_user_rows(cluster: &ClusterReport) -> Vec<[String; 4]> {
    let Some(auth) = &cluster.etcd_auth else { return Vec::new() };
    let open = "Authentication is disabled, so every client can read and write all keys";
    let anyone = (!auth.enabled).then(|| [cluster.name.clone(), "Any client".into(), String::new(), open.into()]);
    let row = |user: &EtcdUser| {
        let name = user.name.clone() + &text_if(auth.console_user.as_ref() == Some(&user.name), " (console)");
        [cluster.name.clone(), name, user.roles.join(", "), etcd_rights(auth, user)]
    };
    anyone.into_iter().chain(auth.users.iter().map(row)).collect()
}

fn etcd_rights(auth: &EtcdAuth, user: &EtcdUser) -> String {
    if user.is_root() {
        return "All keys, and administration".to_owned();
    }
    let roles = user.roles.iter().filter_map(|name| auth.role(name));
    lines(roles.flat_map(|role| &role.permissions).map(ToString::to_string))
}
