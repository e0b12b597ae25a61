//! The freezes that a node knows, and the checks that enforce them.

use crate::boot::BootIdentity;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::event::EventBody;
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::freeze::{IN_FORCE_MAX, Unfreeze};
use tally_domain::roster::Roster;
use tally_domain::{Freeze, FreezeName, KeyName, NodeName, Reason, Refusal, Scope, UnixMillis};
use tally_ports::store::{FreezeWrite, Write, WriteBatch};

/// All freezes that a node knows. A lifted freeze stays lifted. Retirement acts like a permanent freeze, so retired
/// keys are tracked here too.
#[derive(Debug, Clone, Default)]
pub struct Freezes {
    by_name: BTreeMap<FreezeName, FreezeEntry>,
    retired: BTreeSet<KeyName>,
}

/// The known state of one freeze.
#[derive(Debug, Clone)]
enum FreezeEntry {
    InForce(Box<SignedFreeze>),
    Lifted,
}

impl Freezes {
    /// Refuses the use of a key that is retired or frozen.
    ///
    /// # Errors
    /// `KEY_RETIRED`; as [`Self::check_unfrozen`].
    pub fn check(&self, key: &KeyName) -> Result<(), Refusal> {
        if self.is_retired(key) { Err(Reason::KeyRetired.into()) } else { self.check_unfrozen(key) }
    }

    pub fn is_retired(&self, key: &KeyName) -> bool {
        self.retired.contains(key)
    }

    /// Notes a retirement, after it is durable.
    pub fn note_retired(&mut self, key: KeyName) {
        self.retired.insert(key);
    }

    /// Refuses a key that a freeze in force covers.
    ///
    /// # Errors
    /// `FROZEN` with scope, who froze, and the freeze's id.
    pub fn check_unfrozen(&self, key: &KeyName) -> Result<(), Refusal> {
        match self.in_force().find(|signed_freeze| signed_freeze.freeze.scope.covers(key)) {
            Some(signed_freeze) => Err(Refusal::frozen(&signed_freeze.name(), &signed_freeze.freeze.scope)),
            None => Ok(()),
        }
    }

    /// Refuses key creation while the cluster is frozen. A single-key freeze cannot apply to a new key.
    ///
    /// # Errors
    /// `FROZEN` if the cluster is frozen.
    pub fn check_key_creation(&self) -> Result<(), Refusal> {
        match self.in_force().find(|signed_freeze| signed_freeze.freeze.scope == Scope::All) {
            Some(signed_freeze) => Err(Refusal::frozen(&signed_freeze.name(), &signed_freeze.freeze.scope)),
            None => Ok(()),
        }
    }

    /// Whether this node knows the freeze, in force or lifted.
    pub fn contains(&self, name: &FreezeName) -> bool {
        self.by_name.contains_key(name)
    }

    pub fn is_lifted(&self, name: &FreezeName) -> bool {
        matches!(self.by_name.get(name), Some(FreezeEntry::Lifted))
    }

    /// The scope of the freeze, while it is in force.
    pub fn scope(&self, name: &FreezeName) -> Option<&Scope> {
        match self.by_name.get(name)? {
            FreezeEntry::InForce(signed_freeze) => Some(&signed_freeze.freeze.scope),
            FreezeEntry::Lifted => None,
        }
    }

    /// Returns the active freezes, ordered by imposing node and ID.
    pub fn in_force(&self) -> impl Iterator<Item = &SignedFreeze> {
        self.by_name.values().filter_map(|entry| match entry {
            FreezeEntry::InForce(signed_freeze) => Some(&**signed_freeze),
            FreezeEntry::Lifted => None,
        })
    }

    /// Refuses another freeze from a node that has too many active ones. Key freezes and cluster freezes have separate
    /// quotas, so the cluster can still be frozen when the key quota is used up. `from_former_machine` says that the
    /// freeze comes from a machine that has since been replaced. Such freezes are also counted separately, so that an
    /// old identity key cannot exhaust the current machine's quota.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub fn check_quota(
        &self,
        by: &NodeName,
        scope: &Scope,
        roster: &Roster,
        from_former_machine: bool,
    ) -> Result<(), Refusal> {
        let in_same_quota = |signed_freeze: &&SignedFreeze| {
            signed_freeze.imposed_by == *by
                && signed_freeze.freeze.scope.as_str() == scope.as_str()
                && signed_freeze.is_from_former_machine(roster) == from_former_machine
        };
        if self.in_force().filter(in_same_quota).count() < IN_FORCE_MAX {
            return Ok(());
        }
        let detail =
            format!("{by} already has {IN_FORCE_MAX} active freezes; freeze the whole cluster, or use another node");
        Err(Refusal::new(Reason::Overloaded).with("detail", detail))
    }

    /// Notes a freeze, after it is durable. A known freeze keeps its state.
    pub fn note_freeze(&mut self, signed_freeze: SignedFreeze) {
        self.by_name.entry(signed_freeze.name()).or_insert_with(|| FreezeEntry::InForce(Box::new(signed_freeze)));
    }

    /// Notes the freezes that a majority has lifted, after that is durable.
    pub fn lift(&mut self, unfreeze: &Unfreeze) {
        unfreeze.lifts.iter().for_each(|name| self.note_lifted(name.clone()));
    }

    pub fn note_lifted(&mut self, name: FreezeName) {
        self.by_name.insert(name, FreezeEntry::Lifted);
    }
}

/// A freeze with the signed message of the node that imposed it. The message is verified or is this node's own.
#[derive(Debug, Clone)]
pub struct SignedFreeze {
    pub imposed_by: NodeName,
    pub freeze: Freeze,
    pub message: SignedMessage,
}

impl SignedFreeze {
    /// Whether the machine that imposed the freeze is no longer a member of the cluster.
    pub fn is_from_former_machine(&self, roster: &Roster) -> bool {
        self.message.boot_cert.as_ref().is_some_and(|cert| BootCert::verify(cert, roster).is_err())
    }

    /// Its name: the node that made it, and its id.
    pub fn name(&self) -> FreezeName {
        FreezeName { by: self.imposed_by.clone(), id: self.freeze.id }
    }

    /// Returns the write batch that enforces and logs the freeze on this node.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let write = FreezeWrite::Put {
            name: self.name(),
            scope: self.freeze.scope.clone(),
            message: self.message.encode_to_vec(),
            at: now,
        };
        let entry = boot.log_entry(now, EventBody::Frozen { message: self.message.clone() });
        WriteBatch { writes: vec![Write::Freeze(write)], log_entries: vec![entry] }
    }
}
