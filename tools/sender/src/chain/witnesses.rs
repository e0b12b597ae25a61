//! Puts one question to all endpoints. A *witness* is an endpoint that has stated its head and its final block.

use super::outages::Outages;
use crate::payment::Notice;
use tally_chain_rpc::{Endpoint, Head, HeadError, NoAgreement, Quorum, RpcError};
use tally_cli_support::clock::now;
use tally_cli_support::output::error_chain;

/// Endpoints that stall together show no lag. Ethereum makes 50 blocks in this time.
const HEAD_AGE_MAX_MS: u64 = 10 * 60 * 1000;

#[derive(Clone)]
pub(super) struct Witness<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) head: Head,
    pub(super) final_block: u64,
}

/// Every endpoint by name, at one reading of the heads.
pub(super) struct Witnesses<'a> {
    pub(super) quorum: Quorum,
    pub(super) all: Vec<(&'a str, Result<Witness<'a>, HeadError>)>,
    pub(super) outages: &'a Outages,
}

/// Why an endpoint has no answer.
pub(super) enum Absence {
    /// It works, and needs a little longer.
    NotYet,
    Fault(Notice),
}

/// An endpoint's name, with what it has said.
type Answer<'a, T> = (&'a str, Result<T, Absence>);

/// What one endpoint says about a balance.
pub(super) struct Reading<T> {
    /// The balance in the final block, unless the endpoint has discarded that state.
    pub(super) exact: Option<T>,
    pub(super) spendable: T,
}

impl<'a> Witnesses<'a> {
    pub(super) fn present(&self) -> impl Iterator<Item = &Witness<'a>> {
        self.all.iter().filter_map(|(_, witness)| witness.as_ref().ok())
    }

    /// The highest block that enough endpoints call final.
    pub(super) fn final_block(&self) -> Option<u64> {
        self.quorum.reached(self.present().map(|witness| witness.final_block))
    }

    /// `question` returns `None` for a witness that cannot tell yet.
    pub(super) fn ask<T>(
        &self,
        mut question: impl FnMut(&Witness<'a>) -> anyhow::Result<Option<T>>,
    ) -> Vec<Answer<'a, T>> {
        let failed = |error: anyhow::Error| Absence::Fault(Notice::new("RPC_FAILED", error_chain(&error)));
        let note = |error: &anyhow::Error| error.downcast_ref::<RpcError>().map_or((), |e| self.outages.note(e));
        let mut answer = |witness: &Result<Witness<'a>, HeadError>| -> Result<T, Absence> {
            let witness = witness.as_ref().map_err(|error| failed(error.clone().into()))?;
            question(witness).inspect_err(note).map_err(failed)?.ok_or_else(|| witness.absence())
        };
        self.all.iter().map(|(name, witness)| (*name, answer(witness))).collect()
    }

    /// Which endpoints answer and keep up. It makes no call.
    pub(super) fn health(&self) -> Vec<Answer<'a, ()>> {
        self.ask(|witness| Ok(matches!(witness.absence(), Absence::NotYet).then_some(())))
    }

    /// Turns the lack of a final value into an error, if the endpoints are why it is not final.
    pub(super) fn explain<T>(&self, value: Option<T>) -> Result<Option<T>, Notice> {
        if value.is_none() {
            agree(self.quorum, "their heads", self.health())?;
        }
        Ok(value)
    }

    /// Reads a balance at each endpoint that has the final block, and returns the lowest spendable amount.
    pub(super) fn lowest<T: Ord + Copy>(
        &self,
        mut read: impl FnMut(&Witness, u64) -> anyhow::Result<Reading<T>>,
    ) -> Result<Option<T>, Notice> {
        let subject = "a final balance";
        let final_block = self.final_block();
        let answers = self.ask(|witness| {
            let block = final_block.filter(|block| *block <= witness.head.latest.number);
            block.map(|block| read(witness, block)).transpose()
        });

        // Only exact balances can contradict each other, but every reading counts towards the quorum.
        let readings = || answers.iter().filter_map(|(name, answer)| Some((*name, answer.as_ref().ok()?)));
        let exact = readings().map(|(name, reading)| (name, reading.exact.ok_or(Absence::NotYet)));
        agree(self.quorum, subject, exact.collect())?;

        let lowest = readings().map(|(_, reading)| reading.spendable).min();
        let votes = answers.into_iter().map(|(name, answer)| (name, answer.map(drop)));
        Ok(agree(self.quorum, subject, votes.collect())?.and(lowest))
    }
}

impl Witness<'_> {
    fn absence(&self) -> Absence {
        let fault = match self.head.lag {
            Some(_) => "lags behind the others",
            None if self.head.latest.time.plus(HEAD_AGE_MAX_MS) < now() => "has no recent block",
            None => return Absence::NotYet,
        };
        // With block numbers, the text would be stored and logged again in each pass.
        let detail = format!("endpoint `{}` {fault}; check its node", self.endpoint.name());
        Absence::Fault(Notice::new("ENDPOINT_BEHIND", detail))
    }
}

/// The answer that counts. It is `None` if waiting is enough, and an error if an endpoint needs attention first.
pub(super) fn agree<T: PartialEq>(quorum: Quorum, subject: &str, answers: Vec<Answer<T>>) -> Result<Option<T>, Notice> {
    let working = answers.iter().filter(|(_, answer)| !matches!(answer, Err(Absence::Fault(_)))).count();
    match quorum.agree(answers) {
        Ok(answer) => Ok(Some(answer)),
        Err(NoAgreement::Contradiction(one, other)) => Err(disagreement(&one, &other, subject)),
        Err(NoAgreement::TooFew(_)) if quorum.is_met(working) => Ok(None),
        Err(NoAgreement::TooFew(absences)) => {
            let fault = absences.into_iter().find(|absence| matches!(absence, Absence::Fault(_)));
            let Some(Absence::Fault(cause)) = fault else { return Ok(None) };
            let detail = format!("finality waits until every endpoint that it needs works: {cause}");
            Err(Notice { detail, ..cause })
        }
    }
}

pub(super) fn disagreement(one: &str, other: &str, subject: &str) -> Notice {
    let detail = format!("endpoints {one} and {other} disagree about {subject}; remove the faulty one from `rpc`");
    Notice::new("ENDPOINTS_DISAGREE", detail)
}
