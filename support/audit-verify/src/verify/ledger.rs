//! Compares what verified entries prove, across all entries of all logs that are verified together.
//!
//! Entries of different logs arrive in any order, and in different runs of a resumed audit. The result must not depend
//! on that order, so every comparison has one of two forms:
//!
//! - A *claim* says that a subject has only one value, such as one result for a request (`claims.rs`).
//! - A *question* says that some entry must exist, such as the certificate of a signature (`questions.rs`).
//!
//! To "release" is to send a partial signature.

mod claims;
mod questions;

pub(super) use claims::{Subject, report_conflicts};
pub(super) use questions::{Evidence, Question, Questions};

use super::context::Context;
use super::machines::MachineId;
use super::omissions::{self, Participation};
use super::prepare::OpenedSignatures;
use super::reservations;
use super::signature::{self, KeyKind};
use super::state::{Blob, Field, List, Table, Tag, codec, encode};
use super::walk::Walk;
use tally_audit::event::LoggedSignature;
use tally_domain::digest::TaggedHash;
use tally_domain::key::KeyRecord;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, Digest, HsmKeyRecord, KeyName, NodeName, RequestId, Tenant};

/// Identifies a request. It is bound to one digest, unless its tombstone expires (`walk/id_reuse.rs`).
pub(super) type RequestKey = (Tenant, RequestId);

/// What the certificates of a request cover: see [`certified_content`].
const CERTIFIED: Field<RequestKey, Digest, ()> = Field::new(Tag::Certified);

/// One record for each key that was certified under a name. A second one is a finding.
const KEY_RECORDS: List<KeyName, KeyRecord> = List::new(Tag::KeyRecords);
const HSM_KEY_RECORDS: List<KeyName, HsmKeyRecord> = List::new(Tag::HsmKeyRecords);
const RECORD_SEEN: Table<Digest, ()> = Table::new(Tag::RecordSeen);

/// The set of logs available, which determines whether a missing event is a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogCoverage {
    /// Not the logs of all share-holders: a missing event may be in another.
    SomeLogs,
    /// The logs of all share-holders: an event that none of them has is missing.
    AllSigners,
}

/// The log and entry in which something was found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) log: MachineId,
    pub(super) entry_index: u64,
    /// Numbers the comparisons of one entry. At most one finding is reported for each.
    pub(super) step: u32,
}
codec!(struct Position { log, entry_index, step });

/// The body of a vote, with the values that its comparisons share.
pub(super) struct Ballot {
    pub(super) request: RequestKey,
    /// A digest of the whole body.
    pub(super) digest: Digest,
    pub(super) body: VoteBody,
}

impl From<VoteBody> for Ballot {
    fn from(body: VoteBody) -> Self {
        Self { request: (body.tenant.clone(), body.request_id), digest: Digest::of(&body.to_bytes()), body }
    }
}

/// The signatures of one request, and their key.
pub(super) struct Completion {
    pub(super) key: KeyName,
    pub(super) signatures: Vec<LoggedSignature>,
}
codec!(struct Completion { key, signatures });

/// Combines the two things in which a signature must match its certificate.
fn certified_content(to_sign: Option<Digest>, intent: Digest) -> Digest {
    Digest::of(&encode(&(to_sign, intent)))
}

fn is_new_record(cx: &Context<'_>, digest: Digest) -> bool {
    let is_new = !RECORD_SEEN.has(&cx.db, &digest);
    RECORD_SEEN.set(&cx.db, &digest, &());
    is_new
}

impl Walk<'_> {
    pub(super) fn claim(&mut self, subject: Subject, value: Digest) {
        let position = self.next_position();
        claims::add(&self.cx, subject, Blob(value.0.into()), position, None);
    }

    /// Makes a claim that holds while the ballot's intent has its ID. Calls whose tombstones can expire make no others
    /// about their request.
    fn claim_for_tenure(&mut self, ballot: &Ballot, subject: Subject, value: Digest) {
        let position = self.next_position();
        let tenure = self.tenure(&ballot.request, ballot.body.intent_digest);
        claims::insert(
            &self.cx,
            subject,
            claims::Claim { value: Blob(value.0.into()), request: None, position, tenure },
        );
    }

    pub(super) fn ask(&mut self, question: Question) {
        let evidence = self.evidence();
        self.questions.ask(&self.cx, question, evidence);
    }

    fn evidence(&mut self) -> Evidence {
        Evidence { time: self.state.time, position: self.next_position() }
    }

    /// A signer casts only one vote per attempt. Voters outside the signer set are exempt, because they guard only
    /// limits.
    pub(super) fn add_vote(&mut self, voter: MachineId, name: &NodeName, ballot: &Ballot) {
        let request = &ballot.request;
        let attempt = ballot.body.attempt;
        let position = self.next_position();
        reservations::add(&self.cx, Some(voter), ballot, position);
        if voter == self.id {
            omissions::record(&self.cx, request, attempt, voter, Participation::Vote);
        }
        if ballot.body.signers.contains(name) {
            self.claim_for_tenure(ballot, Subject::Vote { request: request.clone(), attempt, voter }, ballot.digest);
        }
    }

    /// All attempts of a request certify the same digest, and a nonce appears in only one certificate (S-3.4).
    pub(super) fn add_certificate(&mut self, ballot: &Ballot) {
        let Ballot { request, digest, body } = ballot;
        let content = certified_content(Some(body.digest), body.intent_digest);
        CERTIFIED.set(&self.cx.db, request, &content, &());
        self.claim_for_tenure(ballot, Subject::Digest { request: request.clone() }, content);
        let position = self.next_position();
        let nonce = body.nonce_binding;
        claims::add(&self.cx, Subject::Nonce { nonce }, Blob(digest.0.into()), position, Some(request.1));
        reservations::add(&self.cx, None, ballot, position);
    }

    /// A nonce yields only one partial signature (S-3.3), and an abandoned attempt none.
    pub(super) fn add_release(&mut self, ballot: &Ballot, signers: Vec<MachineId>, partial: Digest) {
        let request = &ballot.request;
        let attempt = ballot.body.attempt;
        let signer = self.id;
        let position = self.next_position();
        let subject = Subject::Partial { nonce: ballot.body.nonce_binding, signer };
        claims::add(&self.cx, subject, Blob(partial.0.into()), position, Some(request.1));
        let subject = Subject::IsReleased { request: request.clone(), attempt, signer };
        claims::add(&self.cx, subject, Blob(encode(&true)), position, None);
        omissions::record(&self.cx, request, attempt, signer, Participation::Release);
        for voter in signers.iter().copied().filter(|voter| *voter != signer) {
            self.ask(Question::Vote { voter, request: request.clone(), attempt });
        }
        if omissions::record_attempt(&self.cx, request, attempt, signers) {
            self.ask(Question::Releases { request: request.clone() });
        }
    }

    pub(super) fn add_abandonment(&mut self, signer: MachineId, request: RequestKey, attempt: Attempt) {
        let position = self.next_position();
        claims::add(&self.cx, Subject::IsReleased { request, attempt, signer }, Blob(encode(&false)), position, None);
    }

    /// A request has only one result, which matches its certificate and its key. `voted` says whether this log's node
    /// had voted for the request.
    pub(super) fn add_completion(
        &mut self,
        request: RequestKey,
        intent: Digest,
        completion: Completion,
        opened: &OpenedSignatures,
        voted: bool,
    ) {
        self.claim_nonce_points(&request, &completion, opened.kind);
        self.claim(Subject::Result { request: request.clone() }, opened.digest);
        // The step is taken whether or not the question is asked, because that depends on the order of the logs.
        let evidence = self.evidence();
        if omissions::record_signature(&self.cx, &request, evidence) {
            self.questions.ask(&self.cx, Question::Releases { request: request.clone() }, evidence);
        }
        let request_id = request.1;
        if opened.kind != KeyKind::Hsm {
            let content = certified_content(signature::digest_in_votes(opened.kind, &completion.signatures), intent);
            self.ask(Question::Certificate { request, content, voted });
        }
        if !opened.is_key_certified {
            self.ask(Question::SigningKey { request: request_id, kind: opened.kind, completion });
        }
    }

    /// A nonce point appears in only one signature, because two equations with one nonce reveal the key. An HSM may
    /// sign the same data twice with the same nonce (RFC 8032 requires this for Ed25519). That is safe, because the
    /// identical signatures form a single equation.
    fn claim_nonce_points(&mut self, request: &RequestKey, completion: &Completion, kind: KeyKind) {
        let position = self.next_position();
        let owner = if kind == KeyKind::Hsm { Vec::new() } else { encode(request) };
        for logged in &completion.signatures {
            // The first half of a signature is r, or R for Ed25519.
            let point = Digest(logged.signature.first_chunk().copied().unwrap_or_default());
            let equation = TaggedHash::new("equation").field(&logged.signature).field(&logged.to_sign).field(&owner);
            let subject = Subject::NoncePoint { point, key: completion.key.clone() };
            claims::add(&self.cx, subject, Blob(equation.finish().0.into()), position, Some(request.1));
        }
    }

    /// A name has only one key, and each epoch only one record.
    pub(super) fn add_key(&mut self, record: &KeyRecord) {
        let key = record.name.clone();
        let identity = record.identity();
        let position = self.next_position();
        if is_new_record(&self.cx, identity) {
            KEY_RECORDS.push(&self.cx.db, &key, record);
        }
        claims::add(&self.cx, Subject::Key { key: key.clone() }, Blob(identity.0.into()), position, None);
        let digest = Blob(Digest::of(&record.to_bytes()).0.into());
        claims::add(&self.cx, Subject::Epoch { key, epoch: record.epoch }, digest, position, None);
    }

    /// A node never assigns one name to two HSM keys.
    pub(super) fn add_name(&mut self, voter: MachineId, record: &HsmKeyRecord) {
        self.claim(Subject::Name { key: record.name.clone(), voter }, Digest::of(&record.to_bytes()));
    }

    pub(super) fn add_hsm_key(&mut self, record: &HsmKeyRecord) {
        let digest = TaggedHash::new("hsm-key").field(&record.to_bytes()).finish();
        if is_new_record(&self.cx, digest) {
            HSM_KEY_RECORDS.push(&self.cx.db, &record.name, record);
        }
        self.claim(Subject::Key { key: record.name.clone() }, digest);
    }
}
