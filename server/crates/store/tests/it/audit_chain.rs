//! The audit log's hash chain, tested against direct modification of the database file.

use crate::support::{Fixture, audit, database_at_schema, migrated_store, open};
use quorate_domain::audit::{AuditFilter, AuditFinding, AuditOutcome};
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterRole, Rights, Role, RoleAssignment, Timestamp};
use quorate_store::{AuditCursor, AuditRedaction, NewAuditEntry, Store};
use sqlx::{Connection, SqliteConnection};

async fn fixture_with_entries(rows: i64) -> Fixture {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for n in 1..=rows {
        tx.insert_audit(&audit("anna", &format!("noun.verb{n}"))).await.unwrap();
    }
    tx.commit().await.unwrap();
    f
}

/// Drops the triggers that protect the audit log, as a user with write access to the file could. Returns the raw
/// connection.
async fn drop_audit_triggers(f: &Fixture) -> SqliteConnection {
    let mut conn = f.raw().await;
    for trigger in ["audit_is_append_only_update", "audit_is_append_only_delete", "audit_is_chained"] {
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!("DROP TRIGGER {trigger}"))).execute(&mut conn).await.unwrap();
    }
    conn
}

async fn verify(store: &Store, anchor: Option<&str>) -> (AuditFinding, Option<i64>, Option<i64>) {
    let anchor = anchor.map(|anchor| anchor.parse().expect("an anchor"));
    let verdict = store.verify_audit(anchor).await.unwrap();
    (verdict.finding, verdict.first, verdict.last)
}

#[tokio::test]
async fn growing_audit_log_verifies_against_an_earlier_head() {
    let f = fixture_with_entries(5).await;
    let (seq, head) = f.store.audit_head().await.unwrap().unwrap();
    assert_eq!((seq, head.starts_with("v1:5:")), (5, true));
    let mut tx = f.store.begin().await.unwrap();
    for n in 0..4100 {
        tx.insert_audit(&audit("otto", &format!("more.{n}"))).await.unwrap();
    }
    tx.commit().await.unwrap();
    let verdict = f.store.verify_audit(Some(head.parse().unwrap())).await.unwrap();
    assert!(verdict.is_intact() && verdict.rows == 4105, "{}", verdict.text);
    assert!(verdict.text.ends_with("the anchor is entry 5"), "{}", verdict.text);
    assert_eq!(verdict.head, f.store.audit_head().await.unwrap().unwrap().1);
    assert_eq!(verify(&Fixture::new().await.store, None).await.0, AuditFinding::Intact, "an empty log is intact");
}

#[tokio::test]
async fn triggers_reject_audit_updates_deletes_and_unchained_inserts() {
    let f = fixture_with_entries(3).await;
    let mut conn = f.raw().await;
    for sql in [
        "UPDATE audit SET actor = 'otto' WHERE seq = 2",
        "UPDATE audit SET hash = NULL WHERE seq = 2",
        "DELETE FROM audit WHERE seq = 2",
        "INSERT INTO audit (at, actor, source, action, object, outcome, detail) VALUES (1, 'a', '', 'b', '', 'ok', '')",
    ] {
        let error = sqlx::query(sql).execute(&mut conn).await.unwrap_err();
        assert!(error.to_string().contains("audit trail"), "{sql}: {error}");
    }
    assert_eq!(verify(&f.store, None).await.0, AuditFinding::Intact);
}

#[tokio::test]
async fn verification_reports_the_modified_entry() {
    for sql in [
        "UPDATE audit SET actor = 'otto' WHERE seq = 3",
        "UPDATE audit SET at = at + 1 WHERE seq = 3",
        "UPDATE audit SET outcome = 'denied' WHERE seq = 3",
        "UPDATE audit SET hash = (SELECT hash FROM audit WHERE seq = 2) WHERE seq = 3",
        "UPDATE audit SET hash = NULL WHERE seq = 3",
        "UPDATE audit SET form = 2 WHERE seq = 3",
    ] {
        let f = fixture_with_entries(5).await;
        let mut conn = drop_audit_triggers(&f).await;
        sqlx::query(sql).execute(&mut conn).await.unwrap();
        assert_eq!(verify(&f.store, None).await, (AuditFinding::Altered, Some(3), None), "{sql}");
    }
}

#[tokio::test]
async fn verification_reports_missing_entries_even_after_later_inserts() {
    let f = fixture_with_entries(6).await;
    let mut conn = drop_audit_triggers(&f).await;
    sqlx::query("DELETE FROM audit WHERE seq IN (3, 4)").execute(&mut conn).await.unwrap();
    assert_eq!(verify(&f.store, None).await, (AuditFinding::Missing, Some(3), Some(4)));

    let f = fixture_with_entries(6).await;
    let mut conn = drop_audit_triggers(&f).await;
    sqlx::query("DELETE FROM audit WHERE seq > 4").execute(&mut conn).await.unwrap();
    assert_eq!(verify(&f.store, None).await, (AuditFinding::Missing, Some(5), Some(6)));
    let mut tx = f.store.begin().await.unwrap();
    assert_eq!(tx.insert_audit(&audit("anna", "noun.later")).await.unwrap(), 7);
    tx.commit().await.unwrap();
    assert_eq!(verify(&f.store, None).await, (AuditFinding::Missing, Some(5), Some(6)));
}

#[tokio::test]
async fn truncation_with_a_reset_sequence_counter_is_detected_only_with_a_saved_head_hash() {
    let f = fixture_with_entries(6).await;
    let (_, head) = f.store.audit_head().await.unwrap().unwrap();
    let mut conn = drop_audit_triggers(&f).await;
    for sql in ["DELETE FROM audit WHERE seq > 4", "UPDATE sqlite_sequence SET seq = 4 WHERE name = 'audit'"] {
        sqlx::query(sql).execute(&mut conn).await.unwrap();
    }
    assert_eq!(verify(&f.store, None).await.0, AuditFinding::Intact, "truncation is undetectable without an anchor");
    assert_eq!(verify(&f.store, Some(&head)).await, (AuditFinding::CutOff, Some(5), Some(6)));
    let hash = head.rsplit(':').next().unwrap();
    assert_eq!(verify(&f.store, Some(hash)).await, (AuditFinding::CutOff, Some(5), None));
    // Replace the deleted entries with forged ones.
    let mut tx = f.store.begin().await.unwrap();
    for n in 0..2 {
        tx.insert_audit(&audit("anna", &format!("noun.false{n}"))).await.unwrap();
    }
    tx.commit().await.unwrap();
    assert_eq!(verify(&f.store, Some(&head)).await, (AuditFinding::Rewritten, Some(6), None));
}

#[tokio::test]
async fn soak_hashes_of_old_entries_are_backfilled_once_and_logged() {
    let (dir, key, mut conn) = database_at_schema(6).await;
    for n in 1..=2500 {
        let query =
            sqlx::query("INSERT INTO audit VALUES (?, 1000, 'anna', '::1', 'operation.start', 'demo', 'ok', '')");
        query.bind(n).execute(&mut conn).await.unwrap();
    }
    conn.close().await.unwrap();

    let store = Store::open(dir.path(), key).await.unwrap();
    store.backfill_audit_hashes(Timestamp(7)).await.unwrap();
    store.backfill_audit_hashes(Timestamp(8)).await.unwrap();
    let newest = &store.audit_page(None, 2).await.unwrap();
    assert_eq!((newest[0].seq, newest[0].action.as_str(), newest[0].at), (2501, "audit.chain", Timestamp(7)));
    assert_eq!((newest[0].object.as_str(), newest[1].seq), ("entries up to 2500", 2500));
    assert!(store.verify_audit(None).await.unwrap().is_intact());
    store.close().await;
    open(dir.path()).await;
}

#[tokio::test]
async fn first_audit_write_after_an_upgrade_backfills_hashes() {
    let (_dir, store) =
        migrated_store(6, "INSERT INTO audit VALUES (4, 1000, 'anna', '', 'user.add', 'otto', 'ok', '')").await;
    let mut tx = store.begin().await.unwrap();
    assert_eq!(tx.insert_audit(&audit("anna", "noun.verb")).await.unwrap(), 6);
    tx.commit().await.unwrap();
    let verdict = store.verify_audit(None).await.unwrap();
    assert_eq!(
        (verdict.finding, verdict.first, verdict.last),
        (AuditFinding::Missing, Some(1), Some(3)),
        "the gap existed before the upgrade"
    );
}

fn audit_entry(actor: &str, action: &str, object: &str, outcome: AuditOutcome, at: i64) -> NewAuditEntry {
    NewAuditEntry {
        at: Timestamp(at),
        actor: actor.into(),
        source: "10.0.0.1".into(),
        action: action.into(),
        object: object.into(),
        outcome,
        detail: "Of lab1, 50% done".into(),
    }
}

#[tokio::test]
async fn audit_search_applies_all_filters_and_redaction() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for new in [
        audit_entry("anna", "host.add", "lab1", AuditOutcome::Ok, 10),
        audit_entry("token:ci (anna)", "host.trust", "lab2", AuditOutcome::Denied, 20),
        audit_entry("otto", "key.put", "/secret/a", AuditOutcome::Failed, 30),
        audit_entry("otto", "keyring.put", "/b", AuditOutcome::Ok, 40),
    ] {
        tx.insert_audit(&new).await.unwrap();
    }
    tx.commit().await.unwrap();
    let no_filter = AuditFilter::default();
    let matching_seqs = async |filter: &AuditFilter, redaction: Option<&AuditRedaction>| -> Vec<i64> {
        let descending = f.store.search_audit(filter, redaction, None, 10).await.unwrap();
        let ascending = f.store.audit_entries_after(filter, redaction, (0, i64::MAX), 10).await.unwrap();
        assert!(descending.iter().rev().eq(ascending.iter()), "both orders return the same entries");
        ascending.iter().map(|row| row.seq).collect()
    };
    let actor = |actor: &str| AuditFilter { actor: actor.into(), ..no_filter.clone() };
    let text = |text: &str| AuditFilter { text: text.into(), ..no_filter.clone() };
    assert_eq!(matching_seqs(&no_filter, None).await, [1, 2, 3, 4]);
    assert_eq!(matching_seqs(&actor(" ANNA"), None).await, [1, 2]);
    assert_eq!(matching_seqs(&AuditFilter { action: "host.".into(), ..no_filter.clone() }, None).await, [1, 2]);
    assert_eq!(
        matching_seqs(&AuditFilter { object: "LAB".into(), actor: "ci".into(), ..no_filter.clone() }, None).await,
        [2]
    );
    assert_eq!(
        matching_seqs(&AuditFilter { outcome: Some(AuditOutcome::Failed), ..no_filter.clone() }, None).await,
        [3]
    );
    let window = AuditFilter { from: Some(Timestamp(20)), until: Some(Timestamp(40)), ..no_filter.clone() };
    assert_eq!(matching_seqs(&window, None).await, [2, 3]);
    assert_eq!(matching_seqs(&text("otto put"), None).await, [3, 4]);
    assert_eq!(matching_seqs(&text("50% LAB1"), None).await, [1, 2, 3, 4]);
    assert_eq!(matching_seqs(&text("_ \""), None).await, [0; 0], "there are no wildcards");
    for absent in ["_", "l%1", "\\", "done\0", "'", "addlab1", &"x".repeat(60_000)] {
        assert_eq!(matching_seqs(&text(absent), None).await, [0; 0], "{absent:.20}");
    }
    assert_eq!(matching_seqs(&text("ENIED 10.0.0"), None).await, [2], "the outcome and the source are searched");
    assert_eq!(matching_seqs(&text("4"), None).await, [4], "the sequence number is searched");
    assert_eq!(matching_seqs(&text(&("otto ".repeat(2000) + "3")), None).await, [3], "every word counts");
    let page = f.store.search_audit(&actor("otto"), None, Some(4), 10).await.unwrap();
    assert_eq!(page.iter().map(|row| row.seq).collect::<Vec<_>>(), [3]);

    // A search does not match redacted content.
    let rule = KeyRule { prefix: Key::raw("/app/"), ..KeyRule::default() };
    let rights = Rights { key_rules: vec![rule], ..Rights::from_role(Role::Operator) };
    let redaction = AuditRedaction { user: "otto".into(), rights };
    assert_eq!(
        matching_seqs(&AuditFilter { object: "/secret".into(), ..no_filter.clone() }, Some(&redaction)).await,
        [0; 0]
    );
    assert_eq!(matching_seqs(&text("secret"), Some(&redaction)).await, [0; 0]);
    assert_eq!(matching_seqs(&text("50%"), Some(&redaction)).await, [1, 2]);
    let entries = f.store.search_audit(&no_filter, Some(&redaction), None, 10).await.unwrap();
    let objects = Vec::from_iter(entries.iter().map(|entry| entry.object.as_str()));
    assert_eq!(objects, ["", "", "lab2", "lab1"], "an undeclared action is redacted too");
    assert!(entries[1].detail.starts_with("Redacted"));
    assert!(entries.iter().all(|row| row.hash.is_empty()), "a hash would confirm guessed content");
}

#[tokio::test]
async fn stored_entries_belong_to_a_cluster_only_since_it_has_had_their_name() {
    let rows = "
        INSERT INTO clusters VALUES ('c-aaaa', 'shop', 'http', 'direct', '3.5.16', 'token', '1', 10, 1, NULL),
            ('c-bbbb', 'pay', 'http', 'direct', '3.5.16', 'token', '1', 10, 1, NULL);
        INSERT INTO audit VALUES (1, 20, 'anna', '', 'key.put', 'shop /of/another/cluster', 'ok', ''),
            (2, 20, 'anna', '', 'cluster.rename', 'shop', 'ok', 'from store'),
            (3, 5, 'anna', '', 'key.put', 'pay /of/a/removed/cluster', 'ok', ''),
            (4, 20, 'anna', '', 'key.put', 'shop /a', 'ok', ''),
            (5, 20, 'anna', '', 'key.put', 'pay /b', 'ok', ''),
            (6, 20, 'anna', '', 'host.add', 'db1', 'ok', '');";
    let (_dir, store) = migrated_store(3, rows).await;
    let objects = async |rights| {
        let redaction = AuditRedaction { user: "otto".into(), rights };
        let entries = store.audit_entries_after(&AuditFilter::default(), Some(&redaction), (0, 6), 10).await.unwrap();
        Vec::from_iter(entries.into_iter().map(|entry| entry.object))
    };

    let (pay, operator) = ("c-bbbb".parse().unwrap(), Rights::from_role(Role::Operator));
    let hidden = RoleAssignment { cluster: pay, role: ClusterRole::None };
    let rule = KeyRule { cluster: Some(hidden.cluster.clone()), prefix: Key::raw("/app/"), ..KeyRule::default() };
    assert_eq!(objects(Rights { clusters: vec![hidden], ..operator.clone() }).await, ["shop", "shop /a", "db1"]);
    assert_eq!(objects(Rights { key_rules: vec![rule], ..operator }).await, ["", "shop", "", "shop /a", "", "db1"]);
}

#[tokio::test]
async fn long_audit_search_returns_each_match_once() {
    let f = Fixture::new().await;
    let insert = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 45000)
        INSERT INTO audit SELECT i, i, iif((i + 10) % 500 < 20, 'anna', 'otto'), '', 'a.b', '', 'ok', '', 1, '' FROM n";
    sqlx::query(insert).execute(&mut f.raw().await).await.unwrap();
    // The matches surround the borders between the queries of a search.
    let expected = || (1..=45_000_i64).filter(|seq| (seq + 10) % 500 < 20);
    let filter = AuditFilter { text: "anna".into(), ..AuditFilter::default() };

    for limit in [1000, 2000] {
        let newest = f.store.search_audit(&filter, None, None, limit).await.unwrap();
        assert!(newest.iter().map(|row| row.seq).eq(expected().rev().take(limit as usize)));
        let oldest = f.store.audit_entries_after(&filter, None, (0, i64::MAX), limit).await.unwrap();
        assert!(oldest.iter().map(|row| row.seq).eq(expected().take(limit as usize)));
    }
}

#[tokio::test]
async fn audit_delivery_cursor_never_moves_back_to_an_earlier_entry() {
    let f = fixture_with_entries(2).await;
    assert_eq!(f.store.audit_cursor("a").await.unwrap(), AuditCursor::default());
    let set = async |cursor: AuditCursor| {
        f.commit(async |tx| tx.set_audit_cursor("a", &cursor).await).await;
        f.store.audit_cursor("a").await.unwrap()
    };
    let delivered = AuditCursor { shipped: 2, shipped_at: Some(Timestamp(5)), ..AuditCursor::default() };
    assert_eq!(set(delivered.clone()).await, delivered);
    let failing =
        AuditCursor { shipped: 1, problem: "gone".into(), failing_since: Some(Timestamp(6)), ..delivered.clone() };
    assert_eq!(set(failing.clone()).await, AuditCursor { shipped: 2, ..failing });
    assert_eq!(f.store.audit_cursor("b").await.unwrap(), AuditCursor::default());
}
