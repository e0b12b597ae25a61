//! Decodes the content of a request for a JWT. Only the key's home node sees the token itself, and checks that the
//! content describes it.

use crate::{ChainError, Decoded, ToSign};
use tally_domain::facts::Facts;
use tally_domain::jwt::JwtContent;
use tally_domain::{Edition, EditionRule};

/// `key_algorithm` is the JOSE name of the key's scheme.
pub(crate) fn decode(
    edition: Edition,
    key_algorithm: &'static str,
    chain: &str,
    content: &[u8],
) -> Result<Decoded, ChainError> {
    if edition.lacks(EditionRule::Jwts) {
        return Err(ChainError::NeedsEditionThree);
    }
    if !chain.is_empty() {
        return Err(ChainError::MessageForChain);
    }
    let JwtContent { algorithm, facts, digest } = JwtContent::from_bytes(content).map_err(ChainError::Jwt)?;
    if algorithm != key_algorithm {
        return Err(ChainError::JwtAlgorithm { given: algorithm, key: key_algorithm });
    }
    Ok(Decoded { facts: Facts::Jwt(facts), jobs: ToSign::of_digest(digest).into(), account_nonce: None })
}
