//! The words and signed formats, through the public interface. One program, because each further one is compiled and linked by itself.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod activation;
mod boots;
mod freezes;
mod hsm_keys;
mod operating;
mod passkeys;
mod public_keys;
mod wrap;
mod wycheproof;
