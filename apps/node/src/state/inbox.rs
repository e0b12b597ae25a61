//! The events that a protocol session or a vote on limits waits for.

use tally_domain::boot::SignedMessage;
use tally_domain::{NodeName, Refusal};
use tally_signer::reservations::BucketConflict;

/// An event in a session's inbox.
#[derive(Debug)]
pub enum Inbound {
    /// A member's message.
    Message(NodeName, Vec<u8>),
    /// A message to this member could not be delivered.
    Unreachable(NodeName),
    /// A voter outside the signer set S has voted.
    Vote(SignedMessage),
    /// A voter outside the signer set S refuses to vote, with its reason and the conflicting reservations.
    NoVote(NodeName, Refusal, Vec<BucketConflict>),
}
