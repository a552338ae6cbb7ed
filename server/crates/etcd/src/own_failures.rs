//! The requests of this process that etcd has rejected. etcd's metrics count them with those of all other clients.

use std::collections::{BTreeMap, HashMap};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use tonic::Code;

/// Counts by gRPC method and code, named as in etcd's metrics.
pub type RequestCounts = BTreeMap<(String, String), f64>;

fn by_url() -> MutexGuard<'static, HashMap<String, RequestCounts>> {
    static FAILURES: LazyLock<Mutex<HashMap<String, RequestCounts>>> = LazyLock::new(Mutex::default);
    FAILURES.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn record(url: &str, path: &str, code: Code) {
    let method = path.rsplit('/').next().unwrap_or_default();
    *by_url().entry(url.to_owned()).or_default().entry((method.to_owned(), format!("{code:?}"))).or_default() += 1.0;
}

/// The failures at a client URL since the process started.
pub fn own_failures(url: &str) -> RequestCounts {
    by_url().get(url).cloned().unwrap_or_default()
}
