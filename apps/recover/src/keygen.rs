//! `keygen` and `check-share`: generate one node's recovery key (the key ceremony), and check a custodian's recovery
//! share.

use crate::custody::{HsmArgs, HsmRecoveryKey, prompt_for_share, read_recovery_share};
use crate::output::{CommandOutput, check_new, progress};
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_domain::NodeName;
use tally_hsm_adapter::OfflineHsm;
use tally_medium::{read_key, write_new};
use tally_recovery::{Decryptor, KeyBits, PrivateKey, RecoveryKey};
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
    #[arg(
        long,
        alias = "needed",
        value_name = "M",
        required_unless_present = "module",
        conflicts_with = "module",
        requires = "recovery_share"
    )]
    threshold: Option<u8>,
    /// The file to write a custodian's recovery share to. Repeat it for each custodian.
    #[arg(long, alias = "part", value_name = "FILE", conflicts_with = "module")]
    recovery_share: Vec<PathBuf>,
    #[command(flatten)]
    hsms: HsmArgs,
    /// Generate a 2048-bit key for development. Production nodes refuse such a key.
    #[arg(long)]
    development: bool,
}

impl Keygen {
    /// Runs the ceremony. The key's public file is written last, so that no node can use a key whose ceremony was
    /// interrupted.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let files: BTreeSet<_> = self.recovery_share.iter().chain([&self.out]).collect();
        ensure!(
            files.len() == self.recovery_share.len() + 1,
            "the same file is specified twice: use a different file for each --recovery-share and for --out"
        );
        files.into_iter().try_for_each(|file| check_new(file))?;
        let bits = if self.development { KeyBits::Development } else { KeyBits::Production };
        progress("generating the RSA key; this takes a few seconds, or minutes on an HSM");
        let (key, custody_note) = match self.threshold {
            Some(needed) => (
                self.split(bits, needed)?,
                format!("any {needed} of {} recovery shares unlock it", self.recovery_share.len()),
            ),
            None => (self.generate_in_hsm(bits)?, "the HSM holds its private key".into()),
        };
        write_new(&self.out, key.to_pem().as_bytes())?;
        ensure!(
            read_key(&self.out)? == key,
            "{} differs from the data that was written: check the storage device",
            self.out.display()
        );
        let (node, id, out) = (&self.node, key.id(), self.out.display());
        let text = format!(
            "recovery key {id} of {node}: RSA-{}; {custody_note}; a test decryption succeeded\n\
             Give {out} to {node} as `key` under [recovery], and check that `tally recovery status` shows this id.",
            key.bits()
        );
        let json = json!({
            "ok": true, "node": node, "recovery_key": id.to_string(), "bits": key.bits(), "needed": self.threshold,
        });
        Ok(CommandOutput { success: true, text, json })
    }

    fn split(&self, bits: KeyBits, needed: u8) -> anyhow::Result<RecoveryKey> {
        let count = u8::try_from(self.recovery_share.len()).unwrap_or(u8::MAX);
        let (key, recovery_shares) =
            tally_recovery::split(&PrivateKey::generate(bits)?, needed, count, &mut rand::rng())?;
        for (share, file) in recovery_shares.iter().zip(&self.recovery_share) {
            let (number, node, id) = (share.number(), &self.node, key.id());
            let title = format!(
                "# Recovery share {number} of {count} for {node}; any {needed} decrypt its backups.\n# Recovery key {id}\n"
            );
            write_new(file, &Zeroizing::new([title.as_bytes(), share.to_text()?.expose(), b"\n"].concat()))?;
        }
        let recovery_shares =
            self.recovery_share.iter().map(|file| read_recovery_share(file)).collect::<Result<Vec<_>, _>>()?;
        recovery_shares
            .windows(needed.into())
            .try_for_each(|subset| test_decryption(&key, &tally_recovery::unlock(&key, subset)?))?;
        Ok(key)
    }

    fn generate_in_hsm(&self, bits: KeyBits) -> anyhow::Result<RecoveryKey> {
        let Ok([hsm]) = <[_; 1]>::try_from(self.hsms.connect()?) else { bail!("specify exactly one HSM") };
        let key = RecoveryKey::from_components(&hsm.generate(bits as u64)?, &OfflineHsm::EXPONENT)?;
        test_decryption(&key, &HsmRecoveryKey(hsm, key.clone())).context("the HSM must support RSA-OAEP with SHA-1")?;
        Ok(key)
    }
}

fn test_decryption(key: &RecoveryKey, decryptor: &dyn Decryptor) -> anyhow::Result<()> {
    let sample: [u8; 32] = rand::random();
    ensure!(
        decryptor.decrypt(&key.encrypt(&sample)?)?.expose() == sample,
        "the new recovery key failed a test decryption"
    );
    Ok(())
}

/// `tally-recover check-share`
#[derive(Debug, clap::Args)]
pub struct CheckShare {
    /// The recovery key's public file, as written by `tally-recover keygen`.
    #[arg(long, value_name = "FILE")]
    recovery_key: PathBuf,
    /// A file with the recovery share. By default, the command prompts for the share at the terminal.
    #[arg(long, alias = "part", value_name = "FILE")]
    recovery_share: Option<PathBuf>,
}

impl CheckShare {
    /// Checks the recovery share.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let key = read_key(&self.recovery_key)?;
        let share = match &self.recovery_share {
            Some(file) => read_recovery_share(file)?,
            None => prompt_for_share("Custodian", &key, &[])?.context("no recovery share was entered")?,
        };
        key.check_recovery_share(&share, &[])?;
        let text = format!("yes: this is recovery share {} of recovery key {}", share.number(), key.id());
        Ok(CommandOutput {
            success: true,
            text,
            json: json!({ "ok": true, "part": share.number(), "recovery_key": key.id().to_string() }),
        })
    }
}
