//! Paths of the site, as links are written. Invariant: `lib.rs` has the route table, everything else asks here, so
//! that a path is spelled in two places at most.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quorate_domain::{
    Action, ApprovalId, ClusterId, HostId, HostTaskId, KeyFileId, OperationId, SnapshotId,
    keys::{ImportOptions, Key},
    users::LoginStep,
};
use std::borrow::Cow;

pub(crate) const FLEET: &str = "/";
pub(crate) const INSTALL: &str = "/clusters/install";
pub(crate) const ADOPT: &str = "/clusters/adopt";
pub(crate) const HOSTS: &str = "/hosts";
pub(crate) const ADD_HOSTS: &str = "/hosts/add";
pub(crate) const OPERATIONS: &str = "/operations";
pub(crate) const APPROVALS: &str = "/approvals";
pub(crate) const BACKUPS: &str = "/backups";
pub(crate) const AUDIT: &str = "/audit";
pub(crate) const AUDIT_FILE: &str = "/transfers/audit";
pub(crate) const SETTINGS: &str = "/settings";
pub(crate) const USERS: &str = "/settings/users";
pub(crate) const TOKENS: &str = "/settings/tokens";
pub(crate) const SIGN_ON: &str = "/settings/single-sign-on";
pub(crate) const SSH_KEY: &str = "/settings/ssh-key";
/// The wizard that changes the console's own SSH key for another.
pub(crate) const ROTATE_SSH_KEY: &str = "/settings/ssh-key/rotate";
/// The same for hosts that were left behind.
pub(crate) const FINISH_SSH_KEY: &str = "/settings/ssh-key/rotate?finish=yes";
pub(crate) const NOTIFICATIONS: &str = "/settings/notifications";
pub(crate) const CONSOLE_BACKUPS: &str = "/settings/backups";
pub(crate) const LOGIN: &str = "/login";
pub(crate) const LOGIN_CODE: &str = "/login/code";
pub(crate) const ENROL: &str = "/login/enrol";
pub(crate) const REAUTH_RESULT: &str = "/login/again";
/// To the provider of single sign-on, to log in; the server's own route.
pub(crate) const SSO_LOGIN: &str = "/login/oidc";
/// The same to prove anew who is logged in.
pub(crate) const SSO_REAUTH: &str = "/login/oidc/again";
pub(crate) const SETUP: &str = "/setup";
pub(crate) const INVITE: &str = "/invite";

/// The pages of the settings: path, words, and what one has to be allowed to do to see it.
pub(crate) const SETTINGS_PAGES: [(&str, &str, Option<Action>); 7] = [
    (SETTINGS, "Account", None),
    (USERS, "Users", Some(Action::ViewUsers)),
    (SIGN_ON, "Single sign-on", Some(Action::ViewUsers)),
    (TOKENS, "API tokens", None),
    (SSH_KEY, "SSH keys", None),
    (NOTIFICATIONS, "Notifications", Some(Action::ManageNotifications)),
    (CONSOLE_BACKUPS, "Console backups", None),
];

/// Overview of a cluster.
pub(crate) fn cluster(id: &ClusterId) -> String {
    format!("/clusters/{id}")
}

/// Metric history of a cluster.
pub(crate) fn cluster_metrics(id: &ClusterId) -> String {
    format!("/clusters/{id}/metrics")
}

/// Configuration of a cluster.
pub(crate) fn cluster_config(id: &ClusterId) -> String {
    format!("/clusters/{id}/config")
}

/// Certificates, etcd users and client configuration of a cluster.
pub(crate) fn cluster_maintenance(id: &ClusterId) -> String {
    format!("/clusters/{id}/maintenance")
}

pub(crate) fn cluster_security(id: &ClusterId) -> String {
    format!("/clusters/{id}/security")
}

/// The review that enables or disables etcd's authentication.
pub(crate) fn set_authentication(id: &ClusterId, enabled: bool) -> String {
    format!("/clusters/{id}/change/set_authentication/{}", if enabled { "on" } else { "off" })
}

/// The wizard that takes a cluster down to fewer voters.
pub(crate) fn shrink(id: &ClusterId) -> String {
    format!("/clusters/{id}/shrink")
}

/// What the members of a cluster log.
pub(crate) fn cluster_logs(id: &ClusterId) -> String {
    format!("/clusters/{id}/logs")
}

/// The same as a file.
pub(crate) fn cluster_logs_file(id: &ClusterId) -> String {
    format!("/transfers/clusters/{id}/journals")
}

/// Keys of a cluster.
pub(crate) fn cluster_keys(id: &ClusterId) -> String {
    format!("/clusters/{id}/keys")
}

/// One key of a cluster.
pub(crate) fn cluster_key(id: &ClusterId, key: &Key) -> String {
    format!("/clusters/{id}/keys?key={}", escape(&key.to_string()))
}

/// Pages about many keys of a cluster at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BulkPage {
    Import,
    Copy,
    Compare,
    Delete,
}

/// Such a page, for the keys that start with `prefix`.
pub(crate) fn bulk_keys(id: &ClusterId, page: BulkPage, prefix: &Key) -> String {
    let page = match page {
        BulkPage::Import => "import-keys",
        BulkPage::Copy => "copy-keys",
        BulkPage::Compare => "compare-keys",
        BulkPage::Delete => "delete-keys",
    };
    format!("/clusters/{id}/{page}?prefix={}", escape(&prefix.to_string()))
}

/// Leases of a cluster.
pub(crate) fn cluster_leases(id: &ClusterId) -> String {
    format!("/clusters/{id}/leases")
}

/// A whole value as a file; `reveal` for one that is masked.
pub(crate) fn value_file(id: &ClusterId, key: &Key, reveal: bool) -> String {
    let reveal = if reveal { "&reveal=true" } else { "" };
    format!("/transfers/clusters/{id}/value?key={}{reveal}", escape(&key.to_string()))
}

/// Keys below a prefix as a file; `reveal` for those with masked values, too.
pub(crate) fn export_file(id: &ClusterId, prefix: &Key, format: &str, revision: Option<u64>, reveal: bool) -> String {
    let revision = revision.map_or_else(String::new, |revision| format!("&revision={revision}"));
    let reveal = if reveal { "&reveal=true" } else { "" };
    format!("/transfers/clusters/{id}/export?prefix={}&format={format}{revision}{reveal}", escape(&prefix.to_string()))
}

/// Where a file of keys called `name` is sent.
pub(crate) fn upload_key_file(id: &ClusterId, name: &str, options: ImportOptions) -> String {
    let format = options.format.map(|format| format!("&format={}", format.as_str())).unwrap_or_default();
    let decode = options.decode.map(|decode| format!("&decode={}", decode.as_str())).unwrap_or_default();
    let backslashes = if options.literal_backslashes { "&literal_backslashes=true" } else { "" };
    format!("/transfers/clusters/{id}/keys/files?name={}{format}{decode}{backslashes}", escape(name))
}

/// A kept file of keys; `reveal` for one with masked values, too.
pub(crate) fn key_file(id: &ClusterId, file: &KeyFileId, reveal: bool) -> String {
    let reveal = if reveal { "?reveal=true" } else { "" };
    format!("/transfers/clusters/{id}/keys/files/{file}{reveal}")
}

/// The wizard that imports a kept file of keys.
pub(crate) fn import_stored_file(id: &ClusterId, file: &KeyFileId) -> String {
    format!("/clusters/{id}/import-keys?file={file}")
}

/// The wizard that copies keys from one cluster to another one.
pub(crate) fn copy_keys_to(from: &ClusterId, to: &ClusterId, prefix: &Key) -> String {
    format!("{}&to={to}", bulk_keys(from, BulkPage::Copy, prefix))
}

/// `text` as a part of a query (RFC 3986: all but unreserved bytes are escaped; `/` and `:` may stay and are easier to read).
pub(crate) fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/').remove(b':');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// `%XX` and `+` as browsers write them; none when it is no UTF-8.
pub(crate) fn unescape(text: &str) -> Option<String> {
    percent_decode_str(&text.replace('+', " ")).decode_utf8().ok().map(Cow::into_owned)
}

/// The wizard that changes settings of a cluster.
pub(crate) fn cluster_settings(id: &ClusterId) -> String {
    format!("/clusters/{id}/settings")
}

/// Backups of a cluster.
pub(crate) fn cluster_backups(id: &ClusterId) -> String {
    format!("/clusters/{id}/backups")
}

/// A snapshot's page.
pub(crate) fn snapshot(id: &SnapshotId) -> String {
    format!("/snapshots/{id}")
}

/// The keys in a snapshot.
pub(crate) fn snapshot_keys(id: &SnapshotId) -> String {
    format!("/snapshots/{id}/keys")
}

/// A snapshot as a file.
pub(crate) fn snapshot_file(id: &SnapshotId) -> String {
    format!("/transfers/snapshots/{id}")
}

/// Where a database is sent: of a cluster of the console, or else called `name`; `vault` is the id of where it goes.
pub(crate) fn upload_snapshot(cluster: &str, name: &str, vault: &str) -> String {
    let owner =
        if cluster.is_empty() { format!("name={}", escape(name)) } else { format!("cluster={}", escape(cluster)) };
    format!("/transfers/snapshots?{owner}&vault={}", escape(vault))
}

/// The wizard that puts a snapshot in the place of a cluster's data.
pub(crate) fn restore_in_place(id: &ClusterId, snapshot: &SnapshotId) -> String {
    format!("/clusters/{id}/restore?snapshot={snapshot}")
}

/// The wizard that makes a new cluster of a snapshot.
pub(crate) fn restore_new(snapshot: &SnapshotId) -> String {
    format!("/snapshots/{snapshot}/restore-new")
}

/// Operations of a cluster.
pub(crate) fn cluster_operations(id: &ClusterId) -> String {
    format!("/clusters/{id}/operations")
}

/// The comparison of an opened snapshot with a cluster or another one.
pub(crate) fn compare_snapshot(id: &SnapshotId, prefix: &Key) -> String {
    format!("/snapshots/{id}/compare?prefix={}", escape(&prefix.to_string()))
}

/// The wizard that brings a cluster without quorum back.
pub(crate) fn rescue(id: &ClusterId) -> String {
    format!("/clusters/{id}/rescue")
}

/// The wizard that adds members to a cluster.
pub(crate) fn add_member(id: &ClusterId) -> String {
    format!("/clusters/{id}/add-member")
}

/// The review that brings back what the restore with this token set aside.
pub(crate) fn return_from_restore(id: &ClusterId, token: &str) -> String {
    format!("/clusters/{id}/change/return_from_restore/{}", escape(token))
}

/// A host's page.
pub(crate) fn host(id: &HostId) -> String {
    format!("/hosts/{id}")
}

/// The review of what is left to be done on a host.
pub(crate) fn finish_removal(host: &HostId, task: &HostTaskId) -> String {
    format!("/hosts/{host}/change/finish_removal/{task}")
}

/// An operation's page.
pub(crate) fn operation(id: &OperationId) -> String {
    format!("/operations/{id}")
}

/// A request for approval.
pub(crate) fn approval(id: &ApprovalId) -> String {
    format!("/approvals/{id}")
}

/// Whether a page stands alone: one card, no rail, nobody logged in.
pub(crate) fn is_standalone(path: &str) -> bool {
    [LOGIN, LOGIN_CODE, ENROL, REAUTH_RESULT, SETUP, INVITE].contains(&path)
}

/// Where a login goes on to: a path of this site, never another one.
pub fn safe_next(next: &str) -> &str {
    let is_local = next.starts_with('/') && !next.starts_with("//") && !next.contains(['\\', '\r', '\n', '\t']);
    if is_local && !is_standalone(next) { next } else { FLEET }
}

/// Where a login goes on to whose password was right.
pub fn after_login(step: LoginStep, next: &str) -> String {
    let next = safe_next(next);
    match step {
        LoginStep::Done => next.to_owned(),
        LoginStep::Code => format!("{LOGIN_CODE}?next={}", escape(next)),
        LoginStep::Enrol => format!("{ENROL}?next={}", escape(next)),
    }
}

/// Whether the rail's entry `entry` is the place where `path` is.
pub(crate) fn is_in_section(entry: &str, path: &str) -> bool {
    match entry {
        FLEET => path == FLEET || path.starts_with("/clusters"),
        OPERATIONS => path.starts_with("/operations") || path.starts_with("/approvals"),
        BACKUPS => path == BACKUPS || path.starts_with("/snapshots"),
        entry => path == entry || path.strip_prefix(entry).is_some_and(|rest| rest.starts_with('/')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_highlights_one_sidebar_entry() {
        for (path, entry) in [
            ("/", FLEET),
            ("/clusters/c-1", FLEET),
            ("/hosts/add", HOSTS),
            ("/settings/users", SETTINGS),
            ("/snapshots/sn-1/keys", BACKUPS),
            ("/approvals/ap-1", OPERATIONS),
        ] {
            let highlighted: Vec<&str> = [FLEET, HOSTS, OPERATIONS, BACKUPS, AUDIT, SETTINGS]
                .into_iter()
                .filter(|e| is_in_section(e, path))
                .collect();
            assert_eq!(highlighted, [entry], "{path}");
        }
        assert!(!is_in_section(HOSTS, "/hosts-x"));
    }

    #[test]
    fn escapes_a_key_prefix_in_the_query() {
        let path = bulk_keys(&ClusterId::from_random([1; 10]), BulkPage::Delete, &Key(b"/a b+\xff/".to_vec()));
        assert!(path.ends_with("/delete-keys?prefix=/a%20b%2B%5Cxff/"), "{path}");
    }

    #[test]
    fn key_file_paths_include_their_options() {
        let (id, prefix) = (ClusterId::from_random([1; 10]), Key::raw("/a b/"));
        let export = export_file(&id, &prefix, "yaml", Some(7), true);
        assert!(export.ends_with("/export?prefix=/a%20b/&format=yaml&revision=7&reveal=true"), "{export}");
        assert!(upload_key_file(&id, "a&b.json", ImportOptions::default()).ends_with("/keys/files?name=a%26b.json"));
        let copy = copy_keys_to(&id, &ClusterId::from_random([2; 10]), &prefix);
        assert!(copy.contains("/copy-keys?prefix=/a%20b/&to=c-"), "{copy}");
    }

    #[test]
    fn login_never_redirects_to_another_site() {
        assert_eq!(safe_next("/hosts?x=1"), "/hosts?x=1");
        for bad in ["", "https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example", "/login"] {
            assert_eq!(safe_next(bad), "/", "{bad:?}");
            assert_eq!(after_login(LoginStep::Code, bad), "/login/code?next=/", "{bad:?}");
        }
        assert_eq!(after_login(LoginStep::Enrol, "/hosts?x=1"), "/login/enrol?next=/hosts%3Fx%3D1");
    }
}
