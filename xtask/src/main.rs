//! `cargo xtask`: see the library.
#![expect(clippy::print_stderr, clippy::print_stdout, reason = "a tool for the terminal reports there")]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use xtask::compile_fail::{self, Errors};
use xtask::manual::{self, reference};
use xtask::{check, ci, codegen, fuzz, long, record, released, tidy};

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", about = "The project's gates")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write proto/src/generated from proto/tally
    Codegen {
        /// Write nothing; fail if the committed files differ
        #[arg(long)]
        check: bool,
    },
    /// Build the manual in target/manual/book, and check its links
    Manual,
    /// Write the generated pages of docs/reference
    Reference {
        /// Write nothing; fail if the committed pages differ
        #[arg(long)]
        check: bool,
        /// Use the programs in this folder instead of building them
        #[arg(long)]
        programs: Option<PathBuf>,
    },
    /// Check the rules of the house: layers, purity, sizes, habits
    Tidy,
    /// Run the gate: every check and test except the long runs
    Ci,
    /// Run format and tidy, and clippy and the tests of some crates, without clusters
    Check {
        /// The packages to check; by default those with uncommitted changes, or else those of the last commit
        packages: Vec<String>,
    },
    /// Run some tests, for example: cargo xtask test bans::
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
    /// Build the programs of the last release from the repository's history, unless they are there: tests run them beside today's
    Released,
    /// Make the commit that is checked out the last release: write what later commits are held against
    Record,
    /// Run what takes too long for every change: ten minutes of storm over real processes, a long import, stock clients, fuzzing
    Long {
        #[command(subcommand)]
        what: Option<Long>,
    },
}

#[derive(Subcommand)]
enum Long {
    /// The one whose turn it is: the number of commits says which
    Turn,
    /// A signer of alloy's own, built first
    Clients,
    /// Ten minutes of storm over real processes
    Storm,
    /// An import of a million lines
    Import,
    /// The whole search of roster changes, and every kill during each change of shares
    Rosters,
    /// The suite of the HSM adapter on Kryoptic too, as `make test-hsm`
    Hsm,
    /// The speed of the last release and of today, by turns
    Speed,
    /// Fuzz decoders, led by coverage
    Fuzz {
        /// Which; all of them, one after the other, if none is named
        target: Option<String>,
        /// How long for each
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
    let root = workspace_root()?;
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
        Command::CompileFail { record: true } => compile_fail::run(&root, Errors::Record),
        Command::CompileFail { record: false } => compile_fail::run(&root, Errors::Compare),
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
            Some(Long::Speed) => long::run(&root, Some(long::Long::Speed)),
            Some(Long::Fuzz { target, minutes }) => {
                fuzz::run(&root, target.as_deref(), Duration::from_secs(u64::from(*minutes) * 60))
            }
        },
    }
}

/// The directory above this crate's, whatever directory the command was given in.
fn workspace_root() -> anyhow::Result<PathBuf> {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    Ok(own.parent().context("the xtask crate has no parent directory")?.to_path_buf())
}
