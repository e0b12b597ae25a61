//! Collects the definite and probable mistakes in a bundle. Nodes of version 0.1 did not check for them.

use crate::error::BundleError;
use std::cell::RefCell;
use tally_domain::{Edition, EditionRule};

/// The maximum number of warnings collected. An author fixes a few and then checks again.
pub const WARNINGS_MAX: usize = 20;

/// Collects mistakes while a bundle is read. Definite mistakes are errors only from edition 2 on, because nodes have
/// bundles of edition 1 on their disks and must load them.
pub struct Warnings {
    edition: Edition,
    found: RefCell<Vec<BundleError>>,
}

impl Warnings {
    /// An empty collection for a bundle of this edition.
    pub fn new(edition: Edition) -> Self {
        Self { edition, found: RefCell::default() }
    }

    pub(crate) fn edition(&self) -> Edition {
        self.edition
    }

    /// Reports a definite mistake: an error from edition 2 on, and a warning in edition 1.
    pub(crate) fn error_or_warn(&self, error: BundleError) -> Result<(), BundleError> {
        if self.edition.has(EditionRule::MistakesAreErrors) {
            return Err(error);
        }
        self.warn(error);
        Ok(())
    }

    /// Reports a probable mistake, which is a warning in every edition.
    pub(crate) fn warn(&self, warning: BundleError) {
        let mut found = self.found.borrow_mut();
        if found.len() < WARNINGS_MAX {
            found.push(warning);
        }
    }

    pub fn into_vec(self) -> Vec<BundleError> {
        self.found.into_inner()
    }
}
