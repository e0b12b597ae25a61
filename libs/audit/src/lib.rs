//! The audit log of a node: its entry format, Merkle proofs and checkpoints.
//!
//! Does: canonical encoding of events ([`event`]), RFC 6962 hashing, frontiers and proofs ([`merkle`]), C2SP signed
//! notes and checkpoints ([`note`], [`checkpoint`]), and the export format ([`export`]). Does not: read or write files,
//! hold keys, read clocks, cosign other nodes' checkpoints, or verify a whole log (`tally-audit-verify` does).

pub mod checkpoint;
pub mod event;
pub mod export;
pub mod merkle;
pub mod note;
pub mod origin;
pub mod proof;
mod schema;
pub mod witness;

pub use checkpoint::Checkpoint;
pub use event::{Event, EventBody, IntentSender, Verdict};
pub use merkle::Frontier;
