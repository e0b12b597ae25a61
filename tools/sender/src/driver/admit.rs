//! Gives queued payments a nonce, after every check that is possible without one.

use super::{CALLS_MAX, Driver, STEP_TIME_MAX, UNMINED_MAX, is_due, waiting_notice};
use crate::chain::{Estimate, View};
use crate::cluster::{Excess, PROVIDER_FAILED, PROVIDER_PAUSED, Prepared, Verdict};
use crate::config::NATIVE_DECIMALS;
use crate::fees::{GAS_MAX, NEW_BALANCE_GAS, gas_limit, generous_gas_limit};
use crate::mark::Mark;
use crate::outbox::Queued;
use crate::payment::{Asking, Ending, Kind, Notice, OwnIntent, Payment, State, Transfer};
use crate::series::NextRequest;
use crate::slot::{Draft, Place, Signature, Slot, Version};
use crate::text::Text;
use alloy_primitives::{Address, U256, keccak256};
use futures_util::future::join_all;
use std::convert::identity;
use std::time::Instant;
use tally_cli_support::output::UsageError;
use tally_client::SignedIntent;
use tally_domain::decimal::format_trimmed;
use tally_domain::{Reason, RequestId};

/// Stands in for an estimate that has failed, so that the policy can still say which address must pay.
const TYPICAL_GAS: u64 = 65_000;

pub(super) const NEW_ID_ADVICE: &str = " This payment was not made, so you can then pay under a new ID.";

/// What to do with a queued payment.
pub(crate) enum Plan {
    Send(Box<Offer>),
    /// The main address has too many transactions that are not mined.
    Full,
    Wait(Notice),
    End(Ending),
}

impl Plan {
    /// Refuses a payment that holds no nonce. `detail` gives the cause and the remedy.
    fn refuse(reason: &str, detail: &str) -> Self {
        let detail = format!("{detail}{NEW_ID_ADVICE}");
        Self::End(Notice::new(reason, detail).ending(State::Refused))
    }

    pub(super) fn busy(path: &str) -> Self {
        Self::Wait(Notice::path_busy(path))
    }

    fn after_error(error: anyhow::Error) -> anyhow::Result<Self> {
        waiting_notice(error).map(Self::Wait)
    }
}

/// A payment's transaction from one address.
pub(crate) struct Offer {
    pub(crate) place: Place,
    pub(crate) draft: Draft,
    pub(crate) prepared: Prepared,
    /// The position of its request ID in the payment's series.
    index: u64,
    /// Why the chain would not execute it now.
    obstacle: Option<Plan>,
}

impl Offer {
    fn into_plan(mut self, payment: &Payment) -> Plan {
        match self.prepared.verdict {
            Verdict::OverLimit(Excess::Budget, _) if payment.terms.may_wait_for_budget() => {
                Plan::Wait(Notice::awaits_budget())
            }
            Verdict::OverLimit(Excess::Budget, notice) if payment.terms.kind == Kind::Payment => {
                let detail = format!("{notice} To wait, pay under a new ID with `--wait-for-budget`.");
                Plan::End(Notice { detail, ..notice }.ending(State::Refused))
            }
            Verdict::OverLimit(_, notice) | Verdict::Deny(notice) => Plan::End(notice.ending(State::Refused)),
            Verdict::Wait(notice) => Plan::Wait(notice),
            Verdict::Permit | Verdict::NeedsApproval => {
                self.obstacle.take().unwrap_or_else(|| Plan::Send(Box::new(self)))
            }
        }
    }
}

pub(super) fn already_requested(request: RequestId) -> Notice {
    let detail = format!(
        "The cluster has request {request} for this payment ID, and this outbox did not make it. The payment may have \
         been made. Check `tally request show {request}` and the chain before you pay under a new ID."
    );
    Notice::new("ALREADY_REQUESTED", detail)
}

/// The payee's balance may empty while approvers decide. What a new one costs depends on the chain and its fork, so this
/// also estimates the transfer to an unused address.
fn gas_for_approval(view: &View, payer: Address, transfer: &Transfer, estimate: u64) -> anyhow::Result<u64> {
    let usual = generous_gas_limit(transfer, estimate);
    // An account that has used a nonce exists for good.
    if transfer.token.is_none() && view.counts(transfer.to.0)?.mined > 0 {
        return Ok(usual);
    }

    let unused = Address::from_word(keccak256(format!("{} {}", transfer.to.0, view.final_block)));
    Ok(match view.estimate(payer, &Transfer { to: Text(unused), ..*transfer })? {
        Estimate::Gas(gas) => usual.max(gas_limit(transfer, gas)),
        // Some tokens pay only listed holders.
        Estimate::Reverts(_) => usual.saturating_add(NEW_BALANCE_GAS),
        Estimate::Unclear(error) => return Err(error.into()),
    })
}

impl Driver<'_> {
    /// The queued payments whose turn it is.
    fn next_payments(&mut self, view: &View) -> anyhow::Result<Vec<Payment>> {
        let mut queue = self.outbox.queue()?;
        queue.retain(|queued| queued.is_cancelled || is_due(self.postponed.get(&queued.row).copied()));
        let main_path = self.config.path.clone();
        let is_for_main = |queued: &Queued| {
            !queued.is_aside && !queued.is_cancelled && queued.from_path.as_ref().is_none_or(|path| *path == main_path)
        };
        let for_main: Vec<_> = queue.iter().filter(|queued| is_for_main(queued)).collect();
        if !for_main.is_empty() && self.holds_up(view, &for_main)? {
            queue.retain(|queued| !is_for_main(queued));
        }
        // Payments that have had to wait take turns behind the new ones.
        queue.sort_by_key(|queued| (self.postponed.get(&queued.row).copied(), queued.row));
        // Sweeps and their gas go singly, so that they do not race for the last of a budget.
        let for_sweep = queue.iter().find(|queued| queued.is_for_sweep);
        let others = queue.iter().filter(|queued| !queued.is_for_sweep).take(CALLS_MAX);
        others.chain(for_sweep).map(|queued| self.outbox.payment(queued.row)).collect()
    }

    pub(super) fn admit(&mut self, view: &View) -> anyhow::Result<()> {
        let payments = self.next_payments(view)?;
        let requests = self.runtime.block_on(join_all(payments.iter().map(|p| self.cluster.next_request(p))));
        let started = Instant::now();
        let mut has_resumed_one = false;
        for (mut payment, request) in payments.into_iter().zip(requests) {
            // A simulation does not count what was admitted in this pass, and a race for budget costs a filler.
            if (has_resumed_one && payment.progress.has_lacked_budget) || started.elapsed() >= STEP_TIME_MAX {
                continue;
            }
            payment.is_cancelled |= self.is_needless_funding(&payment);
            let row = payment.row;
            let before = payment.progress.clone();
            // This comes first, so that a payment whose check keeps failing does not hold up the others.
            let was_postponed = self.postponed.insert(row, Instant::now()).is_some();
            let plan = request.map_err(anyhow::Error::from).and_then(|request| {
                let mut plan = self.plan(view, &mut payment, request)?;
                if let Plan::Send(offer) = &mut plan {
                    self.cluster.extend(&mut offer.prepared)?;
                }
                Ok(plan)
            });
            match plan.map(|plan| Self::for_kind(plan, &payment)).or_else(Plan::after_error)? {
                Plan::Send(offer) => {
                    has_resumed_one |= payment.progress.has_lacked_budget;
                    let Offer { place, draft, prepared, index, .. } = *offer;
                    self.warn_of_skipped_nonces(&place, &mut payment)?;
                    let vacant = self.slots.get(&(place.from.0, place.nonce)).cloned();
                    let slot = vacant.unwrap_or_else(|| Slot::new(place, view.final_block));
                    let gets_funding = self.gets_funding(&payment);
                    let slot = Slot { owner: Some(row), gets_funding, pace: Default::default(), ..slot };
                    self.request(slot, Some((payment, index)), draft, &prepared.intent)?;
                }
                Plan::End(ending) => {
                    payment.progress.end(ending);
                    self.outbox.write("end", |write| write.payment(&payment))?;
                }
                Plan::Wait(notice) => {
                    payment.progress.has_lacked_budget |= notice.is(Reason::VelocityLimit);
                    let asks_providers = !self.config.risk_providers.is_empty() && notice.reason != PROVIDER_PAUSED;
                    if asks_providers || notice.is(Reason::VelocityLimit) || payment.terms.kind == Kind::Funding {
                        self.postponed.insert(row, Instant::now() + self.config.slow_interval());
                    }
                    payment.progress.notice = Some(notice);
                    if payment.progress != before {
                        self.store_changes(&[(before, payment)])?;
                    }
                    self.has_advanced |= !was_postponed;
                    continue;
                }
                Plan::Full => (),
            }
            self.postponed.remove(&row);
            self.has_advanced = true;
        }
        Ok(())
    }

    /// The next round plans a sweep afresh, so it need not wait. A funding waits for its obstacle to be removed.
    fn for_kind(plan: Plan, Payment { terms, progress, .. }: &Payment) -> Plan {
        let can_recover = terms.kind == Kind::Funding && progress.ending.is_none() && !progress.needs_approval;
        match plan {
            Plan::Wait(notice) if terms.kind.is_for_sweep() => Plan::End(notice.ending(State::Refused)),
            Plan::End(Ending { state: State::Refused, notice: Some(notice) }) if can_recover => {
                Plan::Wait(Notice::new(&notice.reason, notice.detail.trim_end_matches(NEW_ID_ADVICE)))
            }
            plan => plan,
        }
    }

    /// Two outboxes that take turns never compete for a nonce, so only the skipped nonces reveal the other one.
    fn warn_of_skipped_nonces(&mut self, place: &Place, payment: &mut Payment) -> anyhow::Result<()> {
        let expected = self.outbox.next_nonce(place.from.0)?;
        if expected > 0 && place.nonce > expected {
            let warning = format!(
                "A transaction that this outbox did not make has nonce {expected} of {}. Unless the outbox was restored \
                 from a backup, a second outbox or another program sends from this address. Find it, and stop it.",
                place.from.0
            );
            self.warnings.push(warning.clone());
            payment.progress.warning = Some(warning);
        }
        Ok(())
    }

    /// Adds a version to a slot. The payment, the nonce and the intent reach the disk together.
    pub(super) fn request(
        &mut self,
        mut slot: Slot,
        payment: Option<(Payment, u64)>,
        draft: Draft,
        intent: &SignedIntent,
    ) -> anyhow::Result<()> {
        let payment = payment.map(|(mut payment, index)| {
            payment.progress.holds_nonce = true;
            payment.progress.intents.push(OwnIntent { index, digest: Text(intent.intent().digest().0.into()) });
            payment
        });
        slot.versions.push(Version {
            payment: slot.owner,
            draft,
            request: Text(intent.request_id().0.into()),
            intent: Text(intent.to_bytes().into()),
            signature: Signature::Requested,
        });
        self.save("request", slot, payment)
    }

    /// Fails if the cluster lacks the key, or an endpoint serves another chain. An outage is no reason to fail.
    pub(crate) fn check_key_and_chain(&self) -> anyhow::Result<()> {
        let errors = [self.runtime.block_on(self.cluster.address(&self.config.path)).err(), self.chain.view().err()];
        errors.into_iter().flatten().find(anyhow::Error::is::<UsageError>).map_or(Ok(()), Err)
    }

    /// Plans a payment that is not in the outbox, and changes nothing.
    pub(crate) fn preview(&mut self, payment: &mut Payment) -> anyhow::Result<Plan> {
        let chain = self.chain.clone();
        let request = self.runtime.block_on(self.cluster.next_request(payment))?;
        self.plan(&chain.view()?, payment, request)
    }

    pub(super) fn plan(&mut self, view: &View, payment: &mut Payment, request: NextRequest) -> anyhow::Result<Plan> {
        // No payment may be called unpaid while the cluster has a request for it that the outbox lacks.
        let index = match request {
            NextRequest::Index(index) => index,
            NextRequest::Foreign(request) => {
                payment.progress.request_id = Some(request.to_string());
                return Ok(Plan::End(already_requested(request).ending(State::Unknown)));
            }
        };
        if let Some(ending) = payment.progress.ending.clone().or(payment.is_cancelled.then_some(Ending::CANCELLED)) {
            return Ok(Plan::End(ending));
        }
        if payment.progress.has_lacked_budget && payment.terms.is_past_deadline() {
            return Ok(Plan::End(Notice::budget_deadline().ending(State::Refused)));
        }
        view.resume();
        if let Some(notice) = self.payment_mismatch(view, payment)? {
            return Ok(Plan::Wait(notice));
        }

        let config = self.config.clone();
        let path = payment.terms.from_path.clone().unwrap_or_else(|| config.path.clone());
        let approval_paths = match payment.terms.from_path {
            None => config.approval_paths.as_slice(),
            Some(_) if path != config.path && payment.terms.kind == Kind::Payment => std::slice::from_ref(&path),
            Some(_) => &[],
        };
        if !payment.progress.needs_approval {
            let mut offer = match self.offer(view, payment, index, &path)? {
                Ok(offer) => offer,
                Err(Plan::Full) if path != config.path => return Ok(Plan::busy(&path)),
                Err(plan) => return Ok(plan),
            };
            let Some(asking) = self.way_to_approval(payment, &mut offer, approval_paths.first())? else {
                return Ok(offer.into_plan(payment));
            };
            payment.progress.needs_approval = !approval_paths.is_empty();
            payment.progress.asking = asking;
        }
        let mut wait = None;
        let mut end = None;
        for path in approval_paths {
            let offer = self.offer(view, payment, index, path);
            let plan = offer.map(|offer| offer.map_or_else(identity, |offer| offer.into_plan(payment)));
            match plan.or_else(Plan::after_error)? {
                Plan::Send(offer) => return Ok(Plan::Send(offer)),
                Plan::Full => {
                    let detail = "The payment needs approval, and waits for an approval address that has no pending \
                         payment. Have the pending ones decided, or add to `approval_paths`.";
                    wait = wait.or(Some(Notice::new("APPROVAL_PATHS_BUSY", detail)));
                }
                Plan::Wait(notice) if notice.reason == PROVIDER_FAILED => return Ok(Plan::Wait(notice)),
                Plan::Wait(notice) => wait = Some(notice),
                Plan::End(ending) => end = end.or(Some(ending)),
            }
        }
        let detail = match payment.terms.to_path {
            Some(_) => "The policy must permit this movement between the key's addresses without approval.",
            None => {
                "The payment needs approval, which would block all later payments from its address. Set \
                 `approval_paths` and `fund_approvals`, and give no `from_path`."
            }
        };
        let end = end.map_or_else(|| Plan::refuse("NO_APPROVAL_PATH", detail), Plan::End);
        Ok(wait.map_or(end, Plan::Wait))
    }

    /// Returns how the payment can be approved at `approval_path`, or `None` if the offer's verdict decides it. That
    /// verdict is replaced if it is something else that holds up an approval.
    fn way_to_approval(
        &mut self,
        payment: &Payment,
        offer: &mut Offer,
        approval_path: Option<&String>,
    ) -> anyhow::Result<Option<Asking>> {
        let other_path = approval_path.filter(|path| **path != offer.place.path);
        let is_over_limit = match offer.prepared.verdict {
            Verdict::OverLimit(..) => true,
            Verdict::Permit if payment.progress.asking == Asking::Advised => true,
            // A rule may permit approved payments only from an approval address.
            Verdict::Deny(_) if other_path.is_some() => false,
            Verdict::NeedsApproval => false,
            Verdict::Permit | Verdict::Deny(_) | Verdict::Wait(_) => return Ok(None),
        };
        // A payment that needs approval anyway asks too, and leaves the budget to those that do not.
        let asks = payment.terms.kind == Kind::Payment
            && (payment.progress.asking == Asking::Advised
                || self.runtime.block_on(self.cluster.has_limit_unless_asked())?);
        let asking = if asks { Asking::Yes } else { Asking::No };
        if matches!(offer.prepared.verdict, Verdict::NeedsApproval) {
            return Ok(Some(asking));
        }
        if is_over_limit && (!asks || approval_path.is_none() && payment.terms.may_wait_for_budget()) {
            return Ok(None);
        }
        let place = match other_path {
            None => offer.place.clone(),
            // With the nonce that the payment will get, a risk provider counts both attestations as one.
            Some(path) => {
                let from = self.address(path)?;
                Place { path: path.clone(), from: Text(from), nonce: self.outbox.next_nonce(from)? }
            }
        };
        let mut trial = payment.clone();
        trial.progress.asking = asking;
        match self.runtime.block_on(self.cluster.prepare(&place, &offer.draft, Some((&trial, offer.index))))?.verdict {
            Verdict::NeedsApproval => return Ok(Some(asking)),
            verdict @ (Verdict::OverLimit(..) | Verdict::Wait(_)) => offer.prepared.verdict = verdict,
            Verdict::Permit | Verdict::Deny(_) => (),
        }
        Ok(None)
    }

    pub(super) fn address(&mut self, path: &str) -> anyhow::Result<Address> {
        let known = self.addresses.get(path).copied();
        let address = known.map_or_else(|| self.runtime.block_on(self.cluster.address(path)), Ok)?;
        self.addresses.insert(path.into(), address);
        Ok(address)
    }

    /// The next nonce of the address at a path, unless the address cannot take another payment now.
    pub(super) fn place(&mut self, view: &View, path: &str) -> anyhow::Result<Option<Place>> {
        let from = self.address(path)?;
        view.resume();
        let counts = self.counts(view, from)?;
        let unmined = || self.unmined().filter(|slot| slot.place.from.0 == from);
        let may_take_long = |slot: &Slot| slot.gets_funding || slot.signed().next().is_none();
        let nonce = match unmined().find(|slot| slot.is_vacant()) {
            Some(vacant) => vacant.place.nonce,
            None if path != self.config.path && unmined().any(may_take_long) => {
                return Ok(None);
            }
            None => {
                let next = self.outbox.next_nonce(from)?;
                // The outbox never goes back to a lower nonce, so one endpoint must not make it skip any.
                if counts.pooled > next {
                    self.chain.confirm_count(from, counts.pooled)?;
                }
                next.max(counts.pooled)
            }
        };
        let has_room = nonce.saturating_sub(counts.mined) < UNMINED_MAX;
        Ok(has_room.then(|| Place { path: path.into(), from: Text(from), nonce }))
    }

    /// The inner error is the plan for a payment that is not worth a simulation at this address now.
    fn offer(&mut self, view: &View, payment: &Payment, index: u64, path: &str) -> anyhow::Result<Result<Offer, Plan>> {
        let Some(place) = self.place(view, path)? else { return Ok(Err(Plan::Full)) };
        let transfer = payment.transfer;
        let mark = Mark::of(&payment.terms);
        let can_rise = !payment.progress.needs_approval;
        let gets_funding = self.gets_funding(payment);
        let (payer, estimated) =
            if gets_funding { self.stand_in(view, &place, transfer)? } else { (place.from.0, transfer) };
        let estimate = view.estimate(payer, &estimated)?;
        let gas = mark.gas.saturating_add(match estimate {
            Estimate::Gas(gas) if can_rise => gas_limit(&transfer, gas),
            Estimate::Gas(gas) => gas_for_approval(view, payer, &estimated, gas)?,
            Estimate::Reverts(_) | Estimate::Unclear(_) => TYPICAL_GAS,
        });
        let cap = self.price_cap(view, payment, &place, gas)?;
        let fees = mark.apply(if can_rise { view.market.offer(cap) } else { view.market.generous_offer(cap) }, cap);
        let draft =
            view.with_data_fee(Draft { transfer, gas, fees, data_fee: 0 }, self.config.chain_id, place.nonce)?;
        if let Estimate::Unclear(error) = &estimate
            && view.balance(payer, transfer.token)? >= Some(U256::from(estimated.units))
        {
            // Only a missing amount would be certain. The guessed gas must not get the payment refused for its fee.
            anyhow::bail!("{error}; if this lasts, check the endpoint, or cancel the payment");
        }
        let shortage = if gets_funding {
            self.check_fundings(view, payment, &place, &draft)?
        } else {
            self.check_funds(view, payment, &place, &draft)?
        };
        let mut obstacle = match (shortage, estimate) {
            _ if gas > GAS_MAX => {
                let detail = format!(
                    "The payment needs a gas limit of {gas}, and the sender allows {GAS_MAX}. Check the payee and the \
                     token."
                );
                Some(Plan::refuse("GAS_TOO_HIGH", &detail))
            }
            (Some(shortage), _) => Some(shortage),
            (None, Estimate::Unclear(error)) => return Err(error.into()),
            (None, Estimate::Reverts(error)) => {
                let cause = error.message;
                let detail = format!("The gas estimate has failed: {cause}. Remove the cause.");
                Some(Plan::refuse("WOULD_REVERT", &detail))
            }
            (None, Estimate::Gas(_)) => (!view.market.accepts(fees)).then(|| Plan::Wait(Notice::fee_cap())),
        };
        if matches!(obstacle, Some(Plan::End(_))) {
            self.check_not_behind(view, &place)?;
        }
        // An attestation may count as outflow, so none is fetched in vain. A payment that cannot be made from the main
        // address still needs its verdict, which may send it to an approval address.
        let is_decisive = |plan: &mut Plan| payment.progress.needs_approval || matches!(plan, Plan::Wait(_));
        if !self.config.risk_providers.is_empty()
            && let Some(plan) = obstacle.take_if(is_decisive)
        {
            return Ok(Err(plan));
        }
        let prepared = self.runtime.block_on(self.cluster.prepare(&place, &draft, Some((payment, index))))?;
        Ok(Ok(Offer { place, draft, prepared, index, obstacle }))
    }

    /// Fails if the endpoint lacks a final transaction of the address. Its balances and estimates then prove nothing.
    fn check_not_behind(&mut self, view: &View, place: &Place) -> anyhow::Result<()> {
        let from = place.from.0;
        let nonce = self.counts(view, from)?.mined;
        anyhow::ensure!(
            !self.outbox.has_settled_since(from, nonce)?,
            "the endpoint is behind, and lacks nonce {nonce} of {from}; wait for it, or replace it in `rpc`"
        );
        Ok(())
    }

    /// Checks that the address can pay for the draft after all of its transactions that are not mined.
    fn check_funds(
        &self,
        view: &View,
        payment: &Payment,
        place: &Place,
        draft: &Draft,
    ) -> anyhow::Result<Option<Plan>> {
        let from = place.from.0;
        let mut plan = None;
        for token in draft.assets() {
            let Some(balance) = view.balance(from, token)? else {
                let detail = "The token's contract does not exist on this chain. Correct the bundle's assets.toml.";
                return Ok(Some(Plan::refuse("WOULD_REVERT", detail)));
            };
            let cost = draft.cost(token);
            if balance < cost {
                let needed = match token {
                    Some(_) => format!("{} {}", payment.terms.amount, payment.terms.asset),
                    None => format!(
                        "{} of the native coin, including the fee",
                        format_trimmed(cost, NATIVE_DECIMALS.into())
                    ),
                };
                let detail = format!("{from} at {} has less than {needed}. Fund it.", place.path);
                return Ok(Some(Plan::refuse("INSUFFICIENT_FUNDS", &detail)));
            }
            let in_flight = self.unmined().filter(|slot| slot.place.from == place.from).map(|slot| slot.cost(token));
            if balance < in_flight.fold(cost, U256::saturating_add) {
                let detail =
                    format!("Payments that are not mined yet hold the funds of {from}. This one waits for them.");
                plan = Some(Plan::Wait(Notice::new("INSUFFICIENT_FUNDS", detail)));
            }
        }
        Ok(plan)
    }
}
