//! Group commits: how a scheduler shapes them, and what the store remembers between the batches of one group.

use crate::helpers::*;
use parking_lot::Mutex;
use std::sync::{Arc, Barrier};
use std::task::{Context, Waker};
use tally_domain::UnixMillis;
use tally_ports::store::*;
use tally_store::{Scheduler, SqliteStore, Task};

/// A runtime that is blocked: it keeps the tasks that it is given.
#[derive(Clone, Default)]
struct BlockedRuntime {
    deferred: Arc<Mutex<Vec<Task>>>,
    spawned: Arc<Mutex<Vec<Task>>>,
    /// The writer thread waits here twice when it next spawns a task.
    pause: Arc<Mutex<Option<Arc<Barrier>>>>,
}

impl Scheduler for BlockedRuntime {
    fn defer(&self, task: Task) {
        self.deferred.lock().push(task);
    }

    fn spawn(&self, task: Task) {
        self.spawned.lock().push(task);
        let pause = self.pause.lock().take();
        if let Some(pause) = pause {
            pause.wait();
            pause.wait();
        }
    }
}

fn store_with_runtime() -> (replay::ReplayedDir, SqliteStore, BlockedRuntime) {
    let (dir, s) = replay::store();
    let runtime = BlockedRuntime::default();
    s.set_scheduler(Box::new(runtime.clone()));
    (dir, s, runtime)
}

fn batch(n: u64) -> WriteBatch {
    WriteBatch { writes: vec![reserve_id(n)], log_entries: vec![vec![0], n.to_be_bytes().to_vec()] }
}

fn commit_group(s: &SqliteStore, writes: Vec<Write>) -> Vec<Result<(), StoreError>> {
    let batches = writes.into_iter().map(|write| WriteBatch { writes: vec![write], log_entries: vec![] });
    queue_group(s, batches).into_iter().map(|reply| wait(reply).map(drop)).collect()
}

#[test]
fn a_single_caller_never_depends_on_the_scheduler() {
    let (_dir, s, runtime) = store_with_runtime();
    for n in 0..20 {
        assert_eq!(wait(s.commit(batch(n))).unwrap().first_entry, 2 * n);
    }
    assert_eq!((runtime.deferred.lock().len(), runtime.spawned.lock().len()), (0, 0));
}

#[test]
fn concurrent_batches_share_their_wake_ups_and_commit_even_if_the_scheduler_is_blocked() {
    let (_dir, s, runtime) = store_with_runtime();
    let pause = Arc::new(Barrier::new(2));
    *runtime.pause.lock() = Some(pause.clone());
    let mut first_group = queue_group(&s, (0..3).map(batch));

    // The writer has committed the first group. Its three replies are one task.
    pause.wait();
    let is_answered = first_group[0].as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
    let replies = std::mem::take(&mut *runtime.spawned.lock());
    // Nobody waits for the second group, and its one wake-up is never delivered.
    (3..6).for_each(|n| drop(s.commit(batch(n))));
    pause.wait();
    assert_eq!((is_answered, replies.len(), runtime.deferred.lock().len()), (false, 1, 1));
    drop(replies);
    assert_eq!(Vec::from_iter(first_group.into_iter().map(|reply| wait(reply).unwrap().first_entry)), [0, 2, 4]);

    while s.log_size().unwrap() < 12 {
        std::thread::yield_now();
    }
    let in_order = Vec::from_iter((0..6).flat_map(|n| batch(n).log_entries));
    assert_eq!(s.log_entries(0, 99).unwrap(), in_order);
}

#[test]
fn the_last_written_entry_is_the_last_one_that_was_committed() {
    let (_dir, s) = replay::store();
    assert_eq!(s.last_written_entry(), None);
    let refused = WriteBatch { writes: vec![complete(9, b"result")], log_entries: vec![vec![9]] };
    let without_entries = WriteBatch { writes: vec![reserve_id(3)], log_entries: vec![] };
    let replies = queue_group(&s, [batch(1), batch(2), refused, without_entries]);
    let expected = Some((3, 2_u64.to_be_bytes().as_slice().into()));
    for (reply, commits) in replies.into_iter().zip([true, true, false, true]) {
        assert_eq!(wait(reply).is_ok(), commits);
        assert_eq!(s.last_written_entry(), expected);
    }
    assert_commits(&s, reserve_id(4));
    assert_eq!(s.last_written_entry(), expected);
}

#[test]
fn a_batch_sees_what_an_earlier_batch_of_its_group_has_blocked() {
    let (_dir, s) = replay::store();
    let not_rejected = |n| Write::Approval(ApprovalWrite::NotRejected { tenant: tenant(), request: request(n) });
    let cancellation = CancellationRow { tenant: tenant(), request: request(1), envelope: vec![1], at: UnixMillis(1) };
    let cancel = Write::Approval(ApprovalWrite::Cancel(cancellation));
    let outcomes = commit_group(&s, vec![reserve_id(1), not_rejected(1), cancel, vote(1, b"yes")]);
    assert_eq!(outcomes, [Ok(()), Ok(()), Ok(()), Err(Conflict::Cancelled.into())]);

    let outcomes = commit_group(&s, vec![not_rejected(2), inherit_tombstone(2), vote(2, b"yes")]);
    assert!(matches!(outcomes[..], [Ok(()), Ok(()), Err(StoreError::Conflict(Conflict::Tombstoned(_)))]));

    let begin_sync = Write::StateSync(StateSyncWrite::Begin { sources_needed: 1 });
    let outcomes = commit_group(&s, vec![reserve_id(3), begin_sync, vote(3, b"yes")]);
    assert_eq!(outcomes, [Ok(()), Ok(()), Err(Conflict::Syncing.into())]);
}
