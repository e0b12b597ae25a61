//! An index of one node's log, for people who look something up.
//!
//! Does: takes the log's events into a SQLite file of its own ([`Index`]), finds requests and tells their stories, knows
//! who has been paid before, and writes reports and CSV.
//! Does not: decide anything. The file is no part of what a node must keep: it is made again from the log.

mod advice;
mod amount;
mod csv;
mod error;
mod index;
mod language;
mod report;
mod search;
mod take;

pub use advice::Advice;
pub use error::ActivityError;
pub use index::Index;
pub use language::Language;
pub use report::{Period, Report, Root, Table};
pub use search::{Entry, Filter, Happening, Payment, STATES, Scope};
pub use take::Taken;
