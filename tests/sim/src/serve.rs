//! A node's handlers. Each verifies the intent, calls `tally_signer::lead` or `tally_signer::member`, and sends the
//! response.

use crate::cluster::Arrival;
use crate::drive::{drive, drive_presigning};
use crate::packet::{Body, ProposeRequest};
use crate::tasks::SimHost;
use rand::RngExt as _;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use tally_audit::event::Origin;
use tally_domain::dsse::Envelope;
use tally_domain::vote::VoteBody;
use tally_domain::{NodeName, Reason, Refusal};
use tally_signer::admit::{self, Opened};
use tally_signer::host::Host as _;
use tally_signer::lead::{self, LeaderHost as _};
use tally_signer::member::{self, Joined, ProposalAnswer, VoteAnswer};
use tally_signer::presign;

impl SimHost {
    /// A client asks for a signature.
    pub(crate) async fn serve_client(&self, arrival: Arrival) {
        let opened = self.open(&arrival.envelope).expect("clients are honest");
        let origin = Origin::Client(opened.intent().client.clone());
        let mut work = pin!(lead::sign(self, &opened, &origin));
        let answer =
            poll_fn(|context| match self.with(|cluster, _| cluster.rng.random_bool(cluster.faults.deadline)) {
                true => Poll::Ready(Err(Reason::Deadline.into())),
                false => work.as_mut().poll(context),
            })
            .await;
        self.with(|cluster, _| cluster.conclude(arrival.call, answer));
        self.with(|cluster, at| cluster.presigns.then(|| cluster.spawn(at, async |host| host.refill().await)));
    }

    /// A peer calls.
    pub(crate) async fn serve_peer(&self, from: &NodeName, call: Body) {
        let reply = |body| self.with(|cluster, at| cluster.send(at, from, body));
        match call {
            Body::Propose { rpc, request } => {
                let reply = |answer| reply(Body::Proposed { rpc, answer });
                match self.join(from, &request).await {
                    Ok(ProposalAnswer::Joins(Joined { held: _held, seat, start, presigned })) => {
                        reply(Ok(ProposalAnswer::Joins(())));
                        // The driver has noted a failure and told the other members.
                        let _ = drive(self, seat, start, presigned).await;
                    }
                    Ok(ProposalAnswer::Signs(signed)) => reply(Ok(ProposalAnswer::Signs(signed))),
                    Ok(ProposalAnswer::OutOfStock) => reply(Ok(ProposalAnswer::OutOfStock)),
                    Ok(ProposalAnswer::Completed(result)) => reply(Ok(ProposalAnswer::Completed(result))),
                    Ok(ProposalAnswer::InTheWay(found)) => reply(Ok(ProposalAnswer::InTheWay(found))),
                    Err(refusal) => reply(Err(refusal)),
                }
            }
            Body::Order { rpc, order } => match presign::join(self, from.clone(), &order).await {
                Ok((seat, start)) => {
                    reply(Body::Ordered { rpc, answer: Ok(()) });
                    // As above.
                    let _ = drive_presigning(self, seat, start).await;
                }
                Err(refusal) => reply(Body::Ordered { rpc, answer: Err(refusal) }),
            },
            Body::Vote { key, envelope, statements, body } => {
                reply(Body::Voted { key, answer: self.vote(from, &envelope, &statements, &body).await });
            }
            Body::Recover { rpc, envelope } => {
                let answer = async { member::report(self, &self.open(&envelope)?).await }.await;
                reply(Body::Recovered { rpc, answer });
            }
            Body::HandOver { rpc, cursor } => {
                reply(Body::HandedOver { rpc, answer: self.with(|cluster, at| cluster.tell(at, from, &cursor)) });
            }
            Body::Probe { rpc } => reply(Body::Probed { rpc }),
            // The announcing node does not wait for an answer.
            Body::Complete { envelope, result } => drop(self.keep_result(from, &envelope, &result).await),
            _ => panic!("the packet is not a request"),
        }
    }

    fn open(&self, envelope: &Envelope) -> Result<Opened, Refusal> {
        admit::open(&self.bundle(), envelope.clone())
    }

    async fn join(&self, leader: &NodeName, request: &ProposeRequest) -> Result<ProposalAnswer<Joined<Self>>, Refusal> {
        member::check_signer(self.bundle().roster(), self.name())?;
        member::check_same_bundle(self.name(), self.bundle().digest(), leader, &request.bundle.0)?;
        member::check_possible(request.proposal.attempt)?;
        let opened = self.open(&request.envelope)?.with_approvals(request.statements.clone());
        member::join(self, leader.clone(), &opened, &request.proposal).await
    }

    async fn vote(
        &self,
        leader: &NodeName,
        envelope: &Envelope,
        statements: &[Envelope],
        body: &[u8],
    ) -> Result<VoteAnswer, Refusal> {
        if self.with(|cluster, at| cluster.votes_for_all(at)) {
            let body = VoteBody::from_bytes(body).expect("it votes for what can be read");
            return Ok(VoteAnswer::Vote(body.sign(self.boot.key(), self.boot.cert())));
        }
        let opened = self.open(envelope)?.with_approvals(statements.to_vec());
        let asked = member::begin_vote(self, &opened, body)?;
        // A real node's vote request names the sender's bundle separately from the vote.
        let theirs = self.with(|cluster, _| cluster.bundle_at(leader).digest());
        member::check_same_bundle(self.name(), opened.bundle(), leader, &theirs.0)?;
        member::vote(self, leader.clone(), &opened, self.key(&opened.intent().key), asked).await
    }

    async fn keep_result(&self, from: &NodeName, envelope: &Envelope, result: &[u8]) -> Result<(), Refusal> {
        let opened = self.open(envelope)?;
        let _guard = self.take(opened.intent()).await;
        if self.stored_result(&opened)?.is_some() {
            return Ok(());
        }
        let received = self.with(|cluster, at| cluster.received_step(at, &opened, &Origin::Peer(from.clone())));
        let (key, bundle) = (self.key(&opened.intent().key), self.bundle());
        self.commit(member::result_step(received, &opened, key, result, bundle.roster(), &self.boot, self.now())?).await
    }
}
