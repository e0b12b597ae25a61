//! A development cluster whose programs all read one adjustable clock, and the commands that its staff run.
//!
//! libfaketime shifts the clock, so the TLS library also sees certificates expire. Timers still run in real time.

use crate::harness::certs::write_secret;
use crate::harness::cluster::KillOnDrop;
use crate::harness::cluster::bundle_toml;
use crate::harness::wait::{wait_blocking, wait_until};
use crate::harness::{admins, programs, stock};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use tally_node::timings::TEST_TIMINGS;
use tempfile::TempDir;

pub const DAY_MS: u64 = 86_400_000;
/// All three must vote for a payment under a velocity limit, so an outage of any node fails the payment.
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
const ADMINS: [&str; 2] = ["--key client/admins/alice.key", "--key client/admins/bob.key"];
const CARD: &str = "4111111111111111";
/// The first certificates expire within the short run.
const FIRST_CERTIFICATE_DAYS: u32 = 34;
const CERTIFICATE_DAYS: u32 = 90;
/// The first authority expires within the long run.
const AUTHORITY_DAYS: u32 = 300;

pub struct Site {
    /// Declared first, so that the nodes are stopped before their directory is deleted.
    nodes: Vec<KillOnDrop>,
    dir: TempDir,
    libfaketime: PathBuf,
    day: u64,
    /// The folder of the current certificate authority.
    authority: String,
    card_token: String,
    /// The newest proposed bundle, and the day by which it must be active.
    proposed: Option<(Value, u64)>,
}

impl Site {
    pub async fn start(chat_url: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let mut init = Command::new(programs::path("tally"));
        init.args(["dev", "init", "--witnesses", "0", "--base-port", "0", "--dir"]).arg(dir.path());
        let output = init.output().unwrap();
        assert!(output.status.success(), "{}", stock::output_text(&output));
        let (nodes, authority, card_token) = Default::default();
        let mut site =
            Self { nodes, dir, libfaketime: programs::libfaketime(), day: 0, authority, card_token, proposed: None };
        site.set_clocks(0);
        fs::write(site.file("card"), CARD).unwrap();
        site.create_authority();
        site.trust_only_current_authority();
        for holder in NODES.into_iter().chain(["client"]) {
            site.issue(holder, FIRST_CERTIFICATE_DAYS);
        }
        write_secret(&site.file("node-1/slack"), chat_url.as_bytes());
        let sink =
            "[[sink]]\nname = 'chat'\nkind = 'slack'\nurl_file = 'slack'\nallow = ['127.0.0.1']\ntenants = ['*']";
        site.append("node-1/node.toml", sink);
        for node in NODES {
            site.append(&format!("{node}/node.toml"), "[signing]\npresignatures = 0");
            let log = File::create(site.file(&format!("{node}/tallyd.log"))).unwrap();
            let child = site.command("tallyd", &format!("--config {node}/node.toml")).stderr(log).spawn();
            site.nodes.push(KillOnDrop(child.unwrap()));
        }
        site.wait_for_success("node status").await;
        site.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2");
        site.tally("wrap create vault --home node-2");
        site.tally("wrap generate vault --context app=demo --out wrapped --plaintext-out data-key");
        site.tally("domain create cards --home node-1 --mode hybrid");
        site.card_token = site.tally("token create --domain cards")["token"].as_str().unwrap().into();
        site.wait_for_success("recovery status").await;
        site
    }

    /// A node reserves no budget until a heartbeat has shown it that its peers' clocks have jumped too.
    pub fn start_day(&mut self, day: u64) {
        self.set_clocks(day);
        let jumped_at = self.now_ms();
        // A heartbeat that is in flight when the clocks jump seems to be a day old. The next one corrects that.
        let is_current = |peer: &Value| {
            peer["last_heard_ms"].as_u64().is_some_and(|time| time >= jumped_at)
                && peer["clock_offset_ms"].as_i64().is_some_and(|offset| offset.unsigned_abs() < DAY_MS / 2)
        };
        wait_blocking("all nodes have measured their peers' clocks since the jump", || {
            let output = self.command("tally", "--json node status").output().unwrap();
            let status: Value = serde_json::from_slice(&output.stdout).unwrap();
            let nodes = status["nodes"].as_array().unwrap();
            nodes.iter().flat_map(|node| node["peers"].as_array().unwrap()).all(is_current).then_some(())
        });
    }

    /// Moves all clocks at the same moment.
    fn set_clocks(&mut self, day: u64) {
        self.day = day;
        fs::write(self.file("clock.new"), format!("+{day}d\n")).unwrap();
        fs::rename(self.file("clock.new"), self.file("clock")).unwrap();
    }

    pub fn now_ms(&self) -> u64 {
        admins::now().0 + self.day * DAY_MS
    }

    /// Runs a command that must succeed. Its standard input is the card number.
    pub fn tally(&self, arguments: &str) -> Value {
        let mut command = self.command("tally", &format!("--json {arguments}"));
        let output = command.stdin(File::open(self.file("card")).unwrap()).output().unwrap();
        assert!(output.status.success(), "day {}: tally {arguments}: {}", self.day, stock::output_text(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The findings of `tally node status`, which must report a healthy cluster.
    pub fn findings(&self) -> Vec<Value> {
        self.tally("node status")["findings"].as_array().unwrap().clone()
    }

    /// Pays 250 USDC under a daily limit of 5,000, and reads the data key and the card of the first day.
    pub fn do_business(&self) {
        let mut payment: Value = serde_json::from_str(&self.read("examples/usdc-250.json")).unwrap();
        payment["nonce"] = self.day.into();
        fs::write(self.file("payment.json"), payment.to_string()).unwrap();
        self.tally("sign hot --evm-tx payment.json");
        self.tally("wrap unwrap vault --context app=demo --in wrapped --plaintext-out unwrapped");
        assert_eq!(fs::read(self.file("unwrapped")).unwrap(), fs::read(self.file("data-key")).unwrap());
        fs::remove_file(self.file("unwrapped")).unwrap();
        let revealed = self.tally(&format!("token reveal {} --domain cards --purpose refund --full", self.card_token));
        assert!(revealed.to_string().contains(CARD));
    }

    pub fn renew_bundle(&self) {
        self.tally(&format!("policy renew {}", ADMINS.join(" ")));
    }

    pub fn schedule_renewal(&mut self, in_days: u64) {
        let proposed = self.tally(&format!("policy renew {} --start {in_days}d", ADMINS.join(" ")));
        self.proposed = Some((proposed["digest"].clone(), self.day + in_days));
    }

    /// This is a permissive change, so it becomes active on the next day.
    pub fn raise_max_validity(&mut self, validity: &str) {
        self.tally("policy fetch draft");
        let version = self.tally("policy show --active")["version"].as_u64().unwrap() + 1;
        let settings = format!("{}max_validity = '{validity}'\n", bundle_toml(version));
        fs::write(self.file("draft/bundle.toml"), settings).unwrap();
        for admin in ADMINS {
            self.tally(&format!("policy sign draft --previous draft.bundle {admin} --out longer.bundle"));
        }
        let proposed = self.command("tally", "--json policy propose longer.bundle").output().unwrap();
        let proposed: Value = serde_json::from_slice(&proposed.stdout).unwrap();
        self.proposed = Some((proposed["digest"].clone(), self.day + 2));
    }

    /// A simulated day is shorter than the interval at which nodes look for a bundle that is due.
    pub async fn wait_for_due_bundle(&mut self) {
        let day = self.day;
        if let Some((digest, _)) = self.proposed.take_if(|(_, due)| *due <= day) {
            let is_active = || self.tally("policy show --active")["digest"] == digest;
            wait_until("the proposed bundle is active", async || is_active()).await;
        }
    }

    pub async fn renew_node_certificates(&self) {
        for node in NODES {
            self.issue(node, CERTIFICATE_DAYS);
        }
        self.reload().await;
    }

    pub fn renew_client_certificate(&self) {
        self.issue("client", CERTIFICATE_DAYS);
    }

    /// Follows the three steps of the manual. All nodes and the client share one `ca.pem` here.
    pub async fn replace_authority(&mut self) {
        self.create_authority();
        self.tally(&format!("cert install node-1 node-1/node.pem --ca {}/ca.pem", self.authority));
        self.reload().await;
        self.renew_node_certificates().await;
        self.renew_client_certificate();
        self.trust_only_current_authority();
        self.reload().await;
    }

    /// Only one node is drilled, because a drill takes as long as dozens of simulated days.
    pub fn drill(&self) {
        let shares = [1, 2].map(|share| format!("--recovery-share custodians/node-1/part-{share}.txt"));
        self.tally(&format!("recovery drill backups/node-1 {}", shares.join(" ")));
        // If the next day came first, the node would take the drill for interrupted.
        wait_blocking("the node has read the drill's result", || {
            let status = self.command("tally", "--json recovery status").output().unwrap();
            String::from_utf8_lossy(&status.stdout).contains("\"passed\"").then_some(())
        });
    }

    fn create_authority(&mut self) {
        self.authority = format!("ca-{}", self.day);
        self.tally(&format!("cert authority {} --cluster dev --days {AUTHORITY_DAYS}", self.authority));
    }

    fn trust_only_current_authority(&self) {
        fs::copy(self.file(&self.authority).join("ca.pem"), self.file("ca.pem")).unwrap();
    }

    fn issue(&self, holder: &str, days: u32) {
        let request = match holder {
            "client" => "client/client.csr --client payouts-1".to_owned(),
            node => format!("{node}/node.csr --node {node} --host 127.0.0.1 --host localhost"),
        };
        self.tally(&format!("cert renew {holder}"));
        self.tally(&format!("cert sign {request} --authority {} --days {days} --out new.pem", self.authority));
        self.tally(&format!("cert install {holder} new.pem"));
        fs::remove_file(self.file("new.pem")).unwrap();
    }

    async fn reload(&self) {
        for (name, node) in NODES.into_iter().zip(&self.nodes) {
            let reloads = || self.read(&format!("{name}/tallyd.log")).matches("reloaded: new connections").count();
            let before = reloads();
            kill_process(Pid::from_child(&node.0), Signal::HUP).unwrap();
            wait_until("the node has reloaded its certificates", async || reloads() > before).await;
        }
    }

    async fn wait_for_success(&self, arguments: &str) {
        let succeeds = || self.command("tally", arguments).output().unwrap().status.success();
        wait_until(&format!("`tally {arguments}` succeeds"), async || succeeds()).await;
    }

    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(programs::path(program));
        command.args(arguments.split_whitespace()).current_dir(&self.dir).env_remove("TALLY_PROFILE");
        command.env("LD_PRELOAD", &self.libfaketime).env("FAKETIME_TIMESTAMP_FILE", self.file("clock"));
        command.envs([TEST_TIMINGS, "FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC"].map(|name| (name, "1")));
        command.envs(programs::digest_env());
        command
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap()
    }

    fn append(&self, name: &str, text: &str) {
        fs::write(self.file(name), format!("{}\n{text}\n", self.read(name))).unwrap();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.dir.disable_cleanup(true);
            println!("Day {}. The cluster's logs and data are kept in {}", self.day, self.dir.path().display());
        }
    }
}
