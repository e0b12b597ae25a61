//! Warnings about mistakes in a bundle that nodes of the first release accept silently.

use crate::error::BundleError;
use std::cell::RefCell;
use tally_domain::Edition;

/// The maximum number of warnings collected. An author fixes a few and then checks again.
const DOUBTS_MAX: usize = 20;

/// Collects mistakes while a bundle is read. They are errors only from edition 2 on, because nodes have bundles of
/// edition 1 on their disks and must load them.
pub(crate) struct Doubts {
    edition: Edition,
    found: RefCell<Vec<BundleError>>,
}

impl Doubts {
    pub(crate) fn new(edition: Edition) -> Self {
        Self { edition, found: RefCell::default() }
    }

    pub(crate) fn edition(&self) -> Edition {
        self.edition
    }

    /// Reports a definite mistake: an error from edition 2 on, and a warning in edition 1.
    pub(crate) fn refuse(&self, wrong: BundleError) -> Result<(), BundleError> {
        if self.edition >= Edition::Two {
            return Err(wrong);
        }
        self.warn(wrong);
        Ok(())
    }

    /// Reports a probable mistake, which is a warning in every edition.
    pub(crate) fn warn(&self, unlikely: BundleError) {
        let mut found = self.found.borrow_mut();
        if found.len() < DOUBTS_MAX {
            found.push(unlikely);
        }
    }

    pub(crate) fn into_found(self) -> Vec<BundleError> {
        self.found.into_inner()
    }
}
