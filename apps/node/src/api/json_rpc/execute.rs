//! Handles one JSON-RPC call. Content to be signed becomes an intent, which is signed with the endpoint's intent key
//! and processed like any other.

use super::Endpoint;
use super::account::{self, Account};
use super::call::{Call, OffChainMessage};
use super::error::RpcError;
use super::message::RpcCall;
use crate::clock::now;
use crate::features::bundle::gossip::retry_on_new_bundle;
use crate::features::sign;
use crate::net::caller::Caller;
use crate::net::deadline;
use crate::pipeline::state::contents::UploadChunk;
use crate::randomness::fresh_rng;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use rand::Rng as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_chains::{SignedEvmTransaction, TransactionRequest, evm_unsigned, parse_evm_address};
use tally_domain::detached::ContentRef;
use tally_domain::dsse::Envelope;
use tally_domain::intent::{ENVELOPE_MAX_BYTES, PAYLOAD_TYPE};
use tally_domain::roster::RosterClient;
use tally_domain::{Action, ContentKind, EditionRule, Intent, Purpose, Reason, Refusal, RequestId};
use tally_proto::v1;
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument as _, field};

/// How long an intent is valid, which is longer than any call takes. Approvers must also act within this time.
const VALIDITY_MS: u64 = 5 * 60 * 1_000;

/// An intent's validity is backdated by this much, so that nodes with slower clocks accept it immediately. With
/// `VALIDITY_MS`, the total stays below an intent's maximum lifetime of ten minutes.
const BACKDATE_MS: u64 = 4 * 60 * 1_000;

/// The form of an answer to `eth_signTransaction`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionFormat {
    /// The raw transaction, as alloy, ethers and viem expect it, and as execution-apis specified until July 2026.
    Raw,
    /// `{raw, tx}`, as in geth, web3.py and execution-apis.
    Geth,
}

/// The caller and its deadline.
#[derive(Clone, Copy)]
pub struct CallContext<'a> {
    /// The caller, as identified by its connection.
    pub caller: &'a Caller,
    /// The caller's roster entry.
    pub client: &'a RosterClient,
    /// The deadline, at which the caller gets a timeout error.
    pub until: Instant,
}

pub async fn execute(
    endpoint: &Arc<Endpoint>,
    context: CallContext<'_>,
    tx_format: TransactionFormat,
    call: &mut RpcCall,
) -> Result<Value, RpcError> {
    let params = std::mem::take(&mut call.params);
    match Call::read(&call.method, params, &endpoint.config.chains)? {
        Call::Accounts => {
            let accounts = account::all(&endpoint.node, &endpoint.config.accounts);
            Ok(accounts.into_iter().map(|account| Value::String(account.address)).collect())
        }
        Call::ChainId => Ok(json!(format!("0x{:x}", endpoint.config.chains.first().copied().unwrap_or_default()))),
        Call::Transaction { from, request } => {
            let account = find_account(endpoint, from)?;
            let chain = format!("eip155:{}", request.fields.chain_id);
            let content = (ContentKind::EvmTransaction, Purpose::Transaction, chain, evm_unsigned(&request.fields));
            let signed = signed(endpoint, context, &account, &call.method, content).await?;
            Ok(transaction(&request, &account, &signed, tx_format))
        }
        Call::Message { signer, message } => {
            let account = find_account(endpoint, signer)?;
            let signed = signed(endpoint, context, &account, &call.method, OffChainMessage::content(message)).await?;
            let signature = signed.signature.unwrap_or_default();
            // r, s and a pre-EIP-155 v, as `ecrecover` expects.
            Ok(json!(format!("0x{}{:02x}", hex::encode(&signature.bytes), 27 + signature.recovery_id)))
        }
    }
}

fn transaction(
    request: &TransactionRequest,
    account: &Account,
    signed: &v1::SignResponse,
    tx_format: TransactionFormat,
) -> Value {
    let raw = format!("0x{}", hex::encode(&signed.signed_payload));
    match (tx_format, &signed.signature) {
        (TransactionFormat::Geth, Some(signature)) => {
            let sent = SignedEvmTransaction {
                from: &account.address,
                fields: &request.fields,
                raw: &signed.signed_payload,
                signature: &signature.bytes,
                recovery_id: signature.recovery_id,
            };
            json!({ "raw": raw, "tx": sent.to_json() })
        }
        _ => json!(raw),
    }
}

/// The account of an address. No key but those of the configured accounts is ever used.
fn find_account(endpoint: &Endpoint, address: [u8; 20]) -> Result<Account, RpcError> {
    let accounts = account::all(&endpoint.node, &endpoint.config.accounts);
    let found = accounts.into_iter().find(|account| parse_evm_address(&account.address) == Ok(address));
    found.ok_or_else(|| {
        let message = format!(
            "This endpoint has no key for address 0x{}; `eth_accounts` lists the available addresses.",
            hex::encode(address)
        );
        RpcError::invalid_params(message)
    })
}

/// Signs an intent. If it is too large and its content may be detached, the content is uploaded as a client would.
fn seal(endpoint: &Endpoint, intent: Intent) -> Result<Envelope, Refusal> {
    let envelope = endpoint.key.seal(PAYLOAD_TYPE, intent.to_bytes());
    let may_be_detached = matches!(intent.kind, ContentKind::EvmTransaction | ContentKind::TypedData)
        && endpoint.node.bundle().edition().has(EditionRule::DetachedEvmContent);
    if envelope.encoded_len() <= ENVELOPE_MAX_BYTES || !may_be_detached {
        return Ok(envelope);
    }
    let content = ContentRef::of(&intent.content).ok_or(Reason::Oversized)?;
    let id = content.id(&intent.tenant, &intent.client);
    let chunk = UploadChunk { content, offset: 0, bytes: &intent.content };
    endpoint.node.contents().put(id, &intent.client, &chunk, std::time::Instant::now())?;
    Ok(endpoint.key.seal(PAYLOAD_TYPE, Intent { detached: Some(content), ..intent }.to_bytes()))
}

/// Requests a signature as the client. Runs in a separate task, so that a caller disconnect does not interrupt the
/// session.
async fn signed(
    endpoint: &Arc<Endpoint>,
    CallContext { caller, client, until }: CallContext<'_>,
    account: &Account,
    method: &str,
    (kind, purpose, chain, content): (ContentKind, Purpose, String, Vec<u8>),
) -> Result<v1::SignResponse, RpcError> {
    if Instant::now() >= until {
        return Err(RpcError::refusal(&Reason::Deadline.into(), None));
    }
    let mut id = [0; 16];
    fresh_rng().fill_bytes(&mut id);
    let request_id = RequestId(id);
    let refused = |refusal: Refusal| RpcError::refusal(&refusal, Some(request_id));
    let timed_out = |_| refused(Reason::Deadline.into());
    endpoint.node.check_can_participate().map_err(refused)?;
    let intent = Intent {
        request_id,
        tenant: client.tenant.clone(),
        client: client.id.clone(),
        action: Action::Sign,
        key: account.configured.key.clone(),
        path: account.configured.path.0.clone(),
        kind,
        chain,
        content,
        purpose,
        not_before: now().minus(BACKDATE_MS),
        expires_at: now().plus(VALIDITY_MS),
        min_bundle_version: 0,
        detached: None,
        statements: Vec::new(),
        note: format!("{method} at {}", endpoint.node.name()),
        cluster: endpoint.node.config.cluster.clone(),
    };
    let slot = timeout_at(until, endpoint.node.load.take_signature_slot(caller)).await.map_err(timed_out)?;
    let slot = slot.map_err(refused)?;
    let envelope = seal(endpoint, intent).map_err(refused)?;
    let node = endpoint.node.clone();
    let client = client.id.clone();
    let span = tracing::info_span!("rpc", client = %client, method, request = field::Empty, otel.name = method, otel.kind = "server");
    let work = async move {
        retry_on_new_bundle(&node.bundles, || sign::sign(&node.sign, client.clone(), envelope.clone(), &[])).await
    };
    // The slot is freed when the work is done, not when the caller disconnects.
    let work = async { tokio::spawn(deadline::run_until(until, slot, work.instrument(span))).await };
    let done = tokio::select! {
        biased;
        refusal = endpoint.node.disk.wait_until_hung() => return Err(refused(refusal)),
        done = timeout_at(until, work) => done.map_err(timed_out)?,
    };
    let bytes = done.map_err(|_| refused(Reason::Bug.into()))?.map_err(refused)?;
    v1::SignResponse::decode(bytes.as_slice()).map_err(tampered("a result")).map_err(|reason| refused(reason.into()))
}
