//! Reports this node's view of limit usage, for the audit log and for users. The reports are only informational: votes
//! enforce the limits.

use crate::node::{Node, now};
use tally_audit::event::LineStood;
use tally_domain::claim::{Claimant, LineMemory};
use tally_domain::{Charge, Interval, Refusal, UnixMillis};
use tally_signer::claims::lines::Lines as _;
use tally_signer::claims::{self, Room, RoomSearch};

/// Returns the usage of the limit buckets that a permitted request is charged to. An unreadable bucket is skipped,
/// because the usage only explains the decision, and enforcement reads the bucket again.
pub fn taken(node: &Node, by: &Claimant, charges: &[Charge]) -> Vec<LineStood> {
    let at = now();
    let one = |charge: &Charge| node.look(charge.line, |memory| claims::usage_then(charge, by, memory, &[], at)).ok();
    charges.iter().filter_map(one).collect()
}

/// Returns the usage of a request's limit buckets, and the time at which each exhausted one has budget again.
pub fn with_room_times(node: &Node, by: &Claimant, charges: &[Charge], at: UnixMillis) -> Vec<LineStood> {
    charges.iter().filter_map(|charge| line_usage(node, by, charge, &[], at)).collect()
}

/// Returns the usage of a request's limit buckets after a denial, including the reservations that voters have reported.
pub fn after_refusal(
    node: &Node,
    by: &Claimant,
    charges: &[Charge],
    room_search: &RoomSearch,
    why: &Refusal,
) -> Vec<LineStood> {
    let at = now();
    let one = |charge: &Charge| line_usage(node, by, charge, room_search.reported(charge.line), at);
    without_room(charges.iter().filter_map(one).collect(), why, at)
}

fn line_usage(node: &Node, by: &Claimant, charge: &Charge, heard: &[Interval], at: UnixMillis) -> Option<LineStood> {
    let usage = |memory: &LineMemory, room: &mut Room| LineStood {
        taken: claims::usage_then(charge, by, memory, heard, at).taken,
        ..claims::usage_now(charge, by, memory, room, at)
    };
    node.room(charge, at, usage).ok()
}

/// As `after_refusal`, for work that this node does alone.
pub fn after_own_refusal(node: &Node, by: &Claimant, charges: &[Charge], why: &Refusal) -> Vec<LineStood> {
    let at = now();
    without_room(with_room_times(node, by, charges, at), why, at)
}

/// Marks the limit named in the denial as exhausted, even if this node sees free budget. Other nodes may know of more
/// reservations.
fn without_room(mut all: Vec<LineStood>, why: &Refusal, at: UnixMillis) -> Vec<LineStood> {
    if all.iter().all(|line| line.room_at.is_none()) {
        all.iter_mut().filter(|line| why.limit() == Some(&line.limit)).for_each(|line| {
            line.room_at = Some(at);
        });
    }
    all
}
