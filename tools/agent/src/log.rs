//! The agent's log, on standard error. It never has text that a caller has sent, which could be a secret.

use http::StatusCode;
use std::fmt::Display;
use tally_domain::RequestId;

pub(crate) const PROGRAM: &str = "tally agent";

pub(crate) fn line(message: impl Display) {
    tally_monitor::log::line(PROGRAM, message);
}

/// Logs a call that was not carried out. It has no request ID if it was refused before an intent was built.
pub(crate) fn refusal(status: StatusCode, reason: &str, request: Option<RequestId>) {
    let request = request.map_or_else(|| "none".into(), |id| id.to_string());
    line(format_args!("status={} reason={reason} request={request}", status.as_u16()));
}
