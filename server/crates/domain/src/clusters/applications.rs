//! An application is an etcd role, a user and a client certificate, and one download that configures its client. While
//! its credentials are being replaced, it has several users.

pub mod list;
pub mod outline;
pub mod presets;

use crate::etcd::auth::{CONSOLE_USER, EtcdAccess, EtcdAuth, EtcdPermission, ROOT};
use crate::keys::{Key, is_invisible};
use crate::names::{MAX_NAME_CHARS, check_name};
use crate::{Problem, ProblemKind, Timestamp};
use list::{ApplicationKind, ListedApplication};
use serde::{Deserialize, Serialize};

const MAX_PREFIXES: usize = 50;

/// How an application talks to etcd, which decides the form of its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClientKind {
    /// Patroni. The certificate has no Common Name.
    Patroni,
    /// etcdctl or a gRPC library. The certificate's Common Name is the etcd user.
    Grpc,
    /// Another client of etcd's JSON gateway. The certificate has no Common Name.
    Gateway,
}

impl ClientKind {
    pub const ALL: [Self; 3] = [Self::Patroni, Self::Grpc, Self::Gateway];

    pub fn label(self) -> &'static str {
        match self {
            Self::Patroni => "Patroni",
            Self::Grpc => "etcdctl or gRPC library",
            Self::Gateway => "JSON gateway client",
        }
    }

    /// The client that the keys below `prefixes` prove. A wrong guess would show only when authentication is enabled.
    ///
    /// # Errors
    /// `Invalid` at `client`, unless each prefix is within one of `patroni`, the prefixes of the Patroni clusters.
    pub fn detect(prefixes: &[Key], patroni: &[Key]) -> Result<Self, Problem> {
        let is_patroni = |prefix: &Key| patroni.iter().any(|scope| scope.is_prefix_of(&prefix.0));
        prefixes.iter().all(is_patroni).then_some(Self::Patroni).ok_or_else(|| {
            let reason = "Choose the type of client: Patroni, gRPC or JSON gateway. The keys do not show it";
            Problem::field("client", reason)
        })
    }
}

/// An application that was added to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Application {
    /// The name of its etcd role and its client certificate.
    pub name: String,
    /// The etcd user of its last download. It differs from `name` if that name was used before.
    pub user: String,
    /// The etcd users of earlier downloads, whose credentials work until they are ended.
    pub old_users: Vec<String>,
    /// The type of client.
    pub client: ClientKind,
    /// The key prefixes that it can read and write.
    pub prefixes: Vec<Key>,
    /// Whether its last download has HTTPS endpoints.
    pub tls: bool,
    /// When its last download was created.
    pub issued_at: Timestamp,
}

impl Application {
    /// Whether the application can read and write all keys with this prefix.
    pub fn covers(&self, prefix: &Key) -> bool {
        self.prefixes.iter().any(|own| own.is_prefix_of(prefix.as_bytes()))
    }

    /// Whether the application's Patroni keys are all in the v2 store. A move to v3 leaves old v2 keys behind.
    pub fn uses_v2_api(&self, listed: &[ListedApplication]) -> bool {
        let is_own = |prefix: &Key| self.covers(prefix) || self.prefixes.iter().any(|own| prefix.is_prefix_of(&own.0));
        let has = |kind| listed.iter().any(|one| one.kind == kind && is_own(&one.prefix));
        has(ApplicationKind::PatroniV2) && !has(ApplicationKind::Patroni)
    }

    pub fn permissions(&self) -> Vec<EtcdPermission> {
        let permission =
            |key: &Key| EtcdPermission { key: key.clone(), range_end: None, access: EtcdAccess::ReadWrite };
        self.prefixes.iter().map(permission).collect()
    }

    /// Follows an edit of the application's role.
    pub fn set_permissions(&mut self, permissions: &[EtcdPermission]) {
        let writable = permissions.iter().filter(|p| p.range_end.is_none() && p.access == EtcdAccess::ReadWrite);
        self.prefixes = writable.map(|permission| permission.key.clone()).collect();
    }

    /// The Common Name of the certificate. With authentication, the JSON gateway refuses every Common Name. A gRPC client
    /// needs one: without it, etcd answers "permission denied" once authentication is enabled, and a running client
    /// does not log in after that error.
    pub fn common_name(&self) -> Option<&str> {
        (self.client == ClientKind::Grpc).then_some(self.user.as_str())
    }

    /// Its present user and its old users.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.user).chain(&self.old_users).map(String::as_str)
    }

    /// Drops the old users that etcd does not have. The console stores all of them, because a restore can bring one back.
    pub fn keep_existing_old_users(&mut self, auth: &EtcdAuth) {
        self.old_users.retain(|name| auth.user(name).is_some());
    }

    /// The roles of its next user: those of the present one, which an admin may have changed.
    ///
    /// # Errors
    /// `Conflict` if both its user and its role are gone.
    pub fn roles(&self, auth: &EtcdAuth) -> Result<Vec<String>, Problem> {
        let own_role = || auth.role(&self.name).map(|role| vec![role.name.clone()]);
        auth.user(&self.user).map(|user| user.roles.clone()).or_else(own_role).ok_or_else(|| {
            let title = format!("The etcd user and role of {} no longer exist. Add the application again", self.name);
            Problem::new(ProblemKind::Conflict, title)
        })
    }

    /// Checks that its old users, which must exist, may be deleted.
    ///
    /// # Errors
    /// `Conflict` if the application would have no user left, or if the console logs in as an old user.
    pub fn check_can_end_old_users(&self, auth: &EtcdAuth) -> Result<(), Problem> {
        if auth.user(&self.user).is_none() {
            let title = format!(
                "Cannot end the old credentials of {}: the etcd user {} of its last download no longer exists. Install \
                 a new download first",
                self.name, self.user
            );
            return Err(Problem::new(ProblemKind::Conflict, title));
        }
        self.old_users.iter().try_for_each(|name| auth.check_delete_user(name))
    }
}

/// A name for another user of an application, which fits into a Common Name. `suffix` is random, because a console that
/// was restored from a backup has forgotten the latest names.
pub fn suffixed_user_name(application: &str, suffix: &str) -> String {
    let stem: String = application.chars().take(MAX_NAME_CHARS - 1 - suffix.len()).collect();
    format!("{stem}-{suffix}")
}

/// A request to add an application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewApplication {
    /// The name of the etcd user, the role and the client certificate. No user or role may have it yet. The user gets a
    /// suffix if an earlier certificate would log in with this name.
    pub name: String,
    /// The key prefixes that the application can read and write. A prefix must not be empty.
    pub prefixes: Vec<Key>,
    /// The type of client. It is required, unless each prefix belongs to a Patroni cluster that has keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientKind>,
    /// Whether the download has HTTPS endpoints and a certificate. The default is true, unless the cluster uses plain
    /// HTTP and TLS is marked as not needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
}

impl NewApplication {
    /// Checks the request against the cluster's users and roles. An earlier attempt may have left the user `leftover`
    /// and a role of this name.
    ///
    /// # Errors
    /// `Invalid` at `name` or `prefixes`.
    pub fn check(&self, auth: &EtcdAuth, leftover: Option<&str>) -> Result<(), Problem> {
        check_name(&self.name)
            .and_then(|()| check_name_is_free(&self.name, auth, leftover))
            .map_err(|reason| Problem::field("name", reason))?;
        check_prefixes(&self.prefixes).map_err(|reason| Problem::field("prefixes", reason))
    }
}

fn check_name_is_free(name: &str, auth: &EtcdAuth, leftover: Option<&str>) -> Result<(), String> {
    if [ROOT, CONSOLE_USER].contains(&name) || auth.console_user.as_deref() == Some(name) {
        return Err(format!("The name {name} is reserved. Choose another name"));
    }
    // A leftover that somebody has connected to other users or roles is no longer the console's to delete.
    let is_unused = |leftover: &str| {
        auth.users.iter().all(|user| user.roles.iter().all(|role| (role == name) == (user.name == leftover)))
    };
    let existing = match (auth.user(name), auth.role(name)) {
        _ if leftover.is_some_and(is_unused) => return Ok(()),
        (Some(_), _) => "user",
        (None, Some(_)) => "role",
        (None, None) => return Ok(()),
    };
    Err(format!(
        "The etcd {existing} {name} already exists. Choose another name, or delete its user and role on the Security \
         tab. If that tab lists an application {name}, New download replaces a lost download"
    ))
}

fn check_prefixes(prefixes: &[Key]) -> Result<(), String> {
    if prefixes.is_empty() || prefixes.len() > MAX_PREFIXES {
        return Err(format!("Enter 1 to {MAX_PREFIXES} prefixes, such as /orders/"));
    }
    let is_blank = |c: char| c.is_whitespace() || is_invisible(c);
    for (index, prefix) in prefixes.iter().enumerate() {
        let text = String::from_utf8_lossy(prefix.as_bytes());
        if prefix.is_empty() {
            return Err("An empty prefix would allow all keys. Enter a prefix, such as /orders/".into());
        } else if text.trim_matches(is_blank) != text {
            return Err(format!("The prefix {} starts or ends with a space or an invisible character", prefix.label()));
        } else if prefixes[..index].contains(prefix) {
            return Err(format!("The prefix {} is listed twice", prefix.label()));
        }
    }
    Ok(())
}

/// A request for a new password and certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewApplicationCredentials {
    /// Whether the download has HTTPS endpoints and a certificate. The default is true if the cluster or the last
    /// download uses TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// Create another etcd user, so that the old credentials work until you end them. Otherwise the present user's
    /// password changes at once, and its earlier certificates still log in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overlap: bool,
}

/// An application's credentials and configuration. The console stores neither the password nor the key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApplicationDownload {
    /// The application.
    pub application: Application,
    /// The archive's file name.
    pub file_name: String,
    /// The `.tar.gz` archive in Base64.
    pub archive: String,
    /// When and how to install the archive, in paragraphs. Its `README.txt` has the same text.
    pub instructions: Vec<String>,
    /// The shell commands that unpack the archive on the client's host.
    pub install_commands: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::auth::{EtcdRole, EtcdUser};

    fn keys(prefixes: &[&str]) -> Vec<Key> {
        prefixes.iter().map(|prefix| Key::raw(prefix)).collect()
    }

    fn refusal(name: &str, prefixes: &[&str], auth: &EtcdAuth, is_retry: bool) -> String {
        let request = NewApplication { name: name.into(), prefixes: keys(prefixes), ..NewApplication::default() };
        request.check(auth, is_retry.then_some(name)).err().map(|problem| problem.title).unwrap_or_default()
    }

    #[test]
    fn empty_padded_and_repeated_prefixes_are_refused() {
        let refusal = |prefixes: &[&str]| refusal("app", prefixes, &EtcdAuth::default(), false);
        assert_eq!(refusal(&["/a b/", "c"]), "");
        assert!(refusal(&[]).contains("Enter 1 to") && refusal(&["/a/", ""]).contains("all keys"));
        for padded in [" /a/", "/a/ ", "/a/\n", "/a/\u{a0}", "\u{feff}/a/"] {
            assert!(refusal(&[padded]).contains("starts or ends"), "{padded:?}");
        }
        assert!(refusal(&["/a/", "/a/"]).contains("twice"));
    }

    #[test]
    fn only_the_unused_leftovers_of_an_attempt_are_replaced() {
        let user = |name: &str, role: &str| EtcdUser { name: name.into(), roles: vec![role.into()] };
        let roles = vec![EtcdRole { name: "app".into(), permissions: Vec::new() }];
        let with = |users| EtcdAuth { users, roles: roles.clone(), ..EtcdAuth::default() };
        let refusal = |name, users, is_retry| refusal(name, &["/a/"], &with(users), is_retry);

        assert!(refusal("app", Vec::new(), false).contains("role app already exists"));
        assert!(refusal("app", vec![user("app", "app")], false).contains("user app already exists"));
        assert_eq!(refusal("app", vec![user("app", "app"), user("other", ROOT)], true), "");
        assert!(refusal("app", vec![user("app", ROOT)], true).contains("already exists"));
        assert!(refusal("app", vec![user("other", "app")], true).contains("already exists"));
        for name in [ROOT, CONSOLE_USER] {
            assert!(refusal(name, Vec::new(), true).contains("reserved"));
        }
        assert!(refusal("../app", Vec::new(), false).contains("letters"));
    }

    fn application() -> Application {
        Application {
            name: "app".into(),
            user: "app-b".into(),
            old_users: vec!["app".into(), "app-a".into()],
            client: ClientKind::Patroni,
            prefixes: keys(&["/service/pg/"]),
            tls: true,
            issued_at: Timestamp(0),
        }
    }

    fn auth_with(users: &[&str]) -> EtcdAuth {
        let user = |name: &&str| EtcdUser { name: (*name).into(), roles: vec!["app".into(), "extra".into()] };
        let roles = vec![EtcdRole { name: "app".into(), permissions: Vec::new() }];
        EtcdAuth { users: users.iter().map(user).collect(), roles, ..EtcdAuth::default() }
    }

    #[test]
    fn next_user_gets_the_roles_of_the_present_one() {
        assert_eq!(application().roles(&auth_with(&["app-b"])).expect("roles"), ["app", "extra"]);
        assert_eq!(application().roles(&auth_with(&["app"])).expect("roles"), ["app"]);
        assert!(application().roles(&EtcdAuth::default()).is_err());
        assert_eq!(check_name(&suffixed_user_name(&"a".repeat(MAX_NAME_CHARS), "0f3a9c")), Ok(()));
    }

    #[test]
    fn old_users_do_not_end_while_the_application_or_the_console_needs_them() {
        let (mut application, mut auth) = (application(), auth_with(&["app", "app-b"]));
        application.keep_existing_old_users(&auth);
        assert_eq!(application.old_users, ["app"]);
        assert!(application.check_can_end_old_users(&auth).is_ok());
        assert!(application.check_can_end_old_users(&auth_with(&["app"])).is_err());
        auth.console_user = Some("app".into());
        assert!(application.check_can_end_old_users(&auth).is_err());
    }

    #[test]
    fn patroni_uses_the_v2_api_if_only_that_has_its_keys() {
        let listed = |kind, prefix: &str| ListedApplication { kind, prefix: Key::raw(prefix) };
        let v2 = listed(ApplicationKind::PatroniV2, "/service/pg/");
        assert!(application().uses_v2_api(&[v2.clone(), listed(ApplicationKind::Patroni, "/service/other/")]));
        assert!(!application().uses_v2_api(&[v2, listed(ApplicationKind::Patroni, "/service/pg/")]));
        assert!(!application().uses_v2_api(&[listed(ApplicationKind::PatroniV2, "/service/other/")]));
    }

    #[test]
    fn only_the_keys_of_patroni_prove_a_client() {
        let detect = |prefixes: &[&str]| ClientKind::detect(&keys(prefixes), &keys(&["/service/pg/"])).ok();
        assert_eq!(detect(&["/service/pg/", "/service/pg/1/"]), Some(ClientKind::Patroni));
        for prefix in ["/", "/service/", "/service/pg2/", "/apisix/"] {
            assert_eq!((detect(&[prefix]), detect(&["/service/pg/", prefix])), (None, None), "{prefix}");
        }
    }
}
