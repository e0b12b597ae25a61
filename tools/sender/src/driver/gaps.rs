//! Looks after the nonces below the highest one that have no open slot and are missing from the pool.

use super::{Driver, UNMINED_MAX};
use crate::chain::View;
use crate::refusal::Cause;
use crate::slot::{Place, Slot, Version};
use alloy_primitives::Address;
use std::time::Instant;

impl Driver<'_> {
    pub(super) fn repair_gaps(&mut self, view: &View) -> anyhow::Result<()> {
        for (from, counts) in self.counts.clone() {
            self.tolerate(|driver| driver.repair_address(view, from, counts.pooled))?;
        }
        Ok(())
    }

    fn repair_address(&mut self, view: &View, from: Address, pooled: u64) -> anyhow::Result<()> {
        let end = self.outbox.next_nonce(from)?.min(pooled.saturating_add(UNMINED_MAX));
        let missing: Vec<_> = (pooled..end).filter(|n| !self.slots.contains_key(&(from, *n))).collect();
        for nonce in missing {
            let settled = self.outbox.slot(from, nonce)?;
            match settled.as_ref().and_then(mined_version) {
                // A reorganisation has undone a block that counted as final, or the endpoint lags. A refusal by the
                // endpoints is usual in the second case.
                Some(version) => {
                    if let Some(withheld) =
                        self.submit(version, None)?.filter(|refusal| refusal.cause == Cause::Withheld)
                    {
                        anyhow::bail!(
                            "an endpoint lacks the final transaction with nonce {nonce} of {from}; if this lasts, check \
                             that payment on the chain, because later ones wait until the nonce is used. {}",
                            withheld.notice.detail
                        );
                    }
                }
                // An outside transaction had the nonce, and has vanished.
                None if nonce == pooled => self.fill_gap(view, (from, nonce))?,
                None => (),
            }
        }
        Ok(())
    }

    /// Opens a slot without an owner, once the gap has lasted too long to be an endpoint's lag.
    fn fill_gap(&mut self, view: &View, (from, nonce): super::Key) -> anyhow::Result<()> {
        let seen = self.gaps.get(&from).filter(|(gap, _)| *gap == nonce);
        let since = seen.map_or_else(Instant::now, |(_, since)| *since);
        self.gaps.insert(from, (nonce, since));
        let later = self.slots.range((from, nonce)..=(from, u64::MAX)).next().map(|(_, slot)| slot.place.clone());
        match later.filter(|_| since.elapsed() >= self.config.bump_after) {
            // No nonce is assigned this far ahead of a true count, and each filler would cost a fee.
            Some(place) if place.nonce - nonce >= UNMINED_MAX => anyhow::bail!(
                "a payment from {from} has nonce {}, but the chain is at nonce {nonce}; remove the endpoint with the \
                 wrong count from `rpc`, and if this lasts, continue with a new `path` and a new `state`",
                place.nonce
            ),
            Some(place) => self.save("gap", Slot::new(Place { nonce, ..place }, view.final_block), None),
            None => Ok(()),
        }
    }
}

fn mined_version(slot: &Slot) -> Option<&Version> {
    slot.signed().find(|version| version.hash() == slot.mined.map(|inclusion| inclusion.hash.0))
}
