//! Claims: things that only one request may have, and the votes that make this certain without trusting any node.
//!
//! A voter gives one vote for one object and writes it down before the vote leaves. The objects are an attempt at a
//! request with its exact signers, digest and one-time material ([`ballot`]), and the pieces of limits' lines that the
//! same vote claims ([`voter`], [`placement`], [`room`]); a limit's *line* is its units from 0 to the maximum. All
//! signers (S) must vote, and where a limit applies a quorum of all voters: any two such sets share a voter that
//! neither lies nor has forgotten, so two certificates never contradict each other (`docs/adr/0009`). A node
//! that votes twice leaves the proof of it ([`tally_domain::evidence`]).
//!
//! [`tally_domain::claim`] decides which claims exclude each other; the store uses it too.

pub mod ballot;
pub mod holds;
pub mod home;
pub mod lines;
mod once;
pub mod placement;
pub mod room;
pub mod usage;
pub mod voter;

pub(crate) use ballot::missing_voters;
pub use ballot::{BadVote, Ballot, Binding, Certified, Unclosed, vote, vote_body};
pub(crate) use home::decide_home_with_approvals;
pub use home::{Cleared, HomeBallot, HomeCertified, HomeClaim, HomeWork, decide_home};
pub(crate) use once::once;
pub use placement::{LinePart, NoRoom, RoomSearch};
pub use room::{LineSearch, LineView, Room};
pub use usage::{usage_now, usage_then};
pub use voter::{ClaimConflict, Claimed, Concurring, NotAccepted, claim, concur, find_conflict};
