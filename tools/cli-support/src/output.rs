//! Everything that is printed: plain text for people, one JSON document for scripts, and the exit code.

use serde_json::{Value, json};
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tally_client::{ClientError, Exit, Refused};
use tally_domain::next_step::NextStep;
use tally_domain::time::format_duration;
use tally_domain::{RequestId, UnixMillis};
use tally_tokenization::plaintext::redact_possible_pans;
use tally_tokenization::scrub::scrub;

/// How often the progress line is renewed.
const PROGRESS_TICK: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct CommandOutput {
    text: String,
    json: Value,
    exit: Exit,
    /// Whether the text goes to standard error: the command has no result, and standard output may be the next
    /// program's input.
    is_error: bool,
    /// The next steps as text, which follows `text`.
    steps: String,
}

/// A usage error: the command or its input is invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct RequestFailure {
    pub request_id: RequestId,
    /// Whether a retry with this ID resends the same intent.
    pub can_retry: bool,
    #[source]
    pub error: ClientError,
}

/// The output mode: text or JSON.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    json: bool,
}

impl CommandOutput {
    /// Appends a line of text if the command succeeded.
    #[must_use]
    pub fn append_if_success(self, line: &str) -> Self {
        if self.exit == Exit::Done { Self { text: format!("{}\n{line}", self.text), ..self } } else { self }
    }

    /// Appends the next steps of a procedure to the text, and to the JSON member `next_steps`. Do not use it for a
    /// command whose text is the input of another program.
    #[must_use]
    pub fn next_steps(mut self, steps: impl IntoIterator<Item = NextStep>) -> Self {
        for step in steps {
            self.steps.push_str(&format!("\n{step}"));
            if let Value::Object(members) = &mut self.json
                && let Value::Array(all) = members.entry("next_steps").or_insert_with(|| json!([]))
            {
                all.push(json!(step));
            }
        }
        self
    }

    /// Adds the result of a later part of the same command: its text, and its JSON as the member `name`.
    #[must_use]
    pub fn with_part(self, name: &str, part: Self) -> Self {
        let text = format!("{}\n{}", self.text, part.text);
        let json = merge(self.json, json!({ name: part.json }));
        Self {
            text,
            json,
            steps: self.steps + &part.steps,
            exit: if self.exit == Exit::Done { part.exit } else { self.exit },
            ..self
        }
    }

    /// Adds the members of a JSON object to the JSON document.
    #[must_use]
    pub fn with_members(self, members: Value) -> Self {
        Self { json: merge(self.json, members), ..self }
    }

    pub fn success(text: impl Into<String>, json: Value) -> Self {
        Self::with_exit(Exit::Done, text, json)
    }

    /// A result with the given exit code.
    pub fn with_exit(exit: Exit, text: impl Into<String>, json: Value) -> Self {
        Self { text: text.into(), json, exit, is_error: false, steps: String::new() }
    }

    pub fn exit(&self) -> Exit {
        self.exit
    }

    /// Returns the text and the JSON, for a command that streams its output.
    pub(crate) fn into_text_and_json(self) -> (String, Value) {
        (self.text + &self.steps, self.json)
    }

    /// Replaces the exit code.
    pub fn exit_with(self, exit: Exit) -> Self {
        Self { exit, ..self }
    }

    /// A result with no output, for a command that has already printed everything.
    pub fn empty(exit: Exit) -> Self {
        Self::with_exit(exit, "", Value::Null)
    }

    pub fn failure(error: &anyhow::Error) -> Self {
        let request_failure = error.downcast_ref::<RequestFailure>();
        let client = request_failure.map(|f| &f.error).or_else(|| error.downcast_ref::<ClientError>());
        let mut output = match client.and_then(|client| client.refused()) {
            Some(refused) => Self { is_error: true, ..refusal(refused) },
            None => {
                let default_exit = if error.is::<UsageError>() { Exit::Usage } else { Exit::Other };
                let exit = client.map_or(default_exit, ClientError::exit);
                let message = error_chain(error);
                Self {
                    is_error: true,
                    ..Self::with_exit(exit, format!("error: {message}"), error_document(exit, &message))
                }
            }
        };
        if let Some(request_failure) = request_failure {
            output.add_request(request_failure);
        }
        output
    }

    /// Redacts card numbers. Input that an error echoes, such as a file name, could be a misplaced PAN.
    fn redact_pans(self) -> Self {
        let clean = |text: &str| String::from_utf8_lossy(&scrub(text.as_bytes()).0).into_owned();
        let json = serde_json::from_str(&clean(&self.json.to_string())).unwrap_or(Value::Null);
        Self { text: clean(&self.text), json, ..self }
    }

    fn add_request(&mut self, request_failure: &RequestFailure) {
        self.text.push_str(&format!("\n{}", field("request", request_failure.request_id)));
        if request_failure.can_retry {
            let retry_hint = format!("the same command with --request-id {}", request_failure.request_id);
            self.text.push_str(&format!("\n{}", field("retry", retry_hint)));
        }
        if let Value::Object(members) = &mut self.json {
            members.insert("request_id".into(), request_failure.request_id.to_string().into());
            members.insert("can_be_sent_again".into(), request_failure.can_retry.into());
        }
    }
}

/// The error metadata that is shown first: the cause of the error, the denied payment and the advice about it, then
/// the policy rule and its condition.
const LEADING_METADATA: [&str; 7] = ["detail", "opaque", "rule_error", "payment", "hint", "rule", "condition"];

/// Returns the verdict for an exit code. It distinguishes a policy denial from a failure.
pub fn verdict(exit: Exit) -> &'static str {
    match exit {
        Exit::Done => "DONE",
        Exit::Denied => "DENIED",
        Exit::NeedsApproval => "NEEDS APPROVAL",
        Exit::Unavailable => "UNAVAILABLE",
        Exit::Other | Exit::Usage => "REFUSED",
    }
}

fn verdict_of(refused: &Refused) -> &'static str {
    // "Refused" would suggest that the card was not charged.
    let is_in_doubt = refused.exact_reason() == tally_domain::ExactReason::FORWARD_IN_DOUBT.as_str();
    if is_in_doubt { "UNKNOWN" } else { verdict(Exit::of_refused(refused)) }
}

fn refusal(refused: &Refused) -> CommandOutput {
    let exit = Exit::of_refused(refused);
    let headline = verdict_of(refused);
    let mut lines = vec![format!("{headline} {}: {}", refused.exact_reason(), refused.sentence())];
    lines.extend(metadata_lines(refused));
    lines.push(field("endpoint", &refused.endpoint));
    CommandOutput::with_exit(exit, lines.join("\n"), refusal_json(refused))
}

/// Formats the metadata of a node's error, one entry per line.
pub fn metadata_lines(refused: &Refused) -> Vec<String> {
    let is_present = |name: &&str| refused.metadata.contains_key(*name);
    let first = LEADING_METADATA.into_iter().filter(is_present);
    let rest = refused.metadata.keys().map(String::as_str).filter(|name| !LEADING_METADATA.contains(name));
    first.chain(rest).filter_map(|name| Some(metadata_line(name, refused.metadata.get(name)?))).collect()
}

/// Appends the members of the JSON object `more` to the object `document`.
pub fn merge(mut document: Value, more: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut document, more) {
        members.extend(more);
    }
    document
}

/// Formats a node's error as JSON.
pub fn refusal_json(refused: &Refused) -> Value {
    json!({
        // A single word, as in `tally policy simulate` and `explain`.
        "verdict": verdict_of(refused).to_lowercase().replace(' ', "-"),
        "reason": refused.reason.as_str(),
        "code": format!("{:?}", refused.code),
        "metadata": refused.metadata,
        "endpoint": refused.endpoint,
        "sentence": refused.sentence(),
    })
}

/// Values from here up (the year 1973) are timestamps in milliseconds since 1970. Smaller values are durations.
const TIMESTAMP_MIN_MS: u64 = 100_000_000_000;

/// Formats one metadata entry, showing numbers as times or durations. JSON output keeps the raw numbers.
fn metadata_line(name: &str, value: &str) -> String {
    let read = |unit: &str, ms: u64| Some((name.strip_suffix(unit)?, value.parse::<u64>().ok()?.checked_mul(ms)?));
    match read("_ms", 1).or_else(|| read("_s", 1_000)) {
        Some((name, ms)) if ms >= TIMESTAMP_MIN_MS => field(&name.replace('_', " "), UnixMillis(ms)),
        Some((name, ms)) => field(&name.replace('_', " "), format_duration(ms)),
        None => field(name, value),
    }
}

/// The error, then its causes. A cause that the text has named already is left out.
pub fn error_chain(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

fn error_document(exit: Exit, message: &str) -> Value {
    let kind = match exit {
        Exit::Usage => "usage",
        Exit::Denied => "denied",
        Exit::NeedsApproval => "needs_approval",
        Exit::Unavailable => "unavailable",
        Exit::Done | Exit::Other => "other",
    };
    json!({ "verdict": "error", "error": { "kind": kind, "message": message } })
}

/// The note that replaces a long number that was given in the wrong place.
const REDACTION_NOTE: &str = "note: a long number was redacted because it may be a card number. Pass card numbers on \
     standard input, never as arguments. Other users may have seen the command line, and it may be in the shell \
     history.";

/// Prints an argument error or the requested help, and returns the exit code.
pub fn report_parse_error(error: &clap::Error) -> ExitCode {
    let json = std::env::args_os().any(|argument| argument == "--json");
    let rendered = error.render().to_string();
    let text = redact_possible_pans(&rendered);
    let redacted = text != rendered && error.use_stderr();
    if !redacted && (!json || !error.use_stderr()) {
        // There is nowhere left to report a failure to print.
        let _ = error.print();
        return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(Exit::Usage.code()));
    }
    let text = if redacted { format!("{}\n\n{REDACTION_NOTE}", text.trim_end()) } else { text };
    let message = text.split("\n\nUsage:").next().unwrap_or_default().trim_start_matches("error: ").trim();
    let document = error_document(Exit::Usage, message);
    Printer::new(json).finish(CommandOutput { is_error: true, ..CommandOutput::with_exit(Exit::Usage, text, document) })
}

/// Formats an indented line with a name and a value, so that the values of consecutive lines are aligned.
pub fn field(name: &str, value: impl std::fmt::Display) -> String {
    // Untrusted text must not move the cursor or break the line.
    let value: String = value.to_string().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("  {name:<16} {value}")
}

impl Printer {
    /// Selects text or JSON output.
    pub fn new(json: bool) -> Self {
        Self { json }
    }

    pub fn is_json(self) -> bool {
        self.json
    }

    /// Prints a line of text immediately. Does nothing in JSON mode.
    pub fn print_line(self, line: &str) {
        if !self.json {
            // If the output cannot be written, the last write reports it.
            drop(stdout(line));
        }
    }

    /// Prints the JSON document of a command that keeps running afterwards.
    pub fn document(self, json: &Value) {
        if self.json {
            drop(stdout(&format!("{json:#}")));
        }
    }

    /// Prints one of a series of JSON documents, on a single line.
    pub fn json_line(self, json: &Value) {
        if self.json {
            drop(stdout(&json.to_string()));
        }
    }

    /// Prints a fragment of a streamed JSON document.
    pub fn json_part(self, text: &str) -> std::io::Result<()> {
        if self.json { stdout(text) } else { Ok(()) }
    }

    /// Prints a note to standard error. It is not part of the command's result.
    pub fn note(self, text: &str) {
        stderr(&format!("note: {text}"));
    }

    /// Prints a command's final output, and returns its exit code.
    pub fn finish(self, mut output: CommandOutput) -> ExitCode {
        output.text.push_str(&output.steps);
        let output = if output.is_error { output.redact_pans() } else { output };
        let printed = match (self.json, output.is_error) {
            (true, _) if output.json.is_null() => Ok(()),
            (true, _) => stdout(&format!("{:#}", output.json)),
            (false, _) if output.text.is_empty() => Ok(()),
            (false, false) => stdout(&output.text),
            (false, true) => {
                stderr(&output.text);
                Ok(())
            }
        };
        match printed {
            Ok(()) => ExitCode::from(output.exit.code()),
            Err(e) => {
                stderr(&format!("error: cannot write to standard output: {e}"));
                ExitCode::from(Exit::Other.code())
            }
        }
    }
}

/// Writes to standard output. A broken pipe, which `| head` causes, is ignored. Any other failure is an error.
fn stdout(text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

fn stderr(text: &str) {
    drop(writeln!(std::io::stderr(), "{text}"));
}

/// A progress line that is cleared when dropped. It is shown only if standard error is a terminal.
pub struct Progress {
    ticking: Option<tokio::task::JoinHandle<()>>,
}

impl Progress {
    /// Shows `label` and the elapsed seconds, out of the total `total` if known.
    pub fn start(label: &str, total: Option<Duration>) -> Self {
        let label = label.to_owned();
        let start_time = Instant::now();
        Self::ticking(move || progress_line(&label, start_time.elapsed(), total))
    }

    /// Shows `label` and how much of `total` is done; the worker advances the counter.
    pub fn counted(label: &str, total: u64) -> (Self, Arc<AtomicU64>) {
        let label = label.to_owned();
        let done = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&done);
        let line = move || {
            let fraction = done.load(Ordering::Relaxed) as f64 / total.max(1) as f64;
            format!("{label} {} {:.0} %", bar(fraction), fraction.min(1.0) * 100.0)
        };
        (Self::ticking(line), counter)
    }

    fn ticking(line: impl Fn() -> String + Send + 'static) -> Self {
        if !std::io::stderr().is_terminal() {
            return Self { ticking: None };
        }
        let ticking = tokio::spawn(async move {
            loop {
                tokio::time::sleep(PROGRESS_TICK).await;
                drop(write!(std::io::stderr(), "\r\x1b[K{}", line()));
            }
        });
        Self { ticking: Some(ticking) }
    }
}

/// Width of the bar, in characters.
const BAR_WIDTH: usize = 24;

fn progress_line(label: &str, elapsed: Duration, total: Option<Duration>) -> String {
    let Some(total) = total else { return format!("{label} … {:.0} s", elapsed.as_secs_f64()) };
    let fraction = elapsed.as_secs_f64() / total.as_secs_f64().max(0.001);
    format!("{label} {} {:.0} of {:.0} s", bar(fraction), elapsed.as_secs_f64(), total.as_secs_f64())
}

fn bar(fraction: f64) -> String {
    let filled_width = (fraction.min(1.0) * BAR_WIDTH as f64) as usize;
    format!("{}{}", "█".repeat(filled_width), "░".repeat(BAR_WIDTH.saturating_sub(filled_width)))
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(ticking) = self.ticking.take() {
            ticking.abort();
            drop(write!(std::io::stderr(), "\r\x1b[K"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_verdict_is_a_single_word_consistent_across_commands() {
        let refused = Refused {
            endpoint: "n".into(),
            reason: tally_domain::Reason::ApprovalsRequired,
            code: tally_client::Code::FailedPrecondition,
            metadata: std::collections::BTreeMap::new(),
            retry_after: None,
        };
        let output = refusal(&refused);
        assert_eq!(output.json["verdict"], "needs-approval");
        assert!(output.text.starts_with("NEEDS APPROVAL APPROVALS_REQUIRED"), "{}", output.text);
    }

    #[test]
    fn text_output_shows_times_and_durations_instead_of_milliseconds() {
        for (name, value, output) in [
            ("due_ms", "1795298460000", "due              2026-11-21T22:01:00.000Z"),
            ("room_in_s", "3720", "room in          1 h 2 min"),
            ("rule", "payouts", "rule             payouts"),
            ("nodes_s", "many", "nodes_s          many"),
        ] {
            assert_eq!(metadata_line(name, value), format!("  {output}"));
        }
    }
}
