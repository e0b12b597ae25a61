//! The ways in which a call to a processor ends. None of them contains card data.

use serde::{Deserialize, Serialize};
use tally_routes::FilteredResponse;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status, from 200 to 599.
    pub status: u16,
    /// The fields that the route lists.
    pub filtered: FilteredResponse,
}

/// Why the node's configuration does not fit a route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotConfigured {
    /// No processor has the name in the route.
    #[error("no [[processor]] table has this name")]
    UnknownName,
    /// The processor's credentials belong to another server.
    #[error("the route's URL has another host or port than the [[processor]] table")]
    OtherHost,
    /// The processor's signature covers this header, and the route does not set it.
    #[error("the processor's signature needs the header `{0}`, which the route does not set")]
    MissingHeader(String),
    /// Only one of the route and the configuration puts the secret into the body.
    #[error("`{{{{processor.secret}}}}` in the template and `auth = \"body\"` in [[processor]] need each other")]
    BodySecret,
}

/// Why there is no connection. The processor has received no part of the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotSent {
    /// The configuration does not fit the route.
    #[error(transparent)]
    NotConfigured(#[from] NotConfigured),
    /// Other calls use all of the processor's slots.
    #[error("all of the processor's slots are in use")]
    Busy,
    /// The connection or the TLS handshake failed. The text is short, printable ASCII.
    #[error("{0}")]
    Failed(String),
}

/// Why there is no response to a request that the processor may have received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{}", self.as_str())]
pub enum InDoubt {
    /// The route's timeout has passed.
    TimedOut,
    /// The connection ended.
    Closed,
    /// The processor ended TLS with an alert. In TLS 1.3, a client learns only in this way that its certificate was
    /// rejected.
    TlsAlert,
    /// The response is not valid HTTP.
    InvalidResponse,
    ProcessFailed,
}

impl InDoubt {
    /// A description for the caller.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::TimedOut => "the processor did not respond within the route's timeout",
            Self::Closed => "the connection ended before the processor responded",
            Self::TlsAlert => "the processor ended the connection with a TLS alert; check the client certificate",
            Self::InvalidResponse => "the processor's response is not valid HTTP",
            Self::ProcessFailed => "the node's outbound process failed during the call",
        }
    }
}
