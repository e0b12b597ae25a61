//! `lists/*.txt`: one address or bank account per line, with an optional payee name to display to approvers. A `#`
//! starts a comment.

mod alike;
mod lines;

pub(super) use alike::is_base58_or_bech32 as is_meant_as_address;

use super::address::{address_in, any_address, is_mistyped, no_address};
use super::doubts::Doubts;
use super::reading::{self, is_invisible, odd_character, plain_name};
use crate::error::{BundleError, Problem};
use lines::{Field, after_headings, fields, whole};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::account::Agent;
use tally_domain::{Account, Edition};

/// Lists by name.
pub(crate) type Lists = BTreeMap<String, BTreeSet<Listed>>;

/// The names of payees.
pub(crate) type Names = BTreeMap<Listed, String>;

/// An entry of a list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Listed {
    /// An address, in the form that facts use.
    Address(String),
    /// A bank account.
    Account(Account),
}

/// The expected format of a bank account, for error messages.
pub(crate) const ACCOUNT_FORM: &str = "an IBAN in upper case without spaces, or `other:BANK/NUMBER`";

/// The expected format of a list entry, for error messages.
const ENTRY_FORM: &str =
    "0x and 40 hex digits, or an IBAN in upper case without spaces, or `other:BANK/NUMBER`; start a heading with `#`";

/// Longest name of a payee: as long as a payment file's can be (ISO 20022 `Max140Text`).
const NAME_MAX_CHARS: usize = 140;

/// A name with no letters and at least this many digits is taken for an account number.
const NUMBER_DIGITS: usize = 8;

/// The name of the list in the file of this path.
pub(crate) fn name_of(path: &str) -> Option<String> {
    plain_name(path.strip_prefix("lists/")?.strip_suffix(".txt")?)
}

/// All lists of a bundle, and the names in them.
pub(crate) fn load_all(files: &BTreeMap<String, Vec<u8>>, doubts: &Doubts) -> Result<(Lists, Names), BundleError> {
    let (mut lists, mut names) = (Lists::new(), Names::new());
    for (path, name) in files.keys().filter_map(|path| Some((path, name_of(path)?))) {
        let file = File { path, text: reading::text(files, path)?, doubts };
        lists.insert(name, file.load(&mut names)?);
    }
    Ok((lists, names))
}

/// Reads an IBAN as people write it, in groups and in any case.
pub(crate) fn iban(text: &str) -> Option<Account> {
    let joined: String = text.split_whitespace().collect();
    Account::iban(&joined.to_ascii_uppercase())
}

struct File<'a> {
    path: &'a str,
    text: &'a str,
    doubts: &'a Doubts,
}

impl File<'_> {
    fn error(&self, byte: usize, problem: Problem) -> BundleError {
        BundleError::at(self.path, self.text, byte, problem)
    }

    fn load(&self, names: &mut Names) -> Result<BTreeSet<Listed>, BundleError> {
        if let Some(byte) = self.text.find('\r').filter(|_| !self.text.contains('\n')) {
            self.doubts.refuse(self.error(byte, Problem::CarriageReturns))?;
        }
        let tables = self.doubts.edition() >= Edition::Two;
        let begins = if tables { after_headings(self.text) } else { 0 };
        let (mut entries, mut next) = (BTreeSet::new(), 0);
        for line in self.text.split_inclusive('\n') {
            let start = next;
            next += line.len();
            if start < begins {
                continue;
            }
            let fields = if tables { fields(line, &|text| self.read(text).is_some()) } else { Ok(whole(line)) };
            let fields = fields.map_err(|at| self.error(start + at, Problem::HashInName))?;
            let fields: Vec<Field<'_>> = fields.into_iter().map(|(at, field)| (start + at, field)).collect();
            if fields.is_empty() {
                continue;
            }
            let (entry, name) = self.entry(&fields)?;
            if let Some((byte, name)) = name {
                self.name(names, &entry, byte, &name.replace("\"\"", "\""))?;
            }
            entries.insert(entry);
        }
        Ok(entries)
    }

    /// The entry of a line, and its name where it has one; either may come first.
    fn entry<'a>(&self, fields: &[Field<'a>]) -> Result<(Listed, Option<Field<'a>>), BundleError> {
        let found = fields.iter().enumerate().find_map(|(at, (byte, text))| Some((at, *byte, *text, self.read(text)?)));
        let Some((at, byte, given, entry)) = found else { return Err(self.no_entry(fields)) };
        if is_mistyped(given) {
            self.doubts.refuse(self.error(byte, Problem::Checksum { given: given.into() }))?;
        }
        let others = fields.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, field)| *field);
        let mut others: Vec<Field<'_>> = others.collect();
        // A second payee on the line must not be taken for a name, or it would be missing from the list.
        if let Some((byte, _)) = others.iter().find(|(_, text)| alike::count(text) > 0) {
            return Err(self.error(*byte, Problem::TwoEntries));
        }
        // An IBAN already identifies its bank, so an accompanying BIC is ignored.
        if others.len() > 1 && matches!(&entry, Listed::Account(account) if account.is_iban()) {
            others.retain(|(_, text)| Agent::bic(text).is_none());
        }
        match others.as_slice() {
            [] => Ok((entry, None)),
            [name] => Ok((entry, Some(*name))),
            [_, (byte, _), ..] => Err(self.error(*byte, Problem::Columns)),
        }
    }

    /// The error for a line without an entry. It points at the field that was meant as one, if there is such a field.
    fn no_entry(&self, fields: &[Field<'_>]) -> BundleError {
        let meant = fields.iter().find(|(_, text)| alike::count(text) > 0);
        let (byte, text) = meant.or(fields.first()).copied().unwrap_or_default();
        let given = text.to_owned();
        let entry = |given| Problem::Value { what: "address or bank account", given, want: ENTRY_FORM };
        let problem = match (odd_character(text), alike::count(text)) {
            (Some((_, character)), _) => Problem::OddCharacter { character },
            _ if any_address(text).is_some() => no_address(self.doubts.edition(), "address", text),
            _ if self.doubts.edition() < Edition::Two => entry(given),
            (None, 2..) => Problem::TwoEntries,
            (None, 1) if text.starts_with("0x") || alike::is_base58_or_bech32(text) => {
                no_address(Edition::Two, "address", text)
            }
            _ => match alike::bad_iban(text) {
                Some(why) => Problem::Iban { given, why: Box::new(why) },
                None => entry(given),
            },
        };
        self.error(byte, problem)
    }

    fn read(&self, text: &str) -> Option<Listed> {
        let grouped = || iban(text).filter(|_| self.doubts.edition() >= Edition::Two);
        let account = || Account::parse(text).or_else(grouped).map(Listed::Account);
        address_in(self.doubts.edition(), text).map(Listed::Address).or_else(account)
    }

    fn name(&self, names: &mut Names, entry: &Listed, byte: usize, name: &str) -> Result<(), BundleError> {
        // `;` ends a line in the text that approvers see.
        let shows = |c: char| !c.is_control() && !is_invisible(c) && c != ';';
        if name.chars().count() > NAME_MAX_CHARS || !name.chars().all(shows) {
            let want = "up to 140 visible characters, without `;`";
            return Err(self.error(byte, Problem::Value { what: "payee name", given: name.into(), want }));
        }
        if !name.contains(char::is_alphabetic) && name.bytes().filter(u8::is_ascii_digit).count() >= NUMBER_DIGITS {
            let want = "a number alone may be another account; leave it out, or write the name";
            return Err(self.error(byte, Problem::Value { what: "payee name", given: name.into(), want }));
        }
        // Use the same form as facts. Every edition that supports payee names also canonicalizes accounts.
        let payee = match entry {
            Listed::Account(account) => Listed::Account(account.by_one_name()),
            Listed::Address(_) => entry.clone(),
        };
        match names.insert(payee, name.into()) {
            Some(other) if other != name => Err(self.error(byte, Problem::TwoNames { name: name.into(), other })),
            _ => Ok(()),
        }
    }
}

impl Listed {
    /// Reads an address or an account as facts write it.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        any_address(text).map(Self::Address).or_else(|| Account::parse(text).map(Self::Account))
    }

    /// The address or account as facts write it.
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Address(address) => address,
            Self::Account(account) => account.as_str(),
        }
    }
}
