//! Scripts, runs and their verification, through the public interface.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests fail loudly")]

mod carried;
mod inputs;
mod print;
mod runs;
mod verification;
mod wallet;
mod world;
