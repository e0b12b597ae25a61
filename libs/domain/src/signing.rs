//! Votes on signing requests, evidence of conflicting votes, and reported outcomes.

pub mod evidence;
pub mod outcome;
pub mod vote;
