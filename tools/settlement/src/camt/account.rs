//! Names of accounts. A statement may give a bare account number, which a payment file may not.

use super::value::printable;
use super::xml::Element;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Account, Agent};

/// The fewest characters of a bare account number that are compared with the end of an IBAN.
const NUMBER_MIN_CHARS: usize = 5;

/// The accounts that an order pays. They are grouped by the suffix that all names of an account share, because a block
/// can have 25,000.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Creditors(BTreeMap<String, BTreeSet<String>>);

impl Creditors {
    pub(super) fn new<'a>(accounts: impl IntoIterator<Item = &'a Account>) -> Self {
        let mut creditors = Self::default();
        for account in accounts {
            creditors.0.entry(account.suffix()).or_default().insert(account.to_string());
        }
        creditors
    }

    pub(super) fn include(&self, iban: &str) -> bool {
        let alike = Account::iban(iban).and_then(|account| self.0.get(&account.suffix()));
        alike.is_some_and(|names| names.contains(iban) || names.iter().any(|name| may_match(iban, name)))
    }

    pub(super) fn are_only(&self, iban: &str) -> bool {
        self.0.values().flatten().all(|name| may_match(iban, name))
    }
}

/// Reads an account: its canonical name if it has an IBAN or names its bank, and otherwise its number.
pub(super) fn read(account: &Element) -> Option<String> {
    let given = printable(account.text_at("Id/IBAN").or_else(|| account.text_at("Id/Othr/Id"))?);
    let at_bank = || Account::other(&servicer(account.at("Svcr/FinInstnId")?)?, &given.replace(' ', ""));
    let named = Account::registered_iban(&plain(&given)).ok().or_else(at_bank);
    Some(named.map_or_else(|| given.clone(), |account| account.canonical().to_string()))
}

fn servicer(bank: &Element) -> Option<Agent> {
    // The element is `BIC` in version 02, and `BICFI` from version 03 on.
    let bic = bank.text_at("BICFI").or_else(|| bank.text_at("BIC")).and_then(Agent::bic);
    let system = bank.text_at("ClrSysMmbId/ClrSysId/Cd");
    let member = bank.text_at("ClrSysMmbId/MmbId");
    let clearing = member.and_then(|member| Agent::normalized_clearing(system, bic.as_ref(), member).ok());
    match (bic, clearing) {
        (Some(bic), Some(clearing)) => Some(Agent::with_bic_and_clearing(&bic, &clearing)),
        (bic, clearing) => bic.or(clearing),
    }
}

/// Whether two names may belong to one account.
pub(super) fn may_match(a: &str, b: &str) -> bool {
    if a == b {
        return true;
    }
    if let (Some(a), Some(b)) = (Account::parse(a), Account::parse(b)) {
        return a.may_match(&b);
    }
    let ends = |iban: &str, number: &str| is_iban(iban) && number.len() >= NUMBER_MIN_CHARS && iban.ends_with(number);
    let a_number = number(a);
    let b_number = number(b);
    (!a_number.is_empty() && a_number == b_number) || ends(a, &b_number) || ends(b, &a_number)
}

pub(super) fn is_iban(name: &str) -> bool {
    Account::iban(name).is_some()
}

/// The account number without its bank, separators and leading zeros.
fn number(name: &str) -> String {
    let number = name.strip_prefix("other:").and_then(|rest| rest.split_once('/')).map_or(name, |(_, number)| number);
    plain(number).trim_start_matches('0').into()
}

fn plain(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_uppercase()).collect()
}
