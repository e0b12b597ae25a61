//! Requests as CSV (RFC 4180) for spreadsheets: one row for each payment or consolidation.
//!
//! Every column of amounts can be summed. A consolidation has its amount in a column of its own, and a fee appears only
//! in the first row of its request.

use crate::chains;
use crate::error::ActivityError;
use crate::index::Index;
use crate::language::Language;
use crate::particulars::{Fee, Flow, Particulars};
use crate::search::{Entry, Filter, Payment, Scope};
use tally_domain::UnixMillis;

/// Number of requests read per chunk, and the size at which a chunk ends after the current request.
const CHUNK_REQUESTS: u32 = 200;
const CHUNK_BYTES: usize = 256 * 1024;

const HEADINGS: [&str; 24] = [
    "Time (UTC)",
    "Tenant",
    "Request",
    "Client",
    "Action",
    "Key",
    "State",
    "Amount",
    "Asset",
    "Address",
    "Payee",
    "Note",
    "Rule",
    "Reason",
    "Approved by",
    "Transaction",
    "Kind",
    "Exact action",
    "Chain",
    "Chain ID",
    "Maximum fee",
    "Fee asset",
    "Internal amount",
    "Replaced",
];

impl Index {
    /// Returns one chunk of the file, newest request first, and the `after` cursor for the next chunk. The cursor is
    /// empty at the end. The first chunk (empty `after`) starts with a byte-order mark, which Excel needs to detect
    /// UTF-8, and the headings.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn csv(
        &self,
        scope: &Scope,
        filter: &Filter,
        after: &str,
        language: Language,
    ) -> Result<(String, String), ActivityError> {
        let headings =
            || format!("\u{feff}{}\r\n", HEADINGS.map(|heading| cell(&language.translate(heading))).join(","));
        let mut text = if after.is_empty() { headings() } else { String::new() };
        let mut next = String::new();
        for entry in self.search(scope, filter, after, CHUNK_REQUESTS, 0)? {
            text += &self.csv_rows(&entry, language)?;
            next = entry.page_token();
            if text.len() >= CHUNK_BYTES {
                break;
            }
        }
        Ok((text, next))
    }

    fn csv_rows(&self, entry: &Entry, language: Language) -> Result<String, ActivityError> {
        let cells = |texts: &[&String]| texts.iter().map(|text| cell(text)).collect::<Vec<_>>().join(",");
        let Particulars { kind, operation, chain, fee, .. } = &entry.particulars;
        let time = timestamp(entry.time);
        let state = language.translate(&entry.state);
        let head = cells(&[&entry.tenant, &entry.id, &entry.client, &entry.action, &entry.key, &state]);
        let decision =
            cells(&[&entry.note, &entry.rule, &entry.reason, &entry.approvers.join(" "), &entry.transaction]);
        let what = cells(&[&language.translate(kind), operation, &chains::name(chain, language), chain]);
        let replaced = cell(&language.translate(if entry.replaced { "yes" } else { "" }));
        let mut movements = Vec::new();
        for flow in [Flow::Out, Flow::Internal] {
            movements.extend(self.movements(entry, flow, u32::MAX)?.into_iter().map(|one| (flow, one)));
        }
        movements.resize_with(movements.len().max(1), || (Flow::Out, Payment::default()));
        let mut fee = fee.clone();
        let row = |(flow, Payment { asset, amount, address, payee })| {
            let (paid, internal) = if flow == Flow::Out { (amount, String::new()) } else { (String::new(), amount) };
            let Fee { amount: fee, asset: fee_asset } = fee.take().unwrap_or_default();
            let target = cells(&[&asset, &address, &payee]);
            let fee_asset = cell(&fee_asset);
            format!("{time},{head},{paid},{target},{decision},{what},{fee},{fee_asset},{internal},{replaced}\r\n")
        };
        Ok(movements.into_iter().map(row).collect())
    }
}

/// `2026-12-01 08:00:00`, which spreadsheets read as a time.
pub(crate) fn timestamp(time: i64) -> String {
    UnixMillis(time.cast_unsigned()).to_string().replace('T', " ").chars().take("2026-12-01 08:00:00".len()).collect()
}

/// Escapes a cell so that spreadsheets treat it as text.
///
/// A spreadsheet executes cells that start like a formula (OWASP, "CSV Injection"), including full-width East Asian
/// forms. It also converts cells without words to numbers or dates. A leading apostrophe prevents both. Some locales
/// split cells at `;`, so a formula after a semicolon is escaped too.
fn cell(text: &str) -> String {
    let is_formula = |part: &str| {
        part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '\t', '\r', '＝', '＋', '－', '＠'])
    };
    let is_number =
        text.contains(|c: char| c.is_ascii_digit()) && !text.contains(|c: char| c.is_alphabetic() && !"eE".contains(c));
    let parts: Vec<_> =
        text.split(';').map(|part| if is_formula(part) { format!("'{part}") } else { part.to_owned() }).collect();
    let text_prefix = if is_number && !is_formula(text) { "'" } else { "" };
    if text.is_empty() { String::new() } else { format!("\"{text_prefix}{}\"", parts.join(";").replace('"', "\"\"")) }
}
