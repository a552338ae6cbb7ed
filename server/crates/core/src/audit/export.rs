//! Exports the audit log as a file. The file contains the matching records, oldest first, up to and including the
//! record of the export's start, redacted for the reader. CSV cells are escaped so that they are never formulas.

use crate::audit::{Audit, AuditDraft, FileParts, PartSender};
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_domain::audit::{AuditEvent, AuditFilter};
use quorate_store::{AuditRedaction, Store};
use std::borrow::Cow;
use std::io;
use std::str::FromStr;

const ROWS_PER_CHUNK: u32 = 1000;
const CSV_HEADER: [&str; 9] = ["seq", "at", "actor", "source", "action", "object", "outcome", "detail", "hash"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditFormat {
    /// CSV with a header row and RFC 3339 timestamps.
    Csv,
    /// One JSON object per line, in the same format as the API.
    Ndjson,
}

impl AuditFormat {
    pub fn extension(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Ndjson => "ndjson",
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::Csv => "text/csv; charset=utf-8; header=present",
            Self::Ndjson => "application/x-ndjson",
        }
    }
}

impl FromStr for AuditFormat {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "csv" => Ok(Self::Csv),
            "ndjson" => Ok(Self::Ndjson),
            _ => Err("The format must be csv or ndjson"),
        }
    }
}

pub struct AuditExport {
    /// What the reader's permissions hide; empty if the reader sees the entire log.
    pub notice: String,
    pub parts: FileParts,
}

#[quorate_macros::boxed_futures]
impl Audit {
    /// Starts an export of the records that match `filter`. Chunks are generated as the stream is read.
    pub async fn export_audit(
        &self,
        permit: &Permit<act::ViewAudit>,
        filter: &AuditFilter,
        format: AuditFormat,
    ) -> Result<AuditExport, CoreError> {
        let (filter_text, notice) = (filter.describe(), super::notice_for(&permit.actor().rights));
        // The filter comes last, because a long detail is truncated.
        let detail = match (notice.as_str(), filter_text.as_str()) {
            ("", "") => "all records".to_owned(),
            ("", _) => filter_text.clone(),
            (_, "") => format!("Partial export. {notice}"),
            _ => format!("Partial export. {notice} Filter: {filter_text}"),
        };
        let draft = AuditDraft::by(permit.actor(), "audit.export", format.extension()).detail(&detail);
        self.record_transfer_start(&draft).await?;
        let last_seq = self.store.audit_head().await?.map_or(0, |(seq, _)| seq);
        let (store, filter, redaction) = (self.store.clone(), filter.clone(), super::redaction_for(permit.actor()));
        let parts = self.generate_file(draft, move |sender| async move {
            write_chunks(&store, &filter, redaction.as_ref(), last_seq, format, &sender).await.map_err(|error| {
                tracing::warn!(error = chain(&error), "audit log export failed");
                io::Error::other("cannot read the rest of the audit log")
            })
        });
        Ok(AuditExport { notice, parts })
    }
}

async fn write_chunks(
    store: &Store,
    filter: &AuditFilter,
    redaction: Option<&AuditRedaction>,
    last_seq: i64,
    format: AuditFormat,
    sender: &PartSender,
) -> Result<(), CoreError> {
    let write_error = |error: io::Error| CoreError::internal_with_source("cannot write the audit log export", error);
    let mut after = 0;
    let mut chunk = if format == AuditFormat::Csv {
        encode_csv(&[CSV_HEADER.map(Cow::Borrowed)]).map_err(write_error)?
    } else {
        Vec::new()
    };
    loop {
        let rows = store.audit_entries_after(filter, redaction, (after, last_seq), ROWS_PER_CHUNK).await?;
        chunk.extend(encode_rows(&rows, format).map_err(write_error)?);
        let has_more = rows.len() == ROWS_PER_CHUNK as usize;
        after = rows.last().map_or(after, |row| row.seq);
        if sender.send(std::mem::take(&mut chunk)).await.is_err() || !has_more {
            return Ok(());
        }
    }
}

fn encode_rows(rows: &[AuditEvent], format: AuditFormat) -> io::Result<Vec<u8>> {
    match format {
        AuditFormat::Csv => encode_csv(&rows.iter().map(csv_cells).collect::<Vec<_>>()),
        AuditFormat::Ndjson => encode_ndjson(rows),
    }
}

pub(super) fn encode_ndjson(rows: &[AuditEvent]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for row in rows {
        serde_json::to_writer(&mut text, row)?;
        text.push(b'\n');
    }
    Ok(text)
}

fn csv_cells(row: &AuditEvent) -> [Cow<'_, str>; 9] {
    [
        row.seq.to_string().into(),
        row.at.to_rfc3339().into(),
        escape_formula(&row.actor),
        escape_formula(&row.source),
        escape_formula(&row.action),
        escape_formula(&row.object),
        row.outcome.as_str().into(),
        escape_formula(&row.detail),
        row.hash.as_str().into(),
    ]
}

/// Prevents CSV injection. Names are user input, and a spreadsheet would evaluate a name such as `=HYPERLINK(…)`.
fn escape_formula(text: &str) -> Cow<'_, str> {
    if text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n']) { format!("'{text}").into() } else { text.into() }
}

fn encode_csv(lines: &[[Cow<'_, str>; 9]]) -> io::Result<Vec<u8>> {
    // A spreadsheet that also splits at semicolons or tabs would find new cells, and formulas, in unquoted text.
    let mut writer = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    for line in lines {
        writer.write_record(line.iter().map(|cell| cell.as_bytes()))?;
    }
    writer.into_inner().map_err(|error| io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::audit::AuditOutcome;

    fn row(object: &str, detail: &str) -> AuditEvent {
        AuditEvent {
            seq: 7,
            at: Timestamp(0),
            actor: "anna".into(),
            source: "::1".into(),
            action: "host.add".into(),
            object: object.into(),
            outcome: AuditOutcome::Ok,
            detail: detail.into(),
            hash: "ab".into(),
        }
    }

    #[test]
    fn csv_cells_escape_formulas_and_separators() {
        for formula in ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1"] {
            let text = encode_rows(&[row(formula, "a,b \"c\"")], AuditFormat::Csv).expect("written");
            let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(text.as_slice());
            let records: Vec<_> = reader.records().map(|line| line.expect("a line")).collect();
            assert_eq!(records.len(), 1, "{formula:?}");
            assert_eq!((&records[0][5], &records[0][7]), (format!("'{formula}").as_str(), "a,b \"c\""));
            assert_eq!(records[0].len(), CSV_HEADER.len());
        }
        assert_eq!(escape_formula("lab-1"), "lab-1");
    }

    #[test]
    fn every_cell_is_quoted() {
        let text = encode_rows(&[row("a;=1+1", "b\t=2")], AuditFormat::Csv).expect("written");
        let text = String::from_utf8(text).expect("UTF-8");
        assert!(text.ends_with(",\"anna\",\"::1\",\"host.add\",\"a;=1+1\",\"ok\",\"b\t=2\",\"ab\"\r\n"), "{text}");
    }

    #[test]
    fn ndjson_lines_match_the_api_format() {
        let text = encode_rows(&[row("a", ""), row("b", "")], AuditFormat::Ndjson).expect("written");
        let parsed: Vec<AuditEvent> = text
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty())
            .map(|line| serde_json::from_slice(line).expect("a row"))
            .collect();
        assert_eq!(parsed, [row("a", ""), row("b", "")]);
    }
}
