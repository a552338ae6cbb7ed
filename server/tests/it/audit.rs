//! Reading the audit log: paging, filters, export and integrity verification.

use crate::keys::ClusterFixture;
use crate::support::{Api, App, assert_contains_all};
use quorate_domain::audit::{AuditEvent, AuditOutcome, AuditPage, AuditVerdict};
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::{Role, Timestamp};
use quorate_store::{DATABASE_FILE, NewAuditEntry};
use quorate_testkit::etcd::EtcdCluster;
use quorate_testkit::json::ReplyExt;
use reqwest::{Method, Response, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, SqliteConnection};

/// Appends audit records through a second connection to the console's database.
async fn append_records(app: &App, rows: impl IntoIterator<Item = NewAuditEntry>) {
    let store = app.open_store().await;
    let mut tx = store.begin().await.expect("transaction");
    for row in rows {
        tx.insert_audit(&row).await.expect("row");
    }
    tx.commit().await.expect("commit");
    store.close().await;
}

fn row(n: i64, actor: &str, action: &str, object: &str) -> NewAuditEntry {
    NewAuditEntry {
        at: Timestamp(1_700_000_000_000 + n * 60_000),
        actor: actor.into(),
        source: "192.0.2.7".into(),
        action: action.into(),
        object: object.into(),
        outcome: if n % 3 == 0 { AuditOutcome::Denied } else { AuditOutcome::Ok },
        detail: format!("row {n}"),
    }
}

async fn execute(conn: &mut SqliteConnection, sql: String) {
    sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(conn).await.expect("SQL statement");
}

/// Opens the database file directly and drops the triggers that make the audit log append-only.
async fn open_without_triggers(app: &App) -> SqliteConnection {
    let options = SqliteConnectOptions::new().filename(app.data_dir().join(DATABASE_FILE));
    let mut conn = options.connect().await.expect("database");
    for trigger in ["audit_is_append_only_update", "audit_is_append_only_delete"] {
        execute(&mut conn, format!("DROP TRIGGER {trigger}")).await;
    }
    conn
}

impl Api {
    async fn fetch_response(&self, path: &str) -> Response {
        self.request(Method::GET, path).send().await.expect(path)
    }

    async fn audit_page(&self, query: &str) -> AuditPage {
        self.fetch_response(&format!("/audit?{query}")).await.json().await.expect("page")
    }

    async fn audit_verdict(&self, query: &str) -> AuditVerdict {
        self.fetch_response(&format!("/audit/verify?{query}")).await.json().await.expect("verdict")
    }

    async fn audit_export(&self, query: &str) -> Vec<AuditEvent> {
        let text = self.fetch_response(&format!("/audit/export?{query}")).await.text().await.expect("file");
        text.lines().map(|line| serde_json::from_str(line).expect("row")).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_audit_paging_filtering_and_export_agree_on_ten_thousand_rows() {
    let app = App::with_users().await;
    let actor = |n: i64| if n % 2 == 0 { "otto" } else { "berta" };
    append_records(&app, (0..10_000).map(|n| row(n, actor(n), "test.row", &format!("thing{n}")))).await;
    let reader = app.api_as(Role::Operator, false).await;

    // A large limit is honored, and the response says whether more rows exist.
    let large_page = reader.audit_page("limit=10000").await;
    assert_eq!((large_page.events.len(), large_page.next), (10_000, large_page.events.last().map(|row| row.seq)));
    assert!(large_page.events.windows(2).all(|pair| pair[0].seq == pair[1].seq + 1));
    let last_page = reader.audit_page(&format!("limit=20000&before={}", large_page.next.expect("next page"))).await;
    assert!(!last_page.events.is_empty(), "{}", last_page.events.len());
    assert!(last_page.events.len() < 200 && last_page.next.is_none(), "{}", last_page.events.len());

    let filter = "actor=OTTO&outcome=denied&action=test.";
    let (mut paged, mut before) = (Vec::new(), String::new());
    loop {
        let page = reader.audit_page(&format!("{filter}&limit=200{before}")).await;
        assert!(page.events.len() <= 200);
        paged.extend(page.events);
        match page.next {
            Some(next) => before = format!("&before={next}"),
            None => break,
        }
    }
    assert_eq!(paged.len(), 1667, "every sixth row matches");
    assert!(paged.windows(2).all(|pair| pair[0].seq > pair[1].seq), "newest first, no duplicates");
    let exported = reader.audit_export(filter).await;
    assert!(paged.iter().rev().eq(exported.iter()), "the export has the same rows, oldest first");

    let timestamp = |n: i64| 1_700_000_000_000_i64 + n * 60_000;
    let window = reader.audit_export(&format!("from={}&until={}", timestamp(100), timestamp(110))).await;
    let details: Vec<&str> = window.iter().map(|row| row.detail.as_str()).collect();
    assert_eq!(details, (100..110).map(|n| format!("row {n}")).collect::<Vec<_>>());
    assert_eq!(reader.audit_page("text=thing4711%20berta").await.events.len(), 1);
    assert_eq!(reader.audit_page("object=thing4711&actor=otto").await.events, []);
    let full_export = reader.audit_export("").await;
    assert_eq!(full_export.first().map(|row| row.seq), Some(1));
    assert!(full_export.windows(2).all(|pair| pair[1].seq == pair[0].seq + 1));
    assert_eq!(full_export.last().expect("rows").action, "audit.export_start", "the export is audited");
    assert_eq!(reader.audit_page("limit=1").await.events[0].action, "audit.export", "and so is its outcome");
    assert!(reader.audit_verdict("").await.is_intact());
    reader.call(Method::GET, "/audit/export?format=xml", Value::Null).await.assert_invalid("format");
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_export_escapes_spreadsheet_formulas() {
    let app = App::with_users().await;
    let formula = "=HYPERLINK(\"http://evil\",\"x\")";
    append_records(&app, [row(1, "+1", "@SUM(1)", formula), row(2, "-1", "test.row", "a,b\"c")]).await;
    let browser = app.logged_in("operator").await;
    let file = browser.get("/transfers/audit?format=csv&until=1710000000000").send().await.expect("file");
    assert_eq!(file.status(), StatusCode::OK);
    let header = |name: &str| file.headers()[name].to_str().expect("text").to_owned();
    assert_eq!(header("content-disposition"), "attachment; filename=\"audit.csv\"");
    assert!(header("content-type").starts_with("text/csv"));
    let text = file.text().await.expect("text");
    let lines: Vec<&str> = text.split("\r\n").filter(|line| !line.is_empty()).collect();
    assert_eq!(lines[0], r#""seq","at","actor","source","action","object","outcome","detail","hash""#);
    assert_eq!(lines.len(), 3, "{text}");
    let escaped = r#","'+1","192.0.2.7","'@SUM(1)","'=HYPERLINK(""http://evil"",""x"")","ok","row 1","#;
    assert_contains_all(lines[1], &[escaped]);
    assert!(lines[2].contains(",\"'-1\",") && lines[2].contains(",\"a,b\"\"c\","), "{}", lines[2]);
    // A link on another site cannot trigger the download.
    let cross_site = browser.client.get(app.url("/transfers/audit?format=csv")).header("sec-fetch-site", "cross-site");
    assert_eq!(cross_site.send().await.expect("response").status(), StatusCode::FORBIDDEN);
    let viewer = app.logged_in("viewer").await;
    assert_eq!(viewer.get("/transfers/audit").send().await.expect("response").status(), StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_verification_detects_tampering_and_truncation() {
    let app = App::with_users().await;
    append_records(&app, (0..20).map(|n| row(n, "otto", "test.row", "thing"))).await;
    let reader = app.api_as(Role::Operator, false).await;
    let intact = reader.audit_verdict("").await;
    assert!(intact.is_intact(), "{}", intact.text);
    assert_eq!(reader.audit_page("limit=1").await.head, intact.head);
    let anchor = format!("anchor={}", intact.head);
    assert!(reader.audit_verdict(&anchor).await.is_intact());
    let (last, mut conn) = (intact.rows, open_without_triggers(&app).await);

    let tampered_seq = last - 10;
    let set_actor_sql = |actor: &str| format!("UPDATE audit SET actor = '{actor}' WHERE seq = {tampered_seq}");
    execute(&mut conn, set_actor_sql("nobody")).await;
    let verdict = reader.audit_verdict("").await;
    assert_eq!((verdict.first, verdict.is_intact()), (Some(tampered_seq), false));
    assert!(verdict.text.contains(&format!("at entry {tampered_seq}:")), "{}", verdict.text);
    execute(&mut conn, set_actor_sql("otto")).await;
    assert!(reader.audit_verdict("").await.is_intact());

    execute(&mut conn, format!(
        "DELETE FROM audit WHERE seq > {tampered_seq}; UPDATE sqlite_sequence SET seq = {tampered_seq} WHERE name = 'audit'"
    )).await;
    assert!(reader.audit_verdict("").await.is_intact(), "truncation is undetectable without an anchor");
    let truncated = reader.audit_verdict(&anchor).await;
    assert_eq!((truncated.first, truncated.last), (Some(tampered_seq + 1), Some(last)), "{}", truncated.text);
    reader.call(Method::GET, "/audit/verify?anchor=nonsense", Value::Null).await.assert_invalid("anchor");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_hides_key_names_outside_the_users_key_rules() {
    let app = App::with_users().await;
    append_records(&app, [row(1, "otto", "key.put", "/other/salary"), row(2, "otto", "host.add", "lab1")]).await;
    let rules = json!([{"cluster": null, "prefix": "/app/", "read": true, "write": false, "delete": false}]);
    let path = format!("/users/{}/key-rules", app.user_id("operator").await);
    app.api_as(Role::Admin, true).await.call_ok(Method::PUT, &path, rules).await;
    let reader = app.api_as(Role::Operator, false).await;
    let page = reader.audit_page("actor=otto").await;
    assert_eq!(page.events.iter().map(|row| row.object.as_str()).collect::<Vec<_>>(), ["lab1", ""]);
    assert!(page.head.is_empty() && page.events.iter().all(|row| row.hash.is_empty()));
    for query in ["object=salary&action=key", "text=salary&action=key"] {
        assert_eq!(reader.audit_page(query).await.events, [], "{query}");
        assert_eq!(reader.audit_export(query).await, [], "{query}");
    }
    assert!(!format!("{:?}", reader.audit_export("").await).contains("/other/salary"));
    let verdict = reader.audit_verdict("").await;
    assert!(verdict.is_intact() && verdict.head.is_empty());
    assert_eq!(app.api_as(Role::Admin, false).await.audit_page("object=salary").await.events.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_without_access_to_one_cluster_gets_the_other_records_and_a_notice() {
    let (fixture, other_etcd) = tokio::join!(ClusterFixture::new(1), EtcdCluster::start(1));
    let (app, admin) = (&fixture.app, &fixture.admin);
    let hidden = admin.adopt("payroll", other_etcd.member(0).client_url(), Value::Null).await;
    for cluster in [&fixture.cluster, &hidden] {
        let put = json!({"key": "/a", "seen": "0", "value": "x"});
        admin.call_ok(Method::PUT, &format!("/clusters/{cluster}/keys/value"), put).await;
        admin.post(&format!("/clusters/{cluster}/snapshots"), json!({})).await;
    }
    // The hidden cluster's records stay hidden when a visible cluster takes its name.
    admin.call_ok(Method::PUT, &format!("/clusters/{hidden}/name"), json!({"name": "salaries"})).await;
    append_records(app, [row(1, "otto", "future.action", "salaries")]).await;

    app.add_user("second", Role::Admin).await;
    let roles = format!("/users/{}/cluster-roles", app.user_id("second").await);
    admin.call_ok(Method::PUT, &roles, json!([{"cluster": hidden, "role": "none"}])).await;
    let token = app.console.auth.create_cli_token(Some("second"), CreateToken::new("export", Role::Admin)).await;
    let reader = Api::new(app.address, token.expect("token").1.expose_secret());

    let response = reader.fetch_response("/audit/export").await;
    let notice = response.headers()["quorate-notice"].to_str().expect("text").to_owned();
    assert!(notice.contains("omitted"), "{notice}");
    assert_eq!(response.headers()["content-disposition"], "attachment; filename=\"audit-partial.ndjson\"");
    let file = response.text().await.expect("file");
    assert!(["payroll", "salaries", &hidden].iter().all(|name| !file.contains(name)), "{file}");
    assert_contains_all(&file, &["orders /a", "Adopt orders", "-orders-etcd-backup.db", "user.add", "Partial export"]);
    assert_eq!(reader.audit_page("").await.notice, notice);
    assert_contains_all(&app.logged_in("second").await.html("/audit").await, &[&notice]);

    let recorded = admin.audit_page("action=audit.export_start").await;
    assert_eq!(
        (recorded.events[0].detail.clone(), recorded.notice.as_str()),
        (format!("Partial export. {notice}"), "")
    );
    admin.call_ok(Method::PUT, &format!("/clusters/{}/name", fixture.cluster), json!({"name": "payroll"})).await;
    assert_eq!(reader.audit_page("object=payroll&action=key.put").await.events, []);
    assert!(admin.audit_verdict("").await.is_intact());
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_page_renders_without_javascript() {
    let app = App::with_users().await;
    append_records(&app, (0..150).map(|n| row(n, "otto", "test.row", &format!("thing{n}")))).await;
    let browser = app.logged_in("admin").await;
    let html = browser.html("/audit?actor=otto&outcome=&from=2023-11-14").await;
    assert!(html.contains("thing149") && !html.contains("thing10<") && html.contains("Older"), "{html}");
    assert!(html.contains("value=\"otto\"") && html.contains("/transfers/audit?format=csv&amp;actor=otto"), "{html}");
    assert!(html.contains("v1:1"));
    let empty_page = browser.html("/audit?text=nothing-has-this").await;
    assert!(empty_page.contains("No matching events"), "{empty_page}");
}
