//! Fuzzes envelopes and nodes' signed messages. However the bytes are mutated, only content that was really signed
//! verifies.

use crate::target::Verdict;
use crate::{bodies, world};
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use tally_domain::activation::{BundleVeto, BundleVote};
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::dsse::{Envelope, Signature, SigningKey, VerifyingKey};
use tally_domain::freeze::{Freeze, Unfreeze, UnfreezeCertificate};
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::key::{KEY_TYPE, KeyCertificate};
use tally_domain::roster::Roster;
use tally_domain::vote::{ABANDON_TYPE, Abandonment, QuorumCertificate, VOTE_TYPE};
use tally_domain::{Attempt, RequestId};
use tally_proto::v1;

pub const DICTIONARY: &[&str] =
    &[PAYLOAD_TYPE, VOTE_TYPE, ABANDON_TYPE, KEY_TYPE, "node-1", "node-2", "\n\u{0}", "\u{12}\u{0}", "\u{1a}\u{0}"];

static KEYS: LazyLock<Vec<SigningKey>> = LazyLock::new(|| vec![world::client(), SigningKey::p256(&[4; 32]).unwrap()]);
static ROSTER: LazyLock<Roster> = LazyLock::new(world::roster);
/// The distinct types and payloads of all signed examples.
static SIGNED: LazyLock<BTreeSet<(String, Vec<u8>)>> = LazyLock::new(|| {
    let examples = envelopes().into_iter().map(|bytes| Envelope::decode(bytes.as_slice()).unwrap());
    examples.map(|e| (e.payload_type, e.payload)).collect()
});

/// Decodes an envelope with both the domain type and the protobuf API type, which must agree. Then verifies it with
/// every key.
pub fn envelope(bytes: &[u8]) -> Verdict {
    let domain_envelope = Envelope::decode(bytes);
    let wire = v1::Envelope::decode(bytes);
    assert_eq!(domain_envelope.is_ok(), wire.is_ok(), "the two decoders disagree");
    let Ok((domain_envelope, wire)) =
        domain_envelope.and_then(|domain_envelope| wire.map(|wire| (domain_envelope, wire)))
    else {
        return Verdict::from_message("not protobuf");
    };
    assert_eq!((&domain_envelope.payload, &domain_envelope.payload_type), (&wire.payload, &wire.payload_type));
    let signatures =
        wire.signatures.iter().map(|s| Signature { key_id: s.key_id.clone(), signature: s.signature.clone() });
    assert_eq!(domain_envelope.signatures, signatures.collect::<Vec<_>>());
    let verifies = |key: &VerifyingKey| key.verify_envelope(&domain_envelope, &domain_envelope.payload_type).is_ok();
    let verified = KEYS.iter().any(|key| verifies(&key.verifying_key()));
    if verified {
        let signed = (domain_envelope.payload_type.clone(), domain_envelope.payload.clone());
        assert!(SIGNED.contains(&signed), "a signature verifies over what nobody signed");
    }
    Verdict::Accepted(format!("{} signatures, verified: {verified}", domain_envelope.signatures.len().min(3)))
}

/// Example envelopes, signed with an Ed25519 key and with a P-256 key.
pub fn envelopes() -> Vec<Vec<u8>> {
    let seal = |key: &SigningKey| [PAYLOAD_TYPE, "t", ""].map(|kind| key.seal(kind, b"what was signed".to_vec()));
    KEYS.iter().flat_map(seal).map(|envelope| envelope.encode_to_vec()).collect()
}

/// Bodies that nodes have signed.
static BODIES: LazyLock<BTreeSet<Vec<u8>>> = LazyLock::new(|| {
    let of = |statement: &SignedMessage| statement.signed.as_ref().map(|signed| signed.payload.clone());
    signed_messages().iter().filter_map(of).collect()
});

/// Tries to verify a signed message as each message type, and as the only member of a quorum certificate.
pub fn statement(bytes: &[u8]) -> Verdict {
    let Ok(statement) = SignedMessage::decode(bytes) else { return Verdict::from_message("not protobuf") };
    let roster = &*ROSTER;
    let cert = statement.boot_cert.as_ref().map(|cert| BootCert::verify(cert, roster));
    if let Some(Ok(cert)) = &cert {
        let honest = [1, 2].map(|i| world::boot_key_and_cert(i).0.verifying_key());
        assert!(honest.contains(&cert.boot_key), "a boot certificate that no identity key signed");
    }
    let one = vec![statement.clone()];
    let read = [
        ("vote", QuorumCertificate { votes: one.clone() }.open_signers(roster).map(|vote| vote.to_bytes()).ok()),
        ("abandonment", Abandonment::verify(&statement, roster).ok().and_then(|_| payload(&statement))),
        ("freeze", Freeze::verify(&statement, roster).map(|(_, freeze)| freeze.to_bytes()).ok()),
        ("unfreeze", Unfreeze::verify(&statement, roster).map(|(_, lift)| lift.to_bytes()).ok()),
        ("bundle", BundleVote::verify(&statement, roster).map(|(_, vote)| vote.to_bytes()).ok()),
        ("veto", BundleVeto::verify(&statement, roster).map(|(_, veto)| veto.to_bytes()).ok()),
        ("record", statement.open(KEY_TYPE, roster).ok().and_then(|_| payload(&statement))),
    ];
    // One node is never a quorum, whatever it signs.
    assert!(KeyCertificate { signed_records: one.clone() }.verify(roster).is_err());
    assert!(HsmKeyCertificate { signed_records: one.clone() }.verify(roster).is_err());
    assert!(UnfreezeCertificate { votes: one }.verify(roster).is_err());
    let kinds: Vec<_> = read.iter().filter_map(|(kind, body)| body.as_ref().map(|body| (*kind, body))).collect();
    assert!(kinds.len() < 2, "one message verifies as several types: {kinds:?}");
    match kinds.first() {
        Some((kind, body)) => {
            assert_eq!(Some(*body), payload(&statement).as_ref(), "{kind}: re-encoding differs");
            assert!(BODIES.contains(*body), "{kind}: nobody signed this");
            Verdict::Accepted((*kind).into())
        }
        None => Verdict::refused(&cert.map(|cert| cert.map(|_| ()))),
    }
}

fn payload(statement: &SignedMessage) -> Option<Vec<u8>> {
    statement.signed.as_ref().map(|signed| signed.payload.clone())
}

fn signed_messages() -> Vec<SignedMessage> {
    let (key, cert) = world::boot_key_and_cert(1);
    let abandoned =
        Abandonment { tenant: world::tenant(), request_id: RequestId([7; 16]), attempt: Attempt(1) }.sign(&key, &cert);
    let single_signer_vote = bodies::vote(&[1]);
    vec![
        single_signer_vote.sign(&key, &cert),
        abandoned,
        bodies::freeze().sign(&key, &cert),
        bodies::unfreeze().sign(&key, &cert),
        bodies::bundle_vote().sign(&key, &cert),
        bodies::bundle_veto().sign(&key, &cert),
        bodies::record().sign(&key, &cert),
    ]
}

/// Messages signed by node 1.
pub fn statements() -> Vec<Vec<u8>> {
    signed_messages().iter().map(|statement| statement.encode_to_vec()).collect()
}
