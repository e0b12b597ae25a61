//! Constraints that a new machine inherits for requests from before it joined, merged from all sync sources
//! (`docs/operate/nodes.md`). Constraints only forbid, so a malicious sync source cannot make the machine vote for
//! anything.

use crate::base::digest::Digest;
use crate::base::ids::{ApproverName, Attempt, NodeName, RequestId, Tenant};
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;

/// Maximum attempts stored per request. Each of at most 16 nodes reports its last one.
const ATTEMPTS_MAX: usize = 16;

/// Maximum signers of an attempt, equal to the maximum number of nodes in a roster.
const SIGNERS_MAX: usize = 16;

/// Maximum size of a stored rejection or cancellation. A typical one has about 500 bytes.
pub const OBJECTION_MAX_BYTES: usize = 4 * 1024;

/// The state of a request at other nodes, as received in state sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InheritedRequest {
    pub tenant: Tenant,
    pub request: RequestId,
    /// The only intent that may use the request ID. `None` bars all intents, for example when sync sources disagree.
    pub intent: Option<Digest>,
    /// Whether it has a result. Another attempt would make a second one.
    pub completed: bool,
    /// Attempts that may still complete, with their signers.
    pub attempts: BTreeSet<(Attempt, Vec<NodeName>)>,
    /// The rejection or cancellation that permanently stops the request.
    pub objection: Option<RejectionOrCancellation>,
}

/// An approver's rejection, or the client's cancellation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectionOrCancellation {
    /// The approver, or `None` for a cancellation.
    pub rejected_by: Option<ApproverName>,
    pub envelope: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(string, tag = "1")]
    tenant: String,
    #[prost(bytes = "vec", tag = "2")]
    request: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "3")]
    intent: Option<Vec<u8>>,
    #[prost(bool, tag = "4")]
    completed: bool,
    #[prost(message, repeated, tag = "5")]
    attempts: Vec<AttemptBody>,
    #[prost(bytes = "vec", optional, tag = "6")]
    objection: Option<Vec<u8>>,
    #[prost(string, optional, tag = "7")]
    rejected_by: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AttemptBody {
    #[prost(uint32, tag = "1")]
    attempt: u32,
    #[prost(string, repeated, tag = "2")]
    signers: Vec<String>,
}

impl InheritedRequest {
    /// Binds a request ID to one intent, with no other constraints.
    pub fn new(tenant: Tenant, request: RequestId, intent: Digest) -> Self {
        Self { tenant, request, intent: Some(intent), completed: false, attempts: BTreeSet::new(), objection: None }
    }

    /// Forbids every intent under the request ID, which subsumes all other constraints.
    #[must_use]
    pub fn bar_all_intents(self) -> Self {
        Self { intent: None, attempts: BTreeSet::new(), objection: None, ..self }
    }

    /// Returns the union of both sets of constraints.
    #[must_use]
    pub fn merge(mut self, other: &Self) -> Self {
        self.completed |= other.completed;
        self.attempts.extend(other.attempts.iter().cloned());
        self.objection = self.objection.or_else(|| other.objection.clone());
        if self.intent == other.intent && self.attempts.len() <= ATTEMPTS_MAX { self } else { self.bar_all_intents() }
    }

    /// Whether the machine must neither vote in this attempt nor promise to abandon it.
    pub fn has_used_attempt(&self, attempt: Attempt) -> bool {
        self.completed || self.attempts.iter().any(|(used, _)| *used >= attempt)
    }

    /// Whether a signature may exist, or may still be combined.
    pub fn may_be_signed(&self) -> bool {
        self.completed || !self.attempts.is_empty()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let attempt = |(attempt, signers): &(Attempt, Vec<NodeName>)| AttemptBody {
            attempt: attempt.0,
            signers: signers.iter().map(ToString::to_string).collect(),
        };
        Body {
            tenant: self.tenant.to_string(),
            request: self.request.0.to_vec(),
            intent: self.intent.map(|digest| digest.0.to_vec()),
            completed: self.completed,
            attempts: self.attempts.iter().map(attempt).collect(),
            objection: self.objection.as_ref().map(|objection| objection.envelope.clone()),
            rejected_by: self.objection.as_ref().and_then(|o| o.rejected_by.as_ref()).map(ToString::to_string),
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes. It checks no signature.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let body: Body = decode_canonical(bytes).ok()?;
        if body.attempts.len() > ATTEMPTS_MAX
            || body.attempts.iter().any(|a| a.signers.len() > SIGNERS_MAX)
            || body.objection.as_ref().is_some_and(|envelope| envelope.len() > OBJECTION_MAX_BYTES)
        {
            return None;
        }
        let attempt = |a: &AttemptBody| {
            Some((Attempt(a.attempt), a.signers.iter().map(|name| NodeName::parse(name).ok()).collect::<Option<_>>()?))
        };
        let rejected_by = body.rejected_by.as_deref().map(ApproverName::parse).transpose().ok()?;
        Some(Self {
            tenant: Tenant::parse(&body.tenant).ok()?,
            request: RequestId::from_slice(&body.request)?,
            intent: body.intent.map(|digest| digest.try_into().map(Digest)).transpose().ok()?,
            completed: body.completed,
            attempts: body.attempts.iter().map(attempt).collect::<Option<_>>()?,
            objection: body.objection.map(|envelope| RejectionOrCancellation { rejected_by, envelope }),
        })
    }
}
