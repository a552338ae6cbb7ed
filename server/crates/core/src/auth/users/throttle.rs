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
struct Rule {
    /// Tries before the first delay.
    free: u32,
    /// How long it is kept.
    kept_millis: i64,
    /// After which try.
    after: After,
}

/// The try that a count is kept for a while after.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum After {
    /// Whoever goes on trying is not forgiven.
    TheLast,
    /// It ends whatever is tried meanwhile: nobody who goes on keeps others waiting for ever.
    TheFirst,
}

/// Where somebody types: who mistypes five times looks it up.
const TYPED: Rule = Rule { free: 5, kept_millis: HOUR_MILLIS, after: After::TheLast };
/// Of one name by strangers from everywhere: more than one network has in a day, so that nobody locks a name for others alone.
const EVERYWHERE: Rule = Rule { free: 350, kept_millis: 24 * HOUR_MILLIS, after: After::TheFirst };

#[derive(Clone, Copy, Debug)]
struct Entry {
    tries: u32,
    since: Timestamp,
    blocked_until: Timestamp,
    kept_until: Timestamp,
}

impl Entry {
    /// One of its tries does not count.
    fn take_back(&mut self) {
        self.tries = self.tries.saturating_sub(1);
        self.blocked_until = Timestamp(0);
    }
}

/// Whose tries are counted together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tries<'a> {
    /// Of a stranger who gives a name: that name from there, and that name from everywhere.
    Stranger { name: &'a str, source: &'a str },
    /// Of a browser that this name was logged in with before.
    Known { browser: &'a str },
    /// Of whoever is logged in and proves it again.
    Session { name: &'a str, source: &'a str },
    /// Of codes after a right password: from wherever, because addresses are cheap and a million codes are few.
    Codes { name: &'a str },
}

/// What a count belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Pair(String, String),
    Name(String),
    Browser(String),
    Session(String, String),
    Codes(String),
}

impl Tries<'_> {
    fn keys(self) -> Vec<(Key, Rule)> {
        match self {
            Self::Stranger { name, source } => {
                let name = key_of(name);
                vec![(Key::Pair(name.clone(), network_of(source)), TYPED), (Key::Name(name), EVERYWHERE)]
            }
            Self::Known { browser } => vec![(Key::Browser(browser.to_owned()), TYPED)],
            Self::Session { name, source } => vec![(Key::Session(key_of(name), network_of(source)), TYPED)],
            Self::Codes { name } => vec![(Key::Codes(key_of(name)), TYPED)],
        }
    }
}

/// Counts of failed tries.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<HashMap<Key, Entry>>);

impl Throttle {
    /// Counts a try.
    ///
    /// # Errors
    /// The seconds to wait; the try was not counted.
    pub(crate) fn begin(&self, tries: Tries<'_>, now: Timestamp) -> Result<(), u64> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = tries.keys();
        let blocked = keys.iter().filter_map(|(key, _)| table.get(key)).map(|entry| entry.blocked_until.since(now));
        let wait = blocked.max().unwrap_or(0);
        if wait > 0 {
            return Err(wait.div_ceil(1000));
        }
        for (key, rule) in keys {
            count(&mut table, key, rule, now);
        }
        Ok(())
    }

    /// It was right: its count starts anew. What strangers tried of that name elsewhere was not, and loses this one only.
    pub(crate) fn succeeded(&self, tries: Tries<'_>) {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, _) in tries.keys() {
            if let Key::Name(_) = key {
                if let Some(all) = table.get_mut(&key) {
                    all.take_back();
                }
            } else {
                table.remove(&key);
            }
        }
    }

    /// It was counted, and then nobody looked at its password.
    pub(crate) fn take_back(&self, tries: Tries<'_>) {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, _) in tries.keys() {
            if let Some(entry) = table.get_mut(&key) {
                entry.take_back();
            }
        }
    }

    /// Forgets counts that began before `moment`. Says whether there was one.
    pub(crate) fn forgive(&self, tries: Tries<'_>, moment: Timestamp) -> bool {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = table.len();
        for (key, _) in tries.keys() {
            if table.get(&key).is_some_and(|entry| entry.since <= moment) {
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
fn key_of(name: &str) -> String {
    name.chars().take(64).flat_map(char::to_lowercase).collect()
}

fn count(table: &mut HashMap<Key, Entry>, key: Key, rule: Rule, now: Timestamp) {
    if !table.contains_key(&key) && table.len() >= MAX_ENTRIES {
        table.retain(|_, entry| entry.kept_until > now);
        // Fewest tries first: whoever types thousands of names would else make the console forget the one that counts.
        let least = table.iter().min_by_key(|(_, entry)| (entry.tries, entry.kept_until)).map(|(key, _)| key.clone());
        if table.len() >= MAX_ENTRIES
            && let Some(least) = least
        {
            table.remove(&least);
        }
    }
    let fresh = Entry { tries: 0, since: now, blocked_until: Timestamp(0), kept_until: now };
    let entry = table.entry(key).or_insert(fresh);
    if entry.kept_until <= now {
        *entry = fresh;
    }
    entry.tries = entry.tries.saturating_add(1);
    let after = if rule.after == After::TheLast { now } else { entry.since };
    entry.kept_until = after.plus_millis(rule.kept_millis);
    if entry.tries >= rule.free {
        // 1 s, 2 s, 4 s …
        let delay = 1000_i64.saturating_mul(1 << (entry.tries - rule.free).min(20)).min(MAX_DELAY_MILLIS);
        entry.blocked_until = now.plus_millis(delay).min(entry.kept_until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * HOUR_MILLIS;

    fn stranger<'a>(name: &'a str, source: &'a str) -> Tries<'a> {
        Tries::Stranger { name, source }
    }

    #[test]
    fn the_delay_grows_and_is_told_in_seconds() {
        let throttle = Throttle::default();
        let mut now = Timestamp(1_000_000);
        for _ in 0..TYPED.free {
            assert_eq!(throttle.begin(stranger("anna", "10.0.0.1"), now), Ok(()));
        }
        for seconds in [1, 2, 4, 8] {
            assert_eq!(throttle.begin(stranger("ANNA", "10.0.0.1"), now), Err(seconds));
            now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
            assert_eq!(throttle.begin(stranger("anna", "10.0.0.1"), now), Ok(()));
        }
        assert_eq!(throttle.begin(stranger("anna", "10.0.0.2"), now), Ok(()), "another source is not slowed");
        assert_eq!(throttle.begin(stranger("otto", "10.0.0.1"), now), Ok(()), "another name is not slowed");
    }

    #[test]
    fn whatever_is_tried_from_an_address_no_other_name_is_slowed_there() {
        let throttle = Throttle::default();
        let now = Timestamp(5);
        for n in 0..1000 {
            let _ = throttle.begin(stranger(&format!("user{}", n % 300), "10.0.0.1"), now);
            let _ = throttle.begin(stranger("anna", "10.0.0.1"), now);
        }
        assert_eq!(throttle.begin(stranger("otto", "10.0.0.1"), now), Ok(()));
        assert_eq!(throttle.begin(Tries::Session { name: "anna", source: "10.0.0.1" }, now), Ok(()));
        assert_eq!(throttle.begin(Tries::Known { browser: "b" }, now), Ok(()));
    }

    /// Goes on until `end` with an address for each try of a name; how many were let through.
    fn flood(throttle: &Throttle, now: &mut Timestamp, end: Timestamp) -> u32 {
        let mut guesses = 0;
        for n in 0_u32.. {
            let source = format!("10.{}.{}.{}", n >> 16, (n >> 8) & 255, n & 255);
            match throttle.begin(stranger("anna", &source), *now) {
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
    fn one_network_alone_slows_no_name_elsewhere_however_long_it_tries() {
        let throttle = Throttle::default();
        let mut now = Timestamp(5);
        while now.0 < 10 * DAY {
            // The most that it gets: some tries until the pauses are long, and then an hour without any.
            for _ in 0..14 {
                while let Err(seconds) = throttle.begin(stranger("anna", "10.0.0.1"), now) {
                    now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
                }
            }
            assert_eq!(throttle.begin(stranger("anna", "10.0.0.2"), now), Ok(()), "after {} ms", now.0);
            throttle.succeeded(stranger("anna", "10.0.0.2"));
            now = now.plus_millis(HOUR_MILLIS);
        }
    }

    #[test]
    fn what_strangers_tried_is_forgotten_after_a_day_though_they_go_on() {
        let throttle = Throttle::default();
        let (mut now, end) = (Timestamp(5), Timestamp(5 + DAY));
        flood(&throttle, &mut now, end);
        assert_eq!(now, end, "no pause is longer than that");
        let mut elsewhere = (0..EVERYWHERE.free).map(|n| format!("192.168.{}.{}", n >> 8, n & 255));
        assert!(elsewhere.all(|source| throttle.begin(stranger("anna", &source), now).is_ok()));
    }

    #[test]
    fn a_try_that_is_taken_back_was_none() {
        let throttle = Throttle::default();
        for _ in 0..10 * EVERYWHERE.free {
            assert_eq!(throttle.begin(stranger("anna", "10.0.0.1"), Timestamp(5)), Ok(()));
            throttle.take_back(stranger("anna", "10.0.0.1"));
        }
    }

    #[test]
    fn strangers_with_an_address_for_each_try_get_some_thousand_in_a_week() {
        let throttle = Throttle::default();
        let mut now = Timestamp(5);
        let guesses = flood(&throttle, &mut now, Timestamp(7 * DAY));
        assert!((2_000..3_500).contains(&guesses), "{guesses}");
        let browser = Tries::Known { browser: "b" };
        assert_eq!(throttle.begin(browser, now), Ok(()), "where anna was logged in before she is not slowed");
    }

    #[test]
    fn addresses_of_one_network_count_as_one() {
        let throttle = Throttle::default();
        let refused = |form: &dyn Fn(u32) -> String| {
            (0..50).any(|n| throttle.begin(stranger("anna", &form(n)), Timestamp(5)).is_err())
        };
        assert!(refused(&|n| format!("2001:db8:1:2::{n:x}")));
        assert!(!refused(&|n| format!("2001:db8:2:{n:x}::1")));
        let otto = |n| throttle.begin(stranger("otto", &format!("::ffff:10.0.0.{n}")), Timestamp(5));
        assert!((0..50).all(|n| otto(n).is_ok()), "IPv4 in disguise is not one network");
    }

    #[test]
    fn codes_count_from_wherever_they_come_and_are_forgiven_once() {
        let throttle = Throttle::default();
        let anna = Tries::Codes { name: "anna" };
        let refused = |at: i64| (0..6).filter(|_| throttle.begin(anna, Timestamp(at)).is_err()).count();
        assert_eq!(refused(5), 1);
        assert_eq!(throttle.begin(Tries::Codes { name: "otto" }, Timestamp(5)), Ok(()));
        assert!(throttle.forgive(anna, Timestamp(7)) && !throttle.forgive(anna, Timestamp(7)));
        assert_eq!(refused(8), 1, "and then it counts anew");
        assert!(!throttle.forgive(anna, Timestamp(7)), "what came later is not forgiven");
        throttle.succeeded(anna);
        assert_eq!(throttle.begin(anna, Timestamp(8)), Ok(()));
    }

    #[test]
    fn success_forgives_and_the_delay_has_an_end() {
        let throttle = Throttle::default();
        let mut now = Timestamp(0);
        for _ in 0..40 {
            if let Err(seconds) = throttle.begin(stranger("anna", "a"), now) {
                assert!(seconds <= 15 * 60);
                now = now.plus_millis(i64::try_from(seconds).expect("small") * 1000);
            }
        }
        throttle.succeeded(stranger("anna", "a"));
        assert_eq!(throttle.begin(stranger("anna", "a"), now), Ok(()));
    }

    #[test]
    fn the_table_is_bounded_and_forgets_whoever_tried_least() {
        let throttle = Throttle::default();
        let now = Timestamp(5);
        while throttle.begin(stranger("anna", "a"), now).is_ok() {}
        for n in 0..(MAX_ENTRIES / 2 + 100) {
            let _ = throttle.begin(stranger(&n.to_string(), "a"), now);
        }
        assert!(throttle.0.lock().expect("lock").len() <= MAX_ENTRIES);
        assert!(throttle.begin(stranger("anna", "a"), now).is_err(), "a flood of names wins no tries of this one");
    }
}
