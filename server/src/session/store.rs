//! Sessions as rows. Invariant: times are the console's clock's; neither saving nor another id brings back a session that was ended
//! meanwhile. That the database holds a hash of the id only, so that reading it logs nobody in, is the store's doing.

use super::{ABSOLUTE_MILLIS, IDLE_MILLIS, KEY, Login};
use async_trait::async_trait;
use quorate_core::{Console, auth::sessions::HALFWAY_MILLIS, error::chain};
use quorate_domain::{SessionId, Timestamp};
use quorate_store::SessionRow;
use std::{collections::HashMap, fmt};
use time::OffsetDateTime;
use tower_sessions::{
    SessionStore,
    session::{Id, Record},
    session_store::{Error, Result},
};

/// What a session holds, by its keys.
type Data = HashMap<String, serde_json::Value>;

/// The console's sessions.
#[derive(Clone)]
pub struct Sessions(Console);

impl Sessions {
    /// Over a console.
    pub fn new(console: Console) -> Self {
        Self(console)
    }

    fn row(&self, record: &Record) -> Result<SessionRow> {
        let now = self.0.now();
        let login = login_of(&record.data);
        let data = serde_json::to_vec(&record.data).map_err(|error| Error::Encode(error.to_string()))?;
        let (id, created_at) = (row_id(&record.id), now);
        // Without a login nobody is behind it: it is halfway to one, and has no longer than that step.
        let Some(Login { listed, user, born, seen: seen_at, source, browser, .. }) = login else {
            let (listed, expires_at) = (new_listed(), now.plus_millis(HALFWAY_MILLIS));
            let (source, browser) = (String::new(), String::new());
            return Ok(SessionRow {
                id,
                listed,
                user: None,
                data,
                created_at,
                expires_at,
                seen_at: now,
                source,
                browser,
            });
        };
        let expires_at = now.plus_millis(IDLE_MILLIS).min(born.plus_millis(ABSOLUTE_MILLIS));
        Ok(SessionRow { id, listed, user: Some(user), data, created_at, expires_at, seen_at, source, browser })
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sessions")
    }
}

/// A session's id as the store takes it.
pub fn row_id(id: &Id) -> String {
    id.to_string()
}

/// What lists will call a new session.
pub(super) fn new_listed() -> SessionId {
    SessionId::from_random(rand::random())
}

/// The login in a row's data.
pub fn login_in(data: &[u8]) -> Option<Login> {
    login_of(&serde_json::from_slice(data).ok()?)
}

fn login_of(data: &Data) -> Option<Login> {
    serde_json::from_value(data.get(KEY)?.clone()).ok()
}

/// Writes that a session was used now, and leaves what else is in it as another request may have put it there meanwhile.
///
/// # Errors
/// The storage failed.
pub async fn note_seen(console: &Console, id: &Id) -> Result<()> {
    let Some(row) = console.auth.session(&row_id(id)).await.map_err(|error| failed(&error))? else { return Ok(()) };
    let Ok(mut data) = serde_json::from_slice::<Data>(&row.data) else { return Ok(()) };
    let Some(login) = login_of(&data) else { return Ok(()) };
    let login = serde_json::to_value(Login { seen: console.now(), ..login });
    data.insert(KEY.to_owned(), login.map_err(|error| Error::Encode(error.to_string()))?);
    let sessions = Sessions::new(console.clone());
    sessions.save(&Record { id: *id, data, expiry_date: OffsetDateTime::UNIX_EPOCH }).await
}

/// Goes on with a session under a new id, which it answers, and with `login`; none where it ended meanwhile. Whoever sends the id
/// `before` is nobody from now on.
///
/// # Errors
/// The storage failed.
pub async fn renew(console: &Console, before: &Id, login: &Login) -> Result<Option<Id>> {
    let login = serde_json::to_value(login).map_err(|error| Error::Encode(error.to_string()))?;
    let (id, data) = (Id::default(), Data::from([(KEY.to_owned(), login)]));
    let row = Sessions::new(console.clone()).row(&Record { id, data, expiry_date: OffsetDateTime::UNIX_EPOCH })?;
    let goes_on = console.auth.renew_session(&row_id(before), &row).await.map_err(|error| failed(&error))?;
    Ok(goes_on.then_some(id))
}

/// Why the storage failed, if it did.
pub fn out_of_reach(error: &tower_sessions::session::Error) -> Option<String> {
    match error {
        tower_sessions::session::Error::Store(Error::Backend(reason)) => Some(reason.clone()),
        _ => None,
    }
}

fn failed(error: &(dyn std::error::Error + 'static)) -> Error {
    Error::Backend(chain(error))
}

#[async_trait]
impl SessionStore for Sessions {
    async fn create(&self, record: &mut Record) -> Result<()> {
        // 128 random bits do not collide; a row that is there all the same makes the insert fail.
        self.0.auth.create_session(&self.row(record)?).await.map_err(|error| failed(&error))
    }

    async fn save(&self, record: &Record) -> Result<()> {
        self.0.auth.update_session(&self.row(record)?).await.map_err(|error| failed(&error))
    }

    async fn load(&self, id: &Id) -> Result<Option<Record>> {
        let Some(row) = self.0.auth.session(&row_id(id)).await.map_err(|error| failed(&error))? else {
            return Ok(None);
        };
        let data = serde_json::from_slice(&row.data).map_err(|error| Error::Decode(error.to_string()))?;
        Ok(Some(Record { id: *id, data, expiry_date: moment(row.expires_at) }))
    }

    async fn delete(&self, id: &Id) -> Result<()> {
        self.0.auth.delete_session(&row_id(id)).await.map_err(|error| failed(&error))
    }
}

fn moment(at: Timestamp) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(at.0.div_euclid(1000)).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}
