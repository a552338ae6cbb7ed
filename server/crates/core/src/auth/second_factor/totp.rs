//! TOTP (RFC 6238) with six digits, SHA-1 and 30-second steps. Adjacent steps are accepted for clock skew, and the
//! matching step is returned so that it is used only once.

use crate::{error::CoreError, random};
use qrcode::{Color, EcLevel, QrCode};
use quorate_domain::{Timestamp, users::Enrolment};
use secrecy::{ExposeSecret, SecretString};
use std::fmt::Write as _;
use totp_rs::{Algorithm, Secret, TOTP};

/// Seconds of a step.
const STEP: i64 = 30;
/// How many steps a clock may be off, either way.
const SKEW: i64 = 1;
const DIGITS: usize = 6;
/// Light modules around the picture (ISO/IEC 18004 asks for four).
const QUIET: usize = 4;
/// Who the app says the code is for.
const ISSUER: &str = "Quorate";

/// A fresh key: 160 bits, as RFC 4226 advises, in base32.
pub(super) fn new_key() -> SecretString {
    Secret::Raw(random::bytes::<20>().to_vec()).to_encoded().to_string().into()
}

/// The step whose code this is, of those that are taken at `now`; none for a wrong one.
///
/// # Errors
/// The key cannot be read.
pub(super) fn step_of(key: &SecretString, code: &str, now: Timestamp) -> Result<Option<i64>, CoreError> {
    let code: String = code.chars().filter(|c| !c.is_whitespace()).take(DIGITS + 1).collect();
    let totp = totp(key)?;
    let current = now.0.div_euclid(1000).div_euclid(STEP);
    let is_of = |step: &i64| {
        let at = u64::try_from(step.saturating_mul(STEP)).unwrap_or_default();
        same(totp.generate(at).as_bytes(), code.as_bytes())
    };
    // All are reckoned, whichever is right, so that the time it takes says nothing.
    let right: Vec<i64> = (current - SKEW..=current + SKEW).filter(is_of).collect();
    Ok(right.first().copied())
}

/// What the app is given: the key of `name`, to type and as a picture.
///
/// # Errors
/// The key cannot be read, or the picture cannot be made.
pub(super) fn enrolment(key: &SecretString, name: &str) -> Result<Enrolment, CoreError> {
    let plain = key.expose_secret();
    // Names are letters, digits and `._-@`, so only the last needs escaping.
    let account = name.replace('@', "%40");
    let uri = format!("otpauth://totp/{ISSUER}:{account}?secret={plain}&issuer={ISSUER}");
    let made = QrCode::with_error_correction_level(uri.as_bytes(), EcLevel::M);
    let code = made.map_err(|error| CoreError::caused("cannot generate the QR code", error))?;
    let (picture, width) = (path_of(&code), u32::try_from(code.width() + 2 * QUIET).unwrap_or_default());
    Ok(Enrolment { key: in_groups(plain), uri, picture, width })
}

/// The dark modules as the path of an SVG: a run of them in a row is one rectangle.
fn path_of(code: &QrCode) -> String {
    let (colors, width) = (code.to_colors(), code.width());
    let mut path = String::new();
    for (y, row) in colors.chunks(width.max(1)).enumerate() {
        let mut x = 0;
        while x < row.len() {
            let run = row[x..].iter().take_while(|color| **color == Color::Dark).count();
            if run > 0 {
                // Writing to a string never fails.
                let _ = write!(path, "M{} {}h{run}v1h-{run}z", x + QUIET, y + QUIET);
            }
            x += run.max(1);
        }
    }
    path
}

fn in_groups(key: &str) -> String {
    let groups: Vec<String> = key.as_bytes().chunks(4).map(|part| String::from_utf8_lossy(part).into_owned()).collect();
    groups.join(" ")
}

fn totp(key: &SecretString) -> Result<TOTP, CoreError> {
    let unreadable = |error: &dyn std::fmt::Display| CoreError::internal(format!("invalid TOTP key: {error}"));
    let bytes = Secret::Encoded(key.expose_secret().to_owned()).to_bytes().map_err(|error| unreadable(&error))?;
    let step = u64::try_from(STEP).unwrap_or_default();
    TOTP::new(Algorithm::SHA1, DIGITS, 0, step, bytes).map_err(|error| unreadable(&error))
}

/// Without saying by the time it takes where they differ.
fn same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of RFC 6238's appendix B, "12345678901234567890".
    fn rfc_key() -> SecretString {
        "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ".to_owned().into()
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp(seconds * 1000)
    }

    #[test]
    fn codes_are_those_of_the_standard() {
        // The last six digits of its table.
        for (seconds, code) in
            [(59, "287082"), (1_111_111_109, "081804"), (1_234_567_890, "005924"), (20_000_000_000, "353130")]
        {
            assert_eq!(step_of(&rfc_key(), code, at(seconds)).expect("a key"), Some(seconds / 30), "{seconds}");
        }
    }

    #[test]
    fn a_clock_may_be_a_step_off_and_no_more() {
        let (code, step) = ("081804", 1_111_111_109 / 30);
        let begins = step * 30;
        for (seconds, taken) in [
            (begins - 31, false),
            (begins - 30, true),
            (begins, true),
            (begins + 29, true),
            (begins + 59, true),
            (begins + 60, false),
        ] {
            let found = step_of(&rfc_key(), code, at(seconds)).expect("a key");
            assert_eq!(found, taken.then_some(step), "{} s from its step", seconds - begins);
        }
        assert_eq!(step_of(&rfc_key(), " 081 804 ", at(begins)).expect("a key"), Some(step), "as it is typed");
        for wrong in ["", "08180", "0818044", "081805", "abcdef"] {
            assert_eq!(step_of(&rfc_key(), wrong, at(begins)).expect("a key"), None, "{wrong:?}");
        }
    }

    #[test]
    fn the_picture_and_the_typed_key_are_of_one_key() {
        let key = new_key();
        assert_ne!(key.expose_secret(), new_key().expose_secret());
        let made = enrolment(&key, "anna@x").expect("made");
        assert_eq!(made.key.replace(' ', ""), key.expose_secret());
        assert_eq!(made.uri, format!("otpauth://totp/Quorate:anna%40x?secret={}&issuer=Quorate", key.expose_secret()));
        // Dark modules, counted from the path, are those of the code.
        let code = QrCode::with_error_correction_level(made.uri.as_bytes(), EcLevel::M).expect("made");
        let dark = code.to_colors().iter().filter(|color| **color == Color::Dark).count();
        let runs = made.picture.split('h').skip(1).step_by(2).map(|part| part.split('v').next().expect("a run"));
        assert_eq!(runs.map(|run| run.parse::<usize>().expect("a number")).sum::<usize>(), dark);
        assert_eq!(made.width as usize, code.width() + 8);
    }
}
