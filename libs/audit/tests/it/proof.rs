//! Proofs of a signature, and the origins of public checkpoints.

use crate::support::world::{HOT, NOTES, World, key_name, node_name, request};
use tally_audit::origin::{IdentityFingerprint, OriginDomain, PublicOrigin, RestoreMark};
use tally_audit::proof::Proof;
use tally_audit::witness::{BadSignedNote, SignedNote, VerifierKey};
use tally_audit::{Checkpoint, EventBody, merkle};
use tally_audit_verify::proof::{InvalidProof, PROOF_MAX_BYTES, parse_proof, verify_proof};
use tally_domain::dsse::SigningKey;
use tally_domain::{ClusterId, Digest, Intent, Scheme};

/// The identity keys of [`World`].
fn identity(node: usize) -> SigningKey {
    let seed = [u8::try_from(node + 1).unwrap(); 32];
    if node == 2 { SigningKey::p256(&seed).unwrap() } else { SigningKey::ed25519(&seed) }
}

fn origin(w: &World, node: usize) -> PublicOrigin {
    let fingerprint = IdentityFingerprint::of(&w.roster.nodes[node].identity);
    PublicOrigin { domain: None, cluster: w.roster.cluster.clone(), node: node_name(node), fingerprint, restore: None }
}

/// A proof that `entry` is the third of five.
fn prove_entry(entry: Vec<u8>, origin: &str, signer: &SigningKey) -> Proof {
    let hashes = [Digest([1; 32]), Digest([2; 32]), merkle::leaf_hash(&entry), Digest([4; 32]), Digest([5; 32])];
    let text = Checkpoint { origin: origin.into(), size: 5, root: merkle::root(&hashes) }.text();
    let line = VerifierKey::for_log(origin, &signer.verifying_key()).signature_line(&signer.sign(text.as_bytes()));
    let checkpoint = SignedNote::parse(&format!("{text}\n{line}")).unwrap();
    Proof { entry, index: 2, path: merkle::inclusion_proof(&hashes, 2).unwrap(), checkpoint }
}

fn prove(w: &World, node: usize, body: EventBody) -> Proof {
    prove_entry(w.events(node, vec![body])[0].to_entry(), &origin(w, node).to_string(), &identity(node))
}

#[test]
fn proof_verifies_under_both_kinds_of_identity_key_and_names_only_its_intent() {
    let w = World::new();
    for (node, key, scheme) in [(0, HOT, Scheme::EcdsaSecp256k1), (2, NOTES, Scheme::Ed25519)] {
        let intent = w.intent(1, key);
        let proof = prove(&w, node, w.completed(&intent));
        assert_eq!(parse_proof(&proof.to_string()).as_ref(), Ok(&proof));
        let verified = verify_proof(&proof, &w.roster).unwrap();
        assert_eq!((verified.request.threshold_scheme, verified.is_former_machine), (Some(scheme), false));
        assert!(verified.request.names(&intent));
        assert!(!verified.request.names(&Intent { note: "another".into(), ..intent.clone() }));

        let mut other_id = verified.request.clone();
        let mut other_key = verified.request;
        other_id.request_id = request(2);
        other_key.key = key_name("cold");
        assert!(!other_id.names(&intent) && !other_key.names(&intent));
    }
}

#[test]
fn changing_any_character_or_line_is_detected() {
    let w = World::new();
    for node in [0, 2] {
        let text = prove(&w, node, w.completed(&w.intent(1, NOTES))).to_string();
        let verifies = |text: &str| parse_proof(text).and_then(|proof| verify_proof(&proof, &w.roster)).is_ok();
        assert!(verifies(&text));
        for (at, c) in text.char_indices() {
            let mut changed = text.clone();
            changed.replace_range(at..at + c.len_utf8(), if c == '3' { "4" } else { "3" });
            assert!(!verifies(&changed), "{changed}");
            assert!(!verifies(text.get(..at).unwrap()), "cut at {at}");
        }
        let lines: Vec<_> = text.split_inclusive('\n').collect();
        for at in 0..lines.len() - 1 {
            let mut removed = lines.clone();
            let mut repeated = lines.clone();
            let mut swapped = lines.clone();
            removed.remove(at);
            repeated.insert(at, lines[at]);
            swapped.swap(at, at + 1);
            assert!([removed, repeated, swapped].iter().all(|lines| !verifies(&lines.concat())), "line {at}");
        }
        assert!(!verifies(&text.replace("index 2", "index 02")) && !verifies(&text.replace("index 2", "index +2")));
        assert!(verifies(&format!("{text}— unknown.example AAAAAAAA\n")), "unknown signatures are ignored");
    }
    assert_eq!(parse_proof(&"A".repeat(PROOF_MAX_BYTES + 1)), Err(InvalidProof::Oversized));
}

#[test]
fn correctly_signed_checkpoint_does_not_excuse_a_wrong_entry_or_origin() {
    let w = World::new();
    let intent = w.intent(1, HOT);
    let own = origin(&w, 0).to_string();
    let entry = |node| w.events(node, vec![w.completed(&intent)])[0].to_entry();
    let mut invalid = w.completed(&intent);
    let EventBody::Completed { signatures, .. } = &mut invalid else { panic!() };
    signatures[0].to_sign[0] ^= 1;
    let other_cluster = PublicOrigin { cluster: ClusterId::parse("other").unwrap(), ..origin(&w, 0) }.to_string();
    let other_name = PublicOrigin { node: node_name(0), ..origin(&w, 1) }.to_string();
    for (proof, expected) in [
        (prove(&w, 0, invalid), InvalidProof::Signature),
        (prove(&w, 0, w.received(&intent)), InvalidProof::OtherEntry),
        (prove_entry(entry(1), &own, &identity(0)), InvalidProof::OtherEntry),
        (prove_entry(entry(0), "tally/test/node/node-1", &identity(0)), InvalidProof::Origin),
        (prove_entry(entry(0), &other_cluster, &identity(0)), InvalidProof::UnknownMachine(node_name(0))),
        (prove_entry(entry(0), &other_name, &identity(1)), InvalidProof::UnknownMachine(node_name(0))),
        (prove_entry(entry(0), &own, &identity(1)), BadSignedNote::NotSigned(own.clone()).into()),
    ] {
        assert_eq!(verify_proof(&proof, &w.roster), Err(expected));
    }
}

#[test]
fn proof_of_a_replaced_machine_verifies_under_the_newer_roster() {
    let w = World::new();
    let proof = prove(&w, 0, w.completed(&w.intent(1, HOT)));
    let mut nodes = w.roster.nodes.clone();
    nodes[0].identity = identity(5).verifying_key();
    let mut newer = w.roster.successor(nodes, w.roster.tolerance);
    assert!(verify_proof(&proof, &newer).unwrap().is_former_machine);
    newer.earlier.clear();
    assert_eq!(verify_proof(&proof, &newer), Err(InvalidProof::UnknownMachine(node_name(0))));
}

#[test]
fn origin_has_one_spelling_and_differs_for_each_restore() {
    let plain = origin(&World::new(), 0);
    let first = RestoreMark::next(None, b"one");
    let again = RestoreMark::next(None, b"another");
    assert!(first != again && first.is_of_entry(&merkle::leaf_hash(b"one")));
    assert!(!again.is_of_entry(&merkle::leaf_hash(b"one")));
    let restore = Some(RestoreMark::next(Some(first), b"later"));
    let full = PublicOrigin { domain: OriginDomain::parse("custody.example.com"), restore, ..plain.clone() };
    let text = full.to_string();
    assert!(text.starts_with(&format!("custody.example.com/tally/test/node/node-1/{}/2-", plain.fingerprint)));
    for origin in [plain, full] {
        assert_eq!(PublicOrigin::parse(&origin.to_string()), Some(origin));
    }
    for wrong in [format!("a.b/{text}"), format!("{text}/"), text.replace("/2-", "/02-"), text.replace("/2-", "/0-")] {
        assert_eq!(PublicOrigin::parse(&wrong), None, "{wrong}");
    }
    for wrong in ["", "tally", "Example.com", "https://example.com", "example.com.", "-a.com", "a b.com", "a+b.com"] {
        assert_eq!(OriginDomain::parse(wrong), None, "{wrong}");
    }
}
