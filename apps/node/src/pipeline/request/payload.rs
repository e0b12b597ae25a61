//! Inserts a result's signatures into the PSBT, or other Bitcoin or Solana content, when a client asks for the result.
//! The stored result holds only the data needed for that, because a PSBT may be larger than a message between nodes and
//! is already in the audit log.

use super::{content, offload_if};
use crate::net::wire;
use crate::pipeline::state::Pipeline;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use tally_domain::{Reason, Refusal};
use tally_proto::v1;
use tally_signer::result::SignResult;
use tally_signer::size;

/// Expands a stored signing result into the full response.
///
/// # Errors
/// `STORAGE`, `TAMPERED`, `CONTENT_MISSING`.
pub async fn full_result(ctx: &Pipeline, stored: &[u8]) -> Result<v1::SignResponse, Refusal> {
    let response = wire::result_to_proto(stored).map_err(tampered("a result"))?;
    if tally_domain::WalletFormat::parse(&response.format).is_none() {
        return Ok(response);
    }
    let result = SignResult::decode(stored).map_err(tampered("a result"))?;
    let source = result.source.as_ref().ok_or(Reason::Tampered)?;
    let is_large = source.detached().is_some() || size::is_long(result.signatures.len());
    let assembled = offload_if(ctx, is_large, async {
        match source.detached() {
            Some((content_ref, id)) => result.assemble(&content::read_verified(ctx, content_ref, id)?),
            None => result.assemble(&source.content),
        }
    });
    let assembled = assembled.await?;
    Ok(v1::SignResponse { signed_payload: assembled.payload, final_transaction: assembled.transaction, ..response })
}
