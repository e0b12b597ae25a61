//! Tools for the authors of a policy bundle, which the CLI and the console share. `tallyd` does not link this crate.
//!
//! Does: runs a bundle's test cases ([`Case`]), warns of likely mistakes ([`Review`]), edits its files ([`Edit`]),
//! separates a draft's restrictive changes ([`split()`]), and finds the tenants that may read a change ([`Audiences`]).
//!
//! Does not: read files or the clock, or affect which bundles and requests a node accepts.

mod access;
mod audience;
mod cases;
mod edit;
mod example;
pub mod renewal;
mod review;
mod roster;
mod split;

pub use access::{may_use_domain, may_use_key};
pub use audience::Audiences;
pub use cases::{Case, CaseReport, UntestedThreshold, untested_thresholds};
pub use edit::Edit;
pub use example::EXAMPLE;
pub use review::{ADMINS_NEED_EVERY_CONSOLE, Review, source_warnings};
pub use roster::{earlier_entry, with_nodes, with_nodes_and_voting};
pub use split::{BundlePair, BundleSource, DeferredChange, Split, deferred_changes, interruptions, split};
