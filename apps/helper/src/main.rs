//! The program that a node starts.

use anyhow::Context as _;
use std::io::Write as _;
use tally_channel::process::{Role, VERSION};

fn main() -> anyhow::Result<()> {
    let argument = std::env::args_os().nth(1).unwrap_or_default();
    if argument == "--version" {
        return Ok(writeln!(std::io::stdout(), "tally-helper {VERSION}")?);
    }
    let role = argument.to_str().and_then(Role::parse).context("tallyd starts this program; see tally-helper(1)")?;
    tally_helper::process::run(|process| tally_helper::register(role, process))
}
