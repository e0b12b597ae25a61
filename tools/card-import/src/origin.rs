//! Identifies an input row in the result files: by its line, and by the old IDs of its card and customer.

use super::cells::{self, PanCell};
use super::names::Role;
use super::result_files::csv_cell;
use super::rows::RowParser;
use super::vendors::Vendor;
use tally_domain::Subject;
use tally_tokenization::plaintext::contains_pan;
use zeroize::Zeroizing;

/// An ID is `None` if the result files have no column for it, and empty if it is missing or unsafe to write.
#[derive(serde::Serialize)]
pub struct Origin {
    pub line: u64,
    pub card_id: Option<String>,
    pub customer: Option<String>,
}

impl Origin {
    pub fn new(parser: &RowParser, line: u64, text: Option<&str>) -> Self {
        let cell = |role| parser.cell(text.unwrap_or_default(), role);
        let safe = |prefix: &Option<String>, id: &str| {
            let number = cells::number(&cell(Role::Number).unwrap_or_default());
            safe_id(prefix.as_deref(), id, &number).unwrap_or_default()
        };
        let card_id = cell(Role::CardId).map(|id| safe(&parser.options.card_id_prefix, &id));
        // Scripts rely on the columns that earlier releases wrote for Stripe's files, and for files without card IDs.
        if parser.vendor().map_or(card_id.is_none(), Vendor::is_stripe) {
            return Self { line, card_id, customer: None };
        }
        let customer = cell(Role::Subject).filter(|id| Subject::parse(id).is_ok()).unwrap_or_default();
        let customer = safe(&parser.options.subject_prefix, &customer);
        Self { line, card_id: Some(card_id.unwrap_or_default()), customer: Some(customer) }
    }

    /// The last cells of the row's entry, each with a comma in front.
    pub fn cells(&self) -> String {
        let is_plain = |id: &str| id.is_empty() || (Subject::parse(id).is_ok() && !id.starts_with('-'));
        let cell = |id: &String| format!(",{}", if is_plain(id) { id.clone() } else { csv_cell(id) });
        self.card_id.iter().chain(&self.customer).map(cell).collect()
    }
}

/// Returns an ID with its prefix, if it is undamaged and can be written to a file. `number` is the card of its row.
pub fn safe_id(prefix: Option<&str>, id: &str, number: &PanCell) -> Option<String> {
    let digits = Zeroizing::new(id.bytes().filter(u8::is_ascii_digit).collect::<Vec<_>>());
    let has_number = match number {
        PanCell::Card(pan) => digits.windows(pan.expose().len()).any(|part| part == pan.expose()),
        // The cells may have shifted.
        PanCell::Truncated | PanCell::Invalid(..) => cells::may_hold_pan(id) || contains_pan(id.as_bytes()),
    };
    let is_damaged = cells::is_scientific_id(id) || id.contains('\u{fffd}');
    let prefixed = Zeroizing::new([prefix.filter(|_| !id.is_empty()).unwrap_or_default(), id].concat());
    (!(has_number || is_damaged || contains_pan(prefixed.as_bytes()))).then(|| prefixed.as_str().to_owned())
}
