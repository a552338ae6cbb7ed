//! etcd releases.

use super::wire::calls;
use quorate_domain::etcd::version::Version;

calls! {
    /// Returns the offered versions that are available from `download_url`. `restored` is a snapshot's version.
    admin fn available_versions(download_url: String, restored: Option<Version>) -> Vec<Version>;
}
