//! The three calls of the agent's transit API that the module uses.

use crate::failure::{Failure, Result};
use crate::http::{self, Response};
use crate::key::{Description, Key, Scheme};
use crate::mechanism::Content;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use cryptoki_sys::{CKR_DEVICE_ERROR, CKR_FUNCTION_FAILED, CKR_FUNCTION_REJECTED};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

/// Longer than the agent tries to reach a node, so that its explanation arrives.
const READ_TIMEOUT: Duration = Duration::from_secs(2 * 60);
/// Longer than the agent can be configured to wait for approvers.
const SIGN_TIMEOUT: Duration = Duration::from_secs(15 * 60);

#[derive(Clone)]
pub struct Agent {
    pub socket: PathBuf,
    /// Whether `socket` is the default, because the environment names none.
    pub is_default: bool,
}

#[derive(Deserialize)]
struct Success<T> {
    data: T,
}

#[derive(Deserialize)]
struct Refusal {
    errors: Vec<String>,
}

impl Agent {
    /// The names in the agent's configuration.
    pub fn names(&self) -> Result<Vec<String>> {
        #[derive(Deserialize)]
        struct Names {
            keys: Vec<String>,
        }
        let Names { keys } = self.call("list the keys", "GET /v1/transit/keys?list=true", "", READ_TIMEOUT)?;
        // The names become parts of paths.
        let is_safe = |name: &String| name.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#%".contains(&byte));
        if keys.iter().all(is_safe) { Ok(keys) } else { Err(malformed("list the keys", "a name is invalid")) }
    }

    /// Returns `None` for a key of a type that does not sign.
    pub fn key(&self, name: &str) -> Result<Option<Key>> {
        let action = format!("read the key {name}");
        let description: Description = self.call(&action, &format!("GET /v1/transit/keys/{name}"), "", READ_TIMEOUT)?;
        Key::new(name, &description).map_err(|problem| malformed(&action, problem))
    }

    /// Makes one request, and never repeats it, because a repeated request would be a second signature.
    pub fn sign(&self, key: &Key, content: &Content) -> Result<Vec<u8>> {
        #[derive(Deserialize)]
        struct Signed {
            signature: String,
        }
        // `jws` selects r and s instead of DER, as PKCS#11 returns them.
        let body = match content {
            Content::Message(message) => serde_json::json!({
                "input": BASE64_STANDARD.encode(message),
                "key_version": key.version,
                "marshaling_algorithm": "jws",
            }),
            Content::Digest(digest) => serde_json::json!({
                "input": BASE64_STANDARD.encode(&digest.bytes),
                "key_version": key.version,
                "marshaling_algorithm": "jws",
                "prehashed": true,
                "hash_algorithm": digest.hash.transit_name(),
                // Ignored for ECDSA.
                "signature_algorithm": if key.scheme == Scheme::RsaPss { "pss" } else { "pkcs1v15" },
            }),
        };
        let action = format!("sign with {}", key.name);
        let target = format!("POST /v1/transit/sign/{}", key.name);
        let Signed { signature } = self.call(&action, &target, &body.to_string(), SIGN_TIMEOUT)?;
        let prefix = format!("vault:v{}:", key.version);
        let bytes = signature.strip_prefix(&prefix).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
        bytes
            .filter(|bytes| bytes.len() == key.signature_length())
            .ok_or_else(|| malformed(&action, "the signature has the wrong form"))
    }

    fn call<T: DeserializeOwned>(&self, action: &str, target: &str, body: &str, timeout: Duration) -> Result<T> {
        let socket = self.socket.display();
        let stream = http::connect(&self.socket).map_err(|error| {
            let advice = self.advice(error.kind());
            Failure::new(CKR_DEVICE_ERROR, format!("cannot connect to the agent at {socket}: {error}. {advice}"))
        })?;
        let response = http::exchange(stream, target, body, timeout).map_err(|error| {
            Failure::new(CKR_DEVICE_ERROR, format!("cannot {action}: {error}. See the log of the agent at {socket}"))
        })?;
        decode(action, &response)
    }

    /// The agent may well be running: a server's workers often have another user and an empty environment.
    fn advice(&self, error: ErrorKind) -> &'static str {
        match error {
            _ if self.is_default => {
                "That is the default path, because this process has no TALLY_AGENT_SOCKET or is setuid. Pass the \
                 variable on (in nginx.conf: `env TALLY_AGENT_SOCKET;`), or start the systemd unit for this user"
            }
            ErrorKind::PermissionDenied => {
                "Only the agent's user can open its socket. Run the agent as the user of this process (in nginx.conf: \
                 `user`), with its socket in a folder that this user can enter"
            }
            _ => {
                "Start `tally agent` as this user with `socket` in its configuration, and set TALLY_AGENT_SOCKET to \
                 that path"
            }
        }
    }
}

fn decode<T: DeserializeOwned>(action: &str, response: &Response) -> Result<T> {
    let code = match response.status {
        200 => {
            let success = serde_json::from_slice::<Success<T>>(&response.body);
            return success.map(|success| success.data).map_err(|error| malformed(action, &error.to_string()));
        }
        // Denied, still waiting for approval, or over a limit.
        403 | 409 | 429 => CKR_FUNCTION_REJECTED,
        400..500 => CKR_FUNCTION_FAILED,
        _ => CKR_DEVICE_ERROR,
    };
    let cause = match serde_json::from_slice::<Refusal>(&response.body) {
        Ok(Refusal { errors }) if !errors.is_empty() => errors.join("; "),
        _ => format!("the agent answered with status {}; see its log", response.status),
    };
    Err(Failure::new(code, format!("cannot {action}: {cause}")))
}

fn malformed(action: &str, problem: &str) -> Failure {
    Failure::new(CKR_DEVICE_ERROR, format!("cannot {action}: the agent's response is malformed: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_variable_and_another_user_differ_from_a_stopped_agent() {
        let advice = |is_default, error| Agent { socket: PathBuf::new(), is_default }.advice(error);
        assert!(advice(true, ErrorKind::NotFound).contains("env TALLY_AGENT_SOCKET;"));
        assert!(advice(false, ErrorKind::PermissionDenied).starts_with("Only the agent's user"));
        assert!(advice(false, ErrorKind::ConnectionRefused).starts_with("Start `tally agent`"));
    }

    #[test]
    fn a_refusal_keeps_the_explanation_and_differs_from_an_outage() {
        let fail = |status, body: &str| decode::<u8>("sign", &Response { status, body: body.into() }).unwrap_err();
        let denied = fail(403, r#"{"errors":["FROZEN"],"request_id":"07"}"#);
        assert_eq!(denied, Failure::new(CKR_FUNCTION_REJECTED, "cannot sign: FROZEN"));
        assert_eq!(fail(409, "").code, CKR_FUNCTION_REJECTED);
        assert_eq!(fail(404, "").code, CKR_FUNCTION_FAILED);
        assert_eq!(fail(200, "{}").code, CKR_DEVICE_ERROR);
        let outage = fail(503, r#"{"data":1}"#);
        assert_eq!(outage.code, CKR_DEVICE_ERROR);
        assert!(outage.cause.unwrap().contains("status 503"));
    }
}
