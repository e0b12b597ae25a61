//! The values that each request field can hold, in the form that facts use. A rule that compares a field with any other
//! value does not do what its author intends, and such a forbid forbids nothing.

use tally_domain::{Edition, EditionRule};

/// Returns the form of `RECORD.FIELD` in a request's context.
pub(crate) fn field_form(record: &str, field: &str) -> Option<Form> {
    FIELDS.iter().find(|(name, _)| name.split_once('.') == Some((record, field))).map(|(_, form)| *form)
}

/// The kind of value that a field holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Bool,
    Text,
    /// A derivation path, or an empty string. The paths of several Bitcoin inputs are a range, such as `m/0/*`.
    Path {
        /// Whether the value can be such a range.
        may_be_range: bool,
    },
    /// A set of free texts.
    Texts,
    /// An address, or an empty string.
    Address,
    Account,
    /// The arguments of a call: the ABI says what they are.
    Args,
    /// A decimal amount in whole units, such as 1.5 ETH.
    Amount,
    /// A whole number of this range.
    Number {
        /// The lowest value.
        from: i64,
        /// The highest value.
        to: i64,
        /// The range in words, for error messages.
        range: &'static str,
    },
    /// One of a fixed set of strings.
    Choices(&'static Choices),
    /// A symbol of `assets.toml`.
    Asset,
    /// A method that moves value: mostly a function that is called.
    Method,
    /// A method that grants an allowance: a contract function, or a type of typed data.
    AllowanceMethod,
    /// A chain listed in `assets.toml`. Content for other chains is not decoded.
    DecodedChain,
    /// Any chain, or an empty string.
    Chain,
    /// Decimal digits, or an empty string.
    Digits,
    /// 32 bytes in hex, or an empty string.
    Salt,
    Hex,
    TypedDataType,
    /// Values of typed data, `path=value`.
    TypedDataValues,
    /// Pairs of an encryption context, `key=value`.
    ContextPairs,
    /// Names of nodes, which may join the roster later.
    Nodes,
    /// A bank, or an empty string.
    Bank,
    /// The set of one bank's identifiers: BICs and clearing numbers.
    Banks,
    Currency,
    /// A currency, or an empty string where a request has none.
    AccountCurrency,
    /// A service level of ISO 20022, or an empty string.
    Service,
    /// A local instrument of ISO 20022, or an empty string. There are hundreds of codes, so only the format is checked.
    Instrument,
    /// A route of `routes.toml`.
    Route,
    /// A recipient of `recipients.toml`.
    Recipient,
    /// A key's backing: threshold or HSM.
    Backing,
    /// A key's signature scheme.
    Scheme,
    Purpose,
}

/// The fixed set of strings that a field can hold.
#[derive(Debug, PartialEq, Eq)]
pub struct Choices {
    /// The kind of value, for error messages.
    pub(crate) what: &'static str,
    pub(crate) all: &'static [&'static str],
    /// A human-readable list of the values.
    pub(crate) hint: &'static str,
    /// The first edition that rejects a bundle with any other value.
    pub(crate) since: Edition,
}

const fn at_least(from: i64, range: &'static str) -> Form {
    Form::Number { from, to: i64::MAX, range }
}

const COUNT: Form = at_least(1, "1 or more");
const LENGTH: Form = at_least(0, "0 or more");

const DELEGATION_METHODS: Choices = Choices {
    what: "method of a delegation",
    all: &["delegate", "undelegate"],
    hint: "it is `delegate` or `undelegate`",
    since: Edition::One,
};

const RESOURCES: Choices = Choices {
    what: "resource",
    all: &["energy", "bandwidth"],
    hint: "it is `energy` or `bandwidth`",
    since: Edition::One,
};

/// Every field of every context in the schema.
pub const FIELDS: &[(&str, Form)] = &[
    ("now.hour", Form::Number { from: 0, to: 23, range: "0 to 23, in UTC" }),
    ("now.weekday", Form::Number { from: 1, to: 7, range: "1 for Monday to 7 for Sunday" }),
    ("value.amount", Form::Amount),
    ("tx.chain", Form::DecodedChain),
    ("tx.method", Form::Method),
    ("tx.asset", Form::Asset),
    ("tx.item", Form::Digits),
    ("tx.amount", Form::Amount),
    ("tx.from", Form::Address),
    ("tx.to", Form::Address),
    ("tx.fee", Form::Amount),
    ("tx.units", LENGTH),
    ("tx.total_units", LENGTH),
    ("tx.fee_units", LENGTH),
    ("tx.fee_rate", LENGTH),
    ("tx.change_units", LENGTH),
    ("tx.inputs", LENGTH),
    ("tx.payees", LENGTH),
    ("tx.lock_time", LENGTH),
    ("tx.memo", Form::Text),
    ("tx.durable", Form::Bool),
    ("tx.from_path", Form::Path { may_be_range: true }),
    ("tx.to_path", Form::Path { may_be_range: false }),
    ("tx.network_fee_units", LENGTH),
    ("tx.to_program", Form::Bool),
    ("tx.contract", Form::Address),
    ("tx.args", Form::Args),
    ("tx.value", Form::Amount),
    ("delegation.chain", Form::DecodedChain),
    ("delegation.method", Form::Choices(&DELEGATION_METHODS)),
    ("delegation.resource", Form::Choices(&RESOURCES)),
    ("delegation.amount", Form::Amount),
    ("delegation.to", Form::Address),
    ("delegation.from_path", Form::Path { may_be_range: false }),
    ("delegation.to_path", Form::Path { may_be_range: false }),
    ("delegation.lock_blocks", LENGTH),
    ("allowance.chain", Form::DecodedChain),
    ("allowance.method", Form::AllowanceMethod),
    ("allowance.contract", Form::Address),
    ("allowance.domain", Form::Text),
    ("allowance.asset", Form::Asset),
    ("allowance.item", Form::Digits),
    ("allowance.amount", Form::Amount),
    ("allowance.unlimited", Form::Bool),
    ("allowance.owner", Form::Address),
    ("allowance.spender", Form::Address),
    ("allowance.deadline_minutes", LENGTH),
    ("allowance.expires_minutes", LENGTH),
    ("allowance.fee", Form::Amount),
    ("typed.chain", Form::Chain),
    ("typed.domain", Form::Text),
    ("typed.version", Form::Text),
    ("typed.contract", Form::Address),
    ("typed.salt", Form::Salt),
    ("typed.primary", Form::TypedDataType),
    ("typed.fields", Form::TypedDataValues),
    ("payment.debtor", Form::Account),
    ("payment.debtor_currency", Form::AccountCurrency),
    ("payment.creditor", Form::Account),
    ("payment.bank", Form::Bank),
    ("payment.banks", Form::Banks),
    ("payment.currency", Form::Currency),
    ("payment.amount", Form::Amount),
    ("payment.total", Form::Amount),
    ("payment.count", COUNT),
    ("payment.service", Form::Service),
    ("payment.instrument", Form::Instrument),
    ("payment.charges", Form::Choices(&CHARGES)),
    ("payment.urgent", Form::Bool),
    ("message.bytes", LENGTH),
    ("message.text", Form::Bool),
    ("reserves.chain", Form::Chain),
    ("reserves.challenge", Form::Text),
    ("reserves.block", Form::Text),
    ("trial.run", Form::Text),
    ("jwt.iss", Form::Text),
    ("jwt.aud", Form::Texts),
    ("jwt.sub", Form::Text),
    ("jwt.lifetime_seconds", COUNT),
    ("jwt.claims", Form::Texts),
    ("jwt.typ", Form::Text),
    ("opaque.chain", Form::Chain),
    ("opaque.to", Form::Address),
    ("opaque.instructions", Form::Texts),
    ("opaque.value", Form::Amount),
    ("opaque.fee", Form::Amount),
    ("raw.bytes", COUNT),
    ("spec.backing", Form::Backing),
    ("spec.scheme", Form::Scheme),
    ("spec.purpose", Form::Purpose),
    ("spec.t", COUNT),
    ("spec.n", COUNT),
    ("key.backing", Form::Backing),
    ("key.scheme", Form::Scheme),
    ("key.purpose", Form::Purpose),
    ("key.t", COUNT),
    ("key.n", COUNT),
    ("shares.t", COUNT),
    ("shares.n", COUNT),
    ("shares.nodes", Form::Nodes),
    ("shares.repaired", Form::Nodes),
    ("wrap.context", Form::ContextPairs),
    ("wrap.bytes", LENGTH),
    ("wrap.plaintext", Form::Bool),
    ("wrap.version", COUNT),
    ("kek.change", Form::Choices(&KEK_CHANGES)),
    ("kek.version", COUNT),
    ("kek.delay_hours", LENGTH),
    ("token.purpose", Form::Text),
    ("token.form", Form::Choices(&TOKEN_FORMS)),
    ("token.rows", COUNT),
    ("forward.route", Form::Route),
    ("forward.amount", Form::Amount),
    ("forward.currency", Form::AccountCurrency),
    ("export.recipient", Form::Recipient),
    ("export.rows", COUNT),
    ("domain.change", Form::Choices(&CHANGES)),
    ("domain.key", Form::Choices(&DOMAIN_KEYS)),
    ("domain.mode", Form::Choices(&DOMAIN_MODES)),
    ("domain.format", Form::Text),
    ("freeze.scope", Form::Choices(&SCOPES)),
    ("bundle.version", COUNT),
];

/// Methods that move value and give no allowance, and methods that give an allowance and move nothing. A `multicall`
/// can do both.
pub(crate) const TRANSFER_METHODS: &[&str] = &["transfer", "transferFrom", "safeTransferFrom", "safeBatchTransferFrom"];
pub(crate) const ALLOWANCE_METHODS: &[&str] = &[
    "approve",
    "permit",
    "setApprovalForAll",
    "Permit",
    "PermitForAll",
    "PermitSingle",
    "PermitBatch",
    "PermitTransferFrom",
    "PermitBatchTransferFrom",
    "PermitWitnessTransferFrom",
    "PermitBatchWitnessTransferFrom",
];

/// The known types of typed data, each with the action that decides it from edition 2 on, unless that is
/// `sign_typed_data`. A message with the same type name but different members may still fall under `sign_typed_data`.
pub(crate) const TYPES: &[(&str, Option<&str>)] = &[
    ("Permit", Some("sign_allowance")),
    ("PermitForAll", Some("sign_allowance")),
    ("PermitSingle", Some("sign_allowance")),
    ("PermitBatch", Some("sign_allowance")),
    ("PermitTransferFrom", Some("sign_allowance")),
    ("PermitBatchTransferFrom", Some("sign_allowance")),
    ("PermitWitnessTransferFrom", Some("sign_allowance")),
    ("PermitBatchWitnessTransferFrom", Some("sign_allowance")),
    ("TransferWithAuthorization", Some("sign")),
    ("ReceiveWithAuthorization", Some("sign")),
    ("CancelAuthorization", None),
    ("SafeTx", None),
];

/// Service levels (ISO 20022 `ExternalServiceLevel1Code`). The list grows, so an unknown code is only a warning.
pub(crate) const SERVICES: &[&str] = &[
    "BKTR", "EOLO", "G001", "G002", "G003", "G004", "G005", "G006", "G007", "G009", "INST", "NPCA", "NUGP", "NURG",
    "PRPT", "SDVA", "SEPA", "SPLI", "SRTP", "SVAT", "SVDE", "URGP", "URNS", "WFSM",
];

/// Who can bear the charges of a payment (ISO 20022 `ChargeBearerType1Code`), or none where the file does not say.
const CHARGES: Choices = Choices {
    what: "charge bearer",
    all: &["CRED", "DEBT", "SHAR", "SLEV", ""],
    hint: "the valid values are `CRED`, `DEBT`, `SHAR`, `SLEV`, or an empty string",
    since: Edition::One,
};

/// The changes that a KEK can go through.
const KEK_CHANGES: Choices = Choices {
    what: "KEK change",
    all: &["create", "rotate", "disable", "enable", "destroy", "cancel", "replicate"],
    hint: "the valid values are `create`, `rotate`, `disable`, `enable`, `destroy`, `cancel` and `replicate`",
    since: Edition::One,
};

const TOKEN_FORMS: Choices = Choices {
    what: "form",
    all: tally_domain::token::FORMS,
    hint: "the valid values are `full`, `masked`, `bin-last4`, and `` where nothing is revealed",
    since: Edition::One,
};

const CHANGES: Choices = Choices {
    what: "token domain change",
    all: tally_domain::token::DOMAIN_CHANGES,
    hint: "the valid values are `create`, `rotate`, `shred`, `pause`, `continue`, `retire`, `suspend`, `resume` and \
         `delete`",
    since: Edition::One,
};

/// The key that a change of a token domain is about ([`tally_domain::token::DomainFacts`]).
const DOMAIN_KEYS: Choices = Choices {
    what: "token domain key",
    all: &["kek", "data", "index", ""],
    hint: "the valid values are `kek`, `data`, `index`, and `` if the change involves no key",
    since: EditionRule::MistakesAreErrors.since(),
};

const DOMAIN_MODES: Choices = Choices {
    what: "token domain mode",
    all: tally_domain::token::MODES,
    hint: "the valid values are `strict`, `hybrid` and `one-way`",
    since: Edition::One,
};

/// The scopes of a freeze ([`tally_domain::Scope::as_str`]).
const SCOPES: Choices =
    Choices { what: "scope", all: &["key", "all"], hint: "the scopes are `key` and `all`", since: Edition::One };

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SCHEMA;
    use cedar_policy::SchemaFragment;
    use serde_json::Value;
    use std::collections::BTreeMap;

    /// Each field of the schema and its type, with the name that an entity, an extension or a primitive has there.
    fn schema_fields() -> BTreeMap<String, String> {
        let (fragment, _) = SchemaFragment::from_cedarschema_str(SCHEMA).unwrap();
        let json = fragment.to_json_value().unwrap();
        let mut found = BTreeMap::new();
        let common = &json[""]["commonTypes"];
        let attributes = |of: &Value| -> Vec<(String, Value)> {
            let named = of["name"].as_str().or(of["type"].as_str()).and_then(|name| common.get(name));
            let record = named.unwrap_or(of)["attributes"].as_object().unwrap();
            record.iter().map(|(name, of)| (name.clone(), of.clone())).collect()
        };
        for action in json[""]["actions"].as_object().unwrap().values() {
            let Some(context) = action["appliesTo"].get("context") else { continue };
            for (record, of) in attributes(context) {
                for (field, kind) in attributes(&of) {
                    let kind = kind["name"].as_str().or(kind["type"].as_str()).unwrap().to_owned();
                    found.insert(format!("{record}.{field}"), kind);
                }
            }
        }
        found
    }

    #[test]
    fn every_schema_field_has_a_format_matching_its_type() {
        let schema = schema_fields();
        assert!(schema.len() > 50, "{schema:?}");
        for (field, kind) in &schema {
            let (_, form) = FIELDS.iter().find(|(name, _)| name == field).unwrap_or_else(|| panic!("no form: {field}"));
            let expected_type = match form {
                Form::Bool => "Bool",
                Form::Number { .. } => "Long",
                Form::Amount => "decimal",
                Form::Address => "Address",
                Form::Account => "Account",
                Form::TypedDataValues | Form::ContextPairs | Form::Banks | Form::Nodes | Form::Texts => "Set",
                _ => "String",
            };
            assert!(kind.ends_with(expected_type), "{field}: {kind}");
        }
    }
}
