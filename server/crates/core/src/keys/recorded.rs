//! Shows a key before and after a range of recorded revisions. The cluster's masks apply.

use super::edit::read::meta_of;
use super::history::logged_pair;
use super::run_blocking;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::backups::continuous::{ChangeRange, RecordedChange};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, ValueView};
use quorate_domain::{Problem, ProblemKind};
use quorate_keys::{diff, forms};
use quorate_revision_log::KeyValue;

fn view(row: KeyValue, revision: u64, masked: bool) -> ValueView {
    let pair = logged_pair(row);
    let view = ValueView::masked(Key(pair.key.clone()), meta_of(&pair), JsonU64(revision));
    if masked { view } else { forms::render(view, &pair.value, None, false) }
}

fn value(row: Option<&KeyValue>) -> &[u8] {
    row.map(|row| row.value.as_slice()).unwrap_or_default()
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// A masked value is returned only with `reveal`, which is audited.
    pub async fn recorded_change(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        range: &ChangeRange,
        key: &Key,
        reveal: bool,
    ) -> Result<RecordedChange, CoreError> {
        let (cluster, from, to) = (permit.cluster()?, range.from_revision.0, range.to_revision.0);
        let Some(changed) = self.backups.changed_key(cluster, range, key.clone()).await? else {
            let title = format!("Revisions {from} to {to} did not change the key {key}");
            return Err(Problem::new(ProblemKind::NotFound, title).into());
        };
        let has_mask = self.load_key_settings(cluster).await?.masks(key.as_bytes());
        if has_mask && reveal {
            let object = self.audit.format_key_object(cluster, key).await?;
            self.audit.record(AuditDraft::by(permit.actor(), "key.reveal", &object)).await?;
        }
        let masked = has_mask && !reveal;
        run_blocking(move || RecordedChange {
            diff: (!masked).then(|| diff(value(changed.before.as_ref()), value(changed.after.as_ref()))),
            before: changed.before.map(|row| view(row, from - 1, masked)),
            after: changed.after.map(|row| view(row, to, masked)),
        })
        .await
    }
}
