//! Measures the latency that the agent adds to a call of the Rust SDK, and the agent's peak memory. The routes of
//! a call alternate on one development cluster. The argument is the program `tally`, and defaults to the one that was
//! built together with this benchmark.
//!
//! With `--idle-nodes`, the nodes get the lowest scheduling priority. They then never keep the agent from a processor,
//! as if they ran on other machines.
//!
//! `python3 xtask/scripts/bench --only agent`
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "a measuring program, run by hand"
)]

use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;
use tally_cli_support::{crosscheck, evm_tx};
use tally_client::{Client, Profile, RequestParams};
use tally_domain::{Action, EncryptionContext};

/// The calls by each route in one row, and those before them that are not counted.
const ROUNDS: usize = 600;
const WARM_UP: usize = 20;

/// The load for the memory figure: almost all connections, and enough calls to fill the agent's ledger.
const CALLERS: usize = 120;
const CALLS_EACH: usize = 150;

const TOKEN: &str = "an-access-token-for-this-benchmark";
const CONFIG: &str = "profile = 'client/profile.toml'\nlisten = '127.0.0.1:0'\ntoken_file = 'token'\n\
    [keys.fast]\n[keys.hot]\n[keys.vault]\n";

#[derive(Clone, Copy)]
enum Route {
    /// The Rust SDK leaves the verification of a signature to its caller.
    Sdk,
    SdkAndVerification,
    Agent,
}

impl Route {
    const ALL: [Self; 3] = [Self::Sdk, Self::SdkAndVerification, Self::Agent];
}

struct Running(Child);

impl Running {
    /// Returns the process and the last word of its first line.
    fn start(command: &mut Command) -> (Self, String) {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let line = BufReader::new(child.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        (Self(child), line.rsplit(' ').next().unwrap().to_owned())
    }

    fn peak_mib(&self) -> f64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        kib.unwrap().parse::<f64>().unwrap() / 1024.0
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}

struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    async fn open(url: String) -> Self {
        let stream = tokio::net::TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let (sender, connection) = handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    async fn post(&mut self, path: &str, idempotency_key: String, body: &Value) {
        let request = http::Request::post(format!("/v1/keys/{path}"))
            .header("host", "localhost")
            .header("authorization", format!("Bearer {TOKEN}"))
            .header("idempotency-key", idempotency_key);
        self.0.ready().await.unwrap();
        let response = self.0.send_request(request.body(body.to_string().into()).unwrap()).await.unwrap();
        let status = response.status();
        let body = response.collect().await.unwrap().to_bytes();
        assert!(status == 200, "{body:?}");
    }
}

async fn compare(client: &Client, url: &str, path: &str, body: Value, params: RequestParams) {
    let mut connection = Connection::open(url.into()).await;
    let mut times = Route::ALL.map(|_| Vec::new());
    for round in 0..WARM_UP + ROUNDS {
        // The order varies, because a node may still be busy with the previous call.
        let mut order = Route::ALL;
        order.rotate_left(round % Route::ALL.len());
        if round % 2 == 1 {
            order.reverse();
        }
        for route in order {
            let started = Instant::now();
            match route {
                Route::Agent => connection.post(path, format!("{path}-{round}"), &body).await,
                Route::Sdk | Route::SdkAndVerification => call_directly(client, &params, route).await,
            }
            times[route as usize].extend((round >= WARM_UP).then(|| started.elapsed().as_secs_f64() * 1e3));
        }
    }
    let [sdk, verified, agent] = times.map(|mut times| *times.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1);
    println!("| `{path}` | {sdk:.2} | {verified:.2} | {agent:.2} | {:.2} | {:.2} |", agent - sdk, agent - verified);
}

async fn call_directly(client: &Client, params: &RequestParams, route: Route) {
    let intent = client.sign_intent(params.clone()).unwrap();
    if intent.intent().action != Action::Sign {
        return drop(client.generate_data_key(&intent).await.unwrap());
    }
    let signed = client.sign(&intent).await.unwrap();
    if matches!(route, Route::SdkAndVerification) {
        crosscheck::verify(intent.intent(), &signed).unwrap();
    }
}

async fn measure(profile: &Path, url: &str, agent: &Running) {
    let client = Client::new(Profile::load(profile).unwrap()).unwrap();
    println!("| 1 caller, p50 ms | SDK | SDK and verification | agent | added to the first | added to the second |");
    println!("|---|---:|---:|---:|---:|---:|");
    let context = EncryptionContext::from_pairs([("app".into(), "demo".into())]).unwrap();
    let data_key = json!({ "context": { "app": "demo" } });
    let params = RequestParams::generate_data_key("vault".parse().unwrap(), context, 32, true);
    compare(&client, url, "vault/data-key", data_key.clone(), params).await;
    let params = RequestParams::sign_message("fast".parse().unwrap(), b"hello".into());
    compare(&client, url, "fast/sign/message", json!({ "message": "hello" }), params).await;
    let transaction = json!({
        "chainId": 1, "nonce": 0, "gas": 21_000, "maxFeePerGas": 2, "maxPriorityFeePerGas": 1, "value": 1,
        "to": "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
    });
    let payload = evm_tx::parse(transaction.to_string().as_bytes()).unwrap();
    let params = RequestParams::sign_evm("hot".parse().unwrap(), &payload.chain, payload.bytes);
    compare(&client, url, "hot/sign/evm-transaction", json!({ "transaction": transaction }), params).await;
    println!("\nPeak resident memory of the agent with 1 caller: {:.0} MiB", agent.peak_mib());
    let caller = async |caller| {
        let mut connection = Connection::open(url.into()).await;
        for call in 0..CALLS_EACH {
            connection.post("vault/data-key", format!("{caller}-{call}"), &data_key).await;
        }
    };
    futures_util::future::join_all((0..CALLERS).map(caller)).await;
    println!("After {} calls by {CALLERS} callers: {:.0} MiB", CALLERS * CALLS_EACH, agent.peak_mib());
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // `cargo test` runs benchmarks too, without this argument.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let given = std::env::args().skip(1).find(|argument| !argument.starts_with('-')).map(PathBuf::from);
    let built = || std::env::current_exe().unwrap().parent().unwrap().with_file_name("tally");
    let program = given.unwrap_or_else(built).canonicalize().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let tally = |arguments: &str| {
        let mut command = Command::new(&program);
        command.args(arguments.split(' ')).current_dir(&folder).env("TALLY_PROFILE", "client/profile.toml");
        command
    };
    let run = |arguments| assert!(tally(arguments).output().unwrap().status.success(), "tally {arguments}");
    run("dev init --base-port 0 --witnesses 0 --dir .");
    let mut nodes = tally("dev up --dir .");
    if std::env::args().any(|argument| argument == "--idle-nodes") {
        nodes = Command::new("chrt");
        nodes.args(["--idle", "0"]).arg(&program).args(["dev", "up", "--dir", "."]).current_dir(&folder);
    }
    let _nodes = Running::start(&mut nodes);
    run("key create fast --scheme ed25519 --threshold 2 --purpose message");
    run("key create hot --scheme ecdsa-secp256k1 --threshold 2 --purpose transaction");
    run("wrap create vault");
    let token = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(folder.path().join("token"));
    token.unwrap().write_all(TOKEN.as_bytes()).unwrap();
    std::fs::write(folder.path().join("agent.toml"), CONFIG).unwrap();
    let (agent, url) = Running::start(&mut tally("agent --config agent.toml"));
    measure(&folder.path().join("client/profile.toml"), &url, &agent).await;
}
