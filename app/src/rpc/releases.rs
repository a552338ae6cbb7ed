//! etcd releases.

use super::wire::calls;
use quorate_domain::etcd::version::Version;

calls! {
    /// Returns the offered versions that are available from `download_url`.
    admin fn available_versions(download_url: String) -> Vec<Version>;
}
