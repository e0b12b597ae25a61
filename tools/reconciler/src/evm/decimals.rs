//! Compares the decimals of each listed token with its contract. A wrong number would multiply every credit.

use super::Scan;
use super::coins::{COIN_LOGGER, coin_interface};
use super::watch::{COIN, Watch};
use alloy_primitives::{Address, U256};
use anyhow::bail;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tally_chain_rpc::{NoAgreement, evm};

/// A contract is asked again after this time, because it can be deployed or upgraded while it is listed.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(300);

/// What the contracts of the listed tokens have stated.
#[derive(Default)]
pub(super) struct Decimals(RefCell<BTreeMap<Address, Answer>>);

#[derive(Clone, Copy)]
struct Answer {
    /// `None` if the contract has no `decimals()`.
    stated: Option<U256>,
    read_at: Instant,
    /// Whether endpoints have contradicted each other since then.
    is_disputed: bool,
}

impl Decimals {
    /// Whether the credits of an asset must wait.
    pub(super) fn holds(&self, watch: &Watch, asset: Address) -> bool {
        let token = if asset == COIN { coin_interface(watch).unwrap_or(COIN) } else { asset };
        let Some(unit) = watch.tokens.get(&token) else { return false };
        let Some(answer) = self.answer(token) else { return true };
        answer.is_disputed || answer.stated.is_some_and(|stated| stated != U256::from(unit.decimals))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let answers = self.0.borrow();
        let missing = answers.iter().filter(|(token, answer)| answer.stated.is_none() && **token != COIN_LOGGER);
        missing.map(|(token, _)| format!("token {token} has no decimals(); check its entry in assets.toml")).collect()
    }

    fn answer(&self, token: Address) -> Option<Answer> {
        self.0.borrow().get(&token).copied()
    }
}

impl Scan<'_> {
    pub(super) fn check_decimals(&self) {
        self.decimals.0.borrow_mut().retain(|token, _| self.watch.tokens.contains_key(token));
        for (token, unit) in &self.watch.tokens {
            let read = self.read_decimals(*token);
            let detail = match (self.decimals.answer(*token).and_then(|answer| answer.stated), read) {
                (Some(stated), _) if stated != U256::from(unit.decimals) => format!(
                    "contract {token} has {stated} decimals, not {}, so its deposits wait; correct assets.toml",
                    unit.decimals
                ),
                (_, Err(error)) => format!("the decimals of contract {token} cannot be checked: {error}"),
                (_, Ok(())) => continue,
            };
            self.doubts.add(self.store.chain, &format!("decimals of {}", unit.symbol), detail);
        }
    }

    fn read_decimals(&self, token: Address) -> anyhow::Result<()> {
        let known = self.decimals.answer(token);
        if known.is_some_and(|answer| answer.read_at.elapsed() < ANSWER_AGE_MAX) {
            return Ok(());
        }

        let working = self.sources.iter().filter(|source| source.head().is_some());
        let agreed = self.quorum.agree(working.map(|source| (source.name(), evm::decimals(&source.endpoint, token))));
        let mut answers = self.decimals.0.borrow_mut();
        match agreed {
            Ok(stated) => {
                // A node's empty answer must not lift a known mismatch.
                let stated = stated.or(known.and_then(|answer| answer.stated));
                answers.insert(token, Answer { stated, read_at: Instant::now(), is_disputed: false });
                Ok(())
            }
            Err(NoAgreement::Contradiction(one, other)) => {
                answers.entry(token).and_modify(|answer| answer.is_disputed = true);
                bail!("the endpoints `{one}` and `{other}` disagree about them")
            }
            // An endpoint that was not asked already has a doubt.
            Err(NoAgreement::TooFew(mut errors)) => errors.pop().map_or(Ok(()), |error| Err(error.into())),
        }
    }
}
