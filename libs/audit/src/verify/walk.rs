//! Verifies one log from first entry to last. Each entry is checked by itself and against the entries before it.
//!
//! A "permit" is a logged policy decision that allows a request. A "fact" is something that a verified entry proves,
//! such as a vote. Facts are collected here and compared across all logs in `ledger.rs`.

mod approval_use;
mod approvals;
mod bundles;
mod completed;
mod contents;
mod epochs;
mod freezes;
mod home;
mod keks;
mod keys;
mod restores;
mod retirements;
mod rosters;
mod tokens;

pub(super) use approval_use::changed_texts;
pub(super) use freezes::PeerMessage;
pub(super) use retirements::signed_after_retirement;

use super::bundles::Bundles;
use super::finding::{Finding, Problem};
use super::ledger::{Completion, Fact, RequestKey};
use super::machines::Machine;
use super::warning::{Warning, WarningKind};
use super::{BundleRules, FINDINGS_MAX, PermitLine, RefusalLine, Report, TrustedInputs};
use crate::checkpoint::{self, Checkpoint};
use crate::event::{Event, EventBody, Verdict};
use crate::merkle::{Frontier, leaf_hash};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::key::KeyRecord;
use tally_domain::key::end::RetirementState;
use tally_domain::roster::Roster;
use tally_domain::vote::{Abandonment, QuorumCertificate, VOTE_TYPE, VoteBody};
use tally_domain::{Attempt, Digest, Incarnation, Intent, KeyName, NodeName, RequestId, UnixMillis};

/// Tolerance for out-of-order timestamps. An entry is timestamped when its write batch is built, but ordered by when
/// the batch became durable, so concurrent batches may appear in either order. A disk write takes less than this, or
/// the node reports its disk as unavailable.
const TIMESTAMP_REORDER_MS: u64 = 1_000;

/// The check of one log by itself.
pub(super) struct Walk<'a> {
    roster: &'a Roster,
    rules: &'a [&'a dyn BundleRules],
    approvals: approvals::ApprovalHistory,
    signed_bundles: &'a Bundles,
    /// The machine that wrote the log, and whether it joined after the first bundle.
    pub(super) machine: Machine,
    joined_later: bool,
    pub(super) entries: &'a [Vec<u8>],
    /// The log's contents.
    pub(super) report: Report,
    /// The faults found so far.
    pub(super) findings: Vec<Finding>,
    /// Facts to check across entries and logs, with their positions.
    pub(super) facts: Vec<LoggedFact>,
    /// Time of the last entry that was read.
    pub(super) time: UnixMillis,
    /// The log's freezes and bundles.
    pub(super) freezes: freezes::FreezeHistory,
    pub(super) bundles: bundles::BundleHistory,
    /// The log's restores from older copies.
    pub(super) restores: restores::RestoreHistory,
    entry_index: u64,
    incarnation: Option<Incarnation>,
    intents: BTreeMap<Digest, Result<Intent, Problem>>,
    contents: contents::Contents<'a>,
    /// Request, intent and bundle of every permit.
    permits: BTreeSet<(RequestKey, Digest, Digest)>,
    votes: BTreeMap<(RequestKey, Attempt), Rc<VoteBody>>,
    /// The certified digest of each request that this node performs alone as a home node, under a limit.
    certified_home_tasks: BTreeMap<RequestKey, Digest>,
    /// The number of signatures of each completed request.
    signatures: BTreeMap<RequestKey, u64>,
    keys: BTreeSet<KeyName>,
    /// The active record of each threshold key.
    records: BTreeMap<KeyName, Rc<KeyRecord>>,
    /// The state of each retired key, and the request that led to it.
    retirements: BTreeMap<KeyName, (RetirementState, RequestId)>,
    keks: keks::KekHistory,
}

/// A fact, with the position and time of its entry.
pub(super) struct LoggedFact {
    pub(super) entry_index: u64,
    pub(super) time: UnixMillis,
    pub(super) fact: Fact,
}

impl<'a> Walk<'a> {
    /// Verifies the checkpoint and every entry of one log.
    pub(super) fn run(trusted: TrustedInputs<'a>, node: &NodeName, entries: &'a [Vec<u8>], note: &str) -> Self {
        let mut frontier = Frontier::new();
        entries.iter().for_each(|entry| frontier.append(leaf_hash(entry)));
        let report = Report {
            node: node.clone(),
            is_former_machine: false,
            entries: frontier.size(),
            root: frontier.root(),
            intents: 0,
            permits: Vec::new(),
            refusals: Vec::new(),
            approvals: Vec::new(),
            releases: 0,
            signatures: 0,
            keys: 0,
            retirements: Vec::new(),
            wraps: 0,
            tokens: 0,
            warnings: Vec::new(),
        };
        let roster = rosters::initial_roster(trusted, entries);
        let machine = Machine::in_roster(roster, node);
        let mut walk = Self {
            roster,
            joined_later: !machine.is_in(trusted.roster),
            machine,
            entries,
            rules: trusted.rules,
            approvals: approvals::ApprovalHistory::default(),
            signed_bundles: trusted.bundles,
            report,
            findings: Vec::new(),
            facts: Vec::new(),
            time: UnixMillis(0),
            freezes: freezes::FreezeHistory::default(),
            bundles: bundles::BundleHistory::default(),
            restores: restores::RestoreHistory::default(),
            entry_index: 0,
            incarnation: None,
            intents: BTreeMap::new(),
            contents: contents::Contents::default(),
            permits: BTreeSet::new(),
            votes: BTreeMap::new(),
            certified_home_tasks: BTreeMap::new(),
            signatures: BTreeMap::new(),
            keys: BTreeSet::new(),
            records: BTreeMap::new(),
            retirements: BTreeMap::new(),
            keks: keks::KekHistory::default(),
        };
        walk.check_checkpoint(node, note);
        for entry in entries {
            match Event::from_entry(entry) {
                Ok(event) => walk.check_event(event, entry),
                Err(error) => walk.add_finding(error),
            }
            walk.entry_index += 1;
        }
        walk.report.signatures = walk.signatures.values().sum();
        walk.report.keys = walk.keys.len() as u64;
        walk
    }

    fn check_checkpoint(&mut self, node: &NodeName, note: &str) {
        let Some(roster_node) = self.roster.node(node) else { return self.add_log_finding(Problem::UnknownNode) };
        let origin = checkpoint::origin(&self.roster.cluster, node);
        match Checkpoint::verify(note, &origin, &origin, &roster_node.identity) {
            Err(error) => self.add_log_finding(Problem::Checkpoint(error)),
            Ok(c) if c.size != self.report.entries => {
                self.add_log_finding(Problem::Size { checkpoint: c.size, entries: self.report.entries });
            }
            Ok(c) if c.root != self.report.root => {
                self.add_log_finding(Problem::Root { checkpoint: c.root, found: self.report.root });
            }
            Ok(_) => {}
        }
    }

    fn add_finding(&mut self, problem: impl Into<Problem>) {
        self.push_finding(Some(self.entry_index), problem.into());
    }

    fn add_log_finding(&mut self, problem: Problem) {
        self.push_finding(None, problem);
    }

    fn push_finding(&mut self, entry_index: Option<u64>, problem: Problem) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding { node: self.report.node.clone(), entry_index, problem });
        }
    }

    fn warn(&mut self, kind: WarningKind) {
        self.report.warnings.push(Warning { node: self.report.node.clone(), entry_index: self.entry_index, kind });
    }

    fn add_fact(&mut self, fact: Fact) {
        self.facts.push(LoggedFact { entry_index: self.entry_index, time: self.time, fact });
    }

    fn check_event(&mut self, event: Event, entry: &'a [u8]) {
        if event.node != self.report.node {
            return self.add_finding(Problem::OtherNode { claimed: event.node });
        }
        if let EventBody::Boot { boot_cert, .. } = &event.body {
            self.check_boot(boot_cert, &event);
        } else if self.incarnation != Some(event.incarnation) {
            self.add_finding(Problem::NotBooted { claimed: event.incarnation });
        } else if event.time.plus(TIMESTAMP_REORDER_MS) < self.time {
            self.warn(WarningKind::ClockWentBack { ms: self.time.0 - event.time.0 });
        }
        self.time = event.time;
        let result = match event.body {
            EventBody::SessionFailed { .. } | EventBody::StateSynced { .. } => Ok(()),
            EventBody::Boot { bundle, .. } => self.check_boot_bundle(bundle),
            EventBody::IntentReceived { envelope, digest, .. } => self.record_intent(&envelope, digest),
            EventBody::Content { id, .. } => {
                self.contents.add(id, entry);
                Ok(())
            }
            EventBody::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, .. } => {
                self.check_decision((tenant, request_id), intent_digest, verdict, bundle, summary)
            }
            EventBody::Voted { vote } => self.check_vote(&vote),
            EventBody::Released { tenant, request_id, attempt, certificate, partial_digest } => {
                self.check_release((tenant, request_id), attempt, &certificate, partial_digest)
            }
            EventBody::Certified { certificate } => self.check_home_certificate(&certificate),
            EventBody::Abandoned { message } => self.check_abandonment(&message),
            EventBody::Completed { tenant, request_id, intent_digest, key, signatures } => {
                self.check_completion((tenant, request_id), intent_digest, Completion { key, signatures })
            }
            EventBody::KeyPending { record } => self.check_pending_key(&record),
            EventBody::KeyActive { certificate } => self.check_key_certificate(&certificate),
            EventBody::HsmKeyPending { record } => self.check_pending_hsm_key(&record),
            EventBody::HsmKeyActive { certificate } => self.check_hsm_key_certificate(&certificate),
            EventBody::KekCreated(created) => self.check_kek_creation(created),
            EventBody::KekChanged(changed) => self.check_kek_change(changed),
            EventBody::HsmKeyRestored(restored) => self.check_hsm_key_restore(restored),
            EventBody::Wrapped(wrapped) => self.check_wrap_operation(wrapped),
            EventBody::DomainChanged(changed) => self.check_domain_change(changed),
            EventBody::TokensUsed(used) => self.check_token_operation(used),
            EventBody::Frozen { message } => self.check_freeze(&message),
            EventBody::UnfreezeVoted { message } => self.check_unfreeze_vote(&message),
            EventBody::Unfrozen { certificate } => self.check_unfreeze(&certificate),
            EventBody::EpochVoted { vote } => self.check_epoch_vote(&vote),
            EventBody::EpochActive { certificate } => self.check_epoch_activation(&certificate),
            EventBody::EpochErased { record } => self.check_epoch_erasure(&record),
            EventBody::RetirementVoted { vote } => self.check_retirement_vote(&vote),
            EventBody::RetirementCertified { certificate } => self.check_retirement_certificate(&certificate),
            EventBody::KeyErased { key } => self.check_key_erasure(key),
            // Checking that the file decrypts needs the recovery key, so it is left to recovery drills.
            EventBody::BackedUp { .. } => Ok(()),
            EventBody::ApprovalPending(pending) => self.check_approval_pending(&pending),
            EventBody::ApproverDecided { approval } => self.check_approval(&approval),
            EventBody::Cancelled { cancellation } => self.check_cancellation(&cancellation),
            EventBody::OutcomeReported { outcome } => self.check_outcome(&outcome),
            EventBody::Bundle(event) => self.check_bundle_event(&event),
            EventBody::RestoreAccepted { message } => self.check_restore_acceptance(&message),
            EventBody::Banned { key, peer, .. } => {
                self.warn(WarningKind::Banned { peer, key });
                Ok(())
            }
            EventBody::BanLifted { key, peer } => {
                self.warn(WarningKind::BanLifted { peer, key });
                Ok(())
            }
        };
        if let Err(problem) = result {
            self.add_finding(problem);
        }
    }

    fn check_boot(&mut self, boot_cert: &Envelope, event: &Event) {
        let now = event.incarnation;
        match BootCert::verify(boot_cert, self.roster) {
            Err(error) => self.add_finding(Problem::BootCert(error)),
            Ok(cert) if cert.node != self.report.node || cert.incarnation != now => {
                self.add_finding(Problem::OtherBoot)
            }
            Ok(cert) => self.record_start(&cert, event),
        }
        if let Some(before) = self.incarnation.filter(|before| *before >= now) {
            self.add_finding(Problem::BootNotNewer { before, now });
        }
        self.incarnation = Some(now);
    }

    /// Anyone can send an intent, so an invalid one is reported only if the node permits it.
    fn record_intent(&mut self, envelope: &Envelope, digest: Digest) -> Result<(), Problem> {
        self.report.intents += 1;
        if content_digest(envelope) != digest {
            return Err(Problem::IntentDigest);
        }
        // The digest does not cover the signatures. If several envelopes share a digest, one valid envelope is enough.
        if self.intents.get(&digest).is_some_and(Result::is_ok) {
            return Ok(());
        }
        let verified = self.verify_intent(envelope);
        if verified.is_ok() || !self.intents.contains_key(&digest) {
            self.intents.insert(digest, verified);
        }
        Ok(())
    }

    fn verify_intent(&self, envelope: &Envelope) -> Result<Intent, Problem> {
        let client = Intent::claimed_client(envelope)?;
        let roster_client = self.roster.client(&client).ok_or(Problem::UnknownClient { client: client.clone() })?;
        let intent = roster_client.verify_intent(envelope)?;
        self.contents.check(&intent)?;
        if intent.tenant == roster_client.tenant { Ok(intent) } else { Err(Problem::OtherTenant { client }) }
    }

    fn check_decision(
        &mut self,
        (tenant, request_id): RequestKey,
        intent_digest: Digest,
        verdict: Verdict,
        bundle: Digest,
        summary: String,
    ) -> Result<(), Problem> {
        let entry_index = self.entry_index;
        self.check_active(request_id, bundle)?;
        match verdict {
            Verdict::Refused { reason, rule, condition } => {
                let line = RefusalLine { entry_index, tenant, request_id, reason, rule, condition, summary };
                self.report.refusals.push(line);
                Ok(())
            }
            Verdict::Permitted { rule } => {
                let intent = self.intents.get(&intent_digest);
                let intent = intent.ok_or(Problem::PermitWithoutIntent { request: request_id })?.as_ref();
                let intent = intent.map_err(Problem::clone)?;
                if (&intent.tenant, intent.request_id) != (&tenant, request_id) {
                    return Err(Problem::IntentMismatch { request: request_id, field: "request_id" });
                }
                let attestations = self.attestations(intent, &rule, bundle);
                self.record_permit((tenant.clone(), request_id), &rule, bundle);
                self.permits.insert(((tenant.clone(), request_id), intent_digest, bundle));
                let descriptions = attestations.clone().unwrap_or_default();
                self.report.permits.push(PermitLine {
                    entry_index,
                    tenant,
                    request_id,
                    rule,
                    summary,
                    attestations: descriptions,
                });
                attestations.map(drop)
            }
        }
    }

    fn check_vote(&mut self, vote: &SignedMessage) -> Result<(), Problem> {
        let (cert, bytes) = vote.open(VOTE_TYPE, self.roster).map_err(Problem::Vote)?;
        let body = Rc::new(VoteBody::from_bytes(bytes).map_err(Problem::Vote)?);
        if cert.node != self.report.node || Some(cert.incarnation) != self.incarnation {
            return Err(Problem::OtherVoter { voter: cert.node });
        }
        self.add_fact(Fact::Vote { voter: self.machine.clone(), body: Rc::clone(&body) });
        let request = (body.tenant.clone(), body.request_id);
        if body.signers.contains(&self.report.node) {
            self.votes.insert((request.clone(), body.attempt), Rc::clone(&body));
        }
        if !self.permits.contains(&(request, body.intent_digest, body.bundle)) {
            return Err(Problem::VoteNotPermitted { request: body.request_id });
        }
        self.check_vote_approvals(&body)?;
        self.check_intent_not_frozen(body.intent_digest)
    }

    fn check_release(
        &mut self,
        request: RequestKey,
        attempt: Attempt,
        certificate: &QuorumCertificate,
        partial: Digest,
    ) -> Result<(), Problem> {
        self.report.releases += 1;
        let roster = self.roster_for_certificate(certificate);
        let body = Rc::new(certificate.open(roster)?);
        let request_id = request.1;
        if (&body.tenant, body.request_id, body.attempt) != (&request.0, request_id, attempt) {
            return Err(Problem::OtherCertificate { request: request_id, attempt });
        }
        if !body.signers.contains(&self.report.node) {
            return Err(Problem::NotASigner);
        }
        for voter in certificate.voters(roster) {
            self.add_fact(Fact::Vote { voter: Machine::in_roster(roster, &voter), body: Rc::clone(&body) });
        }
        self.add_fact(Fact::Certificate { body: Rc::clone(&body) });
        self.add_fact(Fact::Release { signer: self.machine.clone(), body: Rc::clone(&body), partial });
        self.check_not_cancelled(&request)?;
        match self.votes.get(&(request, attempt)) {
            Some(own_vote) if **own_vote == *body => self.check_intent_not_frozen(body.intent_digest),
            _ => Err(Problem::ReleaseWithoutVote { request: request_id }),
        }
    }

    fn check_abandonment(&mut self, message: &SignedMessage) -> Result<(), Problem> {
        let (signer, abandonment) = Abandonment::verify(message, self.roster).map_err(Problem::Abandonment)?;
        let signer = Machine::in_roster(self.roster, &signer);
        self.add_fact(Fact::Abandonment {
            signer,
            request: (abandonment.tenant, abandonment.request_id),
            attempt: abandonment.attempt,
        });
        Ok(())
    }

    /// Whether the node has permitted this intent under any bundle.
    fn has_permitted(&self, request: &RequestKey, intent: Digest) -> bool {
        let permit = |bundle| (request.clone(), intent, Digest([bundle; 32]));
        self.permits.range(permit(0)..=permit(0xff)).next().is_some()
    }
}
