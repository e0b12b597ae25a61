//! `tally backup` and `tally recovery`. Backups are decrypted only in `tally-recover`, so that their secrets never
//! enter this program.

mod prune;
mod status;

use anyhow::Context as _;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::programs;

const RECOVERY_SHARES_HELP: &str = "Pass each custodian's recovery share with `--recovery-share FILE`.\n\
    The command prompts at the terminal for any missing shares.\n\
    If the recovery key is in an HSM, pass `--module FILE --hsm-label LABEL --pin-file FILE` instead.\n\
    See `tally-recover help` for all options.";

/// `tally backup`
#[derive(Debug, clap::Subcommand)]
pub enum Backup {
    /// Decrypt and verify one backup file, without contacting a node.
    ///
    /// A key share is checked against its public share. The result begins with `yes` or `no`.
    #[command(override_usage = "tally backup verify FILE [--recovery-share FILE]...")]
    #[command(after_help = RECOVERY_SHARES_HELP)]
    Verify(Offline),
}

/// `tally recovery`
#[derive(Debug, clap::Subcommand)]
pub enum Recovery {
    /// Show the status of each node's backups.
    ///
    /// The status includes the age of the backups, the last recovery drill (see `tally recovery drill`), and old
    /// backups that can still be decrypted.
    ///
    /// Exits with code 1 if a problem needs attention, or else with code 5 if a node's status is unavailable.
    Status,
    /// Rehearse a recovery from one node's backup directory, without contacting a node.
    ///
    /// The drill decrypts and checks every file. It also backs up temporary test keys (canaries), restores their shares
    /// and signs with them.
    #[command(override_usage = "tally recovery drill BACKUP_DIR [--recovery-share FILE]... [--report FILE]")]
    #[command(after_help = RECOVERY_SHARES_HELP)]
    Drill(Offline),
    /// Destroy the old backups that one node's keys no longer need.
    Prune(prune::Prune),
}

/// A command of `tally-recover`.
#[derive(Debug, clap::Args)]
pub struct Offline {
    /// The path of `tally-recover`. This option must come before all other arguments.
    ///
    /// Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long, value_name = "PATH")]
    tally_recover: Option<PathBuf>,
    /// The arguments to pass to `tally-recover`.
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

impl Offline {
    /// Replaces this process with `tally-recover`, which thereby takes over the terminal and signals.
    fn run(self, command: &str, out: Printer) -> anyhow::Result<CommandOutput> {
        let program = programs::find("tally-recover", "--tally-recover", self.tally_recover.as_deref())?;
        let json = out.is_json().then_some("--json");
        let error = std::process::Command::new(&program).args(json).arg(command).args(self.arguments).exec();
        Err(error).with_context(|| format!("cannot run {}", program.display()))
    }
}

impl Backup {
    pub fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let Self::Verify(offline) = self;
        offline.run("verify", out)
    }
}

impl Recovery {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Status => Ok(status::run(&profile.client()?).await),
            Self::Drill(offline) => offline.run("drill", out),
            Self::Prune(prune) => prune.run(&profile.client()?).await,
        }
    }
}
