//! Sending audit rows to places outside (`sinks`). Invariant: rows go in order and each arrives at least once: the cursor moves
//! after a batch has arrived, never before. Nobody waits for it: rows are read after they were committed, and a place that does
//! not answer is asked again and again, with longer and longer pauses, while pages say so.

use super::{syslog, webhook};
use crate::{
    audit::Audit,
    config::audit_sinks::{AuditSink, failure},
    error::{CoreError, chain},
    jobs::Jobs,
};
use quorate_domain::{
    Problem,
    audit::{AuditFilter, AuditShipping},
};
use quorate_store::AuditCursor;
use std::{sync::Arc, time::Duration};

/// Rows of one batch.
const BATCH: u32 = 200;
/// How often it is looked whether there is a new row.
const LOOK: Duration = Duration::from_secs(1);
/// The shortest and the longest pause after a failure.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

/// A place with its client.
enum Sender {
    Syslog,
    Webhook(reqwest::Client),
}

impl Audit {
    /// One job for each sink, so that a failing sink does not delay the others.
    pub(crate) fn start_shipping_jobs(&self, jobs: &Jobs) {
        for (index, sink) in self.config.audit_sinks.iter().enumerate() {
            let sender = match sink {
                AuditSink::Syslog { .. } => Ok(Sender::Syslog),
                AuditSink::Webhook { authorities, .. } => webhook::client(authorities.as_deref()).map(Sender::Webhook),
            };
            let state = Arc::new((self.clone(), sink.clone(), sender));
            jobs.every(&format!("audit_shipping_{index}"), LOOK, &state, |state| async move {
                let (audit, sink, sender) = &*state;
                let mut pause = PAUSE.0;
                while let Err(problem) = audit.ship(sink, sender).await {
                    tracing::warn!(
                        target = sink.target(),
                        problem = problem.title,
                        "cannot forward audit records; retrying"
                    );
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(PAUSE.1);
                }
                Ok(())
            });
        }
    }

    /// Sends all that waits.
    async fn ship(&self, sink: &AuditSink, sender: &Result<Sender, Problem>) -> Result<(), Problem> {
        let mut cursor = self.cursor_of(sink).await?;
        loop {
            let window = (cursor.shipped, i64::MAX);
            let rows = self.store.audit_after(&AuditFilter::default(), None, window, BATCH).await;
            let rows = rows.map_err(|error| unreadable(&error.into()))?;
            let Some(last) = rows.last().map(|row| row.seq) else { return Ok(()) };
            let now = self.clock.now();
            let sent = match (sender, sink) {
                (Err(problem), _) => Err(problem.clone()),
                (Ok(Sender::Webhook(client)), AuditSink::Webhook { url, secret, .. }) => {
                    webhook::send(client, url, secret, &rows, now).await
                }
                (Ok(_), AuditSink::Syslog { server, authorities }) => {
                    syslog::send(server, authorities.as_deref(), &rows).await
                }
                (Ok(_), AuditSink::Webhook { .. }) => Err(failure("Cannot create the HTTP client")),
            };
            let known = cursor.clone();
            match &sent {
                Ok(()) => cursor = AuditCursor { shipped: last, at: Some(now), ..AuditCursor::default() },
                Err(problem) => {
                    problem.title.clone_into(&mut cursor.problem);
                    cursor.failing_since = cursor.failing_since.or(Some(now));
                }
            }
            if cursor != known {
                self.set_cursor(sink, &cursor).await.map_err(|error| unreadable(&error))?;
            }
            sent?;
        }
    }

    async fn cursor_of(&self, sink: &AuditSink) -> Result<AuditCursor, Problem> {
        self.store.audit_cursor(&sink.id()).await.map_err(|error| unreadable(&error.into()))
    }

    async fn set_cursor(&self, sink: &AuditSink, cursor: &AuditCursor) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_audit_cursor(&sink.id(), cursor).await?;
        tx.commit().await?;
        Ok(())
    }

    /// How sending goes, for pages.
    pub(super) async fn audit_shipping(&self, newest: i64) -> Result<Vec<AuditShipping>, CoreError> {
        let mut all = Vec::new();
        for sink in &self.config.audit_sinks {
            let AuditCursor { shipped, at, problem, failing_since } = self.store.audit_cursor(&sink.id()).await?;
            let waiting = (newest - shipped).max(0);
            all.push(AuditShipping { target: sink.target(), shipped, waiting, at, problem, failing_since });
        }
        Ok(all)
    }
}

fn unreadable(error: &CoreError) -> Problem {
    tracing::warn!(error = chain(error), "cannot read the audit log for forwarding");
    failure("Cannot access the console's database")
}
