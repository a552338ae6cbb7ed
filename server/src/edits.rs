//! Keeps an edit from overwriting what its author has not seen, for forms and for the API.
//!
//! An edit locks its object, reads the editable fields, checks their version, and holds the lock until it has written.

mod objects;

pub(crate) use objects::Object;

use quorate_core::{Actor, Console};
use quorate_domain::Problem;
use quorate_domain::edits::EditVersion;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// Other edits of the object wait until this is dropped.
pub(crate) type EditLock = OwnedMutexGuard<()>;

/// One lock for each object, because some edits wait for a host or a bucket.
#[derive(Clone, Default)]
pub(crate) struct Edits(Arc<Mutex<HashMap<Object, Arc<AsyncMutex<()>>>>>);

impl Edits {
    /// Authorizes an edit, locks its object, and returns the editable fields and their version.
    pub(crate) async fn begin(
        &self,
        console: &Console,
        actor: &Actor,
        object: &Object,
    ) -> Result<(EditLock, Value, EditVersion), Problem> {
        object.authorize_edit(console, actor).await?;
        let lock = self.lock(object).await;
        let (fields, version) = object.read(console, actor).await?;
        Ok((lock, fields, version))
    }

    pub(crate) async fn lock(&self, object: &Object) -> EditLock {
        let lock = {
            let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(object.clone()).or_default())
        };
        lock.lock_owned().await
    }
}
