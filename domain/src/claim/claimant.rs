//! Claimants, who hold claims. Claims of one claimant never exclude each other: they pay for the same one-time event.

use crate::digest::{Digest, TaggedHash};
use crate::ids::{RequestId, Tenant};

/// The holder of a claim.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claimant {
    /// Names the one-time event that the claim pays for: a request with its one intent, or an account's transaction,
    /// token payment or permit with one nonce, whichever request asks for it.
    pub once: Digest,
    /// The request that claims.
    pub request: RequestId,
}

impl Claimant {
    /// The claimant for a request with this intent. Another intent under the same id is another claimant.
    pub fn of_intent(tenant: &Tenant, request: RequestId, intent: &Digest) -> Self {
        let hash = TaggedHash::new("tally/v1/claimant/intent").field(tenant.as_str().as_bytes());
        Self { once: hash.field(&request.0).field(&intent.0).finish(), request }
    }

    /// Whether both pay for the same one-time event.
    pub fn is_same(&self, other: &Self) -> bool {
        self.once == other.once
    }
}

/// Names the transaction that an EVM account sends with a nonce. However many are signed, the chain takes one.
pub fn account_nonce(chain: &str, sender: &str, nonce: u64) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/nonce").field(chain.as_bytes());
    hash.field(sender.as_bytes()).number(nonce).finish()
}

/// Names the payment that a token contract makes upon an authorization with this nonce (EIP-3009). However many the
/// payer signs, the contract takes one.
pub fn authorized_payment(chain: &str, token: &str, payer: &str, nonce: &[u8; 32]) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/authorization").field(chain.as_bytes()).field(token.as_bytes());
    hash.field(payer.as_bytes()).field(nonce).finish()
}

/// Names the permit that a token contract takes from an owner with this nonce (ERC-2612, DAI). However many the owner
/// signs, and for whichever spender, the contract takes one.
pub fn permit_nonce(chain: &str, token: &str, owner: &str, nonce: &str) -> Digest {
    let hash = TaggedHash::new("tally/v1/claimant/permit").field(chain.as_bytes()).field(token.as_bytes());
    hash.field(owner.as_bytes()).field(nonce.as_bytes()).finish()
}

/// Names the transaction of Bitcoin that spends this outpoint. However many are signed, the chain takes one.
pub fn spent_coin(chain: &str, outpoint: &[u8; 36]) -> Digest {
    TaggedHash::new("tally/v1/claimant/coin").field(chain.as_bytes()).field(outpoint).finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claimants_differ_by_all_that_makes_something_happen_once() {
        let (acme, globex) = (Tenant::parse("acme").unwrap(), Tenant::parse("globex").unwrap());
        let of =
            |tenant, request, intent| Claimant::of_intent(tenant, RequestId([request; 16]), &Digest([intent; 32])).once;
        let names = [
            of(&acme, 1, 1),
            of(&acme, 1, 2),
            of(&acme, 2, 1),
            of(&globex, 1, 1),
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
