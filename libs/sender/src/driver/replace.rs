//! Adds versions to slots that have none in progress: a higher fee, a new intent for an expired one, or a filler.

use super::admit::already_requested;
use super::{Driver, is_due};
use crate::chain::View;
use crate::cluster::{NextRequest, Verdict};
use crate::fees::{gas_limit, price_cap};
use crate::payment::{Notice, State, Transfer};
use crate::slot::{Draft, Signature, Slot};
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;

/// Explains why the policy's answer leaves a slot without a newer version. `cause` is `None` if it wants approvals.
pub(super) fn not_permitted(slot: &Slot, cause: Option<Notice>) -> Notice {
    let cause = cause.map_or_else(|| "it would need approval".into(), |notice| notice.reason);
    if slot.signed().next().is_some_and(|version| version.payment == slot.owner) {
        let advice =
            "The earlier transaction stays valid. Wait for fees to fall, or raise the rule's bound on the fee.";
        return Notice::new("BUMP_DENIED", format!("The policy does not permit a higher fee ({cause}). {advice}"));
    }
    let detail = format!(
        "The policy does not permit the empty transaction that would use up nonce {} ({cause}). Permit \
         `context.tx.method == \"cancel-nonce\"`, or send another payment from this address.",
        slot.place.nonce
    );
    Notice::new("FILLER_DENIED", detail)
}

impl Driver<'_> {
    pub(super) fn replace(&mut self, view: &View) -> anyhow::Result<()> {
        for (from, counts) in self.counts.clone() {
            let keys: Vec<_> = self.slots.range((from, counts.mined)..=(from, u64::MAX)).map(|(key, _)| *key).collect();
            // The first nonce that is not on its way into a block. A higher fee does not help the ones behind it.
            let mut frontier = counts.mined;
            for key @ (_, nonce) in keys {
                let Some(slot) = self.slots.get_mut(&key) else { continue };
                slot.pace.waits_for = (frontier < nonce).then_some(frontier);
                if needs_version(slot, self.config.bump_after) {
                    let slot = slot.clone();
                    let notice = self.add_version(view, slot)?;
                    if let (Some(slot), Some(notice)) = (self.slots.get_mut(&key), notice) {
                        slot.pace.notice = Some(notice);
                        slot.pace.replace_at = Some(Instant::now() + self.config.bump_after);
                    }
                }
                let is_moving = |slot: &Slot| {
                    slot.pace.notice.is_none() && (slot.signed().next().is_some() || slot.pace.sign_at.is_none())
                };
                frontier += u64::from(frontier == nonce && self.slots.get(&key).is_some_and(is_moving));
            }
        }
        Ok(())
    }

    /// Returns the reason if the slot cannot get a new version now.
    fn add_version(&mut self, view: &View, slot: Slot) -> anyhow::Result<Option<Notice>> {
        let Some(draft) = self.next_draft(view, &slot)? else { return Ok(Some(Notice::fee_cap())) };
        // The owner has never been signed here, so the policy's answer decides the payment and not only this version.
        let is_first = slot.owner.is_some() && slot.signed().next().is_none();
        let payment = match slot.owner.map(|row| self.outbox.payment(row)).transpose()? {
            None => None,
            Some(payment) => match self.runtime.block_on(self.cluster.next_request(&payment))? {
                NextRequest::Index(index) => Some((payment, index)),
                NextRequest::Foreign(request) if is_first => {
                    return self.withdraw(slot, Some(already_requested(request).ending(State::Unknown))).map(|()| None);
                }
                NextRequest::Foreign(request) => return Ok(Some(already_requested(request))),
            },
        };
        let request = payment.as_ref().map(|(payment, index)| (payment, *index));
        let (intent, verdict) = self.runtime.block_on(self.cluster.prepare(&slot.place, &draft, request))?;
        match verdict {
            Verdict::Wait(notice) => Ok(Some(notice)),
            Verdict::Deny(notice) if !is_first => Ok(Some(not_permitted(&slot, Some(notice)))),
            Verdict::NeedsApproval if !is_first => Ok(Some(not_permitted(&slot, None))),
            _ => self.request(slot, payment, draft, &intent).map(|()| None),
        }
    }

    /// Returns `None` if outbidding the last signed version would exceed `max_fee`.
    fn next_draft(&self, view: &View, slot: &Slot) -> anyhow::Result<Option<Draft>> {
        let (transfer, gas) = match slot.versions.iter().rfind(|version| version.payment == slot.owner) {
            Some(version) => (version.draft.transfer, version.draft.gas),
            None => {
                let filler = Transfer::filler(slot.place.from.0);
                let estimate = view.estimate(slot.place.from.0, &filler)?;
                let estimate = estimate.map_err(|cause| anyhow::anyhow!("cannot estimate a filler's gas: {cause}"))?;
                (filler, gas_limit(&filler, estimate))
            }
        };
        let cap = price_cap(self.config.max_fee, gas);
        let fees = match slot.signed().next() {
            Some(earlier) => view.market.replacement(earlier.draft.fees, cap),
            None if slot.owner.is_some() && slot.place.path != self.config.path => {
                Some(view.market.generous_offer(cap))
            }
            None => Some(view.market.offer(cap)),
        };
        Ok(fees.map(|fees| Draft { transfer, gas, fees }))
    }
}

fn needs_version(slot: &Slot, bump_after: Duration) -> bool {
    let is_wanted = match slot.signed().next().filter(|version| version.payment == slot.owner).map(|v| &v.signature) {
        Some(Signature::Signed { at_ms, .. }) => {
            // The difference counts in both directions, so that a clock that was set back does not stop all bumps.
            slot.pace.waits_for.is_none() && Duration::from_millis(now().0.abs_diff(*at_ms)) >= bump_after
        }
        _ => true,
    };
    is_wanted && slot.open_version().is_none() && is_due(slot.pace.replace_at)
}
