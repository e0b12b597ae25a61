//! Compares our own Ed25519 signer with `frost-ed25519`, with which nodes of earlier releases sign.

use crate::harness::{ByParty, Key, Signer, Tape, input, key_2_of_3, make_key, party, rng, run, to_packets};
use crate::signing::reference_verify_ed25519;
use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::{EdwardsPoint, Scalar};
use frost_ed25519::keys::{KeyPackage, SigningShare};
use frost_ed25519::round1::{NonceCommitment, SigningNonces};
use frost_ed25519::{Identifier, SigningPackage, VerifyingKey, round2};
use rand::RngExt as _;
use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{PartyIndex, Scheme};
use tally_mpc::fault::{BadMessage, Disagreement, FailedCheck};
use tally_mpc::{Combiner, Fault, HEADER_BYTES, Offline, Presignature, Protocol, SignInput, combine, derive, partial};

/// The version, the scheme and the context, which start a partial signature.
const BEFORE_LIST: usize = 2 + 32;

/// Gives the library the bytes that our signer has drawn.
struct LibraryTape(std::array::IntoIter<u8, 64>);

impl rand_core_06::RngCore for LibraryTape {
    fn next_u32(&mut self) -> u32 {
        panic!("the library draws only bytes")
    }
    fn next_u64(&mut self) -> u64 {
        panic!("the library draws only bytes")
    }
    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.0.next().unwrap());
    }
    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_core_06::Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}

impl rand_core_06::CryptoRng for LibraryTape {}

fn randomness(seed: u64, signer: PartyIndex) -> [u8; 64] {
    rng(100 * seed + u64::from(signer.get())).random()
}

/// Returns each signer's presignature, and the body that it has sent.
fn presign(key: &Key, members: &[u8], seed: u64) -> (ByParty<Presignature>, ByParty<Vec<u8>>) {
    let signers = key.signers(members);
    let session = key.session(Protocol::Sign, members, seed);
    let mut machines = BTreeMap::new();
    let mut queue = Vec::new();
    for p in signers.iter() {
        let tape = &mut Tape::new(randomness(seed, p));
        let (machine, first) = Offline::start(&key.shares[&p], &signers, session, tape).unwrap();
        queue.extend(to_packets(p, first));
        machines.insert(p, Signer(machine, &key.shares[&p]));
    }
    let bodies = queue.iter().map(|packet| (packet.from, packet.bytes[HEADER_BYTES..].to_vec())).collect();
    (run(machines, queue, seed, |_| {}).into_iter().map(|(p, result)| (p, result.unwrap())).collect(), bodies)
}

fn sign(key: &Key, presignatures: ByParty<Presignature>, input: &SignInput) -> (ByParty<Combiner>, ByParty<Vec<u8>>) {
    let one = |(p, presignature)| {
        let (combiner, bytes) = partial(presignature, &key.shares[&p], &key.record.chain_code, input).unwrap();
        ((p, combiner), (p, bytes))
    };
    presignatures.into_iter().map(one).unzip()
}

/// The library's nonces, and its share of the child key.
fn library_signer(key: &Key, signer: PartyIndex, input: &SignInput, seed: u64) -> (SigningNonces, KeyPackage) {
    let root = SigningShare::deserialize(key.shares[&signer].bare().scalar().expose()).unwrap();
    let nonces = SigningNonces::new(&root, &mut LibraryTape(randomness(seed, signer).into_iter()));
    let derived = derive(Scheme::Ed25519, &key.record.public_key, &key.record.chain_code, &input.path).unwrap();
    let child = SigningShare::new(root.to_scalar() + SigningShare::deserialize(&derived.tweak).unwrap().to_scalar());
    let identifier = Identifier::try_from(u16::from(signer.get())).unwrap();
    let public_key = VerifyingKey::deserialize(&derived.public_key).unwrap();
    (nonces, KeyPackage::new(identifier, child, child.into(), public_key, key.record.threshold.t().into()))
}

fn compare_with_the_library(key: &Key, members: &[u8], input: &SignInput, seed: u64) {
    let signers = key.signers(members);
    let library: ByParty<_> = signers.iter().map(|p| (p, library_signer(key, p, input, seed))).collect();
    let points = |nonces: &SigningNonces| (*nonces.commitments().hiding(), *nonces.commitments().binding());
    let list: ByParty<_> = library.iter().map(|(p, (nonces, _))| (*p, points(nonces))).collect();
    let encoded_list = postcard::to_stdvec(&list).unwrap();

    let (presignatures, bodies) = presign(key, members, seed);
    assert_eq!(bodies, list.iter().map(|(p, points)| (*p, postcard::to_stdvec(points).unwrap())).collect());
    let session = key.session(Protocol::Sign, members, seed).digest();
    let binding = TaggedHash::new("tally/v1/presignature").number(2).field(&session.0).field(&signers.to_bytes());
    let binding = binding.field(&encoded_list[1..]).finish();
    assert!(presignatures.values().all(|presignature| presignature.binding() == binding));

    let (combiners, partials) = sign(key, presignatures, input);
    let commitments = library.values().map(|(nonces, package)| (*package.identifier(), *nonces.commitments()));
    let signing_package = SigningPackage::new(commitments.collect(), &input.message);
    let library_partial = |(p, (nonces, package)): (&PartyIndex, &(SigningNonces, KeyPackage))| {
        let share = round2::sign(&signing_package, nonces, package).unwrap().serialize();
        (*p, [&partials[p][..BEFORE_LIST], &encoded_list, &share].concat())
    };
    let library_partials: ByParty<_> = library.iter().map(library_partial).collect();
    assert_eq!(partials, library_partials);

    // Stored partial signatures are aggregated by the library.
    let signature = combine(&partials, &key.record, &signers, input).unwrap();
    reference_verify_ed25519(&key.child(&input.path), &input.message, &signature);
    for (me, mut combiner) in combiners {
        let results = Vec::from_iter(signers.others(me).map(|p| combiner.add(p, &library_partials[&p]).unwrap()));
        assert_eq!(results.last(), Some(&Some(signature)));
    }
}

#[test]
fn same_randomness_gives_the_bytes_of_the_library() {
    let cases: [(u32, u32, &[&[u8]]); 3] =
        [(2, 3, &[&[1, 2], &[1, 3], &[2, 3]]), (3, 5, &[&[1, 2, 3], &[1, 4, 5], &[2, 3, 5]]), (4, 5, &[&[1, 2, 4, 5]])];
    let mut seed = 0;
    for (t, n, sets) in cases {
        let key = make_key(Scheme::Ed25519, t, n, 7);
        for members in sets {
            for (length, path) in [(0, "m"), (32, "m/0"), (300, "m/44/501/0/0/2147483647")] {
                seed += 1;
                compare_with_the_library(&key, members, &input(&vec![seed as u8; length], path), seed);
            }
        }
    }
}

#[test]
fn signer_finds_the_same_fault_as_a_node_that_combines_stored_partials() {
    let key = make_key(Scheme::Ed25519, 3, 4, 7);
    let members = [1, 2, 4];
    let input = input(b"pay", "m/5");
    let banned = |index| Fault::Malicious { culprit: party(index), round: 2, what: FailedCheck::Partial };
    let malformed = Fault::Violation { culprit: party(4), round: 2, what: BadMessage::Malformed };
    let other_input = Fault::Mismatch { round: 2, what: Disagreement::Input };
    type Forgery = fn(&mut Vec<u8>);
    let wrong_share: Forgery = |bytes| bytes.last_chunk_mut::<32>().unwrap()[0] ^= 1;
    let cases: [(&[u8], Forgery, Fault); 7] = [
        (&[4], wrong_share, banned(4)),
        (&[2, 4], |bytes| bytes.last_chunk_mut::<32>().unwrap().fill(0), banned(2)),
        (&[4], |bytes| bytes.last_chunk_mut::<32>().unwrap().fill(0xff), malformed),
        (&[4], |bytes| bytes.push(0), malformed),
        (&[4], |bytes| bytes[BEFORE_LIST + 2..][..32].fill(0), malformed),
        (&[4], |bytes| bytes[BEFORE_LIST - 1] ^= 1, other_input),
        // The first commitment of the list is negated, which leaves it valid.
        (&[4], |bytes| bytes[BEFORE_LIST + 2 + 31] ^= 0x80, other_input),
    ];
    for (seed, (cheaters, forge, expected)) in (0..).zip(cases) {
        let (mut combiners, mut partials) = sign(&key, presign(&key, &members, seed).0, &input);
        cheaters.iter().for_each(|index| forge(partials.get_mut(&party(*index)).unwrap()));
        let combiner = combiners.get_mut(&party(1)).unwrap();
        let at_signer = [2, 4].map(party).into_iter().find_map(|p| combiner.add(p, &partials[&p]).err());
        let stored = combine(&partials, &key.record, &key.signers(&members), &input).err();
        assert_eq!((at_signer, stored), (Some(expected), Some(expected)), "case {seed}");
    }
}

/// Every encoding that is not canonical: y is not below the field's modulus 2^255 - 19, or x is zero and has a sign.
fn non_canonical_encodings() -> Vec<[u8; 32]> {
    let with_ends = |middle: u8, first: u8, last: u8| {
        let mut bytes = [middle; 32];
        bytes[0] = first;
        bytes[31] = last;
        bytes
    };
    let large_y = (0xed..=0xff).flat_map(|first| [0x7f, 0xff].map(|last| with_ends(0xff, first, last)));
    large_y.chain([with_ends(0, 1, 0x80), with_ends(0xff, 0xec, 0xff)]).collect()
}

#[test]
fn s_3_10_signer_accepts_exactly_the_commitments_that_the_library_accepts() {
    let key = key_2_of_3(Scheme::Ed25519);
    let signers = key.signers(&[1, 2]);
    let session = key.session(Protocol::Sign, &[1, 2], 1);
    let start = |index| Offline::start(&key.shares[&party(index)], &signers, session, &mut rng(index.into())).unwrap();
    let honest = start(1).1.remove(0).bytes;
    let receive = |bytes: &[u8]| start(2).0.message(&key.shares[&party(2)], party(1), bytes, &mut rng(1)).err();
    let malformed = Fault::Violation { culprit: party(1), round: 1, what: BadMessage::Malformed };
    let check = |point: [u8; 32], is_valid: bool| {
        assert_eq!(NonceCommitment::deserialize(&point).is_ok(), is_valid);
        for offset in [0, 32] {
            let mut bytes = honest.clone();
            bytes[HEADER_BYTES + offset..][..32].copy_from_slice(&point);
            assert_eq!(receive(&bytes), (!is_valid).then_some(malformed), "{}", hex::encode(point));
        }
    };
    non_canonical_encodings().into_iter().for_each(|point| check(point, false));
    let mut random = rng(3);
    for (index, torsion) in EIGHT_TORSION.iter().enumerate() {
        check(torsion.compress().0, false);
        let point = EdwardsPoint::mul_base(&Scalar::from_bytes_mod_order(random.random()));
        check((point + torsion).compress().0, index == 0);
    }
    for _ in 0..64 {
        let point: [u8; 32] = random.random();
        check(point, NonceCommitment::deserialize(&point).is_ok());
    }
    for bytes in [&honest[..honest.len() - 1], &[honest.as_slice(), &[0]].concat(), &honest[..HEADER_BYTES]] {
        assert_eq!(receive(bytes), Some(malformed));
    }
}
