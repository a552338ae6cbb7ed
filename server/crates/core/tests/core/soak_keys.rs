//! Exports a million keys from a real etcd, uploads the file again and previews the whole import.

use crate::support::Fixture;
use crate::support::keys::export_query;
use futures::future::join_all;
use quorate_core::act;
use quorate_core::keys::FileFormat;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportMode, PreviewQuery};
use quorate_etcd::{GuardedTxn, PutLease, Write};
use quorate_testkit::etcd::SETTLE_TIMEOUT;

const KEY_COUNT: usize = 1_000_000;
/// Keys per transaction. `WRITERS` transactions run concurrently.
const KEYS_PER_TXN: usize = 100;
const WRITERS: usize = 16;

/// Writes `KEY_COUNT` keys of 40 bytes, with values of 100 bytes.
async fn write_test_keys(fixture: &Fixture) {
    let writer = async |writer_index: usize| {
        let client = fixture.etcd.client(0);
        for start in (writer_index * KEYS_PER_TXN..KEY_COUNT).step_by(KEYS_PER_TXN * WRITERS) {
            let put = |n: usize| Write::Put {
                key: format!("/million/{:04}/{n:026}", n / 1000).into_bytes(),
                value: format!("{n:0100}").into_bytes(),
                lease: PutLease::None,
            };
            let writes = (start..KEY_COUNT.min(start + KEYS_PER_TXN)).map(put).collect();
            client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, SETTLE_TIMEOUT).await.unwrap();
        }
    };
    join_all((0..WRITERS).map(writer)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn million_keys_exported_in_etcdctl_format_are_unchanged_in_the_import_preview() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    write_test_keys(&fixture).await;
    let read_permit = fixture.key_permit::<act::ReadValues>("").await;
    let write_permit = fixture.permit::<act::WriteKeys>().await;
    // This format produces a single line of 260 MiB.
    let query = export_query("", FileFormat::Etcdctl);
    let export = fixture.console.keys.export_keys(&read_permit, &query).await.unwrap();
    assert_eq!(export.keys, JsonU64(KEY_COUNT as u64));
    let file =
        fixture.console.keys.store_key_file(&write_permit, "all", Default::default(), export.parts).await.unwrap();
    assert_eq!(file.keys, JsonU64(KEY_COUNT as u64));
    let mut query = PreviewQuery { mode: ImportMode::Overwrite, ..PreviewQuery::default() };
    let (mut examined, mut same, mut pages) = (0, 0, 0);
    loop {
        let preview = fixture.console.keys.preview_import(&write_permit, &file.id, &query).await.unwrap();
        (examined, same, pages) = (examined + preview.scanned.0, same + preview.same.0, pages + 1);
        query.from = preview.next;
        if query.from.is_none() {
            break;
        }
    }
    assert_eq!((examined, same), (KEY_COUNT as u64, KEY_COUNT as u64));
    assert!(pages > 1, "a large preview is split into pages");
}
