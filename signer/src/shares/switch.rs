//! The last step of a change of shares: the votes, their certificate, and each node's switch to the new epoch.

use super::ChangeShares;
use super::plan::{Reports, require_nodes};
use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::request::ClearedPermit;
use crate::veto::while_bundle_active;
use prost::Message as _;
use std::collections::BTreeMap;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::key::epoch::{EpochCertificate, EpochVote};
use tally_domain::key::{KEY_TYPE, KeyCertificate, KeyRecord};
use tally_domain::roster::Roster;
use tally_domain::{Attempt, KeyName, NodeName, Quorum, Reason, Refusal, UnixMillis};
use tally_ports::store::{AttemptId, EpochRow, EpochState, EpochWrite, RequestState, Store, Write, WriteBatch};

/// One node's part of an [`EpochCertificate`].
#[derive(Debug, Clone)]
pub struct SignedEpochVote {
    /// Its vote.
    pub vote: SignedMessage,
    /// Its signature on the record, if it is a holder.
    pub record_signature: Option<SignedMessage>,
}

impl ClearedPermit<ChangeShares> {
    fn epoch_vote(&self, record: &KeyRecord) -> EpochVote {
        EpochVote { record: record.clone(), request_id: self.intent().request_id, intent: self.verified().digest() }
    }

    /// Signs this node's vote for the new shares, which the holders have stored but do not use yet. Also returns the
    /// write batch that must be durable before it is sent. A holder's store rejects the batch unless it has prepared
    /// exactly this record.
    ///
    /// # Errors
    /// `PARAMETER_RANGE` if the record does not match the client's request.
    pub fn sign_vote(
        &self,
        record: &KeyRecord,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> Result<(SignedEpochVote, WriteBatch), Refusal> {
        let operation = self.operation();
        operation.check_epoch_number(record.epoch, now)?;
        if !operation.matches(record) {
            return Err(Refusal::new(Reason::ParameterRange).with("field", "record"));
        }
        let vote = self.epoch_vote(record).sign(boot.key(), boot.cert());
        let record_signature = record.party(&boot.node).map(|_| record.sign(boot.key(), boot.cert()));
        // Also store the vote like a released partial. The store then refuses it after a rejection or cancellation, and
        // a later cancellation sees that it was released. The bytes are the same for every retry of the request.
        let attempt =
            AttemptId { tenant: record.tenant.clone(), request: self.intent().request_id, attempt: Attempt(1) };
        let body = self.verified().digest().0.to_vec();
        let writes = vec![
            Write::Epoch(
                Box::new(record.clone()),
                EpochWrite::Vote { active_epoch: operation.from.epoch, is_holder: record_signature.is_some() },
            ),
            Write::Vote { attempt: attempt.clone(), message: body.clone(), body: body.clone() },
            Write::Release { attempt, partial: body, certificate: Vec::new() },
        ];
        let batch =
            WriteBatch { writes, log_entries: vec![boot.log_entry(now, EventBody::EpochVoted { vote: vote.clone() })] };
        let batch = if operation.is_reshare() { unless_frozen(batch, &record.name) } else { batch };
        Ok((SignedEpochVote { vote, record_signature }, while_bundle_active(batch, self.bundle())))
    }

    /// Builds the quorum certificate from the nodes' valid answers.
    ///
    /// # Errors
    /// `PARTICIPANTS` with the nodes that are missing.
    pub fn certify(
        &self,
        record: &KeyRecord,
        mut responses: BTreeMap<NodeName, SignedEpochVote>,
        roster: &Roster,
    ) -> Result<CertifiedEpoch, Refusal> {
        let expected = self.epoch_vote(record);
        let bytes = record.to_bytes();
        responses.retain(|node, SignedEpochVote { vote, record_signature }| {
            let signs_record = |signed: &SignedMessage| {
                signed.open(KEY_TYPE, roster).is_ok_and(|(by, body)| by.node == *node && body == bytes)
            };
            EpochVote::verify(vote, roster).is_ok_and(|(by, vote)| by == *node && vote == expected)
                && record_signature.as_ref().map(signs_record) == record.party(node).map(|_| true)
        });
        let has_voted = |node: &NodeName| responses.contains_key(node);
        require_nodes(record.participants.len(), &record.participants, has_voted)?;
        require_nodes(Quorum::for_roster(roster).votes(), roster.nodes.iter().map(|node| &node.name), has_voted)?;
        let holders = KeyCertificate {
            signed_records: responses.values().filter_map(|signed| signed.record_signature.clone()).collect(),
        };
        CertifiedEpoch::verify(
            EpochCertificate { holders, votes: responses.into_values().map(|signed| signed.vote).collect() },
            roster,
        )
    }
}

/// An epoch whose certificate has been verified. This node may switch to it and erase its old share.
#[derive(Debug, Clone)]
pub struct CertifiedEpoch {
    record: KeyRecord,
    certificate: EpochCertificate,
}

impl CertifiedEpoch {
    /// Verifies a certificate against the current roster.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION`.
    pub fn verify(certificate: EpochCertificate, roster: &Roster) -> Result<Self, Refusal> {
        let vote =
            certificate.verify(roster).map_err(|_| Refusal::new(Reason::ProtocolViolation).with("round", "epoch"))?;
        Ok(Self { record: vote.record, certificate })
    }

    /// Returns the newest epoch of a key that peers can prove. Replaced machines could forge a certificate under a past
    /// roster, and a certificate without votes proves no switch. Such a certificate counts only if more nodes than may
    /// be faulty have that epoch active, or if it has votes and the stored `local_epochs` show that this node voted for
    /// the epoch. The second case is needed because a leader may have sent the certificate to only one node.
    pub fn newest(key: &KeyName, reports: &Reports, local_epochs: &[EpochRow], roster: &Roster) -> Option<Self> {
        let read = |certificate: &EpochCertificate| {
            let record = if certificate.votes.is_empty() {
                roster.verify_with_history(|past_roster| certificate.holders.verify(past_roster)).ok()?
            } else {
                roster.verify_with_history(|past_roster| certificate.verify(past_roster)).ok()?.record
            };
            (record.name == *key).then(|| Self { record, certificate: certificate.clone() })
        };
        let reported: Vec<_> = reports.values().filter_map(|report| read(report.certificate.as_ref()?)).collect();
        let has_voted = |record: &KeyRecord| {
            local_epochs.iter().any(|row| row.record == *record && matches!(row.state, EpochState::Voted { .. }))
        };
        let is_proved = |candidate: &&Self| {
            reported.iter().filter(|other| other.record == candidate.record).count()
                > usize::from(roster.tolerance.faulty)
                || (has_voted(&candidate.record) && !candidate.certificate.votes.is_empty())
                || candidate.certificate.verify(roster).is_ok()
        };
        reported
            .iter()
            .filter(is_proved)
            .max_by_key(|candidate| (candidate.record.epoch, candidate.certificate.votes.len()))
            .cloned()
    }

    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    pub fn certificate(&self) -> &EpochCertificate {
        &self.certificate
    }

    /// Returns the write batch that switches to this epoch and completes its request. Returns `None` if this node has
    /// already reached the epoch.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn batch(&self, store: &dyn Store, boot: &BootIdentity, at: UnixMillis) -> Result<Option<WriteBatch>, Refusal> {
        let Self { record, certificate } = self.clone();
        let active = store.key(&record.name)?.map(|row| KeyRecord::from_bytes(&row.record));
        if active.transpose().map_err(|_| Reason::Tampered)?.is_some_and(|active| active.epoch >= record.epoch) {
            return Ok(None);
        }
        let holders = certificate.holders.encode_to_vec();
        let tenant = record.tenant.clone();
        let switch = EpochWrite::Switch { key_certificate: holders, certificate: certificate.encode_to_vec(), at };
        let mut writes = vec![Write::Epoch(Box::new(record), switch)];
        let Some(vote) = certificate.unverified_vote() else {
            return Ok(Some(WriteBatch {
                writes,
                log_entries: vec![boot.log_entry(at, EventBody::KeyActive { certificate: certificate.holders })],
            }));
        };
        let stored =
            store.request(&tenant, &vote.request_id)?.filter(|row| row.reserved_id.intent_digest == vote.intent);
        if stored.is_some_and(|row| !matches!(row.state, RequestState::Completed(_))) {
            writes.push(Write::Complete { tenant, request: vote.request_id, result: vote.to_bytes(), at });
        }
        Ok(Some(WriteBatch { writes, log_entries: vec![boot.log_entry(at, EventBody::EpochActive { certificate })] }))
    }
}
