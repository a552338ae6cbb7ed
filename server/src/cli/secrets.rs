//! `quorate secrets …`: master key rotation.

use crate::serve::{self, StartError};
use crate::settings::Settings;
use clap::Subcommand;
use quorate_core::actor::Actor;
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::plural::pluralize;
use quorate_store::{RotationReport, rotate_master_key};

/// Master key commands.
#[derive(Subcommand)]
pub(super) enum SecretsCommand {
    /// Generate a new master key and re-encrypt all secrets
    ///
    /// Stop the console first. The previous key is kept next to the new key with the suffix `.old` until the console
    /// starts. If systemd supplies the key, delete that file yourself after the start. To complete an interrupted
    /// rotation, run the command again. Earlier console backups need the previous key, so keep it with them.
    Rotate,
}

impl SecretsCommand {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let Self::Rotate = self;
        let key = serve::key_file(settings);
        let now = SystemClock.now();
        let rotated = rotate_master_key(&settings.data_dir, key.as_deref(), &Actor::cli().label(), now).await?;
        let RotationReport { values, resumed, key_path: key, old_key_path: old } = rotated;
        if resumed {
            print_line!("Completed the interrupted rotation. All secrets are encrypted with {}.", key.display());
        } else {
            print_line!("Encrypted {} with the new key in {}.", pluralize(values, "value"), key.display());
        }
        print_line!(
            "Keep a copy of the new key elsewhere. The previous key is in {}. Earlier console backups still \
             need it.",
            old.display()
        );
        Ok(())
    }
}
