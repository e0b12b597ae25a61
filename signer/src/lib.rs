//! The use cases (admit, reserve, compute, release, record) and the sessions that drive them, as state machines without
//! I/O.
//!
//! This crate decides whether this node may sign a request, and votes for it. It computes the node's partial signature
//! only under a quorum certificate, and releases it only once it is durable. It combines and verifies signatures, and
//! creates, freezes and unfreezes keys. It holds all the logic of a signature's leader ([`lead`]) and of the nodes that
//! the leader asks ([`member`]).
//!
//! It does not read a clock, draw its own randomness, or access a disk, a socket or an HSM. Sessions consume events and
//! return actions. Leader and member act through an interface ([`host`]). The node drives them with real components,
//! and the simulator drives them from a seed.
//!
//! Types enforce the order of signing steps: [`admit::VerifiedIntent`] -> [`admit::Permit`] ->
//! [`reservations::ReservedPermit`] -> [`reservations::CertifiedVote`] -> [`release::UnreleasedPartial`] ->
//! [`release::ReleasedPartial`]. Only the preceding step can create each type. Every other action, including signing in
//! an HSM, follows [`admit::VerifiedIntent`] -> [`request::Permit`] -> [`request::ClearedPermit`]. It starts only with
//! the [`reservations::Clearance`] of every limit that applies.

pub mod administration;
pub mod admit;
pub mod approval;
pub mod boot;
pub mod card_actions;
mod ceremony;
pub mod checks;
mod client_text;
mod denial;
pub mod direct;
pub mod evaluate;
mod exclusion_key;
pub mod fence;
pub mod freeze;
mod freeze_ledger;
pub mod host;
pub mod hsm_key;
pub mod hsm_sign;
pub mod import;
mod intent;
mod jwt;
pub mod kek;
mod kek_summary;
mod key_view;
pub mod keygen_session;
pub mod lead;
pub mod member;
mod operation;
mod pairing;
pub mod presign;
mod presign_pool;
pub mod recovery;
pub mod release;
pub mod request;
pub mod reservations;
pub mod result;
pub mod retirement;
pub mod session;
pub mod shares;
mod sign_permit;
pub mod sign_session;
pub mod size;
pub mod state_sync;
pub mod tokens;
pub mod tombstones;
pub mod veto;
pub mod vouchers;
mod wire;
pub mod wrap;

pub use session::{Action, Failure, PersistId};
