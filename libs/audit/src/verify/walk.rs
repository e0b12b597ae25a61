//! Verifies one log from first entry to last. Each entry is checked by itself and against the entries before it.

mod approvals;
mod bundles;
mod completed;
mod contents;
mod epochs;
mod frozen;
mod home;
mod keks;
mod key_ends;
mod keys;
mod restored;
mod rosters;
mod tokens;

pub(super) use frozen::Word;
pub(super) use key_ends::signed_unaware;

use super::bundles::Bundles;
use super::finding::{Finding, Problem};
use super::ledger::{Completion, Fact, Request};
use super::machines::Machine;
use super::warning::{Oddity, Warning};
use super::{Approvers, Basis, FINDINGS_MAX, PermitLine, RefusalLine, Report};
use crate::checkpoint::{self, Checkpoint};
use crate::event::{Event, Verdict, What};
use crate::merkle::{Frontier, leaf_hash};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tally_domain::boot::{BootCert, Statement};
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::key::KeyRecord;
use tally_domain::key::end::EndState;
use tally_domain::roster::Roster;
use tally_domain::vote::{Abandonment, Certificate, VOTE_TYPE, VoteBody};
use tally_domain::{Attempt, Digest, Incarnation, Intent, KeyName, NodeName, RequestId, UnixMillis};

/// Tolerance for out-of-order timestamps. An entry is timestamped when its write batch is built, but ordered by when
/// the batch became durable, so concurrent batches may appear in either order. A disk write takes less than this, or
/// the node reports its disk as unavailable.
const DISORDER_MS: u64 = 1_000;

/// The check of one log by itself.
pub(super) struct Walk<'a> {
    roster: &'a Roster,
    approvers: &'a [&'a dyn Approvers],
    approvals: approvals::Trace,
    known: &'a Bundles,
    /// The machine that wrote the log, and whether it joined after the first bundle.
    pub(super) machine: Machine,
    joined: bool,
    pub(super) entries: &'a [Vec<u8>],
    /// The log's contents.
    pub(super) report: Report,
    /// The faults found so far.
    pub(super) findings: Vec<Finding>,
    /// Facts to check across entries and logs, with their positions.
    pub(super) facts: Vec<Seen>,
    /// Time of the last entry that was read.
    pub(super) time: UnixMillis,
    /// The log's freezes and bundles.
    pub(super) freezes: frozen::Trace,
    pub(super) bundles: bundles::Trace,
    /// The log's restores from older copies.
    pub(super) restores: restored::Trace,
    leaf: u64,
    incarnation: Option<Incarnation>,
    intents: BTreeMap<Digest, Result<Intent, Problem>>,
    contents: contents::Contents<'a>,
    /// Request, intent and bundle of every permit.
    permits: BTreeSet<(Request, Digest, Digest)>,
    votes: BTreeMap<(Request, Attempt), Rc<VoteBody>>,
    /// This node's own work that a quorum has certified.
    cleared: BTreeMap<Request, Digest>,
    /// The number of signatures of each completed request.
    signatures: BTreeMap<Request, u64>,
    keys: BTreeSet<KeyName>,
    /// The active record of each threshold key.
    records: BTreeMap<KeyName, Rc<KeyRecord>>,
    /// The state of each retired key, and the request that led to it.
    key_ends: BTreeMap<KeyName, (EndState, RequestId)>,
    keks: keks::Keks,
}

/// A fact, with the position and time of its entry.
pub(super) struct Seen {
    pub(super) leaf: u64,
    pub(super) time: UnixMillis,
    pub(super) fact: Fact,
}

impl<'a> Walk<'a> {
    /// Verifies the checkpoint and every entry of one log.
    pub(super) fn over(basis: Basis<'a>, node: &NodeName, entries: &'a [Vec<u8>], note: &str) -> Self {
        let mut frontier = Frontier::new();
        entries.iter().for_each(|leaf| frontier.append(leaf_hash(leaf)));
        let report = Report {
            node: node.clone(),
            former: false,
            entries: frontier.size(),
            root: frontier.root(),
            intents: 0,
            permits: Vec::new(),
            refusals: Vec::new(),
            approvals: Vec::new(),
            releases: 0,
            signatures: 0,
            keys: 0,
            key_ends: Vec::new(),
            wraps: 0,
            tokens: 0,
            warnings: Vec::new(),
        };
        let roster = rosters::first(basis, entries);
        let machine = Machine::of(roster, node);
        let mut this = Self {
            roster,
            joined: !machine.is_in(basis.roster),
            machine,
            entries,
            approvers: basis.approvers,
            approvals: approvals::Trace::default(),
            known: basis.bundles,
            report,
            findings: Vec::new(),
            facts: Vec::new(),
            time: UnixMillis(0),
            freezes: frozen::Trace::default(),
            bundles: bundles::Trace::default(),
            restores: restored::Trace::default(),
            leaf: 0,
            incarnation: None,
            intents: BTreeMap::new(),
            contents: contents::Contents::default(),
            permits: BTreeSet::new(),
            votes: BTreeMap::new(),
            cleared: BTreeMap::new(),
            signatures: BTreeMap::new(),
            keys: BTreeSet::new(),
            records: BTreeMap::new(),
            key_ends: BTreeMap::new(),
            keks: keks::Keks::default(),
        };
        this.checkpoint(node, note);
        for entry in entries {
            match Event::from_leaf(entry) {
                Ok(event) => this.event(event, entry),
                Err(bad) => this.find(bad),
            }
            this.leaf += 1;
        }
        this.report.signatures = this.signatures.values().sum();
        this.report.keys = this.keys.len() as u64;
        this
    }

    fn checkpoint(&mut self, node: &NodeName, note: &str) {
        let Some(in_roster) = self.roster.node(node) else { return self.find_in_log(Problem::UnknownNode) };
        let origin = checkpoint::origin(&self.roster.cluster, node);
        match Checkpoint::open(note, &origin, &origin, &in_roster.identity) {
            Err(bad) => self.find_in_log(Problem::Checkpoint(bad)),
            Ok(c) if c.size != self.report.entries => {
                self.find_in_log(Problem::Size { checkpoint: c.size, entries: self.report.entries });
            }
            Ok(c) if c.root != self.report.root => {
                self.find_in_log(Problem::Root { checkpoint: c.root, found: self.report.root });
            }
            Ok(_) => {}
        }
    }

    fn find(&mut self, problem: impl Into<Problem>) {
        self.push(Some(self.leaf), problem.into());
    }

    fn find_in_log(&mut self, problem: Problem) {
        self.push(None, problem);
    }

    fn push(&mut self, leaf: Option<u64>, problem: Problem) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding { node: self.report.node.clone(), leaf, problem });
        }
    }

    fn warn(&mut self, what: Oddity) {
        self.report.warnings.push(Warning { node: self.report.node.clone(), leaf: self.leaf, what });
    }

    fn fact(&mut self, fact: Fact) {
        self.facts.push(Seen { leaf: self.leaf, time: self.time, fact });
    }

    fn event(&mut self, event: Event, leaf: &'a [u8]) {
        if event.node != self.report.node {
            return self.find(Problem::OtherNode { said: event.node });
        }
        if let What::Boot { boot_cert, .. } = &event.what {
            self.boot(boot_cert, &event);
        } else if self.incarnation != Some(event.incarnation) {
            self.find(Problem::NotBooted { said: event.incarnation });
        } else if event.time.plus(DISORDER_MS) < self.time {
            self.warn(Oddity::ClockWentBack { ms: self.time.0 - event.time.0 });
        }
        self.time = event.time;
        let checked = match event.what {
            What::SessionFailed { .. } | What::HandedOver { .. } => Ok(()),
            What::Boot { bundle, .. } => self.booted_under(bundle),
            What::IntentReceived { envelope, digest, .. } => self.intent(&envelope, digest),
            What::Content { id, .. } => {
                self.contents.add(id, leaf);
                Ok(())
            }
            What::Decided { tenant, request_id, intent_digest, verdict, bundle, summary, .. } => {
                self.decided((tenant, request_id), intent_digest, verdict, bundle, summary)
            }
            What::Voted { vote } => self.voted(&vote),
            What::Released { tenant, request_id, attempt, certificate, partial_digest } => {
                self.released((tenant, request_id), attempt, &certificate, partial_digest)
            }
            What::Certified { certificate } => self.certified(&certificate),
            What::Abandoned { statement } => self.abandoned(&statement),
            What::Completed { tenant, request_id, intent_digest, key, signatures } => {
                self.completed((tenant, request_id), intent_digest, Completion { key, signatures })
            }
            What::KeyPending { record } => self.key_pending(&record),
            What::KeyActive { certificate } => self.key_active(&certificate),
            What::HsmKeyPending { record } => self.hsm_key_pending(&record),
            What::HsmKeyActive { certificate } => self.hsm_key_active(&certificate),
            What::KekMade(made) => self.kek_made(made),
            What::KekChanged(changed) => self.kek_changed(changed),
            What::HomeRestored(restored) => self.home_restored(restored),
            What::Wrapped(wrapped) => self.wrapped(wrapped),
            What::DomainChanged(changed) => self.domain_changed(changed),
            What::TokensUsed(used) => self.tokens_used(used),
            What::Frozen { statement } => self.frozen(&statement),
            What::Unfreezing { statement } => self.unfreezing(&statement),
            What::Unfrozen { certificate } => self.unfrozen(&certificate),
            What::EpochVoted { vote } => self.epoch_voted(&vote),
            What::EpochActive { certificate } => self.epoch_active(&certificate),
            What::EpochErased { record } => self.epoch_erased(&record),
            What::KeyEndVoted { vote } => self.key_end_voted(&vote),
            What::KeyEndCertified { certificate } => self.key_end_certified(&certificate),
            What::KeyErased { key } => self.key_erased(key),
            // Checking that the file decrypts needs the recovery key, so it is left to recovery drills.
            What::BackedUp { .. } => Ok(()),
            What::Waiting(waiting) => self.waiting(&waiting),
            What::Said { approval } => self.approval(&approval),
            What::Cancelled { cancellation } => self.cancelled(&cancellation),
            What::Reported { outcome } => self.reported(&outcome),
            What::Bundle(event) => self.bundle(&event),
            What::Accepted { statement } => self.accepted(&statement),
            What::Banned { key, peer, .. } => {
                self.warn(Oddity::Banned { peer, key });
                Ok(())
            }
            What::BanLifted { key, peer } => {
                self.warn(Oddity::BanLifted { peer, key });
                Ok(())
            }
        };
        if let Err(problem) = checked {
            self.find(problem);
        }
    }

    fn boot(&mut self, boot_cert: &Envelope, event: &Event) {
        let now = event.incarnation;
        match BootCert::open(boot_cert, self.roster) {
            Err(bad) => self.find(Problem::BootCert(bad)),
            Ok(cert) if cert.node != self.report.node || cert.incarnation != now => self.find(Problem::OtherBoot),
            Ok(cert) => self.started(&cert, event),
        }
        if let Some(before) = self.incarnation.filter(|before| *before >= now) {
            self.find(Problem::BootNotNewer { before, now });
        }
        self.incarnation = Some(now);
    }

    /// Anyone can send an intent, so an invalid one is reported only if the node permits it.
    fn intent(&mut self, envelope: &Envelope, digest: Digest) -> Result<(), Problem> {
        self.report.intents += 1;
        if content_digest(envelope) != digest {
            return Err(Problem::IntentDigest);
        }
        // The digest does not cover the signatures. If several envelopes share a digest, one valid envelope is enough.
        if self.intents.get(&digest).is_some_and(Result::is_ok) {
            return Ok(());
        }
        let believed = self.believe(envelope);
        if believed.is_ok() || !self.intents.contains_key(&digest) {
            self.intents.insert(digest, believed);
        }
        Ok(())
    }

    fn believe(&self, envelope: &Envelope) -> Result<Intent, Problem> {
        let client = Intent::claimed_client(envelope)?;
        let known = self.roster.client(&client).ok_or(Problem::UnknownClient { client: client.clone() })?;
        let intent = known.open_intent(envelope)?;
        self.contents.check(&intent)?;
        if intent.tenant == known.tenant { Ok(intent) } else { Err(Problem::OtherTenant { client }) }
    }

    fn decided(
        &mut self,
        (tenant, request_id): Request,
        intent_digest: Digest,
        verdict: Verdict,
        bundle: Digest,
        summary: String,
    ) -> Result<(), Problem> {
        let leaf = self.leaf;
        self.is_active(request_id, bundle)?;
        match verdict {
            Verdict::Refused { reason, rule, condition } => {
                let line = RefusalLine { leaf, tenant, request_id, reason, rule, condition, summary };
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
                let statements = self.statements(intent, &rule, bundle);
                self.approvals.permitted((tenant.clone(), request_id), &rule, bundle);
                self.permits.insert(((tenant.clone(), request_id), intent_digest, bundle));
                let said = statements.clone().unwrap_or_default();
                self.report.permits.push(PermitLine { leaf, tenant, request_id, rule, summary, statements: said });
                statements.map(drop)
            }
        }
    }

    fn voted(&mut self, vote: &Statement) -> Result<(), Problem> {
        let (cert, bytes) = vote.open(VOTE_TYPE, self.roster).map_err(Problem::Vote)?;
        let body = Rc::new(VoteBody::from_bytes(bytes).map_err(Problem::Vote)?);
        if cert.node != self.report.node || Some(cert.incarnation) != self.incarnation {
            return Err(Problem::OtherVoter { voter: cert.node });
        }
        self.fact(Fact::Vote { voter: self.machine.clone(), body: Rc::clone(&body) });
        let request = (body.tenant.clone(), body.request_id);
        if body.signers.contains(&self.report.node) {
            self.votes.insert((request.clone(), body.attempt), Rc::clone(&body));
        }
        if !self.permits.contains(&(request, body.intent_digest, body.bundle)) {
            return Err(Problem::VoteNotPermitted { request: body.request_id });
        }
        self.vote_is_approved(&body)?;
        self.intent_is_not_frozen(body.intent_digest)
    }

    fn released(
        &mut self,
        request: Request,
        attempt: Attempt,
        certificate: &Certificate,
        partial: Digest,
    ) -> Result<(), Problem> {
        self.report.releases += 1;
        let roster = self.roster_of_votes(certificate);
        let body = Rc::new(certificate.open(roster)?);
        let request_id = request.1;
        if (&body.tenant, body.request_id, body.attempt) != (&request.0, request_id, attempt) {
            return Err(Problem::OtherCertificate { request: request_id, attempt });
        }
        if !body.signers.contains(&self.report.node) {
            return Err(Problem::NotASigner);
        }
        for voter in certificate.voters(roster) {
            self.fact(Fact::Vote { voter: Machine::of(roster, &voter), body: Rc::clone(&body) });
        }
        self.fact(Fact::Certificate { body: Rc::clone(&body) });
        self.fact(Fact::Release { by: self.machine.clone(), body: Rc::clone(&body), partial });
        self.is_not_cancelled(&request)?;
        match self.votes.get(&(request, attempt)) {
            Some(own) if **own == *body => self.intent_is_not_frozen(body.intent_digest),
            _ => Err(Problem::ReleaseWithoutVote { request: request_id }),
        }
    }

    fn abandoned(&mut self, statement: &Statement) -> Result<(), Problem> {
        let (by, what) = Abandonment::open(statement, self.roster).map_err(Problem::Abandonment)?;
        let by = Machine::of(self.roster, &by);
        self.fact(Fact::Abandonment { by, request: (what.tenant, what.request_id), attempt: what.attempt });
        Ok(())
    }

    /// Whether the node has permitted this intent under any bundle.
    fn has_permitted(&self, request: &Request, intent: Digest) -> bool {
        let permit = |bundle| (request.clone(), intent, Digest([bundle; 32]));
        self.permits.range(permit(0)..=permit(0xff)).next().is_some()
    }
}
