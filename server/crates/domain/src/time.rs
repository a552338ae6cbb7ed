//! Timestamps in milliseconds since the Unix epoch, in UTC. `core::clock` supplies the current time.

use serde::{Deserialize, Serialize};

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

    /// Formats as `2026-11-23 18:17:02 UTC`.
    pub fn to_utc_text(self) -> String {
        let (y, m, d) = civil_date(self.0.div_euclid(86_400_000));
        let second = self.0.rem_euclid(86_400_000) / 1000;
        format!("{y:04}-{m:02}-{d:02} {:02}:{:02}:{:02} UTC", second / 3600, second / 60 % 60, second % 60)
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
        let (year, month, day): (i64, i64, i64) = (part(4)?, part(2)?, part(2)?);
        if parts.next().is_some() || year < 1970 {
            return None;
        }
        let days = days_from_civil(year, month, day);
        // An invalid date, such as February 30, converts back to a different date.
        (civil_date(days) == (year, month, day)).then_some(Timestamp(days * 86_400_000))
    }

    /// Formats as `20261123-181702`, for file and directory names.
    pub fn to_compact(self) -> String {
        let text = self.to_utc_text();
        text.chars().filter(char::is_ascii_digit).enumerate().fold(String::new(), |mut out, (i, c)| {
            if i == 8 {
                out.push('-');
            }
            out.push(c);
            out
        })
    }
}

/// Converts days since the epoch to (year, month, day) in the proleptic Gregorian calendar, with the public "days from
/// civil" algorithm.
fn civil_date(days: i64) -> (i64, i64, i64) {
    let shifted_days = days + 719_468;
    let era = shifted_days.div_euclid(146_097);
    let day_of_era = shifted_days.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day_of_year - (153 * month_from_march + 2) / 5 + 1)
}

/// The inverse of `civil_date`.
fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let era = year.div_euclid(400);
    let year_of_era = year - era * 400;
    let day_of_year = (153 * (month + if month > 2 { -3 } else { 9 }) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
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
        assert_eq!(Timestamp(1_709_210_096_000).to_compact(), "20240229-123456");
        assert_eq!(Timestamp(-1000).to_utc_text(), "1969-12-31 23:59:59 UTC");
    }

    #[test]
    fn an_age_is_never_negative() {
        assert_eq!(Timestamp(5).since(Timestamp(9)), 0);
        assert_eq!(Timestamp(9).since(Timestamp(5)), 4);
    }
}
