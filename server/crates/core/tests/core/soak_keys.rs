//! A million keys as a file, by a whole console over a real etcd: what it exports, it takes back and looks through to its end.

use crate::bulk_stage::Stage;
use futures::future::join_all;
use quorate_core::{
    Actor, act,
    keys::{ExportQuery, FileFormat},
};
use quorate_domain::{
    keys::{ImportMode, Key, PreviewQuery},
    wide::Wide,
};
use quorate_etcd::{Change, PutLease, Write};
use quorate_testkit::etcd::PATIENCE;

const KEYS: usize = 1_000_000;
/// Keys of one transaction, and transactions that are under way at once.
const BATCH: usize = 100;
const WRITERS: usize = 16;

/// Writes them: 40 bytes each, with values of 100.
async fn fill(stage: &Stage) {
    let writer = async |first: usize| {
        let client = stage.etcd.client(0);
        for begin in (first * BATCH..KEYS).step_by(BATCH * WRITERS) {
            let put = |n: usize| Write::Put {
                key: format!("/million/{:04}/{n:026}", n / 1000).into_bytes(),
                value: format!("{n:0100}").into_bytes(),
                lease: PutLease::None,
            };
            let writes = (begin..KEYS.min(begin + BATCH)).map(put).collect();
            client.change(&Change { seen: Vec::new(), writes }, PATIENCE).await.expect("written");
        }
    };
    join_all((0..WRITERS).map(writer)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_million_keys_come_back_from_the_largest_format() {
    let stage = Stage::raise().await;
    fill(&stage).await;
    let read = stage.permit::<act::ReadValues>(&Actor::cli(), stage.keys("")).await;
    let write = stage.permit::<act::WriteKeys>(&Actor::cli(), stage.cluster()).await;
    // One line of 260 MiB.
    let format = FileFormat::Etcdctl;
    let query = ExportQuery { prefix: Key::default(), exact: false, revision: None, format, reveal: false };
    let export = stage.console.keys.export_keys(&read, &query).await.expect("an export");
    assert_eq!(export.keys, Wide(KEYS as u64));
    let file = stage.console.keys.keep_key_file(&write, "all", Default::default(), export.parts).await.expect("kept");
    assert_eq!(file.keys, Wide(KEYS as u64));
    let mut query = PreviewQuery { mode: ImportMode::Overwrite, ..PreviewQuery::default() };
    let (mut looked, mut same, mut answers) = (0, 0, 0);
    loop {
        let told = stage.console.keys.preview_import(&write, &file.id, &query).await.expect("a preview");
        (looked, same, answers) = (looked + told.looked.0, same + told.same.0, answers + 1);
        query.from = told.next;
        if query.from.is_none() {
            break;
        }
    }
    assert_eq!((looked, same), (KEYS as u64, KEYS as u64));
    assert!(answers > 1, "no answer takes so long that it would be given up");
}
