//! Benchmarks optimised builds of the last release and the current code in interleaved runs, and prints the medians
//! side by side. It fails if a call fails, but never because a result is slow.
//!
//! `hot` is an ECDSA threshold key, and `fast` is an Ed25519 one. A pool is a node's stock of presignatures for one
//! key. A rest is an idle period in which the nodes refill their pools. In the JSON of `tally bench`, `floor` is the
//! baseline of health check calls, and `keeping` is tokenization.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use crate::released;

/// The number of runs of each build for one row of the table. The median is reported.
const RUNS: usize = 3;

/// Longest rest before a run. It ends earlier when all pools are full, after which nothing changes.
const POOL_REFILL_TIMEOUT: Duration = Duration::from_secs(60);

/// Longest wait for a cluster to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A limit that every signature of `hot` counts towards, and that is never reached.
const LIMIT: &str = "\n[[limit]]\nid = \"bench\"\nkey = \"hot\"\ncount = 50000\nper = \"1h\"\n";

/// A figure to read from the output of `tally bench`.
#[derive(Clone, Copy)]
enum Figure {
    /// The median latency minus that of a health check call: the time inside the cluster.
    LatencyAboveBaseline,
    /// The number at this JSON pointer, with its name.
    JsonValue(&'static str, &'static str),
}

const RATE: Figure = Figure::JsonValue("a second", "/signing/rate");

/// A headline, the arguments of `tally bench`, and the figures. A run with `--count` begins with full pools. Any other
/// run on `hot` first drains that key's pools, so that it measures sustained load.
type Row = (&'static str, &'static str, &'static [Figure]);

const BURST: &str = "sign hot --evm --concurrency 16 --count 500 --seconds 60";

/// Sustained load on `hot` comes first: it is the demand from which the pool is sized for the bursts.
const ROWS: [Row; 8] = [
    (
        "cards one by one, 16 callers",
        "token cards --concurrency 16 --seconds 5",
        &[Figure::JsonValue("a second", "/keeping/rate"), Figure::JsonValue("p99 ms", "/keeping/p99_ms")],
    ),
    ("cards by batch", "token cards --batch --seconds 4", &[Figure::JsonValue("a second", "/kept_per_second")]),
    ("Ed25519, one caller", "sign fast --concurrency 1 --seconds 4", &[Figure::LatencyAboveBaseline]),
    ("Ed25519, 16 callers", "sign fast --concurrency 16 --seconds 6", &[RATE]),
    ("ECDSA without rest, 16 callers", "sign hot --evm --concurrency 16 --seconds 6", &[RATE]),
    ("ECDSA without rest, one caller", "sign hot --evm --concurrency 1 --seconds 3", &[Figure::LatencyAboveBaseline]),
    (
        "200 ECDSA after a rest, one caller",
        "sign hot --evm --concurrency 1 --count 200 --seconds 60",
        &[Figure::LatencyAboveBaseline],
    ),
    ("500 ECDSA after a rest, 16 callers", BURST, &[RATE]),
];

/// Builds the last release and the current code, and benchmarks a cluster of each.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let (release, current) = released::build_optimised(root)?;
    let folder = tempfile::tempdir()?;
    let start = |programs, name| Cluster::start(programs, current.join("tally"), folder.path().join(name));
    let clusters = [start(release, "release")?, start(current.clone(), "today")?];
    println!("\n| | release | today | times |\n|---|---:|---:|---:|");
    ROWS.iter().try_for_each(|row| measure(&clusters, row))?;
    clusters.iter().try_for_each(Cluster::add_limit)?;
    measure(&clusters, &("the same under a limit", BURST, &[RATE]))
}

fn measure(clusters: &[Cluster; 2], (headline, arguments, figures): &Row) -> anyhow::Result<()> {
    let mut results = [Vec::new(), Vec::new()];
    for _ in 0..RUNS {
        for (cluster, results) in clusters.iter().zip(&mut results) {
            // The other cluster shares the processors, so it must be at rest too.
            clusters.iter().try_for_each(Cluster::wait_for_full_pools)?;
            if arguments.contains("hot") && !arguments.contains("--count") {
                cluster.drain_pools(arguments)?;
            }
            results.push(cluster.bench(arguments)?);
        }
    }
    for figure in *figures {
        let [release, current] = results.each_ref().map(|results| figure.spread(results));
        let (release, current) = (release?, current?);
        println!("| {headline}, {} | {release} | {current} | {:.2} |", figure.unit(), current.median / release.median);
    }
    Ok(())
}

impl Figure {
    fn unit(self) -> &'static str {
        match self {
            Self::LatencyAboveBaseline => "ms inside",
            Self::JsonValue(unit, _) => unit,
        }
    }

    fn spread(self, results: &[Value]) -> anyhow::Result<Spread> {
        let read_figure = |result: &Value| match self {
            Self::LatencyAboveBaseline => Some(number(result, "/signing/p50_ms")? - number(result, "/floor/p50_ms")?),
            Self::JsonValue(_, pointer) => number(result, pointer),
        };
        let mut all: Vec<_> = results.iter().map(read_figure).collect::<Option<_>>().context("a figure is missing")?;
        all.sort_by(f64::total_cmp);
        let spread = || Some(Spread { min: *all.first()?, median: *all.get(all.len() / 2)?, max: *all.last()? });
        spread().context("nothing was measured")
    }
}

/// A figure over all runs. On a shared machine, two runs can differ by more than the two builds do, and a median alone
/// would hide that.
struct Spread {
    min: f64,
    median: f64,
    max: f64,
}

impl std::fmt::Display for Spread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self { min, median, max }, digits) = (self, usize::from(self.median < 100.0));
        write!(f, "{median:.digits$} ({min:.digits$} to {max:.digits$})")
    }
}

fn number(result: &Value, pointer: &str) -> Option<f64> {
    result.pointer(pointer)?.as_f64()
}

/// A development cluster that runs until it is dropped.
struct Cluster {
    /// The `tally` of the same version as the cluster, which manages the cluster.
    tally: PathBuf,
    /// The current `tally`, which generates the load for both clusters.
    load_generator: PathBuf,
    dir: PathBuf,
    dev_up_process: Child,
}

impl Cluster {
    fn start(programs: PathBuf, load_generator: PathBuf, dir: PathBuf) -> anyhow::Result<Self> {
        let tally = programs.join("tally");
        output(Command::new(&tally).args(["dev", "init", "--base-port", "0", "--dir"]).arg(&dir))?;
        let dev_up_process =
            Command::new(&tally).args(["dev", "up", "--dir"]).arg(&dir).stdout(Stdio::null()).spawn()?;
        let (cluster, start_time) = (Self { tally, load_generator, dir, dev_up_process }, Instant::now());
        while let Err(error) = cluster.call(&cluster.tally, "node status") {
            ensure!(start_time.elapsed() < START_TIMEOUT, "the cluster does not start: {error:#}");
            std::thread::sleep(POLL_INTERVAL);
        }
        cluster.manage([
            "key create hot --scheme ecdsa-secp256k1 --threshold 2",
            "key create fast --scheme ed25519 --threshold 2 --purpose message",
            "domain create cards --home node-1 --mode hybrid --format opaque --reuse per-domain",
        ])?;
        Ok(cluster)
    }

    fn call(&self, tally: &Path, arguments: &str) -> anyhow::Result<Value> {
        let mut command = Command::new(tally);
        command.args(arguments.split(' ')).arg("--json").current_dir(&self.dir);
        let text = output(command.env("TALLY_PROFILE", self.dir.join("client/profile.toml")))?;
        serde_json::from_slice(&text).with_context(|| format!("`tally {arguments}` prints no JSON"))
    }

    fn manage<const N: usize>(&self, calls: [&str; N]) -> anyhow::Result<()> {
        calls.into_iter().try_for_each(|arguments| self.call(&self.tally, arguments).map(drop))
    }

    fn bench(&self, arguments: &str) -> anyhow::Result<Value> {
        let result = self.call(&self.load_generator, &format!("bench {arguments}"))?;
        let errors = ["/signing/errors", "/keeping/errors"].map(|pointer| result.pointer(pointer)?.as_object());
        ensure!(errors.iter().flatten().all(|errors| errors.is_empty()), "calls have failed: {result}");
        Ok(result)
    }

    /// Returns, for each key at each node, the key name, the number of ready presignatures and the pool's target size.
    fn pools(&self) -> anyhow::Result<Vec<(String, f64, f64)>> {
        let status = self.call(&self.load_generator, "node status")?;
        let nodes = status.get("nodes").and_then(Value::as_array).context("the status has no nodes")?;
        let keys = nodes.iter().filter_map(|node| node.pointer("/work/keys")?.as_array()).flatten();
        let pool = |key: &Value| {
            let name = key.get("name")?.as_str()?.to_owned();
            Some((name, number(key, "/presignatures")?, number(key, "/presignatures_wanted")?))
        };
        keys.map(pool).collect::<Option<_>>().context("the node status has no presignature counts")
    }

    fn wait_for_full_pools(&self) -> anyhow::Result<()> {
        let start_time = Instant::now();
        loop {
            // `node status` fails briefly after a bundle change, until each node knows that its peers have the new
            // bundle.
            let is_full = self.pools().map(|pools| pools.iter().all(|(_, ready, wanted)| ready >= wanted));
            if matches!(is_full, Ok(true)) || start_time.elapsed() >= POOL_REFILL_TIMEOUT {
                return is_full.map(drop);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Uses up the presignatures of `hot` that accumulated during the idle period, with the same callers as will be
    /// measured.
    fn drain_pools(&self, arguments: &str) -> anyhow::Result<()> {
        let ready =
            || anyhow::Ok(self.pools()?.iter().filter(|(key, ..)| key == "hot").map(|pool| pool.1).sum::<f64>());
        let mut before = ready()?;
        while before > 0.0 {
            self.bench(arguments)?;
            // The remaining presignatures are at nodes that these callers do not use, or are refilled as fast as they
            // are used.
            let after = ready()?;
            before = if after < before * 0.9 { after } else { 0.0 };
        }
        Ok(())
    }

    /// A new limit is a restrictive change, so it takes effect immediately.
    fn add_limit(&self) -> anyhow::Result<()> {
        let change = |file: &str, edit: &dyn Fn(String) -> String| {
            let path = self.dir.join("policy").join(file);
            fs::write(&path, edit(fs::read_to_string(&path)?))
        };
        change("limits.toml", &|text| text + LIMIT)?;
        change("bundle.toml", &|text| text.replace("version = 1", "version = 2"))?;
        self.manage([
            "policy sign policy --previous policy.bundle --key client/admins/alice.key --out 2.bundle",
            "policy sign policy --previous policy.bundle --key client/admins/bob.key --out 2.bundle",
            "policy propose 2.bundle",
        ])
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // `dev up` ends by itself when its nodes have; if they cannot be stopped, it is killed.
        if output(Command::new(&self.tally).args(["dev", "down", "--dir"]).arg(&self.dir)).is_err() {
            drop(self.dev_up_process.kill());
        }
        drop(self.dev_up_process.wait());
    }
}

fn output(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let result = command.output().with_context(|| format!("cannot start {command:?}"))?;
    if !result.status.success() {
        let [out, error] = [&result.stdout, &result.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        bail!("{command:?} has failed: {out}{error}");
    }
    Ok(result.stdout)
}
