//! Reservations: resources that only one request may have, and the votes that guarantee this
//! without trusting any single node.
//!
//! A voter grants each resource only once, and stores its vote before sending it. One kind of resource is an attempt at
//! a request, with its exact signers, digest and one-time material ([`ballot`]). The other is a range of a limit
//! bucket, which the same vote reserves ([`voter`], [`placement`], [`budget`]). A limit bucket spans the units from 0
//! to the limit's maximum. For example, under a limit of 100, a payment of 30 may reserve the range 0..30, and a second
//! payment must then find its units in 30..100.
//!
//! All signers of the attempt (the set S) must vote. If a limit applies, a quorum of all voters must vote too. Any two
//! such sets share a voter that is honest and has lost no state, so two quorum certificates never contradict each other
//! (`docs/adr/0009`). A node that votes twice leaves proof of it ([`tally_domain::evidence`]).
//!
//! [`tally_domain::reservation`] decides which reservations conflict. The store uses it too.

pub mod ballot;
pub mod buckets;
pub mod budget;
pub mod holds;
pub mod home;
mod leaders;
pub mod placement;
pub mod usage;
pub mod voter;

pub(crate) use ballot::missing_voters;
pub use ballot::{BadVote, Ballot, BallotError, CertifiedVote, SessionBinding, vote, vote_body};
pub use budget::{BucketSearch, BucketView, FreeBudget};
pub(crate) use home::decide_home_with_approvals;
pub use home::{CertifiedHomeWork, Clearance, HomeBallot, HomeReservation, HomeWork, decide_home};
pub use placement::{BudgetExhausted, BudgetSearch, Partition};
pub use usage::{bucket_usage, usage_with_forecast};
pub use voter::{
    BucketConflict, NonSignerVote, ReservationError, ReservedPermit, attach_reservations, check_vote_request,
    find_conflict,
};
