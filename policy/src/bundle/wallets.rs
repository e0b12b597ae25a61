//! `wallets.toml`: which of a key's addresses are its treasury, and which are customers' deposit addresses.

use super::keys::KeyNames;
use super::parse::{self, NAME_FORM, Source, valid_name};
use super::warnings::Warnings;
use super::{Files, WALLETS};
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tally_domain::{DerivationPath, EditionRule, Text, coded};
use toml::Spanned;

/// The default for the highest index of a range. Scanning this many addresses takes a wallet minutes, and they last a
/// busy exchange for years.
const INDEX_MAX_DEFAULT: u32 = 100_000;

/// The highest index that BIP-32 derives without the private key.
const INDEX_MAX: u32 = (1 << 31) - 1;

/// The maximum number of paths and ranges of one kind for one key. Each movement is compared with all of them.
const PATTERNS_MAX: usize = 64;

const PATTERN_FORM: &str = "a path such as `m` or `m/2/0`, or a range such as `m/0/*`, without hardened steps";

/// The purpose of one of a key's addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathRole {
    /// It holds the operator's own funds.
    Treasury,
    /// It was given to a customer, who is credited with whatever arrives there.
    Deposit,
    /// The bundle does not say.
    Undeclared,
}

/// One path, or the children of one path.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern {
    Path(Vec<u32>),
    ChildrenOf(Vec<u32>),
}

/// The treasury and deposit paths of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPaths {
    treasury: BTreeSet<Pattern>,
    deposits: BTreeSet<Pattern>,
    index_max: u32,
    /// Whether the file names the key.
    pub(crate) is_declared: bool,
}

/// The treasury and deposit paths of a key's entry in `wallets.toml`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredPaths {
    /// Paths such as `m/1/0` and ranges such as `m/0/*`, the treasury first. A range can contain one of the paths.
    pub patterns: Vec<String>,
    /// The last index of every range.
    pub max_index: u32,
}

/// The paths of each key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Wallets {
    declared: BTreeMap<String, KeyPaths>,
    other_keys: KeyPaths,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct WalletsToml {
    #[serde(default)]
    key: Vec<KeyToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyToml {
    name: Spanned<String>,
    #[serde(default)]
    treasury: Vec<Spanned<String>>,
    deposits: Option<Vec<Spanned<String>>>,
    max_index: Option<Spanned<u32>>,
}

impl Wallets {
    /// Reads the file, if there is one. `key_names` holds the key names in rules and limits, to detect typos.
    pub(super) fn load(files: &Files, key_names: &KeyNames, warnings: &Warnings) -> Result<Self, BundleError> {
        let mut wallets = Self::default();
        if !files.contains_key(WALLETS) {
            return Ok(wallets);
        }
        if warnings.edition().lacks(EditionRule::OwnAddresses) {
            return Err(BundleError::in_file(WALLETS, Problem::NeedsEditionThree { what: "this file" }));
        }
        let source = Source { file: WALLETS, text: parse::text(files, WALLETS)? };
        let rows = parse::toml::<WalletsToml>(WALLETS, source.text)?.key;
        let key_names = key_names.with_names(rows.iter().map(|row| row.name.get_ref().as_str()));
        for row in &rows {
            let name = source.value(&row.name, "key name", NAME_FORM, valid_name)?;
            if let Some(other) = key_names.case_variant(&name) {
                let problem = Problem::KeyCaseConflict { given: name.clone(), other: other.into() };
                return Err(source.error(&row.name, problem));
            }
            if let Some(problem) = key_names.likely_typo(&name) {
                warnings.warn(source.error(&row.name, problem));
            }
            if wallets.declared.insert(name.clone(), KeyPaths::read(&source, row)?).is_some() {
                return Err(source.error(&row.name, Problem::Duplicate { what: "key", value: name }));
            }
        }
        Ok(wallets)
    }

    pub fn get(&self, key: &str) -> &KeyPaths {
        self.declared.get(key).unwrap_or(&self.other_keys)
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.declared.keys().map(String::as_str)
    }
}

impl super::Bundle {
    /// A key's treasury paths, such as `m/1/0`, and ranges, such as `m/1/*`.
    pub fn treasury_paths(&self, key: &tally_domain::KeyName) -> Vec<String> {
        self.wallets.get(key.as_str()).treasury.iter().map(Pattern::to_string).collect()
    }

    /// The names of the keys that have an entry in `wallets.toml`.
    pub fn wallet_keys(&self) -> impl Iterator<Item = &str> {
        self.wallets.keys()
    }

    /// The paths of a key's entry in `wallets.toml`, if it has one.
    pub fn declared_paths(&self, key: &tally_domain::KeyName) -> Option<DeclaredPaths> {
        let paths = self.wallets.declared.get(key.as_str())?;
        let patterns = paths.treasury.iter().chain(&paths.deposits).map(Pattern::to_string).collect();
        Some(DeclaredPaths { patterns, max_index: paths.index_max })
    }

    /// Whether a path is a customer's deposit address.
    pub fn is_deposit_path(&self, key: &tally_domain::KeyName, path: &DerivationPath) -> bool {
        self.wallets.get(key.as_str()).role(path) == PathRole::Deposit
    }
}

/// A key that the file does not name has no treasury. Its deposit addresses are those that `tally key addresses` lists.
impl Default for KeyPaths {
    fn default() -> Self {
        let deposits = [Pattern::ChildrenOf(vec![0])].into();
        Self { treasury: BTreeSet::new(), deposits, index_max: INDEX_MAX_DEFAULT, is_declared: false }
    }
}

impl KeyPaths {
    fn read(source: &Source<'_>, row: &KeyToml) -> Result<Self, BundleError> {
        let patterns = |given: &[Spanned<String>]| {
            if let Some(first_excess) = given.get(PATTERNS_MAX) {
                let problem = Problem::TooLarge { what: "the number of paths", limit: PATTERNS_MAX };
                return Err(source.error(first_excess, problem));
            }
            given.iter().map(|one| source.value(one, "derivation path", PATTERN_FORM, Pattern::parse)).collect()
        };
        let defaults = Self::default();
        let deposits: BTreeSet<_> = row.deposits.as_deref().map_or(Ok(defaults.deposits), patterns)?;
        let is_deposit =
            |given: &&Spanned<String>| Pattern::parse(given.get_ref()).is_some_and(|p| deposits.contains(&p));
        if let Some(both) = row.treasury.iter().find(is_deposit) {
            let want = "it is also among the key's `deposits`, which are `m/0/*` by default";
            return Err(
                source.error(both, Problem::Value { what: "treasury path", given: both.get_ref().clone(), want })
            );
        }
        if let Some(index) = row.max_index.as_ref().filter(|index| *index.get_ref() > INDEX_MAX) {
            let given = index.get_ref().to_string();
            let want = "a number below 2^31";
            return Err(source.error(index, Problem::Value { what: "`max_index`", given, want }));
        }
        let index_max = row.max_index.as_ref().map_or(defaults.index_max, |index| *index.get_ref());
        Ok(Self { treasury: patterns(&row.treasury)?, deposits, index_max, is_declared: true })
    }

    /// A single path takes precedence over a range, so that `m/0/0` can be the treasury among deposits at `m/0/*`.
    pub(crate) fn role(&self, path: &DerivationPath) -> PathRole {
        let in_range = path.steps().split_last().filter(|(index, _)| **index <= self.index_max);
        let range = in_range.map(|(_, parent)| Pattern::ChildrenOf(parent.into()));
        let role = |pattern| match (self.treasury.contains(&pattern), self.deposits.contains(&pattern)) {
            (_, true) => Some(PathRole::Deposit),
            (true, false) => Some(PathRole::Treasury),
            (false, false) => None,
        };
        std::iter::once(Pattern::Path(path.steps().into())).chain(range).find_map(role).unwrap_or(PathRole::Undeclared)
    }

    /// Whether a path continues a range of deposit paths beyond `max_index`. A customer may have been given it before
    /// the bundle was updated, so a payment to it is never change.
    pub(crate) fn is_beyond_deposits(&self, path: &DerivationPath) -> bool {
        let is_range = |(_, parent): (_, &[u32])| self.deposits.contains(&Pattern::ChildrenOf(parent.into()));
        self.role(path) == PathRole::Undeclared && path.steps().split_last().is_some_and(is_range)
    }

    /// A treasury path, for a test case that does not say where its change goes.
    pub fn any_treasury_path(&self) -> Option<DerivationPath> {
        let first_path = |pattern: &Pattern| DerivationPath::parse(&pattern.to_string().replace('*', "0")).ok();
        self.treasury.iter().filter_map(first_path).find(|path| self.role(path) == PathRole::Treasury)
    }

    pub fn has_treasury(&self) -> bool {
        !self.treasury.is_empty()
    }

    /// Explains that a path is neither treasury nor deposit, and how to change that.
    pub(crate) fn why_undeclared(&self, path: &DerivationPath) -> Text {
        let parent = path.steps().split_last().map(|(_, parent)| Pattern::ChildrenOf(parent.into()));
        match parent.filter(|range| self.deposits.contains(range) || self.treasury.contains(range)) {
            Some(range) => coded!(
                "hint.beyond_range",
                "this key's address {path} is beyond the range {range}, which ends at {end}: raise `max_index` in \
                 {WALLETS}",
                end = self.index_max
            ),
            None => coded!(
                "hint.undeclared",
                "this key's address {path} is not among its `treasury` or `deposits` paths in {WALLETS}"
            ),
        }
    }
}

impl Pattern {
    fn parse(text: &str) -> Option<Self> {
        let Some(parent) = text.strip_suffix("/*") else {
            return Some(Self::Path(DerivationPath::parse(text).ok()?.steps().into()));
        };
        let parent = DerivationPath::parse(parent).ok()?;
        (parent.steps().len() < DerivationPath::MAX_DEPTH).then(|| Self::ChildrenOf(parent.steps().into()))
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Path(steps) | Self::ChildrenOf(steps)) = self;
        f.write_str("m")?;
        steps.iter().try_for_each(|step| write!(f, "/{step}"))?;
        f.write_str(if matches!(self, Self::ChildrenOf(_)) { "/*" } else { "" })
    }
}

impl fmt::Display for KeyPaths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |all: &BTreeSet<Pattern>| all.iter().map(Pattern::to_string).collect::<Vec<_>>().join(", ");
        let defaults = if self.is_declared { "" } else { "not declared: " };
        let treasury = list(&self.treasury);
        let deposits = list(&self.deposits);
        write!(f, "{defaults}treasury [{treasury}], deposits [{deposits}], max_index {}", self.index_max)
    }
}
