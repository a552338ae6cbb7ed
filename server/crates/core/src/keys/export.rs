//! Exports keys as files, in the formats of `quorate_keys::files`.
//!
//! An export is read at a single revision, which the response reports. The caller must choose whether to include masked
//! keys. The audit record is committed before the first byte is sent.

use super::browse::ranges_outside;
use super::client::etcd_error_to_problem;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::{Action, ClusterId, Problem, Scope, plural};
use quorate_etcd::{Range, RangeEnd, RangeReply};
use quorate_keys::files::{EtcdctlHeader, ExportError, FileFormat, KeyFileWriter, KeyRecord};
use quorate_keys::{KeyRange, RangeReader, VisibleKeys};
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How many parts are buffered ahead of the consumer. Each part is about one page from etcd.
const BUFFERED_PARTS: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportQuery {
    pub prefix: Key,
    /// Export only the key that equals `prefix`.
    pub exact: bool,
    /// `None` means the current revision.
    pub revision: Option<JsonU64>,
    pub format: FileFormat,
    /// Whether to include masked keys, which is recorded in the audit log. Required if the export has any.
    pub reveal: Option<bool>,
}

pub struct Export {
    pub revision: JsonU64,
    pub keys: JsonU64,
    /// The number of keys that were omitted because their values are masked.
    pub omitted: JsonU64,
    /// The file's content, in order. After an error, the file is incomplete.
    pub parts: ReceiverStream<io::Result<Vec<u8>>>,
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Starts exporting the keys under the permit's prefix. Further pages are read as the stream is consumed. Fails
    /// with `Conflict` for a compacted revision.
    pub async fn export_keys(
        &self,
        permit: &Permit<act::ReadValues>,
        query: &ExportQuery,
    ) -> Result<Export, CoreError> {
        let cluster = permitted_cluster(permit, &query.prefix)?;
        let masked = self.load_key_settings(cluster).await?.masked;
        let mut readable = self.permitted_keys(permit.actor(), cluster, Action::ReadValues).await?;
        if query.exact {
            readable = readable.intersect(&VisibleKeys::from_ranges([(query.prefix.0.clone(), RangeEnd::Single)]));
        }
        let unmasked = readable.intersect(&VisibleKeys::from_ranges(ranges_outside(&masked)));
        let reveal = query.reveal == Some(true);
        let exported = if reveal { &readable } else { &unmasked };
        let prefix = query.prefix.as_bytes();
        let ranges = exported.ranges_under(prefix);
        let mut reader = RangeReader::new(ranges.clone(), query.revision.map(|revision| revision.0), false);
        let first_page =
            self.read_with_failover(cluster, async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await).await?;
        reader.advance(&first_page);
        let revision = reader.revision();
        let keys = self.count_keys(cluster, &ranges, revision).await?;
        let readable_keys = self.count_keys(cluster, &readable.ranges_under(prefix), revision).await?;
        let omitted = readable_keys.saturating_sub(keys);
        ensure_omission_was_chosen(query.reveal, omitted)?;
        let header = self.header(cluster, query.format, revision).await?;
        let draft =
            AuditDraft::by(permit.actor(), "key.export", &self.audit.format_key_object(cluster, &query.prefix).await?);
        let masked_note = if reveal && exported != &unmasked { ", with masked values" } else { "" };
        let key_count = plural::pluralize(keys, "key");
        let detail = format!("{key_count} at revision {revision}, {}{masked_note}", query.format.as_str());
        self.audit.record(draft.detail(&detail)).await?;
        let (parts, receiver) = mpsc::channel(BUFFERED_PARTS);
        let (service, source_cluster, format) = (self.clone(), cluster.clone(), query.format);
        let stop = self.stop.clone();
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.write_parts(&source_cluster, format, header, (reader, first_page), &parts).await
            {
                // Sending fails only if the consumer has disconnected, which needs no handling.
                let _ = parts.send(Err(error)).await;
            }
        }));
        Ok(Export {
            revision: JsonU64(revision),
            keys: JsonU64(keys),
            omitted: JsonU64(omitted),
            parts: ReceiverStream::new(receiver),
        })
    }

    async fn write_parts(
        &self,
        cluster: &ClusterId,
        format: FileFormat,
        header: EtcdctlHeader,
        (mut reader, first_page): (RangeReader, RangeReply),
        parts: &mpsc::Sender<io::Result<Vec<u8>>>,
    ) -> io::Result<()> {
        let mut writer = KeyFileWriter::new(Vec::new(), format, header).map_err(into_io_error)?;
        let mut page = first_page;
        loop {
            for pair in page.pairs {
                writer.write_record(&KeyRecord::from(pair)).map_err(into_io_error)?;
            }
            if parts.send(Ok(std::mem::take(writer.output_mut()))).await.is_err() {
                return Ok(());
            }
            if reader.is_done() {
                let trailer = writer.finish().map_err(into_io_error)?;
                let _ = parts.send(Ok(trailer)).await;
                return Ok(());
            }
            let result = self
                .read_with_failover(cluster, async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await)
                .await;
            page = result.map_err(io::Error::other)?;
            reader.advance(&page);
        }
    }

    pub(super) async fn count_keys(
        &self,
        cluster: &ClusterId,
        ranges: &[KeyRange],
        revision: u64,
    ) -> Result<u64, CoreError> {
        let mut total = 0;
        for (from, end) in ranges {
            let range = Range {
                from: from.clone(),
                end: end.clone().map_or(RangeEnd::Last, RangeEnd::Before),
                revision: i64::try_from(revision).unwrap_or_default(),
                count_only: true,
                ..Range::default()
            };
            total += self
                .read_with_failover(cluster, async |client| client.range(&range, REQUEST_TIMEOUT).await)
                .await?
                .count;
        }
        Ok(total)
    }

    async fn header(&self, cluster: &ClusterId, format: FileFormat, revision: u64) -> Result<EtcdctlHeader, CoreError> {
        if format != FileFormat::Etcdctl {
            return Ok(EtcdctlHeader::default());
        }
        let client = self.key_client(cluster).await?;
        let status = client.member().status(REQUEST_TIMEOUT).await.map_err(etcd_error_to_problem)?;
        let (member_id, raft_term) = (status.member_id.0, status.status.raft_term.0);
        Ok(EtcdctlHeader { cluster_id: status.cluster_id, member_id, revision, raft_term })
    }
}

/// A file without its masked keys looks complete, so only a caller who asked for such a file gets it.
pub(super) fn ensure_omission_was_chosen(reveal: Option<bool>, masked_keys: u64) -> Result<(), Problem> {
    if reveal.is_some() || masked_keys == 0 {
        return Ok(());
    }
    let message = format!(
        "The file would lack {}. Set reveal=true to include masked keys, or reveal=false to omit them",
        plural::pluralize(masked_keys, "masked key")
    );
    Err(Problem::field("reveal", message))
}

fn into_io_error(ExportError::Io(error): ExportError) -> io::Error {
    error
}

/// Returns the permit's cluster, after checking that the permit is for the requested prefix.
pub(super) fn permitted_cluster<'a>(
    permit: &'a Permit<act::ReadValues>,
    requested: &Key,
) -> Result<&'a ClusterId, CoreError> {
    match permit.scope() {
        Scope::Keys(cluster, prefix) if *prefix == requested.0 => Ok(cluster),
        _ => Err(CoreError::internal("the permit is for a different prefix")),
    }
}
