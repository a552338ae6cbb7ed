//! Vault locations must not overlap.

use crate::snapshots::SnapshotFixture;
use quorate_domain::backups::snapshots::{NewVault, Vault, VaultLocation};
use quorate_domain::{Problem, ProblemKind, VaultId};
use std::os::unix::fs::symlink;
use std::path::Path;

fn local_vault(name: &str, directory: &Path) -> NewVault {
    let place = VaultLocation::Local { directory: directory.display().to_string() };
    NewVault { name: name.into(), location: place, budget: None, recipient: None }
}

async fn create_vault(fixture: &SnapshotFixture, new_vault: NewVault) -> Result<Vault, Problem> {
    fixture
        .console
        .backups
        .create_vault(&fixture.manage_permit().await, new_vault, Default::default())
        .await
        .map_err(Problem::from)
}

async fn edit_vault(fixture: &SnapshotFixture, id: &VaultId, new_vault: NewVault) -> Result<Vault, Problem> {
    fixture
        .console
        .backups
        .edit_vault(&fixture.manage_permit().await, id, new_vault, Default::default())
        .await
        .map_err(Problem::from)
}

#[tokio::test]
async fn overlapping_vault_directory_is_rejected() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let first = fixture.vault_dir();
    let link = fixture.dir.path().join("link");
    symlink(&first, &link).expect("a link");
    let other = create_vault(&fixture, local_vault("other", &fixture.dir.path().join("other"))).await.expect("apart");
    for directory in
        [first.clone(), first.join("within"), link.clone(), link.join("new/within"), fixture.dir.path().into()]
    {
        for rejected in [
            create_vault(&fixture, local_vault("third", &directory)).await,
            edit_vault(&fixture, &other.id, local_vault("other", &directory)).await,
        ] {
            let rejected = rejected.expect_err("one place");
            assert_eq!(rejected.kind, ProblemKind::Invalid, "{rejected:?}");
            let message = rejected.message_for("directory").expect("at the field");
            assert!(
                message.contains("overlaps backup storage local") || message.contains("overlaps backup storage other"),
                "{message}"
            );
        }
    }
    assert!(!first.join("within").exists(), "nothing was made");
    edit_vault(&fixture, &other.id, local_vault("renamed", &fixture.dir.path().join("other")))
        .await
        .expect("only its name changes");
    edit_vault(&fixture, &other.id, local_vault("moved", &fixture.dir.path().join("elsewhere"))).await.expect("apart");
    fixture.console.stop().await;
}
