//! Servers that speak the contract over mutual TLS and answer from a script.

use crate::files::Files;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tally_domain::reason::Reason;
use tally_proto::v1;
use tally_proto::v1::audit_service_server::{AuditService, AuditServiceServer};
use tally_proto::v1::freeze_service_server::FreezeServiceServer;
use tally_proto::v1::key_service_server::KeyServiceServer;
use tally_proto::v1::signing_service_server::{SigningService, SigningServiceServer};
use tokio::net::{TcpListener, TcpSocket};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

#[derive(Clone, Default)]
pub enum Home {
    #[default]
    Everywhere,
    At(String),
    Here,
}

/// The responses to a stream of intents.
type Responses = Vec<Result<v1::BatchSignResponse, Status>>;

#[derive(Clone, Default)]
pub struct Script {
    /// Errors for the next calls. Once they are used up, the server signs.
    pub refusals: Arc<Mutex<VecDeque<(Code, Reason)>>>,
    /// More metadata for each refusal.
    pub metadata: Arc<Mutex<HashMap<String, String>>>,
    /// The only key.
    pub key: Arc<Mutex<Option<v1::Key>>>,
    /// The retry hint sent with each error.
    pub retry_after: Arc<Mutex<Option<Duration>>>,
    /// The home node of all keys. `At` redirects every call to an address, and `Here` answers as the home node.
    pub home: Arc<Mutex<Home>>,
    pub seen: Arc<Mutex<Vec<v1::Envelope>>>,
    /// The `grpc-timeout` values that callers sent.
    pub timeouts: Arc<Mutex<Vec<String>>>,
    /// The response to any request lookup.
    pub stored_request: Arc<Mutex<Option<v1::Request>>>,
    pub log: Arc<Mutex<Vec<v1::ReadEntriesResponse>>>,
    /// The responses to a batch stream, or `None` if streaming is unimplemented.
    pub batch: Arc<Mutex<Option<Responses>>>,
    /// The proof of any request, or `None` if proofs are unimplemented.
    pub proof: Option<v1::GetProofResponse>,
    /// What any freeze does not stop.
    pub unstopped: v1::ListUnstoppedResponse,
    /// The error for any cancellation.
    pub cancel_refusal: Option<Reason>,
}

impl Script {
    fn refusal(&self) -> Option<Status> {
        let (code, reason) = self.refusals.lock().unwrap().pop_front()?;
        let mut facts = self.metadata.lock().unwrap().clone();
        facts.insert("rule".to_owned(), "payouts-small".to_owned());
        let mut details = ErrorDetails::with_error_info(reason.as_str(), "tally", facts);
        if let Some(after) = *self.retry_after.lock().unwrap() {
            details.set_retry_info(Some(after));
        }
        Some(Status::with_error_details(code, reason.sentence(), details))
    }
}

/// Starts a server and returns its endpoint.
pub async fn start(files: &Files, script: &Script) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(&files.server.cert, &files.server.key))
        .client_ca_root(Certificate::from_pem(&files.ca));
    let serving = Server::builder()
        .tls_config(tls)
        .unwrap()
        .add_service(SigningServiceServer::new(script.clone()))
        .add_service(AuditServiceServer::new(script.clone()))
        .add_service(KeyServiceServer::new(script.clone()))
        .add_service(FreezeServiceServer::new(script.clone()))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(serving);
    endpoint
}

/// An endpoint where nothing listens. Its port stays bound, because the kernel could give a free port to a server.
pub fn closed_endpoint() -> String {
    static RESERVED: Mutex<Vec<TcpSocket>> = Mutex::new(Vec::new());
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let endpoint = format!("https://{}", socket.local_addr().unwrap());
    RESERVED.lock().unwrap().push(socket);
    endpoint
}

/// An endpoint that accepts connections but never responds, like a stopped process. It lasts as long as the listener.
pub async fn hanging() -> (String, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (format!("https://{}", listener.local_addr().unwrap()), listener)
}

/// A response whose signature repeats this byte.
pub fn signed(byte: u8) -> v1::SignResponse {
    v1::SignResponse {
        signature: Some(v1::Signature { bytes: vec![byte; 64], recovery_id: 1 }),
        certificate: Some(v1::Certificate { votes: vec![v1::Statement::default()] }),
        rule: "payouts-small".into(),
        ..Default::default()
    }
}

#[tonic::async_trait]
impl SigningService for Script {
    type BatchSignStream = tokio_stream::Iter<<Responses as IntoIterator>::IntoIter>;
    type WatchRequestsStream = tokio_stream::Empty<Result<v1::WatchRequestsResponse, Status>>;

    async fn sign(&self, request: Request<v1::SignRequest>) -> Result<Response<v1::SignResponse>, Status> {
        let timeouts = request.metadata().get("grpc-timeout").map(|value| value.to_str().unwrap().to_owned());
        self.timeouts.lock().unwrap().extend(timeouts);
        self.seen.lock().unwrap().push(request.into_inner().intent.unwrap());
        if let Home::At(address) = &*self.home.lock().unwrap() {
            let facts = [("node".to_owned(), "node-2".to_owned()), ("address".to_owned(), address.clone())];
            let reason = Reason::HomeNode;
            let details = ErrorDetails::with_error_info(reason.as_str(), "tally", facts);
            return Err(Status::with_error_details(Code::FailedPrecondition, reason.sentence(), details));
        }
        if let Home::Here = &*self.home.lock().unwrap() {
            return Ok(Response::new(v1::SignResponse {
                signature: Some(v1::Signature { bytes: vec![2; 384], recovery_id: 0 }),
                home: "node-2".into(),
                ..Default::default()
            }));
        }
        match self.refusal() {
            Some(refusal) => Err(refusal),
            None => Ok(Response::new(signed(1))),
        }
    }

    async fn get_request(&self, _: Request<v1::GetRequestRequest>) -> Result<Response<v1::GetRequestResponse>, Status> {
        match self.refusal() {
            Some(refusal) => Err(refusal),
            None => Ok(Response::new(v1::GetRequestResponse {
                request: self.stored_request.lock().unwrap().clone(),
                ..Default::default()
            })),
        }
    }

    async fn list_used_ids(
        &self,
        _: Request<v1::ListUsedIdsRequest>,
    ) -> Result<Response<v1::ListUsedIdsResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn list_requests(
        &self,
        _: Request<v1::ListRequestsRequest>,
    ) -> Result<Response<v1::ListRequestsResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn cancel_request(
        &self,
        _: Request<v1::CancelRequestRequest>,
    ) -> Result<Response<v1::CancelRequestResponse>, Status> {
        self.refusals.lock().unwrap().extend(self.cancel_refusal.map(|reason| (Code::FailedPrecondition, reason)));
        let request = self.stored_request.lock().unwrap().clone();
        self.refusal().map_or(Ok(Response::new(v1::CancelRequestResponse { request })), Err)
    }

    async fn batch_sign(
        &self,
        _: Request<tonic::Streaming<v1::BatchSignRequest>>,
    ) -> Result<Response<Self::BatchSignStream>, Status> {
        match self.batch.lock().unwrap().take() {
            Some(responses) => Ok(Response::new(tokio_stream::iter(responses))),
            None => Err(Status::unimplemented("not here")),
        }
    }

    async fn watch_requests(
        &self,
        _: Request<v1::WatchRequestsRequest>,
    ) -> Result<Response<Self::WatchRequestsStream>, Status> {
        Err(Status::unimplemented("not here"))
    }
}

#[tonic::async_trait]
impl AuditService for Script {
    type ReadEntriesStream = tokio_stream::Iter<std::vec::IntoIter<Result<v1::ReadEntriesResponse, Status>>>;

    async fn read_entries(
        &self,
        _: Request<v1::ReadEntriesRequest>,
    ) -> Result<Response<Self::ReadEntriesStream>, Status> {
        let parts: Vec<_> = self.log.lock().unwrap().iter().cloned().map(Ok).collect();
        Ok(Response::new(tokio_stream::iter(parts)))
    }

    type ReadEventsStream = tokio_stream::Empty<Result<v1::ReadEventsResponse, Status>>;

    async fn read_events(&self, _: Request<v1::ReadEventsRequest>) -> Result<Response<Self::ReadEventsStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn get_proof(&self, _: Request<v1::GetProofRequest>) -> Result<Response<v1::GetProofResponse>, Status> {
        self.proof.clone().map(Response::new).ok_or_else(|| Status::unimplemented(""))
    }

    async fn get_log_evidence(
        &self,
        _: Request<v1::GetLogEvidenceRequest>,
    ) -> Result<Response<v1::GetLogEvidenceResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn get_checkpoint(
        &self,
        _: Request<v1::GetCheckpointRequest>,
    ) -> Result<Response<v1::GetCheckpointResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }
}
