//! Timestamps in milliseconds since the Unix epoch, in UTC. `core::clock` supplies the current time.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Utc};
use serde::{Deserialize, Serialize};

pub const DAY_MILLIS: i64 = 86_400_000;

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(transparent)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Returns the milliseconds from `earlier` to `self`. Returns 0 if `earlier` is later, so clock skew never gives a
    /// negative age.
    pub fn since(self, earlier: Timestamp) -> u64 {
        u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0)
    }

    pub fn plus_millis(self, millis: i64) -> Timestamp {
        Timestamp(self.0.saturating_add(millis))
    }

    /// Omits the milliseconds. A time outside the calendar's range becomes the nearest time in it.
    fn date_time(self) -> DateTime<Utc> {
        let (first, last) = (DateTime::<Utc>::MIN_UTC.timestamp(), DateTime::<Utc>::MAX_UTC.timestamp());
        DateTime::from_timestamp(self.0.div_euclid(1000).clamp(first, last), 0).unwrap_or_default()
    }

    /// Identifies the week in UTC, such as 202648. Weeks start on Monday.
    pub fn week_number(self) -> i64 {
        let week = self.date_time().iso_week();
        i64::from(week.year()) * 100 + i64::from(week.week())
    }

    /// Identifies the month in UTC, such as 202611.
    pub fn month_number(self) -> i64 {
        let date = self.date_time();
        i64::from(date.year()) * 100 + i64::from(date.month())
    }

    /// Formats as `2026-11-23 18:17:02 UTC`.
    pub fn to_utc_text(self) -> String {
        self.date_time().to_string()
    }

    /// Formats in a zone that is `offset_minutes` ahead of UTC, as `2026-11-23 19:17:02 UTC+01:00`. A zero offset is
    /// omitted.
    pub fn to_zoned_text(self, offset_minutes: i64) -> String {
        let text = self.plus_millis(offset_minutes * 60_000).to_utc_text();
        let (sign, minutes) = (if offset_minutes < 0 { '-' } else { '+' }, offset_minutes.abs());
        if minutes == 0 { text } else { format!("{text}{sign}{:02}:{:02}", minutes / 60, minutes % 60) }
    }

    /// Parses the result of [`Self::to_zoned_text`], or RFC 3339 without fractions. The seconds are optional.
    ///
    /// A time without a zone is local, and `offset_at` returns the local offset in minutes. If daylight saving time
    /// repeats that time, the earlier one is returned. If it skips that time, the result is `None`.
    pub fn from_zoned_text(text: &str, offset_at: fn(Timestamp) -> i64) -> Option<Timestamp> {
        let (date, rest) = text.trim().split_once([' ', 'T'])?;
        let (time, zone) = rest.split_at(rest.find(['U', 'Z', '+', '-']).unwrap_or(rest.len()));
        let as_utc = Self::from_utc_date(date)?.plus_millis(parse_time_of_day(time)?);
        if zone.is_empty() {
            // The offsets of the previous and the next day cover both sides of a transition.
            return [-86_400_000, 86_400_000].into_iter().find_map(|shift| {
                let offset = offset_at(as_utc.plus_millis(shift));
                Some(as_utc.plus_millis(-offset * 60_000)).filter(|at| offset_at(*at) == offset)
            });
        }
        let offset = match zone.strip_prefix("UTC").unwrap_or(zone) {
            "" | "Z" => 0,
            signed => match signed.strip_prefix('-') {
                Some(behind) => -parse_time_of_day(behind)?,
                None => parse_time_of_day(signed.strip_prefix('+')?)?,
            },
        };
        Some(as_utc.plus_millis(-offset))
    }

    /// Formats as `2026-11-23T18:17:02Z`.
    pub fn to_rfc3339(self) -> String {
        self.to_utc_text().replacen(' ', "T", 1).replace(" UTC", "Z")
    }

    /// Parses a date such as `2026-11-23` as midnight UTC. Returns `None` unless it is a valid date from 1970 to 9999.
    pub fn from_utc_date(text: &str) -> Option<Timestamp> {
        let mut parts = text.split('-');
        let mut part = |digits: usize| {
            parts.next().filter(|part| part.len() == digits && part.bytes().all(|b| b.is_ascii_digit()))?.parse().ok()
        };
        let (year, month, day): (u16, u16, u16) = (part(4)?, part(2)?, part(2)?);
        let date = NaiveDate::from_ymd_opt(year.into(), month.into(), day.into())?;
        let midnight = date.and_time(NaiveTime::MIN).and_utc();
        (parts.next().is_none() && year >= 1970).then_some(Timestamp(midnight.timestamp_millis()))
    }

    /// Formats as `20261123-181702`, for file and directory names.
    pub fn to_file_name_text(self) -> String {
        self.to_rfc3339().replace(['-', ':', 'Z'], "").replace('T', "-")
    }
}

/// Parses `HH:MM` or `HH:MM:SS` as milliseconds.
fn parse_time_of_day(text: &str) -> Option<i64> {
    let parts: Vec<u8> = text.trim().split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (hour, minute, second) = match parts[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let seconds = i64::from(hour) * 3600 + i64::from(minute) * 60 + i64::from(second);
    (hour < 24 && minute < 60 && second < 60).then_some(seconds * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_utc_dates_and_rejects_others() {
        for day in ["1970-01-01", "2024-02-29", "2026-11-29", "9999-12-31"] {
            let at = Timestamp::from_utc_date(day).expect(day);
            assert_eq!(at.to_utc_text(), format!("{day} 00:00:00 UTC"));
        }
        for bad in ["", "2026-02-30", "2026-13-01", "2026-1-1", "1969-12-31", "2026-11-29-1", "2026-11", "+026-11-29"] {
            assert_eq!(Timestamp::from_utc_date(bad), None, "{bad}");
        }
    }

    #[test]
    fn renders_dates_around_leap_days() {
        assert_eq!(Timestamp(0).to_utc_text(), "1970-01-01 00:00:00 UTC");
        assert_eq!(Timestamp(1_709_210_096_000).to_rfc3339(), "2024-02-29T12:34:56Z");
        assert_eq!(Timestamp(1_709_210_096_000).to_file_name_text(), "20240229-123456");
        assert_eq!(Timestamp(-1000).to_utc_text(), "1969-12-31 23:59:59 UTC");
        assert_eq!(Timestamp(1999).to_utc_text(), "1970-01-01 00:00:01 UTC");
        assert!(Timestamp(i64::MAX).to_utc_text().ends_with("-12-31 23:59:59 UTC"));
    }

    #[test]
    fn week_starts_on_monday_and_can_span_two_years() {
        let days =
            ["2026-12-27", "2026-12-28", "2027-01-03", "2027-01-04"].map(|day| Timestamp::from_utc_date(day).unwrap());
        assert_eq!(days.map(Timestamp::week_number), [202_652, 202_653, 202_653, 202_701]);
        assert_eq!(days.map(Timestamp::month_number), [202_612, 202_612, 202_701, 202_701]);
    }

    #[test]
    fn timestamp_round_trips_through_text_with_a_utc_offset() {
        let at = Timestamp(1_709_210_096_000);
        for (offset, text) in [
            (0, "2024-02-29 12:34:56 UTC"),
            (765, "2024-03-01 01:19:56 UTC+12:45"),
            (-210, "2024-02-29 09:04:56 UTC-03:30"),
        ] {
            assert_eq!(at.to_zoned_text(offset), text);
            assert_eq!(Timestamp::from_zoned_text(text, |_| 60), Some(at), "{text}");
        }
        for text in ["2024-02-29T12:34:56Z", "2024-02-29T14:34:56+02:00", " 2024-02-29 13:34:56 "] {
            assert_eq!(Timestamp::from_zoned_text(text, |_| 60), Some(at), "{text}");
        }
        for bad in ["", "2024-02-29", "2024-02-29 24:00", "2024-02-29 12:00 CET", "2024-02-29 12:00 UTC+1"] {
            assert_eq!(Timestamp::from_zoned_text(bad, |_| 60), None, "{bad}");
        }
    }

    #[test]
    fn local_times_follow_daylight_saving_time() {
        // Berlin has summer time from 2026-03-29 01:00 UTC to 2026-10-25 01:00 UTC.
        let berlin = |at: Timestamp| if (1_774_746_000_000..1_792_890_000_000).contains(&at.0) { 120 } else { 60 };
        for (local, utc) in [
            ("2026-03-29 01:59", Some("2026-03-29T00:59:00Z")),
            ("2026-03-29 02:30", None),
            ("2026-03-29 03:00", Some("2026-03-29T01:00:00Z")),
            ("2026-10-25 02:30", Some("2026-10-25T00:30:00Z")),
            ("2026-10-25 03:00", Some("2026-10-25T02:00:00Z")),
        ] {
            assert_eq!(Timestamp::from_zoned_text(local, berlin).map(Timestamp::to_rfc3339).as_deref(), utc, "{local}");
        }
    }

    #[test]
    fn time_since_a_later_timestamp_is_zero() {
        assert_eq!(Timestamp(5).since(Timestamp(9)), 0);
        assert_eq!(Timestamp(9).since(Timestamp(5)), 4);
    }
}
