//! Every gate in order, with the time each one took. The first failure stops and says what to run again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use crate::{fuzz, released, speed, suite};

/// Pinned, so that every machine gives the same verdict on the same commit.
const CARGO_DENY: &str = "0.20.2";

/// One gate: its headline and the arguments of `cargo`.
type Gate = (&'static str, &'static [&'static str]);

/// Cheapest first. The dependencies on other people's code come before anything is linked.
const BEFORE_DENY: [Gate; 3] = [
    ("format", &["fmt", "--all", "--", "--check"]),
    ("generated code", &["xtask", "codegen", "--check"]),
    ("tidy", &["xtask", "tidy"]),
];

/// `--all-targets` compiles with the very features that the tests will want, so nothing is built twice, and it leaves the
/// binaries where the end-to-end tests look for them.
const AFTER_DENY: Gate = ("build, with clippy", &["build", "--locked", "--workspace", "--all-targets"]);

/// Cargo with clippy as the compiler of the workspace's own crates, and warnings as errors. `cargo clippy` starts the same
/// program with the same two variables, but only to check: it would read every dependency a second time, which is a
/// sixth of the whole gate.
pub(crate) fn linting_cargo() -> Command {
    let mut cargo = Command::new("cargo");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env("CLIPPY_ARGS", "-Dwarnings");
    cargo
}

/// Runs all gates.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let start = Instant::now();
    for (headline, arguments) in BEFORE_DENY {
        gate(root, headline, Command::new("cargo").args(arguments))?;
    }
    let deny = cargo_deny(root)?;
    let checks = ["check", "--hide-inclusion-graph", "licenses", "bans", "sources"];
    gate(root, "licences, bans, sources", Command::new(deny).args(["--locked", "--log-level", "error"]).args(checks))?;
    let (headline, arguments) = AFTER_DENY;
    gate(root, headline, linting_cargo().args(arguments))?;
    released::programs(root)?;
    println!("\n==> tests");
    let tests = Instant::now();
    suite::run(root)?;
    println!("==> tests: {:.1?}", tests.elapsed());
    // The tour is also a test: it ends with an error when a step does not show what it promises.
    gate(root, "demo", Command::new(target_dir(root).join("debug/tally")).arg("demo"))?;
    gate(
        root,
        "demo on PostgreSQL",
        Command::new(target_dir(root).join("debug/tally")).args(["demo", "--store", "postgres"]),
    )?;
    println!("\n==> all gates passed in {:.0?}", start.elapsed());
    Ok(())
}

/// How long the long storm lasts.
const STORM_SECONDS: &str = "600";

/// Lines of the long import.
const IMPORT_LINES: &str = "1000000";

/// What takes longer than anyone wants to wait for at each change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Long {
    /// Clients whose libraries take long to compile.
    Clients,
    /// Faults over real processes.
    Storm,
    /// A large file of cards.
    Import,
    /// Every decoder, led by coverage.
    Fuzz,
    /// The whole search for changes of the roster that break a limit, and every kill during each change of shares.
    Rosters,
    /// The suite of the HSM adapter on a second PKCS#11 module, which is built first.
    Hsm,
    /// The speed of the last release and of today, by turns.
    Speed,
}

/// How long each decoder is fuzzed when it is the turn of all: some ten minutes in all.
const FUZZ_OF_ONE: Duration = Duration::from_secs(15);

/// Those that take turns, in their order. [`Long::Speed`] has none: it gives no verdict, and its two optimised builds would
/// not fit into the 90 minutes of continuous integration on 2 cores.
const LONG: [Long; 6] = [Long::Clients, Long::Storm, Long::Import, Long::Fuzz, Long::Rosters, Long::Hsm];

/// Runs the one whose turn it is. The number of commits says which, so that a commit gets the same verdict each time.
pub fn long_by_turns(root: &Path) -> anyhow::Result<()> {
    let count = Command::new("git").args(["rev-list", "--count", "HEAD"]).current_dir(root).output();
    let count = count.context("cannot start git")?;
    ensure!(count.status.success(), "git does not count commits: {}", String::from_utf8_lossy(&count.stderr));
    let count: usize = String::from_utf8_lossy(&count.stdout).trim().parse().context("git gave no number")?;
    let turn = LONG.into_iter().nth(count % LONG.len()).context("there are no long runs")?;
    println!("\n==> long runs: the turn of {turn:?}, after {count} commits");
    long(root, Some(turn))
}

/// Runs one of them, or all.
pub fn long(root: &Path, part: Option<Long>) -> anyhow::Result<()> {
    if part != Some(Long::Speed) {
        let build = ["build", "--locked", "--workspace", "--examples", "--bins"];
        gate(root, "programs", linting_cargo().args(build))?;
    }
    LONG.into_iter().chain([Long::Speed]).filter(|one| part.is_none_or(|part| part == *one)).try_for_each(|one| {
        match one {
            Long::Clients => clients(root),
            Long::Storm => storm(root),
            Long::Import => import(root),
            Long::Rosters => rosters(root),
            Long::Hsm => gate(root, "second module", Command::new("make").arg("test-hsm")),
            Long::Speed => speed::run(root),
            Long::Fuzz => fuzz::run(root, None, FUZZ_OF_ONE),
        }
    })
}

/// Names the whole workspace, so that cargo joins features as in `make test` and compiles nothing again.
fn end_to_end(filter: &str) -> Command {
    let mut test = linting_cargo();
    test.args(["test", "--locked", "--workspace", "--test", "e2e", filter, "--", "--nocapture"]);
    test
}

/// alloy's own `Web3Signer` pays beside the stock clients of every day.
fn clients(root: &Path) -> anyhow::Result<()> {
    let target = target_dir(root).join("alloy");
    let mut build = Command::new("cargo");
    build.args(["build", "--locked", "--manifest-path", "tools/alloy-client/Cargo.toml", "--target-dir"]).arg(&target);
    gate(root, "alloy", &mut build)?;
    let mut test = end_to_end("stock_clients::");
    gate(root, "clients", test.env("TALLY_ALLOY_CLIENT", target.join("debug/alloy-client")))
}

fn storm(root: &Path) -> anyhow::Result<()> {
    let mut storm = end_to_end("storm::");
    gate(root, "storm", storm.env("TALLY_STORM_SECONDS", STORM_SECONDS))
}

fn import(root: &Path) -> anyhow::Result<()> {
    let mut import = end_to_end("cards_import::");
    gate(root, "import", import.env("TALLY_IMPORT_LINES", IMPORT_LINES))
}

fn rosters(root: &Path) -> anyhow::Result<()> {
    let mut search = Command::new("cargo");
    search.args(["test", "--locked", "--config", "profile.dev.package.tally-signer.opt-level=3", "--workspace"]);
    search.args(["--test", "claims", "roster_change::", "--", "--nocapture"]);
    gate(root, "rosters", search.env("TALLY_SEARCH_ALL", "1"))?;
    gate(root, "new shares", end_to_end("new_shares::").env("TALLY_ALL_KILLS", "1"))
}

pub(crate) fn target_dir(root: &Path) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}

pub(crate) fn gate(root: &Path, headline: &str, command: &mut Command) -> anyhow::Result<()> {
    println!("\n==> {headline}");
    let start = Instant::now();
    let status = command.current_dir(root).status().with_context(|| format!("cannot start: {}", shown(command)))?;
    if !status.success() {
        bail!("\n==> {headline} FAILED after {:.1?}; to run it again: {}", start.elapsed(), shown(command));
    }
    println!("==> {headline}: {:.1?}", start.elapsed());
    Ok(())
}

fn shown(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// The pinned cargo-deny inside the target directory, installed there unless it is there already.
fn cargo_deny(root: &Path) -> anyhow::Result<PathBuf> {
    let metadata = cargo_metadata::MetadataCommand::new().current_dir(root).no_deps().exec()?;
    let home = metadata.target_directory.join("tools").join(format!("cargo-deny-{CARGO_DENY}")).into_std_path_buf();
    let program = home.join("bin/cargo-deny");
    if !program.is_file() {
        let spec = format!("cargo-deny@{CARGO_DENY}");
        let mut install = Command::new("cargo");
        install.args(["install", "--quiet", "--locked", "--no-default-features", &spec, "--no-track", "--root"]);
        // It runs for a second: what counts is how fast it compiles.
        install.arg(&home).env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
        install.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16");
        gate(root, "install cargo-deny", &mut install)?;
        ensure!(program.is_file(), "cargo install left no {}", program.display());
    }
    Ok(program)
}
