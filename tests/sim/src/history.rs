//! The history of everything that the nodes have sent. Each message from an honest node is checked against its disk at
//! that moment.

mod direct;
mod secrets;

use crate::approvers::{DESK, has_enough_approvals};
use crate::byzantine::{Message, read};
use crate::decisions::request_key;
use crate::journal::RequestKey;
use crate::node::{Node, SessionKey};
use crate::packet::Body;
use crate::world::{Limit, World};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::reservation::Claimant;
use tally_domain::vote::{QuorumCertificate, VOTE_TYPE, VoteBody};
use tally_domain::{Attempt, BucketReservation, Digest, Intent, KeyName, NodeName, Refusal, Reservations, UnixMillis};
use tally_mpc::HEADER_BYTES;
use tally_ports::store::{Conflict, Write, WriteBatch};
use tally_signer::approval::decode_verdict;
use tally_signer::member::{ProposalResponse, VoteOutcome};
use tally_signer::recovery::{AttemptOutcome, AttemptReport};
use tally_signer::session::Failure;
use tally_signer::sign_session::SignInputs;

/// A session that failed at one node.
#[derive(Debug, Clone)]
pub struct FailureRecord {
    pub node: NodeName,
    /// The error that ended the session, as the session describes it.
    pub error: String,
    /// The refusal for the caller.
    pub refusal: Refusal,
    /// The nodes that are blamed.
    pub culprits: Vec<NodeName>,
    /// The nodes that did not respond.
    pub missing: Vec<NodeName>,
}

type NodeAttempt = (NodeName, RequestKey, Attempt);

/// Names a node's part of a presignature that was made ahead of time.
fn presignature_part_id(node: &NodeName, presignature: Digest) -> Digest {
    Digest::of(&[node.as_str().as_bytes(), &presignature.0].concat())
}

pub struct History {
    pub(crate) world: Arc<World>,
    /// Descriptions of the violated invariants.
    pub violations: Vec<String>,
    /// The failed sessions.
    pub failures: Vec<FailureRecord>,
    /// How often each kind of event has happened.
    pub counts: BTreeMap<&'static str, u64>,
    partials: BTreeMap<NodeAttempt, Vec<u8>>,
    abandonments: BTreeSet<NodeAttempt>,
    /// The request and attempt of each session at each node.
    session_attempts: BTreeMap<(NodeName, SessionKey), NodeAttempt>,
    /// The request and attempt for which each node has offered each presignature in direct signing.
    offers: BTreeMap<(NodeName, Digest), NodeAttempt>,
    /// The digest of each node's last protocol message in each session, which shows its one-time material.
    materials: BTreeMap<(NodeName, SessionKey), Digest>,
    /// The partial signature made from each piece of one-time material.
    partial_by_material: BTreeMap<Digest, Vec<u8>>,
    /// The key of each session.
    keys: BTreeMap<SessionKey, KeyName>,
    /// Releases of limited requests that honest nodes have made durable.
    releases: Vec<ChargedRelease>,
    secret_uses: secrets::SecretUses,
}

/// The release of a partial signature for a charged request: its time, the reservation's claimant and the units.
pub(crate) struct ChargedRelease {
    pub(crate) released_at: UnixMillis,
    pub(crate) claimant: Claimant,
    pub(crate) units: u128,
}

impl History {
    pub(crate) fn new(world: Arc<World>) -> Self {
        Self {
            world,
            violations: Vec::new(),
            failures: Vec::new(),
            counts: BTreeMap::new(),
            partials: BTreeMap::new(),
            abandonments: BTreeSet::new(),
            session_attempts: BTreeMap::new(),
            offers: BTreeMap::new(),
            materials: BTreeMap::new(),
            partial_by_material: BTreeMap::new(),
            keys: BTreeMap::new(),
            releases: Vec::new(),
            secret_uses: secrets::SecretUses::default(),
        }
    }

    pub(crate) fn record_violation(&mut self, what: String) {
        self.violations.push(what);
    }

    /// Records a write that the store refused. A race with another request, an approver, a freeze, a roster change or
    /// retention explains some conflicts. The node's own checks should prevent all others.
    pub(crate) fn record_conflict(&mut self, this_node: &NodeName, conflict: &Conflict) {
        use Conflict::{Frozen, OtherBundle, Rejected, RequestDigest, Reservation, Syncing, Tombstoned};
        if !matches!(
            conflict,
            RequestDigest | Reservation { .. } | Rejected(_) | Frozen(..) | OtherBundle | Syncing | Tombstoned(_)
        ) {
            self.record_violation(format!("{this_node} attempted a write that its store must reject: {conflict}"));
        }
    }

    pub(crate) fn record_failure(&mut self, this_node: &NodeName, error: &dyn std::fmt::Debug, failure: &Failure) {
        self.count("failed session");
        self.failures.push(FailureRecord {
            node: this_node.clone(),
            error: format!("{error:?}"),
            refusal: failure.refusal.clone(),
            culprits: failure.culprits.clone(),
            missing: failure.missing.clone(),
        });
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Checks a packet that leaves an honest node.
    pub(crate) fn check_outgoing(&mut self, from: &NodeName, node: &Node, body: &Body) {
        self.check_direct_signing(from, node, body);
        match body {
            Body::Session { key, bytes } => match read(bytes) {
                Some(Message::Statement(vote)) => _ = self.check_vote(from, node, &vote),
                Some(Message::Partial(partial)) => {
                    let node_attempt = self.session_attempts[&(from.clone(), *key)].clone();
                    self.check_partial(node_attempt, node, &partial);
                    self.check_used_once(from, self.materials[&(from.clone(), *key)], partial);
                }
                Some(Message::Protocol { bytes, .. }) => {
                    self.materials.insert((from.clone(), *key), Digest::of(&bytes[HEADER_BYTES..]));
                }
                _ => {}
            },
            Body::RecoverReply { response: Ok(recovered), .. } => {
                self.count("recovery");
                recovered.attempts.iter().for_each(|report| self.check_report(from, node, report));
            }
            Body::Complete { result, .. } => {
                self.count("result announced");
                if !node.journal.results().any(|(_, known)| known == result) {
                    self.record_violation(format!("{from} announces a result that it has not stored"));
                }
            }
            Body::Propose { .. } => self.count("proposal"),
            Body::ProposeReply { response: Ok(ProposalResponse::PresignatureMissing), .. } => {
                self.count("presignature missing")
            }
            Body::VoteReply { response: Ok(VoteOutcome::Vote(vote)), .. } => {
                self.check_non_signer_vote(from, node, vote)
            }
            Body::VoteReply { response: Ok(VoteOutcome::Conflict(_)), .. }
            | Body::ProposeReply { response: Ok(ProposalResponse::Conflict(_)), .. } => self.count("collision"),
            Body::Vote { .. } => self.count("vote request"),
            Body::Verdicts { envelope, verdicts, .. } => self.check_gossiped_verdicts(from, node, envelope, verdicts),
            Body::ProposeReply { .. }
            | Body::Presign { .. }
            | Body::PresignReply { .. }
            | Body::VoteReply { .. }
            | Body::Exchange { .. }
            | Body::ExchangeReply { .. }
            | Body::CheckReservations { .. }
            | Body::CheckReservationsReply { .. }
            | Body::Probe { .. }
            | Body::ProbeReply { .. }
            | Body::SyncPage { .. }
            | Body::SyncPageReply { .. }
            | Body::Recover { .. }
            | Body::RecoverReply { .. }
            | Body::Outcome { .. }
            | Body::OutcomeReply { .. }
            | Body::Freeze { .. }
            | Body::Unfreeze { .. } => {}
        }
    }

    /// A signing session begins at a node, with a presignature from its pool or without.
    pub(crate) fn record_session(
        &mut self,
        this_node: &NodeName,
        session: SessionKey,
        inputs: &SignInputs,
        presignature: Option<Digest>,
    ) {
        let verified = inputs.reserved.permit().subject().verified();
        self.record_session_key(session, &verified.intent().key);
        self.session_attempts
            .insert((this_node.clone(), session), (this_node.clone(), request_key(verified), inputs.attempt));
        if let Some(presignature) = presignature {
            self.count("session with a presignature");
            self.materials.insert((this_node.clone(), session), presignature_part_id(this_node, presignature));
        }
    }

    pub(crate) fn record_session_key(&mut self, session: SessionKey, key: &KeyName) {
        self.keys.insert(session, key.clone());
    }

    /// S-3.15: a peer that has failed a check receives no further message in any session with that key, not even an
    /// abort.
    pub(crate) fn check_not_banned(&mut self, from: &NodeName, to: &NodeName, node: &Node, body: &Body) {
        let key = match body {
            Body::Session { key, .. } => self.keys.get(key).cloned(),
            body => self.key_of_exchange(from, node, body),
        };
        if key.is_some_and(|key| node.has_banned(&key, to)) {
            self.record_violation(format!("S-3.15: {from} sends a message to {to}, which it has banned"));
        }
    }

    /// Records that a node's machine was replaced. The old machine's promises to abandon attempts no longer apply, but
    /// its released partial signatures still exist.
    pub(crate) fn record_replacement(&mut self, node: &NodeName) {
        self.abandonments.retain(|(by, ..)| by != node);
    }

    /// Records that a node imposed a freeze.
    pub(crate) fn record_freeze(&mut self) {
        self.count("freeze");
    }

    /// Records that a node accepted an approval or rejection.
    pub(crate) fn record_verdict(&mut self) {
        self.count("approver verdict");
    }

    /// Checks that a node forwards only approvals and rejections that are on its own disk.
    fn check_gossiped_verdicts(&mut self, from: &NodeName, node: &Node, request: &Envelope, verdicts: &[Envelope]) {
        self.count("verdict gossip");
        let intent = Intent::read_unverified(request).expect("an honest intent");
        let rows = node.journal.verdicts(&(intent.tenant, intent.request_id));
        let known: Vec<_> = rows.iter().filter_map(decode_verdict).collect();
        if verdicts.iter().any(|message| !known.contains(message)) {
            self.record_violation(format!("{from} gossips an approver's verdict that it has not stored"));
        }
    }

    /// S-2.2 step 13: for a request that needs approval, a node neither votes nor releases until enough approvals are
    /// on its own disk, and never after a rejection is. A release counts from when it is written, because after a crash
    /// the node cannot know whether the partial signature was sent, and sends it again.
    pub(crate) fn check_approved(&mut self, from: &NodeName, node: &Node, request: &RequestKey) {
        let (reserved, _) = node.journal.request(request).expect("a request that was taken");
        if reserved.client.as_str() != DESK {
            return;
        }
        self.count("approved vote or release");
        if let Some(approver) = node.journal.rejected_by(request) {
            self.record_violation(format!("{from} votes or releases though {approver} has rejected it"));
        }
        let rows = node.journal.verdicts(request);
        let verdicts: Vec<_> = rows.iter().filter_map(decode_verdict).collect();
        if !has_enough_approvals(reserved.intent_digest, verdicts.iter()) {
            self.record_violation(format!("{from} votes or releases with too few approvals"));
        }
    }

    /// Nothing leaves a node for a key that it knows to be frozen.
    fn check_not_frozen(&mut self, from: &NodeName, node: &Node, request: &RequestKey) {
        let reserved = node.journal.request(request).expect("a request that was taken");
        if let Err(frozen) = node.journal.freezes().check(&reserved.0.key) {
            self.violations.push(format!("{from} votes or releases though it knows of a freeze: {frozen:?}"));
        }
    }

    /// The releases in a write batch that are charged to the limit.
    pub(crate) fn releases_in(&self, batch: &WriteBatch, released_at: UnixMillis) -> Vec<ChargedRelease> {
        let spent = |write: &Write| {
            let Write::Release { certificate, .. } = write else { return None };
            let certificate = QuorumCertificate::decode(certificate.as_slice()).expect("an own certificate");
            let body = self
                .world
                .bundle
                .roster()
                .verify_with_history(|past_roster| certificate.open(past_roster))
                .expect("an own certificate");
            let units = body.reservations.as_ref()?.buckets().iter().map(BucketReservation::amount).sum();
            Some(ChargedRelease { released_at, claimant: body.claimant(), units })
        };
        batch.writes.iter().filter_map(spent).collect()
    }

    pub(crate) fn record_releases(&mut self, releases: Vec<ChargedRelease>) {
        releases.iter().for_each(|_| self.count("limited release"));
        self.releases.extend(releases);
    }

    /// I5: the amounts signed within any period as long as the limit's window add up to at most its maximum.
    pub(crate) fn verify_limit(&mut self) {
        let Some(Limit { max, window_ms }) = self.world.limit else { return };
        let within = |from: UnixMillis| -> u128 {
            let inside = self.releases.iter().filter(|r| (from..from.plus(window_ms)).contains(&r.released_at));
            // Of several releases for one effect that happens only once, the largest counts.
            let mut most: BTreeMap<_, u128> = BTreeMap::new();
            inside.for_each(|r| {
                let most = most.entry(r.claimant.exclusion_key).or_default();
                *most = r.units.max(*most);
            });
            most.values().sum()
        };
        let most = self.releases.iter().map(|r| within(r.released_at)).max().unwrap_or(0);
        if most > max {
            self.record_violation(format!("I5: {most} of {max} within one window"));
        }
    }

    /// I8: a vote is on disk before it is sent.
    fn check_vote(&mut self, from: &NodeName, node: &Node, bytes: &[u8]) -> VoteBody {
        self.count("vote");
        let message = SignedMessage::decode(bytes).expect("an honest vote");
        let (_, body) = message.open_past(VOTE_TYPE, self.world.bundle.roster()).expect("an honest vote");
        let vote = VoteBody::from_bytes(body).expect("an honest vote");
        let request = (vote.tenant.clone(), vote.request_id);
        self.check_not_frozen(from, node, &request);
        self.check_approved(from, node, &request);
        if node.journal.vote(&request, vote.attempt) != Some(bytes) {
            self.record_violation(format!("I8: {from} sends a vote that it has not stored"));
        }
        vote
    }

    /// I8 for a voter outside the signer set: all reservations of its vote are on disk before the vote is sent.
    fn check_non_signer_vote(&mut self, from: &NodeName, node: &Node, message: &SignedMessage) {
        self.count("vote of a voter outside S");
        let (_, body) = message.open_past(VOTE_TYPE, self.world.bundle.roster()).expect("an honest vote");
        let vote = VoteBody::from_bytes(body).expect("an honest vote");
        self.check_approved(from, node, &(vote.tenant.clone(), vote.request_id));
        assert!(vote.reservations.is_some(), "a vote for a limited request");
        self.check_reservations_stored(from, node, &vote);
    }

    fn check_reservations_stored(&mut self, from: &NodeName, node: &Node, vote: &VoteBody) {
        let by = vote.claimant();
        for reservation in vote.reservations.iter().flat_map(Reservations::buckets) {
            let ledger = node.journal.bucket(&reservation.bucket());
            if !ledger.voted().any(|v| v.claimant == by && v.intervals == reservation.intervals()) {
                self.record_violation(format!("I8: {from} votes without storing its reservations"));
            }
        }
    }

    /// I2, I7: a partial signature is on disk before it is sent, always has the same bytes, and never follows a promise
    /// to abandon the attempt.
    fn check_partial(&mut self, node_attempt: NodeAttempt, node: &Node, bytes: &[u8]) {
        self.count("partial");
        let (from, request, attempt) = &node_attempt;
        self.check_not_frozen(from, node, request);
        if node.journal.vote(request, *attempt).is_none() || node.journal.released(request, *attempt) != Some(bytes) {
            self.violations.push(format!("I7: {from} releases a partial signature that it has not stored"));
        }
        if self.abandonments.contains(&node_attempt) {
            self.violations.push(format!("{from} releases in an attempt that it promised to abandon"));
        }
        let known = self.partials.entry(node_attempt.clone()).or_insert_with(|| bytes.to_vec());
        if known != bytes {
            self.violations.push(format!("I2: {} released two partials for one attempt", node_attempt.0));
        }
    }

    /// I3: one-time material yields only one partial signature. Quorum certificates cannot reveal a second use, because
    /// a vote binds the material together with its session.
    fn check_used_once(&mut self, from: &NodeName, material: Digest, partial: Vec<u8>) {
        if *self.partial_by_material.entry(material).or_insert_with(|| partial.clone()) != partial {
            self.record_violation(format!("I3: {from} released two partials from the same one-time material"));
        }
    }

    fn check_report(&mut self, from: &NodeName, node: &Node, report: &AttemptReport) {
        let request = (report.vote.tenant.clone(), report.vote.request_id);
        let node_attempt = (from.clone(), request, report.vote.attempt);
        match &report.outcome {
            AttemptOutcome::Released { partial, .. } => self.check_partial(node_attempt, node, partial),
            AttemptOutcome::Abandoned(_) => {
                self.count("promise");
                if self.partials.contains_key(&node_attempt) {
                    self.record_violation(format!("{from} promises to abandon what it released"));
                }
                self.abandonments.insert(node_attempt);
            }
        }
    }
}
