//! The typed parameters of a route, and the checks on a caller's values.

use crate::digits::has_card_number;
use crate::error::{BadRoute, BadValue};
use crate::json::is_integer;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use tally_domain::Currency;
use tally_domain::ids::NAME_MAX_BYTES;
use tally_domain::token::CardAmount;
use toml::{Spanned, Value};

/// The maximum number of parameters of a route. A payment with two addresses and 3-D Secure data needs about 40.
const PARAMS_MAX: usize = 64;

/// The highest length that a text parameter may declare. Wallet cryptograms and browser data are the longest values.
const TEXT_MAX_CHARS: usize = 2_048;

/// The maximum number of digits of an integer. Every JSON parser reads 15 digits exactly.
const INTEGER_MAX_DIGITS: usize = 15;

pub(crate) const AMOUNT: &str = "amount";
pub(crate) const CURRENCY: &str = "currency";
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency_key";

/// The `params` table of a route.
pub(crate) type ParamsToml = BTreeMap<Spanned<String>, Spanned<Value>>;

/// The type of a parameter other than the amount and the currency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Text of this many characters.
    Text(RangeInclusive<usize>),
    /// Text about the customer that the caller cannot choose, such as an IP address. If it looks like a card number, the
    /// request is sent without it: a refusal would turn that customer away at every attempt.
    Hint(RangeInclusive<usize>),
    Integer,
    Boolean,
    OneOf(Vec<String>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Params {
    /// The currencies of the amount. Empty if the route has no amount.
    pub(crate) currencies: Vec<Currency>,
    pub(crate) others: BTreeMap<String, Kind>,
}

impl Params {
    pub(crate) fn read(table: &ParamsToml) -> Result<Self, BadRoute> {
        if let Some(excess) = table.keys().nth(PARAMS_MAX) {
            return Err(BadRoute::of(excess, format!("a route can have at most {PARAMS_MAX} parameters")));
        }
        let mut params = Self::default();
        for (name, given) in table {
            let error = |message: &str| BadRoute::of(given, message);
            match name.get_ref().as_str() {
                AMOUNT | CURRENCY if !table.contains_key(AMOUNT) || !table.contains_key(CURRENCY) => {
                    return Err(error("`amount` and `currency` go together, because limits count both; add the other"));
                }
                AMOUNT if given.get_ref().as_str() == Some(AMOUNT) => {}
                AMOUNT => {
                    return Err(error("the parameter `amount` has a type of its own; write `amount = \"amount\"`"));
                }
                CURRENCY => {
                    let codes = texts(given.get_ref()).and_then(|all| all.iter().map(|c| Currency::parse(c)).collect());
                    params.currencies = codes.ok_or_else(|| {
                        error("`currency` must be a list of upper-case ISO 4217 codes, such as [\"EUR\", \"USD\"]")
                    })?;
                }
                IDEMPOTENCY_KEY => return Err(error("the node supplies `idempotency_key`; remove the parameter")),
                _ => drop(params.others.insert(read_name(name)?, Kind::read(given)?)),
            }
        }
        Ok(params)
    }

    pub(crate) fn check_amount(&self, amount: Option<CardAmount>) -> Result<(), BadValue> {
        match (amount, self.currencies.is_empty()) {
            (None, true) => Ok(()),
            (None, false) => Err(BadValue::new(AMOUNT, "is required by the route")),
            (Some(_), true) => Err(BadValue::new(AMOUNT, "is not a parameter of the route")),
            (Some(amount), false) if self.currencies.contains(&amount.currency) => Ok(()),
            (Some(_), false) => Err(BadValue::new(CURRENCY, format!("must be one of {}", self.codes().join(", ")))),
        }
    }

    /// Checks one of a caller's values.
    pub(crate) fn check_value(&self, name: &str, value: &str) -> Result<(), BadValue> {
        match self.others.get(name) {
            Some(kind) => kind.problem(value).map_or(Ok(()), |detail| Err(BadValue::new(name, detail))),
            None if matches!(name, AMOUNT | CURRENCY) => Err(BadValue::new(
                name,
                "belongs in the request's amount, which limits count, and not among its values",
            )),
            None => {
                // The name may be a card number that was put in the wrong place.
                let is_plain = is_name(name) && name.bytes().filter(u8::is_ascii_digit).count() < 3;
                Err(BadValue::new(if is_plain { name } else { "values" }, "is not a parameter of the route"))
            }
        }
    }

    fn codes(&self) -> Vec<&'static str> {
        self.currencies.iter().map(|currency| currency.code()).collect()
    }
}

impl Kind {
    fn read(given: &Spanned<Value>) -> Result<Self, BadRoute> {
        let length = |range: &str| {
            let (min, max) = range.split_once('-').unwrap_or(("1", range));
            let [min, max] = [min, max].map(|n| n.parse::<usize>().ok().filter(|n| (1..=TEXT_MAX_CHARS).contains(n)));
            Some(min?..=max?).filter(|range| !range.is_empty())
        };
        let kind = match given.get_ref().as_str() {
            Some("integer") => Some(Self::Integer),
            Some("boolean") => Some(Self::Boolean),
            Some(text) => match text.split_once(':') {
                Some(("text", range)) => length(range).map(Self::Text),
                Some(("hint", range)) => length(range).map(Self::Hint),
                _ => None,
            },
            None => texts(given.get_ref()).map(Self::OneOf),
        };
        let types = format!(
            "a parameter's type is \"text:N\", \"text:M-N\" or \"hint:N\" with lengths from 1 to {TEXT_MAX_CHARS}, \
             \"integer\", \"boolean\", or a list of texts such as [\"automatic\", \"manual\"]; only the parameter \
             `amount` has the type \"amount\""
        );
        kind.ok_or_else(|| BadRoute::of(given, types))
    }

    pub(crate) fn is_free_text(&self) -> bool {
        matches!(self, Self::Text(_) | Self::Hint(_))
    }

    pub(crate) fn is_hint(&self) -> bool {
        matches!(self, Self::Hint(_))
    }

    fn problem(&self, value: &str) -> Option<String> {
        Some(match self {
            Self::OneOf(all) if all.iter().any(|one| one == value) => return None,
            Self::OneOf(all) => format!("must be one of {}", all.join(", ")),
            Self::Boolean if !matches!(value, "true" | "false") => "must be `true` or `false`".into(),
            Self::Integer if !is_integer(value) || value.trim_start_matches('-').len() > INTEGER_MAX_DIGITS => {
                format!("must be a whole number of at most {INTEGER_MAX_DIGITS} digits, without leading zeros")
            }
            Self::Text(length) | Self::Hint(length) if !length.contains(&value.chars().count()) => {
                format!("must have {} to {} characters", length.start(), length.end())
            }
            _ if value.contains(is_control) => "must not contain control characters or line breaks".into(),
            // `Placeholder::fill` keeps a card number in a hint out of the request.
            Self::Hint(_) => return None,
            Self::Text(_) if has_card_number(value) => {
                "must not contain a card number; if this is another number, put a letter directly before it".into()
            }
            _ if has_card_number(value) => "must not contain a card number".into(),
            _ => return None,
        })
    }
}

/// Reads a list of texts that is not empty. The result is sorted, because the order means nothing.
fn texts(value: &Value) -> Option<Vec<String>> {
    let text = |item: &Value| item.as_str().filter(|text| !text.is_empty() && is_visible(text)).map(str::to_owned);
    let mut texts = value.as_array()?.iter().map(text).collect::<Option<Vec<_>>>()?;
    texts.sort();
    texts.dedup();
    (!texts.is_empty()).then_some(texts)
}

/// Reads the name of a parameter or of a response field.
pub(crate) fn read_name(given: &Spanned<String>) -> Result<String, BadRoute> {
    let name = given.get_ref();
    let want = format!("use at most {NAME_MAX_BYTES} letters, digits and `_`, and start with a letter");
    if is_name(name) { Ok(name.clone()) } else { Err(BadRoute::of(given, format!("{name:?} is not a name: {want}"))) }
}

fn is_name(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_plain && text.len() <= NAME_MAX_BYTES && text.starts_with(|c: char| c.is_ascii_alphabetic())
}

fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}' | '\u{2029}')
}

/// Whether an admin who reviews this text sees all of it.
pub(crate) fn is_visible(text: &str) -> bool {
    !text.contains(|c| {
        is_control(c)
            || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    })
}

/// Writes one line for each parameter, each after a line break.
impl fmt::Display for Params {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.currencies.is_empty() {
            write!(f, "\namount in {}", self.codes().join(", "))?;
        }
        self.others.iter().try_for_each(|(name, kind)| match kind {
            Kind::Text(length) if *length.start() == 1 => write!(f, "\nparameter {name}: text:{}", length.end()),
            Kind::Text(length) => write!(f, "\nparameter {name}: text:{}-{}", length.start(), length.end()),
            Kind::Hint(length) => write!(f, "\nparameter {name}: hint:{}-{}", length.start(), length.end()),
            Kind::Integer => write!(f, "\nparameter {name}: integer"),
            Kind::Boolean => write!(f, "\nparameter {name}: boolean"),
            Kind::OneOf(all) => write!(f, "\nparameter {name}: {}", Value::from(all.clone())),
        })
    }
}
