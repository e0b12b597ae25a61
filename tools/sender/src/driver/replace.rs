//! Adds versions to slots that have none in progress: a higher fee, a new intent for an expired one, or a filler.

use super::admit::already_requested;
use super::{Driver, STEP_TIME_MAX, is_due, waiting_notice};
use crate::chain::View;
use crate::cluster::Verdict;
use crate::payment::{Kind, Notice, State};
use crate::series::NextRequest;
use crate::slot::{Signature, Slot};
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;

/// Why a slot gets no new version now.
enum Delay {
    /// A freeze or an outage, which can end at any moment.
    Brief(Notice),
    /// Prices, funds or the policy must change first.
    Lasting(Notice),
}

/// Explains why the policy's answer leaves a slot without a newer version. `cause` is `None` if it wants approvals.
pub(super) fn not_permitted(slot: &Slot, cause: Option<Notice>) -> Notice {
    let cause = cause.map_or_else(|| "it would need approval".into(), |notice| notice.reason);
    if slot.wanted().next().is_some() {
        let advice =
            "The earlier transaction stays valid. Wait for fees to fall, or raise the rule's bound on the fee.";
        return Notice::new("BUMP_DENIED", format!("The policy does not permit a higher fee ({cause}). {advice}"));
    }
    let alternative = if slot.signed().next().is_none() { ", or send another payment from this address" } else { "" };
    let detail = format!(
        "The policy does not permit the empty transaction that would use up nonce {} ({cause}). Permit \
         `context.tx.method == \"cancel-nonce\"`{alternative}.",
        slot.place.nonce
    );
    Notice::new("FILLER_DENIED", detail)
}

impl Driver<'_> {
    pub(super) fn replace(&mut self, view: &View) -> anyhow::Result<()> {
        let started = Instant::now();
        for (from, counts) in self.counts.clone() {
            view.resume();
            let keys: Vec<_> = self.slots.range((from, counts.mined)..=(from, u64::MAX)).map(|(key, _)| *key).collect();
            // The first nonce that is not on its way into a block. A higher fee does not help the ones behind it.
            let mut frontier = counts.mined;
            for key @ (_, nonce) in keys {
                let Some(slot) = self.slots.get_mut(&key) else { continue };
                slot.pace.waits_for = (frontier < nonce).then_some(frontier);
                if needs_version(slot, self.config.bump_after) && started.elapsed() < STEP_TIME_MAX {
                    let slot = slot.clone();
                    self.renew(view, slot)?;
                }
                let is_moving = |slot: &Slot| {
                    !slot.pace.is_held_up() && (slot.wanted().next().is_some() || slot.pace.sign_at.is_none())
                };
                frontier += u64::from(frontier == nonce && self.slots.get(&key).is_some_and(is_moving));
            }
        }
        Ok(())
    }

    /// Adds a version, or notes why not and when to try again.
    fn renew(&mut self, view: &View, mut slot: Slot) -> anyhow::Result<()> {
        let (notice, pause) = match self.add_version(view, slot.clone()) {
            Ok(None) => return Ok(()),
            Ok(Some(Delay::Lasting(notice))) => (notice, self.config.bump_after),
            // This outlasts the pause after a provider's timeout, so that new payments get their turn.
            Err(error) if error.is::<Notice>() => (waiting_notice(error)?, self.config.slow_interval() * 2),
            Ok(Some(Delay::Brief(notice))) => (notice, self.config.interval),
            Err(error) => (waiting_notice(error)?, self.config.interval),
        };
        slot.pace.notice = Some(notice);
        slot.pace.replace_at = Some(Instant::now() + pause);
        self.slots.insert(slot.key(), slot);
        Ok(())
    }

    fn add_version(&mut self, view: &View, slot: Slot) -> anyhow::Result<Option<Delay>> {
        if self.release(&slot)? {
            return Ok(None);
        }
        let owner = slot.owner.map(|row| self.outbox.payment(row)).transpose()?;
        let draft = match self.next_draft(view, &slot, owner.as_ref())? {
            Ok(draft) => draft,
            Err(notice) => return Ok(Some(Delay::Lasting(notice))),
        };
        // The owner has never been signed here, so the policy's answer decides the payment and not only this version.
        let is_first = slot.owner.is_some() && slot.signed().next().is_none();
        let is_sweep = owner.as_ref().is_some_and(|payment| payment.terms.kind == Kind::Sweep);
        let payment = match owner {
            None => None,
            Some(payment) => match self.runtime.block_on(self.cluster.next_request(&payment))? {
                NextRequest::Index(index) => Some((payment, index)),
                NextRequest::Foreign(request) if is_first => {
                    return self.withdraw(slot, already_requested(request).ending(State::Unknown)).map(|()| None);
                }
                NextRequest::Foreign(request) => return Ok(Some(Delay::Lasting(already_requested(request)))),
            },
        };
        let request = payment.as_ref().map(|(payment, index)| (payment, *index));
        let mut prepared = self.runtime.block_on(self.cluster.prepare(&slot.place, &draft, request))?;
        match prepared.verdict {
            Verdict::Wait(notice) => Ok(Some(Delay::Brief(notice))),
            Verdict::Deny(notice) | Verdict::OverLimit(_, notice) if !is_first => {
                Ok(Some(Delay::Lasting(not_permitted(&slot, Some(notice)))))
            }
            Verdict::Deny(notice) | Verdict::OverLimit(_, notice) if is_sweep => Ok(Some(Delay::Lasting(notice))),
            Verdict::NeedsApproval if !is_first => Ok(Some(Delay::Lasting(not_permitted(&slot, None)))),
            _ => {
                self.cluster.extend(&mut prepared)?;
                self.request(slot, payment, draft, &prepared.intent).map(|()| None)
            }
        }
    }
}

fn needs_version(slot: &Slot, bump_after: Duration) -> bool {
    let is_wanted = match slot.wanted().next().map(|version| &version.signature) {
        // After a restart, only a broadcast shows whether the endpoints refuse the version, and why.
        Some(_) if slot.pace.last_broadcast.is_none() => false,
        Some(Signature::Signed { at_ms, .. }) => {
            // The difference counts in both directions, so that a clock that was set back does not stop all bumps.
            slot.pace.waits_for.is_none() && Duration::from_millis(now().0.abs_diff(*at_ms)) >= bump_after
        }
        _ => true,
    };
    is_wanted && slot.open_version().is_none() && is_due(slot.pace.replace_at)
}
