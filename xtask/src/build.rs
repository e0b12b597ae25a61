//! The one build that the gate and the groups share.
//!
//! Clippy is the compiler of the workspace's own crates. `cargo clippy` would produce no programs, and would process
//! every dependency a second time.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use cargo_metadata::Message;

use crate::cache;
use crate::command::execute;
use crate::tools::Tool;

/// Everything but the benchmarks. `--all-targets` would also compile libraries without tests as test programs.
pub const TESTS: &[&str] = &["--lib", "--bins", "--tests", "--examples"];

pub(crate) const BENCHMARKS: &[&str] = &["--bench", "*"];

fn with_test_compiler(root: &Path, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(root.join("xtask/scripts/with-test-compiler"));
    command.arg(program).env(cache::VARIABLE, cache::directory(root)).current_dir(root);
    command
}

/// A subcommand of cargo. It selects the whole workspace, because cargo would otherwise choose other features and
/// compile everything again.
pub(crate) fn cargo(root: &Path, subcommand: &str) -> Command {
    let mut cargo = with_test_compiler(root, "cargo");
    cargo.args([subcommand, "--locked", "--workspace"]);
    cargo
}

/// `cargo nextest run`, building as [`cargo`] does.
pub(crate) fn nextest(root: &Path) -> anyhow::Result<Command> {
    let mut nextest = with_test_compiler(root, Tool::NEXTEST.install(root)?);
    nextest.args(["nextest", "run", "--locked", "--workspace"]);
    Ok(nextest)
}

/// Builds these targets. A lint is only a warning here.
pub(crate) fn run(root: &Path, targets: &[&str]) -> anyhow::Result<()> {
    execute(root, cargo(root, "build").arg("--keep-going").args(targets))
}

/// Cargo's messages about the build. They include the files and warnings of crates that were compiled earlier.
pub(crate) fn messages(root: &Path, targets: &[&str]) -> anyhow::Result<Vec<Message>> {
    let output = cargo(root, "build").args(targets).arg("--message-format=json").output();
    let output = output.context("cannot start cargo")?;
    ensure!(output.status.success(), "the workspace does not build:\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(Message::parse_stream(output.stdout.as_slice()).collect::<Result<_, _>>()?)
}

/// Fails if clippy or rustc warns about one of these targets.
pub fn check_lints(root: &Path, targets: &[&str]) -> anyhow::Result<()> {
    execute(root, Command::new("clippy-driver").arg("--version"))
        .context("clippy is missing; to install it: rustup component add clippy")?;
    let mut warnings = BTreeSet::new();
    for message in messages(root, targets)? {
        if let Message::CompilerMessage(warning) = message {
            warnings.insert(warning.message.to_string());
        }
    }
    ensure!(warnings.is_empty(), "the build has warnings:\n{}", String::from_iter(warnings));
    Ok(())
}
