//! `[archive]`: where the node copies its audit log, who can decrypt the copy, and how long entries stay on the node.

use super::{Config, Mode};
use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use tally_archive::BLOCK_ENTRIES;
use tally_backup_format::{KeyBits, RecoveryKey};
use tally_domain::time::{TOMBSTONE_EXPIRY_MIN_MS, parse_duration};

/// The default and largest segment. It is about 9 MB for ordinary signatures, and 1 GiB for payment files.
pub const SEGMENT_ENTRIES: u64 = 16_384;

/// Each recipient's key file is read back before every drop.
const RECIPIENTS_MAX: usize = 16;

/// The shortest retention in production. It outlasts every session and presignature, and rejects `6m` for six months.
const RETENTION_MIN_MS: u64 = 24 * 60 * 60 * 1_000;

/// The archive of the audit log.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Archive {
    /// An existing directory for the archive. In production, it must be on a different file system from `data_dir`. Set
    /// exactly one of `dir` and `[archive.s3]`.
    pub dir: Option<PathBuf>,
    /// An S3-compatible bucket for the archive.
    pub s3: Option<Bucket>,
    /// The files of 1 to 16 recovery keys, as written by `tally-recover keygen`. The custodians of any one of them can
    /// decrypt the archive.
    pub recipients: Vec<PathBuf>,
    /// If `true`, the node's new `[recovery]` key is deliberately not a recipient, although a former one was. By
    /// default, the node then reports a fault and drops nothing.
    #[serde(default)]
    pub without_recovery_key: bool,
    /// How long archived entries also stay on the node, such as `90d`. At least `1d` in production. By default, the
    /// node drops nothing.
    pub retention: Option<Period>,
    /// How long the node remembers the request IDs of calls that tokenize, reveal, wrap or unwrap, such as `7d`. From
    /// bundle edition 5, it also covers JWTs and lookups of card tokens. At least `2d`. It needs `retention` and bundle
    /// edition 4. By default, the node remembers them for ever.
    pub tombstone_expiry: Option<Period>,
    /// If `true`, the node also drops entries that are within a velocity limit's window. For development only.
    #[serde(default)]
    pub ignore_limit_windows: bool,
    /// How often the new entries of the unfinished segment are copied. The default is `10m`.
    #[serde(default = "default_interval")]
    pub interval: Period,
    /// The number of entries in a segment: a power of two from 256 to 16384 (the default).
    #[serde(default = "default_segment_entries")]
    pub segment_entries: u64,
    /// Dropped entries that are permanently gone from the archive, as pairs of a first and a last index, such as
    /// `[[0, 16383]]`. The node no longer reports their segments as damaged.
    #[serde(default)]
    pub known_lost: Vec<[u64; 2]>,
}

/// An S3-compatible bucket.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    /// The service's URL without the bucket, such as `https://s3.eu-west-1.amazonaws.com`.
    pub endpoint: String,
    /// The bucket's region.
    pub region: String,
    /// The name of an existing bucket.
    pub bucket: String,
    /// The start of all object names. By default there is none.
    #[serde(default)]
    pub prefix: String,
    /// `path` (the default) puts the bucket's name into the URL's path. `virtual-host` puts it into the host name.
    #[serde(default)]
    pub addressing: Addressing,
    /// A file with the access key, in the format of `~/.aws/credentials`, readable only by its owner.
    pub credentials_file: PathBuf,
    /// A PEM file of certificate authorities for the service's certificate, used instead of the system's.
    pub ca: Option<PathBuf>,
    /// An HTTP proxy that supports `CONNECT`, such as `http://proxy.internal:3128`.
    pub proxy: Option<String>,
    /// The timeout for one request. The default is `60s`.
    #[serde(default = "default_timeout")]
    pub timeout: Period,
}

/// Where a URL names the bucket.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Addressing {
    /// In the path.
    #[default]
    Path,
    /// In the host name.
    VirtualHost,
}

/// A duration of at least one second.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct Period {
    /// In milliseconds.
    pub ms: u64,
}

impl TryFrom<String> for Period {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let seconds = parse_duration(&text).filter(|seconds| *seconds > 0);
        seconds.map(|seconds| Self { ms: u64::from(seconds) * 1_000 }).ok_or(
            "a duration must be a positive number of seconds, minutes, hours or days, such as \"30s\", \"10m\", \
             \"12h\" or \"365d\"",
        )
    }
}

/// A busy node fills a segment sooner, and so writes each entry only once.
fn default_interval() -> Period {
    Period { ms: 10 * 60_000 }
}

/// Enough for the largest entry, a bundle of 16 MiB, at 3 Mbit/s.
fn default_timeout() -> Period {
    Period { ms: 60_000 }
}

fn default_segment_entries() -> u64 {
    SEGMENT_ENTRIES
}

impl Archive {
    pub(super) fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let s3 = self.s3.iter_mut().flat_map(|s3| std::iter::once(&mut s3.credentials_file).chain(&mut s3.ca));
        self.dir.iter_mut().chain(&mut self.recipients).chain(s3)
    }

    pub(super) fn check(&self, mode: Mode) -> anyhow::Result<()> {
        ensure!(self.dir.is_some() != self.s3.is_some(), "[archive] needs exactly one of `dir` and [archive.s3]");
        ensure!(
            (1..=RECIPIENTS_MAX).contains(&self.recipients.len()),
            "[archive] `recipients` must list 1 to {RECIPIENTS_MAX} recovery key files; without one, the archive would \
             be lost with the node"
        );
        ensure!(
            self.segment_entries.is_power_of_two() && (BLOCK_ENTRIES..=SEGMENT_ENTRIES).contains(&self.segment_entries),
            "[archive] `segment_entries` must be a power of two from {BLOCK_ENTRIES} to {SEGMENT_ENTRIES}"
        );
        ensure!(
            mode == Mode::Development || self.retention.is_none_or(|retention| retention.ms >= RETENTION_MIN_MS),
            "[archive] `retention` must be at least \"1d\" in production mode (`m` means minutes)"
        );
        if let Some(period) = self.tombstone_expiry {
            ensure!(self.retention.is_some(), "[archive] `tombstone_expiry` needs a `retention`");
            ensure!(period.ms >= TOMBSTONE_EXPIRY_MIN_MS, "[archive] `tombstone_expiry` must be at least \"2d\"");
        }
        ensure!(
            mode == Mode::Development || !self.ignore_limit_windows,
            "[archive] `ignore_limit_windows` is for development only: remove it"
        );
        ensure!(
            self.known_lost.iter().all(|[first, last]| first <= last),
            "[archive] `known_lost` must list pairs of a first and a last index, such as [[0, 16383]]"
        );
        Ok(())
    }

    /// Reads the recipients' public keys.
    ///
    /// # Errors
    /// When a file is not a recovery key, or a key is too short for production.
    pub fn read_recipients(&self, mode: Mode) -> anyhow::Result<Vec<RecoveryKey>> {
        let read = |path: &PathBuf| {
            let key = tally_backup_dir::read_key(path).context("[archive] `recipients`")?;
            let bits = key.bits();
            let needed = KeyBits::Production as usize;
            ensure!(
                mode == Mode::Development || bits >= needed,
                "[archive] `recipients`: {} has {bits} bits, but production mode requires at least {needed}: generate \
                 a new key with `tally-recover keygen`",
                path.display()
            );
            Ok(key)
        };
        self.recipients.iter().map(read).collect()
    }

    /// Checks that the directory, if there is one, is writable and would not be lost with the data directory.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub fn check_dir(&self, config: &Config) -> anyhow::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        let setting = format!("[archive] `dir` {}", dir.display());
        ensure!(
            dir.is_dir(),
            "{setting} is not a directory; mount the archive's volume, or create the directory on it"
        );
        if let Err(error) = rustix::fs::access(dir, rustix::fs::Access::WRITE_OK) {
            bail!("{setting} is not writable ({error}); check its owner, and `ReadWritePaths` under systemd");
        }
        let data = config.data_dir.ancestors().find_map(|dir| dir.metadata().ok()).map(|data| data.dev());
        ensure!(
            config.mode == Mode::Development || data != Some(dir.metadata()?.dev()),
            "{setting} is on the same file system as `data_dir` and would be lost with it; mount another volume there"
        );
        Ok(())
    }

    /// The index after the `known_lost` range that contains an entry, if there is one.
    pub fn end_of_loss(&self, entry: u64) -> Option<u64> {
        let range = self.known_lost.iter().find(|[first, last]| (*first..=*last).contains(&entry));
        range.map(|[_, last]| last.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLDER: &str = "dir = 'a'\nrecipients = ['k']\n";
    const BUCKET: &str = "[s3]\nendpoint = 'e'\nregion = 'r'\nbucket = 'b'\ncredentials_file = 'c'";

    fn read(text: &str, mode: Mode) -> anyhow::Result<Archive> {
        let archive: Archive = toml::from_str(text)?;
        archive.check(mode).map(|()| archive)
    }

    #[test]
    fn retention_is_off_by_default_and_short_only_in_development() {
        assert!(read(FOLDER, Mode::Production).unwrap().retention.is_none());
        assert!(read(&format!("{FOLDER}retention = '1d'"), Mode::Production).is_ok());
        assert!(read(&format!("{FOLDER}retention = '1s'"), Mode::Development).is_ok());
    }

    #[test]
    fn invalid_settings_are_named() {
        for (text, expected) in [
            (format!("{FOLDER}retention = '6m'"), "`m` means minutes"),
            (format!("{FOLDER}ignore_limit_windows = true"), "development only"),
            (format!("{FOLDER}tombstone_expiry = '2d'"), "needs a `retention`"),
            (format!("{FOLDER}retention = '1d'\ntombstone_expiry = '47h'"), "at least \"2d\""),
            (format!("{FOLDER}retention = '0d'"), "positive number"),
            (format!("{FOLDER}retention = '7y'"), "365d"),
            (format!("{FOLDER}segment_entries = 1000"), "power of two"),
            (format!("{FOLDER}segment_entries = 128"), "power of two"),
            (format!("{FOLDER}known_lost = [[9, 1]]"), "a first and a last"),
            (format!("{FOLDER}{BUCKET}"), "exactly one"),
            ("recipients = ['k']".into(), "exactly one"),
            (format!("recipients = []\n{BUCKET}"), "1 to 16"),
        ] {
            let error = read(&text, Mode::Production).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
