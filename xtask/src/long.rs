//! The long runs: checks that take too long for every change. Continuous integration runs one of the shorter ones
//! after each `cargo xtask ci`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::ValueEnum as _;

use crate::ci::{cargo_with_lint_settings, run_step, target_dir};
use crate::tools::Tool;
use crate::{cache, fuzz, speed};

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

/// One of the long runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Long {
    /// Clients whose libraries take long to compile.
    Clients,
    /// Random faults in a cluster of real processes.
    Storm,
    /// A large file of cards, a large deny-list, and the largest Bitcoin sweeps and batches.
    Import,
    /// Coverage-guided fuzzing of every decoder.
    Fuzz,
    /// The exhaustive searches of roster changes and of a request's attempts, and the tests that kill a node at each
    /// point of a refresh, repair or reshare.
    Rosters,
    /// The suite of the HSM adapter on a second PKCS#11 module, which is built first.
    Hsm,
    /// 400 simulated days of payments, bundle renewals and certificate changes. Also the manual's installation and
    /// node replacement, in production mode and with real drills.
    Year,
    /// Continuous signing under a short retention, and the audit of that run.
    Retention,
    /// The search for branches and addresses that depend on secrets, with Valgrind on the release build.
    ConstantTime,
    /// Standard tools that are slow to install or to run, through the agent and the PKCS#11 module.
    Tools,
    /// Reconciliation against Bitcoin Core, which is built first, and the slow tests of sending and reconciling.
    Settlement,
    /// Mutation testing of the ECDSA engine.
    Mutants,
    /// Interleaved benchmarks of the last release and the current code.
    Speed,
}

/// How long each decoder is fuzzed in a run of all decoders, which then takes about a quarter of an hour.
const FUZZ_TIME_PER_TARGET: Duration = Duration::from_secs(15);

/// The runs that continuous integration rotates through. It has 90 minutes on 2 cores, and the gate takes about an hour
/// of them. These runs compile nothing more and take at most about ten minutes. The others need a build of their own or
/// take longer, so developers run them.
const ROTATION: [Long; 3] = [Long::Storm, Long::Year, Long::Retention];

/// Runs the next long run of the rotation. The number of commits selects it, so a commit gets the same verdict each
/// time.
pub fn next_in_turn(root: &Path) -> anyhow::Result<()> {
    let count = Command::new("git").args(["rev-list", "--count", "HEAD"]).current_dir(root).output();
    let count = count.context("cannot start git")?;
    ensure!(count.status.success(), "git does not count commits: {}", String::from_utf8_lossy(&count.stderr));
    let count: usize = String::from_utf8_lossy(&count.stdout).trim().parse().context("git gave no number")?;
    let turn = ROTATION.into_iter().nth(count % ROTATION.len()).context("there are no long runs")?;
    println!("\n==> long runs: the turn of {turn:?}, after {count} commits");
    run(root, Some(turn))
}

/// Runs the given long run, or all of them if `selected` is `None`.
pub fn run(root: &Path, selected: Option<Long>) -> anyhow::Result<()> {
    if !matches!(selected, Some(Long::ConstantTime | Long::Mutants | Long::Speed)) {
        // `--examples` selects the features of the tests, and `--lib` adds the PKCS#11 module.
        let build = ["build", "--locked", "--workspace", "--examples", "--bins", "--lib"];
        run_step(root, "programs", cargo_with_lint_settings().args(build))?;
    }
    Long::value_variants()
        .iter()
        .copied()
        .filter(|long_run| selected.is_none_or(|selected| selected == *long_run))
        .try_for_each(|long_run| match long_run {
            Long::Clients => clients(root),
            Long::Storm => storm(root),
            Long::Import => import(root),
            Long::Rosters => rosters(root),
            Long::Hsm => run_step(root, "second module", Command::new("make").arg("test-hsm")),
            Long::Year => year(root),
            Long::Retention => retention(root),
            Long::ConstantTime => constant_time(root),
            Long::Tools => tools(root),
            Long::Settlement => settlement(root),
            Long::Mutants => mutants(root),
            Long::Speed => speed::run(root),
            Long::Fuzz => fuzz::run(root, None, FUZZ_TIME_PER_TARGET),
        })
}

/// Builds the command for the end-to-end tests that match `filter`. It selects the whole workspace, so that cargo
/// unifies features as in `make test` and compiles nothing again.
fn end_to_end(root: &Path, filter: &str) -> Command {
    let mut test = cargo_with_lint_settings();
    test.args(["test", "--locked", "--workspace", "--test", "e2e", filter, "--", "--nocapture"]);
    test.env(cache::VARIABLE, cache::directory(root));
    test
}

/// Runs the tests of third-party clients, with alloy's `Web3Signer` added.
fn clients(root: &Path) -> anyhow::Result<()> {
    let target = target_dir(root).join("alloy");
    let mut build = Command::new("cargo");
    build.args(["build", "--locked", "--manifest-path", "tests/alloy-client/Cargo.toml", "--target-dir"]).arg(&target);
    run_step(root, "alloy", &mut build)?;
    let mut test = end_to_end(root, "third_party_clients::");
    run_step(root, "clients", test.env("TALLY_ALLOY_CLIENT", target.join("debug/alloy-client")))
}

fn tools(root: &Path) -> anyhow::Result<()> {
    run_step(root, "tools", end_to_end(root, "packages::standard_tools").env("TALLY_LONG_RUN", "1"))?;
    run_step(root, "console", end_to_end(root, "console::users_of_two_tenants").env("TALLY_LONG_RUN", "1"))?;
    run_step(root, "sdks", end_to_end(root, "packages::every_sdk").env("TALLY_LONG_RUN", "1"))
}

/// Builds Bitcoin Core in a step of its own, so that the tests find it in the cache and its time is reported.
fn settlement(root: &Path) -> anyhow::Result<()> {
    let mut bitcoind = Command::new(root.join("xtask/scripts/bitcoind"));
    run_step(root, "bitcoind", bitcoind.env(cache::VARIABLE, cache::directory(root)))?;
    run_step(root, "settlement", end_to_end(root, "settlement::").env("TALLY_LONG_RUN", "1"))
}

fn storm(root: &Path) -> anyhow::Result<()> {
    let mut storm = end_to_end(root, "storm::");
    run_step(root, "storm", storm.env("TALLY_STORM_SECONDS", STORM_SECONDS))
}

fn import(root: &Path) -> anyhow::Result<()> {
    let mut import = end_to_end(root, "cards_import::");
    run_step(root, "import", import.env("TALLY_IMPORT_LINES", IMPORT_LINES))?;
    let mut deny_list = end_to_end(root, "console::admins_split_drafts");
    run_step(root, "deny-list", deny_list.env("TALLY_DENY_LIST_ADDRESSES", DENY_LIST_ADDRESSES))?;
    ["sweeps", "legacy", "batches"].into_iter().try_for_each(|variant| {
        run_step(root, variant, end_to_end(root, "large_requests::").env("TALLY_LARGEST_REQUESTS", variant))
    })
}

fn year(root: &Path) -> anyhow::Result<()> {
    run_step(root, "procedures", end_to_end(root, "install::pages::").env("TALLY_FULL_PROCEDURES", "1"))?;
    run_step(root, "year", end_to_end(root, "year::").env("TALLY_YEAR_DAYS", YEAR_DAYS))
}

fn retention(root: &Path) -> anyhow::Result<()> {
    let mut test = end_to_end(root, "archiving::retention::");
    run_step(root, "retention", test.env("TALLY_RETENTION_SECONDS", RETENTION_SECONDS))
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
    for package in ["tally-constant-time", "tallyd", "hsmd", "tally", "tally-collect", "tally-recover"] {
        build.args(["--package", package]);
    }
    run_step(root, "release build", build.env("CARGO_PROFILE_RELEASE_DEBUG", "line-tables-only"))?;
    run_step(root, "constant time", &mut Command::new(target_dir(root).join("release/constant-time")))
}

fn rosters(root: &Path) -> anyhow::Result<()> {
    for (name, tests) in [("rosters", &["claims", "roster_change::"][..]), ("attempts", &["attempts"])] {
        let mut search = Command::new("cargo");
        search.args(["test", "--locked", "--config", "profile.dev.package.tally-signer.opt-level=3", "--workspace"]);
        search.arg("--test").args(tests).args(["--", "--nocapture"]);
        run_step(root, name, search.env("TALLY_SEARCH_ALL", "1"))?;
    }
    run_step(root, "new shares", end_to_end(root, "new_shares::").env("TALLY_ALL_KILLS", "1"))
}
