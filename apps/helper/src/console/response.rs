//! The request and response format of the console API: JSON, with bytes in URL-safe Base64.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use tally_domain::passkey::BadAssertion;
use tally_domain::{Reason, Refusal};

/// The outcome of a call.
pub type ApiResult = Result<Value, ApiError>;

/// The reason a call failed.
#[derive(Debug)]
pub enum ApiError {
    /// The node refuses, as it would over gRPC.
    Refused(Refusal),
    /// Nobody is logged in.
    LoggedOut,
    /// The passkey is not in the active bundle, or is not authorised for this call.
    UnknownPasskey,
    /// The passkey's assertion is invalid.
    Passkey(BadAssertion),
    /// The call is unknown, because the browser has loaded a different version of the console.
    NoSuchCall,
}

impl ApiError {
    /// The HTTP status and JSON body.
    pub fn to_http(&self) -> (StatusCode, Value) {
        let (status, reason, message) = match self {
            Self::Refused(refusal) => {
                let facts: serde_json::Map<_, _> =
                    refusal.to_metadata().into_iter().map(|(name, value)| (name.to_string(), json!(value))).collect();
                let status = if refusal.reason == Reason::Acl {
                    StatusCode::FORBIDDEN
                } else {
                    StatusCode::UNPROCESSABLE_ENTITY
                };
                return (
                    status,
                    json!({ "reason": refusal.reason.as_str(), "sentence": refusal.reason.sentence(), "facts": facts }),
                );
            }
            Self::LoggedOut => (StatusCode::UNAUTHORIZED, "LOGGED_OUT", "log in first".into()),
            Self::UnknownPasskey => (
                StatusCode::FORBIDDEN,
                "UNKNOWN_PASSKEY",
                "the passkey is not in the active bundle, or is not authorised for this action".into(),
            ),
            Self::Passkey(bad) => (StatusCode::FORBIDDEN, "PASSKEY", bad.to_string()),
            Self::NoSuchCall => (StatusCode::NOT_FOUND, "NO_SUCH_CALL", "reload the page".into()),
        };
        (status, json!({ "reason": reason, "sentence": message, "facts": {} }))
    }

    /// An error for a value that the user must correct.
    pub fn invalid_parameter(detail: impl ToString) -> Self {
        Self::Refused(Refusal::new(Reason::ParameterRange).with("detail", detail.to_string()))
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Reason> for ApiError {
    fn from(reason: Reason) -> Self {
        Self::Refused(reason.into())
    }
}

/// Parses a call's body. The error does not echo the input.
pub fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|_| Refusal::malformed("body").into())
}

/// Runs CPU-intensive work on a blocking thread.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Reason::Bug)?
}

/// Bytes in a request, decoded from URL-safe Base64.
pub struct Bytes(pub Vec<u8>);

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        URL_SAFE_NO_PAD.decode(String::deserialize(from)?).map(Self).map_err(D::Error::custom)
    }
}

/// Encodes bytes for a response.
pub fn to_base64(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
