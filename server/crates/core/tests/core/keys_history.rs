//! Key history and live key updates. No test here asserts a duration.

use crate::support::keys::{history_query, put};
use crate::support::{Fixture, expect_problem};
use quorate_core::live::LiveSubscription;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DiffQuery, EditOutcome, HistoryPage, HistoryQuery, Key, KeyWatchEvents, PutKey, RestoreKey,
};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Problem, ProblemKind};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until_some;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn key_history_lists_changes_across_deletions_and_saved_values_after_compaction() {
    let fixture = Fixture::new(1).await;
    fixture.write("/other", "1").await;
    let mut revisions = vec![fixture.write("/a", "1").await];
    revisions.push(fixture.write("/a", "2").await);
    revisions.push(fixture.delete("/a", revisions[1]).await.revision.0);
    revisions.push(fixture.write("/a", "3").await);
    revisions.push(fixture.write("/a", "4").await);
    fixture.write("/other", "2").await;
    let full_history = fixture.history("/a", None, 200).await;
    let actual: Vec<_> =
        full_history.changes.iter().map(|c| (c.revision.0, c.deleted, c.text.as_str(), c.before.as_deref())).collect();
    let expected = [
        (revisions[4], false, "4", Some("3")),
        (revisions[3], false, "3", None),
        (revisions[2], true, "", Some("2")),
        (revisions[1], false, "2", Some("1")),
        (revisions[0], false, "1", None),
    ];
    assert_eq!(actual, expected);
    assert_eq!((full_history.next, full_history.compacted), (None, JsonU64(0)));
    // Paging returns the same changes.
    let mut paged = Vec::new();
    let mut before = None;
    loop {
        let page = fixture.history("/a", before, 2).await;
        paged.extend(page.changes.iter().map(|c| c.revision.0));
        let Some(next) = page.next else { break };
        before = Some(next.0);
    }
    assert_eq!(paged, revisions.iter().rev().copied().collect::<Vec<_>>());
    // A deleted key also has a history, and can be restored from it.
    let deleted_at = fixture.delete("/a", revisions[4]).await.revision.0;
    let page = fixture.history("/a", None, 3).await;
    assert_eq!(page.changes.iter().map(|c| c.revision.0).collect::<Vec<_>>(), [deleted_at, revisions[4], revisions[3]]);
    let restore = RestoreKey {
        key: Key::raw("/a"),
        revision: JsonU64(revisions[1]),
        timeline: None,
        allow_permanent: false,
        expected_revision: JsonU64(0),
    };
    let restored = fixture.console.keys.restore_key(&fixture.key_permit("/a").await, &restore).await.unwrap();
    assert_eq!((restored.outcome, fixture.bytes("/a").await), (EditOutcome::Done, Some(b"2".to_vec())));
    let absent = RestoreKey { revision: JsonU64(deleted_at), expected_revision: restored.revision, ..restore.clone() };
    let absent = fixture.console.keys.restore_key(&fixture.key_permit("/a").await, &absent).await;
    assert!(expect_problem(absent).message_for("revision").is_some());

    fixture.compact(revisions[4]).await;
    let after_compaction = fixture.history("/a", None, 200).await;
    assert_eq!(after_compaction.compacted, JsonU64(revisions[4]));
    assert_eq!(after_compaction.changes[2..].len(), full_history.changes.len());
    for (saved, live) in after_compaction.changes[2..].iter().zip(&full_history.changes) {
        assert_eq!(saved, live, "the saved values replace the compacted revisions");
    }
    assert!(after_compaction.changes.iter().all(|change| change.actor.as_deref() == Some("cli")));
    fixture.restore_version(&after_compaction.changes[6]).await.unwrap();
    assert_eq!(fixture.value("/a").await.as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn key_history_marks_compacted_changes_as_missing_and_restores_the_version_that_etcd_kept() {
    let fixture = Fixture::new(1).await;
    fixture.put("/a", "1").await;
    fixture.write("/a", "2").await;
    for (key, value) in [("/a", "3"), ("/b", "x")] {
        fixture.put(key, value).await;
    }
    fixture.compact(fixture.revision().await).await;
    fixture.put("/a", "4").await;

    let changes = fixture.history("/a", None, 10).await.changes;
    let rows: Vec<_> = changes.iter().map(|c| (c.text.as_str(), c.summary.as_str(), c.follows_gap)).collect();
    assert_eq!(rows, [("4", "3 → 4", false), ("3", "changed", true), ("1", "created", false)]);
    fixture.restore_version(&changes[1]).await.unwrap();
    assert_eq!(fixture.value("/a").await.as_deref(), Some("3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn key_history_reports_a_timeout_and_returns_older_changes_with_a_longer_timeout() {
    let fixture =
        Fixture::with_config(EtcdCluster::start(1).await, |config| config.key_history_timeout = Duration::ZERO).await;
    let first = fixture.write("/a", "1").await;
    let deleted_at = fixture.delete("/a", first).await.revision.0;
    let recreated_at = fixture.write("/a", "2").await;
    let revisions = |page: &HistoryPage| page.changes.iter().map(|change| change.revision.0).collect::<Vec<_>>();
    let page = fixture.history("/a", None, 10).await;
    assert_eq!(
        (revisions(&page), page.next, page.timed_out_before),
        (vec![recreated_at], None, Some(JsonU64(recreated_at)))
    );
    assert_eq!(page.compacted, JsonU64(0), "nothing was compacted");
    let next_query = HistoryQuery { before: page.timed_out_before, long_timeout: true, ..history_query("/a") };
    let next_page = fixture.history_with_query("/a", next_query).await;
    assert_eq!(
        (revisions(&next_page), next_page.next, next_page.timed_out_before),
        (vec![deleted_at, first], None, None)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn key_history_is_complete_when_etcd_sends_a_watch_progress_notification_too_early() {
    let fixture = Fixture::with_config(EtcdCluster::start_version("3.4.23", 1).await, |_| {}).await;
    let first = fixture.write("/a", "1").await;
    let deleted_at = fixture.delete("/a", first).await.revision.0;
    let page = fixture.history_with_query("/a", HistoryQuery { long_timeout: true, ..history_query("/a") }).await;
    let revisions: Vec<u64> = page.changes.iter().map(|change| change.revision.0).collect();
    assert_eq!((revisions, page.timed_out_before), (vec![deleted_at, first], None));
}

#[tokio::test(flavor = "multi_thread")]
async fn masked_key_history_hides_values_until_an_audited_reveal() {
    let (fixture, key) = (Fixture::new(1).await, "/registry/secrets/a");
    let first = fixture.write(key, "hidden").await;
    fixture.write(key, "words").await;
    let page = fixture.history(key, None, 10).await;
    assert_eq!(page.changes.len(), 2);
    assert!(page.changes.iter().all(|c| c.text.is_empty() && c.before.as_deref().is_none_or(str::is_empty)));
    let permit = fixture.key_permit(key).await;
    let diff = |reveal| DiffQuery { key: Key::raw(key), from: JsonU64(first), timeline: None, to: None, reveal };
    let error = fixture.console.keys.value_diff(&permit, &diff(false)).await.unwrap_err();
    assert_eq!(Problem::from(error).kind, ProblemKind::Forbidden);
    let reveal_count =
        async || fixture.audit_log().await.iter().filter(|row| row.starts_with("key.reveal|Ok|")).count();
    assert_eq!(reveal_count().await, 0);

    let difference = fixture.console.keys.value_diff(&permit, &diff(true)).await.unwrap();
    assert_eq!(difference.lines.iter().filter(|line| ["hidden", "words"].contains(&line.text.as_str())).count(), 2);
    assert_eq!(reveal_count().await, 1);
    let page = fixture.history_with_query(key, HistoryQuery { reveal: true, ..history_query(key) }).await;
    assert_eq!(page.changes.iter().map(|c| c.text.as_str()).collect::<Vec<_>>(), ["words", "hidden"]);
    assert_eq!(reveal_count().await, 2);
}

async fn subscribe(fixture: &Fixture) -> LiveSubscription {
    let clusters = fixture.global_permit().await;
    fixture.console.clusters.subscribe(&clusters, CancellationToken::new()).unwrap()
}

/// Skips key updates until one satisfies `wanted`.
async fn next_update_where(subscription: &mut LiveSubscription, wanted: fn(&KeyWatchEvents) -> bool) -> KeyWatchEvents {
    loop {
        let update = next_key_update(subscription).await;
        if wanted(&update) {
            return update;
        }
    }
}

/// Retries a write until the restarted member accepts it, and returns the new revision.
async fn write_with_retries(fixture: &Fixture, change: &PutKey) -> u64 {
    until_some(SETTLE_TIMEOUT, "a write succeeds", async || {
        let response = fixture.put_key(change).await.ok()?;
        (response.outcome == EditOutcome::Done).then_some(response.revision.0)
    })
    .await
}

/// Returns the next key update of the subscription.
async fn next_key_update(subscription: &mut LiveSubscription) -> KeyWatchEvents {
    let update = async {
        loop {
            match subscription.next().await.unwrap() {
                LiveMessage::Keys { news: update, .. } => return update,
                _ => continue,
            }
        }
    };
    timeout(SETTLE_TIMEOUT, update).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriber_receives_changes_under_its_prefix_across_an_outage() {
    let mut fixture = Fixture::new(1).await;
    let mut subscription = subscribe(&fixture).await;
    fixture.console.keys.watch_keys(&fixture.key_permit("/a/").await, &mut subscription).await.unwrap();
    let initial = next_key_update(&mut subscription).await;
    assert_eq!((initial.prefix, initial.changes.len(), initial.problem.as_str()), (Key::raw("/a/"), 0, ""));
    fixture.write("/b/", "not for it").await;
    let first = fixture.write("/a/x", "1").await;
    let update = next_key_update(&mut subscription).await;
    assert_eq!(update.changes.iter().map(|c| (c.revision.0, c.text.as_str())).collect::<Vec<_>>(), [(first, "1")]);
    let second = fixture.write("/a/x", "2").await;
    let update = next_key_update(&mut subscription).await;
    assert_eq!((update.changes[0].before.as_deref(), update.revision.0), (Some("1"), second));

    // The member restarts. Later changes are delivered although the watch was interrupted.
    fixture.etcd.member_mut(0).kill();
    let outage = next_key_update(&mut subscription).await;
    assert!(!outage.problem.is_empty());
    fixture.etcd.member_mut(0).run();
    until_some(SETTLE_TIMEOUT, "etcd has restarted", async || fixture.etcd.status(0).await.ok()).await;
    let third = write_with_retries(&fixture, &put("/a/x", second, "3")).await;
    let resumed = next_update_where(&mut subscription, |update| !update.changes.is_empty()).await;
    assert_eq!((resumed.changes[0].revision.0, resumed.problem.as_str(), resumed.missed.as_str()), (third, "", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn subscription_reports_changes_lost_to_compaction() {
    let mut fixture = Fixture::new(1).await;
    let mut subscription = subscribe(&fixture).await;
    fixture.console.keys.watch_keys(&fixture.key_permit("").await, &mut subscription).await.unwrap();
    next_key_update(&mut subscription).await;
    let delivered_revision = fixture.write("/a", "1").await;
    assert_eq!(next_key_update(&mut subscription).await.changes[0].revision.0, delivered_revision);

    // Write and compact while the member listens on a port that the console does not know.
    let original_url = fixture.etcd.member(0).client_url().to_owned();
    fixture.etcd.member_mut(0).kill();
    assert!(!next_key_update(&mut subscription).await.problem.is_empty());
    fixture.etcd.member_mut(0).set_client_url(&original_url.replace(":21000", ":24000"));
    fixture.etcd.member_mut(0).run();
    let client = fixture.etcd.client(0);
    for value in ["2", "3", "4"] {
        let put = async || client.canary_put(b"/a", value.as_bytes(), CALL_TIMEOUT).await.ok();
        until_some(SETTLE_TIMEOUT, "etcd accepts a write", put).await;
    }
    let last = fixture.get("/a").await.unwrap().mod_revision.cast_unsigned();
    fixture.compact(last).await;
    fixture.etcd.member_mut(0).kill();
    fixture.etcd.member_mut(0).set_client_url(&original_url);
    fixture.etcd.member_mut(0).run();

    let missed = next_update_where(&mut subscription, |update| !update.missed.is_empty()).await;
    let expected_message = format!(
        "etcd was compacted: changes after revision {delivered_revision} up to {last} are no longer available."
    );
    assert_eq!((missed.missed, missed.changes.len()), (expected_message, 0));
    // Later changes are delivered without a gap.
    let next_revision = write_with_retries(&fixture, &put("/a", last, "5")).await;
    let update = next_update_where(&mut subscription, |update| !update.changes.is_empty()).await;
    assert_eq!((update.changes[0].revision.0, update.problem.as_str()), (next_revision, ""));
}
