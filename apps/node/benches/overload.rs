//! Measures a well-behaved client while another client sends ten times the nodes' capacity. Reports its latency before,
//! during and after the overload, against an interleaved baseline (a bare mTLS call), and the nodes' memory use.
//!
//! `cargo bench -p tallyd --bench overload [-- SECONDS]`
//!
//! Nodes and clients share the machine. The flooding client runs at idle priority, so the results show the cost of
//! serving its calls and not the cost of making them.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    dead_code,
    missing_docs,
    reason = "a measuring program, run by hand"
)]

#[path = "../../../tests/e2e/harness"]
mod harness {
    pub mod approvers;
    pub mod certs;
    pub mod cluster;
    pub mod ports;
    pub mod programs;
    pub mod requests;
    pub mod wait;
}

use harness::cluster::Cluster;
use harness::requests::{create_fast, message_params};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tally_client::{Client, SignedIntent};
use tally_domain::Reason;
use tokio::runtime::Runtime;

/// The default duration of each phase.
const SECONDS: u64 = 20;

/// The number of workers used to measure the nodes' capacity.
const CAPACITY_WORKERS: usize = 16;

/// The offered load, as a multiple of capacity.
const OVERLOAD_FACTOR: f64 = 10.0;

/// The flooding client's connections to each node. Each carries a hundred concurrent calls.
const CONNECTIONS: usize = 16;

/// The pause between calls of the healthy client.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Samples {
    signing: Vec<Duration>,
    baseline: Vec<Duration>,
    failed: u64,
    /// Largest resident memory of a node, in KiB.
    memory: u64,
}

impl Samples {
    fn quantiles(times: &mut [Duration]) -> [f64; 2] {
        times.sort();
        [0.5, 0.99].map(|q| {
            let rank = (q * times.len() as f64).ceil() as usize;
            times.get(rank.saturating_sub(1)).map_or(f64::NAN, |time| time.as_secs_f64() * 1_000.0)
        })
    }

    fn print(&mut self, phase: &str) -> f64 {
        let [p50, p99] = Self::quantiles(&mut self.signing);
        let [baseline50, baseline99] = Self::quantiles(&mut self.baseline);
        let count = self.signing.len();
        let failed = self.failed;
        let mib = self.memory / 1024;
        println!(
            "{phase:<8} {count:>5} signed, {failed} failed; p50 {p50:.1} ms, p99 {p99:.1} ms; baseline p50 \
             {baseline50:.2} ms, p99 {baseline99:.2} ms; memory {mib} MiB"
        );
        p99
    }
}

/// The healthy client: a signature, a bare call, a pause.
async fn run_healthy_client(cluster: &Cluster, client: &Client, time: Duration, phase: &str) -> Samples {
    let mut samples = Samples::default();
    let began = Instant::now();
    let mut n = 0_u64;
    while began.elapsed() < time {
        let intent = client.sign_intent(message_params(&format!("{phase} {n}"))).unwrap();
        let client = client.rotated(n as usize);
        let at = Instant::now();
        match client.sign(&intent).await {
            Ok(_) => samples.signing.push(at.elapsed()),
            Err(error) => {
                samples.failed += 1;
                println!("not signed: {error}");
            }
        }
        let at = Instant::now();
        if client.healthy().await.is_ok() {
            samples.baseline.push(at.elapsed());
        }
        if n.is_multiple_of(8) {
            samples.memory = samples.memory.max((0..3).map(|i| resident_kib(cluster, i)).max().unwrap());
        }
        n += 1;
        tokio::time::sleep(PAUSE).await;
    }
    samples
}

fn resident_kib(cluster: &Cluster, i: usize) -> u64 {
    let status = cluster.proc_file(i, "status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// Measures the nodes' capacity: signatures per second with all workers busy.
async fn capacity(client: &Client, time: Duration) -> f64 {
    let began = Instant::now();
    let done = Arc::new(AtomicU64::new(0));
    let mut workers = tokio::task::JoinSet::new();
    for worker in 0..CAPACITY_WORKERS {
        let client = client.rotated(worker);
        let done = done.clone();
        workers.spawn(async move {
            let mut n = 0;
            while began.elapsed() < time {
                let intent = client.sign_intent(message_params(&format!("capacity {worker} {n}"))).unwrap();
                done.fetch_add(u64::from(client.sign(&intent).await.is_ok()), Ordering::Relaxed);
                n += 1;
            }
        });
    }
    workers.join_all().await;
    done.load(Ordering::Relaxed) as f64 / began.elapsed().as_secs_f64()
}

#[derive(Default)]
struct Counts {
    sent: AtomicU64,
    signed: AtomicU64,
    shed: AtomicU64,
    other: AtomicU64,
}

/// Sends `rate` requests per second, regardless of the responses. All intents are signed in advance.
async fn flood(clients: Vec<Client>, intents: Vec<SignedIntent>, rate: f64, counts: Arc<Counts>) {
    let began = Instant::now();
    for (n, intent) in intents.into_iter().enumerate() {
        let due = Duration::from_secs_f64(n as f64 / rate);
        if let Some(early) = due.checked_sub(began.elapsed()).filter(|early| *early > Duration::from_millis(2)) {
            tokio::time::sleep(early).await;
        }
        let client = clients[n % clients.len()].rotated(n).once();
        let counts = counts.clone();
        counts.sent.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            let count = match client.sign(&intent).await {
                Ok(_) => &counts.signed,
                Err(error) if error.refused().is_some_and(|r| r.reason == Reason::Overloaded) => &counts.shed,
                Err(_) => &counts.other,
            };
            count.fetch_add(1, Ordering::Relaxed);
        });
    }
}

fn runtime(idle: bool) -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().worker_threads(2).on_thread_start(move || {
        if idle {
            // Use the idle scheduling class. A thread with merely low priority still delays others for its time slice.
            let thread = std::fs::read_link("/proc/thread-self").unwrap();
            let thread = thread.file_name().unwrap().to_owned();
            let exit = Command::new("chrt").args(["--idle", "--pid", "0"]).arg(thread).status();
            assert!(exit.is_ok_and(|status| status.success()), "`chrt` failed; install the package util-linux");
        }
    });
    builder.build().unwrap()
}

fn main() {
    let seconds = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(SECONDS);
    let time = Duration::from_secs(seconds);
    let normal = runtime(false);
    let low = runtime(true);
    let (cluster, client) = normal.block_on(async {
        let cluster = Cluster::start().await;
        let client = cluster.client("payouts-1");
        create_fast(&client).await;
        (cluster, client)
    });
    let rate = normal.block_on(capacity(&client, time / 2));
    println!("the nodes can do {rate:.0} signatures a second, with {CAPACITY_WORKERS} workers");
    let mut before = normal.block_on(run_healthy_client(&cluster, &client, time, "before"));

    let flood_rate = OVERLOAD_FACTOR * rate;
    let intents: Vec<_> = {
        let _entered = low.enter();
        let flooder = cluster.client("payouts-2");
        let count = (flood_rate * time.as_secs_f64() * 1.2) as u64;
        (0..count).map(|n| flooder.seal(message_params(&format!("flood {n}"))).unwrap()).collect()
    };
    let counts = Arc::new(Counts::default());
    let clients = {
        let _entered = low.enter();
        (0..CONNECTIONS).map(|_| cluster.client("payouts-2")).collect()
    };
    let flood = low.spawn(flood(clients, intents, flood_rate, counts.clone()));
    // Let the flooding client connect before measuring.
    std::thread::sleep(Duration::from_secs(1));
    let began = Instant::now();
    let first = counts.sent.load(Ordering::Relaxed);
    let mut during = normal.block_on(run_healthy_client(&cluster, &client, time, "under"));
    let offered = (counts.sent.load(Ordering::Relaxed) - first) as f64 / began.elapsed().as_secs_f64();
    flood.abort();
    low.shutdown_timeout(Duration::from_secs(1));
    let mut after = normal.block_on(run_healthy_client(&cluster, &client, time / 4, "after"));

    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    println!(
        "offered {offered:.0} requests a second, {:.1} times the capacity: {} signed, {} shed, {} failed or still \
         pending",
        offered / rate,
        count(&counts.signed),
        count(&counts.shed),
        count(&counts.sent) - count(&counts.signed) - count(&counts.shed),
    );
    let quiet = before.print("before");
    let busy = during.print("under");
    after.print("after");
    println!("p99 under load is {:.1} times its earlier value (the target is at most 3)", busy / quiet);
    println!(
        "memory is {:.2} times its earlier value (the target is at most 1.5)",
        during.memory as f64 / before.memory as f64
    );
}
