//! Exports keys as files, in the formats of `quorate_keys::files`.
//!
//! An export is read at a single revision, which the response reports. The caller must choose whether to include masked
//! keys. An export that cannot be completed ends with an error.

use super::browse::ranges_outside;
use super::client::etcd_error_to_problem;
use crate::audit::{AuditDraft, FileParts, PartSender};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::{Action, ClusterId, Problem, Scope, plural};
use quorate_etcd::{Range, RangeEnd, RangeReply};
use quorate_keys::files::{EtcdctlHeader, ExportError, FileFormat, KeyFileWriter, KeyRecord};
use quorate_keys::{KeyRange, RangeReader, VisibleKeys};
use std::io;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The most characters of the cluster's name, and of the prefix, in a file name.
const MAX_NAME_PART: usize = 64;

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
    /// Whether a prefix without keys gives an empty file instead of an error.
    pub allow_empty: bool,
}

pub struct Export {
    /// Safe in a header, a shell and a file system.
    pub file_name: String,
    pub revision: JsonU64,
    pub keys: JsonU64,
    /// The number of keys that were omitted because their values are masked.
    pub omitted: JsonU64,
    /// What the file lacks; empty if it has every key under the prefix.
    pub notice: String,
    pub parts: FileParts,
}

/// The keys of an export, counted at the revision of its first page.
struct Selection {
    reader: RangeReader,
    first_page: RangeReply,
    /// The masks that ranges cannot express, and that each page needs.
    masks: Option<KeySettings>,
    keys: u64,
    omitted: u64,
    has_masked_values: bool,
    notice: String,
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Fails if an export could not start, and otherwise returns its notice. Returns no value, so it is not audited.
    pub async fn check_export(
        &self,
        permit: &Permit<act::ReadValues>,
        query: &ExportQuery,
    ) -> Result<String, CoreError> {
        Ok(self.select_keys(permit, query).await?.notice)
    }

    async fn select_keys(&self, permit: &Permit<act::ReadValues>, query: &ExportQuery) -> Result<Selection, CoreError> {
        let cluster = permitted_cluster(permit, &query.prefix)?;
        let settings = self.load_key_settings(cluster).await?;
        let mut readable = self.permitted_keys(permit.actor(), cluster, Action::ReadValues).await?;
        let prefix = query.prefix.as_bytes();
        let is_restricted = readable.ranges_under(prefix) != VisibleKeys::all().ranges_under(prefix);
        if query.exact {
            readable = readable.intersect(&VisibleKeys::from_ranges([(query.prefix.0.clone(), RangeEnd::Single)]));
        }
        let unmasked = readable.intersect(&VisibleKeys::from_ranges(ranges_outside(&settings.masked)));
        let reveal = query.reveal == Some(true);
        let exported = if reveal { &readable } else { &unmasked };
        let ranges = exported.ranges_under(prefix);
        let mut reader = RangeReader::new(ranges.clone(), query.revision.map(|revision| revision.0), false);
        let first_page =
            self.read_with_failover(cluster, async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await).await?;
        reader.advance(&first_page);
        let revision = reader.revision();
        let hides_secrets = !reveal && settings.masks_secrets();
        let is_hidden = |key: &[u8]| hides_secrets && settings.masks(key);
        let hidden = if reader.is_done() || !hides_secrets {
            first_page.pairs.iter().filter(|pair| is_hidden(&pair.key)).count() as u64
        } else {
            self.count_matching_keys(cluster, ranges.clone(), Some(revision), &is_hidden).await?
        };
        let keys = self.count_keys(cluster, &ranges, revision).await? - hidden;
        let readable_keys = self.count_keys(cluster, &readable.ranges_under(prefix), revision).await?;
        let omitted = readable_keys.saturating_sub(keys);
        ensure_omission_was_chosen(query.reveal, omitted)?;
        if readable_keys == 0 && !prefix.is_empty() && !query.allow_empty {
            let which = if is_restricted { "that the console's etcd user may read " } else { "" };
            let message =
                format!("Nothing to export: no key {which}starts with {}. Check the prefix", query.prefix.label());
            return Err(Problem::field("prefix", message).into());
        }

        let (has_masked_values, notice) = (reveal && exported != &unmasked, notice(omitted, is_restricted));
        let masks = hides_secrets.then_some(settings);
        Ok(Selection { reader, first_page, masks, keys, omitted, has_masked_values, notice })
    }

    /// Starts exporting the keys under the permit's prefix. Further pages are read as the stream is consumed. Fails
    /// with `Conflict` for a compacted revision.
    pub async fn export_keys(
        &self,
        permit: &Permit<act::ReadValues>,
        query: &ExportQuery,
    ) -> Result<Export, CoreError> {
        let (cluster, prefix) = (permitted_cluster(permit, &query.prefix)?, query.prefix.as_bytes());
        let Selection { reader, first_page, masks, keys, omitted, has_masked_values, notice } =
            self.select_keys(permit, query).await?;
        let is_hidden = move |key: &[u8]| masks.as_ref().is_some_and(|settings| settings.masks(key));
        let revision = reader.revision();
        let header = self.header(cluster, query.format, revision).await?;
        let file_name = file_name(&self.audit.format_cluster_object(cluster).await?, prefix, revision, query.format);
        let draft =
            AuditDraft::by(permit.actor(), "key.export", &self.audit.format_key_object(cluster, &query.prefix).await?);
        let masked_note = match omitted {
            0 if has_masked_values => ", with masked values".to_owned(),
            0 => String::new(),
            _ => format!(", without {}", plural::pluralize(omitted, "masked key")),
        };
        let key_count = plural::pluralize(keys, "key");
        let detail = format!("{key_count} at revision {revision}, {}{masked_note}", query.format.as_str());
        let draft = draft.detail(&detail);
        self.audit.record_transfer_start(&draft).await?;

        let (service, cluster, format) = (self.clone(), cluster.clone(), query.format);
        let parts = self.audit.generate_file(draft, move |parts| async move {
            let writer = KeyFileWriter::new(Vec::new(), format, header).map_err(into_io_error)?.with_total(keys);
            service.write_parts(&cluster, writer, keys, (reader, first_page), &is_hidden, &parts).await
        });
        Ok(Export {
            file_name,
            revision: JsonU64(revision),
            keys: JsonU64(keys),
            omitted: JsonU64(omitted),
            notice,
            parts,
        })
    }

    /// Writes the `keys` keys of the reader's revision. After a compaction, it reads the latest revision instead, and
    /// skips what was written since. The file is then still exact if no key is missing.
    async fn write_parts(
        &self,
        cluster: &ClusterId,
        mut writer: KeyFileWriter<Vec<u8>>,
        keys: u64,
        (mut reader, mut page): (RangeReader, RangeReply),
        is_hidden: &(dyn Fn(&[u8]) -> bool + Sync),
        parts: &PartSender,
    ) -> io::Result<()> {
        let revision = reader.revision();
        loop {
            page.pairs.retain(|pair| pair.mod_revision.cast_unsigned() <= revision && !is_hidden(&pair.key));
            for pair in page.pairs {
                writer.write_record(&KeyRecord::from(pair)).map_err(into_io_error)?;
            }
            parts.send(std::mem::take(writer.output_mut())).await?;
            if reader.is_done() {
                break;
            }

            page = loop {
                let request = async |client| reader.fetch_page(&client, REQUEST_TIMEOUT).await;
                let result = self.try_read_with_failover(cluster, request).await;
                match result {
                    Err(error) if error.is_compacted() => reader.switch_to_latest(),
                    result => break result.map_err(|error| io::Error::other(CoreError::from(error)))?,
                }
            };
            reader.advance(&page);
        }

        if writer.records_written() != keys {
            let changed = plural::pluralize(keys.abs_diff(writer.records_written()), "key");
            return Err(io::Error::other(format!(
                "revision {revision} was compacted during the export, and {changed} had changed; export again, or \
                 export from an opened snapshot"
            )));
        }
        parts.send(writer.finish().map_err(into_io_error)?).await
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

/// Names an export, such as `orders-service-pg-rev19204.ndjson`. Only ASCII letters and digits of the names are kept.
fn file_name(cluster: &str, prefix: &[u8], revision: u64, format: FileFormat) -> String {
    let mut name = String::new();
    for part in [cluster.as_bytes(), prefix] {
        let part = &part[..part.len().min(MAX_NAME_PART)];
        for word in part.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
            name.push_str(&String::from_utf8_lossy(word));
            name.push('-');
        }
    }
    format!("{name}rev{revision}.{}", format.extension())
}

fn notice(masked_keys: u64, is_restricted: bool) -> String {
    let masked = (masked_keys > 0).then(|| format!("The file lacks {}.", plural::pluralize(masked_keys, "masked key")));
    let unreadable = is_restricted.then(|| "The file lacks the keys that the console's etcd user may not read.".into());
    Vec::from_iter(masked.into_iter().chain(unreadable)).join(" ")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_has_the_cluster_the_prefix_and_the_revision_but_no_special_character() {
        let name = |prefix: &[u8]| file_name("pg-prod", prefix, 7, FileFormat::Ndjson);
        assert_eq!(name(b"/service/main/"), "pg-prod-service-main-rev7.ndjson");
        assert_eq!(name(b""), "pg-prod-rev7.ndjson");
        assert_eq!(name(b"/../\"; x=\r\n$(y)\xff"), "pg-prod-x-y-rev7.ndjson");
        assert!(name(&[b'x'; 4096]).len() < 100);
    }
}
