//! Judges the console's clock by the clocks of the members' hosts, and by the previous check.

use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::{Severity, Timestamp};
use serde::{Deserialize, Serialize};

/// Two clocks agree if they differ by at most this much.
pub const TOLERANCE_MILLIS: u64 = 5 * 60_000;
/// After this time without another jump, a clock that no host contradicts is accepted. Otherwise one wrong record, or
/// members that do not report their time, would stop retention for years.
const ACCEPT_AFTER_MILLIS: u64 = 7 * 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClockDoubt {
    /// At least half of the responding hosts have another time.
    Contradicted,
    /// The clock is earlier than a time that the hosts have confirmed.
    SetBack,
    /// The clock jumped or the console was off, and no host has responded since.
    Unconfirmed,
}

/// The input of one check.
pub struct ClockEvidence {
    pub now: Timestamp,
    pub has_jumped: bool,
    /// Whether the console has restarted since the previous check.
    pub has_restarted: bool,
    /// How far the console is ahead of each responding host.
    pub offsets_millis: Vec<i64>,
    /// Whether any cluster responds to polls.
    pub is_connected: bool,
}

/// The result of the latest check, which survives a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClockRecord {
    pub checked_at: Timestamp,
    pub confirmed_at: Timestamp,
    pub jumped_at: Timestamp,
    pub doubt: Option<ClockDoubt>,
    /// How far the console is ahead of the hosts that contradict it.
    pub offset_millis: i64,
    /// Whether the hosts' time is more credible than the console's, so that backups are dated by it.
    pub follows_hosts: bool,
}

impl ClockRecord {
    pub fn next(&self, evidence: &ClockEvidence) -> Self {
        let ClockEvidence { now, has_jumped, has_restarted, ref offsets_millis, is_connected } = *evidence;
        let jumped_at = if has_jumped { now } else { self.jumped_at };
        let base = Self { checked_at: now, confirmed_at: self.confirmed_at, jumped_at, ..Self::default() };
        let is_set_back = |time: Timestamp| self.confirmed_at.since(time) > TOLERANCE_MILLIS;

        let support =
            |offset: i64| offsets_millis.iter().filter(|other| other.abs_diff(offset) <= TOLERANCE_MILLIS).count();
        let has_majority = |offset: i64| support(offset) * 2 > offsets_millis.len();
        let others = offsets_millis.iter().copied().filter(|offset| offset.unsigned_abs() > TOLERANCE_MILLIS);
        if let Some(offset) = others.max_by_key(|offset| support(*offset)).filter(|_| !has_majority(0)) {
            // A single host is as likely to be wrong as the console, unless the console's clock has moved.
            let is_suspect = match self.doubt {
                Some(ClockDoubt::Contradicted) => self.follows_hosts,
                Some(_) => true,
                // A machine without a hardware clock boots with the time of its shutdown, which shows no jump.
                None => has_jumped || (has_restarted && self.is_confirmed()),
            };
            let follows_hosts =
                has_majority(offset) && (support(offset) > 1 || is_suspect) && !is_set_back(now.plus_millis(-offset));
            return Self { doubt: Some(ClockDoubt::Contradicted), offset_millis: offset, follows_hosts, ..base };
        }

        let is_silent = offsets_millis.is_empty();
        if is_silent && !has_jumped && self.doubt == Some(ClockDoubt::Contradicted) {
            return Self { checked_at: now, ..*self };
        }
        let doubt = match is_set_back(now) {
            true => Some(ClockDoubt::SetBack),
            false => (is_silent && (has_jumped || self.doubt.is_some())).then_some(ClockDoubt::Unconfirmed),
        };

        match doubt {
            Some(_) if !is_connected || now.since(jumped_at) < ACCEPT_AFTER_MILLIS => Self { doubt, ..base },
            None if is_silent => base,
            _ => Self { confirmed_at: now, ..base },
        }
    }

    /// Whether the latest check confirmed the clock. Only then does a date in the future prove that the date is wrong.
    pub fn is_confirmed(&self) -> bool {
        self.doubt.is_none() && self.confirmed_at == self.checked_at
    }

    /// The time by which backups are scheduled and dated, if the console's clock shows `now`.
    pub fn backup_time(&self, now: Timestamp) -> Timestamp {
        if self.follows_hosts { now.plus_millis(-self.offset_millis) } else { now }
    }

    /// Every user sees this finding, so it names no host.
    pub fn finding(&self) -> Option<Finding> {
        let (severity, cause, advice) = match self.doubt? {
            ClockDoubt::Contradicted => (
                Severity::Warning,
                format!("The console's clock is about {} the hosts' clocks.", describe_offset(self.offset_millis)),
                "Synchronize the console and the hosts with NTP.",
            ),
            ClockDoubt::SetBack => (
                Severity::Warning,
                format!("The console's clock was set back: it had reached {}.", self.confirmed_at.to_utc_text()),
                "Check the clock. If it is right, they resume within seven days.",
            ),
            // Unreachable clusters have their own alerts.
            ClockDoubt::Unconfirmed => (
                Severity::Advice,
                "The console was off or its clock jumped, and no host has confirmed the time since.".to_owned(),
                "They resume when a host responds.",
            ),
        };
        let backups = if self.follows_hosts { " Backups use the hosts' time." } else { "" };
        let evidence = format!("{cause}{backups} Retention, certificate renewal and scheduled defragmentation wait.");
        Some(Finding::new(FindingCode::ConsoleClock, severity, evidence).with_advice(advice))
    }
}

fn describe_offset(millis: i64) -> String {
    let direction = if millis > 0 { "ahead of" } else { "behind" };
    match (millis.unsigned_abs() + 30_000) / 60_000 {
        minutes @ ..120 => format!("{minutes} minutes {direction}"),
        minutes @ ..2880 => format!("{} hours {direction}", (minutes + 30) / 60),
        minutes => format!("{} days {direction}", (minutes + 720) / 1440),
    }
}

#[cfg(test)]
mod tests {
    use super::ClockDoubt::{Contradicted, SetBack, Unconfirmed};
    use super::*;

    const HOUR: i64 = 3_600_000;
    const START: Timestamp = Timestamp(100_000 * HOUR);

    /// All times are in hours, and `now` counts from the start.
    fn evidence(now: i64, has_jumped: bool, offsets: &[i64]) -> ClockEvidence {
        let offsets_millis = offsets.iter().map(|hours| hours * HOUR).collect();
        ClockEvidence {
            now: START.plus_millis(now * HOUR),
            has_jumped,
            has_restarted: false,
            offsets_millis,
            is_connected: true,
        }
    }

    fn confirmed() -> ClockRecord {
        ClockRecord::default().next(&evidence(0, false, &[0]))
    }

    #[test]
    fn majority_of_the_hosts_and_the_previous_check_decide() {
        for (case, evidence, expected) in [
            ("off for a year", evidence(8760, true, &[0, 0, 0]), (None, false)),
            ("one wrong host", evidence(1, false, &[0, 0, -2]), (None, false)),
            ("an outage", evidence(1, false, &[]), (None, false)),
            ("fast", evidence(2, true, &[2]), (Some(Contradicted), true)),
            ("slow", evidence(-2, true, &[-2]), (Some(Contradicted), true)),
            ("stopped with its machine", evidence(0, false, &[-72, -72]), (Some(Contradicted), true)),
            ("the only host jumped", evidence(1, false, &[-2]), (Some(Contradicted), false)),
            ("a tie", evidence(2, true, &[0, 2]), (Some(Contradicted), false)),
            ("the hosts were reset", evidence(9, true, &[999, 999]), (Some(Contradicted), false)),
            ("all clocks were reset", evidence(-999, true, &[0, 0]), (Some(SetBack), false)),
            ("a jump in an outage", evidence(999, true, &[]), (Some(Unconfirmed), false)),
        ] {
            let record = confirmed().next(&evidence);
            assert_eq!((record.doubt, record.follows_hosts), expected, "{case}");
            assert_eq!(record.is_confirmed(), expected.0.is_none() && case != "an outage", "{case}");
        }
    }

    #[test]
    fn only_host_is_followed_if_it_agreed_before_the_restart() {
        let restart = ClockEvidence { has_restarted: true, ..evidence(0, false, &[-72]) };
        assert!(confirmed().next(&restart).follows_hosts);

        let never_compared = ClockRecord::default().next(&evidence(0, false, &[]));
        let contradicted = confirmed().next(&evidence(0, false, &[-72]));
        assert!(!never_compared.next(&restart).follows_hosts && !contradicted.next(&restart).follows_hosts);
    }

    #[test]
    fn contradiction_outlasts_silence_and_ends_with_the_correction() {
        let fast = confirmed().next(&evidence(9480, true, &[])).next(&evidence(9480, false, &[9480]));
        assert_eq!(fast.backup_time(fast.checked_at), START);
        assert!(fast.finding().expect("a finding").evidence.contains("about 395 days ahead of the hosts'"));

        let silent = fast.next(&evidence(9999, false, &[]));
        assert_eq!((silent.doubt, silent.follows_hosts), (Some(Contradicted), true));
        assert_eq!(silent.next(&evidence(520, true, &[0])).finding(), None);
    }

    #[test]
    fn clocks_may_differ_by_five_minutes() {
        for (millis, is_doubted) in [(300_000, false), (300_001, true)] {
            let ahead = ClockEvidence { offsets_millis: vec![millis], ..evidence(0, false, &[]) };
            let set_back = ClockEvidence { now: START.plus_millis(-millis), ..evidence(0, true, &[0]) };
            assert_eq!(confirmed().next(&ahead).doubt, is_doubted.then_some(Contradicted));
            assert_eq!(confirmed().next(&set_back).doubt, is_doubted.then_some(SetBack));
        }
    }

    #[test]
    fn hosts_that_agree_with_the_console_never_supply_its_offset() {
        let tie = ClockEvidence { offsets_millis: vec![-HOUR, 300_000], ..evidence(0, false, &[]) };
        assert_eq!(confirmed().next(&tie).offset_millis, -HOUR);
    }

    #[test]
    fn half_of_the_hosts_are_no_majority() {
        assert_eq!(confirmed().next(&evidence(1, false, &[0, 0, 0, -2, -2])).doubt, None);
        assert_eq!(confirmed().next(&evidence(1, false, &[0, 0, -2, -2])).doubt, Some(Contradicted));
    }

    #[test]
    fn silent_check_is_dated_and_a_jump_discards_the_known_offset() {
        let fast = confirmed().next(&evidence(2, true, &[2]));
        assert_eq!(fast.next(&evidence(3, false, &[])).checked_at, START.plus_millis(3 * HOUR));

        let jumped = fast.next(&evidence(9, true, &[]));
        assert_eq!((jumped.doubt, jumped.follows_hosts), (Some(Unconfirmed), false));
        assert_eq!(fast.next(&evidence(3, false, &[0])).doubt, None);
    }

    #[test]
    fn offset_is_rounded_to_a_readable_unit() {
        for (millis, text) in [
            (330_000, "6 minutes ahead of"),
            (-HOUR, "60 minutes behind"),
            (5 * HOUR / 2, "3 hours ahead of"),
            (-60 * HOUR, "3 days behind"),
        ] {
            assert_eq!(describe_offset(millis), text);
        }
    }

    #[test]
    fn uncontradicted_clock_is_accepted_after_a_week_unless_the_console_is_cut_off() {
        for (jump, offsets) in [(-999, &[0][..]), (999, &[][..])] {
            let jumped = confirmed().next(&evidence(jump, true, offsets));
            let waits = |hours: i64, is_connected| {
                jumped.next(&ClockEvidence { is_connected, ..evidence(jump + hours, false, offsets) }).doubt.is_some()
            };
            assert_eq!([waits(167, true), waits(168, true), waits(168, false)], [true, false, true]);
        }
    }
}
