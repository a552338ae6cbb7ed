//! What keys were, and what is told of them while they change. Invariant: nothing here asserts how long a thing took.

use crate::edit_stage::{Stage, newest, problem, put};
use quorate_core::{Actor, live::LiveSubscription};
use quorate_domain::{
    Problem, ProblemKind, Scope,
    keys::{DiffQuery, EditOutcome, HistoryPage, HistoryQuery, Key, KeyNews, RestoreKey},
    live::LiveMessage,
    wide::Wide,
};
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE},
    until::until_some,
};
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn the_history_goes_back_over_deletions_to_the_compaction() {
    let stage = Stage::open(1).await;
    stage.write("/other", "1").await;
    let mut revisions = vec![stage.write("/a", "1").await];
    revisions.push(stage.write("/a", "2").await);
    revisions.push(stage.delete("/a", revisions[1]).await.revision.0);
    revisions.push(stage.write("/a", "3").await);
    revisions.push(stage.write("/a", "4").await);
    stage.write("/other", "2").await;
    let whole = stage.history("/a", None, 200).await;
    let said: Vec<_> =
        whole.changes.iter().map(|c| (c.revision.0, c.deleted, c.text.as_str(), c.before.as_deref())).collect();
    let expected = [
        (revisions[4], false, "4", Some("3")),
        (revisions[3], false, "3", None),
        (revisions[2], true, "", Some("2")),
        (revisions[1], false, "2", Some("1")),
        (revisions[0], false, "1", None),
    ];
    assert_eq!(said, expected);
    assert_eq!((whole.next, whole.compacted), (None, Wide(0)));
    // In pages it is the same.
    let mut paged = Vec::new();
    let mut before = None;
    loop {
        let page = stage.history("/a", before, 2).await;
        paged.extend(page.changes.iter().map(|c| c.revision.0));
        let Some(next) = page.next else { break };
        before = Some(next.0);
    }
    assert_eq!(paged, revisions.iter().rev().copied().collect::<Vec<_>>());
    // A deleted key has a history too, and one can make it what it was.
    let gone = stage.delete("/a", revisions[4]).await.revision.0;
    let page = stage.history("/a", None, 3).await;
    assert_eq!(page.changes.iter().map(|c| c.revision.0).collect::<Vec<_>>(), [gone, revisions[4], revisions[3]]);
    let restore = RestoreKey { key: Key::raw("/a"), revision: Wide(revisions[1]), seen: Wide(0) };
    let restored = stage.console.keys.restore_key(&stage.permit("/a").await, &restore).await.expect("restored");
    assert_eq!((restored.outcome, stage.value("/a").await), (EditOutcome::Done, Some(b"2".to_vec())));
    let absent = RestoreKey { revision: Wide(gone), seen: restored.revision, ..restore.clone() };
    let absent = stage.console.keys.restore_key(&stage.permit("/a").await, &absent).await;
    assert!(problem(absent).message_for("revision").is_some());

    stage.compact(revisions[4]).await;
    let left = stage.history("/a", None, 200).await;
    assert_eq!(left.compacted, Wide(revisions[4]));
    let said: Vec<_> = left.changes.iter().map(|c| c.revision.0).collect();
    assert_eq!(said, [restored.revision.0, gone, revisions[4]]);
    assert_eq!(left.next, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_etcd_does_not_tell_in_time_is_said_and_told_to_whoever_is_patient() {
    let stage = Stage::over(EtcdCluster::start(1).await, |config| config.key_history_wait = Duration::ZERO).await;
    let first = stage.write("/a", "1").await;
    let gone = stage.delete("/a", first).await.revision.0;
    let again = stage.write("/a", "2").await;
    let revisions = |page: &HistoryPage| page.changes.iter().map(|change| change.revision.0).collect::<Vec<_>>();
    let page = stage.history("/a", None, 10).await;
    assert_eq!((revisions(&page), page.next, page.untold), (vec![again], None, Some(Wide(again))));
    assert_eq!(page.compacted, Wide(0), "nothing was compacted");
    let further = HistoryQuery { before: page.untold, patient: true, ..newest("/a") };
    let rest = stage.history_of("/a", further).await;
    assert_eq!((revisions(&rest), rest.next, rest.untold), (vec![gone, first], None, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_etcd_that_says_too_soon_that_it_told_all_is_heard_out() {
    let stage = Stage::over(EtcdCluster::start_version("3.4.23", 1).await, |_| {}).await;
    let first = stage.write("/a", "1").await;
    let gone = stage.delete("/a", first).await.revision.0;
    let page = stage.history_of("/a", HistoryQuery { patient: true, ..newest("/a") }).await;
    let revisions: Vec<u64> = page.changes.iter().map(|change| change.revision.0).collect();
    assert_eq!((revisions, page.untold), (vec![gone, first], None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_masked_key_has_a_history_without_text_until_it_is_revealed_which_is_a_row() {
    let (stage, key) = (Stage::open(1).await, "/registry/secrets/a");
    let first = stage.write(key, "hidden").await;
    stage.write(key, "words").await;
    let page = stage.history(key, None, 10).await;
    assert_eq!(page.changes.len(), 2);
    assert!(page.changes.iter().all(|c| c.text.is_empty() && c.before.as_deref().is_none_or(str::is_empty)));
    let permit = stage.permit(key).await;
    let diff = |reveal| DiffQuery { key: Key::raw(key), from: Wide(first), to: None, reveal };
    let refused = stage.console.keys.value_diff(&permit, &diff(false)).await.expect_err("masked");
    assert_eq!(Problem::from(refused).kind, ProblemKind::Forbidden);
    let revealed = async || stage.audit().await.iter().filter(|row| row.starts_with("key.reveal|Ok|")).count();
    assert_eq!(revealed().await, 0);

    let difference = stage.console.keys.value_diff(&permit, &diff(true)).await.expect("revealed");
    assert_eq!(difference.lines.iter().filter(|line| ["hidden", "words"].contains(&line.text.as_str())).count(), 2);
    assert_eq!(revealed().await, 1);
    let page = stage.history_of(key, HistoryQuery { reveal: true, ..newest(key) }).await;
    assert_eq!(page.changes.iter().map(|c| c.text.as_str()).collect::<Vec<_>>(), ["words", "hidden"]);
    assert_eq!(revealed().await, 2);
}

async fn tab(stage: &Stage) -> LiveSubscription {
    let clusters = stage.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
    stage.console.clusters.subscribe(&clusters, CancellationToken::new()).expect("a tab")
}

/// What a tab is told of keys next.
async fn news(tab: &mut LiveSubscription) -> KeyNews {
    let news = async {
        loop {
            match tab.next().await.expect("the stream goes on") {
                LiveMessage::Keys { news, .. } => return news,
                _ => continue,
            }
        }
    };
    timeout(PATIENCE, news).await.expect("news")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tab_hears_of_changes_below_its_prefix_and_of_those_while_etcd_was_away() {
    let mut stage = Stage::open(1).await;
    let mut tab = tab(&stage).await;
    stage.console.keys.follow_keys(&stage.permit("/a/").await, &mut tab).await.expect("follows");
    let begun = news(&mut tab).await;
    assert_eq!((begun.prefix, begun.changes.len(), begun.problem.as_str()), (Key::raw("/a/"), 0, ""));
    stage.write("/b/", "not for it").await;
    let first = stage.write("/a/x", "1").await;
    let heard = news(&mut tab).await;
    assert_eq!(heard.changes.iter().map(|c| (c.revision.0, c.text.as_str())).collect::<Vec<_>>(), [(first, "1")]);
    let second = stage.write("/a/x", "2").await;
    let heard = news(&mut tab).await;
    assert_eq!((heard.changes[0].before.as_deref(), heard.revision.0), (Some("1"), second));

    // The member goes away and comes back; what happens then is told although the watch had broken.
    stage.etcd.member_mut(0).kill();
    let silent = news(&mut tab).await;
    assert!(!silent.problem.is_empty());
    stage.etcd.member_mut(0).run();
    until_some(PATIENCE, "etcd is back", async || stage.etcd.status(0).await.ok()).await;
    let third = until_some(PATIENCE, "a write", async || {
        let answer = stage.put(&put("/a/x", second, "3")).await.ok()?;
        Some(answer.revision.0).filter(|_| answer.outcome == EditOutcome::Done)
    })
    .await;
    let mut after = news(&mut tab).await;
    while after.changes.is_empty() {
        after = news(&mut tab).await;
    }
    assert_eq!((after.changes[0].revision.0, after.problem.as_str(), after.missed.as_str()), (third, "", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tab_is_told_which_changes_a_compaction_took_from_it() {
    let mut stage = Stage::open(1).await;
    let mut tab = tab(&stage).await;
    stage.console.keys.follow_keys(&stage.permit("").await, &mut tab).await.expect("follows");
    news(&mut tab).await;
    let told = stage.write("/a", "1").await;
    assert_eq!(news(&mut tab).await.changes[0].revision.0, told);

    // Where the console does not find it, it is changed and compacted.
    let known = stage.etcd.member(0).client_url().to_owned();
    stage.etcd.member_mut(0).kill();
    assert!(!news(&mut tab).await.problem.is_empty());
    stage.etcd.member_mut(0).listen_at(&known.replace(":21000", ":24000"));
    stage.etcd.member_mut(0).run();
    let client = stage.etcd.client(0);
    for value in ["2", "3", "4"] {
        let put = async || client.canary_put(b"/a", value.as_bytes(), CALL).await.ok();
        until_some(PATIENCE, "it takes a write", put).await;
    }
    let last = stage.there("/a").await.expect("a key").mod_revision.cast_unsigned();
    stage.compact(last).await;
    stage.etcd.member_mut(0).kill();
    stage.etcd.member_mut(0).listen_at(&known);
    stage.etcd.member_mut(0).run();

    let mut missed = news(&mut tab).await;
    while missed.missed.is_empty() {
        missed = news(&mut tab).await;
    }
    let words = format!("etcd was compacted: changes after revision {told} up to {last} are no longer available.");
    assert_eq!((missed.missed, missed.changes.len()), (words, 0));
    // From there on nothing is missing.
    let after = until_some(PATIENCE, "a write", async || {
        let answer = stage.put(&put("/a", last, "5")).await.ok()?;
        Some(answer.revision.0).filter(|_| answer.outcome == EditOutcome::Done)
    })
    .await;
    let mut heard = news(&mut tab).await;
    while heard.changes.is_empty() {
        heard = news(&mut tab).await;
    }
    assert_eq!((heard.changes[0].revision.0, heard.problem.as_str()), (after, ""));
}
