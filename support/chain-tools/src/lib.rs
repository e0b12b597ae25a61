//! The files that clients exchange with wallets and auditors. `tallyd` does not link this crate.
//!
//! Does: exports accounts to watch-only wallets ([`bitcoin`](mod@bitcoin)), writes and verifies files with proofs of
//! reserves ([`reserves`]), and converts the transactions of Tron's tools ([`tron`]).
//!
//! Does not: perform I/O, or decide what is signed. Nodes decode all content themselves, with `tally-chains`.

pub mod bitcoin;
pub mod reserves;
pub mod tron;
