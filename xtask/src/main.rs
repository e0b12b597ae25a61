//! `cargo xtask`: see the library.
#![expect(clippy::print_stderr, clippy::print_stdout, reason = "a tool for the terminal reports there")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use xtask::compile_fail::{self, ErrorMode};
use xtask::manual::{self, reference};
use xtask::{check, ci, codegen, fuzz, gate, long, record, released, tidy};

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
    /// Run the checks and the fast tier of tests, as `make test` does
    Gate,
    /// Run one group of tests, as `make test GROUP=name` does
    Group {
        /// A group of tests/groups.toml
        name: String,
    },
    /// Run the gate and all groups, as `make test-full` does
    Full,
    /// Run the groups and long runs that continuous integration has time for after the gate
    Ci {
        /// The time that the gate has taken
        #[arg(long, default_value_t = 0)]
        used_seconds: u32,
        /// Only print the order of the parts, and which of them fit by their recorded times
        #[arg(long)]
        dry_run: bool,
    },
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
    /// Record a commit as the last release, for the compatibility tests of later commits, and start the next version
    Record {
        /// The release's commit or tag
        commit: String,
    },
    /// Run the tests that are too slow for every change, such as fault injection and fuzzing; all of them by default
    Long {
        /// A long run or a part of one, such as `storm` or `import/cards`
        name: Option<String>,
    },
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
        Command::Gate => gate::fast(&root),
        Command::Group { name } => gate::group(&root, name),
        Command::Full => gate::full(&root),
        Command::Ci { used_seconds, dry_run } => {
            let used = Duration::from_secs(u64::from(*used_seconds));
            if *dry_run { ci::dry_run(&root, used) } else { ci::run(&root, used) }
        }
        Command::Check { packages } => check::run(&root, packages),
        Command::Test { arguments } => gate::selected(&root, arguments),
        Command::CompileFail { record: true } => compile_fail::run(&root, ErrorMode::Record),
        Command::CompileFail { record: false } => compile_fail::run(&root, ErrorMode::Compare),
        Command::Advisories => gate::advisories(&root),
        Command::Released => {
            println!("{}", released::programs(&root)?.display());
            Ok(())
        }
        Command::Record { commit } => record::run(&root, commit),
        Command::Long { name } => long::run(&root, name.as_deref()),
        Command::Fuzz { target, minutes } => {
            let targets = target.clone().map_or_else(|| fuzz::target_names(&root), |target| Ok(vec![target]))?;
            fuzz::run(&root, &targets, Duration::from_mins(u64::from(*minutes)))
        }
    }
}
