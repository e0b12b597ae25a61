//! Compares the country of an account with that of the bank which a payment file names for it.

use super::{Account, Agent, NON_IBAN_PREFIX, clearing};

/// The territories whose banks have a country code of their own in their BICs, but may use a country's IBANs or
/// clearing numbers.
const TERRITORIES: [(&str, &[&str]); 7] = [
    ("CH", &["LI"]),
    ("DK", &["FO", "GL"]),
    ("FI", &["AX"]),
    ("FR", &["BL", "GF", "GP", "MC", "MF", "MQ", "NC", "PF", "PM", "RE", "TF", "WF", "YT"]),
    ("GB", &["GG", "GI", "IM", "JE"]),
    ("IT", &["SM", "VA"]),
    ("US", &["AS", "GU", "MP", "PR", "VI"]),
];

impl Account {
    /// The country of the bank's BIC or clearing number, if it is not the account's. A territory counts as part of the
    /// country whose IBANs or clearing numbers it uses.
    pub fn foreign_country_of<'a>(&self, bank: &'a Agent) -> Option<&'a str> {
        let home = match self.0.strip_prefix(NON_IBAN_PREFIX) {
            Some(rest) => countries(rest.split_once('/')?.0).last()?,
            None => self.0.get(..2)?,
        };
        countries(bank.as_str()).find(|country| mainland(country) != mainland(home))
    }
}

/// The countries of a bank's BIC and of its clearing system, in this order. A system's code begins with its country.
fn countries(bank: &str) -> impl Iterator<Item = &str> {
    bank.split('+').filter_map(|name| match name.split_once(':') {
        Some((system, _)) => clearing::code(system).get(..2),
        None => name.get(4..6),
    })
}

fn mainland(country: &str) -> &str {
    TERRITORIES.iter().find(|(_, territories)| territories.contains(&country)).map_or(country, |(mainland, _)| mainland)
}
