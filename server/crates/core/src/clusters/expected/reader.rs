//! Decides which members a comparison reads, and when it lists all keys.

use super::reading;
use quorate_domain::clusters::expected::{DataReading, Expected, Observed};
use quorate_etcd::pager::KeyRange;
use quorate_etcd::{EtcdError, MemberClient};
use std::time::Duration;
use tokio::time::Instant;

/// The pause after a census, so that a member lists 20 keys per second on average.
const CENSUS_PAUSE_PER_KEY: Duration = Duration::from_millis(50);
/// Listing this many keys costs no more than looking up the witnesses.
const FEW_KEYS: u64 = 100;

#[derive(Default)]
pub(super) struct DataReader {
    census_at: Option<Instant>,
    readable: Option<Vec<KeyRange>>,
}

#[quorate_macros::boxed_futures]
impl DataReader {
    pub fn postpone_census(&mut self) {
        self.census_at = Some(Instant::now());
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
    ) -> Option<DataReading> {
        let listed = known.data.as_ref().map_or(0, |data| data.listed);
        let pause = CENSUS_PAUSE_PER_KEY * u32::try_from(listed).unwrap_or(u32::MAX);
        let is_census_due = listed < FEW_KEYS || (is_routine && self.census_at.is_none_or(|at| at.elapsed() >= pause));

        // The reading must suit the record as it is after the console's own changes.
        let (base, knew_permissions) = (known.compare(&observed), self.readable.is_some());
        let mut last = None;
        for client in &voters {
            let reading = match self.read_member(client, &base, is_census_due).await {
                Ok(reading) => reading?,
                Err(error) => {
                    tracing::debug!(cluster = observed.view.name, %error, "cannot compare the keys with their record");
                    self.readable.take_if(|_| error.is_denied());
                    if error.is_denied() && !knew_permissions {
                        // The record has keys that the console's etcd user may no longer read.
                        (known.data, known.patroni) = Default::default();
                    }
                    return None;
                }
            };

            let loss = known.compare(&Observed { data: Some(&reading), ..observed }).data_loss;
            if loss.is_none() || loss == known.data_loss {
                return Some(reading);
            }
            last = Some(reading);
        }
        last
    }

    async fn read_member(
        &mut self,
        client: &MemberClient,
        expected: &Expected,
        is_census_due: bool,
    ) -> Result<Option<DataReading>, EtcdError> {
        if self.readable.as_ref().is_none_or(Vec::is_empty) {
            self.readable = Some(reading::readable_ranges(client).await?);
        }
        let Some(readable @ [_, ..]) = self.readable.as_deref() else { return Ok(None) };

        let result = reading::read(client, expected, readable, is_census_due).await;
        if is_census_due || result.as_ref().is_ok_and(|reading| reading.census.is_some()) {
            self.postpone_census();
        }
        result.map(Some)
    }
}
