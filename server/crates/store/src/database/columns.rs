//! Rewrites every cell of a text column, for the parts of migrations that are written in Rust.

use crate::database::cells::RowExt;
use crate::database::tx::{Query, RowReader};
use crate::{Result, Tx};

const ACTION: &str = "migrating the database";

pub(super) struct Column {
    pub select_batch: fn() -> Query,
    pub update_row: fn() -> Query,
    /// Returns `None` if the cell needs no change.
    pub rewrite: fn(&str) -> Option<String>,
}

macro_rules! stored_column {
    ($table:literal, $name:literal, $rewrite:expr) => {
        Column {
            select_batch: || {
                sqlx::query(concat!(
                    "SELECT rowid AS position, coalesce(",
                    $name,
                    ", '') AS cell FROM ",
                    $table,
                    " WHERE rowid > ? ORDER BY rowid LIMIT 100"
                ))
            },
            update_row: || sqlx::query(concat!("UPDATE ", $table, " SET ", $name, " = ? WHERE rowid = ?")),
            rewrite: $rewrite,
        }
    };
}
pub(super) use stored_column;

impl Tx {
    pub(super) async fn rewrite_column(&mut self, column: &Column) -> Result<()> {
        let mut position = i64::MIN;
        loop {
            let rows = self.all((column.select_batch)().bind(position), ACTION).await?;
            if rows.is_empty() {
                return Ok(());
            }

            for row in rows {
                position = row.cell("position")?;
                if let Some(rewritten) = (column.rewrite)(row.cell("cell")?) {
                    self.execute((column.update_row)().bind(rewritten).bind(position), ACTION).await?;
                }
            }
        }
    }
}
