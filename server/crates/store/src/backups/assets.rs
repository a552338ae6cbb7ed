//! Fingerprints of the rows that could not be recreated. They show what a console backup lacks, whichever code or
//! process made the change.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store};
use quorate_domain::Timestamp;
use quorate_rules::backups::console_backup::ActivityMark;
use quorate_rules::backups::protection::Asset;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Each query omits the columns that change in normal use. The end of an encrypted value is its authentication tag.
const QUERIES: [(Asset, &str); 6] = [
    (Asset::CaKey, "SELECT hex(substr(sealed, -8)) AS text FROM cluster_certificates WHERE name NOT LIKE 'member:%'"),
    (
        Asset::Credential,
        "SELECT hex(substr(sealed, -8)) AS text FROM secrets
         UNION ALL SELECT hex(substr(sealed, -8)) FROM sealed_settings
         UNION ALL SELECT hex(substr(sealed, -8)) FROM second_factors WHERE confirmed_at IS NOT NULL
         UNION ALL SELECT hex(substr(sealed, -8)) FROM cluster_certificates WHERE name LIKE 'member:%'
         UNION ALL SELECT id FROM tokens WHERE revoked_at IS NULL",
    ),
    (
        Asset::Cluster,
        "SELECT json_array(id, scheme, reach, version, token, access,
            (SELECT json_group_array(json_array(host, peer_url)) FROM cluster_members WHERE cluster = clusters.id),
            (SELECT json_group_array(given) FROM snapshot_schedules WHERE cluster = clusters.id)) AS text
         FROM clusters",
    ),
    (Asset::Host, "SELECT json_array(id, address, port, login, jump, login_key) AS text FROM hosts"),
    (Asset::Storage, "SELECT json_array(id, place, recipient) AS text FROM vaults"),
    (
        Asset::User,
        "SELECT json_array(id, role, state, password_hash,
            (SELECT json_group_array(cluster || role) FROM cluster_roles WHERE user = users.id)) AS text
         FROM users",
    ),
];

#[quorate_macros::boxed_futures]
impl Store {
    /// Omits the actions of `own_actor`, because each backup would otherwise cause the next one.
    pub async fn activity_mark(&self, own_actor: &str, now: Timestamp) -> Result<ActivityMark> {
        // Operations are never deleted, and only the unfinished ones have an index.
        let query = sqlx::query(
            "SELECT (SELECT COALESCE(MAX(seq), 0) FROM operations)
                    - (SELECT COUNT(*) FROM operations WHERE state NOT IN ('done', 'unwound', 'handed_over')) AS ended,
                COALESCE((SELECT seq FROM audit WHERE actor <> ? AND outcome = 'ok' ORDER BY seq DESC LIMIT 1), 0) AS seq",
        );
        let Some(row) = self.reader().optional(query.bind(own_actor), "checking for changes").await? else {
            return Ok(ActivityMark::default());
        };
        Ok(ActivityMark { at_millis: now.0, ended_operations: row.cell("ended")?, last_user_action: row.cell("seq")? })
    }

    /// The type of each asset, by its fingerprint.
    pub async fn assets(&self) -> Result<BTreeMap<String, Asset>> {
        let mut assets = BTreeMap::new();
        for (asset, sql) in QUERIES {
            for row in self.reader().all(sqlx::query(sql), "checking for changes").await? {
                assets.insert(hex::encode(&Sha256::digest(row.cell::<String>("text")?)[..8]), asset);
            }
        }
        Ok(assets)
    }
}
