//! The last step of a change of shares: the votes, their certificate, and each node's switch to the new epoch.

use super::ChangeShares;
use super::plan::{Reports, need};
use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::request::Started;
use crate::veto::while_active;
use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::event::What;
use tally_domain::boot::Statement;
use tally_domain::key::epoch::{EpochCertificate, EpochVote};
use tally_domain::key::{KEY_TYPE, KeyCertificate, KeyRecord};
use tally_domain::ports::store::{AttemptId, EpochRow, EpochState, EpochWrite, RequestState, Step, Store, Write};
use tally_domain::roster::Roster;
use tally_domain::{Attempt, KeyName, NodeName, Quorum, Reason, Refusal, UnixMillis};

/// One node's part of an [`EpochCertificate`].
#[derive(Debug, Clone)]
pub struct Assent {
    /// Its vote.
    pub vote: Statement,
    /// Its signature on the record, if it is a holder.
    pub holder: Option<Statement>,
}

impl Started<ChangeShares> {
    fn epoch_vote(&self, record: &KeyRecord) -> EpochVote {
        EpochVote { record: record.clone(), request_id: self.intent().request_id, intent: self.opened().digest() }
    }

    /// Signs this node's assent to prepared shares. Also returns the write batch that must be durable before it is
    /// sent. A holder's store rejects the batch unless it has prepared exactly this record.
    ///
    /// # Errors
    /// `PARAMETER_RANGE` if the record does not match the client's request.
    pub fn assent(&self, record: &KeyRecord, boot: &BootIdentity, now: UnixMillis) -> Result<(Assent, Step), Refusal> {
        let ask = self.ask();
        ask.check_number(record.epoch, now)?;
        if !ask.is_met_by(record) {
            return Err(Refusal::new(Reason::ParameterRange).with("field", "record"));
        }
        let vote = self.epoch_vote(record).sign(boot.key(), boot.cert());
        let holder = record.party(&boot.node).map(|_| record.sign(boot.key(), boot.cert()));
        // Also store the vote like a released partial. The store then refuses it after a rejection or cancellation, and
        // a later cancellation sees that it was released. The bytes are the same for every retry of the request.
        let attempt =
            AttemptId { tenant: record.tenant.clone(), request: self.intent().request_id, attempt: Attempt(1) };
        let body = self.opened().digest().0.to_vec();
        let writes = vec![
            Write::Epoch(Box::new(record.clone()), EpochWrite::Vote { from: ask.from.epoch, holds: holder.is_some() }),
            Write::Vote { attempt: attempt.clone(), statement: body.clone(), body: body.clone() },
            Write::Release { attempt, partial: body, certificate: Vec::new() },
        ];
        let step = Step { writes, leaves: vec![boot.leaf(now, What::EpochVoted { vote: vote.clone() })] };
        let step = if ask.moves_the_key() { unless_frozen(step, &record.name) } else { step };
        Ok((Assent { vote, holder }, while_active(step, self.bundle())))
    }

    /// Builds the quorum certificate from the nodes' valid answers.
    ///
    /// # Errors
    /// `PARTICIPANTS` with the nodes that are missing.
    pub fn certify(
        &self,
        record: &KeyRecord,
        mut answers: BTreeMap<NodeName, Assent>,
        roster: &Roster,
    ) -> Result<Certified, Refusal> {
        let (wanted, bytes) = (self.epoch_vote(record), record.to_bytes());
        answers.retain(|node, Assent { vote, holder }| {
            let holds = |said: &Statement| {
                said.open(KEY_TYPE, roster).is_ok_and(|(by, body)| by.node == *node && body == bytes)
            };
            EpochVote::open(vote, roster).is_ok_and(|(by, vote)| by == *node && vote == wanted)
                && holder.as_ref().map(holds) == record.party(node).map(|_| true)
        });
        let has_voted = |node: &NodeName| answers.contains_key(node);
        need(record.participants.len(), &record.participants, has_voted)?;
        need(Quorum::of(roster).votes(), roster.nodes.iter().map(|node| &node.name), has_voted)?;
        let holders = KeyCertificate { statements: answers.values().filter_map(|said| said.holder.clone()).collect() };
        Certified::open(
            EpochCertificate { holders, votes: answers.into_values().map(|said| said.vote).collect() },
            roster,
        )
    }
}

/// An epoch that this node may switch to, and so give up its old share for.
#[derive(Debug, Clone)]
pub struct Certified {
    record: KeyRecord,
    certificate: EpochCertificate,
}

impl Certified {
    /// Verifies a certificate against the current roster.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION`.
    pub fn open(certificate: EpochCertificate, roster: &Roster) -> Result<Self, Refusal> {
        let vote =
            certificate.open(roster).map_err(|_| Refusal::new(Reason::ProtocolViolation).with("round", "epoch"))?;
        Ok(Self { record: vote.record, certificate })
    }

    /// Returns the newest epoch of a key that peers can prove. Replaced machines could forge a certificate under a past
    /// roster, and a certificate without votes proves no switch. Such a certificate counts only if more nodes than may
    /// be faulty have that epoch active, or if it has votes and this node's rows `own` show that this node voted for
    /// the epoch. The second case is needed because a leader may have sent the certificate to only one node.
    pub fn newest(key: &KeyName, reports: &Reports, own: &[EpochRow], roster: &Roster) -> Option<Self> {
        let read = |certificate: &EpochCertificate| {
            let record = if certificate.votes.is_empty() {
                roster.open_past(|then| certificate.holders.open(then)).ok()?
            } else {
                roster.open_past(|then| certificate.open(then)).ok()?.record
            };
            (record.name == *key).then(|| Self { record, certificate: certificate.clone() })
        };
        let shown: Vec<_> = reports.values().filter_map(|report| read(report.certificate.as_ref()?)).collect();
        let has_voted = |record: &KeyRecord| {
            own.iter().any(|row| row.record == *record && matches!(row.state, EpochState::Voted { .. }))
        };
        let is_proved = |one: &&Self| {
            shown.iter().filter(|other| other.record == one.record).count() > usize::from(roster.tolerance.faulty)
                || (has_voted(&one.record) && !one.certificate.votes.is_empty())
                || one.certificate.open(roster).is_ok()
        };
        shown.iter().filter(is_proved).max_by_key(|one| (one.record.epoch, one.certificate.votes.len())).cloned()
    }

    /// The epoch's record.
    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    /// Its certificate.
    pub fn certificate(&self) -> &EpochCertificate {
        &self.certificate
    }

    /// Returns the write batch that switches to this epoch and completes its request. Returns `None` if this node has
    /// already reached the epoch.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn step(&self, store: &dyn Store, boot: &BootIdentity, at: UnixMillis) -> Result<Option<Step>, Refusal> {
        let Self { record, certificate } = self.clone();
        let active = store.key(&record.name)?.map(|row| KeyRecord::from_bytes(&row.record));
        if active.transpose().map_err(|_| Reason::Tampered)?.is_some_and(|active| active.epoch >= record.epoch) {
            return Ok(None);
        }
        let (holders, tenant) = (certificate.holders.encode_to_vec(), record.tenant.clone());
        let switch = EpochWrite::Switch { holders, certificate: certificate.encode_to_vec(), at };
        let mut writes = vec![Write::Epoch(Box::new(record), switch)];
        let Some(vote) = certificate.claimed() else {
            return Ok(Some(Step {
                writes,
                leaves: vec![boot.leaf(at, What::KeyActive { certificate: certificate.holders })],
            }));
        };
        let asked = store.request(&tenant, &vote.request_id)?.filter(|row| row.claim.intent_digest == vote.intent);
        if asked.is_some_and(|row| !matches!(row.state, RequestState::Completed(_))) {
            writes.push(Write::Complete { tenant, request: vote.request_id, result: vote.to_bytes(), at });
        }
        Ok(Some(Step { writes, leaves: vec![boot.leaf(at, What::EpochActive { certificate })] }))
    }
}
