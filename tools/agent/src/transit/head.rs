//! The headers and the query string of a call. One that the agent ignored could give the caller less protection than it
//! asked for, such as a bare secret instead of a wrapped response.

use super::params::{Params, shown};
use crate::problem::Problem;
use ::http::HeaderMap;
use serde_json::Value;

pub(super) const TOKEN_HEADER: &str = "x-vault-token";

/// The prefix of Vault's own headers.
const PREFIX: &str = "x-vault-";

pub(super) fn has_vault_header(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name.as_str().starts_with(PREFIX))
}

pub(super) fn check_headers(headers: &HeaderMap) -> Result<(), Problem> {
    for (name, value) in headers {
        let Some(option) = name.as_str().strip_prefix(PREFIX) else { continue };
        let cause = match (option, value.as_bytes()) {
            // The format has no effect without a TTL.
            ("token" | "request" | "wrap-format", _) => continue,
            // These choose among the servers of a Vault cluster.
            ("index" | "forward" | "inconsistent" | "no-request-forwarding", _) => continue,
            (_, b"") | ("policy-override", b"false") => continue,
            ("wrap-ttl", b"0" | b"0s" | b"0m" | b"0h") | ("namespace", b"/" | b"root" | b"root/") => continue,
            ("wrap-ttl", _) => "The agent cannot wrap a response",
            ("namespace", _) => "The agent has no namespaces",
            _ => "The agent does not have this feature of Vault",
        };
        return Err(Problem::invalid(format!("{cause}. Remove the header `{}`.", shown(name.as_str()))));
    }
    Ok(())
}

/// No supported name or value needs percent-encoding.
pub(super) fn query(text: &str) -> Params {
    let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    Params::new(pairs.map(|(name, value)| (name.to_owned(), Value::from(value))).collect())
}
