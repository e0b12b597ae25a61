//! Verifies an incoming request, which comes directly from a client or is forwarded by a leader.

use crate::net::wire;
use crate::pipeline::request::{self, decisions};
use crate::pipeline::state::Pipeline;
use crate::pipeline::state::inflight::InflightGuard;
use std::sync::Arc;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::{ActionKind, ClientId, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;

/// A client's call, with a signed message that is not yet verified.
#[derive(Clone)]
pub struct Call {
    pub ctx: Arc<Pipeline>,
    /// The client that TLS has identified.
    pub client: ClientId,
    /// The signed message.
    pub envelope: Envelope,
}

impl Call {
    /// Verifies the caller's intent, which must ask for `action`. A call therefore never gets the stored result of
    /// another action of its category.
    ///
    /// # Errors
    /// As [`decisions::verify_intent`]; `MALFORMED`. The refusal is logged.
    pub async fn verify(self, action: ActionKind) -> Result<Request, Refusal> {
        let request = self.verify_any().await?;
        if request.verified.intent().action_kind() == action {
            return Ok(request);
        }
        request.or_log(Err(Refusal::malformed("action"))).await
    }

    /// Verifies the caller's intent, for a call that serves several actions.
    ///
    /// # Errors
    /// As [`decisions::verify_intent`].
    pub async fn verify_any(self) -> Result<Request, Refusal> {
        let (verified, origin) = decisions::verify_intent(&self.ctx, self.client, self.envelope).await?;
        Ok(Request { ctx: self.ctx, verified, origin })
    }
}

/// A request whose signature this node has checked.
pub struct Request {
    pub ctx: Arc<Pipeline>,
    pub verified: VerifiedIntent,
    /// Its sender, for the log.
    pub origin: IntentSender,
}

impl Request {
    /// Verifies an intent that a leader has forwarded, and takes the request's in-flight lock.
    ///
    /// # Errors
    /// As [`request::verify_forwarded`]; `CONTENTION` when another task has the request: two leaders must not wait for
    /// each other.
    pub async fn from_leader(
        ctx: &Arc<Pipeline>,
        leader: NodeName,
        intent: Option<v1::Envelope>,
    ) -> Result<(Self, InflightGuard), Refusal> {
        let origin = IntentSender::Peer(leader);
        let verified = request::verify_forwarded(ctx, intent, &origin).await?;
        let intent = verified.intent();
        tracing::Span::current().record("request", intent.request_id.to_string());
        let guard = ctx.inflight.try_take(&intent.tenant, intent.request_id).ok_or(Reason::Contention)?;
        Ok((Self { ctx: ctx.clone(), verified, origin }, guard))
    }

    /// Adds the approvals that a leader has sent. The decision verifies them.
    ///
    /// # Errors
    /// `MALFORMED`.
    pub fn with_approvals(self, approvals: Vec<v1::Envelope>) -> Result<Self, Refusal> {
        let approvals = approvals.into_iter().map(|approval| wire::envelope_from_proto(Some(approval)));
        Ok(Self { verified: self.verified.with_approvals(approvals.collect::<Result<_, _>>()?), ..self })
    }

    /// Returns the outcome, and logs it first if it is an error.
    pub(super) async fn or_log<T>(&self, outcome: Result<T, Refusal>) -> Result<T, Refusal> {
        match outcome {
            Ok(value) => Ok(value),
            Err(refusal) => Err(decisions::log_refusal(&self.ctx, &self.verified, self.origin.clone(), refusal).await),
        }
    }
}
