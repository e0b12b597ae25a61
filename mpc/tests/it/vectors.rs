//! Replays `tests/reference/vectors.json`, which a second implementation of the specification has recorded. From the
//! same random tapes, every message, key and signature must have the same bytes.

use crate::harness::{ByParty, Key, Machine, Packet, Tape, party, run, to_packets};
use crate::sessions::{BatchSigner, NOW, Openings, exchange_offers};
use crate::signing::reference_verify_ecdsa;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;
use tally_domain::{
    Attempt, DerivationPath, Digest, EcdsaEngine, Epoch, NodeName, PartyIndex, RequestId, Scheme, SignerSet, Threshold,
};
use tally_mpc::{
    BatchOffline, Fault, Keygen, KeygenOutput, Pairings, Presignatures, Presigned, Protocol, Reshare, ResharePlan,
    Seed, SessionContext, SignInput, Signature,
};

const REFERENCE: &str = "mpc/tests/reference";

/// Longer messages are recorded by their hash.
const VERBATIM_MAX_BYTES: usize = 1024;

#[test]
fn recorded_vectors_are_those_of_the_second_implementation() {
    let folder = tally_checkout::path(REFERENCE);
    let output = Command::new("python3").args(["-B", "vectors.py", "--check"]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn same_tapes_give_the_same_bytes_as_the_second_implementation() {
    let file = tally_checkout::path(REFERENCE).join("vectors.json");
    let vectors: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    let mut replay = Replay::default();
    for scenario in list(&vectors["scenarios"]) {
        replay.pairings.clear();
        for step in list(&scenario["steps"]) {
            println!("scenario {}, step {}", scenario["name"], step["name"]);
            match text(&step["type"]) {
                "keygen" => replay.keygen(step),
                "reshare" => replay.reshare(step),
                "sign" => replay.sign(step),
                "presign" => replay.presign(step),
                "open" => replay.open(step),
                other => panic!("unknown step {other}"),
            }
        }
    }
    assert!(replay.signatures >= 6, "{} signatures", replay.signatures);
}

/// What the nodes keep between steps. Keys and pools have the name of the step that made them.
#[derive(Default)]
struct Replay {
    keys: BTreeMap<String, Key>,
    /// The name of the key, and the presignatures by their number.
    pools: BTreeMap<String, (String, BTreeMap<usize, ByParty<Presigned>>)>,
    pairings: BTreeMap<NodeName, Pairings>,
    signatures: usize,
}

impl Replay {
    fn keygen(&mut self, step: &Value) {
        let session = session(step);
        let mut tapes = tapes(step);
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for (me, tape) in &mut tapes {
            let (machine, first) = Keygen::start(session.scheme, session.threshold, *me, session.id(), tape).unwrap();
            machines.insert(*me, machine);
            queue.extend(to_packets(*me, first));
        }
        self.add_key(step, run_and_compare(step, machines, queue));
        assert_drawn(step, &tapes);
    }

    fn reshare(&mut self, step: &Value) {
        let old = &self.keys[text(&step["key"])];
        let session = session(step);
        let mut tapes = tapes(step);
        let dealers = list(&step["dealers"]).map(|dealer| (index(&dealer["index"]), index(&dealer["old_index"])));
        let to = Threshold::new(number(&step["new_threshold"]), number(&step["new_holders"])).unwrap();
        let plan = ResharePlan { from: old.record.clone(), to, dealers: dealers.collect() };
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for (me, tape) in &mut tapes {
            let share = plan.dealers.get(me).map(|dealer| old.shares[dealer].bare());
            let (machine, first) = Reshare::start(plan.clone(), *me, share.as_ref(), session.id(), tape).unwrap();
            machines.extend(machine.map(|machine| (*me, machine)));
            queue.extend(to_packets(*me, first));
        }
        self.add_key(step, run_and_compare(step, machines, queue));
        assert_drawn(step, &tapes);
    }

    fn add_key(&mut self, step: &Value, outputs: ByParty<Result<KeygenOutput, Fault>>) {
        let key = Key::from_outputs(Epoch(1), outputs);
        let result = json!({
            "threshold": key.record.threshold.t(),
            "public_key": hex::encode(&key.record.public_key),
            "chain_code": key.record.chain_code.to_string(),
            "public_shares": Vec::from_iter(key.record.public_shares.iter().map(hex::encode)),
            "shares": Vec::from_iter(key.shares.values().map(|share| hex::encode(share.bare().scalar().expose()))),
            "transcript": key.record.transcript.to_string(),
        });
        assert_eq!(result, step["result"]);
        self.keys.insert(text(&step["name"]).into(), key);
    }

    /// Runs the offers, setups and rounds of a session.
    fn presignatures(&mut self, step: &Value, mut tapes: ByParty<Tape>) -> ByParty<Result<Presignatures, Fault>> {
        let key = &self.keys[text(&step["key"])];
        let session = session(step);
        let mut handshakes = BTreeMap::new();
        for ((me, name), tape) in session.parties.iter().zip(tapes.values_mut()) {
            let peers = session.parties.iter().filter(|(p, _)| p != me).map(|(p, name)| (*p, name));
            let pairings = self.pairings.entry(name.clone()).or_default();
            handshakes.insert(*me, pairings.handshake(&session.key, name, peers, NOW, tape));
        }
        assert_between(&step["offers"], tapes.len(), |from, to| handshakes[&from].offer(to));
        exchange_offers(&mut handshakes);
        let signers = SignerSet::new(key.record.threshold, &Vec::from_iter(tapes.keys().copied())).unwrap();
        let mut machines = BTreeMap::new();
        let mut queue = Vec::new();
        for (me, tape) in &mut tapes {
            let share = &key.shares[me];
            let handshake = handshakes.remove(me);
            let (machine, first) =
                BatchOffline::start(share, &signers, session.id(), count(step), handshake, tape).unwrap();
            machines.insert(*me, BatchSigner(machine, share, tape));
            queue.extend(to_packets(*me, first));
        }
        let results = run_and_compare(step, machines, queue);
        assert_drawn(step, &tapes);
        results
    }

    fn sign(&mut self, step: &Value) {
        let presignatures = self.presignatures(step, tapes(step));
        assert!(presignatures.values().all(|own| own.as_ref().unwrap().binding() == digest(&step["binding"])));
        let partials = self.signatures(text(&step["key"]), presignatures, step["signatures"].as_array().unwrap());
        let sent = partials.iter().map(|(from, bytes)| recorded_form(json!({ "from": from.get() }), bytes));
        assert_eq!(Value::from_iter(sent), step["partial_messages"]);
    }

    fn presign(&mut self, step: &Value) {
        let mut tapes = tapes(step);
        let draw = |(me, tape): (&PartyIndex, &mut Tape)| (*me, (0..count(step)).map(|_| Seed::random(tape)).collect());
        let seeds: ByParty<Vec<_>> = tapes.iter_mut().map(draw).collect();
        let commitments: ByParty<Vec<_>> =
            seeds.iter().map(|(me, seeds)| (*me, seeds.iter().map(|seed| seed.commitment(*me)).collect())).collect();
        let mut pool = BTreeMap::<_, ByParty<_>>::new();
        for (position, ((me, own), seeds)) in
            self.presignatures(step, tapes).into_iter().zip(seeds.into_values()).enumerate()
        {
            let own = Presigned::from_batch(own.unwrap(), Scheme::EcdsaSecp256k1, seeds, &commitments).unwrap();
            for (number, presigned) in own.into_iter().enumerate() {
                let recorded = &step["presignatures"][number];
                assert_eq!(presigned.opening()[..], bytes(&recorded["seeds"][position]));
                assert_eq!(commitments[&me][number], digest(&recorded["seed_commitments"][position]));
                assert_eq!(presigned.binding(), digest(&recorded["binding"]), "presignature {number}");
                pool.entry(number).or_default().insert(me, presigned);
            }
        }
        self.pools.insert(text(&step["name"]).into(), (text(&step["key"]).into(), pool));
    }

    fn open(&mut self, step: &Value) {
        for recorded in list(&step["signatures"]) {
            let (key, pool) = self.pools.get_mut(text(&step["pool"])).unwrap();
            let key = key.clone();
            let all = pool.remove(&(number(&recorded["presignature"]) as usize)).unwrap();
            assert_between(&recorded["openings"], all.len(), |from, to| all[&from].nonce_opening(to));
            let partials = self.signatures(&key, Openings::of(&all).open(all), std::slice::from_ref(recorded));
            assert_eq!(Value::from_iter(partials.values().map(hex::encode)), recorded["partials"]);
        }
    }

    /// Signs the recorded inputs, compares and verifies the signatures, and returns each signer's partials.
    fn signatures(
        &mut self,
        key: &str,
        presignatures: ByParty<Result<Presignatures, Fault>>,
        recorded: &[Value],
    ) -> ByParty<Vec<u8>> {
        let input = |one: &Value| SignInput {
            message: bytes(&one["digest"]),
            path: path(&one["path"]),
            merkle_root: None,
            entropy: digest(&one["entropy"]),
        };
        let key = &self.keys[key];
        let inputs = Vec::from_iter(recorded.iter().map(input));
        let (signatures, partials) = key.sign_with(presignatures, &inputs);
        for ((signature, input), recorded) in signatures.iter().zip(&inputs).zip(recorded) {
            let r = digest(&recorded["r"]).0;
            let s = digest(&recorded["s"]).0;
            assert_eq!(*signature, Signature::Ecdsa { r, s, recovery_id: number(&recorded["recovery_id"]) as u8 });
            assert_eq!(key.child(&input.path), bytes(&recorded["child_key"]));
            reference_verify_ecdsa(&bytes(&recorded["child_key"]), &input.message, signature);
            self.signatures += 1;
        }
        partials
    }
}

/// Runs the machines, and compares every message with the recorded one.
fn run_and_compare<M: Machine>(
    step: &Value,
    machines: ByParty<M>,
    queue: Vec<Packet>,
) -> ByParty<Result<M::Output, Fault>> {
    let mut sent = Vec::new();
    let results = run(machines, queue, 1, |packet| sent.push(packet.clone()));
    sent.sort_by_key(|packet| (packet.from, packet.to, packet.step(count(step))));
    let mut recorded: Vec<_> = list(&step["messages"]).collect();
    recorded.sort_by_key(|message| (index(&message["from"]), index(&message["to"])));
    for (Packet { from, to, bytes }, recorded) in sent.iter().zip(&recorded) {
        assert_eq!(recorded_form(json!({ "from": from.get(), "to": to.get() }), bytes), **recorded);
    }
    assert_eq!(sent.len(), recorded.len());
    results
}

/// Adds `bytes` to an object, in the form in which the vectors record them.
fn recorded_form(mut object: Value, bytes: &[u8]) -> Value {
    object["length"] = bytes.len().into();
    if bytes.len() <= VERBATIM_MAX_BYTES {
        object["hex"] = hex::encode(bytes).into();
    } else {
        object["sha256"] = Digest::of(bytes).to_string().into();
        object["first"] = hex::encode(&bytes[..128]).into();
        object["last"] = hex::encode(&bytes[bytes.len() - 128..]).into();
    }
    object
}

/// Compares a list that has one value from each of the parties to each other.
fn assert_between(recorded: &Value, parties: usize, value: impl Fn(PartyIndex, PartyIndex) -> Vec<u8>) {
    assert_eq!(list(recorded).count(), parties * (parties - 1));
    for one in list(recorded) {
        assert_eq!(hex::encode(value(index(&one["from"]), index(&one["to"]))), text(&one["hex"]));
    }
}

/// A tape is SHA-256 of its seed and a counter, for each value of the counter.
fn tapes(step: &Value) -> ByParty<Tape> {
    let tape = |recorded: &Value| {
        let seed = bytes(&recorded["tape_seed"]);
        let block = move |counter: u64| Digest::of(&[&seed[..], &counter.to_be_bytes()].concat()).0;
        (index(&recorded["index"]), Tape::new((0..).flat_map(block)))
    };
    list(&step["tapes"]).map(tape).collect()
}

fn assert_drawn(step: &Value, tapes: &ByParty<Tape>) {
    for recorded in list(&step["tapes"]) {
        assert_eq!(recorded["drawn"], tapes[&index(&recorded["index"])].drawn);
    }
}

/// Reads the session's context, and compares its ID.
fn session(step: &Value) -> SessionContext {
    let recorded = &step["session"];
    let parties = || list(&recorded["parties"]);
    let context = SessionContext {
        protocol: match text(&recorded["protocol"]) {
            "keygen" => Protocol::Keygen,
            "reshare" => Protocol::Reshare,
            "sign" => Protocol::Sign,
            "presign" => Protocol::Presign,
            other => panic!("unknown protocol {other}"),
        },
        scheme: Scheme::EcdsaSecp256k1,
        engine: EcdsaEngine::Native,
        cluster: text(&recorded["cluster"]).parse().unwrap(),
        key: text(&recorded["key"]).parse().unwrap(),
        epoch: Epoch(number(&recorded["epoch"])),
        threshold: Threshold::new(number(&recorded["threshold"]), number(&recorded["holders"])).unwrap(),
        parties: parties().map(|one| (index(&one["index"]), text(&one["node"]).parse().unwrap())).collect(),
        tenant: text(&recorded["tenant"]).parse().unwrap(),
        request: RequestId::from_hex(text(&recorded["request_id"])).unwrap(),
        attempt: Attempt(number(&recorded["attempt"])),
        digest: digest(&recorded["digest"]),
        path: path(&recorded["path"]),
        bundle: digest(&recorded["bundle"]),
        nonces: parties().map(|one| (index(&one["index"]), digest(&one["nonce"]).0)).collect(),
    };
    assert_eq!(context.id().digest(), digest(&recorded["sid"]));
    context
}

/// The number of presignatures. The frames of other protocols are sent like those of a single one.
fn count(step: &Value) -> usize {
    step.get("count").map_or(1, number) as usize
}

fn list(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().unwrap().iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn number(value: &Value) -> u32 {
    value.as_u64().unwrap().try_into().unwrap()
}

fn index(value: &Value) -> PartyIndex {
    party(number(value).try_into().unwrap())
}

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(text(value)).unwrap()
}

fn digest(value: &Value) -> Digest {
    Digest::from_slice(&bytes(value)).unwrap()
}

fn path(value: &Value) -> DerivationPath {
    DerivationPath::new(list(value).map(number).collect()).unwrap()
}
