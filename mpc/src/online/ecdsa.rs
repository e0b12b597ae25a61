//! The online round of both ECDSA engines (section 8.6), with a re-randomised presignature (ePrint 2021/1330):
//! `R' = R + delta*G`, `u' = u + delta*phi`, `v' = v + tweak*phi`, `w' = m*phi + x(R')*v'`, and
//! `s = sum(w') / sum(u')`.
//!
//! Here `phi`, `u` and `v` come from the presignature's [`Material`], `m` is the digest, `tweak` derives the child key,
//! and `delta` is an unpredictable public shift. Without delta, presignatures allow a cube-root attack when combined
//! with additive derivation (RUSTSEC-2025-0127), and a forgery when the digest is chosen after R is known. Reusing a
//! presignature is never safe, even with re-randomisation.

use super::SignTask;
use crate::fault::{BadMessage, Disagreement, FailedCheck, Fault, Misuse};
use crate::signature::Signature;
use k256::elliptic_curve::PrimeField as _;
use k256::elliptic_curve::group::GroupEncoding as _;
use k256::elliptic_curve::ops::Reduce as _;
use k256::elliptic_curve::point::AffineCoordinates as _;
use k256::elliptic_curve::scalar::IsHigh as _;
use k256::{AffinePoint, FieldBytes, ProjectivePoint, Scalar};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, EcdsaEngine, PartyIndex};
use tally_ecdsa::Opened;

/// A presignature whose nonce point is known.
pub(crate) struct Material {
    pub(crate) shares: Box<Opened>,
    /// The engine that has made it.
    pub(crate) engine: EcdsaEngine,
    /// Hash of the signers' seeds, if it was made before its request ([`crate::presigned`]).
    pub(crate) seeds: Option<Digest>,
}

/// Shares of numerator and denominator of s, and the point that they are for.
#[derive(Serialize, Deserialize)]
pub(super) struct Partial {
    context: [u8; 32],
    big_r: AffinePoint,
    w: Scalar,
    u: Scalar,
}

/// Computes `w` and `u`. The caller holds the quorum certificate, and drops the presignature afterwards.
pub(super) fn partial(material: &Material, task: &SignTask, binding: &Digest) -> Result<Vec<u8>, Fault> {
    // R′ = R + δ·G, and r = scalar(x of R′).
    let shares = &material.shares;
    let delta = delta(material, task, binding);
    let big_r = (shares.big_r + ProjectivePoint::mul_by_generator(&delta)).to_affine();
    let r = Scalar::reduce(&big_r.x());

    // A zero shift, a zero r or an R at infinity would make the signature unsafe or invalid. Each has probability
    // 2^-256.
    if bool::from(delta.is_zero()) || bool::from(r.is_zero()) || big_r == AffinePoint::IDENTITY {
        return Err(task.mismatch(Disagreement::Input));
    }

    // w = scalar(digest)·φ_i + r·(v_i + tweak·φ_i), and u = u_i + δ·φ_i. The signers' φ_i add up to the mask φ.
    // The term δ·φ_i therefore adds δ to the nonce, and tweak·φ_i adds the tweak to the key.
    let tweak = Option::<Scalar>::from(Scalar::from_repr(FieldBytes::from(task.derived.tweak)))
        .ok_or(Fault::Bug { what: "tweak not below the order" })?;
    let digest = digest_scalar(task)?;
    let w = digest * shares.phi + r * (shares.v + tweak * shares.phi);
    let u = shares.u + delta * shares.phi;

    task.add_header(&crate::wire::encode(&Partial { context: task.context.0, big_r, w, u })?)
}

/// Adds up the partials. The caller must verify the result.
pub(super) fn combine(task: &SignTask, partials: &BTreeMap<PartyIndex, Vec<u8>>) -> Result<Signature, Fault> {
    let partials = partials.iter().map(|(from, bytes)| Ok((*from, task.read(*from, bytes)?)));
    let partials: BTreeMap<PartyIndex, Partial> = partials.collect::<Result<_, Fault>>()?;

    // Signers that saw different nonce points must not get a signature (D11 in section 13.1).
    let big_r = partials.values().next().ok_or(Fault::caller(Misuse::MissingSigner))?.big_r;
    if partials.values().any(|p| p.context != task.context.0 || p.big_r != big_r) {
        return Err(task.mismatch(Disagreement::Input));
    }

    // s = Σ w / Σ u. The mask φ is a factor of both sums, and cancels.
    let numerator = partials.values().fold(Scalar::ZERO, |sum, p| sum + p.w);
    let denominator = partials.values().fold(Scalar::ZERO, |sum, p| sum + p.u);
    let inverse = Option::<Scalar>::from(denominator.invert()).ok_or(task.mismatch(Disagreement::Signature))?;
    let s = numerator * inverse;

    let x = big_r.x();
    let r = Scalar::reduce(&x).to_repr();
    // Taking -s for s turns R into -R, whose y has the other parity.
    let flipped = bool::from(s.is_high());
    let odd = bool::from(big_r.y_is_odd()) != flipped;
    let recovery_id = u8::from(odd) | u8::from(r != x) << 1;
    let s = if flipped { -s } else { s };

    Ok(Signature::Ecdsa { r: r.into(), s: s.to_repr().into(), recovery_id })
}

/// Names the sender of a partial signature that does not combine with this node's own, when there is no third signer.
/// The certificate shows that the sender has agreed to the same presignature and input, so nothing else can be wrong.
pub(super) fn blame(task: &SignTask, culprit: PartyIndex, bytes: &[u8]) -> Fault {
    match task.read::<Partial>(culprit, bytes) {
        Ok(partial) if partial.context == task.context.0 => {
            Fault::Malicious { culprit, round: task.round(), what: FailedCheck::Partial }
        }
        Ok(_) => task.violation(culprit, BadMessage::OtherSession),
        Err(fault) => fault,
    }
}

/// Computes the shift of R from all inputs of the signature, and from entropy revealed after they were fixed (S-3.11).
/// Every signer computes it independently. Combining does not need it, so a node that never saw the seeds can combine
/// stored partials.
fn delta(material: &Material, task: &SignTask, binding: &Digest) -> Scalar {
    let hash = TaggedHash::new("tally/v1/rerandomise")
        .field(binding.as_bytes())
        .field(&material.shares.big_r.to_bytes())
        .field(&task.derived.public_key)
        .field(&task.derived.tweak)
        .field(&task.input.message)
        .field(&task.signers.to_bytes())
        .field(task.input.entropy.as_bytes());
    let hash = material.seeds.iter().fold(hash, |hash, seeds| hash.field(&seeds.0)).finish();

    // The order is within 2^-127 of 2^256, so reducing is uniform enough.
    Scalar::reduce(&FieldBytes::from(hash.0))
}

fn digest_scalar(task: &SignTask) -> Result<Scalar, Fault> {
    let digest: [u8; 32] = task.input.message.as_slice().try_into().map_err(|_| Fault::caller(Misuse::DigestLength))?;
    Ok(Scalar::reduce(&FieldBytes::from(digest)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::online::SignInput;
    use crate::share::KeyPublic;
    use tally_domain::{DerivationPath, Scheme, SignerSet, Threshold};

    fn task(members: [u8; 2], message: u8, path: &str, entropy: u8) -> SignTask {
        let threshold = Threshold::new(2, 3).unwrap();
        let public_key = AffinePoint::GENERATOR.to_bytes().to_vec();
        let key = KeyPublic { scheme: Scheme::EcdsaSecp256k1, threshold, public_key, public_shares: Vec::new() };
        let signers = SignerSet::new(threshold, &members.map(|i| PartyIndex::new(i).unwrap())).unwrap();
        let path = DerivationPath::parse(path).unwrap();
        let input = SignInput { message: vec![message; 32], path, merkle_root: None, entropy: Digest([entropy; 32]) };
        SignTask::new(key, Digest([7; 32]), signers, input).unwrap()
    }

    #[test]
    fn s_3_11_every_signing_input_changes_r() {
        let material = |point: ProjectivePoint| Material {
            shares: Box::new(Opened { big_r: point, phi: Scalar::ONE, u: Scalar::ONE, v: Scalar::ONE }),
            engine: EcdsaEngine::Native,
            seeds: None,
        };
        let one = material(ProjectivePoint::GENERATOR);
        let two = material(ProjectivePoint::GENERATOR.double());
        let bound = Digest([1; 32]);
        let other = Digest([2; 32]);
        let base = || task([1, 2], 1, "m", 1);
        let opened = |byte: u8| {
            let mut material = material(ProjectivePoint::GENERATOR);
            material.seeds = Some(Digest([byte; 32]));
            material
        };
        let deltas = [
            delta(&one, &base(), &bound),
            delta(&two, &base(), &bound),
            delta(&one, &base(), &other),
            delta(&one, &task([1, 3], 1, "m", 1), &bound),
            delta(&one, &task([1, 2], 2, "m", 1), &bound),
            delta(&one, &task([1, 2], 1, "m/0", 1), &bound),
            delta(&one, &task([1, 2], 1, "m", 2), &bound),
            delta(&opened(1), &base(), &bound),
            delta(&opened(2), &base(), &bound),
        ];
        let distinct: std::collections::BTreeSet<_> = deltas.iter().map(|d| d.to_repr()).collect();
        assert_eq!(distinct.len(), deltas.len());
        assert_eq!(delta(&one, &base(), &bound), deltas[0]);
    }
}
