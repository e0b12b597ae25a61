//! Records the permits and EIP-3009 authorizations that a listed token has used, and that the logs lack.
//!
//! The token's log proves the use, so a replay that has no effect is ignored. The signature must verify in that token's
//! domain, so neither the issuer nor a permit for another token or chain can cause a sighting.

use super::Scan;
use super::heads::Source;
use super::receipts::logs_of_receipts;
use super::records::{Examined, Records};
use super::sightings::Evidence;
use alloy_primitives::{Address, B256, Bytes, U256, hex};
use serde_json::{Value, json};
use std::collections::HashMap;
use tally_chain_rpc::evm::{Hex, Quantity};
use tally_chain_rpc::{Kind, RpcError};
use tally_settlement::evm::{Block, TokenActivity, TokenEvent, TokenState};

impl Scan<'_> {
    /// Returns whether a sighting is new.
    pub(super) fn record_permits(
        &self,
        source: &Source,
        blocks: &[Examined],
        records: &[Records],
    ) -> anyhow::Result<bool> {
        let mut is_any_new = false;
        for (Examined { block, .. }, records) in blocks.iter().zip(records) {
            is_any_new |= self.record_permits_in(source, block, &records.tokens)?;
        }
        Ok(is_any_new)
    }

    /// Does the same without `eth_getLogs`, for the transactions whose data names a watched address.
    pub(super) fn record_permits_from_receipts(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<bool> {
        let mut is_any_new = false;
        for Examined { block, .. } in blocks {
            let is_watched = |address: &Address| self.watch.covers(address, block.header.number);
            let suspects = block.calls().filter(|(_, data)| data.may_have_signature() && data.names(is_watched));
            let mut activities = Vec::new();
            for log in logs_of_receipts(source, block, suspects.map(|(hash, _)| hash).collect())? {
                self.add_log(block, &log, &mut activities);
            }
            is_any_new |= self.record_permits_in(source, block, &activities)?;
        }
        Ok(is_any_new)
    }

    fn record_permits_in(&self, source: &Source, block: &Block, activities: &[TokenActivity]) -> anyhow::Result<bool> {
        let mut is_any_new = false;
        let mut calls = None;
        let number = block.header.number;
        // The owner's own transaction is judged by its signature.
        for activity in activities.iter().filter(|one| one.sender != one.owner) {
            let TokenActivity { token, owner, transaction, .. } = *activity;
            let Some(key) = self.watch.key_of(&owner) else { continue };
            for event in &activity.events {
                let Some(detail) = self.describe_permit(token, *event) else { continue };
                let calls = calls.get_or_insert_with(|| block.calls().collect::<HashMap<_, _>>());
                let Some(data) = calls.get(&transaction).filter(|data| data.may_have_signature()) else { continue };
                let Some(state) = token_state(source, token, owner, number)? else { continue };
                for digest in data.signed_digests(owner, *event, state) {
                    if !self.is_known(key, owner, digest)? {
                        let detail = detail.clone();
                        let evidence =
                            Evidence { signer: owner, digest, transaction, block: number, is_permit: true, detail };
                        self.record_sighting(source, key, evidence)?;
                        is_any_new = true;
                    }
                }
            }
        }
        Ok(is_any_new)
    }

    /// Returns `None` for a log that shows no use of a signature. Anybody can cause an approval of zero.
    fn describe_permit(&self, token: Address, event: TokenEvent) -> Option<String> {
        let unit = self.watch.tokens.get(&token)?;
        match event {
            TokenEvent::Approval { spender, amount } if !amount.is_zero() => {
                Some(format!("a permit for {spender} to spend {}", unit.text(amount)))
            }
            TokenEvent::AuthorizationUsed { nonce } => {
                Some(format!("an EIP-3009 authorization with nonce {nonce} that sends {}", unit.symbol))
            }
            TokenEvent::Approval { .. } | TokenEvent::Transfer { .. } => None,
        }
    }
}

/// Returns `None` if the token does not state its domain. The head stands in for a block whose state is gone.
fn token_state(source: &Source, token: Address, owner: Address, block: u64) -> Result<Option<TokenState>, RpcError> {
    let read = |data: Vec<u8>| {
        let call = json!({ "to": format!("{token:#x}"), "data": hex::encode_prefixed(data) });
        let at = |block: Value| source.endpoint.call::<Hex<Bytes>>("eth_call", json!([call, block]));
        match at(json!(Quantity(block))).or_else(|_| at(json!("latest"))) {
            Ok(Hex(result)) => Ok(result.first_chunk().copied().map(B256::new)),
            Err(error) if error.kind == Kind::Refused => Ok(None),
            Err(error) => Err(error),
        }
    };
    let Some(domain) = read(TokenState::domain_call())? else { return Ok(None) };
    let permits_used = read(TokenState::permits_call(owner))?.unwrap_or_default();
    Ok(Some(TokenState { domain, permits_used: U256::from_be_bytes(permits_used.0).saturating_to() }))
}
