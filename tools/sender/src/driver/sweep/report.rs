//! What a round has done, and which balances it has left.

use super::deposit_path;
use super::plan::Step;
use super::scope::Deposit;
use crate::cluster::{PROVIDER_FAILED, PROVIDER_PAUSED};
use crate::config::NATIVE_DECIMALS;
use crate::driver::decimals::DECIMALS_MISMATCH;
use crate::outbox::Outbox;
use crate::payment::{Kind, Notice, State};
use serde_json::json;
use std::collections::{BTreeMap, HashSet};
use tally_cli_support::output::CommandOutput;
use tally_client::Exit;
use tally_domain::decimal::format_trimmed;

/// The address has a step in the outbox that cannot proceed now.
pub(super) const STEP_DELAYED: &str = "STEP_DELAYED";

pub(super) const NOT_FINAL: &str = "NOT_FINAL";

/// Coin that has reached its threshold, and is left on purpose.
pub(super) const DUST: &str = "DUST";

const AWAITING_TURN: &str = "AWAITING_TURN";

/// Whether a later round can succeed without a person's attention to the address.
fn may_pass(Notice { reason, .. }: &Notice) -> bool {
    let of_chain = [NOT_FINAL, DUST, "FEE_CAP", "INSUFFICIENT_FUNDS", "PATH_BUSY", STEP_DELAYED];
    let of_cluster = ["VELOCITY_LIMIT", "FROZEN", "BUNDLE_CHANGED", "NODES_UNAVAILABLE", DECIMALS_MISMATCH];
    let of_others = ["RPC_FAILED", "ENDPOINT_BEHIND", "ENDPOINTS_DISAGREE", PROVIDER_FAILED, PROVIDER_PAUSED];
    of_chain.iter().chain(&of_cluster).chain(&of_others).any(|passing| passing == reason)
}

fn line((deposit, notice): &(Deposit, Notice)) -> String {
    format!("{} is not swept ({}): {}", deposit.path, notice.reason, notice.detail).replace(char::is_control, " ")
}

#[derive(Default)]
pub(crate) struct Report {
    pub(super) is_dry_run: bool,
    pub(super) is_cut_short: bool,
    pub(super) addresses: usize,
    pub(super) steps: Vec<Step>,
    pub(super) obstacles: Vec<(Deposit, Notice)>,
    /// How many addresses wait because too many steps are open.
    pub(super) awaiting_turn: u64,
}

impl Report {
    /// The lines for the log, by their subject. A passing cause can concern thousands of addresses, and gets one line.
    pub(super) fn warnings(&self) -> BTreeMap<String, String> {
        let mut lines = BTreeMap::new();
        for obstacle @ (_, notice) in &self.obstacles {
            if may_pass(notice) {
                let advice = "`tally send sweep --dry-run` lists them";
                let summary = || format!("sweeps wait ({}); {advice}. For example, {}", notice.reason, line(obstacle));
                lines.entry(notice.reason.clone()).or_insert_with(summary);
            } else {
                lines.insert(line(obstacle), line(obstacle));
            }
        }
        lines.extend(self.backlog().map(|line| (AWAITING_TURN.to_owned(), line)));
        lines
    }

    fn backlog(&self) -> Option<String> {
        let count = self.awaiting_turn;
        (count > 0).then(|| format!("sweeps wait ({AWAITING_TURN}): {count} addresses are behind the open steps"))
    }

    pub(super) fn addresses_by_reason(&self) -> BTreeMap<String, u64> {
        let distinct: HashSet<_> = self.obstacles.iter().map(|(at, notice)| (at.address, &notice.reason)).collect();
        let mut counts = BTreeMap::from([(AWAITING_TURN.to_owned(), self.awaiting_turn)]);
        for (_, reason) in distinct {
            *counts.entry(reason.clone()).or_default() += 1;
        }
        counts
    }

    pub(crate) fn output(&self, outbox: &Outbox) -> anyhow::Result<CommandOutput> {
        let coins = |wei: u128| format_trimmed(wei, NATIVE_DECIMALS.into());
        let mut lines = Vec::from_iter(self.is_dry_run.then(|| "dry run: nothing was added".to_owned()));
        let mut steps = Vec::new();
        let mut swept = 0;
        let mut charged = Vec::new();
        for step @ Step { payment, max_fee } in &self.steps {
            let terms = &payment.terms;
            let progress = outbox.find(&terms.id)?.filter(|_| !self.is_dry_run).map(|stored| stored.progress);
            let state = progress.as_ref().map(|progress| progress.state);
            swept += usize::from(terms.kind == Kind::Sweep && state.is_none_or(|state| state == State::Paid));
            charged.extend((state != Some(State::Refused)).then_some(step));
            let state = state.map_or("planned".into(), State::name);
            let max_fee = coins(*max_fee);
            lines.push(format!("{} {state}: {} {}, fee at most {max_fee}", terms.id, terms.amount, terms.asset));
            steps.push(json!({
                "id": terms.id, "kind": terms.kind, "asset": terms.asset, "amount": terms.amount, "max_fee": max_fee,
                "path": deposit_path(terms),
                "state": state, "transaction": progress.and_then(|progress| progress.transaction),
            }));
        }
        let list = |is_listed: fn(&Notice) -> bool| {
            let obstacles = self.obstacles.iter().filter(|(_, notice)| is_listed(notice));
            Vec::from_iter(obstacles.map(|(Deposit { path, address }, Notice { reason, detail })| {
                json!({ "path": path, "address": address.to_string(), "reason": reason, "detail": detail })
            }))
        };
        let dust = list(|notice| notice.reason == DUST);
        let waiting = list(|notice| may_pass(notice) && notice.reason != DUST);
        let failed = list(|notice| !may_pass(notice));
        let max_fees = coins(charged.iter().map(|step| step.max_fee).fold(0, u128::saturating_add));
        let gas = charged.iter().filter(|step| step.payment.terms.kind == Kind::Gas);
        let gas = coins(gas.map(|step| step.payment.transfer.units).fold(0, u128::saturating_add));
        let verb = if self.is_dry_run { "to sweep" } else { "swept" };
        let counts = format!("{swept} {verb}, {} waiting, {} failed", waiting.len(), failed.len());
        lines.extend(self.obstacles.iter().map(line).chain(self.backlog()));
        lines.push(format!("{} addresses read: {counts}", self.addresses));
        lines.push(format!("in the native coin, fees are at most {max_fees}, and gas funding is {gas}"));
        if self.is_dry_run && swept > 1 {
            lines.push("Each step was checked alone. Together they may exceed a limit or the funds for gas.".into());
        }
        lines.extend(self.is_cut_short.then(|| "The round is not over. Repeat this command.".into()));
        let unless_failed = if waiting.is_empty() && !self.is_cut_short { Exit::Done } else { Exit::Unavailable };
        let exit = if failed.is_empty() { unless_failed } else { Exit::Other };
        let document = json!({
            "dry_run": self.is_dry_run, "addresses": self.addresses, "max_fees": max_fees, "gas_funding": gas,
            "steps": steps, "waiting": waiting, "failed": failed, "cut_short": self.is_cut_short,
            "dust": dust, "awaiting_turn": self.awaiting_turn,
        });
        Ok(CommandOutput::with_exit(exit, lines.join("\n"), document))
    }
}
