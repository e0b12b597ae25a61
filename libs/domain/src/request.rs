//! The messages of clients, approvers and risk providers, and the errors that they receive.

pub mod approval;
pub mod cancel;
pub mod detached;
pub mod inherited;
pub mod intent;
pub mod jwt;
pub mod passkey;
pub mod reason;
pub mod signatures;
pub mod solana;
pub mod source;
pub mod transaction;
