//! Keeps the endpoints' pools supplied with an unbroken series of nonces.

use super::{Driver, UNMINED_MAX};
use crate::chain::View;
use crate::payment::Notice;
use crate::slot::{Place, Signature, Slot, Version};
use std::time::{Duration, Instant};
use tally_domain::outcome::Progress as Outcome;

/// A transaction in one endpoint's pool is offered again after this long, in case another endpoint has lost it.
const REBROADCAST_AFTER: Duration = Duration::from_secs(60);

impl Driver<'_> {
    pub(super) fn broadcast(&mut self) -> anyhow::Result<()> {
        let is_due = |slot: &&Slot| {
            let is_pooled = self.counts.get(&slot.place.from.0).is_some_and(|counts| slot.place.nonce < counts.pooled);
            let is_in_order = slot.pace.broadcast_notice.is_none() && (is_pooled || slot.pace.waits_for.is_some());
            let pause = if is_in_order { REBROADCAST_AFTER } else { self.config.interval };
            slot.signed().next().is_some() && slot.pace.last_broadcast.is_none_or(|last| last.elapsed() >= pause)
        };
        let due: Vec<_> = self.unmined().filter(is_due).cloned().collect();
        due.into_iter().try_for_each(|slot| self.broadcast_slot(slot))
    }

    /// Offers the newest version. If it is refused, perhaps for its cost, an older one may still be accepted.
    fn broadcast_slot(&mut self, mut slot: Slot) -> anyhow::Result<()> {
        let (mut refusal, mut first_sent) = (None, None);
        for version in slot.versions.iter_mut().rev() {
            let Signature::Signed { raw, is_sent, .. } = &mut version.signature else { continue };
            match self.chain.broadcast(&raw.0) {
                Ok(()) => {
                    first_sent = (!std::mem::replace(is_sent, true)).then(|| version.clone());
                    break;
                }
                Err(cause) => refusal = refusal.or(Some(cause)),
            }
        }
        slot.pace.last_broadcast = Some(Instant::now());
        slot.pace.broadcast_notice = refusal.map(|cause| {
            let advice = "The sender keeps trying. Check the endpoints and the address's balance.";
            Notice::new("BROADCAST_REFUSED", format!("No endpoint accepts the transaction: {cause}. {advice}"))
        });
        if let Some((version, hash)) = first_sent.as_ref().and_then(|version| Some((version, version.hash()?))) {
            self.outbox
                .write("broadcast", |write| write.slot(&slot).and(write.report(version, Outcome::Sent, hash)))?;
        }
        self.slots.insert(slot.key(), slot);
        Ok(())
    }

    /// Looks after the nonces below the highest one that have no open slot and are missing from the pool.
    pub(super) fn repair_gaps(&mut self, view: &View) -> anyhow::Result<()> {
        for (from, counts) in self.counts.clone() {
            let end = self.outbox.next_nonce(from)?.min(counts.pooled.saturating_add(UNMINED_MAX));
            let missing: Vec<_> = (counts.pooled..end).filter(|n| !self.slots.contains_key(&(from, *n))).collect();
            for nonce in missing {
                let settled = self.outbox.slot(from, nonce)?;
                match settled.as_ref().and_then(mined_version).and_then(Version::raw) {
                    // A reorganisation has undone a block that counted as final, or the endpoint lags.
                    Some(raw) => drop(self.chain.broadcast(raw)),
                    // An outside transaction had the nonce, and has vanished.
                    None if nonce == counts.pooled => self.fill_gap(view, (from, nonce))?,
                    None => (),
                }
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
