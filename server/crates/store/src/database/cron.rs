//! Rewrites the cron expressions of releases up to 0.8.0, so that croner 5 runs them at the same times as croner 4 did.
//! Migration 0073 requests this once for each database, also for a restored console backup.

use crate::database::columns::{Column, stored_column};
use crate::operations::private_plans::edit_json;
use crate::{Result, Store};
use serde_json::Value;

const REQUEST_SETTING: &str = "cron_conversion";

const COLUMNS: [Column; 3] = [
    stored_column!("snapshot_schedules", "given", convert_schedule),
    stored_column!("console_schedule", "given", convert_schedule),
    stored_column!("defrag_schedules", "settings", convert_schedule),
];

const DAY: usize = 2;
const MONTH: usize = 3;
const WEEKDAY: usize = 4;
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];

impl Store {
    pub(crate) async fn convert_cron_expressions(&self) -> Result<()> {
        if self.setting::<bool>(REQUEST_SETTING).await?.is_none() {
            return Ok(());
        }

        let mut tx = self.begin().await?;
        for column in &COLUMNS {
            tx.rewrite_column(column).await?;
        }
        tx.delete_setting(REQUEST_SETTING).await?;
        tx.commit().await
    }
}

fn convert_schedule(json: &str) -> Option<String> {
    edit_json(json, |schedule| {
        for name in ["cron", "drill_cron"] {
            if let Some(Value::String(expression)) = schedule.get_mut(name) {
                *expression = convert(expression);
            }
        }
    })
}

/// Keeps the spelling of an expression that needs no change.
fn convert(expression: &str) -> String {
    let upper = expression.to_uppercase();
    let old = Vec::from_iter(upper.split_whitespace());
    let new = Vec::from_iter(old.iter().enumerate().map(|(index, field)| convert_field(index, field)));
    if old.len() != 5 || new == old { expression.to_owned() } else { new.join(" ") }
}

fn convert_field(index: usize, field: &str) -> String {
    let (and, list) = field.split_at(usize::from(field.starts_with('+')));
    let mut entries = Vec::from_iter(list.split(',').map(|entry| convert_entry(index, entry)));
    // Croner 4 ignored an empty entry, an `L` without a weekday, and an `L` beside `LW`.
    let ignores_last = index == WEEKDAY || entries.iter().any(|entry| entry == "LW");
    entries.retain(|entry| !entry.is_empty() && (entry != "L" || !ignores_last));
    // A stored expression matches some date. So only a day field can be empty, and then the other one decides.
    if entries.is_empty() { "*".to_owned() } else { format!("{and}{}", entries.join(",")) }
}

fn convert_entry(index: usize, entry: &str) -> String {
    let (range, suffix) = entry.split_at(entry.find(['/', '#']).unwrap_or(entry.len()));
    let names: &[&str] = match index {
        MONTH => &MONTHS,
        WEEKDAY => &WEEKDAYS,
        _ => &[],
    };
    // `SUN-SUN` was every day.
    let keeps_names =
        range != "SUN-SUN" && range.split('-').all(|bound| names.contains(&bound) || bound.parse::<u8>().is_ok());
    let entry = if keeps_names { range.to_owned() + &with_numbers(suffix) } else { with_numbers(entry) };

    // Croner 4 ignored the text after `W`, and the text between a weekday and a final `L`.
    match (index, entry.split_once('W'), entry.split_once(['#', 'L'])) {
        (DAY, Some((day, _)), _) => format!("{day}W"),
        (WEEKDAY, _, Some((days, rest))) if rest.ends_with('L') => format!("{days}#L"),
        _ => entry.clone(),
    }
}

/// Croner 4 replaced names in this order, in any field and at any position.
fn with_numbers(text: &str) -> String {
    let names = WEEKDAYS.iter().zip(0_u8..).chain(MONTHS.iter().zip(1_u8..));
    names.fold(text.replace("-SUN", "-7"), |text, (name, number)| text.replace(name, &number.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use croner::Cron;

    #[test]
    fn ordinary_expressions_keep_their_spelling() {
        for expression in [
            "",
            "@daily",
            " 0  */6 * * * ",
            "30 5 1,15 jan-Jul mon-fri",
            "0 0 L,15W * SAT-SUN",
            "0 0 LW JUL ?",
            "0 0 13 * +FRI",
            "0 0 * * MON-FRI/2,WED#2,5L,SUN#L",
        ] {
            assert_eq!(convert(expression), expression);
        }
    }

    #[test]
    fn lenient_expressions_keep_their_meaning() {
        for (old, new) in [
            ("0 2, * * *", "0 2 * * *"),
            (",0,,30 2 * * +,mon", "0,30 2 * * +MON"),
            ("0 0 , * MON", "0 0 * * MON"),
            ("0 0 5 * L", "0 0 5 * *"),
            ("0 0 * * 1,L", "0 0 * * 1"),
            ("0 0 L,LW5,15W5 * *", "0 0 LW,15W * *"),
            ("0 0 * * 5#2L,1LL,2-3#1L", "0 0 * * 5#L,1#L,2-3#L"),
            ("0 0 * * SUN-SUN", "0 0 * * 0-7"),
            ("mon 0 * sat jan", "1 0 * 6 1"),
            ("0 0 * JANFEB SUN6,*/FRI,MON#TUE", "0 0 * 12 06,*/5,MON#2"),
        ] {
            assert_eq!(convert(old), new);
            assert!(new.parse::<Cron>().is_ok(), "{new}");
        }
    }
}
