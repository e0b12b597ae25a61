//! Decodes requests to sign one or more raw digests: hashes whose preimage the nodes do not see. The `to_sign` callback
//! validates one digest and converts it to the signing input for the key's scheme.

use crate::{ChainError, Decoded, Job, Jobs, ToSign};
use tally_domain::facts::{Facts, RawFacts};
use tally_domain::signatures::RawDigest;
use tally_domain::{Edition, EditionRule};

pub(crate) fn decode_single(
    content: &[u8],
    to_sign: impl Fn(&[u8]) -> Result<ToSign, ChainError>,
) -> Result<Decoded, ChainError> {
    let facts = Facts::Raw(RawFacts { bytes: content.len() as u64 });
    Ok(Decoded { facts, jobs: to_sign(content)?.into(), account_nonce: None })
}

pub(crate) fn decode_list(
    edition: Edition,
    content: &[u8],
    to_sign: impl Fn(&[u8]) -> Result<ToSign, ChainError>,
) -> Result<Decoded, ChainError> {
    if edition.lacks(EditionRule::DigestLists) {
        return Err(ChainError::ListNeedsEdition);
    }
    let mut facts = Vec::new();
    let mut jobs = Vec::new();
    for (raw, number) in RawDigest::decode_list(content).map_err(ChainError::RawList)?.into_iter().zip(1..) {
        let digest_bytes = raw.to_bytes();
        let to_sign = to_sign(&digest_bytes).map_err(|why| ChainError::Entry { number, why: Box::new(why) })?;
        facts.push(RawFacts { bytes: digest_bytes.len() as u64 });
        jobs.push(Job { path: raw.path, to_sign });
    }
    Ok(Decoded { facts: Facts::RawList(facts), jobs: Jobs::new(jobs)?, account_nonce: None })
}
