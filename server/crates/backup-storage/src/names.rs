//! File names in backup storage. Every generated name is safe in a path, a URL, a shell and an HTTP header. A name ends
//! in `.age` exactly if the file is encrypted.

use quorate_domain::Timestamp;

pub(crate) const PART_SUFFIX: &str = ".part";
/// The prefix of the test files that `probe` writes. Only the names of test files and the marker file start with a dot.
pub(crate) const PROBE_PREFIX: &str = ".quorate-probe-";
pub(crate) const MARKER_PREFIX: &str = ".quorate-vault-";
pub(crate) const AGE_SUFFIX: &str = ".age";

/// The name of a snapshot, such as `20261123-181702-billing-etcd-backup.db`, plus `.age` if it is encrypted. Unsafe
/// characters in the cluster name become dashes.
pub fn snapshot(at: Timestamp, cluster: &str, encrypted: bool) -> String {
    let safe: String = cluster
        .chars()
        .take(60)
        .map(|c| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '-' })
        .collect();
    let safe = match safe.trim_matches(['.', '-']) {
        "" => "cluster",
        safe => safe,
    };
    format!("{}-{safe}-etcd-backup.db{}", at.to_file_name_text(), if encrypted { AGE_SUFFIX } else { "" })
}

/// The name of a console backup, such as `console-20261123-181702-k3ja….db.gz`. The prefix distinguishes console backups
/// from snapshots. The unique `id` prevents collisions with other consoles' backups.
pub fn console_backup(at: Timestamp, id: &str, encrypted: bool) -> String {
    format!("console-{}-{id}.db.gz{}", at.to_file_name_text(), if encrypted { AGE_SUFFIX } else { "" })
}

/// Releases up to 0.5 did not compress their backups.
pub fn is_console_backup(name: &str) -> bool {
    name.starts_with("console-") && name.trim_end_matches(AGE_SUFFIX).trim_end_matches(".gz").ends_with(".db")
}

/// The file that a manifest describes, or `None` if `name` is not a manifest.
pub fn described_by(name: &str) -> Option<&str> {
    name.strip_suffix(".manifest.json")
}

/// The name of a snapshot's manifest, which holds IDs, sizes and digests and is never encrypted.
pub fn manifest(snapshot: &str) -> String {
    format!("{snapshot}.manifest.json")
}

/// The name of the file with the members' configurations. It is encrypted if the snapshot is, because it may contain
/// secrets.
pub fn configurations(snapshot: &str) -> String {
    match snapshot.strip_suffix(AGE_SUFFIX) {
        Some(plain) => format!("{plain}.configurations.json{AGE_SUFFIX}"),
        None => format!("{snapshot}.configurations.json"),
    }
}

/// The encrypted form of a plain name, or the reverse.
pub fn counterpart(name: &str) -> String {
    name.strip_suffix(AGE_SUFFIX).map_or_else(|| format!("{name}{AGE_SUFFIX}"), str::to_owned)
}

pub fn is_encrypted(name: &str) -> bool {
    name.ends_with(AGE_SUFFIX)
}

pub fn is_safe(name: &str) -> bool {
    (1..=200).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        && !name.starts_with(['.', '-'])
        && !name.ends_with(PART_SUFFIX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CREATED_AT: Timestamp = Timestamp(1_709_210_096_000);

    #[test]
    fn snapshot_names_follow_the_documented_pattern() {
        let plain = snapshot(CREATED_AT, "billing", false);
        assert_eq!(plain, "20240229-123456-billing-etcd-backup.db");
        assert_eq!(manifest(&plain), "20240229-123456-billing-etcd-backup.db.manifest.json");
        assert_eq!(configurations(&plain), "20240229-123456-billing-etcd-backup.db.configurations.json");
        let encrypted = snapshot(CREATED_AT, "bil/ling..", true);
        assert_eq!(encrypted, "20240229-123456-bil-ling-etcd-backup.db.age");
        assert_eq!(configurations(&encrypted), "20240229-123456-bil-ling-etcd-backup.db.configurations.json.age");
        assert!(is_encrypted(&configurations(&encrypted)) && !is_encrypted(&manifest(&encrypted)));
    }

    #[test]
    fn console_backup_names_differ_from_snapshot_names() {
        let name = console_backup(CREATED_AT, "cb-2y5a", true);
        assert_eq!(name, "console-20240229-123456-cb-2y5a.db.gz.age");
        assert!(is_console_backup(&name) && is_console_backup("console-20240229-123456-cb-2y5a.db.age"));
        assert!(is_safe(&name) && is_encrypted(&name));
        // A snapshot's name always starts with its timestamp, regardless of the cluster name.
        assert!(!snapshot(CREATED_AT, "console-20240229-123456-cb-2y5a.db", false).starts_with("console-"));
    }

    #[test]
    fn rejects_unsafe_names() {
        for bad in ["", ".", "..", "a/b", "../x", ".hidden", "-rf", "x.part", "a b", "ä", "a\0"] {
            assert!(!is_safe(bad), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn any_cluster_name_gives_safe_file_names(cluster in ".{0,300}", encrypted in any::<bool>()) {
            let name = snapshot(CREATED_AT, &cluster, encrypted);
            prop_assert!(is_safe(&name) && is_safe(&manifest(&name)) && is_safe(&configurations(&name)), "{}", name);
        }
    }
}
