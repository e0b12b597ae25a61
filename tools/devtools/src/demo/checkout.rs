//! Demo step: a shop charges a card that it never sees.
//!
//! The demo plays the shop and the customer's browser. The real `tally-collect` receives the card, and node-1 forwards
//! it to an imitation of a payment processor.

use super::search;
use super::token::{self, CARD};
use super::tour::{StepReport, Tour};
use crate::dev::builder;
use crate::dev::files::{self, Mode};
use crate::dev::init::create_client;
use crate::dev::ports::find_free_port;
use crate::dev::processor::TestProcessor;
use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tally_cli_support::authority::Authority;
use tally_cli_support::{disk, profile, programs};
use tally_client::forward::{Forward, Forwarded};
use tally_client::ticket::Ticket;
use tally_client::{Client, ClientError, RequestParams, signing_key};
use tally_domain::token::{CardAmount, CardToken, Reuse, TokenDomain};
use tally_domain::{Currency, KeyName, Reason, Subject};
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Mode as StorageMode, Reversibility};
use tally_tokenization::{DomainSpec, Format};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const DOMAIN: &str = "checkout";
const HOME_NODE: &str = "node-1";
const CUSTOMER: &str = "customer-7";
const CVV: &str = "737";
const COLLECTOR_LOG: &str = "collector/tally-collect.log";

/// Each charge, in cents. The third exceeds the limit in [`LIMIT`].
const CENTS: u64 = 4_000;

/// Timeout for the collector to start and store the card. It allows for a busy machine.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

const RULES: &str = r#"
@id("collect-cards")
permit (principal == Client::"collector",
        action in [Action::"tokenize", Action::"show_token", Action::"update_card"], resource == Domain::"checkout");

@id("shop-charges")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"checkout");
"#;

const LIMIT: &str = r#"
[[limit]]
id = "card-eur-day"
domain = "checkout"
action = "forward"
asset = "EUR"
max = "100"
per = "24h"
by = ["token"]
"#;

/// `routes.toml`, without its `url`.
const ROUTE: &str = r#"[[route]]
name = "pay"
domain = "checkout"
processor = "demo"
body = "routes/pay.json"
params = { amount = "amount", currency = ["EUR"], reference = "text:80" }
response = { id = "/id", status = "/status" }
"#;

const TEMPLATE: &str = r#"{
  "amount": "{{amount}}",
  "currency": "{{currency}}",
  "reference": "{{reference}}",
  "card": { "number": "{{card.number}}", "expiry": "{{card.expiry:YYYY-MM}}", "cvc": "{{card.cvv?}}" }
}
"#;

/// Adds the clients `shop` and `collector`, their rules, a route and its processor to a new cluster, before its first
/// bundle is signed.
pub fn prepare(dir: &Path, addresses: &[String], processor: &TestProcessor) -> anyhow::Result<()> {
    let policy = dir.join("policy");
    let node = dir.join(HOME_NODE);
    let port = processor.port;
    let authority = Authority::open(dir)?;
    for id in ["shop", "collector"] {
        let (intent_key, spki_sha256) = create_client(&dir.join(id), id, &authority, addresses)?;
        let entry = builder::client_entry(id, files::TENANT, &intent_key, &spki_sha256, "[]");
        append(&policy.join("roster.toml"), &format!("\n{entry}"))?;
    }
    append(&policy.join("policy.cedar"), RULES)?;
    append(&policy.join("limits.toml"), LIMIT)?;
    append(&policy.join("routes.toml"), &format!("{ROUTE}url = \"https://127.0.0.1:{port}/payments\"\n"))?;
    disk::make_dir(&policy.join("routes"))?;
    files::write(&policy.join("routes/pay.json"), TEMPLATE, Mode::Public)?;
    files::write(&node.join("processor-ca.pem"), &processor.ca, Mode::Public)?;
    files::write(&node.join("processor.secret"), &hex::encode(rand::random::<[u8; 16]>()), Mode::Secret)?;
    let table = format!(
        "\n[[processor]]\nname = \"demo\"\nhost = \"127.0.0.1\"\nport = {port}\nallow = [\"127.0.0.1\"]\n\
         ca = \"processor-ca.pem\"\nauth = \"header\"\nprefix = \"Bearer \"\nsecret_file = \"processor.secret\"\n"
    );
    append(&node.join("node.toml"), &table)
}

fn append(path: &Path, text: &str) -> anyhow::Result<()> {
    let file = std::fs::File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Collects a card, charges it twice, is refused a third charge and a reveal, and searches the shop's messages.
pub async fn run(tour: &Tour) -> StepReport {
    let program = programs::find("tally-collect", "", None)?;
    create_domain(tour.client()?).await?;
    let mut shop = Shop { client: profile::client(&tour.dir.join("shop/profile.toml"))?, messages: Vec::new() };
    let collected = tokio::time::timeout(COLLECT_TIMEOUT, collect(&program, &tour.dir, &mut shop)).await;
    let token = collected.context("the collector does not respond")??;
    let mut lines = vec![format!("the customer sends a card to tally-collect; the shop gets {}", token.as_str())];

    for (order, expected_cvv, note) in [("order-1", Some(CVV), "with the CVV"), ("order-2", None, "saved card, no CVV")]
    {
        let Forwarded { fields, by, .. } = shop.charge(&token, order).await??;
        let request = tour.processor()?.received().pop().context("the processor has received nothing")?;
        let body: Value = serde_json::from_str(&request.body)?;
        let card = |member: &str| body.get("card").and_then(|card| card.get(member)?.as_str());
        ensure!(card("number") == Some(CARD) && card("cvc") == expected_cvv, "the processor received another card");
        let id = fields.get("id").context("the response has no ID")?;
        lines.push(format!("{order}, 40.00 EUR, {note}: PERMITTED by rule {}, charged as {id}", by.rule));
    }
    let over_limit = refusal(shop.charge(&token, "order-3").await?, Reason::VelocityLimit)?;
    ensure!(tour.processor()?.count() == 2, "the processor has not received exactly two charges");
    lines.push(format!("order-3 would exceed 100 EUR a day for this card: DENIED {over_limit}; nothing is sent"));

    let revealed = token::reveal(&shop.client, &KeyName::parse(DOMAIN)?, &token, Form::Full, "refund").await;
    shop.record(format!("{revealed:?}"));
    lines.push(format!("the shop asks for the card number: DENIED {}", refusal(revealed, Reason::PolicyDenied)?));
    ensure!(!search::contains_text(&shop.messages, CARD), "the card number is in the shop's messages");
    let bytes = shop.messages.len();
    let files = search::files(&tour.dir)?;
    lines.push(format!(
        "{bytes} bytes that the shop sent and received, and {files} files, searched for the number: 0 hits"
    ));
    Ok(lines)
}

/// The shop's server, with a copy of everything that it sends and receives.
struct Shop {
    client: Client,
    messages: Vec<u8>,
}

impl Shop {
    fn record(&mut self, message: impl AsRef<[u8]>) {
        self.messages.extend(message.as_ref());
    }

    /// The inner result is the node's.
    async fn charge(&mut self, token: &CardToken, order: &str) -> anyhow::Result<Result<Forwarded, ClientError>> {
        let amount = Currency::parse("EUR").and_then(|euro| CardAmount::new(CENTS, euro)).context("invalid amount")?;
        let forward = Forward::new(KeyName::parse(DOMAIN)?, token.clone(), "pay".parse()?);
        let forward = forward.amount(amount).subject(Subject::parse(CUSTOMER)?).value("reference", order);
        let signed = self.client.sign_forward(forward)?;
        let outcome = self.client.forward(&signed).await;
        self.record([signed.intent().to_bytes(), format!("{CUSTOMER} {order} {outcome:?}").into()].concat());
        Ok(outcome)
    }
}

async fn create_domain(operator: &Client) -> anyhow::Result<()> {
    let spec = DomainSpec {
        domain: TokenDomain { tenant: operator.profile().tenant.clone(), name: DOMAIN.parse()? },
        home: HOME_NODE.parse()?,
        format: Format::Opaque,
        reuse: Reuse::PerSubject,
        keeping: Reversibility::Reversible { mode: StorageMode::Hybrid, uses: None },
        life_s: None,
        brands: BTreeSet::new(),
    };
    operator.create_domain(&operator.sign_intent(RequestParams::create_domain(&spec)?.note("demo"))?).await?;
    Ok(())
}

/// Runs the collector, and submits the card as its form does. The shop gets what the form would pass to its page.
async fn collect(program: &Path, dir: &Path, shop: &mut Shop) -> anyhow::Result<CardToken> {
    let address = format!("127.0.0.1:{}", find_free_port()?);
    let log = dir.join(COLLECTOR_LOG);
    let mut collector = start_collector(program, dir, &address)?;
    let mut stream = loop {
        if let Ok(stream) = TcpStream::connect(&address).await {
            break stream;
        }
        ensure!(collector.try_wait()?.is_none(), "the collector has exited: {}", std::fs::read_to_string(&log)?.trim());
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let ticket = Ticket::new(&format!("http://{address}/shops/demo"), KeyName::parse(DOMAIN)?, CUSTOMER.parse()?)?;
    let ticket = ticket.sign(shop.client.profile())?;
    let nonce = hex::encode(rand::random::<[u8; 16]>());
    let card = json!({ "ticket": ticket, "nonce": nonce, "number": CARD, "expiry": "2040-12", "cvv": CVV }).to_string();
    let request = format!(
        "POST /shops/demo/cards HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{card}",
        card.len()
    );
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (_, result) = response.split_once("\r\n\r\n").context("the collector's response is not HTTP")?;
    shop.record([ticket.as_str(), result].concat());
    let parsed: Value = serde_json::from_str(result)?;
    let token =
        parsed.get("token").and_then(Value::as_str).with_context(|| format!("the collector returned {result}"))?;
    Ok(CardToken::parse(token)?)
}

/// The collector is killed when the result is dropped.
fn start_collector(program: &Path, dir: &Path, address: &str) -> anyhow::Result<Child> {
    let key = signing_key(&dir.join("shop").join(profile::INTENT_KEY))?.verifying_key();
    let config = dir.join("collector/collect.toml");
    let text = format!(
        "listen = \"{address}\"\nurl = \"http://{address}\"\nprofile = \"profile.toml\"\n\n[[shop]]\n\
             name = \"demo\"\nkeys = [\"{key}\"]\ndomains = [\"{DOMAIN}\"]\norigins = [\"https://shop.example\"]\n"
    );
    files::write(&config, &text, Mode::Public)?;
    let mut command = Command::new(program);
    command.args(["serve", "--config"]).arg(config).stdin(Stdio::null()).stdout(Stdio::null());
    command
        .stderr(std::fs::File::create(dir.join(COLLECTOR_LOG))?)
        .kill_on_drop(true)
        .spawn()
        .context("cannot run tally-collect")
}

/// Checks that a request was refused for this reason, and returns the reason's code.
fn refusal<T>(outcome: Result<T, ClientError>, expected: Reason) -> anyhow::Result<&'static str> {
    match outcome {
        Err(ClientError::Refused(refused)) if refused.reason == expected => Ok(expected.as_str()),
        Err(other) => Err(other).with_context(|| format!("expected {}", expected.as_str())),
        Ok(_) => bail!("a request that must be refused with {} succeeded", expected.as_str()),
    }
}
