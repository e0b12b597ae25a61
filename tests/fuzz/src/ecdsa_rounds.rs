//! Signs with the native ECDSA engine, mutating the other party's messages in transit: its offer, its setup, both rounds
//! of the presignature, its opening and its partial signature.

use crate::edits::{Edits, no_op_edits};
use crate::late_rounds::{assert_verifies, check_blame, input};
use crate::paired::{FUZZED, HONEST, Link, SIDES, offers, party};
use crate::rounds::{NATIVE_KEY, session, signers};
use crate::target::Verdict;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use tally_domain::{EcdsaEngine, Scheme};
use tally_mpc::{BatchOffline, Fault, Outgoing, Presignatures, Presigned, Progress, Protocol, Seed, Signature, batch};

struct Kind {
    name: &'static str,
    has_pairing: bool,
    /// With [`Protocol::Presign`], the opening is a message of its own.
    protocol: Protocol,
    presignatures: usize,
}

const KINDS: [Kind; 4] = [
    Kind { name: "setup", has_pairing: false, protocol: Protocol::Sign, presignatures: 1 },
    Kind { name: "request", has_pairing: true, protocol: Protocol::Sign, presignatures: 1 },
    Kind { name: "pool", has_pairing: true, protocol: Protocol::Presign, presignatures: 1 },
    Kind { name: "batch", has_pairing: true, protocol: Protocol::Sign, presignatures: 2 },
];

/// The first byte selects the kind of run. The rest encodes edits.
///
/// The honest party may blame only the other party. A signature must verify independently, and there is none if any
/// message after the offer was changed.
pub fn round(bytes: &[u8]) -> Verdict {
    let Some((selector, edits)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Some(kind) = KINDS.get(usize::from(*selector)) else { return Verdict::from_message("no protocol") };
    let run = |link: &mut Link<'_>| match sign(kind, link) {
        Ok(Some(signatures)) => {
            assert!(link.changed.iter().all(|message| *message == 0), "signs despite changes to {:?}", link.changed);
            signatures.iter().for_each(|signature| assert_verifies(&NATIVE_KEY, signature));
            Verdict::Accepted(format!("{} signed", kind.name))
        }
        Ok(None) => Verdict::Refused(format!("{} waits", kind.name)),
        Err(fault) => check_blame(kind.name, &fault),
    };
    if kind.has_pairing { Link::with_pairing(Edits(edits), run) } else { run(&mut Link::unpaired(Edits(edits))) }
}

/// Returns the honest party's signatures, or `None` if a message never comes.
fn sign(kind: &Kind, link: &mut Link<'_>) -> Result<Option<Vec<Signature>>, Fault> {
    let [Some(own), Some(other)] = presign(kind, link)? else { return Ok(None) };
    let [own, other] = if kind.protocol == Protocol::Presign { open([own, other], link)? } else { [own, other] };
    let inputs = vec![input(); kind.presignatures];
    let partials = |side, presignatures| {
        batch::partials(presignatures, &NATIVE_KEY.party_share(party(side)), &NATIVE_KEY.chain_code, &inputs).unwrap()
    };
    let (mut combiner, _) = partials(HONEST, own);
    let (_, sent) = partials(FUZZED, other);
    let combined = combiner.add(party(FUZZED), &link.carry(sent));
    assert!(combined.as_ref().err().is_none_or(|fault| fault.culprit().is_some()), "two signers, and no culprit");
    combined
}

fn presign(kind: &Kind, link: &mut Link<'_>) -> Result<[Option<Presignatures>; 2], Fault> {
    let mut handshakes = link.handshakes();
    let [own_offer, other_offer] = offers(&handshakes);
    batch::receive_offer(Some(&mut handshakes[FUZZED]), party(HONEST), &own_offer).unwrap();
    batch::receive_offer(Some(&mut handshakes[HONEST]), party(FUZZED), &link.carry(other_offer))?;
    let id = session(kind.protocol, Scheme::EcdsaSecp256k1, EcdsaEngine::Native);
    let shares = SIDES.map(|side| NATIVE_KEY.party_share(party(side)));
    let mut rng = StdRng::seed_from_u64(1);
    let bodies = |outgoing: Vec<Outgoing>| Vec::from_iter(outgoing.into_iter().map(|message| message.bytes));
    let mut machines = Vec::new();
    let mut first = [Vec::new(), Vec::new()];
    let mut done = [None, None];
    for (side, handshake) in handshakes.into_iter().enumerate() {
        let (machine, outgoing) =
            BatchOffline::start(&shares[side], &signers(), id, kind.presignatures, Some(handshake), &mut rng)?;
        machines.push(machine);
        first[side] = bodies(outgoing);
    }
    link.exchange(first, |side, bytes| {
        machines[side].message(&shares[side], party(1 - side), bytes, &mut rng).map(|progress| match progress {
            Progress::Wait(outgoing) => bodies(outgoing),
            Progress::Done(outgoing, presignatures) => {
                done[side] = Some(presignatures);
                bodies(outgoing)
            }
        })
    })?;
    Ok(done)
}

/// Opens both parts of a presignature for a pool.
fn open([own, other]: [Presignatures; 2], link: &mut Link<'_>) -> Result<[Presignatures; 2], Fault> {
    let seed = |side: usize| Seed::random(&mut StdRng::seed_from_u64(10 + side as u64));
    let commitments = SIDES.map(|side| (party(side), vec![seed(side).commitment(party(side))])).into();
    let [own, other] = [(HONEST, own), (FUZZED, other)].map(|(side, presignatures)| {
        Presigned::from_batch(presignatures, Scheme::EcdsaSecp256k1, vec![seed(side)], &commitments).unwrap().remove(0)
    });
    let seeds = BTreeMap::from([(party(HONEST), own.opening()), (party(FUZZED), other.opening())]);
    let to_own = BTreeMap::from([(party(FUZZED), link.carry(other.nonce_opening(party(HONEST))))]);
    let to_other = BTreeMap::from([(party(HONEST), own.nonce_opening(party(FUZZED)))]);
    Ok([own.open(&seeds, &to_own)?, other.open(&seeds, &to_other).unwrap()])
}

/// Each kind of run, with no-op edits for the fuzzer to mutate.
pub fn runs() -> Vec<Vec<u8>> {
    (0..).zip(KINDS).map(|(selector, _)| no_op_edits(selector)).collect()
}
