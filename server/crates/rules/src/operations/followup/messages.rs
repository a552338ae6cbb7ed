//! The verdicts and the finding of a check, with the likely cause and the cure of a silence.

use super::{Followup, Period, Stage, State, Tracked};
use quorate_domain::Severity;
use quorate_domain::clusters::applications::list::ApplicationKind as Kind;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::operations::followup::{ApplicationStatus, ApplicationVerdicts, CheckedApplication, ClientRisk};
use quorate_domain::plural::{join_with_and, pluralize};

impl Followup {
    pub fn verdicts(&self) -> ApplicationVerdicts {
        let mut applications = Vec::from_iter(self.applications.iter().map(|tracked| self.verdict(tracked)));
        applications.sort_by_key(|application| application.status);
        ApplicationVerdicts {
            applications,
            is_checked: true,
            is_waiting: self.is_waiting(),
            is_open: self.is_open(),
            is_partial: self.is_partial,
            continued_by: self.continued_by.clone(),
        }
    }

    fn verdict(&self, tracked: &Tracked) -> CheckedApplication {
        use ApplicationStatus::{Back, Silent, Unknown, Waiting};
        let (status, reason): (_, String) = match tracked.state {
            State::Waiting if self.stage != Stage::Checking => (Waiting, "The check has not started yet.".into()),
            State::Waiting if tracked.is_unreadable => (Waiting, UNREADABLE.into()),
            State::Waiting => {
                let seconds = tracked.wait_seconds() + self.reconnect_seconds;
                (Waiting, format!("{} The console waits for up to {seconds} seconds.", tracked.absence()))
            }
            State::Wrote => (Back, "It has written a key.".into()),
            State::Renewed => (Back, "It has renewed a lease.".into()),
            State::InstancesAlive => (Back, format!("Active again: {}.", tracked.describe(tracked.alive.iter()))),
            State::Silent if tracked.is_unreadable => (Unknown, format!("It was silent. {UNREADABLE}")),
            State::Silent => (Silent, tracked.absence()),
            State::Dismissed => (Silent, format!("{} The finding was dismissed.", tracked.absence())),
            State::NoPeriod => {
                (Unknown, "No write or lease renewal was seen. No regular activity is known from before.".into())
            }
            State::LeaseOnly => (Unknown, "It renews a lease, but etcd can permit that without a login.".into()),
            State::MayBeStale => (Unknown, format!("It {MAY_BE_STALE} {RESTART_API_SERVERS}")),
            State::StaleDismissed => (Unknown, format!("It {MAY_BE_STALE} The finding was dismissed.")),
            State::Unreadable => (Unknown, "The console could not observe its keys.".into()),
            State::TakenOver => (Unknown, "A later operation has taken over the check.".into()),
        };
        let advice = if status == Silent { tracked.advice() } else { String::new() };
        let (kind, prefix) = (tracked.application.kind, tracked.application.prefix.clone());
        CheckedApplication { kind, prefix, status, reason, advice }
    }

    /// One finding names all silent applications. Its subject is the operation, because notifications show subjects.
    pub fn finding(&self) -> Option<Finding> {
        let is_silent =
            |tracked: &&Tracked| matches!(tracked.state, State::Silent | State::MayBeStale) && !tracked.is_unreadable;
        let silent: Vec<&Tracked> = self.applications.iter().filter(is_silent).collect();
        let (first, others) = silent.split_first()?;

        let mut finding =
            Finding::new(FindingCode::ApplicationSilent, Severity::Warning, "").with_subject(self.operation.as_str());
        let problem = first.problem(&mut finding);
        finding.explain(&problem);
        if !others.is_empty() {
            finding.explain(&format!("{} applications are silent.", silent.len()));
        }
        finding.advise(&first.advice());
        finding.shorten();

        for tracked in others {
            let problem = tracked.problem(&mut finding);
            finding.add_sentence(&format!("{problem} {}", tracked.advice()));
        }
        for tracked in &silent {
            for name in tracked.instances.difference(&tracked.alive) {
                let key = finding.quote(&Key([tracked.directory().as_bytes(), name.as_bytes()].concat()));
                finding.add_sentence(&format!("The key {key} is not renewed."));
            }
        }
        Some(finding)
    }
}

const UNREADABLE: &str = "The cluster does not serve clients now, or the console cannot read it.";
const MAY_BE_STALE: &str = "serves stale data until its API servers restart, because the revision went back.";
const RESTART_API_SERVERS: &str = "Restart every API server, or dismiss the finding if you have already done so.";

impl Tracked {
    fn instance_noun(&self) -> &'static str {
        if self.application.kind == Kind::Kubernetes { "API server" } else { "node" }
    }

    /// Such as "nodes db1 and db2".
    fn describe<'a>(&self, names: impl Iterator<Item = &'a String>) -> String {
        let names: Vec<String> = names.filter(|name| !name.is_empty()).cloned().collect();
        match names.len() {
            0 => pluralize(1, self.instance_noun()),
            1 => format!("{} {}", self.instance_noun(), names[0]),
            _ => format!("{}s {}", self.instance_noun(), join_with_and(&names)),
        }
    }

    fn absence(&self) -> String {
        match self.period {
            _ if !self.instances.is_empty() => {
                format!("No activity from {}.", self.describe(self.instances.difference(&self.alive)))
            }
            Some(Period::Writes(seconds)) => format!("No write, although it wrote at least every {seconds} seconds."),
            Some(Period::Lease(seconds)) => format!("No activity, although it renewed a lease of {seconds} seconds."),
            None => "No activity so far.".into(),
        }
    }

    /// Quotes the prefix, so that `finding` can hide it.
    fn problem(&self, finding: &mut Finding) -> String {
        let prefix = finding.quote(&self.application.prefix);
        let program = match self.application.kind {
            Kind::Patroni | Kind::PatroniV2 => "Patroni",
            Kind::Kubernetes => "Kubernetes",
            Kind::Folder => "The application",
        };
        if self.state == State::MayBeStale {
            return format!("{program} in {prefix} {MAY_BE_STALE}");
        }
        if self.alive.is_empty() {
            return format!("{program} in {prefix} has been silent since the operation.");
        }
        let (back, all, noun) = (self.alive.len(), self.instances.len(), self.instance_noun());
        format!("{program} in {prefix} is back with only {back} of {all} {noun}s.")
    }

    /// The likely cause, and the cure.
    fn advice(&self) -> String {
        if self.state == State::MayBeStale {
            return RESTART_API_SERVERS.into();
        }
        let kind = self.application.kind;
        let (endpoints, certificate, program) = match kind {
            Kind::Patroni => ("etcd3.hosts", "etcd3.cacert, cert and key", "Patroni"),
            Kind::PatroniV2 => ("etcd.hosts", "etcd.cacert, cert and key", "Patroni"),
            Kind::Kubernetes => {
                ("--etcd-servers", "--etcd-cafile, --etcd-certfile and --etcd-keyfile", "kube-apiserver")
            }
            Kind::Folder => ("its endpoints", "its CA file and client certificate", "it"),
        };
        let cure: String = match (self.risk, kind) {
            (ClientRisk::Data | ClientRisk::Version, Kind::PatroniV2) => {
                "The members may no longer serve the v2 API or its keys. Check enable-v2, or switch to etcd3".into()
            }
            (ClientRisk::Data, Kind::Kubernetes) => {
                "It is probably stopped, or uses members that are gone. Check --etcd-servers".into()
            }
            (ClientRisk::Data, _) => {
                format!("Its login or lease probably predates the restored data. Check {endpoints}")
            }
            (ClientRisk::NewCluster, _) => {
                format!("It probably still uses the old cluster. Set {endpoints} to the new members")
            }
            (ClientRisk::Endpoints, _) => {
                format!("It probably uses URLs that no member serves. Set {endpoints} to the current members")
            }
            (ClientRisk::Tls, _) => {
                format!("It probably still uses plain HTTP. Switch to HTTPS, and set {certificate}")
            }
            (ClientRisk::Ca, _) => format!("It probably has files from the old CA. Replace {certificate}"),
            (ClientRisk::Login, Kind::Kubernetes) => {
                "etcd probably rejects its certificate. Add a user with that Common Name and the role root".into()
            }
            (ClientRisk::Login, _) => {
                "Its login probably does not match etcd's authentication. Check its user, password and role".into()
            }
            (ClientRisk::Version, _) => {
                "It may not support this etcd version. Check its log and its client library".into()
            }
            (ClientRisk::Rollback, _) => {
                "It probably has settings for the change that was rolled back. Restore its earlier settings".into()
            }
        };
        let is_patroni = matches!(kind, Kind::Patroni | Kind::PatroniV2);
        let warning = if is_patroni { " Unless Patroni is paused, that restarts PostgreSQL." } else { "" };
        format!("{cure}, then restart {program}.{warning}")
    }
}
