//! A deterministic simulation of the whole cluster in one thread, driven by a seed. It runs the shipped leader, member
//! and sessions of `tally-signer`, and the shipped rules of the store.
//!
//! The network loses, duplicates and reorders packets, and partitions. Disks are slow, nodes crash before and after
//! writes, calls are dropped, and leaders race. Both members and leaders can be malicious.
//!
//! Does: runs a schedule (one sequence of events and faults), records everything that the nodes send, and reports
//! violated invariants. The same seed produces the same schedule and the same bytes.
//!
//! The invariants are as follows. A request has one digest (I1), and a nonce has one partial signature (I2, I3).
//! Certified reservations are disjoint, and no limit is exceeded (I4, I5). Every partial signature and vote is durable
//! before it is sent (I7, I8). No honest node is banned (I13). No node uses a key that it knows to be frozen. No node
//! votes or releases for a request that was rejected or has too few approvals. A request's result never changes (I14).
//! The audit logs verify together (I15). A presignature is opened for only one attempt (I16). A pairing is not used
//! after a failed check, a restart or a refresh (I17). Every request completes once the faults stop.
//!
//! Does not: use sockets, files, clocks, threads, or any code of `apps/node/`. The legacy ECDSA engine draws its own
//! randomness, so with that engine a seed fixes the schedule but not the bytes.
//!
//! These parts are the simulator's own, so a run proves nothing about their counterparts in `apps/node/`:
//! - the ports (`host`), the handlers that verify an intent (`serve`), and the loop that carries out a session's
//!   actions and stops at a ban (`drive`);
//! - when the log is archived and dropped, and when requests shrink (`retention`);
//! - when presignatures are requested, and from whom (`presign`);
//! - the log entries of decisions (`decisions`), and the charges of its one limit (`world`);
//! - how approvals are stored and gossiped (`approve`), how freezes are gossiped (`freeze`), heartbeats (`heartbeat`), and
//!   the leader of key generation (`genesis`). Their checks are those of `tally-signer`.
//!
//! Machines are replaced, join and leave (`roster`), and new ones run the shipped state sync (`state_sync`). The
//! simulator has no bundle votes, no cancellation and no HSM keys.

#![expect(
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a simulation is a test: whatever cannot be must end the run loudly"
)]

pub mod approvers;
pub mod byzantine;
pub mod check;
pub mod cluster;
pub mod faults;
pub mod genesis;
pub mod history;
pub mod journal;
pub mod malicious_leader;
pub mod shares;
pub mod world;

mod approve;
mod decisions;
mod drive;
mod ecdsa;
mod freeze;
mod guards;
mod heartbeat;
mod hops;
mod host;
mod node;
mod packet;
mod presign;
mod retention;
mod roster;
mod serve;
mod state_sync;
mod tasks;

pub use byzantine::{Behaviour, ForwardedVotes};
pub use cluster::Cluster;
pub use ecdsa::Part;
pub use faults::Faults;
pub use genesis::{Genesis, Silence};
pub use guards::Guard;
pub use hops::DelayedPackets;
pub use malicious_leader::Attack;
pub use world::World;
