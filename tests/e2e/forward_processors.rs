//! The example routes against imitations of Stripe and against the vendors' SDKs, and the `[[processor]]` table.

use crate::harness::cards::create_domain;
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, ClusterSpec, KillOnDrop};
use crate::harness::processor::{self, Behavior, DOMAIN, FORWARD_RULE, TestProcessor, Tls};
use crate::harness::requests::key;
use crate::harness::vault::found_in_files;
use crate::harness::wait::{wait_for, wait_until};
use crate::harness::{programs, stock};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use tally_client::cards::CardDetails;
use tally_client::forward::{Forward, Forwarded};
use tally_client::{BoundCard, Client, RequestParams};
use tally_domain::token::CardAmount;
use tally_domain::{Currency, SecretBytes, Subject};
use tally_tokenization::Call;

const HOSTS: [&str; 4] =
    ["api.stripe.com", "checkout-test.adyen.com", "apitest.authorize.net", "payments.sandbox.braintree-api.com"];

/// The values in `processors/compare.py`.
const SECRET: &str = "sk_test_0123456789";
const NUMBER: &str = "4242424242424242";
const REFERENCE: &str = r#"order "7"&amount=1+1 \ 100% ü"#;
const TRANSACTION_LINK_ID: &str = "e7R9d3L2-Q9vS6pP1_WzEh";
const TRANSACTION_KEY: &str = "testTransaction0";
const INVOICE: &str = r#"<7> & "8""#;
const BROWSER: [(&str, &str); 9] = [
    ("user_agent", "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.6778.204 Safari/537.36"),
    ("accept_header", "text/html,*/*;q=0.8"),
    ("language", "nl-NL"),
    ("color_depth", "24"),
    ("screen_height", "1080"),
    ("screen_width", "1920"),
    ("time_zone_offset", "-60"),
    ("shopper_email", "zoe@example.com"),
    ("shopper_ip", "192.0.2.1"),
];
const ADDRESS: [(&str, &str); 5] = [
    ("billing_street", "Rue Saint-André"),
    ("billing_city", "Montréal"),
    ("billing_postal_code", "H2L 3T5"),
    ("billing_state", "QC"),
    ("billing_country", "CA"),
];
const TYPED_EXPIRY: [(&str, &str); 2] = [("expiry_month", "04"), ("expiry_year", "2041")];

/// localstripe accepts this card as a payment method, and declines its charges.
const DECLINED: &str = "4000000000000341";

#[tokio::test]
async fn the_example_routes_match_the_vendors_sdks_and_processors_are_reloaded() {
    let mock = Imitation::stripe_mock();
    let local = Imitation::localstripe();
    let processor = TestProcessor::start(Tls::Mutual).unwrap();
    let mut cluster = prepare(&processor);
    // The first node's program file is deleted later, as an upgrade does.
    let installed = tempfile::tempdir_in(tally_checkout::scratch()).unwrap();
    for name in ["tallyd", "hsmd", "tally-helper"] {
        std::fs::hard_link(programs::path(name), installed.path().join(name)).unwrap();
    }
    cluster.nodes[0].program = installed.path().join("tallyd");
    check_config(&cluster);
    (0..2).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    let client = cluster.at(0);
    create_domain(&client, &processor::domain_spec()).await.unwrap();

    compare_with_the_sdks(&client, &processor).await;
    read_responses(&client, &processor).await;
    refuse_a_repeat_charge_without_a_valid_shopper(&client, &processor).await;
    refuse_repeats_where_keys_are_ignored(&client, &processor).await;
    processor.set(Behavior::Relay(mock.port));
    let created = send(&client, with_new_card(&client, "stripe-payment-method", NUMBER, "2040-03").await).await;
    assert!(created.status == 200 && created.fields["id"].starts_with("pm_"), "{created:?}");
    charge_at_localstripe(&client, &processor, &local).await;

    std::fs::remove_file(&cluster.nodes[0].program).unwrap();
    reload(&cluster, &client, &processor).await;
    assert_eq!(found_in_files(&cluster, NUMBER.as_bytes()), [""; 0]);
    assert!(!cluster.log_of(0).contains("sk_test") && !cluster.log_of(1).contains("outbound process"));

    let outbound = outbound_pid(&cluster).await;
    let status = || std::fs::read_to_string(format!("/proc/{outbound}/status")).unwrap_or_default();
    let is_locked = |status: String| !status.lines().any(|line| line.starts_with("VmLck:") && line.ends_with(" 0 kB"));
    assert_eq!(is_locked(status()), is_locked(cluster.proc_file(0, "status").unwrap()));
    cluster.kill(0);
    wait_until("the outbound process dies with its node", async || !status().contains("VmLck:")).await;
}

#[test]
fn the_vendors_sdks_read_the_answers_and_webhooks_of_the_shops_test_processor() {
    let script = tally_checkout::path("tests/e2e/processors/shop_processor.py");
    stock::run_ok(Command::new(stock::processors()).arg(script));
}

fn example_routes() -> String {
    std::fs::read_to_string(tally_checkout::path("policy/examples/cards/routes.toml")).unwrap()
}

/// Two nodes with the example routes, whose URLs lead to the processor. Only the first node has `[[processor]]` tables.
fn prepare(processor: &TestProcessor) -> Cluster {
    let cluster = Cluster::prepare_with(ClusterSpec { signers: 2, witnesses: 0, limits: None });
    let example = tally_checkout::path("policy/examples/cards");
    let policy = cluster.dir.path().join("policy");
    let node = &cluster.nodes[0].dir;
    std::fs::create_dir(policy.join("routes")).unwrap();
    for template in std::fs::read_dir(example.join("routes")).unwrap().map(Result::unwrap) {
        std::fs::copy(template.path(), policy.join("routes").join(template.file_name())).unwrap();
    }
    let port = processor.port;
    let local = format!("127.0.0.1:{port}");
    let routes = HOSTS.iter().fold(example_routes(), |routes, host| routes.replace(host, &local));
    std::fs::write(policy.join("routes.toml"), routes).unwrap();
    processor::append(&policy.join("policy.cedar"), FORWARD_RULE);

    std::fs::write(node.join("processor-ca.pem"), &processor.ca).unwrap();
    std::fs::write(node.join("merchant.pem"), &processor.client_cert).unwrap();
    write_secret(&node.join("merchant.key"), processor.client_key.as_bytes());
    // As a Windows editor saves it.
    write_secret(&node.join("api.secret"), format!("\u{feff}{SECRET}\r\n").as_bytes());
    write_secret(&node.join("body.secret"), TRANSACTION_KEY.as_bytes());
    write_secret(&node.join("basic.secret"), format!("public:{SECRET}").as_bytes());
    for (name, auth, secret_file) in [
        ("stripe", "auth = \"header\"\nprefix = \"Bearer \"", "api.secret"),
        ("adyen", "auth = \"header\"\nheader = \"X-API-Key\"", "api.secret"),
        ("authorize-net", "auth = \"body\"", "body.secret"),
        ("braintree", "auth = \"basic\"", "basic.secret"),
    ] {
        let table = format!(
            "\n[[processor]]\nname = \"{name}\"\nhost = \"127.0.0.1\"\nport = {port}\nallow = [\"127.0.0.1\"]\n\
             ca = \"processor-ca.pem\"\ncert = \"merchant.pem\"\nkey = \"merchant.key\"\n\
             {auth}\nsecret_file = \"{secret_file}\"\n"
        );
        processor::append(&node.join("node.toml"), &table);
    }
    cluster
}

fn check_config(cluster: &Cluster) {
    let node = &cluster.nodes[0];
    let file = cluster.nodes[0].dir.join("node.toml");
    let valid = std::fs::read_to_string(&file).unwrap();
    let faults = [
        ("api.secret", "merchant.pem", "holds a secret but others can read it"),
        ("host = \"", "host = \"https://", "`host` must be a DNS name"),
        ("auth = \"header\"", "auth = \"basic\"", "has no `prefix` setting"),
        ("secret_file = \"api.secret\"", "", "requires `secret_file`"),
        ("key = \"merchant.key\"", "", "`cert` and `key` must be set together"),
        ("\"adyen\"", "\"stripe\"", "two [[processor]] sections"),
        ("", "", "is valid"),
    ];
    for (from, to, expected) in faults {
        std::fs::write(&file, valid.replace(from, to)).unwrap();
        let output = stock::output_text(&node.tallyd().arg("--check-config").output().unwrap());
        assert!(output.contains(expected), "{output}");
    }
}

async fn compare_with_the_sdks(client: &Client, processor: &TestProcessor) {
    let mut requests = serde_json::Map::new();
    for route in example_routes().lines().filter_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"')) {
        let response = send(client, example_forward(client, route).await).await;
        let request = processor.received().pop().unwrap();
        assert_eq!(request.headers["idempotency-key"], response.idempotency_key);
        requests
            .insert(route.into(), json!({ "line": request.line, "headers": request.headers, "body": request.body }));
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &requests).unwrap();
    let output = python("compare.py").arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
}

async fn example_forward(client: &Client, route: &str) -> Forward {
    let forward = with_new_card(client, route, NUMBER, "2040-03").await;
    match route {
        "stripe-pay" => with(payment(forward), &[&ADDRESS]).value("off_session", "false"),
        "stripe-pay-3ds" => with(payment(forward), &[&TYPED_EXPIRY, &ADDRESS]).value("future_usage", "off_session"),
        "stripe-pay-3ds-no-cvv" => with(payment(forward), &[&TYPED_EXPIRY]).value("future_usage", "off_session"),
        "stripe-setup-3ds" => with(forward, &[&TYPED_EXPIRY, &ADDRESS]).value("reference", REFERENCE),
        "stripe-pay-saved" => with(payment(forward), &[&ADDRESS]),
        "adyen-pay" => with(payment(forward), &[&ADDRESS]).value("billing_house", "7"),
        "adyen-pay-3ds" => with(payment(forward), &[&TYPED_EXPIRY, &BROWSER, &ADDRESS]).value("billing_house", "7"),
        "adyen-pay-3ds-no-cvv" => with(payment(forward), &[&TYPED_EXPIRY, &BROWSER]),
        "adyen-pay-saved" => payment(forward).value("model", "Subscription").value("shopper", "customer-7"),
        "authorize-net-pay" => {
            forward.amount(CardAmount::new(1255, Currency::parse("USD").unwrap()).unwrap()).value("reference", INVOICE)
        }
        _ => forward,
    }
}

/// The responses in the file are written after the vendors' documents. They are not recordings.
async fn read_responses(client: &Client, processor: &TestProcessor) {
    let text = std::fs::read_to_string(tally_checkout::path("tests/e2e/processors/responses.json")).unwrap();
    let text = text.replace("LONG_STATE", &"QWIwMmI0YzAh".repeat(500));
    for case in serde_json::from_str::<Vec<Value>>(&text).unwrap() {
        processor.set(Behavior::Respond(200, case["response"].to_string().into()));
        let response = send(client, example_forward(client, case["route"].as_str().unwrap()).await).await;
        assert_eq!(json!(response.fields), case["fields"], "{}", case["route"]);
    }
}

async fn refuse_a_repeat_charge_without_a_valid_shopper(client: &Client, processor: &TestProcessor) {
    let count = processor.count();
    for shopper in [None, Some("ab")] {
        let forward = payment(with_new_card(client, "adyen-pay-saved", NUMBER, "2040-03").await);
        let forward = shopper.into_iter().fold(forward, |forward, text| forward.value("shopper", text));
        let signed = client.sign_forward(forward.value("model", "Subscription")).unwrap();
        let error = client.forward(&signed).await.unwrap_err();
        assert!(format!("{error:?}").contains("shopper"), "{error:?}");
    }
    assert_eq!(processor.count(), count);
}

async fn refuse_repeats_where_keys_are_ignored(client: &Client, processor: &TestProcessor) {
    let forward = example_forward(client, "authorize-net-pay").await;
    let first = client.sign_forward(forward.clone()).unwrap();
    let response = client.forward(&first).await.unwrap();
    let count = processor.count();

    let repeat = forward.repeats(first.intent().request_id());
    for repeat in [repeat.clone(), repeat.skip_repeats_check()] {
        let error = client.forward(&client.sign_forward(repeat).unwrap()).await.unwrap_err();
        assert!(format!("{error:?}").contains("ignores idempotency keys"), "{error:?}");
    }
    assert_eq!((client.forward(&first).await.unwrap(), processor.count()), (response, count));
}

/// localstripe cannot charge a card in one call. The route creates a payment method, which the shop then charges.
async fn charge_at_localstripe(client: &Client, processor: &TestProcessor, stripe: &Imitation) {
    processor.set(Behavior::Relay(stripe.port));
    let copy = async |number, expiry| with_new_card(client, "stripe-payment-method", number, expiry).await;
    let signed = client.sign_forward(copy(NUMBER, "2040-03").await).unwrap();
    let created = client.forward(&signed).await.unwrap();
    let count = processor.count();
    // localstripe ignores idempotency keys, so a second request would return another ID.
    assert_eq!((client.forward(&signed).await.unwrap(), processor.count()), (created.clone(), count));
    let (status, paid) = stripe.charge(&created.fields["id"]);
    assert_eq!((status, &paid["status"]), (200, &json!("succeeded")), "{paid}");

    let expired = send(client, copy(NUMBER, "2018-03").await).await;
    assert_eq!((expired.status, expired.fields["error"].as_str()), (400, "invalid_expiry_year"));
    let (status, declined) = stripe.charge(&send(client, copy(DECLINED, "2040-03").await).await.fields["id"]);

    // The route that charges in one call reads both of these responses.
    for (status, body, field, expected) in
        [(200, paid, "status", "succeeded"), (status, declined, "error", "card_declined")]
    {
        processor.set(Behavior::Respond(status, body.to_string().into()));
        let response = send(client, payment(with_new_card(client, "stripe-pay", NUMBER, "2040-03").await)).await;
        assert_eq!((response.status, response.fields[field].as_str()), (status, expected), "{response:?}");
    }
}

async fn reload(cluster: &Cluster, client: &Client, processor: &TestProcessor) {
    let file = cluster.nodes[0].dir.join("api.secret");
    processor.set(Behavior::Approve);
    let cases = [("", "the processors were not", SECRET), ("sk_test_renewed", "reloaded: new", "sk_test_renewed")];
    for (secret, logged, in_use) in cases {
        std::fs::remove_file(&file).unwrap();
        write_secret(&file, secret.as_bytes());
        cluster.sighup(0);
        wait_until(&format!("the node logs `{logged}`"), async || cluster.log_of(0).contains(logged)).await;
        send(client, with_new_card(client, "stripe-payment-method", NUMBER, "2040-03").await).await;
        assert_eq!(processor.received().pop().unwrap().headers["authorization"], format!("Bearer {in_use}"));
    }
}

/// The process that the reload has started.
async fn outbound_pid(cluster: &Cluster) -> u32 {
    wait_for("the node logs its second outbound process", async || {
        let log = cluster.log_of(0);
        let line = log.lines().filter(|line| line.contains("the outbound process has started")).nth(1)?;
        line.split_once("pid=")?.1.split(' ').next()?.parse().ok()
    })
    .await
}

/// Stores a card with all details for a new customer, and returns a forward of it.
async fn with_new_card(client: &Client, route: &str, number: &str, expiry: &str) -> Forward {
    let subject = Subject::parse(&format!("customer-{}", rand::random::<u32>())).unwrap();
    let details = CardDetails::new().expiry(tally_client::cards::CardExpiry::parse(expiry).unwrap());
    let details = details.holder("Zoë O'Neil & Sons").transaction_id("MCC123456789012").cvv(b"737");
    let details = details.transaction_link_id(TRANSACTION_LINK_ID);
    let card = BoundCard::with_details(SecretBytes::new(number.into()), Some(subject.clone()), details).unwrap();
    let params = RequestParams::tokens(key(DOMAIN), "", Call::Tokenize { card: card.commitment() });
    let token = client.tokenize(&client.sign_intent(params).unwrap(), &card).await.unwrap().token;
    Forward::new(key(DOMAIN), token, route.parse().unwrap()).subject(subject)
}

fn payment(forward: Forward) -> Forward {
    forward.amount(CardAmount::new(1250, Currency::parse("EUR").unwrap()).unwrap()).value("reference", REFERENCE)
}

fn with(forward: Forward, values: &[&[(&str, &str)]]) -> Forward {
    values.concat().into_iter().fold(forward, |forward, (name, text)| forward.value(name, text))
}

async fn send(client: &Client, forward: Forward) -> Forwarded {
    client.forward(&client.sign_forward(forward).unwrap()).await.unwrap()
}

/// Without an environment, the SDKs use no proxy.
fn python(script: &str) -> Command {
    let mut command = Command::new(stock::processors());
    command.arg(tally_checkout::path("tests/e2e/processors").join(script)).env_clear();
    command
}

/// An imitation of Stripe that serves plain HTTP on loopback.
struct Imitation {
    port: u16,
    _process: KillOnDrop,
}

impl Imitation {
    /// Stripe's own, which checks parameters against its OpenAPI description and keeps no state.
    fn stripe_mock() -> Self {
        let mut command = Command::new(stock::go_tools().join("stripe-mock"));
        Self::start(
            command.args(["-http-addr", "127.0.0.1:0"]).env_clear(),
            "Listening for HTTP at address: 127.0.0.1:",
        )
    }

    fn localstripe() -> Self {
        Self::start(&mut python("server.py"), "")
    }

    /// Reads the port from the first line of output that starts with `prefix`.
    fn start(command: &mut Command, prefix: &str) -> Self {
        let mut process = KillOnDrop(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let mut lines = BufReader::new(process.0.stdout.as_mut().unwrap()).lines();
        let port = lines.find_map(|line| line.unwrap().strip_prefix(prefix)?.parse().ok());
        Self { port: port.expect("the server did not start"), _process: process }
    }

    /// Charges a payment method, as a shop does without the node. Returns the status and the body.
    fn charge(&self, method: &str) -> (u16, Value) {
        let body = format!("amount=1250&currency=eur&confirm=true&payment_method={method}");
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let request = format!(
            "POST /v1/payment_intents HTTP/1.0\r\nAuthorization: Bearer {SECRET}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let response = std::io::read_to_string(stream).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
    }
}
