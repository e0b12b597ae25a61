//! Tests that one node cannot fill two places in a certificate.

use super::*;
use crate::base::ids::{ClusterId, Incarnation};
use crate::cluster::boot::{self, BootCertCache};
use crate::cluster::quorum::Tolerance;
use crate::cluster::roster::{NodeRole, RosterNode};

fn name() -> NodeName {
    NodeName::parse("node-1").unwrap()
}

fn identity() -> SigningKey {
    SigningKey::ed25519(&[1; 32])
}

fn roster() -> Roster {
    let node = RosterNode {
        name: name(),
        role: NodeRole::Signer,
        address: String::new(),
        identity: identity().verifying_key(),
        tls_spki_sha256: String::new(),
        next_tls_spki_sha256: None,
    };
    Roster {
        cluster: ClusterId::parse("test").unwrap(),
        nodes: vec![node],
        clients: Vec::new(),
        tolerance: Tolerance { faulty: 0, restored: 0 },
        earlier: Vec::new(),
        boot_cache: BootCertCache::default(),
    }
}

fn body(signers: Vec<NodeName>) -> VoteBody {
    VoteBody {
        tenant: Tenant::parse("acme").unwrap(),
        request_id: RequestId([1; 16]),
        intent_digest: Digest([2; 32]),
        attempt: Attempt(1),
        signers,
        digest: Digest([3; 32]),
        nonce_binding: Digest([4; 32]),
        session: Digest([5; 32]),
        bundle: Digest([6; 32]),
        rule: "payouts".into(),
        reservations: None,
        approvals: Vec::new(),
        exclusion_key: None,
    }
}

/// Opens a certificate with one vote from each of these starts of the node. Each start has its own boot key.
fn open(body: &VoteBody, starts: &[u8]) -> Result<VoteBody, BadCertificate> {
    let vote = |start: &u8| {
        let key = SigningKey::ed25519(&[100 + *start; 32]);
        let incarnation = Incarnation((*start).into());
        let cert = BootCert { cluster: roster().cluster, node: name(), incarnation, boot_key: key.verifying_key() };
        body.sign(&key, &identity().seal(boot::PAYLOAD_TYPE, cert.to_bytes()))
    };
    QuorumCertificate { votes: starts.iter().map(vote).collect() }.open(&roster())
}

#[test]
fn a_node_does_not_vote_twice_by_restarting() {
    let body = body(vec![name()]);
    assert_eq!(open(&body, &[2]), Ok(body.clone()));
    assert_eq!(open(&body, &[1, 2]), Err(BadCertificate::SignerSetMismatch));
    assert_eq!(open(&body, &[]), Err(BadCertificate::SignerSetMismatch));
}

#[test]
fn one_vote_does_not_certify_a_signer_set_that_names_its_node_twice() {
    let body = body(vec![name(), name()]);
    assert_eq!(open(&body, &[1]), Err(BadCertificate::SignerSetMismatch));
}
