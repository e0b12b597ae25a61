//! Finds how much of a deposit address's balance is final and still there.

use super::witnesses::{Reading, Witness};
use super::{Chain, Header, View};
use crate::slot::Place;
use crate::text::Text;
use alloy_primitives::Address;
use serde_json::json;
use std::collections::HashMap;
use tally_chain_rpc::evm::{BalanceReader, Quantity, count_at};
use tally_chain_rpc::{Endpoint, RpcError};

/// By endpoint, owner and token.
pub(crate) type Sightings = HashMap<(String, Address, Option<Address>), Sighting>;

/// A balance that is remembered until its block is final, for an endpoint that has discarded the state by then.
pub(crate) struct Sighting {
    block: Header,
    nonce: u64,
    units: u128,
}

impl View<'_> {
    /// The amount that the endpoints show in both the final block and their newest ones, if it reaches `minimum`.
    pub(crate) fn final_units(
        &self,
        place: &Place,
        token: Option<Address>,
        minimum: u128,
        sightings: &mut Sightings,
    ) -> anyhow::Result<Option<u128>> {
        let lowest = self.witnesses.lowest(|Witness { endpoint, head, .. }, final_block| {
            let head = Header { number: Quantity(head.latest.number), hash: Text(head.latest.hash) };
            let units = units_at(endpoint, place, token, head.number.0)?;
            let at_final_block = units_at(endpoint, place, token, final_block);
            let exact = at_final_block.as_ref().ok().copied();
            let final_units = match at_final_block {
                Err(error) if !error.is_unavailable() => {
                    let new = || Sighting { block: head, nonce: place.nonce, units };
                    let seen = sightings.entry((endpoint.name().into(), place.from.0, token)).or_insert_with(new);
                    let block: Header = endpoint.call("eth_getBlockByNumber", json!([seen.block.number, false]))?;
                    if block.hash != seen.block.hash || seen.nonce != place.nonce || seen.units < minimum {
                        *seen = new();
                    }
                    if seen.block.number.0 <= final_block { seen.units } else { 0 }
                }
                final_units => final_units?,
            };
            Ok(Reading { exact, spendable: units.min(final_units) })
        })?;
        Ok(self.witnesses.explain(lowest.filter(|units| *units >= minimum))?)
    }
}

impl Chain {
    pub(crate) fn are_final(&self, sightings: &Sightings) -> anyhow::Result<bool> {
        let newest = sightings.values().map(|seen| seen.block.number.0).max().unwrap_or(0);
        let witnesses = self.view()?.witnesses;
        Ok(witnesses.explain(witnesses.final_block().filter(|block| *block >= newest))?.is_some())
    }
}

/// A balance at another nonce counts as zero, because it may have been spent and replaced by a newer deposit.
fn units_at(endpoint: &Endpoint, place: &Place, token: Option<Address>, block: u64) -> Result<u128, RpcError> {
    if count_at(endpoint, place.from.0, block)? != place.nonce {
        return Ok(0);
    }
    let balances = BalanceReader::new(endpoint, token, Some(block))?.read(&[place.from.0])?;
    Ok(balances.first().map_or(0, |balance| balance.saturating_to()))
}
