//! Reports increases of customers' balances that no transaction explains.
//!
//! The ID of such an increase depends on the block at which it was read. Whenever the same funds may have been read
//! before, its cause is therefore `possible_repeat`.

use super::Scan;
use super::flows::Account;
use super::store::{Int, Store, json};
use super::watch::COIN;
use crate::deposits::{self, Cause, Deposit};
use crate::model::{Finding, FindingKind};
use crate::state;
use alloy_primitives::U256;
use rusqlite::params;
use serde::{Deserialize, Serialize};
use tally_settlement::evm::text;

/// What an account has gained after the block `since`, beyond its flows.
#[derive(Serialize, Deserialize)]
pub(super) struct Surplus {
    pub(super) account: Account,
    pub(super) since: u64,
    pub(super) block: u64,
    #[serde(with = "text")]
    pub(super) units: U256,
    pub(super) origin: Origin,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Origin {
    /// It has arrived since this state file first read the balance.
    New,
    /// It may be older, so another state file or an earlier book may have reported it.
    MaybeReported,
    /// It may even have been there at the starting block, whose state is gone.
    MaybeOpening,
}

impl Store<'_> {
    pub(super) fn put_surplus(self, surplus: &Surplus) -> anyhow::Result<()> {
        let Account { asset, address } = surplus.account;
        let row = params![asset.as_slice(), address.as_slice(), Int(surplus.block), serde_json::to_string(surplus)?];
        self.run("INSERT OR REPLACE INTO evm_surpluses VALUES (?1, ?2, ?3, ?4, ?5)", row).map(drop)
    }

    /// How many increases without an event may have arrived in a final block, unless there are none.
    pub(super) fn unreported_increases(self) -> anyhow::Result<Option<u64>> {
        let query = "SELECT nullif(count(*), 0) FROM evm_surpluses WHERE chain = ?1 AND body ->> 'since' < ?2";
        Ok(self.value(query, params![Int(self.final_block()?)])?.map(|Int(count)| count))
    }

    /// Funds that have arrived up to this block may have been reported without their transaction.
    pub(super) fn reviewed_up_to(self, account: Account) -> anyhow::Result<u64> {
        Ok(self.mark(&increase_mark(account))?.unwrap_or_default())
    }

    pub(super) fn set_reviewed_up_to(self, account: Account, block: u64) -> anyhow::Result<()> {
        self.set_mark(&increase_mark(account), self.reviewed_up_to(account)?.max(block))
    }
}

impl Scan<'_> {
    /// Earlier arrivals go first, because they would otherwise look like repeats of the increase.
    pub(super) fn report_increases(&self, final_block: u64) -> anyhow::Result<()> {
        let query = "SELECT body FROM evm_surpluses s WHERE chain = ?1 AND block <= ?2 AND NOT EXISTS (
                         SELECT 1 FROM evm_arrivals
                         WHERE chain = ?1 AND asset = s.asset AND address = s.address AND block <= s.block)
                     ORDER BY block";
        let mut due = self.store.rows(query, params![Int(final_block)], |row| json::<Surplus>(row, "body"))?;
        due.retain(|surplus| !self.is_held(surplus.account.asset));
        if !due.is_empty() {
            self.store.count_report()?;
        }

        for surplus in due {
            self.report_increase(&surplus)?;
            self.store.change_account("DELETE FROM evm_surpluses", surplus.account, "=", surplus.block)?;
        }
        Ok(())
    }

    fn report_increase(&self, surplus: &Surplus) -> anyhow::Result<()> {
        let Surplus { account, since, block, units, origin } = *surplus;
        let Some(increase) = self.increase(account, units, block)? else { return Ok(()) };
        if origin == Origin::MaybeOpening {
            state::record_finding(self.store.db, &unknown_opening(&increase, since))?;
        }

        // After a reading that was wrongly low, funds that have been credited seem to arrive again.
        let was_short = self.store.is_short(account, 0..=block)?;
        let is_new = origin == Origin::New && !was_short && self.store.reviewed_up_to(account)? <= since;
        let cause = if is_new { Cause::UnexplainedIncrease } else { Cause::PossibleRepeat };
        self.store.set_reviewed_up_to(account, block)?;
        deposits::review(self.store.db, &increase, cause)
    }
}

/// One finding covers all addresses of a key and an asset.
fn unknown_opening(increase: &Deposit, start: u64) -> Finding {
    let Deposit { key, chain, asset, .. } = increase;
    Finding {
        kind: FindingKind::UncertainDeposits,
        subject: format!("{chain} {key} opening {asset} {start}"),
        keys: vec![key.clone()],
        chain: chain.clone(),
        transaction: String::new(),
        detail: format!(
            "customers have received {asset} that no transaction explains, and without the state of the starting \
             block {start} it is unknown whether that was before or after it; decide the reviews with the cause \
             possible_repeat, and then accept this finding"
        ),
    }
}

fn increase_mark(Account { asset, address }: Account) -> String {
    let contract = if asset == COIN { String::new() } else { asset.to_string() };
    format!("increase {address} {contract}")
}
