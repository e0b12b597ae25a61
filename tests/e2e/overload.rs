//! Overload and hostile callers. A well-behaved client still gets its signature, and shed calls receive an error with a
//! retry delay.

use crate::harness::certs::IssuedCert;
use crate::harness::cluster::Cluster;
use crate::harness::raw::{self, reason_and_code};
use crate::harness::requests::*;
use crate::harness::telemetry;
use crate::harness::wait::wait_until;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use h2::client::{ResponseFuture, SendRequest};
use prost::bytes::Bytes;
use std::net::TcpStream;
use std::sync::Arc;
use tally_client::{Client, RequestState};
use tally_domain::{Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::batch_sign_response::Outcome;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tokio::io::AsyncWriteExt as _;
use tokio_rustls::client::TlsStream;
use tonic::Code;
use tonic_types::StatusExt as _;

/// The number of idle connections to open, if this process's descriptor limit allows.
const IDLE_CONNECTIONS: usize = 10_000;

/// Descriptors that this process reserves for everything else.
const RESERVED_DESCRIPTORS: u64 = 1_000;

/// Maximum descriptors of a node, however many idle connections there are: 512 unfinished handshakes, plus those for
/// its own use.
const DESCRIPTORS_MAX: usize = 700;

/// Far more calls than a legitimate caller ever cancels before they are processed.
const RESETS: usize = 20_000;

/// The limit on one client's concurrent calls at a node, and the number by which the flood exceeds it.
const CALLS_PER_CLIENT: usize = 144;
const TOO_MANY: u32 = 16;

/// Different requests in the flood. The other calls repeat these, which takes a slot but no further signature.
const REQUESTS: usize = 8;

/// Connections that one client may have, and how many more the slow caller opens.
const CONNECTIONS_PER_CLIENT: u32 = 128;
const TOO_MANY_CONNECTIONS: u32 = 22;

const SIGN: &str = "tally.v1.SigningService/Sign";

async fn assert_healthy(client: &Client, description: &str) {
    sign(client, message_params(description)).await.unwrap_or_else(|e| panic!("{description}: {e}"));
}

/// A TLS connection that speaks HTTP/2 or pretends to.
async fn tls(cluster: &Cluster, client_cert: &IssuedCert) -> std::io::Result<TlsStream<tokio::net::TcpStream>> {
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(cluster.authority.pem().as_bytes()).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(client_cert.cert.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(client_cert.key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = [&rustls::version::TLS13];
    let config = rustls::ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions).unwrap();
    let mut config = config.with_root_certificates(roots).with_client_auth_cert(chain, key).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let tcp = tokio::net::TcpStream::connect(("127.0.0.1", cluster.nodes[0].port)).await?;
    let name = ServerName::try_from("127.0.0.1").unwrap();
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, tcp).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_connections_and_messages_do_no_harm() {
    let cluster = Cluster::start().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    let before = resident_kib(&cluster);

    // Connections that never send anything.
    let port = cluster.nodes[0].port;
    let idle: Vec<_> = (0..idle_max()).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    assert_healthy(&cluster.at(0), "beside idle connections").await;
    let open = cluster.descriptors(0);
    assert!(open < DESCRIPTORS_MAX, "{open} descriptors for {} connections", idle.len());

    // Slowloris: a known caller exceeds its connection limit, and starts request headers that it never finishes.
    let client_cert = &cluster.clients["payouts-2"].tls;
    let mut slow = Vec::new();
    for _ in 0..CONNECTIONS_PER_CLIENT + TOO_MANY_CONNECTIONS {
        let mut stream = tls(&cluster, client_cert).await.unwrap();
        // The preface, empty settings, and a HEADERS frame that announces 16 KiB but delivers one byte.
        let begun = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\x40\0\x01\x04\0\0\0\x01\x82".as_slice()];
        let _ = stream.write_all(begun.concat().as_slice()).await;
        let _ = stream.flush().await;
        slow.push(stream);
    }
    let closed = |why| telemetry::metric_value(&cluster, 0, &format!("tally_connections_shed_total{{why=\"{why}\"}}"));
    let surplus = f64::from(TOO_MANY_CONNECTIONS);
    wait_until("the slow caller has all its connections", async || closed("caller") == surplus).await;
    assert_healthy(&cluster.at(0), "beside slow heads").await;
    drop((idle, slow));
    let connections = || telemetry::metric_value(&cluster, 0, "tally_connections");
    wait_until("the slow caller may connect again", async || connections() < f64::from(CONNECTIONS_PER_CLIENT) / 2.0)
        .await;

    // Rapid reset: the node closes the connection and survives.
    let (mut send, connection) =
        h2::client::handshake(tls(&cluster, &cluster.clients["reader"].tls).await.unwrap()).await.unwrap();
    let driven = tokio::spawn(connection);
    let mut opened = 0;
    for _ in 0..RESETS {
        let Ok(ready) = send.clone().ready().await else { break };
        send = ready;
        let request = http::Request::post("https://127.0.0.1/tally.v1.SigningService/Sign")
            .header("content-type", "application/grpc")
            .body(())
            .unwrap();
        let Ok((_, mut stream)) = send.send_request(request, false) else { break };
        stream.send_reset(h2::Reason::CANCEL);
        opened += 1;
    }
    assert!(driven.await.unwrap().is_err() && opened < RESETS, "the connection stayed after {opened} resets");
    assert_healthy(&cluster.at(0), "after rapid resets").await;

    // Oversized headers, and bodies that consist only of empty fields.
    let mut service = SigningServiceClient::new(raw::connect(&cluster, 0, client_cert).await.unwrap());
    let mut request = tonic::Request::new(v1::SignRequest::default());
    for i in 0..100 {
        let key = tonic::metadata::MetadataKey::from_bytes(format!("x-{i}").as_bytes()).unwrap();
        request.metadata_mut().insert(key, "v".repeat(1_000).parse().unwrap());
    }
    assert!(service.sign(request).await.is_err());
    let fields = |n| {
        let signatures = vec![v1::EnvelopeSignature::default(); n];
        v1::SignRequest { intent: Some(v1::Envelope { signatures, ..v1::Envelope::default() }), ..Default::default() }
    };
    let mut service = SigningServiceClient::new(raw::connect(&cluster, 0, client_cert).await.unwrap());
    assert_eq!(reason_and_code(service.sign(fields(1_000_000)).await), (Code::InvalidArgument, Reason::Oversized));
    for _ in 0..5 {
        let (code, _) = reason_and_code(service.sign(fields(120_000)).await);
        assert_eq!(code, Code::InvalidArgument);
    }
    assert_healthy(&cluster.at(0), "after a million fields").await;
    assert!(closed("handshakes") > 0.0);
    assert_eq!(closed("caller"), surplus);
    let after = resident_kib(&cluster);
    assert!(after < before * 3 / 2 + ALLOWANCE_KIB, "{before} KiB became {after} KiB");
}

/// As many connections as the system lets this process have, up to [`IDLE_CONNECTIONS`].
pub fn idle_max() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let budget = maximum.map_or(IDLE_CONNECTIONS, |n| usize::try_from(n.saturating_sub(RESERVED_DESCRIPTORS)).unwrap());
    assert!(budget > DESCRIPTORS_MAX, "the limit of descriptors is too low to show anything: raise `ulimit -Hn`");
    budget.min(IDLE_CONNECTIONS)
}

/// Memory that the allocator may retain after large messages in a debug build. Locked pages return to the system only
/// as whole mappings.
const ALLOWANCE_KIB: u64 = 48 * 1024;

fn resident_kib(cluster: &Cluster) -> u64 {
    let status = cluster.proc_file(0, "status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overloading_client_is_shed_with_a_retry_delay_and_others_are_served() {
    let cluster = Cluster::start().await;
    let client = cluster.at(0);
    create_fast(&client).await;
    flood(&cluster).await;

    // Work stops at the caller's deadline. The other signers are paused so that the deadline passes.
    cluster.set_paused(1, true);
    cluster.set_paused(2, true);
    let hurried = RequestId([8; 16]);
    let client_cert = &cluster.clients["payouts-1"].tls;
    let intent = Some(raw::envelope_of(&client.sign_intent(message_params("in a hurry").request_id(hurried)).unwrap()));
    let gone =
        refusal_within("300m", &cluster, client_cert, SIGN, &v1::SignRequest { intent, ..Default::default() }).await;
    assert!(matches!(gone.code(), Code::DeadlineExceeded | Code::Cancelled), "{gone:?}");
    wait_until("the work has ended", async || telemetry::metric_value(&cluster, 0, "tally_requests_inflight") == 0.0)
        .await;
    cluster.set_paused(1, false);
    cluster.set_paused(2, false);
    assert_healthy(&client, "after all that").await;
    let continued = client.request(hurried).await.is_ok_and(|r| matches!(r.state, RequestState::Completed(_)));
    assert!(!continued, "the others were back, and nobody waited");
    // A call whose deadline has already passed is not processed at all.
    let late = RequestId([9; 16]);
    let intent = Some(raw::envelope_of(&client.sign_intent(message_params("too late").request_id(late)).unwrap()));
    let refused =
        call_past_deadline(&cluster, client_cert, SIGN, &v1::SignRequest { intent, ..Default::default() }).await;
    assert_eq!(reason_and_code::<()>(Err(refused)), (Code::DeadlineExceeded, Reason::Deadline));
    assert_eq!(reason(client.request(late).await), Reason::RequestNotFound);
}

/// One client begins more calls than it may have. A call takes its slot before its message is read, and the messages
/// are held back, so no call can end and make room: exactly the surplus is shed, however fast the node is.
async fn flood(cluster: &Cluster) {
    let hog = cluster.client("payouts-2");
    let client_cert = &cluster.clients["payouts-2"].tls;
    let seal = |i| Some(raw::envelope_of(&hog.seal(message_params(&format!("flood {i}"))).unwrap()));
    let intents: Vec<_> = (0..REQUESTS).map(seal).collect();
    let (to_stream, messages) = tokio::sync::mpsc::channel(1);
    let mut service = SigningServiceClient::new(raw::connect(cluster, 0, client_cert).await.unwrap());
    let stream = service.batch_sign(tokio_stream::wrappers::ReceiverStream::new(messages)).await;
    let mut stream = stream.unwrap().into_inner();
    let mut over_the_stream = async || {
        to_stream.send(v1::BatchSignRequest { intent: intents[0].clone() }).await.unwrap();
        stream.message().await.unwrap().unwrap().outcome.unwrap()
    };

    // A connection has at most 100 calls.
    let connections = [http2(cluster, client_cert).await, http2(cluster, client_cert).await];
    let mut responses = FuturesUnordered::new();
    let mut bodies = Vec::new();
    for connection in connections.iter().cycle().take(CALLS_PER_CLIENT + TOO_MANY as usize) {
        let (response, body) = begin_call(connection, SIGN, "120S").await;
        responses.push(response);
        bodies.push(body);
    }
    let mut next_refusal = async || tonic::Status::from_header_map(responses.next().await.unwrap().unwrap().headers());
    for _ in 0..TOO_MANY {
        let status = next_refusal().await.unwrap();
        let hint = status.get_details_retry_info().and_then(|info| info.retry_delay);
        assert_eq!(hint, Some(std::time::Duration::from_secs(1)));
        assert_eq!(reason_and_code::<()>(Err(status)), (Code::ResourceExhausted, Reason::Overloaded));
    }
    assert_healthy(&cluster.at(0), "during a flood").await;
    // A stream does not bypass the limit: each of its messages needs a slot.
    let Outcome::Failure(failure) = over_the_stream().await else { panic!("the stream has signed") };
    assert_eq!((failure.reason.as_str(), failure.retry_after_ms), ("OVERLOADED", 1_000));

    for (mut body, intent) in bodies.into_iter().zip(intents.iter().cycle()) {
        // This fails for the calls that were shed.
        let _ = body.send_data(frame(&v1::SignRequest { intent: intent.clone(), ..Default::default() }), true);
    }
    for _ in 0..CALLS_PER_CLIENT {
        let refusal = next_refusal().await;
        assert!(refusal.is_none(), "a call that had a slot or waited for one: {refusal:?}");
    }
    assert!(matches!(over_the_stream().await, Outcome::Signed(_)));
    let numbers = telemetry::node_metrics(cluster, 0);
    let counted =
        ["tally_calls_shed_total{caller=\"client\"}", "tally_calls_total{method=\"Sign\",outcome=\"OVERLOADED\"}"];
    assert_eq!(counted.map(|series| telemetry::value(&numbers, series)), [TOO_MANY + 1, TOO_MANY].map(f64::from));
}

/// Returns node 1's response to a call whose deadline has passed on arrival. The caller still waits for the response.
pub async fn call_past_deadline(
    cluster: &Cluster,
    client_cert: &IssuedCert,
    method: &str,
    message: &impl prost::Message,
) -> tonic::Status {
    refusal_within("0n", cluster, client_cert, method, message).await
}

/// Returns the error of a call with this `grpc-timeout`. Only the node enforces the timeout.
async fn refusal_within(
    timeout: &str,
    cluster: &Cluster,
    client_cert: &IssuedCert,
    method: &str,
    message: &impl prost::Message,
) -> tonic::Status {
    let (response, mut body) = begin_call(&http2(cluster, client_cert).await, method, timeout).await;
    // The node may have answered already.
    let _ = body.send_data(frame(message), true);
    tonic::Status::from_header_map(response.await.unwrap().headers()).expect("no status")
}

/// An HTTP/2 connection to node 1.
async fn http2(cluster: &Cluster, client_cert: &IssuedCert) -> SendRequest<Bytes> {
    let (send, connection) = h2::client::handshake(tls(cluster, client_cert).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    send
}

/// Sends the headers of a gRPC call, without its message.
async fn begin_call(
    connection: &SendRequest<Bytes>,
    method: &str,
    timeout: &str,
) -> (ResponseFuture, h2::SendStream<Bytes>) {
    let request = http::Request::post(format!("https://127.0.0.1/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("grpc-timeout", timeout)
        .body(())
        .unwrap();
    connection.clone().ready().await.unwrap().send_request(request, false).unwrap()
}

/// A message as gRPC frames it.
fn frame(message: &impl prost::Message) -> Bytes {
    let bytes = message.encode_to_vec();
    let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
    [&[0], length.as_slice(), &bytes].concat().into()
}
