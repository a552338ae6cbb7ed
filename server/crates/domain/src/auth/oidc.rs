//! Single sign-on settings and the mapping from groups to roles. No type here can contain the client secret. `core`
//! implements the OpenID Connect protocol.

use crate::auth::access::Role;
use serde::{Deserialize, Serialize};

/// A mapping from a provider group to a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct GroupRole {
    /// The group name at the provider (case-sensitive).
    pub group: String,
    /// The console role.
    pub role: Role,
}

/// Who can log in with a password while single sign-on is enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = PasswordsFor))]
pub enum PasswordLoginPolicy {
    /// Every user who has a password.
    #[default]
    Everyone,
    /// Only console admins. They always keep password login, in case the provider is unavailable.
    Admins,
}

/// Single sign-on settings, without the client secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    /// Whether single sign-on is enabled.
    pub enabled: bool,
    /// The issuer URL, exactly as the provider reports it.
    pub issuer: String,
    /// The console's client ID at the provider.
    pub client_id: String,
    /// Scopes to request in addition to `openid`.
    pub scopes: Vec<String>,
    /// The claim that contains the groups. Use dots for a nested claim.
    pub groups_claim: String,
    /// The claim that provides a new user's name.
    pub name_claim: String,
    /// Group-to-role mappings. The highest matching role applies.
    pub roles: Vec<GroupRole>,
    /// The role for users who match no group; null denies them access. Cannot be `admin`.
    pub default_role: Option<Role>,
    /// Label of the login button.
    pub label: String,
    /// Who can still log in with a password.
    pub passwords: PasswordLoginPolicy,
}

impl Default for OidcSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            issuer: String::new(),
            client_id: String::new(),
            scopes: vec!["profile".to_owned(), "email".to_owned()],
            groups_claim: "groups".to_owned(),
            name_claim: "preferred_username".to_owned(),
            roles: Vec::new(),
            default_role: None,
            label: "Log in with single sign-on".to_owned(),
            passwords: PasswordLoginPolicy::Everyone,
        }
    }
}

impl OidcSettings {
    /// Returns the strongest role of the matching groups, or else the default role. `None` denies access.
    pub fn role_for(&self, groups: &[String]) -> Option<Role> {
        let matching = self.roles.iter().filter(|mapping| groups.contains(&mapping.group)).map(|mapping| mapping.role);
        matching.max().or(self.default_role)
    }
}

/// The single sign-on configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Oidc {
    /// The stored settings.
    pub settings: OidcSettings,
    /// Whether an encrypted client secret is stored.
    pub has_secret: bool,
    /// The redirect URI to register at the provider.
    pub redirect_uri: String,
}

/// The result of a provider connection test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = OidcTried))]
pub struct OidcTestResult {
    /// The provider's authorization endpoint.
    pub authorization_endpoint: String,
    /// Checks that passed.
    #[serde(rename = "fine")]
    pub passed: Vec<String>,
    /// Warnings about possible misconfiguration that does not necessarily prevent login.
    pub notes: Vec<String>,
}

/// Formats each mapping as a line, such as `etcd admins = admin`.
pub fn format_role_lines(roles: &[GroupRole]) -> String {
    roles.iter().map(|mapping| format!("{} = {}\n", mapping.group, mapping.role)).collect()
}

/// Parses `group = role` lines and skips empty lines. A group name can contain `=`, so the last `=` is the separator.
pub fn parse_role_lines(text: &str) -> Result<Vec<GroupRole>, String> {
    let mut roles = Vec::new();
    for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let line_error = |error: String| format!("Line {}: {error}", index + 1);
        let (group, role) = line
            .rsplit_once('=')
            .ok_or_else(|| line_error("use the format “group = role”, such as “ops = operator”".into()))?;
        let role = role.trim().parse().map_err(&line_error)?;
        match group.trim() {
            "" => return Err(line_error("the group name is missing".into())),
            group => roles.push(GroupRole { group: group.to_owned(), role }),
        }
    }
    Ok(roles)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn strongest_group_role_applies_and_unmatched_users_are_denied() {
        let roles = parse_role_lines("people = viewer\ndba = admin\nops = operator\n").expect("lines");
        let mut settings = OidcSettings { roles, ..OidcSettings::default() };
        assert_eq!(settings.role_for(&groups(&["ops", "people"])), Some(Role::Operator));
        assert_eq!(settings.role_for(&groups(&["people", "dba", "x"])), Some(Role::Admin));
        for unmatched in [groups(&[]), groups(&["DBA"]), groups(&["dba "])] {
            assert_eq!(settings.role_for(&unmatched), None, "{unmatched:?}");
        }
        settings.default_role = Some(Role::Viewer);
        assert_eq!(settings.role_for(&groups(&["x"])), Some(Role::Viewer));
        assert_eq!(settings.role_for(&groups(&["dba"])), Some(Role::Admin));
    }

    #[test]
    fn group_to_role_mapping_round_trips_as_text_and_parse_errors_name_the_line() {
        let roles = vec![
            GroupRole { group: "cn=dba,ou=it".into(), role: Role::Admin },
            GroupRole { group: "all people".into(), role: Role::Viewer },
        ];
        assert_eq!(parse_role_lines(&format_role_lines(&roles)), Ok(roles));
        assert_eq!(parse_role_lines("\n  \n"), Ok(vec![]));
        for (text, line) in [("a = viewer\nb", "Line 2"), ("= admin", "Line 1"), ("\na = root", "Line 2")] {
            let error = parse_role_lines(text).expect_err(text);
            assert!(error.starts_with(line), "{error}");
        }
    }
}
