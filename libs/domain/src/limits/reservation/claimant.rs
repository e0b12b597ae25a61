//! Claimants: the holders of reservations. Reservations of one claimant never conflict, because they cover the same
//! one-time event.
//!
//! For example, an EVM transaction and its replacement with a higher fee have the same account nonce. At most one can
//! be executed, so both may reserve the same budget.

use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{RequestId, Tenant};

/// The holder of a reservation: one request, or several of which only one can take effect.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claimant {
    /// Identifies the one-time event that the reservation covers. This is either a request with its intent, or an
    /// effect that any request can ask for: an account's transaction, ERC-20 payment or permit with a given nonce, or
    /// the spending of a Bitcoin output.
    pub exclusion_key: Digest,
    /// The request that makes the reservation.
    pub request: RequestId,
}

impl Claimant {
    /// The claimant for a request with this intent. Another intent under the same id is another claimant.
    pub fn of_intent(tenant: &Tenant, request: RequestId, intent: &Digest) -> Self {
        let hash = TaggedHash::new("tally/v1/claimant/intent").field(tenant.as_str().as_bytes());
        Self { exclusion_key: hash.field(&request.0).field(&intent.0).finish(), request }
    }

    /// Whether both cover the same one-time event.
    pub fn is_same(&self, other: &Self) -> bool {
        self.exclusion_key == other.exclusion_key
    }
}

/// Identifies an EVM account's transaction by its nonce. However many are signed, the chain accepts only one.
pub fn account_nonce(chain: &str, sender: &str, nonce: u64) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/nonce").field(chain.as_bytes());
    hash.field(sender.as_bytes()).number(nonce).finish()
}

/// Identifies an ERC-20 payment by its authorization nonce (EIP-3009). However many the payer signs, the contract
/// accepts only one.
pub fn authorized_payment(chain: &str, token: &str, payer: &str, nonce: &[u8; 32]) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/authorization").field(chain.as_bytes()).field(token.as_bytes());
    hash.field(payer.as_bytes()).field(nonce).finish()
}

/// Identifies an owner's ERC-20 permit by its nonce (ERC-2612, DAI). However many the owner signs, and for whichever
/// spender, the contract accepts only one.
pub fn permit_nonce(chain: &str, token: &str, owner: &str, nonce: &str) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/permit").field(chain.as_bytes()).field(token.as_bytes());
    hash.field(owner.as_bytes()).field(nonce.as_bytes()).finish()
}

/// Identifies a Bitcoin transaction by an outpoint that it spends. However many are signed, the chain accepts only one.
pub fn spent_coin(chain: &str, outpoint: &[u8; 36]) -> Digest {
    TaggedHash::new("tally/v1/claimant/coin").field(chain.as_bytes()).field(outpoint).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_use_identifier_depends_on_every_field() {
        let acme = Tenant::parse("acme").unwrap();
        let globex = Tenant::parse("globex").unwrap();
        let intent_key = |tenant, request, intent| {
            Claimant::of_intent(tenant, RequestId([request; 16]), &Digest([intent; 32])).exclusion_key
        };
        let names = [
            intent_key(&acme, 1, 1),
            intent_key(&acme, 1, 2),
            intent_key(&acme, 2, 1),
            intent_key(&globex, 1, 1),
            account_nonce("eip155:1", "0xaa", 1),
            account_nonce("eip155:1", "0xaa", 2),
            account_nonce("eip155:1", "0xab", 1),
            account_nonce("eip155:10", "0xaa", 1),
            authorized_payment("eip155:1", "0xcc", "0xaa", &[1; 32]),
            authorized_payment("eip155:1", "0xcc", "0xaa", &[2; 32]),
            authorized_payment("eip155:1", "0xcc", "0xab", &[1; 32]),
            authorized_payment("eip155:1", "0xcd", "0xaa", &[1; 32]),
            authorized_payment("eip155:10", "0xcc", "0xaa", &[1; 32]),
            permit_nonce("eip155:1", "0xcc", "0xaa", "1"),
            permit_nonce("eip155:1", "0xcc", "0xaa", "2"),
            permit_nonce("eip155:1", "0xcc", "0xab", "1"),
            permit_nonce("eip155:1", "0xcd", "0xaa", "1"),
            permit_nonce("eip155:10", "0xcc", "0xaa", "1"),
            spent_coin("bip122:a", &[1; 36]),
            spent_coin("bip122:a", &[2; 36]),
            spent_coin("bip122:b", &[1; 36]),
        ];
        assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), names.len());
    }
}
