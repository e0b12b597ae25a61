//! The agent's log, on standard error. It never has text that a caller has sent, which could be a secret.

use http::StatusCode;
use std::fmt::Display;
use std::io::Write as _;
use tally_domain::RequestId;

/// Writes one line. A node chooses some of the text, so control characters are replaced.
pub(crate) fn line(message: impl Display) {
    let line = format!("tally agent: {message}").replace(char::is_control, " ") + "\n";
    // A closed log must not stop the agent.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Logs a call that was not carried out. It has no request ID if it was refused before an intent was built.
pub(crate) fn refusal(status: StatusCode, reason: &str, request: Option<RequestId>) {
    let request = request.map_or_else(|| "none".into(), |id| id.to_string());
    line(format_args!("status={} reason={reason} request={request}", status.as_u16()));
}
