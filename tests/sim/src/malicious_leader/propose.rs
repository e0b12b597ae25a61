//! The proposals of a malicious leader.

use super::reservations::{ForgedReservations, forge, reserve_at};
use super::{Attack, LedSession};
use crate::approvers::DESK;
use crate::cluster::{Cluster, ScheduledCall};
use crate::node::{LoadedKey, SessionKey};
use crate::packet::{Body, ProposeRequest};
use rand::RngExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{Freeze, Unfreeze, UnfreezeCertificate};
use tally_domain::vote::Abandonment;
use tally_domain::{Attempt, Digest, FreezeId, NodeName, PartyIndex, Reason, Refusal, Scope, SignerSet};
use tally_ports::store::{AttemptState, WriteBatch};
use tally_signer::admit;
use tally_signer::freeze::Freezes;
use tally_signer::lead::signer_set;
use tally_signer::member::{Proposal, ProposalResponse};
use tally_signer::reservations::attach_reservations;
use tally_signer::session::SessionError;
use tally_signer::sign_session::SignInputs;

/// A proposal before it is changed for single members.
struct Plan {
    session: SessionKey,
    envelope: Envelope,
    peers: Vec<NodeName>,
    loaded: LoadedKey,
    attempt: Attempt,
    signers: SignerSet,
    abandonments: Vec<SignedMessage>,
    forged: Option<ForgedReservations>,
    approvals: Vec<Envelope>,
}

impl Plan {
    /// A signer that is not asked to sign.
    fn unasked_signer(&self, leader_name: &NodeName) -> &NodeName {
        let signers = &self.loaded.record.participants;
        signers.iter().find(|p| *p != leader_name && !self.peers.contains(p)).expect("n is above t")
    }
}

impl Cluster {
    /// Handles a client's call to the malicious leader.
    pub(crate) fn lead_maliciously(&mut self, arrival: &ScheduledCall) {
        let leader_name = &arrival.node;
        let verified = admit::verify_intent(&self.world.bundle, arrival.envelope.clone()).expect("clients are honest");
        self.send_forged_freezes(leader_name, &verified.intent().key.clone());
        let loaded = self.running_node(leader_name).key(&verified.intent().key).expect("the leader has the key");
        let others: Vec<NodeName> = loaded.record.participants.iter().filter(|p| *p != leader_name).cloned().collect();
        let peer_count = usize::from(loaded.record.threshold.t()) - 1;
        let first = others[..peer_count].to_vec();
        let last = others[others.len() - peer_count..].to_vec();
        let own = arrival.envelope.clone();
        let sessions = match self.current_attack() {
            Attack::TwoSets => vec![(first, own.clone()), (last, own)],
            Attack::TwoSessions => vec![(first.clone(), own.clone()), (first, own)],
            Attack::IntentsWithSameId => vec![(first, own), (last, self.attacker().spare_intents[1].clone())],
            _ => vec![(first, own)],
        };
        for (nth, (peers, envelope)) in sessions.into_iter().enumerate() {
            self.start_session(arrival, nth, peers, envelope, loaded.clone());
        }
        self.attacker().next_free_unit += arrival_units(&arrival.envelope) * 2;
    }

    /// Starts one session by proposing it.
    fn start_session(
        &mut self,
        arrival: &ScheduledCall,
        nth: usize,
        peers: Vec<NodeName>,
        envelope: Envelope,
        loaded: LoadedKey,
    ) {
        let leader_name = &arrival.node;
        let attack = self.current_attack();
        let now = self.clock(&arrival.node);
        let bundle = self.world.bundle.clone();
        let mut verified = admit::verify_intent(&bundle, envelope.clone()).expect("clients are honest");
        if verified.intent().client.as_str() == DESK {
            verified = verified.with_approvals(self.attacker().approvals.clone());
        }
        // It reserves the request ID on its disk, for when it behaves correctly again.
        let reserve_batch = WriteBatch { writes: vec![self.reserve_id(&verified)], log_entries: Vec::new() };
        let _ = self.nodes.get_mut(leader_name).expect("a node").journal.commit(reserve_batch);
        let key = (&*loaded.record, loaded.state);
        let sign_request = admit::decode_sign_request(verified.clone(), Some(key)).expect("an honest intent");
        let charges = self.world.charges(&sign_request).expect("the charge fits in an empty bucket");
        let attacker = self.attacker.as_ref().expect("the run has a malicious leader");
        let forged =
            charges.first().map(|charge| forge(attack, charge, attacker.next_free_unit, &attacker.recorded, now, nth));
        let charged = forged.as_ref().map(|l| l.charges.clone()).unwrap_or_default();
        let permit = admit::admit_sign(verified, Some(key), &Freezes::default(), &bundle, now, |_| Ok(charged));
        let reservations = forged.as_ref().and_then(|l| l.reservations.clone());
        let issued_at = reservations.as_ref().map_or(now, tally_domain::Reservations::issued_at);
        let reserved = attach_reservations(permit.expect("permitted"), reservations, issued_at)
            .expect("the forged reservations match the forged charges");
        let approvals = reserved.permit().approvals().to_vec();
        let (members, signers) = signer_set(&loaded.record, leader_name, &peers).expect("t signers");
        let (attempt, abandonments) = self.attempt(leader_name, &envelope, &peers);
        let session = self.rng.random();
        let boot = self.running_node(leader_name).boot.clone();
        let share = loaded.share.clone().expect("a signer");
        let start = SignInputs {
            reserved,
            share,
            pairings: self.running_node(leader_name).pairings.clone(),
            boot,
            bundle,
            members: members.clone(),
            signers: signers.clone(),
            attempt,
            leader: leader_name.clone(),
        };
        let led_session = LedSession {
            arrival: arrival.clone(),
            inputs: Some(start),
            machine: None,
            members,
            waiting: peers.iter().cloned().collect(),
            early: Vec::new(),
            pending_requests: 0,
            delayed_proposals: Vec::new(),
            votes: Vec::new(),
            early_votes: Vec::new(),
        };
        self.attacker().sessions.insert(session, led_session);
        let plan = Plan { session, envelope, peers, loaded, attempt, signers, abandonments, forged, approvals };
        self.send_proposals(leader_name, &plan);
    }

    fn send_proposals(&mut self, leader_name: &NodeName, plan: &Plan) {
        let mut out = Vec::new();
        for (i, peer) in plan.peers.iter().enumerate() {
            let rpc = self.fresh_id();
            self.attacker().rpcs.insert(rpc, plan.session);
            let request = Arc::new(self.proposal(leader_name, peer, i, plan));
            out.push((peer.clone(), Body::Propose { rpc, request }));
        }
        let unasked_signer = plan.unasked_signer(leader_name).clone();
        let first: Vec<_> = match self.current_attack() {
            Attack::VoteOfMember => plan.peers.iter().map(|peer| (peer, 0)).collect(),
            Attack::IntentToVoter
            | Attack::BundleInVote
            | Attack::VoteForOtherSigners
            | Attack::VoteWithoutReservations => {
                vec![(&unasked_signer, 0)]
            }
            Attack::ReservationsDifferForVoters => vec![(&unasked_signer, 1)],
            Attack::ReservationsAtFourPositions => (0..4).map(|nth| (&unasked_signer, nth)).collect(),
            _ => Vec::new(),
        };
        if !first.is_empty() {
            let led_session = self.attacker().sessions.get_mut(&plan.session).expect("the session exists");
            led_session.pending_requests = first.len();
            led_session.delayed_proposals = out;
            first.into_iter().for_each(|(voter, nth)| self.request_early_vote(plan.session, voter, nth));
            return;
        }
        out.into_iter().for_each(|(to, body)| self.send_unchecked(leader_name, &to, body));
    }

    /// The proposal as this member gets it.
    fn proposal(&mut self, leader_name: &NodeName, to: &NodeName, i: usize, plan: &Plan) -> ProposeRequest {
        let attack = self.current_attack();
        let mut proposal = Proposal {
            session: plan.session,
            attempt: plan.attempt,
            signers: plan.signers.to_bytes(),
            abandonments: plan.abandonments.clone(),
            pooled_presignature: None,
            reservations: plan.forged.as_ref().map(|l| l.wire.clone()).unwrap_or_default(),
        };
        let mut envelope = plan.envelope.clone();
        let mut approvals = plan.approvals.clone();
        let mut bundle = self.world.bundle.digest();
        let record = plan.loaded.record.clone();
        let signers = |names: &[&NodeName]| {
            let parties: Vec<PartyIndex> = names.iter().map(|n| record.party(n).expect("a signer")).collect();
            SignerSet::new(record.threshold, &parties).expect("as many as are needed").to_bytes()
        };
        let unasked_signer = plan.unasked_signer(leader_name);
        let all_but = |excluded: &NodeName| {
            let stay = plan.peers.iter().chain([leader_name, unasked_signer]).filter(|n| *n != excluded);
            signers(&stay.collect::<Vec<_>>())
        };
        match attack {
            Attack::IntentToMember if i == 0 => envelope = self.attacker().spare_intents[0].clone(),
            Attack::IntentForged => envelope.signatures[0].signature[0] ^= 1,
            Attack::SignersWithoutLeader => proposal.signers = all_but(leader_name),
            Attack::SignersWithoutMember => proposal.signers = all_but(to),
            Attack::SignersDiffer if i == 1 => proposal.signers = all_but(&plan.peers[0]),
            Attack::WrongApprovalsToMembers => approvals = self.attacker().false_approvals.clone(),
            Attack::BundleStale => bundle = Digest::of(b"an older one"),
            Attack::ReservationsDifferForMembers if i == 1 => {
                let forged = plan.forged.as_ref().expect("a limit");
                let now = self.clock(leader_name);
                let elsewhere = forged.reservations.as_ref().expect("claims").buckets()[0].intervals()[0].to();
                proposal.reservations = encode_at(&forged.charges[0], elsewhere, now);
            }
            _ => {}
        }
        ProposeRequest { envelope, bundle, verdicts: approvals, proposal }
    }

    /// Returns the attempt number that the leader claims, and its supposed proof that earlier attempts were abandoned.
    fn attempt(
        &mut self,
        leader_name: &NodeName,
        envelope: &Envelope,
        peers: &[NodeName],
    ) -> (Attempt, Vec<SignedMessage>) {
        let request = |envelope: &Envelope| {
            let intent = tally_domain::Intent::read_unverified(envelope).expect("an honest intent");
            (intent.tenant, intent.request_id)
        };
        let (tenant, request_id) = request(envelope);
        let abandonment = Abandonment { tenant, request_id, attempt: Attempt(1) };
        let boot = self.running_node(leader_name).boot.clone();
        let own = abandonment.sign(boot.key(), boot.cert());
        let spare = request(&self.attacker().spare_intents[0]);
        let stored_abandonment = |this: &Self, request_key: &_| {
            let rows = this.nodes[&peers[0]].journal.attempts(request_key);
            let abandonment = rows.into_iter().find_map(|row| match row.state {
                AttemptState::Abandoned(bytes) => Some(bytes),
                AttemptState::Voted(_) | AttemptState::Released { .. } => None,
            });
            prost::Message::decode(abandonment.expect("the stalled attempt was abandoned").as_slice())
        };
        match self.current_attack() {
            Attack::AttemptZero => (Attempt(0), Vec::new()),
            Attack::AttemptFarAhead => (Attempt(900), Vec::new()),
            Attack::PromiseOmitted => (Attempt(2), Vec::new()),
            Attack::PromiseForged => {
                let boot_cert = Some(self.running_node(&peers[0]).boot.cert().clone());
                (Attempt(2), vec![SignedMessage { boot_cert, ..own }])
            }
            Attack::PromiseOfAnotherRequest => {
                (Attempt(2), vec![stored_abandonment(self, &spare).expect("a statement")])
            }
            Attack::PromiseBroken => (Attempt(2), vec![own]),
            Attack::VotesOfAnotherAttempt => {
                let request_key = (abandonment.tenant, abandonment.request_id);
                (Attempt(2), vec![stored_abandonment(self, &request_key).expect("a statement")])
            }
            _ => (Attempt(1), Vec::new()),
        }
    }

    /// A member has answered a proposal.
    pub(super) fn on_proposal_response(
        &mut self,
        from: &NodeName,
        rpc: u64,
        response: Result<ProposalResponse, Refusal>,
    ) {
        let response = response.and_then(|response| match response {
            ProposalResponse::Joined(()) | ProposalResponse::Completed(_) => Ok(()),
            ProposalResponse::Conflict(_) => Err(Reason::Contention.into()),
            ProposalResponse::Signed(_) | ProposalResponse::Voted(_) | ProposalResponse::PresignatureMissing => {
                panic!("the malicious leader has proposed no presignature")
            }
        });
        let Some(session) = self.attacker().rpcs.remove(&rpc) else { return };
        let leader_name = self.attacker().node.clone();
        match response {
            Ok(()) => {
                self.record_honest_response(from, None);
                let Some(led_session) = self.attacker().sessions.get_mut(&session) else { return };
                led_session.waiting.remove(from);
                if led_session.waiting.is_empty() {
                    self.open_session(session);
                }
            }
            Err(refusal) => {
                self.record_honest_response(from, Some(refusal.clone()));
                let Some(led_session) = self.attacker().sessions.remove(&session) else { return };
                for peer in led_session.members.names().iter().filter(|n| **n != leader_name && *n != from) {
                    self.send_unchecked(
                        &leader_name,
                        peer,
                        Body::Session { key: session, bytes: SessionError::dismissal() },
                    );
                }
                self.record_response(led_session.arrival.call, Err(refusal));
            }
        }
    }

    /// Sends its invalid freeze or unfreeze messages before it leads.
    fn send_forged_freezes(&mut self, leader_name: &NodeName, key: &tally_domain::KeyName) {
        let boot = self.running_node(leader_name).boot.clone();
        let cluster = boot.cluster.clone();
        let others: BTreeSet<NodeName> = self.world.names.iter().filter(|n| *n != leader_name).cloned().collect();
        let attack = self.current_attack();
        let body = match attack {
            Attack::UnfreezeByOneNode | Attack::UnfreezeForged => {
                let lifts = self.nodes[leader_name]
                    .journal
                    .freezes()
                    .in_force()
                    .map(tally_signer::freeze::SignedFreeze::name)
                    .collect();
                let own = Unfreeze { cluster, intent: Digest::of(b"nobody's"), lifts }.sign(boot.key(), boot.cert());
                let impersonate = |n: &NodeName| SignedMessage {
                    boot_cert: self.nodes[n].running.as_ref().map(|live| live.boot.cert().clone()),
                    ..own.clone()
                };
                let messages = match attack {
                    Attack::UnfreezeByOneNode => vec![own.clone(); 2],
                    _ => others.iter().map(impersonate).collect(),
                };
                Body::Unfreeze { certificate: Arc::new(UnfreezeCertificate { votes: messages }) }
            }
            Attack::FreezeForged => {
                let scope = Scope::Key(key.clone());
                let id = FreezeId([7; 16]);
                let freeze = Freeze { cluster, scope, id, intent: Digest::of(b"nobody's"), time: self.now };
                let victim = others.first().expect("others");
                let boot_cert = self.nodes[victim].running.as_ref().map(|live| live.boot.cert().clone());
                let message = SignedMessage { boot_cert, ..freeze.sign(boot.key(), boot.cert()) };
                Body::Freeze { message: Arc::new(message) }
            }
            _ => return,
        };
        others.iter().for_each(|to| self.send_unchecked(leader_name, to, body.clone()));
    }
}

fn encode_at(charge: &tally_domain::Charge, from: u128, now: tally_domain::UnixMillis) -> Vec<u8> {
    reserve_at(charge, from, now).to_bytes()
}

fn arrival_units(envelope: &Envelope) -> u128 {
    let intent = tally_domain::Intent::read_unverified(envelope).expect("an honest intent");
    intent.content.len() as u128
}
