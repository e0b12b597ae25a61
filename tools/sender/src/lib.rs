//! `tally send`: takes EVM payments from their acceptance to a final block. docs/integrate/sending.md is its manual.
//!
//! Does: keeps payments in the *outbox*, a SQLite file. Assigns nonces, requests signatures, broadcasts, raises fees and
//! reports outcomes.
//!
//! Does not: hold keys or make policy decisions. To the nodes it is an ordinary client.
//!
//! Three rules make each payment land at most once:
//! 1. A transaction is on disk, with its nonce and its intent, before any node is asked to sign it.
//! 2. A payment keeps its nonce until enough endpoints show the same final transaction with that nonce, or two nodes
//!    confirm that nothing can ever be signed for it there.
//! 3. Request IDs follow from the payment ID, so the cluster shows a request that the outbox has forgotten.

mod assets;
mod chain;
mod cluster;
mod command;
mod config;
mod driver;
mod failpoint;
mod fees;
mod mark;
mod metrics;
mod outbox;
mod payment;
mod refusal;
mod sender;
mod series;
mod settings;
mod slot;
#[cfg(test)]
mod tests;
mod text;

pub use command::SendCommand;
pub use driver::Running;
pub use payment::{Order, Rejection, Status};
pub use sender::Sender;
