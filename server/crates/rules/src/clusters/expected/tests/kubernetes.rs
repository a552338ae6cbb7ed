//! The losses of Kubernetes objects outside all namespaces.

use super::folders::NOTHING;
use super::*;

const CRDS: &str = "apiextensions.k8s.io/customresourcedefinitions/";

/// A Kubernetes cluster under `prefix`, with `objects` keys in `resource`.
fn kubernetes(prefix: &str, resource: &str, objects: u64) -> Simulation {
    let mut cluster = Simulation::new(3);
    for name in ["default", "kube-node-lease", "kube-public", "kube-system"] {
        cluster.keys.insert(Key::raw(&format!("{prefix}namespaces/{name}")), (1, 1));
    }
    cluster.put(&format!("{prefix}pods/kube-system/"), 0..10);
    // With this many keys, a comparison lists only the folders that may be lost.
    cluster.put(&format!("{prefix}secrets/shop/"), 0..1200);
    cluster.put(&format!("{prefix}{resource}"), 0..objects);
    cluster.age();
    cluster
}

#[test]
fn nearly_all_namespaces_crds_or_cluster_roles_are_a_loss_under_any_prefix() {
    for prefix in ["/registry/", "/k8s/prod/", "/"] {
        for (resource, folder, fix) in [
            ("namespaces/", "namespaces/", None),
            (CRDS, "apiextensions.k8s.io/", None),
            ("clusterroles/", "clusterroles/", Some("undo_changes")),
        ] {
            let (mut cluster, keys) = (kubernetes(prefix, resource, 10), format!("{prefix}{resource}"));
            cluster.delete(&keys, 0..10);
            assert_eq!(cluster.lost_folders(), [format!("{prefix}{folder}")]);

            let finding = model::findings(&cluster).into_iter().find(|found| found.code == FindingCode::KeysDeleted);
            let finding = finding.unwrap();
            assert_eq!(finding.fix.as_deref(), fix);
            assert_eq!(finding.advice.contains("Deleted in Kubernetes"), fix.is_none(), "{finding:?}");

            cluster.put(&keys, 0..10);
            assert_eq!(cluster.lost_folders(), NOTHING);
        }
    }
}

#[test]
fn loss_needs_nine_tenths_and_ten_objects_of_an_essential_resource() {
    for (resource, objects, deleted, is_lost) in [
        (CRDS, 3, 3, false),
        (CRDS, 9, 9, false),
        (CRDS, 100, 89, false),
        (CRDS, 100, 90, true),
        ("namespaces/", 1, 1, false),
        ("namespaces/", 9, 9, false),
        ("namespaces/", 50, 40, false),
        ("namespaces/", 50, 49, true),
        ("minions/", 100, 100, false),
        ("persistentvolumes/", 100, 100, false),
        ("certificatesigningrequests/", 100, 100, false),
    ] {
        let mut cluster = kubernetes("/registry/", resource, objects);
        cluster.delete(&format!("/registry/{resource}"), 0..deleted);
        assert_eq!(!cluster.lost_folders().is_empty(), is_lost, "{deleted} of {objects} in {resource}");
    }
}

#[test]
fn namespaces_that_arrived_and_terminate_gradually_are_no_queue() {
    let mut cluster = kubernetes("/registry/", "namespaces/", 0);
    for first in (0..40).step_by(5) {
        cluster.put("/registry/namespaces/", first..first + 5);
        cluster.age();
    }
    for first in (0..40).step_by(5) {
        cluster.delete("/registry/namespaces/", first..first + 5);
        cluster.wait(5000);
        cluster.poll_with_key_count();
    }
    assert_eq!(cluster.lost_folders(), ["/registry/namespaces/"]);
}

#[test]
fn namespaces_that_are_deleted_with_kube_system_keep_their_contents_and_can_be_undone() {
    let mut cluster = kubernetes("/registry/", "namespaces/", 3);
    cluster.delete("/registry/namespaces/", 0..3);
    cluster.keys.retain(|key, _| !key.0.starts_with(b"/registry/namespaces/"));
    // The simulation has no history of the built-in namespaces.
    cluster.advance(1);
    cluster.compact();

    assert_eq!(cluster.lost_folders(), ["/registry/namespaces/"]);
    assert_eq!(cluster.record.data_losses[0].resource, None);
}
