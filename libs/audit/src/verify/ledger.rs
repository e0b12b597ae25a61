//! Checks facts that must be unique, across all entries of all logs that are verified together.
//!
//! A `Fact` here is something that a verified log entry proves, such as a vote or a signature. It is unrelated to the
//! facts that policy rules read. To "release" is to send a partial signature.

use super::FINDINGS_MAX;
use super::finding::{Finding, KekProblem, Problem};
use super::machines::Machine;
use super::reservations::{BucketReservations, Overlap};
use super::signature::{self, KeyKind};
use super::warning::{Warning, WarningKind};
use crate::event::LoggedSignature;
use std::collections::BTreeMap;
use std::rc::Rc;
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::key::KeyRecord;
use tally_domain::vote::VoteBody;
use tally_domain::{Attempt, Digest, Epoch, HsmKeyRecord, KeyName, Material, NodeName, RequestId, Scheme, Tenant};

/// Identifies a request. It is permanently bound to one digest.
pub(super) type RequestKey = (Tenant, RequestId);

/// The set of logs available, which determines whether a missing event is a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogCoverage {
    /// One log: a missing event may be in another.
    OneLog,
    /// Several logs, but not of all share-holders.
    SomeLogs,
    /// The logs of all share-holders: an event that none of them has is missing.
    AllSigners,
}

/// A verified fact from one audit log entry, to be compared with all others.
pub(super) enum Fact {
    /// A node's vote.
    Vote { voter: Machine, body: Rc<VoteBody> },
    /// Every node of the signer set S voted.
    Certificate { body: Rc<VoteBody> },
    /// A node sent its partial signature.
    Release { signer: Machine, body: Rc<VoteBody>, partial: Digest },
    /// A node promised never to send its partial signature for an attempt.
    Abandonment { signer: Machine, request: RequestKey, attempt: Attempt },
    /// Signatures that verify.
    Completion { request: RequestKey, intent_digest: Digest, completion: Rc<Completion>, method: SigningMethod },
    /// A key that all its participants certified.
    Key { record: Rc<KeyRecord> },
    /// A node assigned a name to an HSM key.
    Name { voter: Machine, record: Rc<HsmKeyRecord> },
    /// An HSM key whose name a majority has certified.
    HsmKey { record: Rc<HsmKeyRecord> },
    /// A KEK was used. `first` identifies the KEK's first version, as this log records it.
    KekUse { kek: KeyName, first: FirstVersion },
}

/// A KEK's first version, if the log has it.
pub(super) type FirstVersion = Option<(KekId, KeyCheckValue)>;

/// The way a signature was produced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SigningMethod {
    /// By the signer set S together.
    Threshold {
        /// The scheme under which the signature verifies.
        scheme: Scheme,
        /// Whether the node of the log had voted for the request.
        voted: bool,
    },
    /// By the HSM of the node that wrote the log.
    Hsm,
}

/// The signatures of one request, and their key.
pub(super) struct Completion {
    pub(super) key: KeyName,
    pub(super) signatures: Vec<LoggedSignature>,
}

/// The log and entry in which a fact was found.
#[derive(Clone)]
pub(super) struct EntryPosition {
    node: NodeName,
    entry_index: u64,
}

/// The signatures of a request as one entry records them.
struct SignedRequest {
    position: EntryPosition,
    request: RequestKey,
    intent_digest: Digest,
    completion: Rc<Completion>,
    method: SigningMethod,
}

/// Records the first occurrence of every fact that must be unique.
pub(super) struct FactLedger {
    scope: LogCoverage,
    votes: BTreeMap<(Machine, RequestKey, Attempt), Rc<VoteBody>>,
    digests: BTreeMap<RequestKey, (Rc<VoteBody>, EntryPosition)>,
    nonces: BTreeMap<Digest, Rc<VoteBody>>,
    partials: BTreeMap<(Machine, Digest), Digest>,
    /// Whether each machine released or abandoned each attempt.
    outcomes: BTreeMap<(Machine, RequestKey, Attempt), AttemptOutcome>,
    signatures: BTreeMap<RequestKey, (Rc<Completion>, EntryPosition)>,
    /// Keyed by the first half of a signature: r, or R for Ed25519. The value includes a digest of the whole signature
    /// and the signed data.
    nonce_points: BTreeMap<(KeyName, Vec<u8>), (RequestKey, Digest)>,
    keys: BTreeMap<KeyName, (Rc<KeyRecord>, EntryPosition)>,
    epochs: BTreeMap<(KeyName, Epoch), (Rc<KeyRecord>, EntryPosition)>,
    names: BTreeMap<(Machine, KeyName), Rc<HsmKeyRecord>>,
    hsm_keys: BTreeMap<KeyName, (Rc<HsmKeyRecord>, EntryPosition)>,
    signed_requests: Vec<SignedRequest>,
    /// The certified limit reservations, and the reservations that each node has voted for.
    certified_reservations: BucketReservations,
    voted_reservations: BTreeMap<Machine, BucketReservations>,
    kek_uses: Vec<(EntryPosition, KeyName, FirstVersion)>,
    findings: Vec<Finding>,
    warnings: Vec<Warning>,
}

/// How a node ended its part in an attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptOutcome {
    Released,
    Abandoned,
}

impl FactLedger {
    pub(super) fn new(scope: LogCoverage) -> Self {
        Self {
            scope,
            votes: BTreeMap::new(),
            digests: BTreeMap::new(),
            nonces: BTreeMap::new(),
            partials: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            signatures: BTreeMap::new(),
            nonce_points: BTreeMap::new(),
            keys: BTreeMap::new(),
            epochs: BTreeMap::new(),
            names: BTreeMap::new(),
            hsm_keys: BTreeMap::new(),
            signed_requests: Vec::new(),
            certified_reservations: BucketReservations::default(),
            voted_reservations: BTreeMap::new(),
            kek_uses: Vec::new(),
            findings: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Compares one fact with all before it.
    pub(super) fn add(&mut self, node: &NodeName, entry_index: u64, fact: &Fact) {
        let position = EntryPosition { node: node.clone(), entry_index };
        let result = match fact {
            Fact::Vote { voter, body } => {
                self.voted_reservations.entry(voter.clone()).or_default().add(body, &position);
                self.check_single_vote(voter, body)
            }
            Fact::Certificate { body } => {
                self.certified_reservations.add(body, &position);
                if let Err(problem) = self.check_single_digest(body, &position) {
                    self.add_finding(&position, problem);
                }
                self.check_nonce_unique(body)
            }
            Fact::Release { signer, body, partial } => self.check_single_partial(signer, body, *partial),
            Fact::Abandonment { signer, request, attempt } => {
                self.record_outcome(signer, request, *attempt, AttemptOutcome::Abandoned)
            }
            Fact::Completion { request, intent_digest, completion, method } => {
                self.signed_requests.push(SignedRequest {
                    position: position.clone(),
                    request: request.clone(),
                    intent_digest: *intent_digest,
                    completion: Rc::clone(completion),
                    method: *method,
                });
                if let Err(problem) = self.check_nonce_point_unique(request, completion, *method) {
                    self.add_finding(&position, problem);
                }
                self.check_single_result(request, completion, &position)
            }
            Fact::Key { record } => self.check_single_key_record(record, &position),
            Fact::Name { voter, record } => self.check_name_assigned_once(voter, record),
            Fact::HsmKey { record } => self.check_single_hsm_key(record, &position),
            Fact::KekUse { kek, first } => {
                self.kek_uses.push((position.clone(), kek.clone(), *first));
                Ok(())
            }
        };
        if let Err(problem) = result {
            self.add_finding(&position, problem);
        }
    }

    /// Checks every signature against its certificate and key, which may appear in any log. Returns all findings and
    /// warnings.
    pub(super) fn finish(mut self) -> (Vec<Finding>, Vec<Warning>) {
        for signed in std::mem::take(&mut self.signed_requests) {
            if let Err(problem) = self.check_certified(&signed) {
                self.add_finding(&signed.position, problem);
            }
            if let Err(problem) = self.check_signing_key(&signed) {
                self.add_finding(&signed.position, problem);
            }
        }
        for (position, kek, first) in std::mem::take(&mut self.kek_uses) {
            if let Err(problem) = self.check_kek_use(&position, kek, first) {
                self.add_finding(&position, problem.into());
            }
        }
        self.check_overlaps();
        (self.findings, self.warnings)
    }

    /// Checks that no two claimants have certified reservations that overlap (invariant I4), and identifies nodes that
    /// voted for overlapping ones.
    fn check_overlaps(&mut self) {
        for Overlap { position, bucket, request, other } in std::mem::take(&mut self.certified_reservations).overlaps()
        {
            self.add_finding(
                &position,
                Problem::ReservationsOverlap { bucket: bucket.0, request: request.1, other: other.1 },
            );
        }
        for (voter, reservations) in std::mem::take(&mut self.voted_reservations) {
            for Overlap { position, request, other, .. } in reservations.overlaps() {
                let problem = Problem::ReservedTwice { voter: voter.node.clone(), request: request.1, other: other.1 };
                self.add_finding(&position, problem);
            }
        }
    }

    fn add_finding(&mut self, position: &EntryPosition, problem: Problem) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding {
                node: position.node.clone(),
                entry_index: Some(position.entry_index),
                problem,
            });
        }
    }

    fn warn(&mut self, position: &EntryPosition, kind: WarningKind) {
        self.warnings.push(Warning { node: position.node.clone(), entry_index: position.entry_index, kind });
    }

    /// Checks that a signer casts only one vote per attempt. Voters outside S are exempt, because they guard only
    /// limits.
    fn check_single_vote(&mut self, voter: &Machine, body: &Rc<VoteBody>) -> Result<(), Problem> {
        if !body.signers.contains(&voter.node) {
            return Ok(());
        }
        let vote_key = (voter.clone(), (body.tenant.clone(), body.request_id), body.attempt);
        let first = self.votes.entry(vote_key).or_insert_with(|| Rc::clone(body));
        if *first == *body {
            return Ok(());
        }
        Err(Problem::TwoVotes { voter: voter.node.clone(), request: body.request_id, attempt: body.attempt })
    }

    /// Checks that all attempts of a request certify the same digest.
    fn check_single_digest(&mut self, body: &Rc<VoteBody>, position: &EntryPosition) -> Result<(), Problem> {
        let request = (body.tenant.clone(), body.request_id);
        let (first, first_position) =
            self.digests.entry(request).or_insert_with(|| (Rc::clone(body), position.clone()));
        if (first.digest, first.intent_digest) == (body.digest, body.intent_digest) {
            return Ok(());
        }
        Err(Problem::TwoDigests { request: body.request_id, other: first_position.node.clone() })
    }

    /// Checks that a nonce appears in only one certificate (S-3.4).
    fn check_nonce_unique(&mut self, body: &Rc<VoteBody>) -> Result<(), Problem> {
        let first = self.nonces.entry(body.nonce_binding).or_insert_with(|| Rc::clone(body));
        if *first == *body {
            return Ok(());
        }
        Err(Problem::NonceReused { request: body.request_id, other: first.request_id })
    }

    /// Checks that a nonce yields only one partial signature (S-3.3), and an abandoned attempt none.
    fn check_single_partial(&mut self, signer: &Machine, body: &VoteBody, partial: Digest) -> Result<(), Problem> {
        if *self.partials.entry((signer.clone(), body.nonce_binding)).or_insert(partial) != partial {
            return Err(Problem::TwoPartials { request: body.request_id });
        }
        self.record_outcome(signer, &(body.tenant.clone(), body.request_id), body.attempt, AttemptOutcome::Released)
    }

    fn record_outcome(
        &mut self,
        signer: &Machine,
        request: &RequestKey,
        attempt: Attempt,
        outcome: AttemptOutcome,
    ) -> Result<(), Problem> {
        if *self.outcomes.entry((signer.clone(), request.clone(), attempt)).or_insert(outcome) == outcome {
            return Ok(());
        }
        Err(Problem::ReleasedAndAbandoned { node: signer.node.clone(), request: request.1, attempt })
    }

    /// Checks that a nonce point appears in only one signature, because two equations with one nonce reveal the key. An
    /// HSM may sign the same data twice with the same nonce (RFC 8032 requires this for Ed25519). That is safe, because
    /// the identical signatures form a single equation.
    fn check_nonce_point_unique(
        &mut self,
        request: &RequestKey,
        completion: &Rc<Completion>,
        method: SigningMethod,
    ) -> Result<(), Problem> {
        for logged in &completion.signatures {
            let point = logged.signature.iter().take(32).copied().collect();
            let equation = Digest::of(&[logged.signature.as_slice(), &logged.to_sign].concat());
            let first = self.nonce_points.entry((completion.key.clone(), point));
            let (first, first_equation) = first.or_insert_with(|| (request.clone(), equation));
            if *first_equation != equation || (first != request && method != SigningMethod::Hsm) {
                return Err(Problem::SameNonce { key: completion.key.clone(), request: request.1, other: first.1 });
            }
        }
        Ok(())
    }

    /// Checks that a request has only one result.
    fn check_single_result(
        &mut self,
        request: &RequestKey,
        completion: &Rc<Completion>,
        position: &EntryPosition,
    ) -> Result<(), Problem> {
        let (first, first_position) =
            self.signatures.entry(request.clone()).or_insert_with(|| (Rc::clone(completion), position.clone()));
        // Derivation paths are not compared, because another check reports a wrong path.
        let same = |(a, b): (&LoggedSignature, &LoggedSignature)| {
            (&a.signature, &a.to_sign, &a.public_key) == (&b.signature, &b.to_sign, &b.public_key)
        };
        if first.signatures.len() == completion.signatures.len()
            && first.signatures.iter().zip(&completion.signatures).all(same)
        {
            return Ok(());
        }
        Err(Problem::TwoSignatures { request: request.1, other: first_position.node.clone() })
    }

    /// Checks that a name has only one key, and each epoch only one record.
    fn check_single_key_record(&mut self, record: &Rc<KeyRecord>, position: &EntryPosition) -> Result<(), Problem> {
        let (first, first_position) =
            self.keys.entry(record.name.clone()).or_insert_with(|| (Rc::clone(record), position.clone()));
        if first.identity() != record.identity() {
            return Err(Problem::TwoKeys { key: record.name.clone(), other: first_position.node.clone() });
        }
        let epoch_entry = self.epochs.entry((record.name.clone(), record.epoch));
        let (first, first_position) = epoch_entry.or_insert_with(|| (Rc::clone(record), position.clone()));
        if first != record {
            return Err(Problem::TwoKeys { key: record.name.clone(), other: first_position.node.clone() });
        }
        match self.hsm_keys.get(&record.name) {
            Some((_, first_position)) => {
                Err(Problem::TwoKeys { key: record.name.clone(), other: first_position.node.clone() })
            }
            None => Ok(()),
        }
    }

    /// Checks that a node never assigns one name to two keys.
    fn check_name_assigned_once(&mut self, voter: &Machine, record: &Rc<HsmKeyRecord>) -> Result<(), Problem> {
        let first = self.names.entry((voter.clone(), record.name.clone())).or_insert_with(|| Rc::clone(record));
        if *first == *record {
            return Ok(());
        }
        Err(Problem::NameAssignedTwice { voter: voter.node.clone(), key: record.name.clone() })
    }

    fn check_single_hsm_key(&mut self, record: &Rc<HsmKeyRecord>, position: &EntryPosition) -> Result<(), Problem> {
        let first = self.hsm_keys.entry(record.name.clone()).or_insert_with(|| (Rc::clone(record), position.clone()));
        let other = match self.keys.get(&record.name) {
            Some((_, first_position)) => first_position,
            None if first.0 == *record => return Ok(()),
            None => &first.1,
        };
        Err(Problem::TwoKeys { key: record.name.clone(), other: other.node.clone() })
    }

    fn check_certified(&mut self, signed: &SignedRequest) -> Result<(), Problem> {
        let request = signed.request.1;
        let SigningMethod::Threshold { scheme, voted } = signed.method else { return Ok(()) };
        if let Some((body, _)) = self.digests.get(&signed.request) {
            let digest = signature::digest_in_votes(KeyKind::Threshold(scheme), &signed.completion.signatures);
            let same = digest == Some(body.digest) && signed.intent_digest == body.intent_digest;
            return if same { Ok(()) } else { Err(Problem::NotCertified { request }) };
        }
        if self.scope == LogCoverage::AllSigners {
            return Err(Problem::NoCertificate { request });
        }
        // Another attempt, of other signers, may have completed what this node voted for.
        if voted {
            self.warn(&signed.position, WarningKind::CertificateElsewhere { request });
        }
        Ok(())
    }

    fn check_signing_key(&mut self, signed: &SignedRequest) -> Result<(), Problem> {
        let SignedRequest { completion, request, .. } = signed;
        let key = completion.key.clone();
        let SigningMethod::Threshold { scheme, .. } = signed.method else { return self.check_hsm_signature(signed) };
        let mut signatures = completion.signatures.iter();
        let mut are_children =
            |record| signatures.all(|s| signature::is_child_key(record, &s.path, &s.public_key, &s.to_sign));
        match self.keys.get(&key) {
            Some((record, _)) if record.scheme == scheme && are_children(record) => {}
            Some(_) => return Err(Problem::OtherKey { request: request.1, key }),
            None if self.scope == LogCoverage::AllSigners => return Err(Problem::NoKey { request: request.1, key }),
            None => self.warn(&signed.position, WarningKind::KeyElsewhere { key }),
        }
        Ok(())
    }

    /// The home node's own log must contain the key's record, so a missing record is a fault in every scope.
    fn check_hsm_signature(&self, signed: &SignedRequest) -> Result<(), Problem> {
        let SignedRequest { completion, request, position, .. } = signed;
        let (key, request) = (completion.key.clone(), request.1);
        match self.hsm_keys.get(&key) {
            None => Err(Problem::NoKey { request, key }),
            Some((record, _))
                if !completion
                    .signatures
                    .iter()
                    .all(|s| signature::matches_hsm_key(record, &s.path, &s.public_key)) =>
            {
                Err(Problem::OtherKey { request, key })
            }
            Some((record, _)) if record.home != position.node => {
                Err(Problem::NotHome { request, key, home: record.home.clone() })
            }
            Some(_) => Ok(()),
        }
    }

    /// The home node's own log must contain the KEK's record, so a missing record is a fault in every scope.
    fn check_kek_use(&self, position: &EntryPosition, kek: KeyName, first: FirstVersion) -> Result<(), KekProblem> {
        match self.hsm_keys.get(&kek) {
            None => Err(KekProblem::NoKek { kek }),
            Some((record, _)) if record.home != position.node => {
                Err(KekProblem::NotHome { kek, home: record.home.clone() })
            }
            Some((record, _)) => match record.material {
                Material::Kek { id, check_value } if first == Some((id, check_value)) => Ok(()),
                Material::Kek { .. } | Material::Signing(_) | Material::Tokens { .. } => {
                    Err(KekProblem::OtherKek { kek })
                }
            },
        }
    }
}
