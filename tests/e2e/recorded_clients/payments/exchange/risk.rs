//! A risk provider's state file, with what no log can replace: an unused attestation and an unsent alert.

use crate::harness::cluster::{KillOnDrop, VENDOR};
use crate::harness::json_rpc::exchange;
use crate::harness::processor::append;
use crate::harness::recorded::replace;
use crate::harness::requests::{amount, call};
use crate::harness::sinks::{Receiver, ScriptedResponse};
use crate::harness::stock;
use crate::harness::wait::wait_until;
use crate::recorded_clients::site::Site;
use serde_json::Value;
use std::fs::File;
use tally_chains::{erc20_transfer_input, parse_evm_address};
use tally_domain::dsse::SigningKey;
use tokio::net::TcpStream;

pub const WEBHOOK: &str = "alerts";

const SEED: [u8; 32] = [78; 32];
const SIGN: &str = "tally sign payroll --evm-tx payment.hex";
const NEW_PAYEE: &str = "0x2222222222222222222222222222222222222222";

/// In USDC. After a first payment of this amount, a payee may get five times as much in a day.
const FIRST_PAYMENT: u128 = 100;
/// One such payment fits into that day, and a second one is a burst.
const LATER_PAYMENT: u128 = 300;

const SETTINGS: &str = r#"trust_after = "1s"

[starting.USDC]
payment = "100"
daily = "500"
"#;

const RULE: &str = r#"
@id("payroll")
permit (principal in Group::"payouts", action == Action::"sign", resource == Key::"payroll")
when { context.tx.amount.lessThanOrEqual(decimal("100")) || context.behaviour.verdict == "usual" };
"#;

const CONFIG: &str = r#"name = "behaviour"
key = "provider.key"
settings = "settings.toml"
state = "provider.db"
bundle = "first.bundle"
auditor = "payouts-1/profile.toml"
listen = "127.0.0.1:0"
webhook = { name = "alerts", url_file = "alerts.url", secret_file = "webhook.secret" }
caller = [{ client = "payouts-1", token_file = "provider.token", keys = ["payroll"] }]
"#;

pub fn prepare(site: &Site) {
    site.write("provider.toml", CONFIG);
    site.write("settings.toml", SETTINGS);
    site.write_key("provider.key", SEED);
    site.write_secret("provider.token", "the-access-token-of-payouts-1");

    let key = SigningKey::ed25519(&SEED).verifying_key();
    let model = site.run(0, "tally risk-provider model settings.toml")["model"].take();
    let source = format!(
        r#"[[source]]
name = "behaviour"
keys = ["{key}"]
models = [{model}]
verdicts = ["usual", "burst", "large", "new-payee", "lookalike"]
"#
    );
    site.write("policy/sources.toml", &source);
    append(&site.cluster.file("policy/policy.cedar"), RULE);
}

/// Makes the vendor a known payee.
pub fn record_history(site: &Site) {
    site.run(0, "tally key create payroll --scheme ecdsa-secp256k1 --threshold 2");
    write_payment(site, 0, VENDOR, FIRST_PAYMENT);
    site.run(0, SIGN);
}

/// Returns the alert that the webhook has refused.
pub async fn record(site: &Site, receiver: &Receiver) -> Value {
    receiver.set_response(WEBHOOK, ScriptedResponse::Status(500));
    let provider = Provider::start(site).await;
    assert_eq!(provider.verdict(1, VENDOR, LATER_PAYMENT), "usual");
    assert_eq!(provider.verdict(2, VENDOR, LATER_PAYMENT), "burst");
    receiver.wait_for_count(WEBHOOK, 1).await[0].json()
}

pub async fn check(site: &Site, receiver: &Receiver, unsent_alert: &Value) {
    let provider = Provider::start(site).await;
    assert_eq!(receiver.wait_for_count(WEBHOOK, 1).await[0].json(), *unsent_alert);

    // The recorded attestation counts against another payment, but not against its own.
    assert_eq!(provider.verdict(3, VENDOR, LATER_PAYMENT), "burst");
    assert_eq!(provider.verdict(1, VENDOR, LATER_PAYMENT), "usual");

    // The provider reads on from its recorded positions in the logs.
    assert_eq!(provider.verdict(4, NEW_PAYEE, FIRST_PAYMENT), "new-payee");
    write_payment(site, 4, NEW_PAYEE, FIRST_PAYMENT);
    site.run(0, SIGN);
    wait_until("the new payee is known", async || provider.verdict(5, NEW_PAYEE, FIRST_PAYMENT) == "usual").await;
    drop(provider);

    // A new file has the same history, so nothing but the recorded attestation has made the burst.
    replace(&site.cluster.file("provider.toml"), "provider.db", "new-provider.db");
    assert_eq!(Provider::start(site).await.verdict(3, VENDOR, LATER_PAYMENT), "usual");
}

struct Provider<'a> {
    site: &'a Site,
    url: String,
    _process: KillOnDrop,
}

impl<'a> Provider<'a> {
    /// Waits until the logs are read. The bundle need not admit the provider, because a release may change the model.
    async fn start(site: &'a Site) -> Self {
        let (process, url) = site.serve("tally risk-provider serve --config provider.toml");
        wait_until("the provider has read the logs", async || {
            let stream = TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
            let (_, readiness) = exchange(stream, "GET /readyz HTTP/1.1", b"").await.unwrap();
            ["ready", "not_admitted"].contains(&readiness.trim())
        })
        .await;
        Self { site, url, _process: process }
    }

    /// Fetches an attestation that outlasts the test, and leaves it unused.
    fn verdict(&self, nonce: u64, payee: &str, usdc: u128) -> String {
        // `tally sign` writes the question, and gives up because it gets no answer.
        write_payment(self.site, nonce, payee, usdc);
        let mut sign = self.site.command(&format!("{SIGN} --ask-approval --valid-for 1h"));
        let unsigned = sign.args(["--risk-provider", "cat > question; false"]).output().unwrap();
        assert!(!unsigned.status.success());
        let path = self.site.cluster.file("question");
        let question = File::open(&path).unwrap_or_else(|_| panic!("{}", stock::output_text(&unsigned)));
        std::fs::remove_file(path).unwrap();

        let ask = format!("tally risk-provider ask {}/assess --token-file provider.token", self.url);
        let answer = self.site.command(&ask).stdin(question).output().unwrap();
        let message = String::from_utf8(answer.stderr).unwrap();
        assert!(answer.status.success(), "{message}");
        message.split(": ").nth(1).unwrap().to_owned()
    }
}

fn write_payment(site: &Site, nonce: u64, payee: &str, usdc: u128) {
    let transfer = erc20_transfer_input(parse_evm_address(payee).unwrap(), amount(usdc * 1_000_000));
    site.write("payment.hex", &hex::encode(call(1, nonce, transfer)));
}
