//! Reading the audit log: paging, filters, export and integrity verification.

use crate::support::App;
use quorate_domain::audit::{AuditEvent, AuditOutcome, AuditPage, AuditVerdict};
use quorate_domain::{Role, Timestamp};
use quorate_store::{DATABASE_FILE, MasterKey, NewAudit, Store};
use reqwest::{Client, Response, StatusCode};
use serde_json::{Value, json};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, SqliteConnection};

/// Appends audit records through a second connection to the console's database.
async fn append_records(app: &App, rows: impl IntoIterator<Item = NewAudit>) {
    let key = MasterKey::load_or_create(&app.data_dir(), None).expect("key");
    let store = Store::open(&app.data_dir(), key).await.expect("store");
    let mut tx = store.begin().await.expect("a change");
    for row in rows {
        tx.insert_audit(&row).await.expect("a row");
    }
    tx.commit().await.expect("commit");
    store.close().await;
}

fn row(n: i64, actor: &str, action: &str, object: &str) -> NewAudit {
    NewAudit {
        at: Timestamp(1_700_000_000_000 + n * 60_000),
        actor: actor.into(),
        source: "192.0.2.7".into(),
        action: action.into(),
        object: object.into(),
        outcome: if n % 3 == 0 { AuditOutcome::Denied } else { AuditOutcome::Ok },
        detail: format!("row {n}"),
    }
}

/// Opens the database file directly and drops the triggers that make the audit log append-only.
async fn open_without_triggers(app: &App) -> SqliteConnection {
    let options = SqliteConnectOptions::new().filename(app.data_dir().join(DATABASE_FILE));
    let mut conn = options.connect().await.expect("the file opens");
    for trigger in ["audit_is_append_only_update", "audit_is_append_only_delete"] {
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!("DROP TRIGGER {trigger}")))
            .execute(&mut conn)
            .await
            .expect("dropped");
    }
    conn
}

struct AuditClient<'a> {
    app: &'a App,
    token: String,
}

impl<'a> AuditClient<'a> {
    async fn with_role(app: &'a App, role: Role) -> Self {
        Self { app, token: app.token(role, false).await }
    }

    async fn get(&self, path: &str) -> Response {
        let request = Client::new().get(self.app.url(&format!("/api/v1{path}"))).bearer_auth(&self.token);
        request.send().await.expect(path)
    }

    async fn page(&self, query: &str) -> AuditPage {
        self.get(&format!("/audit?{query}")).await.json().await.expect("a page")
    }

    async fn verdict(&self, query: &str) -> AuditVerdict {
        self.get(&format!("/audit/verify?{query}")).await.json().await.expect("a verdict")
    }

    async fn ndjson(&self, query: &str) -> Vec<AuditEvent> {
        let text = self.get(&format!("/audit/export?{query}")).await.text().await.expect("a file");
        text.lines().map(|line| serde_json::from_str(line).expect("a row")).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_paging_filtering_and_export_agree_on_ten_thousand_rows() {
    let app = App::with_users().await;
    append_records(
        &app,
        (0..10_000).map(|n| row(n, if n % 2 == 0 { "otto" } else { "berta" }, "test.row", &format!("thing{n}"))),
    )
    .await;
    let reader = AuditClient::with_role(&app, Role::Operator).await;

    // A large limit is honored, and the response says whether more rows exist.
    let large_page = reader.page("limit=10000").await;
    assert_eq!((large_page.events.len(), large_page.next), (10_000, large_page.events.last().map(|row| row.seq)));
    assert!(large_page.events.windows(2).all(|pair| pair[0].seq == pair[1].seq + 1));
    let last_page = reader.page(&format!("limit=20000&before={}", large_page.next.expect("more"))).await;
    assert!(
        !last_page.events.is_empty() && last_page.events.len() < 200 && last_page.next.is_none(),
        "{}",
        last_page.events.len()
    );

    let filter = "actor=OTTO&outcome=denied&action=test.";
    let (mut paged, mut before) = (Vec::new(), String::new());
    loop {
        let page = reader.page(&format!("{filter}&limit=200{before}")).await;
        assert!(page.events.len() <= 200);
        paged.extend(page.events);
        match page.next {
            Some(next) => before = format!("&before={next}"),
            None => break,
        }
    }
    assert_eq!(paged.len(), 1667, "every sixth");
    assert!(paged.windows(2).all(|pair| pair[0].seq > pair[1].seq), "newest first, none twice");
    let exported = reader.ndjson(filter).await;
    assert!(paged.iter().rev().eq(exported.iter()), "a file holds what pages show, oldest first");

    let timestamp = |n: i64| 1_700_000_000_000_i64 + n * 60_000;
    let window = reader.ndjson(&format!("from={}&until={}", timestamp(100), timestamp(110))).await;
    assert_eq!(
        window.iter().map(|row| row.detail.as_str()).collect::<Vec<_>>(),
        (100..110).map(|n| format!("row {n}")).collect::<Vec<_>>()
    );
    assert_eq!(reader.page("text=thing4711%20berta").await.events.len(), 1);
    assert_eq!(reader.page("object=thing4711&actor=otto").await.events, []);
    let full_export = reader.ndjson("").await;
    assert_eq!(full_export.first().map(|row| row.seq), Some(1));
    assert!(full_export.windows(2).all(|pair| pair[1].seq == pair[0].seq + 1));
    assert_eq!(
        full_export.last().expect("rows").action,
        "audit.export",
        "the export itself is the last row of the file"
    );
    assert!(reader.verdict("").await.is_intact());
    let bad = reader.get("/audit/export?format=xml").await;
    assert_eq!(bad.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let problem: Value = bad.json().await.expect("json");
    assert_eq!(problem["fields"][0]["field"], "format");
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_export_escapes_spreadsheet_formulas() {
    let app = App::with_users().await;
    let formula = "=HYPERLINK(\"http://evil\",\"x\")";
    append_records(&app, [row(1, "+1", "@SUM(1)", formula), row(2, "-1", "test.row", "a,b\"c")]).await;
    let browser = app.logged_in("operator").await;
    let file = browser.get("/transfers/audit?format=csv&until=1710000000000").send().await.expect("a file");
    assert_eq!(file.status(), StatusCode::OK);
    let header = |name: &str| file.headers()[name].to_str().expect("text").to_owned();
    assert_eq!(header("content-disposition"), "attachment; filename=\"audit.csv\"");
    assert!(header("content-type").starts_with("text/csv"));
    let text = file.text().await.expect("text");
    let lines: Vec<&str> = text.split("\r\n").filter(|line| !line.is_empty()).collect();
    assert_eq!(lines[0], r#""seq","at","actor","source","action","object","outcome","detail","hash""#);
    assert_eq!(lines.len(), 3, "{text}");
    assert!(
        lines[1].contains(r#","'+1","192.0.2.7","'@SUM(1)","'=HYPERLINK(""http://evil"",""x"")","ok","row 1","#),
        "{}",
        lines[1]
    );
    assert!(lines[2].contains(",\"'-1\",") && lines[2].contains(",\"a,b\"\"c\","), "{}", lines[2]);
    // A link on another site cannot trigger the download.
    let cross_site = browser.client.get(app.url("/transfers/audit?format=csv")).header("sec-fetch-site", "cross-site");
    assert_eq!(cross_site.send().await.expect("answer").status(), StatusCode::FORBIDDEN);
    let viewer = app.logged_in("viewer").await;
    assert_eq!(viewer.get("/transfers/audit").send().await.expect("answer").status(), StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_verification_detects_tampering_and_truncation() {
    let app = App::with_users().await;
    append_records(&app, (0..20).map(|n| row(n, "otto", "test.row", "thing"))).await;
    let reader = AuditClient::with_role(&app, Role::Operator).await;
    let intact = reader.verdict("").await;
    assert!(intact.is_intact(), "{}", intact.text);
    assert_eq!(reader.page("limit=1").await.head, intact.head);
    let anchor = format!("anchor={}", intact.head);
    assert!(reader.verdict(&anchor).await.is_intact());
    let (last, mut conn) = (intact.rows, open_without_triggers(&app).await);

    let tampered_seq = last - 10;
    let set_actor_sql = |actor: &str| format!("UPDATE audit SET actor = '{actor}' WHERE seq = {tampered_seq}");
    sqlx::raw_sql(sqlx::AssertSqlSafe(set_actor_sql("nobody"))).execute(&mut conn).await.expect("tampered");
    let verdict = reader.verdict("").await;
    assert_eq!((verdict.first, verdict.is_intact()), (Some(tampered_seq), false));
    assert!(verdict.text.contains(&format!("at entry {tampered_seq}:")), "{}", verdict.text);
    sqlx::raw_sql(sqlx::AssertSqlSafe(set_actor_sql("otto"))).execute(&mut conn).await.expect("put back");
    assert!(reader.verdict("").await.is_intact());

    sqlx::raw_sql(sqlx::AssertSqlSafe(format!(
        "DELETE FROM audit WHERE seq > {tampered_seq}; UPDATE sqlite_sequence SET seq = {tampered_seq} WHERE name = 'audit'"
    )))
    .execute(&mut conn)
    .await
    .expect("cut off");
    assert!(reader.verdict("").await.is_intact(), "without an anchor nobody can tell");
    let truncated = reader.verdict(&anchor).await;
    assert_eq!((truncated.first, truncated.last), (Some(tampered_seq + 1), Some(last)), "{}", truncated.text);
    let bad_anchor = reader.get("/audit/verify?anchor=nonsense").await;
    assert_eq!(bad_anchor.status(), StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(bad_anchor.json::<Value>().await.expect("json")["fields"][0]["field"], "anchor");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_rules_redact_audit_pages_exports_and_filters() {
    let app = App::with_users().await;
    append_records(&app, [row(1, "otto", "key.put", "/other/salary"), row(2, "otto", "host.add", "lab1")]).await;
    let rules = json!([{"cluster": null, "prefix": "/app/", "read": true, "write": false, "delete": false}]);
    let path = app.url(&format!("/api/v1/users/{}/key-rules", app.user_id("operator").await));
    let admin = app.token(Role::Admin, true).await;
    let response = Client::new().put(path).bearer_auth(admin).json(&rules).send().await.expect("rules");
    assert!(response.status().is_success(), "{}", response.text().await.expect("text"));
    let reader = AuditClient::with_role(&app, Role::Operator).await;
    let page = reader.page("actor=otto").await;
    assert_eq!(page.events.iter().map(|row| row.object.as_str()).collect::<Vec<_>>(), ["lab1", ""]);
    assert!(page.head.is_empty() && page.events.iter().all(|row| row.hash.is_empty()));
    for query in ["object=salary&action=key", "text=salary&action=key"] {
        assert_eq!(reader.page(query).await.events, [], "{query}");
        assert_eq!(reader.ndjson(query).await, [], "{query}");
    }
    assert!(!format!("{:?}", reader.ndjson("").await).contains("/other/salary"));
    let verdict = reader.verdict("").await;
    assert!(verdict.is_intact() && verdict.head.is_empty());
    assert_eq!(AuditClient::with_role(&app, Role::Admin).await.page("object=salary").await.events.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_page_renders_without_javascript() {
    let app = App::with_users().await;
    append_records(&app, (0..150).map(|n| row(n, "otto", "test.row", &format!("thing{n}")))).await;
    let browser = app.logged_in("admin").await;
    let html = browser.page("/audit?actor=otto&outcome=&from=2023-11-14").await.text().await.expect("html");
    assert!(html.contains("thing149") && !html.contains("thing10<") && html.contains("Older"), "{html}");
    assert!(html.contains("value=\"otto\"") && html.contains("/transfers/audit?format=csv&amp;actor=otto"), "{html}");
    assert!(html.contains("v1:1"), "the head is shown");
    let empty_page = browser.page("/audit?text=nothing-has-this").await.text().await.expect("html");
    assert!(empty_page.contains("No matching events"), "{empty_page}");
}
