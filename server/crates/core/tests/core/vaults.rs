//! Backup storage locations must not overlap.

use crate::support::Fixture;
use crate::support::snapshots::local_vault;
use quorate_domain::ProblemKind;
use std::os::unix::fs::symlink;

#[tokio::test]
async fn overlapping_backup_storage_directory_is_rejected() {
    let fixture = Fixture::with_data(1, 0).await;
    let sibling = |name: &str, directory: &str| local_vault(name, &fixture.dir.path().join(directory));
    let first = fixture.vault_dir();
    let link = fixture.dir.path().join("link");
    symlink(&first, &link).unwrap();
    let other = fixture.create_vault(sibling("other", "other"), Default::default()).await.unwrap();
    for directory in
        [first.clone(), first.join("within"), link.clone(), link.join("new/within"), fixture.dir.path().into()]
    {
        for rejected in [
            fixture.create_vault(local_vault("third", &directory), Default::default()).await,
            fixture.edit_vault(&other.id, local_vault("other", &directory), Default::default()).await,
        ] {
            let rejected = rejected.unwrap_err();
            assert_eq!(rejected.kind, ProblemKind::Invalid, "{rejected:?}");
            let message = rejected.message_for("directory").unwrap();
            assert!(
                message.contains("overlaps backup storage local") || message.contains("overlaps backup storage other"),
                "{message}"
            );
        }
    }
    assert!(!first.join("within").exists());
    fixture.edit_vault(&other.id, sibling("renamed", "other"), Default::default()).await.unwrap();
    fixture.edit_vault(&other.id, sibling("moved", "elsewhere"), Default::default()).await.unwrap();
    fixture.console.stop().await;
}
