//! A malicious leader with a valid peer TLS certificate sends false limit reservations. Each node rejects them with a
//! specific reason.

use crate::harness::cluster::{Cluster, NODE_1, NODE_2, NODE_3, NODE_4};
use crate::harness::raw;
use crate::harness::requests::*;
use crate::limits_votes::{FIRST_UNIT, SECOND_UNIT};
use std::collections::HashMap;
use tally_client::SignedIntent;
use tally_domain::dsse::{Envelope, Signature};
use tally_domain::key::{KeyCertificate, KeyState};
use tally_domain::vote::VoteBody;
use tally_domain::{
    Attempt, BucketId, BucketReservation, Charge, Digest, Interval, LimitId, NodeName, Reason, RequestId, Reservations,
    UnixMillis,
};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tally_signer::admit::{self, SignRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// Three messages an hour.
const LIMITS: &str = "[[limit]]\nid = \"three\"\nkey = \"fast\"\ncount = 3\nper = \"1h\"\n";

const MALICIOUS_LEADER: usize = NODE_1;
const WITNESS: usize = NODE_4;

/// Starts three signers and a witness, with a velocity limit on the key `fast`.
async fn cluster_with_limit() -> Cluster {
    start_limited(Cluster::prepare(4)).await
}

async fn start_limited(mut cluster: Cluster) -> Cluster {
    let policy = cluster.dir.path().join("policy");
    std::fs::write(policy.join("limits.toml"), LIMITS).unwrap();
    let roster = std::fs::read_to_string(policy.join("roster.toml")).unwrap();
    let (signers, last) = roster.split_at(roster.rfind("role = \"signer\"").unwrap());
    let witness = last.replacen("signer", "witness", 1);
    std::fs::write(policy.join("roster.toml"), format!("{signers}{witness}")).unwrap();

    for i in 0..4 {
        cluster.launch(i, &[]);
    }
    cluster.wait_all_serving().await;
    create_fast(&cluster.client("payouts-1")).await;
    cluster
}

fn bundle(cluster: &Cluster) -> Bundle {
    tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap()
}

fn now() -> UnixMillis {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    UnixMillis(u64::try_from(since.as_millis()).unwrap())
}

fn charge() -> Charge {
    let limit = LimitId::parse("three").unwrap();
    Charge { bucket: BucketId::of(&limit, &[]), limit, max: 3, window_ms: 3_600_000, amount: 1 }
}

/// A reservation of the charged amount, starting at unit `from`.
fn reservations(charge: &Charge, from: u128, issued_at: UnixMillis) -> Reservations {
    let range = Interval::new(from, from + charge.amount).unwrap();
    Reservations::new(issued_at, vec![BucketReservation::new(charge, vec![range]).unwrap()]).unwrap()
}

/// A peer connection to another node, acting as node 1.
struct Leader {
    peer: PeerServiceClient<Channel>,
    bundle: Bundle,
    certificate: KeyCertificate,
}

impl Leader {
    async fn at(cluster: &Cluster, node: usize) -> Self {
        let mut own = PeerServiceClient::new(raw::as_node(cluster, NODE_2, NODE_1).await);
        let response = own.fetch_key(v1::FetchKeyRequest { name: "fast".into() }).await.unwrap().into_inner();
        let envelope = |e: v1::Envelope| Envelope {
            payload: e.payload,
            payload_type: e.payload_type,
            signatures: (e.signatures.into_iter())
                .map(|s| Signature { key_id: s.key_id, signature: s.signature })
                .collect(),
        };
        let statements = response.certificate.into_iter().map(|s| tally_domain::boot::SignedMessage {
            signed: s.signed.map(envelope),
            boot_cert: s.boot_cert.map(envelope),
        });
        Self {
            peer: PeerServiceClient::new(raw::as_node(cluster, MALICIOUS_LEADER, node).await),
            bundle: bundle(cluster),
            certificate: KeyCertificate { signed_records: statements.collect() },
        }
    }

    fn subject(&self, intent: &SignedIntent) -> SignRequest {
        let record = self.certificate.verify(self.bundle.roster()).unwrap();
        let opened = admit::verify_intent(&self.bundle, intent.envelope().clone()).unwrap();
        admit::decode_sign_request(opened, Some((&record, KeyState::Active))).unwrap()
    }

    /// The vote body for a request that nodes 1 and 2 sign under these reservations.
    fn body(&self, intent: &SignedIntent, reservations: Reservations) -> VoteBody {
        let subject = self.subject(intent);
        VoteBody {
            tenant: subject.intent().tenant.clone(),
            request_id: subject.intent().request_id,
            intent_digest: subject.verified().digest(),
            attempt: Attempt(1),
            signers: ["node-1", "node-2"].map(|n| NodeName::parse(n).unwrap()).to_vec(),
            digest: subject.digest_to_sign(),
            nonce_binding: Digest::of(b"material"),
            session: Digest::of(b"session"),
            bundle: self.bundle.digest(),
            rule: "messages".into(),
            reservations: Some(reservations),
            approvals: Vec::new(),
            exclusion_key: None,
        }
    }

    async fn request_vote(
        &mut self,
        cluster: &Cluster,
        intent: &SignedIntent,
        vote: Vec<u8>,
    ) -> Result<v1::VoteResponse, Status> {
        let bundle_digest = self.bundle.digest().0.to_vec();
        let intent = Some(raw::signed(cluster, intent.intent()));
        self.peer
            .vote(v1::VoteRequest { intent, vote, bundle_digest, told: None, approvals: Vec::new() })
            .await
            .map(tonic::Response::into_inner)
    }

    fn proposal(&self, cluster: &Cluster, intent: &SignedIntent, reservations: Vec<u8>) -> v1::ProposeSignRequest {
        v1::ProposeSignRequest {
            epoch: 1,
            session: vec![9; 16],
            intent: Some(raw::signed(cluster, intent.intent())),
            attempt: 1,
            signers: vec![1, 2],
            bundle_digest: self.bundle.digest().0.to_vec(),
            claims: reservations,
            ..Default::default()
        }
    }
}

/// Returns an error's gRPC code, reason and metadata. Its message must be the reason's standard text.
fn error_details<T: std::fmt::Debug>(outcome: Result<T, Status>) -> (Code, Reason, HashMap<String, String>) {
    let facts = outcome.as_ref().err().and_then(StatusExt::get_details_error_info).map(|info| info.metadata);
    let (code, reason) = raw::reason_and_code(outcome);
    (code, reason, facts.unwrap_or_default())
}

fn intent_with_id(cluster: &Cluster, id: u8) -> SignedIntent {
    cluster.client("payouts-1").seal(message_params(&format!("message {id}")).request_id(RequestId([id; 16]))).unwrap()
}

/// Encodes reservations with a range outside the bucket's budget, which the type does not allow.
fn out_of_range_reservations(reservations: &Reservations) -> Vec<u8> {
    let good = [0u128.to_be_bytes(), 1u128.to_be_bytes()].concat();
    let bad = [3u128.to_be_bytes(), 4u128.to_be_bytes()].concat();
    let mut bytes = reservations.to_bytes();
    let at = bytes.windows(32).position(|w| w == good).unwrap();
    bytes[at..at + 32].copy_from_slice(&bad);
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_1_voter_rejects_every_forged_proposal_and_accepts_charges_that_match_its_own() {
    let cluster = cluster_with_limit().await;
    let mut witness = Leader::at(&cluster, WITNESS).await;
    let first = intent_with_id(&cluster, 1);
    let second = intent_with_id(&cluster, 2);
    let good = witness.body(&first, reservations(&charge(), FIRST_UNIT, now()));

    let violation = (Code::InvalidArgument, Reason::ProtocolViolation);
    let attacks = [
        (VoteBody { reservations: None, ..good.clone() }, "limit three applies but has no reservation"),
        (
            VoteBody {
                reservations: Some(reservations(&Charge { max: 30, ..charge() }, FIRST_UNIT, now())),
                ..good.clone()
            },
            "the reservation on limit three does not match this node's charge",
        ),
        (
            VoteBody {
                reservations: Some(reservations(&Charge { window_ms: 1_000, ..charge() }, FIRST_UNIT, now())),
                ..good.clone()
            },
            "the reservation on limit three does not match this node's charge",
        ),
        (
            witness.body(&second, reservations(&charge(), FIRST_UNIT, now())),
            "the requested vote does not match this node's own decision",
        ),
        (
            VoteBody { bundle: Digest::of(b"an older one"), ..good.clone() },
            "the requested vote does not match this node's own decision",
        ),
    ];
    for (attack, expected_text) in attacks {
        let (code, reason, facts) = error_details(witness.request_vote(&cluster, &first, attack.to_bytes()).await);
        assert_eq!(((code, reason), facts["detail"].as_str()), (violation, expected_text));
    }

    let day_ms = 86_400_000;
    let old = VoteBody { reservations: Some(reservations(&charge(), FIRST_UNIT, now().minus(day_ms))), ..good.clone() };
    let (code, reason, facts) = error_details(witness.request_vote(&cluster, &first, old.to_bytes()).await);
    assert_eq!((code, reason), (Code::Unavailable, Reason::ClockSkew));
    assert!(facts["detail"].starts_with("the timestamp of the limit reservations is 1 day"), "{facts:?}");

    // A valid request still gets a vote, and a retry gets the same one. A conflicting request gets the reserved ranges
    // instead.
    let good = witness.body(&first, reservations(&charge(), FIRST_UNIT, now()));
    let vote = witness.request_vote(&cluster, &first, good.to_bytes()).await.unwrap();
    assert!(vote.vote.is_some() && vote.in_the_way.is_empty());
    assert_eq!(witness.request_vote(&cluster, &first, good.to_bytes()).await.unwrap().vote, vote.vote);

    let over = witness.body(&second, reservations(&charge(), FIRST_UNIT, now()));
    let met = witness.request_vote(&cluster, &second, over.to_bytes()).await.unwrap();
    assert!(met.vote.is_none());
    assert_eq!(met.in_the_way[0].taken, [[0u128.to_be_bytes(), 1u128.to_be_bytes()].concat()]);

    // A witness has no share: it joins no session.
    let session = witness.proposal(&cluster, &second, reservations(&charge(), SECOND_UNIT, now()).to_bytes());
    let (code, reason, facts) = error_details(witness.peer.propose_sign(session).await);
    assert_eq!((code, reason, facts["node"].as_str()), (Code::Unavailable, Reason::NotASigner, "node-4"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s_2_1_signer_rejects_every_forged_proposal_and_still_signs_the_valid_request() {
    let cluster = cluster_with_limit().await;
    let mut signer = Leader::at(&cluster, NODE_2).await;
    let intent = intent_with_id(&cluster, 1);
    let good = reservations(&charge(), FIRST_UNIT, now());

    let outside = signer.proposal(&cluster, &intent, out_of_range_reservations(&good));
    let (code, reason, facts) = error_details(signer.peer.propose_sign(outside).await);
    assert_eq!((code, reason, facts["field"].as_str()), (Code::InvalidArgument, Reason::Malformed, "claims"));

    let larger_bucket = Charge { max: 30, ..charge() };
    let last_unit = larger_bucket.max - 1;
    let longer = reservations(&larger_bucket, last_unit, now());
    for (bytes, expected_text) in [
        (Vec::new(), "limit three applies but has no reservation"),
        (longer.to_bytes(), "the reservation on limit three does not match this node's charge"),
    ] {
        let attack = signer.proposal(&cluster, &intent, bytes);
        let (code, reason, facts) = error_details(signer.peer.propose_sign(attack).await);
        let expected = (Code::InvalidArgument, Reason::ProtocolViolation);
        assert_eq!(((code, reason), facts["detail"].as_str()), (expected, expected_text));
    }

    let stale = Digest::of(b"an older one");
    let ours = signer.bundle.digest();
    let mut attack = signer.proposal(&cluster, &intent, good.to_bytes());
    attack.bundle_digest = stale.0.to_vec();
    let (code, reason, facts) = error_details(signer.peer.propose_sign(attack).await);
    assert_eq!((code, reason), (Code::Aborted, Reason::BundleMismatch));
    assert_eq!((facts["ours"].clone(), facts["theirs"].clone()), (ours.to_string(), stale.to_string()));

    // A signer that voted outside a session could vote twice for one attempt, which would look like equivocation.
    let body = signer.body(&intent, good);
    let (code, reason, facts) = error_details(signer.request_vote(&cluster, &intent, body.to_bytes()).await);
    assert_eq!((code, reason), (Code::InvalidArgument, Reason::ProtocolViolation));
    assert_eq!(facts["detail"], "a signer may vote only inside the signing session");

    assert!(!cluster.client("payouts-1").sign(&intent).await.unwrap().signature.is_empty());
}

/// With one compromised node of four, two signatures under one request ID would spend a limit's budget twice.
/// `tests/sim/tests/it/forgotten_votes.rs` runs the full schedule.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voter_cannot_be_made_to_forget_the_intent_bound_to_a_request_id() {
    let mut cluster = Cluster::prepare(4);
    cluster.production_timings();
    let mut cluster = start_limited(cluster).await;
    let client = cluster.client("payouts-1");
    let of_one_id = |text| client.sign_intent(message_params(text).request_id(RequestId([7; 16]))).unwrap();
    let first = of_one_id("one");
    let second = of_one_id("another");

    // Node 1 gets node 3's vote for the first intent, with nodes 1 and 2 as signers. It never announces a signature.
    let mut leader = Leader::at(&cluster, NODE_3).await;
    let body = leader.body(&first, reservations(&charge(), FIRST_UNIT, now()));
    assert!(leader.request_vote(&cluster, &first, body.to_bytes()).await.unwrap().vote.is_some());

    // While isolated, node 1 binds the request ID to the second intent.
    cluster.kill(NODE_2);
    for i in [NODE_3, NODE_4] {
        cluster.set_paused(i, true);
    }
    cluster.at(NODE_1).sign(&second).await.unwrap_err();
    for i in [NODE_3, NODE_4] {
        cluster.set_paused(i, false);
    }

    // Node 3 leads the first intent, and node 1 reports that the ID belongs to another intent.
    assert_eq!(reason(cluster.at(NODE_3).sign(&first).await), Reason::RequestIdConflict);

    // Node 3 still remembers its vote, so the second intent fails too.
    assert_eq!(reason(cluster.at(NODE_1).sign(&second).await), Reason::RequestIdConflict);
}
