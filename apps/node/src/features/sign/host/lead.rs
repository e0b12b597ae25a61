//! The node's side of `LeaderHost`: timers, calls to peers, and metrics.

use super::NodeHost;
use crate::features::heartbeat::send_heartbeat;
use crate::features::shares::epochs;
use crate::features::sign::drive::{SessionMachine as _, deliver, drive_presigning, drive_signature};
use crate::features::sign::messages;
use crate::features::sign::pending_checks::SessionWithMarker;
use crate::features::sign::stalls::OnStall;
use crate::net::links::{Patience, rpc};
use crate::net::stall::{self, Delay};
use crate::net::{large, wire};
use crate::pipeline::request::decisions;
use crate::pipeline::state::inflight::InflightGuard;
use crate::pipeline::state::last_signed::SigningRole;
use crate::pipeline::{approval, limits};
use crate::state::disk::commit;
use crate::telemetry::stages::StageTimer;
use crate::timings::timings;
use futures_util::future::join_all;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::key::KeyRecord;
use tally_domain::{Attempt, Epoch, Intent, KeyName, NodeName, PartyIndex, Reason, Refusal, Reservations};
use tally_mpc::Presigned;
use tally_ports::store::{EpochState, WriteBatch};
use tally_proto::v1;
use tally_signer::admit::{Permit, SignRequest, VerifiedIntent};
use tally_signer::direct::PartialExchange;
use tally_signer::host::SessionKey;
use tally_signer::lead::{Audience, Inquiry, LeaderHost};
use tally_signer::member::{Outcome, Proposal, ProposalResponse, Reports, VoteOutcome};
use tally_signer::presign::{self, PresignHost, PresignParams};
use tally_signer::reservations::BudgetSearch;
use tally_signer::result::SignResult;
use tally_signer::session::{FailedSession, SessionError};
use tally_signer::sign_session::{SignInputs, SignSession};
use tally_signer::size;
use tonic::{Code, Response};
use tracing::Instrument as _;

impl LeaderHost for NodeHost {
    type Stage = StageTimer;

    async fn lock(&self, intent: &Intent) -> InflightGuard {
        self.ctx.inflight().take(&intent.tenant, intent.request_id).await
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn decide_with_approvals(
        &self,
        verified: &VerifiedIntent,
        origin: &IntentSender,
        inquiry: Inquiry,
        admit: impl Fn(VerifiedIntent) -> Result<Permit, Refusal>,
    ) -> Result<Permit, Refusal> {
        match approval::decide_with_approvals(&self.ctx, verified, admit).await {
            Ok(permit) => {
                self.time_limit.admit(&self.ctx.long_requests, permit.subject().jobs().count()).map(|()| permit)
            }
            Err(refusal) if inquiry.defers(&refusal) => Err(refusal),
            Err(refusal) => Err(approval::queue_or_refuse(&self.ctx, verified, origin.clone(), refusal).await),
        }
    }

    async fn log_received(&self, verified: &VerifiedIntent, origin: &IntentSender) -> Result<(), Refusal> {
        let entries = vec![decisions::received_entry(&self.ctx, verified, origin.clone())];
        commit(&self.ctx, WriteBatch { writes: vec![decisions::reserve_id(verified)], log_entries: entries }).await
    }

    async fn log_budget_exhausted(
        &self,
        permit: &Permit,
        origin: &IntentSender,
        search: &BudgetSearch,
        refusal: Refusal,
    ) -> Refusal {
        let usage = limits::usage::after_refusal(&self.ctx, &permit.claimant(), permit.charges(), search, &refusal);
        decisions::log_refusal_with_usage(&self.ctx, permit.subject().verified(), origin.clone(), refusal, usage).await
    }

    async fn log_budget_found(&self, permit: &Permit, origin: &IntentSender) -> Result<(), Refusal> {
        let ctx = &self.ctx;
        let verified = permit.subject().verified();
        let usage = || limits::usage::current(ctx, &permit.claimant(), permit.charges());
        decisions::log_budget_available(ctx, verified, origin, permit.rule(), || self.summary(permit), usage).await
    }

    fn former_holders(&self, intent: &Intent) -> Result<Vec<KeyRecord>, Refusal> {
        self.ctx.past_epochs.former_holders(&intent.key, intent.request_id, &*self.ctx.store)
    }

    fn former_records(&self, key: &KeyName) -> Result<Vec<KeyRecord>, Refusal> {
        let rows = self.ctx.store.key_epochs(key)?.into_iter().rev();
        Ok(rows.filter(|row| matches!(row.state, EpochState::Replaced { .. })).map(|row| row.record).collect())
    }

    fn peers(&self) -> Vec<NodeName> {
        self.ctx.peers.by_reachability()
    }

    fn is_reachable(&self, peer: &NodeName) -> bool {
        self.ctx.peers.status(peer).reachable
    }

    fn clock_offset_ms(&self, peer: &NodeName) -> u64 {
        self.ctx.peers.status(peer).clock_offset_ms.unsigned_abs()
    }

    fn is_syncing(&self, peer: &NodeName) -> bool {
        self.ctx.peers.status(peer).syncing
    }

    async fn probe(&self, peers: &[NodeName]) {
        join_all(
            peers
                .iter()
                .map(|peer| tokio::time::timeout(timings().voter_probe, send_heartbeat(&self.ctx.heartbeat, peer))),
        )
        .await;
    }

    async fn request_reports(&self, peers: &[NodeName], verified: &VerifiedIntent) -> Vec<Result<Reports, Refusal>> {
        let epoch = self.ctx.keys.get(&verified.intent().key).map_or(0, |entry| entry.record.epoch.0);
        join_all(peers.iter().map(|peer| async move {
            let request = v1::RecoverRequest { intent: Some(wire::envelope_to_proto(verified.envelope())), epoch };
            let call = self.ctx.call_peer::<rpc::Recover>(peer, request, Patience::probing(self.skipped.allows(peer)));
            let response = large::with_extra_time(size::extra_step_time(verified.intent()), call).await;
            if is_stalled(&response) {
                self.skipped.record(peer);
            }
            let mut response = response?;
            self.ctx.fences.record_last_entry(peer, response.leaf.take().map(wire::signed_message_from_proto));
            Ok(messages::reports_from_proto(peer, response))
        }))
        .await
    }

    async fn request_outcome(
        &self,
        peer: &NodeName,
        verified: &VerifiedIntent,
        epoch: Epoch,
    ) -> Result<Outcome, Refusal> {
        let intent = Some(wire::envelope_to_proto(verified.envelope()));
        let request = stall::request(v1::ReadOutcomeRequest { intent, epoch: epoch.0 }, true);
        let ctx = self.ctx.clone();
        let peer = peer.clone();
        // The task outlives a leader that has enough answers. A peer closes a connection with many cancelled calls.
        let call = tokio::spawn(async move {
            let call = ctx.peers.call_with_probe(&peer, |mut p| async move {
                match p.read_outcome(request).await {
                    // A node of 0.3.0 cannot answer, but must not count as unreachable.
                    Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(Default::default())),
                    response => response,
                }
            });
            call.await.map(messages::outcome_from_proto)
        });
        call.await.unwrap_or(Err(Reason::Bug.into()))
    }

    async fn propose(
        &self,
        peers: &[NodeName],
        permit: &Permit,
        proposal: &Proposal,
    ) -> Vec<Result<ProposalResponse, Refusal>> {
        join_all(peers.iter().map(|peer| async move {
            let request = messages::proposal_to_proto(permit, proposal);
            let patience = Patience::probing(self.skipped.can_replace(&self.ctx, permit, peer));
            let call = self.ctx.call_peer::<rpc::ProposeSign>(peer, request, patience);
            let response = large::with_extra_time(size::extra_step_time(permit.subject().intent()), call).await;
            if is_stalled(&response) {
                self.skipped.record(peer);
            }
            // A stalled or paused peer may still join the session, and would then hold the request until its timeout.
            let has_given_up = is_stalled(&response)
                || response.as_ref().is_err_and(|refusal| matches!(refusal.reason, Reason::Signers | Reason::Deadline));
            let is_session = proposal.pooled_presignature.as_ref().is_none_or(|one| one.direct_signing_offer.is_none());
            let record = permit.subject().record();
            if let Some(me) = record.party(self.ctx.name()).filter(|_| has_given_up && is_session) {
                self.send(peer, &record.name, proposal.session, me, SessionError::dismissal());
            }
            if response
                .as_ref()
                .is_err_and(|refusal| matches!(refusal.reason, Reason::StaleEpoch | Reason::KeyChanging))
            {
                epochs::catch_up(&self.ctx.shares, vec![peer.clone()], &permit.subject().intent().key).await;
            }
            messages::proposal_response_from_proto(&self.ctx, peer, response?)
        }))
        .await
    }

    async fn request_vote(&self, voter: NodeName, permit: &Permit, body: &[u8]) -> Result<VoteOutcome, Refusal> {
        let ctx = self.ctx.pipeline.clone();
        let envelope = permit.subject().verified().envelope();
        let request = limits::vote_request(&ctx, envelope, permit.approvals(), body.to_vec());
        // The task outlives a leader that has enough votes, and records whether this voter is reachable.
        let call = tokio::spawn(async move { limits::request_vote(&ctx, &voter, request).await }.in_current_span());
        call.await.unwrap_or(Err(Reason::Bug.into()))
    }

    async fn exchange_partials(&self, member: &NodeName, exchange: PartialExchange) -> Result<Vec<u8>, Refusal> {
        let request = v1::ExchangePartialsRequest {
            presignature: exchange.presignature.0.to_vec(),
            votes: exchange.votes.iter().map(wire::signed_message_to_proto).collect(),
            partial: exchange.partial,
            leaf: None,
        };
        // No probe: this node has released its partial, so no other peer could finish the attempt sooner.
        let response = self.ctx.call_peer::<rpc::ExchangePartials>(member, request, Patience::UntilTimeout).await?;
        self.ctx.fences.record_last_entry(member, response.leaf.map(wire::signed_message_from_proto));
        Ok(response.partial)
    }

    async fn check_reservations(&self, peer: NodeName, reservations: &Reservations) -> Result<bool, Refusal> {
        let request = v1::CheckReservationsRequest { claims: reservations.to_bytes() };
        let response = self.ctx.call_peer::<rpc::CheckReservations>(&peer, request, Patience::UntilHung).await?;
        Ok(response.in_use)
    }

    fn send(&self, to: &NodeName, key: &KeyName, session: SessionKey, from: PartyIndex, bytes: Vec<u8>) {
        let ctx = self.ctx.clone();
        let key = key.clone();
        let to = to.clone();
        tokio::spawn(async move { deliver(&ctx, &key, &to, session, from.get(), bytes).await });
    }

    async fn run_session(
        &self,
        inbox: SessionWithMarker,
        inputs: SignInputs,
        presigned: Option<Presigned>,
    ) -> Result<SignResult, FailedSession> {
        let mut members: Vec<_> = inputs.members.others().map(|(_, peer)| peer.clone()).collect();
        members.retain(|peer| self.skipped.can_replace(&self.ctx, inputs.reserved.permit(), peer));
        let on_stall = OnStall::Replace { members, skipped: self.skipped.clone() };
        drive_signature(&self.ctx, SessionWithMarker { on_stall, ..inbox }, inputs, presigned).await
    }

    async fn deliver_result(&self, member: &NodeName, sign_request: &SignRequest, result: &[u8]) {
        self.ctx.record_signature(&sign_request.intent().key, SigningRole::Leader);
        approval::deliver_result(&self.ctx, member, sign_request.verified(), result).await;
    }

    fn announce(&self, to: Audience, sign_request: &SignRequest, result: &[u8]) {
        self.ctx.record_signature(&sign_request.intent().key, SigningRole::Leader);
        approval::broadcast_result(&self.ctx, to, sign_request.verified(), result);
    }

    fn announce_to_non_signers(&self, member: &NodeName, sign_request: &SignRequest, result: &[u8]) {
        self.ctx.record_signature(&sign_request.intent().key, SigningRole::Leader);
        approval::broadcast_result_except(&self.ctx, member, sign_request.verified(), result);
    }

    fn begin_stage(&self, stage: &'static str) -> StageTimer {
        StageTimer::begin(&self.ctx.metrics, SignSession::NAME, stage)
    }

    fn note_adopted(&self, key: &KeyName) {
        self.ctx.record_signature(key, SigningRole::Observer);
    }

    fn note_uncombinable(&self, attempt: Attempt, refusal: &Refusal) {
        tracing::warn!(attempt = attempt.0, %refusal, "the stored partial signatures do not combine into a valid signature");
    }
}

fn is_stalled<T>(response: &Result<T, Refusal>) -> bool {
    response.as_ref().is_err_and(|refusal| Delay::reported_by(refusal) == Delay::Stalled)
}

impl PresignHost for NodeHost {
    async fn request_presignatures(&self, peers: &[NodeName], params: &PresignParams) -> Vec<Result<(), Refusal>> {
        let request = &v1::PresignRequest {
            session: params.session.to_vec(),
            key: params.key.to_string(),
            epoch: params.epoch.0,
            signers: params.signers.clone(),
            count: u32::try_from(params.count).unwrap_or(u32::MAX),
        };
        join_all(peers.iter().map(|peer| async move {
            self.ctx
                .peers
                .call_with_probe(peer, |mut p| async move { p.presign(request.clone()).await })
                .await
                .map(drop)
        }))
        .await
    }

    async fn run_presigning(
        &self,
        inbox: SessionWithMarker,
        inputs: presign::PresignInputs,
    ) -> Result<(), FailedSession> {
        drive_presigning(&self.ctx, inbox, inputs).await
    }
}
