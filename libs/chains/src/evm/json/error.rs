//! Errors in a JSON transaction request. They use the field names as written in the JSON.

use crate::{ChainError, NotJson, OtherDocument, UnsupportedType};

/// The reason that JSON is not a signable transaction.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadTransactionRequest {
    #[error("the file is not JSON: {0}")]
    Json(#[from] NotJson),
    #[error("a transaction must be a JSON object, such as {{\"to\": \"0x...\", \"value\": \"1\", ...}}")]
    Object,
    /// A different kind of document, which is signed another way or only contains a transaction.
    #[error(transparent)]
    Other(OtherDocument),
    /// The transaction is within another object.
    #[error("the transaction is inside `{field}`; pass only that object")]
    Nested {
        /// The field that it is in.
        field: String,
    },
    /// Fields that no transaction has.
    #[error(
        "{} not valid in a transaction of type 0, 1 or 2; check the spelling, and remove only what has no meaning for \
         the chain",
        list_with_verb(fields)
    )]
    Unknown { fields: Vec<String> },
    /// Required fields are missing. They are never fetched from the chain.
    #[error(
        "{} missing; supply {}, because nothing is fetched from the chain",
        list_with_verb(fields),
        pronoun(fields)
    )]
    Missing {
        /// Their names, and where there is a choice, what to choose from.
        fields: Vec<String>,
    },
    /// Two names of one field, with different values.
    #[error("`{first}` and `{second}` are aliases of the same field, but have different values")]
    AliasConflict { first: String, second: String },
    #[error("`{field}` appears twice with different values; remove the wrong one")]
    Duplicate { field: String },
    /// The chain is identified by an unknown name instead of its id.
    #[error("`{field}` is {given}; name the chain by its id, as `chainId`, and leave its name out")]
    ChainName { field: String, given: String },
    /// The value is not a valid number.
    #[error(
        "`{field}` is {given}; it must be a whole number{}, or a string such as \"1000\" or \"0x3e8\"",
        unit(field)
    )]
    Number { field: String, given: String },
    /// The number may have lost digits to floating-point rounding.
    #[error(
        "`{field}` is {given}, a number that JSON parsers may round; it must be a whole number{} with all of its \
         digits, in quotes",
        unit(field)
    )]
    Rounded { field: String, given: String },
    #[error("`{field}` is too large")]
    TooLarge { field: String },
    /// The value is not valid hex.
    #[error("`{field}` is not hex: {what}")]
    Hex { field: String, what: String },
    /// The value is not a valid address.
    #[error("`{field}`: {source}")]
    Address { field: String, source: ChainError },
    /// Not a list of accounts and storage keys.
    #[error(
        "`{field}` must be a list of {{\"address\": \"0x...\", \"storageKeys\": [\"0x...\"]}}; a storage key is 32 \
         bytes"
    )]
    AccessList { field: String },
    /// The gas limit is zero.
    #[error("`{field}` is 0, and no transaction runs without gas; ask the chain for an estimate")]
    Gas { field: String },
    /// The tip exceeds the total fee that it is part of.
    #[error(
        "`maxPriorityFeePerGas` is more than `maxFeePerGas`; the tip is part of the total fee and cannot exceed it"
    )]
    Tip,
    #[error("`type` is not a known transaction type; only 0 (legacy), 1 (EIP-2930) and 2 (EIP-1559) are signed")]
    Type,
    /// A type that is never signed.
    #[error("`{field}`: {kind}")]
    Unsupported {
        /// The field that shows the type.
        field: String,
        kind: UnsupportedType,
    },
    /// The field belongs to a different transaction type.
    #[error(
        "`{field}` conflicts with the other fees or `type`: a transaction of type 2 has `maxFeePerGas` and \
         `maxPriorityFeePerGas`, types 0 and 1 have `gasPrice`, and type 0 has no `accessList`"
    )]
    Fees { field: String },
    #[error("the transaction is signed already (`{field}`); to have it signed by this key, leave the signature out")]
    Signed { field: String },
    /// The supplied hash does not match the transaction.
    #[error("`{field}` is not the hash of this transaction, so a field may have been changed; build it again")]
    Hash { field: String },
    #[error("{}", join_errors(.0))]
    Several(Vec<Self>),
}

/// Whether the list takes a singular verb. The entry for the fees is plural.
fn is_singular(fields: &[String]) -> bool {
    matches!(fields, [only] if only.starts_with('`'))
}

fn list_with_verb(fields: &[String]) -> String {
    let verb = if is_singular(fields) { "is" } else { "are" };
    match fields.split_last() {
        Some((last, [])) => format!("{last} {verb}"),
        Some((last, before)) => format!("{} and {last} {verb}", before.join(", ")),
        None => String::new(),
    }
}

fn pronoun(fields: &[String]) -> &'static str {
    if is_singular(fields) { "it" } else { "them" }
}

fn unit(field: &str) -> &'static str {
    let wei = field == "value" || field.to_ascii_lowercase().contains("fee") || field.eq_ignore_ascii_case("gasprice");
    if wei { " of wei" } else { "" }
}

fn join_errors(all: &[BadTransactionRequest]) -> String {
    all.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
