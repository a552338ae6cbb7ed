//! The differences that the review of a copy or an import shows.

use crate::keys_operations::run_to_completion;
use crate::support::{Fixture, actor};
use quorate_core::Actor;
use quorate_domain::auth::key_rules::{KeyRule, KeySettings};
use quorate_domain::diff::DiffChange;
use quorate_domain::keys::{Key, PlanDifferences};
use quorate_domain::operations::plan::PlanRequest;
use quorate_domain::{Problem, ProblemKind, Role};
use serde_json::{Value, json};

async fn differences(fixture: &Fixture, actor: &Actor, kind: &str, params: &Value) -> Result<PlanDifferences, Problem> {
    let permit = fixture.console.operations.permit_run(actor, kind, params).await?;
    let request = PlanRequest { kind: kind.into(), params: params.clone() };
    Ok(fixture.console.operations.plan_differences(&permit, request).await?)
}

fn describe(differences: &PlanDifferences) -> Vec<String> {
    let mut rows = Vec::new();
    for change in &differences.changes {
        let mut row = format!("{} {}", change.action_label(), change.key);
        for line in change.diff.iter().flat_map(|diff| &diff.lines).filter(|line| !line.text.starts_with('\\')) {
            row += if line.change == DiffChange::Added { " +" } else { " -" };
            row += &line.text;
        }
        rows.push(row);
    }
    rows.extend(differences.only_in_target.iter().map(|key| format!("keep {key}")));
    rows
}

fn rule(prefix: &str, read: bool, write: bool) -> KeyRule {
    KeyRule { cluster: None, prefix: Key::raw(prefix), read, write, delete: false }
}

#[tokio::test]
async fn copy_shows_values_only_to_their_readers_and_stores_none() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for (key, value) in [
        ("/a/added", "value-1"),
        ("/a/changed", "value-2"),
        ("/a/same", "value-3"),
        ("/a/secret", "value-4"),
        ("/b/changed", "value-5"),
        ("/b/extra", "value-6"),
        ("/b/same", "value-3"),
        ("/b/secret", "value-7"),
    ] {
        fixture.put(key, value).await;
    }
    let settings = KeySettings { masked: vec![Key::raw("/b/secret")], ..KeySettings::default() };
    fixture.console.keys.set_key_settings(&fixture.permit().await, &settings).await.unwrap();
    let params =
        json!({"cluster": fixture.id, "from": fixture.id, "prefix": "/a/", "to_prefix": "/b/", "mode": "overwrite"});
    let plan = fixture.plan(&Actor::cli(), "copy_keys", params).await.unwrap();
    let seen_by = async |actor: Actor| differences(&fixture, &actor, "copy_keys", &plan.params).await;

    assert_eq!(
        describe(&seen_by(Actor::cli()).await.unwrap()),
        ["overwrite /b/changed -value-5 +value-2", "overwrite /b/secret", "create /b/added +value-1", "keep /b/extra"]
    );
    let writer = actor(Role::Operator, vec![rule("/a/", true, false), rule("/b/", false, true)]);
    assert_eq!(
        describe(&seen_by(writer).await.unwrap()),
        ["overwrite /b/changed", "overwrite /b/secret", "create /b/added", "keep /b/extra"]
    );
    for refused in [actor(Role::Viewer, vec![]), actor(Role::Operator, vec![rule("/b/", true, true)])] {
        assert_eq!(seen_by(refused).await.unwrap_err().kind, ProblemKind::Forbidden);
    }

    fixture.put("/b/extra", "value-8").await;
    let detail = run_to_completion(&fixture, &plan).await;
    let stored = format!("{plan:?} {detail:?} {:?}", fixture.audit_events(&Actor::cli()).await);
    assert!(!stored.contains("value-"), "{stored}");
}

#[tokio::test]
async fn import_lists_a_bounded_number_of_keys_and_only_the_visible_keys_of_its_folder() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/app/hidden", "/app/key-00", "/app/key-extra", "/other"] {
        fixture.put(key, "old").await;
    }
    let lines: Vec<String> =
        (0..60).map(|n| json!({"key": format!("/app/key-{n:02}"), "value": "new"}).to_string()).collect();
    let file = fixture.store_key_file("f.ndjson", &lines.join("\n")).await.unwrap();
    let params = json!({"cluster": fixture.id, "file": file.id, "mode": "skip"});

    let all = differences(&fixture, &Actor::cli(), "import_keys", &params).await.unwrap();
    assert_eq!(describe(&all)[50..], ["skip /app/key-00 -old +new", "keep /app/hidden", "keep /app/key-extra"]);
    assert_eq!((all.unlisted_changes.0, all.partial), (9, false));

    let restricted = actor(Role::Operator, vec![rule("/app/key-", true, true)]);
    let visible = differences(&fixture, &restricted, "import_keys", &params).await.unwrap();
    assert_eq!(visible.only_in_target, [Key::raw("/app/key-extra")]);
}
