//! `tally bench`: measures throughput and latency against a baseline from the same run. The baseline makes health check
//! calls over the same connections with the same number of workers.
//!
//! JSON output calls the baseline `floor`.

mod forward;
mod load;
mod payroll;
mod stages;
mod token;
mod wrap;

use crate::dev::files::VENDOR;
use crate::dev::samples::{self, Change};
use load::{Load, Measurement, run};
use serde_json::{Value, json};
use stages::Stages;
use std::sync::Arc;
use tally_chains::{Eip1559, eip1559_unsigned, parse_evm_address};
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_cli_support::public_key::wallet;
use tally_client::{Client, ClientError, Exit, RequestParams};
use tally_domain::facts::Amount;
use tally_domain::signatures::RawDigest;
use tally_domain::{DerivationPath, Digest, KeyName, Network, Purpose};

/// The fraction of the run that measures the baseline.
const BASELINE_FRACTION: f64 = 0.2;

/// Maximum number of workers, which is the limit on concurrent streams per connection to a node.
const CONCURRENCY_MAX: u16 = 100;

/// `tally bench ...`
#[derive(Debug, clap::Subcommand)]
pub enum Bench {
    /// Measure signing throughput and latency.
    ///
    /// The command sends new requests as fast as possible, to each node in turn. It also reports the time spent in each
    /// stage of signing.
    Sign(Sign),
    /// Measure key wrapping throughput and latency.
    ///
    /// The command sends requests as fast as possible, each with a different plaintext.
    Wrap(wrap::Wrap),
    /// Measure tokenization throughput and latency.
    ///
    /// The command tokenizes distinct synthetic card numbers, one per request or over a stream. With --purpose, it then
    /// reveals them.
    Token(token::Token),
    /// Measure forwards to a test processor, for `make bench`.
    #[command(hide = true)]
    Forward(forward::Forwards),
}

/// `tally bench sign`
#[derive(Debug, clap::Args)]
pub struct Sign {
    /// The name of the signing key.
    key: KeyName,
    /// The duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Stop after N requests, or when the time is up, whichever comes first.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// The number of concurrent workers. Each worker sends one request at a time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=i64::from(CONCURRENCY_MAX)))]
    concurrency: u16,
    /// The length of each message, in bytes.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=60_000))]
    message_bytes: u16,
    /// Sign EVM transactions instead of messages.
    ///
    /// Each is a zero-value native transfer to the first vendor in the development policy.
    #[arg(long)]
    evm: bool,
    /// Sign payment files with N transfers each instead of messages.
    ///
    /// Every node stores each file in its audit log.
    #[arg(long, value_name = "N", conflicts_with = "evm", value_parser = clap::value_parser!(u16).range(1..))]
    transfers: Option<u16>,
    /// Sign lists of N raw digests instead of messages.
    #[arg(long, value_name = "N", conflicts_with_all = ["evm", "transfers"], value_parser = clap::value_parser!(u8).range(1..))]
    digests: Option<u8>,
    /// Sign PSBTs with N inputs each instead of messages.
    ///
    /// The PSBTs spend coins that do not exist, but still count against velocity limits.
    #[arg(long, value_name = "N", conflicts_with_all = ["evm", "transfers", "digests"], value_parser = clap::value_parser!(u8).range(1..))]
    inputs: Option<u8>,
}

impl Bench {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Sign(sign) => sign.run(client).await,
            Self::Wrap(wrap) => wrap.run(client).await,
            Self::Token(token) => token.run(client).await,
            Self::Forward(forwards) => forwards.run(client).await,
        }
    }
}

impl Sign {
    async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let key = client.exact_key(&self.key).await?.key;
        let signs_transactions = self.evm || self.transfers.is_some() || self.inputs.is_some();
        let (options_match_purpose, hint) = match key.purpose {
            Purpose::Transaction => (signs_transactions, "pass --evm, --transfers or --inputs"),
            Purpose::Raw => (self.digests.is_some(), "give --digests"),
            _ => (!signs_transactions && self.digests.is_none(), "omit --evm, --transfers, --inputs and --digests"),
        };
        if !options_match_purpose {
            return Err(UsageError(format!("key {} has the purpose {}: {hint}", key.name, key.purpose)).into());
        }
        let load = Load { calls: self.count, ..Load::new(self.seconds, self.concurrency) };
        // One PSBT for all requests: building one per request would add noticeably to the measured time.
        let build = |coins: u8| {
            samples::psbt(&wallet(&key, &DerivationPath::default())?, 0, coins.into(), [1_000; 2], Change::Own)
        };
        let psbt = self
            .inputs
            .map(build)
            .transpose()?
            .map(|psbt| RequestParams::sign_psbt(key.name.clone(), key.network_of(Network::Bitcoin), psbt));
        let sign = Arc::new(self);
        let builder = Arc::clone(&sign);
        let before = Stages::fetch(client).await;
        let (baseline, signing) = measure_with_baseline(client, load, move |c: Client, number| {
            let params = psbt.clone().unwrap_or_else(|| builder.params(number));
            async move { c.sign(&c.seal(params)?).await.map(|_| ()) }
        })
        .await;
        let stages = Stages::fetch(client).await.since(&before);
        Ok(sign.render(&baseline, &signing, &stages))
    }

    /// Builds a unique request.
    fn params(&self, number: u64) -> RequestParams {
        if let Some(count) = self.transfers {
            // Include the time, so that the file differs from those that earlier runs left in the audit logs.
            let unique = u128::from(tally_cli_support::clock::now().0) << 64 | u128::from(number);
            return RequestParams::sign_payment(self.key.clone(), payroll::file(unique, count).into_bytes());
        }
        if let Some(count) = self.digests {
            let digests = (0..count).map(|index| Digest::of(format!("bench {number} {index}").as_bytes()));
            let list = digests.map(|digest| RawDigest { digest, path: DerivationPath::default(), merkle_root: None });
            return RequestParams::sign_raw_list(self.key.clone(), &list.collect::<Vec<_>>());
        }
        if !self.evm {
            // Use printable text, because some policies permit only text messages.
            let mut message = format!("{number:016x}").repeat(usize::from(self.message_bytes).div_ceil(16));
            message.truncate(usize::from(self.message_bytes));
            return RequestParams::sign_message(self.key.clone(), message.into_bytes());
        }
        let payload = eip1559_unsigned(&Eip1559 {
            chain_id: 1,
            // With a nonce of an earlier run, a limit would treat the transaction as a replacement, which costs more.
            nonce: tally_cli_support::clock::now().0 * 1_000 + number,
            max_priority_fee_per_gas: 1_000_000_000,
            max_fee_per_gas: 20_000_000_000,
            gas_limit: 21_000,
            to: parse_evm_address(VENDOR).ok(),
            value: Amount([0; 32]),
            input: Vec::new(),
        });
        RequestParams::sign_evm(self.key.clone(), "eip155:1", payload)
    }

    fn render(&self, baseline: &Measurement, signing: &Measurement, stages: &Stages) -> CommandOutput {
        let unit = self.digests.map_or("signatures".into(), |count| format!("lists of {count} signatures"));
        let unit = self.inputs.map_or(unit, |count| format!("PSBTs of {count} inputs"));
        let headline = format!("{} {unit} with {} by {} workers", signing.successes(), self.key, self.concurrency);
        let json = json!({
            "key": self.key.as_str(), "concurrency": self.concurrency, "evm": self.evm,
            "transfers": self.transfers, "digests": self.digests, "inputs": self.inputs,
            "signing": signing.to_json(), "floor": baseline.to_json(), "p50_to_floor": ratio_to_baseline(baseline, signing),
            "stages": stages.to_json(),
        });
        render_with(headline, baseline, signing, stages.lines(), json)
    }
}

/// Measures the baseline for part of the time, and then `call`.
async fn measure_with_baseline<F, Answer>(client: &Client, load: Load, call: F) -> (Measurement, Measurement)
where
    F: Fn(Client, u64) -> Answer + Send + Sync + 'static,
    Answer: Future<Output = Result<(), ClientError>> + Send,
{
    let progress = Progress::start("measuring", Some(load.time));
    let time = load.time.mul_f64(BASELINE_FRACTION);
    let baseline = run(client, Load { time, ..load }, async |c, _| c.healthy().await.map(|_| ())).await;
    let measurement = run(client, Load { time: load.time - time, ..load }, call).await;
    drop(progress);
    (baseline, measurement)
}

fn ratio_to_baseline(baseline: &Measurement, measurement: &Measurement) -> f64 {
    measurement.quantile_ms(0.5) / baseline.quantile_ms(0.5).max(f64::MIN_POSITIVE)
}

fn render(headline: String, baseline: &Measurement, measurement: &Measurement, json: Value) -> CommandOutput {
    render_with(headline, baseline, measurement, Vec::new(), json)
}

fn render_with(
    headline: String,
    baseline: &Measurement,
    measurement: &Measurement,
    extra_lines: Vec<String>,
    json: Value,
) -> CommandOutput {
    let mut lines = vec![
        headline,
        field("rate", format!("{:.1} per second", measurement.rate())),
        field("p50 p90 p99", quantiles(measurement)),
        field("baseline", format!("{} (bare mTLS call, {:.0} per second)", quantiles(baseline), baseline.rate())),
        field("p50 / baseline", format!("{:.1} times", ratio_to_baseline(baseline, measurement))),
    ];
    lines.extend(extra_lines);
    lines.extend(measurement.errors.iter().map(|(reason, count)| field("errors", format!("{count} {reason}"))));
    let exit = if measurement.successes() == 0 { Exit::Other } else { Exit::Done };
    CommandOutput::with_exit(exit, lines.join("\n"), json)
}

fn quantiles(outcome: &Measurement) -> String {
    let [a, b, c] = [0.5, 0.9, 0.99].map(|q| outcome.quantile_ms(q));
    format!("{a:.2} {b:.2} {c:.2} ms")
}

/// Returns the label under which an error is counted.
fn error_label(error: &ClientError) -> String {
    match error.refused() {
        Some(refused) => refused.reason.as_str().into(),
        None => match error {
            ClientError::Unreachable { .. } => "unreachable".into(),
            ClientError::Deadline { .. } => "no answer in time".into(),
            other => other.to_string(),
        },
    }
}
