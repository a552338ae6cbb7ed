//! The key permissions of this client's user, read from etcd's roles. Access is unrestricted if authentication is
//! disabled or the user has the `root` role. A client certificate identifies a user, as a login does.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::RangeEnd;
use etcd_client::{Permission, PermissionType};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantedRange {
    pub from: Vec<u8>,
    pub end: RangeEnd,
    pub read: bool,
    pub write: bool,
}

impl GrantedRange {
    fn from_permission(permission: &Permission) -> Self {
        let end = match permission.range_end() {
            [] => RangeEnd::Single,
            [0] => RangeEnd::Last,
            end => RangeEnd::Before(end.to_vec()),
        };
        let kind = permission.get_type();
        let (read, write) = match PermissionType::try_from(kind).unwrap_or(PermissionType::Read) {
            PermissionType::Read => (true, false),
            PermissionType::Write => (false, true),
            PermissionType::Readwrite => (true, true),
        };
        let from = match permission.key() {
            [0] => Vec::new(),
            key => key.to_vec(),
        };
        Self { from, end, read, write }
    }
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The ranges that this client's user may access. `None` means unrestricted: there is no user, authentication is
    /// disabled, or the user has the `root` role.
    pub async fn granted_ranges(&self, deadline: Duration) -> Result<Option<Vec<GrantedRange>>, EtcdError> {
        let Some(name) = self.endpoint().user() else { return Ok(None) };
        let auth_confirmed = match self.auth_status(deadline).await {
            Ok((false, _)) => return Ok(None),
            Ok((true, _)) => true,
            // Only root may read the auth status, so a denial means that authentication is enabled.
            Err(error) if error.is_auth_error() => true,
            Err(error) if error.is_unimplemented() => false,
            Err(error) => return Err(error),
        };
        let ranges = match self.ranges_of_user(name, deadline).await {
            // A certificate can name a user that etcd does not know. That user has no permissions.
            Err(error) if error.is_user_not_found() => Some(Vec::new()),
            result => result?,
        };
        let applies = auth_confirmed || (ranges.is_some() && self.checks_passwords().await?);
        Ok(ranges.filter(|_| applies))
    }

    /// The ranges that a user's roles grant, or `None` if access is unrestricted.
    async fn ranges_of_user(&self, user: &str, deadline: Duration) -> Result<Option<Vec<GrantedRange>>, EtcdError> {
        self.call(deadline, async |etcd| {
            let mut auth = etcd.auth_client();
            let user = auth.user_get(user).await?;
            let mut granted = Vec::new();
            for role in user.roles() {
                if role == "root" {
                    return Ok(None);
                }
                granted
                    .extend(auth.role_get(role.clone()).await?.permissions().iter().map(GrantedRange::from_permission));
            }
            Ok(Some(granted))
        })
        .await
    }
}
