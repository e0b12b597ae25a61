//! Indexes the bank accounts in a bundle, to find those that a payment may refer to by another identifier.
//!
//! From edition 2 on, facts, lists and limits use one canonical form for each account ([`Account::canonical`]), and
//! rules must too. Some identifiers still cannot be compared, such as an account number with a BIC and the same number
//! with a clearing number.

use super::content::LoadFor;
use super::rules::expression::{operands, operation, path};
use super::rules::{Effect, Rule, Rules, reads_field};
use super::vocabulary::EXACT_FIELDS;
use crate::bundle::{Files, LIMITS, Limit, ListEntry, Lists, POLICY};
use crate::error::{BundleError, Problem};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Account, Agent, Edition, EditionRule};

/// Fields of payments that nodes of version 0.1 do not know.
const EDITION_TWO_FIELDS: [&str; 2] = ["debtor_currency", "banks"];

/// All accounts that a bundle names, and all banks that its rules name. Empty in edition 1, which compares names as
/// written.
#[derive(Debug, Default)]
pub(crate) struct AccountIndex {
    /// The accounts, indexed by the last characters of their account numbers.
    by_suffix: BTreeMap<String, BTreeSet<Account>>,
    /// The BICs of the banks.
    banks: BTreeSet<String>,
}

impl AccountIndex {
    /// Finds the accounts and banks in rules, lists and limits.
    pub(super) fn build(
        edition: Edition,
        files: &Files,
        rules: &Rules,
        lists: &Lists,
        limits: &[Limit],
        purpose: LoadFor,
    ) -> Result<Self, BundleError> {
        let mut index = Self::default();
        if edition.lacks(EditionRule::ExactRuleFields) {
            let payment_fields = EDITION_TWO_FIELDS.into_iter().map(|field| ("payment", field));
            let mut edition_two_fields = payment_fields.chain(EXACT_FIELDS.into_iter().map(|field| ("tx", field)));
            let used_field = edition_two_fields
                .find(|(record, field)| rules.list().iter().any(|rule| reads_field(&rule.ast, record, field)));
            let edition_error = |(_, field)| Err(error(files, POLICY, field, Problem::FieldNeedsEditionTwo { field }));
            return used_field.map_or(Ok(index), edition_error);
        }
        let literals = rules.list().iter().flat_map(|rule| string_members(&rule.ast, "Value"));
        index.banks = literals.filter(|text| Agent::bic(text).is_some()).map(str::to_owned).collect();
        for given in rules.list().iter().flat_map(|rule| string_members(&rule.ast, "id")) {
            let Some(account) = Account::parse(given) else { continue };
            let canonical = account.canonical();
            if canonical != account && account.clearing_error().is_none() {
                let problem = Problem::NonCanonicalAccount { given: given.into(), written: canonical.to_string() };
                return Err(error(files, POLICY, given, problem));
            }
            index.add(files, POLICY, &account)?;
        }
        for (name, entries) in lists {
            let file = format!("lists/{name}.txt");
            for entry in entries {
                if let ListEntry::Account(account) = entry {
                    index.add(files, &file, account)?;
                    if purpose != LoadFor::Decisions {
                        index.by_suffix.clear();
                    }
                }
            }
        }
        let mut payees = limits.iter().filter_map(|limit| Account::parse(limit.scope.to.as_ref()?));
        payees.try_for_each(|account| index.add(files, LIMITS, &account))?;
        Ok(index)
    }

    /// Adds an account. Rejects an IBAN that fits no country's format: no request can contain it, so the intended
    /// account would never match.
    fn add(&mut self, files: &Files, file: &str, account: &Account) -> Result<(), BundleError> {
        let canonical = account.canonical();
        if let Some(want) = account.clearing_error() {
            let given = account.to_string();
            return Err(error(
                files,
                file,
                &given,
                Problem::Value { what: "bank account", given: given.clone(), want },
            ));
        }
        if let Some(why) = canonical.is_iban().then(|| Account::registered_iban(canonical.as_str()).err()).flatten() {
            let given = account.to_string();
            return Err(error(files, file, &given, Problem::Iban { given: given.clone(), why: Box::new(why) }));
        }
        self.by_suffix.entry(canonical.suffix()).or_default().insert(canonical);
        Ok(())
    }

    /// Returns the identifiers for which the rules are evaluated: the account's own, and every possible alias in the
    /// bundle. If the bundle lacks the account's own identifier but has a definite alias, the alias replaces it.
    pub(crate) fn identifiers<'a>(&'a self, account: &'a Account) -> Vec<&'a Account> {
        let others = self.aliases(account).collect::<Vec<_>>();
        let is_named = self.by_suffix.get(&account.suffix()).is_some_and(|named| named.contains(account));
        let is_replaced = !is_named && others.iter().any(|other| other.is_same_account(account));
        std::iter::once(account).filter(|_| !is_replaced).chain(others).collect()
    }

    /// Returns every identifier of an account's bank: those from the payment file, and each BIC in the rules that
    /// matches the bank code in the account's IBAN. No rule can name a clearing number without its system, so from
    /// edition 4 such a number counts for every system that it fits.
    pub(crate) fn banks(&self, edition: Edition, account: &Account, given: Option<&Agent>) -> BTreeSet<String> {
        let matching_bics = self.banks.iter().filter(|bic| account.matches_bic(bic)).cloned();
        let possible = given
            .filter(|_| edition.has(EditionRule::BanksByClearingNumber))
            .map(Agent::possible_names)
            .unwrap_or_default();
        account.banks(given).into_iter().chain(matching_bics).chain(possible).collect()
    }

    /// Returns the identifiers that `next` no longer has, although it has another one that may be of the same account.
    pub(crate) fn dropped_aliases<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = &'a Account> {
        self.by_suffix.iter().flat_map(move |(suffix, accounts)| {
            let dropped = next.by_suffix.get(suffix).into_iter().flat_map(|kept| accounts.difference(kept));
            // An identifier with a sort code stands in for another one, whose aliases need not be its own.
            let keeps_sort_code = || next.by_suffix.get(suffix).into_iter().flatten().any(Account::has_sort_code);
            dropped.filter(move |account| {
                next.aliases(account).next().is_some()
                    || account.naming_hint().is_some() && !account.has_sort_code() && keeps_sort_code()
            })
        })
    }

    /// Whether a rule can notice that `next` has other BICs. A rule that only looks for given banks cannot, because it
    /// names those itself. Further BICs only make it stricter if it requires all to be among given ones.
    pub(crate) fn banks_matter_differently(&self, next: &Self, rules: &[Rule]) -> bool {
        let only_adds = next.banks.is_superset(&self.banks);
        let reads_whole_set = |rule: &Rule| {
            let lookups = rule.expressions().filter_map(operation).filter(|(operator, operands)| {
                matches!(*operator, "contains" | "containsAny" | "containsAll")
                    && operands.get("left").is_some_and(is_banks)
                    || *operator == "containsAny" && operands.get("right").is_some_and(is_banks)
            });
            rule.expressions().filter(|expression| is_banks(expression)).count()
                > lookups.count() + if only_adds { upper_bounds_on_banks(rule) } else { 0 }
        };
        self.banks != next.banks && rules.iter().any(reads_whole_set)
    }

    /// Returns the other identifiers in the bundle that may refer to the same account.
    pub(crate) fn aliases<'a>(&'a self, account: &'a Account) -> impl Iterator<Item = &'a Account> {
        let candidates = self.by_suffix.get(&account.suffix()).into_iter().flatten();
        candidates.filter(move |other| *other != account && other.may_match(account))
    }
}

fn is_banks(expression: &Value) -> bool {
    path(expression).is_some_and(|path| path == ["payment", "banks"])
}

/// Counts the conditions `[…].containsAll(context.payment.banks)` that a request must meet to get past the rule.
fn upper_bounds_on_banks(rule: &Rule) -> usize {
    // Otherwise an unmet condition could skip a part that denies the request.
    let is_plain = match rule.effect {
        Effect::Permit => !rule.can_fail(EditionRule::RestrictionsLiftNoDenial.since()),
        Effect::Forbid => rule.clauses().count() == 1,
    };
    let required = rule.clauses().filter(|clause| is_plain && clause.is_when == (rule.effect == Effect::Permit));
    let mut pending: Vec<_> = required.map(|clause| clause.body).collect();
    let mut count = 0;
    while let Some(condition) = pending.pop() {
        match operation(condition) {
            Some(("&&", _)) => pending.extend(operands(condition)),
            Some(("containsAll", sides)) => count += usize::from(sides.get("right").is_some_and(is_banks)),
            _ => {}
        }
    }
    count
}

/// Builds an error that points to the first occurrence of `found` in a file.
fn error(files: &Files, file: &str, found: &str, problem: Problem) -> BundleError {
    let text = files.get(file).and_then(|bytes| std::str::from_utf8(bytes).ok()).unwrap_or_default();
    match text.find(found) {
        Some(byte) => BundleError::at(file, text, byte, problem),
        None => BundleError::in_file(file, problem),
    }
}

/// The texts of all fields of this name in a rule, given as Cedar's JSON.
fn string_members<'a>(rule: &'a Value, name: &str) -> Vec<&'a str> {
    match rule {
        Value::Object(all) => {
            let direct = all.get(name).and_then(Value::as_str);
            direct.into_iter().chain(all.values().flat_map(|value| string_members(value, name))).collect()
        }
        Value::Array(items) => items.iter().flat_map(|value| string_members(value, name)).collect(),
        _ => Vec::new(),
    }
}
