//! Checks key retirement and destruction. A vote needs a permit and approvals, each stage needs a quorum certificate,
//! and nothing may be signed after retirement.

use super::Walk;
use crate::verify::finding::{KeyEndProblem, Problem};
use crate::verify::ledger::{Fact, How};
use crate::verify::machines::Machine;
use crate::verify::{CLOCK_SLACK_MS, KeyEndLine, Oddity, Warning};
use std::collections::BTreeMap;
use tally_domain::boot::Statement;
use tally_domain::key::end::{EndState, KeyEnd, KeyEndCertificate, KeyEndVote};
use tally_domain::{Intent, KeyName, RequestId};

impl Walk<'_> {
    pub(super) fn key_end_voted(&mut self, statement: &Statement) -> Result<(), Problem> {
        let (by, vote) = KeyEndVote::open(statement, self.roster).map_err(Problem::Vote)?;
        if by != self.report.node {
            return Err(Problem::OtherVoter { voter: by });
        }
        self.word(self.machine.clone(), statement);
        let KeyEndVote { key, end, tenant, request_id: request, intent, .. } = vote;
        let asked = |i: &Intent| (i.action, &i.key, &i.tenant, i.request_id) == (end.action(), &key, &tenant, request);
        self.was_asked(intent, asked).map_err(|_| Problem::VoteNotPermitted { request })?;
        self.resident_is_approved(&(tenant, request), intent)?;
        if end == KeyEnd::Destroy && (!self.key_ends.contains_key(&key) || self.freeze_of(&key).is_some()) {
            return Err(KeyEndProblem::NotDestroyable { key }.into());
        }
        Ok(())
    }

    pub(super) fn key_end_certified(&mut self, certificate: &KeyEndCertificate) -> Result<(), Problem> {
        let (vote, then) = self.open_past(|then| certificate.open(then)).map_err(KeyEndProblem::NoMajority)?;
        for statement in &certificate.votes {
            let (by, _) = KeyEndVote::open(statement, then).map_err(Problem::Vote)?;
            self.shown_word(Machine::of(then, &by), statement);
        }
        self.reach(vote.key, vote.end.certified(), vote.request_id);
        Ok(())
    }

    pub(super) fn key_erased(&mut self, key: KeyName) -> Result<(), Problem> {
        let Some(&(EndState::Destroying, request)) = self.key_ends.get(&key) else {
            return Err(KeyEndProblem::ErasedUncertified { key }.into());
        };
        self.reach(key, EndState::Destroyed, request);
        Ok(())
    }

    fn reach(&mut self, key: KeyName, state: EndState, request_id: RequestId) {
        self.key_ends.insert(key.clone(), (state, request_id));
        self.report.key_ends.push(KeyEndLine { leaf: self.leaf, time: self.time, key, state, request_id });
    }

    /// Fails if this node has logged the request's key as retired.
    pub(super) fn is_not_retired(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        if self.key_ends.contains_key(key) {
            return Err(KeyEndProblem::UsedAfterRetirement { request, key: key.clone() }.into());
        }
        Ok(())
    }

    /// The key and the request, if the fact is that this node has signed.
    fn own_signature<'f>(&'f self, fact: &'f Fact) -> Option<(&'f KeyName, RequestId)> {
        match fact {
            Fact::Completion { request, completion, how: How::Resident, .. } => Some((&completion.key, request.1)),
            Fact::Release { body, .. } => {
                Some((&self.intents.get(&body.intent_digest)?.as_ref().ok()?.key, body.request_id))
            }
            _ => None,
        }
    }
}

/// Warns about signatures that a node made after another node had logged the key's retirement. An honest node can do
/// this during a network partition.
pub(in crate::verify) fn signed_unaware(walks: &[Walk<'_>]) -> Vec<Warning> {
    let mut retired = BTreeMap::new();
    for line in walks.iter().flat_map(|walk| &walk.report.key_ends) {
        retired.entry(&line.key).and_modify(|first| *first = line.time.min(*first)).or_insert(line.time);
    }
    let all = walks.iter().flat_map(|walk| walk.facts.iter().map(move |seen| (walk, seen)));
    let late = all.filter_map(|(walk, seen)| {
        let (key, request) = walk.own_signature(&seen.fact)?;
        (seen.time > retired.get(key)?.plus(CLOCK_SLACK_MS)).then(|| {
            let what = Oddity::SignedAfterRetirement { key: key.clone(), request };
            Warning { node: walk.report.node.clone(), leaf: seen.leaf, what }
        })
    });
    late.collect()
}
