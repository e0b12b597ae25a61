//! Keeps a node from creating a new store by accident, for example while its data disk is not mounted.
//!
//! A node that starts with an empty store signs a first incarnation again, and its peers fence it for that. A store is
//! therefore created only while a marker file exists. Enrolment writes the marker, and so does
//! `tallyd --new-store`. It is removed when the store is durable, so a first start can be repeated after a crash.

use super::{startup_bundle, store};
use crate::config::Config;
use anyhow::{Context as _, ensure};
use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use tally_domain::dsse::VerifyingKey;
use tally_domain::next_step::tallyd_command;
use tally_store::SqliteStore;
use tally_store::replica::ReplicationStatus;

const MARKER: &str = "first-start";

/// The marker's path beside a data directory that is next to `node.toml`. A disk that is mounted later cannot hide it
/// there. In any other layout, the node may be unable to remove a file outside its data directory.
fn outer_marker(config: &Config) -> Option<PathBuf> {
    let mut name = config.data_dir.file_name()?.to_owned();
    name.push(format!(".{MARKER}"));
    (config.data_dir.parent() == config.file.parent()).then(|| config.file.with_file_name(name))
}

/// The markers that exist.
fn markers(config: &Config) -> Vec<PathBuf> {
    outer_marker(config).into_iter().chain([config.data_dir.join(MARKER)]).filter(|path| path.exists()).collect()
}

fn write_marker(path: &Path) -> anyhow::Result<()> {
    File::create(path).and_then(|_| sync_parent(path)).with_context(|| format!("cannot write {}", path.display()))
}

fn sync_parent(path: &Path) -> std::io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// An empty file does not count, because SQLite would initialise it as a new database.
fn has_store(config: &Config) -> anyhow::Result<bool> {
    match config.data_dir.join("tally.db").metadata() {
        Ok(metadata) => Ok(metadata.len() > 0),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot access `data_dir` {}", config.data_dir.display())),
    }
}

/// Fails unless the data directory contains a store, or a store may be created in it. Writes nothing.
pub fn check(config: &Config) -> anyhow::Result<()> {
    if has_store(config)? { Ok(()) } else { check_marker(config) }
}

/// As [`check`], for a replica's open file. A start that finds no store in the database leaves an empty one.
pub fn check_opened(config: &Config, store: &SqliteStore) -> anyhow::Result<()> {
    if store.replication_status()? == ReplicationStatus::Empty { check_marker(config) } else { Ok(()) }
}

fn check_marker(config: &Config) -> anyhow::Result<()> {
    let replicas =
        config.store.as_ref().map_or("", |_| "Check `url_file`, and whether another replica has the store. ");
    ensure!(
        !markers(config).is_empty(),
        "`data_dir` {} contains no store (tally.db), and {} does not start with an empty one: if it has run before, \
         its peers would fence it. Mount its data disk, or correct `data_dir`. {replicas}If the node has never run, \
         or its data is lost for good (docs/runbooks/restore.md), first run: {}",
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
    let is_empty = !has_store(config)?
        || (config.store.is_some() && store::open_file(config)?.replication_status()? == ReplicationStatus::Empty);
    ensure!(is_empty, "{} already contains a store, which is never replaced; start the node", dir.display());
    create_data_dir(config)?;
    write_marker(&dir.join(MARKER))
}

/// Allows a first start if this identity cannot have run yet, because no configured bundle lists it. A script that runs
/// `tallyd --init` before every start therefore does not disable the check.
pub fn allow_after_enrolment(config: &Config, identity: &VerifyingKey) -> anyhow::Result<()> {
    let is_new = match startup_bundle::load_configured(config) {
        Ok(bundle) => bundle.roster().nodes.iter().all(|node| node.identity != *identity),
        // A pinned bundle that cannot be loaded may have expired, or may be on the missing disk.
        Err(_) => config.policy.is_none(),
    };
    if !is_new || has_store(config)? {
        return Ok(());
    }
    outer_marker(config).map_or_else(|| allow_new_store(config), |marker| write_marker(&marker))
}

/// Creates the data directory, accessible only to its owner, unless it exists.
pub fn create_data_dir(config: &Config) -> anyhow::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&config.data_dir);
    created.with_context(|| format!("cannot create the data directory {}", config.data_dir.display()))
}

/// Removes the marker. Call this when the store is durable, and before the node signs anything.
pub fn finish(config: &Config) -> anyhow::Result<()> {
    markers(config).iter().try_for_each(|marker| {
        let removed = std::fs::remove_file(marker).and_then(|()| sync_parent(marker));
        removed.with_context(|| format!("cannot remove {}; delete it, and start the node again", marker.display()))
    })
}
