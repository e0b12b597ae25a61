//! The contract of the store port. A test is written once and runs against each of the [`engines`].

mod approvals;
mod bundles;
mod checks;
mod epochs;
mod expiry;
mod freezes;
mod keks;
mod random_batches;
mod reservations;
pub mod retention;
mod retirements;
mod state_sync;
mod writes;

use crate::helpers::replay::{self, ReplayedDir};
use std::path::PathBuf;
use tally_ports::store::Store;
use tally_sim::journal::JournalStore;

struct Engine {
    /// None only during a restart.
    store: Option<Box<dyn Store>>,
    /// None for the simulator's journal.
    dir: Option<ReplayedDir>,
}

/// Empty stores: SQLite, and the simulator's journal.
fn engines() -> [Engine; 2] {
    let (dir, sqlite) = replay::store();
    [
        Engine { store: Some(Box::new(sqlite)), dir: Some(dir) },
        Engine { store: Some(Box::new(JournalStore::default())), dir: None },
    ]
}

impl Engine {
    fn store(&self) -> &dyn Store {
        // The last of these lines in a failed test's output names the engine at fault.
        println!("against {}", if self.dir.is_some() { "SQLite" } else { "the simulator's journal" });
        self.store.as_deref().unwrap()
    }

    fn file(&self) -> Option<PathBuf> {
        self.dir.as_ref().map(|dir| dir.path().join("node.db"))
    }

    /// Closes the store and opens it again. The journal outlives a simulated process as it is.
    fn restart(&mut self) -> &dyn Store {
        if let Some(dir) = &self.dir {
            self.store = None;
            self.store = Some(Box::new(dir.open()));
        }
        self.store()
    }
}
