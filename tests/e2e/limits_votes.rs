//! Vote requests sent directly to a voter, as if from a peer. The voter rejects, with a specific error, any reservation
//! that differs from what it would charge itself.

use crate::harness::cluster::{Cluster, ClusterSpec, NODE_1, NODE_2, NODE_4, TENANT};
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use std::time::{SystemTime, UNIX_EPOCH};
use tally_client::{Client, SignedIntent};
use tally_domain::key::{KeyCertificate, KeyRecord, KeyState};
use tally_domain::vote::VoteBody;
use tally_domain::{
    Attempt, BucketId, BucketReservation, Charge, Digest, Interval, LimitId, NodeName, Reason, RequestId, Reservations,
    Tenant, UnixMillis,
};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tally_signer::admit::{SignRequest, decode_sign_request, verify_intent};
use tonic::transport::Channel;
use tonic::{Code, Status};

const LIMIT: &str = "fast-hour";
const COUNT: u128 = 3;
const HOUR_MS: u64 = 3_600_000;

// The positions of the three units in the limit bucket.
pub const FIRST_UNIT: u128 = 0;
pub const SECOND_UNIT: u128 = 1;
pub const THIRD_UNIT: u128 = 2;

const LEADER: usize = NODE_1;
const WITNESS: usize = NODE_4;

/// Builds and sends vote requests on behalf of a node.
pub struct VoteRequester<'a> {
    cluster: &'a Cluster,
    pub peer: PeerServiceClient<Channel>,
    pub bundle: Bundle,
    record: KeyRecord,
}

impl<'a> VoteRequester<'a> {
    /// Node `from` asks node `to` about the key `fast`.
    pub async fn new(cluster: &'a Cluster, from: usize, to: usize) -> Self {
        let bundle = tally_node::load_bundle(&cluster.dir.path().join("policy")).unwrap();
        let mut signer = PeerServiceClient::new(raw::as_node(cluster, NODE_2, NODE_1).await);
        let response = signer.fetch_key(v1::FetchKeyRequest { name: "fast".into() }).await.unwrap().into_inner();
        // Signed messages have the same encoding on the wire as in the store.
        let statements = response.certificate.iter().map(prost::Message::encode_to_vec);
        let statements = statements.map(|bytes| prost::Message::decode(bytes.as_slice()).unwrap()).collect();
        let record = KeyCertificate { signed_records: statements }.verify(bundle.roster()).unwrap();
        let peer = PeerServiceClient::new(raw::as_node(cluster, from, to).await);
        Self { cluster, peer, bundle, record }
    }

    /// Creates a distinct intent for each ID.
    pub fn intent(&self, client: &Client, id: u8) -> SignedIntent {
        client.sign_intent(message_params(&format!("request {id}")).request_id(RequestId([id; 16]))).unwrap()
    }

    /// The body that all signers would vote for, provided that the reservations are correct.
    pub fn body(&self, intent: &SignedIntent, reservations: Option<Reservations>) -> VoteBody {
        let subject = self.subject(intent);
        VoteBody {
            tenant: Tenant::parse(TENANT).unwrap(),
            request_id: intent.request_id(),
            intent_digest: subject.verified().digest(),
            attempt: Attempt(1),
            signers: [1, 2].map(|i| NodeName::parse(&format!("node-{i}")).unwrap()).to_vec(),
            digest: subject.digest_to_sign(),
            nonce_binding: Digest::of(b"nonce"),
            session: Digest::of(b"session"),
            bundle: self.bundle.digest(),
            rule: "messages".into(),
            reservations,
            approvals: Vec::new(),
            exclusion_key: None,
        }
    }

    /// The request as a node reads it.
    pub fn subject(&self, intent: &SignedIntent) -> SignRequest {
        let sealed = self.cluster.clients["payouts-1"]
            .intent_key()
            .seal(tally_domain::intent::PAYLOAD_TYPE, intent.intent().to_bytes());
        decode_sign_request(verify_intent(&self.bundle, sealed).unwrap(), Some((&self.record, KeyState::Active)))
            .unwrap()
    }

    pub fn request(&self, intent: &SignedIntent, vote: Vec<u8>) -> v1::VoteRequest {
        v1::VoteRequest {
            intent: Some(raw::signed(self.cluster, intent.intent())),
            vote,
            bundle_digest: self.bundle.digest().0.to_vec(),
            ..Default::default()
        }
    }

    pub async fn request_vote(&self, request: v1::VoteRequest) -> Result<v1::VoteResponse, Status> {
        self.peer.clone().vote(request).await.map(tonic::Response::into_inner)
    }

    pub async fn request_unit(&self, intent: &SignedIntent, unit: u128) -> Result<v1::VoteResponse, Status> {
        let body = self.body(intent, Some(reservations(&charge(), unit)));
        self.request_vote(self.request(intent, body.to_bytes())).await
    }

    async fn code_and_reason(&self, intent: &SignedIntent, reservations: Option<Reservations>) -> (Code, Reason) {
        reason_and_code(self.request_vote(self.request(intent, self.body(intent, reservations).to_bytes())).await)
    }
}

pub fn charge() -> Charge {
    let limit = LimitId::parse(LIMIT).unwrap();
    Charge { bucket: BucketId::of(&limit, &[]), limit, max: COUNT, window_ms: HOUR_MS, amount: 1 }
}

pub fn now() -> UnixMillis {
    UnixMillis(u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap())
}

/// Reserves the charged number of units, starting at `from`.
pub fn reservations(charge: &Charge, from: u128) -> Reservations {
    reservations_at(charge, from, now())
}

fn reservations_at(charge: &Charge, from: u128, at: UnixMillis) -> Reservations {
    let range = Interval::new(from, from + charge.amount).unwrap();
    Reservations::new(at, vec![BucketReservation::new(charge, vec![range]).unwrap()]).unwrap()
}

fn in_buckets(count: u8) -> Reservations {
    let in_bucket = |n: u8| {
        let other = Charge { bucket: BucketId(Digest([n; 32])), ..charge() };
        BucketReservation::new(&other, vec![Interval::new(0, 1).unwrap()]).unwrap()
    };
    Reservations::new(now(), (0..count).map(in_bucket).collect()).unwrap()
}

fn limits() -> String {
    format!("[[limit]]\nid = \"{LIMIT}\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = {COUNT}\nper = \"1h\"\n")
}

fn prepare_with_a_witness() -> Cluster {
    Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 1, limits: Some(&limits()) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_has_at_most_32_limit_buckets_before_edition_3() {
    let cluster = prepare_with_a_witness().with_edition(2).started().await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let requester = VoteRequester::new(&cluster, LEADER, WITNESS).await;
    let intent = requester.intent(&client, 1);

    assert_eq!(requester.code_and_reason(&intent, Some(in_buckets(33))).await.1, Reason::Malformed);
    assert!(requester.request_unit(&intent, FIRST_UNIT).await.unwrap().vote.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reservation_must_match_the_voters_charge_fit_the_bucket_and_not_overlap() {
    let cluster = Cluster::start_with_limits(&limits()).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let requester = VoteRequester::new(&cluster, LEADER, WITNESS).await;
    let right = charge();

    // A reservation past the end of the limit bucket is malformed, and one with a larger maximum does not match the
    // voter's bucket.
    let intent = requester.intent(&client, 1);
    let mut bytes = requester.body(&intent, Some(reservations(&right, COUNT - 1))).to_bytes();
    let last_unit = [(COUNT - 1).to_be_bytes(), COUNT.to_be_bytes()].concat();
    let at = bytes.windows(32).position(|w| w == last_unit).unwrap();
    bytes[at..at + 32].copy_from_slice(&[COUNT.to_be_bytes(), (COUNT + 1).to_be_bytes()].concat());
    assert_eq!(
        reason_and_code(requester.request_vote(requester.request(&intent, bytes)).await),
        (Code::InvalidArgument, Reason::Malformed)
    );

    let violation = (Code::InvalidArgument, Reason::ProtocolViolation);
    for wrong in [
        reservations(&Charge { max: COUNT + 1, ..right.clone() }, COUNT),
        reservations(&Charge { window_ms: HOUR_MS / 2, ..right.clone() }, FIRST_UNIT),
        reservations(&Charge { amount: 2, ..right.clone() }, FIRST_UNIT),
        reservations(&Charge { bucket: BucketId(Digest::of(b"another line")), ..right.clone() }, FIRST_UNIT),
    ] {
        assert_eq!(requester.code_and_reason(&intent, Some(wrong)).await, violation);
    }
    assert_eq!(requester.code_and_reason(&intent, None).await, violation);

    // The reservation's time differs from the voter's clock.
    let skew_ms = 30_000;
    for at in [now().minus(skew_ms), now().plus(skew_ms)] {
        let skew = requester.code_and_reason(&intent, Some(reservations_at(&right, FIRST_UNIT, at))).await;
        assert_eq!(skew, (Code::Unavailable, Reason::ClockSkew));
    }

    // The caller is not a node.
    let outsider = VoteRequester { peer: PeerServiceClient::new(raw::as_client(&cluster, WITNESS).await), ..requester };
    assert_eq!(
        reason_and_code(outsider.request_unit(&intent, FIRST_UNIT).await),
        (Code::Unauthenticated, Reason::UnknownNode)
    );
    let requester =
        VoteRequester { peer: PeerServiceClient::new(raw::as_node(&cluster, LEADER, WITNESS).await), ..outsider };

    // A valid reservation gets a vote, and then excludes other requests.
    let first = requester.request_unit(&intent, FIRST_UNIT).await.unwrap();
    assert!(first.vote.is_some());

    let second = requester.intent(&client, 2);
    let over_it = requester.request_unit(&second, FIRST_UNIT).await.unwrap();
    let unit = [0u128.to_be_bytes(), 1u128.to_be_bytes()].concat();
    assert!(over_it.vote.is_none());
    assert_eq!(over_it.in_the_way[0].line, right.bucket.0.0);
    assert_eq!(over_it.in_the_way[0].taken, [unit]);
    assert!(requester.request_unit(&second, SECOND_UNIT).await.unwrap().vote.is_some());

    // A request may move its reservation to another range, and back.
    for unit in [THIRD_UNIT, FIRST_UNIT] {
        assert!(requester.request_unit(&intent, unit).await.unwrap().vote.is_some());
    }

    // Another intent under the same id.
    let other = client.sign_intent(message_params("something else").request_id(RequestId([2; 16]))).unwrap();
    assert_eq!(
        requester.code_and_reason(&other, Some(reservations(&right, THIRD_UNIT))).await.1,
        Reason::RequestIdConflict
    );

    // A node whose operator has other rules.
    let mut request = v1::VoteRequest { bundle_digest: vec![0; 32], ..Default::default() };
    assert_eq!(reason_and_code(requester.peer.clone().vote(request.clone()).await).1, Reason::BundleMismatch);
    request.bundle_digest = requester.bundle.digest().0.to_vec();
    assert_eq!(reason_and_code(requester.peer.clone().vote(request).await).1, Reason::Malformed);
}
