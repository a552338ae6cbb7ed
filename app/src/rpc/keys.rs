//! Keys, values, edits, leases and key access rules. Values are sent only in bodies, never in a URL.

use super::wire::calls;
use quorate_domain::auth::key_rules::{KeyRule, KeySettings};
use quorate_domain::edits::EditVersion;
use quorate_domain::{ClusterId, KeyFileId, KeyUndoId, LeaseId, UserId, keys};

calls! {
    /// A page of keys and folders.
    viewer fn keys_page(cluster: ClusterId, query: keys::KeyQuery) -> keys::KeyPage;

    /// Returns the state of a cluster's key index, and resets the index's idle timeout.
    viewer fn key_index(cluster: ClusterId) -> keys::IndexState;

    /// Returns the next page of search results. Searching in values requires permission to read them.
    viewer fn search_keys(cluster: ClusterId, search: keys::KeySearch) -> keys::SearchPage as PageScan;

    /// Measures a batch of value sizes under a prefix. The response includes a cursor for the next batch.
    viewer fn scan_key_sizes(cluster: ClusterId, prefix: keys::Key, after: Option<keys::Key>) -> keys::SearchPage as PageScan;

    /// Returns a value at the current or an earlier revision.
    operator fn value(cluster: ClusterId, query: keys::ValueQuery) -> keys::ValueView;

    /// Compares two revisions of a key.
    operator fn value_diff(cluster: ClusterId, query: keys::DiffQuery) -> keys::ValueDiff;

    /// Merges two concurrent edits of a text value after a write conflict.
    operator fn merge_values(cluster: ClusterId, query: keys::MergeQuery) -> keys::MergeResult as ValueMerge;

    operator fn diff_texts(cluster: ClusterId, from: String, to: String) -> keys::ValueDiff as ValueMerge;

    /// Returns a key's earlier revisions, newest first.
    operator fn key_history(cluster: ClusterId, query: keys::HistoryQuery) -> keys::HistoryPage as KeyHistory;

    /// Reads a key from each member separately.
    operator fn read_from_members(cluster: ClusterId, key: keys::Key) -> keys::ReplicationCheck;

    /// Writes a key unless it has changed since it was read.
    operator fn put_key(cluster: ClusterId, put: keys::PutKey) -> keys::EditResult as ValueWrite;

    /// Renames or copies a key.
    operator fn move_key(cluster: ClusterId, asked: keys::MoveKey) -> keys::EditResult;

    /// Deletes a key unless it has changed since it was read.
    operator fn delete_key(cluster: ClusterId, delete: keys::DeleteKey) -> keys::EditResult;

    /// Restores an earlier value of a key.
    operator fn restore_key(cluster: ClusterId, restore: keys::RestoreKey) -> keys::EditResult;

    /// Lists the edits that can be undone, newest first.
    operator fn key_undos(cluster: ClusterId) -> Vec<keys::KeyUndo>;

    /// Undoes an edit unless the key has changed since.
    operator fn undo_edit(cluster: ClusterId, id: KeyUndoId, accept_unknown_history: bool, allow_permanent: bool) -> keys::EditResult;

    /// Returns a page of a cluster's leases, ordered by ID.
    viewer fn leases(cluster: ClusterId, after: Option<LeaseId>) -> keys::LeasePage;

    /// Returns a lease with its attached keys.
    viewer fn lease(cluster: ClusterId, id: LeaseId) -> keys::Lease;

    operator fn grant_lease(cluster: ClusterId, grant: keys::GrantLease) -> keys::Lease;

    /// Renews a lease once.
    operator fn keep_lease_alive(cluster: ClusterId, id: LeaseId) -> keys::Lease;

    /// Revokes a lease, which deletes its attached keys. `confirm` is the cluster's typed name.
    operator fn revoke_lease(cluster: ClusterId, id: LeaseId, confirm: Option<String>) -> ();

    /// Returns the masking rules and the undo retention.
    viewer fn key_settings(cluster: ClusterId) -> KeySettings;

    admin fn set_key_settings(cluster: ClusterId, settings: KeySettings, version: EditVersion) -> ();

    /// Returns the rules for which keys a user may read and write.
    admin fn key_rules(user: UserId) -> Vec<KeyRule>;

    /// Replaces a user's key access rules.
    admin fn set_key_rules(user: UserId, rules: Vec<KeyRule>, version: EditVersion) -> ();

    /// Returns one page of the differences between two clusters, revisions or prefixes.
    operator fn compare_keys(cluster: ClusterId, query: keys::CompareQuery) -> keys::ComparePage as PageScan;

    /// Lists the stored key exports, newest first.
    operator fn key_files(cluster: ClusterId) -> Vec<keys::KeyFile>;

    /// Previews the import of one chunk of a stored file.
    operator fn preview_import(cluster: ClusterId, file: KeyFileId, query: keys::PreviewQuery) -> keys::ImportPreview as KeyFileScan;

    /// Compares a key's value in a stored file with its current value.
    operator fn import_diff(cluster: ClusterId, file: KeyFileId, key: keys::Key) -> keys::ValueDiff as KeyFileScan;

    /// Deletes a stored file before it expires.
    operator fn delete_key_file(cluster: ClusterId, file: KeyFileId) -> ();

    /// Returns the value diff for one key of a comparison.
    operator fn compare_values(cluster: ClusterId, query: keys::CompareValueQuery) -> keys::ValueDiff;

    /// Returns the ID and name of each cluster that the caller may copy keys to.
    viewer fn copy_targets() -> Vec<(ClusterId, String)>;
}
