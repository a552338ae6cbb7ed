//! Reads verified claims. A claim of an unexpected type counts as missing.

use super::{LEEWAY_MILLIS, Refusal};
use openidconnect::{AdditionalClaims, IdTokenClaims, core::CoreGenderClaim};
use quorate_domain::{Timestamp, oidc::OidcSettings, users::check_user_name};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The longest subject (OpenID Connect Core 1.0, 2).
const SUBJECT_MAX: usize = 255;
/// More groups of one person are not looked at.
const GROUPS_MAX: usize = 2000;

/// All claims that the specification has no name for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Others {
    #[serde(flatten)]
    all: Map<String, Value>,
}

impl AdditionalClaims for Others {}

/// Somebody whom a provider vouches for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proved {
    /// The provider.
    pub(crate) issuer: String,
    /// Whom it means, for ever.
    pub(crate) subject: String,
    /// Names that may be taken here, best first.
    pub(crate) names: Vec<String>,
    /// The groups; none when no claim named any.
    pub(crate) groups: Option<Vec<String>>,
    /// The provider does not support `auth_time`, so the token does not show that the user logged in just now.
    pub(crate) login_time_unavailable: bool,
}

impl Proved {
    pub(super) fn read(
        issuer: &str,
        claims: &IdTokenClaims<Others, CoreGenderClaim>,
        settings: &OidcSettings,
        now: Timestamp,
    ) -> Result<Self, Refusal> {
        let subject = claims.subject().to_string();
        if subject.is_empty() || subject.len() > SUBJECT_MAX {
            return Err(Refusal::token("the ID token has no valid subject (sub)"));
        }
        if claims.authorized_party().is_some_and(|party| party.as_str() != settings.client_id) {
            return Err(Refusal::token("the ID token was issued to a different client (azp)"));
        }
        let shared = claims.audiences().iter().any(|audience| audience.as_str() != settings.client_id);
        if shared && claims.authorized_party().is_none() {
            return Err(Refusal::token("the ID token has several audiences (aud) but no authorized party"));
        }
        let all = serde_json::to_value(claims).unwrap_or_default();
        let early = all.get("nbf").and_then(Value::as_i64).is_some_and(|from| from > (now.0 + LEEWAY_MILLIS) / 1000);
        if early {
            return Err(Refusal::token(
                "the ID token is not valid yet; check the clocks of the provider and the console",
            ));
        }
        let mut proved =
            Self { issuer: issuer.to_owned(), subject, names: Vec::new(), groups: None, login_time_unavailable: false };
        proved.add(Some(all), settings);
        Ok(proved)
    }

    /// Takes what more is known.
    pub(super) fn add(&mut self, more: Option<Value>, settings: &OidcSettings) {
        let Some(more) = more else { return };
        self.groups = self.groups.take().or_else(|| groups(&more, &settings.groups_claim));
        if self.names.is_empty() {
            self.names = names(&more, &settings.name_claim);
        }
    }
}

/// A claim, or one within others: `realm_access.roles`. A name that has dots itself comes first.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| name.split('.').try_fold(claims, |within, part| within.get(part)))
}

fn groups(claims: &Value, name: &str) -> Option<Vec<String>> {
    match find(claims, name)? {
        Value::String(one) => Some(vec![one.clone()]),
        Value::Array(all) => Some(all.iter().filter_map(Value::as_str).take(GROUPS_MAX).map(str::to_owned).collect()),
        // Zitadel maps each role to the organizations that granted it.
        Value::Object(all) if !all.is_empty() && all.values().all(Value::is_object) => {
            Some(all.keys().take(GROUPS_MAX).cloned().collect())
        }
        _ => None,
    }
}

/// Names that a user here can have: what the claim says, else the e-mail address, and of either what stands before the `@`.
fn names(claims: &Value, name: &str) -> Vec<String> {
    let said = [find(claims, name), claims.get("email")];
    let said: Vec<&str> = said.into_iter().flatten().filter_map(Value::as_str).collect();
    let short = said.iter().filter_map(|name| name.split_once('@').map(|(short, _)| short));
    let mut names: Vec<String> = Vec::new();
    for name in said.iter().copied().chain(short) {
        if check_user_name(name).is_ok() && !names.iter().any(|known| known == name) {
            names.push(name.to_owned());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn groups_are_where_the_settings_say() {
        let claims = json!({
            "groups": ["a", 7, "b"], "one": "c", "realm_access": {"roles": ["d"]}, "https://x.example/groups": ["e"], "bad": {},
        });
        let found = |name: &str| groups(&claims, name);
        assert_eq!(found("groups"), Some(vec!["a".into(), "b".into()]));
        assert_eq!(found("one"), Some(vec!["c".into()]));
        assert_eq!(found("realm_access.roles"), Some(vec!["d".into()]));
        assert_eq!(found("https://x.example/groups"), Some(vec!["e".into()]));
        for none in ["bad", "missing", "realm_access.x", "groups.0"] {
            assert_eq!(found(none), None, "{none}");
        }
    }

    #[test]
    fn a_name_is_one_that_can_be_had_here() {
        let claims = json!({"preferred_username": "Änne Müller", "email": "anne.mueller@example.net"});
        assert_eq!(names(&claims, "preferred_username"), ["anne.mueller@example.net", "anne.mueller"]);
        let claims = json!({"preferred_username": "anne"});
        assert_eq!(names(&claims, "preferred_username"), ["anne"]);
        let long = format!("{}@{}.example", "a".repeat(20), "b".repeat(30));
        assert_eq!(names(&json!({"email": long}), "preferred_username"), ["a".repeat(20)]);
        assert!(names(&json!({"preferred_username": 7}), "preferred_username").is_empty());
    }
}
