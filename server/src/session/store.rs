//! Stores sessions in the database.
//!
//! All times come from the console's clock. Neither saving a session nor rotating its ID can revive an ended session.
//! The store crate saves only a hash of the ID, so the database contains no usable cookie.

use super::{IDLE_TIMEOUT_MILLIS, LOGIN_KEY, Login, MAX_LIFETIME_MILLIS};
use async_trait::async_trait;
use quorate_core::Console;
use quorate_core::auth::sessions::PENDING_LOGIN_TTL_MILLIS;
use quorate_core::error::chain;
use quorate_domain::{SessionId, Timestamp};
use quorate_store::SessionRow;
use std::collections::HashMap;
use std::fmt;
use time::OffsetDateTime;
use tower_sessions::SessionStore;
use tower_sessions::session::{Id, Record};
use tower_sessions::session_store::{Error, Result};

type SessionData = HashMap<String, serde_json::Value>;

/// The `tower_sessions` store, backed by the console's database.
#[derive(Clone)]
pub struct DbSessionStore(Console);

impl DbSessionStore {
    pub fn new(console: Console) -> Self {
        Self(console)
    }

    fn row(&self, record: &Record) -> Result<SessionRow> {
        let now = self.0.now();
        let login = login_from_data(&record.data);
        let data = serde_json::to_vec(&record.data).map_err(|error| Error::Encode(error.to_string()))?;
        // Without a `Login`, this is a pending login. It has no user and expires with the second-factor step.
        let (public_id, user, expires_at, seen_at, source, browser) = match login {
            Some(Login { public_id, user, logged_in_at, last_seen, source, browser, .. }) => {
                let expires_at =
                    now.plus_millis(IDLE_TIMEOUT_MILLIS).min(logged_in_at.plus_millis(MAX_LIFETIME_MILLIS));
                (public_id, Some(user), expires_at, last_seen, source, browser)
            }
            None => {
                (new_public_id(), None, now.plus_millis(PENDING_LOGIN_TTL_MILLIS), now, String::new(), String::new())
            }
        };
        let (id, created_at) = (row_id(&record.id), now);
        Ok(SessionRow { id, public_id, user, data, created_at, expires_at, seen_at, source, browser })
    }
}

impl fmt::Debug for DbSessionStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sessions")
    }
}

/// Converts a session ID to the form that the store expects.
pub fn row_id(id: &Id) -> String {
    id.to_string()
}

/// Generates the public ID of a new session.
pub(super) fn new_public_id() -> SessionId {
    SessionId::from_random(rand::random())
}

/// Decodes the `Login` from a row's serialized data.
pub fn decode_login(data: &[u8]) -> Option<Login> {
    login_from_data(&serde_json::from_slice(data).ok()?)
}

fn login_from_data(data: &SessionData) -> Option<Login> {
    serde_json::from_value(data.get(LOGIN_KEY)?.clone()).ok()
}

/// Updates a session's last activity. It reads the row again first, to keep changes made by concurrent requests.
pub async fn record_activity(console: &Console, id: &Id) -> Result<()> {
    let Some(row) = console.auth.session(&row_id(id)).await.map_err(|error| backend_error(&error))? else {
        return Ok(());
    };
    let Ok(mut data) = serde_json::from_slice::<SessionData>(&row.data) else { return Ok(()) };
    let Some(login) = login_from_data(&data) else { return Ok(()) };
    let login = serde_json::to_value(Login { last_seen: console.now(), ..login });
    data.insert(LOGIN_KEY.to_owned(), login.map_err(|error| Error::Encode(error.to_string()))?);
    let sessions = DbSessionStore::new(console.clone());
    sessions.save(&Record { id: *id, data, expiry_date: OffsetDateTime::UNIX_EPOCH }).await
}

/// Moves a session to a new ID with the data `login`, which invalidates `old_id`. Returns the new ID, or `None` if the
/// session has ended.
pub async fn rotate_id(console: &Console, old_id: &Id, login: &Login) -> Result<Option<Id>> {
    let login = serde_json::to_value(login).map_err(|error| Error::Encode(error.to_string()))?;
    let (id, data) = (Id::default(), SessionData::from([(LOGIN_KEY.to_owned(), login)]));
    let row =
        DbSessionStore::new(console.clone()).row(&Record { id, data, expiry_date: OffsetDateTime::UNIX_EPOCH })?;
    let rotated = console.auth.renew_session(&row_id(old_id), &row).await.map_err(|error| backend_error(&error))?;
    Ok(rotated.then_some(id))
}

/// Returns the message of a storage backend error, or `None` for other errors.
pub fn backend_error_message(error: &tower_sessions::session::Error) -> Option<String> {
    match error {
        tower_sessions::session::Error::Store(Error::Backend(reason)) => Some(reason.clone()),
        _ => None,
    }
}

fn backend_error(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::Backend(chain(error))
}

#[async_trait]
impl SessionStore for DbSessionStore {
    async fn create(&self, record: &mut Record) -> Result<()> {
        // 128 random bits do not collide in practice. If the row does exist, the insert fails.
        self.0.auth.create_session(&self.row(record)?).await.map_err(|error| backend_error(&error))
    }

    async fn save(&self, record: &Record) -> Result<()> {
        self.0.auth.update_session(&self.row(record)?).await.map_err(|error| backend_error(&error))
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let Some(row) = self.0.auth.session(&row_id(id)).await.map_err(|error| backend_error(&error))? else {
            return Ok(None);
        };
        let data = serde_json::from_slice(&row.data).map_err(|error| Error::Decode(error.to_string()))?;
        Ok(Some(Record { id: *id, data, expiry_date: to_date_time(row.expires_at) }))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.0.auth.delete_session(&row_id(id)).await.map_err(|error| backend_error(&error))
    }
}

fn to_date_time(at: Timestamp) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(at.0.div_euclid(1000)).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}
