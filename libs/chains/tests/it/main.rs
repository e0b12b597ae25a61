//! The decoders of payloads, through the public interface. One program, because each further one is compiled and linked
//! by itself.
#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::string_slice,
    clippy::unwrap_used,
    reason = "tests fail loudly"
)]

mod common {
    pub mod batches;
    pub mod typed;
}

mod batches;
mod bip137;
mod bitcoin;
mod ethers;
mod evm;
mod evm_refused;
mod hsm;
mod iso20022;
mod iso20022_refused;
mod message;
mod non_canonical;
mod psbt;
mod receivers;
mod reserves;
mod safe;
mod sender;
mod solana;
mod tokens;
mod trial;
mod tron;
mod typed_data;
mod typed_data_refused;
