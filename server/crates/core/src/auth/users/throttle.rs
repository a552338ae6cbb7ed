//! Rate limits for password guesses. An attempt is counted before it is checked. Attempts on one name do not slow other
//! names, existing sessions or known browsers. The table is bounded and in memory.
//!
//! What is left of a guesser's day: a network gets five tries of a name and then longer and longer pauses, which an hour without a try
//! ends; that makes 306 at most. All strangers together get 350 and then one each quarter of an hour, until a day after the first one:
//! about 450 a day and 170,000 a year for a name, of passwords that have twelve characters and stand in no list of common ones. So
//! nobody slows a name down for other networks from one alone; who has two can, for the rest of each day, but for browsers that are
//! known. What work strangers may cause is bounded in `doors`; how the console's own machine lets somebody in all the same is in `unlock`.

use quorate_domain::Timestamp;
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Mutex, PoisonError},
};

/// The longest delay.
const MAX_DELAY_MILLIS: i64 = 15 * 60 * 1000;
const HOUR_MILLIS: i64 = 60 * 60 * 1000;
/// More entries than this are not kept; one with few tries goes.
const MAX_ENTRIES: usize = 10_000;

/// When a count begins to slow down, and when it is forgotten.
#[derive(Clone, Copy, Debug)]
struct ThrottleRule {
    /// Tries before the first delay.
    free_attempts: u32,
    /// How long it is kept.
    ttl_millis: i64,
    /// After which try.
    ttl_from: TtlFrom,
}

/// The try that a count is kept for a while after.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TtlFrom {
    /// Whoever goes on trying is not forgiven.
    LastAttempt,
    /// It ends whatever is tried meanwhile: nobody who goes on keeps others waiting for ever.
    FirstAttempt,
}

/// Where somebody types: who mistypes five times looks it up.
const PER_CLIENT: ThrottleRule =
    ThrottleRule { free_attempts: 5, ttl_millis: HOUR_MILLIS, ttl_from: TtlFrom::LastAttempt };
/// Of one name by strangers from everywhere: more than one network has in a day, so that nobody locks a name for others alone.
const PER_NAME: ThrottleRule =
    ThrottleRule { free_attempts: 350, ttl_millis: 24 * HOUR_MILLIS, ttl_from: TtlFrom::FirstAttempt };

#[derive(Clone, Copy, Debug)]
struct Entry {
    attempts: u32,
    since: Timestamp,
    blocked_until: Timestamp,
    expires_at: Timestamp,
}

impl Entry {
    /// One of its tries does not count.
    fn refund(&mut self) {
        self.attempts = self.attempts.saturating_sub(1);
        self.blocked_until = Timestamp(0);
    }
}

/// Whose tries are counted together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Attempt<'a> {
    /// Of a stranger who gives a name: that name from there, and that name from everywhere.
    Unauthenticated { name: &'a str, source: &'a str },
    /// Of a browser that this name was logged in with before.
    KnownBrowser { browser: &'a str },
    /// Of whoever is logged in and proves it again.
    Session { name: &'a str, source: &'a str },
    /// Of codes after a right password: from wherever, because addresses are cheap and a million codes are few.
    Code { name: &'a str },
}

/// What a count belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum CounterKey {
    NameAndNetwork(String, String),
    Name(String),
    Browser(String),
    Session(String, String),
    Codes(String),
}

impl Attempt<'_> {
    fn keys(self) -> Vec<(CounterKey, ThrottleRule)> {
        match self {
            Self::Unauthenticated { name, source } => {
                let name = normalize_name(name);
                vec![
                    (CounterKey::NameAndNetwork(name.clone(), network_of(source)), PER_CLIENT),
                    (CounterKey::Name(name), PER_NAME),
                ]
            }
            Self::KnownBrowser { browser } => vec![(CounterKey::Browser(browser.to_owned()), PER_CLIENT)],
            Self::Session { name, source } => {
                vec![(CounterKey::Session(normalize_name(name), network_of(source)), PER_CLIENT)]
            }
            Self::Code { name } => vec![(CounterKey::Codes(normalize_name(name)), PER_CLIENT)],
        }
    }
}

/// Counts of failed tries.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<HashMap<CounterKey, Entry>>);

impl Throttle {
    /// Counts a try.
    ///
    /// # Errors
    /// The seconds to wait; the try was not counted.
    pub(crate) fn count(&self, attempt: Attempt<'_>, now: Timestamp) -> Result<(), u64> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = attempt.keys();
        let blocked = keys.iter().filter_map(|(key, _)| table.get(key)).map(|entry| entry.blocked_until.since(now));
        let wait = blocked.max().unwrap_or(0);
        if wait > 0 {
            return Err(wait.div_ceil(1000));
        }
        for (key, rule) in keys {
            increment(&mut table, key, rule, now);
        }
        Ok(())
    }

    /// It was right: its count starts anew. What strangers tried of that name elsewhere was not, and loses this one only.
    pub(crate) fn succeeded(&self, attempt: Attempt<'_>) {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, _) in attempt.keys() {
            if let CounterKey::Name(_) = key {
                if let Some(entry) = table.get_mut(&key) {
                    entry.refund();
                }
            } else {
                table.remove(&key);
            }
        }
    }

    /// It was counted, and then nobody looked at its password.
    pub(crate) fn refund(&self, attempt: Attempt<'_>) {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, _) in attempt.keys() {
            if let Some(entry) = table.get_mut(&key) {
                entry.refund();
            }
        }
    }

    /// Forgets counts that began before `moment`. Says whether there was one.
    pub(crate) fn reset_before(&self, attempt: Attempt<'_>, cutoff: Timestamp) -> bool {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = table.len();
        for (key, _) in attempt.keys() {
            if table.get(&key).is_some_and(|entry| entry.since <= cutoff) {
                table.remove(&key);
            }
        }
        table.len() < before
    }
}

/// Whoever has one IPv6 address has all of its network (RFC 6177: a /64 at least).
pub(super) fn network_of(source: &str) -> String {
    match source.parse() {
        Ok(IpAddr::V6(address)) if address.to_ipv4_mapped().is_none() => {
            Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).to_string()
        }
        _ => source.to_owned(),
    }
}

/// Names are bounded when users are made, but not when a stranger types one.
fn normalize_name(name: &str) -> String {
    name.chars().take(64).flat_map(char::to_lowercase).collect()
}

fn increment(table: &mut HashMap<CounterKey, Entry>, key: CounterKey, rule: ThrottleRule, now: Timestamp) {
    if !table.contains_key(&key) && table.len() >= MAX_ENTRIES {
        table.retain(|_, entry| entry.expires_at > now);
        // Fewest tries first: whoever types thousands of names would else make the console forget the one that counts.
        let eviction_key =
            table.iter().min_by_key(|(_, entry)| (entry.attempts, entry.expires_at)).map(|(key, _)| key.clone());
        if table.len() >= MAX_ENTRIES
            && let Some(eviction_key) = eviction_key
        {
            table.remove(&eviction_key);
        }
    }
    let fresh = Entry { attempts: 0, since: now, blocked_until: Timestamp(0), expires_at: now };
    let entry = table.entry(key).or_insert(fresh);
    if entry.expires_at <= now {
        *entry = fresh;
    }
    entry.attempts = entry.attempts.saturating_add(1);
    let ttl_start = if rule.ttl_from == TtlFrom::LastAttempt { now } else { entry.since };
    entry.expires_at = ttl_start.plus_millis(rule.ttl_millis);
    if entry.attempts >= rule.free_attempts {
        // 1 s, 2 s, 4 s …
        let delay = 1000_i64.saturating_mul(1 << (entry.attempts - rule.free_attempts).min(20)).min(MAX_DELAY_MILLIS);
        entry.blocked_until = now.plus_millis(delay).min(entry.expires_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * HOUR_MILLIS;

    fn unauthenticated<'a>(name: &'a str, source: &'a str) -> Attempt<'a> {
        Attempt::Unauthenticated { name, source }
    }

    #[test]
    fn delay_doubles_and_is_reported_in_seconds() {
        let throttle = Throttle::default();
        let mut now = Timestamp(1_000_000);
        for _ in 0..PER_CLIENT.free_attempts {
            assert_eq!(throttle.count(unauthenticated("anna", "10.0.0.1"), now), Ok(()));
        }
        for seconds in [1, 2, 4, 8] {
            assert_eq!(throttle.count(unauthenticated("ANNA", "10.0.0.1"), now), Err(seconds));
            now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
            assert_eq!(throttle.count(unauthenticated("anna", "10.0.0.1"), now), Ok(()));
        }
        assert_eq!(throttle.count(unauthenticated("anna", "10.0.0.2"), now), Ok(()), "another source is not slowed");
        assert_eq!(throttle.count(unauthenticated("otto", "10.0.0.1"), now), Ok(()), "another name is not slowed");
    }

    #[test]
    fn attempts_from_an_address_do_not_slow_other_names() {
        let throttle = Throttle::default();
        let now = Timestamp(5);
        for n in 0..1000 {
            let _ = throttle.count(unauthenticated(&format!("user{}", n % 300), "10.0.0.1"), now);
            let _ = throttle.count(unauthenticated("anna", "10.0.0.1"), now);
        }
        assert_eq!(throttle.count(unauthenticated("otto", "10.0.0.1"), now), Ok(()));
        assert_eq!(throttle.count(Attempt::Session { name: "anna", source: "10.0.0.1" }, now), Ok(()));
        assert_eq!(throttle.count(Attempt::KnownBrowser { browser: "b" }, now), Ok(()));
    }

    /// Goes on until `end` with an address for each try of a name; how many were let through.
    fn flood(throttle: &Throttle, now: &mut Timestamp, end: Timestamp) -> u32 {
        let mut guesses = 0;
        for n in 0_u32.. {
            let source = format!("10.{}.{}.{}", n >> 16, (n >> 8) & 255, n & 255);
            match throttle.count(unauthenticated("anna", &source), *now) {
                Ok(()) => guesses += 1,
                Err(seconds) => *now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000),
            }
            if *now >= end {
                break;
            }
        }
        guesses
    }

    #[test]
    fn one_network_cannot_throttle_a_name_for_other_networks() {
        let throttle = Throttle::default();
        let mut now = Timestamp(5);
        while now.0 < 10 * DAY {
            // The most that it gets: some tries until the pauses are long, and then an hour without any.
            for _ in 0..14 {
                while let Err(seconds) = throttle.count(unauthenticated("anna", "10.0.0.1"), now) {
                    now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
                }
            }
            assert_eq!(throttle.count(unauthenticated("anna", "10.0.0.2"), now), Ok(()), "after {} ms", now.0);
            throttle.succeeded(unauthenticated("anna", "10.0.0.2"));
            now = now.plus_millis(HOUR_MILLIS);
        }
    }

    #[test]
    fn per_name_counter_expires_after_a_day_despite_attempts() {
        let throttle = Throttle::default();
        let (mut now, end) = (Timestamp(5), Timestamp(5 + DAY));
        flood(&throttle, &mut now, end);
        assert_eq!(now, end, "no pause is longer than that");
        let mut other_sources = (0..PER_NAME.free_attempts).map(|n| format!("192.168.{}.{}", n >> 8, n & 255));
        assert!(other_sources.all(|source| throttle.count(unauthenticated("anna", &source), now).is_ok()));
    }

    #[test]
    fn refunded_attempt_does_not_count() {
        let throttle = Throttle::default();
        for _ in 0..10 * PER_NAME.free_attempts {
            assert_eq!(throttle.count(unauthenticated("anna", "10.0.0.1"), Timestamp(5)), Ok(()));
            throttle.refund(unauthenticated("anna", "10.0.0.1"));
        }
    }

    #[test]
    fn distributed_attack_gets_a_few_thousand_guesses_per_week() {
        let throttle = Throttle::default();
        let mut now = Timestamp(5);
        let guesses = flood(&throttle, &mut now, Timestamp(7 * DAY));
        assert!((2_000..3_500).contains(&guesses), "{guesses}");
        let browser = Attempt::KnownBrowser { browser: "b" };
        assert_eq!(throttle.count(browser, now), Ok(()), "where anna was logged in before she is not slowed");
    }

    #[test]
    fn ipv6_addresses_in_one_network_share_a_counter() {
        let throttle = Throttle::default();
        let is_throttled = |address: &dyn Fn(u32) -> String| {
            (0..50).any(|n| throttle.count(unauthenticated("anna", &address(n)), Timestamp(5)).is_err())
        };
        assert!(is_throttled(&|n| format!("2001:db8:1:2::{n:x}")));
        assert!(!is_throttled(&|n| format!("2001:db8:2:{n:x}::1")));
        let otto = |n| throttle.count(unauthenticated("otto", &format!("::ffff:10.0.0.{n}")), Timestamp(5));
        assert!((0..50).all(|n| otto(n).is_ok()), "IPv4 in disguise is not one network");
    }

    #[test]
    fn code_attempts_are_counted_per_name_and_reset_once() {
        let throttle = Throttle::default();
        let anna = Attempt::Code { name: "anna" };
        let throttled_count = |at: i64| (0..6).filter(|_| throttle.count(anna, Timestamp(at)).is_err()).count();
        assert_eq!(throttled_count(5), 1);
        assert_eq!(throttle.count(Attempt::Code { name: "otto" }, Timestamp(5)), Ok(()));
        assert!(throttle.reset_before(anna, Timestamp(7)) && !throttle.reset_before(anna, Timestamp(7)));
        assert_eq!(throttled_count(8), 1, "and then it counts anew");
        assert!(!throttle.reset_before(anna, Timestamp(7)), "what came later is not forgiven");
        throttle.succeeded(anna);
        assert_eq!(throttle.count(anna, Timestamp(8)), Ok(()));
    }

    #[test]
    fn success_resets_the_counter_and_the_delay_is_capped() {
        let throttle = Throttle::default();
        let mut now = Timestamp(0);
        for _ in 0..40 {
            if let Err(seconds) = throttle.count(unauthenticated("anna", "a"), now) {
                assert!(seconds <= 15 * 60);
                now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
            }
        }
        throttle.succeeded(unauthenticated("anna", "a"));
        assert_eq!(throttle.count(unauthenticated("anna", "a"), now), Ok(()));
    }

    #[test]
    fn full_table_evicts_the_entry_with_the_fewest_attempts() {
        let throttle = Throttle::default();
        let now = Timestamp(5);
        while throttle.count(unauthenticated("anna", "a"), now).is_ok() {}
        for n in 0..(MAX_ENTRIES / 2 + 100) {
            let _ = throttle.count(unauthenticated(&n.to_string(), "a"), now);
        }
        assert!(throttle.0.lock().expect("lock").len() <= MAX_ENTRIES);
        assert!(
            throttle.count(unauthenticated("anna", "a"), now).is_err(),
            "a flood of names wins no tries of this one"
        );
    }
}
