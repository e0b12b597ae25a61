//! Applies the guards to a call, reads its body, and passes it to one of the APIs.

use crate::guard::{Access, Transport};
use crate::http::{Request, Response, set_header};
use crate::problem::Problem;
use crate::{Agent, api, health, jwks, transit};
use http::StatusCode;
use http::header::CONNECTION;
use http::request::Parts;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use std::time::{Duration, Instant};
use tally_monitor::Probe;
use tally_reload::Live;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use zeroize::Zeroizing;

/// Maximum size of a body. The largest batch, 500 calls of an ERC-4337 account, takes 250 KiB in hex.
const BODY_MAX_BYTES: u32 = 320 * 1024;

/// Maximum size of the bodies of all running calls. A call holds several copies of its content.
const BODIES_MAX_BYTES: usize = 1024 * 1024;

/// Maximum number of opening brackets and braces in a body. Each can take 600 bytes when it is parsed.
const CONTAINERS_MAX: usize = 8 * 1024;

/// Maximum number of commas in a body, which bounds its values. A value of one byte takes 32 when it is parsed.
const COMMAS_MAX: usize = 64 * 1024 - 1;

/// The time for sending a body, and also the longest wait for room among the other bodies.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Api {
    Json,
    Transit,
    Jwks,
    Probe(Probe),
}

impl Api {
    fn label(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Transit => "transit",
            Self::Jwks => "jwks",
            Self::Probe(_) => "probe",
        }
    }
}

pub(crate) struct Router {
    agent: Live<Agent>,
    /// One permit for each byte.
    bodies: Semaphore,
}

impl Router {
    pub(crate) fn new(agent: Live<Agent>) -> Self {
        Self { agent, bodies: Semaphore::new(BODIES_MAX_BYTES) }
    }

    pub(crate) async fn respond(&self, request: http::Request<Incoming>, transport: Transport) -> Response {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let api = match head.uri.path() {
            path if transit::answers(path, &head.headers) && !api::has_path(path) => Api::Transit,
            path if path.starts_with("/jwks/") => Api::Jwks,
            _ => Api::Json,
        };
        let api = Probe::of(&head.method, head.uri.path()).map_or(api, Api::Probe);
        let response = self.dispatch(api, head, body, transport).await;
        self.agent.get().monitor.count(api.label(), response.status(), started.elapsed());
        response
    }

    async fn dispatch(&self, api: Api, head: Parts, body: Incoming, transport: Transport) -> Response {
        let agent = self.agent.get();
        let (body, _room) = match self.admit(api, &head, body, transport).await {
            Ok(admitted) => admitted,
            Err(problem) => {
                let mut refusal = if api == Api::Transit { transit::refusal(problem) } else { problem.into_response() };
                // The body is unread, and a stranger must not keep a connection.
                set_header(&mut refusal, CONNECTION, "close");
                return refusal;
            }
        };
        let path = head.uri.path().into();
        let query = head.uri.query().unwrap_or_default().into();
        let request = Request { method: head.method, path, query, headers: head.headers, body };
        match api {
            Api::Json => Box::pin(api::respond(&agent, request)).await,
            Api::Transit => Box::pin(transit::respond(&agent, request)).await,
            Api::Probe(probe) => Box::pin(health::respond(agent, probe)).await,
            Api::Jwks => Box::pin(jwks::respond(&agent, request)).await,
        }
    }

    async fn admit(
        &self,
        api: Api,
        head: &Parts,
        body: Incoming,
        transport: Transport,
    ) -> Result<(Zeroizing<Vec<u8>>, Option<SemaphorePermit<'_>>), Problem> {
        let access = if matches!(api, Api::Jwks | Api::Probe(Probe::Liveness | Probe::Readiness))
            || transit::is_public(head.uri.path())
        {
            Access::Public
        } else {
            Access::Private
        };
        self.agent.get().guard.admit(head, transport, access)?;
        if access == Access::Public || body.is_end_stream() {
            return Ok((Zeroizing::default(), None));
        }
        let declared = body.size_hint().exact().unwrap_or(BODY_MAX_BYTES.into());
        let size = u32::try_from(declared).ok().filter(|size| *size <= BODY_MAX_BYTES).ok_or_else(too_large)?;
        let Ok(Ok(mut room)) = timeout(BODY_TIMEOUT, self.bodies.acquire_many(size)).await else {
            let detail = "Too many large calls are running. Repeat this one.";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "AGENT_BUSY", detail));
        };
        let late = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "BODY_TIMEOUT", "Send the body within 10 seconds.");
        let buffer = timeout(BODY_TIMEOUT, read(body, room.num_permits())).await.map_err(late)??;
        let count = |bytes: &[u8]| buffer.iter().filter(|byte| bytes.contains(byte)).count();
        if count(b"[{") > CONTAINERS_MAX || count(b",") > COMMAS_MAX {
            let detail = "The body has more than 8192 arrays and objects, or 65536 values. Brackets, braces and commas \
                          in text count too, so send such text in Base64.";
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", detail));
        }
        // A chunked body has needed less than the maximum.
        Ok((Zeroizing::new(buffer.to_vec()), room.split(buffer.len())))
    }
}

async fn read(mut body: Incoming, max_bytes: usize) -> Result<Zeroizing<Vec<u8>>, Problem> {
    // Allocated at its full size, because growing it would leave copies of a secret behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(max_bytes));
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(|_| Problem::invalid("the body is incomplete"))?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > max_bytes {
            return Err(too_large());
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes)
}

fn too_large() -> Problem {
    let detail = "The body exceeds 320 KiB. Sign a digest, or use an SDK for large content.";
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", detail)
}
