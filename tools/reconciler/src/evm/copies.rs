//! Notices a state file that was restored from a copy. The original may have reported funds that the copy would
//! find again as an increase.
//!
//! A copy is either a new file, or has overwritten the original. For the second case, a small file beside it also
//! counts the reports. A snapshot of the whole disk defeats both signs.

use super::store::Store;
use anyhow::Context as _;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

/// The mark that tells the state file from a new one. Files without books lack it.
pub(super) const IDENTITY: &str = "file identity";

/// The mark that the file beside the state file repeats.
const REPORTS: &str = "reports of funds";

impl Store<'_> {
    pub(super) fn notice_restore(self) -> anyhow::Result<()> {
        // A new file may reuse a deleted one's inode, and not every file system has creation times.
        let metadata = fs::metadata(self.path()?)?;
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let identity = metadata.ino() ^ created.unwrap_or_default().as_nanos() as u64;
        let reports = fs::read_to_string(self.counter_path()?).ok().and_then(|text| text.parse().ok()).unwrap_or(0);

        let is_new_file = self.mark(IDENTITY)?.is_some_and(|original| original != identity);
        if is_new_file || self.mark(REPORTS)?.unwrap_or_default() != reports {
            self.forget_first_reading(|_| true)?;
        }
        self.set_mark(IDENTITY, identity)?;
        self.set_mark(REPORTS, reports)
    }

    /// Call this in each transaction that reports funds. If that fails later, the file only looks restored.
    pub(super) fn count_report(self) -> anyhow::Result<()> {
        let reports = self.mark(REPORTS)?.unwrap_or_default() + 1;
        let path = self.counter_path()?;
        let write = |mut file: File| write!(file, "{reports}").and_then(|()| file.sync_all());
        File::create(&path).and_then(write).with_context(|| format!("cannot write {path}"))?;
        self.set_mark(REPORTS, reports)
    }

    fn counter_path(self) -> anyhow::Result<String> {
        Ok(format!("{}-{}", self.path()?, self.chain.replace(':', "-")))
    }

    fn path(self) -> anyhow::Result<String> {
        self.db.path().map(String::from).context("the path of the state file is not UTF-8; change `state`")
    }
}
