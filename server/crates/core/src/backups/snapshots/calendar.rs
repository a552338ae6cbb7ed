//! Evaluates a cron expression in its time zone. A run in the hour that daylight saving time skips starts right after
//! that hour. A fixed-time run in a repeated hour starts once. Jitter is deterministic.

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use quorate_domain::backups::snapshots::{NewSchedule, NextRun, Schedule};
use quorate_domain::problem::FieldError;
use quorate_domain::{ScheduleId, Timestamp};
use sha2::{Digest, Sha256};

const MAX_JITTER_SECONDS: u32 = 24 * 3600;

pub(super) fn validate_schedule(settings: &NewSchedule) -> Vec<FieldError> {
    let mut expressions = vec![("cron", settings.cron.as_str())];
    if !settings.drill_cron.trim().is_empty() {
        expressions.push(("drill_cron", &settings.drill_cron));
    }
    let mut errors = validate_expressions(&expressions, &settings.time_zone);
    if settings.jitter_seconds > MAX_JITTER_SECONDS {
        let message = format!("Enter at most {MAX_JITTER_SECONDS} seconds (one day)");
        errors.push(FieldError { field: "jitter_seconds".into(), message });
    }
    errors
}

pub(crate) fn validate_cron(cron: &str, time_zone: &str) -> Vec<FieldError> {
    validate_expressions(&[("cron", cron)], time_zone)
}

fn validate_expressions(expressions: &[(&str, &str)], time_zone: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut add_error = |field: &str, message: String| errors.push(FieldError { field: field.into(), message });
    let zone = parse_zone(time_zone);
    if zone.is_none() {
        add_error("time_zone", "Enter a time zone name, such as Europe/Berlin or UTC".into());
    }
    for (field, expression) in expressions {
        match (parse_cron(expression), zone) {
            (None, _) => add_error(
                field,
                "Enter minute, hour, day of month, month and day of week, such as '0 */6 * * *' for every six \
                 hours"
                    .into(),
            ),
            (Some(expression), Some(zone)) if occurrence_after(&expression, zone, Timestamp(0)).is_none() => {
                add_error(field, "This cron expression never matches a date".into());
            }
            _ => {}
        }
    }
    errors
}

/// Returns the first occurrence after `now`, or `None` if there is none or the expression or time zone is invalid.
pub(crate) fn next_occurrence(cron: &str, time_zone: &str, now: Timestamp) -> Option<Timestamp> {
    occurrence_after(&parse_cron(cron)?, parse_zone(time_zone)?, now)
}

/// Returns the next `count` occurrences after `now`, or the field errors.
pub(super) fn next_runs(
    cron: &str,
    time_zone: &str,
    now: Timestamp,
    count: usize,
) -> Result<Vec<NextRun>, Vec<FieldError>> {
    let errors = validate_expressions(&[("cron", cron)], time_zone);
    let (Some(expression), Some(zone), true) = (parse_cron(cron), parse_zone(time_zone), errors.is_empty()) else {
        return Err(errors);
    };
    let next =
        std::iter::successors(occurrence_after(&expression, zone, now), |at| occurrence_after(&expression, zone, *at));
    Ok(next.take(count).map(|at| NextRun { at, local: format_local(at, zone) }).collect())
}

fn format_local(at: Timestamp, zone: Tz) -> String {
    let at = DateTime::<Utc>::from_timestamp_millis(at.0).map(|at| at.with_timezone(&zone));
    at.map_or_else(String::new, |at| at.format("%a %-d %b %Y %H:%M %Z").to_string())
}

pub(super) fn with_jitter(schedule: &Schedule, due: Timestamp) -> Timestamp {
    due.plus_millis(jitter_millis(&schedule.id, schedule.settings.jitter_seconds, due))
}

fn jitter_millis(id: &ScheduleId, max_seconds: u32, due: Timestamp) -> i64 {
    let digest = Sha256::digest(format!("{id} {}", due.0));
    let mut bytes = [0; 8];
    bytes.iter_mut().zip(digest).for_each(|(to, from)| *to = from);
    let max_millis = u64::from(max_seconds) * 1000;
    i64::try_from(u64::from_be_bytes(bytes) % (max_millis + 1)).unwrap_or_default()
}

fn parse_zone(name: &str) -> Option<Tz> {
    name.trim().parse().ok()
}

fn parse_cron(expression: &str) -> Option<Cron> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
    parser.parse(expression.trim()).ok()
}

fn occurrence_after(expression: &Cron, zone: Tz, now: Timestamp) -> Option<Timestamp> {
    let now: DateTime<Tz> = DateTime::<Utc>::from_timestamp_millis(now.0)?.with_timezone(&zone);
    let next = expression.find_next_occurrence(&now, false).ok()?;
    Some(Timestamp(next.timestamp_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_domain::VaultId;
    use quorate_domain::backups::snapshots::Retention;

    fn parse_timestamp(text: &str) -> Timestamp {
        Timestamp(DateTime::parse_from_rfc3339(text).expect("RFC 3339 timestamp").timestamp_millis())
    }

    fn occurrences(cron: &str, zone: &str, from: &str, count: usize) -> Vec<String> {
        let mut now = parse_timestamp(from);
        let mut times = Vec::new();
        for _ in 0..count {
            now = next_occurrence(cron, zone, now).expect("next occurrence");
            times.push(now.to_rfc3339());
        }
        times
    }

    fn new_schedule(cron: &str, time_zone: &str) -> NewSchedule {
        NewSchedule {
            vault: VaultId::from_random([1; 10]),
            cron: cron.into(),
            time_zone: time_zone.into(),
            jitter_seconds: 0,
            retention: Retention::default(),
            drill_cron: String::new(),
            drill_host: None,
            enabled: true,
        }
    }

    #[test]
    fn evaluates_cron_in_its_time_zone() {
        assert_eq!(occurrences("0 6 * * *", "UTC", "2026-07-01T07:00:00Z", 1), ["2026-07-02T06:00:00Z"]);
        assert_eq!(occurrences("0 6 * * *", "Europe/Berlin", "2026-07-01T07:00:00Z", 1), ["2026-07-02T04:00:00Z"]);
        assert_eq!(
            occurrences("30 5 * * MON", "Asia/Kolkata", "2026-11-23T00:00:00Z", 2),
            ["2026-11-30T00:00:00Z", "2026-12-07T00:00:00Z"]
        );
    }

    #[test]
    fn run_in_a_skipped_dst_hour_starts_after_the_clock_change() {
        // Berlin goes from 02:00 to 03:00 on 2026-03-29, which is 01:00 UTC.
        let days = occurrences("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", 3);
        assert_eq!(days, ["2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]);
        let hours = occurrences("0 * * * *", "Europe/Berlin", "2026-03-28T23:30:00Z", 3);
        assert_eq!(hours, ["2026-03-29T00:00:00Z", "2026-03-29T01:00:00Z", "2026-03-29T02:00:00Z"]);
    }

    #[test]
    fn repeated_dst_hour_runs_daily_jobs_once_and_hourly_jobs_twice() {
        // Berlin goes from 03:00 back to 02:00 on 2026-10-25, which is 01:00 UTC.
        let days = occurrences("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 2);
        assert_eq!(days, ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
        let hours = occurrences("30 * * * *", "Europe/Berlin", "2026-10-24T23:45:00Z", 3);
        assert_eq!(hours, ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", "2026-10-25T02:30:00Z"]);
    }

    #[test]
    fn reports_invalid_schedule_fields() {
        let fields =
            |settings: &NewSchedule| validate_schedule(settings).into_iter().map(|e| e.field).collect::<Vec<_>>();
        assert_eq!(fields(&new_schedule("0 */6 * * *", "Europe/Berlin")), Vec::<String>::new());
        for cron in ["", "hourly", "0 0 0 * * *", "61 * * * *", "0 0 31 2 *"] {
            assert_eq!(fields(&new_schedule(cron, "UTC")), ["cron"], "{cron}");
        }
        assert_eq!(fields(&new_schedule("0 0 * * *", "Berlin")), ["time_zone"]);
        let drills = NewSchedule { drill_cron: "sometimes".into(), ..new_schedule("0 0 * * *", "UTC") };
        assert_eq!(fields(&drills), ["drill_cron"]);
        let excessive_jitter = NewSchedule { jitter_seconds: 90_000, ..new_schedule("0 0 * * *", "UTC") };
        assert_eq!(fields(&excessive_jitter), ["jitter_seconds"]);
    }

    #[test]
    fn next_runs_are_formatted_in_the_schedule_time_zone() {
        let now = parse_timestamp("2026-10-24T12:00:00Z");
        let upcoming = next_runs("0 6 * * *", "Europe/Berlin", now, 2).expect("runs");
        // Daylight saving time ends on the night before the first run.
        let local: Vec<&str> = upcoming.iter().map(|run| run.local.as_str()).collect();
        assert_eq!(local, ["Sun 25 Oct 2026 06:00 CET", "Mon 26 Oct 2026 06:00 CET"]);
        assert_eq!(upcoming[0].at, parse_timestamp("2026-10-25T05:00:00Z"));
        let errors = next_runs("nonsense", "Mars/Olympus", now, 2).expect_err("invalid cron and time zone");
        assert_eq!(errors.iter().map(|error| error.field.as_str()).collect::<Vec<_>>(), ["time_zone", "cron"]);
    }

    proptest! {
        #[test]
        fn jitter_is_bounded_and_deterministic(
            id in proptest::array::uniform10(any::<u8>()), seconds in 0_u32..10_000, due in 0_i64..4_000_000_000_000,
        ) {
            let id = ScheduleId::from_random(id);
            let millis = jitter_millis(&id, seconds, Timestamp(due));
            prop_assert!((0..=i64::from(seconds) * 1000).contains(&millis));
            prop_assert_eq!(millis, jitter_millis(&id, seconds, Timestamp(due)));
        }
    }
}
