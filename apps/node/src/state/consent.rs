//! Consents that this node's operator has given manually. Each is a file in the data directory. It can therefore be
//! given while the node runs, survives restarts, and needs the same permissions as changing the store. No network call
//! can write one.
//!
//! A consent's topic is a string that names what it applies to, such as `node node-3` or `repair hot node-2`.

use crate::clock::now;
use crate::config::Config;
use anyhow::{Context as _, ensure};
use std::fs::{File, Permissions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use tally_domain::UnixMillis;

/// How long a consent is valid. All operators have time to act, but an attacker cannot use a forgotten consent much
/// later.
pub const VALID_DAYS: u64 = 7;

const DAY_MS: u64 = 24 * 3_600_000;

/// The file that stores the consent on a topic. Each topic has its own.
fn path(config: &Config, topic: &str) -> PathBuf {
    let escaped = |b: u8| match b {
        b' ' => "+".into(),
        b if b.is_ascii_alphanumeric() || b"-_.".contains(&b) => char::from(b).to_string(),
        b => format!("%{b:02x}"),
    };
    config.data_dir.join(format!("{}.accepted", topic.bytes().map(escaped).collect::<String>()))
}

/// Records a consent, in place of an earlier one on the same topic.
///
/// # Errors
/// A message for the operator.
pub fn record(config: &Config, topic: &str, text: &str) -> anyhow::Result<()> {
    let dir = &config.data_dir;
    let has_run = dir.join("tally.db").try_exists();
    let has_run =
        has_run.with_context(|| format!("cannot access {}; run this command as the node's user", dir.display()))?;
    ensure!(
        has_run,
        "{} contains no node database: run this command on the machine of a node that is in the cluster",
        dir.display()
    );
    let path = path(config, topic);
    let temp_path = path.with_extension(format!("{}.tmp", std::process::id()));
    let write = || -> std::io::Result<()> {
        let mut file = File::create(&temp_path)?;
        // The directory keeps others out. The node must read the file even if root has written it.
        file.set_permissions(Permissions::from_mode(0o644))?;
        writeln!(file, "{}\n{text}", now().plus(VALID_DAYS * DAY_MS).0)?;
        file.sync_all()?;
        std::fs::rename(&temp_path, &path)?;
        File::open(dir)?.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// The text of the consent on a topic, if there is one that has not expired.
pub fn read(config: &Config, topic: &str) -> Option<String> {
    let content = crate::blocking::run(|| std::fs::read_to_string(path(config, topic))).ok()?;
    let (until, text) = content.split_once('\n')?;
    (now() < UnixMillis(until.parse().ok()?)).then(|| text.trim_end().to_owned())
}

/// Removes the consent on a topic. Returns whether there was one.
///
/// # Errors
/// A message for the operator.
pub fn withdraw(config: &Config, topic: &str) -> anyhow::Result<bool> {
    let path = path(config, topic);
    match crate::blocking::run(|| std::fs::remove_file(&path).and_then(|()| File::open(&config.data_dir)?.sync_all())) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).with_context(|| format!("cannot remove {}", path.display())),
    }
}
