//! `tally reserves`: proves control of addresses to an auditor, and verifies such a proof.

mod journal;
mod prove;
mod range;

use anyhow::{Context as _, ensure};
use serde_json::json;
use std::path::PathBuf;
use tally_chain_tools::reserves::{FILE_MAX_BYTES, ProofFile};
use tally_chains::reserves::{Chain, Challenge};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, field};
use tally_cli_support::profile::ProfileArg;

/// The warning about the limits of a valid proof.
const NOT_SHOWN: [&str; 4] = [
    "the balances of the addresses: look them up at a node that you trust",
    "debts to customers or others, or that the funds were not borrowed or pledged",
    "that nobody else has the keys, or that the signer is the party that gave you this file",
    "control at any time after the signatures were made",
];

/// `tally reserves ...`
#[derive(Debug, clap::Subcommand)]
pub enum Reserves {
    /// Sign an auditor's challenge with one address or a range of addresses, and write a proof file.
    ///
    /// Each address takes one request, which a rule for `prove_reserves` must permit. If the command is interrupted or
    /// waits for approvals, run it again to continue.
    Prove(prove::Prove),
    /// Verify a proof file offline, and list its addresses. Needs no profile.
    Verify(Verify),
}

/// `tally reserves verify`
#[derive(Debug, clap::Args)]
pub struct Verify {
    /// The proof file. Use `-` for standard input.
    file: PathBuf,
    /// The challenge that you gave. Take it from your own records, and not from the file.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    challenge: String,
    /// The block hash that you gave, if any.
    #[arg(long, value_name = "HASH")]
    block: Option<String>,
    /// The network that you asked for, such as eip155:1, bitcoin or solana.
    #[arg(long, value_parser = range::network)]
    network: Option<Chain>,
}

impl Reserves {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Prove(prove) => prove.run(&profile.client()?, out).await,
            Self::Verify(verify) => verify.run(),
        }
    }
}

impl Verify {
    fn run(self) -> anyhow::Result<CommandOutput> {
        let bytes = input::read_limited(&self.file, FILE_MAX_BYTES as u64)?;
        let file = ProofFile::read(&bytes).with_context(|| self.file.display().to_string())?;
        let signed = file.challenge();
        ensure!(self.network.is_none_or(|asked| asked == signed.chain()), "the file is for {}", signed.chain());
        let asked = Challenge::new(signed.chain(), &self.challenge, self.block.as_deref().or(signed.block()));
        let asked = asked.map_err(|e| UsageError(e.to_string()))?;
        ensure!(asked.text() == signed.text(), "the file answers another challenge: {}", signed.text());
        ensure!(asked == *signed, "the file names another block: {}", signed.block().unwrap_or("none"));
        let addresses: Vec<_> = file.addresses().collect();
        let unchecked = |is_given, option| {
            if is_given { String::new() } else { format!(" (chosen by the signer; you gave no {option})") }
        };
        let mut lines = vec![
            "VALID: the key of each address below has signed your challenge".to_owned(),
            field("network", format!("{}{}", signed.chain(), unchecked(self.network.is_some(), "--network"))),
            field("challenge", signed.text()),
        ];
        let unchecked = unchecked(self.block.is_some(), "--block");
        lines.extend(signed.block().map(|block| field("block", format!("{block}{unchecked}"))));
        lines.push(field("addresses", addresses.len()));
        lines.extend(addresses.iter().map(|address| format!("    {address}")));
        lines.push("A proof of reserves is not an audit. It does not show:".into());
        lines.extend(NOT_SHOWN.map(|caveat| format!("  - {caveat}")));
        let json = json!({
            "valid": true, "chain": signed.chain().caip2(), "challenge": signed.text(), "block": signed.block(),
            "addresses": addresses, "not_shown": NOT_SHOWN,
        });
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}
