//! `keygen` and `check-part`: the ceremony for one node's recovery key.

use crate::custody::{InToken, Tokens, ask, read_part};
use crate::output::{Answer, check_new, progress};
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_domain::NodeName;
use tally_hsm_adapter::OfflineToken;
use tally_medium::{read_key, write_new};
use tally_recovery::{KeyBits, Opener, PrivateKey, RecoveryKey};
use zeroize::Zeroizing;

/// `tally-recover keygen`
#[derive(Debug, clap::Args)]
pub struct Keygen {
    /// The node that the recovery key is for. Never use one recovery key for two nodes.
    #[arg(long)]
    node: NodeName,
    /// The path to write the recovery key's public file to.
    ///
    /// Set `key` under `[recovery]` in the node's configuration to this file.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The number of custodians needed to decrypt backups.
    #[arg(long, value_name = "M", required_unless_present = "module", conflicts_with = "module", requires = "part")]
    needed: Option<u8>,
    /// The file to write a custodian's recovery share to. Repeat it for each custodian.
    #[arg(long, value_name = "FILE", conflicts_with = "module")]
    part: Vec<PathBuf>,
    #[command(flatten)]
    tokens: Tokens,
    /// Generate a 2048-bit key for development. Production nodes refuse such a key.
    #[arg(long)]
    development: bool,
}

impl Keygen {
    /// Runs the ceremony. The key's file is written last, so that no node can use a key whose ceremony was interrupted.
    pub fn run(&self) -> anyhow::Result<Answer> {
        let files: BTreeSet<_> = self.part.iter().chain([&self.out]).collect();
        ensure!(
            files.len() == self.part.len() + 1,
            "the same file is specified twice: use a different file for each --part and for --out"
        );
        files.into_iter().try_for_each(|file| check_new(file))?;
        let bits = if self.development { KeyBits::Development } else { KeyBits::Production };
        progress("generating the RSA key; this takes a few seconds, or minutes on an HSM");
        let (key, kept) = match self.needed {
            Some(needed) => (self.split(bits, needed)?, format!("any {needed} of {} recovery shares unlock it", self.part.len())),
            None => (self.in_token(bits)?, "the HSM holds its private key".into()),
        };
        write_new(&self.out, key.to_pem().as_bytes())?;
        ensure!(read_key(&self.out)? == key, "{} differs from the data that was written: check the storage device", self.out.display());
        let (node, id, out) = (&self.node, key.id(), self.out.display());
        let text = format!(
            "recovery key {id} of {node}: RSA-{}; {kept}; a test decryption succeeded\n\
             Give {out} to {node} as `key` under [recovery], and check that `tally recovery status` shows this id.",
            key.bits()
        );
        let json = json!({ "ok": true, "node": node, "recovery_key": id.to_string(), "bits": key.bits(), "needed": self.needed });
        Ok(Answer { good: true, text, json })
    }

    fn split(&self, bits: KeyBits, needed: u8) -> anyhow::Result<RecoveryKey> {
        let count = u8::try_from(self.part.len()).unwrap_or(u8::MAX);
        let (key, parts) = tally_recovery::split(&PrivateKey::generate(bits)?, needed, count, &mut rand::rng())?;
        for (part, file) in parts.iter().zip(&self.part) {
            let (number, node, id) = (part.number(), &self.node, key.id());
            let title =
                format!("# Recovery share {number} of {count} for {node}; any {needed} decrypt its backups.\n# Recovery key {id}\n");
            write_new(file, &Zeroizing::new([title.as_bytes(), part.to_text()?.expose(), b"\n"].concat()))?;
        }
        let parts = self.part.iter().map(|file| read_part(file)).collect::<Result<Vec<_>, _>>()?;
        parts.windows(needed.into()).try_for_each(|some| try_out(&key, &tally_recovery::unlock(&key, some)?))?;
        Ok(key)
    }

    fn in_token(&self, bits: KeyBits) -> anyhow::Result<RecoveryKey> {
        let Ok([token]) = <[_; 1]>::try_from(self.tokens.connect()?) else { bail!("specify exactly one HSM") };
        let key = RecoveryKey::from_numbers(&token.generate(bits as u64)?, &OfflineToken::EXPONENT)?;
        try_out(&key, &InToken(token, key.clone())).context("the HSM must support RSA-OAEP with SHA-1")?;
        Ok(key)
    }
}

fn try_out(key: &RecoveryKey, opener: &dyn Opener) -> anyhow::Result<()> {
    let sample: [u8; 32] = rand::random();
    ensure!(
        opener.decrypt(&key.encrypt(&sample)?)?.expose() == sample,
        "the new recovery key failed a test decryption"
    );
    Ok(())
}

/// `tally-recover check-part`
#[derive(Debug, clap::Args)]
pub struct CheckPart {
    /// The recovery key's public file, as written by `tally-recover keygen`.
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// A file with the recovery share. By default, the command prompts for the share at the terminal.
    #[arg(long, value_name = "FILE")]
    part: Option<PathBuf>,
}

impl CheckPart {
    /// Checks the recovery share.
    pub fn run(&self) -> anyhow::Result<Answer> {
        let key = read_key(&self.recovery_key)?;
        let part = match &self.part {
            Some(file) => read_part(file)?,
            None => ask("Custodian", &key, &[])?.context("no recovery share was entered")?,
        };
        key.check_part(&part, &[])?;
        let text = format!("yes: this is recovery share {} of recovery key {}", part.number(), key.id());
        Ok(Answer {
            good: true,
            text,
            json: json!({ "ok": true, "part": part.number(), "recovery_key": key.id().to_string() }),
        })
    }
}
