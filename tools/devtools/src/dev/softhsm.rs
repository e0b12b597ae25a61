//! Creates a software HSM (a PKCS#11 token of SoftHSM) for each node, in its own directory.

use anyhow::{Context as _, bail};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tally_cli_support::output::UsageError;
use zeroize::Zeroizing;

/// The advice when SoftHSM is not installed.
const MISSING: &str = "SoftHSM is missing: run `apt-get install softhsm2`";

/// Where distributions put the module.
const MODULES: [&str; 6] = [
    "/usr/lib/softhsm/libsofthsm2.so",
    "/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so",
    "/usr/lib64/softhsm/libsofthsm2.so",
    "/usr/lib64/pkcs11/libsofthsm2.so",
    "/usr/local/lib/softhsm/libsofthsm2.so",
];

const PIN_BYTES: usize = 16;

/// The PKCS#11 module.
pub fn module() -> anyhow::Result<PathBuf> {
    let found = MODULES.iter().map(PathBuf::from).find(|path| path.exists());
    found.ok_or_else(|| UsageError(MISSING.into()).into())
}

/// A newly initialized SoftHSM token.
pub struct SoftHsmToken {
    /// Its serial number, which the module chose.
    pub serial: String,
    /// Its user PIN.
    pub pin: Zeroizing<String>,
}

/// Returns a SoftHSM configuration that uses `tokens` as its storage directory.
pub fn configuration(tokens: &Path) -> String {
    format!(
        "directories.tokendir = {}\nobjectstore.backend = file\nlog.level = ERROR\nslots.removable = false\n",
        tokens.display()
    )
}

/// Initializes a SoftHSM token. The security officer PIN is discarded, because a development HSM is deleted and never
/// reset.
pub fn init_token(conf: &Path, label: &str) -> anyhow::Result<SoftHsmToken> {
    let so_pin = random_pin()?;
    let pin = random_pin()?;
    // The tool accepts PINs only as arguments, so other local users can see them while it runs.
    let pins = ["--so-pin", so_pin.as_str(), "--pin", pin.as_str()];
    run(conf, &[&["--init-token", "--free", "--label", label], pins.as_slice()].concat())?;
    let slots = run(conf, &["--show-slots"])?;
    let serial = find_serial(&String::from_utf8_lossy(&slots.stdout), label);
    Ok(SoftHsmToken { serial: serial.with_context(|| format!("softhsm2-util shows no token `{label}`"))?, pin })
}

fn random_pin() -> anyhow::Result<Zeroizing<String>> {
    let mut bytes = Zeroizing::new([0_u8; PIN_BYTES]);
    getrandom::fill(bytes.as_mut_slice()).context("cannot get random bytes from the operating system")?;
    Ok(Zeroizing::new(hex::encode(bytes.as_slice())))
}

fn run(conf: &Path, arguments: &[&str]) -> anyhow::Result<Output> {
    let output = Command::new("softhsm2-util").args(arguments).env("SOFTHSM2_CONF", conf).output();
    let output = output.map_err(|e| match e.kind() {
        std::io::ErrorKind::NotFound => anyhow::Error::from(UsageError(MISSING.into())),
        _ => anyhow::Error::from(e).context("cannot run softhsm2-util"),
    })?;
    if !output.status.success() {
        bail!("softhsm2-util failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(output)
}

/// Returns the serial number of the SoftHSM token with this label.
fn find_serial(slots: &str, label: &str) -> Option<String> {
    let mut serial = None;
    for line in slots.lines() {
        if line.starts_with("Slot ") {
            serial = None;
        }
        let Some((name, value)) = line.trim().split_once(':') else { continue };
        match name {
            "Serial number" => serial = Some(value.trim().to_owned()),
            "Label" if value.trim() == label => return serial.filter(|s| !s.is_empty()),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn softhsm_serial_is_looked_up_by_token_label() {
        let slot = |label: &str, serial: &str| {
            format!(
                "Slot 1\n    Slot info:\n        Description: SoftHSM slot ID 0x1\n    Token info:\n        \
                 Serial number:    {serial}\n        Initialized:      yes\n        Label:            {label}   \n"
            )
        };
        let slots = format!("Available slots:\n{}{}{}", slot("a", "01"), slot("b", "02"), slot("", ""));
        assert_eq!(find_serial(&slots, "b").as_deref(), Some("02"));
        assert_eq!(find_serial(&slots, "c"), None);
        assert_eq!(find_serial(&slots, ""), None);
    }
}
