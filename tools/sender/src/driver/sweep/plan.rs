//! Plans the steps that empty one deposit address. It changes nothing.

use super::report::{DUST, NOT_FINAL};
use super::scope::{Deposit, Scope};
use crate::assets::{Asset, active_bundle};
use crate::chain::{Estimate, Sightings, View};
use crate::cluster::Verdict;
use crate::driver::{Driver, Plan, waiting_notice};
use crate::fees::{GAS_MAX, gas_limit};
use crate::mark::Mark;
use crate::payment::{Kind, Notice, Payment, State, Terms, Transfer};
use crate::slot::{Draft, Place};
use crate::text::Text;
use anyhow::Context as _;
use tally_domain::decimal::format_trimmed;

/// The coin that is provided for a sweep, as a percentage of its first offer. It allows four raises of the fee.
const RESERVE_PERCENT: u128 = 150;

/// The coin is swept only if it is worth this many times its reserve for the fee.
const COIN_WORTH_FACTOR: u128 = 10;

pub(super) struct Step {
    pub(super) payment: Payment,
    pub(super) max_fee: u128,
}

/// Its methods add to `steps`, and fail with the reason why a balance must stay.
pub(super) struct Planner<'a, 'd> {
    pub(super) driver: &'a mut Driver<'d>,
    pub(super) scope: &'a Scope,
    pub(super) sightings: &'a mut Sightings,
    pub(super) steps: Vec<Step>,
    /// The reasons that concern only one asset.
    pub(super) obstacles: Vec<Notice>,
}

/// The address as it will be after the steps so far.
struct Account {
    place: Place,
    coin: u128,
    /// The part of `coin` that is not swept, because it is gas.
    gas: u128,
}

/// The ID names no asset, so that each nonce is funded once, whichever tokens arrive.
fn id(kind: &str, path: &str, nonce: u64) -> String {
    format!("{kind}:{}:{nonce}", path.replace('/', "."))
}

fn stays(reason: &str, detail: impl Into<String>) -> anyhow::Result<()> {
    Err(Notice::new(reason, detail).into())
}

impl Planner<'_, '_> {
    pub(super) fn address(&mut self, Deposit { path, address }: &Deposit) -> anyhow::Result<()> {
        if self.driver.runtime.block_on(active_bundle(&self.driver.cluster.client))? != self.scope.digest {
            return stays("BUNDLE_CHANGED", "Another bundle has become active. The next round uses it.");
        }
        let chain = self.driver.chain.clone();
        let view = chain.view()?;
        let nonce = view.counts(*address)?.pooled.max(self.driver.outbox.next_nonce(*address)?);
        // A failure holds its token, or else the address, until a person has sent a transaction from there.
        let mut held = Vec::new();
        for tried in (0..=nonce).rev() {
            match self.driver.outbox.find(&id("sweep", path, tried))? {
                Some(Payment { terms, transfer, progress, .. })
                    if matches!(progress.state, State::Failed | State::Unknown | State::Cancelled)
                        && (tried == nonce || progress.place.is_some()) =>
                {
                    let advice = "and then sweep the address once with `tally send pay --from-path`";
                    let detail = format!("Check `tally send status {}`, {advice}.", terms.id);
                    let is_rejected = |cause: Notice| matches!(cause.reason.as_str(), "REVERTED" | "NO_TRANSFER");
                    if tried == nonce || transfer.token.is_none() || !progress.notice.is_some_and(is_rejected) {
                        return stays("SWEEP_FAILED", detail);
                    }
                    self.obstacles.push(Notice::new("SWEEP_FAILED", format!("{}: {detail}", terms.asset)));
                    held.push(transfer.token);
                }
                Some(sweep) if sweep.progress.state == State::Paid => (),
                _ if tried == nonce => (),
                _ => break,
            }
        }

        let place = Place { path: path.clone(), from: Text(*address), nonce };
        let coin = view.balance(*address, None)?.unwrap_or_default().saturating_to();
        let was_funded = nonce > 0 || self.driver.outbox.find(&id("gas", path, nonce))?.is_some();
        let may_be_leftover = was_funded && coin <= self.scope.config.max_fee;
        let mut account = Account { place: place.clone(), coin, gas: if may_be_leftover { coin } else { 0 } };
        for (asset, threshold) in &self.scope.thresholds {
            if held.contains(&asset.token) {
                account.gas = self.scope.config.max_fee;
                continue;
            }
            // Such a token follows soon, and the gas that would be kept for it would stay for good.
            if asset.token.is_none() && self.obstacles.iter().any(|notice| notice.reason == NOT_FINAL) {
                continue;
            }
            view.resume();
            if let Err(error) = self.sweep(&view, &place, &mut account, asset, *threshold) {
                let Notice { reason, detail } = waiting_notice(error)?;
                self.obstacles.push(Notice { reason, detail: format!("{}: {detail}", asset.symbol) });
                account.gas = self.scope.config.max_fee;
            }
        }
        Ok(())
    }

    fn sweep(
        &mut self,
        view: &View,
        now: &Place,
        account: &mut Account,
        asset: &Asset,
        threshold: u128,
    ) -> anyhow::Result<()> {
        let config = &self.scope.config;
        let units: u128 = view.balance(now.from.0, asset.token)?.unwrap_or_default().saturating_to();
        if units > 0
            && let Some(notice) = self.driver.asset_mismatch(view, asset)?
        {
            return Err(notice.into());
        }
        if units < threshold {
            return Ok(());
        }
        let available = if asset.token.is_none() { account.coin.min(units).saturating_sub(account.gas) } else { units };
        if available < threshold {
            return stays(DUST, "The balance stays as gas for tokens.");
        }

        let mut terms = Terms {
            id: id("sweep", &now.path, account.place.nonce),
            kind: Kind::Sweep,
            asset: asset.symbol.clone(),
            from_path: Some(now.path.clone()),
            to_path: Some(config.sweep()?.to.clone()),
            to: Text(self.driver.address(&config.sweep()?.to)?),
            max_gas_price: Some(config.sweep()?.max_gas_price),
            ..Terms::default()
        };
        let transfer = Transfer { token: asset.token, units, to: terms.to };
        let gas = match view.estimate(now.from.0, &transfer)? {
            Estimate::Gas(gas) => gas_limit(&transfer, gas).saturating_add(Mark::of(&terms).gas),
            Estimate::Reverts(error) => return stays("WOULD_REVERT", error.message),
            Estimate::Unclear(error) => return Err(error.into()),
        };
        if gas > GAS_MAX || view.returns_false(now.from.0, &transfer)? {
            return stays("WOULD_REVERT", "the transfer returns false, or needs too much gas");
        }
        let cap = terms.price_cap(config.max_fee, gas);
        let draft = Draft { transfer, gas, fees: view.market.offer(cap), data_fee: 0 };
        let mut draft = view.with_data_fee(draft, config.chain_id, account.place.nonce)?;
        let price = cap.min(draft.fees.max.saturating_mul(RESERVE_PERCENT) / 100);
        let reserve = (price * u128::from(gas)).saturating_add(draft.data_fee.saturating_mul(RESERVE_PERCENT) / 100);
        let kept = if asset.token.is_none() { reserve } else { 0 };
        let minimum = threshold.max(kept.saturating_mul(COIN_WORTH_FACTOR));
        if available < minimum {
            return stays(DUST, "The balance is not worth its fee.");
        }
        if !view.market.accepts(draft.fees) {
            return stays("FEE_CAP", "Fees are above `max_gas_price` or `max_fee`.");
        }
        let token = asset.token.map(|token| token.0);
        let Some(units) = view.final_units(now, token, minimum, self.sightings)? else {
            return stays(NOT_FINAL, "Too few endpoints show the balance as final yet.");
        };
        draft.transfer.units = units.min(available) - kept;
        terms.amount = format_trimmed(draft.transfer.units, asset.decimals.into());
        let payment = Payment::unsaved(terms, draft.transfer);
        let simulation = self.driver.cluster.prepare(&account.place, &draft, Some((&payment, 0)));
        match self.driver.runtime.block_on(simulation)?.verdict {
            Verdict::Permit => (),
            Verdict::NeedsApproval => return stays("APPROVALS_REQUIRED", "Permit sweeps without approval."),
            Verdict::OverLimit(_, notice) | Verdict::Deny(notice) | Verdict::Wait(notice) => return Err(notice.into()),
        }
        let affordable = account.coin.checked_sub(draft.data_fee).and_then(|coin| coin.checked_div(gas.into()));
        // A signed sweep gets no gas, so one that can only just pay the present price would be stuck after any rise.
        if affordable.is_none_or(|price| price < draft.fees.max) {
            match self.fund(view, account, reserve.saturating_sub(account.coin)) {
                Ok(()) => account.coin = reserve,
                Err(_) if affordable.is_some_and(|price| view.market.accepts(draft.fees.capped(price))) => (),
                Err(error) => return Err(error),
            }
        }
        let max_fee = draft.max_fee().saturating_add(draft.data_fee).min(account.coin);
        account.coin -= max_fee;
        account.place.nonce += 1;
        self.steps.push(Step { payment, max_fee });
        Ok(())
    }

    fn fund(&mut self, view: &View, Account { place, coin, .. }: &Account, units: u128) -> anyhow::Result<()> {
        let id = id("gas", &place.path, place.nonce);
        let earlier = self.driver.outbox.find(&id)?;
        if let Some(earlier) = earlier.as_ref().filter(|gas| gas.progress.state != State::Refused) {
            if !earlier.progress.state.is_final() || *coin >= earlier.transfer.units {
                return stays("FEE_CAP", "The sweep costs more than was funded. Wait for lower fees, or add gas.");
            }
            return stays("ALREADY_FUNDED", format!("The gas of {id} is not there. Find out why before you add any."));
        }
        if view.has_code(place.from.0)? {
            return stays("ADDRESS_HAS_CODE", "Its code (EIP-7702) could take the gas. Find out who has delegated it.");
        }
        let terms = Terms {
            id,
            kind: Kind::Gas,
            asset: self.scope.coin.symbol.clone(),
            amount: format_trimmed(units, self.scope.coin.decimals.into()),
            from_path: Some(self.scope.config.path.clone()),
            to_path: Some(place.path.clone()),
            to: place.from,
            max_gas_price: Some(self.scope.config.sweep()?.max_gas_price),
            ..Terms::default()
        };
        let mut payment = Payment::unsaved(terms, Transfer { token: None, units, to: place.from });
        // The requests of a refused attempt are this outbox's own.
        payment.progress.intents = earlier.map(|gas| gas.progress.intents).unwrap_or_default();
        self.driver.counts.clear();
        let draft = match self.driver.preview(&mut payment)? {
            Plan::Send(offer) => offer.draft,
            Plan::Full => return stays("PATH_BUSY", "The address that pays the gas has too many pending payments."),
            Plan::Wait(notice) => return Err(notice.into()),
            Plan::End(ending) => return Err(ending.notice.context("the gas payment has ended")?.into()),
        };
        self.steps.push(Step { payment, max_fee: draft.max_fee().saturating_add(draft.data_fee) });
        Ok(())
    }
}
