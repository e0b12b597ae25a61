//! Warnings for an approver about a request's payees. They come from a single node and are not part of the signed text.
//!
//! A lookalike address may indicate address poisoning. The `likeness` column holds the first and last characters of an
//! address, so that lookalike addresses have the same value.

use crate::error::ActivityError;
use crate::index::Index;
use crate::search::Entry;
use rusqlite::params;
use serde::Serialize;
use std::collections::BTreeSet;
use tally_policy::{Bundle, lookalike_key};

/// Maximum number of payees in each list. In the first run of a payroll, every payee is new.
const NAMED_MAX: usize = 100;

/// The payees that deserve an approver's attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct PayeeWarnings {
    /// Number of new payees, to which this key has never signed a payment.
    pub first_count: usize,
    /// The new payees, up to `NAMED_MAX`.
    pub first: Vec<String>,
    /// Pairs of a payee and a lookalike address with the same start and end. The lookalike is on a list or has been
    /// paid by this key.
    pub alike: Vec<(String, String)>,
}

impl Index {
    /// Finds the request's payees that are new to its key, or whose address resembles a known one.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn warnings(&self, entry: &Entry, bundle: &Bundle) -> Result<PayeeWarnings, ActivityError> {
        let mut query = self
            .connection
            .prepare_cached("SELECT DISTINCT address, likeness FROM payment WHERE seq = ?1 AND flow = 'out'")?;
        let payees: Vec<(String, String)> =
            query.query_map([entry.place], |row| row.try_into())?.collect::<Result<_, _>>()?;
        let listed_lookalikes =
            bundle.listed_lookalikes(&payees.iter().map(|(_, likeness)| likeness.clone()).collect::<BTreeSet<_>>());
        let listed_lookalikes: BTreeSet<_> = listed_lookalikes
            .into_iter()
            .filter_map(|payee| Some((lookalike_key(&payee.address)?, payee.address)))
            .collect();
        let mut query = self
            .connection
            .prepare_cached("SELECT address FROM paid WHERE tenant = ?1 AND key = ?2 AND likeness = ?3")?;
        let mut warnings = PayeeWarnings::default();
        for (address, likeness) in payees {
            let paid_addresses = query.query_map(params![entry.tenant, entry.key, likeness], |row| row.get(0))?;
            let paid_addresses: Vec<String> = paid_addresses.collect::<Result<_, _>>()?;
            let on_lists = listed_lookalikes
                .range((likeness.clone(), String::new())..)
                .take_while(|(other, _)| *other == likeness);
            let lookalike = on_lists
                .map(|(_, other)| other)
                .chain(&paid_addresses)
                .find(|other| !likeness.is_empty() && **other != address);
            warnings.alike.extend(
                lookalike
                    .filter(|_| warnings.alike.len() < NAMED_MAX)
                    .map(|lookalike| (address.clone(), lookalike.clone())),
            );
            if !paid_addresses.contains(&address) {
                warnings.first_count += 1;
                warnings.first.extend((warnings.first.len() < NAMED_MAX).then_some(address));
            }
        }
        Ok(warnings)
    }
}
