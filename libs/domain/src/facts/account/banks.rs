//! All names of the bank that holds an account, so that a rule finds the bank whichever name a file uses.
//!
//! A "name" is a BIC or a clearing number. As in ISO 20022, an `Agent` is a bank.

use super::{Account, Agent, NON_IBAN_PREFIX, clearing, names};
use std::collections::BTreeSet;

/// Position of the bank's clearing number in a country's IBANs (the IBAN registry of ISO 13616).
const CLEARING_IN_IBAN: [(&str, &str, std::ops::Range<usize>); 6] = [
    ("AT", "ATBLZ", 4..9),
    ("CH", "CHBCC", 4..9),
    ("DE", "DEBLZ", 4..12),
    ("GB", "GBDSC", 8..14),
    ("IE", "IENCC", 8..14),
    ("PL", "PLKNR", 4..12),
];

impl Account {
    /// Returns every bank identifier that follows from this account and the payment file, such as `CHASUS33` and
    /// `USABA:021000021`. A branch BIC also yields the bank's 8-character BIC.
    pub fn banks(&self, bank_in_file: Option<&Agent>) -> BTreeSet<String> {
        let bank_in_account =
            self.0.strip_prefix(NON_IBAN_PREFIX).and_then(|rest| rest.split_once('/')).map(|(bank, _)| bank);
        let parts = bank_in_file.map(Agent::as_str).into_iter().chain(bank_in_account).flat_map(|bank| bank.split('+'));
        let mut identifiers = BTreeSet::new();
        for part in parts {
            match part.split_once(':') {
                Some((system, member)) => {
                    let system = clearing::code(system);
                    let member = clearing::member(system, member).unwrap_or_else(|_| names::normalize(member));
                    identifiers.insert(format!("{system}:{member}"));
                }
                None => identifiers.extend([part.to_owned(), part.chars().take(8).collect()]),
            }
        }
        let in_iban =
            CLEARING_IN_IBAN.into_iter().filter(|(country, ..)| self.is_iban() && self.0.starts_with(country));
        identifiers.extend(in_iban.filter_map(|(_, system, range)| Some(format!("{system}:{}", self.0.get(range)?))));
        identifiers
    }

    /// Whether the account's IBAN has the bank letters and the country of this BIC.
    pub fn matches_bic(&self, bic: &str) -> bool {
        self.is_iban() && self.0.get(4..8) == bic.get(..4) && self.0.get(..2) == bic.get(4..6)
    }
}

impl Agent {
    /// If the bank has only a clearing number without a system, returns its name in each system that the number fits.
    pub fn possible_names(&self) -> Vec<String> {
        let Some(number) = self.0.strip_prefix(':') else { return Vec::new() };
        clearing::codes().filter_map(|code| Some(format!("{code}:{}", clearing::member(code, number).ok()?))).collect()
    }
}
