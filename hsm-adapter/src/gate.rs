//! A module's locks, which decide which operations may run in it concurrently. Every wait has a deadline, because a
//! call into a module may never return. A hung worker loses its locks.

use crate::turn::wait;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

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
    inside: usize,
    /// An operation has exclusive access to the module, or is waiting for it.
    alone: bool,
    /// Workers that use keys.
    using: Vec<WorkerId>,
    /// The worker that finds, makes or destroys keys.
    changing: Option<WorkerId>,
    /// The number of workers waiting to change keys. They take priority over workers that use keys, to avoid
    /// starvation.
    waiting: usize,
}

/// Held while an operation is inside the module.
pub struct Inside(&'static Gate);

/// Held while no other operation is inside.
pub struct Alone<'a>(&'a Inside);

/// Held while a worker uses keys, or changes them.
pub struct Hold {
    gate: &'static Gate,
    worker: WorkerId,
    changing: bool,
}

impl Gate {
    /// Enters the module. `None` if another operation has the module to itself until `due`.
    pub fn enter(&'static self, due: Instant) -> Option<Inside> {
        let mut state = self.state();
        while state.alone {
            state = wait(&self.changed, state, due)?;
        }
        state.inside += 1;
        Some(Inside(self))
    }

    /// Takes the shared lock for using keys.
    pub fn using(&'static self, worker: WorkerId, due: Instant) -> Option<Hold> {
        let mut state = self.state();
        while state.changing.is_some() || state.waiting > 0 {
            state = wait(&self.changed, state, due)?;
        }
        in_time(due)?;
        state.using.push(worker);
        Some(Hold { gate: self, worker, changing: false })
    }

    /// Takes the exclusive lock for finding, creating or destroying keys (SoftHSM issue 573).
    pub fn changing(&'static self, worker: WorkerId, due: Instant) -> Option<Hold> {
        let mut state = self.state();
        state.waiting += 1;
        while state.changing.is_some() || !state.using.is_empty() {
            match wait(&self.changed, state, due) {
                Some(again) => state = again,
                None => {
                    self.state().waiting -= 1;
                    self.changed.notify_all();
                    return None;
                }
            }
        }
        state.waiting -= 1;
        if in_time(due).is_none() {
            drop(state);
            self.changed.notify_all();
            return None;
        }
        state.changing = Some(worker);
        Some(Hold { gate: self, worker, changing: true })
    }

    /// Releases a hung worker's locks, so that others can continue. The worker still counts as inside the module. The
    /// outcome of its operation is unknown and is never returned.
    pub fn abandon(&self, worker: WorkerId) {
        let mut state = self.state();
        state.using.retain(|d| *d != worker);
        state.changing = state.changing.filter(|d| *d != worker);
        self.changed.notify_all();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns `None` after `due`. By then the watchdog has abandoned this worker, so a new lock would stay held for as
/// long as the worker hangs. Called under the state mutex, so that a worker that passes the check can be abandoned only
/// after it has its lock.
fn in_time(due: Instant) -> Option<()> {
    (Instant::now() < due).then_some(())
}

impl Inside {
    /// Waits for all other operations to leave the module, and blocks new ones. Returns `None` if one does not leave in
    /// time, or also wants exclusive access.
    pub fn alone(&self, due: Instant) -> Option<Alone<'_>> {
        let gate = self.0;
        let mut state = gate.state();
        if state.alone {
            return None;
        }
        state.alone = true;
        while state.inside > 1 {
            match wait(&gate.changed, state, due) {
                Some(again) => state = again,
                None => {
                    gate.state().alone = false;
                    gate.changed.notify_all();
                    return None;
                }
            }
        }
        Some(Alone(self))
    }
}

impl Hold {
    /// Atomically downgrades the exclusive lock to a shared one. Returns `None` if the worker has been abandoned.
    pub fn into_using(mut self) -> Option<Self> {
        let mut state = self.gate.state();
        state.changing.take_if(|worker| *worker == self.worker)?;
        state.using.push(self.worker);
        self.changing = false;
        self.gate.changed.notify_all();
        Some(self)
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        self.0.state().inside -= 1;
        self.0.changed.notify_all();
    }
}

impl Drop for Alone<'_> {
    fn drop(&mut self) {
        self.0.0.state().alone = false;
        self.0.0.changed.notify_all();
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut state = self.gate.state();
        if self.changing {
            state.changing = state.changing.filter(|d| *d != self.worker);
        } else if let Some(at) = state.using.iter().position(|d| *d == self.worker) {
            state.using.swap_remove(at);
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
        let (one, two, three) = (WorkerId(1), WorkerId(2), WorkerId(3));
        let first = gate.using(one, soon()).unwrap();
        let second = gate.using(two, soon()).unwrap();
        assert!(gate.changing(three, soon()).is_none());
        drop(second);
        gate.abandon(one);
        let changing = gate.changing(three, soon()).unwrap();
        // Dropping a lock that was already revoked has no effect.
        drop(first);
        assert!(gate.using(one, soon()).is_none());
        gate.abandon(three);
        let again = gate.changing(one, soon()).unwrap();
        drop(changing);
        assert!(gate.using(two, soon()).is_none());
        drop(again);
        assert!(gate.using(two, soon()).is_some());
    }

    #[test]
    fn caller_past_its_deadline_does_not_acquire_the_gate() {
        let (gate, late) = (gate(), Instant::now());
        assert!(gate.using(WorkerId(1), late).is_none());
        assert!(gate.changing(WorkerId(1), late).is_none());
        assert!(gate.changing(WorkerId(2), soon()).is_some());
        assert!(gate.using(WorkerId(2), soon()).is_some());
    }

    #[test]
    fn writer_that_times_out_unblocks_readers() {
        let gate = gate();
        let _user = gate.using(WorkerId(1), soon()).unwrap();
        assert!(gate.changing(WorkerId(2), soon()).is_none());
        assert!(gate.using(WorkerId(3), soon()).is_some());
    }

    #[test]
    fn exclusive_access_is_not_granted_while_another_call_hangs() {
        let gate = gate();
        let (hangs, me) = (gate.enter(soon()).unwrap(), gate.enter(soon()).unwrap());
        gate.abandon(WorkerId(1));
        assert!(me.alone(soon()).is_none());
        assert!(gate.enter(soon()).is_some(), "a waiter that timed out must not block others");
        drop(hangs);
        let alone = me.alone(soon()).unwrap();
        assert!(gate.enter(soon()).is_none());
        drop(alone);
        assert!(gate.enter(soon()).is_some());
    }
}
