//! The recovery key and backup directory of a development node. Both are outside the node's directory, and outlive it.

use super::files::{self, Mode};
use std::path::Path;
use tally_backup_format::{KeyBits, PrivateKey};
use tally_cli_support::disk::make_dir;

/// Creates `backups/NODE`, and a 2048-bit (development only) recovery key in `custodians/NODE` that any two of three
/// recovery shares unlock.
pub fn prepare(cluster: &Path, node: &str) -> anyhow::Result<()> {
    let custodians = cluster.join("custodians").join(node);
    make_dir(&custodians)?;
    make_dir(&cluster.join("backups").join(node))?;
    let (key, shares) =
        tally_backup_format::split(&PrivateKey::generate(KeyBits::Development)?, 2, 3, &mut rand::rng())?;
    for share in shares {
        let file = custodians.join(format!("part-{}.txt", share.number()));
        tally_cli_support::disk::create(&file, share.to_text()?.expose(), Mode::Secret)?;
    }
    files::write(&custodians.join("recovery-key.pem"), &key.to_pem(), Mode::Public)
}
