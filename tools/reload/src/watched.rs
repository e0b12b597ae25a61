//! Values that are replaced while a program runs.

use crate::reloader::Part;
use parking_lot::Mutex;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_domain::Digest;
use zeroize::Zeroizing;

/// The largest file that is watched. A system's whole list of CAs has a quarter of a megabyte.
const FILE_MAX_BYTES: u64 = 4 << 20;

/// A value that can be replaced for all its clones. A reader keeps the version that it got.
pub struct Live<T>(Arc<Mutex<Arc<T>>>);

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Live<T> {
    /// Holds the first version.
    pub fn new(value: T) -> Self {
        Self(Arc::new(Mutex::new(Arc::new(value))))
    }

    /// The current version.
    pub fn get(&self) -> Arc<T> {
        self.0.lock().clone()
    }

    /// Replaces the current version.
    pub fn set(&self, value: T) {
        *self.0.lock() = Arc::new(value);
    }
}

/// A value that is loaded from files, and loaded again when their content changes. Times and inodes would miss some
/// changes, such as a swapped link to a directory.
pub struct Watched<T>(Arc<Source<T>>);

struct Source<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> anyhow::Result<T> + Send + Sync>,
    check: fn(&T, &T) -> anyhow::Result<()>,
    value: Live<T>,
    /// The files' digests from just before `value` was loaded, so that a write during the load counts as a change.
    digests: Mutex<Vec<Option<Digest>>>,
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Send + Sync + 'static> Watched<T> {
    /// Loads the first version.
    ///
    /// # Errors
    /// That of `load`.
    pub fn new(
        files: Vec<PathBuf>,
        load: impl Fn() -> anyhow::Result<T> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        Self::checked(files, load, |_, _| Ok(()))
    }

    /// Like [`Self::new`], but each later version must also pass `check(old, new)`.
    ///
    /// # Errors
    /// That of `load`.
    pub fn checked(
        files: Vec<PathBuf>,
        load: impl Fn() -> anyhow::Result<T> + Send + Sync + 'static,
        check: fn(&T, &T) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let digests = Mutex::new(files.iter().map(|file| digest(file)).collect());
        let value = Live::new(load()?);
        Ok(Self(Arc::new(Source { files, load: Box::new(load), check, value, digests })))
    }

    /// The current version.
    pub fn get(&self) -> Arc<T> {
        self.0.value.get()
    }

    /// The part through which a reloader keeps this value current. Its reports begin with `name`.
    pub fn part(&self, name: impl Display) -> Part {
        let source = self.0.clone();
        Part::new(name, move || {
            let source = source.clone();
            async move { tokio::task::spawn_blocking(move || source.renew()).await? }
        })
    }
}

impl<T> Source<T> {
    fn renew(&self) -> anyhow::Result<bool> {
        let mut in_use = self.digests.lock();
        let digests: Vec<_> = self.files.iter().map(|file| digest(file)).collect();
        if digests == *in_use {
            return Ok(false);
        }
        let value = (self.load)()?;
        (self.check)(&self.value.get(), &value)?;
        self.value.set(value);
        *in_use = digests;
        Ok(true)
    }
}

/// `None` for a file that cannot be read, whose loader then says why, and for a pipe, which can be read only once.
fn digest(path: &Path) -> Option<Digest> {
    path.metadata().ok().filter(|file| file.is_file() && file.len() <= FILE_MAX_BYTES)?;
    let content = Zeroizing::new(std::fs::read(path).ok()?);
    Some(Digest::of(&content))
}
