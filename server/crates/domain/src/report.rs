//! A report as tables of text. The server builds them, so the page needs none of the report's types.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportTables {
    /// The scope, time and reader of the report.
    pub introduction: String,
    pub tables: Vec<ReportTable>,
}

/// A cell can have several lines.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportTable {
    pub title: String,
    /// A line above the table; can be empty.
    pub note: String,
    pub columns: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl ReportTable {
    pub fn new<const N: usize>(title: &str, columns: [&str; N], rows: Vec<[String; N]>) -> Self {
        Self {
            title: title.to_owned(),
            note: String::new(),
            columns: columns.map(str::to_owned).into(),
            rows: rows.into_iter().map(Vec::from).collect(),
        }
    }
}
