//! Requests as CSV (RFC 4180) for spreadsheets: one row for each payment.

use crate::error::ActivityError;
use crate::index::Index;
use crate::language::Language;
use crate::search::{Filter, Payment, Scope};
use tally_domain::UnixMillis;

/// Number of requests read per chunk, and the size at which a chunk ends after the current request.
const CHUNK_REQUESTS: u32 = 200;
const CHUNK_BYTES: usize = 256 * 1024;

const HEADINGS: [&str; 16] = [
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
        let (mut text, mut next) = (if after.is_empty() { headings() } else { String::new() }, String::new());
        for entry in self.search(scope, filter, after, CHUNK_REQUESTS, 0)? {
            let history = self.history(&entry)?;
            let mut approvers: Vec<_> = history
                .iter()
                .filter(|event| event.kind == "request.approved")
                .map(|event| event.who.as_str())
                .collect();
            approvers.sort_unstable();
            approvers.dedup();
            let head =
                [&entry.tenant, &entry.id, &entry.client, &entry.action, &entry.key, &language.translate(&entry.state)];
            let head = format!("{},{}", timestamp(entry.time), head.map(|text| cell(text)).join(","));
            let tail = [&entry.note, &entry.rule, &entry.reason, &approvers.join(" "), &entry.transaction]
                .map(|text| cell(text))
                .join(",");
            let mut payments = self.payments(&entry, u32::MAX)?;
            payments.resize_with(payments.len().max(1), Payment::default);
            for Payment { asset, amount, address, payee } in payments {
                text.extend([
                    &head,
                    ",",
                    &amount,
                    ",",
                    &[asset, address, payee].map(|text| cell(&text)).join(","),
                    ",",
                    &tail,
                    "\r\n",
                ]);
            }
            next = entry.page_token();
            if text.len() >= CHUNK_BYTES {
                break;
            }
        }
        Ok((text, next))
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
