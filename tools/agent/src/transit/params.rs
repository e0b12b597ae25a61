//! The parameters of a transit call. Errors name a parameter but never repeat its value, which may be a secret.

use crate::problem::Problem;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value};
use zeroize::{Zeroize as _, Zeroizing};

/// An error repeats at most this many characters of an unknown parameter's name. Vault's own names are shorter.
const NAME_SHOWN_MAX_CHARS: usize = 40;

/// The members of a request's body that have not been read yet. As in Vault, `null` is the same as no member, and
/// numbers and booleans may be strings.
pub(super) struct Params(Map<String, Value>);

impl Params {
    pub(super) fn parse(body: &[u8]) -> Result<Self, Problem> {
        let body = tally_domain::text::strip_bom(body).trim_ascii();
        let mut members = match serde_json::from_slice(body) {
            Ok(Value::Object(members)) => members,
            // Vault's Go client sends `null` for a call without parameters.
            Ok(Value::Null) => Map::new(),
            Err(_) if body.is_empty() => Map::new(),
            _ => return Err(Problem::invalid("The body must be a JSON object in UTF-8.")),
        };
        members.retain(|_, value| !value.is_null());
        let mut params = Self(members);
        if params.0.contains_key("batch_input") {
            return Err(Problem::invalid("`batch_input` is not supported. Make one call for each item."));
        }
        if params.flag("convergent_encryption")? {
            return Err(Problem::invalid("`convergent_encryption` is not supported: the HSM chooses every nonce."));
        }
        Ok(params)
    }

    /// An empty string is the same as no member.
    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, Problem> {
        match self.0.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
            Some(_) => Err(invalid(name, "a string")),
        }
    }

    /// Decodes a string in Base64. No member is the same as no bytes.
    pub(super) fn bytes(&mut self, name: &str) -> Result<Vec<u8>, Problem> {
        let text = Zeroizing::new(self.text(name)?.unwrap_or_default());
        // `base64` breaks its output into lines, and Vault accepts that.
        let text = Zeroizing::new(text.replace(['\r', '\n'], ""));
        BASE64_STANDARD.decode(text.as_bytes()).map_err(|_| invalid(name, "Base64, with padding"))
    }

    /// As [`Params::bytes`], for a member that may be empty but must be present.
    pub(super) fn required_bytes(&mut self, name: &str) -> Result<Vec<u8>, Problem> {
        if self.0.contains_key(name) { self.bytes(name) } else { Err(missing(name)) }
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Problem> {
        let flag = self.scalar(name).map_or(Ok(false), |text| text.parse());
        flag.map_err(|_| invalid(name, "true or false"))
    }

    pub(super) fn number(&mut self, name: &str) -> Result<Option<u32>, Problem> {
        self.scalar(name).map(|text| text.parse().map_err(|_| invalid(name, "a whole number"))).transpose()
    }

    /// A number, a boolean or a string, as text.
    pub(super) fn scalar(&mut self, name: &str) -> Option<String> {
        match self.0.remove(name)? {
            Value::String(text) => Some(text).filter(|text| !text.is_empty()),
            other => Some(other.to_string()),
        }
    }

    /// Refuses any parameter that has not been read. Ignoring it could give the caller less protection than it asked
    /// for.
    pub(super) fn finish(self) -> Result<(), Problem> {
        let Some(name) = self.0.keys().next() else { return Ok(()) };
        let name: String = name.chars().take(NAME_SHOWN_MAX_CHARS).flat_map(char::escape_default).collect();
        Err(Problem::invalid(format!("The parameter `{name}` is not supported in this call. Remove it.")))
    }
}

impl Drop for Params {
    /// A refused call can leave its plaintext unread.
    fn drop(&mut self) {
        if let Some(Value::String(text)) = self.0.get_mut("plaintext") {
            text.zeroize();
        }
    }
}

pub(super) fn invalid(name: &str, wanted: &str) -> Problem {
    Problem::invalid(format!("`{name}` must be {wanted}."))
}

pub(super) fn missing(name: &str) -> Problem {
    Problem::invalid(format!("The parameter `{name}` is missing."))
}

/// Splits `vault:vN:REST`, the form of signatures and ciphertexts, into the key version and the rest.
pub(super) fn split_version(text: &str) -> Option<(u32, &str)> {
    let (version, rest) = text.trim().strip_prefix("vault:v")?.split_once(':')?;
    Some((version.parse().ok()?, rest))
}
