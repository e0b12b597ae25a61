//! Indexes the bank accounts in a bundle, to find those that a payment may refer to by another identifier.
//!
//! From edition 2 on, facts, lists and limits use one canonical form for each account ([`Account::by_one_name`]), and
//! rules must too. Some identifiers still cannot be compared, such as an account number with a BIC and the same number
//! with a clearing number.

use crate::bundle::{Files, LIMITS, Limit, Listed, Lists, POLICY};
use crate::decide::EXACT_FIELDS;
use crate::error::{BundleError, Problem};
use crate::rules::Rules;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Account, Agent, Edition};

/// Fields of payments that nodes of the first release do not know.
const SINCE_TWO: [&str; 2] = ["debtor_currency", "banks"];

/// All accounts that a bundle names, and all banks that its rules name. Empty in edition 1, which compares names as
/// written.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// The accounts, by the ending of their numbers.
    by_ending: BTreeMap<String, BTreeSet<Account>>,
    /// The BICs of the banks.
    banks: BTreeSet<String>,
}

impl Accounts {
    /// Finds the accounts and banks in rules, lists and limits.
    pub(crate) fn of(
        edition: Edition,
        files: &Files,
        rules: &Rules,
        lists: &Lists,
        limits: &[Limit],
    ) -> Result<Self, BundleError> {
        let mut named = Self::default();
        if edition < Edition::Two {
            let of_payments = SINCE_TWO.into_iter().map(|field| ("payment", field));
            let mut newer = of_payments.chain(EXACT_FIELDS.into_iter().map(|field| ("tx", field)));
            let asked =
                newer.find(|(record, field)| rules.list().iter().any(|rule| asks(&rule.meaning, record, field)));
            let later = |(_, field)| Err(error(files, POLICY, field, Problem::FieldOfEditionTwo { field }));
            return asked.map_or(Ok(named), later);
        }
        let literals = rules.list().iter().flat_map(|rule| fields(&rule.meaning, "Value"));
        named.banks = literals.filter(|text| Agent::bic(text).is_some()).map(str::to_owned).collect();
        for given in rules.list().iter().flat_map(|rule| fields(&rule.meaning, "id")) {
            let Some(account) = Account::parse(given) else { continue };
            let written = account.by_one_name();
            if written != account && account.bad_clearing().is_none() {
                let problem = Problem::OtherName { given: given.into(), written: written.to_string() };
                return Err(error(files, POLICY, given, problem));
            }
            named.add(files, POLICY, &account)?;
        }
        for (name, entries) in lists {
            let file = format!("lists/{name}.txt");
            for entry in entries {
                if let Listed::Account(account) = entry {
                    named.add(files, &file, account)?;
                }
            }
        }
        let mut payees = limits.iter().filter_map(|limit| Account::parse(limit.scope.to.as_ref()?));
        payees.try_for_each(|account| named.add(files, LIMITS, &account))?;
        Ok(named)
    }

    /// Adds an account. Rejects an IBAN that fits no country's format: no request can contain it, so the intended
    /// account would never match.
    fn add(&mut self, files: &Files, file: &str, account: &Account) -> Result<(), BundleError> {
        let one = account.by_one_name();
        if let Some(want) = account.bad_clearing() {
            let given = account.to_string();
            return Err(error(
                files,
                file,
                &given,
                Problem::Value { what: "bank account", given: given.clone(), want },
            ));
        }
        if let Some(why) = one.is_iban().then(|| Account::registered_iban(one.as_str()).err()).flatten() {
            let given = account.to_string();
            return Err(error(files, file, &given, Problem::Iban { given: given.clone(), why: Box::new(why) }));
        }
        self.by_ending.entry(one.ending()).or_default().insert(one);
        Ok(())
    }

    /// Returns the identifiers for which the rules are evaluated: the account's own, and every possible alias in the
    /// bundle. If the bundle lacks the account's own identifier but has a definite alias, the alias replaces it.
    pub(crate) fn names<'a>(&'a self, account: &'a Account) -> Vec<&'a Account> {
        let others = self.other_names(account).collect::<Vec<_>>();
        let is_named = self.by_ending.get(&account.ending()).is_some_and(|named| named.contains(account));
        let is_replaced = !is_named && others.iter().any(|other| other.is(account));
        std::iter::once(account).filter(|_| !is_replaced).chain(others).collect()
    }

    /// Every name of an account's bank: those that the payment file gives, and BICs in rules whose letters are in its
    /// IBAN.
    pub(crate) fn banks(&self, account: &Account, given: Option<&Agent>) -> BTreeSet<String> {
        let by_letters = self.banks.iter().filter(|bic| account.has_letters_of(bic)).cloned();
        account.banks(given).into_iter().chain(by_letters).collect()
    }

    /// Returns the other identifiers in the bundle that may refer to the same account.
    pub(crate) fn other_names<'a>(&'a self, account: &'a Account) -> impl Iterator<Item = &'a Account> {
        let alike = self.by_ending.get(&account.ending()).into_iter().flatten();
        alike.filter(move |other| *other != account && other.may_be(account))
    }
}

/// Builds an error that points to the first occurrence of `found` in a file.
fn error(files: &Files, file: &str, found: &str, problem: Problem) -> BundleError {
    let text = files.get(file).and_then(|bytes| std::str::from_utf8(bytes).ok()).unwrap_or_default();
    match text.find(found) {
        Some(byte) => BundleError::at(file, text, byte, problem),
        None => BundleError::whole(file, problem),
    }
}

/// Whether a rule refers to this field of a record.
fn asks(rule: &Value, record: &str, field: &str) -> bool {
    let attr = |of: &Value| of.get("attr").and_then(Value::as_str).map(str::to_owned);
    let is_it = attr(rule).as_deref() == Some(field)
        && rule.get("left").and_then(|left| left.get(".")).and_then(attr).as_deref() == Some(record);
    is_it
        || match rule {
            Value::Object(all) => all.values().any(|value| asks(value, record, field)),
            Value::Array(items) => items.iter().any(|value| asks(value, record, field)),
            _ => false,
        }
}

/// The texts of all fields of this name in a rule, given as Cedar's JSON.
fn fields<'a>(rule: &'a Value, name: &str) -> Vec<&'a str> {
    match rule {
        Value::Object(all) => {
            let own = all.get(name).and_then(Value::as_str);
            own.into_iter().chain(all.values().flat_map(|value| fields(value, name))).collect()
        }
        Value::Array(items) => items.iter().flat_map(|value| fields(value, name)).collect(),
        _ => Vec::new(),
    }
}
