//! Validates single sign-on settings, and reports each error with its form field.

use quorate_domain::auth::oidc::{OidcSettings, PasswordLoginPolicy};
use quorate_domain::problem::FieldError;
use quorate_domain::{Problem, Role};
use url::{Host, Url};

const MAX_GROUPS: usize = 200;
const MAX_TEXT_LEN: usize = 500;

/// Validates the settings. Required fields may be empty while single sign-on is disabled.
pub(super) fn validate(settings: &OidcSettings) -> Result<(), Problem> {
    let mut errors = Vec::new();
    let mut add_error = |field: &str, message: &str| {
        errors.push(FieldError { field: field.to_owned(), message: message.to_owned() });
    };
    if (settings.enabled || !settings.issuer.is_empty()) && !is_valid_issuer(&settings.issuer) {
        add_error(
            "issuer",
            "Enter a URL such as https://login.example.net/…, without a query (http:// is allowed only for \
             localhost)",
        );
    }
    if settings.enabled && !is_single_word(&settings.client_id) {
        add_error("client_id", "Enter the client ID that is registered at the provider");
    }
    if !settings.scopes.iter().all(|scope| is_single_word(scope)) {
        add_error("scopes", "Separate scopes with spaces");
    }
    if !is_single_word(&settings.groups_claim) {
        add_error("groups_claim", "Enter the claim that lists the groups, such as groups");
    }
    if !is_single_word(&settings.name_claim) {
        add_error("name_claim", "Enter the claim that contains the user name, such as preferred_username");
    }
    if settings.label.trim().is_empty() || settings.label.chars().count() > 60 {
        add_error("label", "Enter a button label of at most 60 characters");
    }
    if settings.default_role == Some(Role::Admin) {
        add_error(
            "default_role",
            "The default role cannot be admin, because it applies to every user of the provider; map a group instead",
        );
    }
    if settings.roles.len() > MAX_GROUPS || settings.roles.iter().any(|mapping| mapping.group.len() > MAX_TEXT_LEN) {
        add_error("roles", "At most 200 groups can be mapped, and a group name can have at most 500 bytes");
    } else if settings.roles.iter().any(|mapping| mapping.group.trim() != mapping.group || mapping.group.is_empty()) {
        add_error("roles", "A group name must not be empty, or start or end with a space");
    } else if settings.enabled && settings.roles.is_empty() && settings.default_role.is_none() {
        add_error("roles", "No user could log in: map a group to a role, or set a default role");
    }
    if errors.is_empty() { Ok(()) } else { Err(Problem::invalid(errors)) }
}

fn is_single_word(text: &str) -> bool {
    (1..=MAX_TEXT_LEN).contains(&text.len()) && !text.contains(char::is_whitespace) && !text.contains(char::is_control)
}

/// An issuer is an HTTPS URL without a query or fragment (OpenID Connect Discovery 1.0, 3). HTTP is allowed only for
/// loopback.
fn is_valid_issuer(text: &str) -> bool {
    let Ok(url) = text.parse::<Url>() else { return false };
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => return false,
    };
    let is_plain_url = url.username().is_empty() && url.password().is_none() && url.query().is_none();
    let is_secure = url.scheme() == "https" || (url.scheme() == "http" && is_loopback);
    text.len() <= MAX_TEXT_LEN && is_plain_url && url.fragment().is_none() && is_secure
}

pub(super) fn describe_changes(before: &OidcSettings, after: &OidcSettings, secret_changed: bool) -> String {
    let mut parts = vec![if after.enabled { "on" } else { "off" }.to_owned()];
    let mut push_if = |changed: bool, description: String| {
        if changed {
            parts.push(description);
        }
    };
    push_if(before.issuer != after.issuer, format!("issuer was {:?}", before.issuer));
    push_if(before.client_id != after.client_id, format!("client ID {}", after.client_id));
    push_if(secret_changed, "client secret".to_owned());
    push_if(before.scopes != after.scopes, format!("scopes {}", after.scopes.join(" ")));
    push_if(before.groups_claim != after.groups_claim, format!("groups claim {}", after.groups_claim));
    push_if(before.name_claim != after.name_claim, format!("name claim {}", after.name_claim));
    let roles =
        after.roles.iter().map(|mapping| format!("{}={}", mapping.group, mapping.role)).collect::<Vec<_>>().join(" ");
    push_if(before.roles != after.roles, format!("roles {roles}"));
    let default_role = after.default_role.map_or("none", Role::as_str);
    push_if(before.default_role != after.default_role, format!("default role: {default_role}"));
    push_if(before.label != after.label, "label".to_owned());
    let passwords = if after.passwords == PasswordLoginPolicy::Admins { "admins" } else { "everyone" };
    push_if(before.passwords != after.passwords, format!("passwords for {passwords}"));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::auth::oidc::GroupRole;

    fn valid_settings() -> OidcSettings {
        OidcSettings {
            enabled: true,
            issuer: "https://login.example.net/realms/a".into(),
            client_id: "quorate".into(),
            roles: vec![GroupRole { group: "ops".into(), role: Role::Operator }],
            ..OidcSettings::default()
        }
    }

    #[test]
    fn empty_oidc_settings_are_valid_only_while_oidc_is_disabled() {
        assert_eq!(validate(&OidcSettings::default()), Ok(()));
        assert_eq!(validate(&valid_settings()), Ok(()));
        let problem = validate(&OidcSettings { enabled: true, ..OidcSettings::default() }).expect_err("empty");
        for field in ["issuer", "client_id", "roles"] {
            assert!(problem.message_for(field).is_some(), "{field}");
        }
    }

    #[test]
    fn reports_each_invalid_field() {
        type Invalidate = fn(&mut OidcSettings);
        let cases: [(&str, Invalidate); 9] = [
            ("issuer", |s| s.issuer = "http://login.example.net".into()),
            ("issuer", |s| s.issuer = "https://u:p@login.example.net".into()),
            ("issuer", |s| s.issuer = "https://login.example.net/?a=1".into()),
            ("client_id", |s| s.client_id = "a b".into()),
            ("scopes", |s| s.scopes = vec!["a b".into()]),
            ("groups_claim", |s| s.groups_claim.clear()),
            ("label", |s| s.label = " ".into()),
            ("default_role", |s| s.default_role = Some(Role::Admin)),
            ("roles", |s| s.roles[0].group = " ops".into()),
        ];
        for (field, invalidate) in cases {
            let mut settings = valid_settings();
            invalidate(&mut settings);
            assert!(validate(&settings).expect_err(field).message_for(field).is_some(), "{field}");
        }
        for loopback_url in ["http://127.0.0.1:4000", "http://localhost:4000/x", "http://[::1]:1"] {
            assert!(is_valid_issuer(loopback_url), "{loopback_url}");
        }
    }

    #[test]
    fn oidc_settings_change_description_omits_the_client_secret_value() {
        let description = describe_changes(&OidcSettings::default(), &valid_settings(), true);
        assert_eq!(description, "on, issuer was \"\", client ID quorate, client secret, roles ops=operator");
        assert_eq!(
            describe_changes(&valid_settings(), &OidcSettings { enabled: false, ..valid_settings() }, false),
            "off"
        );
    }
}
