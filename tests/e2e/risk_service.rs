//! `tally risk-provider serve` as a service: its callers, restarts, alerts and probes.

use crate::cancelled::tally_json;
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::programs;
use crate::harness::requests::*;
use crate::harness::sinks::{Receiver, SECRET, ScriptedResponse};
use crate::harness::wait::wait_until;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Output, Stdio};
use tally_client::RequestParams;
use tally_devtools::dev::builder::ALL_GROUPS;
use tally_domain::dsse::SigningKey;
use tally_domain::{Purpose, Scheme};

const SEED: [u8; 32] = [78; 32];
const SERVE: &str = "risk-provider serve --config provider.toml";
const OWN: &str = "payouts-1";
const FOREIGN: &str = "globex-1";

const RULES: &str = r#"
@id("unusual")
forbid (principal, action == Action::"sign", resource)
when { context.tx.amount.greaterThan(decimal("100")) && context.behaviour.verdict != "usual" };
"#;

/// A day's outflow may reach 1,000 USDC.
const SETTINGS: &str = "trust_after = '1s'\nburst_factor = 2\n[starting.USDC]\npayment = '100'\ndaily = '500'\n";

/// By the operator's mistake, it gives the foreign client a key of another tenant.
const CONFIG: &str = r#"
name = "behaviour"
key = "provider.key"
settings = "settings.toml"
state = "provider.db"
bundle = "policy"
auditor = "payouts-2/profile.toml"
listen = "127.0.0.1:0"
monitor_listen = "127.0.0.1:0"
tls = { cert = "listener.pem", key = "listener.key" }
webhook = { name = "alerts", url_file = "webhook.url", secret_file = "webhook.secret" }
caller = [
    { client = "payouts-1", token_file = "payouts-1.token", keys = ["hot"] },
    { client = "globex-1", token_file = "globex-1.token", keys = ["hot"] },
]
"#;

struct Site {
    provider: Provider,
    cluster: Cluster,
    receiver: Receiver,
}

struct Provider {
    process: KillOnDrop,
    url: String,
    monitor: String,
}

fn token(client: &str) -> String {
    format!("the-access-token-of-{client}")
}

fn tally(cluster: &Cluster, arguments: &str) -> Command {
    let mut command = Command::new(programs::path("tally"));
    command.current_dir(cluster.dir.path()).args(arguments.split(' '));
    command
}

fn run(command: &mut Command, input: &[u8]) -> Output {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into()
}

impl Provider {
    fn start(cluster: &Cluster) -> Self {
        Self::spawn(&mut tally(cluster, SERVE))
    }

    fn spawn(command: &mut Command) -> Self {
        let mut process = KillOnDrop(command.stdout(Stdio::piped()).spawn().unwrap());
        let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        let mut after = |prefix| lines.next().unwrap().unwrap().strip_prefix(prefix).unwrap().to_owned();
        Self { process, url: after("listening on "), monitor: after("monitoring on ") }
    }
}

impl Site {
    async fn start() -> Self {
        let mut cluster = Cluster::prepare(3).with_rules(RULES);
        cluster.set_client_tenant(FOREIGN, "globex", ALL_GROUPS);
        cluster.authority.issue("spiffe://test/provider").write(cluster.dir.path(), "listener");
        let receiver = Receiver::start(None).await;
        let write = |name: &str, text: &str| write_secret(&cluster.file(name), text.as_bytes());
        write("provider.toml", CONFIG);
        write("settings.toml", SETTINGS);
        write("provider.key", &format!("ed25519:{}", hex::encode(SEED)));
        write("webhook.url", &receiver.url("alerts"));
        write("webhook.secret", SECRET);
        [OWN, FOREIGN].iter().for_each(|client| write(&format!("{client}.token"), &token(client)));
        let model = text(&run(&mut tally(&cluster, "risk-provider model settings.toml"), b"").stdout);
        let source = format!(
            "[[source]]\nname = 'behaviour'\nkeys = ['{}']\nmodels = ['{}']\n\
             verdicts = ['usual', 'burst', 'large', 'new-payee', 'lookalike']\n",
            SigningKey::ed25519(&SEED).verifying_key(),
            model.trim()
        );
        write("policy/sources.toml", &source);

        let mut site = Self { provider: Provider::start(&cluster), cluster, receiver };
        assert_eq!(site.get("healthz"), "alive\n");
        assert_eq!(site.get("readyz"), "logs_incomplete\n");
        assert!(site.ask(OWN, &site.request(OWN, pay(0, 1))).starts_with("HTTP/1.1 503"));
        site.cluster = site.cluster.started().await;
        create_hot(&site.cluster.client(OWN)).await;
        site.wait_ready().await;
        site
    }

    async fn wait_ready(&self) {
        wait_until("the provider is ready", async || self.get("readyz") == "ready\n").await;
    }

    fn kill(&mut self) {
        self.provider.process.0.kill().unwrap();
        self.provider.process.0.wait().unwrap();
    }

    async fn kill_and_restart(&mut self) {
        self.kill();
        self.provider = Provider::start(&self.cluster);
        self.wait_ready().await;
    }

    /// Pays 100 USDC, and leaves an attestation for 1 USDC with nonce 1.
    async fn establish_vendor(&self) {
        sign(&self.cluster.client(OWN), pay(0, 100)).await.unwrap();
        wait_until("the vendor is known", async || self.verdict(pay(1, 1)) == "usual").await;
    }

    fn curl(&self, arguments: &[&str], input: &[u8]) -> String {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--cacert"]).arg(self.cluster.file("ca.pem")).args(arguments);
        text(&run(&mut curl, input).stdout)
    }

    fn get(&self, path: &str) -> String {
        self.curl(&[&format!("{}/{path}", self.provider.url)], b"")
    }

    fn metrics(&self) -> String {
        self.curl(&[&format!("http://{}/metrics", self.provider.monitor)], b"")
    }

    fn request(&self, client: &str, params: RequestParams) -> Vec<u8> {
        params.draft(self.cluster.client(client).profile()).unwrap().attestation_request()
    }

    /// The whole response, without its date.
    fn ask(&self, caller: &str, request: &[u8]) -> String {
        let url = format!("{}/assess", self.provider.url);
        let response = self.curl(&["-i", "--oauth2-bearer", &token(caller), "--data-binary", "@-", &url], request);
        response.lines().filter(|line| !line.starts_with("date:")).collect::<Vec<_>>().join("\n")
    }

    fn verdict(&self, params: RequestParams) -> String {
        verdict_in(&self.ask(OWN, &self.request(OWN, params)))
    }

    fn ask_command(&self) -> String {
        let url = &self.provider.url;
        let folder = self.cluster.dir.path().display();
        format!("risk-provider ask {url}/assess --token-file {folder}/{OWN}.token --ca {folder}/ca.pem")
    }
}

fn verdict_in(response: &str) -> String {
    let verdict = response.lines().find_map(|line| line.strip_prefix("tally-verdict: "));
    verdict.unwrap_or_else(|| panic!("{response}")).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_serves_one_client_and_its_own_keys_until_it_is_replaced() {
    let site = Site::start().await;
    create(&site.cluster.client(OWN), "cold", Scheme::EcdsaSecp256k1, Purpose::Transaction).await;
    let from = |client, name| site.request(client, RequestParams::sign_evm(key(name), "eip155:1", usdc(1, 0, 5)));
    let unknown = site.ask(FOREIGN, &from(FOREIGN, "missing"));
    assert!(unknown.starts_with("HTTP/1.1 403"), "{unknown}");
    for (caller, client, name) in
        [(FOREIGN, FOREIGN, "hot"), (FOREIGN, OWN, "hot"), (OWN, "payouts-2", "hot"), (OWN, OWN, "cold")]
    {
        assert_eq!(site.ask(caller, &from(client, name)), unknown, "{caller} as {client} about {name}");
    }
    for body in [Vec::new(), b"{}".to_vec(), from(OWN, "hot")[..40].to_vec()] {
        assert!(site.ask(OWN, &body).starts_with("HTTP/1.1 400"));
    }
    let has_status = |caller, status| site.ask(caller, &from(OWN, "hot")).starts_with(&format!("HTTP/1.1 {status}"));
    assert!(has_status("nobody", 401));
    assert!(site.curl(&["-d", "", &format!("{}/assess", site.provider.url)], b"").contains("token is missing"));
    assert!(site.metrics().contains(r#"tally_risk_provider_calls_total{api="refused",status="403"} 5"#));
    assert!(!site.get("metrics").contains("calls_total"));

    let replace_token = |owner| {
        write_secret(&site.cluster.file("new.token"), token(owner).as_bytes());
        std::fs::rename(site.cluster.file("new.token"), site.cluster.file("payouts-1.token")).unwrap();
    };
    replace_token("successor");
    wait_until("the new token works", async || has_status("successor", 200)).await;
    assert!(has_status(OWN, 401));
    replace_token(FOREIGN);
    wait_until("a shared token serves nobody", async || has_status(FOREIGN, 401)).await;
    let refused = run(&mut tally(&site.cluster, &site.ask_command()), &from(OWN, "hot"));
    assert!(!refused.status.success() && text(&refused.stderr).contains("401"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_questions_at_once_count_together_also_after_a_kill() {
    let mut site = Site::start().await;
    site.establish_vendor().await;
    let requests: Vec<_> = (1..=50).map(|nonce| site.request(OWN, pay(nonce, 50))).collect();
    let verdicts: Vec<_> = std::thread::scope(|scope| {
        let calls: Vec<_> = requests.iter().map(|request| scope.spawn(|| site.ask(OWN, request))).collect();
        calls.into_iter().map(|call| verdict_in(&call.join().unwrap())).collect()
    });
    let count = |name| verdicts.iter().filter(|verdict| *verdict == name).count();
    assert!((50..=900).contains(&(count("usual") * 50)), "{verdicts:?}");
    assert_eq!(count("usual") + count("burst"), 50, "{verdicts:?}");

    let second = run(&mut tally(&site.cluster, SERVE), b"");
    assert!(text(&second.stderr).contains("another"), "{second:?}");
    site.kill_and_restart().await;
    assert_eq!(site.verdict(pay(51, 50)), "burst");
    for (nonce, verdict) in (1..).zip(&verdicts) {
        assert_eq!(site.verdict(pay(nonce, 50)), *verdict, "another version with nonce {nonce}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_a_clients_holds_ends_its_burst_and_keeps_its_signed_payments() {
    let mut site = Site::start().await;
    site.establish_vendor().await;
    let flood: Vec<_> = (2..=11).map(|nonce| site.verdict(pay(nonce, 100))).collect();
    assert_eq!(flood.last().unwrap(), "burst");

    let drop_holds = |arguments: &str| format!("tally risk-provider drop-holds --config provider.toml {arguments}");
    assert!(site.cluster.run_text(1, &drop_holds(OWN)).contains("stop it first"));
    let holds = site.cluster.run_json(0, &drop_holds("payouts-1 --dry-run"))["holds"].as_u64().unwrap();
    assert!(matches!(holds, 11 | 12), "nonce 1 has a second hold if it was flagged at first: {holds}");
    site.kill();
    assert!(site.cluster.run_text(2, &drop_holds("nobody")).contains("unknown client nobody"));
    assert_eq!(site.cluster.run_json(0, &drop_holds(FOREIGN))["holds"], 0);

    let configure = |config: &str| std::fs::write(site.cluster.file("provider.toml"), config).unwrap();
    configure(&CONFIG.replace("provider.db", "missing.db"));
    assert!(site.cluster.run_text(2, &drop_holds(OWN)).contains("missing.db does not exist"));
    assert!(!site.cluster.file("missing.db").exists());
    configure(&CONFIG.replace(OWN, "successor"));
    assert_eq!(site.cluster.run_json(0, &drop_holds(OWN))["holds"], holds, "a removed caller keeps its holds");
    configure(CONFIG);

    // The vendor is still known, and the signed 100 USDC leave 400 of its daily 500.
    site.provider = Provider::start(&site.cluster);
    site.wait_ready().await;
    let usual = (20..30).take_while(|nonce| site.verdict(pay(*nonce, 100)) == "usual").count();
    assert_eq!(usual, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_signed_alert_with_the_reason_outlasts_an_outage_and_a_kill() {
    let mut site = Site::start().await;
    site.receiver.set_response("alerts", ScriptedResponse::Status(500));
    let asked = run(&mut tally(&site.cluster, &site.ask_command()), &site.request(OWN, pay(0, 70)));
    let counted = |status| format!(r#"calls_total{{api="webhook",status="{status}"}}"#);
    wait_until("a delivery fails", async || site.metrics().contains(&counted(502))).await;
    site.kill_and_restart().await;
    site.receiver.set_response("alerts", ScriptedResponse::Status(200));
    wait_until("the alert is accepted", async || site.metrics().contains(&counted(200))).await;

    let attempts = site.receiver.deliveries("alerts");
    assert!(attempts.iter().all(|attempt| attempt.verifies(SECRET) && attempt.body == attempts[0].body));
    let data = &attempts[0].json()["data"];
    assert_eq!([&data["client"], &data["key"], &data["verdict"]], [OWN, "hot", "new-payee"]);
    assert_eq!(text(&asked.stderr), format!("risk provider: new-payee: {}\n", data["reason"].as_str().unwrap()));

    // New alerts of one topic arrive in order, so one for the repeated question would come first.
    assert_eq!(site.verdict(pay(0, 70)), "new-payee");
    let other = pay(1, 71).draft(site.cluster.client(OWN).profile()).unwrap();
    site.ask(OWN, &other.attestation_request());
    let all = site.receiver.wait_for_count("alerts", attempts.len() + 1).await;
    assert_eq!(all[attempts.len()].json()["data"]["request"], other.intent().request_id.to_string());

    kill_process(Pid::from_child(&site.provider.process.0), Signal::TERM).unwrap();
    assert!(site.provider.process.0.wait().unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payments_are_usual_without_one_node_but_not_without_two() {
    let mut site = Site::start().await;
    site.cluster.kill(2);
    site.establish_vendor().await;
    let file = site.cluster.file("tx.hex");
    std::fs::write(&file, hex::encode(usdc(1, 1, 101_000_000))).unwrap();
    let ask = format!("{} {}", programs::path("tally").display(), site.ask_command());
    let (code, signed) =
        tally_json(&site.cluster, &["sign", "hot", "--evm-tx", file.to_str().unwrap(), "--risk-provider", &ask]);
    assert_eq!(code, Some(0), "{signed}");

    site.cluster.kill(1);
    wait_until("the provider is not ready", async || site.get("readyz") == "logs_incomplete\n").await;
    assert_eq!(site.verdict(pay(2, 1)), "burst");
    site.cluster.launch(1, &[]);
    site.wait_ready().await;
    assert_eq!(site.verdict(pay(2, 1)), "usual");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn starting_amounts_of_an_unknown_asset_get_a_warning() {
    let mut site = Site::start().await;
    site.kill();
    let settings = ["USDC", "EUR", "usdc"].map(|name| format!("[starting.{name}]\npayment = '1'\ndaily = '1'\n"));
    std::fs::remove_file(site.cluster.file("settings.toml")).unwrap();
    std::fs::write(site.cluster.file("settings.toml"), settings.concat()).unwrap();
    let warns_once = |text: &str| text.contains("warning: [starting.usdc]") && text.matches("[starting.").count() == 1;
    let replay = run(&mut tally(&site.cluster, "risk-provider replay --config provider.toml"), b"");
    assert!(warns_once(&text(&replay.stdout)), "{replay:?}");
    let log = site.cluster.file("provider.log");
    site.provider = Provider::spawn(tally(&site.cluster, SERVE).stderr(std::fs::File::create(&log).unwrap()));
    wait_until("the log has the warning", async || warns_once(&std::fs::read_to_string(&log).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provider_that_the_bundle_does_not_admit_is_not_ready() {
    let mut site = Site::start().await;
    for (file, right, wrong) in [
        ("settings.toml", "'1s'", "'2s'"),
        ("provider.key", ":4e", ":4f"),
        ("provider.toml", "behaviour", "behavior"),
        ("policy/sources.toml", "'burst', ", ""),
        ("policy/sources.toml", "verdicts", "max_score = 9\nverdicts"),
    ] {
        let path = site.cluster.file(file);
        let original = std::fs::read_to_string(&path).unwrap();
        site.kill();
        std::fs::write(&path, original.replace(right, wrong)).unwrap();
        site.provider = Provider::start(&site.cluster);
        std::fs::write(&path, original).unwrap();
        wait_until("the logs are read", async || site.get("readyz") != "logs_incomplete\n").await;
        assert_eq!(site.get("readyz"), "not_admitted\n", "{file}: {wrong}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_ahead_of_the_nodes_gives_no_usual_and_ends_no_attestation() {
    let mut site = Site::start().await;
    let [clock, next, log] = ["clock", "clock.new", "provider.log"].map(|name| site.cluster.file(name));
    let set_clock = |offset| std::fs::write(&next, offset).and_then(|()| std::fs::rename(&next, &clock)).unwrap();
    set_clock("+0d\n");
    let mut serve = tally(&site.cluster, SERVE);
    serve.env("LD_PRELOAD", programs::libfaketime()).env("FAKETIME_TIMESTAMP_FILE", &clock);
    serve.envs([("FAKETIME_NO_CACHE", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
    site.kill();
    site.provider = Provider::spawn(serve.stderr(std::fs::File::create(&log).unwrap()));
    site.wait_ready().await;
    site.establish_vendor().await;
    assert_eq!(site.verdict(pay(1, 300)), "usual");

    set_clock("+9d\n");
    wait_until("the log names the clock", async || text(&std::fs::read(&log).unwrap()).contains("no node's clock"))
        .await;
    assert_eq!(site.verdict(pay(2, 1)), "burst");
    set_clock("+0d\n");
    wait_until("the provider has recovered", async || site.verdict(pay(2, 100)) == "usual").await;
    assert_eq!(site.verdict(pay(2, 101)), "burst");
}
