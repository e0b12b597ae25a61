//! Exposes this crate's private decoders to the fuzz targets.

use crate::api::grpc::parse_cursor;
use crate::api::json_rpc::{Body, Call, Item, response};
use crate::features::vault;
use crate::net::caller::Caller;
use serde_json::Value;
use std::time::Duration;
use tally_chains::TransactionRequest;
use tally_domain::roster::Roster;
use tally_domain::token::{CardToken, TokenDomain};
use tally_domain::{ClientId, NodeName};
use tally_ports::store::tokens::SealedCard;
use tally_tokenization::Pan;

/// The result of parsing one call of a JSON-RPC body, before any signing.
pub enum ParsedCall {
    Transaction(Box<TransactionRequest>),
    /// Another valid call or notification, by its kind.
    Valid(&'static str),
    /// The error response to an invalid call.
    Invalid(Value),
}

/// Reads a JSON-RPC body as an endpoint that signs for these chain ids does.
pub fn rpc(body: &[u8], chains: &[u64]) -> Vec<ParsedCall> {
    let calls = match Body::read(body) {
        Body::One(call) => vec![call],
        Body::Batch(calls) => calls,
    };
    let parse = |item: Item| match item {
        Item::Invalid(invalid) => ParsedCall::Invalid(invalid.response()),
        Item::Notification => ParsedCall::Valid("notification"),
        Item::Call(call) => match Call::read(&call.method, call.params, chains) {
            Ok(Call::Transaction { request, .. }) => ParsedCall::Transaction(request),
            Ok(Call::Accounts) => ParsedCall::Valid("accounts"),
            Ok(Call::ChainId) => ParsedCall::Valid("chain id"),
            Ok(Call::Message { .. }) => ParsedCall::Valid("words"),
            Err(fault) => ParsedCall::Invalid(response(&call.id, Err(fault))),
        },
    };
    calls.into_iter().map(parse).collect()
}

/// The index in the node's log that a cursor points to; none if the node did not make the cursor.
pub fn cursor(node: &str, cursor: &str, size: u64) -> Option<u64> {
    parse_cursor(node, cursor, size)
}

/// Parses the `grpc-timeout` header of a call.
pub fn deadline(header: &str) -> Option<Duration> {
    crate::net::deadline::parse(header)
}

/// The node or client of the roster that owns a TLS certificate, and the fingerprint of the certificate's key; that is
/// empty if the certificate names neither.
pub fn caller(certificate: &[u8], roster: &Roster) -> (Option<NodeName>, Option<ClientId>, String) {
    let caller = Caller::from_certificate(certificate);
    let node = caller.node(roster);
    let client = caller.client(roster);
    (node.map(|node| node.name.clone()), client.map(|client| client.id.clone()), caller.key().to_owned())
}

/// Encrypts a card number under this data key, as a hybrid domain stores it with its card token.
pub fn vault_row(key: [u8; 32], domain: &TokenDomain, token: &CardToken, pan: &Pan) -> Option<SealedCard> {
    vault::testing::sealed(key, domain, token, pan)
}

/// Decrypts a card number that [`vault_row`] has encrypted; none if any input differs.
pub fn open_vault_row(key: [u8; 32], domain: &TokenDomain, token: &CardToken, sealed: &SealedCard) -> Option<Pan> {
    vault::testing::decrypted(key, domain, token, sealed)
}
