//! DKLs23 key generation (ePrint 2023/602, protocol 9.1) with the oblivious transfer (OT) set-up of every pair of
//! parties.
//!
//! Round 1 sends each receiver its fragment: the sender's polynomial evaluated at the receiver's index. Round 2
//! broadcasts commitments to the proof of the public share and to the chain code, and sends a commitment to the pair's
//! zero-share seed, from which signers derive masks that sum to zero. Round 3 sends an echo (a hash of all broadcasts)
//! of round 2, the committed values, and the pair's OT set-up. The library keeps commitment and proof in one struct,
//! but the proof is sent only in round 3.
//!
//! The values revealed in round 3 need no echo. The echoed commitments of round 2 bind each party to one value, and all
//! n sign the transcript.

use crate::derive;
use crate::fault::{BadMessage, Disagreement, Fault};
use crate::keygen::{KeygenOutput, echo, output};
use crate::legacy;
use crate::machine::{Messages, PartyContext, RoundMessages};
use crate::share::{KeyPublic, KeyShare, Secret};
use crate::wire;
use dkls23_core::DkgSession;
use dkls23_core::protocols::Parameters;
use dkls23_core::protocols::dkg::{
    BroadcastDerivationPhase2to4, BroadcastDerivationPhase3to4, ProofCommitment, TransmitInitMulPhase3to4,
    TransmitInitZeroSharePhase2to4, TransmitInitZeroSharePhase3to4,
};
use dkls23_core::utilities::ot::extension::KAPPA;
use dkls23_core::utilities::proofs::{DLogProof, R as PROOF_REPETITIONS, T as CHALLENGE_BITS};
use k256::elliptic_curve::PrimeField as _;
use k256::{AffinePoint, FieldBytes, PublicKey, Scalar, Secp256k1};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::{Digest, PartyIndex, Scheme, SecretBytes, Threshold};
use zeroize::Zeroizing;

/// Length of the salt in the library's commitments.
const SALT_BYTES: usize = 64;

/// Waits for round 1.
pub(crate) struct Fragments {
    threshold: Threshold,
    session: DkgSession<Secp256k1>,
    own_fragment: Zeroizing<[u8; 32]>,
}

/// Waits for round 2.
pub(crate) struct Commitments {
    threshold: Threshold,
    session: DkgSession<Secp256k1>,
    proof: ProofCommitment<Secp256k1>,
    chain_code: BroadcastDerivationPhase2to4,
}

/// Waits for round 3.
pub(crate) struct Reveals {
    threshold: Threshold,
    session: DkgSession<Secp256k1>,
    proof: ProofCommitment<Secp256k1>,
    commitments_by_party: BTreeMap<PartyIndex, BroadcastCommitments>,
    zero_share_commitments: Vec<TransmitInitZeroSharePhase2to4>,
    own_chain_code: BroadcastDerivationPhase3to4,
    echo: Digest,
}

/// The existing key that a reshare must reproduce.
pub(crate) struct ExistingKey {
    pub(crate) public: KeyPublic,
    pub(crate) chain_code: Digest,
    /// Hash over the dealers' commitments.
    pub(crate) commitments: Digest,
}

/// The commitments that every party broadcasts in round 2.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct BroadcastCommitments {
    proof: [u8; 32],
    chain_code: [u8; 32],
}

#[derive(Serialize, Deserialize)]
struct Commitment {
    all: BroadcastCommitments,
    zero: TransmitInitZeroSharePhase2to4,
}

#[derive(Serialize, Deserialize)]
struct Reveal {
    echo: [u8; 32],
    proof: DLogProof<Secp256k1>,
    chain_code: [u8; 32],
    chain_code_salt: Vec<u8>,
    zero: TransmitInitZeroSharePhase3to4,
    mul: TransmitInitMulPhase3to4<Secp256k1>,
}

fn session(ctx: &PartyContext, threshold: Threshold) -> Result<DkgSession<Secp256k1>, Fault> {
    let parameters = Parameters::new(threshold.t(), threshold.n()).map_err(|_| Fault::Bug { what: "threshold" })?;
    Ok(DkgSession::new(parameters, legacy::library_index(ctx.me)?, ctx.session.as_bytes().to_vec()))
}

fn scalar(bytes: &[u8; 32]) -> Option<Scalar> {
    Scalar::from_repr(FieldBytes::from(*bytes)).into()
}

/// Starts at round 2, with the share dealt by a reshare. The library only sums the fragments, so a single one is
/// enough.
pub(crate) fn start_with_share(
    ctx: &PartyContext,
    threshold: Threshold,
    share: &SecretBytes,
) -> Result<(Commitments, Messages), Fault> {
    let share = share.expose().try_into().ok().and_then(scalar).ok_or(Fault::Bug { what: "own share" })?;
    Commitments::new(ctx, threshold, session(ctx, threshold)?, &*Zeroizing::new([share]))
}

pub(crate) fn start(ctx: &PartyContext, threshold: Threshold) -> Result<(Fragments, Messages), Fault> {
    let session = session(ctx, threshold)?;
    let fragments: Zeroizing<Vec<Scalar>> = Zeroizing::new(session.phase1());
    let fragment = |to: PartyIndex| {
        let scalar = fragments.get(usize::from(to.get()) - 1).ok_or(Fault::Bug { what: "no fragment for a party" })?;
        Ok(Zeroizing::new(<[u8; 32]>::from(scalar.to_repr())))
    };

    let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| Ok(*fragment(to)?))?;
    Ok((Fragments { threshold, own_fragment: fragment(ctx.me)?, session }, messages))
}

impl Fragments {
    pub(crate) fn step(self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<(Commitments, Messages), Fault> {
        let received = bodies.decode(|_, bytes: &[u8; 32]| scalar(bytes).map(drop).ok_or(BadMessage::Malformed))?;
        let fragments: Option<Vec<Scalar>> = received.values().chain([&*self.own_fragment]).map(scalar).collect();
        let fragments = Zeroizing::new(fragments.ok_or(Fault::Bug { what: "own fragment" })?);
        Commitments::new(ctx, self.threshold, self.session, &fragments)
    }
}

impl Commitments {
    fn new(
        ctx: &PartyContext,
        threshold: Threshold,
        mut session: DkgSession<Secp256k1>,
        fragments: &[Scalar],
    ) -> Result<(Self, Messages), Fault> {
        let (proof, zero, chain_code) =
            session.phase2(fragments).map_err(|abort| legacy::classify_abort(&abort, ctx.me, 1))?;

        let all = BroadcastCommitments { proof: proof.commitment, chain_code: chain_code.cc_commitment };
        let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| {
            let zero = zero.iter().find(|z| z.parties.receiver.as_u8() == to.get());
            Ok(Commitment { all, zero: zero.ok_or(Fault::Bug { what: "no commitment for a peer" })?.clone() })
        })?;
        Ok((Self { threshold, session, proof, chain_code }, messages))
    }

    pub(crate) fn step(mut self, ctx: &PartyContext, bodies: &RoundMessages) -> Result<(Reveals, Messages), Fault> {
        let received = bodies.decode(|from, c: &Commitment| legacy::check_parties(&c.zero.parties, from, ctx.me))?;

        let own_broadcast =
            BroadcastCommitments { proof: self.proof.commitment, chain_code: self.chain_code.cc_commitment };
        let commitments_by_party: BTreeMap<_, _> =
            received.iter().map(|(p, c)| (*p, c.all)).chain([(ctx.me, own_broadcast)]).collect();
        let echo = echo_hash(ctx, 2, &commitments_by_party)?;

        let (zero, mul, chain_code) =
            self.session.phase3().map_err(|abort| legacy::classify_abort(&abort, ctx.me, 2))?;
        let messages = Messages::per_receiver(ctx.peers.iter().copied(), |to| {
            let zero = zero.iter().find(|z| z.parties.receiver.as_u8() == to.get());
            let mul = mul.iter().find(|m| m.parties.receiver.as_u8() == to.get());
            let (zero, mul) = zero.zip(mul).ok_or(Fault::Bug { what: "no set-up for a peer" })?;
            Ok(Reveal {
                echo: echo.0,
                proof: self.proof.proof.clone(),
                chain_code: chain_code.aux_chain_code,
                chain_code_salt: chain_code.cc_salt.clone(),
                zero: zero.clone(),
                mul: mul.clone(),
            })
        })?;

        let zero = received.into_values().map(|c| c.zero).collect();
        let Self { threshold, session, proof, .. } = self;
        Ok((
            Reveals {
                threshold,
                session,
                proof,
                commitments_by_party,
                zero_share_commitments: zero,
                own_chain_code: chain_code,
                echo,
            },
            messages,
        ))
    }
}

impl Reveals {
    pub(crate) fn finish(
        self,
        ctx: &PartyContext,
        bodies: &RoundMessages,
        existing: Option<&ExistingKey>,
    ) -> Result<KeygenOutput, Fault> {
        let received = bodies.decode(|from, reveal: &Reveal| reveal.check(from, ctx.me))?;

        // Check the echo before anything that could fail for another reason. An equivocating party must not make honest
        // parties blame each other.
        if received.values().any(|reveal| reveal.echo != self.echo.0) {
            return Err(Fault::Mismatch { round: 3, what: Disagreement::Broadcast });
        }

        let reveals_hash = self.hash_reveals(ctx, &received)?;

        // The library takes the commitments of round 2 and the values of round 3 in its own types, including ours.
        let mut commitments_by_party = BTreeMap::new();
        let mut chain_code_openings = BTreeMap::new();
        for (party, c) in &self.commitments_by_party {
            let sender_index = legacy::library_index(*party)?;
            commitments_by_party
                .insert(sender_index, BroadcastDerivationPhase2to4 { sender_index, cc_commitment: c.chain_code });
        }
        chain_code_openings.insert(legacy::library_index(ctx.me)?, self.own_chain_code);

        let mut proofs = vec![self.proof];
        let mut zero = Vec::new();
        let mut mul = Vec::new();
        for (from, reveal) in received {
            let index = legacy::library_index(from)?;
            let commitment =
                self.commitments_by_party.get(&from).ok_or(Fault::Bug { what: "no commitment of a peer" })?.proof;
            proofs.push(ProofCommitment { index, proof: reveal.proof, commitment });
            let aux_chain_code = reveal.chain_code;
            let cc_salt = reveal.chain_code_salt;
            chain_code_openings
                .insert(index, BroadcastDerivationPhase3to4 { sender_index: index, aux_chain_code, cc_salt });
            zero.push(reveal.zero);
            mul.push(reveal.mul);
        }

        // The library checks that each commitment opens, and verifies the proofs.
        let (mut party, group) = self
            .session
            .phase4(
                &proofs,
                &self.zero_share_commitments,
                &zero,
                &mul,
                &commitments_by_party,
                &chain_code_openings,
                |_| String::new(),
            )
            .map_err(|abort| legacy::classify_abort(&abort, ctx.me, 3))?;

        let public_share = |p| group.verifying_share(legacy::library_index(p)?).map_or_else(no_share, point_bytes);
        let public = KeyPublic {
            scheme: Scheme::EcdsaSecp256k1,
            threshold: self.threshold,
            public_key: point_bytes(&party.pk)?,
            public_shares: self.threshold.parties().map(public_share).collect::<Result<_, _>>()?,
        };

        // A reshare must end with the public shares that the dealers committed to, and keeps the key's chain code.
        let mut broadcasts = vec![self.echo, reveals_hash];
        if let Some(existing) = existing {
            if public != existing.public {
                return Err(Fault::Mismatch { round: 3, what: Disagreement::PublicKey });
            }
            party.derivation_data.chain_code = existing.chain_code.0;
            broadcasts.push(existing.commitments);
        }

        let chain_code = Digest(*party.chain_code());
        let share = KeyShare::new(ctx.me, public, Secret::Legacy(legacy::Share::new(party)))?;
        Ok(output(ctx, &broadcasts, share, chain_code))
    }

    /// Hashes the values that each party revealed to all others.
    fn hash_reveals(&self, ctx: &PartyContext, received: &BTreeMap<PartyIndex, Reveal>) -> Result<Digest, Fault> {
        let chain_code = &self.own_chain_code.aux_chain_code;
        let salt = &self.own_chain_code.cc_salt;
        let own_broadcast = (&self.proof.proof, chain_code, salt);
        let others = received.iter().map(|(p, r)| (*p, (&r.proof, &r.chain_code, &r.chain_code_salt)));
        echo_hash(ctx, 3, &others.chain([(ctx.me, own_broadcast)]).collect())
    }
}

impl Reveal {
    /// Validates lengths and indices before the library sees them (S-3.21).
    fn check(&self, from: PartyIndex, me: PartyIndex) -> Result<(), BadMessage> {
        legacy::check_parties(&self.zero.parties, from, me)?;
        legacy::check_parties(&self.mul.parties, from, me)?;

        let salts = [&self.chain_code_salt, &self.zero.salt];
        let well_formed = is_well_formed(&self.proof)
            && is_well_formed(&self.mul.dlog_proof)
            && self.mul.enc_proofs.len() == usize::from(KAPPA)
            && salts.iter().all(|salt| salt.len() == SALT_BYTES);
        if well_formed { Ok(()) } else { Err(BadMessage::Malformed) }
    }
}

fn is_well_formed(proof: &DLogProof<Secp256k1>) -> bool {
    let repetitions = usize::from(PROOF_REPETITIONS);
    proof.rand_commitments.len() == repetitions
        && proof.proofs.len() == repetitions
        && proof.proofs.iter().all(|p| p.challenge.len() == usize::from(CHALLENGE_BITS / 8))
}

fn echo_hash<T: Serialize>(
    ctx: &PartyContext,
    round: u8,
    broadcasts: &BTreeMap<PartyIndex, T>,
) -> Result<Digest, Fault> {
    let encode = |(party, value): (&PartyIndex, &T)| Ok((*party, wire::encode(value)?));
    let encoded = broadcasts.iter().map(encode).collect::<Result<Vec<_>, Fault>>()?;
    Ok(echo(ctx, round, encoded.iter().map(|(party, bytes)| (*party, bytes.as_slice()))))
}

/// Encodes a point. A public share at infinity would mean a zero share, so the whole set is rejected.
fn point_bytes(point: &AffinePoint) -> Result<Vec<u8>, Fault> {
    let key = PublicKey::from_affine(*point);
    key.map(|key| derive::encode(&key)).map_err(|_| Fault::Mismatch { round: 3, what: Disagreement::PublicKey })
}

fn no_share() -> Result<Vec<u8>, Fault> {
    Err(Fault::Bug { what: "no public share of a party" })
}
