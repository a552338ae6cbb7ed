//! etcd's own users, roles and permissions, and the rules that keep the console's access intact.

use crate::keys::Key;
use crate::{ClusterId, Problem, ProblemKind};
use serde::{Deserialize, Serialize};

/// The name of etcd's required superuser, and of the role that allows everything.
pub const ROOT: &str = "root";
/// The user that the console creates for itself.
pub const CONSOLE_USER: &str = "quorate";
/// Maximum password length; bcrypt accepts at most 72 bytes.
const PASSWORD_MAX_BYTES: usize = 72;
const NAME_MAX_BYTES: usize = 128;

/// Parameters of `set_authentication`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AuthenticationParams {
    /// ID of the cluster on which to enable or disable authentication.
    pub cluster: ClusterId,
    /// Whether etcd requires clients to authenticate.
    pub enabled: bool,
    /// Start the operation even if a check predicts that a client will stop working.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_client_checks: bool,
    /// Unique name from which the ID of new credentials is derived; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// The users and roles of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EtcdAuth {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// The user that the console authenticates as: its login, or else the Common Name of its certificate.
    pub console_user: Option<String>,
    /// Users, sorted by name.
    pub users: Vec<EtcdUser>,
    /// Roles, sorted by name.
    pub roles: Vec<EtcdRole>,
}

/// An etcd user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EtcdUser {
    /// User name in etcd.
    pub name: String,
    /// Names of the user's roles.
    pub roles: Vec<String>,
}

/// An etcd role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EtcdRole {
    /// Name. The role `root` allows everything, whatever its permissions are.
    pub name: String,
    /// The key ranges that the role can access.
    pub permissions: Vec<EtcdPermission>,
}

/// Access to a prefix or a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct EtcdPermission {
    /// The prefix, or the first key if `range_end` is present. An empty prefix means all keys.
    pub key: Key,
    /// Absent for a prefix. Otherwise as in etcd: the exclusive end, empty for `key` alone, or `\x00` for no end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range_end: Option<Key>,
    /// The type of access to the keys.
    pub access: EtcdAccess,
}

/// The type of access that a permission grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum EtcdAccess {
    /// Read and watch.
    Read,
    /// Write and delete.
    Write,
    /// Read, watch, write and delete.
    ReadWrite,
}

impl EtcdAccess {
    pub const ALL: [Self; 3] = [Self::ReadWrite, Self::Read, Self::Write];

    /// The name in etcdctl and the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::ReadWrite => "readwrite",
        }
    }
}

impl EtcdPermission {
    /// Builds a permission from etcd's key and range end.
    pub fn from_range(key: &[u8], end: &[u8], access: EtcdAccess) -> Self {
        let prefix = Self {
            key: Key(if key == [0] && end == [0] { Vec::new() } else { key.to_vec() }),
            range_end: None,
            access,
        };
        if prefix.range().1 == end { prefix } else { Self { range_end: Some(Key(end.to_vec())), ..prefix } }
    }

    /// The key and range end for etcd, which encodes both "from the first key" and "no end" as a zero byte.
    pub fn range(&self) -> (Vec<u8>, Vec<u8>) {
        let key = if self.key.is_empty() { vec![0] } else { self.key.0.clone() };
        (key, self.range_end.clone().or_else(|| self.key.prefix_end()).map_or_else(|| vec![0], |end| end.0))
    }

    /// Describes the key range for display.
    pub fn keys(&self) -> String {
        let key = self.key.label();
        match self.range_end.as_ref().map(|end| (end.label(), end.as_bytes())) {
            None if key.is_empty() => "all keys".to_owned(),
            None => format!("prefix {key}"),
            Some((_, [])) => format!("key {key}"),
            Some((_, [0])) => format!("all keys from {key}"),
            Some((end, _)) => format!("range [{key}, {end})"),
        }
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        let (first, end) = self.range();
        first == key.0 || (first < key.0 && (end == [0] || key.0 < end))
    }

    fn covers(&self, prefix: &Key) -> bool {
        let (first, end) = self.range();
        first <= prefix.0 && (end == [0] || prefix.prefix_end().is_some_and(|needed| needed.0 <= end))
    }
}

impl std::fmt::Display for EtcdPermission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} on {}", self.access.as_str(), self.keys())
    }
}

impl EtcdUser {
    /// Whether the user has the role `root`.
    pub fn is_root(&self) -> bool {
        self.roles.iter().any(|role| role == ROOT)
    }
}

impl EtcdAuth {
    pub fn user(&self, name: &str) -> Option<&EtcdUser> {
        self.users.iter().find(|user| user.name == name)
    }

    pub fn role(&self, name: &str) -> Option<&EtcdRole> {
        self.roles.iter().find(|role| role.name == name)
    }

    /// The users, other than the console's, that can read and write all keys with this prefix.
    pub fn writers(&self, prefix: &Key) -> Vec<&str> {
        let allows = |user: &&EtcdUser| {
            let mut permissions =
                user.roles.iter().filter_map(|role| self.role(role)).flat_map(|role| &role.permissions);
            user.is_root() || permissions.any(|p| p.access == EtcdAccess::ReadWrite && p.covers(prefix))
        };
        let others = self.users.iter().filter(|user| Some(&user.name) != self.console_user.as_ref());
        others.filter(allows).map(|user| user.name.as_str()).collect()
    }

    /// The users that can belong to an application: all but `root` and the console's.
    fn application_users(&self) -> impl Iterator<Item = &EtcdUser> {
        self.users.iter().filter(|user| {
            ![ROOT, CONSOLE_USER].contains(&user.name.as_str()) && Some(&user.name) != self.console_user.as_ref()
        })
    }

    /// Whether a user other than `root` and the console's has access to all keys through the role `root`.
    pub fn has_application_with_root_role(&self) -> bool {
        self.application_users().any(EtcdUser::is_root)
    }

    /// The permissions of all users but `root` and the console's. The role `root` does not count.
    pub fn application_permissions(&self) -> Vec<EtcdPermission> {
        let roles = self.application_users().flat_map(|user| &user.roles).filter(|role| *role != ROOT);
        roles.filter_map(|role| self.role(role)).flat_map(|role| role.permissions.clone()).collect()
    }

    /// Checks that a user may have exactly these roles.
    ///
    /// # Errors
    /// A role does not exist, or the console or etcd depends on the user's `root` role.
    pub fn check_role_assignment(&self, name: &str, roles: &[String]) -> Result<(), Problem> {
        // etcd grants `root` even if no role of that name was created.
        if let Some(unknown) = roles.iter().find(|role| *role != ROOT && self.role(role).is_none()) {
            return Err(Problem::field("roles", format!("The role {unknown} does not exist")));
        }
        let loses_root = self.user(name).is_some_and(EtcdUser::is_root) && !roles.iter().any(|role| role == ROOT);
        match self.protected_user_reason(name).filter(|_| loses_root) {
            Some(reason) => Err(conflict(format!("Cannot remove the role root from {name}: {reason}"))),
            None => Ok(()),
        }
    }

    /// Checks that a user may be deleted.
    ///
    /// # Errors
    /// The user does not exist, or the console or etcd depends on it.
    pub fn check_delete_user(&self, name: &str) -> Result<(), Problem> {
        self.user(name).ok_or_else(|| Problem::new(ProblemKind::NotFound, format!("etcd user {name} not found")))?;
        self.protected_user_reason(name)
            .map_or(Ok(()), |reason| Err(conflict(format!("Cannot delete the user {name}: {reason}"))))
    }

    /// Checks that a role may be deleted.
    ///
    /// # Errors
    /// The role does not exist, or is `root`.
    pub fn check_delete_role(&self, name: &str) -> Result<(), Problem> {
        self.role(name).ok_or_else(|| Problem::new(ProblemKind::NotFound, format!("etcd role {name} not found")))?;
        if name == ROOT {
            Err(conflict("Cannot delete the role root: authentication requires it".into()))
        } else {
            Ok(())
        }
    }

    fn protected_user_reason(&self, name: &str) -> Option<&'static str> {
        if self.console_user.as_deref() == Some(name) {
            Some("the console authenticates as this user")
        } else {
            (self.enabled && name == ROOT).then_some("etcd requires this user while authentication is enabled")
        }
    }
}

fn conflict(title: String) -> Problem {
    Problem::new(ProblemKind::Conflict, title)
}

/// Checks that the name of a new user or role is not empty, is not too long, and has no control characters or
/// surrounding spaces.
pub fn check_name(name: &str) -> Result<(), Problem> {
    let message = if name.is_empty() {
        "Enter a name".to_owned()
    } else if name.len() > NAME_MAX_BYTES {
        format!("The name must not be longer than {NAME_MAX_BYTES} bytes")
    } else if name.trim() != name || name.chars().any(char::is_control) {
        "The name must not contain control characters, or start or end with a space".to_owned()
    } else {
        return Ok(());
    };
    Err(Problem::field("name", message))
}

/// Checks that a new password is not empty and is not too long for bcrypt.
pub fn check_password(password: &str) -> Result<(), Problem> {
    if (1..=PASSWORD_MAX_BYTES).contains(&password.len()) {
        return Ok(());
    }
    Err(Problem::field("password", format!("The password must be 1 to {PASSWORD_MAX_BYTES} bytes long")))
}

/// Checks that no key range in a role's permissions is empty or repeated. Otherwise etcd could reject a permission
/// after applying the earlier permissions.
pub fn check_permissions(permissions: &[EtcdPermission]) -> Result<(), Problem> {
    for (index, permission) in permissions.iter().enumerate() {
        let range = permission.range();
        let fault = if !matches!(range.1[..], [] | [0]) && range.1 <= range.0 {
            "contains no keys"
        } else if permissions[..index].iter().any(|earlier| earlier.range() == range) {
            "repeats the keys of another permission"
        } else {
            continue;
        };
        return Err(Problem::field("permissions", format!("The permission “{permission}” {fault}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permission(key: &[u8], end: &[u8]) -> EtcdPermission {
        EtcdPermission::from_range(key, end, EtcdAccess::ReadWrite)
    }

    fn sample_auth() -> EtcdAuth {
        let user = |name: &str, role: &str| EtcdUser { name: name.into(), roles: vec![role.into()] };
        let role = |name: &str, permissions| EtcdRole { name: name.into(), permissions };
        EtcdAuth {
            enabled: true,
            console_user: Some(CONSOLE_USER.into()),
            users: vec![user("patroni", "pg"), user(CONSOLE_USER, ROOT), user(ROOT, ROOT)],
            roles: vec![role("pg", vec![permission(b"/service/", b"/service0")]), role(ROOT, Vec::new())],
        }
    }

    #[test]
    fn permission_key_ranges_round_trip_and_have_readable_descriptions() {
        let forms: [(&[u8], &[u8], &str); 6] = [
            (b"/a/ ", b"/a/!", "prefix /a/␣"),
            (b"/a/", b"/a0", "prefix /a/"),
            (b"\0", b"\0", "all keys"),
            (b"/a", b"", "key /a"),
            (b"/a", b"\0", "all keys from /a"),
            (b"a", b"c", "range [a, c)"),
        ];
        for (key, end, description) in forms {
            let parsed = permission(key, end);
            assert_eq!((parsed.range(), parsed.keys().as_str()), ((key.to_vec(), end.to_vec()), description));
        }
        assert_eq!(permission(b"", b"\0"), permission(b"\0", b"\0"));
    }

    #[test]
    fn empty_and_repeated_ranges_are_rejected() {
        let valid = [permission(b"a", b"b"), permission(b"a", b""), permission(b"a", b"\0")];
        assert!(check_permissions(&valid).is_ok());
        assert!(check_permissions(&[permission(b"c", b"a")]).is_err());
        assert!(check_permissions(&[permission(b"a", b"b"), permission(b"a", b"b")]).is_err());
    }

    #[test]
    fn console_user_and_root_cannot_be_deleted_or_lose_the_root_role() {
        let mut auth = sample_auth();
        for name in [CONSOLE_USER, ROOT] {
            assert!(
                auth.check_delete_user(name).is_err() && auth.check_role_assignment(name, &["pg".into()]).is_err(),
                "{name}"
            );
            assert!(auth.check_role_assignment(name, &["pg".into(), ROOT.into()]).is_ok());
        }
        assert!(
            auth.check_delete_role(ROOT).is_err() && auth.check_role_assignment("patroni", &["typo".into()]).is_err()
        );
        assert!(auth.check_delete_user("patroni").is_ok() && auth.check_delete_role("pg").is_ok());
        auth.enabled = false;
        assert!(auth.check_delete_user(ROOT).is_ok() && auth.check_delete_user(CONSOLE_USER).is_err());
    }

    #[test]
    fn writers_lists_only_users_with_write_access_to_the_entire_prefix() {
        assert_eq!(sample_auth().writers(&Key::raw("/service/pg/")), ["patroni", ROOT]);
        assert_eq!(sample_auth().writers(&Key::raw("/serv")), [ROOT]);
    }
}
