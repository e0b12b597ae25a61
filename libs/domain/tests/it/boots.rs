//! Boot certificates: a cached verification applies only to the same bytes under the same identity key.

use tally_domain::boot::{self, BadSignedMessage, BootCert, BootCertCache};
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::quorum::Tolerance;
use tally_domain::roster::{NodeRole, Roster, RosterNode};
use tally_domain::*;

fn roster(cluster: &str, identity: &SigningKey) -> Roster {
    let node = RosterNode {
        name: NodeName::parse("node-1").unwrap(),
        role: NodeRole::Signer,
        address: "127.0.0.1:7000".into(),
        identity: identity.verifying_key(),
        tls_spki_sha256: String::new(),
        next_tls_spki_sha256: None,
    };
    Roster {
        cluster: ClusterId::parse(cluster).unwrap(),
        nodes: vec![node],
        clients: vec![],
        tolerance: Tolerance::default_for(1, 1),
        earlier: vec![],
        boot_cache: BootCertCache::default(),
    }
}

fn certificate(identity: &SigningKey, boot_key: u8) -> (BootCert, Envelope) {
    let cert = BootCert {
        cluster: ClusterId::parse("test").unwrap(),
        node: NodeName::parse("node-1").unwrap(),
        incarnation: Incarnation(1),
        boot_key: SigningKey::ed25519(&[boot_key; 32]).verifying_key(),
    };
    let envelope = identity.seal(boot::PAYLOAD_TYPE, cert.to_bytes());
    (cert, envelope)
}

#[test]
fn boot_certificate_verifies_repeatedly_and_a_modified_one_fails() {
    let identity = SigningKey::ed25519(&[1; 32]);
    let roster = roster("test", &identity);
    let (cert, envelope) = certificate(&identity, 2);
    for _ in 0..2 {
        assert_eq!(BootCert::verify(&envelope, &roster).unwrap(), cert);
    }
    let mut other = envelope.clone();
    other.signatures[0].signature[0] ^= 1;
    assert_eq!(BootCert::verify(&other, &roster), Err(BadSignedMessage::Signature));
    let mut other = envelope.clone();
    other.payload = certificate(&identity, 3).1.payload;
    assert_eq!(BootCert::verify(&other, &roster), Err(BadSignedMessage::Signature));
    let mut other = envelope.clone();
    other.signatures.push(envelope.signatures[0].clone());
    assert_eq!(BootCert::verify(&other, &roster), Err(BadSignedMessage::Signature));
    let mut other = envelope;
    other.payload_type.push('x');
    assert_eq!(BootCert::verify(&other, &roster), Err(BadSignedMessage::Signature));
}

#[test]
fn cached_boot_certificate_fails_once_the_roster_drops_its_key() {
    let old = SigningKey::ed25519(&[1; 32]);
    let new = SigningKey::ed25519(&[4; 32]);
    let mut roster = roster("test", &old);
    let (_, envelope) = certificate(&old, 2);
    BootCert::verify(&envelope, &roster).unwrap();
    roster.nodes[0].identity = new.verifying_key();
    assert_eq!(BootCert::verify(&envelope, &roster), Err(BadSignedMessage::Signature));
    roster.nodes[0].identity = old.verifying_key();
    roster.cluster = ClusterId::parse("other").unwrap();
    assert_eq!(BootCert::verify(&envelope, &roster), Err(BadSignedMessage::UnknownNode));
    roster.cluster = ClusterId::parse("test").unwrap();
    roster.nodes.clear();
    assert_eq!(BootCert::verify(&envelope, &roster), Err(BadSignedMessage::UnknownNode));
}
