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
//! [`release::ReleasedPartial`]. Only the step that makes its checks can create each type. The types do not show that
//! a ballot, a permit and a presignature belong to one request, or that a write has happened. The two callers,
//! [`sign_session`] and [`direct`], ensure that. Every other action, including signing in an HSM, follows
//! [`admit::VerifiedIntent`] -> [`request::Permit`] -> [`request::ClearedPermit`]. It starts only with the
//! [`reservations::Clearance`] of every limit that applies.
//!
//! # Where to start
//!
//! [`reservations::ballot`] says why a signature needs every member's vote, and [`reservations`] says why a velocity
//! limit cannot be exceeded. Both use these terms:
//!
//! - n nodes hold shares of a key, and any t of them can sign. A *witness* is a node that votes but holds no shares.
//! - An *attempt* is one numbered try to sign a request. Its *one-time material* is the presignatures that it uses.
//! - A *quorum certificate* has the votes of all signers of an attempt. If a limit applies, it also has those of a
//!   quorum of all nodes.
//! - The *bundle* is the signed policy. Its *roster* lists the nodes and the clients.
//! - A *restored* node runs on an older copy of its disk, and may have forgotten votes.
//! - A *home node* is the one node whose HSM has a key that is not shared.
//!
//! Comments cite the numbered invariants of `ARCHITECTURE.md`, and the sections of
//! `docs/internals/protocol-specification.md`. IDs such as S-3.11 and G3 are in `docs/internals/requirements.md`.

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
