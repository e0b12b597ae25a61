//! Gives an approval address what it lacks for a signed transaction. Each *funding* is a payment from `path`.

use super::{Driver, Plan, waiting_notice};
use crate::assets::{Assets, active_bundle};
use crate::chain::View;
use crate::cluster::agreed;
use crate::payment::{Ending, Kind, Notice, Payment, State, Terms, Transfer};
use crate::series::NextRequest;
use crate::slot::{Draft, Place, Slot, Version};
use crate::text::Text;
use alloy_primitives::{Address, U256};
use std::time::Instant;
use tally_client::Client;
use tally_domain::decimal::format_trimmed;

/// A funding ends unpaid only after it has cost a fee or was cancelled, so it is not repeated without end.
const ATTEMPTS_MAX: usize = 3;

/// The start of the IDs of a version's fundings. A restored outbox derives the same ones, and so does not pay twice.
fn prefix(version: &Version) -> String {
    format!("funding:{}", version.request_id())
}

fn awaiting(funding: Option<&Payment>) -> Notice {
    let cause = funding.and_then(|funding| Some((&funding.terms.id, funding.progress.notice.as_ref()?)));
    let cause = cause.map(|(id, notice)| format!(" {id} waits with {}: {notice}", notice.reason)).unwrap_or_default();
    Notice::new("AWAITING_FUNDS", format!("The transaction is signed, and is sent when its funds are final.{cause}"))
}

/// Whether a funding has waited for budget longer than its payment may.
fn has_missed_deadline(Payment { terms, progress, .. }: &Payment) -> bool {
    progress.state == State::Queued && progress.has_lacked_budget && terms.is_past_deadline()
}

impl Driver<'_> {
    pub(super) fn gets_funding(&self, payment: &Payment) -> bool {
        self.config.fund_approvals && payment.progress.needs_approval && payment.terms.from_path.is_none()
    }

    pub(super) fn is_needless_funding(&self, Payment { terms, .. }: &Payment) -> bool {
        let mut unfunded = self.slots.values().filter_map(Slot::unfunded);
        terms.kind == Kind::Funding && !unfunded.any(|version| terms.id.starts_with(&prefix(version)))
    }

    /// The payer and the transfer for a gas estimate, which would fail at an address that lacks the amount.
    pub(super) fn stand_in(
        &mut self,
        view: &View,
        at: &Place,
        transfer: Transfer,
    ) -> anyhow::Result<(Address, Transfer)> {
        let held = view.balance(at.from.0, transfer.token)?.unwrap_or_default();
        Ok(match transfer.units.saturating_sub(held.saturating_to()) {
            0 => (at.from.0, transfer),
            units => (self.address(&self.config.path.clone())?, Transfer { units, ..transfer }),
        })
    }

    /// Finds what would stop the fundings now, so that approvers are not asked in vain.
    pub(super) fn check_fundings(
        &mut self,
        view: &View,
        payment: &Payment,
        place: &Place,
        draft: &Draft,
    ) -> anyhow::Result<Option<Plan>> {
        for token in draft.assets() {
            let missing = draft.cost(token).saturating_sub(view.balance(place.from.0, token)?.unwrap_or_default());
            if missing.is_zero() {
                continue;
            }
            let mut funding = self.funding(place, token.and(Some(payment)), missing)?;
            funding.terms.budget_deadline_ms = payment.terms.budget_deadline_ms;
            match self.plan(view, &mut funding, NextRequest::Index(0))? {
                Plan::Send(_) => (),
                Plan::Full => return Ok(Some(Plan::busy(&self.config.path))),
                Plan::End(Ending { state, notice: Some(cause) }) => {
                    let Terms { amount, asset, .. } = funding.terms;
                    let detail = format!("The sender cannot fund {} with {amount} {asset}. {cause}", place.path);
                    return Ok(Some(Plan::End(Notice { detail, ..cause }.ending(state))));
                }
                plan => return Ok(Some(plan)),
            }
        }
        Ok(None)
    }

    /// A funding without an ID, in the token of a payment, or else in the native coin.
    fn funding(&self, place: &Place, token_of: Option<&Payment>, units: U256) -> anyhow::Result<Payment> {
        let client = &self.cluster.client;
        let assets = self.runtime.block_on(Assets::fetch(client, self.runtime.block_on(active_bundle(client))?))?;
        let chain = self.config.chain();
        let symbol = token_of.map_or_else(|| assets.coin(&chain), |payment| Ok(payment.terms.asset.as_str()))?;
        let terms = Terms {
            asset: symbol.into(),
            amount: format_trimmed(units, assets.asset(&chain, symbol)?.decimals.into()),
            to: place.from,
            note: format!("funding for nonce {} at {}", place.nonce, place.path),
            kind: Kind::Funding,
            from_path: Some(self.config.path.clone()),
            to_path: Some(place.path.clone()),
            ..Terms::default()
        };
        let token = token_of.and_then(|payment| payment.transfer.token);
        Ok(Payment::unsaved(terms, Transfer { token, units: units.saturating_to(), to: place.from }))
    }

    pub(super) fn fund(&mut self, view: &View) -> anyhow::Result<()> {
        let due: Vec<_> = self.unmined().filter_map(|slot| Some((slot.unfunded()?.clone(), slot.clone()))).collect();
        for (version, mut slot) in due {
            view.resume();
            slot.pace.notice = None;
            for token in version.draft.assets() {
                let notice =
                    self.provide(view, &slot, &version, token).or_else(|error| waiting_notice(error).map(Some))?;
                // A notice that names an obstacle outranks the plain one.
                if notice.is_some() && slot.pace.notice.as_ref().is_none_or(|first| *first == awaiting(None)) {
                    slot.pace.notice = notice;
                }
            }
            slot.pace.has_funds = slot.pace.notice.is_none();
            if slot.pace.has_funds {
                // The wait for funds says nothing about the fee.
                slot.pace.replace_at = Some(Instant::now() + self.config.bump_after);
            }
            if !slot.pace.has_funds && self.outbox.under(&prefix(&version))?.iter().any(has_missed_deadline) {
                self.withdraw(slot, Notice::budget_deadline().ending(State::Refused))?;
                continue;
            }
            self.slots.insert(slot.key(), slot);
        }
        Ok(())
    }

    /// Adds a funding in one asset if it is needed. Returns why the version cannot be broadcast yet.
    fn provide(
        &mut self,
        view: &View,
        slot: &Slot,
        version: &Version,
        token: Option<Text<Address>>,
    ) -> anyhow::Result<Option<Notice>> {
        let series = |version| format!("{}:{}", prefix(version), if token.is_some() { "token" } else { "coin" });
        // A filler can use what was sent for the payment that it stops.
        let all = slot.signed().map(|version| self.outbox.under(&series(version)));
        let all = all.collect::<anyhow::Result<Vec<_>>>()?.concat();
        if let Some(moving) = all.iter().find(|funding| funding.progress.holds_nonce) {
            return Ok(Some(awaiting(Some(moving))));
        }
        let funded_at = all.iter().filter_map(|funding| funding.progress.block).max().unwrap_or(0);
        let Some(held) = view.final_funds(&slot.place, token, funded_at)? else {
            return Ok(Some(awaiting(None)));
        };
        let cost = version.draft.cost(token);
        if held >= cost {
            return Ok(None);
        }
        let attempts = self.outbox.under(&series(version))?;
        if let Some(last @ Payment { terms, progress, .. }) = attempts.last() {
            if !progress.state.is_final() {
                return Ok(Some(awaiting(Some(last))));
            }
            if matches!(progress.state, State::Paid | State::Unknown) || attempts.len() >= ATTEMPTS_MAX {
                let Terms { id, asset, to: Text(to), .. } = terms;
                let detail =
                    format!("{to} still lacks {asset} after {id}. Look that up, and fund the address yourself.");
                return Ok(Some(Notice::new("FUNDING_FAILED", detail)));
            }
        }
        let owner = slot.owner.map(|row| self.outbox.payment(row)).transpose()?;
        // A filler's fee may have to rise.
        let wanted = if owner.is_some() { cost } else { cost.max(U256::from(self.config.max_fee)) };
        let mut funding = self.funding(&slot.place, token.and(owner.as_ref()), wanted - held)?;
        funding.terms.id = format!("{}:{}", series(version), attempts.len());
        funding.terms.budget_deadline_ms = owner.and_then(|owner| owner.terms.budget_deadline_ms);
        self.outbox.write("fund", |write| write.add(&funding.terms, &funding.transfer))?;
        self.has_advanced = true;
        Ok(Some(awaiting(None)))
    }

    /// Gives back a nonce without a filler, which would need a funding. Two nodes must confirm that none of its
    /// requests can ever be signed: one alone could hide a signature until the address has funds.
    pub(super) fn release(&mut self, slot: &Slot) -> anyhow::Result<bool> {
        let (from, nonce) = slot.key();
        let is_cancelled = |version: &Version| {
            let cancel = async |node: Client| node.cancel_request(version.request_id()).await.map(drop);
            self.runtime.block_on(agreed(&self.cluster.client, "the cancellation", cancel)).is_ok()
        };
        let is_spare = slot.gets_funding && slot.is_vacant() && self.outbox.next_nonce(from)? == nonce + 1;
        if !is_spare || !slot.versions.iter().all(is_cancelled) {
            return Ok(false);
        }
        self.outbox.write("release", |write| {
            for row in slot.payments() {
                let mut payment = self.outbox.payment(row)?;
                payment.progress.leave_nonce();
                payment.progress.place = None;
                write.payment(&payment)?;
            }
            write.release(slot.key())
        })?;
        self.slots.remove(&slot.key());
        Ok(true)
    }
}
