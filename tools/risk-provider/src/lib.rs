//! `tally risk-provider`: attests how a request compares with its key's past payments.
//!
//! Does: follows the verified audit logs, answers authenticated callers with a signed verdict, and sends alerts.
//!
//! Does not: decide a request, which the rules do, or send an intent. To the nodes it is a client that only reads.

mod alerts;
mod api;
mod ask;
mod assessor;
mod config;
mod drop_holds;
mod learner;
mod ledger;
mod payments;
mod replay;
mod serve;
mod state;

pub use ask::Ask;
pub use config::read_settings;
pub use drop_holds::DropHolds;
pub use replay::Replay;
pub use serve::serve;

use tally_domain::detached::CONTENT_MAX_BYTES;
use tally_domain::intent::ENVELOPE_MAX_BYTES;

/// The maximum size of a request to a risk provider: an intent plus its content.
pub const REQUEST_MAX_BYTES: usize = ENVELOPE_MAX_BYTES + CONTENT_MAX_BYTES;

const PROGRAM: &str = "tally risk-provider";
const VERDICT_HEADER: &str = "tally-verdict";
const REASON_HEADER: &str = "tally-reason";

fn log(message: impl std::fmt::Display) {
    tally_monitor::log::line(PROGRAM, message);
}
