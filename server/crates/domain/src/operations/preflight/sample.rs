//! A fresh host and installation parameters for the preflight tests.

use crate::hosts::*;
use crate::ids::HostId;
use crate::operations::install::{InstallMember, InstallParams};

pub fn facts() -> HostFacts {
    HostFacts { ..crate::fixtures::host_facts() }
}

pub fn host() -> HostSummary {
    HostSummary { name: "lab1".into(), address: "10.77.0.11".into(), ..crate::fixtures::host() }
}

pub fn params() -> InstallParams {
    let members =
        vec![InstallMember { host: HostId::from_random([1; 10]), name: String::new(), address: String::new() }];
    InstallParams { version: Some(crate::etcd::version::Version::new(3, 5, 16)), ..InstallParams::new("demo", members) }
}
