//! Threshold protocols as state machines without I/O. They consume events and produce actions, with messages as bytes.
//!
//! Does: key generation, import, resharing and signing by t of n nodes, for ECDSA on secp256k1 (DKLs23, ePrint
//! 2023/765), Ed25519 (FROST, RFC 9591) and Taproot (FROST with the challenge of BIP-340 and the tweak of BIP-341).
//! Presignatures are single-use and re-randomised (Groth-Shoup, ePrint 2021/1330). Derivation is non-hardened, and
//! follows BIP-32 over secp256k1. Every signature is verified before it is returned. A failed check names the culprit
//! where the scheme allows.
//!
//! Does not: send, store, wait or read a clock. It does not record bans: [`Fault::party_to_ban`] names the party, and
//! the caller stores the ban durably before any observable action (S-3.15). It does not decide who votes or when a
//! partial signature is released. It catches library panics only while peers' messages are being checked
//! ([`Fault::Crashed`]).
//!
//! The sender of a message is an argument, taken from the authenticated channel (S-3.20). A sender named inside a
//! message is never trusted. Every message carries a hash of the session, round, sender and receiver (S-3.19). Messages
//! are secret and must use an encrypted channel between exactly two nodes.
//!
//! ECDSA has two engines, and the [`SessionId`] says which one a session uses. `tally-ecdsa` has the arithmetic of the
//! native one. The module `legacy` has everything that concerns the other, and is the one exception to purity.
//!
//! `docs/internals/protocol-specification.md` defines the messages. Section numbers refer to it unless they name
//! another source, and the formulas in comments use its notation. The invariants are those of `ARCHITECTURE.md`, and
//! IDs such as S-3.15 are those of `docs/internals/requirements.md`.

pub mod bare;
pub mod batch;
mod channel;
pub mod derive;
mod ed25519;
pub mod fault;
mod frost;
pub mod import;
pub mod keygen;
mod legacy;
mod machine;
mod native;
pub mod offline;
pub mod online;
pub mod presigned;
pub mod reshare;
pub mod session;
pub mod share;
mod sharing;
pub mod signature;
mod wire;

pub use bare::{BareShare, reconstruct_key};
pub use batch::{BatchCombiner, BatchOffline, Presignatures};
pub use channel::Channel;
pub use derive::{DerivedKey, derive, derive_output, output_key, xpub};
pub use fault::Fault;
pub use keygen::{Keygen, KeygenOutput};
pub use machine::{Outgoing, Progress};
pub use offline::{Offline, Presignature};
pub use online::{Combiner, SignInput, combine, partial};
pub use presigned::{Opening, Presigned, Seed};
pub use reshare::{Reshare, ResharePlan};
pub use session::{Protocol, SessionContext, SessionId};
pub use share::KeyShare;
pub use signature::{Signature, verify};
pub use tally_ecdsa::{Check, Handshake, Pairings, on_wiped_stack};
pub use wire::{HEADER_BYTES, MESSAGE_MAX_BYTES};
