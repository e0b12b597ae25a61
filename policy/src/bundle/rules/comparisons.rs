//! Checks comparisons of request fields with literals. Each literal must be a possible value of the field.
//!
//! A field's *form* is the kind of value that it holds, such as an address or a currency code. Rules are inspected in
//! Cedar's JSON representation.

use super::expression::path;
use super::ranges::{canonical_operator, range};
use super::references::{Definitions, Finding, entity_ids};
use super::{canonical, paths};
use crate::bundle::vocabulary::{
    ALLOWANCE_METHODS, EDITION_THREE_METHODS, Form, METHODS, SERVICES, SPEND_METHODS, TRANSFER_METHODS, TYPES,
    field_form,
};
use crate::bundle::{ArgType, ListEntry, has_bad_checksum, is_invisible, network_in};
use crate::error::Problem;
use serde_json::Value;
use tally_domain::{
    Backing, Currency, Edition, EditionRule, ExactHsmScheme, ExactNetwork, ExactPurpose, Phrase, Scheme, phrase,
};

/// The prefix of a bank's proprietary codes.
const PROPRIETARY: &str = "Prtry:";

const CHAIN: Phrase = phrase!("literal.chain", "chain");
const NUMBER: Phrase = phrase!("literal.number", "number");
const BYTE_STRING: Phrase = phrase!("literal.byte_string", "byte string");

/// A literal that a field is compared with.
#[derive(Clone, Copy)]
pub(super) enum Literal<'a> {
    Text(&'a str),
    Number(i64),
    /// A decimal as text, and in ten-thousandths.
    Decimal(&'a str, i64),
}

impl Definitions<'_> {
    /// Returns the problems in a comparison such as `context.tx.asset == "USDC"` or `["USDC",
    /// "DAI"].contains(context.tx.asset)`.
    pub(super) fn check_comparison(&self, operator: &str, operands: &Value) -> Vec<Finding> {
        let Some((left, right)) = sides(operands) else { return Vec::new() };
        let (path, other, swapped) = match (path(left), path(right)) {
            (Some(path), None) => (path, right, false),
            (None, Some(path)) => (path, left, true),
            _ => return Vec::new(),
        };
        if operator == "in" {
            return self.check_list_kinds(&path, other);
        }
        let literals = literals(operator, other);
        let texts: Vec<_> = literals.iter().filter_map(Literal::text).collect();
        // With `containsAny`, the field needs to match only one of the texts.
        let alternatives: &[&str] = if operator == "containsAny" { &texts } else { &[] };
        let forms = self.forms(&path);
        if operator == "like" && literals.is_empty() && matches!(forms.as_slice(), [Form::Path { .. }]) {
            return paths::check_pattern(other).into_iter().collect();
        }
        let check = |literal: &Literal<'_>| {
            let findings = forms.iter().map(|form| match literal {
                Literal::Text(text) => self.check_string_literal(*form, text, alternatives),
                number => range(*form, &path, operator, *number, swapped),
            });
            // The literal is wrong only if no form fits: two contracts may have arguments with the same name but
            // different types.
            findings.collect::<Option<Vec<_>>>()?.into_iter().next()
        };
        literals.iter().filter_map(check).collect()
    }

    /// Warns about lists that have no entry of the field's kind. This is not an error because, as with an empty list,
    /// entries may be added later.
    fn check_list_kinds(&self, path: &[&str], lists: &Value) -> Vec<Finding> {
        let is_same_kind = |entry: &ListEntry| match self.forms(path).first() {
            Some(Form::Address) => matches!(entry, ListEntry::Address(_)),
            Some(Form::Account) => matches!(entry, ListEntry::Account(_)),
            _ => true,
        };
        let is_wrong_kind = |name: &&str| {
            let entries = self.lists.get(*name);
            entries.is_some_and(|entries| !entries.is_empty() && !entries.iter().any(is_same_kind))
        };
        let why = phrase!(
            "typo.list_kind",
            "the list has no entries of this kind; blockchain requests use addresses, and payment files use \
             bank accounts"
        );
        let names = entity_ids("List", lists).into_iter().filter(is_wrong_kind);
        names.map(|name| Finding::warning(name, Problem::PossibleTypo { given: name.into(), why })).collect()
    }

    /// Returns the possible forms of the field at this path.
    fn forms(&self, path: &[&str]) -> Vec<Form> {
        let [record, field, argument_path @ ..] = path else { return Vec::new() };
        match field_form(record, field) {
            Some(Form::Args) => self.contracts.arguments(argument_path).into_iter().filter_map(argument_form).collect(),
            form => form.into_iter().collect(),
        }
    }

    fn check_string_literal(&self, form: Form, text: &str, alternatives: &[&str]) -> Option<Finding> {
        let require_known = |exists: bool, what, known, since| {
            (!exists).then(|| Finding::new(text, Problem::UnknownName { what, name: text.into(), known }, since))
        };
        let unlikely = |why| Finding::warning(text, Problem::PossibleTypo { given: text.into(), why });
        match form {
            Form::Asset => {
                require_known(self.assets.has_symbol(text), "asset", "assets are defined in assets.toml", Edition::One)
            }
            Form::Route => {
                let exists = self.routes.keys().any(|name| name.as_str() == text);
                require_known(exists, "route", "routes are defined in routes.toml", Edition::One)
            }
            Form::Recipient => {
                let exists = self.recipients.keys().any(|name| name.as_str() == text);
                require_known(exists, "recipient", "recipients are defined in recipients.toml", Edition::One)
            }
            Form::DecodedChain => {
                let by_name = ExactNetwork::parse(text).map(|network| network.chain().to_owned());
                let known = "decoded chains are defined in assets.toml";
                let unknown = require_known(self.assets.has_chain(text), "chain", known, Edition::One)?;
                let non_canonical = by_name.filter(|chain| chain != text).map(|written| Problem::NonCanonical {
                    what: CHAIN,
                    given: text.into(),
                    written,
                });
                Some(Finding { problem: non_canonical.unwrap_or(unknown.problem), ..unknown })
            }
            Form::Method | Form::AllowanceMethod => {
                let is_spend_method = SPEND_METHODS.contains(&text)
                    && self.warnings.edition().has(EditionRule::BitcoinAndSolana)
                    || EDITION_THREE_METHODS.contains(&text)
                        && self.warnings.edition().has(EditionRule::MoreSolanaInstructions);
                let decoded = METHODS.contains(&text) || is_spend_method || self.contracts.has_method(text);
                let known = "the decoded methods are `transfer`, `transferFrom`, `approve` and others (see the \
                     schema), and the functions of the contracts in contracts.toml";
                require_known(decoded, "method", known, Edition::One).or_else(|| self.check_method_action(form, text))
            }
            Form::Choices(choices) => {
                require_known(choices.all.contains(&text), choices.what, choices.hint, choices.since)
            }
            Form::Currency => require_known(
                Currency::parse(text).is_some(),
                "currency",
                "currencies are ISO 4217 codes such as `EUR`",
                Edition::One,
            ),
            Form::AccountCurrency => require_known(
                text.is_empty() || Currency::parse(text).is_some(),
                "currency",
                "currencies are ISO 4217 codes such as `EUR`, or an empty string",
                EditionRule::MistakesAreErrors.since(),
            ),
            Form::Backing | Form::Scheme | Form::Purpose => {
                let (exists, what, known) = key_attribute(form, text, self.warnings.edition());
                require_known(exists, what, known, Edition::One)
            }
            Form::ContextPairs => require_known(
                text.contains('='),
                "pair",
                "an encryption context pair is written `key=value`",
                Edition::One,
            ),
            Form::TypedDataValues => {
                require_known(text.contains('='), "typed data value", "a value is written `path=value`", Edition::One)
                    .or_else(|| check_typed_value(text, alternatives))
            }
            Form::Chain => self.check_chain(text),
            Form::Digits => check_canonical(text, NUMBER, canonical::digits(text), "decimal digits"),
            Form::Salt | Form::Hex => {
                check_canonical(text, BYTE_STRING, canonical::hex(text), "0x and two hex digits for each byte")
            }
            Form::Path { may_be_range } => paths::check_literal(text, may_be_range),
            Form::Bank => check_bank(text),
            Form::Banks => check_canonical(
                text,
                phrase!("literal.bank_identifier", "bank identifier"),
                canonical::bank(text).filter(|name| !name.is_empty() && !name.contains('+')),
                "a single identifier: a BIC such as `DEUTDEFF`, or its number in a clearing system such as \
                 `USABA:021000021`",
            ),
            Form::TypedDataType => self.check_known_type(text).or_else(|| why_unlikely(form, text).map(unlikely)),
            Form::Service | Form::Instrument | Form::Text => why_unlikely(form, text).map(unlikely),
            Form::Bool
            | Form::Address
            | Form::Account
            | Form::Args
            | Form::Amount
            | Form::Nodes
            | Form::Texts
            | Form::Number { .. } => None,
        }
    }
}

impl Definitions<'_> {
    fn check_chain(&self, text: &str) -> Option<Finding> {
        let want = "a CAIP-2 chain such as `eip155:1`, or an empty string";
        let by_network = network_in(self.warnings.edition(), text).map(|network| network.chain().to_owned());
        check_canonical(text, CHAIN, by_network.or_else(|| canonical::chain(text)), want).or_else(|| {
            let known = text.is_empty() || self.assets.has_chain(text);
            let why = phrase!("typo.chain", "assets.toml does not name this chain");
            (!known).then(|| Finding::warning(text, Problem::PossibleTypo { given: text.into(), why }))
        })
    }

    /// Refuses a method that belongs to another action: rules see movements under `sign`, and allowances under
    /// `sign_allowance`.
    fn check_method_action(&self, form: Form, method: &str) -> Option<Finding> {
        let (others, what, want) = match form {
            Form::Method => (
                ALLOWANCE_METHODS,
                "transfer method",
                "it grants an allowance, so use `context.allowance.method` with the action `sign_allowance`",
            ),
            _ => (
                TRANSFER_METHODS,
                "allowance method",
                "it moves value, so use `context.tx.method` with the action `sign`",
            ),
        };
        let wrong = others.contains(&method) && !self.contracts.has_method(method);
        wrong.then(|| {
            Finding::new(
                method,
                Problem::Value { what, given: method.into(), want },
                EditionRule::MistakesAreErrors.since(),
            )
        })
    }

    /// Warns about a known type of typed data that is misspelled, or is decided under another action.
    fn check_known_type(&self, text: &str) -> Option<Finding> {
        let (written, action) = *TYPES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text))?;
        let problem = match action {
            Some(action) if self.warnings.edition().has(EditionRule::MoreTypedData) => {
                Problem::TypeOfOtherAction { written, action }
            }
            _ if written != text => Problem::TypeCaseMismatch { given: text.into(), written },
            _ => return None,
        };
        Some(Finding::warning(text, problem))
    }
}

impl<'a> Literal<'a> {
    fn text(&self) -> Option<&'a str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// Checks that a text is in the canonical form that facts use. `canonical` is `None` if the text is not a valid value
/// at all.
fn check_canonical(text: &str, what: Phrase, canonical: Option<String>, want: &'static str) -> Option<Finding> {
    match canonical {
        Some(written) if written == text => None,
        Some(written) => Some(Finding::new(
            text,
            Problem::NonCanonical { what, given: text.into(), written },
            EditionRule::MistakesAreErrors.since(),
        )),
        None => Some(Finding::new(
            text,
            Problem::Value { what, given: text.into(), want },
            EditionRule::MistakesAreErrors.since(),
        )),
    }
}

/// Checks a bank that a rule matches by a single identifier. Even a correct one draws a warning, because a payment file
/// may use another.
fn check_bank(text: &str) -> Option<Finding> {
    let want = "a BIC such as `DEUTDEFF`, its number in a clearing system such as `USABA:021000021`, or both joined \
                by `+`";
    check_canonical(text, phrase!("literal.bank", "bank"), canonical::bank(text), want).or_else(|| {
        let problem = Problem::SingleBankIdentifier { given: text.into() };
        (!text.is_empty()).then(|| Finding::warning(text, problem))
    })
}

/// Whether the text is a valid backing, scheme or purpose, with a description of the valid values.
fn key_attribute(form: Form, text: &str, edition: Edition) -> (bool, &'static str, &'static str) {
    match form {
        Form::Backing => (Backing::parse(text).is_ok(), "backing", "the backings are `threshold` and `hsm`"),
        Form::Scheme => (
            Scheme::parse(text).is_ok() || ExactHsmScheme::parse(text).is_ok_and(|scheme| scheme.since() <= edition),
            "scheme",
            "the schemes are `ecdsa-secp256k1`, `ed25519`, `schnorr-secp256k1-taproot`, and in an HSM `ecdsa-p256`, \
             `rsa-3072`, from edition 3 `rsa-3072-pkcs1`, and from edition 4 `ecdsa-p384`, `rsa-2048`, \
             `rsa-2048-pkcs1`, `rsa-4096` and `rsa-4096-pkcs1` too",
        ),
        _ => (
            ExactPurpose::parse(text).is_ok_and(|purpose| {
                purpose.since() <= edition && !matches!(purpose, ExactPurpose::Wrap | ExactPurpose::Tokenize)
            }),
            "purpose",
            "the purposes are `transaction`, `message`, and for keys in an HSM or for Taproot also `raw`; from edition \
             3, keys in an HSM also have `jwt`",
        ),
    }
}

/// Returns the reason why a literal is probably a typo, although a request could contain it.
fn why_unlikely(form: Form, text: &str) -> Option<Phrase> {
    let code = || text.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
    let (is_plausible, why) = match form {
        _ if text.is_empty() || text.starts_with(PROPRIETARY) => return None,
        Form::Service => (
            SERVICES.contains(&text),
            phrase!(
                "typo.service",
                "ISO 20022 has no such service level; service levels are upper-case codes such as `SEPA`, `URGP` and \
                 `NURG`"
            ),
        ),
        Form::Instrument => (
            code(),
            phrase!("typo.instrument", "ISO 20022 codes consist of upper-case letters and digits, such as `INST`"),
        ),
        _ => (!text.contains(is_invisible), phrase!("typo.invisible", "there is an invisible character in it")),
    };
    (!is_plausible).then_some(why)
}

/// Checks a `path=value` literal. Typed data declares each value's type, but a rule does not. So a value that looks
/// like a non-canonical address or number must be listed together with its canonical form.
fn check_typed_value(text: &str, alternatives: &[&str]) -> Option<Finding> {
    let (path, value) = text.split_once('=')?;
    if path.contains(char::is_whitespace) {
        let want = "`path=value`, without spaces before the `=`";
        let problem = Problem::Value { what: "typed data value", given: text.into(), want };
        return Some(Finding::new(text, problem, EditionRule::MistakesAreErrors.since()));
    }
    if has_bad_checksum(value) {
        return Some(Finding::new(
            text,
            Problem::Checksum { given: value.into() },
            EditionRule::MistakesAreErrors.since(),
        ));
    }
    let written = format!("{path}={}", canonical::typed_data_value(value)?);
    let lists_canonical_form = alternatives.contains(&written.as_str());
    (!lists_canonical_form).then(|| {
        Finding::new(
            text,
            Problem::NonCanonicalTypedValue { given: text.into(), written },
            EditionRule::MistakesAreErrors.since(),
        )
    })
}

/// Returns the form of a contract call argument, or `None` if literals are not checked against its type.
fn argument_form(kind: &ArgType) -> Option<Form> {
    match kind {
        ArgType::Address => Some(Form::Address),
        ArgType::Bool => Some(Form::Bool),
        ArgType::Long { signed: false } => Some(Form::Number { from: 0, to: i64::MAX, range: "0 or more" }),
        ArgType::Digits { .. } => Some(Form::Digits),
        ArgType::Units { .. } => Some(Form::Amount),
        ArgType::Bytes => Some(Form::Hex),
        ArgType::Text => Some(Form::Text),
        ArgType::Set(of) => argument_form(of),
        ArgType::Long { signed: true } | ArgType::Record(_) => None,
    }
}

/// Both sides of an operator or of a function of decimals, in Cedar's JSON.
pub fn sides(operands: &Value) -> Option<(&Value, &Value)> {
    match operands.as_array().map(Vec::as_slice) {
        Some([left, right]) => Some((left, right)),
        Some(_) => None,
        None => Some((operands.get("left")?, operands.get("right").or_else(|| operands.get("pattern"))?)),
    }
}

/// Returns the literals that a field is compared with: a single one, or the members of a set. A pattern without `*`
/// counts as a text.
fn literals<'a>(operator: &str, expression: &'a Value) -> Vec<Literal<'a>> {
    if operator == "like" {
        return match expression.as_array().map(Vec::as_slice) {
            Some([one]) => one.get("Literal").and_then(Value::as_str).map(Literal::Text).into_iter().collect(),
            _ => Vec::new(),
        };
    }
    if canonical_operator(operator, false).is_none() {
        return Vec::new();
    }
    let set = expression.get("Set").and_then(Value::as_array).map(Vec::as_slice);
    set.unwrap_or(std::slice::from_ref(expression)).iter().filter_map(literal).collect()
}

fn literal(expression: &Value) -> Option<Literal<'_>> {
    if let Some(value) = expression.get("Value") {
        return value.as_str().map(Literal::Text).or_else(|| value.as_i64().map(Literal::Number));
    }
    if let Some(negative) = expression.get("neg") {
        return Some(Literal::Number(negative.get("arg")?.get("Value")?.as_i64()?.checked_neg()?));
    }
    let text = expression.get("decimal")?.get(0)?.get("Value")?.as_str()?;
    Some(Literal::Decimal(text, canonical::ten_thousandths(text)?))
}
