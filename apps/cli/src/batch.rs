//! `tally batch`: signs a file of EVM transactions over one gRPC stream. Each transaction is a separate request, and is
//! identified in the output by its line number in the file.

mod store;

use anyhow::Context as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use store::BatchStore;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, error_chain, metadata_lines, refusal_json};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::{crosscheck, evm_tx, input};
use tally_client::{Client, ClientError, Exit, RequestParams, Signed, SignedIntent};
use tally_domain::{DerivationPath, KeyName, Reason, RequestId, text};

/// Maximum number of transactions in a batch. Depending on the key's signing rate, that many take up to half an hour.
/// Intents that expire in the meantime are refused.
const BATCH_MAX: usize = 10_000;

/// Maximum file size: 4 KiB of JSON per transaction. Most need a tenth of that.
const FILE_MAX_BYTES: u64 = BATCH_MAX as u64 * 4 * 1024;

/// `tally batch NAME FILE`
#[derive(Debug, clap::Args)]
pub struct Batch {
    /// The name of the signing key.
    key: KeyName,
    /// A file of unsigned EVM transactions. Use `-` for standard input.
    ///
    /// The file has either one hex payload per line, or JSON objects in the format of `tally sign --evm-tx`. The
    /// objects may be in a JSON array.
    file: PathBuf,
    /// The derivation path of a child key, such as m/0/7. The path m is the key itself.
    #[arg(long, value_parser = input::path, default_value = "m")]
    path: DerivationPath,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl Batch {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        let file = input::read_limited(&self.file, FILE_MAX_BYTES)?;
        let (lines, requests, senders) = self.requests(&file)?;
        let client = profile.client()?;
        for (from, line) in senders {
            let checked = evm_tx::check_sender(&client, &self.key, &self.path, from).await;
            checked.with_context(|| format!("line {line}"))?;
        }
        let command = [self.key.as_str().as_bytes(), self.path.to_string().as_bytes(), self.note.as_bytes(), &file]
            .map(<[u8]>::to_vec);
        let store = BatchStore::for_command(profile.path()?, &command.each_ref().map(Vec::as_slice));
        let (intents, resumed) = store.load_or_sign(client.profile(), &requests)?;
        if resumed {
            out.note("resuming an interrupted batch with the same requests; nothing is signed twice");
        }
        let mut outcomes = Outcomes::new(lines.into_iter().zip(intents.iter().map(SignedIntent::request_id)), out);
        let work = async {
            let expired = sign(&client, &intents, resumed, &mut outcomes).await;
            // These intents expired without a result, and no node accepts them any more.
            let renewed = store.renew(client.profile(), &requests, intents, &expired)?;
            outcomes.replace_request_ids(&expired, &renewed);
            let indices = &expired;
            let on_outcome = |renewed_index: usize, outcome| {
                if let (Some(index), Some(intent)) = (indices.get(renewed_index), renewed.get(renewed_index)) {
                    outcomes.record(*index, verify_outcome(intent, outcome));
                }
            };
            client.batch_sign_each(&renewed, on_outcome).await;
            anyhow::Ok(())
        };
        let interrupted = tokio::select! {
            biased;
            done = work => { done?; false }
            () = shutdown_signal() => true,
        };
        if !interrupted && !outcomes.has_retryable() {
            store.remove();
        }
        outcomes.finish(interrupted)
    }

    /// Parses the file into line numbers, request parameters, and the first line on which each sender appears.
    fn requests(&self, file: &[u8]) -> Result<(Vec<usize>, Vec<RequestParams>, Senders), UsageError> {
        let text =
            text::read(file).map_err(|e| UsageError(format!("the transactions are neither JSON nor hex: {e}")))?;
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let mut lines = Vec::new();
        let mut requests = Vec::new();
        let mut senders = Senders::new();
        for (line, item) in split_transactions(&text) {
            let payload = evm_tx::parse(item.as_bytes()).map_err(|e| UsageError(format!("line {line}: {e}")))?;
            let params = RequestParams::sign_evm(self.key.clone(), &payload.chain, payload.bytes);
            lines.push(line);
            requests.push(params.path(self.path.clone()).note(&self.note));
            senders.entry(payload.from).or_insert(line);
        }
        if requests.is_empty() || requests.len() > BATCH_MAX {
            return Err(UsageError(format!(
                "a batch has 1 to {BATCH_MAX} transactions; the file has {}",
                requests.len()
            )));
        }
        Ok((lines, requests, senders))
    }
}

/// Maps each `from` address to the first line that has it. `None` stands for transactions without `from`.
type Senders = BTreeMap<Option<[u8; 20]>, usize>;

/// Splits a file into transactions, each with the number of its first line. A JSON object may span several lines, and
/// may be an element of a JSON array. A hex payload ends at a newline, a comma or `]`.
fn split_transactions(text: &str) -> Vec<(usize, &str)> {
    let mut transactions = Vec::new();
    let mut line = 1;
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_separator = first.is_whitespace() || matches!(first, '[' | ']' | ',');
        let length = match first {
            _ if is_separator => first.len_utf8(),
            '{' => input::object_length(rest).unwrap_or(rest.len()),
            _ => rest.find(['\n', ',', ']']).unwrap_or(rest.len()),
        };
        let (item, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        if !is_separator {
            let hex = item.trim_end();
            transactions.push((line, hex.strip_prefix('"').and_then(|hex| hex.strip_suffix('"')).unwrap_or(hex)));
        }
        line += item.matches('\n').count();
        rest = after;
    }
    transactions
}

/// Submits all intents. For a resumed batch, returns the indices of expired intents, which must be requested again.
async fn sign(client: &Client, intents: &[SignedIntent], resumed: bool, outcomes: &mut Outcomes) -> Vec<usize> {
    let mut expired = Vec::new();
    let is_expired = |e: &ClientError| e.refused().is_some_and(|refused| refused.reason == Reason::Expired);
    let on_outcome = |index: usize, outcome: Result<Signed, ClientError>| match intents.get(index) {
        Some(_) if resumed && outcome.as_ref().is_err_and(is_expired) => expired.push(index),
        Some(intent) => outcomes.record(index, verify_outcome(intent, outcome)),
        None => {}
    };
    client.batch_sign_each(intents, on_outcome).await;
    expired
}

/// The reason that one transaction was not signed. The others are unaffected.
#[derive(Debug)]
enum SignFailure {
    Call(ClientError),
    /// The response is not a valid signature for the request.
    InvalidSignature(String),
}

impl SignFailure {
    fn exit(&self) -> Exit {
        match self {
            Self::Call(error) => error.exit(),
            Self::InvalidSignature(_) => Exit::Other,
        }
    }

    /// Formats the error with its metadata, as `tally sign` does.
    fn text(&self) -> String {
        match self {
            Self::Call(error) => {
                let metadata = error.refused().map(metadata_lines).unwrap_or_default();
                std::iter::once(error.to_string()).chain(metadata).collect::<Vec<_>>().join("\n")
            }
            Self::InvalidSignature(error) => error.clone(),
        }
    }

    fn to_json(&self) -> Value {
        let (error, refused) = match self {
            Self::Call(error) => (error.to_string(), error.refused()),
            Self::InvalidSignature(error) => (error.clone(), None),
        };
        let mut document = refused.map_or_else(|| json!({ "reason": null }), refusal_json);
        insert_member(&mut document, "error", error.into());
        document
    }
}

type Outcome = Result<Signed, SignFailure>;

/// Verifies the result with a library that the nodes do not use for signing. Only then does it count as signed.
fn verify_outcome(intent: &SignedIntent, outcome: Result<Signed, ClientError>) -> Outcome {
    let signed = outcome.map_err(SignFailure::Call)?;
    match crosscheck::verify(intent.intent(), &signed) {
        Ok(_) => Ok(signed),
        Err(error) => Err(SignFailure::InvalidSignature(error_chain(&error))),
    }
}

/// Completes on SIGTERM or Ctrl-C.
async fn shutdown_signal() {
    use tokio::signal::unix::{SignalKind, signal};
    let terminated = async {
        match signal(SignalKind::terminate()) {
            Ok(mut sigterm) => drop(sigterm.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        () = terminated => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}

/// The outcome of each line. Text output prints it immediately, and JSON output keeps the order of the lines.
struct Outcomes {
    out: Printer,
    lines: Vec<Line>,
    /// The number of lines whose outcome has been printed to the JSON document.
    printed: usize,
}

/// A line: its number, the request, and the outcome once there is one.
struct Line {
    number: usize,
    request: RequestId,
    outcome: Option<Outcome>,
}

impl Outcomes {
    fn new(lines: impl Iterator<Item = (usize, RequestId)>, out: Printer) -> Self {
        Self {
            out,
            lines: lines.map(|(number, request)| Line { number, request, outcome: None }).collect(),
            printed: 0,
        }
    }

    /// Assigns new request IDs to these lines.
    fn replace_request_ids(&mut self, indices: &[usize], intents: &[SignedIntent]) {
        for (index, intent) in indices.iter().zip(intents) {
            self.lines.get_mut(*index).into_iter().for_each(|line| line.request = intent.request_id());
        }
    }

    /// Whether a line may still be signed if its request is resent.
    fn has_retryable(&self) -> bool {
        let is_retryable = |failure: &SignFailure| matches!(failure, SignFailure::Call(error) if error.is_transient());
        self.lines
            .iter()
            .any(|line| line.outcome.as_ref().is_none_or(|outcome| outcome.as_ref().is_err_and(is_retryable)))
    }

    fn record(&mut self, index: usize, outcome: Outcome) {
        let Some(line) = self.lines.get_mut(index) else { return };
        line.outcome = Some(outcome);
        self.out.print_line(&line.text());
        self.print(false);
    }

    /// Prints the next completed lines to the JSON document in order, or all remaining lines if `all` is set.
    fn print(&mut self, all: bool) {
        while let Some(line) = self.lines.get(self.printed).filter(|line| all || line.outcome.is_some()) {
            let head = if self.printed == 0 { "{ \"outcomes\": [\n" } else { "" };
            self.printed += 1;
            let comma = if self.printed < self.lines.len() { "," } else { "" };
            // If the output cannot be written, the last write reports it.
            drop(self.out.json_part(&format!("{head}{}{comma}", line.to_json())));
        }
    }

    fn finish(mut self, interrupted: bool) -> anyhow::Result<CommandOutput> {
        self.print(true);
        let signed = self.lines.iter().filter(|line| matches!(line.outcome, Some(Ok(_)))).count();
        let end = format!("], \"interrupted\": {interrupted}, \"signed\": {signed} }}");
        self.out.json_part(&end).context("cannot write to standard output")?;
        let mut text = format!("{signed} of {} signed", self.lines.len());
        let unanswered_lines = ranges(self.lines.iter().filter(|line| line.outcome.is_none()).map(|line| line.number));
        if interrupted {
            text.push_str(&format!(
                "; interrupted with no response for lines {unanswered_lines}: run the same command again to resume"
            ));
        }
        Ok(CommandOutput::with_exit(self.exit(), text, Value::Null))
    }

    /// Returns the exit code of the first line that was not signed.
    fn exit(&self) -> Exit {
        let line_exit_code = |line: &Line| match &line.outcome {
            Some(Ok(_)) => None,
            Some(Err(failure)) => Some(failure.exit()),
            None => Some(Exit::Unavailable),
        };
        self.lines.iter().find_map(line_exit_code).unwrap_or(Exit::Done)
    }
}

impl Line {
    fn text(&self) -> String {
        let signed = |signed: &Signed| format!("0x{}", hex::encode(&signed.signed_payload));
        let outcome = self.outcome.as_ref().map(|outcome| outcome.as_ref().map_or_else(SignFailure::text, signed));
        format!("line {}  {}  {}", self.number, self.request, outcome.unwrap_or_default())
    }

    fn to_json(&self) -> Value {
        let mut document = match &self.outcome {
            Some(Ok(signed)) => crate::sign::to_json(signed),
            Some(Err(failure)) => failure.to_json(),
            None => {
                json!({ "reason": null, "error": "interrupted before a response arrived; check the result with `tally request show`" })
            }
        };
        insert_member(&mut document, "line", self.number.into());
        insert_member(&mut document, "request_id", self.request.to_string().into());
        document
    }
}

/// Formats ascending numbers as ranges: `3, 5-9`.
fn ranges(numbers: impl Iterator<Item = usize>) -> String {
    let mut ranges: Vec<(usize, usize)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            // `numbers` omits the file's blank lines, so a blank line also ends a range.
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => ranges.push((number, number)),
        }
    }
    let format_range = |(from, to): &(usize, usize)| if from == to { from.to_string() } else { format!("{from}-{to}") };
    ranges.iter().map(format_range).collect::<Vec<_>>().join(", ")
}

fn insert_member(document: &mut Value, name: &str, value: Value) {
    if let Value::Object(members) = document {
        members.insert(name.into(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_client::{Code, Refused};

    /// The nine fields of EIP-1559 in RLP.
    const HEX: &str =
        "02f00107843b9aca008504a817c8008252089470997970c51812dc3a010c7d01b50e0d17dc79c8880de0b6b3a764000080c0";

    #[test]
    fn each_line_is_a_transaction_and_a_bad_one_is_named() {
        let batch = Batch {
            key: KeyName::parse("hot").unwrap(),
            file: "-".into(),
            path: DerivationPath::default(),
            note: String::new(),
        };
        let (lines, requests, _) = batch.requests(format!("{HEX}\n\n  0x{HEX}\n").as_bytes()).unwrap();
        assert_eq!((lines, &requests[0]), (vec![1, 3], &requests[1]), "blank lines count");
        assert!(batch.requests(format!("{HEX}\n{{}}").as_bytes()).unwrap_err().to_string().starts_with("line 2: "));
        let json = r#"{
            "chainId": 1, "nonce": 7, "maxPriorityFeePerGas": 1000000000, "maxFeePerGas": 20000000000, "gas": 21000,
            "to": "0x70997970C51812dc3A010C7d01b50e0d17dc79C8", "value": "1000000000000000000"
        }"#;
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for (file, lines) in [
            (format!("\u{feff}{HEX}\r\n\r\n{HEX}\r\n").into_bytes(), [1, 3]),
            (utf16(&format!("\u{feff}{HEX}\r\n{HEX}\r\n")), [1, 2]),
            (format!("{HEX}\r\r{HEX}\r").into_bytes(), [1, 3]),
            (format!("[\"0x{HEX}\",\n \"0x{HEX}\"]").into_bytes(), [1, 2]),
            (format!("[{json},\n{json}\n]\n").into_bytes(), [1, 5]),
            (format!("{json}\r\n{}", json.replace('\n', " ")).into_bytes(), [1, 5]),
        ] {
            let (read, all, _) = batch.requests(&file).unwrap();
            assert_eq!(read, lines);
            assert!(all.iter().all(|params| *params == requests[0]), "{lines:?}");
        }
        assert!(batch.requests(b"02\xfc").unwrap_err().to_string().contains("save the file as UTF-8"));
        for empty in ["", "\n\n", "[]"] {
            assert!(batch.requests(empty.as_bytes()).unwrap_err().to_string().contains("1 to 10000"));
        }
    }

    #[test]
    fn batch_error_is_reported_with_its_details_and_line_number() {
        let refused = Refused {
            endpoint: "https://node-1".into(),
            reason: Reason::VelocityLimit,
            code: Code::ResourceExhausted,
            metadata: [("limit".to_owned(), "hot-day".to_owned()), ("rule".to_owned(), "payouts".to_owned())].into(),
            retry_after: None,
        };
        let outcome = Err(SignFailure::Call(ClientError::Refused(Box::new(refused))));
        let line = Line { number: 3, request: RequestId([7; 16]), outcome: Some(outcome) };
        let text = line.text();
        assert!(text.starts_with(&format!("line 3  {}  VELOCITY_LIMIT: ", RequestId([7; 16]))), "{text}");
        assert!(text.ends_with("\n  rule             payouts\n  limit            hot-day"), "{text}");
        let outcomes = line.to_json();
        assert_eq!((&outcomes["line"], &outcomes["metadata"]["limit"]), (&json!(3), &json!("hot-day")));
        let wrong = Line { outcome: Some(Err(SignFailure::InvalidSignature("no signature".into()))), ..line };
        assert_eq!(wrong.to_json()["error"], "no signature");
    }

    #[test]
    fn an_interrupted_batch_says_which_lines_have_no_answer() {
        let lines = [1, 2, 4, 5, 6, 9].map(|number| (number, RequestId([number as u8; 16])));
        let mut outcomes = Outcomes::new(lines.into_iter(), Printer::new(false));
        assert_eq!(outcomes.exit(), Exit::Unavailable);
        outcomes.record(1, Err(SignFailure::InvalidSignature("no signature".into())));
        let output = format!("{:?}", outcomes.finish(true).unwrap());
        assert!(
            output.contains("0 of 6 signed; interrupted with no response for lines 1, 4-6, 9: run the same command"),
            "{output}"
        );
    }
}
