//! `tally-recover`: the recovery tool for an offline machine.
//!
//! Does: generates a node's recovery key, decrypts and checks backups, rehearses a recovery, and lets a new machine
//! decrypt a backup directory. As a last resort, it combines t shares into a key for another wallet. It also decrypts
//! archived audit logs, and splits or wraps an existing key for an import.
//!
//! Does not: open a socket, or need a node. It takes no secret as an argument and prints none.

mod add_recipient;
mod archive;
mod canary;
mod check;
mod custody;
mod drill;
mod ed25519;
mod export;
mod grant;
mod hsm_backups;
mod keygen;
mod output;
mod split;
mod verify;
mod wallet;
mod wrap;

use anyhow::Context as _;
use clap::{CommandFactory as _, Parser, Subcommand};
use output::CommandOutput;
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use tally_domain::UnixMillis;

/// Generate recovery keys, decrypt backups, and prepare keys for an import. Run this program on a machine with no
/// network and no swap.
#[derive(Debug, Parser)]
#[command(name = "tally-recover", version, arg_required_else_help = true)]
struct Args {
    /// Print the result as one JSON document.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Generate one node's recovery key, either split among custodians or stored in an HSM.
    Keygen(keygen::Keygen),
    /// Check one custodian's recovery share, such as a paper copy, without the other shares.
    #[command(alias = "check-part")]
    CheckShare(keygen::CheckShare),
    /// Decrypt and verify one backup file. The result begins with `yes` or `no`.
    Verify(verify::Verify),
    /// Rehearse a recovery from one node's backup directory, without contacting a node.
    ///
    /// The drill decrypts and checks every file. It also backs up temporary test keys (canaries), restores their shares
    /// and signs with them.
    Drill(drill::Drill),
    /// Create a grant: a file that lets one new machine decrypt a node's backups with `tallyd --restore`.
    Grant(grant::Grant),
    /// Reconstruct a private key from the backups of its shares, for use in another wallet.
    ///
    /// The command needs as many shares as the key's threshold. No policy applies to the exported key.
    Export(export::Export),
    /// Split the private key of another wallet into one encrypted share for each node, for `tally key import`.
    ///
    /// Old copies of the key stay valid. Unless the wallet's addresses must be kept, create a new key and send the funds
    /// to it instead.
    Split(split::Split),
    /// Wrap a signing key from a PEM or PKCS#12 file for one node's HSM, for `tally key import`.
    ///
    /// Old copies of the key stay valid, and the node's operator is trusted with it.
    Wrap(wrap::Wrap),
    /// Sign a message with an exported Ed25519 key.
    ///
    /// Wallets cannot import such a key, because it has no seed.
    Sign(ed25519::Sign),
    /// Decrypt archived audit logs into a folder for `tally audit verify`, without contacting a node.
    ///
    /// If a segment is missing or was changed, the command names it, exports the entries before it, and fails.
    Archive(archive::Archive),
    /// Let another recovery key decrypt the archived audit log of a former machine.
    ///
    /// The command needs the recovery shares or the HSM of one present recipient. It adds one file to the archive, and
    /// changes no other. A recipient cannot be removed.
    AddRecipient(add_recipient::AddRecipient),
    /// Write man pages to a directory.
    Man { dir: std::path::PathBuf },
}

fn main() -> ExitCode {
    let Args { json, command } = Args::parse();
    output::finish(run(command), json)
}

fn run(command: Command) -> anyhow::Result<CommandOutput> {
    // A core dump would hold keys, and a debugger run by the same user could read them (requirement S-3.1).
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).context("cannot disable core dumps")?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot prevent debuggers from attaching")?;
    match command {
        Command::Keygen(keygen) => keygen.run(),
        Command::CheckShare(check) => check.run(),
        Command::Verify(verify) => Ok(verify.run()),
        Command::Drill(drill) => drill.run(),
        Command::Grant(grant) => grant.run(),
        Command::Export(export) => export.run(),
        Command::Split(split) => split.run(),
        Command::Wrap(wrap) => wrap.run(),
        Command::Archive(archive) => archive.run(),
        Command::AddRecipient(add) => add.run(),
        Command::Sign(sign) => sign.run(),
        Command::Man { dir } => {
            let written = std::fs::create_dir_all(&dir).and_then(|()| clap_mangen::generate_to(Args::command(), &dir));
            written.with_context(|| format!("cannot write man pages to {}", dir.display()))?;
            Ok(CommandOutput {
                success: true,
                text: format!("the man pages are in {}", dir.display()),
                json: serde_json::json!({ "dir": dir }),
            })
        }
    }
}

fn now() -> UnixMillis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_names_are_aliases() {
        let parse = |line: &str| format!("{:?}", Args::try_parse_from(format!("x {line}").split(' ')).unwrap());
        for (released, current) in [
            ("check-part --recovery-key k --part a", "check-share --recovery-key k --recovery-share a"),
            (
                "keygen --node node-1 --out k --needed 2 --part a",
                "keygen --node node-1 --out k --threshold 2 --recovery-share a",
            ),
            (
                "drill d --part a --module m --token t --pin-file p",
                "drill d --recovery-share a --module m --hsm-label t --pin-file p",
            ),
        ] {
            assert_eq!(parse(released), parse(current));
        }
    }
}
