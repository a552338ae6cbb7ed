use super::*;
use quorate_domain::json_u64::JsonU64;
use serde_json::json;

const MARK: &str = "2027-01-01T00:00:00Z";
/// The revision at which the deletion began.
const DELETION: u64 = 100;

fn shop() -> Scope {
    Scope { prefix: Key::raw("/registry/"), kind: ScopeKind::Namespace, name: "shop".into() }
}

fn stored(path: &str, value: Vec<u8>, (created, changed): (u64, u64)) -> Object {
    let record = KeyRecord {
        key: Key::raw(&format!("/registry/{path}")),
        value,
        create_revision: Some(JsonU64(created)),
        mod_revision: Some(JsonU64(changed)),
        version: Some(JsonU64(if created == changed { 1 } else { 2 })),
        ..KeyRecord::default()
    };
    Object::new(&shop(), record)
}

/// An object whose UID is its path, unless `fields` has another.
fn object(path: &str, mut fields: Json) -> Object {
    let is_recreated = fields["metadata"]["uid"].is_string();
    if !is_recreated {
        fields["metadata"]["uid"] = path.into();
    }
    if fields["apiVersion"].is_null() {
        fields["apiVersion"] = "v1".into();
    }
    stored(path, fields.to_string().into(), if is_recreated { (200, 200) } else { (5, 6) })
}

fn plain(path: &str) -> Object {
    object(path, json!({}))
}

fn marked(path: &str) -> Object {
    object(path, json!({"metadata": {"deletionTimestamp": MARK}}))
}

fn recreated(path: &str) -> Object {
    object(path, json!({"metadata": {"uid": format!("new {path}")}}))
}

fn owned(path: &str, owner: &str) -> Object {
    object(path, json!({"metadata": {"ownerReferences": [{"uid": owner, "controller": true}]}}))
}

fn secret(name: &str, revisions: (u64, u64)) -> Object {
    stored(&format!("secrets/shop/{name}"), format!("k8s:enc:aescbc:v1:one:{revisions:?}").into(), revisions)
}

fn objects(list: impl IntoIterator<Item = Object>) -> Objects {
    list.into_iter().map(|object| (object.key().clone(), object)).collect()
}

fn rules() -> Rules {
    Rules { deleting: DELETION..u64::MAX, replace_before: 0, restoring_since: u64::MAX }
}

fn outcomes_by(rules: Rules, earlier: &[Object], live: &[Object]) -> Vec<Outcome> {
    let (scope, all, live) = (shop(), objects(earlier.to_vec()), objects(live.to_vec()));
    let outcomes = Comparison::new(&scope, &live, rules).outcomes(&all);
    let find = |object: &Object| outcomes.iter().find(|(other, _)| other.key() == object.key()).unwrap().1.clone();
    earlier.iter().map(find).collect()
}

fn outcomes(earlier: &[Object], live: &[Object]) -> Vec<Outcome> {
    outcomes_by(rules(), earlier, live)
}

#[test]
fn missing_and_terminating_objects_return_and_recreated_objects_stay() {
    use Outcome::*;
    let paths = ["configmaps/shop/a", "configmaps/shop/b", "configmaps/shop/c", "configmaps/shop/d"];
    let live = [marked(paths[1]), plain(paths[2]), recreated(paths[3])];
    assert_eq!(outcomes(&paths.map(plain), &live), [Recreate, Revive, Intact, Kept]);

    let replacing = Rules { replace_before: 201, ..rules() };
    assert_eq!(outcomes_by(replacing.clone(), &paths.map(plain), &live)[3], Replace);
    let claim = "persistentvolumeclaims/shop/data";
    assert_eq!(outcomes_by(replacing, &[plain(claim)], &[recreated(claim)]), [Kept]);

    assert!(matches!(outcomes(&[marked(paths[0])], &[])[..], [Lost(_)]));
    let running = [plain("events/shop/a"), plain("leases/shop/a"), owned("pods/shop/a", "set"), plain("pods/shop/b")];
    assert_eq!(outcomes(&running, &[]), [Transient, Transient, Transient, Recreate]);
}

#[test]
fn objects_that_controllers_create_in_reaction_give_way() {
    use Outcome::*;
    let paths = ["serviceaccounts/shop/default", "secrets/shop/password", "replicasets/shop/web"];
    assert_eq!(outcomes(&paths.map(plain), &paths.map(recreated)), [Replace, Kept, Kept]);
    let restoring = Rules { restoring_since: 200, ..rules() };
    assert_eq!(outcomes_by(restoring, &paths.map(plain), &paths.map(recreated)), [Replace, Replace, Kept]);

    let edited = stored(paths[0], recreated(paths[0]).record.value, (200, 201));
    assert_eq!(outcomes(&[plain(paths[0])], &[edited]), [Kept]);
}

#[test]
fn encrypted_object_is_overwritten_only_if_it_changed_during_the_deletion() {
    use Outcome::*;
    let earlier = ["a", "b", "c", "d"].map(|name| secret(name, (5, 6)));
    let live =
        [secret("a", (5, 6)), secret("b", (5, DELETION - 1)), secret("c", (5, DELETION)), secret("d", (200, 200))];
    assert_eq!(outcomes(&earlier, &live), [Intact, Intact, Revive, Kept]);
}

#[test]
fn dependents_of_an_owner_that_does_not_return_are_skipped() {
    use Outcome::*;
    let (top, middle) = ("cronjobs/shop/z", "jobs/shop/y");
    let earlier =
        [plain(top), owned(middle, top), owned("configmaps/shop/x", middle), owned("jobs/shop/w", "elsewhere")];
    assert_eq!(outcomes(&earlier, &[]), [Recreate, Recreate, Recreate, Recreate]);
    assert_eq!(outcomes(&earlier, &[recreated(top)]), [Kept, Orphaned, Orphaned, Recreate]);
}

#[test]
fn claim_returns_only_with_the_data_of_its_volume() {
    use Outcome::*;
    let path = "persistentvolumeclaims/shop/data";
    let claim = object(path, json!({"spec": {"volumeName": "disk"}}));
    let volume = |policy: &str, claimant: &str, phase: &str, mark: Option<&str>| {
        let spec = json!({"persistentVolumeReclaimPolicy": policy, "claimRef": {"uid": claimant}});
        let metadata = json!({"deletionTimestamp": mark});
        object("persistentvolumes/disk", json!({"metadata": metadata, "spec": spec, "status": {"phase": phase}}))
    };
    let with = |policy: &str, live: &[Object]| outcomes(&[claim.clone(), volume(policy, path, "Bound", None)], live);

    assert_eq!(with("Retain", &[volume("Retain", path, "Released", None)]), [Recreate, Intact]);
    assert_eq!(with("Retain", &[]), [Recreate, Recreate]);
    assert_eq!(with("Delete", &[volume("Retain", "", "Available", None)]), [Recreate, Intact]);
    assert_eq!(with("Delete", &[marked(path), volume("Delete", path, "Bound", Some(MARK))]), [Revive, Revive]);

    assert!(matches!(with("Delete", &[])[..], [Lost(_), Orphaned]));
    assert!(matches!(with("Delete", &[volume("Delete", path, "Released", Some(MARK))])[..], [Lost(_), Orphaned]));
    assert!(matches!(with("Retain", &[volume("Retain", "other", "Bound", None)])[..], [Conflict(_), Intact]));
}

#[test]
fn service_conflicts_with_another_that_has_its_address_or_node_port() {
    let service = |path: &str, ip: &str, port: u16| {
        let spec = json!({"clusterIP": ip, "clusterIPs": [ip], "ports": [{"nodePort": port}]});
        object(&format!("services/specs/{path}"), json!({"spec": spec}))
    };
    let earlier =
        [service("shop/a", "10.0.0.1", 0), service("shop/b", "10.0.0.2", 30_080), service("shop/c", "None", 0)];
    let live = [service("ops/x", "10.0.0.1", 0), service("ops/y", "None", 30_080)];

    let conflict = |text: &str| Outcome::Conflict(format!("the Service {text}"));
    let expected = [
        conflict("ops/x now has its address 10.0.0.1"),
        conflict("ops/y now has its node port 30080"),
        Outcome::Recreate,
    ];
    assert_eq!(outcomes(&earlier, &live), expected);

    let is_rival = |own: &Object, value: &[u8]| compare::conflict_pattern(&[own]).unwrap().is_match(value);
    assert!(is_rival(&earlier[0], &live[0].record.value) && !is_rival(&earlier[1], &live[0].record.value));
    assert!(is_rival(&earlier[1], b"k8s\0\xff\x08NodePort") && !is_rival(&earlier[0], b"k8s\0\xff\x08NodePort"));
}

#[test]
fn custom_resource_needs_a_crd_that_can_read_it() {
    let path = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
    let crd = |version: &str| object(path, json!({"spec": {"versions": [{"name": version}]}}));
    let widget = [object("example.com/widgets/shop/a", json!({"apiVersion": "example.com/v1"}))];

    assert_eq!(outcomes(&widget, &[crd("v1")]), [Outcome::Recreate]);
    for (live, reason) in [
        (vec![], "does not exist; restore it, and then repeat this restore"),
        (vec![marked(path)], "is being deleted; restore it, and then repeat this restore"),
        (vec![crd("v2")], "no longer has the version v1"),
    ] {
        assert_eq!(outcomes(&widget, &live), [Outcome::Lost(format!("the CRD widgets.example.com {reason}"))]);
    }
}

#[test]
fn namespace_gets_its_finalizer_back() {
    let earlier = [object("namespaces/shop", json!({"spec": {"finalizers": ["kubernetes"]}}))];
    assert_eq!(outcomes(&earlier, &[plain("namespaces/shop")]), [Outcome::Revive]);
    assert_eq!(outcomes(&earlier, &earlier), [Outcome::Intact]);
}

#[test]
fn terminating_namespace_keeps_the_values_that_are_newer_than_the_source() {
    let (scope, own) = (shop(), "namespaces/shop");
    let newer = object("configmaps/shop/a", json!({"data": {"size": "2"}}));
    let live = objects([marked(own), newer.clone(), plain("configmaps/shop/b"), plain("services/specs/ops/x")]);
    let mut earlier = objects([plain(own), plain("configmaps/shop/a"), plain("persistentvolumes/of-another")]);

    Comparison::new(&scope, &live, rules()).complete(&mut earlier);
    assert_eq!(Vec::from_iter(earlier.values().map(Object::label)), ["configmaps/a", "configmaps/b", own]);
    assert!(earlier[newer.key()].record == newer.record && !earlier[&scope.key()].is_marked());
}

#[test]
fn owner_shares_a_transaction_with_its_dependents_and_precedes_encrypted_objects() {
    let mut all = vec![secret("password", (5, 6)), plain("namespaces/shop"), plain("deployments/shop/web")];
    all.extend([
        owned("replicasets/shop/web", "deployments/shop/web"),
        owned("configmaps/shop/a", "replicasets/shop/web"),
    ]);
    all.extend((0..97).map(|number| plain(&format!("roles/shop/{number}"))));

    let batches = batches(&shop(), &Vec::from_iter(&all));
    let labels = |index: usize| Vec::from_iter(batches[index].iter().map(|object| object.label()));
    assert_eq!((batches.len(), batches[0].len(), labels(0)[0].as_str()), (2, 98, "namespaces/shop"));
    assert_eq!(labels(1), ["deployments/web", "replicasets/web", "configmaps/a", "secrets/password"]);
}
