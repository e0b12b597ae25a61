//! The domain types and signed formats, through the public interface. The tests form one binary, because each
//! additional binary is compiled and linked separately.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod activation;
mod boots;
mod coded_texts;
mod error_reference;
mod exact_keys;
mod freezes;
mod hsm_keys;
mod jwts;
mod passkeys;
mod public_keys;
mod rounds;
mod verification;
mod wrap;
mod wycheproof;
