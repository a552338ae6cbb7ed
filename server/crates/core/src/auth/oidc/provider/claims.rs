//! Reads verified claims. A claim of an unexpected type counts as missing.

use super::{MAX_CLOCK_SKEW_MILLIS, OidcError};
use openidconnect::core::CoreGenderClaim;
use openidconnect::{AdditionalClaims, IdTokenClaims};
use quorate_domain::Timestamp;
use quorate_domain::auth::oidc::OidcSettings;
use quorate_domain::auth::users::check_user_name;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The maximum length of a subject (OpenID Connect Core 1.0, 2).
const MAX_SUBJECT_LEN: usize = 255;
const MAX_GROUPS: usize = 2000;

/// The claims that the specification does not define.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ExtraClaims {
    #[serde(flatten)]
    all: Map<String, Value>,
}

impl AdditionalClaims for ExtraClaims {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VerifiedIdentity {
    pub(crate) issuer: String,
    /// The provider's permanent identifier for the user.
    pub(crate) subject: String,
    /// Valid user name candidates, in order of preference.
    pub(crate) names: Vec<String>,
    /// `None` if the groups claim is missing.
    pub(crate) groups: Option<Vec<String>>,
    /// The provider does not support `auth_time`, so the token does not show that the user logged in just now.
    pub(crate) login_time_unavailable: bool,
    pub(crate) auth_time: Option<Timestamp>,
}

impl VerifiedIdentity {
    pub(super) fn from_claims(
        issuer: &str,
        claims: &IdTokenClaims<ExtraClaims, CoreGenderClaim>,
        settings: &OidcSettings,
        now: Timestamp,
    ) -> Result<Self, OidcError> {
        let subject = claims.subject().to_string();
        if subject.is_empty() || subject.len() > MAX_SUBJECT_LEN {
            return Err(OidcError::verification_failed("the ID token has no valid subject (sub)"));
        }
        if claims.authorized_party().is_some_and(|party| party.as_str() != settings.client_id) {
            return Err(OidcError::verification_failed("the ID token was issued to a different client (azp)"));
        }
        let has_other_audiences = claims.audiences().iter().any(|audience| audience.as_str() != settings.client_id);
        if has_other_audiences && claims.authorized_party().is_none() {
            return Err(OidcError::verification_failed(
                "the ID token has several audiences (aud) but no authorized party",
            ));
        }
        let json = serde_json::to_value(claims).unwrap_or_default();
        let not_yet_valid = json
            .get("nbf")
            .and_then(Value::as_i64)
            .is_some_and(|not_before| not_before > (now.0 + MAX_CLOCK_SKEW_MILLIS) / 1000);
        if not_yet_valid {
            return Err(OidcError::verification_failed(
                "the ID token is not valid yet; check the clocks of the provider and the console",
            ));
        }
        let mut identity = Self {
            issuer: issuer.to_owned(),
            subject,
            names: Vec::new(),
            groups: None,
            login_time_unavailable: false,
            auth_time: claims.auth_time().map(|at| Timestamp(at.timestamp_millis())),
        };
        identity.merge_claims(Some(json), settings);
        Ok(identity)
    }

    pub(super) fn merge_claims(&mut self, claims: Option<Value>, settings: &OidcSettings) {
        let Some(claims) = claims else { return };
        self.groups = self.groups.take().or_else(|| groups(&claims, &settings.groups_claim));
        if self.names.is_empty() {
            self.names = user_name_candidates(&claims, &settings.name_claim);
        }
    }
}

/// Finds a claim by name or by dotted path, such as `realm_access.roles`. A top-level name that contains dots takes
/// precedence.
fn find_claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| name.split('.').try_fold(claims, |parent, part| parent.get(part)))
}

fn groups(claims: &Value, name: &str) -> Option<Vec<String>> {
    match find_claim(claims, name)? {
        Value::String(group) => Some(vec![group.clone()]),
        Value::Array(values) => {
            Some(values.iter().filter_map(Value::as_str).take(MAX_GROUPS).map(str::to_owned).collect())
        }
        // Zitadel maps each role to the organizations that granted it.
        Value::Object(values) if !values.is_empty() && values.values().all(Value::is_object) => {
            Some(values.keys().take(MAX_GROUPS).cloned().collect())
        }
        _ => None,
    }
}

/// Returns the valid user names among the configured claim, the email address, and the part of each before the `@`.
fn user_name_candidates(claims: &Value, name: &str) -> Vec<String> {
    let values = [find_claim(claims, name), claims.get("email")];
    let values: Vec<&str> = values.into_iter().flatten().filter_map(Value::as_str).collect();
    let local_parts = values.iter().filter_map(|name| name.split_once('@').map(|(local_parts, _)| local_parts));
    let mut names: Vec<String> = Vec::new();
    for name in values.iter().copied().chain(local_parts) {
        if check_user_name(name).is_ok() && !names.iter().any(|existing| existing == name) {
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
    fn reads_groups_from_the_configured_claim() {
        let claims = json!({
            "groups": ["a", 7, "b"], "one": "c", "realm_access": {"roles": ["d"]}, "https://x.example/groups": ["e"], "bad": {},
        });
        let groups_of = |name: &str| groups(&claims, name);
        assert_eq!(groups_of("groups"), Some(vec!["a".into(), "b".into()]));
        assert_eq!(groups_of("one"), Some(vec!["c".into()]));
        assert_eq!(groups_of("realm_access.roles"), Some(vec!["d".into()]));
        assert_eq!(groups_of("https://x.example/groups"), Some(vec!["e".into()]));
        for claim in ["bad", "missing", "realm_access.x", "groups.0"] {
            assert_eq!(groups_of(claim), None, "{claim}");
        }
    }

    #[test]
    fn user_names_derived_from_claims_skip_invalid_and_overlong_candidates() {
        let claims = json!({"preferred_username": "Änne Müller", "email": "anne.mueller@example.net"});
        assert_eq!(user_name_candidates(&claims, "preferred_username"), ["anne.mueller@example.net", "anne.mueller"]);
        let claims = json!({"preferred_username": "anne"});
        assert_eq!(user_name_candidates(&claims, "preferred_username"), ["anne"]);
        let long = format!("{}@{}.example", "a".repeat(20), "b".repeat(30));
        assert_eq!(user_name_candidates(&json!({"email": long}), "preferred_username"), ["a".repeat(20)]);
        assert!(user_name_candidates(&json!({"preferred_username": 7}), "preferred_username").is_empty());
    }
}
