//! Where vaults may be: never two in one place.

use crate::snapshots::Stage;
use quorate_domain::{
    Problem, ProblemKind, VaultId,
    snapshots::{NewVault, Vault, VaultPlace},
};
use std::{os::unix::fs::symlink, path::Path};

fn at(name: &str, directory: &Path) -> NewVault {
    let place = VaultPlace::Local { directory: directory.display().to_string() };
    NewVault { name: name.into(), place, budget: None, recipient: None }
}

async fn made(stage: &Stage, new: NewVault) -> Result<Vault, Problem> {
    stage.console.backups.create_vault(&stage.manage().await, new, Default::default()).await.map_err(Problem::from)
}

async fn moved(stage: &Stage, id: &VaultId, new: NewVault) -> Result<Vault, Problem> {
    stage.console.backups.edit_vault(&stage.manage().await, id, new, Default::default()).await.map_err(Problem::from)
}

#[tokio::test]
async fn a_vault_in_the_place_of_another_or_within_it_is_refused_at_the_field() {
    let stage = Stage::raise(1, 0).await;
    let first = stage.vault_dir();
    let link = stage.dir.path().join("link");
    symlink(&first, &link).expect("a link");
    let other = made(&stage, at("other", &stage.dir.path().join("other"))).await.expect("apart");
    for place in [first.clone(), first.join("within"), link.clone(), link.join("new/within"), stage.dir.path().into()] {
        for refused in [made(&stage, at("third", &place)).await, moved(&stage, &other.id, at("other", &place)).await] {
            let refused = refused.expect_err("one place");
            assert_eq!(refused.kind, ProblemKind::Invalid, "{refused:?}");
            let told = refused.message_for("directory").expect("at the field");
            assert!(
                told.contains("overlaps backup storage local") || told.contains("overlaps backup storage other"),
                "{told}"
            );
        }
    }
    assert!(!first.join("within").exists(), "nothing was made");
    moved(&stage, &other.id, at("renamed", &stage.dir.path().join("other"))).await.expect("only its name changes");
    moved(&stage, &other.id, at("moved", &stage.dir.path().join("elsewhere"))).await.expect("apart");
    stage.console.stop().await;
}
