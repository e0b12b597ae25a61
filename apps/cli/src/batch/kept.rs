//! Stores the signed intents of a batch until all have a result. Rerunning an interrupted command sends the same
//! requests, so that nothing is signed or counted twice.

use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_client::{ClientError, Order, Profile, SealedIntent};
use tally_domain::Digest;

/// Beside the profile, with the intents of single requests.
const DIR: &str = "intents";

const PREFIX: &str = "batch-";

/// Maximum file size. Ten thousand typical transactions use a quarter of it.
const FILE_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// How long an interrupted batch is kept: long enough to resume it the next morning.
const KEPT: Duration = Duration::from_secs(24 * 60 * 60);

/// The file that stores the intents of one batch.
pub struct Kept(PathBuf);

impl Kept {
    /// Returns the file for a batch, named by a digest of all the command's inputs.
    pub fn of(profile: &Path, command: &[&[u8]]) -> Self {
        let digests: Vec<u8> = command.iter().flat_map(|part| Digest::of(part).0).collect();
        Self(profile.with_file_name(DIR).join(format!("{PREFIX}{}", Digest::of(&digests))))
    }

    /// Returns the intents of an interrupted run with the same requests, or else signs new ones. The flag is true if
    /// the run is resumed.
    pub fn seal(&self, profile: &Profile, orders: &[Order]) -> Result<(Vec<SealedIntent>, bool), ClientError> {
        if let Some(intents) = self.read(profile).filter(|kept| ask_for(kept, orders)) {
            return Ok((intents, true));
        }
        let intents = orders.iter().map(|order| order.clone().seal(profile)).collect::<Result<Vec<_>, _>>()?;
        self.prune();
        // If the write fails, the batch can still be signed but not resumed.
        let _ = self.write(&intents);
        Ok((intents, false))
    }

    /// Deletes the file once every intent has a result.
    pub fn forget(&self) {
        // A leftover file only makes a rerun return the same signatures.
        let _ = std::fs::remove_file(&self.0);
    }

    /// Reads one hex-encoded intent per line.
    fn read(&self, profile: &Profile) -> Option<Vec<SealedIntent>> {
        let text = String::from_utf8(crate::input::file(&self.0, FILE_MAX_BYTES).ok()?).ok()?;
        text.lines().map(|line| SealedIntent::from_bytes(&hex::decode(line).ok()?, profile).ok()).collect()
    }

    fn write(&self, intents: &[SealedIntent]) -> std::io::Result<()> {
        let text: String = intents.iter().map(|intent| hex::encode(intent.to_bytes()) + "\n").collect();
        if let Some(dir) = self.0.parent() {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&self.0)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    }

    /// Removes batches that were interrupted long ago.
    fn prune(&self) {
        let Some(Ok(entries)) = self.0.parent().map(std::fs::read_dir) else { return };
        for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
            let written = entry.metadata().and_then(|about| about.modified());
            if written.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > KEPT)) {
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }
}

fn ask_for(kept: &[SealedIntent], orders: &[Order]) -> bool {
    kept.len() == orders.len() && orders.iter().zip(kept).all(|(order, intent)| order.is_asked_by(intent))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::intents::tests::profile;
    use std::os::unix::fs::PermissionsExt as _;
    use tally_domain::KeyName;

    #[test]
    fn only_the_same_batch_resumes_the_requests_of_an_interrupted_batch() {
        let dir = tempfile::tempdir().unwrap();
        let profile = profile(dir.path());
        let order = |text: &str| Order::sign_message(KeyName::parse("fast").unwrap(), text.as_bytes().to_vec());
        let (orders, path) = ([order("one"), order("two")], dir.path().join("profile.toml"));
        let kept = Kept::of(&path, &[b"fast", b"one two"]);
        let (first, again) = kept.seal(&profile, &orders).unwrap();
        assert!(!again);
        assert_eq!(std::fs::metadata(&kept.0).unwrap().permissions().mode() & 0o777, 0o600);
        let ids = |intents: &[SealedIntent]| intents.iter().map(SealedIntent::request_id).collect::<Vec<_>>();
        let (second, again) = Kept::of(&path, &[b"fast", b"one two"]).seal(&profile, &orders).unwrap();
        assert_eq!((ids(&second), again), (ids(&first), true));
        // A stored file never overrides the requests of this run.
        assert!(!kept.seal(&profile, &[order("one"), order("three")]).unwrap().1);
        std::fs::write(&kept.0, "torn").unwrap();
        assert!(!kept.seal(&profile, &orders).unwrap().1);
        kept.forget();
        let (third, again) = kept.seal(&profile, &orders).unwrap();
        assert!(!again && ids(&third) != ids(&first));
    }
}
