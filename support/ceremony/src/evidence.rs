//! Collects what one node's audit log says about a run, one entry at a time.
//!
//! The caller must have audited the log. That audit has verified each certificate, approval and signature that is read
//! here without a check.

use crate::Run;
use crate::record::{LogHead, Outcome};
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::event::{BootMachine, BundleEvent};
use tally_audit::merkle::leaf_hash;
use tally_audit::{Event, EventBody, Frontier, Verdict};
use tally_domain::activation::{BundleCertificate, BundleVote};
use tally_domain::key::KeyRecord;
use tally_domain::key::end::KeyRetirement;
use tally_domain::key::import::ImportParams;
use tally_domain::{Approval, ApproverName, Digest, Intent, RequestId, Tenant, approval};
use tally_policy::SignedBundle;

/// The evidence in one log. After the closing record's checkpoint, only bundles and changes of the key are read.
pub struct Evidence<'a> {
    run: &'a Run,
    key: Option<&'a KeyRecord>,
    pub(crate) head: &'a LogHead,
    tree: Frontier,
    /// Whether the log begins with the entries that the checkpoint covers.
    pub(crate) matches_checkpoint: bool,
    /// The program and HSM of the latest start.
    pub(crate) machine: Option<BootMachine>,
    pub(crate) certified: Option<Certified>,
    /// The digest of the latest backup of the key's share, and its recovery key.
    pub(crate) backup: Option<(Digest, Digest)>,
    pub(crate) has_trial: bool,
    pub(crate) other_signatures: u64,
    pub(crate) approvers: BTreeSet<ApproverName>,
    /// The one-time keys of each import intent that has the key's request ID. Anybody may send such an intent.
    offered_imports: BTreeMap<Digest, Vec<Digest>>,
    /// The one-time keys of the intent that this node permitted.
    pub(crate) one_time_keys: Option<Vec<Digest>>,
    /// Whether the run has added a key, even if no record says so, and it is not retired.
    pub(crate) has_usable_key: bool,
    /// What has happened to the key since it had the shares that the transcript describes.
    pub(crate) changes: Vec<LoggedChange>,
    proposed: Vec<SignedBundle>,
    /// The bundle that the opening record names, if it has been active.
    pub(crate) opening_bundle: Option<SignedBundle>,
    pub(crate) active_bundle: Option<SignedBundle>,
}

/// The state of a node when it logged the key's certificate.
pub(crate) struct Certified {
    pub(crate) entry: u64,
    pub(crate) machine: Option<BootMachine>,
    pub(crate) bundle: Option<Digest>,
}

/// An event that ends the use of a key's shares.
#[derive(PartialEq)]
pub(crate) enum KeyChange {
    NewShares(Box<KeyRecord>),
    Retirement(KeyRetirement),
}

/// A change of the key in one log.
pub(crate) struct LoggedChange {
    pub(crate) change: KeyChange,
    pub(crate) is_before_closing: bool,
}

impl<'a> Evidence<'a> {
    /// Starts to read the log that one of the closing record's checkpoints describes.
    pub fn new(run: &'a Run, head: &'a LogHead) -> Self {
        Self {
            run,
            key: run.key(),
            head,
            tree: Frontier::new(),
            matches_checkpoint: false,
            machine: None,
            certified: None,
            backup: None,
            has_trial: false,
            other_signatures: 0,
            approvers: BTreeSet::new(),
            offered_imports: BTreeMap::new(),
            one_time_keys: None,
            has_usable_key: false,
            changes: Vec::new(),
            proposed: Vec::new(),
            opening_bundle: None,
            active_bundle: None,
        }
    }

    /// The tree of the entries so far. Compare it with the audited log's, in case the file has changed since.
    pub fn tree(&self) -> &Frontier {
        &self.tree
    }

    /// Reads the next entry.
    pub fn add(&mut self, entry: &[u8]) {
        let is_before_closing = self.tree.size() < self.head.size;
        let body = Event::from_entry(entry).map(|event| event.body);
        if let Some(change) = body.as_ref().ok().and_then(|body| self.key_change(body)) {
            self.changes.push(LoggedChange { change, is_before_closing });
        }
        match body {
            Ok(EventBody::Bundle(event)) => self.add_bundle(event),
            Ok(body) if is_before_closing => self.add_event(body),
            _ => {}
        }
        self.tree.append(leaf_hash(entry));
        if self.tree.size() == self.head.size {
            self.matches_checkpoint = self.tree.root() == self.head.root.0;
        }
    }

    fn key_change(&self, body: &EventBody) -> Option<KeyChange> {
        let key = self.key?;
        match body {
            EventBody::EpochActive { certificate } => {
                let record = certificate.unverified_vote()?.record;
                (record.name == key.name && record.epoch > key.epoch).then(|| KeyChange::NewShares(Box::new(record)))
            }
            EventBody::RetirementCertified { certificate } => {
                let vote = certificate.unverified_vote().ok()?;
                (vote.key == key.name).then_some(KeyChange::Retirement(vote.stage))
            }
            _ => None,
        }
    }

    fn add_event(&mut self, body: EventBody) {
        let name = &self.run.opening.body.key;
        match body {
            EventBody::Boot { machine, .. } => self.machine = machine,
            EventBody::KeyActive { certificate } => {
                let record = certificate.unverified_record();
                self.has_usable_key |= record.as_ref().is_some_and(|record| self.run.has_added(record));
                self.add_certificate(record);
            }
            EventBody::EpochActive { certificate } => {
                self.add_certificate(certificate.unverified_vote().map(|vote| vote.record))
            }
            EventBody::RetirementCertified { certificate } => {
                self.has_usable_key &= !certificate.unverified_vote().is_ok_and(|vote| vote.key == *name);
            }
            EventBody::BackedUp { key, epoch, file_digest, recovery_key } => {
                if key == *name && self.key.is_some_and(|record| record.epoch == epoch) {
                    self.backup = Some((file_digest, recovery_key));
                }
            }
            EventBody::Completed { key, signatures, .. } if key == *name => {
                signatures.iter().for_each(|logged| self.add_signature(&logged.to_sign, &logged.signature));
            }
            other => self.add_request_event(other),
        }
    }

    /// Reads the entries of the request that made the key.
    fn add_request_event(&mut self, body: EventBody) {
        let Some(key) = self.key.filter(|_| self.certified.is_none()) else { return };
        let is_own = |tenant: &Tenant, id: RequestId| *tenant == key.tenant && id == key.request_id;
        match body {
            EventBody::ApproverDecided { approval } => {
                let counts =
                    |one: &Approval| is_own(&one.tenant, one.request_id) && one.verdict == approval::Verdict::Approve;
                self.approvers.extend(Approval::read_unverified(&approval).ok().filter(counts).map(|one| one.approver));
            }
            EventBody::IntentReceived { envelope, digest, .. } if key.imported => {
                let intent =
                    Intent::read_unverified(&envelope).ok().filter(|intent| is_own(&intent.tenant, intent.request_id));
                let params = intent.and_then(|intent| ImportParams::of(&intent)?.ok());
                self.offered_imports.extend(params.map(|params| (digest, params.one_time_keys)));
            }
            EventBody::Decided { tenant, request_id, intent_digest, verdict: Verdict::Permitted { .. }, .. }
                if is_own(&tenant, request_id) =>
            {
                self.one_time_keys = self.offered_imports.get(&intent_digest).cloned();
            }
            _ => {}
        }
    }

    fn add_certificate(&mut self, record: Option<KeyRecord>) {
        if record.is_some() && record.as_ref() == self.key && self.certified.is_none() {
            let bundle = self.active_bundle.as_ref().map(SignedBundle::digest);
            self.certified = Some(Certified { entry: self.tree.size(), machine: self.machine.clone(), bundle });
        }
    }

    fn add_signature(&mut self, signed: &[u8], logged: &[u8]) {
        let Some(key) = self.key else { return };
        if tally_chains::trial::to_sign(key.scheme, &self.run.opening.body.run.0).to_bytes() == signed {
            let is_recorded =
                |outcome: &Outcome| matches!(outcome, Outcome::Trial { signature } if signature.0 == logged);
            self.has_trial |= self.run.outcomes().any(|(_, outcome)| is_recorded(outcome));
        } else {
            self.other_signatures += 1;
        }
    }

    fn add_bundle(&mut self, event: BundleEvent) {
        let read = |envelope: &[u8]| SignedBundle::from_bytes(envelope).ok();
        let activated = match event {
            BundleEvent::Pinned { envelope } => read(&envelope),
            BundleEvent::Activated { certificate, envelope } => read(&envelope).or_else(|| {
                let digest = activated_digest(&certificate)?;
                self.proposed.iter().find(|bundle| bundle.digest() == digest).cloned()
            }),
            BundleEvent::Seen { envelope, .. } => return self.proposed.extend(read(&envelope)),
            _ => return,
        };
        if let Some(bundle) = &activated {
            self.proposed.retain(|other| other.header().version > bundle.header().version);
            if bundle.digest() == self.run.opening.body.bundle.0 && self.tree.size() < self.head.size {
                self.opening_bundle = Some(bundle.clone());
            }
        }
        self.active_bundle = activated;
    }
}

fn activated_digest(certificate: &BundleCertificate) -> Option<Digest> {
    let vote = BundleVote::from_bytes(&certificate.votes.first()?.signed.as_ref()?.payload);
    vote.ok().map(|vote| vote.bundle.digest)
}
