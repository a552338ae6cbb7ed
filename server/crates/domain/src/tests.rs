// As a dependency, `testkit` would add an etcd client to the build of these tests.
#[path = "../../testkit/src/imports.rs"]
mod imports;

#[test]
fn modules_follow_the_dependency_order() {
    let order = "keys auth etcd redaction pki hosts backups clusters operations monitoring \
                 notifications unattended live edits manual fixtures";
    let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    assert_eq!(imports::upward_imports(&source, &Vec::from_iter(order.split(' '))), Vec::<String>::new());
}
