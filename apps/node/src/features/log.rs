//! Reads this node's own log: checkpoints, proofs, past decisions, and what a draft bundle would have decided instead.

pub mod checkpoint;
pub mod explain;
pub mod history;
pub mod proof;
pub mod replay;
