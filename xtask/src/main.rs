//! `cargo xtask`: see the library.
#![expect(clippy::print_stderr, clippy::print_stdout, reason = "a tool for the terminal reports there")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use xtask::compile_fail::{self, ErrorMode};
use xtask::manual::{self, reference};
use xtask::{check, ci, codegen, fuzz, long, record, released, tidy};

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", about = "Run the project's checks and generators")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generate proto/src/generated from proto/tally
    Codegen {
        /// Fail if the committed files are out of date, without writing anything
        #[arg(long)]
        check: bool,
    },
    /// Build the manual in target/manual/book, and check its links
    Manual,
    /// Write the generated pages of docs/reference
    Reference {
        /// Fail if the committed pages are out of date, without writing anything
        #[arg(long)]
        check: bool,
        /// Use the programs in this directory instead of building them
        #[arg(long)]
        programs: Option<PathBuf>,
    },
    /// Check the repository's rules on crate layering, purity, sizes and coding conventions
    Tidy,
    /// Run every check and test except the long runs
    Ci,
    /// Check formatting and tidy rules, then run clippy and the tests of selected crates, without cluster tests
    Check {
        /// The packages to check. Defaults to those with uncommitted changes, or else those changed by the last commit
        packages: Vec<String>,
    },
    /// Run selected tests, for example: cargo xtask test bans::
    Test {
        /// Arguments for `cargo nextest run`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Check that the programs in each crate's tests/ui fail to compile, with the expected errors
    CompileFail {
        /// Write the errors to the .stderr files instead of comparing them
        #[arg(long)]
        record: bool,
    },
    /// Check the dependencies against the RustSec advisory database
    Advisories,
    /// Build the last release's programs from the Git history for compatibility tests, unless they are already built
    Released,
    /// Record the current commit as the last release, which later commits are checked against for compatibility
    Record,
    /// Run the tests that are too slow for every change, such as fault injection and fuzzing; all of them by default
    Long {
        #[command(subcommand)]
        what: Option<Long>,
    },
}

#[derive(Subcommand)]
enum Long {
    /// Run storm, year or retention, chosen in rotation by the number of commits
    Turn,
    /// Test with third-party clients, including alloy's `Web3Signer`, which is built first
    Clients,
    /// Inject faults into a cluster of real processes for ten minutes
    Storm,
    /// Import a card file with a million lines
    Import,
    /// Run the exhaustive search of roster changes, and kill a node at each point of a refresh, repair or reshare
    Rosters,
    /// Run the HSM adapter's tests on Kryoptic (a second software HSM) too, as `make test-hsm` does
    Hsm,
    /// Run a cluster through 400 simulated days, and follow the installation and node replacement pages in full
    Year,
    /// Sign for some minutes under a short retention, check that disk use levels off, and audit the run
    Retention,
    /// Check with Valgrind that the release build of the threshold protocols runs in constant time
    ConstantTime,
    /// Run cosign, sops, jarsigner, Java and schemathesis against the packaged agent and PKCS#11 module
    Tools,
    /// Reconcile against Bitcoin Core, which is built first, and run the slow tests of sending and reconciling
    Settlement,
    /// Check that the tests of the ECDSA engine notice changes to its code, with cargo-mutants
    Mutants,
    /// Compare the speed of the last release and the current code in interleaved runs
    Speed,
    /// Run coverage-guided fuzzing on the decoders
    Fuzz {
        /// The fuzz target. By default, all targets run one after another
        target: Option<String>,
        /// The time to fuzz each target, in minutes
        #[arg(long, default_value_t = 10)]
        minutes: u32,
    },
}

fn main() -> ExitCode {
    match run(&Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: &Command) -> anyhow::Result<()> {
    let root = tally_checkout::root();
    match command {
        Command::Codegen { check: true } => codegen::check(&root),
        Command::Codegen { check: false } => codegen::write(&root),
        Command::Manual => manual::build(&root),
        Command::Reference { check, programs } => {
            let programs = programs.clone().map_or_else(|| reference::build_programs(&root), Ok)?;
            if *check { reference::check(&root, &programs) } else { reference::write(&root, &programs) }
        }
        Command::Tidy => tidy::run(&root),
        Command::Ci => ci::run(&root),
        Command::Check { packages } => check::run(&root, packages),
        Command::Test { arguments } => ci::test(&root, arguments),
        Command::CompileFail { record: true } => compile_fail::run(&root, ErrorMode::Record),
        Command::CompileFail { record: false } => compile_fail::run(&root, ErrorMode::Compare),
        Command::Advisories => ci::advisories(&root),
        Command::Released => {
            println!("{}", released::programs(&root)?.display());
            Ok(())
        }
        Command::Record => record::run(&root),
        Command::Long { what } => match what {
            None => long::run(&root, None),
            Some(Long::Turn) => long::next_in_turn(&root),
            Some(Long::Clients) => long::run(&root, Some(long::Long::Clients)),
            Some(Long::Storm) => long::run(&root, Some(long::Long::Storm)),
            Some(Long::Import) => long::run(&root, Some(long::Long::Import)),
            Some(Long::Rosters) => long::run(&root, Some(long::Long::Rosters)),
            Some(Long::Hsm) => long::run(&root, Some(long::Long::Hsm)),
            Some(Long::Retention) => long::run(&root, Some(long::Long::Retention)),
            Some(Long::ConstantTime) => long::run(&root, Some(long::Long::ConstantTime)),
            Some(Long::Tools) => long::run(&root, Some(long::Long::Tools)),
            Some(Long::Settlement) => long::run(&root, Some(long::Long::Settlement)),
            Some(Long::Year) => long::run(&root, Some(long::Long::Year)),
            Some(Long::Mutants) => long::run(&root, Some(long::Long::Mutants)),
            Some(Long::Speed) => long::run(&root, Some(long::Long::Speed)),
            Some(Long::Fuzz { target, minutes }) => {
                fuzz::run(&root, target.as_deref(), Duration::from_secs(u64::from(*minutes) * 60))
            }
        },
    }
}
