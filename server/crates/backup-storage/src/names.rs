//! Names of files in a vault. Invariant: every name that is made here is safe in a path, a URL, a shell and a header; the name of an
//! encrypted file, and only that, ends in `.age`.

use quorate_domain::Timestamp;

/// Ends the names of what is still being written.
pub(crate) const PART_SUFFIX: &str = ".part";
/// Begins the names of what `try_out` writes; only this and a vault's mark begin with a dot.
pub(crate) const PROBE_PREFIX: &str = ".quorate-probe-";
/// Begins the name of what says that a place is a vault; the vault's id follows.
pub(crate) const MARKER_PREFIX: &str = ".quorate-vault-";
/// Ends the names of what is encrypted.
pub(crate) const AGE_SUFFIX: &str = ".age";

/// The name of a snapshot by the guide's pattern: `20261123-181702-billing-etcd-backup.db`, and `.age` behind it where it is
/// encrypted. What is not safe in the cluster's name becomes a dash.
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
    format!("{}-{safe}-etcd-backup.db{}", at.to_compact(), if encrypted { AGE_SUFFIX } else { "" })
}

/// The name of a copy of the console's own database: `console-20261123-181702-k3ja….db`. No snapshot's name begins so, and no other
/// console's copy ends so: `id` is its own.
pub fn console_backup(at: Timestamp, id: &str, encrypted: bool) -> String {
    format!("console-{}-{id}.db{}", at.to_compact(), if encrypted { AGE_SUFFIX } else { "" })
}

/// The name of a snapshot's manifest, which is never encrypted: it holds ids, sizes and digests.
pub fn manifest(snapshot: &str) -> String {
    format!("{snapshot}.manifest.json")
}

/// The name of the members' configurations beside a snapshot; encrypted as it is, because they may hold secrets.
pub fn configurations(snapshot: &str) -> String {
    match snapshot.strip_suffix(AGE_SUFFIX) {
        Some(plain) => format!("{plain}.configurations.json{AGE_SUFFIX}"),
        None => format!("{snapshot}.configurations.json"),
    }
}

/// Whether the bytes behind the name are encrypted.
pub fn is_encrypted(name: &str) -> bool {
    name.ends_with(AGE_SUFFIX)
}

/// Whether a file of a vault may have that name.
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

    const AT: Timestamp = Timestamp(1_709_210_096_000);

    #[test]
    fn snapshot_names_follow_the_documented_pattern() {
        let plain = snapshot(AT, "billing", false);
        assert_eq!(plain, "20240229-123456-billing-etcd-backup.db");
        assert_eq!(manifest(&plain), "20240229-123456-billing-etcd-backup.db.manifest.json");
        assert_eq!(configurations(&plain), "20240229-123456-billing-etcd-backup.db.configurations.json");
        let encrypted = snapshot(AT, "bil/ling..", true);
        assert_eq!(encrypted, "20240229-123456-bil-ling-etcd-backup.db.age");
        assert_eq!(configurations(&encrypted), "20240229-123456-bil-ling-etcd-backup.db.configurations.json.age");
        assert!(is_encrypted(&configurations(&encrypted)) && !is_encrypted(&manifest(&encrypted)));
    }

    #[test]
    fn console_backup_names_differ_from_snapshot_names() {
        let name = console_backup(AT, "cb-2y5a", true);
        assert_eq!(name, "console-20240229-123456-cb-2y5a.db.age");
        assert!(is_safe(&name) && is_encrypted(&name));
        // A snapshot's name begins with its moment, whatever its cluster is called.
        assert!(!snapshot(AT, "console-20240229-123456-cb-2y5a.db", false).starts_with("console-"));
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
            let name = snapshot(AT, &cluster, encrypted);
            prop_assert!(is_safe(&name) && is_safe(&manifest(&name)) && is_safe(&configurations(&name)), "{}", name);
        }
    }
}
