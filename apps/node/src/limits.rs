//! Velocity limits at this node: a request's charges, the known reservations, and the calls for votes. A limit has one
//! bucket (`LineId`) for each value that it counts separately. `home` covers work that a home node does alone, and
//! `usage` reports usage.

pub mod home;
pub mod usage;

use crate::node::sessions::Inbound;
use crate::node::{Node, fresh_rng, now};
use crate::wire;
use std::sync::Arc;
use tally_domain::claim::{Claimant, LineMemory};
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::Write;
use tally_domain::{Charge, Claims, Digest, Interval, LineId, NodeName, Refusal, UnixMillis};
use tally_policy::{Bundle, DecisionRequest, PolicyAction};
use tally_proto::v1;
use tally_signer::admit::{Permit, Subject};
use tally_signer::claims::lines::{self, Lines};
use tally_signer::claims::{ClaimConflict, HomeWork, NoRoom, Room, RoomSearch};
use tally_signer::lead::{NoVote, read_vote};
use tally_signer::member::VoteAnswer;
use tokio::sync::mpsc;

/// The charges of a signature on the bundle's limits.
///
/// # Errors
/// `VELOCITY_LIMIT` when a limit would never allow it, however much of it is left.
pub fn charges(bundle: &Bundle, subject: &Subject) -> Result<Vec<Charge>, Refusal> {
    let intent = subject.intent();
    let action = PolicyAction::Sign(subject.facts());
    let request = DecisionRequest::of(intent, action);
    tally_policy::charges(bundle, &request)
        .map_err(|over| Refusal::over_limit(over.limit().clone(), None).with("detail", over.to_string()))
}

/// Returns the writes that store the names of a request's limit buckets, except names already stored since startup.
pub fn names(node: &Node, permit: &Permit) -> Vec<Write> {
    if permit.charges().iter().all(|charge| node.named_lines.has(&charge.line)) {
        return Vec::new();
    }
    let subject = permit.subject();
    let intent = subject.intent();
    let action = PolicyAction::Sign(subject.facts());
    let request = DecisionRequest::of(intent, action);
    let mut named = tally_policy::lines(&node.bundle(), &request);
    named.retain(|named| node.named_lines.note(named.line));
    named.into_iter().map(Write::NameLine).collect()
}

/// As [`names`], for work that a home node (this node or another) does alone.
pub fn names_of(node: &Node, work: &HomeWork) -> Vec<Write> {
    let new = work.lines().iter().filter(|named| node.named_lines.note(named.line));
    new.cloned().map(Write::NameLine).collect()
}

/// Finds free ranges of budget for this node's own work, from its known reservations and those that voters have
/// reported to `room_search`. The ranges are not locked, because `home` runs one search at a time.
///
/// # Errors
/// [`NoRoom`]; `STORAGE`.
pub fn find_room(
    node: &Node,
    by: &Claimant,
    room_search: &RoomSearch,
) -> Result<Result<Option<Claims>, NoRoom>, Refusal> {
    lines::find_room(node, by, room_search, now(), &mut fresh_rng())
}

/// Builds the denial for an exhausted limit bucket. It names the limit and the seconds until the request fits
/// (`room_in_s`), based on the reservations that this node knows and assuming no new ones. If many reservations must
/// expire first, the time is a lower bound.
///
/// # Errors
/// `STORAGE`.
pub fn refuse_full(node: &Node, by: &Claimant, charges: &[Charge], full: NoRoom) -> Result<Refusal, Refusal> {
    lines::refuse_full(node, by, charges, full, now())
}

/// As [`lines::in_the_way`], for any claimant.
///
/// # Errors
/// As [`lines::in_the_way`].
pub fn in_the_way_of(node: &Node, by: &Claimant, claims: &Claims) -> Result<Vec<ClaimConflict>, Refusal> {
    lines::in_the_way(node, by, Some(claims))
}

/// Builds the vote request for a node outside the signer set S.
pub fn vote_request(node: &Node, envelope: &Envelope, approvals: &[Envelope], vote: Vec<u8>) -> v1::VoteRequest {
    v1::VoteRequest {
        intent: Some(wire::envelope_out(envelope)),
        vote,
        bundle_digest: node.bundle().digest().0.to_vec(),
        approvals: approvals.iter().map(wire::envelope_out).collect(),
        told: None,
    }
}

/// Asks voters, each in a task of its own; their answers arrive in `inbox`.
pub fn ask(node: &Arc<Node>, inbox: &mpsc::Sender<Inbound>, voters: Vec<NodeName>, request: &v1::VoteRequest) {
    for voter in voters {
        let (node, inbox, request) = (node.clone(), inbox.clone(), request.clone());
        tokio::spawn(async move {
            let mut answer = node.peers.call(&voter, |mut p| async move { p.vote(request).await }).await;
            if let Ok(answer) = &mut answer {
                node.fences.keep_leaf(&voter, answer.leaf.take().map(wire::statement_in));
            }
            // The session may have ended meanwhile, and then needs no answer.
            let _ = inbox.send(answered(voter, answer)).await;
        });
    }
}

fn answered(voter: NodeName, answer: Result<v1::VoteResponse, Refusal>) -> Inbound {
    let answer = answer.map(|answer| match answer.vote {
        Some(vote) => VoteAnswer::Vote(wire::statement_in(vote)),
        None => VoteAnswer::InTheWay(in_the_way_in(&answer.in_the_way)),
    });
    match read_vote(&voter, answer) {
        Ok(vote) => Inbound::Vote(vote),
        Err(NoVote { why, in_the_way }) => Inbound::NoVote(voter, why, in_the_way),
    }
}

/// Converts conflicting reservations to the wire format.
pub fn in_the_way_out(found: &[ClaimConflict]) -> Vec<v1::InTheWay> {
    let piece = |i: &Interval| [i.from().to_be_bytes(), i.to().to_be_bytes()].concat();
    let one =
        |f: &ClaimConflict| v1::InTheWay { line: f.line.0.0.to_vec(), taken: f.taken.iter().map(piece).collect() };
    found.iter().map(one).collect()
}

/// Parses the conflicting reservations that a voter reports. They are only a hint, so malformed ones are skipped.
pub fn in_the_way_in(found: &[v1::InTheWay]) -> Vec<ClaimConflict> {
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u128::from_be_bytes);
    let piece = |bytes: &Vec<u8>| {
        let (from, to) = bytes.split_at_checked(16)?;
        Interval::new(number(from)?, number(to)?)
    };
    let one = |f: &v1::InTheWay| {
        let taken: Vec<_> = f.taken.iter().filter_map(piece).collect();
        Some(ClaimConflict { line: LineId(Digest::from_slice(&f.line)?), taken })
    };
    found.iter().filter_map(one).collect()
}

impl Lines for Node {
    fn look<T>(&self, line: LineId, look: impl FnOnce(&LineMemory) -> T) -> Result<T, Refusal> {
        Ok(self.lines.look(&*self.store, line, look)?)
    }

    fn room<T>(
        &self,
        charge: &Charge,
        at: UnixMillis,
        look: impl FnOnce(&LineMemory, &mut Room) -> T,
    ) -> Result<T, Refusal> {
        Ok(self.lines.room(&*self.store, charge, at, look)?)
    }
}
