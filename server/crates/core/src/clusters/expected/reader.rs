//! Decides which members a comparison reads, and when it lists all keys.

use super::leased::LeasedRanges;
use super::reading;
use super::v2_patroni::V2Patroni;
use quorate_domain::Timestamp;
use quorate_etcd::pager::KeyRange;
use quorate_etcd::{EtcdError, MemberClient};
use quorate_rules::clusters::expected::{DataReading, Expected, KeyCount, Observed};
use std::time::Duration;
use tokio::time::Instant;

/// The pause after a key count, so that a member lists 200 keys per second on average.
const KEY_COUNT_PAUSE_PER_KEY: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// This many keys are listed in each comparison.
const FEW_KEYS: u64 = 1000;

#[derive(Default)]
pub(super) struct DataReader {
    key_count_at: Option<Instant>,
    /// The revision at which the last complete key count began.
    key_count_revision: Option<u64>,
    /// Why the last complete key count has failed. The sampled keys alone would never show a new folder.
    pub key_count_error: Option<String>,
    readable: Option<Vec<KeyRange>>,
    leased: LeasedRanges,
    v2_patroni: V2Patroni,
}

#[quorate_macros::boxed_futures]
impl DataReader {
    pub fn postpone_key_count(&mut self) {
        self.key_count_at = Some(Instant::now());
    }

    /// Whether a complete key count has seen the keys of `reading`.
    pub fn has_listed(&self, reading: &DataReading) -> bool {
        self.key_count_revision == Some(reading.revision)
    }

    /// Whether the console's etcd user may read no key at all.
    pub fn is_denied(&self) -> bool {
        self.readable.as_ref().is_some_and(Vec::is_empty)
    }

    /// Reads one voter. A new loss needs all of `voters`, because one member alone can have damaged data.
    pub async fn read(
        &mut self,
        voters: Vec<MemberClient>,
        known: &mut Expected,
        observed: Observed<'_>,
        is_routine: bool,
    ) -> Result<Option<DataReading>, EtcdError> {
        let listed = known.data.as_ref().map_or(0, |data| data.listed);
        let pause = KEY_COUNT_PAUSE_PER_KEY * u32::try_from(listed).unwrap_or(u32::MAX);
        let pause = if self.key_count_error.is_some() { pause.min(RETRY_PAUSE) } else { pause };
        let is_key_count_due =
            listed <= FEW_KEYS || (is_routine && self.key_count_at.is_none_or(|at| at.elapsed() >= pause));

        // The reading must suit the record as it is after the console's own changes.
        let (base, knew_permissions) = (known.compare(&observed), self.readable.is_some());
        let mut last = None;
        for client in &voters {
            let reading = match self.read_member(client, &base, is_key_count_due, observed.now).await {
                Ok(Some(reading)) => reading,
                Ok(None) => return Ok(None),
                Err(error) => {
                    tracing::debug!(cluster = observed.view.name, %error, "cannot compare the keys with their record");
                    self.readable.take_if(|_| error.is_denied());
                    if error.is_denied() && !knew_permissions {
                        // The record has keys that the console's etcd user may no longer read.
                        known.forget_keys();
                    }
                    return Err(error);
                }
            };

            if !known.compare(&Observed { data: Some(&reading), ..observed }).has_loss_since(known) {
                return Ok(Some(reading));
            }
            last = Some(reading);
        }
        Ok(last)
    }

    async fn read_member(
        &mut self,
        client: &MemberClient,
        expected: &Expected,
        is_key_count_due: bool,
        now: Timestamp,
    ) -> Result<Option<DataReading>, EtcdError> {
        if self.readable.as_ref().is_none_or(Vec::is_empty) {
            self.readable = Some(reading::readable_ranges(client).await?);
        }
        let Some(readable @ [_, ..]) = self.readable.as_deref() else { return Ok(None) };

        let (leased, v2_patroni) = (&mut self.leased, &mut self.v2_patroni);
        let result = reading::read(client, expected, readable, leased, v2_patroni, is_key_count_due, now).await;
        let listed =
            result.as_ref().ok().filter(|reading| reading.key_count.as_ref().is_some_and(KeyCount::is_complete));
        if is_key_count_due || listed.is_some() {
            self.key_count_revision = listed.map(|reading| reading.revision);
            self.key_count_error = result.as_ref().err().map(ToString::to_string);
            self.postpone_key_count();
        }
        result.map(Some)
    }
}
