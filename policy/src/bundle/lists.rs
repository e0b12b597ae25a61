//! `lists/*.txt`: one address or bank account per line, with an optional payee name to display to approvers. A `#`
//! starts a comment.

mod detect;
mod lines;

pub(super) use detect::is_base58_or_bech32 as looks_like_address;

use super::Limit;
use super::address::{address_in, address_problem, any_address, has_bad_checksum};
use super::name_use::{NameUse, list_use};
use super::naming::NamingList;
use super::parse::{self, confusable_character, is_invisible, valid_name};
use super::rules::Rule;
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use lines::{Field, after_headings, fields, single_field};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::account::Agent;
use tally_domain::roster::Roster;
use tally_domain::{Account, EditionRule};

pub(crate) type Lists = BTreeMap<String, BTreeSet<ListEntry>>;

pub(crate) type PayeeNames = BTreeMap<ListEntry, String>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListEntry {
    /// An address, in the form that facts use.
    Address(String),
    Account(Account),
}

/// The expected format of a bank account, for error messages.
pub const ACCOUNT_FORM: &str = "an IBAN in upper case without spaces, or `other:BANK/NUMBER`";

/// The expected format of a list entry, for error messages.
const ENTRY_FORM: &str =
    "0x and 40 hex digits, or an IBAN in upper case without spaces, or `other:BANK/NUMBER`; start a heading with `#`";

/// Longest name of a payee: as long as a payment file's can be (ISO 20022 `Max140Text`).
const NAME_MAX_CHARS: usize = 140;

/// A name with no letters and at least this many digits is taken for an account number.
const NUMBER_DIGITS: usize = 8;

/// Returns `NAME` if the path has the form `lists/NAME.txt`.
pub(crate) fn name_from_path(path: &str) -> Option<String> {
    valid_name(path.strip_prefix("lists/")?.strip_suffix(".txt")?)
}

pub(crate) fn load_all(files: &BTreeMap<String, Vec<u8>>, warnings: &Warnings) -> Result<Lists, BundleError> {
    let mut lists = Lists::new();
    for (path, name) in files.keys().filter_map(|path| Some((path, name_from_path(path)?))) {
        let file = ListFile { path, text: parse::text(files, path)?, warnings };
        lists.insert(name, file.load(None)?);
    }
    Ok(lists)
}

/// Loads the payee names in a bundle's lists and, from edition 5, the lists that give them.
///
/// From edition 3 on, the names in a deny-list are only comments. Approvers never see them, so they cannot mislead, and
/// adding a named entry needs no time lock.
pub(crate) fn load_names(
    files: &BTreeMap<String, Vec<u8>>,
    warnings: &Warnings,
    roster: &Roster,
    rules: &[Rule],
    limits: &[Limit],
) -> Result<(PayeeNames, Vec<NamingList>), BundleError> {
    let edition = warnings.edition();
    let gives_names = |list: &str| {
        if edition.has(EditionRule::DenyListsNameNobody) {
            list_use(list, rules, limits, edition) != NameUse::Deny
        } else {
            edition.has(EditionRule::ListTables)
        }
    };
    let mut names = PayeeNames::new();
    let mut naming_lists = Vec::new();
    for path in files.keys() {
        let Some(list) = name_from_path(path).filter(|list| gives_names(list)) else { continue };
        let named = ListFile { path, text: parse::text(files, path)?, warnings }.load(Some(&mut names))?;
        if edition.has(EditionRule::NamesFromKeysLists) && !named.is_empty() {
            naming_lists.push(NamingList::new(&list, named, roster, rules, limits));
        }
    }
    Ok((names, naming_lists))
}

/// Reads an IBAN as people write it, in groups and in any case.
pub(crate) fn iban(text: &str) -> Option<Account> {
    let joined: String = text.split_whitespace().collect();
    Account::iban(&joined.to_ascii_uppercase())
}

/// The address or account on one line of a list.
pub fn line_entry(line: &str) -> Option<ListEntry> {
    let read = |text: &str| ListEntry::parse(text).or_else(|| iban(text).map(ListEntry::Account));
    let find = |fields: Vec<Field<'_>>| fields.iter().find_map(|(_, text)| read(text));
    find(single_field(line)).or_else(|| find(fields(line, &|text| read(text).is_some()).ok()?))
}

struct ListFile<'a> {
    path: &'a str,
    text: &'a str,
    warnings: &'a Warnings,
}

impl ListFile<'_> {
    fn error(&self, byte: usize, problem: Problem) -> BundleError {
        BundleError::at(self.path, self.text, byte, problem)
    }

    /// Returns the entries. With `names`, collects their names and returns only the named entries, so that a long list
    /// of addresses is not in memory twice.
    fn load(&self, mut names: Option<&mut PayeeNames>) -> Result<BTreeSet<ListEntry>, BundleError> {
        if let Some(byte) = self.text.find('\r').filter(|_| !self.text.contains('\n')) {
            self.warnings.error_or_warn(self.error(byte, Problem::CarriageReturns))?;
        }
        let allow_tables = self.warnings.edition().has(EditionRule::ListTables);
        let data_start = if allow_tables { after_headings(self.text) } else { 0 };
        let mut entries = BTreeSet::new();
        let mut next = 0;
        for line in self.text.split_inclusive('\n') {
            let start = next;
            next += line.len();
            if start < data_start {
                continue;
            }
            let fields = if allow_tables {
                fields(line, &|text| self.parse_entry(text).is_some())
            } else {
                Ok(single_field(line))
            };
            let fields = fields.map_err(|offset| self.error(start + offset, Problem::HashInName))?;
            let fields: Vec<Field<'_>> = fields.into_iter().map(|(offset, field)| (start + offset, field)).collect();
            if fields.is_empty() {
                continue;
            }
            let (entry, name) = self.entry_and_name(&fields)?;
            if let Some((byte, name)) = name {
                self.record_payee_name(names.as_deref_mut(), &entry, byte, &name.replace("\"\"", "\""))?;
            }
            if names.is_none() {
                entries.insert(entry);
            } else if name.is_some() {
                entries.insert(entry.canonical());
            }
        }
        Ok(entries)
    }

    /// Extracts the address or account from a line's fields, and the payee name if present. They may be in either
    /// order.
    fn entry_and_name<'a>(&self, fields: &[Field<'a>]) -> Result<(ListEntry, Option<Field<'a>>), BundleError> {
        let found = fields
            .iter()
            .enumerate()
            .find_map(|(index, (byte, text))| Some((index, *byte, *text, self.parse_entry(text)?)));
        let Some((index, byte, given, entry)) = found else { return Err(self.invalid_entry_error(fields)) };
        if has_bad_checksum(given) {
            self.warnings.error_or_warn(self.error(byte, Problem::Checksum { given: given.into() }))?;
        }
        let others = fields.iter().enumerate().filter(|(other, _)| *other != index).map(|(_, field)| *field);
        let mut others: Vec<Field<'_>> = others.collect();
        // A second payee on the line must not be taken for a name, or it would be missing from the list.
        let is_address =
            |text: &str| self.warnings.edition().has(EditionRule::OneAddressPerLine) && any_address(text).is_some();
        if let Some((byte, _)) = others.iter().find(|(_, text)| detect::count_payees(text) > 0 || is_address(text)) {
            return Err(self.error(*byte, Problem::TwoEntries));
        }
        // An IBAN already identifies its bank, so an accompanying BIC is ignored.
        if others.len() > 1 && matches!(&entry, ListEntry::Account(account) if account.is_iban()) {
            others.retain(|(_, text)| Agent::bic(text).is_none());
        }
        match others.as_slice() {
            [] => Ok((entry, None)),
            [name] => Ok((entry, Some(*name))),
            [_, (byte, _), ..] => Err(self.error(*byte, Problem::Columns)),
        }
    }

    /// The error for a line without an entry. It points at the field that was meant as one, if there is such a field.
    fn invalid_entry_error(&self, fields: &[Field<'_>]) -> BundleError {
        let candidate = fields.iter().find(|(_, text)| detect::count_payees(text) > 0);
        let (byte, text) = candidate.or(fields.first()).copied().unwrap_or_default();
        let given = text.to_owned();
        let entry = |given| Problem::Value { what: "address or bank account", given, want: ENTRY_FORM };
        let problem = match (confusable_character(text), detect::count_payees(text)) {
            (Some((_, character)), _) => Problem::ConfusableCharacter { character },
            _ if any_address(text).is_some() => address_problem(self.warnings.edition(), "address", text),
            _ if self.warnings.edition().lacks(EditionRule::ListTables) => entry(given),
            (None, 2..) => Problem::TwoEntries,
            (None, 1) if text.starts_with("0x") || detect::is_base58_or_bech32(text) => {
                address_problem(self.warnings.edition(), "address", text)
            }
            _ => match detect::bad_iban(text) {
                Some(why) => Problem::Iban { given, why: Box::new(why) },
                None => entry(given),
            },
        };
        self.error(byte, problem)
    }

    fn parse_entry(&self, text: &str) -> Option<ListEntry> {
        let grouped = || iban(text).filter(|_| self.warnings.edition().has(EditionRule::CanonicalBankAccounts));
        let account = || Account::parse(text).or_else(grouped).map(ListEntry::Account);
        address_in(self.warnings.edition(), text).map(ListEntry::Address).or_else(account)
    }

    fn record_payee_name(
        &self,
        names: Option<&mut PayeeNames>,
        entry: &ListEntry,
        byte: usize,
        name: &str,
    ) -> Result<(), BundleError> {
        if !name.contains(char::is_alphabetic) && name.bytes().filter(u8::is_ascii_digit).count() >= NUMBER_DIGITS {
            let want = "a number alone may be another account; leave it out, or write the name";
            return Err(self.error(byte, Problem::Value { what: "payee name", given: name.into(), want }));
        }
        let Some(names) = names else { return Ok(()) };
        // `;` ends a line in the text that approvers see.
        let is_visible = |c: char| !c.is_control() && !is_invisible(c) && c != ';';
        if name.chars().count() > NAME_MAX_CHARS || !name.chars().all(is_visible) {
            let want = "up to 140 visible characters, without `;`";
            return Err(self.error(byte, Problem::Value { what: "payee name", given: name.into(), want }));
        }
        match names.insert(entry.canonical(), name.into()) {
            Some(other) if other != name => {
                Err(self.error(byte, Problem::ConflictingPayeeNames { name: name.into(), other }))
            }
            _ => Ok(()),
        }
    }
}

impl ListEntry {
    /// The form under which a payee's name is stored. Facts use it in every edition that supports payee names.
    pub fn canonical(&self) -> Self {
        match self {
            Self::Account(account) => Self::Account(account.canonical()),
            Self::Address(_) => self.clone(),
        }
    }

    /// Reads an address or an account in the normalized form used in decoded requests.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        any_address(text).map(Self::Address).or_else(|| Account::parse(text).map(Self::Account))
    }

    /// The address or account in the normalized form used in decoded requests.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Address(address) => address,
            Self::Account(account) => account.as_str(),
        }
    }
}
