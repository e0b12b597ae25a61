//! Identifies the caller of a call that a follower forwards to the owner replica. The follower did the TLS handshake,
//! so it vouches for the caller.
//!
//! The identity is encrypted with the journal key, a symmetric key that only this node's replicas have.

use crate::net::caller::{Caller, CertificateName};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderValue, Request};
use tally_domain::NodeName;
use tally_store_replica::JournalKey;

/// The header that carries the caller's encrypted identity.
pub const HEADER: &str = "tally-caller";

const CONTEXT: &[u8] = b"tally/v1/caller";

pub fn header(key: &JournalKey, caller: &Caller) -> Option<HeaderValue> {
    BASE64_STANDARD.encode(key.seal(CONTEXT, caller.to_line().into_bytes()).ok()?).try_into().ok()
}

/// Replaces the sender's identity with the caller that it vouches for, if the sender is a replica of this node. Any
/// other sender of the header becomes an unknown caller.
pub fn replace_caller<B>(mut call: Request<B>, node_name: &NodeName, key: Option<&JournalKey>) -> Request<B> {
    let Some(sealed) = call.headers_mut().remove(HEADER) else { return call };
    let sender =
        call.extensions().get::<Caller>().filter(|sender| !sender.is_expired()).and_then(Caller::certificate_name);
    let key = key.filter(|_| matches!(sender, Some(CertificateName::Node(_, name)) if name == node_name));
    let line = key.and_then(|key| key.open(CONTEXT, BASE64_STANDARD.decode(sealed).ok()?));
    let caller = line.and_then(|line| Caller::from_line(str::from_utf8(&line).ok()?));
    call.extensions_mut().insert(caller.unwrap_or_else(Caller::unknown));
    call
}
