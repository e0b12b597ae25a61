//! `tally keyfile`: the private keys that sign clients' intents, approvers' approvals and admins' bundles.

use crate::disk::{self, Mode};
use crate::output::{CommandOutput, UsageError, field};
use anyhow::Context as _;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_domain::dsse::SigningKey;
use tally_domain::next_step::{Actor, NextStep};
use zeroize::Zeroizing;

/// `tally keyfile ...`
#[derive(Debug, clap::Subcommand)]
pub enum Keyfile {
    /// Generate a key pair.
    ///
    /// The private key is written to FILE with mode 0400, and the public key to FILE.pub. Existing files are never
    /// overwritten.
    New {
        /// The file to write the private key to.
        file: PathBuf,
        /// The signature scheme of the key.
        #[arg(long, value_enum, default_value_t = Scheme::Ed25519)]
        scheme: Scheme,
    },
    /// Print the public key of a private key file.
    Show {
        /// The private key file.
        file: PathBuf,
    },
}

/// The signature schemes for intents, approvals and bundles.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Scheme {
    /// Ed25519.
    Ed25519,
    /// ECDSA on P-256.
    P256,
}

impl Keyfile {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::New { file, scheme } => {
                let public_file = disk::with_suffix(&file, ".pub");
                disk::must_be_new(&file).and_then(|()| disk::must_be_new(&public_file))?;
                let public = create(&file, scheme)?.verifying_key().to_string();
                disk::create(&public_file, format!("{public}\n"), Mode::Public)?;
                let lines = [
                    format!("created the private key {}", file.display()),
                    field("public key", &public),
                    format!("Share only {}.", public_file.display()),
                ];
                let json = json!({ "file": file, "public_file": public_file, "public_key": public });
                let action = "confirm the public key with its owner, and add it to the policy bundle (an admin's key \
                     with `tally policy enrol --admin`)";
                Ok(CommandOutput::success(lines.join("\n"), json).next_steps([NextStep::new(Actor::Admin, action)]))
            }
            Self::Show { file } => {
                let public = read(&file)?.verifying_key().to_string();
                Ok(CommandOutput::success(&public, json!({ "file": file, "public_key": public })))
            }
        }
    }
}

/// Returns whether the path has the `.pub` extension of a public key file.
pub fn is_public(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("pub"))
}

/// Reads a private key.
pub fn read(path: &Path) -> Result<SigningKey, UsageError> {
    // An Ed25519 public key would also parse as a private key.
    if is_public(path) {
        return Err(UsageError(format!("{} is a public key; pass the file without `.pub`", path.display())));
    }
    tally_client::signing_key(path).map_err(|e| UsageError(e.to_string()))
}

/// Generates a key and writes it to a new file.
pub fn create(path: &Path, scheme: Scheme) -> anyhow::Result<SigningKey> {
    let mut secret = Zeroizing::new([0; 32]);
    let mut digits = Zeroizing::new([0; 64]);
    getrandom::fill(secret.as_mut_slice()).context("cannot get random bytes from the operating system")?;
    hex::encode_to_slice(secret.as_slice(), digits.as_mut_slice())?;
    let kind = match scheme {
        Scheme::Ed25519 => "ed25519:",
        Scheme::P256 => "p256:",
    };
    let line = Zeroizing::new([kind.as_bytes(), digits.as_slice(), b"\n"].concat());
    // About one in 2^32 random values exceeds the order of P-256, and is not a valid private key.
    let key = SigningKey::from_line(&line)
        .context("no key was created because the random number is out of range; run the command again")?;
    disk::create(path, line.as_slice(), Mode::Secret)?;
    Ok(key)
}
