//! Tools for copies of an audit log. `tallyd` does not link this crate.
//!
//! Does: reads an archive without its node ([`offline`]), and appends to an auditor's export folder ([`export`]). Every
//! call blocks.
//!
//! Does not: verify a checkpoint's signature.

pub mod export;
pub mod offline;
