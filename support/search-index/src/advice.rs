//! Warnings for an approver about the parties that gain from a request: its payees and its spenders. They come from a
//! single node and are not part of the signed text.
//!
//! A lookalike address may indicate address poisoning. The `likeness` column holds the first and last characters of an
//! address, so that lookalike addresses have the same value.
//!
//! `gain` has the number and the sum of the payments that count (`ledger.rs`), for each key, payee and asset. Its rows
//! with an empty asset count the other ways to gain, such as allowances, and have no sum.

use crate::amount::{Sum, is_positive};
use crate::error::ActivityError;
use crate::index::Index;
use crate::ledger::Spend;
use crate::particulars::Flow;
use crate::search::Entry;
use crate::totals::{Paid, Sign};
use rusqlite::{Connection, OptionalExtension as _, params};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tally_policy::{Bundle, lookalike_key};

/// Maximum number of payees in each list. In the first run of a payroll, every payee is new.
const NAMED_MAX: usize = 100;

/// The parties that deserve an approver's attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct PayeeWarnings {
    /// Number of new parties: payees that this key has not paid, and spenders that have gained nothing from it.
    pub first_count: usize,
    /// The new parties, up to `NAMED_MAX`.
    pub first: Vec<String>,
    /// Pairs of a party and a lookalike address with the same start and end. The lookalike is on a list, or in a request
    /// that this key has signed.
    pub alike: Vec<(String, String)>,
    /// What the key has paid the other parties, up to `NAMED_MAX` entries.
    pub paid: Vec<PaidBefore>,
}

/// A key's earlier payments of one asset to one payee, without empty, failed and replaced ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PaidBefore {
    /// The payee.
    pub address: String,
    /// The asset's symbol.
    pub asset: String,
    pub count: i64,
    /// Their exact sum.
    pub amount: String,
}

/// An address that gains from a request.
struct Party {
    address: String,
    likeness: String,
    is_payee: bool,
}

/// Keeps every address of a signed request for the lookalike check, even if nothing was paid to it.
pub(crate) fn remember_addresses(c: &Connection, seq: i64) -> rusqlite::Result<()> {
    let sql = "INSERT OR IGNORE INTO paid
               SELECT tenant, key, likeness, address FROM request JOIN payment USING (seq) WHERE seq = ?1";
    c.prepare_cached(sql)?.execute([seq]).map(|_| ())
}

/// Adds a request to what its parties have gained, or takes it out.
pub(crate) fn count_gains(c: &Connection, spend: &Spend, sign: Sign) -> Result<(), ActivityError> {
    let Spend { seq, tenant, key, .. } = spend;
    let mut movements = c.prepare_cached("SELECT flow, address, asset, amount FROM payment WHERE seq = ?1")?;
    let mut read =
        c.prepare_cached("SELECT count, amount FROM gain WHERE (tenant, key, address, asset) = (?1, ?2, ?3, ?4)")?;
    let mut write = c.prepare_cached("INSERT OR REPLACE INTO gain VALUES (?1, ?2, ?3, ?4, ?5, ?6)")?;

    for movement in movements.query_map([seq], |row| <(Flow, String, String, String)>::try_from(row))? {
        let (flow, address, asset, amount) = movement?;
        if flow == Flow::Internal || is_empty(&amount) {
            continue;
        }
        let (asset, amount) = if flow.is_payment() { (asset, Sum::of(&[amount])?) } else { Default::default() };
        let old = read.query_one([tenant, key, &address, &asset], Paid::read).optional()?;
        let mut gain = old.unwrap_or_default();
        gain.apply(sign, Paid { count: 1, amount });
        write.execute(params![tenant, key, address, asset, gain.count, gain.amount])?;
    }
    Ok(())
}

/// An unlimited allowance has no amount, and is not empty.
fn is_empty(amount: &str) -> bool {
    !amount.is_empty() && !is_positive(amount)
}

impl Index {
    /// Finds the request's parties that are new to its key, or whose address resembles a known one.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn warnings(&self, entry: &Entry, bundle: &Bundle) -> Result<PayeeWarnings, ActivityError> {
        let parties = self.parties(entry)?;
        let mut listed = BTreeMap::<_, Vec<_>>::new();
        for payee in bundle.listed_lookalikes(&parties.iter().map(|party| party.likeness.clone()).collect()) {
            listed.entry(lookalike_key(&payee.address).unwrap_or_default()).or_default().push(payee.address);
        }

        let mut signed_lookalike = self.connection.prepare_cached(
            "SELECT address FROM paid WHERE (tenant, key, likeness) = (?1, ?2, ?3) AND address <> ?4 LIMIT 1",
        )?;
        let mut warnings = PayeeWarnings::default();
        for Party { address, likeness, is_payee } in parties {
            let on_a_list = listed.get(&likeness).into_iter().flatten().find(|other| **other != address).cloned();
            let signed = signed_lookalike.query_one([&entry.tenant, &entry.key, &likeness, &address], |row| row.get(0));
            let lookalike = on_a_list.or(signed.optional()?).filter(|_| !likeness.is_empty());
            warnings.alike.extend(lookalike.map(|lookalike| (address.clone(), lookalike)));

            // An allowance, however small, must not make a payee look as if it had been paid.
            let mut gains = self.gains(entry, &address)?;
            gains.retain(|gain| !is_payee || !gain.asset.is_empty());
            warnings.first.extend(gains.is_empty().then_some(address));
            warnings.paid.extend(gains.into_iter().filter(|gain| !gain.asset.is_empty()));
        }

        warnings.first_count = warnings.first.len();
        warnings.first.truncate(NAMED_MAX);
        warnings.alike.truncate(NAMED_MAX);
        warnings.paid.truncate(NAMED_MAX);
        Ok(warnings)
    }

    /// Each party, once. Revoking an allowance gives its spender nothing.
    fn parties(&self, entry: &Entry) -> Result<Vec<Party>, ActivityError> {
        let mut query =
            self.connection.prepare_cached("SELECT flow, amount, address, likeness FROM payment WHERE seq = ?1")?;
        let rows = query.query_map([entry.place], |row| <(Flow, String, String, String)>::try_from(row))?;
        let mut movements: Vec<_> = rows.collect::<Result<_, _>>()?;
        // A party that is both a payee and a spender counts as a payee.
        movements.sort_by_key(|(flow, ..)| !flow.is_payment());

        let mut seen = BTreeSet::new();
        let mut parties = Vec::new();
        for (flow, amount, address, likeness) in movements {
            let gains = flow.is_payment() || flow != Flow::Internal && !is_empty(&amount);
            if gains && seen.insert(address.clone()) {
                parties.push(Party { address, likeness, is_payee: flow.is_payment() });
            }
        }
        Ok(parties)
    }

    fn gains(&self, entry: &Entry, address: &str) -> rusqlite::Result<Vec<PaidBefore>> {
        let mut query = self.connection.prepare_cached(
            "SELECT count, amount, asset FROM gain WHERE (tenant, key, address) = (?1, ?2, ?3) AND count > 0",
        )?;
        let gain = |row: &rusqlite::Row<'_>| {
            let Paid { count, amount } = Paid::read(row)?;
            Ok(PaidBefore { address: address.into(), asset: row.get(2)?, count, amount: amount.text() })
        };
        query.query_map([entry.tenant.as_str(), entry.key.as_str(), address], gain)?.collect()
    }
}
