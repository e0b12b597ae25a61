//! `tally bench token`: measures tokenizing and revealing synthetic card numbers. In JSON output, `keeping` and `kept`
//! refer to tokenization, and `floor` is the baseline of health check calls.

use super::{CONCURRENCY_MAX, Load, measure_with_baseline, ratio_to_baseline, render};
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_cli_support::output::{CommandOutput, Progress, field};
use tally_client::{BoundCard, CardRow, Client, MESSAGE_ROWS_MAX, RequestParams};
use tally_domain::token::CardToken as TokenText;
use tally_domain::{KeyName, SecretBytes};
use tally_tokenization::Call;
use tally_tokenization::luhn;
use tally_tokenization::pan::Form;

/// Maximum number of stream messages in flight.
const IN_FLIGHT_MAX: usize = 4;

/// How far back in a stream a repeated card lies: in an earlier message, and in the other half of its hundred cards.
const REPEAT_DISTANCE: u64 = 1_050;

/// `tally bench token`
#[derive(Debug, clap::Args)]
pub struct Token {
    /// The name of the token domain.
    domain: KeyName,
    /// The duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// The number of concurrent workers. Each worker sends one request at a time.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=i64::from(CONCURRENCY_MAX)))]
    concurrency: u16,
    /// Tokenize all cards over one stream instead of one request each.
    ///
    /// With --purpose, a second stream then reveals the cards.
    #[arg(long)]
    batch: bool,
    /// With --batch: repeat earlier cards of the stream, as this percentage of all cards.
    #[arg(long, value_name = "PERCENT", requires = "batch", value_parser = clap::value_parser!(u64).range(0..=50))]
    known: Option<u64>,
    /// Also measure revealing the cards, for this purpose, such as `refund`. By default, no card is revealed.
    #[arg(long, value_name = "WORD")]
    purpose: Option<String>,
}

impl Token {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        if self.batch { self.run_streams(client).await } else { self.run_unary(client).await }
    }

    async fn run_unary(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let start = start_index()?;
        let domain = Arc::new(self.domain.clone());
        let collected = Arc::new(Mutex::new(Vec::new()));
        let worker_domain = Arc::clone(&domain);
        let tokens = Arc::clone(&collected);
        let (baseline, tokenizing) =
            measure_with_baseline(client, Load::new(self.seconds, self.concurrency), move |c: Client, number| {
                let domain = Arc::clone(&worker_domain);
                let tokens = Arc::clone(&tokens);
                async move {
                    let card = BoundCard::with_random_salt(synthetic_pan(start.wrapping_add(number)), None)?;
                    let call = Call::Tokenize { card: card.commitment() };
                    let params = RequestParams::tokens((*domain).clone(), "", call);
                    let issued = c.tokenize(&c.seal(params)?, &card).await?;
                    tokens.lock().push(issued.token);
                    Ok(())
                }
            })
            .await;
        let mut headline =
            format!("{} cards tokenized in {} by {} workers", tokenizing.successes(), self.domain, self.concurrency);
        let mut json = json!({
            "domain": self.domain.as_str(), "concurrency": self.concurrency,
            "keeping": tokenizing.to_json(), "floor": baseline.to_json(), "p50_to_floor": ratio_to_baseline(&baseline, &tokenizing),
        });
        let tokens = std::mem::take(&mut *collected.lock());
        if let Some(purpose) = self.purpose.filter(|_| !tokens.is_empty()) {
            let (_, revealing) =
                measure_with_baseline(client, Load::new(self.seconds, self.concurrency), move |c: Client, number| {
                    // `tokens` is not empty.
                    let index = usize::try_from(number).unwrap_or(0) % tokens.len();
                    let call = tokens.get(index).map(|token| Call::Reveal { token: token.clone(), form: Form::Full });
                    let params = call.map(|call| RequestParams::tokens((*domain).clone(), &purpose, call));
                    async move {
                        let Some(params) = params else { return Ok(()) };
                        c.reveal(&c.seal(params)?).await.map(|_| ())
                    }
                })
                .await;
            headline.push_str(&format!(
                "; revealed {:.0} per second, p50 {:.2} ms",
                revealing.rate(),
                revealing.quantile_ms(0.5)
            ));
            if let Some(members) = json.as_object_mut() {
                members.insert("revealing".into(), revealing.to_json());
            }
        }
        Ok(render(headline, &baseline, &tokenizing, json))
    }

    async fn run_streams(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let first_card = start_index()?;
        let mut sent = 0;
        let duration = Duration::from_secs(self.seconds);
        let progress = Progress::start("measuring", Some(duration));
        let call = Call::TokenizeMany { rows_max: 10_000_000, import: None };
        let mut stream =
            client.tokenize_many(&client.sign_intent(RequestParams::tokens(self.domain.clone(), "", call))?).await?;
        let start_time = Instant::now();
        let mut tokens: Vec<TokenText> = Vec::new();
        let mut in_flight = 0;
        let mut refused = 0_u64;
        loop {
            let time_is_up = start_time.elapsed() >= duration;
            if !time_is_up && in_flight < IN_FLIGHT_MAX {
                let rows = (sent..sent + MESSAGE_ROWS_MAX as u64).map(|position| {
                    let is_known = position >= REPEAT_DISTANCE && position % 100 < self.known.unwrap_or(0);
                    let card = if is_known { position - REPEAT_DISTANCE } else { position };
                    let number = synthetic_pan(first_card.wrapping_add(card));
                    CardRow { number, subject: None, line: 0 }
                });
                stream.send(rows.collect()).await?;
                sent += MESSAGE_ROWS_MAX as u64;
                in_flight += 1;
                continue;
            }
            if in_flight == 0 {
                break;
            }
            for row in stream.next().await?.unwrap_or_default() {
                match row.outcome {
                    Ok((token, _)) => tokens.push(token),
                    Err(_) => refused += 1,
                }
            }
            in_flight -= 1;
        }
        stream.end();
        let rate = tokens.len() as f64 / start_time.elapsed().as_secs_f64();
        let mut lines = vec![
            format!("{} cards tokenized in {} in one stream", tokens.len(), self.domain),
            field("rate", format!("{rate:.0} per second")),
            field("refused", refused),
        ];
        let mut json = json!({ "domain": self.domain.as_str(), "kept": tokens.len(), "kept_per_second": rate, "refused": refused });
        if let Some(purpose) = &self.purpose {
            let reveal_rate = measure_reveals(client, &self.domain, purpose, tokens).await?;
            lines.push(field("revealed", format!("{reveal_rate:.0} per second")));
            if let Some(members) = json.as_object_mut() {
                members.insert("revealed_per_second".into(), reveal_rate.into());
            }
        }
        drop(progress);
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}

async fn measure_reveals(
    client: &Client,
    domain: &KeyName,
    purpose: &str,
    tokens: Vec<TokenText>,
) -> anyhow::Result<f64> {
    let rows_max = u32::try_from(tokens.len()).unwrap_or(u32::MAX).max(1);
    let call = Call::RevealMany { rows_max, form: Form::Full };
    let mut stream =
        client.reveal_many(&client.sign_intent(RequestParams::tokens(domain.clone(), purpose, call))?).await?;
    let start_time = Instant::now();
    let mut count = 0_u64;
    let mut in_flight = 0;
    let mut chunks = tokens.chunks(MESSAGE_ROWS_MAX);
    loop {
        if in_flight < IN_FLIGHT_MAX
            && let Some(chunk) = chunks.next()
        {
            stream.send(chunk.to_vec()).await?;
            in_flight += 1;
            continue;
        }
        if in_flight == 0 {
            break;
        }
        let rows = stream.next().await?.unwrap_or_default();
        count += rows.iter().filter(|row| row.outcome.is_ok()).count() as u64;
        in_flight -= 1;
    }
    stream.end();
    Ok(count as f64 / start_time.elapsed().as_secs_f64())
}

/// Returns a time-based starting point, so that each run uses different cards.
fn start_index() -> anyhow::Result<u64> {
    Ok(std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs().wrapping_mul(1_000_003))
}

/// Returns the n-th synthetic PAN. The numbers span many issuers, so that they do not trigger the node's guard against
/// guessing card numbers.
fn synthetic_pan(n: u64) -> SecretBytes {
    let mixed = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let body = format!("4{:014}", mixed % 100_000_000_000_000);
    let digits = |check: u64| format!("{body}{check}");
    let valid = |text: &String| luhn::is_valid(text.bytes().map(|b| b.wrapping_sub(b'0')));
    SecretBytes::new((0..10).map(digits).find(valid).unwrap_or_default().into_bytes())
}
