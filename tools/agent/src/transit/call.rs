//! Reads a transit call from its method, path and body.

use super::params::{Params, invalid};
use super::sign::{Signature, SigningInput};
use super::wrap::KekCall;
use crate::problem::Problem;
use ::http::StatusCode;
use tally_domain::KeyName;

/// A well-formed call. Its key has not been looked up yet.
pub(super) enum Call {
    LookupToken,
    ListKeys,
    ReadKey(KeyName),
    Sign(KeyName, SigningInput),
    Verify(KeyName, SigningInput, Signature),
    Wrap(KeyName, KekCall),
}

impl Call {
    pub(super) fn parse(method: &str, path: &str, query: &str, body: &[u8]) -> Result<Self, Problem> {
        let segments: Vec<_> = path.trim_matches('/').split('/').collect();
        let is_list = method == "LIST" || (method == "GET" && query.split('&').any(|pair| pair == "list=true"));
        match (method, segments.as_slice()) {
            ("GET", ["v1", "auth", "token", "lookup-self"]) => Ok(Self::LookupToken),
            (_, ["v1", "transit", "keys"]) if is_list => Ok(Self::ListKeys),
            ("GET", ["v1", "transit", "keys", name]) => Ok(Self::ReadKey(key_name(name)?)),
            (_, ["v1", "transit", "keys", ..]) => {
                let detail = "The agent only lists and reads keys. Manage them with `tally key` and `tally wrap`.";
                Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "WRONG_METHOD", detail))
            }
            // Vault's Go client uses PUT, and hvac uses POST.
            ("PUT" | "POST", ["v1", "transit", rest @ ..]) => Self::parse_operation(rest, Params::parse(body)?),
            _ => Err(unknown_path()),
        }
    }

    fn parse_operation(segments: &[&str], mut params: Params) -> Result<Self, Problem> {
        let call = match *segments {
            ["sign", name, ref hash @ ..] if hash.len() <= 1 => {
                if params.number("key_version")?.is_some_and(|version| version > 1) {
                    return Err(invalid("key_version", "0 or 1, because a signing key has one version"));
                }
                Self::Sign(key_name(name)?, SigningInput::parse(hash.first().copied(), &mut params)?)
            }
            ["verify", name, ref hash @ ..] if hash.len() <= 1 => {
                // hvac repeats the key's name in the body.
                if params.text("name")?.is_some_and(|repeated| repeated != name) {
                    return Err(invalid("name", "the name of the key in the path"));
                }
                let input = SigningInput::parse(hash.first().copied(), &mut params)?;
                let signature = Signature::parse(&input, &mut params)?;
                Self::Verify(key_name(name)?, input, signature)
            }
            ["encrypt", name] => Self::Wrap(key_name(name)?, KekCall::encrypt(&mut params)?),
            ["decrypt", name] => Self::Wrap(key_name(name)?, KekCall::decrypt(&mut params)?),
            ["rewrap", name] => Self::Wrap(key_name(name)?, KekCall::rewrap(&mut params)?),
            ["datakey", form @ ("plaintext" | "wrapped"), name] => {
                Self::Wrap(key_name(name)?, KekCall::data_key(form == "plaintext", &mut params)?)
            }
            _ => return Err(unknown_path()),
        };
        params.finish()?;
        Ok(call)
    }
}

fn key_name(text: &str) -> Result<KeyName, Problem> {
    KeyName::parse(text).map_err(|_| Problem::invalid("A key's name has 1 to 64 letters, digits, `.`, `_` and `-`."))
}

fn unknown_path() -> Problem {
    let detail = "The agent does not have this call of Vault's API. Under /v1/transit/, it has GET keys/NAME, and PUT \
                  or POST for sign, verify, encrypt, decrypt, rewrap and datakey.";
    Problem::new(StatusCode::NOT_FOUND, "PATH_NOT_FOUND", detail)
}
