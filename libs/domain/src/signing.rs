//! Votes on signing requests, evidence of conflicting votes, and reported outcomes and balances.

pub mod balances;
pub mod evidence;
pub mod outcome;
pub mod vote;
