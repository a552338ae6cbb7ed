//! Completes the list of applications with those that were added in the console.

use quorate_domain::clusters::applications::Application;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::outline::{KeyOutline, v3_prefixes};
use quorate_domain::keys::Key;

/// Divides each folder of `list` that has the prefix of an added application inside it. Otherwise one working
/// application would stand for all that share its parent folder.
pub fn divide_shared_folders(
    mut list: ApplicationList,
    outline: &KeyOutline,
    added: &[Application],
) -> ApplicationList {
    let mut inner = Vec::from_iter(added.iter().flat_map(Application::permissions));
    inner.retain(|own| list.folders.iter().any(|folder| *folder != own.key && folder.is_prefix_of(&own.key.0)));

    let mut folders = outline.unclaimed(&v3_prefixes(&list.patroni), &inner).folders;
    let has_keys = |prefix: &Key| outline.keys.iter().any(|key| prefix.is_prefix_of(&key.0));
    folders.extend(inner.into_iter().map(|own| own.key).filter(has_keys));
    list.folders = folders.into_iter().collect();
    list
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::clusters::applications::ClientKind;

    #[test]
    fn added_application_is_listed_apart_from_its_neighbors() {
        let keys = ["/apps/billing/1", "/apps/orders/1", "/jobs/a/1"].map(Key::raw).into();
        let outline = KeyOutline { keys, is_partial: false };
        let folders = |prefixes: &[&str]| {
            let application = Application {
                name: "app".into(),
                user: "app".into(),
                old_users: Vec::new(),
                client: ClientKind::Grpc,
                prefixes: prefixes.iter().map(|prefix| Key::raw(prefix)).collect(),
                tls: false,
                issued_at: Timestamp(0),
            };
            let list = divide_shared_folders(outline.applications(Vec::new()), &outline, &[application]);
            Vec::from_iter(list.folders.iter().map(Key::to_string)).join(" ")
        };

        assert_eq!(folders(&["/apps/orders/", "/apps/unused/"]), "/apps/billing/ /apps/orders/ /jobs/");
        assert_eq!(folders(&["/", "/apps/"]), "/apps/ /jobs/");
    }
}
