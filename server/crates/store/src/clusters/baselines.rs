//! The recorded state of members. A record no longer applies once its member has another host or data directory.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, Tx};
use quorate_domain::HostId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_rules::monitoring::baseline::{Baseline, Moment};

fn bind_key(query: Query, member: &ClusterMemberRecord, moment: Moment) -> Query {
    let host = member.host.as_ref().map(HostId::as_str);
    query.bind(host).bind(member.name.as_str()).bind(member.data_dir.as_str()).bind(moment == Moment::BeforeBoot)
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn baseline(&self, member: &ClusterMemberRecord, moment: Moment) -> Result<Option<Baseline>> {
        let query = sqlx::query(
            "SELECT baseline FROM member_baselines WHERE host = ? AND name = ? AND data_dir = ? AND before_boot = ?",
        );
        let row = self.reader().optional(bind_key(query, member, moment), "reading a member's baseline").await?;
        row.map(|row| row.json("baseline")).transpose()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores nothing if the member has left the inventory.
    pub async fn set_baseline(
        &mut self,
        member: &ClusterMemberRecord,
        moment: Moment,
        baseline: &Baseline,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT OR REPLACE INTO member_baselines (host, name, data_dir, before_boot, cluster, baseline)
             SELECT host, name, data_dir, ?4, cluster, ?5 FROM cluster_members
             WHERE host = ?1 AND name = ?2 AND data_dir = ?3",
        );
        let query = bind_key(query, member, moment).bind(cells::json("baseline", baseline)?);
        self.execute(query, "recording a member's baseline").await?;
        Ok(())
    }
}
