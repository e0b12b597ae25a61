//! A node's handlers. Each verifies the intent, calls `tally_signer::lead` or `tally_signer::member`, and sends the
//! response.

use crate::cluster::{Cluster, ScheduledCall};
use crate::drive::{drive, drive_presigning};
use crate::node::CallId;
use crate::packet::{Body, ProposeRequest};
use crate::tasks::SimHost;
use rand::RngExt as _;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use tally_audit::event::IntentSender;
use tally_domain::dsse::Envelope;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};
use tally_signer::admit::{self, VerifiedIntent};
use tally_signer::host::Host as _;
use tally_signer::lead::{self, LeaderHost as _};
use tally_signer::member::{self, JoinedSession, ProposalResponse, VoteOutcome};
use tally_signer::presign;

impl Cluster {
    /// Like [`Cluster::call`], but the call arrives before any other event. The sessions of several such calls overlap
    /// in every round, which those of scheduled calls seldom do.
    pub fn call_now(&mut self, node: &NodeName, envelope: &Envelope) -> CallId {
        let call = self.fresh_id();
        self.on_client_call(ScheduledCall { call, node: node.clone(), envelope: envelope.clone() });
        self.run_tasks();
        call
    }
}

impl SimHost {
    /// A client asks for a signature.
    pub(crate) async fn serve_client(&self, arrival: ScheduledCall) {
        let verified = self.verify_intent(&arrival.envelope).expect("clients are honest");
        let origin = IntentSender::Client(verified.intent().client.clone());
        let mut work = pin!(lead::sign(self, &verified, &origin));
        let response =
            poll_fn(|context| match self.with(|cluster, _| cluster.rng.random_bool(cluster.faults.deadline)) {
                true => Poll::Ready(Err(Reason::Deadline.into())),
                false => work.as_mut().poll(context),
            })
            .await;
        self.with(|cluster, _| cluster.record_response(arrival.call, response));
        self.with(|cluster, node| {
            cluster.presigning_enabled.then(|| cluster.spawn(node, async |host| host.refill().await))
        });
    }

    /// A peer calls.
    pub(crate) async fn serve_peer(&self, from: &NodeName, call: Body) {
        let reply = |body| self.with(|cluster, node| cluster.send(node, from, body));
        match call {
            Body::Propose { rpc, request } => {
                let reply = |response| reply(Body::ProposeReply { rpc, response });
                match self.join(from, &request).await {
                    Ok(ProposalResponse::Joined(JoinedSession { guards: _held, inbox, inputs: start, presigned })) => {
                        reply(Ok(ProposalResponse::Joined(())));
                        // The driver has noted a failure and told the other members.
                        let _ = drive(self, inbox, start, presigned).await;
                    }
                    Ok(ProposalResponse::Signed(signed)) => reply(Ok(ProposalResponse::Signed(signed))),
                    Ok(ProposalResponse::Voted(offer)) => reply(Ok(ProposalResponse::Voted(offer))),
                    Ok(ProposalResponse::PresignatureMissing) => reply(Ok(ProposalResponse::PresignatureMissing)),
                    Ok(ProposalResponse::Completed(result)) => reply(Ok(ProposalResponse::Completed(result))),
                    Ok(ProposalResponse::Conflict(found)) => reply(Ok(ProposalResponse::Conflict(found))),
                    Err(refusal) => reply(Err(refusal)),
                }
            }
            Body::Presign { rpc, params } => match presign::join(self, from.clone(), &params).await {
                Ok((inbox, start)) => {
                    reply(Body::PresignReply { rpc, response: Ok(()) });
                    // As above.
                    let _ = drive_presigning(self, inbox, start).await;
                }
                Err(refusal) => reply(Body::PresignReply { rpc, response: Err(refusal) }),
            },
            Body::Vote { reply_to, envelope, verdicts, body } => {
                reply(Body::VoteReply { reply_to, response: self.vote(from, &envelope, &verdicts, &body).await });
            }
            Body::Exchange { rpc, exchange } => {
                let presignature = exchange.presignature;
                let response = member::exchange_partials(self, from, exchange).await.map(|answer| answer.partial);
                reply(Body::ExchangeReply { rpc, presignature, response });
            }
            Body::CheckReservations { rpc, reservations } => {
                let in_use = self.holds().suspend_early_votes(&reservations, self.now());
                reply(Body::CheckReservationsReply { rpc, in_use });
            }
            Body::Recover { rpc, envelope } => {
                let response = async { member::report(self, &self.verify_intent(&envelope)?).await }.await;
                reply(Body::RecoverReply { rpc, response });
            }
            Body::Outcome { rpc, envelope, epoch } => {
                let response = match self.with(|cluster, node| cluster.journal(node).is_syncing()) {
                    true => Err(Reason::Learning.into()),
                    false => self.verify_intent(&envelope).and_then(|verified| member::outcome(self, &verified, epoch)),
                };
                reply(Body::OutcomeReply { rpc, response });
            }
            Body::SyncPage { rpc, cursor } => {
                reply(Body::SyncPageReply {
                    rpc,
                    response: self.with(|cluster, node| cluster.serve_page(node, from, &cursor)),
                });
            }
            Body::Probe { rpc } => reply(Body::ProbeReply { rpc }),
            // The announcing node does not wait for an answer.
            Body::Complete { envelope, result } => drop(self.store_result(from, &envelope, &result).await),
            _ => panic!("the packet is not a request"),
        }
    }

    fn verify_intent(&self, envelope: &Envelope) -> Result<VerifiedIntent, Refusal> {
        admit::verify_intent(&self.bundle(), envelope.clone())
    }

    async fn join(
        &self,
        leader: &NodeName,
        request: &ProposeRequest,
    ) -> Result<ProposalResponse<JoinedSession<Self>>, Refusal> {
        member::check_signer(self.bundle().roster(), self.name())?;
        member::check_same_bundle(self.name(), self.bundle().digest(), leader, &request.bundle.0)?;
        member::check_attempt_number(request.proposal.attempt)?;
        let verified = self.verify_intent(&request.envelope)?.with_approvals(request.verdicts.clone());
        member::join(self, leader.clone(), &verified, &request.proposal).await
    }

    async fn vote(
        &self,
        leader: &NodeName,
        envelope: &Envelope,
        verdicts: &[Envelope],
        body: &[u8],
    ) -> Result<VoteOutcome, Refusal> {
        if self.with(|cluster, node| cluster.votes_for_all(node)) {
            let body = VoteBody::from_bytes(body).expect("it votes for what can be read");
            return Ok(VoteOutcome::Vote(body.sign(self.boot.key(), self.boot.cert())));
        }
        let verified = self.verify_intent(envelope)?.with_approvals(verdicts.to_vec());
        let pending = member::begin_vote(self, &verified, body)?;
        // A real node's vote request names the sender's bundle separately from the vote.
        let leader_bundle = self.with(|cluster, _| cluster.bundle_at(leader).digest());
        member::check_same_bundle(self.name(), verified.bundle(), leader, &leader_bundle.0)?;
        member::vote(self, leader.clone(), &verified, self.key(&verified.intent().key), pending).await
    }

    async fn store_result(&self, from: &NodeName, envelope: &Envelope, result: &[u8]) -> Result<(), Refusal> {
        let verified = self.verify_intent(envelope)?;
        let _guard = self.lock(verified.intent()).await;
        if self.stored_result(&verified)?.is_some() {
            return Ok(());
        }
        let received =
            self.with(|cluster, node| cluster.received_batch(node, &verified, &IntentSender::Peer(from.clone())));
        let key = self.key(&verified.intent().key);
        let bundle = self.bundle();
        self.commit(member::result_batch(received, &verified, key, result, bundle.roster(), &self.boot, self.now())?)
            .await
    }
}
