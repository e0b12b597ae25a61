//! Fuzzes the threshold protocol messages that an honest party receives in a two-party run.

use crate::target::Verdict;
use crate::world;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, VecDeque};
use std::sync::LazyLock;
use tally_domain::{
    Attempt, DerivationPath, Digest, EcdsaEngine, Epoch, PartyIndex, RequestId, Scheme, SecretBytes, SignerSet,
    Threshold,
};
use tally_mpc::{
    Fault, KeyShare, Keygen, KeygenOutput, Offline, Outgoing, Presignature, Progress, Protocol, SessionContext,
    SessionId,
};

/// The schemes in protocol number order: first key generation for each, then presigning for each. ECDSA uses the
/// legacy engine in these.
pub const SCHEMES: [Scheme; 3] = [Scheme::Ed25519, Scheme::Taproot, Scheme::EcdsaSecp256k1];

/// The protocol number of the native ECDSA engine's key generation. The numbers before it are taken by `late-round`,
/// which also signs with each scheme.
pub const NATIVE_KEYGEN: usize = 3 * SCHEMES.len();

/// The maximum number of messages fed to one state machine. It is one more than the rounds of any protocol.
const MESSAGES_MAX: usize = 5;

pub fn honest_party() -> PartyIndex {
    PartyIndex::new(1).unwrap()
}

/// The party whose messages are fuzzed.
pub fn fuzzed_party() -> PartyIndex {
    PartyIndex::new(2).unwrap()
}

fn threshold() -> Threshold {
    Threshold::new(2, 2).unwrap()
}

fn scheme_and_engine(protocol_index: usize) -> (Scheme, EcdsaEngine) {
    match protocol_index {
        NATIVE_KEYGEN => (Scheme::EcdsaSecp256k1, EcdsaEngine::Native),
        _ => (SCHEMES[protocol_index % SCHEMES.len()], EcdsaEngine::Legacy),
    }
}

/// The ID of a session of the two parties.
pub fn session(protocol: Protocol, scheme: Scheme, engine: EcdsaEngine) -> SessionId {
    SessionContext {
        protocol,
        scheme,
        engine,
        cluster: world::cluster(),
        key: world::key_name(),
        epoch: Epoch(1),
        threshold: threshold(),
        parties: vec![(honest_party(), world::node(1)), (fuzzed_party(), world::node(2))],
        tenant: world::tenant(),
        request: RequestId([7; 16]),
        attempt: Attempt(1),
        digest: Digest([9; 32]),
        path: DerivationPath::default(),
        bundle: Digest([3; 32]),
        nonces: BTreeMap::from([(honest_party(), [1; 32]), (fuzzed_party(), [2; 32])]),
    }
    .id()
}

/// A key that the two parties generated.
pub struct Key {
    pub scheme: Scheme,
    /// The chain code, for deriving child keys.
    pub chain_code: Digest,
    shares: BTreeMap<PartyIndex, SecretBytes>,
    /// The messages that the other party sent during key generation.
    sent: Vec<Vec<u8>>,
}

impl Key {
    /// The honest party's share.
    pub fn share(&self) -> KeyShare {
        self.party_share(honest_party())
    }

    pub fn party_share(&self, party: PartyIndex) -> KeyShare {
        KeyShare::from_bytes(&self.shares[&party]).unwrap()
    }
}

static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| (0..SCHEMES.len()).map(generate_key).collect());

/// A key of the native ECDSA engine.
pub static NATIVE_KEY: LazyLock<Key> = LazyLock::new(|| generate_key(NATIVE_KEYGEN));

/// One key of each scheme.
pub fn keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter()
}

/// One party's state machine, for key generation or presigning.
enum Party {
    Keygen(Box<Keygen>),
    Presign(Box<Offline>, KeyShare),
}

/// The output of a state machine.
pub enum PartyOutput {
    Key(Box<KeygenOutput>),
    /// A presignature, for one signature.
    Presignature(Box<Presignature>),
}

/// The result of processing a message.
enum Transition {
    Wait(Vec<Outgoing>),
    Done(Vec<Outgoing>, PartyOutput),
}

impl Party {
    /// Starts a party with fixed randomness. The legacy engine also draws its own, which differs on each run.
    fn start(protocol_index: usize, party_index: PartyIndex) -> (Self, Vec<Outgoing>) {
        let mut rng = StdRng::seed_from_u64(u64::from(party_index.get()));
        let (scheme, engine) = scheme_and_engine(protocol_index);
        if protocol_index < SCHEMES.len() || protocol_index == NATIVE_KEYGEN {
            let session = session(Protocol::Keygen, scheme, engine);
            let (machine, first) = Keygen::start(scheme, threshold(), party_index, session, &mut rng).unwrap();
            return (Self::Keygen(Box::new(machine)), first);
        }
        let share = keys().find(|key| key.scheme == scheme).unwrap().party_share(party_index);
        let (machine, first) =
            Offline::start(&share, &signers(), session(Protocol::Sign, scheme, engine), &mut rng).unwrap();
        (Self::Presign(Box::new(machine), share), first)
    }

    fn message(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<Transition, Fault> {
        let mut rng = StdRng::seed_from_u64(5);
        match self {
            Self::Keygen(machine) => Ok(match machine.message(from, bytes, &mut rng)? {
                Progress::Wait(out) => Transition::Wait(out),
                Progress::Done(out, output) => Transition::Done(out, PartyOutput::Key(Box::new(output))),
            }),
            Self::Presign(machine, share) => Ok(match machine.message(share, from, bytes, &mut rng)? {
                Progress::Wait(out) => Transition::Wait(out),
                Progress::Done(out, output) => Transition::Done(out, PartyOutput::Presignature(Box::new(output))),
            }),
        }
    }
}

/// Both parties.
pub fn signers() -> SignerSet {
    SignerSet::new(threshold(), &[honest_party(), fuzzed_party()]).unwrap()
}

/// The result of a two-party run.
#[derive(Default)]
pub struct Run {
    /// The messages that the second party sent.
    pub sent: Vec<Vec<u8>>,
    pub outputs: BTreeMap<PartyIndex, PartyOutput>,
}

/// Runs both parties to completion. `transform` transforms each message of the second party, given its earlier
/// messages.
///
/// # Errors
/// A fault that the first party detects. Faults at the second party are ignored, because it may reject replies to
/// messages that it never sent.
pub fn run(protocol_index: usize, transform: impl Fn(&[Vec<u8>], &[u8]) -> Vec<u8>) -> Result<Run, Fault> {
    let mut parties = BTreeMap::new();
    let mut queue = VecDeque::new();
    let mut run = Run::default();
    for party_index in [honest_party(), fuzzed_party()] {
        let (party, first) = Party::start(protocol_index, party_index);
        parties.insert(party_index, party);
        queue.extend(first.into_iter().map(|out| (party_index, out)));
    }
    while let Some((from, Outgoing { to, bytes })) = queue.pop_front() {
        let bytes = if from == fuzzed_party() {
            let arrived = transform(&run.sent, &bytes);
            run.sent.push(bytes);
            arrived
        } else {
            bytes
        };
        let Some(party) = parties.get_mut(&to) else { continue };
        let more = match party.message(from, &bytes) {
            Ok(Transition::Wait(out)) => out,
            Ok(Transition::Done(out, output)) => {
                parties.remove(&to);
                run.outputs.insert(to, output);
                out
            }
            Err(fault) if to == honest_party() => return Err(fault),
            Err(_) => {
                parties.remove(&to);
                continue;
            }
        };
        queue.extend(more.into_iter().map(|out| (to, out)));
    }
    Ok(run)
}

fn run_honest(protocol_index: usize) -> Run {
    run(protocol_index, |_, bytes| bytes.to_vec()).unwrap()
}

fn generate_key(protocol_index: usize) -> Key {
    let (scheme, _) = scheme_and_engine(protocol_index);
    let Run { sent, outputs: output } = run_honest(protocol_index);
    let mut chain_code = None;
    let share = |(party_index, output)| {
        let PartyOutput::Key(key) = output else { panic!("a key") };
        chain_code = Some(key.chain_code);
        (party_index, key.share.to_bytes().unwrap())
    };
    let shares = output.into_iter().map(share).collect();
    Key { scheme, chain_code: chain_code.unwrap(), shares, sent }
}

/// The first byte selects the protocol. Messages follow, each with a three-byte length prefix. The honest party reads
/// them until it finishes, runs out of input or rejects one. It may blame the sender, but never itself.
pub fn round(bytes: &[u8]) -> Verdict {
    let Some((protocol_index, mut rest)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let protocol_index = usize::from(*protocol_index);
    if protocol_index >= 2 * SCHEMES.len() && protocol_index != NATIVE_KEYGEN {
        return Verdict::from_message("none of them");
    }
    let (mut party, _) = Party::start(protocol_index, honest_party());
    for message_count in 0..MESSAGES_MAX {
        let Some(([high, middle, low], tail)) = rest.split_first_chunk::<3>() else {
            return Verdict::Accepted(format!("{protocol_index} waits after {message_count}"));
        };
        let length = u32::from_be_bytes([0, *high, *middle, *low]) as usize;
        let length = length.min(tail.len());
        let (message, tail) = tail.split_at(length);
        rest = tail;
        match party.message(fuzzed_party(), message) {
            Ok(Transition::Wait(_)) => {}
            Ok(Transition::Done(..)) => return Verdict::Accepted(format!("{protocol_index} done")),
            Err(fault) => {
                assert!(!matches!(fault, Fault::Bug { .. } | Fault::Crashed { .. }), "{fault:?}");
                assert!(fault.culprit().is_none_or(|culprit| culprit == fuzzed_party()), "{fault:?}");
                return Verdict::refused(&format_args!(
                    "{} {} {fault:?}",
                    letter(protocol_index),
                    letter(message_count)
                ));
            }
        }
    }
    panic!("{protocol_index} takes more messages than it has rounds")
}

/// Encodes a number as a letter, because verdict labels drop digits.
fn letter(n: usize) -> char {
    char::from(b'a' + (n % 26) as u8)
}

/// The messages that an honest peer sends in each protocol.
pub fn messages() -> Vec<Vec<u8>> {
    let keygen = keys().map(|key| key.sent.clone());
    let presign = (SCHEMES.len()..2 * SCHEMES.len()).map(|protocol_index| run_honest(protocol_index).sent);
    let framed = |(protocol_index, sent): (usize, Vec<Vec<u8>>)| {
        let mut bytes = vec![protocol_index as u8];
        for message in sent {
            bytes.extend(&u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes()[1..]);
            bytes.extend(message);
        }
        bytes
    };
    let all = keygen.chain(presign).enumerate().map(|(protocol_index, mut sent)| {
        // The legacy engine's later rounds depend on the recorded run's randomness. `late-round` covers them.
        if SCHEMES[protocol_index % SCHEMES.len()] == Scheme::EcdsaSecp256k1 {
            sent.truncate(1);
        }
        (protocol_index, sent)
    });
    all.chain([(NATIVE_KEYGEN, NATIVE_KEY.sent.clone())]).map(framed).collect()
}
