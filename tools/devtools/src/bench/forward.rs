//! `tally bench forward`: measures what a forward adds to a direct call of a processor, and what slow forwards cost
//! signing. It is hidden, because it serves only `xtask/scripts/bench`.
//!
//! The command starts a test processor, and prints its port and CA certificate as a line of JSON. The script then adds
//! the routes `pay` and `pay-limited` to a development cluster, starts the nodes, and closes the command's input.
//!
//! With `--route`, it only measures concurrent forwards, to the processor of another such command.

use super::load::{Load, Measurement, run};
use super::measure_with_baseline;
use crate::dev::processor::{Behavior, TestProcessor, Tls};
use anyhow::{Context as _, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_client::cards::{CardDetails, CardExpiry};
use tally_client::forward::Forward;
use tally_client::{BoundCard, Client, ClientError, RequestParams};
use tally_domain::facts::currency::Currency;
use tally_domain::token::CardAmount;
use tally_domain::{KeyName, SecretBytes};
use tally_tokenization::Call;

/// The number of runs, and the time of each measurement in a run.
const RUNS: usize = 3;
const LATENCY_TIME: Duration = Duration::from_secs(3);
const SIGNING_TIME: Duration = Duration::from_secs(10);

/// The number of forwards that wait at the same time, and how long the processor takes for each.
const SLOW_FORWARDS: u32 = 200;
const SLOW_RESPONSE: Duration = Duration::from_secs(2);

/// A well-known test card.
const CARD: &str = "4242424242424242";

/// `tally bench forward`
#[derive(Debug, clap::Args)]
pub struct Forwards {
    /// Measure the rate of forwards on this route.
    #[arg(long)]
    route: Option<String>,
    /// With --route: the duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// With --route: the number of concurrent workers.
    #[arg(long, default_value_t = 8)]
    concurrency: u16,
}

impl Forwards {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let Some(route) = self.route else { return compare(client).await };
        let charge = charge_new_card(client, &route).await?;

        let load = Load::new(self.seconds, self.concurrency);
        let (baseline, forwarding) = measure_with_baseline(client, load, move |client: Client, _| {
            let charge = charge.clone();
            async move { client.forward(&client.sign_forward(charge)?).await.map(drop) }
        })
        .await;
        Ok(CommandOutput::success("", json!({ "forwarding": forwarding.to_json(), "floor": baseline.to_json() })))
    }
}

/// Stores the test card, and returns a payment of one euro with it.
async fn charge_new_card(client: &Client, route: &str) -> anyhow::Result<Forward> {
    let domain = KeyName::parse("cards")?;
    let details = CardDetails::new().expiry(CardExpiry::new(12, 2040)?);
    let card = BoundCard::with_details(SecretBytes::new(CARD.into()), None, details)?;
    let params = RequestParams::tokens(domain.clone(), "", Call::Tokenize { card: card.commitment() });
    let token = client.tokenize(&client.sign_intent(params)?, &card).await?.token;

    let amount = Currency::parse("EUR").and_then(|euro| CardAmount::new(100, euro)).context("invalid amount")?;
    Ok(Forward::new(domain, token, route.parse()?).amount(amount))
}

async fn compare(client: &Client) -> anyhow::Result<CommandOutput> {
    let processor = TestProcessor::start(Tls::Modern)?;
    Printer::new(true).json_line(&json!({ "port": processor.port, "ca": processor.ca }));
    std::io::stdin().read_to_end(&mut Vec::new())?;

    let free = charge_new_card(client, "pay").await?;
    let limited = charge_new_card(client, "pay-limited").await?;
    let key = KeyName::parse("fast")?;

    let mut runs = Vec::new();
    for _ in 0..RUNS {
        processor.set(Behavior::Approve);
        let mut results = vec![
            ("direct", call_directly(client, &processor).await?),
            ("forward", forward(client, &free, 1, LATENCY_TIME).await),
            ("limited", forward(client, &limited, 1, LATENCY_TIME).await),
            ("signing", sign(client, &key).await),
        ];
        processor.set(Behavior::Delay(SLOW_RESPONSE));
        let (slow, beside) = tokio::join!(forward(client, &free, SLOW_FORWARDS, SIGNING_TIME + SLOW_RESPONSE), async {
            tokio::time::sleep(SLOW_RESPONSE).await;
            sign(client, &key).await
        });
        results.extend([("slow", slow), ("signing_beside_slow", beside)]);
        for (name, result) in &results {
            ensure!(result.errors.is_empty(), "calls of `{name}` failed: {:?}", result.errors);
        }
        runs.push(Value::from_iter(results.iter().map(|(name, result)| (*name, result.to_json()))));
    }
    Ok(CommandOutput::success("", json!({ "runs": runs })))
}

fn one_caller(time: Duration) -> Load {
    Load { workers: 1, time, calls: None }
}

async fn sign(client: &Client, key: &KeyName) -> Measurement {
    let key = key.clone();
    run(client, one_caller(SIGNING_TIME), move |client: Client, number| {
        let params = RequestParams::sign_message(key.clone(), format!("bench {number}").into_bytes());
        async move { client.sign(&client.sign_intent(params)?).await.map(drop) }
    })
    .await
}

/// Keeps `callers` forwards in progress. They start evenly over one slow response, as independent customers would.
async fn forward(client: &Client, charge: &Forward, callers: u32, time: Duration) -> Measurement {
    let charge = charge.clone();
    let load = Load { workers: callers as usize, time, calls: None };
    run(client, load, move |client: Client, number| {
        let charge = charge.clone();
        let position = u32::try_from(number).ok().filter(|number| *number < callers);
        async move {
            if let Some(position) = position {
                tokio::time::sleep(SLOW_RESPONSE * position / callers).await;
            }
            client.forward(&client.sign_forward(charge)?).await.map(drop)
        }
    })
    .await
}

/// The baseline: the same request on a new TLS connection each, as the node makes it.
async fn call_directly(client: &Client, processor: &TestProcessor) -> anyhow::Result<Measurement> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(processor.ca.as_bytes())?)?;
    let config = Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth());
    let port = processor.port;
    let call = move |_: Client, _| {
        let failed = |_| ClientError::Deadline { endpoint: "the test processor".into() };
        std::future::ready(post(config.clone(), port).map_err(failed))
    };
    Ok(run(client, one_caller(LATENCY_TIME), call).await)
}

fn post(config: Arc<ClientConfig>, port: u16) -> anyhow::Result<()> {
    let tcp = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    tcp.set_nodelay(true)?;
    let mut tls = StreamOwned::new(ClientConnection::new(config, ServerName::from(Ipv4Addr::LOCALHOST))?, tcp);
    let body = json!({ "amount": 100, "currency": "EUR", "number": CARD, "expiry": "2040-12" }).to_string();
    let request = format!("POST /pay HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    tls.write_all(request.as_bytes())?;
    let mut status = [0; 12];
    tls.read_exact(&mut status)?;
    ensure!(status.ends_with(b"200"), "the test processor refused a direct call");
    Ok(())
}
