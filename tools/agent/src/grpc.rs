//! The gRPC service, with reflection and the health check: reads the message of a call, and frames the response.
//! proto/tally/agent/v1/agent.proto is its contract.

mod status;

use crate::bodies::{self, Room};
use crate::guard::Access;
use crate::problem::Problem;
use crate::{Agent, api};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use prost::Message;
use prost_reflect::{DescriptorPool, ServiceDescriptor};
use tokio::sync::SemaphorePermit;
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use zeroize::Zeroizing;

pub(crate) use status::refusal;

pub(crate) type Response = http::Response<Body>;

/// The contract and its imports, with their comments. `cargo xtask codegen` writes it.
const DESCRIPTORS: &[u8] = include_bytes!("grpc/generated/agent.bin");

const SERVICE: &str = "tally.agent.v1.AgentService";
const HEALTH: &str = "grpc.health.v1.Health";
const REFLECTION: &str = "grpc.reflection.v1.ServerReflection";
/// Older tools know only the alpha of the same protocol.
const REFLECTION_ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";

const MEDIA_TYPE: &str = "application/grpc";

/// Each message follows a compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// Maximum size of a message for reflection or the health check, which holds only a name.
const NAME_MESSAGE_MAX_BYTES: usize = 1024;

pub(crate) struct Grpc {
    service: ServiceDescriptor,
}

/// A response's bytes. The call counts as running until they are sent, so that unread responses are bounded too.
struct Unsent<Running> {
    bytes: Zeroizing<Vec<u8>>,
    _running: Running,
}

impl<Running> AsRef<[u8]> for Unsent<Running> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A health check needs no access token, like `/readyz`.
pub(crate) fn access(head: &Parts) -> Access {
    if service_and_method(head).0 == HEALTH { Access::Public } else { Access::Private }
}

fn service_and_method(head: &Parts) -> (&str, &str) {
    head.uri.path().strip_prefix('/').and_then(|path| path.split_once('/')).unwrap_or_default()
}

impl Grpc {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let service = DescriptorPool::decode(DESCRIPTORS)?.get_service_by_name(SERVICE);
        Ok(Self { service: service.ok_or_else(|| anyhow::anyhow!("the descriptors lack {SERVICE}"))? })
    }

    /// Answers a call that has passed the guard. The response keeps `running` until it has been sent.
    pub(crate) async fn respond(
        &self,
        agent: &Agent,
        room: &Room,
        request: http::Request<Incoming>,
        running: impl Send + 'static,
    ) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let media_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if head.method != Method::POST || !matches!(media_type.strip_prefix(MEDIA_TYPE), Some("" | "+proto")) {
            let detail = "Over HTTP/2, the agent serves only gRPC. Call its other APIs with HTTP/1.1.";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "NOT_GRPC", detail));
        }

        match service_and_method(&head) {
            (SERVICE, name) => {
                let method = self.service.methods().find(|method| method.name() == name).ok_or_else(no_such_method)?;
                let (message, _room) = read_message(body, Some(room)).await?;
                Ok(reply(&Box::pin(api::rpc::call(agent, &method, message)).await?, running))
            }
            (HEALTH, "Check") => {
                let (message, _) = read_message(body, None).await?;
                Ok(reply(&Box::pin(check_health(agent, message)).await?, running))
            }
            (REFLECTION | REFLECTION_ALPHA, _) => {
                let stream = reflect(head, body).await.map_err(|cause| Problem::agent_fault(cause.to_string()))?;
                Ok(stream.map(|body| {
                    Body::new(body.map_frame(move |frame| {
                        let _until_the_stream_ends = &running;
                        frame
                    }))
                }))
            }
            _ => Err(no_such_method()),
        }
    }
}

/// Reads the only message of a call, into a buffer that is wiped with its last slice. A message without `room` must be
/// small: a stranger may have sent it.
async fn read_message(
    mut body: Incoming,
    room: Option<&Room>,
) -> Result<(Bytes, Option<SemaphorePermit<'_>>), Problem> {
    let not_one_message = || Problem::invalid("the call must have exactly one message");
    let mut start = Zeroizing::new(Vec::new());
    let [is_compressed, length @ ..] = bodies::in_time(async {
        loop {
            match start.first_chunk::<PREFIX_BYTES>() {
                Some(prefix) => return Ok(*prefix),
                None => start.extend_from_slice(&bodies::next_data(&mut body).await?.ok_or_else(not_one_message)?),
            }
        }
    })
    .await?;
    if is_compressed != 0 {
        return Err(Problem::new(StatusCode::NOT_IMPLEMENTED, "COMPRESSED", "Send the message without compression."));
    }

    let length = u32::from_be_bytes(length);
    let reserved = match room {
        Some(room) => Some(room.reserve(length.into()).await?),
        None if length as usize <= NAME_MESSAGE_MAX_BYTES => None,
        None => return Err(Problem::invalid("the service's name is too long")),
    };

    let total = PREFIX_BYTES + length as usize;
    match bodies::read(&start, body, total).await {
        Ok(bytes) if bytes.len() == total => Ok((Bytes::from_owner(bytes).slice(PREFIX_BYTES..), reserved)),
        Err(problem) if problem.status != StatusCode::PAYLOAD_TOO_LARGE => Err(problem),
        _ => Err(not_one_message()),
    }
}

fn reply(message: &impl Message, running: impl Send + 'static) -> Response {
    let encoded = Zeroizing::new(message.encode_to_vec());
    let length = u32::try_from(encoded.len()).unwrap_or(u32::MAX).to_be_bytes();
    let bytes = Zeroizing::new([[0].as_slice(), &length, &encoded].concat());

    let mut trailers = HeaderMap::new();
    trailers.insert(tonic::Status::GRPC_STATUS, HeaderValue::from_static("0"));
    let body = Full::new(Bytes::from_owner(Unsent { bytes, _running: running }));
    let mut response = Response::new(Body::new(body.with_trailers(async { Some(Ok(trailers)) })));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

/// Gives the verdict of `/readyz`.
async fn check_health(agent: &Agent, message: Bytes) -> Result<HealthCheckResponse, Problem> {
    let request = HealthCheckRequest::decode(message).map_err(|cause| Problem::invalid(cause.to_string()))?;
    if !["", SERVICE].contains(&request.service.as_str()) {
        return Err(Problem::new(StatusCode::NOT_FOUND, "PATH_NOT_FOUND", format!("The only service is {SERVICE}.")));
    }
    let status = if agent.readiness().await.is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing };
    Ok(HealthCheckResponse { status: status.into() })
}

async fn reflect(head: Parts, body: Incoming) -> Result<Response, tonic_reflection::server::Error> {
    let is_alpha = service_and_method(&head).0 == REFLECTION_ALPHA;
    let request = http::Request::from_parts(head, body);
    // With `google.rpc`, a tool can print the details of an error.
    let builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET);
    let responding = if is_alpha {
        builder.build_v1alpha()?.max_decoding_message_size(NAME_MESSAGE_MAX_BYTES).call(request)
    } else {
        builder.build_v1()?.max_decoding_message_size(NAME_MESSAGE_MAX_BYTES).call(request)
    };
    let Ok(response) = responding.await;
    Ok(response)
}

fn no_such_method() -> Problem {
    Problem::new(StatusCode::NOT_IMPLEMENTED, "PATH_NOT_FOUND", "The agent has no such method. Reflection lists them.")
}
