//! The etcd.conf of a new member. Invariant: it is that of a member that stays, with all that is one member's own made the new one's:
//! names and addresses, no log that lies elsewhere, and no discovery service beside the members that it is told of.

use super::{Joining, PlanningContext, Seat};
use crate::membership::as_existing;
use quorate_domain::{
    cluster::Scheme,
    etcd_conf::{Setting, discovery, setting, with_settings},
    membership::own_listen_urls,
    plan::{Check, Verdict},
};

impl Joining {
    /// Whether there is a configuration to take the settings from, and it is understood.
    pub(super) fn settings(&self, scene: &PlanningContext) -> Option<Check> {
        let why = match (&self.sample, self.params.members.first()) {
            (_, None) => return None,
            (None, _) => "cannot read /etc/etcd/etcd.conf on any member".to_owned(),
            (Some(_), Some(_)) => self.conf(scene, 0).err()?,
        };
        let advice = "New members copy their settings from an existing member. Make sure that at least one member has a \
         plain etcd.conf";
        Some(Check::new("settings", "", Verdict::Fail, why, advice))
    }

    /// A new member keeps its log with its data, whatever the others do: whether its host has a disk for it nobody knows, and what lies
    /// in such a directory may be the log of an earlier member.
    pub(super) fn log_place(&self) -> Option<Check> {
        let of_others = log_dir(self.sample.as_deref()?)?;
        let answer =
            format!("existing members store the WAL in {of_others}, but new members store it in the data directory");
        let advice = "To use a dedicated WAL disk, stop the new member afterwards, move member/wal to that disk, and set \
         wal-dir";
        Some(Check::new("wal_dir", "", Verdict::Warn, answer, advice))
    }

    /// A new member of a cluster that speaks TLS, if only among members, needs certificates, which the console does not make yet.
    pub(super) fn certificates(&self, scene: &PlanningContext) -> Option<Check> {
        let advice = "Add the member manually with certificates from your own CA. The console follows the cluster's \
             member list";
        let why = "cannot add members: the cluster uses TLS, and the console does not issue certificates yet";
        let speaks = |seat: &Seat| seat.member().peer_url.starts_with("https://");
        let tls = self.params.scheme == Scheme::Https || scene.staying(&self.without).any(speaks);
        tls.then(|| Check::new("certificates", "", Verdict::Fail, why, advice))
    }

    /// The configuration that the new member `i` starts with.
    pub(super) fn conf(&self, scene: &PlanningContext, i: usize) -> Result<String, String> {
        self.conf_among(scene, i, i + 1)
    }

    /// The configuration of the new member `i` among the first `new` of them: that of another member, with its own name and addresses.
    pub(super) fn conf_among(&self, scene: &PlanningContext, i: usize, new: usize) -> Result<String, String> {
        let sample = self.sample.as_deref().ok_or("cannot read etcd.conf on any member")?;
        let member = self.target_of(&self.params.members[i]);
        let local = format!("{}://localhost:{}", self.params.scheme.as_str(), self.params.client_port);
        let settings = [
            ("name", member.name.clone()),
            ("data-dir", self.params.data_dir.clone()),
            ("initial-advertise-peer-urls", member.peer_url.clone()),
            ("advertise-client-urls", member.client_url.clone()),
            ("listen-peer-urls", member.peer_url),
            ("listen-client-urls", format!("{},{local}", member.client_url)),
        ];
        let own = settings.map(|(key, value)| (key, Setting::Text(value)));
        let mut all: Vec<(&str, Setting)> =
            own.into_iter().chain(as_existing(&self.initial_cluster(scene, new))).collect();
        all.extend(made_own(sample, &self.params.members[i].address));
        with_settings(sample, &all)
    }
}

/// What else of `sample` is its member's own, as a new one at `address` needs it; what it does not say is left out.
fn made_own(sample: &str, address: &str) -> Vec<(&'static str, Setting)> {
    let listens = ["listen-metrics-urls", "listen-client-http-urls"].into_iter().filter_map(|key| {
        let urls = setting(sample, key).filter(|urls| !urls.is_empty())?;
        Some((key, Setting::Text(own_listen_urls(urls, address))))
    });
    let log = log_dir(sample).map(|_| ("wal-dir", Setting::Text(String::new())));
    let discovery = discovery(sample).into_iter().map(|key| (key, Setting::Raw("null".into())));
    listens.chain(log).chain(discovery).collect()
}

/// Where a member keeps its log, if not with its data.
fn log_dir(conf: &str) -> Option<&str> {
    setting(conf, "wal-dir").filter(|dir| !dir.is_empty())
}

#[cfg(test)]
mod tests {
    use crate::membership::{join::tests::joining, sample};
    use quorate_domain::{etcd_conf::setting, plan::Verdict};

    #[test]
    fn nothing_is_taken_over_that_is_another_members_own() {
        let mut scene = sample::scene(3, &[]);
        let plain = joining(&scene, &[4], &[]);
        assert_eq!(plain.log_place(), None);
        let conf = plain.conf(&scene, 0).expect("conf");
        assert!(!conf.contains("wal-dir") && !conf.contains("discovery"), "{conf}");
        if let Some(conf) = &mut scene.seats[0].conf {
            conf.push_str(
                "wal-dir: /wal/etcd\nlisten-metrics-urls: http://10.77.0.11:2381,http://127.0.0.1:2381\n\
                 discovery:\ndiscovery-srv: example.net\nlog-level: warn\n",
            );
        }
        let new = joining(&scene, &[4], &[]);
        assert!(new.log_place().is_some_and(|check| check.verdict == Verdict::Warn));
        let conf = new.conf(&scene, 0).expect("conf");
        let has = |key: &str| setting(&conf, key).unwrap_or("nothing");
        assert_eq!((has("wal-dir"), has("discovery"), has("discovery-srv")), ("", "", "null"));
        assert_eq!(has("listen-metrics-urls"), "http://10.77.0.14:2381,http://127.0.0.1:2381");
        assert_eq!((has("name"), has("log-level")), ("lab4", "warn"));
    }

    #[test]
    fn nobody_joins_in_the_clear_where_members_speak_tls_with_each_other() {
        let mut scene = sample::scene(3, &[]);
        assert_eq!(joining(&scene, &[4], &[]).certificates(&scene), None);
        scene.seats[0].listed.peer_urls = vec!["https://10.77.0.11:2380".into()];
        assert!(joining(&scene, &[4], &[]).certificates(&scene).is_some_and(|check| check.verdict == Verdict::Fail));
    }
}
