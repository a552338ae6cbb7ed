//! Audits downloads and exports. A transfer has two records: `<action>_start` before its first byte, and `<action>` with
//! its outcome.

use super::{Audit, AuditDraft};
use crate::error::{CoreError, chain};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use quorate_domain::audit::AuditOutcome;
use std::fmt::Display;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

const BUFFERED_PARTS: usize = 2;

/// The content of a generated file, in order. It ends without an error only if the file is complete.
pub struct FileParts(BoxStream<'static, io::Result<Vec<u8>>>);

impl Stream for FileParts {
    type Item = io::Result<Vec<u8>>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

/// Receives the parts of a generated file.
pub(crate) struct PartSender(mpsc::Sender<Vec<u8>>);

impl PartSender {
    pub(crate) async fn send(&self, part: Vec<u8>) -> io::Result<()> {
        self.0.send(part).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Audit {
    /// Call this before the first byte is sent, so that not even a crash hides the access.
    pub(crate) async fn record_transfer_start(&self, draft: &AuditDraft) -> Result<(), CoreError> {
        self.record(AuditDraft { action: format!("{}_start", draft.action), ..draft.clone() }).await
    }

    /// Runs `write` in the background, and records the outcome of the transfer.
    pub(crate) fn generate_file<F>(&self, draft: AuditDraft, write: impl FnOnce(PartSender) -> F) -> FileParts
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel(BUFFERED_PARTS);
        let task = tokio::spawn(self.stop.clone().run_until_cancelled_owned(write(PartSender(sender))));

        // The channel also closes after a panic and at shutdown, so only the task's result shows that the file is complete.
        let result = stream::once(async move {
            let result = task.await.map_err(io::Error::other)?;
            result.unwrap_or_else(|| Err(io::Error::other("the console is shutting down"))).map(|()| Vec::new())
        });
        FileParts(self.record_transfer_outcome(draft, ReceiverStream::new(receiver).map(Ok).chain(result).boxed()))
    }

    /// Records how `source` ends. Its last part is held back until it has ended without an error, because a client that
    /// has received the announced length ignores a later error.
    pub(crate) fn record_transfer_outcome<B, E>(
        &self,
        draft: AuditDraft,
        source: BoxStream<'static, Result<B, E>>,
    ) -> BoxStream<'static, Result<B, E>>
    where
        B: AsRef<[u8]> + Send + 'static,
        E: Display + Send + 'static,
    {
        let outcome = PendingOutcome { audit: self.clone(), draft: Some(draft), sent_bytes: 0 };
        stream::try_unfold(Transfer { source, held: None, outcome }, Transfer::next_part).boxed()
    }
}

struct Transfer<B, E> {
    source: BoxStream<'static, Result<B, E>>,
    held: Option<B>,
    outcome: PendingOutcome,
}

impl<B: AsRef<[u8]>, E: Display> Transfer<B, E> {
    async fn next_part(mut self) -> Result<Option<(B, Self)>, E> {
        while self.outcome.draft.is_some() {
            match self.source.try_next().await {
                Ok(Some(part)) if part.as_ref().is_empty() => {}
                Ok(Some(part)) => {
                    if let Some(previous) = self.held.replace(part) {
                        self.outcome.sent_bytes += previous.as_ref().len() as u64;
                        return Ok(Some((previous, self)));
                    }
                }
                Ok(None) => self.outcome.record(None).await,
                Err(error) => {
                    let reason = error.to_string();
                    self.outcome.record(Some(&reason)).await;
                    return Err(error);
                }
            }
        }
        Ok(self.held.take().map(|last| (last, self)))
    }
}

/// Records a failure if it is dropped before an outcome was recorded.
struct PendingOutcome {
    audit: Audit,
    draft: Option<AuditDraft>,
    sent_bytes: u64,
}

impl PendingOutcome {
    async fn record(&mut self, failure: Option<&str>) {
        if let Some(task) = self.spawn_record(failure) {
            let _ = task.await;
        }
    }

    /// Uses a task, because the client can disconnect during the write.
    fn spawn_record(&mut self, failure: Option<&str>) -> Option<JoinHandle<()>> {
        let (audit, mut draft) = (self.audit.clone(), self.draft.take()?);
        if let Some(reason) = failure {
            let detail = format!("{}; incomplete after {} bytes: {reason}", draft.detail, self.sent_bytes);
            draft = draft.outcome(AuditOutcome::Failed).detail(detail.trim_start_matches("; "));
        }

        Some(Handle::try_current().ok()?.spawn(async move {
            if let Err(error) = audit.record(draft).await {
                tracing::error!(error = chain(&error), "cannot write the outcome of a download to the audit log");
            }
        }))
    }
}

impl Drop for PendingOutcome {
    fn drop(&mut self) {
        self.spawn_record(Some("the connection was closed"));
    }
}
