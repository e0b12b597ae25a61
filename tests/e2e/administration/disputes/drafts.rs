//! Edits and signs the successors of a bundle.

use super::history::OLD_EDITION;
use super::passkeys;
use crate::harness::admins::{ALICE, BOB, DAY_MS, TestBundle, admin};
use crate::harness::cluster::bundle_toml_with;
use std::ops::RangeInclusive;
use std::rc::Rc;
use tally_domain::{EcdsaEngine, Edition, UnixMillis};
use tally_policy::{Files, SignedBundle, Validity};

/// The largest steps between two versions, as the manual gives them. They are not the product's constants, so that the
/// checker notices a change.
const OLD_STEP_MAX: u64 = 16;
const STEP_MAX: u64 = 1_000_000;

#[derive(Clone)]
pub struct Draft {
    pub previous: Rc<TestBundle>,
    /// The file that holds the previous bundle.
    pub previous_file: String,
    pub version: u64,
    pub edition: Edition,
    files: Files,
}

impl Draft {
    pub fn new(previous: TestBundle, previous_file: String, version: u64) -> Self {
        let edition = previous.bundle.edition();
        let files = previous.files.clone();
        Self { previous: Rc::new(previous), previous_file, version, edition, files }
    }

    /// The versions that this draft's edition allows, whether or not they are used.
    pub fn valid_versions(&self) -> RangeInclusive<u64> {
        let step_max = if self.edition.number() == OLD_EDITION { OLD_STEP_MAX } else { STEP_MAX };
        let active = self.previous.bundle.version();
        active + 1..=active + step_max
    }

    pub fn needs_passkeys(&self) -> bool {
        self.previous.files.contains_key(passkeys::CONSOLE)
    }

    pub fn text(&self, file: &str) -> String {
        String::from_utf8(self.files[file].clone()).unwrap()
    }

    pub fn append(&mut self, file: &str, text: &str) {
        self.files.entry(file.into()).or_default().extend(text.bytes());
    }

    /// Replaces the first occurrence.
    pub fn replace(&mut self, file: &str, from: &str, to: &str) {
        let text = self.text(file);
        assert!(text.contains(from), "{file} has no {from}");
        self.files.insert(file.into(), text.replacen(from, to, 1).into_bytes());
    }

    /// The whole entry of `roster.toml` that has this line.
    pub fn roster_entry(&self, line: &str) -> String {
        let roster = self.text("roster.toml");
        format!("[[{}", roster.split("[[").find(|entry| entry.lines().any(|own| own == line)).unwrap())
    }

    pub fn files(&self) -> Files {
        let mut files = self.files.clone();
        let settings = bundle_toml_with(self.version, self.edition, EcdsaEngine::Native);
        files.insert("bundle.toml".into(), settings.into_bytes());
        files
    }

    pub fn pack(&self, now: UnixMillis) -> SignedBundle {
        let validity = Validity { not_before: now, not_after: now.plus(29 * DAY_MS) };
        SignedBundle::pack(&self.files(), Some(&self.previous.bundle), validity).unwrap()
    }

    /// Adds the signatures of two admins of the previous bundle.
    pub fn sign(&self, mut packed: SignedBundle) -> SignedBundle {
        for (name, seed) in [("alice", ALICE), ("bob", BOB)] {
            if self.needs_passkeys() {
                packed.attach(passkeys::signature(name, packed.digest()));
            } else {
                packed.sign(&admin(seed));
            }
        }
        packed
    }
}
