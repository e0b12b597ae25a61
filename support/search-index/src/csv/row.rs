//! One row of the CSV file, as it is written and as it is read back.

use crate::language::Language;

macro_rules! columns {
    ($($column:ident = $heading:literal,)+) => {
        /// The columns in their order. Programs rely on it, so new ones go to the end.
        #[derive(Clone, Copy)]
        pub(crate) enum Column { $($column),+ }

        const HEADINGS: &[&str] = &[$($heading),+];
    };
}

columns! {
    Time = "Time (UTC)",
    Tenant = "Tenant",
    Request = "Request",
    Client = "Client",
    Action = "Action",
    Key = "Key",
    State = "State",
    Amount = "Amount",
    Asset = "Asset",
    Address = "Address",
    Payee = "Payee",
    Note = "Note",
    Rule = "Rule",
    Reason = "Reason",
    ApprovedBy = "Approved by",
    Transaction = "Transaction",
    Kind = "Kind",
    ExactAction = "Exact action",
    Chain = "Chain",
    ChainId = "Chain ID",
    MaximumFee = "Maximum fee",
    FeeAsset = "Fee asset",
    InternalAmount = "Internal amount",
    Replaced = "Replaced",
    SignedAt = "Signed at (UTC)",
    FundingAmount = "Funding amount",
    Allowance = "Allowance",
    CardAmount = "Card amount",
    Value = "Value",
    FundingValue = "Funding value",
    Price = "Price",
    PriceCurrency = "Price currency",
    PriceDate = "Price date",
    RiskVerdict = "Risk verdict",
    Slot = "Nonce or coin",
    ReportedAt = "Outcome reported at",
    MayLack = "May lack",
}

/// The escaped cells of a row.
#[derive(Clone)]
pub(crate) struct Row(Vec<String>);

impl Row {
    pub(crate) fn empty() -> Self {
        Self(vec![String::new(); HEADINGS.len()])
    }

    /// The first line. It starts with a byte-order mark, which Excel needs to detect UTF-8.
    pub(crate) fn headings(language: Language) -> String {
        format!(
            "\u{feff}{}",
            Self(HEADINGS.iter().map(|heading| escaped(&language.translate(heading))).collect()).line()
        )
    }

    /// Reads the rows of a file without its headings. A row with another number of cells is `None`.
    pub(crate) fn read_all(csv: &str) -> impl Iterator<Item = Option<Self>> {
        split_unquoted(csv, '\n').filter(|line| !line.is_empty()).map(|line| {
            let cells: Vec<_> = split_unquoted(line.strip_suffix('\r')?, ',').map(String::from).collect();
            (cells.len() == HEADINGS.len()).then_some(Self(cells))
        })
    }

    /// The only row of a file that has no requests, but may lack some.
    pub(crate) fn warning(gaps: &str) -> Self {
        let mut row = Self::empty();
        row.set_text(Column::MayLack, gaps);
        row
    }

    pub(crate) fn line(&self) -> String {
        self.0.join(",") + "\r\n"
    }

    /// Sets a cell that a spreadsheet must treat as text.
    pub(crate) fn set_text(&mut self, column: Column, text: &str) {
        self.set_number(column, &escaped(text));
    }

    /// Sets an amount or a time, which needs no escapes.
    pub(crate) fn set_number(&mut self, column: Column, number: &str) {
        if let Some(cell) = self.0.get_mut(column as usize) {
            number.clone_into(cell);
        }
    }

    /// A cell without its quotes and its leading apostrophe. Not for free text, which has further escapes.
    pub(crate) fn get(&self, column: Column) -> &str {
        self.0.get(column as usize).map_or("", |cell| cell.trim_matches('"').trim_start_matches('\''))
    }
}

fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |c: char| {
        is_quoted ^= c == '"';
        c == separator && !is_quoted
    })
}

/// Escapes a cell so that spreadsheets treat it as text.
///
/// A spreadsheet executes cells that start like a formula (OWASP, "CSV Injection"), including full-width East Asian
/// forms. It also converts cells without words to numbers or dates. A leading apostrophe prevents both. Some locales
/// split cells at `;`, so a formula after a semicolon is escaped too.
fn escaped(text: &str) -> String {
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
