//! Applies the guards to an HTTP/1 call, reads its body, and passes it to one of the APIs.

use crate::bodies::{self, BODY_MAX_BYTES, Room};
use crate::grpc::Grpc;
use crate::guard::{Access, Transport};
use crate::http::{Request, Response, set_header};
use crate::problem::Problem;
use crate::{Agent, api, health, jwks, transit};
use http::header::CONNECTION;
use http::request::Parts;
use hyper::body::{Body as _, Incoming};
use std::time::Instant;
use tally_monitor::Probe;
use tally_reload::Live;
use tokio::sync::SemaphorePermit;
use zeroize::Zeroizing;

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
    pub(crate) agent: Live<Agent>,
    pub(crate) room: Room,
    pub(crate) grpc: Grpc,
}

impl Router {
    pub(crate) fn new(agent: Live<Agent>) -> anyhow::Result<Self> {
        Ok(Self { agent, room: Room::new(), grpc: Grpc::new()? })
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
        let mut room = self.room.reserve(body.size_hint().exact().unwrap_or(BODY_MAX_BYTES.into())).await?;
        let buffer = bodies::read(&[], body, room.num_permits()).await?;
        bodies::check_values(&buffer)?;
        // A chunked body has needed less than the maximum.
        Ok((Zeroizing::new(buffer.to_vec()), room.split(buffer.len())))
    }
}
