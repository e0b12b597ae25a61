//! A module's locks, which decide which operations may run in it concurrently. Every wait has a deadline, because a
//! call into a module may never return. A hung worker loses its `ObjectLock`, but keeps its `ModuleGuard`.
//!
//! A module is an HSM vendor's PKCS#11 library. The gate has two locks. Every operation holds a `ModuleGuard`, so that
//! the module is reinitialized only when no other operation is in it. An `ObjectLock` is a read-write lock on the HSM's
//! keys. The watchdog is the worker pool's thread that detects hung calls.

use crate::deadline::wait;
use parking_lot::{Condvar, Mutex};
use std::time::Instant;
use tally_ports::hsm::ObjectId;

/// The number of a worker, unique in the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct WorkerId(pub u64);

/// The locks of one module.
#[derive(Default)]
pub struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The number of operations inside the module, including hung ones.
    active_operations: usize,
    /// An operation has exclusive access to the module, or is waiting for it.
    exclusive: bool,
    /// Workers that use keys.
    readers: Vec<WorkerId>,
    /// The worker that finds, makes or destroys keys.
    writer: Option<WorkerId>,
    /// The number of workers waiting to change keys. They take priority over workers that use keys, to avoid
    /// starvation.
    waiting_writers: usize,
    /// The key pairs that are being created or destroyed.
    key_pairs: Vec<ObjectId>,
}

/// Held while a key pair is created or destroyed. A hung worker keeps it, because its call may still store the pair.
/// Another worker would take the first half for a leftover and destroy it, or store a second pair with the same ID.
pub struct KeyPairLock(&'static Gate, ObjectId);

/// Held while an operation is inside the module.
pub struct ModuleGuard(&'static Gate);

/// Grants exclusive access to the module: no other operation can call it while this guard exists.
pub struct ExclusiveGuard<'a>(&'a ModuleGuard);

/// Held while a worker uses keys, or changes them.
pub struct ObjectLock {
    gate: &'static Gate,
    worker: WorkerId,
    is_exclusive: bool,
}

impl Gate {
    /// Enters the module. `None` if another operation has the module to itself until `deadline`.
    pub fn enter(&'static self, deadline: Instant) -> Option<ModuleGuard> {
        let mut state = self.state.lock();
        while state.exclusive {
            state = wait(&self.changed, state, deadline)?;
        }
        state.active_operations += 1;
        Some(ModuleGuard(self))
    }

    /// Takes the shared lock for using keys.
    pub fn lock_shared(&'static self, worker: WorkerId, deadline: Instant) -> Option<ObjectLock> {
        let mut state = self.state.lock();
        while state.writer.is_some() || state.waiting_writers > 0 {
            state = wait(&self.changed, state, deadline)?;
        }
        check_deadline(deadline)?;
        state.readers.push(worker);
        Some(ObjectLock { gate: self, worker, is_exclusive: false })
    }

    /// Takes the exclusive lock for finding, creating or destroying keys (SoftHSM issue 573).
    pub fn lock_exclusive(&'static self, worker: WorkerId, deadline: Instant) -> Option<ObjectLock> {
        let mut state = self.state.lock();
        state.waiting_writers += 1;
        while state.writer.is_some() || !state.readers.is_empty() {
            match wait(&self.changed, state, deadline) {
                Some(reacquired) => state = reacquired,
                None => {
                    self.state.lock().waiting_writers -= 1;
                    self.changed.notify_all();
                    return None;
                }
            }
        }
        state.waiting_writers -= 1;
        if check_deadline(deadline).is_none() {
            drop(state);
            self.changed.notify_all();
            return None;
        }
        state.writer = Some(worker);
        Some(ObjectLock { gate: self, worker, is_exclusive: true })
    }

    /// Locks one key pair. Take this before the object lock.
    pub fn lock_key_pair(&'static self, id: ObjectId, deadline: Instant) -> Option<KeyPairLock> {
        let mut state = self.state.lock();
        while state.key_pairs.contains(&id) {
            state = wait(&self.changed, state, deadline)?;
        }
        state.key_pairs.push(id);
        Some(KeyPairLock(self, id))
    }

    /// Whether another worker has the exclusive lock, so that this one can only wait.
    pub fn blocks(&self, worker: WorkerId) -> bool {
        self.state.lock().writer.is_some_and(|holder| holder != worker)
    }

    /// Releases a hung worker's object locks, so that others can continue. The worker still counts as inside the
    /// module. The outcome of its operation is unknown and is never returned.
    pub fn abandon(&self, worker: WorkerId) {
        let mut state = self.state.lock();
        state.readers.retain(|holder| *holder != worker);
        state.writer = state.writer.filter(|holder| *holder != worker);
        self.changed.notify_all();
    }
}

/// Returns `None` after `deadline`. By then the watchdog has abandoned this worker, so a new lock would stay held for
/// as long as the worker hangs. Called under the state mutex, so that a worker that passes the check can be abandoned
/// only after it has its lock.
fn check_deadline(deadline: Instant) -> Option<()> {
    (Instant::now() < deadline).then_some(())
}

impl ModuleGuard {
    /// Waits for all other operations to leave the module, and blocks new ones. Returns `None` if one does not leave in
    /// time, or also wants exclusive access.
    pub fn exclusive(&self, deadline: Instant) -> Option<ExclusiveGuard<'_>> {
        let gate = self.0;
        let mut state = gate.state.lock();
        if state.exclusive {
            return None;
        }
        state.exclusive = true;
        while state.active_operations > 1 {
            match wait(&gate.changed, state, deadline) {
                Some(reacquired) => state = reacquired,
                None => {
                    gate.state.lock().exclusive = false;
                    gate.changed.notify_all();
                    return None;
                }
            }
        }
        Some(ExclusiveGuard(self))
    }
}

impl ObjectLock {
    /// Atomically downgrades the exclusive lock to a shared one. Returns `None` if the worker has been abandoned.
    pub fn downgrade(mut self) -> Option<Self> {
        let mut state = self.gate.state.lock();
        state.writer.take_if(|worker| *worker == self.worker)?;
        state.readers.push(self.worker);
        self.is_exclusive = false;
        self.gate.changed.notify_all();
        Some(self)
    }
}

impl Drop for ModuleGuard {
    fn drop(&mut self) {
        self.0.state.lock().active_operations -= 1;
        self.0.changed.notify_all();
    }
}

impl Drop for ExclusiveGuard<'_> {
    fn drop(&mut self) {
        self.0.0.state.lock().exclusive = false;
        self.0.0.changed.notify_all();
    }
}

impl Drop for KeyPairLock {
    fn drop(&mut self) {
        self.0.state.lock().key_pairs.retain(|id| *id != self.1);
        self.0.changed.notify_all();
    }
}

impl Drop for ObjectLock {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        if self.is_exclusive {
            state.writer = state.writer.filter(|holder| *holder != self.worker);
        } else if let Some(index) = state.readers.iter().position(|holder| *holder == self.worker) {
            state.readers.swap_remove(index);
        }
        self.gate.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn gate() -> &'static Gate {
        Box::leak(Box::default())
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_millis(20)
    }

    #[test]
    fn readers_share_the_gate_and_a_writer_excludes_them_until_it_is_abandoned() {
        let gate = gate();
        let one = WorkerId(1);
        let two = WorkerId(2);
        let three = WorkerId(3);
        let first = gate.lock_shared(one, soon()).unwrap();
        let second = gate.lock_shared(two, soon()).unwrap();
        assert!(gate.lock_exclusive(three, soon()).is_none());
        drop(second);
        gate.abandon(one);
        let exclusive_lock = gate.lock_exclusive(three, soon()).unwrap();
        // Dropping a lock that was already revoked has no effect.
        drop(first);
        assert!(gate.lock_shared(one, soon()).is_none());
        assert!(gate.blocks(one) && !gate.blocks(three));
        gate.abandon(three);
        assert!(!gate.blocks(one));
        let reacquired = gate.lock_exclusive(one, soon()).unwrap();
        drop(exclusive_lock);
        assert!(gate.lock_shared(two, soon()).is_none());
        drop(reacquired);
        assert!(gate.lock_shared(two, soon()).is_some());
    }

    #[test]
    fn caller_past_its_deadline_does_not_acquire_the_gate() {
        let gate = gate();
        let late = Instant::now();
        assert!(gate.lock_shared(WorkerId(1), late).is_none());
        assert!(gate.lock_exclusive(WorkerId(1), late).is_none());
        assert!(gate.lock_exclusive(WorkerId(2), soon()).is_some());
        assert!(gate.lock_shared(WorkerId(2), soon()).is_some());
    }

    #[test]
    fn writer_that_times_out_unblocks_readers() {
        let gate = gate();
        let _user = gate.lock_shared(WorkerId(1), soon()).unwrap();
        assert!(gate.lock_exclusive(WorkerId(2), soon()).is_none());
        assert!(gate.lock_shared(WorkerId(3), soon()).is_some());
    }

    #[test]
    fn exclusive_access_is_not_granted_while_another_call_hangs() {
        let gate = gate();
        let hung_guard = gate.enter(soon()).unwrap();
        let own_guard = gate.enter(soon()).unwrap();
        gate.abandon(WorkerId(1));
        assert!(own_guard.exclusive(soon()).is_none());
        assert!(gate.enter(soon()).is_some(), "a waiter that timed out must not block others");
        drop(hung_guard);
        let exclusive = own_guard.exclusive(soon()).unwrap();
        assert!(gate.enter(soon()).is_none());
        drop(exclusive);
        assert!(gate.enter(soon()).is_some());
    }
}
