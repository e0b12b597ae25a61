//! Verifies what chains and bank statements show, for reconciliation.
//!
//! Does: recomputes the signed digest of an EVM or Bitcoin transaction and verifies who signed it, reads camt.053
//! statements, and matches their entries against signed payment files.
//!
//! Does not: do I/O, or keep state. `tally-reconciler` does both.

pub mod bitcoin;
pub mod camt;
pub mod evm;
