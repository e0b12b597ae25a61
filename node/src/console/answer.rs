//! What calls of the page carry, and what they are answered with: JSON, with bytes in Base64 for URLs.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::StatusCode;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use tally_domain::passkey::BadAssertion;
use tally_domain::{Reason, Refusal};

/// The outcome of a call.
pub type Answer = Result<Value, Fault>;

/// Why a call has no answer.
#[derive(Debug)]
pub enum Fault {
    /// The node refuses, as it would over gRPC.
    Refused(Refusal),
    /// Nobody is logged in.
    LoggedOut,
    /// The active bundle has no such passkey, or not for this.
    UnknownPasskey,
    /// The passkey's answer does not count.
    Passkey(BadAssertion),
    /// The page is of another version.
    NoSuchCall,
}

impl Fault {
    /// Status and body.
    pub fn shown(&self) -> (StatusCode, Value) {
        let (status, reason, sentence) = match self {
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
            Self::UnknownPasskey => {
                (StatusCode::FORBIDDEN, "UNKNOWN_PASSKEY", "the active rules have no such passkey".into())
            }
            Self::Passkey(bad) => (StatusCode::FORBIDDEN, "PASSKEY", bad.to_string()),
            Self::NoSuchCall => (StatusCode::NOT_FOUND, "NO_SUCH_CALL", "load the page again".into()),
        };
        (status, json!({ "reason": reason, "sentence": sentence, "facts": {} }))
    }

    /// A value that the person must correct.
    pub fn range(detail: impl ToString) -> Self {
        Self::Refused(Refusal::new(Reason::ParameterRange).with("detail", detail.to_string()))
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Reason> for Fault {
    fn from(reason: Reason) -> Self {
        Self::Refused(reason.into())
    }
}

/// Reads a call's body. The error does not repeat it.
pub fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(body).map_err(|_| Refusal::malformed("body").into())
}

/// Runs work that takes a processor for long on a thread for that.
pub async fn aside<T: Send + 'static>(work: impl FnOnce() -> Result<T, Fault> + Send + 'static) -> Result<T, Fault> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Reason::Bug)?
}

/// Bytes in a call.
pub struct Bytes(pub Vec<u8>);

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        URL_SAFE_NO_PAD.decode(String::deserialize(from)?).map(Self).map_err(D::Error::custom)
    }
}

/// Bytes in an answer.
pub fn text(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
