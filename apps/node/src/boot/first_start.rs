//! Keeps a node from creating a new store by accident, for example while its data disk is not mounted.
//!
//! A node that starts with an empty store signs a first incarnation again, and its peers fence it for that. A store is
//! therefore created only in a data directory that contains the marker file. Enrolment writes the marker, and so does
//! `tallyd --new-store`. It is removed when the store is durable, so a first start can be repeated after a crash.

use super::startup_bundle;
use crate::config::Config;
use anyhow::{Context as _, ensure};
use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use tally_domain::dsse::VerifyingKey;
use tally_domain::next_step::tallyd_command;

const MARKER: &str = "first-start";

/// The size of a file in the data directory, or `None` if it does not exist.
fn size_of_file(config: &Config, name: &str) -> anyhow::Result<Option<u64>> {
    match config.data_dir.join(name).metadata() {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot access `data_dir` {}", config.data_dir.display())),
    }
}

/// An empty file does not count, because SQLite would initialise it as a new database.
fn has_store(config: &Config) -> anyhow::Result<bool> {
    Ok(size_of_file(config, "tally.db")?.is_some_and(|bytes| bytes > 0))
}

/// Fails unless the data directory contains a store, or a store may be created in it. Writes nothing.
pub fn check(config: &Config) -> anyhow::Result<()> {
    ensure!(
        has_store(config)? || size_of_file(config, MARKER)?.is_some(),
        "`data_dir` {} contains no store (tally.db), and {} does not start with an empty one: if it has run before, \
         its peers would fence it. Mount its data disk, or correct `data_dir`. If the node has never run, or its data \
         is lost for good (docs/runbooks/restore.md), first run: {}",
        config.data_dir.display(),
        config.name,
        tallyd_command(&config.file, "--new-store")
    );
    Ok(())
}

/// Lets the node create a store at its next start.
///
/// # Errors
/// When the data directory contains a store, or cannot be written.
pub fn allow_new_store(config: &Config) -> anyhow::Result<()> {
    let dir = &config.data_dir;
    ensure!(!has_store(config)?, "{} already contains a store, which is never replaced; start the node", dir.display());
    create_data_dir(config)?;
    let written = File::create(dir.join(MARKER)).and_then(|_| File::open(dir)?.sync_all());
    written.with_context(|| format!("cannot write in `data_dir` {}", dir.display()))
}

/// Allows a first start if this identity cannot have run yet, because no configured bundle lists it. A script that runs
/// `tallyd --init` before every start therefore does not disable the check.
pub fn allow_after_enrolment(config: &Config, identity: &VerifyingKey) -> anyhow::Result<()> {
    let is_new = match startup_bundle::load_configured(config) {
        Ok(bundle) => bundle.roster().nodes.iter().all(|node| node.identity != *identity),
        // A pinned bundle that cannot be loaded may have expired, or may be on the missing disk.
        Err(_) => config.policy.is_none(),
    };
    if is_new && !has_store(config)? { allow_new_store(config) } else { Ok(()) }
}

/// Creates the data directory, accessible only to its owner, unless it exists.
pub fn create_data_dir(config: &Config) -> anyhow::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&config.data_dir);
    created.with_context(|| format!("cannot create the data directory {}", config.data_dir.display()))
}

/// Removes the marker. Call this when the store is durable, and before the node signs anything.
pub fn finish(config: &Config) -> anyhow::Result<()> {
    if size_of_file(config, MARKER)?.is_none() {
        return Ok(());
    }
    let marker = config.data_dir.join(MARKER);
    let removed = std::fs::remove_file(&marker).and_then(|()| File::open(&config.data_dir)?.sync_all());
    removed.with_context(|| format!("cannot remove {}", marker.display()))
}
