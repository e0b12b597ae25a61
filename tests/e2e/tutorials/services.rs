//! `tally service add`: its tutorial, each template, and the steps in production.

use super::Terminal;
use crate::harness::stock;
use serde_json::{Value, json};

const PAGE: &str = include_str!("../../../docs/start/first-service.md");
const PAYEE: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const STRANGER: &str = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";
const PERMITTED: &str = "-service\"";
const DENIED: &str = "POLICY_DENIED";

impl Terminal {
    #[track_caller]
    pub(super) fn expect(&self, command: &str, phrase: &str) {
        let output = self.run(command);
        // A denial also names the rule that nearly matched.
        let is_near_miss = phrase != DENIED && output.contains(DENIED);
        assert!(output.contains(phrase) && !is_near_miss, "in {}:\n$ {command}\n{output}", self.dir.path().display());
    }

    pub(super) fn json(&self, arguments: &str) -> Value {
        let output = self.run(&format!("tally --json {arguments}"));
        serde_json::from_str(&output).unwrap_or_else(|_| panic!("{arguments}: {output}"))
    }

    #[track_caller]
    fn call(&self, service: &str, path: &str, body: &Value, phrase: &str) {
        let curl = format!("curl -sS --unix-socket {service}/agent.sock http://localhost/v1/{path} --json '{body}'");
        self.expect(&curl, phrase);
    }

    fn add_and_start(&mut self, name: &str, options: &str) {
        let added = self.json(&format!("service add {name} {options}"));
        assert_eq!(added["state"], "ready", "{added}");
        self.expect(&format!("tally agent --config {name}/agent.toml --check"), "is valid");
        self.start(&format!("tally agent --config {name}/agent.toml"), 1);
    }
}

#[test]
fn five_commands_give_a_signature_and_each_template_permits_only_its_job() {
    let signing = PAGE.lines().filter_map(|line| line.strip_prefix("$ ")).nth(4).unwrap();
    assert!(signing.starts_with("grpcurl ") && include_str!("../../../README.md").contains(signing));
    let mut terminal = Terminal::new();
    terminal.run(&format!("export PATH={}:$PATH", stock::grpc_tools().display()));
    terminal.follow(PAGE);
    terminal.run("export TALLY_PROFILE=my-cluster/client/profile.toml");
    tokens_are_restricted(&terminal);
    payments_are_restricted(&mut terminal);

    terminal.expect("tally key create code.v1 --backing hsm --scheme rsa-2048-pkcs1 --purpose raw", "PERMITTED");
    terminal.add_and_start("ci.build", "--for artifacts --key code.v1");
    let digest = "ab".repeat(32);
    terminal.call("ci.build", "keys/code.v1/sign/digest", &json!({ "digest": digest }), PERMITTED);
    terminal.expect(&format!("tally sign code.v1 --raw-digest {digest} --profile login/profile.toml"), DENIED);

    let add = "tally service add";
    let at_once =
        format!("({add} files --for wrap --home node-2 & {add} shop --for cards & {add} shop --for cards; wait)");
    let output = terminal.run(&at_once);
    assert_eq!(output.matches("READY service").count(), 3, "{output}");
    terminal.add_and_start("files", "--for wrap --home node-2");
    terminal.call("files", "keys/files/data-key", &json!({ "context": { "app": "files" } }), PERMITTED);
    terminal.expect("tally wrap rotate files --profile files/profile.toml", DENIED);

    terminal.add_and_start("shop", "--for cards");
    terminal.call("shop", "domains/shop/tokenize", &json!({ "number": "4242424242424242" }), PERMITTED);
    terminal.expect("tally domain suspend shop --profile shop/profile.toml", DENIED);

    terminal.expect("tally policy fetch next && cat next/bundle.toml", "version = 7\n");
    terminal.expect("tally policy fetch copy --keep-version && cat copy/bundle.toml", "version = 6\n");
    terminal.expect("tally policy check next", "10 passed");
    mistakes_change_nothing(&terminal);

    // Another client has no rule for the JWT key. That is only a warning if the agent may just publish the key.
    let check = "tally agent --config shop/other.toml --check";
    terminal.expect(&format!("cp login/agent.toml shop/other.toml; {check} 2>&1 || echo failed"), "pending\nfailed");
    let published = format!("sed -e '/versions/d' -e '/^key =/d' login/agent.toml > shop/other.toml; {check} --json");
    terminal.expect(&format!("{published} | tr -d ' \\n'"), r#""valid":true,"warnings":["[keys.login]"#);
}

fn tokens_are_restricted(terminal: &Terminal) {
    let iss = "https://auth.example.com";
    for body in [
        json!({ "claims": { "iss": "other", "aud": "ledger" } }),
        json!({ "claims": { "iss": iss } }),
        json!({ "claims": { "iss": iss, "aud": ["ledger", "bank"] } }),
        json!({ "claims": { "iss": iss, "aud": "ledger", "admin": true } }),
        json!({ "claims": { "iss": iss, "aud": "ledger" }, "lifetime_seconds": 901 }),
    ] {
        terminal.call("login", "keys/login/sign/jwt", &body, DENIED);
    }
}

fn payments_are_restricted(terminal: &mut Terminal) {
    terminal.add_and_start("bills", &format!("--for pay --asset ETH --payee {PAYEE} --limit 1.5"));
    for (nonce, to, outcome) in [(0, STRANGER, DENIED), (0, PAYEE, PERMITTED), (1, PAYEE, "VELOCITY_LIMIT")] {
        let transaction = json!({
            "chainId": 1, "nonce": nonce, "gas": 21000, "maxFeePerGas": "20000000000", "maxPriorityFeePerGas": "1",
            "to": to, "value": "1000000000000000000",
        });
        terminal.call("bills", "keys/bills/sign/evm-transaction", &json!({ "transaction": transaction }), outcome);
    }
    let cancel = json!({ "transaction": {
        "chainId": 1, "nonce": 0, "gas": 21000, "maxFeePerGas": "30000000000", "maxPriorityFeePerGas": "2",
        "to": terminal.json("key address bills")["address"], "value": "0",
    } });
    terminal.call("bills", "keys/bills/sign/evm-transaction", &cancel, "\"rule\":\"bills-cancel\"");
    terminal.expect("tally sign bills --evm-tx my-cluster/examples/usdc-250.json --profile bills/profile.toml", DENIED);
}

fn mistakes_change_nothing(terminal: &Terminal) {
    terminal.expect("tally wrap create taken", "PERMITTED");
    let state = "ls -A . files; cksum files/*.key; tally key list | cut -d' ' -f1; tally policy show --active";
    let before = terminal.run(state);
    for (arguments, phrase) in [
        ("files --for wrap", "READY service files"),
        ("files --for cards", "other options"),
        ("files --for wrap --dir new", "the roster has a client files"),
        ("new --for wrap --dir my-cluster", "never overwritten"),
        ("taken --for wrap", "--key taken"),
        ("new --for wrap --key taken --dry-run", "Key::\"taken\""),
        ("new --for wrap --key absent", "KEY_NOT_FOUND"),
        ("new --for artifacts --key login", "has the purpose jwt"),
        ("release-key --for artifacts", "the rule release-key names"),
        ("new --for artifacts --limit 5", "apply only to pay"),
        ("new --for pay", "--payee"),
        (&format!("new --for pay --asset DOGE --limit 5 --payee {PAYEE}"), "would be invalid"),
        (&format!("new --for pay --asset ETH --limit 1,5 --payee {PAYEE}"), "would be invalid"),
        ("new --for jwt --audience a --issuer 'a\" || \"b'", "printable ASCII"),
        (".. --for wrap", "starts with a letter"),
    ] {
        terminal.expect(&format!("tally service add {arguments}"), phrase);
    }
    assert_eq!(terminal.run(state), before);
    terminal.expect(r"printf '0\202\012' > key.p12; tally key import key.p12 --dry-run", "`tally-recover wrap`");
}

#[test]
fn in_production_the_ca_the_admins_and_the_time_lock_come_first() {
    const ADD: &str = "service add build --for artifacts";
    const STATUS: &str = "tally key list --profile build/profile.toml";
    let mut terminal = Terminal::new();
    terminal.run("tally dev init --dir c --base-port 0 --witnesses 0; export TALLY_PROFILE=c/client/profile.toml");
    terminal.start("tally dev up --dir c", 1);
    terminal.expect(&format!("tally {ADD}"), "--time-lock 5s");
    // Without the admins' keys in its folder, this is a cluster like any other.
    terminal.run("mv c/client/admins admins");
    terminal.expect(&format!("tally {ADD} --scheme unknown"), "tally key create build");
    let first = terminal.json(ADD);
    assert_eq!(first["state"], "waiting", "{first}");
    assert_eq!(terminal.json(ADD), first);
    terminal.expect(&commands(&first)[0].replace("CA_DIR", "c"), "wrote build/issued.pem");
    propose(&terminal, &terminal.json(ADD));

    let due = terminal.json("policy history")["bundles"][1]["due_ms"].to_string();
    let refused = terminal.json("key list --profile build/profile.toml");
    assert_eq!(refused["reason"], "UNKNOWN_CLIENT");
    assert_eq!(refused["metadata"]["due_ms"], due);
    terminal.expect(STATUS, "in the pending bundle 2");
    terminal.expect("tally agent --config build/agent.toml --check", "in the pending bundle 2");
    terminal.expect(&format!("tally {ADD}"), "wait until the pending bundle 2");
    a_namesake_is_told_nothing(&terminal);

    terminal.stop_all();
    terminal.start("tally dev up --dir c --time-lock 5s", 1);
    terminal.expect(STATUS, "in the pending bundle 2");
    terminal.expect("tally policy veto 2", "VETOED");
    assert!(!terminal.run(STATUS).contains("pending"));
    propose(&terminal, &terminal.json(ADD));
    crate::harness::wait::wait_blocking("the first signature", || {
        let sign = format!("sign build --raw-digest {} --profile build/profile.toml", "ab".repeat(32));
        (terminal.json(ADD)["state"] == "ready" && terminal.json(&sign)["rule"] == "build-service").then_some(())
    });
}

fn commands(output: &Value) -> Vec<&str> {
    let steps = output["next_steps"].as_array().unwrap_or_else(|| panic!("{output}"));
    steps.iter().flat_map(|step| step["commands"].as_array().unwrap()).map(|line| line.as_str().unwrap()).collect()
}

/// Runs the admins' commands as they were printed.
fn propose(terminal: &Terminal, output: &Value) {
    let [diff, sign, propose] = commands(output)[..] else { panic!("{output}") };
    terminal.expect(diff, "build-service");
    terminal.expect(&sign.replace("ADMIN_KEY", "admins/alice.key"), "1 more needed");
    terminal.expect(&sign.replace("ADMIN_KEY", "admins/bob.key"), "that is enough");
    terminal.expect(propose, "stored by");
}

fn a_namesake_is_told_nothing(terminal: &Terminal) {
    terminal.run("tally service add build --for artifacts --key build --dir twin");
    terminal.run("tally cert sign twin/client.csr --client build --authority c --out twin.pem");
    terminal.run("tally cert install twin twin.pem");
    let refused = terminal.json("key list --profile twin/profile.toml");
    assert_eq!(refused["reason"], "UNKNOWN_CLIENT", "{refused}");
    assert!(!refused.to_string().contains("pending"), "{refused}");
}
