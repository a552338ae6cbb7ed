//! Exports that overlap with a compaction or a shutdown, and imports of truncated exports.

use crate::support::keys::export_query;
use crate::support::{Fixture, assert_field_error, expect_problem};
use futures::{StreamExt, TryStreamExt};
use quorate_core::Actor;
use quorate_core::audit::FileParts;
use quorate_core::keys::FileFormat;
use quorate_domain::audit::{AuditEvent, AuditOutcome};
use quorate_etcd::{GuardedTxn, PutLease, Write};
use quorate_testkit::etcd::SETTLE_TIMEOUT;

/// More keys than an export reads ahead of its client.
const KEY_COUNT: usize = 3000;
const LAST_KEY: &str = "/many/2999";

impl Fixture {
    async fn with_many_keys() -> Self {
        let fixture = Self::with_system_clock(1, |_| {}).await;
        for start in (0..KEY_COUNT).step_by(100) {
            let put = |n| Write::Put {
                key: format!("/many/{n:04}").into_bytes(),
                value: b"v".to_vec(),
                lease: PutLease::None,
            };
            let txn = GuardedTxn { guards: Vec::new(), writes: (start..start + 100).map(put).collect() };
            fixture.etcd.client(0).guarded_txn(&txn, SETTLE_TIMEOUT).await.unwrap();
        }
        fixture
    }

    async fn start_export(&self, format: FileFormat) -> FileParts {
        let permit = self.key_permit("/many/").await;
        self.console.keys.export_keys(&permit, &export_query("/many/", format)).await.unwrap().parts
    }

    async fn last_export_record(&self) -> AuditEvent {
        self.audit_events(&Actor::cli()).await.into_iter().find(|event| event.action == "key.export").unwrap()
    }

    async fn assert_export_fails(&self, parts: FileParts, reason: &str) {
        let error = parts.collect::<Vec<_>>().await.pop().unwrap().unwrap_err();
        let record = self.last_export_record().await;
        assert!(record.outcome == AuditOutcome::Failed && record.detail.contains(reason), "{error}: {record:?}");
    }
}

async fn read_text(parts: FileParts) -> String {
    String::from_utf8(parts.try_concat().await.unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn export_outlasts_a_compaction_if_its_remaining_keys_are_unchanged() {
    let fixture = Fixture::with_many_keys().await;
    let expected = read_text(fixture.start_export(FileFormat::Ndjson).await).await;

    let parts = fixture.start_export(FileFormat::Ndjson).await;
    fixture.put("/many/0000", "changed after it was read").await;
    fixture.put("/many/2998-new", "created after the export began").await;
    fixture.compact(fixture.revision().await).await;
    assert!(read_text(parts).await == expected);
    assert_eq!(fixture.last_export_record().await.outcome, AuditOutcome::Ok);
}

#[tokio::test(flavor = "multi_thread")]
async fn export_fails_if_it_cannot_be_completed() {
    let fixture = Fixture::with_many_keys().await;
    for deletes in [false, true] {
        let parts = fixture.start_export(FileFormat::Ndjson).await;
        let revision = fixture.write(LAST_KEY, &format!("changed, {deletes}")).await;
        if deletes {
            fixture.delete(LAST_KEY, revision).await;
        }
        fixture.compact(fixture.revision().await).await;
        fixture.assert_export_fails(parts, "compacted").await;
    }

    let parts = fixture.start_export(FileFormat::Ndjson).await;
    fixture.console.stop().await;
    fixture.assert_export_fails(parts, "shutting down").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn export_that_is_cut_between_two_records_is_not_imported() {
    let fixture = Fixture::with_many_keys().await;
    for format in FileFormat::ALL {
        let (name, text) =
            (format!("keys.{}", format.extension()), read_text(fixture.start_export(format).await).await);
        let stored = fixture.store_key_file(&name, &text).await.unwrap();
        assert!(stored.parsed.as_ref().is_some_and(|report| report.warnings.is_empty()), "{stored:?}");

        let last_record = text.rfind(if format == FileFormat::Yaml { "- key" } else { "{\"key\"" }).unwrap();
        let problem = expect_problem(fixture.store_key_file(&name, &text[..last_record]).await);
        let is_json = matches!(format, FileFormat::Json | FileFormat::Etcdctl);
        assert_field_error(&problem, "file", if is_json { "invalid JSON" } else { "2999 of" });

        let download = fixture.console.keys.download_key_file(&fixture.permit().await, &stored.id, None).await;
        let text = read_text(download.unwrap().parts).await;
        let problem = expect_problem(fixture.store_key_file("", &text[..text.rfind("{\"key\"").unwrap()]).await);
        assert_field_error(&problem, "file", "2999 of");
    }
}
