//! What the user of this client may do with keys, by etcd's own roles. Invariant: asked of etcd, never guessed; whoever asks a cluster that
//! does not ask for users may everything, and so may the user root. A client certificate names a user as a login does.

use crate::{client::MemberClient, error::EtcdError, kv::RangeEnd, wire};
use etcd_client::{Permission, PermissionType};
use std::time::Duration;

/// A range of keys and what may be done there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantedRange {
    /// The first key.
    pub from: Vec<u8>,
    /// Where it ends.
    pub end: RangeEnd,
    /// Whether its keys may be read.
    pub read: bool,
    /// Whether they may be written.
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

impl MemberClient {
    /// The ranges that this client's user may use; none means everything (no user, users that etcd does not ask for, or root).
    ///
    /// # Errors
    /// [`EtcdError`].
    pub async fn granted_ranges(&self, deadline: Duration) -> Result<Option<Vec<GrantedRange>>, EtcdError> {
        let Some(name) = self.endpoint().user() else { return Ok(None) };
        let auth_confirmed = match self.call_raw(deadline, wire::auth_enabled).await {
            Ok(false) => return Ok(None),
            Ok(true) => true,
            // Only root is told; whoever is refused is asked who it is.
            Err(error) if error.is_auth_error() => true,
            Err(error) if error.is_unimplemented() => false,
            Err(error) => return Err(error),
        };
        let result = self.ranges_of_user(name, deadline).await;
        match result {
            // A certificate may name somebody whom etcd does not know, and who may nothing then.
            Err(error) if error.is_user_not_found() => Ok(auth_confirmed.then(Vec::new)),
            result => result,
        }
    }

    /// What the roles of a user allow; none for everything.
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
