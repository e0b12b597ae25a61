//! `tally-collect`: its API and commands, and a checkout in Chromium.

mod checkout;
mod health;
mod tickets;

use crate::harness::cards::{CANARY, create_domain, hybrid, nth_card, search, spec};
use crate::harness::cluster::{Cluster, ClusterSpec, KillOnDrop, TENANT};
use crate::harness::processor::{self, DOMAIN, TestProcessor};
use crate::harness::requests::key;
use crate::harness::wait::wait_blocking;
use crate::harness::{ports, programs, stock};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tally_client::forward::Forward;
use tally_client::ticket::Ticket;
use tally_domain::facts::currency::Currency;
use tally_domain::token::{Brand, CardAmount, CardToken, Reuse};
use tally_tokenization::DomainSpec;

/// The rules of the manual, which are all that the collector and the shop may do. One action is missing for
/// the client `incomplete`.
const RULES: &str = r#"
@id("collect")
permit (principal == Client::"collector",
        action in [Action::"tokenize", Action::"show_token", Action::"update_card"], resource);
@id("charge")
permit (principal == Client::"shop", action == Action::"forward", resource == Domain::"cards");
@id("incomplete")
permit (principal == Client::"incomplete", action in [Action::"tokenize", Action::"show_token"], resource);
"#;

const CVV: &str = "739";

/// The collector's public address in the API test, as if a load balancer were in front of it.
const URL: &str = "https://pay.example.com";

/// A cluster that is not launched yet, with the clients of [`RULES`].
fn prepare() -> (Cluster, TestProcessor) {
    let (mut cluster, processor) = processor::prepare(ClusterSpec { signers: 3, witnesses: 0, limits: None }, RULES);
    ["collector", "shop", "incomplete"].iter().for_each(|id| cluster.set_client_tenant(id, TENANT, "[]"));
    (cluster, processor)
}

async fn launch(cluster: &mut Cluster) {
    (0..cluster.nodes.len()).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
}

/// Writes the configuration of a collector for the shop `tea`. `settings` are its first lines.
fn configure(cluster: &Cluster, name: &str, settings: &str, domains: &str, origin: &str) -> PathBuf {
    let file = cluster.dir.path().join(name);
    let key = cluster.clients["shop"].intent_key().verifying_key();
    let shop = format!("name = \"tea\"\nkeys = [\"{key}\"]\ndomains = {domains}\norigins = [\"{origin}\"]\n");
    std::fs::write(&file, format!("profile = \"collector/profile.toml\"\n{settings}\n[[shop]]\n{shop}")).unwrap();
    file
}

fn tally_collect(arguments: &[&str], file: &Path) -> Output {
    Command::new(programs::path("tally-collect")).args(arguments).arg(file).output().unwrap()
}

/// A running collector.
struct Collector {
    process: KillOnDrop,
    address: String,
    log: PathBuf,
}

impl Collector {
    fn start(config: &Path) -> Self {
        let log = config.with_extension("log");
        let mut command = Command::new(programs::path("tally-collect"));
        command.args(["serve", "--config"]).arg(config).stderr(std::fs::File::create(&log).unwrap());
        let mut process = KillOnDrop(command.spawn().unwrap());
        let address = wait_blocking("the collector listens", || {
            let text = std::fs::read_to_string(&log).unwrap();
            assert!(process.0.try_wait().unwrap().is_none(), "{text}");
            Some(text.split_once("listening on ")?.1.split_once('\n')?.0.to_owned())
        });
        Self { process, address, log }
    }

    /// Posts a body with these headers, and returns the status and the response.
    fn post_with(&self, headers: &str, body: &str) -> (u16, Value) {
        let (status, head, body) = http(&self.address, "POST /shops/tea/cards", headers, body);
        assert!(head.contains("cache-control: no-store") && !head.contains("access-control"), "{head}");
        (status, serde_json::from_str(&body).unwrap())
    }

    fn post(&self, body: &Value) -> (u16, Value) {
        self.post_with("content-type: application/json\r\n", &body.to_string())
    }

    /// Checks a submission's ticket, as the form does when it opens.
    fn open(&self, body: &Value) -> Value {
        let body = json!({ "ticket": body["ticket"], "redirect": body["redirect"] == true }).to_string();
        let response = http(&self.address, "POST /shops/tea/ticket", "content-type: application/json\r\n", &body);
        serde_json::from_str(&response.2).unwrap()
    }

    fn wait_for_log(&self, parts: &[&str]) {
        wait_blocking("the collector logs the cause", || {
            let log = std::fs::read_to_string(&self.log).unwrap();
            log.lines().any(|line| parts.iter().all(|part| line.contains(part))).then_some(())
        });
    }

    fn error_of(&self, body: &Value) -> String {
        let (status, response) = self.post(body);
        format!("{status} {}", response["error"].as_str().unwrap_or_default())
    }

    fn token_of(&self, body: &Value) -> CardToken {
        let (status, response) = self.post(body);
        assert_eq!(status, 200, "{response} {}", std::fs::read_to_string(&self.log).unwrap());
        CardToken::parse(response["token"].as_str().unwrap()).unwrap()
    }
}

/// Returns the status, the head and the body of the response. Each of `headers` ends with a line break.
fn http(address: &str, request: &str, headers: &str, body: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("{request} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}\r\n{headers}", body.len());
    stream.write_all(format!("{head}\r\n{body}").as_bytes()).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), head.into(), body.into())
}

/// A submission of the test card with a new ticket, which `change` may alter before `signer` signs it.
fn submission_by(cluster: &Cluster, signer: &str, change: impl FnOnce(&mut Ticket)) -> Value {
    let mut ticket = Ticket::new(&format!("{URL}/shops/tea"), key(DOMAIN), "ada".parse().unwrap()).unwrap();
    change(&mut ticket);
    let nonce = hex::encode(rand::random::<[u8; 16]>());
    let ticket = ticket.sign(cluster.client(signer).profile());
    json!({ "ticket": ticket.unwrap(), "nonce": nonce, "number": CANARY, "expiry": "2090-04", "cvv": CVV, "holder": "Ada" })
}

fn submission(cluster: &Cluster) -> Value {
    submission_by(cluster, "shop", |_| ())
}

fn with(body: &Value, field: &str, value: impl Into<Value>) -> Value {
    let mut body = body.clone();
    body[field] = value.into();
    body
}

/// Charges Ada's card through the route that requires the CVV. Returns the error code, if there is one.
async fn charge(cluster: &Cluster, token: &CardToken) -> Result<(), String> {
    let shop = cluster.client("shop");
    let amount = CardAmount::new(100, Currency::parse("EUR").unwrap()).unwrap();
    let forward = Forward::new(key(DOMAIN), token.clone(), "pay-cvv".parse().unwrap());
    let signed = shop.sign_forward(forward.amount(amount).subject("ada".parse().unwrap()).value("reference", "1"));
    shop.forward(&signed.unwrap()).await.map(drop).map_err(|error| error.refused().unwrap().exact_reason().into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collector_stores_one_card_for_each_valid_ticket_and_refuses_everything_else() {
    let (mut cluster, processor) = prepare();
    launch(&mut cluster).await;
    let only_visa = DomainSpec { brands: [Brand::Visa].into(), ..processor::domain_spec() };
    for domain in [only_visa, DomainSpec { reuse: Reuse::Random, ..spec("once", hybrid()) }, spec("shared", hybrid())] {
        create_domain(&cluster.at(0), &domain).await.unwrap();
    }
    let config = |name: &str, more: &str| {
        let settings = format!("listen = \"127.0.0.1:0\"\nurl = \"{URL}\"\n{more}");
        configure(&cluster, name, &settings, r#"["cards", "once", "shared"]"#, "https://tea.example.com")
    };
    let first = Collector::start(&config("1.toml", ""));
    let second = Collector::start(&config("2.toml", ""));
    refuses_bad_requests_and_tickets(&cluster, &first);
    assert_eq!(search(&cluster.at(0), DOMAIN, CANARY).await.unwrap().tokens, []);

    // Typing errors do not use up the ticket.
    let body = submission(&cluster);
    for (field, value, error) in [
        ("number", "4000056655665557", "422 invalid_number"),
        ("number", "5555555555554444", "422 brand_not_accepted"),
        ("expiry", "2020-01", "422 invalid_expiry"),
        ("cvv", "12", "422 invalid_cvv"),
        ("holder", CANARY, "422 invalid_holder"),
    ] {
        assert_eq!(first.error_of(&with(&body, field, value)), error);
    }
    let [token, twice] = std::thread::scope(|scope| {
        [&first, &second].map(|collector| scope.spawn(|| collector.token_of(&body))).map(|post| post.join().unwrap())
    });
    assert_eq!(token, twice);
    charge(&cluster, &token).await.unwrap();

    // A restarted collector repeats the response, but does not bring back the CVV or accept anything else.
    drop(first);
    let first = Collector::start(&config("1.toml", ""));
    let response = json!({ "token": token.as_str(), "brand": "visa", "last4": "5556", "expiry": "2090-04" });
    assert_eq!(first.post(&body), (200, response.clone()));
    assert_eq!(charge(&cluster, &token).await, Err("CVV_MISSING".into()));
    for (field, value) in [("number", nth_card(1)), ("cvv", "111".into()), ("nonce", "0".repeat(32))] {
        assert_eq!(first.error_of(&with(&body, field, value)), "409 ticket_used");
    }
    assert_eq!(search(&cluster.at(0), DOMAIN, &nth_card(1)).await.unwrap().tokens, []);

    // A new ticket updates the known card, and the response does not show that it was known.
    let renewed = with(&with(&submission(&cluster), "expiry", "2091-05"), "cvv", "222");
    assert_eq!(second.post(&renewed), (200, with(&response, "expiry", "2091-05")));
    charge(&cluster, &token).await.unwrap();
    let sent: Value = serde_json::from_str(&processor.received()[1].body).unwrap();
    assert_eq!(sent["card"], json!({ "number": CANARY, "expiry": "2091-05", "cvc": "222" }));
    assert_ne!(first.token_of(&submission_by(&cluster, "shop", |t| t.subject = "bob".parse().unwrap())), token);
    let once = submission_by(&cluster, "shop", |ticket| ticket.domain = key("once"));
    assert_eq!(first.token_of(&once), second.token_of(&once));

    tickets::decide_the_fields(&cluster, &first);
    tickets::give_one_cvv_to_a_saved_card(&cluster, [&first, &second], &token).await;
    tickets::keep_the_details_of_a_known_card(&cluster, &first, &processor, &token).await;
    tickets::log_names_the_denied_action(&cluster, &config("denied.toml", ""));
    limits_attempts(&Collector::start(&config("3.toml", "attempts_per_ip = 2")), false);
    limits_attempts(
        &Collector::start(&config("4.toml", "attempts_per_ip = 2\ntrusted_proxies = [\"127.0.0.1\"]")),
        true,
    );
    let checked = tally_collect(&["serve", "--check-config", "--config"], &config("5.toml", ""));
    assert!(!checked.status.success() && stock::output_text(&checked).contains("`shared` gives a card the same"));
    check_compares_a_tls_collector_with_its_manifest(&cluster);
    health::probes_are_private_and_a_blocked_log_stops_nothing(&cluster);
}

fn refuses_bad_requests_and_tickets(cluster: &Cluster, collector: &Collector) {
    let good = submission(cluster);
    let json = "content-type: application/json\r\n";
    for (headers, body) in [
        ("content-type: text/plain\r\n", good.to_string()),
        (&format!("{json}origin: https://tea.example.com\r\n"), good.to_string()),
        (json, with(&good, "holder", " ".repeat(8 * 1024)).to_string()),
        (json, with(&good, "nonce", "1").to_string()),
        (json, with(&good, "number", 4_000_056_655_665_556_u64).to_string()),
        (json, with(&good, CANARY, "").to_string()),
    ] {
        let (status, response) = collector.post_with(headers, &body);
        assert_eq!((status, &response["error"]), (400, &json!("invalid_request")), "{headers}{body}");
        assert!(!response.to_string().contains(CANARY));
    }
    let changed = |change: fn(&mut Ticket)| submission_by(cluster, "shop", change);
    for body in [
        submission_by(cluster, "payouts-1", |_| ()),
        changed(|ticket| ticket.audience = format!("{URL}/shops/coffee")),
        changed(|ticket| ticket.domain = key("other")),
        changed(|ticket| ticket.expires_at_ms += 3_600_000),
        changed(|ticket| ticket.return_url = Some("https://tea.example.com.example.org/".into())),
        with(&good, "redirect", true),
    ] {
        assert_eq!(collector.error_of(&body), "403 invalid_ticket", "{body}");
        assert_eq!(collector.open(&body)["error"], "invalid_ticket", "{body}");
    }
    collector.wait_for_log(&["needs a ticket with a return URL"]);
    assert_eq!(collector.error_of(&changed(|ticket| ticket.expires_at_ms = 1)), "403 ticket_expired");
    assert_eq!(collector.error_of(&changed(|ticket| ticket.domain = key("shared"))), "503 unavailable");
    assert!(std::fs::read_to_string(&collector.log).unwrap().contains("--reuse per-subject"));
    for request in ["GET /", "GET /shops/tea/cards", "OPTIONS /shops/tea/cards", "POST /shops/coffee/cards"] {
        assert_eq!(http(&collector.address, request, "", "").0, 404, "{request}");
    }
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", collector.process.0.id())).unwrap();
    let core = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap();
    assert_eq!(core.split_whitespace().nth(5), Some("0"), "{core}");
}

/// The addresses are only text in a header. Two others are tried, because one may share a counter by chance.
fn limits_attempts(collector: &Collector, trusts_proxy: bool) {
    let post = |address: &str| {
        collector.post_with(&format!("content-type: application/json\r\nx-forwarded-for: {address}\r\n"), "{}").0
    };
    // Opening the form has its own limit.
    let open = || collector.open(&json!({ "ticket": "" }))["error"].take();
    assert!((0..20).all(|_| open() == "invalid_ticket"));
    assert_eq!(open(), "too_many_attempts");
    assert_eq!(["2001:db8::1", "2001:db8::2", "2001:db8::3"].map(post), [400, 400, 429]);
    assert_eq!(["192.0.2.1", "192.0.2.2"].map(post).contains(&400), trusts_proxy);
}

fn check_compares_a_tls_collector_with_its_manifest(cluster: &Cluster) {
    let root = cluster.dir.path();
    let address = format!("127.0.0.1:{}", ports::free());
    cluster.authority.issue("spiffe://test/form").write(root, "form");
    let url = format!("https://{address}");
    let settings =
        format!("listen = \"{address}\"\nurl = \"{url}\"\ntls = {{ cert = \"form.pem\", key = \"form.key\" }}");
    let config = |name, origin| configure(cluster, name, &settings, "[\"cards\"]", origin);
    let served = config("tls.toml", "https://tea.example.com");
    let other = config("other.toml", "https://example.org");
    assert!(tally_collect(&["serve", "--check-config", "--config"], &served).status.success());
    let mut collector = Collector::start(&served);
    let check = |config: &Path| {
        let manifest = root.join("manifest.json");
        let ca = root.join("ca.pem");
        std::fs::write(&manifest, tally_collect(&["manifest", "--config"], config).stdout).unwrap();
        let output = tally_collect(&["check", &url, "--ca", ca.to_str().unwrap(), "--manifest"], &manifest);
        (output.status.code(), stock::output_text(&output))
    };
    assert_eq!(check(&served), (Some(0), format!("{url} matches the manifest\n")));
    let (code, report) = check(&other);
    let differences = ["/shops/tea/frame?lang=de: the content", "frame?lang=en: the header content-security-policy"];
    assert!(code == Some(1) && differences.iter().all(|line| report.contains(line)), "{report}");
    let process = rustix::process::Pid::from_child(&collector.process.0);
    rustix::process::kill_process(process, rustix::process::Signal::TERM).unwrap();
    assert!(collector.process.0.wait().unwrap().success());
}
