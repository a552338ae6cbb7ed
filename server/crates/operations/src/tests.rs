//! The modules of this crate depend on each other in one direction only.

use quorate_testkit::imports::upward_imports;
use std::path::Path;

/// Each module may use the modules before it.
const ORDER: &[&str] = &[
    // Plans as data, and the actions that they consist of.
    "turns error shell recovery host_watch addresses effect service survivor route plan open_clients steps config",
    "inspection config_actions file_set retire rescue durability",
    // The planner, and what it reads from clusters and hosts.
    "context quorum_probe observe certificates capabilities bulk former_members consistency managed_by",
    "listen_check provision shutdowns discover membership",
    // Diagnosis.
    "diagnosis proven revert reversions",
    // The parts that several kinds share.
    "space upgrade_clients patroni host_maintenance restoring firewall needs leftovers shared_files zones",
    // Showing and running plans.
    "runbook render drift executor kinds engine",
];

#[test]
fn modules_follow_the_dependency_order() {
    let order = Vec::from_iter(ORDER.iter().flat_map(|line| line.split(' ')));
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    assert_eq!(upward_imports(&source, &order), Vec::<String>::new());
}
