//! Reads a transit call from its method, path and body.

use super::batch::Batch;
use super::operation::{Kind, Operation};
use super::params::{Params, invalid};
use super::sign::SigningOptions;
use super::status::StatusCall;
use super::{head, wrap};
use crate::config::VersionNumber;
use crate::problem::Problem;
use ::http::StatusCode;
use tally_domain::KeyName;

/// A well-formed call. Its key has not been looked up yet.
pub(super) enum Call {
    Status(StatusCall, Params),
    LookupToken,
    ListKeys,
    ReadKey(KeyName),
    Single(KeyName, Operation),
    Batch(KeyName, Batch),
}

impl Call {
    pub(super) fn parse(method: &str, path: &str, query: &str, body: &[u8]) -> Result<Self, Problem> {
        let mut query = head::query(query);
        if let Some(call) = StatusCall::at(path) {
            let is_read = matches!(method, "GET" | "HEAD");
            return if is_read { Ok(Self::Status(call, query)) } else { Err(wrong_method("Use GET.")) };
        }
        let method = if method == "GET" && query.flag("list")? { "LIST" } else { method };
        let segments: Vec<_> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let call = match (method, segments.as_slice()) {
            ("GET" | "PUT" | "POST", ["v1", "auth", "token", "lookup-self"]) => Self::LookupToken,
            ("LIST", ["v1", "transit", "keys"]) => Self::ListKeys,
            ("GET", ["v1", "transit", "keys", name]) => Self::ReadKey(key_name(name)?),
            (_, ["v1", "transit", "keys", ..]) => {
                return Err(wrong_method(
                    "The agent only lists and reads keys. Manage them with `tally key` and `tally wrap`. To rotate a \
                     signing key, add a new key to its `versions` in the agent's configuration.",
                ));
            }
            (_, ["v1", "transit", rest @ ..]) => Self::parse_operation(method, rest, Params::parse(body)?)?,
            _ => return Err(unknown_path()),
        };
        query.finish().map_err(|problem| Problem::invalid(format!("In the query string: {}", problem.detail)))?;
        Ok(call)
    }

    fn parse_operation(method: &str, segments: &[&str], mut params: Params) -> Result<Self, Problem> {
        let (name, kind) = match *segments {
            ["sign", name, ref hash @ ..] if hash.len() <= 1 => {
                let options = SigningOptions::parse(hash.first().copied(), &mut params)?;
                (name, Kind::Sign(options, params.key_version()?.map(VersionNumber)))
            }
            ["verify", name, ref hash @ ..] if hash.len() <= 1 => {
                (name, Kind::Verify(SigningOptions::parse(hash.first().copied(), &mut params)?))
            }
            ["encrypt", name] => {
                params.allow_default("type", wrap::KEY_TYPE)?;
                (name, Kind::Encrypt)
            }
            ["decrypt", name] => (name, Kind::Decrypt),
            ["rewrap", name] => (name, Kind::Rewrap),
            ["datakey", form @ ("plaintext" | "wrapped"), name] => {
                (name, Kind::DataKey { plaintext: form == "plaintext" })
            }
            _ => return Err(unknown_path()),
        };
        // Vault's Go client uses PUT, and hvac uses POST.
        if !matches!(method, "PUT" | "POST") {
            return Err(wrong_method("Use PUT or POST."));
        }
        // hvac and node-vault repeat the key's name in the body.
        if params.text("name")?.is_some_and(|repeated| repeated != name) {
            return Err(invalid("name", "the name of the key in the path"));
        }
        // node-vault also sends its own settings.
        params.ignore(&["requestOptions"]);
        if let Some(items) = params.objects("batch_input")? {
            return Ok(Self::Batch(key_name(name)?, Batch::parse(kind, items, params)?));
        }
        params.ignore(&["reference", "partial_failure_response_code"]);
        Ok(Self::Single(key_name(name)?, Operation::parse(kind, params)?))
    }
}

fn wrong_method(detail: &str) -> Problem {
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "WRONG_METHOD", detail)
}

fn key_name(text: &str) -> Result<KeyName, Problem> {
    KeyName::parse(text).map_err(|_| Problem::invalid("A key's name has 1 to 64 letters, digits, `.`, `_` and `-`."))
}

fn unknown_path() -> Problem {
    let detail = "The agent does not have this call of Vault's API. Under /v1/transit/, it has GET keys/NAME, and PUT \
                  or POST for sign, verify, encrypt, decrypt, rewrap and datakey.";
    Problem::new(StatusCode::NOT_FOUND, "PATH_NOT_FOUND", detail)
}
