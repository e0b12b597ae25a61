//! Offers signed transactions to the endpoints, unless the key is frozen or the payment is cancelled.

use super::Driver;
use crate::chain::{self, View};
use crate::payment::Notice;
use crate::refusal::{Cause, Refusal, is_already_known};
use crate::slot::{Signature, Slot, Version};
use anyhow::Context as _;
use std::time::{Duration, Instant};
use tally_domain::Reason;
use tally_domain::outcome::Progress as Outcome;

/// A transaction in one endpoint's pool is offered again after this long, in case another endpoint has lost it.
const REBROADCAST_AFTER: Duration = Duration::from_secs(60);

/// The nodes' answer about freezes serves a burst of broadcasts for this long. A freeze needs about as long to spread.
const FREEZE_CHECK_LIFE: Duration = Duration::from_millis(100);

impl Driver<'_> {
    pub(super) fn broadcast(&mut self, view: &View) -> anyhow::Result<()> {
        let is_due = |slot: &&Slot| {
            let is_pooled = self.counts.get(&slot.place.from.0).is_some_and(|counts| slot.place.nonce < counts.pooled);
            let is_in_order = slot.pace.refusal.is_none() && (is_pooled || slot.pace.waits_for.is_some());
            let pause = if is_in_order { REBROADCAST_AFTER } else { self.config.interval };
            slot.wanted().next().is_some() && slot.pace.last_broadcast.is_none_or(|last| last.elapsed() >= pause)
        };
        let due: Vec<_> = self.unmined().filter(|slot| slot.unfunded().is_none()).filter(is_due).cloned().collect();
        for of_address in due.chunk_by(|one, next| one.place.from == next.place.from) {
            view.resume();
            of_address.iter().try_for_each(|slot| self.broadcast_slot(slot.clone()))?;
        }
        Ok(())
    }

    /// Offers the newest version. If it is refused, perhaps for its cost, an older one may still be accepted.
    fn broadcast_slot(&mut self, mut slot: Slot) -> anyhow::Result<()> {
        let mut refusal: Option<Refusal> = None;
        let mut first_sent = None;
        let wanted = |version: &&mut Version| version.payment == slot.owner && version.raw().is_some();
        for version in slot.versions.iter_mut().rev().filter(wanted) {
            if let Some(refused) = self.submit(version, slot.pace.refusal.as_ref().or(refusal.as_ref()))? {
                refusal.get_or_insert(refused);
                continue;
            }
            if let Signature::Signed { is_sent: is_sent @ false, .. } = &mut version.signature {
                *is_sent = true;
                first_sent = Some(version.clone());
            }
            refusal = refusal.map(Refusal::with_earlier_version);
            break;
        }
        slot.pace.last_broadcast = Some(Instant::now());
        if slot.pace.refusal.is_some() && refusal.is_none() {
            // The refusal may also have been the reason for not signing another version.
            slot.pace.notice = None;
        }
        slot.pace.refusal = refusal;
        if let Some((version, hash)) = first_sent.as_ref().and_then(|version| Some((version, version.hash()?))) {
            self.outbox
                .write("broadcast", |write| write.slot(&slot).and(write.report(version, Outcome::Sent, hash)))?;
        }
        self.slots.insert(slot.key(), slot);
        Ok(())
    }

    /// Offers a signed version to every endpoint, and returns the reason if none has it afterwards. Every broadcast goes
    /// through here. `earlier` is the slot's last refusal.
    pub(super) fn submit(&mut self, version: &Version, earlier: Option<&Refusal>) -> anyhow::Result<Option<Refusal>> {
        let raw = version.raw().context("the version has no signature")?;
        let chain = self.chain.clone();
        let mut is_accepted = false;
        let mut errors = Vec::new();
        for endpoint in chain.answering_endpoints() {
            // Each endpoint can take seconds, in which a cancellation or a freeze may arrive.
            if let Some(notice) = self.reason_to_withhold(version)? {
                return Ok((!is_accepted).then_some(Refusal { cause: Cause::Withheld, notice }));
            }
            match chain::submit(endpoint, raw) {
                Ok(()) => is_accepted = true,
                Err(error) => errors.push(error),
            }
        }
        if !is_accepted && errors.iter().any(is_already_known) {
            // A private pool shows the transaction in no other way. But Nethermind also says this of one that it has
            // refused since the last block.
            let is_explicit = |refusal: &&Refusal| !matches!(refusal.cause, Cause::Other | Cause::Withheld);
            return Ok(earlier.filter(is_explicit).filter(|_| !version.is_sent()).cloned());
        }
        Ok((!is_accepted).then(|| Refusal::of(&errors)))
    }

    fn reason_to_withhold(&mut self, version: &Version) -> anyhow::Result<Option<Notice>> {
        // A filler pays nobody, and helps to stop a payment.
        let Some(row) = version.payment else { return Ok(None) };
        self.freeze_check.take_if(|(at, _)| at.elapsed() >= FREEZE_CHECK_LIFE);
        let (_, unfrozen) = self.freeze_check.get_or_insert_with(|| {
            let answer = self.runtime.block_on(self.cluster.check_unfrozen());
            (Instant::now(), answer)
        });
        // This is read last, so that no wait lies between it and the broadcast.
        if self.outbox.payment(row)?.is_cancelled {
            let detail = "The sender does not broadcast a payment after its cancellation was requested.";
            return Ok(Some(Notice::new(Reason::Cancelled.as_str(), detail)));
        }
        Ok(unfrozen.clone().err())
    }
}
