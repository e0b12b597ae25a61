//! Velocity limits at this node: a request's charges, the known reservations, and the calls for votes. A limit has one
//! bucket (`BucketId`) for each value that it counts separately. `home` covers work that a home node does alone, and
//! `usage` reports usage.

pub mod home;
pub mod usage;
mod voters;

use crate::clock::now;
use crate::net::links::{Patience, rpc};
use crate::net::{large, wire};
use crate::pipeline::state::Pipeline;
use crate::state::inbox::Inbound;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::dsse::Envelope;
use tally_domain::reservation::{BucketLedger, Claimant};
use tally_domain::{BucketId, Charge, Digest, Interval, NodeName, Refusal, Reservations, UnixMillis};
use tally_policy::{Bundle, DecisionRequest, PolicyAction};
use tally_ports::store::Write;
use tally_proto::v1;
use tally_signer::admit::{Permit, SignRequest};
use tally_signer::lead::{NoVote, read_vote};
use tally_signer::member::VoteOutcome;
use tally_signer::reservations::buckets::{self, LimitBuckets};
use tally_signer::reservations::{BucketConflict, BudgetExhausted, FreeBudget, HomeWork};
use tokio::sync::mpsc;

/// The charges of a signature on the bundle's limits.
///
/// # Errors
/// `VELOCITY_LIMIT` when a limit would never allow it, however much of it is left.
pub fn charges(bundle: &Bundle, sign_request: &SignRequest) -> Result<Vec<Charge>, Refusal> {
    let intent = sign_request.intent();
    let action = PolicyAction::Sign(sign_request.facts());
    let request = DecisionRequest::of(intent, action);
    tally_policy::charges(bundle, &request)
        .map_err(|over| Refusal::over_limit(over.limit().clone(), None).with("detail", over.to_string()))
}

/// Returns the writes that store the names of a request's limit buckets, except names already stored since startup.
pub fn bucket_name_writes(ctx: &Pipeline, permit: &Permit) -> Vec<Write> {
    if permit.charges().iter().all(|charge| ctx.named_buckets.contains(&charge.bucket) && is_in_use(ctx, charge.bucket))
    {
        return Vec::new();
    }
    let sign_request = permit.subject();
    let intent = sign_request.intent();
    let action = PolicyAction::Sign(sign_request.facts());
    let request = DecisionRequest::of(intent, action);
    let mut named = tally_policy::buckets(&ctx.bundle(), &request);
    named.retain(|named| ctx.named_buckets.insert(named.bucket) || !is_in_use(ctx, named.bucket));
    named.into_iter().map(Write::NameBucket).collect()
}

/// As [`bucket_name_writes`], for work that a home node (this node or another) does alone.
pub fn home_bucket_name_writes(ctx: &Pipeline, work: &HomeWork) -> Vec<Write> {
    let new =
        work.buckets().iter().filter(|named| ctx.named_buckets.insert(named.bucket) || !is_in_use(ctx, named.bucket));
    new.cloned().map(Write::NameBucket).collect()
}

/// Whether a bucket has a reservation. Until then, the store may have refused the write batch with its name, and
/// reports of usage omit a bucket without a name.
fn is_in_use(ctx: &Pipeline, bucket: BucketId) -> bool {
    ctx.with_ledger(bucket, |ledger| !ledger.is_empty()).unwrap_or(false)
}

/// Builds the denial for an exhausted limit bucket. It names the limit and the seconds until the request fits
/// (`room_in_s`), based on the reservations that this node knows and assuming no new ones. If many reservations must
/// expire first, the time is a lower bound.
///
/// # Errors
/// `STORAGE`.
pub fn refuse_exhausted(
    ctx: &Pipeline,
    claimant: &Claimant,
    charges: &[Charge],
    exhausted: BudgetExhausted,
) -> Result<Refusal, Refusal> {
    buckets::exhausted_refusal(ctx, claimant, charges, exhausted, now())
}

/// Returns the existing reservations that conflict with those proposed for a home node's work.
///
/// # Errors
/// As [`buckets::find_conflicts`].
pub fn find_conflicts(
    ctx: &Pipeline,
    work: &HomeWork,
    reservations: &Reservations,
) -> Result<Vec<BucketConflict>, Refusal> {
    buckets::find_conflicts(ctx, &work.claimant(), work.charges(), Some(reservations))
}

/// Builds the vote request for a node outside the signer set S.
pub fn vote_request(ctx: &Pipeline, envelope: &Envelope, approvals: &[Envelope], vote: Vec<u8>) -> v1::VoteRequest {
    v1::VoteRequest {
        intent: Some(wire::envelope_to_proto(envelope)),
        vote,
        bundle_digest: ctx.bundle().digest().0.to_vec(),
        approvals: approvals.iter().map(wire::envelope_to_proto).collect(),
        told: None,
    }
}

/// Asks voters, each in a task of its own; their answers arrive in `inbox`. Each gets `extra_time` beyond the usual
/// timeout.
pub fn request_votes(
    ctx: &Arc<Pipeline>,
    inbox: &mpsc::Sender<Inbound>,
    voters: Vec<NodeName>,
    request: &v1::VoteRequest,
    extra_time: Duration,
) {
    for voter in voters {
        let ctx = ctx.clone();
        let inbox = inbox.clone();
        let request = request.clone();
        tokio::spawn(async move {
            let response = large::with_extra_time(extra_time, request_vote(&ctx, &voter, request)).await;
            // The session may have ended meanwhile, and then needs no answer.
            let _ = inbox.send(to_inbound(voter, response)).await;
        });
    }
}

/// Asks one voter.
///
/// # Errors
/// The voter's refusal, or `SIGNERS` when it cannot be reached.
pub async fn request_vote(ctx: &Pipeline, voter: &NodeName, request: v1::VoteRequest) -> Result<VoteOutcome, Refusal> {
    let response = ctx.call_peer::<rpc::Vote>(voter, request, Patience::UntilTimeout).await?;
    ctx.fences.record_last_entry(voter, response.leaf.map(wire::signed_message_from_proto));
    Ok(match response.vote {
        Some(vote) => VoteOutcome::Vote(wire::signed_message_from_proto(vote)),
        None => VoteOutcome::Conflict(conflicts_from_proto(&response.in_the_way)),
    })
}

fn to_inbound(voter: NodeName, response: Result<VoteOutcome, Refusal>) -> Inbound {
    match read_vote(&voter, response) {
        Ok(vote) => Inbound::Vote(vote),
        Err(NoVote { why: refusal, conflicts }) => Inbound::NoVote(voter, refusal, conflicts),
    }
}

/// Converts conflicting reservations to the wire format.
pub fn conflicts_to_proto(conflicts: &[BucketConflict]) -> Vec<v1::InTheWay> {
    let range = |i: &Interval| [i.from().to_be_bytes(), i.to().to_be_bytes()].concat();
    let one =
        |f: &BucketConflict| v1::InTheWay { line: f.bucket.0.0.to_vec(), taken: f.taken.iter().map(range).collect() };
    conflicts.iter().map(one).collect()
}

/// Parses the conflicting reservations that a voter reports. They are only a hint, so malformed ones are skipped.
pub fn conflicts_from_proto(conflicts: &[v1::InTheWay]) -> Vec<BucketConflict> {
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u128::from_be_bytes);
    let range = |bytes: &Vec<u8>| {
        let (from, to) = bytes.split_at_checked(16)?;
        Interval::new(number(from)?, number(to)?)
    };
    let one = |f: &v1::InTheWay| {
        let taken: Vec<_> = f.taken.iter().filter_map(range).collect();
        Some(BucketConflict { bucket: BucketId(Digest::from_slice(&f.line)?), taken })
    };
    conflicts.iter().filter_map(one).collect()
}

impl LimitBuckets for Pipeline {
    fn with_ledger<T>(&self, bucket: BucketId, inspect: impl FnOnce(&BucketLedger) -> T) -> Result<T, Refusal> {
        Ok(self.buckets.with_bucket(&*self.store, bucket, inspect)?)
    }

    fn with_budget<T>(
        &self,
        charge: &Charge,
        at: UnixMillis,
        inspect: impl FnOnce(&BucketLedger, &mut FreeBudget) -> T,
    ) -> Result<T, Refusal> {
        Ok(self.buckets.with_budget(&*self.store, charge, at, inspect)?)
    }
}
