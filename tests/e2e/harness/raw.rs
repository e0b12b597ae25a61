//! Calls without the SDK: any certificate, any bytes.

use super::certs::{Authority, IssuedCert};
use super::cluster::Cluster;
use prost::bytes::{Buf as _, BufMut as _};
use std::time::Duration;
use tally_domain::{Intent, Reason};
use tally_proto::v1;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

pub async fn connect(
    cluster: &Cluster,
    node: usize,
    client_cert: &IssuedCert,
) -> Result<Channel, tonic::transport::Error> {
    connect_with_ca(&cluster.authority, cluster, node, client_cert).await
}

/// Like `connect`, but trusts another certificate authority.
pub async fn connect_with_ca(
    authority: &Authority,
    cluster: &Cluster,
    node: usize,
    client_cert: &IssuedCert,
) -> Result<Channel, tonic::transport::Error> {
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(authority.pem()))
        .identity(Identity::from_pem(&client_cert.cert, &client_cert.key));
    Endpoint::from_shared(format!("https://127.0.0.1:{}", cluster.nodes[node].port))
        .unwrap()
        .tls_config(tls)
        .unwrap()
        .timeout(Duration::from_secs(60))
        .connect()
        .await
}

/// A channel of client `payouts-1`.
pub async fn as_client(cluster: &Cluster, node: usize) -> Channel {
    connect(cluster, node, &cluster.clients["payouts-1"].tls).await.unwrap()
}

/// A channel of one node to another.
pub async fn as_node(cluster: &Cluster, from: usize, to: usize) -> Channel {
    connect(cluster, to, &cluster.nodes[from].tls).await.unwrap()
}

pub fn envelope(cluster: &Cluster, client: &str, payload: Vec<u8>) -> v1::Envelope {
    to_proto(cluster.clients[client].intent_key().seal(tally_domain::intent::PAYLOAD_TYPE, payload))
}

/// The envelope as the SDK would send it.
pub fn envelope_of(intent: &tally_client::SignedIntent) -> v1::Envelope {
    to_proto(intent.envelope().clone())
}

pub fn to_proto(e: tally_domain::dsse::Envelope) -> v1::Envelope {
    v1::Envelope {
        payload: e.payload,
        payload_type: e.payload_type,
        signatures: e
            .signatures
            .into_iter()
            .map(|s| v1::EnvelopeSignature { key_id: s.key_id, signature: s.signature })
            .collect(),
    }
}

pub fn signed(cluster: &Cluster, intent: &Intent) -> v1::Envelope {
    envelope(cluster, intent.client.as_str(), intent.to_bytes())
}

pub async fn sign(channel: Channel, intent: v1::Envelope) -> Result<v1::SignResponse, Status> {
    let mut service = v1::signing_service_client::SigningServiceClient::new(channel);
    service.sign(v1::SignRequest { intent: Some(intent), ..Default::default() }).await.map(tonic::Response::into_inner)
}

/// The typed reason and code of an error; an error without one fails the test.
pub fn reason_and_code<T: std::fmt::Debug>(outcome: Result<T, Status>) -> (Code, Reason) {
    let status = outcome.expect_err("this must be refused");
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("no ErrorInfo: {status:?}"));
    assert_eq!(info.domain, "tally");
    let reason = Reason::parse(&info.reason).unwrap_or_else(|| panic!("unknown reason: {info:?}"));
    let sentence = tally_domain::Refusal::sentence_of(reason, &info.metadata.into_iter().collect());
    assert_eq!(status.message(), sentence, "the text of a reason is constant");
    (status.code(), reason)
}

/// A codec that passes messages through as raw bytes.
#[derive(Default)]
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&item);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).to_vec()))
    }
}

/// Calls any method with one message. Returns all answers, until the stream ends or `is_enough` accepts them.
pub async fn call_method(
    channel: &Channel,
    path: &str,
    message: Vec<u8>,
    is_enough: impl Fn(&[u8]) -> bool,
) -> Result<Vec<u8>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|e| Status::unknown(e.to_string()))?;
    let request = tonic::Request::new(tokio_stream::once(message));
    let mut responses = grpc.streaming(request, path.parse().unwrap(), BytesCodec).await?.into_inner();
    let mut all = Vec::new();
    while let Some(response) = responses.message().await? {
        all.extend(response);
        if is_enough(&all) {
            break;
        }
    }
    Ok(all)
}
