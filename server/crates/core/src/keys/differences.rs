//! Compares the source of a copy or an import with its target, for the reader of a plan. The reader's key rules and the
//! masks of both clusters apply.

use super::rules::may_access_key;
use super::run_blocking;
use crate::actor::Actor;
use crate::error::CoreError;
use crate::keys::Keys;
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{CopyKeysParams, ImportAction, Key, PlanDifferences, PlannedChange};
use quorate_domain::operations::OperationParams;
use quorate_domain::{Action, ClusterId, KeyFileId, Problem};
use quorate_etcd::Pair;
use quorate_keys::bulk::{self, ImportRules};
use quorate_keys::files::KeyRecord;
use quorate_keys::{RangeReader, diff};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for each side, checked between requests.
const MAX_SCAN_TIME: Duration = Duration::from_secs(5);
const MAX_TARGET_KEYS: usize = 100_000;
const MAX_TARGET_KEY_BYTES: usize = 16 << 20;
const MAX_LISTED_PER_ACTION: usize = 50;
const MAX_LISTED_ONLY_IN_TARGET: usize = 100;

enum Source<'a> {
    File { id: &'a KeyFileId, parts: Range<u32> },
    Copy { params: &'a CopyKeysParams, reader: RangeReader, settings: KeySettings },
}

impl Source<'_> {
    fn is_done(&self) -> bool {
        match self {
            Self::File { parts, .. } => parts.is_empty(),
            Self::Copy { reader, .. } => reader.is_done(),
        }
    }

    /// Whether `actor` may see the value that the source has for the target's `key`.
    fn shows(&self, actor: &Actor, key: &Key) -> bool {
        let Self::Copy { params, settings, .. } = self else { return true };
        let suffix = key.0.get(params.destination_prefix().0.len()..).unwrap_or_default();
        let original = [params.prefix.as_bytes(), suffix].concat();
        !settings.masks(&original) && may_access_key(actor, Action::ReadValues, &params.from, &original)
    }
}

struct Comparison<'a> {
    service: &'a Keys,
    actor: &'a Actor,
    cluster: &'a ClusterId,
    settings: KeySettings,
    rules: ImportRules,
    source: Source<'a>,
    result: PlanDifferences,
}

fn folder_of(prefix: &Key) -> Key {
    let length = prefix.0.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    Key(prefix.0[..length].to_vec())
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// The caller must have checked that `actor` may plan the operation.
    pub(crate) async fn plan_differences(
        &self,
        actor: &Actor,
        params: &OperationParams,
    ) -> Result<PlanDifferences, CoreError> {
        let rules = |mode, revision: Option<JsonU64>, allow_permanent| ImportRules {
            mode,
            revision: revision.map(|revision| revision.0),
            allow_permanent,
        };
        let (cluster, target_prefix, rules, source) = match params {
            OperationParams::ImportKeys(params) => {
                let stored = self.load_cluster_key_file(&params.cluster, &params.file).await?;
                let source = Source::File { id: &params.file, parts: 0..stored.parts };
                let rules = rules(params.mode, params.revision, params.allow_permanent);
                (&params.cluster, folder_of(&stored.prefix), rules, source)
            }
            OperationParams::CopyKeys(params) => {
                let range = (params.prefix.0.clone(), params.prefix.prefix_end().map(|end| end.0));
                let reader = RangeReader::new(vec![range], params.revision.map(|revision| revision.0), false);
                let source = Source::Copy { params, reader, settings: self.load_key_settings(&params.from).await? };
                let rules = rules(params.mode, params.destination_revision, params.allow_permanent);
                (&params.cluster, params.destination_prefix().clone(), rules, source)
            }
            _ => return Err(Problem::field("kind", "Only copy_keys and import_keys have differences").into()),
        };

        let settings = self.load_key_settings(cluster).await?;
        let result = PlanDifferences { target_prefix, ..PlanDifferences::default() };
        Comparison { service: self, actor, cluster, settings, rules, source, result }.run().await
    }

    async fn next_pairs(&self, cluster: &ClusterId, reader: &mut RangeReader) -> Result<Vec<Pair>, CoreError> {
        let current = &*reader;
        let page =
            self.read_with_failover(cluster, async |client| current.fetch_page(&client, REQUEST_TIMEOUT).await).await?;
        reader.advance(&page);
        Ok(page.pairs)
    }
}

impl Comparison<'_> {
    async fn run(mut self) -> Result<PlanDifferences, CoreError> {
        let mut only_in_target = self.list_target().await?;

        let deadline = Instant::now() + MAX_SCAN_TIME;
        'scan: while !self.source.is_done() {
            for batch in bulk::batches(self.next_records().await?) {
                if Instant::now() >= deadline {
                    // The rest of the source may have any of the remaining keys.
                    only_in_target.clear();
                    self.result.partial = true;
                    break 'scan;
                }
                for record in &batch {
                    only_in_target.remove(record.key.as_bytes());
                }
                self.compare(batch).await?;
            }
        }

        let mut result = self.result;
        let order = [ImportAction::Change, ImportAction::Add, ImportAction::Skip];
        result.changes.sort_by_key(|change| order.iter().position(|action| *action == change.action));
        result.unlisted_only_in_target = JsonU64(only_in_target.len().saturating_sub(MAX_LISTED_ONLY_IN_TARGET) as u64);
        result.only_in_target = only_in_target.into_iter().take(MAX_LISTED_ONLY_IN_TARGET).map(Key).collect();
        Ok(result)
    }

    /// Returns the first keys of the target that the reader may list.
    async fn list_target(&mut self) -> Result<BTreeSet<Vec<u8>>, CoreError> {
        let visible = self.service.listable_keys(self.actor, self.cluster).await?;
        let mut reader = RangeReader::new(visible.ranges_under(self.result.target_prefix.as_bytes()), None, true);
        let (mut keys, mut bytes) = (BTreeSet::new(), 0);

        let deadline = Instant::now() + MAX_SCAN_TIME;
        while !reader.is_done()
            && keys.len() < MAX_TARGET_KEYS
            && bytes < MAX_TARGET_KEY_BYTES
            && Instant::now() < deadline
        {
            for pair in self.service.next_pairs(self.cluster, &mut reader).await? {
                bytes += pair.key.len();
                keys.insert(pair.key);
            }
        }
        self.result.partial = !reader.is_done();
        Ok(keys)
    }

    async fn next_records(&mut self) -> Result<Vec<KeyRecord>, CoreError> {
        let mut records = match &mut self.source {
            Source::File { id, parts } => self.service.read_key_file_part(id, parts.next().unwrap_or_default()).await?,
            Source::Copy { params, reader, .. } => {
                let pairs = self.service.next_pairs(&params.from, reader).await?;
                let (prefix, to) = (&params.prefix, params.destination_prefix());
                pairs.into_iter().map(|pair| bulk::record_with_replaced_prefix(pair, prefix, Some(to))).collect()
            }
        };
        // The plan reports these records.
        records.retain(|record| bulk::invalid_reason(record).is_none());
        Ok(records)
    }

    async fn compare(&mut self, batch: Vec<KeyRecord>) -> Result<(), CoreError> {
        let (records, rules) = (batch.as_slice(), self.rules);
        let request = async |client| bulk::decide_batch(&client, records, rules, REQUEST_TIMEOUT).await;
        let decisions = self.service.read_with_failover(self.cluster, request).await?;

        for (record, decision) in batch.into_iter().zip(decisions) {
            let (KeyRecord { key, value, .. }, action) = (record, decision.action);
            if action == ImportAction::Same {
                continue;
            }
            if self.result.changes.iter().filter(|change| change.action == action).count() == MAX_LISTED_PER_ACTION {
                self.result.unlisted_changes.0 += 1;
                continue;
            }

            let is_shown = !self.settings.masks(key.as_bytes())
                && may_access_key(self.actor, Action::ReadValues, self.cluster, key.as_bytes())
                && self.source.shows(self.actor, &key);
            let mut change = PlannedChange { key, action, diff: None };
            if is_shown {
                let current = match action {
                    ImportAction::Add => None,
                    _ => self.service.pair_at_revision(self.cluster, &change.key, None).await?.0,
                };
                let current = current.map(|pair| pair.value).unwrap_or_default();
                change.diff = Some(run_blocking(move || diff(&current, &value).excerpt()).await?);
            }
            self.result.changes.push(change);
        }
        Ok(())
    }
}
