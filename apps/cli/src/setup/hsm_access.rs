//! Creates a new node's PIN file, from the terminal or together with a trial token.

use super::packaged;
use anyhow::{Context as _, ensure};
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::{Command, Stdio};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::UsageError;
use tally_devtools::dev::softhsm;
use zeroize::Zeroizing;

pub const PIN_FILE: &str = "pin";
pub const TRIAL_CONFIG: &str = "trial-hsm.conf";

/// Asks for the PIN, and writes it to a new file.
pub fn ask_for_pin(file: &Path) -> anyhow::Result<()> {
    let advice = || format!("put the HSM's PIN into {} with mode 0400, or pass --pin-file", file.display());
    ensure!(std::io::stdin().is_terminal(), UsageError(advice()));
    let mut ask = Command::new("systemd-ask-password");
    ask.args(["--timeout=0", "The HSM's user PIN:"]).stdin(Stdio::inherit());
    let answer = ask.output().with_context(advice)?;
    ensure!(answer.status.success(), "no PIN was entered: {}", advice());
    disk::create(file, Zeroizing::new(answer.stdout).as_slice(), Mode::Secret)
}

/// Creates a SoftHSM token and its PIN file for the node in `dir`, unless an earlier run has done so.
pub fn create_trial_token(dir: &Path, label: &str) -> anyhow::Result<()> {
    let config = dir.join(TRIAL_CONFIG);
    let pin_file = dir.join(PIN_FILE);
    if config.exists() && pin_file.exists() {
        return Ok(());
    }
    disk::must_be_new(&pin_file)?;

    // Each attempt has its own folder, because an interrupted one leaves a token whose PIN is lost.
    let parent = if packaged::is_node_dir(dir) { Path::new(packaged::DATA_DIR) } else { dir };
    let tokens = tempfile::Builder::new().prefix("tokens-").tempdir_in(std::path::absolute(parent)?)?.keep();
    disk::replace(&config, softhsm::configuration(&tokens))?;
    disk::create(&pin_file, softhsm::init_token(&config, label)?.pin.as_bytes(), Mode::Secret)
}
