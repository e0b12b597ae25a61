//! Obtains the private halves of recovery keys, either from HSMs or from custodians' recovery shares. Shares are read
//! from files or typed at the terminal.

use anyhow::{Context as _, bail, ensure};
use std::fs::OpenOptions;
use std::io::{IsTerminal as _, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tally_backup_dir::BackupDir;
use tally_backup_format::{Decryptor, RECOVERY_SHARE_FILE_MAX_BYTES, RecoveryError, RecoveryKey, RecoveryShare};
use tally_domain::{Digest, NodeName, SecretBytes};
use tally_hsm_adapter::{OfflineHsm, read_pin_file};
use zeroize::Zeroizing;

/// Erases the screen and its scrollback, so that the next custodian does not see a recovery share.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J\x1b[3J";

/// The options that locate the private halves of recovery keys.
#[derive(Debug, clap::Args)]
pub struct Custody {
    /// A file with a custodian's recovery share. Repeat it for each custodian.
    ///
    /// The command prompts at the terminal for any missing shares.
    #[arg(long, alias = "part", value_name = "FILE")]
    recovery_share: Vec<PathBuf>,
    #[command(flatten)]
    hsms: HsmArgs,
    /// The recovery key's public file. Defaults to the copy next to the backups.
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Vec<PathBuf>,
}

/// The HSMs that hold recovery keys.
#[derive(Debug, clap::Args)]
pub struct HsmArgs {
    /// The path of the HSM's PKCS#11 library. The library inherits this command's environment.
    #[arg(long, value_name = "FILE", requires_all = ["hsm_label", "pin_file"])]
    module: Vec<PathBuf>,
    /// The label of the PKCS#11 token.
    #[arg(long, alias = "token", value_name = "LABEL", requires = "module")]
    hsm_label: Vec<String>,
    /// A file with the HSM's user PIN, with mode 0400 or 0600. The PIN is tried only once.
    #[arg(long, value_name = "FILE", requires = "module")]
    pin_file: Vec<PathBuf>,
}

impl HsmArgs {
    /// Logs in to each HSM.
    pub fn connect(&self) -> anyhow::Result<Vec<Rc<OfflineHsm>>> {
        let same_count = self.module.len() == self.hsm_label.len() && self.hsm_label.len() == self.pin_file.len();
        ensure!(same_count, "specify --module, --hsm-label and --pin-file once for each HSM");
        let each = self.module.iter().zip(&self.hsm_label).zip(&self.pin_file);
        each.map(|((module, label), pin)| Ok(Rc::new(OfflineHsm::connect(module, label, read_pin_file(pin)?)?)))
            .collect()
    }
}

pub struct HsmRecoveryKey(pub Rc<OfflineHsm>, pub RecoveryKey);

impl Decryptor for HsmRecoveryKey {
    fn id(&self) -> Digest {
        self.1.id()
    }

    fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, RecoveryError> {
        self.0.decrypt(self.1.modulus(), ciphertext).map_err(|error| RecoveryError::Hsm { detail: error.to_string() })
    }
}

impl Custody {
    /// Loads the public file of the recovery key with this ID, from `--recovery-key` or else from the backup directory.
    pub fn key(&self, id: Digest, backup_dir: &BackupDir) -> anyhow::Result<RecoveryKey> {
        let given =
            self.recovery_key.iter().map(|file| tally_backup_dir::read_key(file)).collect::<Result<Vec<_>, _>>()?;
        let key = given.into_iter().find(|key| key.id() == id).map_or_else(|| backup_dir.recovery_key(id), Ok);
        let key = key.with_context(|| format!("specify the public file of recovery key {id} with --recovery-key"))?;
        ensure!(key.id() == id, RecoveryError::OtherKey { needed: id, given: key.id() });
        Ok(key)
    }

    /// Chooses the one of an archive's recipients that the options identify, or the only one.
    pub fn choose_key(&self, recipients: &[&RecoveryKey]) -> anyhow::Result<RecoveryKey> {
        for file in &self.recovery_key {
            let given = tally_backup_dir::read_key(file)?;
            if recipients.iter().any(|key| key.id() == given.id()) {
                return Ok(given);
            }
        }
        for file in &self.recovery_share {
            let share = read_recovery_share(file)?;
            if let Some(key) = recipients.iter().copied().find(|key| share.belongs_to(key.id())) {
                return Ok(key.clone());
            }
        }
        match *recipients {
            [] => bail!("the archive has no intact file in its directory `keys`"),
            [only] if self.recovery_key.is_empty() => Ok(only.clone()),
            _ => bail!(
                "specify one of this archive's recovery keys with --recovery-key or --recovery-share. Their IDs are {}",
                recipients.iter().map(|key| key.id().to_string()).collect::<Vec<_>>().join(", ")
            ),
        }
    }

    /// Returns the private half of one node's recovery key.
    pub fn unlock_key(&self, node: &NodeName, key: &RecoveryKey) -> anyhow::Result<Box<dyn Decryptor>> {
        self.unlock_keys(&[(node.clone(), key.clone())])?.pop().context("no recovery key was unlocked")
    }

    /// Returns the private halves of several nodes' keys, in order. Each recovery share identifies the key that it
    /// belongs to.
    pub fn unlock_keys(&self, keys: &[(NodeName, RecoveryKey)]) -> anyhow::Result<Vec<Box<dyn Decryptor>>> {
        let mut shares_by_key: Vec<Vec<RecoveryShare>> = keys.iter().map(|_| Vec::new()).collect();
        for file in &self.recovery_share {
            let share = read_recovery_share(file)?;
            // A recovery share that matches no key is checked against the first key, which produces the error.
            let key_index = keys.iter().position(|(_, key)| share.belongs_to(key.id())).unwrap_or(0);
            let ((_, key), recovery_shares) = keys
                .get(key_index)
                .zip(shares_by_key.get_mut(key_index))
                .context("there is no recovery key to unlock")?;
            key.check_recovery_share(&share, recovery_shares).with_context(|| file.display().to_string())?;
            recovery_shares.push(share);
        }
        let offline_hsms = self.hsms.connect()?;
        let each = keys.iter().zip(shares_by_key).map(|((node, key), recovery_shares)| {
            unlock(node, key, recovery_shares, &offline_hsms)
                .with_context(|| format!("recovery key {} for {node}", key.id()))
        });
        each.collect()
    }
}

fn unlock(
    node: &NodeName,
    key: &RecoveryKey,
    mut recovery_shares: Vec<RecoveryShare>,
    hsms: &[Rc<OfflineHsm>],
) -> anyhow::Result<Box<dyn Decryptor>> {
    for hsm in hsms {
        if hsm.has_key(key.modulus())? {
            return Ok(Box::new(HsmRecoveryKey(hsm.clone(), key.clone())));
        }
    }
    let Some(shares_needed) = key.shares_needed() else {
        bail!("the key is not in any of the specified HSMs: specify its HSM with --module, --hsm-label and --pin-file");
    };
    while recovery_shares.len() < shares_needed.into() && std::io::stdin().is_terminal() {
        let prompt = format!("Custodian {} of {shares_needed} for {node}", recovery_shares.len() + 1);
        let Some(share) = prompt_for_share(&prompt, key, &recovery_shares)? else { break };
        recovery_shares.push(share);
    }
    Ok(Box::new(tally_backup_format::unlock(key, &recovery_shares)?))
}

pub fn read_recovery_share(file: &Path) -> anyhow::Result<RecoveryShare> {
    let looks_like_share =
        RecoveryShare::parse(file.as_os_str().as_encoded_bytes()).err() != Some(RecoveryError::NotARecoveryShare);
    ensure!(
        !looks_like_share || file.exists(),
        "specify a file name, never the recovery share itself; remove the share from the shell history"
    );
    let bytes = Zeroizing::new(tally_backup_dir::read(file, RECOVERY_SHARE_FILE_MAX_BYTES)?);
    RecoveryShare::parse(&bytes).with_context(|| file.display().to_string())
}

/// Prompts at the terminal until a valid recovery share is entered. Returns `None` after an empty line.
pub fn prompt_for_share(
    custodian: &str,
    key: &RecoveryKey,
    earlier_shares: &[RecoveryShare],
) -> anyhow::Result<Option<RecoveryShare>> {
    // Avoid standard input, whose buffer would retain the recovery share.
    let terminal = OpenOptions::new().read(true).write(true).open("/dev/tty");
    let mut terminal = terminal
        .context("no terminal is available for entering the recovery share: pass it in a file with --recovery-share")?;
    loop {
        write!(terminal, "{custodian}, type your recovery share on one line (or an empty line to cancel):\n> ")?;
        let mut buffer = Zeroizing::new(vec![0; RECOVERY_SHARE_FILE_MAX_BYTES]);
        let length = terminal.read(&mut buffer)?;
        let line = buffer.get(..length).unwrap_or_default().trim_ascii();
        match RecoveryShare::parse(line)
            .and_then(|share| key.check_recovery_share(&share, earlier_shares).map(|()| share))
        {
            Err(error) if !line.is_empty() => writeln!(terminal, "{error}")?,
            outcome => {
                write!(terminal, "{CLEAR_SCREEN}")?;
                return Ok(outcome.ok());
            }
        }
    }
}
