//! What the callers have asked and been told. The checker holds the cluster to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard};
use tally_client::SignedIntent;
use tally_domain::activation::BundleName;
use tally_domain::token::CardToken;
use tally_domain::{KeyName, RequestId, Scope};

/// Prints a line of the history, with a time to compare with the nodes' logs. Even a test that hangs then shows it.
pub fn note(event: impl Display) {
    println!("{} {event}", crate::harness::admins::now());
}

/// A report of `tally freeze` that everything in a scope is stopped, apart from what it has named.
#[derive(Clone)]
pub struct Promise {
    /// The freeze's ID.
    pub freeze: String,
    pub scope: Scope,
    pub except: BTreeSet<KeyName>,
    pub began_after_loss: bool,
}

impl Promise {
    pub fn covers(&self, name: &KeyName) -> bool {
        self.scope.covers(name) && !self.except.contains(name)
    }
}

#[derive(Default)]
pub struct Ledger(Mutex<Entries>);

#[derive(Default)]
pub struct Entries {
    /// The public key of each key whose creation or import has succeeded.
    pub public_keys: BTreeMap<KeyName, Vec<u8>>,
    /// A failed creation is repeated with its first intent.
    pub creations: BTreeMap<KeyName, SignedIntent>,
    /// The keys whose retirement was requested, with any outcome.
    pub retiring: BTreeSet<KeyName>,
    /// The bundles whose veto has succeeded.
    pub vetoes: Vec<BundleName>,
    pub promises: Vec<Promise>,
    /// The IDs of the freezes whose lifting was requested, with any outcome.
    pub lifting: BTreeSet<String>,
    /// Whether a node has lost its disk or machine.
    pub has_loss: bool,
    pub cards: Vec<(CardToken, String)>,
    /// Each wrapped key, and its plaintext.
    pub wrapped: Vec<(Vec<u8>, Vec<u8>)>,
    pub payments_requested: BTreeSet<RequestId>,
    pub payments_signed: BTreeSet<RequestId>,
    pub commands_succeeded: usize,
    pub commands_failed: usize,
    last_number: u64,
}

impl Entries {
    /// A promise ends when somebody asks to lift its freeze, or when a node that may have stored it loses its data.
    pub fn is_binding(&self, promise: &Promise) -> bool {
        !self.lifting.contains(&promise.freeze) && promise.began_after_loss == self.has_loss
    }
}

impl Ledger {
    pub fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap()
    }

    pub fn unique_number(&self) -> u64 {
        let mut entries = self.entries();
        entries.last_number += 1;
        entries.last_number
    }

    pub fn record_key(&self, name: &KeyName, public_key: &[u8]) {
        let earlier = self.entries().public_keys.insert(name.clone(), public_key.to_vec());
        assert!(earlier.is_none_or(|earlier| earlier == public_key), "the address of {name} has changed");
    }

    pub fn summary(&self) -> String {
        let Entries { commands_succeeded, commands_failed, payments_signed, .. } = &*self.entries();
        format!("{commands_succeeded} commands succeeded, {commands_failed} failed, {} payments", payments_signed.len())
    }
}
