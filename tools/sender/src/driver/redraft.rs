//! Chooses the gas limit and the fees of a slot's next version, if one can help.

use super::Driver;
use crate::chain::{Estimate, View};
use crate::fees::{GAS_MAX, Market, gas_limit, price_cap};
use crate::mark::Mark;
use crate::payment::{Kind, Notice, Payment, Transfer};
use crate::refusal::Cause;
use crate::slot::{Draft, Place, Slot, Version};

/// After this many versions in a row that no endpoint has taken, only a higher market price or estimate justifies
/// another. One steep raise satisfies the default rules of the common pools.
const REFUSED_VERSIONS_MAX: usize = 3;

impl Driver<'_> {
    /// `owner` is the slot's payment. The inner error says why the slot gets no new version now.
    pub(super) fn next_draft(
        &self,
        view: &View,
        slot: &Slot,
        owner: Option<&Payment>,
    ) -> anyhow::Result<Result<Draft, Notice>> {
        let (from, nonce) = slot.key();
        let transfer = owner.map_or(Transfer::filler(from), |payment| payment.transfer);
        let mark = owner.map(|payment| Mark::of(&payment.terms)).unwrap_or_default();
        let earlier_gas = slot.versions.iter().rfind(|version| version.payment == slot.owner).map(|v| v.draft.gas);
        let estimate = view.estimate(from, &transfer)?;
        let gas = match &estimate {
            Estimate::Gas(gas) => {
                gas_limit(&transfer, *gas).saturating_add(mark.gas).min(GAS_MAX).max(earlier_gas.unwrap_or(0))
            }
            // The nonce must be used all the same. The cause may also be the earlier version in the endpoint's pool.
            Estimate::Reverts(error) | Estimate::Unclear(error) => earlier_gas.ok_or_else(|| error.clone())?,
        };
        let cap = match owner {
            Some(payment) if payment.terms.kind != Kind::Gas || !self.delays_a_payment(slot)? => {
                self.price_cap(view, payment, &slot.place, gas)?
            }
            _ => price_cap(self.config.max_fee, gas),
        };

        let refusal = slot.pace.refusal.as_ref();
        let cause = refusal.map(|refusal| refusal.cause);
        let market = match cause {
            Some(Cause::BelowFloor(floor)) => view.market.with_floor(floor, cap),
            _ => view.market,
        };
        if let Some(refusal) = refusal.filter(|refusal| !can_help(market, slot, refusal.cause, &estimate)) {
            return Ok(Err(refusal.notice.clone()));
        }

        // A filler races with the payment that it is to stop, and cannot wait for a refusal.
        let is_steep = owner.is_none() || matches!(cause, Some(Cause::BelowFloor(_) | Cause::LowFee));
        let fees = match slot.signed().next() {
            Some(earlier) if is_steep => market.steep_replacement(earlier.draft.fees, cap),
            Some(earlier) => market.replacement(earlier.draft.fees, cap),
            None if owner.is_some_and(|owner| owner.progress.needs_approval) => Some(market.generous_offer(cap)),
            None => Some(market.offer(cap)),
        };
        let Some(fees) = fees else { return Ok(Err(Notice::fee_cap())) };
        let draft = Draft { transfer, gas, fees: mark.apply(fees, cap), data_fee: 0 };
        let draft = view.with_data_fee(draft, self.config.chain_id, nonce)?;
        if slot.wanted().next().is_some() && view.balance(from, None)? < Some(draft.cost(None)) {
            let detail =
                format!("{from} cannot pay a higher fee. Add some of the native coin, or wait for fees to fall.");
            return Ok(Err(Notice::new("INSUFFICIENT_FUNDS", detail)));
        }
        Ok(Ok(draft))
    }

    /// A sweep gets its gas only once, so it offers no more than its address can pay.
    pub(super) fn price_cap(&self, view: &View, payment: &Payment, place: &Place, gas: u64) -> anyhow::Result<u128> {
        let cap = payment.terms.price_cap(self.config.max_fee, gas);
        if payment.terms.kind != Kind::Sweep {
            return Ok(cap);
        }
        let draft = Draft { transfer: payment.transfer, gas, fees: view.market.offer(cap), data_fee: 0 };
        let without_gas = Draft { gas: 0, ..view.with_data_fee(draft, self.config.chain_id, place.nonce)? };
        let spare = view.balance(place.from.0, None)?.unwrap_or_default().saturating_sub(without_gas.cost(None));
        Ok(cap.min(price_cap(spare.saturating_to(), gas)))
    }

    /// Whether a later nonce of the address is for anything more urgent than a sweep.
    fn delays_a_payment(&self, slot: &Slot) -> anyhow::Result<bool> {
        let later = self.slots.range(slot.key()..=(slot.place.from.0, u64::MAX)).flat_map(|(_, slot)| slot.payments());
        let later = later.map(|row| self.outbox.payment(row)).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(later.iter().any(|payment| !payment.terms.kind.is_for_sweep()))
    }
}

/// Whether a new version could enter a pool that has not taken the newest one.
fn can_help(market: Market, slot: &Slot, cause: Cause, estimate: &Estimate) -> bool {
    let Some(Version { draft, .. }) = slot.wanted().next() else { return true };
    let lacks_gas = matches!(estimate, Estimate::Gas(needed) if draft.gas < *needed && *needed <= GAS_MAX);
    let is_outdated = lacks_gas || !market.accepts(draft.fees);
    let refused_versions = slot.wanted().take_while(|version| !version.is_sent()).count();
    match cause {
        Cause::BelowFloor(_) | Cause::LowFee => is_outdated || refused_versions < REFUSED_VERSIONS_MAX,
        Cause::LowGas => lacks_gas,
        Cause::Other => is_outdated,
        Cause::LowFunds | Cause::Withheld => false,
    }
}
