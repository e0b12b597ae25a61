//! The long runs: checks that take too long even for a group. The larger ones have parts, so that continuous
//! integration can fit them in.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;

use crate::command::{execute, run_step, target_dir};
use crate::stages::Stages;
use crate::tools::Tool;
use crate::{build, cache, fuzz, released, speed};

/// The duration of the storm test, which injects random faults into a cluster.
const STORM_SECONDS: &str = "600";

/// The number of lines in the card file of the import test.
const IMPORT_LINES: &str = "1000000";

/// The length of the deny-list that the manual promises to support.
const DENY_LIST_ADDRESSES: &str = "100000";

/// The simulated days of the year test. This is the longest validity that a policy bundle can have.
const YEAR_DAYS: &str = "400";

/// How long the retention test signs. Its nodes drop hundreds of segments in that time.
const RETENTION_SECONDS: &str = "200";

/// The simulated days of the run `steady`. Their calls are enough to tell two bytes each from the noise of whole pages.
const STEADY_DAYS: &str = "60";

/// How long random administration starts new histories of each kind. One takes about a minute.
const ADMINISTRATION_SECONDS: &str = "900";

/// How long each decoder is fuzzed. All decoders then take about a quarter of an hour.
const FUZZ_TIME_PER_TARGET: Duration = Duration::from_secs(15);

/// Each part of the long run `fuzz` needs the whole instrumented build, so more parts would save little time.
const FUZZ_PARTS: usize = 3;

/// The run that boots containers. It needs root, and a machine that lets it create namespaces and control groups.
pub(crate) const SYSTEMD: &str = "systemd";

/// A long run, or a part of one. `docs/internals/testing.md` describes each.
pub(crate) struct Part {
    /// The name of the run. A part adds a slash and its own name.
    pub(crate) name: &'static str,
    /// The time to allow on two cores after the gate, including the part's own build.
    pub(crate) minutes: u64,
    run: fn(&Path) -> anyhow::Result<()>,
}

pub(crate) const PARTS: &[Part] = &[
    Part { name: "storm", minutes: 11, run: storm },
    Part { name: "retention", minutes: 5, run: retention },
    Part { name: "steady", minutes: 8, run: steady },
    Part { name: "year/procedures", minutes: 2, run: procedures },
    Part { name: "year/days", minutes: 12, run: year },
    Part { name: "clients", minutes: 12, run: clients },
    Part { name: "import/cards", minutes: 20, run: import },
    Part { name: "import/deny-list", minutes: 5, run: deny_list },
    Part { name: "import/requests", minutes: 9, run: largest_requests },
    Part { name: "rosters/searches", minutes: 30, run: searches },
    Part { name: "rosters/kills", minutes: 7, run: all_kills },
    Part { name: "hsm", minutes: 25, run: second_module },
    Part { name: "tools/standard", minutes: 20, run: |root| with_slow_cases(root, "packages::standard_tools") },
    Part { name: "tools/console", minutes: 7, run: |root| with_slow_cases(root, "console::users_of_two_tenants") },
    Part { name: "tools/sdks", minutes: 15, run: |root| with_slow_cases(root, "packages::every_sdk") },
    Part { name: "settlement", minutes: 40, run: settlement },
    Part { name: "geth", minutes: 14, run: geth },
    Part { name: "constant-time", minutes: 25, run: constant_time },
    Part { name: "mutants", minutes: 35, run: mutants },
    Part { name: "fuzz/1", minutes: 50, run: |root| fuzz_part(root, 0) },
    Part { name: "fuzz/2", minutes: 50, run: |root| fuzz_part(root, 1) },
    Part { name: "fuzz/3", minutes: 50, run: |root| fuzz_part(root, 2) },
    Part { name: "administration/commands", minutes: 25, run: administration },
    Part { name: "administration/restores", minutes: 20, run: restores },
    Part { name: "administration/disputes", minutes: 20, run: disputes },
    Part { name: "known-faults", minutes: 10, run: known_faults },
    Part { name: "payments", minutes: 18, run: payments },
    Part { name: "exchange/large", minutes: 12, run: |root| with_slow_cases(root, "settlement::books_of_an_exchange") },
    Part { name: "exchange/habits", minutes: 18, run: exchange_habits },
    Part { name: "exchange/known-faults", minutes: 12, run: exchange_known_faults },
    Part { name: "merchant/histories", minutes: 19, run: merchant_histories },
    Part { name: "merchant/known-faults", minutes: 10, run: merchant_known_faults },
    Part { name: "replicas/histories", minutes: 13, run: replica_histories },
    Part { name: "replicas/known-faults", minutes: 5, run: replica_known_faults },
    Part { name: "restrictive", minutes: 16, run: restrictive },
    Part { name: SYSTEMD, minutes: 15, run: systemd },
    Part { name: "reproducible", minutes: 150, run: reproducible },
    Part { name: "speed", minutes: 150, run: speed::run },
    Part { name: "bare", minutes: 75, run: bare },
];

/// Runs the long run or the part with this name, or all of them.
pub fn run(root: &Path, name: Option<&str>) -> anyhow::Result<()> {
    let is_selected = |part: &&Part| name.is_none_or(|name| Path::new(part.name).starts_with(name));
    let parts: Vec<_> = PARTS.iter().filter(is_selected).collect();
    let names: Vec<_> = PARTS.iter().map(|part| part.name).collect();
    ensure!(!parts.is_empty(), "there is no such long run. The runs and their parts are: {}", names.join(", "));
    execute(root, Command::new(root.join("xtask/scripts/setup")).arg("all"))?;
    let mut stages = Stages::default();
    for part in parts {
        stages.run(part.name, || (part.run)(root));
    }
    stages.finish(root, "long")
}

/// Runs the cluster tests whose names start with `prefix`, with a variable that enlarges them. It is an error if there
/// is no such test.
fn cluster_tests(root: &Path, prefix: &str, variable: &str, value: impl AsRef<OsStr>) -> anyhow::Result<()> {
    build::run(root, build::TESTS)?;
    let mut nextest = build::nextest(root)?;
    nextest.args(["--profile", "long", "--test", "e2e", "--filterset"]).arg(format!("test(/^{prefix}/)"));
    execute(root, nextest.env(variable, value))
}

/// Runs the tests of third-party clients, with alloy's `Web3Signer` added.
fn clients(root: &Path) -> anyhow::Result<()> {
    let target = target_dir(root).join("alloy");
    let mut build = Command::new("cargo");
    build.args(["build", "--locked", "--manifest-path", "tests/alloy-client/Cargo.toml", "--target-dir"]).arg(&target);
    run_step(root, "alloy", &mut build)?;
    cluster_tests(root, "third_party_clients::", "TALLY_ALLOY_CLIENT", target.join("debug/alloy-client"))
}

fn with_slow_cases(root: &Path, prefix: &str) -> anyhow::Result<()> {
    cluster_tests(root, prefix, "TALLY_LONG_RUN", "1")
}

/// Builds Bitcoin Core in a step of its own, so that the tests find it in the cache and its time is reported.
fn settlement(root: &Path) -> anyhow::Result<()> {
    let mut bitcoind = Command::new(root.join("xtask/scripts/bitcoind"));
    run_step(root, "bitcoind", bitcoind.env(cache::VARIABLE, cache::directory(root)))?;
    with_slow_cases(root, "settlement::payments_land_once")
}

fn geth(root: &Path) -> anyhow::Result<()> {
    let mut geth = Command::new(root.join("xtask/scripts/geth"));
    run_step(root, "geth", geth.env(cache::VARIABLE, cache::directory(root)))?;
    with_slow_cases(root, "settlement::exchange_works_on_geth")
}

fn storm(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "storm::", "TALLY_STORM_SECONDS", STORM_SECONDS)
}

fn administration(root: &Path) -> anyhow::Result<()> {
    let tests = "administration::(seeds|regressions|known_splits)::";
    cluster_tests(root, tests, "TALLY_ADMINISTRATION_SECONDS", ADMINISTRATION_SECONDS)
}

fn restores(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "administration::restores::", "TALLY_ADMINISTRATION_SECONDS", ADMINISTRATION_SECONDS)
}

fn disputes(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "administration::disputes::", "TALLY_ADMINISTRATION_SECONDS", ADMINISTRATION_SECONDS)
}

fn known_faults(root: &Path) -> anyhow::Result<()> {
    released::programs(root)?;
    cluster_tests(root, "administration::disputes::promises_hold", "TALLY_ADMINISTRATION_RELEASE", "1")
}

fn replica_histories(root: &Path) -> anyhow::Result<()> {
    /// How long new histories are started. One takes under two minutes.
    const SECONDS: &str = "600";
    cluster_tests(root, "replicas::histories::", "TALLY_REPLICAS_SECONDS", SECONDS)
}

fn replica_known_faults(root: &Path) -> anyhow::Result<()> {
    released::programs(root)?;
    cluster_tests(root, "replicas::histories::", "TALLY_REPLICAS_RELEASE", "1")
}

fn payments(root: &Path) -> anyhow::Result<()> {
    /// How long new histories are started. One takes about half a minute.
    const SECONDS: &str = "900";
    cluster_tests(root, "settlement::random_histories", "TALLY_PAYMENTS_SECONDS", SECONDS)
}

fn exchange_habits(root: &Path) -> anyhow::Result<()> {
    /// How long new histories are started. One takes about half a minute.
    const SECONDS: &str = "900";
    cluster_tests(root, "settlement::deposits_are_right", "TALLY_EXCHANGE_SECONDS", SECONDS)
}

fn exchange_known_faults(root: &Path) -> anyhow::Result<()> {
    released::programs(root)?;
    cluster_tests(root, "settlement::deposits_are_right", "TALLY_EXCHANGE_RELEASE", "1")
}

fn merchant_histories(root: &Path) -> anyhow::Result<()> {
    /// How long new histories are started. One takes about two minutes.
    const SECONDS: &str = "900";
    cluster_tests(root, "cards_shop::random_histories", "TALLY_MERCHANT_SECONDS", SECONDS)
}

fn merchant_known_faults(root: &Path) -> anyhow::Result<()> {
    released::programs(root)?;
    cluster_tests(root, "cards_shop::random_histories", "TALLY_MERCHANT_RELEASE", "1")
}

fn restrictive(root: &Path) -> anyhow::Result<()> {
    /// How long new families of bundles are generated. One takes about a second.
    const SECONDS: &str = "900";
    build::run(root, build::TESTS)?;
    let mut nextest = build::nextest(root)?;
    nextest.args([
        "--profile",
        "long",
        "--test",
        "it",
        "--filterset",
        "package(tally-policy) & test(/^restrictive::/)",
    ]);
    execute(root, nextest.env("TALLY_RESTRICTIVE_SECONDS", SECONDS))
}

fn import(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "cards_import::", "TALLY_IMPORT_LINES", IMPORT_LINES)
}

fn deny_list(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "console::admins_split_drafts", "TALLY_DENY_LIST_ADDRESSES", DENY_LIST_ADDRESSES)
}

fn largest_requests(root: &Path) -> anyhow::Result<()> {
    ["sweeps", "legacy", "batches"]
        .into_iter()
        .try_for_each(|variant| cluster_tests(root, "large_requests::", "TALLY_LARGEST_REQUESTS", variant))
}

fn procedures(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "install::pages::", "TALLY_FULL_PROCEDURES", "1")
}

fn year(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "year::", "TALLY_YEAR_DAYS", YEAR_DAYS)
}

fn retention(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "archiving::retention::", "TALLY_RETENTION_SECONDS", RETENTION_SECONDS)
}

fn steady(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "archiving::steady::", "TALLY_STEADY_DAYS", STEADY_DAYS)
}

fn all_kills(root: &Path) -> anyhow::Result<()> {
    cluster_tests(root, "new_shares::kills::", "TALLY_ALL_KILLS", "1")
}

fn second_module(root: &Path) -> anyhow::Result<()> {
    execute(root, Command::new("make").arg("test-hsm"))
}

fn fuzz_part(root: &Path, index: usize) -> anyhow::Result<()> {
    let targets: Vec<_> = fuzz::target_names(root)?.into_iter().skip(index).step_by(FUZZ_PARTS).collect();
    fuzz::run(root, &targets, FUZZ_TIME_PER_TARGET)
}

fn reproducible(root: &Path) -> anyhow::Result<()> {
    run_step(root, "two builds", Command::new("python3").arg(root.join("deploy/reproduce.py")))
}

fn systemd(root: &Path) -> anyhow::Result<()> {
    build::run(root, build::TESTS)?;
    let mut script = Command::new("python3");
    script.args(["-B", "clients/test/install_systemd.py"]).arg(target_dir(root).join("debug"));
    execute(root, &mut script)
}

fn bare(root: &Path) -> anyhow::Result<()> {
    execute(root, &mut Command::new(root.join("xtask/scripts/bare")))
}

fn mutants(root: &Path) -> anyhow::Result<()> {
    let mut script = Command::new(root.join("xtask/scripts/mutants"));
    run_step(root, "mutants", script.arg(Tool::MUTANTS.install(root)?))
}

/// Selects the shipped programs too, so that the libraries get their features, but builds only the check. Line tables
/// are the one difference from the release profile.
fn constant_time(root: &Path) -> anyhow::Result<()> {
    let mut build = Command::new("cargo");
    build.args(["build", "--locked", "--release", "--bin", "constant-time"]);
    for package in ["tally-constant-time", "tallyd", "hsmd", "tally-helper", "tally", "tally-collect", "tally-recover"]
    {
        build.args(["--package", package]);
    }
    run_step(root, "release build", build.env("CARGO_PROFILE_RELEASE_DEBUG", "line-tables-only"))?;
    run_step(root, "constant time", &mut Command::new(target_dir(root).join("release/constant-time")))
}

fn searches(root: &Path) -> anyhow::Result<()> {
    for (name, tests) in [("rosters", &["claims", "roster_change::"][..]), ("attempts", &["attempts"])] {
        let mut search = Command::new("cargo");
        search.args(["test", "--locked", "--config", "profile.dev.package.tally-signer.opt-level=3", "--workspace"]);
        search.arg("--test").args(tests).args(["--", "--nocapture"]);
        run_step(root, name, search.env("TALLY_SEARCH_ALL", "1"))?;
    }
    Ok(())
}
