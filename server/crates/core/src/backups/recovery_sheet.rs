//! The recovery sheet: the keys, locations and commands that replace a lost console. It contains no secret.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_backup_storage::names;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{RequiredKey, Snapshot, SnapshotState, Vault, VaultLocation};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::version::Version;
use quorate_domain::shell::quote;
use quorate_store::SnapshotFilter;

const NO_BACKUP: &str = "WARNING: No console backup is in storage outside the console's disk. Enable console backups under\n\
    Settings, and download this sheet again.\n";
const NO_CLUSTER: &str = "\nThe console has no cluster yet. Download this sheet again after you add one.\n";
const CONTROL_PLANE_KEYS: &str = "On new hosts, Kubernetes also needs its CAs, its service account key (sa.key) and any \
    encryption configuration, which no snapshot contains. With kubeadm, keep a copy of /etc/kubernetes/pki, and put it \
    back before you run kubeadm init.";
/// The manifests of more clusters would take too long to download.
const MAX_CLUSTERS_SEARCHED: usize = 100;

#[quorate_macros::boxed_futures]
impl Backups {
    pub async fn recovery_sheet(&self, permit: &Permit<act::ManageSnapshots>) -> Result<String, CoreError> {
        let (mut keys, mut locations, mut newest_backups) = (String::new(), String::new(), Vec::new());
        let mut external = Vec::new();
        for row in self.store.vaults().await? {
            let (recipients, vault) = (self.stored_recipients(&row).await?, row.vault);
            let is_external = !self.is_on_console_disk(&vault.location).await;
            let note = if is_external { "" } else { " (lost with the console's machine)" };
            locations += &format!("- {:?}: {}{note}\n", vault.name, location_arguments(&vault.location));
            if is_external {
                keys += &storage_keys(&vault, &recipients);
                external.push(vault.clone());
                let newest = self.store.console_backups_in_vault(&vault.id).await?.into_iter().next();
                newest_backups.extend(newest.map(|backup| (backup.at, vault)));
            }
        }

        let mut clusters = self.store.clusters().await?;
        clusters.retain(|cluster| permit.actor().rights.can_see(&cluster.id));
        let filter = SnapshotFilter { state: Some(SnapshotState::Good), ..Default::default() };
        let mut snapshots = self.store.snapshots(&filter, u32::MAX).await?;
        for snapshot in &mut snapshots {
            // The reader has the age identity, even if the console does not.
            snapshot.locked = false;
        }

        let mut sections = if clusters.is_empty() { NO_CLUSTER.to_owned() } else { String::new() };
        for cluster in &clusters {
            let mut own = snapshots.iter().filter(|row| row.cluster.as_ref() == Some(&cluster.id));
            let mut restorable = own.clone().filter(|row| row.can_be_latest() && !row.after_loss);
            let latest = restorable.find_map(|row| Some((row, external.iter().find(|vault| vault.id == row.vault)?)));

            // A manifest does not record a downgrade, and its update after a restore can fail.
            let newer = own.clone().take_while(|row| latest.is_none_or(|(latest, _)| latest.id != row.id));
            let skipped = newer.filter(|row| row.discarded || row.after_loss || row.too_new_for.is_some());
            let skipped: Vec<&str> = skipped.map(|row| row.name.as_str()).collect();
            let files = file_pattern(&cluster.name, clusters.len(), latest.map(|(snapshot, _)| snapshot.name.as_str()));
            sections += &cluster_section(cluster, latest, &files, &skipped);

            let newest = own.find(|row| row.origin.is_from_member());
            let required = newest.iter().flat_map(|snapshot| &snapshot.required_keys);
            keys.extend(required.map(|key| format!("- For {}: {}\n", cluster.name, key.warning())));
            if let Some(snapshot) = newest {
                let advice = self.control_plane_advice(snapshot).await?;
                keys.extend(advice.map(|advice| format!("- For {}: {advice}\n", cluster.name)));
            }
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
            downloads = external.iter().map(download_function).collect::<String>(),
            clusters = sections,
        ))
    }

    /// Names the files that a Kubernetes control plane needs in addition to `snapshot`.
    pub(crate) async fn control_plane_advice(&self, snapshot: &Snapshot) -> Result<Option<&'static str>, CoreError> {
        // k3s and RKE2 keep these files in etcd, encrypted with the server token.
        let is_in_snapshot = snapshot.required_keys.contains(&RequiredKey::ServerToken);
        Ok((!is_in_snapshot && self.has_kubernetes(snapshot).await?).then_some(CONTROL_PLANE_KEYS))
    }

    fn restore_section(&self, vault: &Vault) -> String {
        let mut source = format!("--from {}", location_arguments(&vault.location));
        let mut preparation = match &vault.location {
            VaultLocation::Local { directory } => format!("Mount {} at the same path.\n", quote(directory)),
            location if location.uses_aws_chain() => {
                "Give the machine the same AWS role, and set `aws_credential_buckets` again.\n".to_owned()
            }
            VaultLocation::S3 { access_key_id, .. } => {
                format!("Set the credentials of {:?}:\n\n{}", vault.name, credentials_command(access_key_id))
            }
        };
        if let VaultLocation::S3 { ca_certificate, .. } = &vault.location
            && !ca_certificate.trim().is_empty()
        {
            preparation += &format!("\n{}", write_ca_command(ca_certificate));
            source += " --ca-certificate storage-ca.pem";
        }
        if vault.recipient.is_some() || vault.has_identity {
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

fn storage_keys(Vault { name, location, recipient, .. }: &Vault, stored_recipients: &[String]) -> String {
    let mut keys = String::new();
    if matches!(location, VaultLocation::S3 { .. }) && !location.uses_aws_chain() {
        keys += &format!(
            "- For {name:?}: the secret access key, or a way to create a new one. Save it as secret-access-key.txt.\n"
        );
    }
    if let Some(recipient) = recipient {
        keys += &format!("- For {name:?}: the age identity of {}. Save it as identity.txt.\n", recipient.trim());
    }
    for earlier in
        stored_recipients.iter().filter(|stored| Some(stored.as_str()) != recipient.as_deref().map(str::trim))
    {
        keys += &format!("- For older files in {name:?}: the age identity of {earlier}. Add it to identity.txt.\n");
    }
    keys
}

fn credentials_command(access_key_id: &str) -> String {
    format!(
        "    export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY=\"$(tr -cd '!-~' <secret-access-key.txt)\"\n",
        quote(access_key_id)
    )
}

fn write_ca_command(ca_certificate: &str) -> String {
    let lines: Vec<String> = ca_certificate.lines().map(quote).collect();
    format!("    printf '%s\\n' {} >storage-ca.pem\n", lines.join(" \\\n      "))
}

/// Defines the shell function `download`, which copies the files that match a pattern to the current directory.
fn download_function(vault: &Vault) -> String {
    let mut preparation = String::new();
    let command = match &vault.location {
        VaultLocation::Local { directory } => format!("cp {}/$1 .", quote(directory)),
        VaultLocation::S3 { endpoint, region, bucket, prefix, access_key_id, ca_certificate, .. } => {
            let url = quote(&format!("s3://{bucket}/{}", prefix.trim_matches('/')));
            let mut command =
                format!("aws s3 cp {url} . --recursive --force-glacier-transfer --exclude '*' --include \"$1\"");
            for (name, value) in [("endpoint-url", endpoint), ("region", region)] {
                if !value.is_empty() {
                    command += &format!(" --{name} {}", quote(value));
                }
            }

            if !vault.location.uses_aws_chain() {
                preparation += &credentials_command(access_key_id);
            }
            if !ca_certificate.trim().is_empty() {
                preparation += &write_ca_command(ca_certificate);
                command += " --ca-bundle storage-ca.pem";
            }
            command
        }
    };
    format!("\nFor {:?}:\n\n{preparation}    download() {{ {command}; }}\n", vault.name)
}

/// The snapshot files whose manifests are searched. Those of all clusters include the names before and after a rename.
fn file_pattern(name: &str, cluster_count: usize, latest: Option<&str>) -> String {
    let time = Timestamp(0).to_file_name_text();
    let suffix = names::snapshot(Timestamp(0), name, false).split_off(time.len());
    let only_own = cluster_count > MAX_CLUSTERS_SEARCHED && latest.is_none_or(|file| file.contains(&suffix));
    format!("????????-??????{}*", if only_own { suffix.as_str() } else { "-*-etcd-backup.db" })
}

fn cluster_section(
    cluster: &ClusterRecord,
    latest: Option<(&Snapshot, &Vault)>,
    files: &str,
    skipped: &[&str],
) -> String {
    let mut text = format!("\nCluster {}, etcd {}\n", cluster.name, cluster.version);
    text += &match latest {
        Some((snapshot, vault)) => {
            format!("When this sheet was written, its latest snapshot was {} in {:?}.\n", snapshot.name, vault.name)
        }
        None => "When this sheet was written, it had no restorable snapshot outside the console's disk.\n".into(),
    };

    let restore = if cluster.version >= Version::FIRST_WITH_REVISION_BUMP {
        "etcdutl snapshot restore --bump-revision 1000000000 --mark-compacted"
    } else {
        text += "This restore does not bump the revision. Afterwards, restart all clients that watch keys, such as Kubernetes.\n";
        "env ETCDCTL_API=3 etcdctl snapshot restore"
    };
    // The manifests of a cluster that was adopted again have its earlier ID.
    let ids = latest.map_or_else(|| cluster.id.to_string(), |(snapshot, _)| format!("{}|{}", cluster.id, snapshot.id));
    let members: Vec<String> =
        cluster.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
    text += &format!(
        "\n    FILES='{files}'\n    IDS='{ids}'\n    RESTORE='{restore}'\n    INITIAL_CLUSTER={}\n",
        quote(&members.join(","))
    );
    text += &format!("    SKIP={}\n", quote(&skipped.join("|")));

    for member in &cluster.members {
        let hint = if member.data_dir.is_empty() { " (fill in its data-dir)" } else { "" };
        let (name, peer_url, data_dir) = (quote(&member.name), quote(&member.peer_url), quote(&member.data_dir));
        text += &format!("\nMember {name}{hint}:\n\n    NAME={name} PEER_URL={peer_url} DATA_DIR={data_dir}\n");
    }
    text
}
