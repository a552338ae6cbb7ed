//! The recovery sheet: the keys, locations and commands that replace a lost console. It contains no secret.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::{SnapshotState, Vault, VaultLocation};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::shell::quote;

const NO_BACKUP: &str = "WARNING: No console backup is in storage outside the data directory. Enable console backups under\n\
    Settings, and download this sheet again.\n";

#[quorate_macros::boxed_futures]
impl Backups {
    pub async fn recovery_sheet(&self, permit: &Permit<act::ManageSnapshots>) -> Result<String, CoreError> {
        let (mut keys, mut locations, mut newest_backups) = (String::new(), String::new(), Vec::new());
        for vault in self.store.vaults().await?.into_iter().map(|row| row.vault) {
            let is_external = self.is_outside_data_directory(&vault.location);
            let note = if is_external { "" } else { " (lost with the console's machine)" };
            locations += &format!("- {:?}: {}{note}\n", vault.name, location_arguments(&vault.location));
            if is_external {
                keys += &storage_keys(&vault);
                let newest = self.store.console_backups_in_vault(&vault.id).await?.into_iter().next();
                newest_backups.extend(newest.map(|backup| (backup.at, vault)));
            }
        }

        let mut clusters = self.store.clusters().await?;
        clusters.retain(|cluster| permit.actor().rights.can_see(&cluster.id));
        for cluster in &clusters {
            let newest = self.store.newest_snapshot(&cluster.id, Some(SnapshotState::Good)).await?;
            let required = newest.iter().flat_map(|snapshot| &snapshot.required_keys);
            keys.extend(required.map(|key| format!("- For {}: {}\n", cluster.name, key.warning())));
        }

        let source = newest_backups.iter().max_by_key(|(at, _)| *at);
        Ok(format!(
            include_str!("recovery_sheet.txt"),
            url = self.config.public_url,
            release = self.config.version,
            now = self.now().to_utc_text(),
            key_id = self.store.key_id(),
            keys = keys,
            locations = locations,
            restore = source.map_or_else(|| NO_BACKUP.to_owned(), |(_, vault)| self.restore_section(vault)),
            clusters = clusters.iter().map(initial_cluster).collect::<String>(),
        ))
    }

    fn restore_section(&self, vault: &Vault) -> String {
        let mut source = format!("--from {}", location_arguments(&vault.location));
        let mut preparation = match &vault.location {
            VaultLocation::Local { directory } => format!("Mount {} at the same path.\n", quote(directory)),
            location if location.uses_aws_chain() => {
                "Give the machine the same AWS role, and set `aws_credential_buckets` again.\n".to_owned()
            }
            VaultLocation::S3 { access_key_id, .. } => format!(
                "Set the credentials of {:?}:\n\n    export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY=\"$(cat secret-access-key.txt)\"\n",
                vault.name,
                quote(access_key_id)
            ),
        };
        if let VaultLocation::S3 { ca_certificate, .. } = &vault.location
            && !ca_certificate.trim().is_empty()
        {
            let lines: Vec<String> = ca_certificate.lines().map(quote).collect();
            preparation += &format!("\n    printf '%s\\n' {} >storage-ca.pem\n", lines.join(" \\\n      "));
            source += " --ca-certificate storage-ca.pem";
        }
        if vault.recipient.is_some() {
            source += " --identity identity.txt";
        }

        format!(
            include_str!("recovery_sheet_restore.txt"),
            preparation = preparation,
            release = self.config.version,
            data_dir = quote(&self.config.data_dir.to_string_lossy()),
            source = source,
        )
    }
}

fn location_arguments(location: &VaultLocation) -> String {
    match location {
        VaultLocation::Local { directory } => quote(directory),
        VaultLocation::S3 { endpoint, region, bucket, prefix, .. } => {
            let options =
                [("endpoint", endpoint), ("region", region)].into_iter().filter(|(_, value)| !value.is_empty());
            let options: String = options.map(|(name, value)| format!(" --{name} {}", quote(value))).collect();
            quote(&format!("s3://{bucket}/{}", prefix.trim_matches('/'))) + &options
        }
    }
}

fn storage_keys(Vault { name, location, recipient, .. }: &Vault) -> String {
    let mut keys = String::new();
    if matches!(location, VaultLocation::S3 { .. }) && !location.uses_aws_chain() {
        keys += &format!(
            "- For {name:?}: the secret access key, or a way to create a new one. Save it as secret-access-key.txt.\n"
        );
    }
    if let Some(recipient) = recipient {
        keys += &format!("- For {name:?}: the age identity of {}. Save it as identity.txt.\n", recipient.trim());
    }
    keys
}

fn initial_cluster(cluster: &ClusterRecord) -> String {
    let members: Vec<String> =
        cluster.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
    format!("- {}: INITIAL_CLUSTER={}\n", cluster.name, quote(&members.join(",")))
}
