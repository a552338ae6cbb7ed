//! Three causes of growth in a Kubernetes database of 2 GiB must each be named first, with their sizes.

use crate::member::Member;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery, SpaceRow};
use quorate_etcd::etcd_client::{Txn, TxnOp};
use quorate_space::{Analysis, Measure};
use quorate_testkit::etcd::ETCD_3_7;

const KIB: usize = 1024;
/// Each round writes about 10 MiB of all kinds, so that no cause is in one place of the file.
const ROUNDS: usize = 200;
/// This resource sorts after all others, so a scan in key order reaches it last.
const REPORTS: &str = "/registry/wgpolicyk8s.io/policyreports/";
const SECRETS: &str = "/registry/secrets/";
const CI_SECRETS: &str = "/registry/secrets/ci/";
const REWRITTEN: &str = "/registry/configmaps/kube-system/autoscaler-status";

/// Writes `keys` in transactions that etcd's default limits allow. Returns the bytes of the keys and values.
async fn put_all(member: &mut Member, keys: Vec<String>, value_bytes: usize) -> u64 {
    for batch in keys.chunks((1024 * KIB / value_bytes).min(128)) {
        let puts: Vec<TxnOp> =
            batch.iter().map(|key| TxnOp::put(key.as_str(), vec![b'v'; value_bytes], None)).collect();
        member.etcd.txn(Txn::new().and_then(puts)).await.expect("committed");
    }
    keys.iter().map(|key| (key.len() + value_bytes) as u64).sum()
}

/// The bytes that were written for each cause.
#[derive(Default)]
struct Planted {
    reports: u64,
    secrets: u64,
    history: u64,
}

async fn fill(member: &mut Member) -> Planted {
    put_all(member, vec!["/registry/namespaces/kube-system".to_owned()], 300).await;
    let mut planted = Planted::default();
    for round in 0..ROUNDS {
        let in_teams = |resource: &str, count: usize, generation: usize| -> Vec<String> {
            (0..count).map(|n| format!("{resource}team-{:02}/object-{generation}-{n}", n % 50)).collect()
        };
        planted.reports += put_all(member, in_teams(REPORTS, 200, round), 16 * KIB).await;
        let releases = (0..21).map(|n| format!("{CI_SECRETS}release-{round}-{n}")).collect();
        planted.secrets += put_all(member, releases, 100 * KIB).await;
        for _ in 0..8 {
            planted.history += put_all(member, vec![REWRITTEN.to_owned()], 200 * KIB).await;
        }

        put_all(member, in_teams("/registry/pods/", 150, round), 8 * KIB).await;
        put_all(member, in_teams("/registry/configmaps/", 10, round), 40 * KIB).await;
        put_all(member, in_teams(SECRETS, 50, round), 4 * KIB).await;
        // Other keys have history too.
        put_all(member, in_teams("/registry/deployments/", 50, 0), 10 * KIB).await;
        // There are more keys than the pass tracks, so that it has to merge some.
        put_all(member, in_teams("/registry/events/", 1280, round), 400).await;
    }
    planted
}

fn first_row(analysis: &Analysis, query: &SpaceQuery) -> SpaceRow {
    analysis.table(query, None).rows.into_iter().next().expect("a row")
}

#[track_caller]
fn assert_within(percent: u64, reported: u64, real: u64) {
    assert!(reported.abs_diff(real) <= real * percent / 100, "{reported} is not within {percent}% of {real}");
}

#[tokio::test]
async fn soak_three_causes_in_two_gib_are_named_first_and_the_reclaim_is_predicted() {
    // With the default snapshot flags, etcd would keep all 2 GiB of its log in memory.
    let flags = ["--quota-backend-bytes=8589934592", "--snapshot-count=100", "--snapshot-catchup-entries=100"];
    let mut member = Member::start(ETCD_3_7, &flags).await;
    let planted = fill(&mut member).await;
    let analysis = member.analyze_snapshot().await;
    let database = &analysis.database;
    assert!(database.file_bytes.0 >= 2 << 30 && database.is_kubernetes, "{database:?}");
    assert_eq!(database.version.as_deref(), Some("3.7"));
    let current_keys = 2 + 50 + ROUNDS * (200 + 21 + 150 + 10 + 50 + 1280);
    assert_eq!(database.usage.keys.0, current_keys as u64);
    let by = |grouping| SpaceQuery { by: Some(grouping), ..SpaceQuery::default() };

    let resources = analysis.table(&by(SpaceGrouping::Resource), None).rows;
    assert_eq!(
        (resources[0].name.as_str(), &resources[0].prefix),
        ("policyreports.wgpolicyk8s.io", &Key::raw(REPORTS))
    );
    assert_within(5, resources[0].usage.current_bytes.0, planted.reports);
    assert_eq!(analysis.culprit(Measure::Current).expect("a cause").prefix, Key::raw(REPORTS));

    let secrets = resources.iter().find(|row| row.prefix == Key::raw(SECRETS)).expect("the Secrets");
    for query in [&by(SpaceGrouping::Namespace), secrets.open.as_ref().expect("namespaces")] {
        let namespace = first_row(&analysis, query);
        assert_eq!(namespace.name, "ci", "{query:?}");
        assert_within(5, namespace.usage.current_bytes.0, planted.secrets);
    }

    let key = first_row(&analysis, &by(SpaceGrouping::MostHistory));
    assert_eq!(key.prefix, Key::raw(REWRITTEN));
    assert_within(5, key.usage.history_bytes.0, planted.history);
    assert_eq!(analysis.culprit(Measure::History).expect("a cause").prefix, Key::raw(REWRITTEN));

    let newest = member.revision().await;
    member.compact(newest).await;
    let reclaimed = member.defragment().await;
    assert_within(15, database.reclaimed_bytes.0, reclaimed);
    // Otherwise the unchanged size would pass as a prediction.
    assert!(database.file_bytes.0 > reclaimed * 115 / 100, "{reclaimed} bytes are left of {database:?}");
}
