//! `add-recipient`: encrypts the key of an archive to another recovery key, when no node is left to do that.

use crate::custody::Custody;
use crate::output::CommandOutput;
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::path::PathBuf;
use tally_archive_tools::offline::LockedArchive;
use tally_backup_format::KeyBits;
use tally_domain::next_step::{Actor, NextStep, shell_quote};

/// `tally-recover add-recipient`
#[derive(Debug, clap::Args)]
pub struct AddRecipient {
    /// One machine's subdirectory in an archive folder or a downloaded bucket.
    dir: PathBuf,
    /// The public file of the recovery key to add, as written by `tally-recover keygen`.
    #[arg(long, value_name = "FILE")]
    recipient: PathBuf,
    #[command(flatten)]
    custody: Custody,
}

impl AddRecipient {
    /// Writes the recipient's key file, and reads it back.
    pub fn run(&self) -> anyhow::Result<CommandOutput> {
        let recipient = tally_backup_dir::read_key(&self.recipient)?;
        let mut archives = LockedArchive::find(&self.dir)?;
        // Access cannot be revoked, so the command never extends it to an archive that the user may have overlooked.
        let only = archives.pop().filter(|_| archives.is_empty());
        let locked = only.with_context(|| {
            format!("{} has several archives: specify one subdirectory at a time", self.dir.display())
        })?;
        let key = self.custody.choose_key(&locked.recipients())?;
        ensure!(
            recipient.bits() >= key.bits().min(KeyBits::Production as usize),
            "{} has only {} bits, and would weaken the archive: generate a new key with `tally-recover keygen`",
            self.recipient.display(),
            recipient.bits()
        );
        let decryptor = self.custody.unlock_key(&locked.node, &key)?;
        locked.unlock(&*decryptor).context("cannot decrypt the archive's key file")?.add_recipient(&recipient)?;

        let id = recipient.id().to_string();
        let dir = shell_quote(&locked.dir);
        let test = format!("tally-recover archive {dir} --out NEW_DIR --recovery-key {}", shell_quote(&self.recipient));
        let output = CommandOutput {
            success: true,
            text: format!("recovery key {id} is a recipient of {dir}"),
            json: json!({ "ok": true, "node": locked.node, "recipient": id }),
        };
        Ok(output.next_steps(&[
            NextStep::new(Actor::You, "copy the new file in `keys` to the bucket and every other copy of this archive"),
            NextStep::new(Actor::You, "test the new key before you destroy the old recovery shares").command(test),
        ]))
    }
}
