//! Validates single sign-on settings, reporting all errors at their fields.

use quorate_domain::{
    Problem, Role,
    oidc::{OidcSettings, PasswordsFor},
    problem::FieldError,
};
use url::{Host, Url};

/// The most groups with a role.
const GROUPS_MAX: usize = 200;
/// The longest of any text.
const TEXT_MAX: usize = 500;

/// Judges settings. What is empty may stay so until they are enabled.
pub(super) fn check(settings: &OidcSettings) -> Result<(), Problem> {
    let mut wrong = Vec::new();
    let mut at = |field: &str, message: &str| {
        wrong.push(FieldError { field: field.to_owned(), message: message.to_owned() });
    };
    if (settings.enabled || !settings.issuer.is_empty()) && !is_issuer(&settings.issuer) {
        at(
            "issuer",
            "Enter a URL such as https://login.example.net/…, without a query (http:// is allowed only for \
             localhost)",
        );
    }
    if settings.enabled && !is_word(&settings.client_id) {
        at("client_id", "Enter the client ID that is registered at the provider");
    }
    if !settings.scopes.iter().all(|scope| is_word(scope)) {
        at("scopes", "Separate scopes with spaces");
    }
    if !is_word(&settings.groups_claim) {
        at("groups_claim", "Enter the claim that lists the groups, such as groups");
    }
    if !is_word(&settings.name_claim) {
        at("name_claim", "Enter the claim that contains the user name, such as preferred_username");
    }
    if settings.label.trim().is_empty() || settings.label.chars().count() > 60 {
        at("label", "Enter a button label of at most 60 characters");
    }
    if settings.default_role == Some(Role::Admin) {
        at(
            "default_role",
            "The default role cannot be admin, because it applies to every user of the provider; map a group instead",
        );
    }
    if settings.roles.len() > GROUPS_MAX || settings.roles.iter().any(|of| of.group.len() > TEXT_MAX) {
        at("roles", "At most 200 groups can be mapped, and a group name can have at most 500 bytes");
    } else if settings.roles.iter().any(|of| of.group.trim() != of.group || of.group.is_empty()) {
        at("roles", "A group name must not be empty, or start or end with a space");
    } else if settings.enabled && settings.roles.is_empty() && settings.default_role.is_none() {
        at("roles", "No user could log in: map a group to a role, or set a default role");
    }
    if wrong.is_empty() { Ok(()) } else { Err(Problem::invalid(wrong)) }
}

fn is_word(text: &str) -> bool {
    (1..=TEXT_MAX).contains(&text.len()) && !text.contains(char::is_whitespace) && !text.contains(char::is_control)
}

/// An issuer is an https URL without query and fragment (OpenID Connect Discovery 1.0, 3); http stays on this machine.
fn is_issuer(text: &str) -> bool {
    let Ok(url) = text.parse::<Url>() else { return false };
    let here = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => return false,
    };
    let plain = url.username().is_empty() && url.password().is_none() && url.query().is_none();
    let safe = url.scheme() == "https" || (url.scheme() == "http" && here);
    text.len() <= TEXT_MAX && plain && url.fragment().is_none() && safe
}

/// What changed, as a row says it.
pub(super) fn changes(before: &OidcSettings, after: &OidcSettings, secret: bool) -> String {
    let mut words = vec![if after.enabled { "on" } else { "off" }.to_owned()];
    let mut told = |changed: bool, what: String| {
        if changed {
            words.push(what);
        }
    };
    told(before.issuer != after.issuer, format!("issuer was {:?}", before.issuer));
    told(before.client_id != after.client_id, format!("client ID {}", after.client_id));
    told(secret, "client secret".to_owned());
    told(before.scopes != after.scopes, format!("scopes {}", after.scopes.join(" ")));
    told(before.groups_claim != after.groups_claim, format!("groups claim {}", after.groups_claim));
    told(before.name_claim != after.name_claim, format!("name claim {}", after.name_claim));
    let roles = after.roles.iter().map(|of| format!("{}={}", of.group, of.role)).collect::<Vec<_>>().join(" ");
    told(before.roles != after.roles, format!("roles {roles}"));
    let others = after.default_role.map_or("none", Role::as_str);
    told(before.default_role != after.default_role, format!("default role: {others}"));
    told(before.label != after.label, "label".to_owned());
    let passwords = if after.passwords == PasswordsFor::Admins { "admins" } else { "everyone" };
    told(before.passwords != after.passwords, format!("passwords for {passwords}"));
    words.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::oidc::GroupRole;

    fn good() -> OidcSettings {
        OidcSettings {
            enabled: true,
            issuer: "https://login.example.net/realms/a".into(),
            client_id: "quorate".into(),
            roles: vec![GroupRole { group: "ops".into(), role: Role::Operator }],
            ..OidcSettings::default()
        }
    }

    #[test]
    fn what_nobody_filled_in_is_fine_until_it_is_switched_on() {
        assert_eq!(check(&OidcSettings::default()), Ok(()));
        assert_eq!(check(&good()), Ok(()));
        let problem = check(&OidcSettings { enabled: true, ..OidcSettings::default() }).expect_err("empty");
        for field in ["issuer", "client_id", "roles"] {
            assert!(problem.message_for(field).is_some(), "{field}");
        }
    }

    #[test]
    fn each_wrong_field_is_named() {
        type Spoil = fn(&mut OidcSettings);
        let cases: [(&str, Spoil); 9] = [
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
        for (field, break_it) in cases {
            let mut settings = good();
            break_it(&mut settings);
            assert!(check(&settings).expect_err(field).message_for(field).is_some(), "{field}");
        }
        for here in ["http://127.0.0.1:4000", "http://localhost:4000/x", "http://[::1]:1"] {
            assert!(is_issuer(here), "{here}");
        }
    }

    #[test]
    fn a_row_says_what_changed_and_nothing_of_the_secret() {
        let words = changes(&OidcSettings::default(), &good(), true);
        assert_eq!(words, "on, issuer was \"\", client ID quorate, client secret, roles ops=operator");
        assert_eq!(changes(&good(), &OidcSettings { enabled: false, ..good() }, false), "off");
    }
}
