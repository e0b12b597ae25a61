//! `limits.toml`: velocity limits, which cap activity within a time window regardless of the rule that permits it.
//!
//! A *movement* is one transfer of one asset to one payee. The file gives `max` in whole units, such as ETH. It is
//! converted to integer *accounting units*: the asset's smallest unit on any listed chain, such as wei. From
//! edition 4, a limit keeps the unit that it had in the previous bundle. A limit with a `currency` counts values.

mod applies;
mod forwards;
mod keys;
mod units;

pub(super) use keys::check_keys;
pub use units::LimitDecimals;
pub(super) use units::apply_decimals;

use super::actions::{self, FEE, RuleAction};
use super::address;
use super::assets::Assets;
use super::durations::{self, DAY_MS};
use super::lists::{ACCOUNT_FORM, Lists, iban, looks_like_address};
use super::parse::{self, NAME_FORM, Source, valid_name};
use super::vocabulary::Vocabulary;
use super::warnings::Warnings;
use super::{LIMITS, Prices, Routes, VALUE_DECIMALS};
use crate::error::{BundleError, Problem};
use std::collections::BTreeSet;
use std::ops::Range;
use tally_domain::decimal::parse_units;
use tally_domain::roster::Roster;
use tally_domain::{Account, Currency, EditionRule, LimitId};
use toml::Spanned;

/// The maximum number of limits. Every request is compared with each one, and makes a reservation on each that matches.
pub const LIMITS_MAX: usize = 100;

/// The shortest window. A quorum certificate is valid for about this long, so a shorter window would mean little.
const WINDOW_MIN_MS: u64 = 60 * 1_000;

/// The longest window: a year. Nodes must store each reservation until its window has passed.
const WINDOW_MAX_MS: u64 = 366 * DAY_MS;

const ACTION_FORM: &str =
    "it must use a key or cards, like `sign` or `reveal`; only rules control who may create, change or freeze a key";
const MAX_FORM: &str = "whole units in quotes, such as \"2_000_000\" or \"0.5\", greater than zero (in ETH or EUR, \
     for example, not wei or cents)";

/// A velocity limit. A scope field that is not set matches every value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limit {
    pub id: LimitId,
    /// The requests that it counts.
    pub scope: Scope,
    /// The maximum within one window.
    pub cap: Cap,
    pub(crate) window_ms: u64,
    /// The grouping fields. Each combination of their values has its own limit bucket.
    pub(crate) by: Vec<GroupBy>,
}

/// Which requests and movements a limit is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    pub key: Option<String>,
    /// A token domain. A limit that names a key matches no domain, and vice versa.
    pub domain: Option<String>,
    pub client: Option<String>,
    pub asset: Option<String>,
    pub(crate) to: Option<String>,
    pub list: Option<String>,
    pub action: Option<String>,
    /// A route. A limit that names one matches only forwards.
    pub(crate) route: Option<String>,
    /// The currency in which the limit adds up the values of all assets that it matches.
    pub currency: Option<Currency>,
    /// Whether the limit skips requests that ask for approval.
    pub unless_approval_asked: bool,
}

impl Scope {
    /// The fields that the limit names, with their values.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let fields = [
            ("key", &self.key),
            ("domain", &self.domain),
            ("client", &self.client),
            ("asset", &self.asset),
            ("to", &self.to),
            ("list", &self.list),
            ("action", &self.action),
            ("route", &self.route),
        ];
        let named = fields.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
        named
            .chain(self.currency_field())
            .chain(self.unless_approval_asked.then_some(("unless_approval_asked", "true")))
    }

    pub(crate) fn currency_field<'a>(&self) -> Option<(&'static str, &'a str)> {
        self.currency.map(|currency| ("currency", currency.code()))
    }
}

/// How much a limit allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cap {
    /// An amount in accounting units. Ten to the power of `decimals` of them make one whole unit.
    Amount {
        /// The amount, without a decimal point.
        units: u128,
        /// The number of decimal places in `units`.
        decimals: u8,
    },
    /// A number of operations. Each movement and each card counts as one, and so does a request that moves no value.
    Count(u64),
}

impl Cap {
    /// The budget of each of the limit's buckets.
    pub(crate) fn units(self) -> u128 {
        match self {
            Self::Amount { units, .. } => units,
            Self::Count(count) => count.into(),
        }
    }
}

/// A request field that can split a limit into separate buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupBy {
    Key,
    Domain,
    Client,
    Asset,
    To,
    Action,
    Route,
    Token,
}

impl GroupBy {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Domain => "domain",
            Self::Client => "client",
            Self::Asset => "asset",
            Self::To => "to",
            Self::Action => "action",
            Self::Route => "route",
            Self::Token => "token",
        }
    }

    fn is_of_forward(self) -> bool {
        matches!(self, Self::Route | Self::Token)
    }

    fn parse(text: &str) -> Option<Self> {
        let all =
            [Self::Key, Self::Domain, Self::Client, Self::Asset, Self::To, Self::Action, Self::Route, Self::Token];
        all.into_iter().find(|by| by.as_str() == text)
    }
}

/// The parts of the bundle that a limit can refer to.
pub(super) struct Definitions<'a> {
    pub(super) roster: &'a Roster,
    pub(super) lists: &'a Lists,
    pub(super) assets: &'a Assets,
    pub(super) prices: Option<&'a Prices>,
    pub(super) routes: &'a Routes,
    pub(super) vocabulary: &'a Vocabulary,
    pub(super) warnings: &'a Warnings,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct LimitsToml {
    #[serde(default)]
    limit: Vec<LimitToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct LimitToml {
    id: Spanned<String>,
    key: Option<Spanned<String>>,
    client: Option<Spanned<String>>,
    asset: Option<Spanned<String>>,
    to: Option<Spanned<String>>,
    list: Option<Spanned<String>>,
    domain: Option<Spanned<String>>,
    action: Option<Spanned<String>>,
    route: Option<Spanned<String>>,
    currency: Option<Spanned<String>>,
    unless_approval_asked: Option<Spanned<bool>>,
    max: Option<Spanned<String>>,
    count: Option<Spanned<u64>>,
    per: Spanned<String>,
    #[serde(default)]
    by: Vec<Spanned<String>>,
}

pub(super) fn load(file: &str, text: &str, definitions: &Definitions<'_>) -> Result<Vec<Limit>, BundleError> {
    let source = Source { file, text };
    let rows: LimitsToml = parse::toml(file, text)?;
    if let Some(first_excess) = rows.limit.get(LIMITS_MAX) {
        let problem = Problem::TooLarge { what: "the number of limits", limit: LIMITS_MAX };
        return Err(source.error(&first_excess.id, problem));
    }
    let mut ids = BTreeSet::new();
    let reader = Reader { source, definitions };
    let limits = rows.limit.iter().map(|row| {
        let limit = reader.limit(row)?;
        if !ids.insert(limit.id.clone()) {
            let problem = Problem::Duplicate { what: "limit", value: limit.id.to_string() };
            return Err(reader.source.error(&row.id, problem));
        }
        Ok(limit)
    });
    let limits = limits.collect::<Result<Vec<_>, _>>()?;
    forwards::check_currencies(&limits, definitions.routes, definitions.warnings);
    Ok(limits)
}

/// Returns the byte ranges of the `max` and `count` values in the file, without quotes.
pub fn numbers(text: &str) -> Result<Vec<Range<usize>>, BundleError> {
    let rows: LimitsToml = parse::toml(LIMITS, text)?;
    let number = |row: &LimitToml| match (&row.max, &row.count) {
        (Some(max), _) => Some(max.span().start + 1..max.span().end - 1),
        (None, count) => count.as_ref().map(Spanned::span),
    };
    Ok(rows.limit.iter().filter_map(number).collect())
}

struct Reader<'a> {
    source: Source<'a>,
    definitions: &'a Definitions<'a>,
}

impl Reader<'_> {
    fn limit(&self, row: &LimitToml) -> Result<Limit, BundleError> {
        if let (Some(domain), Some(_)) = (&row.domain, &row.key) {
            return Err(self.source.error(domain, Problem::KeyAndDomain));
        }
        let id = self.source.value(&row.id, "limit id", NAME_FORM, |s| LimitId::parse(s).ok())?;
        self.check_edition(row)?;
        let scope = self.scope(row)?;
        let is_limited = |name: &str| name == FEE || actions::built_in(name).is_some_and(RuleAction::is_limited);
        if let Some(action) = row.action.as_ref().filter(|action| !is_limited(action.get_ref())) {
            let given = action.get_ref().clone();
            return Err(self
                .source
                .error(action, Problem::Value { what: "action for a limit", given, want: ACTION_FORM }));
        }
        if let Some(why) =
            applies::why_no_fee_counts(row, self.definitions).or(applies::why_never_applies(&scope, self.definitions))
        {
            self.definitions.warnings.error_or_warn(self.source.error(&row.id, Problem::NeverApplies { why }))?;
        }
        let cap = self.cap(row)?;
        let windows = WINDOW_MIN_MS..=WINDOW_MAX_MS;
        let window_ms = durations::read(&self.source, &row.per, "limit window", windows, "1m to 366d")?;
        let by: Vec<GroupBy> = row.by.iter().map(|by| self.group_by(row, by)).collect::<Result<_, _>>()?;
        let distinct: BTreeSet<GroupBy> = by.iter().copied().collect();
        match row.by.last() {
            Some(last) if distinct.len() < by.len() => {
                let problem = Problem::Duplicate { what: "field to count by", value: last.get_ref().clone() };
                Err(self.source.error(last, problem))
            }
            // Sorted, so that reordering the fields does not create a different limit bucket.
            _ => Ok(Limit { id, scope, cap, window_ms, by: distinct.into_iter().collect() }),
        }
    }

    fn scope(&self, row: &LimitToml) -> Result<Scope, BundleError> {
        let Definitions { roster, lists, assets, routes, vocabulary, warnings, .. } = self.definitions;
        let known_name = |given: &Option<Spanned<String>>, what, hint, exists: &dyn Fn(&str) -> bool| match given {
            Some(given) if !exists(given.get_ref()) => {
                let problem = Problem::UnknownName { what, name: given.get_ref().clone(), known: hint };
                Err(self.source.error(given, problem))
            }
            given => Ok(given.as_ref().map(|g| g.get_ref().clone())),
        };
        let is_client = |name: &str| roster.clients.iter().any(|c| c.id.as_str() == name);
        let is_asset = |name: &str| decimals(assets, name).is_some();
        let optional = |given: &Option<Spanned<String>>, what, want, read: fn(&str) -> Option<String>| {
            given.as_ref().map(|g| self.source.value(g, what, want, read)).transpose()
        };
        Ok(Scope {
            key: optional(&row.key, "key name", NAME_FORM, valid_name)?,
            domain: optional(&row.domain, "token domain name", NAME_FORM, valid_name)?,
            client: known_name(&row.client, "client", "clients are defined in roster.toml", &is_client)?,
            asset: known_name(
                &row.asset,
                "asset with decimals",
                "a limit can count assets from assets.toml and ISO 4217 currencies",
                &is_asset,
            )?,
            to: match &row.to {
                Some(to) if is_address(to.get_ref()) => Some(address::read_any(&self.source, to, "address", warnings)?),
                _ => optional(&row.to, "bank account", ACCOUNT_FORM, account)?,
            },
            list: known_name(&row.list, "list", "lists are the files lists/*.txt of the bundle", &|name| {
                lists.contains_key(name)
            })?,
            action: known_name(&row.action, "action", "actions are defined in the schema, such as `sign`", &|name| {
                name == FEE || vocabulary.has_action(name)
            })?,
            route: known_name(&row.route, "route", "routes are defined in routes.toml", &|name| {
                routes.keys().any(|route| route.as_str() == name)
            })?,
            currency: row.currency.as_ref().map(|given| self.currency(row, given)).transpose()?,
            unless_approval_asked: match &row.unless_approval_asked {
                Some(given) if warnings.edition().lacks(EditionRule::AskingForApproval) => {
                    return Err(self
                        .source
                        .error(given, Problem::NeedsEditionFour { what: "`unless_approval_asked`" }));
                }
                given => given.as_ref().is_some_and(|given| *given.get_ref()),
            },
        })
    }

    fn currency(&self, row: &LimitToml, given: &Spanned<String>) -> Result<Currency, BundleError> {
        if self.definitions.warnings.edition().lacks(EditionRule::Prices) {
            return Err(self.source.error(given, Problem::NeedsEditionFour { what: "`currency`" }));
        }
        let want = match row.count {
            Some(_) => "a limit in a currency has `max` instead of `count`",
            None => "the bundle must have a prices.toml with the same `currency`",
        };
        let priced = self.definitions.prices.map(|prices| prices.currency).filter(|_| row.count.is_none());
        self.source.value(given, "currency for this limit", want, |code| priced.filter(|one| one.code() == code))
    }

    fn cap(&self, row: &LimitToml) -> Result<Cap, BundleError> {
        match (&row.max, &row.count) {
            (Some(max), None) => {
                let decimals = match (&row.currency, &row.asset) {
                    (Some(_), _) => VALUE_DECIMALS,
                    (None, Some(asset)) => decimals(self.definitions.assets, asset.get_ref()).unwrap_or_default(),
                    (None, None) => return Err(self.source.error(max, Problem::MaxWithoutAsset)),
                };
                let number = || Problem::Value { what: "max", given: max.get_ref().clone(), want: MAX_FORM };
                let (whole, fraction) = digits(max.get_ref()).ok_or_else(|| self.source.error(max, number()))?;
                let units = parse_units::<u128>(&whole, &fraction, decimals.into())
                    .ok_or_else(|| self.source.error(max, Problem::MaxOutOfRange { decimals }))?;
                if let Some(problem) = thousands_warning(max.get_ref()) {
                    self.definitions.warnings.warn(self.source.error(max, problem));
                }
                match units {
                    0 => Err(self.source.error(max, number())),
                    units => Ok(Cap::Amount { units, decimals }),
                }
            }
            (None, Some(count)) if *count.get_ref() == 0 => {
                let problem = Problem::Value { what: "count", given: "0".into(), want: "a whole number from 1" };
                Err(self.source.error(count, problem))
            }
            (None, Some(count)) => Ok(Cap::Count(*count.get_ref())),
            (None, None) | (Some(_), Some(_)) => {
                Err(self.source.error(&row.id, Problem::MaxOrCount { id: row.id.get_ref().clone() }))
            }
        }
    }
}

/// The decimals in which an asset is counted: the most that it has on any chain, so that every amount is exact.
fn decimals(assets: &Assets, symbol: &str) -> Option<u8> {
    assets.decimals_per_chain(symbol).chain(Currency::parse(symbol).map(Currency::decimals)).max()
}

fn account(text: &str) -> Option<String> {
    Account::parse(text).or_else(|| iban(text)).map(|account| account.as_str().to_owned())
}

/// Converts a number such as `2_000_000.50` to units with `decimals` places, if the result is exact.
pub fn exact_units(text: &str, decimals: u8) -> Option<u128> {
    let (whole, fraction) = digits(text)?;
    parse_units::<u128>(&whole, &fraction, decimals.into())
}

/// The digits before and after the point of a number such as `2_000_000.50`. A `_` stands between digits.
fn digits(text: &str) -> Option<(String, String)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let plain = |s: &str| {
        let grouped = s.split('_').all(|g| !g.is_empty() && g.bytes().all(|b| b.is_ascii_digit()));
        grouped.then(|| s.replace('_', ""))
    };
    Some((plain(whole)?, plain(fraction)?))
}

/// Warns about a number such as `1.000`, which means 1 here but a thousand in many locales.
pub(super) fn thousands_warning(given: &str) -> Option<Problem> {
    let (whole, fraction) = given.split_once('.')?;
    let is_group = (1..=3).contains(&whole.len()) && !whole.starts_with('0') && fraction.len() == 3;
    let value = given.trim_end_matches('0').trim_end_matches('.').to_owned();
    is_group.then(|| Problem::Thousands { given: given.to_owned(), value, thousands: format!("{whole}_{fraction}") })
}

/// Whether a limit's `to` was meant as a blockchain address, and not as a bank account.
fn is_address(to: &str) -> bool {
    to.starts_with("0x") || looks_like_address(to) || address::any_address(to).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_exact_or_refused() {
        for (text, decimals, n) in [
            ("2_000_000", 6, Some(2_000_000_000_000)),
            ("0.5", 6, Some(500_000)),
            ("0.500000000", 1, Some(5)),
            ("0.0000001", 6, None),
            ("0", 6, Some(0)),
            ("340282366920938463463374607431768211455", 0, Some(u128::MAX)),
            ("340282366920938463463374607431768211456", 0, None),
            ("1", 77, None),
        ] {
            assert_eq!(exact_units(text, decimals), n, "{text}");
        }
        for bad in ["", "_", "1_", "_1", "1__0", "-1", "+1", "1e3", "1.", ".5", "1.2.3", "1,000", " 1", "٣"] {
            assert_eq!(digits(bad), None, "{bad}");
        }
    }
}
