//! The crate through its public interface, with card numbers that others have published.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "tests fail loudly"
)]

mod bindings;
mod calls;
mod cards;
mod details;
mod formats;
mod guards;
mod helpers;
mod lifecycles;
mod plaintext;
mod rotations;
mod scrubbing;
mod specs;
mod types;
