//! The constant-time check: `cargo xtask long constant-time`.
//!
//! The program starts itself under Valgrind's Memcheck. There it marks all randomness and all shares as undefined
//! memory, and runs the threshold protocols. Memcheck reports every branch and every memory address that depends on a
//! secret. `allowed.txt` lists the source lines whose reports are harmless, each with its reason. Any other report
//! fails the check.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

mod controls;
mod keys;
mod memcheck;
mod network;
mod reports;
mod signing;

use anyhow::{Context as _, ensure};
use memcheck::SecretTape;
use reports::{Allowed, Report};
use std::process::{Command, Stdio};
use tally_domain::Scheme;

const ALLOWED: &str = "tests/constant-time/allowed.txt";

/// The argument of the process that runs under Valgrind.
const TRACED: &str = "--traced";

fn main() -> anyhow::Result<()> {
    if std::env::args().any(|argument| argument == TRACED) { run_protocols() } else { check() }
}

fn run_protocols() -> anyhow::Result<()> {
    let tape = &mut SecretTape::new();
    controls::leak(tape)?;
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot] {
        println!("{scheme}: key generation");
        let key = keys::generate(scheme, tape)?;
        println!("{scheme}: resharing");
        let key = keys::reshare(&key, tape)?;
        println!("{scheme}: signing");
        signing::sign(&key, tape)?;
    }
    Ok(())
}

fn check() -> anyhow::Result<()> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=memcheck", "--quiet", "--leak-check=no", "--error-limit=no", "--default-suppressions=no"]);
    // An empty prefix makes Valgrind print whole paths.
    valgrind.args(["--num-callers=60", "--fullpath-after="]).arg(std::env::current_exe()?).arg(TRACED);
    let output = valgrind.stdout(Stdio::inherit()).output().context("cannot start valgrind: run `make setup`")?;
    let log = String::from_utf8_lossy(&output.stderr);
    let errors = Vec::from_iter(log.lines().filter(|line| !line.starts_with("==")));
    ensure!(output.status.success(), "the protocols failed under Valgrind ({}):\n{}", output.status, errors.join("\n"));

    let reports = Report::parse_all(&log);
    let list = std::fs::read_to_string(tally_checkout::path(ALLOWED)).context(ALLOWED)?;
    let allowed = Allowed::parse_all(&list)?;
    for entry in allowed.iter().filter(|entry| !reports.iter().any(|report| entry.covers(report))) {
        println!("note: this build does not need the entry `{entry}`");
    }
    let uncovered = reports.iter().filter(|report| !allowed.iter().any(|entry| entry.covers(report)));
    let (controls, leaks): (Vec<_>, Vec<_>) = uncovered.partition(|report| report.is_in(controls::FILE));
    for leak in &leaks {
        println!("\n{leak}");
    }
    ensure!(
        leaks.is_empty(),
        "{} reports are not allowed. Remove each dependency on a secret. If a value is public, or the outcome is the \
         same in all honest runs, add the line to {ALLOWED} with the reason.",
        leaks.len()
    );
    for headline in [reports::BRANCH, reports::ADDRESS] {
        let is_reported = controls.iter().any(|report| report.headline.starts_with(headline));
        ensure!(is_reported, "the check is broken: a deliberate leak did not cause the report `{headline}`");
    }
    println!("Both deliberate leaks were found. All {} other reports are allowed.", reports.len() - controls.len());
    Ok(())
}
