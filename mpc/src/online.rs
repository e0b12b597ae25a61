//! The single online round (sections 8.6 and 9.3): computing and combining partial signatures ("partials"). A partial
//! contains everything that combining needs, so any node can combine stored partials after a crash.

pub(crate) mod ecdsa;
mod ed25519;
mod frost;

use crate::derive::{DerivedKey, derive_output};
use crate::fault::{BadMessage, Disagreement, Fault, Misuse};
use crate::frost::{Ed25519, Taproot};
use crate::offline::{Material, Presignature};
use crate::share::{KeyPublic, KeyShare, Secret};
use crate::signature::{Signature, verify};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::{DerivationPath, Digest, EcdsaEngine, PartyIndex, Scheme, SignerSet};
use tally_ecdsa::on_wiped_stack;

/// Longest partial: FROST's list of 16 signers' commitments takes 1.1 KiB.
pub const PARTIAL_MAX_BYTES: usize = 2 * 1024;

/// First byte of a partial.
const VERSION: u8 = 1;

/// The input to a signature, fixed by the quorum certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignInput {
    /// Ed25519: the message. ECDSA and Taproot: its 32-byte digest.
    pub message: Vec<u8>,
    /// Path of the signing key below the root.
    pub path: DerivationPath,
    /// Taproot: the scripts that the output commits to, if any.
    pub merkle_root: Option<Digest>,
    /// Public entropy that nobody knew before the digest was fixed, such as the hash of the session's handshake
    /// messages (S-3.11). A party that could choose it after seeing R could forge signatures. A
    /// [`Presigned`](crate::Presigned) supplies such entropy itself.
    pub entropy: Digest,
}

/// Computes this node's partial signature. Consumes the presignature, even on failure.
///
/// # Security
/// The caller must hold a quorum certificate that binds [`Presignature::binding`] to this input, and must store the
/// bytes durably before sending them (S-3.3).
///
/// # Errors
/// [`Fault::Caller`] when share, presignature and input do not belong together.
pub fn partial(
    presignature: Presignature,
    share: &KeyShare,
    chain_code: &Digest,
    input: &SignInput,
) -> Result<(Combiner, Vec<u8>), Fault> {
    if share.party() != presignature.me || share.public_key() != presignature.key {
        return Err(Fault::caller(Misuse::OtherKey));
    }
    let task = SignTask::new(share.public().clone(), *chain_code, presignature.signers.clone(), input.clone())?;

    // The schemes only borrow the material. This function owns the presignature and drops it on every path, so it
    // cannot sign twice (invariant 6).
    let (bytes, cached) = on_wiped_stack(|| match (&presignature.material, share.secret()) {
        (Material::Ecdsa(material), Secret::Legacy(_) | Secret::Ecdsa(_)) => {
            ecdsa::partial(material, &task, &presignature.binding).map(|bytes| (bytes, Cached::Empty))
        }
        (Material::Ed25519(material), Secret::Ed25519(secret)) => ed25519::partial(material, secret, &task),
        (Material::Taproot(material), Secret::Taproot(secret)) => frost::partial(material, secret, &task),
        // The peers' openings have not been checked, so this presignature must not sign (section 8.5).
        (Material::Hidden(_), _) => Err(Fault::caller(Misuse::MissingSigner)),
        (Material::Ecdsa(_) | Material::Ed25519(_) | Material::Taproot(_), _) => {
            Err(Fault::Bug { what: "scheme of the share" })
        }
    })?;

    // This node trusts its own partial. With two signers, a failure to combine is therefore the peer's doing
    // (section 8.6).
    let is_native =
        matches!(&presignature.material, Material::Ecdsa(material) if material.engine == EcdsaEngine::Native);
    let blames_peer = is_native && task.signers.len() == 2;
    let partials = BTreeMap::from([(share.party(), bytes.clone())]);
    Ok((Combiner { task, cached, partials, blames_peer }, bytes))
}

/// Collects the partials of one signature. Public data only.
pub struct Combiner {
    task: SignTask,
    cached: Cached,
    partials: BTreeMap<PartyIndex, Vec<u8>>,
    /// Whether an invalid ECDSA signature can only be the doing of the one other signer.
    blames_peer: bool,
}

impl Combiner {
    /// Adds a partial from `from`, as identified by the channel. Returns the signature once all partials are present.
    ///
    /// # Errors
    /// [`Fault`], as [`combine`]. With two signers, the native ECDSA engine also names the sender of an invalid
    /// partial. A malformed or duplicate partial is rejected, and the others are kept.
    pub fn add(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Option<Signature>, Fault> {
        if !self.task.signers.contains(from) {
            return Err(Fault::caller(Misuse::NotAMember(from)));
        }
        self.task.check_encoding(from, bytes, &self.cached)?;
        if self.partials.contains_key(&from) {
            return Err(self.task.violation(from, BadMessage::Duplicate));
        }

        self.partials.insert(from, bytes.to_vec());
        if self.partials.len() < self.task.signers.len() {
            return Ok(None);
        }

        match self.task.combine(&self.partials, &self.cached) {
            Err(Fault::Mismatch { .. }) if self.blames_peer => Err(ecdsa::blame(&self.task, from, bytes)),
            combined => combined.map(Some),
        }
    }

    /// The parties whose partial is missing.
    pub fn missing(&self) -> Vec<PartyIndex> {
        self.task.signers.iter().filter(|p| !self.partials.contains_key(p)).collect()
    }
}

/// Combines partials using only public data, and verifies the result under the derived key.
///
/// Each partial must be authenticated, by the channel or by its party's signed message. This matters because FROST
/// names the party whose partial does not verify, and the caller bans it.
///
/// # Errors
/// [`Misuse::MissingSigner`] when partials are missing or too many; [`Fault::Violation`] for one that cannot be read;
/// [`Fault::Malicious`] for a FROST partial that does not verify; [`Fault::Mismatch`] where nobody can be blamed.
pub fn combine(
    partials: &BTreeMap<PartyIndex, Vec<u8>>,
    record: &KeyRecord,
    signers: &SignerSet,
    input: &SignInput,
) -> Result<Signature, Fault> {
    let task = SignTask::new(KeyPublic::from_record(record), record.chain_code, signers.clone(), input.clone())?;
    for (from, bytes) in partials {
        task.check_encoding(*from, bytes, &Cached::Empty)?;
    }
    task.combine(partials, &Cached::Empty)
}

/// The number of the online round, which follows the offline ones; for faults only.
pub(crate) fn round(scheme: Scheme) -> u8 {
    match scheme {
        Scheme::EcdsaSecp256k1 => 3,
        Scheme::Ed25519 | Scheme::Taproot => 2,
    }
}

/// Data common to all partials that this signer has already decoded or computed.
pub(crate) enum Cached {
    Empty,
    Ed25519(ed25519::Cached),
    Taproot(Box<frost::Cached<Taproot>>),
}

/// The input, signers and key of one signature. All are public.
pub(crate) struct SignTask {
    key: KeyPublic,
    signers: SignerSet,
    input: SignInput,
    derived: DerivedKey,
    /// Hash of the fields above. Every partial includes it, to distinguish a partial for another task from an invalid
    /// one.
    context: Digest,
}

impl SignTask {
    fn new(key: KeyPublic, chain_code: Digest, signers: SignerSet, input: SignInput) -> Result<Self, Fault> {
        let members: Vec<_> = signers.iter().collect();
        if SignerSet::new(key.threshold, &members).is_err() {
            return Err(Fault::caller(Misuse::OtherKey));
        }
        if key.scheme != Scheme::Ed25519 && input.message.len() != 32 {
            return Err(Fault::caller(Misuse::DigestLength));
        }

        let derived = derive_output(key.scheme, &key.public_key, &chain_code, &input.path, input.merkle_root)?;

        // The `context` of sections 8.6 and 9.3.
        let context = TaggedHash::new("tally/v1/partial")
            .number(u64::from(key.scheme.number()))
            .field(&key.public_key)
            .field(chain_code.as_bytes())
            .field(&signers.to_bytes())
            .field(&input.message)
            .field(&input.path.to_bytes())
            .field(input.entropy.as_bytes());
        let context = input.merkle_root.iter().fold(context, |hash, root| hash.field(root.as_bytes())).finish();

        Ok(Self { key, signers, input, derived, context })
    }

    fn round(&self) -> u8 {
        round(self.key.scheme)
    }

    fn violation(&self, culprit: PartyIndex, what: BadMessage) -> Fault {
        Fault::Violation { culprit, round: self.round(), what }
    }

    fn mismatch(&self, what: Disagreement) -> Fault {
        Fault::Mismatch { round: self.round(), what }
    }

    /// Checks that a partial is well-formed.
    fn check_encoding(&self, from: PartyIndex, bytes: &[u8], cached: &Cached) -> Result<(), Fault> {
        match (self.key.scheme, cached) {
            (Scheme::EcdsaSecp256k1, _) => self.read::<ecdsa::Partial>(from, bytes).map(drop),
            (Scheme::Ed25519, Cached::Ed25519(cached)) if cached.share(bytes).is_some() => Ok(()),
            (Scheme::Ed25519, _) => frost::check_encoding::<Ed25519>(self, from, bytes, None),
            (Scheme::Taproot, Cached::Taproot(cached)) => frost::check_encoding(self, from, bytes, Some(cached)),
            (Scheme::Taproot, _) => frost::check_encoding::<Taproot>(self, from, bytes, None),
        }
    }

    fn header(&self) -> Result<Vec<u8>, Fault> {
        Ok(crate::wire::encode(&(VERSION, self.key.scheme.number()))?.to_vec())
    }

    /// Encodes a partial: version, scheme and the scheme-specific body.
    fn add_header(&self, body: &[u8]) -> Result<Vec<u8>, Fault> {
        Ok([&self.header()?, body].concat())
    }

    fn strip_header<'a>(&self, from: PartyIndex, bytes: &'a [u8]) -> Result<&'a [u8], Fault> {
        let header = self.header()?;
        if bytes.len() > PARTIAL_MAX_BYTES {
            Err(self.violation(from, BadMessage::Oversized))
        } else if bytes.len() < header.len() {
            Err(self.violation(from, BadMessage::Malformed))
        } else {
            bytes.strip_prefix(header.as_slice()).ok_or(self.violation(from, BadMessage::Version))
        }
    }

    fn read<P: Serialize + DeserializeOwned>(&self, from: PartyIndex, bytes: &[u8]) -> Result<P, Fault> {
        crate::wire::decode(self.strip_header(from, bytes)?).ok_or(self.violation(from, BadMessage::Malformed))
    }

    /// Combines the partials of exactly the signer set S. Returns only a signature that has passed [`verify`].
    fn combine(&self, partials: &BTreeMap<PartyIndex, Vec<u8>>, cached: &Cached) -> Result<Signature, Fault> {
        if !partials.keys().copied().eq(self.signers.iter()) {
            return Err(Fault::caller(Misuse::MissingSigner));
        }

        let is_valid =
            |signature: &Signature| verify(self.key.scheme, &self.derived.public_key, &self.input.message, signature);

        // An Ed25519 signer first tries the sum of the shares. If that is invalid, the library finds the fault below.
        if let Cached::Ed25519(cached) = cached
            && let Some(signature) = cached.aggregate(partials).filter(is_valid)
        {
            return Ok(signature);
        }

        let signature = match (self.key.scheme, cached) {
            (Scheme::EcdsaSecp256k1, _) => ecdsa::combine(self, partials),
            (Scheme::Ed25519, _) => frost::combine::<Ed25519>(self, partials, None),
            (Scheme::Taproot, Cached::Taproot(cached)) => frost::combine(self, partials, Some(cached)),
            (Scheme::Taproot, _) => frost::combine::<Taproot>(self, partials, None),
        }?;

        // A single ECDSA partial cannot be verified, so only this check finds a wrong `w` or `u`.
        if is_valid(&signature) { Ok(signature) } else { Err(self.mismatch(Disagreement::Signature)) }
    }
}
