//! The request and response format of the console API: JSON, with bytes in URL-safe Base64.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use tally_domain::passkey::BadAssertion;
use tally_domain::{Reason, Refusal};
use tally_policy::BundleVerifyError;

pub type ApiResult<T> = Result<T, ApiError>;

/// The answer of a call that has nothing to report.
#[derive(Serialize)]
pub struct Empty {}

/// An [`ApiError`] as the browser gets it.
#[derive(Serialize)]
pub struct Fault {
    reason: &'static str,
    sentence: String,
    facts: BTreeMap<String, String>,
}

/// The reason a call failed.
#[derive(Debug)]
pub enum ApiError {
    /// The node refuses, as it would over gRPC.
    Refused(Refusal),
    LoggedOut,
    /// The passkey is not in the active bundle, or is not authorised for this call.
    UnknownPasskey,
    /// The passkey's assertion is invalid.
    Passkey(BadAssertion),
    /// The call is unknown, because the browser has loaded a different version of the console.
    NoSuchCall,
}

impl ApiError {
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Refused(refusal) if refusal.reason == Reason::Acl => StatusCode::FORBIDDEN,
            Self::Refused(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::LoggedOut => StatusCode::UNAUTHORIZED,
            Self::UnknownPasskey | Self::Passkey(_) => StatusCode::FORBIDDEN,
            Self::NoSuchCall => StatusCode::NOT_FOUND,
        }
    }

    /// The body of the response.
    pub fn fault(&self) -> Fault {
        let plain = |reason, sentence: &str| Fault { reason, sentence: sentence.into(), facts: BTreeMap::new() };
        match self {
            Self::Refused(refusal) => {
                Fault { facts: refusal.to_metadata(), ..plain(refusal.reason.as_str(), refusal.reason.sentence()) }
            }
            Self::LoggedOut => plain("LOGGED_OUT", "log in first"),
            Self::UnknownPasskey => plain(
                "UNKNOWN_PASSKEY",
                "the passkey is not in the active bundle, or is not authorised for this action",
            ),
            Self::Passkey(bad) => plain("PASSKEY", &bad.to_string()),
            Self::NoSuchCall => plain("NO_SUCH_CALL", "reload the page"),
        }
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

impl From<BundleVerifyError> for ApiError {
    fn from(error: BundleVerifyError) -> Self {
        Self::Refused(tally_policy::refusal(&error))
    }
}

pub fn encode(answer: impl Serialize) -> ApiResult<String> {
    Ok(serde_json::to_string(&answer).map_err(|_| Reason::Bug)?)
}

/// Parses a call's body. The error does not echo the input.
pub fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|_| Refusal::malformed("body").into())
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
