//! One log's directory in the storage: its marker, and the copies of its objects.

use crate::object::{ObjectKey, stored_range, whole_range};
use crate::{ArchiveError, ArchiveKey, Storage};
use std::ops::Range;
use std::sync::Arc;
use tally_domain::{ClusterId, NodeName};

/// The file that distinguishes an archive from an empty mount point or a wrong bucket.
pub const MARKER: &str = "archive.txt";

/// The marker has four lines, two of them with a name of up to 64 bytes.
pub const MARKER_MAX_BYTES: u64 = 1024;

/// Names that one object may use. Storage may forbid overwriting, so a damaged object is written again under the next
/// name. Storage that has damaged the same object four times must be replaced.
const COPIES_MAX: u8 = 4;

pub struct Archive {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) directory: String,
    pub(crate) key: ArchiveKey,
    marker: String,
}

impl Archive {
    /// Refers to a node's archive, without reading it.
    pub fn new(storage: Arc<dyn Storage>, cluster: &ClusterId, node: &NodeName, key: ArchiveKey) -> Self {
        let id = key.id();
        let marker = format!("tally-archive: 1\ncluster: {cluster}\nnode: {node}\nid: {id}\n");
        Self { storage, directory: format!("{cluster}.{node}.{id}"), key, marker }
    }

    /// The name of this archive's directory in the storage.
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Starts the archive, if it does not exist. Once something is archived, call [`Self::check`] instead: this
    /// function would start a second archive on an empty mount point.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn create(&self) -> Result<(), ArchiveError> {
        self.put(MARKER, self.marker.as_bytes(), 0..MARKER_MAX_BYTES, |stored| stored == self.marker.as_bytes())
    }

    /// Checks that the storage is reachable and contains this archive.
    ///
    /// # Errors
    /// [`ArchiveError::Unavailable`].
    pub fn check(&self) -> Result<(), ArchiveError> {
        match self.storage.get(&self.path(MARKER), 0..MARKER_MAX_BYTES) {
            Err(ArchiveError::Missing { object }) => Err(ArchiveError::Unavailable {
                detail: format!("{object} was not found; check that the location is correct and its disk is mounted"),
            }),
            outcome => outcome.map(drop),
        }
    }

    /// The same archive in a directory with another name.
    #[must_use]
    pub fn with_directory(self, directory: String) -> Self {
        Self { directory, ..self }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    fn copies(&self, name: &str) -> impl Iterator<Item = String> {
        let path = self.path(name);
        (0..COPIES_MAX).map(move |copy| if copy == 0 { path.clone() } else { format!("{path}.{copy}") })
    }

    /// The error for an object that fails a check.
    pub fn changed(&self, name: &str) -> ArchiveError {
        ArchiveError::Changed { object: self.path(name) }
    }

    /// Ensures that the storage has a copy of an object whose bytes in `range` are read back as `intact`.
    pub(crate) fn put(
        &self,
        name: &str,
        bytes: &[u8],
        range: Range<u64>,
        intact: impl Fn(Vec<u8>) -> bool,
    ) -> Result<(), ArchiveError> {
        for copy in self.copies(name) {
            self.storage.put(&copy, bytes)?;
            if intact(self.storage.get(&copy, range.clone())?) {
                return Ok(());
            }
        }
        Err(self.changed(name))
    }

    /// Encrypts and stores an object whose name determines its plaintext.
    pub(crate) fn write(&self, name: &str, plaintext: &[u8]) -> Result<(), ArchiveError> {
        let key = ObjectKey::new(&self.key, name)?;
        let intact = |stored| key.decrypt(stored).is_some_and(|found| found == plaintext);
        self.put(name, &key.encrypt(plaintext)?, whole_range(plaintext.len()), intact)
    }

    /// Reads and decrypts a whole object.
    pub(crate) fn read(&self, name: &str, max_bytes: usize) -> Result<Vec<u8>, ArchiveError> {
        let key = ObjectKey::new(&self.key, name)?;
        self.first_intact(name, whole_range(max_bytes), |stored| key.decrypt(stored))
    }

    /// Reads and decrypts a range of an object's plaintext.
    pub(crate) fn read_range(&self, name: &str, range: Range<usize>) -> Result<Vec<u8>, ArchiveError> {
        let key = ObjectKey::new(&self.key, name)?;
        self.first_intact(name, stored_range(&range), |stored| key.decrypt_range(stored, &range))
    }

    fn first_intact(
        &self,
        name: &str,
        range: Range<u64>,
        decrypt: impl Fn(Vec<u8>) -> Option<Vec<u8>>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let mut damaged = false;
        for copy in self.copies(name) {
            match self.storage.get(&copy, range.clone()).map(&decrypt) {
                Ok(Some(plaintext)) => return Ok(plaintext),
                Ok(None) => damaged = true,
                // An operator may have deleted a damaged copy and kept a later one.
                Err(ArchiveError::Missing { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        if damaged {
            return Err(self.changed(name));
        }
        self.check()?;
        Err(ArchiveError::Missing { object: self.path(name) })
    }
}
