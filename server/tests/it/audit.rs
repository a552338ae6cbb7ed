//! The audit trail as its readers meet it: pages, filters, files, and whether it is whole.

use crate::support::App;
use quorate_domain::{
    Role, Timestamp,
    audit::{AuditEvent, AuditOutcome, AuditPage, AuditVerdict},
};
use quorate_store::{DATABASE_FILE, MasterKey, NewAudit, Store};
use reqwest::{Client, Response, StatusCode};
use serde_json::{Value, json};
use sqlx::{ConnectOptions, SqliteConnection, sqlite::SqliteConnectOptions};

/// Writes rows as other parts of the console do, through a second way into its database.
async fn fill(app: &App, rows: impl IntoIterator<Item = NewAudit>) {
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

/// The file as root has it: without the rules that protect the trail.
async fn unguarded(app: &App) -> SqliteConnection {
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

struct Reader<'a> {
    app: &'a App,
    token: String,
}

impl<'a> Reader<'a> {
    async fn of(app: &'a App, role: Role) -> Self {
        Self { app, token: app.token(role, false).await }
    }

    async fn ask(&self, path: &str) -> Response {
        let request = Client::new().get(self.app.url(&format!("/api/v1{path}"))).bearer_auth(&self.token);
        request.send().await.expect(path)
    }

    async fn page(&self, query: &str) -> AuditPage {
        self.ask(&format!("/audit?{query}")).await.json().await.expect("a page")
    }

    async fn verdict(&self, query: &str) -> AuditVerdict {
        self.ask(&format!("/audit/verify?{query}")).await.json().await.expect("a verdict")
    }

    async fn ndjson(&self, query: &str) -> Vec<AuditEvent> {
        let text = self.ask(&format!("/audit/export?{query}")).await.text().await.expect("a file");
        text.lines().map(|line| serde_json::from_str(line).expect("a row")).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_rows_are_paged_filtered_and_exported_alike() {
    let app = App::with_users().await;
    fill(
        &app,
        (0..10_000).map(|n| row(n, if n % 2 == 0 { "otto" } else { "berta" }, "test.row", &format!("thing{n}"))),
    )
    .await;
    let reader = Reader::of(&app, Role::Operator).await;

    // Somebody asks for all of it at once: that many come, and where there are more the answer says so.
    let at_once = reader.page("limit=10000").await;
    assert_eq!((at_once.events.len(), at_once.next), (10_000, at_once.events.last().map(|row| row.seq)));
    assert!(at_once.events.windows(2).all(|pair| pair[0].seq == pair[1].seq + 1));
    let rest = reader.page(&format!("limit=20000&before={}", at_once.next.expect("more"))).await;
    assert!(!rest.events.is_empty() && rest.events.len() < 200 && rest.next.is_none(), "{}", rest.events.len());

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

    let day = |n: i64| 1_700_000_000_000_i64 + n * 60_000;
    let window = reader.ndjson(&format!("from={}&until={}", day(100), day(110))).await;
    assert_eq!(
        window.iter().map(|row| row.detail.as_str()).collect::<Vec<_>>(),
        (100..110).map(|n| format!("row {n}")).collect::<Vec<_>>()
    );
    assert_eq!(reader.page("text=thing4711%20berta").await.events.len(), 1);
    assert_eq!(reader.page("object=thing4711&actor=otto").await.events, []);
    let whole = reader.ndjson("").await;
    assert_eq!(whole.first().map(|row| row.seq), Some(1));
    assert!(whole.windows(2).all(|pair| pair[1].seq == pair[0].seq + 1));
    assert_eq!(whole.last().expect("rows").action, "audit.export", "the export itself is the last row of the file");
    assert!(reader.verdict("").await.is_whole());
    let bad = reader.ask("/audit/export?format=xml").await;
    assert_eq!(bad.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let problem: Value = bad.json().await.expect("json");
    assert_eq!(problem["fields"][0]["field"], "format");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spreadsheet_runs_nothing_that_a_client_chose() {
    let app = App::with_users().await;
    let evil = "=HYPERLINK(\"http://evil\",\"x\")";
    fill(&app, [row(1, "+1", "@SUM(1)", evil), row(2, "-1", "test.row", "a,b\"c")]).await;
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
    // A link on another site cannot make a browser fetch it.
    let foreign = browser.client.get(app.url("/transfers/audit?format=csv")).header("sec-fetch-site", "cross-site");
    assert_eq!(foreign.send().await.expect("answer").status(), StatusCode::FORBIDDEN);
    let viewer = app.logged_in("viewer").await;
    assert_eq!(viewer.get("/transfers/audit").send().await.expect("answer").status(), StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tampered_row_a_gap_and_a_cut_end_are_found() {
    let app = App::with_users().await;
    fill(&app, (0..20).map(|n| row(n, "otto", "test.row", "thing"))).await;
    let reader = Reader::of(&app, Role::Operator).await;
    let whole = reader.verdict("").await;
    assert!(whole.is_whole(), "{}", whole.text);
    assert_eq!(reader.page("limit=1").await.head, whole.head);
    let anchor = format!("anchor={}", whole.head);
    assert!(reader.verdict(&anchor).await.is_whole());
    let (last, mut conn) = (whole.rows, unguarded(&app).await);

    let victim = last - 10;
    let change = |actor: &str| format!("UPDATE audit SET actor = '{actor}' WHERE seq = {victim}");
    sqlx::raw_sql(sqlx::AssertSqlSafe(change("nobody"))).execute(&mut conn).await.expect("tampered");
    let verdict = reader.verdict("").await;
    assert_eq!((verdict.first, verdict.is_whole()), (Some(victim), false));
    assert!(verdict.text.contains(&format!("at entry {victim}:")), "{}", verdict.text);
    sqlx::raw_sql(sqlx::AssertSqlSafe(change("otto"))).execute(&mut conn).await.expect("put back");
    assert!(reader.verdict("").await.is_whole());

    sqlx::raw_sql(sqlx::AssertSqlSafe(format!(
        "DELETE FROM audit WHERE seq > {victim}; UPDATE sqlite_sequence SET seq = {victim} WHERE name = 'audit'"
    )))
    .execute(&mut conn)
    .await
    .expect("cut off");
    assert!(reader.verdict("").await.is_whole(), "without an anchor nobody can tell");
    let cut = reader.verdict(&anchor).await;
    assert_eq!((cut.first, cut.last), (Some(victim + 1), Some(last)), "{}", cut.text);
    let wrong = reader.ask("/audit/verify?anchor=nonsense").await;
    assert_eq!(wrong.status(), StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(wrong.json::<Value>().await.expect("json")["fields"][0]["field"], "anchor");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_rules_hide_is_in_no_page_file_or_filter() {
    let app = App::with_users().await;
    fill(&app, [row(1, "otto", "key.put", "/other/salary"), row(2, "otto", "host.add", "lab1")]).await;
    let rules = json!([{"cluster": null, "prefix": "/app/", "read": true, "write": false, "delete": false}]);
    let path = app.url(&format!("/api/v1/users/{}/key-rules", app.user_id("operator").await));
    let admin = app.token(Role::Admin, true).await;
    let set = Client::new().put(path).bearer_auth(admin).json(&rules).send().await.expect("rules");
    assert!(set.status().is_success(), "{}", set.text().await.expect("text"));
    let reader = Reader::of(&app, Role::Operator).await;
    let page = reader.page("actor=otto").await;
    assert_eq!(page.events.iter().map(|row| row.object.as_str()).collect::<Vec<_>>(), ["lab1", ""]);
    assert!(page.head.is_empty() && page.events.iter().all(|row| row.hash.is_empty()));
    for query in ["object=salary&action=key", "text=salary&action=key"] {
        assert_eq!(reader.page(query).await.events, [], "{query}");
        assert_eq!(reader.ndjson(query).await, [], "{query}");
    }
    assert!(!format!("{:?}", reader.ndjson("").await).contains("/other/salary"));
    let verdict = reader.verdict("").await;
    assert!(verdict.is_whole() && verdict.head.is_empty());
    assert_eq!(Reader::of(&app, Role::Admin).await.page("object=salary").await.events.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_is_whole_without_scripts() {
    let app = App::with_users().await;
    fill(&app, (0..150).map(|n| row(n, "otto", "test.row", &format!("thing{n}")))).await;
    let browser = app.logged_in("admin").await;
    let html = browser.page("/audit?actor=otto&outcome=&from=2023-11-14").await.text().await.expect("html");
    assert!(html.contains("thing149") && !html.contains("thing10<") && html.contains("Older"), "{html}");
    assert!(html.contains("value=\"otto\"") && html.contains("/transfers/audit?format=csv&amp;actor=otto"), "{html}");
    assert!(html.contains("v1:1"), "the head is shown");
    let none = browser.page("/audit?text=nothing-has-this").await.text().await.expect("html");
    assert!(none.contains("No matching events"), "{none}");
}
