//! The conversion of a log that was recorded before the default storage was encrypted.

use super::*;
use crate::local_encryption::recipient;

#[tokio::test(flavor = "multi_thread")]
async fn earlier_segments_are_encrypted_and_stay_restorable() {
    let mut fixture = continuous_backup_fixture().await;
    let first = fixture.pitr_put_and_wait("/secret", "one").await;
    fixture.pitr_put_and_wait("/secret", "two").await;
    let originals = segment_files(&fixture.vault_dir());
    let content = std::fs::read(&originals[0]).unwrap();
    assert!(originals.len() == 2 && Segment::from_file(&content).is_ok());

    let _offsite = fixture.add_encrypted_default(recipient()).await;
    // The second run finds an original that a crash has left.
    for _ in 0..2 {
        std::fs::write(&originals[0], &content).unwrap();
        fixture.console.backups.encrypt_earlier_snapshots().await.unwrap();
        let copies: Vec<_> = originals.iter().map(|path| path.with_extension("seg.age")).collect();
        assert_eq!(segment_files(&fixture.vault_dir()), copies);
    }

    fixture.console.stop().await;
    fixture.pitr_start_console().await;
    assert_eq!(fixture.pitr_build(first.0).await.unwrap().revision, Some(JsonU64(first.0)));
}
