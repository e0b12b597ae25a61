//! The simulator's side of `LeaderHost`: calls to peers as packets.

use super::intent_request_key;
use crate::drive::{InboxHandle, drive};
use crate::guards::Guard;
use crate::packet::{Body, ProposeRequest, ReplyTo};
use crate::tasks::SimHost;
use rand::RngExt as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::{Attempt, Epoch, Intent, KeyName, NodeName, PartyIndex, Reason, Refusal, Reservations};
use tally_mpc::Presigned;
use tally_signer::admit::{Permit, SignRequest, VerifiedIntent};
use tally_signer::direct::PartialExchange;
use tally_signer::host::{Host as _, SessionKey};
use tally_signer::lead::{Audience, Inquiry, LeaderHost};
use tally_signer::member::{Outcome, Proposal, ProposalResponse, Reports, VoteOutcome};
use tally_signer::reservations::BudgetSearch;
use tally_signer::result::SignResult;
use tally_signer::session::FailedSession;
use tally_signer::sign_session::SignInputs;

impl SimHost {
    /// Sends each peer a request, and waits for all responses or the timeout.
    pub(crate) async fn call<T>(
        &self,
        peers: &[NodeName],
        request: impl Fn(u64) -> Body,
        read: impl Fn(Body) -> Result<T, Refusal>,
    ) -> Vec<Result<T, Refusal>> {
        let rpc = self.with(|cluster, _| cluster.fresh_id());
        self.with(|cluster, node| peers.iter().for_each(|peer| cluster.send(node, peer, request(rpc))));
        self.until_or_timeout(|cluster, node| {
            peers.iter().all(|peer| cluster.running_node(node).replies.contains_key(&(rpc, peer.clone()))).then_some(())
        })
        .await;
        let response = |peer: &NodeName| {
            let reply = self.with(|cluster, node| cluster.running_node(node).replies.remove(&(rpc, peer.clone())));
            if reply.is_none() {
                self.with(|cluster, node| cluster.running_node(node).unreachable.insert(peer.clone()));
            }
            reply.map_or(Err(Reason::Signers.into()), &read).map_err(|refusal| refusal.with("node", peer.as_str()))
        };
        peers.iter().map(response).collect()
    }

    /// As [`Self::call`], for one peer.
    async fn call_one<T>(
        &self,
        peer: &NodeName,
        request: impl Fn(u64) -> Body,
        read: impl Fn(Body) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        self.call(std::slice::from_ref(peer), request, read).await.pop().expect("one response")
    }

    fn is_off(&self, guard: Guard) -> bool {
        self.with(|cluster, _| cluster.disabled_guard == Some(guard))
    }
}

fn complete(sign_request: &SignRequest, result: &[u8]) -> Body {
    Body::Complete { envelope: Arc::new(sign_request.verified().envelope().clone()), result: result.to_vec() }
}

impl LeaderHost for SimHost {
    type Stage = ();

    async fn lock(&self, intent: &Intent) -> Rc<()> {
        self.until(|cluster, node| cluster.running_node(node).try_lock(intent_request_key(intent))).await
    }

    async fn pause(&self, _: Duration) {
        self.sleep().await;
    }

    async fn decide_with_approvals(
        &self,
        verified: &VerifiedIntent,
        origin: &IntentSender,
        inquiry: Inquiry,
        admit: impl Fn(VerifiedIntent) -> Result<Permit, Refusal>,
    ) -> Result<Permit, Refusal> {
        match self.with(|cluster, node| cluster.with_stored_approvals(node, verified)).and_then(admit) {
            Ok(permit) => Ok(permit),
            Err(missing) if missing.reason == Reason::ApprovalsRequired => {
                self.write(|cluster, node| cluster.store_pending(node, verified, origin, &missing)).await?;
                Err(missing)
            }
            Err(refusal) if inquiry.defers(&refusal) => Err(refusal),
            Err(refusal) => Err(self.log_refusal(verified, origin, refusal).await),
        }
    }

    async fn log_received(&self, verified: &VerifiedIntent, origin: &IntentSender) -> Result<(), Refusal> {
        self.commit(self.with(|cluster, node| cluster.received_batch(node, verified, origin))).await
    }

    async fn log_budget_exhausted(
        &self,
        permit: &Permit,
        origin: &IntentSender,
        _: &BudgetSearch,
        refusal: Refusal,
    ) -> Refusal {
        self.log_refusal(permit.subject().verified(), origin, refusal).await
    }

    /// Does nothing, because the simulator logs the policy decision again on every call.
    async fn log_budget_found(&self, _: &Permit, _: &IntentSender) -> Result<(), Refusal> {
        Ok(())
    }

    fn peers(&self) -> Vec<NodeName> {
        self.with(|cluster, node| {
            let mut peers: Vec<_> = cluster.bundle_at(node).roster().nodes.iter().map(|n| n.name.clone()).collect();
            peers.retain(|name| name != node);
            peers.sort_by_cached_key(|peer| {
                // Ask the malicious node first, because it is the subject of the run.
                let honest = cluster.malicious_member.as_ref().is_none_or(|malicious| malicious.node != *peer);
                (honest, cluster.running_node(node).unreachable.contains(peer), cluster.rng.random::<u32>())
            });
            peers
        })
    }

    fn is_reachable(&self, peer: &NodeName) -> bool {
        self.with(|cluster, node| !cluster.running_node(node).unreachable.contains(peer))
    }

    /// A malicious node asks a new machine even during its state sync.
    fn is_syncing(&self, peer: &NodeName) -> bool {
        self.with(|cluster, node| !cluster.is_malicious(node) && cluster.journal(peer).is_syncing())
    }

    fn clock_offset_ms(&self, peer: &NodeName) -> u64 {
        self.with(|cluster, node| cluster.clock(node).0.abs_diff(cluster.clock(peer).0))
    }

    async fn probe(&self, peers: &[NodeName]) {
        self.call(peers, |rpc| Body::Probe { rpc }, Ok).await;
    }

    async fn request_reports(&self, peers: &[NodeName], verified: &VerifiedIntent) -> Vec<Result<Reports, Refusal>> {
        let envelope = Arc::new(verified.envelope().clone());
        let read = |reply| match reply {
            Body::RecoverReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call(peers, |rpc| Body::Recover { rpc, envelope: envelope.clone() }, read).await
    }

    async fn request_outcome(
        &self,
        peer: &NodeName,
        verified: &VerifiedIntent,
        epoch: Epoch,
    ) -> Result<Outcome, Refusal> {
        let envelope = Arc::new(verified.envelope().clone());
        let read = |reply| match reply {
            Body::OutcomeReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call_one(peer, |rpc| Body::Outcome { rpc, envelope: envelope.clone(), epoch }, read).await
    }

    async fn propose(
        &self,
        peers: &[NodeName],
        permit: &Permit,
        proposal: &Proposal,
    ) -> Vec<Result<ProposalResponse, Refusal>> {
        let request = Arc::new(ProposeRequest {
            envelope: permit.subject().verified().envelope().clone(),
            bundle: permit.bundle(),
            verdicts: permit.approvals().to_vec(),
            proposal: proposal.clone(),
        });
        let read = |reply| match reply {
            Body::ProposeReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call(peers, |rpc| Body::Propose { rpc, request: request.clone() }, read).await
    }

    async fn request_vote(&self, voter: NodeName, permit: &Permit, body: &[u8]) -> Result<VoteOutcome, Refusal> {
        let request = |rpc| Body::Vote {
            reply_to: ReplyTo::Call(rpc),
            envelope: Arc::new(permit.subject().verified().envelope().clone()),
            verdicts: Arc::new(permit.approvals().to_vec()),
            body: Arc::new(body.to_vec()),
        };
        let read = |reply| match reply {
            Body::VoteReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call_one(&voter, request, read).await
    }

    async fn exchange_partials(&self, member: &NodeName, exchange: PartialExchange) -> Result<Vec<u8>, Refusal> {
        let read = |reply| match reply {
            Body::ExchangeReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call_one(member, |rpc| Body::Exchange { rpc, exchange: exchange.clone() }, read).await
    }

    async fn check_reservations(&self, peer: NodeName, reservations: &Reservations) -> Result<bool, Refusal> {
        if self.is_off(Guard::PartitionCheck) {
            return Ok(false);
        }
        let read = |reply| match reply {
            Body::CheckReservationsReply { in_use, .. } => Ok(in_use),
            _ => panic!("unexpected response type"),
        };
        self.call_one(&peer, |rpc| Body::CheckReservations { rpc, reservations: reservations.clone() }, read).await
    }

    fn send(&self, to: &NodeName, key: &KeyName, session: SessionKey, _: PartyIndex, bytes: Vec<u8>) {
        self.with(|cluster, node| cluster.send_in_session(node, to, key, session, bytes));
    }

    async fn run_session(
        &self,
        inbox: InboxHandle,
        start: SignInputs,
        presigned: Option<Presigned>,
    ) -> Result<SignResult, FailedSession> {
        drive(self, inbox, start, presigned).await
    }

    /// The member gets only the ordinary announcement. The invariants must hold even if it never arrives.
    async fn deliver_result(&self, _: &NodeName, sign_request: &SignRequest, result: &[u8]) {
        if !self.is_off(Guard::ResultDelivery) {
            self.announce(Audience::Signers, sign_request, result);
        }
    }

    fn announce(&self, to: Audience, sign_request: &SignRequest, result: &[u8]) {
        let body = complete(sign_request, result);
        let bundle = self.bundle();
        self.with(|cluster, node| match to {
            Audience::All => cluster.gossip(node, &body),
            Audience::Signers => {
                let signers = bundle.roster().signers().filter(|signer| signer.name != *node);
                signers.for_each(|signer| cluster.send(node, &signer.name, body.clone()));
            }
        });
    }

    fn announce_to_non_signers(&self, member: &NodeName, sign_request: &SignRequest, result: &[u8]) {
        for peer in self.peers().iter().filter(|peer| *peer != member) {
            self.with(|cluster, node| cluster.send(node, peer, complete(sign_request, result)));
        }
    }

    fn begin_stage(&self, _: &'static str) {}

    fn note_adopted(&self, _: &KeyName) {
        self.with(|cluster, _| cluster.history.count("adopted result"));
    }

    fn note_uncombinable(&self, _: Attempt, _: &Refusal) {
        self.with(|cluster, _| cluster.history.count("hopeless attempt"));
    }
}
