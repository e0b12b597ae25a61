//! `cargo xtask ci`, called the gate because every change must pass it. It runs all checks and tests except the long
//! runs, and reports the time that each stage took.
//!
//! A failed stage does not stop the stages that can run without it, so one run reports all failures.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use crate::compile_fail::{self, ErrorMode};
use crate::tools::Tool;
use crate::{cache, codegen, manual, released, tidy};

/// The test that installs the Python and npm packages of other tests. It runs before them, so that no test waits for a
/// download.
const INSTALL_PACKAGES: &str = "test(=harness::stock::packages_of_other_languages_install)";

/// The environment variable that names another compiler for the workspace's own crates. `xtask/scripts/coverage` sets
/// it.
const COMPILER_VARIABLE: &str = "TALLY_COMPILER";

/// `--all-targets` selects the same features as the tests do, so nothing is built twice. It also leaves the programs
/// where the end-to-end tests look for them.
pub(crate) const BUILD_ALL: [&str; 5] = ["build", "--locked", "--workspace", "--all-targets", "--keep-going"];

/// Cargo with clippy as the compiler of the workspace's own crates, and warnings as errors. `cargo clippy` sets the
/// same two variables, but produces no binaries, so running it separately would process every dependency a second time.
pub(crate) fn cargo_with_lint_settings() -> Command {
    let mut cargo = Command::new("cargo");
    apply_lint_settings(&mut cargo);
    cargo
}

fn apply_lint_settings(command: &mut Command) {
    // The script runs clippy, and lightly optimises the workspace's libraries.
    let script = tally_checkout::path("xtask/scripts/bin/rustc-for-tests");
    let compiler = std::env::var_os(COMPILER_VARIABLE).map_or(script, PathBuf::from);
    command.env("RUSTC_WORKSPACE_WRAPPER", compiler).env("CLIPPY_ARGS", "-Dwarnings");
}

/// `cargo nextest run`, building as [`cargo_with_lint_settings`] does.
pub(crate) fn nextest(root: &Path) -> anyhow::Result<Command> {
    let mut nextest = Command::new(Tool::NEXTEST.install(root)?);
    apply_lint_settings(&mut nextest);
    nextest.args(["nextest", "run", "--locked"]).env(cache::VARIABLE, cache::directory(root));
    Ok(nextest)
}

/// The stages that have run, with their times and failures.
#[derive(Default)]
pub(crate) struct Stages(Vec<Stage>);

struct Stage {
    name: &'static str,
    time: Duration,
    failure: Option<anyhow::Error>,
}

impl Stages {
    /// Runs one stage and returns whether it passed.
    pub(crate) fn run(&mut self, name: &'static str, work: impl FnOnce() -> anyhow::Result<()>) -> bool {
        println!("\n==> {name}");
        let start = Instant::now();
        let failure = work().err();
        let passed = failure.is_none();
        self.0.push(Stage { name, time: start.elapsed(), failure });
        passed
    }

    /// Checks the formatting and the rules of `tidy`.
    pub(crate) fn check_style(&mut self, root: &Path) {
        self.run("format", || execute(root, Command::new("cargo").args(["fmt", "--all", "--", "--check"])));
        self.run("tidy", || tidy::run(root));
    }

    /// Prints the time of each stage. The error lists every stage that failed.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        println!("\n==> summary");
        let mut failures = Vec::new();
        for Stage { name, time, failure } in &self.0 {
            println!("{:>7.1} s  {:<6}  {name}", time.as_secs_f64(), if failure.is_some() { "FAILED" } else { "ok" });
            failures.extend(failure.iter().map(|error| format!("{name} FAILED: {error:#}")));
        }
        println!("{:>7.1} s  in total", self.0.iter().map(|stage| stage.time).sum::<Duration>().as_secs_f64());
        ensure!(failures.is_empty(), "\n{}", failures.join("\n"));
        Ok(())
    }
}

/// Runs the whole gate.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let mut stages = Stages::default();
    stages.check_style(root);
    stages.run("generated code", || codegen::check(root));
    if stages.run("build, with clippy", || execute(root, cargo_with_lint_settings().args(BUILD_ALL))) {
        stages.run("programs that must not compile", || compile_fail::run(root, ErrorMode::Compare));
        stages.run("doctests", || {
            execute(root, cargo_with_lint_settings().args(["test", "--locked", "--workspace", "--doc"]))
        });
        stages.run("manual", || manual::check(root));
        stages.run("licences, bans and sources", || deny(root, &["licenses", "bans", "sources"]));
        stages.run("programs of the last release", || released::programs(root).map(drop));
        stages.run("update the build cache", || cache::save(root));
        let tests = |filter: &str| execute(root, nextest(root)?.args(["--workspace", "--filterset", filter]));
        stages.run("Python and npm packages", || tests(INSTALL_PACKAGES));
        stages.run("tests", || tests(&format!("not {INSTALL_PACKAGES}")));
    }
    stages.finish()
}

/// Runs the tests that nextest selects with these arguments, after building what they need.
pub fn test(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    execute(root, cargo_with_lint_settings().args(BUILD_ALL))?;
    released::programs(root)?;
    execute(root, nextest(root)?.arg("--workspace").args(arguments))
}

/// Checks the dependencies against the RustSec advisory database, which it downloads. This is not part of the gate,
/// because the gate must work offline and give the same verdict for the same commit.
pub fn advisories(root: &Path) -> anyhow::Result<()> {
    deny(root, &["advisories"]).context("a dependency has an advisory, or the advisory database cannot be reached")
}

fn deny(root: &Path, checks: &[&str]) -> anyhow::Result<()> {
    let mut deny = Command::new(Tool::DENY.install(root)?);
    execute(root, deny.args(["--locked", "--log-level", "error", "check", "--hide-inclusion-graph"]).args(checks))
}

pub(crate) fn target_dir(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Runs a command under a headline, and prints its time.
pub(crate) fn run_step(root: &Path, headline: &str, command: &mut Command) -> anyhow::Result<()> {
    println!("\n==> {headline}");
    let start = Instant::now();
    execute(root, command).with_context(|| format!("\n==> {headline} FAILED after {:.1?}", start.elapsed()))?;
    println!("==> {headline}: {:.1?}", start.elapsed());
    Ok(())
}

/// Runs a command in `root`. The error shows the command line.
pub(crate) fn execute(root: &Path, command: &mut Command) -> anyhow::Result<()> {
    let status =
        command.current_dir(root).status().with_context(|| format!("cannot start: {}", command_line(command)))?;
    if !status.success() {
        bail!("the command was: {}", command_line(command));
    }
    Ok(())
}

fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
