//! Reservations: resources that only one request may have, and the votes that guarantee this without trusting any
//! single node.
//!
//! A voter grants each resource only once, and stores its vote before sending it. One kind of resource is an attempt at
//! a request, with its exact signers, digest and one-time material. All signers of the attempt (the set S) must vote
//! for it, and [`ballot`] says why. The other kind is a part of a velocity limit's budget, which the same vote
//! reserves. A node that votes twice leaves proof of it ([`tally_domain::evidence`]).
//!
//! # Why a velocity limit cannot be exceeded
//!
//! A limit allows `max` units in any window of time. No node sees every request, so no node can keep the total.
//! Instead, each separately counted budget (a *limit bucket*) is the range of units `0..max`, and a request reserves
//! as many of them as it is charged. Under a limit of 100, a payment of 30 may reserve 0..30. A second payment must
//! then find its units in 30..100, so a payment of 80 cannot be signed. The holder of a reservation is a
//! *claimant*: one request, or several of which only one can take effect, such as EVM transactions with one nonce.
//!
//! The argument for invariant 19 has five steps (`docs/adr/0009-limits-are-lines.md`):
//!
//! 1. Each voter computes the charges itself, with [`tally_policy::charges()`]. It votes only for ranges that lie
//!    within `0..max`, add up to exactly those charges, and were issued at about the present time ([`voter::check`]).
//! 2. A voter never votes for two claimants whose ranges overlap, unless their issue times are at least a *horizon*
//!    apart. It also refuses an issue time for which it may have pruned a conflict. Its store applies this rule,
//!    [`BucketLedger::evaluate`], to the `Write::ReserveBudget` in the transaction that writes the vote
//!    (`reserve_in_bucket` in `node/store`).
//! 3. A signature needs an honest member's partial signature. That member computes it only when a quorum of all nodes
//!    has voted for the ranges, and only soon after their issue time ([`Ballot::close`]).
//! 4. Any two quorums share a voter that is honest and remembers its votes ([`tally_domain::Quorum`]). By step 2, the
//!    ranges of claimants that are signed with issue times less than a horizon apart are therefore disjoint.
//!    Disjoint ranges of `0..max` add up to at most `max`.
//! 5. The [horizon](tally_domain::reservation::horizon_ms) is the window plus the time that steps 1 and 3 allow before
//!    and after the issue time. Signatures whose issue times are a horizon apart therefore never fall into one window.
//!
//! The argument assumes that fewer holders of the key are malicious than are needed to sign. It also assumes that the
//! malicious and the restored voters are no more than the roster tolerates, and that honest clocks are within their
//! tolerance. A signature counts when the honest member decides to release its partial signature.
//!
//! Two changes need more than these steps. A change of the roster must keep step 4 true across both rosters, so a new
//! machine first copies its peers' votes (`docs/adr/0012-changing-nodes.md`). After `max` is lowered, earlier ranges
//! may lie beyond it. Each voter then also checks the sum of the reservations that it knows. If voters have missed
//! some, the total can exceed the new limit for one horizon, but never the old one.
//!
//! [`home`] applies the same rules to work that one node does alone. The other modules only find free ranges
//! ([`placement`], [`budget`], [`buckets`]), avoid collisions ([`holds`]) and report usage ([`usage`]). A fault in them
//! can waste budget, but cannot exceed a limit.
//!
//! [`BucketLedger::evaluate`]: tally_domain::reservation::BucketLedger::evaluate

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
