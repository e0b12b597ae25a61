//! One table of a report.

use super::money::ALL;
use crate::language::Language;
use serde::Serialize;
use tally_proto::v1;

/// The remark under a table without rows.
pub(super) const EMPTY_REMARK: &str = "Nothing in this period.";

/// One table of a report. All cells are text in the report's language.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Table {
    /// Machine-readable name, the same in every language.
    pub id: String,
    pub title: String,
    /// The headings of its columns. They are the only names that programs have for columns, so they must not change.
    pub columns: Vec<String>,
    pub rows: Vec<Vec<String>>,
    /// The same rows, with codes such as `final` or `key.refreshed` in place of translated labels.
    pub codes: Vec<Vec<String>>,
    /// The column whose whole numbers are drawn as bars.
    pub bars: Option<usize>,
    /// A remark shown below the table. May be empty.
    pub remark: String,
}

impl Table {
    pub(super) fn new(id: &str, title: &str, columns: &[&str], codes: Vec<Vec<String>>, language: Language) -> Self {
        Self {
            id: id.into(),
            title: language.translate(title),
            columns: columns.iter().map(|column| language.translate(column)).collect(),
            remark: if codes.is_empty() { language.translate(EMPTY_REMARK) } else { String::new() },
            rows: codes.iter().map(|row| translated(id, row, language)).collect(),
            codes,
            bars: bars(id),
        }
    }

    /// Appends sentences to the remark.
    pub fn add_remark(&mut self, sentences: &str) {
        self.remark = format!("{} {sentences}", self.remark).trim().into();
    }
}

fn bars(id: &str) -> Option<usize> {
    match id {
        "summary" | "signatures" | "approvals" | "limits" => Some(1),
        "refusals" => Some(3),
        _ => None,
    }
}

/// Translates the label in a row of the table `id`.
fn translated(id: &str, row: &[String], language: Language) -> Vec<String> {
    let cell = |(column, text): (usize, &String)| match (id, column) {
        ("summary" | "roots", 0) | ("payments", 3) => language.translate(text),
        ("payments", 1) if text == ALL => language.translate("all keys"),
        ("totals", 0) if text == ALL => language.translate("all assets"),
        ("rules" | "keys" | "backups", 1) => language.translate(&text.replace(['.', '_'], " ")),
        _ => text.clone(),
    };
    row.iter().enumerate().map(cell).collect()
}

/// The tables as people read them, with the totals after the summary. Programs get the totals last, because those
/// written for release 0.4.0 may find a table by its position.
pub fn in_reading_order(tables: &[Table]) -> impl Iterator<Item = &Table> {
    let is_first = |table: &&Table| ["summary", "totals"].contains(&table.id.as_str());
    tables.iter().filter(is_first).chain(tables.iter().filter(move |table| !is_first(table)))
}

impl From<Table> for v1::ReportTable {
    fn from(Table { id, title, columns, rows, remark, .. }: Table) -> Self {
        let rows = rows.into_iter().map(|cells| v1::ReportRow { cells }).collect();
        Self { id, title, columns, rows, remark }
    }
}

/// A response has no codes.
impl From<v1::ReportTable> for Table {
    fn from(v1::ReportTable { id, title, columns, rows, remark }: v1::ReportTable) -> Self {
        let rows = rows.into_iter().map(|row| row.cells).collect();
        Self { bars: bars(&id), id, title, columns, rows, codes: Vec::new(), remark }
    }
}
