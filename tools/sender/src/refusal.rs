//! Reads an endpoint's reason for refusing a transaction or an estimate. Only the text gives it.
//!
//! A text decides whether the sender waits or signs, and can refuse a payment that has no nonce. It never frees a nonce.

use crate::fees::{Floor, Part};
use crate::payment::Notice;
use tally_chain_rpc::RpcError;

/// The JSON-RPC error code of a revert.
const REVERT_CODE: i64 = 3;

const BUMP_REFUSED: &str = "BUMP_REFUSED";

const ALREADY_KNOWN: &[&str] = &["already known", "already imported", "already exists"];
const LOW_FUNDS: &[&str] =
    &["insufficient funds", "insufficient balance", "insufficient sender balance", "exceeds account balance"];
const LOW_GAS: &[&str] = &["intrinsic gas", "gas too low", "floor data gas"];
const LOW_FEE: &[&str] = &[
    "underpriced",
    "replacement not allowed",
    "could not replace",
    "fee too low",
    "gas price below",
    "fee below minimum",
    "less than block base fee",
];
const FAILED_EXECUTION: &[&str] = &[
    "revert",
    "out of gas",
    "gas required exceeds",
    "invalid opcode",
    "bad instruction",
    "invalid jump",
    "stack underflow",
    "stack limit",
    "evm error",
    "could not be completed due to an exception",
];

/// The words before an endpoint's lowest price. The first that occur count. Besu names no price.
const FLOORS: &[(&str, Part)] = &[
    ("minimum needed ", Part::Tip),            // geth, bor and BSC
    ("tip needed ", Part::Tip),                // their older releases
    ("required priority fee ", Part::Tip),     // reth
    (" < ", Part::Tip),                        // Nethermind
    ("needs to be higher than ", Part::Total), // Nethermind with a full pool
    ("basefee: ", Part::Base),                 // Arbitrum
];

/// Why a transaction is in no pool. Among several endpoints, the first cause in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    BelowFloor(Floor),
    LowFee,
    LowGas,
    LowFunds,
    Other,
    /// The sender itself holds it back.
    Withheld,
}

#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    pub(crate) cause: Cause,
    pub(crate) notice: Notice,
}

impl Refusal {
    /// Explains the errors of all endpoints.
    pub(crate) fn of(errors: &[RpcError]) -> Self {
        let cause = errors.iter().map(cause).min().unwrap_or(Cause::Other);
        let advice = match cause {
            Cause::BelowFloor(_) | Cause::LowFee => {
                "If this lasts, check `max_fee`, and set `min_tip` to the endpoints' lowest price."
            }
            Cause::LowGas => {
                "If this lasts, cancel the payment: a higher gas limit needs `max_fee` and the policy to allow it."
            }
            Cause::LowFunds => "Add some of the native coin to the address.",
            Cause::Other | Cause::Withheld => "If this lasts, check the endpoints.",
        };
        let errors = errors.iter().map(RpcError::to_string).collect::<Vec<_>>().join("; ");
        let detail = format!("No endpoint accepts the newest transaction: {errors}. The sender keeps trying. {advice}");
        Self { cause, notice: Notice::new("BROADCAST_REFUSED", detail) }
    }

    /// Adds that an endpoint has an earlier version.
    pub(crate) fn with_earlier_version(self) -> Self {
        if self.notice.reason == BUMP_REFUSED {
            return self;
        }
        let detail = format!("An earlier transaction is pending, and stays valid. {}", self.notice.detail);
        // An endpoint may name the price only of a payment that none accepts.
        let cause = if matches!(self.cause, Cause::BelowFloor(_)) { Cause::LowFee } else { self.cause };
        Self { cause, notice: Notice::new(BUMP_REFUSED, detail) }
    }
}

fn floor(error: &RpcError) -> Option<Floor> {
    let message = error.message.to_ascii_lowercase();
    FLOORS.iter().find_map(|&(words, part)| {
        let (_, rest) = message.split_once(words)?;
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        Some(Floor { wei: digits.parse().ok()?, part })
    })
}

fn cause(error: &RpcError) -> Cause {
    let low_fee = floor(error).map_or(Cause::LowFee, Cause::BelowFloor);
    // Nethermind's "FeePerGas too low" is about the fee, so that comes before the gas.
    let causes = [(LOW_FUNDS, Cause::LowFunds), (LOW_FEE, low_fee), (LOW_GAS, Cause::LowGas)];
    causes.into_iter().find(|(phrases, _)| mentions(error, phrases)).map_or(Cause::Other, |(_, cause)| cause)
}

pub(crate) fn is_already_known(error: &RpcError) -> bool {
    // Besu's words are also part of "unknown transaction type".
    mentions(error, ALREADY_KNOWN) || error.message.to_ascii_lowercase().starts_with("known transaction")
}

/// Whether the transaction itself has failed in an estimate. Any other error may be a fault of the endpoint.
pub(crate) fn is_failed_execution(error: &RpcError) -> bool {
    error.code == Some(REVERT_CODE) || mentions(error, FAILED_EXECUTION)
}

/// Ignores case and spaces, because Nethermind writes `FeeTooLow` where others write "fee too low".
fn mentions(error: &RpcError, phrases: &[&str]) -> bool {
    let message = error.message.to_ascii_lowercase().replace([' ', '_'], "");
    phrases.iter().any(|phrase| message.contains(&phrase.replace(' ', "")))
}
