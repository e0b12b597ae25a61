//! The node's side of `LeaderHost`: timers, calls to peers, and metrics.

use super::NodeHost;
use crate::approval;
use crate::disk::commit;
use crate::limits;
use crate::node::inflight::Guard;
use crate::node::last_signed::Part;
use crate::peers::{epochs, greet};
use crate::request::decisions;
use crate::sign::drive::{Machine as _, deliver, drive_presigning, drive_signature};
use crate::sign::messages;
use crate::sign::pending_checks::Marked;
use crate::timings::timings;
use crate::watch::stages::Stages;
use crate::wire;
use futures_util::future::join_all;
use std::time::Duration;
use tally_audit::event::Origin;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::{EpochState, Step};
use tally_domain::{Attempt, Intent, KeyName, NodeName, PartyIndex, Reason, Refusal};
use tally_mpc::Presigned;
use tally_proto::v1;
use tally_signer::admit::{Opened, Permit, Subject};
use tally_signer::claims::RoomSearch;
use tally_signer::host::SessionKey;
use tally_signer::lead::{Audience, LeaderHost};
use tally_signer::member::{Proposal, ProposalAnswer, Reports};
use tally_signer::presign::{self, Order, PresignHost};
use tally_signer::result::SignResult;
use tally_signer::session::Failed;
use tally_signer::sign_session::{SignSession, Start};

impl LeaderHost for NodeHost {
    type Stage = Stages;

    async fn take(&self, intent: &Intent) -> Guard {
        self.node.inflight.take(&intent.tenant, intent.request_id).await
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn decide_with_approvals(
        &self,
        opened: &Opened,
        origin: &Origin,
        admit: impl Fn(Opened) -> Result<Permit, Refusal>,
    ) -> Result<Permit, Refusal> {
        match approval::decide_with_approvals(&self.node, opened, admit).await {
            Ok(permit) => Ok(permit),
            Err(refusal) => Err(approval::wait_or_refuse(&self.node, opened, origin.clone(), refusal).await),
        }
    }

    async fn log_received(&self, opened: &Opened, origin: &Origin) -> Result<(), Refusal> {
        let leaves = vec![decisions::received(&self.node, opened, origin.clone())];
        commit(&self.node, Step { writes: vec![decisions::reserve_id(opened)], leaves }).await
    }

    async fn log_no_room(&self, permit: &Permit, origin: &Origin, search: &RoomSearch, refusal: Refusal) -> Refusal {
        let usage = limits::usage::after_refusal(&self.node, &permit.claimant(), permit.charges(), search, &refusal);
        decisions::log_refusal_with_usage(&self.node, permit.subject().opened(), origin.clone(), refusal, usage).await
    }

    async fn log_room_found(&self, permit: &Permit, origin: &Origin) -> Result<(), Refusal> {
        let (node, opened) = (&self.node, permit.subject().opened());
        let usage = || limits::usage::taken(node, &permit.claimant(), permit.charges());
        decisions::log_room_found(node, opened, origin, permit.rule(), || self.summary(permit), usage).await
    }

    fn former_holders(&self, intent: &Intent) -> Result<Vec<KeyRecord>, Refusal> {
        self.node.epochs.former_holders(&intent.key, intent.request_id, &*self.node.store)
    }

    fn former_records(&self, key: &KeyName) -> Result<Vec<KeyRecord>, Refusal> {
        let rows = self.node.store.key_epochs(key)?.into_iter().rev();
        Ok(rows.filter(|row| matches!(row.state, EpochState::Replaced { .. })).map(|row| row.record).collect())
    }

    fn peers(&self) -> Vec<NodeName> {
        self.node.peers.by_reachability()
    }

    fn is_reachable(&self, peer: &NodeName) -> bool {
        self.node.peers.status(peer).reachable
    }

    fn is_learning(&self, peer: &NodeName) -> bool {
        self.node.peers.status(peer).learning
    }

    async fn probe(&self, peers: &[NodeName]) {
        join_all(peers.iter().map(|peer| tokio::time::timeout(timings().voter_probe, greet(&self.node, peer)))).await;
    }

    async fn ask_for_reports(&self, peers: &[NodeName], opened: &Opened) -> Vec<Result<Reports, Refusal>> {
        let epoch = self.node.keys.get(&opened.intent().key).map_or(0, |held| held.record.epoch.0);
        join_all(peers.iter().map(|peer| async move {
            let request = v1::RecoverRequest { intent: Some(wire::envelope_out(opened.envelope())), epoch };
            let mut answer = self.node.peers.ask(peer, |mut p| async move { p.recover(request).await }).await?;
            self.node.fences.keep_leaf(peer, answer.leaf.take().map(wire::statement_in));
            Ok(messages::reports_in(peer, answer))
        }))
        .await
    }

    async fn propose(
        &self,
        peers: &[NodeName],
        permit: &Permit,
        proposal: &Proposal,
    ) -> Vec<Result<ProposalAnswer, Refusal>> {
        join_all(peers.iter().map(|peer| async move {
            let request = messages::proposal_out(&self.node, permit, proposal);
            let answer = self.node.peers.ask(peer, |mut p| async move { p.propose_sign(request).await }).await;
            if answer.as_ref().is_err_and(|refusal| matches!(refusal.reason, Reason::StaleEpoch | Reason::KeyChanging))
            {
                epochs::catch_up(&self.node, vec![peer.clone()], &permit.subject().intent().key).await;
            }
            messages::proposal_answer_in(&self.node, peer, answer?)
        }))
        .await
    }

    fn send(&self, to: &NodeName, key: &KeyName, session: SessionKey, from: PartyIndex, bytes: Vec<u8>) {
        let (node, key, to) = (self.node.clone(), key.clone(), to.clone());
        tokio::spawn(async move { deliver(&node, &key, &to, session, from.get(), bytes).await });
    }

    async fn run_session(
        &self,
        seat: Marked,
        start: Start,
        presigned: Option<Presigned>,
    ) -> Result<SignResult, Failed> {
        drive_signature(&self.node, seat, start, presigned).await
    }

    async fn hand_result(&self, member: &NodeName, subject: &Subject, result: &[u8]) {
        self.node.note_signed(&subject.intent().key, Part::Led);
        approval::hand_result(&self.node, member, subject.opened(), result).await;
    }

    fn announce(&self, to: Audience, subject: &Subject, result: &[u8]) {
        self.node.note_signed(&subject.intent().key, Part::Led);
        approval::tell_result(&self.node, to, subject.opened(), result);
    }

    fn begin_stage(&self, stage: &'static str) -> Stages {
        Stages::begin(&self.node.metrics, SignSession::NAME, stage)
    }

    fn note_adopted(&self, key: &KeyName) {
        self.node.note_signed(key, Part::Heard);
    }

    fn note_hopeless(&self, attempt: Attempt, refusal: &Refusal) {
        tracing::warn!(attempt = attempt.0, %refusal, "the stored partial signatures do not combine into a valid signature");
    }
}

impl PresignHost for NodeHost {
    async fn order(&self, peers: &[NodeName], order: &Order) -> Vec<Result<(), Refusal>> {
        let request = &v1::PresignRequest {
            session: order.session.to_vec(),
            key: order.key.to_string(),
            epoch: order.epoch.0,
            signers: order.signers.clone(),
            count: u32::try_from(order.count).unwrap_or(u32::MAX),
        };
        join_all(peers.iter().map(|peer| async move {
            self.node.peers.ask(peer, |mut p| async move { p.presign(request.clone()).await }).await.map(drop)
        }))
        .await
    }

    async fn run_presigning(&self, seat: Marked, start: presign::Start) -> Result<(), Failed> {
        drive_presigning(&self.node, seat, start).await
    }
}
