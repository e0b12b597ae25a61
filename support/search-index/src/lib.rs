//! A search index over one node's audit log.
//!
//! Does: copies the log's events into a separate SQLite file ([`Index`]), finds requests and their histories, tracks
//! previous payees, sums outflow, and writes reports and CSV. Does not: decide anything. The file is disposable, because
//! it can be rebuilt from the log.

mod advice;
mod amount;
mod apply;
mod chains;
mod class;
mod conditions;
mod coverage;
mod csv;
mod error;
mod event;
mod forwards;
mod index;
mod language;
mod outflow;
mod particulars;
mod report;
mod retention;
mod schema;
mod search;
mod state;
mod totals;
mod trigrams;

pub use advice::PayeeWarnings;
pub use class::Choices;
pub use error::ActivityError;
pub use event::IndexEvent;
pub use forwards::{Forward, ForwardCount, RouteForwards};
pub use index::Index;
pub use language::Language;
pub use outflow::{Bucket, Outflow, Series};
pub use particulars::{Fee, Flow, Particulars, Total};
pub use report::{KeyRows, LogRoot, Period, Report, Table};
pub use retention::Gap;
pub use search::{Entry, Filter, HistoryEvent, Payment, Scope};
