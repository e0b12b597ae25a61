//! FROST in the library (RFC 9591, sections 5.2 and 5.3), under the child key: round 2 for Taproot, and aggregation
//! with blame for both suites.

use super::{Cached as AnyCached, SignTask};
use crate::fault::{BadMessage, Disagreement, Fault, Misuse};
use crate::frost::{self, Suite, Taproot};
use crate::offline::frost::{CommitmentList, Material};
use crate::share::FrostShare;
use crate::signature::Signature;
use crate::wire;
use frost_core::SigningPackage;
use frost_core::keys::PublicKeyPackage;
use frost_core::round2::{self, SignatureShare};
use std::collections::BTreeMap;
use tally_domain::PartyIndex;

/// A signature share and the commitment list it was computed with: `context ‖ list ‖ share`. The list stays encoded,
/// because it has the same bytes in all partials.
struct Partial<'a> {
    context: &'a [u8; 32],
    list: &'a [u8],
    share: &'a [u8; 32],
}

/// The commitment list and key that this signer used. The other partials are expected to use the same.
pub(crate) struct Cached<C: Suite> {
    list: CommitmentList<C>,
    encoded_list: Vec<u8>,
    keys: PublicKeyPackage<C>,
}

impl<'a> Partial<'a> {
    fn read(task: &SignTask, from: PartyIndex, bytes: &'a [u8]) -> Result<Self, Fault> {
        let parts = |body: &'a [u8]| {
            let (context, rest) = body.split_first_chunk()?;
            let (list, share) = rest.split_last_chunk()?;
            Some(Self { context, list, share })
        };
        parts(task.strip_header(from, bytes)?).ok_or(task.violation(from, BadMessage::Malformed))
    }

    fn read_list<C: Suite>(&self, task: &SignTask, from: PartyIndex) -> Result<CommitmentList<C>, Fault> {
        wire::decode(self.list).ok_or(task.violation(from, BadMessage::Malformed))
    }
}

/// Computes `z_i` under the output key, and encodes the partial signature (section 9.3 of the specification).
pub(super) fn partial(
    material: &Material,
    secret: &FrostShare<Taproot>,
    task: &SignTask,
) -> Result<(Vec<u8>, AnyCached), Fault> {
    let package = frost::signing_share(secret.package(), &task.derived)?;

    // The library checks that the list contains our own commitments unchanged.
    let list = material.list();
    let signing_package = SigningPackage::new(list.to_library()?, &task.input.message);
    let share = round2::sign(&signing_package, &material.nonces, &package)
        .map_err(|e| frost::classify_error(&e, task.round(), Disagreement::Input))?;

    let encoded_list = wire::encode(&list)?.to_vec();
    let bytes = task.add_header(&[&task.context.0, encoded_list.as_slice(), &share.serialize()].concat())?;

    let keys = secret.public(&task.key)?.clone();
    Ok((bytes, AnyCached::Taproot(Box::new(Cached { list, encoded_list, keys }))))
}

pub(super) fn check_encoding<C: Suite>(
    task: &SignTask,
    from: PartyIndex,
    bytes: &[u8],
    cached: Option<&Cached<C>>,
) -> Result<(), Fault> {
    let partial = Partial::read(task, from, bytes)?;
    match cached {
        Some(cached) if cached.encoded_list == partial.list => Ok(()),
        _ => partial.read_list::<C>(task, from).map(drop),
    }
}

/// Combines the partials, or names the first signer whose `z_j` is invalid (section 9.3 of the specification).
pub(super) fn combine<C: Suite>(
    task: &SignTask,
    partials: &BTreeMap<PartyIndex, Vec<u8>>,
    cached: Option<&Cached<C>>,
) -> Result<Signature, Fault> {
    let partials = partials.iter().map(|(from, bytes)| Ok((*from, Partial::read(task, *from, bytes)?)));
    let partials: BTreeMap<_, _> = partials.collect::<Result<_, Fault>>()?;

    // The context and the list are compared before any `z_j` is checked. An honest signer's `z_j` is invalid for
    // another input or list, and the library would name that signer for a ban.
    let (from, first) = partials.iter().next().ok_or(Fault::caller(Misuse::MissingSigner))?;
    let matches_first = |p: &Partial<'_>| *p.context == task.context.0 && p.list == first.list;
    if !partials.values().all(matches_first) {
        // The first partial may be the dishonest one, so nobody is blamed.
        return Err(task.mismatch(Disagreement::Input));
    }

    let (list, keys) = match cached {
        Some(cached) if cached.encoded_list == first.list => (cached.list.clone(), cached.keys.clone()),
        _ => (first.read_list(task, *from)?, frost::public_keys(&task.key)?),
    };
    if !list.0.keys().copied().eq(task.signers.iter()) {
        return Err(task.mismatch(Disagreement::Input));
    }

    let mut shares = BTreeMap::new();
    for (party, partial) in &partials {
        let share = SignatureShare::deserialize(partial.share);
        let share = share.map_err(|_| task.violation(*party, BadMessage::Malformed))?;
        shares.insert(frost::identifier(*party)?, share);
    }

    // The library verifies the sum. Only if that fails does it check each `z_j` against `Y_j` (check `Partial`).
    let signing_package = SigningPackage::new(list.to_library()?, &task.input.message);
    let keys = frost::signing_public::<C>(keys, &task.derived)?;
    let signature = frost_core::aggregate(&signing_package, &shares, &keys)
        .map_err(|e| frost::classify_error(&e, task.round(), Disagreement::Signature))?;

    let bytes = signature.serialize().map_err(|_| task.mismatch(Disagreement::Signature))?;
    Ok(C::signature(bytes.try_into().map_err(|_| Fault::Bug { what: "length of a signature" })?))
}
