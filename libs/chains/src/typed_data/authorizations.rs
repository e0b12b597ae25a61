//! Transfer authorizations for ERC-20 tokens (EIP-3009). x402's `exact` scheme pays this way.

use super::domain::Domain;
use super::values::Values;
use crate::evm::{amount, lower_hex};
use tally_domain::facts::{AssetRef, Authorization, Movement, Paths};

const TRANSFER: &str = "TransferWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)";
/// As `TRANSFER`, but only `to` can submit it.
const RECEIVE: &str = "ReceiveWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)";
const CANCEL: &str = "CancelAuthorization(address authorizer,bytes32 nonce)";

/// Returns the authorized operation, or `None` unless the type exactly matches one in the standard.
pub(super) fn authorization(domain: &Domain, encode_type: &str, values: Values<'_>) -> Option<Authorization> {
    match encode_type {
        TRANSFER | RECEIVE => {
            let movement = Movement {
                paths: Paths::default(),
                asset: AssetRef::Contract(domain.contract.map(lower_hex).unwrap_or_default()),
                amount: amount(values.uint("value")?),
                from: lower_hex(values.address("from")?),
                to: lower_hex(values.address("to")?),
            };
            let after = values.timestamp("validAfter").filter(|at| *at != 0);
            Some(Authorization::Transfer {
                movement,
                after,
                before: values.timestamp("validBefore"),
                nonce: values.word("nonce")?,
            })
        }
        CANCEL => Some(Authorization::Cancelled),
        _ => None,
    }
}
