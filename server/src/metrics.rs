//! The HTTP server's own Prometheus metrics. `core` exports the metrics of the console and its clusters.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) struct Metrics {
    /// Request counts by route group (`api`, `rpc`, `events` or `page`) and HTTP status.
    requests: BTreeMap<(&'static str, u16), u64>,
    event_streams: u64,
    /// The expiry of the TLS certificate, as Unix time in seconds. `None` without TLS.
    pub tls_not_after: Option<f64>,
}

/// Locks and returns the process-wide metrics.
pub(crate) fn metrics() -> MutexGuard<'static, Metrics> {
    static METRICS: Mutex<Metrics> =
        Mutex::new(Metrics { requests: BTreeMap::new(), event_streams: 0, tls_not_after: None });
    METRICS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Metrics {
    /// Renders the metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let mut text = String::from("# TYPE quorate_http_requests_total counter\n");
        // Writing to a string cannot fail.
        for ((part, status), count) in &self.requests {
            let _ = writeln!(text, "quorate_http_requests_total{{part=\"{part}\",status=\"{status}\"}} {count}");
        }
        let _ = writeln!(text, "# TYPE quorate_event_streams gauge\nquorate_event_streams {}", self.event_streams);
        if let Some(time) = self.tls_not_after {
            let _ = writeln!(text, "# TYPE quorate_tls_not_after_seconds gauge\nquorate_tls_not_after_seconds {time}");
        }
        text
    }
}

/// Counts requests. The path is not a label, because it contains IDs.
pub(crate) async fn count_request(request: Request, next: Next) -> Response {
    let part = match request.uri().path().split('/').nth(1) {
        Some("api") => "api",
        Some("rpc") => "rpc",
        Some("events") => "events",
        _ => "page",
    };
    let response = next.run(request).await;
    *metrics().requests.entry((part, response.status().as_u16())).or_default() += 1;
    response
}

/// A guard that counts one event stream in the `quorate_event_streams` gauge until the guard is dropped.
pub(crate) struct StreamGaugeGuard(());

impl StreamGaugeGuard {
    pub fn new() -> Self {
        metrics().event_streams += 1;
        Self(())
    }
}

impl Drop for StreamGaugeGuard {
    fn drop(&mut self) {
        metrics().event_streams -= 1;
    }
}
