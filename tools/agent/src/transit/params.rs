//! The parameters of a transit call. Errors name a parameter but never repeat its value, which may be a secret.

use crate::problem::Problem;
use ::http::StatusCode;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value};
use zeroize::{Zeroize as _, Zeroizing};

/// An error repeats at most this many characters of an unknown parameter's name. Vault's own names are shorter.
const NAME_SHOWN_MAX_CHARS: usize = 40;

/// The members of a request's body that have not been read yet. As in Vault, `null` is an empty value, and
/// numbers and booleans may be strings.
pub(super) struct Params(Map<String, Value>);

impl Params {
    pub(super) fn new(members: Map<String, Value>) -> Self {
        Self(members)
    }

    pub(super) fn parse(body: &[u8]) -> Result<Self, Problem> {
        let body = tally_domain::text::strip_bom(body).trim_ascii();
        let members = match serde_json::from_slice(body) {
            Ok(Value::Object(members)) => members,
            // Vault's Go client sends `null` for a call without parameters.
            Ok(Value::Null) => Map::new(),
            Err(_) if body.is_empty() => Map::new(),
            _ => return Err(Problem::invalid("The body must be a JSON object in UTF-8.")),
        };
        let mut params = Self(members);
        if params.flag("convergent_encryption")? {
            return Err(Problem::invalid("`convergent_encryption` is not supported: the HSM chooses every nonce."));
        }
        Ok(params)
    }

    /// An empty string is the same as no member.
    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, Problem> {
        match self.0.remove(name) {
            None | Some(Value::Null) => Ok(None),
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
        match self.scalar(name).map(|text| text.to_ascii_lowercase()).as_deref() {
            None | Some("false" | "f" | "0") => Ok(false),
            Some("true" | "t" | "1") => Ok(true),
            Some(_) => Err(invalid(name, "true or false")),
        }
    }

    pub(super) fn number(&mut self, name: &str) -> Result<Option<u32>, Problem> {
        self.scalar(name).map(|text| text.parse().map_err(|_| invalid(name, "a whole number"))).transpose()
    }

    /// `None` selects the newest version.
    pub(super) fn key_version(&mut self) -> Result<Option<u32>, Problem> {
        Ok(self.number("key_version")?.filter(|version| *version != 0))
    }

    /// An HTTP status that the caller chooses.
    pub(super) fn status(&mut self, name: &str) -> Result<Option<StatusCode>, Problem> {
        let Some(code) = self.number(name)?.filter(|code| *code != 0) else { return Ok(None) };
        let code = u16::try_from(code).ok().filter(|code| (200..600).contains(code));
        let status = code.and_then(|code| StatusCode::from_u16(code).ok());
        status.map(Some).ok_or_else(|| invalid(name, "an HTTP status from 200 to 599"))
    }

    pub(super) fn objects(&mut self, name: &str) -> Result<Option<Vec<Self>>, Problem> {
        let malformed = || invalid(name, "a list of objects");
        let Some(list) = self.0.get_mut(name).filter(|list| list.is_array() || !is_empty(list)) else {
            return Ok(None);
        };
        let items = list.as_array_mut().ok_or_else(malformed)?.iter_mut();
        let items: Option<_> = items.map(|item| item.as_object_mut().map(std::mem::take).map(Self)).collect();
        self.ignore(&[name]);
        items.map(Some).ok_or_else(malformed)
    }

    /// Accepts a parameter of which the agent has only Vault's default.
    pub(super) fn allow_default(&mut self, name: &str, default: &str) -> Result<(), Problem> {
        if self.text(name)?.is_none_or(|text| text == default) { Ok(()) } else { Err(invalid(name, default)) }
    }

    /// Accepts parameters that have no effect in Vault either.
    pub(super) fn ignore(&mut self, names: &[&str]) {
        names.iter().filter_map(|name| self.0.remove(*name)).for_each(|mut value| wipe(&mut value));
    }

    /// A number, a boolean or a string, as text.
    pub(super) fn scalar(&mut self, name: &str) -> Option<String> {
        match self.0.remove(name)? {
            Value::String(text) => Some(text).filter(|text| !text.is_empty()),
            Value::Null => None,
            other => Some(other.to_string()),
        }
    }

    /// Refuses any unread parameter that has a value. Ignoring it could give the caller less protection than it asked
    /// for.
    pub(super) fn finish(self) -> Result<(), Problem> {
        let Some((name, _)) = self.0.iter().find(|(_, value)| !is_empty(value)) else { return Ok(()) };
        Err(Problem::invalid(format!("The parameter `{}` is not supported in this call. Remove it.", shown(name))))
    }
}

impl Drop for Params {
    /// A refused call can leave its plaintexts unread.
    fn drop(&mut self) {
        self.0.values_mut().for_each(wipe);
    }
}

/// The JSON parser bounds the depth.
fn wipe(value: &mut Value) {
    match value {
        Value::String(text) => text.zeroize(),
        Value::Array(items) => items.iter_mut().for_each(wipe),
        Value::Object(members) => members.values_mut().for_each(wipe),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Whether a value is what typed clients send for an unset field. Vault's command line sends every value as a string.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => matches!(text.as_str(), "" | "0" | "false"),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
    }
}

/// A name that the caller has chosen, in a form that an error can repeat.
pub(super) fn shown(name: &str) -> String {
    name.chars().take(NAME_SHOWN_MAX_CHARS).flat_map(char::escape_default).collect()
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
