//! Presignatures that are made before anybody asks for a signature.
//!
//! An attacker who knows the nonce point R before choosing the digest or path can forge ECDSA signatures
//! (RUSTSEC-2025-0127). To prevent this, R is shifted by a value that nobody knows until that choice is made (Groth and
//! Shoup, ePrint 2021/1330). Each member commits to a [`Seed`] with the presignature, and reveals it only after
//! assigning the presignature to one request. One honest seed makes the shift unpredictable. The last member to reveal
//! can abort, but cannot change its seed.
//!
//! The native engine also keeps R itself hidden until then (section 8.5). It still needs the shift. If all signers are
//! restored from memory snapshots, they use a presignature twice. Without the shift, R would repeat in public, and
//! anyone could compute the key.
//!
//! FROST needs no shift, because its binding factors hash the message (RFC 9591, section 4.4). FROST signers still
//! commit to seeds and reveal them.

use crate::batch::Presignatures;
use crate::fault::{BadMessage, Fault, Misuse};
use crate::offline::{Material, Presignature};
use crate::online::ecdsa;
use crate::{native, online};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, EcdsaEngine, PartyIndex, Scheme};
use zeroize::Zeroizing;

/// A seed that has been revealed.
pub type Opening = [u8; 32];

/// One member's part of the entropy that re-randomises one presignature.
pub struct Seed(Box<Zeroizing<Opening>>);

impl Seed {
    pub fn random<R: CryptoRng + ?Sized>(rng: &mut R) -> Self {
        let mut seed = Box::new(Zeroizing::new([0; 32]));
        rng.fill_bytes(seed.as_mut_slice());
        Self(seed)
    }

    /// The commitment to `party`'s seed, which is sent to the other members.
    pub fn commitment(&self, party: PartyIndex) -> Digest {
        commitment(party, &self.0)
    }
}

fn commitment(party: PartyIndex, opening: &Opening) -> Digest {
    TaggedHash::new("tally/v1/seed").field(&[party.get()]).field(opening).finish()
}

/// A presignature that waits for its request. It signs only after [`Presigned::open`], and is neither `Clone`, `Debug`
/// nor `Serialize`.
pub struct Presigned {
    presignature: Presignature,
    scheme: Scheme,
    seed: Seed,
    /// The seed commitments of all signers, in index order.
    commitments: Vec<Digest>,
}

impl Presigned {
    /// Joins presignature i with this member's seed i, and with every signer's commitment i.
    ///
    /// # Errors
    /// [`Misuse::Count`] unless every presignature has exactly one seed and a commitment from each signer, and this
    /// member's commitments match its seeds.
    pub fn from_batch(
        presignatures: Presignatures,
        scheme: Scheme,
        seeds: Vec<Seed>,
        commitments: &BTreeMap<PartyIndex, Vec<Digest>>,
    ) -> Result<Vec<Self>, Fault> {
        let presignatures = presignatures.0;
        let count_error = Fault::caller(Misuse::Count);
        if presignatures.len() != seeds.len() {
            return Err(count_error);
        }

        let one = |(index, (mut presignature, seed)): (usize, (Presignature, Seed))| {
            let party_commitment = |party: PartyIndex| commitments.get(&party)?.get(index).copied();
            if party_commitment(presignature.me) != Some(seed.commitment(presignature.me)) {
                return None;
            }

            // Votes carry the binding, so they also fix every signer's seed (section 8.5).
            let commitments: Vec<_> = presignature.signers.iter().map(party_commitment).collect::<Option<_>>()?;
            let binding = TaggedHash::new("tally/v1/presigned").field(&presignature.binding.0);
            presignature.binding = commitments.iter().fold(binding, |hash, one| hash.field(&one.0)).finish();
            Some(Self { presignature, scheme, seed, commitments })
        };

        presignatures.into_iter().zip(seeds).enumerate().map(one).collect::<Option<_>>().ok_or(count_error)
    }

    /// The hash that votes bind to a digest, as [`Presignature::binding`]. It also covers the seed commitments.
    pub fn binding(&self) -> Digest {
        self.presignature.binding
    }

    /// This member's seed.
    ///
    /// # Security
    /// The caller must have assigned this presignature to one request, and must drop it if the attempt ends without
    /// using it, for any reason.
    pub fn opening(&self) -> Opening {
        **self.seed.0
    }

    /// The opening of this member's commitment to its nonce point, for one peer. Only the native ECDSA engine has such
    /// a commitment, and the result is empty otherwise.
    ///
    /// # Security
    /// As [`Presigned::opening`].
    pub fn nonce_opening(&self, to: PartyIndex) -> Vec<u8> {
        match &self.presignature.material {
            Material::Hidden(hidden) => hidden.opening(to),
            Material::Ecdsa(_) | Material::Ed25519(_) | Material::Taproot(_) => Vec::new(),
        }
    }

    /// Checks every signer's seed and every peer's [nonce opening](Presigned::nonce_opening), and returns the
    /// presignature that the seeds re-randomise. A missing nonce opening counts as empty.
    ///
    /// # Errors
    /// [`BadMessage::Opening`] of the first signer whose seed is wrong; [`Misuse::MissingSigner`]; the fault of a
    /// nonce opening.
    pub fn open(
        self,
        seeds: &BTreeMap<PartyIndex, Opening>,
        nonce_openings: &BTreeMap<PartyIndex, Vec<u8>>,
    ) -> Result<Presignatures, Fault> {
        // All seeds are checked before any nonce opening (section 8.5). A wrong seed only names its sender, whereas a
        // wrong nonce point bans the sender and destroys the pairing.
        let Self { presignature, commitments, .. } = &self;
        let round = online::round(self.scheme);
        let mut entropy = TaggedHash::new("tally/v1/openings");
        for (party, committed) in presignature.signers.iter().zip(commitments) {
            let seed = seeds.get(&party).ok_or(Fault::caller(Misuse::MissingSigner))?;
            if commitment(party, seed) != *committed {
                return Err(Fault::Violation { culprit: party, round, what: BadMessage::Opening });
            }
            entropy = entropy.field(seed);
        }
        let presignature = self.presignature;
        let seeds = Some(entropy.finish());

        let nonce_opening = |party| (party, nonce_openings.get(&party).map(Vec::as_slice).unwrap_or_default());
        let received: BTreeMap<_, _> = presignature.signers.others(presignature.me).map(nonce_opening).collect();
        let unexpected = received.iter().find(|(_, opening)| !opening.is_empty());
        let material = match (presignature.material, unexpected) {
            // The engine gives access to `u_i` and `v_i` only when every peer's opening has passed (invariant 6).
            (Material::Hidden(hidden), _) => {
                let shares = hidden.open(&received).map_err(|abort| native::fault(abort, round))?;
                Material::Ecdsa(ecdsa::Material { shares, engine: EcdsaEngine::Native, seeds })
            }
            (_, Some((culprit, _))) => {
                return Err(Fault::Violation { culprit: *culprit, round, what: BadMessage::Malformed });
            }
            (Material::Ecdsa(material), None) => Material::Ecdsa(ecdsa::Material { seeds, ..material }),
            (frost @ (Material::Ed25519(_) | Material::Taproot(_)), None) => frost,
        };

        Ok(Presignatures(vec![Presignature { material, ..presignature }]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k256::{ProjectivePoint, Scalar};
    use tally_domain::{SignerSet, Threshold};

    /// The binding and the shift's entropy of one and the same presignature, when the second signer has this seed.
    fn with_peer_seed(byte: u8) -> (Digest, Option<Digest>) {
        let [me, other] = [1, 2].map(|n| PartyIndex::new(n).unwrap());
        let signers = SignerSet::new(Threshold::new(2, 3).unwrap(), &[me, other]).unwrap();
        let big_r = ProjectivePoint::GENERATOR;
        let one = Scalar::ONE;
        let shares = Box::new(tally_ecdsa::Opened { big_r, phi: one, u: one, v: one });
        let material = Material::Ecdsa(ecdsa::Material { shares, engine: EcdsaEngine::Legacy, seeds: None });
        let presignatures =
            Presignatures(vec![Presignature { me, key: Vec::new(), signers, binding: Digest([5; 32]), material }]);
        let openings = BTreeMap::from([(me, [1; 32]), (other, [byte; 32])]);
        let commitments = openings.iter().map(|(party, seed)| (*party, vec![commitment(*party, seed)])).collect();
        let seeds = vec![Seed(Box::new(Zeroizing::new([1; 32])))];
        let presigned =
            Presigned::from_batch(presignatures, Scheme::EcdsaSecp256k1, seeds, &commitments).unwrap().remove(0);
        let opened = presigned.open(&openings, &BTreeMap::new()).unwrap().0.remove(0);
        let Material::Ecdsa(material) = &opened.material else { panic!("of another scheme") };
        (opened.binding, material.seeds)
    }

    #[test]
    fn s_3_11_each_signers_seed_is_in_the_binding_and_in_the_shift() {
        let one = with_peer_seed(2);
        let other = with_peer_seed(3);
        assert_eq!(one, with_peer_seed(2));
        assert!(one.0 != other.0 && one.1 != other.1);
    }

    /// The largest case is FROST with eight signers, the maximum for which pools are kept.
    #[test]
    fn a_presignature_takes_4_kib_at_most() {
        use crate::offline::{ed25519, frost};
        let per_signer = size_of::<crate::ed25519::Commitment>()
            .max(size_of::<(PartyIndex, frost::Commitment<crate::frost::Taproot>)>());
        // The two nonces of Ed25519 have an allocation of their own.
        let material = (size_of::<ed25519::Material>() + 2 * 32).max(size_of::<frost::Material>());
        let fixed_size = size_of::<Presigned>() + material;
        // The seed and the public key are on the heap too.
        assert!(fixed_size + 32 + 33 + 8 * (per_signer + size_of::<Digest>() + 1) <= 4_096);
    }
}
