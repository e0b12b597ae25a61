//! `sources.toml`: the risk providers, such as a risk engine, whose signed attestations rules may read.

use super::parse::{self, NAME_FORM, Source};
use super::vocabulary::VALUE;
use super::warnings::Warnings;
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use tally_domain::dsse::VerifyingKey;
use tally_domain::source::RISK_PROVIDERS_MAX;
use tally_domain::{EditionRule, ModelName, RiskProviderName, VerdictName};
use toml::Spanned;

/// The maximum number of keys per provider: the current and the next key, at two sites. A node may have to try each.
const KEYS_MAX: usize = 4;

const PROVIDER_NAME_FORM: &str =
    "a-z, 0-9 and `_`, starting with a letter, and not a Cedar keyword or a context record such as `tx`";
const KEY_FORM: &str = "`ed25519:` and 64 hex digits, or `p256:` and 66, as `tally keyfile new` prints it";

/// Reserved names: Cedar keywords and the records of the request context.
const RESERVED_NAMES: [&str; 25] = [
    "true",
    "false",
    "if",
    "then",
    "else",
    "in",
    "is",
    "like",
    "has",
    "now",
    "tx",
    "allowance",
    "typed",
    "payment",
    "message",
    "opaque",
    "raw",
    "spec",
    "key",
    "shares",
    "wrap",
    "kek",
    "token",
    "domain",
    "freeze",
];

/// The records of the signing actions that edition 3 adds. These names are reserved from that edition on.
pub(super) const LATER_RECORDS: [&str; 4] = ["delegation", "jwt", "reserves", "trial"];

pub(crate) type RiskProviders = BTreeMap<RiskProviderName, RiskProvider>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RiskProvider {
    /// The provider's public keys, indexed by their text form.
    pub(crate) keys: BTreeMap<String, VerifyingKey>,
    pub models: BTreeSet<ModelName>,
    /// The highest score, if its attestations have one.
    pub max_score: Option<u32>,
    /// The possible verdicts. Empty if its attestations have none.
    pub verdicts: BTreeSet<VerdictName>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ProvidersToml {
    #[serde(default, alias = "provider")]
    source: Vec<ProviderToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ProviderToml {
    name: Spanned<String>,
    keys: Spanned<Vec<Spanned<String>>>,
    models: Spanned<Vec<Spanned<String>>>,
    max_score: Option<u32>,
    #[serde(default)]
    verdicts: Vec<Spanned<String>>,
}

/// Reads the file. `roster_keys` are the roster's keys, which a provider must not reuse: a client could otherwise vouch
/// for itself.
pub(crate) fn load(
    file: &str,
    text: &str,
    roster_keys: &BTreeSet<String>,
    warnings: &Warnings,
) -> Result<RiskProviders, BundleError> {
    if warnings.edition().lacks(EditionRule::RiskProviders) {
        return Err(BundleError::in_file(file, Problem::NeedsEditionTwo { what: "this file" }));
    }
    let rows = parse::toml::<ProvidersToml>(file, text)?.source;
    let file = Source { file, text };
    if let Some(row) = rows.get(RISK_PROVIDERS_MAX) {
        return Err(file
            .error(&row.name, Problem::TooLarge { what: "the number of risk providers", limit: RISK_PROVIDERS_MAX }));
    }
    let mut providers = RiskProviders::new();
    for row in &rows {
        let is_free = |text: &str| match text {
            VALUE => warnings.edition().lacks(EditionRule::Prices),
            _ => warnings.edition().lacks(EditionRule::ReservedProviderNames) || !LATER_RECORDS.contains(&text),
        };
        let read = |text: &str| provider_name(text).filter(|_| is_free(text));
        let name = file.value(&row.name, "risk provider name", PROVIDER_NAME_FORM, read)?;
        if providers.insert(name.clone(), source(&file, row, roster_keys)?).is_some() {
            return Err(file.error(&row.name, Problem::Duplicate { what: "risk provider", value: name.to_string() }));
        }
    }
    Ok(providers)
}

fn provider_name(text: &str) -> Option<RiskProviderName> {
    let is_identifier = text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    RiskProviderName::parse(text).ok().filter(|_| is_identifier && !RESERVED_NAMES.contains(&text))
}

fn source(file: &Source<'_>, row: &ProviderToml, roster_keys: &BTreeSet<String>) -> Result<RiskProvider, BundleError> {
    let missing = |what, want| Problem::Value { what, given: row.name.get_ref().clone(), want };
    if !(1..=KEYS_MAX).contains(&row.keys.get_ref().len()) {
        return Err(file.error(&row.keys, missing("risk provider", "it needs 1 to 4 `keys`")));
    }
    if row.models.get_ref().is_empty() {
        return Err(file.error(&row.models, missing("risk provider", "it needs at least one entry in `models`")));
    }
    if row.max_score.is_none() && row.verdicts.is_empty() {
        return Err(file.error(
            &row.name,
            missing(
                "risk provider",
                "it needs `max_score`, `verdicts` or both, to define what its attestations contain",
            ),
        ));
    }
    let mut keys = BTreeMap::new();
    for given in row.keys.get_ref() {
        let key = file.value(given, "public key", KEY_FORM, |text| VerifyingKey::parse(text).ok())?;
        if roster_keys.contains(given.get_ref()) {
            let want = "a risk provider needs its own key, and roster.toml already uses this one";
            return Err(file.error(given, Problem::Value { what: "public key", given: key.to_string(), want }));
        }
        keys.insert(key.to_string(), key);
    }
    let models = names(file, row.models.get_ref(), "model")?;
    let verdicts = names(file, &row.verdicts, "verdict")?;
    Ok(RiskProvider { keys, models, max_score: row.max_score, verdicts })
}

fn names<T: FromStr + Ord>(
    file: &Source<'_>,
    given: &[Spanned<String>],
    what: &'static str,
) -> Result<BTreeSet<T>, BundleError> {
    given.iter().map(|one| file.value(one, what, NAME_FORM, |text| text.parse().ok())).collect()
}

impl RiskProvider {
    /// Returns the Cedar type of `context.NAME`, the record through which rules read this provider's attestation.
    pub(crate) fn record_type(&self) -> String {
        let score = if self.max_score.is_some() { ", score: Long" } else { "" };
        let verdict = if self.verdicts.is_empty() { "" } else { ", verdict: String" };
        format!("{{ model: String{score}{verdict} }}")
    }

    /// Whether every attestation that is valid for this provider is also valid for `other`, with the same meaning.
    pub(crate) fn is_subset_of(&self, other: &Self) -> bool {
        self.keys.keys().all(|key| other.keys.contains_key(key))
            && self.models.is_subset(&other.models)
            && (self.max_score, &self.verdicts) == (other.max_score, &other.verdicts)
    }
}

impl fmt::Display for RiskProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.keys.keys().map(|key| format!("key {key}"));
        let models = self.models.iter().map(|model| format!("model {model}"));
        let score = self.max_score.map(|max| format!("scores up to {max}"));
        let verdicts = self.verdicts.iter().map(|verdict| format!("verdict {verdict}"));
        f.write_str(&keys.chain(models).chain(score).chain(verdicts).collect::<Vec<_>>().join(", "))
    }
}
