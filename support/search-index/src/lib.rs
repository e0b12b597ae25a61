//! A search index over one node's audit log.
//!
//! Does: copies the log's events into a separate SQLite file ([`Index`]), finds requests and their histories, tracks
//! previous payees, sums outflow, writes reports and CSV, and merges the CSV of several nodes ([`Merge`]). Does not:
//! decide anything. The file is disposable, because it can be rebuilt from the log.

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
mod ledger;
mod merge;
mod outflow;
mod particulars;
mod presentation;
mod report;
mod retention;
mod schema;
mod search;
mod state;
mod totals;
mod trigrams;

pub use advice::{PaidBefore, PayeeWarnings};
pub use class::Choices;
pub use coverage::{Coverage, Downtime};
pub use error::ActivityError;
pub use event::IndexEvent;
pub use forwards::{Forward, ForwardCount, RouteForwards};
pub use index::Index;
pub use language::Language;
pub use merge::{Merge, MergeError, Merged, Source, Window};
pub use outflow::{Bucket, Outflow, Series};
pub use particulars::{Fee, Flow, Particulars, Total};
pub use presentation::{Presentation, PriceList};
pub use report::{KeyRows, LogRoot, Period, Report, Table, html, in_reading_order};
pub use retention::Gap;
pub use search::{Entry, Filter, HistoryEvent, Payment, Scope};
pub use totals::DAY_MS;
