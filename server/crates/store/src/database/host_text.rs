//! Removes the private host text that releases up to 0.3.0 stored. A migration requests this once for each database,
//! so it also covers a restored console backup. The audit log is left unchanged, because its records are chained.

use crate::database::cells::RowExt;
use crate::database::columns::{Column, stored_column};
use crate::database::tx::RowReader;
use crate::operations::private_plans::{edit_json, redact_plan_files};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::diff::DiffLine;
use quorate_domain::redaction::{HIDDEN, RedactedChange, redact_file, redact_message};
use serde_json::{Value, json};
use sqlx::Executor;

/// The setting that names the pending stage: `rows`, then `pages`.
const STAGE_SETTING: &str = "host_text_cleanup";
const ACTION: &str = "removing passwords that an earlier release stored";
/// Replaces the runbook in a plan view that an earlier release stored with private text.
const REMOVED_RUNBOOK: &str = "echo 'This runbook was removed because it could contain passwords' >&2; exit 1\n";
const UNLOCK_LOG: &str = "DROP TRIGGER operation_log_is_append_only_update";
const LOCK_LOG: &str = "CREATE TRIGGER operation_log_is_append_only_update BEFORE UPDATE ON operation_log
BEGIN
    SELECT RAISE(ABORT, 'the log of operations is append-only');
END";

/// Each line of step output is a row, so the further lines of a value that systemd quoted look like harmless text.
const HIDE_CONTINUED_VALUES: &str = "UPDATE operation_output SET text = ? WHERE rowid IN (
    SELECT line.rowid FROM operation_output head CROSS JOIN operation_output line USING (operation, step, host)
    WHERE instr(head.text, 'environment assignment ''') AND line.seq > head.seq AND line.seq <= (
        SELECT min(seq) FROM operation_output
        WHERE operation = head.operation AND host = head.host AND seq >= head.seq AND instr(text, ''': /')))";

const COLUMNS: [Column; 12] = [
    stored_column!("hosts", "facts", |json| edit_json(json, clean_facts)),
    stored_column!("operations", "plan_json", |json| edit_json(json, clean_plan)),
    stored_column!("operations", "view_json", |json| edit_json(json, clean_view)),
    stored_column!("approvals", "view", |json| edit_json(json, clean_view)),
    stored_column!("operations", "reason", clean_message),
    stored_column!("operation_log", "detail", clean_message),
    // A line that starts with a prompt is the console's own command.
    stored_column!("operation_output", "text", |line| clean_message(line).filter(|_| !line.starts_with("$ "))),
    stored_column!("cluster_events", "text", clean_message),
    stored_column!("host_events", "text", clean_message),
    stored_column!("host_tasks", "problem", clean_message),
    stored_column!("alerts", "finding", |json| edit_json(json, clean_strings)),
    stored_column!("notification_queue", "alert", |json| edit_json(json, clean_strings)),
];

impl Store {
    pub(crate) async fn clean_host_text(&self) -> Result<()> {
        let Some(stage) = self.setting::<String>(STAGE_SETTING).await? else { return Ok(()) };
        if stage == "rows" {
            let mut tx = self.begin().await?;
            tx.clean_rows().await?;
            tx.set_setting(STAGE_SETTING, &"pages").await?;
            tx.commit().await?;
        }

        // The console must start without the space for a second copy of the database.
        if let Err(error) = self.clean_pages().await {
            tracing::warn!(%error, "cannot erase old passwords from unused database pages; the next start retries");
        }
        Ok(())
    }

    /// Rewrites the file and empties the WAL, which both still hold the old rows.
    async fn clean_pages(&self) -> Result<()> {
        let to_error = |error| StoreError::driver(ACTION, error);
        self.writer().execute("VACUUM").await.map_err(to_error)?;
        let checkpoint = self.writer().fetch_one("PRAGMA wal_checkpoint(TRUNCATE)").await.map_err(to_error)?;
        if checkpoint.cell("busy")? {
            return Ok(());
        }

        let mut tx = self.begin().await?;
        tx.delete_setting(STAGE_SETTING).await?;
        tx.commit().await
    }
}

impl Tx {
    async fn clean_rows(&mut self) -> Result<()> {
        let resumable = sqlx::query("SELECT id, plan_json FROM operations WHERE state NOT IN ('done', 'unwound')");
        for row in self.all(resumable, ACTION).await? {
            if edit_json(row.cell("plan_json")?, redact_plan_files).is_some() {
                self.insert_private_plan(row.cell("id")?, row.cell("plan_json")?).await?;
            }
        }

        self.execute(sqlx::query(HIDE_CONTINUED_VALUES).bind(HIDDEN), ACTION).await?;
        self.execute(sqlx::query(UNLOCK_LOG), ACTION).await?;
        for column in &COLUMNS {
            self.rewrite_column(column).await?;
        }
        self.execute(sqlx::query(LOCK_LOG), ACTION).await.map(drop)
    }
}

fn clean_message(text: &str) -> Option<String> {
    Some(redact_message(text)).filter(|visible| visible != text)
}

fn clean_strings(value: &mut Value) {
    match value {
        Value::String(text) => *text = redact_message(text),
        Value::Array(items) => items.iter_mut().for_each(clean_strings),
        Value::Object(fields) => fields.values_mut().for_each(clean_strings),
        _ => {}
    }
}

fn clean_facts(facts: &mut Value) {
    for pointer in ["/etcd/conf", "/etcd/unit", "/etcd/local_unit", "/etcd/drop_in"] {
        if let Some(Value::String(text)) = facts.pointer_mut(pointer) {
            *text = redact_file(text);
        }
    }
}

fn clean_plan(plan: &mut Value) {
    redact_plan_files(plan);
    clean_checks(plan);
}

fn clean_checks(plan: &mut Value) {
    let checks = plan.get_mut("checks").and_then(Value::as_array_mut).into_iter().flatten();
    checks.filter_map(|check| check.get_mut("message")).for_each(clean_strings);
}

fn clean_view(view: &mut Value) {
    clean_checks(view);

    // An operation's page renders its runbook from the plan, so the stored one is dispensable.
    if view.get_mut("steps").is_some_and(clean_diffs) {
        view["runbook"] = REMOVED_RUNBOOK.into();
    }
}

/// Returns whether any diff hides something.
fn clean_diffs(value: &mut Value) -> bool {
    if let Some(stored) = value.get_mut("diff") {
        let mut diff: Vec<DiffLine> = serde_json::from_value(stored.take()).unwrap_or_default();
        RedactedChange::redact_diff(&mut diff);
        *stored = json!(diff);
        return diff.iter().any(|line| line.text.contains(HIDDEN));
    }

    match value {
        Value::Array(items) => items.iter_mut().fold(false, |hides, item| hides | clean_diffs(item)),
        Value::Object(fields) => fields.values_mut().fold(false, |hides, field| hides | clean_diffs(field)),
        _ => false,
    }
}
