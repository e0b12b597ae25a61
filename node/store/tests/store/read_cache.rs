//! The answers that the store remembers are never stale.

use crate::helpers::*;
use std::sync::atomic::{AtomicU64, Ordering};
use tally_domain::Digest;
use tally_domain::inherited::InheritedRequest;
use tally_ports::store::hsm_backup::{BackupWrite, HsmBackupStore as _, KeyCopy};
use tally_ports::store::*;
use tally_store::SqliteStore;

/// Whether request `n` has a row, an attempt, a tombstone and an inherited row. The first lookup fills the cache.
fn rows(s: &SqliteStore, n: u64) -> [bool; 4] {
    let tenant = tenant();
    let id = request(n);
    [
        s.request(&tenant, &id).unwrap().is_some(),
        !s.attempts(&tenant, &id).unwrap().is_empty(),
        s.tombstone((&tenant, &id)).unwrap().is_some(),
        s.inherited_request((&tenant, &id)).unwrap().is_some(),
    ]
}

#[test]
fn a_request_that_was_new_is_found_after_its_first_row_in_any_table() {
    let (_dir, s) = replay::store();
    let inherited = InheritedRequest::new(tenant(), request(4), Digest::of(b"intent"));
    let cases = [
        (reserve_id(0), [true, false, false, false]),
        (vote(1, b"yes"), [false, true, false, false]),
        (abandon(2, b"never"), [false, true, false, false]),
        (inherit_tombstone(3), [false, false, true, false]),
        (Write::StateSync(StateSyncWrite::Request(inherited)), [false, false, false, true]),
    ];
    for (n, (write, expected)) in (0..).zip(cases) {
        assert_eq!(rows(&s, n), [false; 4]);
        assert_commits(&s, write);
        assert_eq!(rows(&s, n), expected, "request {n}");
    }
}

#[test]
fn a_request_that_is_new_for_one_tenant_is_found_for_another() {
    let (_dir, s) = replay::store();
    assert_commits(&s, reserve_id(1));
    assert_eq!(s.request(&"globex".parse().unwrap(), &request(1)), Ok(None));
    assert_eq!(rows(&s, 1), [true, false, false, false]);
}

/// A follower's journal entries and a restored copy bypass the queue, and take the write connection instead.
#[test]
fn a_request_that_was_new_is_found_after_a_write_that_bypasses_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let [source, target] = ["source.db", "target.db"].map(|name| SqliteStore::open(&dir.path().join(name)).unwrap());
    assert_commits(&source, reserve_id(1));
    source.save_copy(&dir.path().join("copy.db")).unwrap();
    assert_eq!(rows(&target, 1), [false; 4]);
    target.restore_copy(&dir.path().join("copy.db")).unwrap();
    assert_eq!(rows(&target, 1), [true, false, false, false]);
}

#[test]
fn lookups_during_a_commit_do_not_hide_its_rows() {
    const REQUESTS: u64 = 200;
    let (_dir, s) = replay::store();
    let current = AtomicU64::new(0);
    let hidden = std::thread::scope(|scope| {
        scope.spawn(|| {
            while let n @ ..REQUESTS = current.load(Ordering::SeqCst) {
                s.request(&tenant(), &request(n)).unwrap();
                std::thread::yield_now();
            }
        });
        let is_hidden = |&n: &u64| {
            let is_found = commit(&s, vec![reserve_id(n)]).is_ok() && rows(&s, n)[0];
            current.store(n + 1, Ordering::SeqCst);
            !is_found
        };
        Vec::from_iter((0..REQUESTS).filter(is_hidden))
    });
    assert_eq!(hidden, [0; 0]);
}

#[test]
fn a_key_copy_is_read_again_after_each_change() {
    let (_dir, s) = replay::store();
    let copy = |byte| KeyCopy {
        object: vec![1; 16],
        recovery_key: vec![byte; 32],
        carrier: vec![byte],
        wrapped: vec![byte],
        public_key: vec![],
    };
    assert_eq!(s.key_copy(&[1; 16]), Ok(None));
    for (write, expected) in [
        (BackupWrite::PutCopy(copy(1)), (copy(1), false)),
        (BackupWrite::Verified(vec![[1; 16]]), (copy(1), true)),
        (BackupWrite::PutCopy(copy(2)), (copy(2), false)),
    ] {
        assert_commits(&s, write.into());
        for _ in 0..2 {
            assert_eq!(s.key_copy(&[1; 16]), Ok(Some(expected.clone())));
            assert_eq!(s.key_copy(&[2; 16]), Ok(None));
        }
    }
}
