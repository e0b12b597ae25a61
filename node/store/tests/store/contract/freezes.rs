//! A freeze blocks writes from the moment that it is written, and a lifted freeze stays lifted.

use super::engines;
use crate::helpers::*;
use tally_domain::*;
use tally_ports::store::*;

fn name(by: &str, id: u8) -> FreezeName {
    FreezeName { by: node(by), id: FreezeId([id; 16]) }
}

fn of_key(name: &str) -> Scope {
    Scope::Key(key(name))
}

fn freeze(name: &FreezeName, scope: &Scope) -> Write {
    let name = name.clone();
    let scope = scope.clone();
    Write::Freeze(FreezeWrite::Put { name, scope, message: b"statement".to_vec(), at: UnixMillis(5) })
}

fn lift(intent: &[u8], names: &[&FreezeName]) -> Write {
    let lifts = names.iter().map(|n| (*n).clone()).collect();
    let certificate = [b"certificate of ", intent].concat();
    Write::Freeze(FreezeWrite::Lift { intent: Digest::of(intent), lifts, certificate, at: UnixMillis(6) })
}

fn unfrozen(name: &str) -> Write {
    Write::Freeze(FreezeWrite::NotFrozen { key: key(name) })
}

fn frozen(name: &FreezeName, scope: &Scope) -> Conflict {
    Conflict::Frozen(name.clone(), scope.clone())
}

#[test]
fn key_freeze_blocks_only_write_batches_for_that_key() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, unfrozen("hot"));
        assert_commits(s, freeze(&name("node-1", 1), &of_key("hot")));
        assert_conflicts(s, unfrozen("hot"), frozen(&name("node-1", 1), &of_key("hot")));
        assert_commits(s, unfrozen("cold"));
        assert_commits(s, freeze(&name("node-2", 2), &Scope::All));
        assert_conflicts(s, unfrozen("cold"), frozen(&name("node-2", 2), &Scope::All));
    }
}

#[test]
fn write_batch_rolls_back_when_its_key_is_frozen() {
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, reserve_id(1));
        assert_commits(s, vote(1, b"vote"));
        assert_commits(s, freeze(&name("node-1", 1), &of_key("hot")));
        let batch = WriteBatch {
            writes: vec![unfrozen("hot"), release(1, b"partial")],
            log_entries: vec![b"released".to_vec()],
        };
        let refused = wait(s.commit(batch)).unwrap_err();
        assert_eq!(refused, StoreError::Conflict(frozen(&name("node-1", 1), &of_key("hot"))));
        assert!(matches!(s.attempts(&tenant(), &request(1)).unwrap()[0].state, AttemptState::Voted(_)));
        assert_eq!(s.log_size().unwrap(), 0);
        // Abandoning an attempt is still allowed.
        assert_commits(s, abandon(1, b"promise"));
    }
}

/// Write batches that are queued together share a transaction, but still apply in order.
#[test]
fn batches_after_a_freeze_in_the_same_transaction_are_rejected() {
    for engine in engines() {
        let s = engine.store();
        (0..60).for_each(|n| assert_commits(s, reserve_id(n)));
        let votes: Vec<_> = (0..60)
            .map(|n| {
                if n == 30 {
                    drop(s.commit(WriteBatch {
                        writes: vec![freeze(&name("node-1", 1), &Scope::All)],
                        log_entries: vec![],
                    }));
                }
                s.commit(WriteBatch { writes: vec![unfrozen("hot"), vote(n, b"vote")], log_entries: vec![vec![0]] })
            })
            .collect();
        for (n, vote) in votes.into_iter().enumerate() {
            assert_eq!(wait(vote).is_ok(), n < 30, "vote {n}");
        }
        assert_eq!(s.log_size().unwrap(), 30);
    }
}

#[test]
fn lifted_freeze_cannot_be_replayed_but_a_new_freeze_applies() {
    for mut engine in engines() {
        let s = engine.store();
        let first = name("node-1", 1);
        let second = name("node-1", 2);
        assert_commits(s, freeze(&first, &of_key("hot")));
        assert_commits(s, freeze(&second, &of_key("hot")));
        assert_commits(s, lift(b"one", &[&first]));
        assert_conflicts(s, unfrozen("hot"), frozen(&second, &of_key("hot")));
        assert_commits(s, lift(b"two", &[&second]));
        assert_commits(s, unfrozen("hot"));
        // Replay the old freezes, before and after a restart.
        assert_commits(s, freeze(&first, &of_key("hot")));
        let s = engine.restart();
        assert_commits(s, freeze(&second, &Scope::All));
        assert_commits(s, unfrozen("hot"));
        // The same id of another node is another freeze.
        assert_commits(s, freeze(&name("node-2", 1), &of_key("hot")));
        assert_conflicts(s, unfrozen("hot"), frozen(&name("node-2", 1), &of_key("hot")));
    }
}

#[test]
fn unfreeze_received_before_its_freeze_still_applies() {
    for engine in engines() {
        let s = engine.store();
        let unseen = name("node-3", 9);
        assert_commits(s, lift(b"one", &[&unseen]));
        assert_commits(s, freeze(&unseen, &Scope::All));
        assert_commits(s, unfrozen("hot"));
        assert_eq!(s.freezes().unwrap(), [FreezeRow { name: unseen, state: FreezeState::Lifted }]);
    }
}

#[test]
fn rows_round_trip_and_the_first_certificate_is_retained() {
    for engine in engines() {
        let s = engine.store();
        let hot = name("node-1", 1);
        let all = name("node-2", 1);
        assert_commits(s, freeze(&all, &Scope::All));
        assert_commits(s, freeze(&hot, &of_key("hot")));
        // A second freeze with the same name changes nothing.
        assert_commits(s, freeze(&hot, &Scope::All));
        let in_force = |scope| FreezeState::InForce { scope, message: b"statement".to_vec() };
        let rows = s.freezes().unwrap();
        assert_eq!(
            rows,
            [
                FreezeRow { name: hot.clone(), state: in_force(of_key("hot")) },
                FreezeRow { name: all.clone(), state: in_force(Scope::All) },
            ]
        );
        assert_commits(s, lift(b"one", &[&hot, &all]));
        assert_commits(s, lift(b"one", &[&hot]));
        assert!(s.freezes().unwrap().iter().all(|row| row.state == FreezeState::Lifted));
        let expected = UnfreezeRow { intent: Digest::of(b"one"), certificate: b"certificate of one".to_vec() };
        assert_eq!(s.unfreezes().unwrap(), [expected]);
    }
}
