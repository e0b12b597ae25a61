//! Decides what the endpoints of a chain have said together.
//!
//! An endpoint that is silent or behind is left out. One that contradicts the others is never outvoted, because nothing
//! shows which of them is wrong.

use crate::config::ConfigError;

/// With fewer, one operator could make up a deposit or a payment.
const NEEDED_MIN: usize = 2;

/// How many endpoints must give an answer before it counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quorum {
    needed: usize,
}

/// Why no answer counts.
#[derive(Debug, PartialEq, Eq)]
pub enum NoAgreement<E> {
    /// Too few endpoints have answered. These are the reasons of the others that were asked.
    TooFew(Vec<E>),
    /// The endpoints with these names have given different answers.
    Contradiction(String, String),
}

impl Quorum {
    /// Checks the setting `quorum`. Without it, every endpoint is needed.
    pub fn new(setting: Option<usize>, endpoints: usize) -> Result<Self, ConfigError> {
        let Some(needed) = setting else { return Ok(Self { needed: endpoints }) };
        if needed < NEEDED_MIN || needed <= endpoints / 2 || needed > endpoints {
            return Err(ConfigError(format!(
                "`quorum` is {needed}, but it must be at least {NEEDED_MIN}, more than half of the {endpoints} in \
                 `rpc`, and at most all of them"
            )));
        }
        Ok(Self { needed })
    }

    /// Whether this many endpoints are enough.
    pub fn is_met(self, endpoints: usize) -> bool {
        endpoints >= self.needed
    }

    /// The highest value, such as a block number, that enough endpoints have reached.
    pub fn reached<T: Ord>(self, values: impl IntoIterator<Item = T>) -> Option<T> {
        let mut values: Vec<_> = values.into_iter().collect();
        values.sort();
        values.into_iter().nth_back(self.needed.checked_sub(1)?)
    }

    /// The answer that enough endpoints give, and none contradicts. Each item has an endpoint's name.
    pub fn agree<'a, T: PartialEq, E>(
        self,
        answers: impl IntoIterator<Item = (&'a str, Result<T, E>)>,
    ) -> Result<T, NoAgreement<E>> {
        let mut given = Vec::new();
        let mut reasons = Vec::new();
        for (name, answer) in answers {
            match answer {
                Ok(value) => given.push((name, value)),
                Err(reason) => reasons.push(reason),
            }
        }

        let is_met = self.is_met(given.len());
        let mut given = given.into_iter();
        let Some((name, value)) = given.next() else { return Err(NoAgreement::TooFew(reasons)) };
        match given.find(|(_, other)| *other != value) {
            Some((other, _)) => Err(NoAgreement::Contradiction(name.into(), other.into())),
            None if is_met => Ok(value),
            None => Err(NoAgreement::TooFew(reasons)),
        }
    }
}
