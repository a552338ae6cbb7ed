//! The output of steps, which `quorate-operations` has already redacted. It is truncated at 4 KiB per line and 1 MiB
//! per step, with a notice. Sequence numbers increase within an operation and are not reused after pruning.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::operations::{OutputLine, StepProgress};
use quorate_domain::{OperationId, Timestamp};
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeMap;

pub const MAX_LINE_BYTES: usize = 4 * 1024;
pub const MAX_STEP_OUTPUT_BYTES: usize = 1024 * 1024;
const LINE_TRUNCATED_SUFFIX: &str = " … (line truncated)";
const OUTPUT_TRUNCATED_NOTICE: &str = "output truncated at 1 MiB; the rest of this step's output was discarded";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewOutputLine {
    pub step: u32,
    /// The host name. May be empty.
    pub host: String,
    /// The line's text, already redacted.
    pub text: String,
    pub progress: Option<StepProgress>,
    pub at: Timestamp,
}

#[derive(Clone, Copy, Default)]
struct OutputSize {
    bytes: usize,
    capped: bool,
}

fn line_from_row(row: &SqliteRow) -> Result<OutputLine> {
    let progress: Option<String> = row.cell("progress")?;
    Ok(OutputLine {
        progress: progress.map(|json| cells::from_json("progress", &json)).transpose()?,
        seq: row.cell("seq")?,
        at: row.timestamp("at")?,
        step: row.unsigned("step")?,
        host: row.cell("host")?,
        text: row.cell("text")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The lines after `after_seq` (0 for all), oldest first.
    pub async fn output(&self, id: &OperationId, after_seq: i64, limit: u32) -> Result<Vec<OutputLine>> {
        let query = sqlx::query(
            "SELECT seq, at, step, host, text, progress FROM operation_output WHERE operation = ? AND seq > ?
             ORDER BY seq LIMIT ?",
        )
        .bind(id.as_str())
        .bind(after_seq)
        .bind(limit);
        self.reader().all(query, "reading output").await?.iter().map(line_from_row).collect()
    }

    /// Stores lines in a transaction of their own. Returns the stored lines, truncated and numbered.
    pub async fn append_output(&self, id: &OperationId, lines: &[NewOutputLine]) -> Result<Vec<OutputLine>> {
        if lines.is_empty() {
            return Ok(Vec::new());
        }
        let mut tx = self.begin().await?;
        let mut sizes = tx.output_sizes(id).await?;
        let accepted = apply_limits(lines, &mut sizes);
        let first = tx.reserve_output_seqs(id, accepted.len()).await?;
        let numbered: Vec<OutputLine> = (first..)
            .zip(accepted)
            .map(|(seq, NewOutputLine { step, host, text, progress, at })| OutputLine {
                seq,
                at,
                step,
                host,
                text,
                progress,
            })
            .collect();
        for line in &numbered {
            tx.insert_output(id, line).await?;
        }
        for step in lines.iter().map(|line| line.step).collect::<std::collections::BTreeSet<_>>() {
            tx.set_output_size(id, step, sizes.get(&step).copied().unwrap_or_default()).await?;
        }
        tx.commit().await?;
        Ok(numbered)
    }
}

fn apply_limits(lines: &[NewOutputLine], sizes: &mut BTreeMap<u32, OutputSize>) -> Vec<NewOutputLine> {
    let mut accepted = Vec::with_capacity(lines.len());
    for line in lines {
        let size = sizes.entry(line.step).or_default();
        if size.capped {
            continue;
        }
        let mut line = line.clone();
        if line.text.len() > MAX_LINE_BYTES {
            line.text.truncate(line.text.floor_char_boundary(MAX_LINE_BYTES - LINE_TRUNCATED_SUFFIX.len()));
            line.text.push_str(LINE_TRUNCATED_SUFFIX);
        }
        if size.bytes + line.text.len() > MAX_STEP_OUTPUT_BYTES {
            size.capped = true;
            line.text = OUTPUT_TRUNCATED_NOTICE.to_owned();
            line.host.clear();
        } else {
            size.bytes += line.text.len();
        }
        accepted.push(line);
    }
    accepted
}

impl Tx {
    async fn output_sizes(&mut self, id: &OperationId) -> Result<BTreeMap<u32, OutputSize>> {
        let query = sqlx::query("SELECT step, bytes, capped FROM operation_output_sizes WHERE operation = ?");
        let rows = self.all(query.bind(id.as_str()), "reading output").await?;
        rows.iter()
            .map(|row| {
                Ok((
                    row.unsigned("step")?,
                    OutputSize { bytes: row.unsigned("bytes")? as usize, capped: row.cell("capped")? },
                ))
            })
            .collect()
    }

    async fn set_output_size(&mut self, id: &OperationId, step: u32, size: OutputSize) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO operation_output_sizes (operation, step, bytes, capped) VALUES (?, ?, ?, ?)
             ON CONFLICT (operation, step) DO UPDATE SET bytes = excluded.bytes, capped = excluded.capped",
        )
        .bind(id.as_str())
        .bind(step)
        .bind(i64::try_from(size.bytes).unwrap_or(i64::MAX))
        .bind(size.capped);
        self.execute(query, "saving output").await?;
        Ok(())
    }

    /// Reserves `count` sequence numbers and returns the first.
    async fn reserve_output_seqs(&mut self, id: &OperationId, count: usize) -> Result<i64> {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let query = sqlx::query("UPDATE operations SET output_seq = output_seq + ? WHERE id = ? RETURNING output_seq");
        let row = self.optional(query.bind(count).bind(id.as_str()), "saving output").await?;
        let last: i64 = row.ok_or_else(|| StoreError::not_found("operation", id))?.cell("output_seq")?;
        Ok(last - count + 1)
    }

    async fn insert_output(&mut self, id: &OperationId, line: &OutputLine) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO operation_output (operation, seq, at, step, host, text, progress) VALUES (?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(id.as_str())
        .bind(line.seq)
        .bind(line.at.0)
        .bind(line.step)
        .bind(line.host.as_str())
        .bind(line.text.as_str())
.bind(line.progress.as_ref().map(|progress| serde_json::json!(progress).to_string()));
        self.execute(query, "saving output").await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output_line(step: u32, text: String) -> NewOutputLine {
        NewOutputLine { step, host: "lab1".into(), text, progress: None, at: Timestamp(1) }
    }

    #[test]
    fn truncates_a_long_line_at_a_character_boundary() {
        let accepted = apply_limits(&[output_line(0, "ä".repeat(5000))], &mut BTreeMap::new());
        assert!(accepted[0].text.len() <= MAX_LINE_BYTES && accepted[0].text.ends_with("(line truncated)"));
        let short = output_line(0, "x".repeat(MAX_LINE_BYTES));
        assert_eq!(apply_limits(std::slice::from_ref(&short), &mut BTreeMap::new()), [short]);
    }

    #[test]
    fn output_limit_applies_per_step_with_one_notice() {
        let mut sizes = BTreeMap::new();
        let lines: Vec<NewOutputLine> = (0..300).map(|_| output_line(1, "x".repeat(MAX_LINE_BYTES))).collect();
        let accepted = apply_limits(&lines, &mut sizes);
        assert_eq!(accepted.len(), MAX_STEP_OUTPUT_BYTES / MAX_LINE_BYTES + 1);
        assert_eq!(accepted.last().map(|line| line.text.as_str()), Some(OUTPUT_TRUNCATED_NOTICE));
        assert!(apply_limits(&lines, &mut sizes).is_empty());
        assert_eq!(apply_limits(&[output_line(2, "free".into())], &mut sizes).len(), 1);
    }
}
