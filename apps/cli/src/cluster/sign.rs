//! `tally cluster sign`: the admins sign the bundle in a cluster file, one after the other.

use super::file::ClusterFile;
use crate::cert::holder::ENROLMENT_FILE;
use crate::enrolment::Card;
use anyhow::Context as _;
use std::path::PathBuf;
use tally_cli_support::output::CommandOutput;
use tally_cli_support::{clock, disk};

/// `tally cluster sign`
#[derive(Debug, clap::Args)]
pub struct Sign {
    /// The cluster file. The signature is added in place.
    file: PathBuf,
    /// The admin's directory, from `tally admin init`.
    dir: PathBuf,
    /// Check and show the file, without signing it.
    #[arg(long)]
    dry_run: bool,
}

impl Sign {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let mut file = ClusterFile::read(&self.file)?;
        let key = tally_client::signing_key(&self.dir.join(crate::setup::ADMIN_KEY))?;
        let card = Card::read(&self.dir.join(ENROLMENT_FILE))?;
        let client = card.client.context("the directory is not an admin's")?.entry;

        anyhow::ensure!(card.cluster == file.bundle.header().cluster, "the file is not for `{}`", card.cluster);
        file.check_admin(client.id.as_str(), &key.verifying_key())?;
        file.check_client(&client)?;
        file.bundle.check_time(clock::now())?;

        if !self.dry_run {
            file.signed.sign(&key);
            disk::replace(&self.file, file.text()?)?;
        }
        file.report(&self.file)
    }
}
