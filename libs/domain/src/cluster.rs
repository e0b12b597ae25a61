//! The roster, its quorums, and the decisions that apply to the whole cluster.

pub mod activation;
pub mod boot;
pub mod freeze;
pub mod health;
pub mod quorum;
pub mod restored;
pub mod roster;
