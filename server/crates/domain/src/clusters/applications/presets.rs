//! The applications that a cluster's keys suggest: Patroni clusters and folders to which no user has access.

use super::outline::KeyOutline;
use crate::clusters::patroni::PatroniScope;
use crate::etcd::auth::{CONSOLE_USER, EtcdAuth, ROOT};
use crate::keys::Key;
use serde::{Deserialize, Serialize};

/// Leaves room for a number within the limit of a name.
const MAX_STEM_CHARS: usize = 56;
const MAX_FOLDERS: usize = 100;

/// The values that the form for a new application offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplicationOptions {
    /// Patroni clusters come first.
    pub presets: Vec<Preset>,
    /// The default of [`super::NewApplication::tls`].
    pub tls: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preset {
    pub label: String,
    pub name: String,
    pub prefix: Key,
}

/// The prefix that a Patroni cluster needs. It includes all Citus groups, because the coordinator watches them.
pub fn patroni_prefix(scope: &PatroniScope) -> Key {
    Key::raw(&format!("{}{}/", scope.namespace, scope.scope))
}

/// `patroni` has the prefix of each Patroni cluster. Kubernetes gets no preset, because it needs the role `root` and cannot
/// send a password.
pub fn presets(patroni: &[Key], outline: &KeyOutline, auth: &EtcdAuth) -> Vec<Preset> {
    let has_writer =
        |prefix: &Key| auth.writers(prefix).iter().any(|name| auth.user(name).is_some_and(|u| !u.is_root()));
    let scopes = patroni.iter().filter(|prefix| !has_writer(prefix));
    let scopes = scopes.map(|prefix| ("Patroni cluster", "patroni-", prefix.clone()));
    let folders = outline.unclaimed(patroni, &auth.application_permissions()).folders.into_iter().take(MAX_FOLDERS);

    let mut presets: Vec<Preset> = Vec::new();
    for (kind, name_prefix, prefix) in scopes.chain(folders.map(|folder| ("Folder", "", folder))) {
        let is_taken = |name: &str| {
            [ROOT, CONSOLE_USER].contains(&name)
                || auth.user(name).is_some()
                || auth.role(name).is_some()
                || presets.iter().any(|preset| preset.name == name)
        };
        let stem = name_stem(name_prefix, &prefix);
        let (mut name, mut number) = (stem.clone(), 1);
        while is_taken(&name) {
            number += 1;
            name = format!("{stem}-{number}");
        }
        presets.push(Preset { label: format!("{kind} {}", prefix.label()), name, prefix });
    }
    presets
}

/// A valid name from the last part of `folder`.
fn name_stem(name_prefix: &str, folder: &Key) -> String {
    let last = folder.0.rsplit(|byte| *byte == b'/').nth(1).unwrap_or_default();
    let allowed =
        |&byte: &u8| if byte.is_ascii_alphanumeric() || b"._".contains(&byte) { char::from(byte) } else { '-' };
    let name: String = name_prefix.chars().chain(last.iter().map(allowed)).take(MAX_STEM_CHARS).collect();
    match name.trim_matches(|c: char| !c.is_ascii_alphanumeric()) {
        "" => "app".to_owned(),
        name => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::auth::{EtcdAccess, EtcdPermission, EtcdRole, EtcdUser};

    fn offered(patroni: &[&str], first_keys: &[&str], auth: &EtcdAuth) -> Vec<String> {
        let keys = |texts: &[&str]| texts.iter().map(|text| Key::raw(text)).collect::<Vec<_>>();
        let outline = KeyOutline { keys: keys(first_keys).into_iter().collect(), is_partial: false };
        let presets = presets(&keys(patroni), &outline, auth);
        presets.iter().map(|preset| format!("{} {}", preset.name, preset.prefix)).collect()
    }

    #[test]
    fn patroni_comes_first_and_no_folder_includes_its_keys() {
        let keys = [
            "/billing/a/b",
            "/loose",
            "//a",
            "/registry/namespaces/kube-system",
            "/service/pg/config",
            "/service/web/a",
            "jobs/1",
        ];
        assert_eq!(
            offered(&["/service/pg/"], &keys, &EtcdAuth::default()),
            ["patroni-pg /service/pg/", "billing /billing/", "web /service/web/", "jobs jobs/"]
        );
    }

    #[test]
    fn keys_with_a_user_other_than_root_are_not_offered() {
        let permission = |key, access| EtcdPermission { key: Key::raw(key), range_end: None, access };
        let permissions = vec![
            permission("/service/a/", EtcdAccess::ReadWrite),
            permission("/service/b/", EtcdAccess::Read),
            permission("/billing/eu/", EtcdAccess::Read),
        ];
        let user = |name: &str| EtcdUser { name: name.into(), roles: vec![name.into()] };
        let roles = vec![EtcdRole { name: "old".into(), permissions }];
        let auth = EtcdAuth { users: vec![user("old"), user(ROOT)], roles, ..EtcdAuth::default() };
        assert_eq!(
            offered(&["/service/a/", "/service/b/"], &["/billing/eu/1", "/old/1"], &auth),
            ["patroni-b /service/b/", "old-2 /old/"]
        );
    }

    #[test]
    fn suggested_names_are_valid_and_distinct() {
        assert_eq!(
            offered(&["/a/pg/", "/b/pg/"], &["/my app!/1", "/root/1", "/ключ/1"], &EtcdAuth::default()),
            ["patroni-pg /a/pg/", "patroni-pg-2 /b/pg/", "my-app /my app!/", "root-2 /root/", "app /ключ/"]
        );
    }
}
