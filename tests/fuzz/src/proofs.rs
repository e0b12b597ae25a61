//! Fuzzes proofs of a signature, and the origins of public checkpoints.

use crate::target::Verdict;
use crate::world;
use tally_audit::event::{Event, EventBody, LoggedSignature};
use tally_audit::origin::{IdentityFingerprint, OriginDomain, PublicOrigin, RestoreMark};
use tally_audit::proof::Proof;
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_audit::{Checkpoint, merkle};
use tally_audit_verify::proof::{parse_proof, verify_proof};
use tally_domain::dsse::{SigningKey, VerifyingKey};
use tally_domain::{DerivationPath, Digest, Incarnation, RequestId};

pub const DICTIONARY: &[&str] = &["\n", "\n\n", "extra ", "index ", "— ", "=", "+", "0", "/", "tally/", "-"];

/// Verifies a proof. Only the entry that the node has logged may pass, at its own index.
pub fn proof(bytes: &[u8]) -> Verdict {
    let Ok(text) = std::str::from_utf8(bytes) else { return Verdict::from_message("no text") };
    let verified = parse_proof(text).and_then(|proof| {
        assert_eq!(proof.to_string(), text, "another encoding of a proof");
        verify_proof(&proof, &world::roster())?;
        let logged = example();
        // Anyone may add the signatures of unknown keys.
        assert_eq!(proof.checkpoint.unverified(), logged.checkpoint.unverified(), "a checkpoint that nobody signed");
        assert_eq!((proof.entry, proof.index, proof.path), (logged.entry, logged.index, logged.path));
        Ok(())
    });
    Verdict::from_result(verified, |()| "proof".into())
}

pub fn proofs() -> Vec<Vec<u8>> {
    vec![example().to_string().into_bytes()]
}

fn example() -> Proof {
    let signer = SigningKey::ed25519(&[8; 32]);
    let identity = world::identity(1);
    let VerifyingKey::Ed25519(public_key) = signer.verifying_key() else { panic!("not an Ed25519 key") };
    let body = EventBody::Completed {
        tenant: world::tenant(),
        request_id: RequestId([7; 16]),
        intent_digest: Digest([1; 32]),
        key: world::key_name(),
        signatures: vec![LoggedSignature {
            path: DerivationPath::default(),
            signature: signer.sign(b"hello"),
            public_key: public_key.as_bytes().to_vec(),
            to_sign: b"hello".to_vec(),
        }],
    };
    let entry = Event { node: world::node(1), incarnation: Incarnation(1), time: world::NOW, body }.to_entry();
    let hashes = [Digest([2; 32]), merkle::leaf_hash(&entry), Digest([3; 32])];
    let origin = PublicOrigin {
        domain: OriginDomain::parse("example.com"),
        cluster: world::cluster(),
        node: world::node(1),
        fingerprint: IdentityFingerprint::of(&identity.verifying_key()),
        restore: Some(RestoreMark::next(None, b"entry")),
    };
    let text = Checkpoint { origin: origin.to_string(), size: 3, root: merkle::root(&hashes) }.text();
    let key = VerifierKey::for_log(&origin.to_string(), &identity.verifying_key());
    let checkpoint = SignedNote::parse(&format!("{text}\n{}", key.signature_line(&identity.sign(text.as_bytes()))));
    Proof { entry, index: 1, path: merkle::inclusion_proof(&hashes, 1).unwrap(), checkpoint: checkpoint.unwrap() }
}
