//! Checks key retirement and destruction. A vote needs a permit and approvals, each stage needs a quorum certificate,
//! and nothing may be signed after retirement.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! "permit" is a logged policy decision that allows a request. A `Fact` is a verified result that is later compared
//! across all logs.

use super::Walk;
use crate::verify::finding::{Problem, RetirementProblem};
use crate::verify::ledger::{Fact, SigningMethod};
use crate::verify::machines::Machine;
use crate::verify::{CLOCK_SLACK_MS, RetirementLine, Warning, WarningKind};
use std::collections::BTreeMap;
use tally_domain::boot::SignedMessage;
use tally_domain::key::end::{KeyRetirement, RetirementCertificate, RetirementState, RetirementVote};
use tally_domain::{Intent, KeyName, RequestId};

impl Walk<'_> {
    pub(super) fn check_retirement_vote(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (voter, vote) = RetirementVote::verify(message, self.roster).map_err(Problem::Vote)?;
        if voter != self.report.node {
            return Err(Problem::OtherVoter { voter });
        }
        self.record_message(self.machine.clone(), message);
        let RetirementVote { key, stage, tenant, request_id: request, intent, .. } = vote;
        let matches_intent =
            |i: &Intent| (i.action, &i.key, &i.tenant, i.request_id) == (stage.action(), &key, &tenant, request);
        self.check_permitted(intent, matches_intent).map_err(|_| Problem::VoteNotPermitted { request })?;
        self.check_logged_approvals(&(tenant, request), intent)?;
        if stage == KeyRetirement::Destroy
            && (!self.retirements.contains_key(&key) || self.covering_freeze(&key).is_some())
        {
            return Err(RetirementProblem::NotDestroyable { key }.into());
        }
        Ok(())
    }

    pub(super) fn check_retirement_certificate(&mut self, certificate: &RetirementCertificate) -> Result<(), Problem> {
        let (vote, roster) =
            self.verify_with_history(|roster| certificate.verify(roster)).map_err(RetirementProblem::NoMajority)?;
        for message in &certificate.votes {
            let (voter, _) = RetirementVote::verify(message, roster).map_err(Problem::Vote)?;
            self.record_evidence(Machine::in_roster(roster, &voter), message);
        }
        self.record_retirement(vote.key, vote.stage.state_once_certified(), vote.request_id);
        Ok(())
    }

    pub(super) fn check_key_erasure(&mut self, key: KeyName) -> Result<(), Problem> {
        let Some(&(RetirementState::Destroying, request)) = self.retirements.get(&key) else {
            return Err(RetirementProblem::ErasedUncertified { key }.into());
        };
        self.record_retirement(key, RetirementState::Destroyed, request);
        Ok(())
    }

    fn record_retirement(&mut self, key: KeyName, state: RetirementState, request_id: RequestId) {
        self.retirements.insert(key.clone(), (state, request_id));
        self.report.retirements.push(RetirementLine {
            entry_index: self.entry_index,
            time: self.time,
            key,
            state,
            request_id,
        });
    }

    /// Fails if this node has logged the request's key as retired.
    pub(super) fn check_not_retired(&self, key: &KeyName, request: RequestId) -> Result<(), Problem> {
        if self.retirements.contains_key(key) {
            return Err(RetirementProblem::UsedAfterRetirement { request, key: key.clone() }.into());
        }
        Ok(())
    }

    /// The key and the request, if the fact is that this node has signed.
    fn own_signature<'f>(&'f self, fact: &'f Fact) -> Option<(&'f KeyName, RequestId)> {
        match fact {
            Fact::Completion { request, completion, method: SigningMethod::Hsm, .. } => {
                Some((&completion.key, request.1))
            }
            Fact::Release { body, .. } => {
                Some((&self.intents.get(&body.intent_digest)?.as_ref().ok()?.key, body.request_id))
            }
            _ => None,
        }
    }
}

/// Warns about signatures that a node made after another node had logged the key's retirement. An honest node can do
/// this during a network partition.
pub(in crate::verify) fn signed_after_retirement(walks: &[Walk<'_>]) -> Vec<Warning> {
    let mut retired_at = BTreeMap::new();
    for line in walks.iter().flat_map(|walk| &walk.report.retirements) {
        retired_at.entry(&line.key).and_modify(|first| *first = line.time.min(*first)).or_insert(line.time);
    }
    let all = walks.iter().flat_map(|walk| walk.facts.iter().map(move |logged_fact| (walk, logged_fact)));
    let warnings = all.filter_map(|(walk, logged_fact)| {
        let (key, request) = walk.own_signature(&logged_fact.fact)?;
        (logged_fact.time > retired_at.get(key)?.plus(CLOCK_SLACK_MS)).then(|| {
            let kind = WarningKind::SignedAfterRetirement { key: key.clone(), request };
            Warning { node: walk.report.node.clone(), entry_index: logged_fact.entry_index, kind }
        })
    });
    warnings.collect()
}
