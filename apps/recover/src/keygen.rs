//! `keygen` and `check-share`: generate one node's recovery key (the key ceremony), and check a custodian's recovery
//! share.

use crate::custody::{HsmArgs, HsmRecoveryKey, prompt_for_share, read_recovery_share};
use crate::output::{CommandOutput, check_new, progress};
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_backup_dir::{read_key, write_new};
use tally_backup_format::{Decryptor, KeyBits, PrivateKey, RecoveryKey};
use tally_domain::NodeName;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_hsm_adapter::OfflineHsm;
use zeroize::Zeroizing;

/// `tally-recover keygen`
#[derive(Debug, clap::Args)]
pub struct Keygen {
    /// The node that the recovery key is for. Never use one recovery key for two nodes.
    #[arg(long)]
    node: NodeName,
    /// The path to write the recovery key's public file to.
    ///
    /// Pass this file to `tally node init --recovery-key`, or set `key` under `[recovery]` to it.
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
    /// Ask each custodian in turn to copy their recovery share to paper, and to type the copy back in.
    #[arg(long, requires = "threshold")]
    check_copies: bool,
    #[command(flatten)]
    hsms: HsmArgs,
    /// Generate a 2048-bit key for development. Production nodes refuse such a key.
    #[arg(long)]
    development: bool,
    /// The key is only for reading audit log archives, for example by an auditor. --node then names its holder.
    #[arg(long)]
    archive_only: bool,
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
        let node = &self.node;
        let id = key.id();
        let out = shell_quote(&self.out);
        let check_share = format!("tally-recover check-share --recovery-key {out}");
        let mut steps = Vec::new();
        if self.check_copies {
            let advice = || format!("recovery key {id} is complete, but not all copies are checked (`{check_share}`)");
            self.check_paper_copies(&key).with_context(advice)?;
        } else if self.threshold.is_some() {
            let action = "copy your recovery share and the key's ID to paper, and type the share back in";
            steps.push(NextStep::new(Actor::Custodians(node.clone()), action).command(check_share));
        }
        steps.push(self.setup_step());
        let text =
            format!("recovery key {id} of {node}: RSA-{}; {custody_note}; a test decryption succeeded", key.bits());
        let json = json!({
            "ok": true, "node": node, "recovery_key": id.to_string(), "bits": key.bits(), "needed": self.threshold,
        });
        Ok(CommandOutput { success: true, text, json }.next_steps(&steps))
    }

    /// An auditor's key must not become a node's `[recovery]` key, which also decrypts the backups of key shares.
    fn setup_step(&self) -> NextStep {
        if self.archive_only {
            let action = "give the key's public file to each operator, who adds it to `recipients` under [archive]";
            return NextStep::new(Actor::You, action);
        }
        let node = &self.node;
        let out = shell_quote(&self.out);
        let action = "set up the node with this key; for an existing node, set `key` under [recovery] instead";
        NextStep::new(Actor::Operator(node.clone()), action).command(format!(
            "tally node init NODE_DIR --cluster CLUSTER --tenant TENANT --name {node} --address HOST:PORT \
             --module MODULE --hsm-label LABEL --pin-file PIN_FILE --backup-dir BACKUP_DIR \
             --recovery-key {out} --recovery-key-id ID"
        ))
    }

    fn check_paper_copies(&self, key: &RecoveryKey) -> anyhow::Result<()> {
        let mut checked = Vec::new();
        for file in &self.recovery_share {
            let prompt = format!("Open {} in another terminal, and copy it to paper.\nFrom the paper", file.display());
            let share = prompt_for_share(&prompt, key, &checked)?.context("no recovery share was entered")?;
            checked.push(share);
        }
        Ok(())
    }

    fn split(&self, bits: KeyBits, needed: u8) -> anyhow::Result<RecoveryKey> {
        let count = u8::try_from(self.recovery_share.len()).unwrap_or(u8::MAX);
        let (key, recovery_shares) =
            tally_backup_format::split(&PrivateKey::generate(bits)?, needed, count, &mut rand::rng())?;
        for (share, file) in recovery_shares.iter().zip(&self.recovery_share) {
            let number = share.number();
            let node = &self.node;
            let id = key.id();
            let what = if self.archive_only { "audit log archives" } else { "its backups" };
            let title = format!(
                "# Recovery share {number} of {count} for {node}; any {needed} decrypt {what}.\n# Recovery key {id}\n"
            );
            write_new(file, &Zeroizing::new([title.as_bytes(), share.to_text()?.expose(), b"\n"].concat()))?;
        }
        let recovery_shares =
            self.recovery_share.iter().map(|file| read_recovery_share(file)).collect::<Result<Vec<_>, _>>()?;
        recovery_shares
            .windows(needed.into())
            .try_for_each(|subset| test_decryption(&key, &tally_backup_format::unlock(&key, subset)?))?;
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
