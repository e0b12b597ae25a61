//! An exclusion key identifies an effect that can happen only once, whichever request asks for it. One kind is an EVM
//! account's transaction with a given nonce. [`single_use_id`] knows the others: a token's authorization or permit with
//! a given nonce, and the spending of a Bitcoin output. A stuck payment that is resent with a higher fee is therefore
//! charged to velocity limits only once (docs/adr/0016).

use tally_domain::facts::Facts;
use tally_domain::reservation::account_nonce;
use tally_domain::{Digest, EditionRule, Intent};
use tally_policy::{Bundle, single_use_id};

/// Returns the ID of the intent's one-time effect, or `None` if only the request itself identifies it. `public_key`
/// returns the sending account's key, which each node computes from its own record.
pub(crate) fn exclusion_key(
    bundle: &Bundle,
    intent: &Intent,
    facts: &Facts,
    nonce: Option<u64>,
    public_key: impl FnOnce() -> Option<Vec<u8>>,
) -> Option<Digest> {
    if bundle.edition().lacks(EditionRule::ExclusiveRequests) {
        return None;
    }

    let Some(nonce) = nonce else { return single_use_id(bundle, facts) };
    let sender = tally_chains::evm_address(&public_key()?).ok()?;
    Some(account_nonce(&intent.chain, &sender, nonce))
}
