//! Alarms that restored data inherits: the plan's checks, and the step that clears them and tests a write.

use crate::plan::effect::{ClusterTarget, Effect};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Step};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::{CORRUPT, NOSPACE};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

/// The alarms and size of the data that a cluster is restored from, and the quota that the data must fit in.
#[derive(Clone, Debug, Default)]
pub(crate) struct InheritedAlarms {
    /// The alarms stored in the data; `None` if they are unknown.
    pub alarms: Option<Vec<String>>,
    pub bytes: u64,
    /// The smallest quota of the restored members.
    pub quota: u64,
}

impl InheritedAlarms {
    pub fn for_snapshot(snapshot: &Snapshot, quota: u64) -> Self {
        Self { alarms: snapshot.alarms.clone(), bytes: snapshot.bytes.0, quota }
    }

    fn has_alarm(&self, alarm: &str) -> bool {
        self.alarms.iter().flatten().any(|name| name == alarm)
    }

    /// One warning per alarm, or one passed check.
    pub fn checks(&self) -> Vec<Check> {
        let check = |verdict, message: String, advice: &str| {
            Check::new(CheckKind::InheritedAlarms, "", verdict, message, advice)
        };
        let mut checks = Vec::new();
        if self.has_alarm(NOSPACE) || self.bytes >= self.quota {
            let cause =
                if self.has_alarm(NOSPACE) { "the data has a NOSPACE alarm" } else { "the data exceeds the quota" };
            let message =
                format!("{cause}; the database is {} MiB, the quota {} MiB", self.bytes >> 20, self.quota >> 20);
            let advice = "The alarm is disarmed before clients connect. If the database is above 90% of the quota, its history is \
                          compacted and it is defragmented first. If the live keys alone exceed the quota, raise quota-backend-bytes";
            checks.push(check(Verdict::Warn, message, advice));
        }
        if self.has_alarm(CORRUPT) {
            let advice = "The members had different data, and this copy may be the wrong one. The alarm is disarmed because all \
                          restored members have the same data. Inspect the keys before clients use them";
            checks.push(check(Verdict::Warn, "the data has a CORRUPT alarm".into(), advice));
        }
        if checks.is_empty() {
            let message = match self.alarms {
                Some(_) => "the data has no alarms",
                None => "not recorded; a NOSPACE alarm is cleared after the restore, and a CORRUPT alarm pauses it",
            };
            checks.push(check(Verdict::Pass, message.into(), ""));
        }
        checks
    }

    /// Clears the alarms. A CORRUPT alarm is disarmed only if the plan showed it.
    pub fn clear(&self, cluster: &ClusterTarget) -> Effect {
        Effect::ClearAlarms { cluster: cluster.clone(), quota: JsonU64(self.quota), corrupt: self.has_alarm(CORRUPT) }
    }

    /// Clears the alarms and verifies that the cluster accepts writes.
    pub fn step(&self, cluster: &ClusterTarget, token: &str) -> Step {
        let canary = Effect::Canary { cluster: cluster.clone(), key: format!("quorate/canary/{token}") };
        let actions = ReversibleActions { actions: vec![self.clear(cluster).into(), canary.into()], undo: Vec::new() };
        Step::new(
            "test_write",
            "Disarm inherited alarms and test a write",
            vec![Lane::new(cluster.location(), actions)],
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::config::MemberConfig;
    use crate::plan::config::settings::smallest_quota;

    #[test]
    fn unset_or_zero_quota_is_the_default_and_a_negative_quota_is_unlimited() {
        let quota_of = |texts: [&str; 2]| smallest_quota(texts.map(MemberConfig::from_yaml).iter());
        assert_eq!(quota_of(["name: a\n", "quota-backend-bytes: 0\n"]), 2 << 30);
        assert_eq!(quota_of(["quota-backend-bytes: -1\n", "quota-backend-bytes: 8589934592\n"]), 8 << 30);
    }

    #[test]
    fn corrupt_alarm_is_disarmed_only_if_the_plan_warned_about_it() {
        let cluster = ClusterTarget::from(&crate::shared::membership::sample::context(1, &[]).record);
        for (alarms, disarmed) in [(None, false), (Some(vec![]), false), (Some(vec![CORRUPT.to_owned()]), true)] {
            let inherited = InheritedAlarms { alarms, bytes: 1, quota: 2 };
            assert!(matches!(inherited.clear(&cluster), Effect::ClearAlarms { corrupt, .. } if corrupt == disarmed));
            assert_eq!(inherited.checks()[0].verdict == Verdict::Warn, disarmed);
        }
    }
}
