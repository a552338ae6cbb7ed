//! A plan contains the files that it writes, which can hold passwords. `operations.plan_json` has their visible form,
//! so that SQL can search it. If anything is hidden there, the complete plan is stored encrypted.

use super::READ_ACTION;
use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::redaction::RedactedChange;
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;

pub(crate) const PURPOSE: &str = "plan";

fn encryption_context(operation: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "operation_plans", row: operation, purpose: PURPOSE }
}

/// Applies `edit` to a JSON document. Returns `None` if that changes nothing, or if the text is not JSON.
pub(crate) fn edit_json(json: &str, edit: impl FnOnce(&mut Value)) -> Option<String> {
    let original: Value = serde_json::from_str(json).ok()?;
    let mut edited = original.clone();
    edit(&mut edited);
    (edited != original).then(|| edited.to_string())
}

/// Replaces the files in a serialized plan, or in a part of one, with their visible form.
pub fn redact_plan_files(plan: &mut Value) {
    if let Some(Value::Object(file)) = plan.get_mut("put_file") {
        let text = |name: &str| file.get(name).and_then(Value::as_str).unwrap_or_default();
        let change = RedactedChange::new(text("before"), text("content"));
        for (name, visible) in [("before", change.before), ("content", change.after)] {
            if let Some(Value::String(text)) = file.get_mut(name) {
                *text = visible;
            }
        }
    }

    match plan {
        Value::Array(items) => items.iter_mut().for_each(redact_plan_files),
        Value::Object(fields) => fields.values_mut().for_each(redact_plan_files),
        _ => {}
    }
}

impl Store {
    pub(super) async fn private_plan(&self, operation: &str) -> Result<Option<String>> {
        let query = sqlx::query("SELECT key_id, sealed FROM operation_plans WHERE operation = ?").bind(operation);
        let Some(row) = self.reader().optional(query, READ_ACTION).await? else { return Ok(None) };

        let plan = self.decrypt(encryption_context(operation), &encrypted_from_row(&row)?)?;
        Ok(Some(plan.expose_secret().to_owned()))
    }
}

impl Tx {
    /// Applies `edit` to every encrypted plan.
    pub(crate) async fn edit_private_plans(&mut self, edit: fn(&mut Value)) -> Result<()> {
        for row in self.all(sqlx::query("SELECT operation, key_id, sealed FROM operation_plans"), READ_ACTION).await? {
            let operation: String = row.cell("operation")?;
            let plan = self.decrypt(encryption_context(&operation), &encrypted_from_row(&row)?)?;
            let Some(edited) = edit_json(plan.expose_secret(), edit) else { continue };

            let encrypted = self.encrypt(encryption_context(&operation), &SecretString::from(edited))?;
            let query = sqlx::query("UPDATE operation_plans SET key_id = ?, sealed = ? WHERE operation = ?");
            self.execute(query.bind(encrypted.key_id).bind(encrypted.bytes).bind(operation), "saving a plan").await?;
        }
        Ok(())
    }

    /// Stores a complete plan, unless its operation is done or rolled back.
    pub(crate) async fn insert_private_plan(&mut self, operation: &str, plan: &str) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(operation), &SecretString::from(plan))?;
        let query = sqlx::query(
            "INSERT INTO operation_plans (operation, key_id, sealed)
             SELECT id, ?, ? FROM operations WHERE id = ? AND state NOT IN ('done', 'unwound')",
        );
        self.execute(query.bind(encrypted.key_id).bind(encrypted.bytes).bind(operation), "saving a plan").await?;
        Ok(())
    }
}
