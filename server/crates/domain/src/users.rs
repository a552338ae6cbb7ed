//! Users and the session as pages and the API see them. Invariant: nothing here can hold a password or a code except the
//! types whose name says so; those have no `Debug`. API tokens are in `tokens`.

use crate::{
    access::{Rights, Role, RoleIn},
    ids::{SessionId, UserId},
    keys::KeyRule,
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

/// The least number of characters of a password (OWASP ASVS 6.2.1 asks for 8 and advises more; we ask for 12).
pub const PASSWORD_MIN: usize = 12;
/// The greatest number of characters of a password.
pub const PASSWORD_MAX: usize = 256;

/// Who is logged in, as the page knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SessionInfo {
    /// The user's id.
    pub user: UserId,
    /// The user's name.
    pub name: String,
    /// The role in the console right now.
    pub role: Role,
    /// The clusters with a role of their own, as far as they are seen.
    pub clusters: Vec<RoleIn>,
    /// The rules for keys, as far as their clusters are seen.
    #[serde(default)]
    pub key_rules: Vec<KeyRule>,
    /// Whether a code is asked for beside the password.
    pub second_factor: bool,
    /// Whether there is a password; without one, a provider of single sign-on proves who it is.
    pub password: bool,
    /// Until when destructive operations need no new password; none if one is needed.
    pub reauthenticated_until: Option<Timestamp>,
}

/// A user in the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UserSummary {
    /// Id.
    pub id: UserId,
    /// Login name.
    pub name: String,
    /// Whether it is a person.
    pub kind: UserKind,
    /// Role in the console.
    pub role: Role,
    /// The clusters with a role of their own.
    pub clusters: Vec<RoleIn>,
    /// Whether a code is asked for beside the password.
    pub second_factor: bool,
    /// Whether a provider of single sign-on vouches for the user: each login by it sets the role anew.
    pub provider: bool,
    /// Whether the account may log in.
    pub state: UserState,
    /// When it was made.
    pub created_at: Timestamp,
    /// Last successful login, if any.
    pub last_login: Option<Timestamp>,
    /// How many API tokens it has that have not ended.
    pub tokens: u32,
}

/// Who stands behind a user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum UserKind {
    /// A person, who logs in.
    #[default]
    Person,
    /// A program: it never logs in, and does what its tokens do. Admins make them.
    Service,
}

/// Whether a user can log in; for a service user whether its tokens work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum UserState {
    /// Invited: the one-time code was not used yet.
    Invited,
    /// Can log in.
    Active,
    /// Cannot log in; all sessions and tokens are dead.
    Disabled,
}

/// Of whom a second factor is asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RequiredFor {
    /// Of nobody; who has one is asked for it all the same.
    #[default]
    Nobody,
    /// Of whoever is an admin, be it in one cluster.
    Admins,
    /// Of everybody.
    Everyone,
}

impl UserKind {
    /// Whether such a user logs in, where its state lets it.
    pub fn logs_in(self) -> bool {
        self == Self::Person
    }
}

impl RequiredFor {
    /// Whether it is asked of somebody with these rights.
    pub fn includes(self, rights: &Rights) -> bool {
        match self {
            RequiredFor::Nobody => false,
            RequiredFor::Admins => rights.most() == Role::Admin,
            RequiredFor::Everyone => true,
        }
    }
}

/// What is asked of people who log in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct LoginPolicy {
    /// Of whom a second factor is asked. Those without one make it at their next login, and can do nothing else before.
    pub second_factor: RequiredFor,
}

/// Where a login stands once the password was right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoginStep {
    /// Logged in.
    Done,
    /// A code of the second factor is missing.
    Code,
    /// A second factor has to be made first.
    Enrol,
}

/// How the own second factor stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondFactor {
    /// Since when it is asked for; none without.
    pub since: Option<Timestamp>,
    /// How many recovery codes are left.
    pub recovery_codes: u32,
    /// Whether the console asks for one.
    pub required: bool,
}

/// A second factor to be, for the app that makes its codes. No `Debug`: it is a secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The key to type, in groups of four.
    pub key: String,
    /// The same for the app on this machine (`otpauth://`).
    pub uri: String,
    /// The same as a picture: the path of an SVG's dark modules.
    pub picture: String,
    /// How many modules the picture is wide and high, its quiet zone with it.
    pub width: u32,
}

/// Fresh recovery codes; shown once and never again. No `Debug`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryCodes {
    /// Each is good for one login in place of a code.
    pub codes: Vec<String>,
}

/// A browser that somebody is logged in with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SessionSummary {
    /// Id.
    pub id: SessionId,
    /// Whose it is.
    pub user: UserId,
    /// The user's name.
    pub name: String,
    /// When the login was.
    pub since: Timestamp,
    /// Last request, to the minute.
    pub seen: Timestamp,
    /// The client's address at login.
    pub source: String,
    /// The browser in words, as it called itself at login; may be empty.
    pub browser: String,
    /// Whether it is the one that asks.
    pub this: bool,
}

/// A fresh one-time code; shown once and never again. No `Debug`: it is a secret until it is used.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OneTimeCode {
    /// The code to type or to put in the URL fragment.
    pub code: String,
    /// When it ends.
    pub expires_at: Timestamp,
}

/// What the audit trail calls those who are no users; nobody may look like them.
const NOT_PEOPLE: [&str; 3] = ["cli", "console", "nobody"];

/// Checks a new user's login name: 2–40 of letters, digits, `.`, `_`, `-`, `@`, starting with a letter or digit.
///
/// # Errors
/// A sentence for the field.
pub fn check_user_name(name: &str) -> Result<(), String> {
    let ok = (2..=40).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    if NOT_PEOPLE.iter().any(|taken| taken.eq_ignore_ascii_case(name)) {
        return Err(format!("The name {name} is reserved for the audit log; choose another name"));
    }
    if ok { Ok(()) } else { Err("Use 2 to 40 letters, digits or . _ - @, starting with a letter or digit".into()) }
}

/// Checks a new password's length; whether it is a common one is checked by the server.
///
/// # Errors
/// A sentence for the field.
pub fn check_password_length(password: &str) -> Result<(), String> {
    match password.chars().count() {
        n if n < PASSWORD_MIN => Err(format!("Use at least {PASSWORD_MIN} characters; this password has {n}")),
        n if n > PASSWORD_MAX => Err(format!("Use at most {PASSWORD_MAX} characters")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_names_with_quotes_or_spaces_are_refused() {
        assert!(check_user_name("anna.b-2@x").is_ok());
        for bad in ["cli", "Console", "nobody", "a", "", "-anna", "an na", "a\"b", "a\nb", "änne", &"x".repeat(41)] {
            assert!(check_user_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn whoever_is_an_admin_anywhere_is_an_admin_to_the_policy() {
        let there = RoleIn { cluster: crate::ClusterId::from_random([1; 10]), role: crate::ClusterRole::Admin };
        let somewhere = Rights { clusters: vec![there], ..Rights::of(Role::Viewer) };
        for (rights, admins) in
            [(Rights::of(Role::Operator), false), (Rights::of(Role::Admin), true), (somewhere, true)]
        {
            assert_eq!(RequiredFor::Admins.includes(&rights), admins);
            assert!(RequiredFor::Everyone.includes(&rights) && !RequiredFor::Nobody.includes(&rights));
        }
    }

    #[test]
    fn passwords_count_characters_not_bytes() {
        assert!(check_password_length("ääääääääääää").is_ok());
        assert!(check_password_length("short").is_err());
        assert!(check_password_length(&"x".repeat(257)).is_err());
    }
}
