//! Several processes use one SoftHSM token, as the replicas of a node do.

use crate::fixture::{Fixture, wait, wait_until};
use std::fs::{File, TryLockError};
use tally_hsm_adapter::provision_remote;
use tally_ports::hsm::Hsm as _;

const PROCESSES: usize = 4;
const LOGINS_EACH: usize = 5;

#[test]
fn concurrent_logins_from_several_processes_all_succeed() {
    let fixture = Fixture::new();
    let identity = provision_remote(&fixture.config).unwrap();
    std::thread::scope(|scope| {
        for _ in 0..PROCESSES {
            scope.spawn(|| (0..LOGINS_EACH).for_each(|_| assert_eq!(fixture.connect().identity(), identity)));
        }
    });
}

/// The race itself is too rare for the test above to find it each time. This one stops a process inside each call.
#[test]
fn the_token_directory_is_locked_during_each_call_that_uses_the_token_file() {
    let fixture = Fixture::new();
    provision_remote(&fixture.config).unwrap();
    let directory = File::open(fixture.dir.path().join("tokens")).unwrap();
    let is_refused = |attempt: Result<(), TryLockError>| {
        directory.unlock().unwrap();
        matches!(attempt, Err(TryLockError::WouldBlock))
    };
    // The second `C_GetTokenInfo` rule lets the search for the token pass: it asks the token's slot and a free one.
    let calls =
        [("C_Initialize", 0, true), ("C_GetTokenInfo", 0, false), ("C_Login", 0, true), ("C_GetTokenInfo", 2, false)];
    for (function, skip, writes) in calls {
        let before = fixture.count(function);
        fixture.set_faults(&format!("{function} hang skip={skip}"));
        std::thread::scope(|scope| {
            let connecting = scope.spawn(|| fixture.connect());
            wait_until(function, || fixture.count(function) > before);
            let refused = (is_refused(directory.try_lock()), is_refused(directory.try_lock_shared()));
            fixture.set_faults("");
            assert_eq!(refused, (true, writes), "{function}: whether a writer and a reader have to wait");
            connecting.join().unwrap();
        });
    }
    let hsm = fixture.connect();
    wait(hsm.sign_identity(b"vote".to_vec())).unwrap();
    wait_until("a process that is logged in releases the lock", || !is_refused(directory.try_lock()));
}
