//! etcd's users, roles and authentication setting. Every change is idempotent.

use crate::access::Access;
use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::wire;
use etcd_client::{Permission, PermissionType, RoleRevokePermissionOptions};
use quorate_domain::etcd::auth::{EtcdAccess, EtcdAuth, EtcdPermission, EtcdRole, EtcdUser, ROOT};
use secrecy::{ExposeSecret, SecretString};
use std::time::Duration;

/// The deadline for all requests of one method. Each request goes through the Raft log, including reads.
const DEADLINE: Duration = Duration::from_secs(10);

impl Access {
    pub fn login(&self) -> Option<(&str, &SecretString)> {
        self.login.as_ref().map(|login| (login.user.as_str(), &login.password))
    }
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The user that this client logs in as, or `None` if it has no login.
    pub fn login_user(&self) -> Option<&str> {
        self.endpoint().access.login().map(|(user, _)| user)
    }

    /// Returns whether authentication is enabled. With authentication enabled, etcd requires the `root` role for all
    /// requests in this module.
    pub async fn auth_enabled(&self) -> Result<bool, EtcdError> {
        match self.auth_status(DEADLINE).await {
            Err(error) if error.is_unimplemented() => self.checks_passwords().await,
            status => Ok(status?.0),
        }
    }

    /// Only a failed login shows whether etcd 3.4 has authentication. No user has an empty name.
    pub(crate) async fn checks_passwords(&self) -> Result<bool, EtcdError> {
        let login = async |etcd: etcd_client::Client| match etcd
            .auth_client()
            .authenticate(String::new(), String::new())
            .await
            .map_err(EtcdError::from)
        {
            Err(EtcdError::Refused { message, .. }) if message.contains("authentication is not enabled") => Ok(false),
            Err(error) if !error.is_auth_error() => Err(error),
            _ => Ok(true),
        };
        self.call(DEADLINE, login).await
    }

    /// Returns whether authentication is enabled, and [`Self::auth_revision`]. It is refused while any member may run
    /// etcd 3.4: the request enters the Raft log, and such a member panics on it at every start.
    pub async fn auth_status(&self, deadline: Duration) -> Result<(bool, u64), EtcdError> {
        if !self.has_left_etcd_3_4(deadline).await? {
            let message = "AuthStatus needs etcd 3.5 or later on all members".into();
            return Err(EtcdError::Refused { code: tonic::Code::Unimplemented, message });
        }
        let status = self.call_raw(deadline, wire::auth_status).await?;
        Ok((status.enabled, status.revision))
    }

    /// Returns a number that increases with each change to users and roles.
    pub async fn auth_revision(&self, deadline: Duration) -> Result<u64, EtcdError> {
        Ok(self.auth_status(deadline).await?.1)
    }

    /// Succeeds if this client has the role `root`, or authentication is disabled.
    pub async fn check_root_access(&self) -> Result<(), EtcdError> {
        self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().user_list().await?)).await.map(drop)
    }

    pub async fn auth_state(&self) -> Result<EtcdAuth, EtcdError> {
        let enabled = self.auth_enabled().await?;
        let (users, roles) = self
            .call(DEADLINE, async |etcd| {
                let mut auth = etcd.auth_client();
                let (mut users, mut roles) = (Vec::new(), Vec::new());
                let (user_list, role_list) = (auth.user_list().await?, auth.role_list().await?);
                for name in user_list.users() {
                    users.push(EtcdUser { name: name.clone(), roles: auth.user_get(name).await?.roles().to_vec() });
                }
                for name in role_list.roles() {
                    let granted = auth.role_get(name).await?.permissions();
                    roles.push(EtcdRole {
                        name: name.clone(),
                        permissions: granted.iter().map(permission_from_wire).collect(),
                    });
                }
                Ok((users, roles))
            })
            .await?;
        Ok(EtcdAuth { enabled, console_user: self.endpoint().user().map(str::to_owned), users, roles })
    }

    pub async fn set_auth_enabled(&self, enabled: bool) -> Result<(), EtcdError> {
        self.call(DEADLINE, async |etcd| {
            if enabled {
                etcd.auth_client().auth_enable().await?;
            } else {
                etcd.auth_client().auth_disable().await?;
            }
            Ok(())
        })
        .await
    }

    /// Adds a user unless it exists, and returns whether it was added.
    pub async fn add_user(&self, name: &str, password: &SecretString) -> Result<bool, EtcdError> {
        let added = self
            .call(DEADLINE, async |etcd| Ok(etcd.auth_client().user_add(name, password.expose_secret(), None).await?));
        changed_unless_noop(added.await, "user name already exists")
    }

    /// Changes a user's password, which ends the user's sessions.
    pub async fn set_password(&self, name: &str, password: &SecretString) -> Result<(), EtcdError> {
        self.call(DEADLINE, async |etcd| {
            etcd.auth_client().user_change_password(name, password.expose_secret()).await?;
            Ok(())
        })
        .await
    }

    /// Deletes a user if it exists.
    pub async fn delete_user(&self, name: &str) -> Result<(), EtcdError> {
        let deleted = self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().user_delete(name).await?)).await;
        changed_unless_noop(deleted, "user name not found").map(drop)
    }

    pub async fn grant_role(&self, user: &str, role: &str) -> Result<(), EtcdError> {
        self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().user_grant_role(user, role).await?)).await.map(drop)
    }

    pub async fn revoke_role(&self, user: &str, role: &str) -> Result<(), EtcdError> {
        let revoked =
            self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().user_revoke_role(user, role).await?)).await;
        changed_unless_noop(revoked, "role is not granted to the user").map(drop)
    }

    /// Adds a role unless it exists.
    pub async fn add_role(&self, name: &str) -> Result<(), EtcdError> {
        let added = self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().role_add(name).await?)).await;
        changed_unless_noop(added, "role name already exists").map(drop)
    }

    /// Deletes a role if it exists, which also revokes the role from all users.
    pub async fn delete_role(&self, name: &str) -> Result<(), EtcdError> {
        let deleted = self.call(DEADLINE, async |etcd| Ok(etcd.auth_client().role_delete(name).await?)).await;
        changed_unless_noop(deleted, "role name not found").map(drop)
    }

    /// Gives a role exactly the `desired` permissions. New permissions are granted before old ones are revoked, so that
    /// clients never lose access that both the old and the new permissions allow.
    pub async fn set_permissions(&self, role: &str, desired: &[EtcdPermission]) -> Result<(), EtcdError> {
        self.call(DEADLINE, async |etcd| {
            let mut auth = etcd.auth_client();
            let before = auth.role_get(role).await?.permissions();
            let current: Vec<EtcdPermission> = before.iter().map(permission_from_wire).collect();
            for permission in desired {
                if !current.contains(permission) {
                    auth.role_grant_permission(role, permission_to_wire(permission)).await?;
                }
            }
            for old in before {
                // Do not revoke a range that is still desired: granting it again has already replaced its old access
                // type.
                let range = (old.key().to_vec(), old.range_end().to_vec());
                let keep =
                    desired.contains(&permission_from_wire(&old)) || desired.iter().any(|new| new.range() == range);
                if !keep {
                    let end = RoleRevokePermissionOptions::new().with_range_end(range.1);
                    auth.role_revoke_permission(role, range.0, Some(end)).await?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Creates this client's login as an etcd user with the role `root`. Call this only while authentication is
    /// disabled.
    pub async fn create_login_as_root_user(&self) -> Result<(), EtcdError> {
        let Some(login) = self.endpoint().access.login.clone() else { return Ok(()) };
        // etcd silently ignores a new password for a user that was added with `--no-password`.
        self.delete_user(&login.user).await?;
        self.add_user(&login.user, &login.password).await?;
        self.grant_role(&login.user, ROOT).await
    }
}

/// Returns whether the request changed anything. `noop_error` is etcd's error text for a change that is not needed.
fn changed_unless_noop<T>(result: Result<T, EtcdError>, noop_error: &str) -> Result<bool, EtcdError> {
    match result {
        Ok(_) => Ok(true),
        Err(EtcdError::Refused { message, .. }) if message.contains(noop_error) => Ok(false),
        Err(error) => Err(error),
    }
}

fn permission_from_wire(permission: &Permission) -> EtcdPermission {
    let access = match PermissionType::try_from(permission.get_type()).unwrap_or(PermissionType::Read) {
        PermissionType::Read => EtcdAccess::Read,
        PermissionType::Write => EtcdAccess::Write,
        PermissionType::Readwrite => EtcdAccess::ReadWrite,
    };
    EtcdPermission::from_range(permission.key(), permission.range_end(), access)
}

fn permission_to_wire(permission: &EtcdPermission) -> Permission {
    let kind = match permission.access {
        EtcdAccess::Read => PermissionType::Read,
        EtcdAccess::Write => PermissionType::Write,
        EtcdAccess::ReadWrite => PermissionType::Readwrite,
    };
    let (key, end) = permission.range();
    Permission::new(kind, key).with_range_end(end)
}
