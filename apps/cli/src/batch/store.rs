//! Stores the signed intents of a batch until all have a result. Rerunning an interrupted command sends the same
//! requests, so that nothing is signed twice or counted twice against a velocity limit.

use anyhow::Context as _;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_cli_support::{disk, input};
use tally_client::{ClientError, Profile, RequestParams, SignedIntent};
use tally_domain::Digest;

/// The directory next to the client's profile. It also holds the intents of single requests.
const DIR: &str = "intents";

const PREFIX: &str = "batch-";

/// Maximum file size. Ten thousand typical transactions use a quarter of it.
const FILE_MAX_BYTES: u64 = 64 * 1024 * 1024;

/// How long an interrupted batch is kept: long enough to resume it the next morning.
const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);

/// The file that stores the intents of one batch.
pub struct BatchStore(PathBuf);

impl BatchStore {
    /// Returns the file for a batch, named by a digest of all the command's inputs.
    pub fn for_command(profile: &Path, command_inputs: &[&[u8]]) -> Self {
        let digests: Vec<u8> = command_inputs.iter().flat_map(|part| Digest::of(part).0).collect();
        Self(profile.with_file_name(DIR).join(format!("{PREFIX}{}", Digest::of(&digests))))
    }

    /// Returns the intents of an interrupted run with the same requests, or else signs new ones. The flag is true if
    /// the run is resumed.
    pub fn load_or_sign(
        &self,
        profile: &Profile,
        requests: &[RequestParams],
    ) -> Result<(Vec<SignedIntent>, bool), ClientError> {
        if let Some(intents) = self.read(profile).filter(|stored| intents_match(stored, requests)) {
            return Ok((intents, true));
        }
        let intents = requests.iter().map(|params| params.clone().sign(profile)).collect::<Result<Vec<_>, _>>()?;
        self.prune();
        // If the write fails, the batch can still be signed but not resumed.
        let _ = self.write(&intents);
        Ok((intents, false))
    }

    /// Signs new intents for the requests at the `expired` indices, and returns them in that order. Fails unless they
    /// are stored: the next run would otherwise find the expired intents, and have the same transactions signed again.
    pub fn renew(
        &self,
        profile: &Profile,
        requests: &[RequestParams],
        mut intents: Vec<SignedIntent>,
        expired: &[usize],
    ) -> anyhow::Result<Vec<SignedIntent>> {
        let mut renewed = Vec::new();
        for index in expired {
            let (params, intent) =
                requests.get(*index).zip(intents.get_mut(*index)).context("the batch has no such line")?;
            *intent = params.clone().sign(profile)?;
            renewed.push(intent.clone());
        }
        if !renewed.is_empty() {
            disk::replace(&self.0, encode(&intents))?;
        }
        Ok(renewed)
    }

    /// Deletes the file once every intent has a result.
    pub fn remove(&self) {
        // A leftover file only makes a rerun return the same signatures.
        let _ = std::fs::remove_file(&self.0);
    }

    /// Reads one hex-encoded intent per line.
    fn read(&self, profile: &Profile) -> Option<Vec<SignedIntent>> {
        let text = String::from_utf8(input::file(&self.0, FILE_MAX_BYTES).ok()?).ok()?;
        text.lines().map(|line| SignedIntent::from_bytes(&hex::decode(line).ok()?, profile).ok()).collect()
    }

    fn write(&self, intents: &[SignedIntent]) -> std::io::Result<()> {
        if let Some(dir) = self.0.parent() {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&self.0)?;
        file.write_all(encode(intents).as_bytes())?;
        file.sync_all()
    }

    /// Removes batches that were interrupted long ago.
    fn prune(&self) {
        let Some(Ok(entries)) = self.0.parent().map(std::fs::read_dir) else { return };
        for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
            let modified_time = entry.metadata().and_then(|metadata| metadata.modified());
            if modified_time.is_ok_and(|modified_at| modified_at.elapsed().is_ok_and(|age| age > RETENTION)) {
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }
}

fn encode(intents: &[SignedIntent]) -> String {
    intents.iter().map(|intent| hex::encode(intent.to_bytes()) + "\n").collect()
}

fn intents_match(stored: &[SignedIntent], requests: &[RequestParams]) -> bool {
    stored.len() == requests.len() && requests.iter().zip(stored).all(|(params, intent)| params.matches_intent(intent))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::intents::tests::profile;
    use std::os::unix::fs::PermissionsExt as _;
    use tally_domain::KeyName;

    #[test]
    fn renewed_intents_are_resumed_after_a_second_interruption() {
        let dir = tempfile::tempdir().unwrap();
        let profile = profile(dir.path());
        let requests = [1, 2, 3].map(|byte| RequestParams::sign_message(KeyName::parse("fast").unwrap(), vec![byte]));
        let store = BatchStore::for_command(&dir.path().join("profile.toml"), &[b"fast"]);
        let ids = |intents: &[SignedIntent]| intents.iter().map(SignedIntent::request_id).collect::<Vec<_>>();
        let (intents, _) = store.load_or_sign(&profile, &requests).unwrap();
        let first = ids(&intents);
        let renewed = ids(&store.renew(&profile, &requests, intents, &[2, 0]).unwrap());
        assert!(renewed.iter().all(|id| !first.contains(id)));
        let (intents, resumed) = store.load_or_sign(&profile, &requests).unwrap();
        assert_eq!((ids(&intents), resumed), (vec![renewed[1], first[1], renewed[0]], true));
        assert_eq!(std::fs::metadata(&store.0).unwrap().permissions().mode() & 0o777, 0o600);

        store.remove();
        std::fs::create_dir(&store.0).unwrap();
        assert!(store.renew(&profile, &requests, intents, &[1]).is_err(), "an intent must be stored before it is sent");
    }

    #[test]
    fn only_the_same_batch_resumes_the_requests_of_an_interrupted_batch() {
        let dir = tempfile::tempdir().unwrap();
        let profile = profile(dir.path());
        let params =
            |text: &str| RequestParams::sign_message(KeyName::parse("fast").unwrap(), text.as_bytes().to_vec());
        let requests = [params("one"), params("two")];
        let path = dir.path().join("profile.toml");
        let stored = BatchStore::for_command(&path, &[b"fast", b"one two"]);
        let (first, resumed) = stored.load_or_sign(&profile, &requests).unwrap();
        assert!(!resumed);
        assert_eq!(std::fs::metadata(&stored.0).unwrap().permissions().mode() & 0o777, 0o600);
        let ids = |intents: &[SignedIntent]| intents.iter().map(SignedIntent::request_id).collect::<Vec<_>>();
        let (second, resumed) =
            BatchStore::for_command(&path, &[b"fast", b"one two"]).load_or_sign(&profile, &requests).unwrap();
        assert_eq!((ids(&second), resumed), (ids(&first), true));
        // A stored file never overrides the requests of this run.
        assert!(!stored.load_or_sign(&profile, &[params("one"), params("three")]).unwrap().1);
        std::fs::write(&stored.0, "torn").unwrap();
        assert!(!stored.load_or_sign(&profile, &requests).unwrap().1);
        stored.remove();
        let (third, resumed) = stored.load_or_sign(&profile, &requests).unwrap();
        assert!(!resumed && ids(&third) != ids(&first));
    }
}
