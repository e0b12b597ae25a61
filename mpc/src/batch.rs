//! Several signatures in one session (section 4.3). Each has its own presignature, and one hash (the binding)
//! identifies all the presignatures in order. One message carries all partial signatures, so a signer sends all of them
//! or none.
//!
//! A batch of one is byte-identical to an unbatched signature, with the same session ID, messages, binding and partial
//! signature.

mod offline;
mod pairing;

pub use offline::{BatchOffline, FROST_GROUP, PRESIGNATURES_MAX};
pub use pairing::receive_offer;

use crate::fault::{BadMessage, Fault, Misuse};
use crate::{Combiner, KeyShare, Presignature, SignInput, Signature, online};
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, PartyIndex, Scheme, SignerSet};

/// One [`Presignature`] for each signature of a batch, in order. It is consumed on use, like a single presignature.
pub struct Presignatures(pub(crate) Vec<Presignature>);

impl Presignatures {
    /// The hash that votes bind to the digest of the batch (S-3.4). Both hash their lists in order, which ties
    /// presignature i to input i.
    pub fn binding(&self) -> Digest {
        if let [only] = self.0.as_slice() {
            return only.binding();
        }

        let hash = TaggedHash::new("tally/v1/presignatures").number(self.0.len() as u64);
        self.0.iter().fold(hash, |hash, presignature| hash.field(&presignature.binding().0)).finish()
    }
}

/// Computes this node's partial signatures, as one message; see [`online::partial`].
///
/// # Errors
/// [`Fault::Caller`] when share, presignatures and inputs do not belong together.
pub fn partials(
    presignatures: Presignatures,
    share: &KeyShare,
    chain_code: &Digest,
    inputs: &[SignInput],
) -> Result<(BatchCombiner, Vec<u8>), Fault> {
    if presignatures.0.len() != inputs.len() {
        return Err(Fault::caller(Misuse::Count));
    }

    let pairs = presignatures.0.into_iter().zip(inputs);
    let results = pairs.map(|(presignature, input)| online::partial(presignature, share, chain_code, input));
    let (combiners, parts): (_, Vec<_>) = results.collect::<Result<_, _>>()?;

    let mut bytes = Vec::new();
    match parts.as_slice() {
        [only] => bytes.extend(only),
        parts => parts.iter().try_for_each(|part| append(&mut bytes, part))?,
    }

    Ok((BatchCombiner { scheme: share.scheme(), combiners }, bytes))
}

/// Collects the partials of a batch. Public data only.
pub struct BatchCombiner {
    scheme: Scheme,
    combiners: Vec<Combiner>,
}

impl BatchCombiner {
    /// Adds the partial signatures of `from`, as identified by the channel. Returns all signatures once no partial is
    /// missing and every signature has been verified.
    ///
    /// # Errors
    /// As [`Combiner::add`]; the batch cannot be completed afterwards.
    pub fn add(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Option<Vec<Signature>>, Fault> {
        let parts = split_partials(self.scheme, from, bytes, self.combiners.len())?;
        let added = self.combiners.iter_mut().zip(parts).map(|(combiner, part)| combiner.add(from, part));
        Ok(added.collect::<Result<Vec<_>, _>>()?.into_iter().collect())
    }
}

/// Combines the stored partial signatures of a batch; see [`online::combine`].
///
/// # Errors
/// As [`online::combine`].
pub fn combine(
    partials: &BTreeMap<PartyIndex, Vec<u8>>,
    record: &KeyRecord,
    signers: &SignerSet,
    inputs: &[SignInput],
) -> Result<Vec<Signature>, Fault> {
    let mut by_input = vec![BTreeMap::new(); inputs.len()];
    for (from, bytes) in partials {
        for (input_partials, part) in
            by_input.iter_mut().zip(split_partials(record.scheme, *from, bytes, inputs.len())?)
        {
            input_partials.insert(*from, part.to_vec());
        }
    }

    by_input.iter().zip(inputs).map(|(partials, input)| online::combine(partials, record, signers, input)).collect()
}

fn split_partials(scheme: Scheme, from: PartyIndex, bytes: &[u8], count: usize) -> Result<Vec<&[u8]>, Fault> {
    let parts = if count == 1 { Some(vec![bytes]) } else { split(bytes, count) };
    parts.ok_or(Fault::Violation { culprit: from, round: online::round(scheme), what: BadMessage::Malformed })
}

/// Appends a part to a message, with a two-byte length prefix.
fn append(message: &mut Vec<u8>, part: &[u8]) -> Result<(), Fault> {
    let length = u16::try_from(part.len()).map_err(|_| Fault::Bug { what: "length of a part" })?;
    message.extend(length.to_be_bytes());
    message.extend(part);
    Ok(())
}

/// The parts of a message, if it has exactly `count`.
fn split(mut message: &[u8], count: usize) -> Option<Vec<&[u8]>> {
    let mut parts = Vec::with_capacity(count);
    for _ in 0..count {
        let (length, rest) = message.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        parts.push(part);
        message = rest;
    }

    message.is_empty().then_some(parts)
}
