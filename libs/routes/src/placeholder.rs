//! Placeholders, such as `{{card.number}}`, and the values that replace them.

use crate::call::{CallValues, CardData};
use crate::digits::{has_both_ends, has_card_number};
use crate::error::{BadValue, RenderError, needs_edition_four};
use crate::params::{AMOUNT, CURRENCY, IDEMPOTENCY_KEY, Kind, Params};
use std::borrow::Cow;
use std::fmt;
use tally_domain::{Edition, EditionRule};

const NOT_WHOLE: &str = "a placeholder must be a whole value, such as `{{card.number}}`, with no other text; if this \
                         is fixed text, write it as `{{'TEXT'}}`";

/// Replaces a hint that looks like a card number, where the template does not let it be omitted.
const UNKNOWN_HINT: &str = "unknown";

/// A place in a template that is filled for each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placeholder {
    pub(crate) source: Source,
    /// Whether the member is omitted if there is no value. Otherwise the request is refused.
    pub(crate) is_optional: bool,
}

/// Where a placeholder's value comes from, and its format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    Number,
    Cvv,
    Holder,
    TransactionId,
    TransactionLinkId,
    /// The expiry date as text, in a pattern such as `MM/YY`.
    Expiry(&'static str),
    Month,
    Year,
    MinorUnits,
    DecimalAmount,
    Currency,
    LowerCaseCurrency,
    IdempotencyKey,
    Secret,
    Param(String, Kind),
    /// Fixed text that would otherwise be read as a placeholder.
    Quoted(String),
}

const BUILT_IN: [(&str, Source); 16] = [
    ("card.number", Source::Number),
    ("card.cvv", Source::Cvv),
    ("card.holder", Source::Holder),
    ("card.transaction_id", Source::TransactionId),
    ("card.expiry:MM", Source::Expiry("MM")),
    ("card.expiry:YY", Source::Expiry("YY")),
    ("card.expiry:YYYY", Source::Expiry("YYYY")),
    ("card.expiry:MMYY", Source::Expiry("MMYY")),
    ("card.expiry:YYYY-MM", Source::Expiry("YYYY-MM")),
    ("card.expiry:month", Source::Month),
    ("card.expiry:year", Source::Year),
    (AMOUNT, Source::MinorUnits),
    ("amount:decimal", Source::DecimalAmount),
    (CURRENCY, Source::Currency),
    ("currency:lower", Source::LowerCaseCurrency),
    (IDEMPOTENCY_KEY, Source::IdempotencyKey),
];

const FROM_EDITION_FOUR: [(&str, Source); 12] = [
    ("card.transaction_link_id", Source::TransactionLinkId),
    ("processor.secret", Source::Secret),
    ("card.expiry:MM/YY", Source::Expiry("MM/YY")),
    ("card.expiry:MM-YY", Source::Expiry("MM-YY")),
    ("card.expiry:MMYYYY", Source::Expiry("MMYYYY")),
    ("card.expiry:MM/YYYY", Source::Expiry("MM/YYYY")),
    ("card.expiry:MM-YYYY", Source::Expiry("MM-YYYY")),
    ("card.expiry:YYMM", Source::Expiry("YYMM")),
    ("card.expiry:YY/MM", Source::Expiry("YY/MM")),
    ("card.expiry:YY-MM", Source::Expiry("YY-MM")),
    ("card.expiry:YYYYMM", Source::Expiry("YYYYMM")),
    ("card.expiry:YYYY/MM", Source::Expiry("YYYY/MM")),
];

fn built_in() -> impl Iterator<Item = (&'static str, Source)> {
    BUILT_IN.into_iter().chain(FROM_EDITION_FOUR)
}

/// A placeholder's value. Card numbers, CVVs and names are borrowed, so that no copy needs wiping.
pub(crate) struct Filling<'a> {
    pub(crate) bytes: Cow<'a, [u8]>,
    /// Whether JSON has it as a string. Otherwise it is a valid number or boolean.
    pub(crate) is_text: bool,
}

impl Placeholder {
    /// Reads a value of a template. Returns `None` for fixed text, and a message for a mistake.
    pub(crate) fn parse(text: &str, params: &Params, edition: Edition) -> Result<Option<Self>, String> {
        let is_old = edition.lacks(EditionRule::MoreRouteFeatures);
        if !text.contains("{{") {
            return match is_old {
                true if text.contains("}}") => Err(needs_edition_four("`}}` outside a placeholder")),
                false if lacks_brace(text, params) => Err(NOT_WHOLE.into()),
                _ => Ok(None),
            };
        }
        if let Some(fixed) = text.strip_prefix("{{'").and_then(|rest| rest.strip_suffix("'}}")) {
            let quoted = Self { source: Source::Quoted(fixed.into()), is_optional: false };
            return if is_old { Err(needs_edition_four("quoted text")) } else { Ok(Some(quoted)) };
        }
        let inner = inside_braces(text).filter(|inner| !inner.contains(['{', '}'])).ok_or(NOT_WHOLE)?.trim();
        let name = inner.strip_suffix('?').unwrap_or(inner);
        let source = Source::named(name, params).ok_or_else(|| {
            let known = built_in().map(|(known, _)| known).collect::<Vec<_>>().join(", ");
            format!("there is no placeholder `{name}`; add it to the route's `params`, or use one of {known}")
        })?;
        if is_old && FROM_EDITION_FOUR.iter().any(|(newer, _)| *newer == name) {
            return Err(needs_edition_four(&format!("`{name}`")));
        }
        let is_optional = name != inner;
        if is_optional && !source.is_free_text() && !matches!(source, Source::Cvv | Source::Param(..)) {
            return Err(format!("`{name}` cannot be optional; remove the `?`"));
        }
        if matches!(source.param(), Some(AMOUNT | CURRENCY)) && params.currencies.is_empty() {
            return Err(
                "the route has no amount; add `amount = \"amount\", currency = [\"EUR\"]` to its `params`".into()
            );
        }
        Ok(Some(Self { source, is_optional }))
    }

    /// Returns the value, or `None` if the placeholder is optional and has none.
    pub(crate) fn fill<'a>(
        &self,
        card: &CardData<'a>,
        call: &CallValues<'a>,
    ) -> Result<Option<Filling<'a>>, RenderError> {
        let borrowed = |text: &'a str| Cow::Borrowed(text.as_bytes());
        let owned = |text: String| Cow::Owned(text.into_bytes());
        let looks_like_card = |text: &String| has_card_number(text) || has_both_ends(text.as_bytes(), card.number);
        let bytes = match &self.source {
            Source::Number => Some(Cow::Borrowed(card.number)),
            Source::Cvv => card.cvv.map(Cow::Borrowed),
            Source::Holder => card.holder.map(borrowed),
            Source::TransactionId => card.transaction_id.map(borrowed),
            Source::TransactionLinkId => card.transaction_link_id.map(borrowed),
            Source::Expiry(pattern) => card.expiry.map(|(month, year)| owned(spell_expiry(pattern, month, year))),
            Source::Month => card.expiry.map(|(month, _)| owned(month.to_string())),
            Source::Year => card.expiry.map(|(_, year)| owned(year.to_string())),
            Source::MinorUnits => call.amount.map(|amount| owned(amount.minor_units.to_string())),
            Source::DecimalAmount => call.amount.map(|amount| owned(amount.decimal())),
            Source::Currency => call.amount.map(|amount| borrowed(amount.currency.code())),
            Source::LowerCaseCurrency => call.amount.map(|amount| owned(amount.currency.code().to_ascii_lowercase())),
            Source::IdempotencyKey => Some(borrowed(call.idempotency_key)),
            Source::Secret => call.secret.map(Cow::Borrowed),
            Source::Quoted(text) => Some(owned(text.clone())),
            Source::Param(name, Kind::Hint(_)) if call.values.get(name).is_some_and(looks_like_card) => {
                (!self.is_optional).then(|| borrowed(UNKNOWN_HINT))
            }
            Source::Param(name, _) => call.values.get(name).map(|value| borrowed(value)),
        };
        match (bytes, &self.source) {
            (Some(bytes), source) => Ok(Some(Filling { bytes, is_text: source.is_text() })),
            (None, _) if self.is_optional => Ok(None),
            (None, Source::Cvv) => Err(RenderError::CvvMissing),
            (None, Source::Holder) => Err(RenderError::CardLacks("holder")),
            (None, Source::TransactionId) => Err(RenderError::CardLacks("transaction_id")),
            (None, Source::TransactionLinkId) => Err(RenderError::CardLacks("transaction_link_id")),
            (None, Source::Expiry(_) | Source::Month | Source::Year) => Err(RenderError::CardLacks("expiry")),
            (None, source) => Err(BadValue::new(source.name(), "is required by the route").into()),
        }
    }
}

impl Source {
    fn named(name: &str, params: &Params) -> Option<Self> {
        let param = || params.others.get(name).map(|kind| Self::Param(name.into(), kind.clone()));
        built_in().find(|(known, _)| *known == name).map(|(_, source)| source).or_else(param)
    }

    /// Whether a client or a cardholder can choose the text.
    pub(crate) fn is_free_text(&self) -> bool {
        match self {
            Self::Param(_, kind) => kind.is_free_text(),
            _ => matches!(self, Self::Holder | Self::TransactionId | Self::TransactionLinkId),
        }
    }

    /// The entry of `params` that this reads.
    pub(crate) fn param(&self) -> Option<&str> {
        match self {
            Self::MinorUnits | Self::DecimalAmount => Some(AMOUNT),
            Self::Currency | Self::LowerCaseCurrency => Some(CURRENCY),
            Self::Param(name, _) => Some(name),
            _ => None,
        }
    }

    pub(crate) fn name(&self) -> &str {
        let built_in = built_in().find(|(_, source)| source == self).map(|(name, _)| name);
        built_in.or(self.param()).unwrap_or_default()
    }

    fn is_text(&self) -> bool {
        !matches!(self, Self::MinorUnits | Self::Month | Self::Year | Self::Param(_, Kind::Integer | Kind::Boolean))
    }
}

pub(crate) fn inside_braces(text: &str) -> Option<&str> {
    text.strip_prefix("{{")?.strip_suffix("}}")
}

/// Whether a text without `{{` is a mistyped placeholder, such as `{card.number}` or `order {reference}}`. GraphQL may
/// have the same names, but in balanced braces and among other text.
fn lacks_brace(text: &str, params: &Params) -> bool {
    let is_name = |part: &str| Source::named(part.trim_matches(['$', '{', '}', '?', ' ']), params).is_some();
    if text.matches('{').count() == text.matches('}').count() {
        return text.contains('{') && is_name(text);
    }
    (text.starts_with('{') && text.ends_with("}}")) || text.split(['{', '}']).any(is_name)
}

fn spell_expiry(pattern: &str, month: u8, year: u16) -> String {
    let with_year = pattern.replace("YYYY", &year.to_string()).replace("YY", &format!("{:02}", year % 100));
    with_year.replace("MM", &format!("{month:02}"))
}

impl fmt::Display for Placeholder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Source::Quoted(text) = &self.source {
            return write!(f, "{{{{'{text}'}}}}");
        }
        write!(f, "{{{{{}{}}}}}", self.source.name(), if self.is_optional { "?" } else { "" })
    }
}
