//! A fresh host and an install on it, for the tests of the checks.

use crate::{
    host::*,
    ids::HostId,
    install::{InstallMember, InstallParams},
};

/// Facts of a fresh host.
pub fn facts() -> HostFacts {
    HostFacts { ..crate::fixtures::host_facts() }
}

/// That host's row.
pub fn host() -> HostSummary {
    HostSummary { name: "lab1".into(), address: "10.77.0.11".into(), ..crate::fixtures::host() }
}

/// An install on it.
pub fn params() -> InstallParams {
    InstallParams::new(
        "demo",
        vec![InstallMember { host: HostId::from_random([1; 10]), name: String::new(), address: String::new() }],
    )
}
