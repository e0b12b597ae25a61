//! The stream that carries many calls between two nodes. Each call on it is checked and answered as a unary call is.

use crate::harness::cluster::Cluster;
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::wait::wait_until;
use crate::limits_votes::{VoteRequester, charge, reservations};
use prost::Message;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use tally_domain::restored::LastLogEntry;
use tally_domain::{Digest, Reason};
use tally_proto::v1;
use tally_proto::v1::peer_service_client::PeerServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

const LIMITS: &str =
    "[[limit]]\nid = \"fast-hour\"\nkey = \"fast\"\naction = \"sign_message\"\ncount = 3\nper = \"1h\"\n";
const WITNESS: usize = 3;

struct Stream {
    requests: mpsc::Sender<v1::MultiplexRequest>,
    responses: Streaming<v1::MultiplexResponse>,
}

impl Stream {
    async fn open(peer: &PeerServiceClient<Channel>) -> Self {
        let (requests, queued) = mpsc::channel(1);
        Self { requests, responses: peer.clone().multiplex(ReceiverStream::new(queued)).await.unwrap().into_inner() }
    }

    async fn send(&self, calls: Vec<v1::PeerCall>, leaf: Option<v1::Statement>) {
        self.requests.send(v1::MultiplexRequest { calls, leaf }).await.unwrap();
    }

    async fn replies(&mut self, count: usize) -> BTreeMap<u64, v1::PeerReply> {
        let mut replies = BTreeMap::new();
        while replies.len() < count {
            let message = self.responses.message().await.unwrap().unwrap();
            replies.extend(message.replies.into_iter().map(|reply| (reply.id, reply)));
        }
        replies
    }
}

fn call(id: u64, method: &str, request: &impl Message) -> v1::PeerCall {
    let request = request.encode_to_vec();
    v1::PeerCall { id, method: method.into(), request, timeout_us: u64::MAX, ..Default::default() }
}

fn deliver(id: u64) -> v1::PeerCall {
    call(id, "Deliver", &v1::DeliverRequest { session: vec![1; 16], from: 1, ..Default::default() })
}

fn reason_of(reply: &v1::PeerReply) -> Reason {
    let message = tonic_types::Status::decode(reply.body.as_slice()).unwrap().message;
    reason_and_code::<()>(Err(Status::with_details(reply.code.into(), message, reply.body.clone().into()))).1
}

fn send_signal(cluster: &Cluster, i: usize, signal: Signal) {
    kill_process(Pid::from_raw(cluster.pid(i).cast_signed()).unwrap(), signal).unwrap();
}

/// A log position beyond the end of any node's log. A peer checks its signature only when it uses it.
fn distant_position(cluster: &Cluster) -> v1::Statement {
    let key = cluster.clients["payouts-1"].intent_key();
    let signed = LastLogEntry { index: 1 << 40, hash: Digest::of(b"entry") }.sign(&key, &key.seal("test", vec![1]));
    // Signed messages have the same encoding on the wire as in the store.
    v1::Statement::decode(signed.encode_to_vec().as_slice()).unwrap()
}

/// A stale heartbeat of node 1, which a peer answers with the signed records that it holds.
async fn stale_heartbeat(cluster: &Cluster) -> v1::GreetRequest {
    let mut signer = PeerServiceClient::new(raw::as_node(cluster, 1, 0).await);
    let held = signer.fetch_key(v1::FetchKeyRequest { name: "fast".into() }).await.unwrap().into_inner();
    let mut starts = held.certificate.into_iter().filter_map(|statement| statement.boot_cert);
    let boot_cert = starts.find(|cert| cert.payload.windows(6).any(|word| word == b"node-1"));
    let checkpoint = cluster.at(0).checkpoint().await.unwrap().note;
    let greeting = Some(v1::Greeting { boot_cert, checkpoint, ..Default::default() });
    v1::GreetRequest { greeting, signed: Some(Default::default()), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_on_a_stream_are_answered_independently_and_survive_a_shutdown() {
    let mut cluster = Cluster::start_with_limits(LIMITS).await;
    let client = cluster.client("payouts-1");
    create_fast(&client).await;
    let opened = "tally_calls_total{method=\"Multiplex\",outcome=\"ok\"}";
    wait_until("the signers use streams", async || telemetry::node_metrics(&cluster, 1).contains(opened)).await;

    let requester = VoteRequester::new(&cluster, 0, WITNESS).await;
    // A unary response carries the log position itself. This call also makes the witness fetch the key from node 1.
    assert!(requester.request_unit(&requester.intent(&client, 1), 0).await.unwrap().leaf.is_some());
    let mut peer = requester.peer.clone();
    let heartbeat = stale_heartbeat(&cluster).await;
    let mut recorded_position = async || peer.greet(heartbeat.clone()).await.unwrap().into_inner().signed.unwrap().leaf;
    // The test takes the place of node 1.
    send_signal(&cluster, 0, Signal::KILL);
    let position = distant_position(&cluster);
    assert_ne!(recorded_position().await.as_ref(), Some(&position));
    let intent = requester.intent(&client, 2);
    let vote = requester.request(&intent, requester.body(&intent, Some(reservations(&charge(), 1))).to_bytes());

    // The first call waits for the disk. It delays none of the others, and no error affects another call.
    let paused = cluster.pause_at(WITNESS, "concur.before");
    let mut stream = Stream::open(&requester.peer).await;
    let calls = vec![
        call(1, "Vote", &vote),
        deliver(0),
        deliver(2),
        call(3, "FetchKey", &v1::FetchKeyRequest { name: "fast".into() }),
        v1::PeerCall { request: vec![0xff], ..deliver(4) },
        v1::PeerCall { timeout_us: 0, ..deliver(5) },
        call(6, "Vote", &v1::VoteRequest { bundle_digest: vec![0; 32], ..vote.clone() }),
        call(7, "Recover", &v1::RecoverRequest::default()),
    ];
    stream.send(calls, Some(position.clone())).await;
    let replies = stream.replies(6).await;
    assert_eq!(replies.keys().copied().collect::<Vec<_>>(), [2, 3, 4, 5, 6, 7]);
    assert_eq!([2, 3].map(|id| Code::from(replies[&id].code)), [Code::Ok, Code::Unimplemented]);
    assert_eq!(
        [4, 5, 6, 7].map(|id| reason_of(&replies[&id])),
        [Reason::Malformed, Reason::Deadline, Reason::BundleMismatch, Reason::Malformed]
    );
    let late = "tally_calls_total{method=\"Deliver\",outcome=\"DEADLINE\"}";
    assert_eq!(telemetry::metric_value(&cluster, WITNESS, late), 1.0);
    assert_eq!(recorded_position().await, Some(position));

    let mut crowded = Stream::open(&requester.peer).await;
    crowded.send(vec![deliver(0); 65], None).await;
    assert_eq!(reason_and_code(crowded.responses.message().await).1, Reason::Oversized);
    drop(crowded);

    // A shutdown asks the caller to end its side, and still answers the call in flight, with the node's log position.
    paused.wait_reached().await;
    send_signal(&cluster, WITNESS, Signal::TERM);
    let Stream { requests, mut responses } = stream;
    assert!(responses.message().await.unwrap().unwrap().closing);
    drop((requests, paused));
    let last = responses.message().await.unwrap().unwrap();
    let [reply] = last.replies.as_slice() else { panic!("{last:?}") };
    let response = v1::VoteResponse::decode(reply.body.as_slice()).unwrap();
    assert_eq!((reply.id, reply.code, response.vote.is_some(), response.leaf), (1, 0, true, None));
    assert!(last.leaf.is_some());
    assert_eq!(responses.message().await.unwrap(), None);
    cluster.stop(WITNESS);
}
