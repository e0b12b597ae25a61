//! Why a call failed.

use std::fmt;
use std::time::Duration;

/// What a failure means for the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The endpoint is unreachable, overloaded or starting. The call may have taken effect.
    Unavailable,
    /// The endpoint's rate limit or quota is used up.
    RateLimited,
    /// The endpoint does not accept the credentials.
    Unauthorized,
    /// The endpoint does not offer the method.
    Unsupported,
    /// The endpoint has discarded the block or the state.
    Pruned,
    /// The endpoint does not have the block or the transaction yet.
    Behind,
    /// The request or its response exceeds a limit, and cannot be divided further.
    TooLarge,
    /// The response does not have the expected form.
    Invalid,
    /// Any other error from the node, such as a revert or a used nonce.
    Refused,
}

impl Kind {
    pub(crate) fn is_unavailable(self) -> bool {
        matches!(self, Self::Unavailable | Self::RateLimited | Self::Unauthorized)
    }

    /// Whether the same call may succeed a moment later.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, Self::Unavailable | Self::RateLimited | Self::Behind)
    }
}

/// A failed call. It contains neither the URL nor a credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcError {
    /// The endpoint's name in the configuration.
    pub endpoint: String,
    pub method: String,
    /// What the failure means.
    pub kind: Kind,
    /// The JSON-RPC error code, if there is one.
    pub code: Option<i64>,
    /// The cause, as one short line of printable ASCII.
    pub message: String,
}

impl RpcError {
    /// Whether other calls to this endpoint would fail too.
    pub fn is_unavailable(&self) -> bool {
        self.kind.is_unavailable()
    }
}

impl fmt::Display for RpcError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (problem, advice) = match self.kind {
            Kind::Unavailable => ("is unavailable for", "; check the node and the endpoint's URL"),
            Kind::RateLimited => ("limits the rate of", "; set or lower `requests_per_second`, or raise the quota"),
            Kind::Unauthorized => ("denies access to", "; check the API key, password or cookie file"),
            Kind::Unsupported => ("does not offer", "; enable the method, or use another endpoint"),
            Kind::Pruned => ("has pruned the data for", "; use an endpoint that keeps more history"),
            Kind::Behind => ("does not yet have the data for", "; wait until the node has caught up"),
            Kind::TooLarge => ("exceeds a size limit in", "; raise the node's limit, or use another endpoint"),
            Kind::Invalid => ("gave an invalid response to", "; check that it is a node of this chain"),
            Kind::Refused => ("refused", ""),
        };
        write!(f, "RPC endpoint `{}` {problem} {}: {}", self.endpoint, self.method, self.message)?;
        if let Some(code) = self.code {
            write!(f, " (code {code})")?;
        }
        f.write_str(advice)
    }
}

impl std::error::Error for RpcError {}

/// The failure of one attempt. Its message has been through [`crate::redact`] if any of it came from outside.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    pub(crate) code: Option<i64>,
    pub(crate) message: String,
    /// How long the endpoint asks us to wait.
    pub(crate) retry_after: Option<Duration>,
}

impl Failure {
    pub(crate) fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, code: None, message: message.into(), retry_after: None }
    }
}
