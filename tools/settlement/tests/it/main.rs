//! The tests of this crate, as one program.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod bitcoin;
mod camt;
mod evm;
mod evm_books;
mod evm_permits;
mod evm_tokens;
mod evm_traces;
