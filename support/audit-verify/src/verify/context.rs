//! What all checks share: the state, the trusted inputs and the list of machines.

use super::bundles::BundleFacts;
use super::ledger::Position;
use super::machines::{Machine, MachineId};
use super::prepare::Preparer;
use super::state::{Storage, Table, Tables, Tag};
use super::trusted::{BundleRules, BundleSource, RosterRef};
use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use tally_domain::{Digest, NodeName};

const MACHINES: Table<(), Vec<Machine>> = Table::new(Tag::Machines);

/// The bundles that a check needed and did not find.
const UNKNOWN_BUNDLES: Table<Digest, ()> = Table::new(Tag::UnknownBundles);

/// The number of bundles that there were when a check searched all of them in vain.
const BUNDLES_SEARCHED: Table<(), u64> = Table::new(Tag::BundlesSearched);

/// The number of remembered pairs of roster and node name. Only a few rosters are in use at any point of the logs.
const ROSTER_NAMES_MAX: usize = 256;

pub(super) struct Context<'a> {
    pub(super) db: Tables<'a>,
    pub(super) preparer: Arc<Preparer>,
    pub(super) source: &'a dyn BundleSource,
    pub(super) trusted_roster: RosterRef,
    /// Every machine that has a log or has signed something. It grows only when the admins change nodes.
    machines: RefCell<Vec<Machine>>,
    roster_names: RefCell<BTreeMap<(Option<Digest>, NodeName), MachineId>>,
}

impl<'a> Context<'a> {
    pub(super) fn new(source: &'a dyn BundleSource, storage: &'a dyn Storage) -> Self {
        let db = Tables::new(storage);
        Self {
            machines: RefCell::new(MACHINES.get(&db, &()).unwrap_or_default()),
            db,
            preparer: Arc::default(),
            source,
            trusted_roster: RosterRef::trusted(source.roster().clone()),
            roster_names: RefCell::default(),
        }
    }

    pub(super) fn id_of(&self, machine: &Machine) -> MachineId {
        let mut machines = self.machines.borrow_mut();
        MachineId(machines.iter().position(|known| known == machine).unwrap_or_else(|| {
            machines.push(machine.clone());
            MACHINES.set(&self.db, &(), &machines);
            machines.len() - 1
        }))
    }

    pub(super) fn id_in(&self, roster: &RosterRef, node: &NodeName) -> MachineId {
        let mut names = self.roster_names.borrow_mut();
        if names.len() >= ROSTER_NAMES_MAX {
            names.clear();
        }
        *names.entry((roster.bundle(), node.clone())).or_insert_with(|| self.id_of(&Machine::in_roster(roster, node)))
    }

    pub(super) fn machine(&self, id: MachineId) -> Option<Machine> {
        self.db.require(self.machines.borrow().get(id.0).cloned())
    }

    pub(super) fn node(&self, id: MachineId) -> Option<NodeName> {
        self.machine(id).map(|machine| machine.node)
    }

    /// Orders positions by machine and entry, which does not depend on the order in which the entries were read.
    pub(super) fn compare(&self, a: Position, b: Position) -> Ordering {
        let machines = self.machines.borrow();
        let key = |position: Position| (machines.get(position.log.0), position.entry_index, position.step);
        key(a).cmp(&key(b))
    }

    pub(super) fn facts(&self, bundle: &Digest) -> Option<Arc<BundleFacts>> {
        self.source.facts(bundle).or_else(|| self.note_unknown(bundle))
    }

    pub(super) fn rules(&self, bundle: &Digest) -> Option<Rc<dyn BundleRules + 'a>> {
        // The facts are looked up only to note that the bundle is unknown.
        self.source.rules(bundle).or_else(|| self.facts(bundle).and(None))
    }

    pub(super) fn any_rules(&self, predicate: &dyn Fn(&dyn BundleRules) -> bool) -> bool {
        let is_found = self.source.any_rules(predicate);
        if !is_found {
            BUNDLES_SEARCHED.set(&self.db, &(), &self.source.count());
        }
        is_found
    }

    /// The roster for which [`RosterRef::bundle`] returned `bundle`.
    pub(super) fn roster(&self, bundle: Option<Digest>) -> RosterRef {
        bundle.and_then(|bundle| self.facts(&bundle)).map_or_else(|| self.trusted_roster.clone(), RosterRef::of_bundle)
    }

    fn note_unknown<T>(&self, bundle: &Digest) -> Option<T> {
        if self.source.first().is_some() {
            UNKNOWN_BUNDLES.set(&self.db, bundle, &());
        }
        None
    }

    /// Whether a bundle is now known that could have changed the result of an earlier check.
    pub(super) fn has_missed_bundle(&self) -> bool {
        BUNDLES_SEARCHED.get(&self.db, &()).is_some_and(|count| count != self.source.count())
            || UNKNOWN_BUNDLES.scan(&self.db, ()).any(|(bundle, ())| self.source.facts(&bundle).is_some())
    }
}
