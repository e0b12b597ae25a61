//! The use cases: admit, claim, compute, release, record; and the sessions that drive them, as machines without I/O.
//!
//! Does: decides at this node whether a request may be signed, votes for it, computes and releases this node's partial
//! signature only after the certificate and only after it is durable, combines and verifies the signature, creates
//! keys, freezes keys and lifts freezes, and makes every choice of a signature's leader ([`lead`]) and of the nodes
//! that it asks ([`member`]).
//! Does not: read a clock, draw randomness of its own, touch a disk, a socket or a token. Every session is an event in,
//! actions out, and leader and member act through a port ([`host`]); the node drives them with real parts and the
//! simulator drives them from a seed.
//!
//! The order of a signature is proved by types: [`admit::Opened`] -> [`admit::Permit`] -> [`claims::Claimed`] ->
//! [`claims::Certified`] -> [`release::Unreleased`] -> [`release::Released`]. Each is minted only by the step before
//! it. Every other action, signing in an HSM included, goes [`admit::Opened`] -> [`request::Permit`] ->
//! [`request::Started`], and starts only with [`claims::Cleared`], the permission of every limit that applies.

pub mod admit;
pub mod approval;
pub mod boot;
pub mod checks;
pub mod claims;
pub mod direct;
pub mod fence;
pub mod freeze;
pub mod hand_over;
pub mod host;
pub mod hsm_key;
pub mod hsm_sign;
pub mod judge;
pub mod kek;
pub mod key_end;
pub mod keygen_session;
pub mod lead;
pub mod member;
pub mod presign;
pub mod recovery;
pub mod release;
pub mod request;
pub mod result;
pub mod session;
pub mod shares;
pub mod sign_session;
pub mod tokens;
pub mod veto;
pub mod vouchers;
mod wire;
mod words;
pub mod wrap;

pub use session::{Action, Failure, PersistId};
