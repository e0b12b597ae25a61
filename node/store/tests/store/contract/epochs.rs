//! Epochs of a key's shares: a share that has this node's vote stays until a certificate replaces it.

use super::engines;
use crate::helpers::*;
use tally_domain::key::KeyRecord;
use tally_domain::*;
use tally_ports::store::*;

const AT: UnixMillis = UnixMillis(7);

/// The record of one try at an epoch, for node a and another.
fn record(epoch: u32, other: &str) -> KeyRecord {
    KeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: key("hot"),
        tenant: Tenant::parse("acme").unwrap(),
        request_id: request(1),
        scheme: Scheme::Ed25519,
        purpose: Purpose::Message,
        threshold: Threshold::new(2, 2).unwrap(),
        epoch: Epoch(epoch),
        participants: ["a", other].map(|name| NodeName::parse(name).unwrap()).into(),
        public_key: vec![1; 32],
        public_shares: vec![vec![2; 32]; 2],
        imported: false,
        chain_code: Digest([3; 32]),
        transcript: Digest([4; 32]),
    }
}

fn put(record: &KeyRecord, share: &[u8]) -> Write {
    Write::PutKey {
        name: key("hot"),
        request: request(1),
        record: record.to_bytes(),
        certificate: vec![1],
        sealed_share: share.into(),
        at: AT,
    }
}

fn epoch_write(record: &KeyRecord, write: EpochWrite) -> Write {
    Write::Epoch(Box::new(record.clone()), write)
}

fn prepare(record: &KeyRecord, share: &[u8]) -> Write {
    epoch_write(
        record,
        EpochWrite::Prepare { active_epoch: Epoch(1), request: request(2), expires_at: AT, sealed_share: share.into() },
    )
}

fn epoch_vote(record: &KeyRecord, holds: bool) -> Write {
    epoch_write(record, EpochWrite::Vote { active_epoch: Epoch(1), is_holder: holds })
}

fn switch(record: &KeyRecord) -> Write {
    epoch_write(record, EpochWrite::Switch { key_certificate: vec![1], certificate: vec![2], at: AT })
}

fn share(s: &dyn Store) -> Vec<u8> {
    s.key(&key("hot")).unwrap().unwrap().sealed_share
}

#[test]
fn pending_import_is_replaced_only_by_an_import_of_the_same_key() {
    let import = |n| KeyRecord { imported: true, request_id: request(n), ..record(1, "b") };
    let pending = |record: KeyRecord| Write::PutPendingKey {
        name: key("hot"),
        request: record.request_id,
        record: record.to_bytes(),
        sealed_share: vec![1],
        at: AT,
    };
    for engine in engines() {
        let s = engine.store();
        assert_commits(s, pending(import(1)));
        for other in [
            KeyRecord { imported: false, ..import(2) },
            KeyRecord { public_key: vec![9; 32], ..import(2) },
            KeyRecord { tenant: Tenant::parse("other").unwrap(), ..import(2) },
        ] {
            assert_conflicts(s, pending(other), Conflict::KeyExists);
        }
        assert_commits(s, pending(import(2)));
        assert_eq!(s.key(&key("hot")).unwrap().unwrap().request, request(2));
        let record = import(2).to_bytes();
        assert_commits(s, Write::ActivateKey { name: key("hot"), record, certificate: vec![1], at: AT });
        assert_conflicts(s, pending(import(3)), Conflict::KeyExists);
    }
}

#[test]
fn a_share_with_a_vote_stays_until_its_epoch_or_a_later_one_is_certified() {
    let first = record(1, "b");
    let dropped = record(2, "c");
    let second = record(2, "b");
    let third = record(3, "c");
    for mut engine in engines() {
        let s = engine.store();
        commit(s, vec![put(&first, b"one"), prepare(&dropped, b"dropped"), prepare(&second, b"two")]).unwrap();
        assert_conflicts(s, epoch_vote(&dropped, true), Conflict::EpochTaken);
        commit(
            s,
            vec![
                epoch_vote(&second, true),
                epoch_write(&second, EpochWrite::Discard),
                epoch_write(&second, EpochWrite::Erased),
            ],
        )
        .unwrap();
        for other in [prepare(&dropped, b"again"), prepare(&second, b"again"), epoch_vote(&dropped, false)] {
            assert_conflicts(s, other, Conflict::EpochTaken);
        }
        commit(s, vec![prepare(&third, b"three"), epoch_vote(&third, true)]).unwrap();
        let s = engine.restart();
        assert_eq!(share(s), b"one");
        assert_commits(s, switch(&second));
        assert_eq!(share(s), b"two");
        assert_conflicts(s, prepare(&record(4, "b"), b"of epoch 1"), Conflict::StaleEpoch);
        commit(s, vec![switch(&third), epoch_write(&first, EpochWrite::Erased)]).unwrap();
        assert_eq!(share(s), b"three");
        assert_conflicts(s, switch(&second), Conflict::StaleEpoch);
        assert_conflicts(s, switch(&KeyRecord { public_key: vec![9; 32], ..record(4, "b") }), Conflict::KeyExists);
        let states: Vec<_> = s.key_epochs(&key("hot")).unwrap().into_iter().map(|row| row.state).collect();
        let replaced = |erased, ask_until| EpochState::Replaced { erased, query_until: ask_until };
        assert_eq!(
            states,
            [replaced(true, None), replaced(false, Some(UNTIL_COPIED)), EpochState::Active { certificate: vec![2] }]
        );
    }
}

#[test]
fn syncing_a_key_preserves_its_share_and_a_backup_must_match_its_epoch() {
    for engine in engines() {
        let s = engine.store();
        commit(s, vec![put(&record(2, "b"), b""), put(&record(2, "b"), b"restored"), put(&record(2, "b"), b"")])
            .unwrap();
        assert_eq!(share(s), b"restored");
        assert_conflicts(s, put(&record(1, "b"), b"older"), Conflict::StaleEpoch);
    }
}

#[test]
fn only_the_switch_to_new_shares_resets_a_keys_interrupted_checks() {
    let first = record(1, "b");
    let second = record(2, "b");
    let interrupt = |name: &str| Write::CheckInterrupted { key: key(name), peer: node("b"), at: AT };
    let counted = |s: &dyn Store| s.interrupted_checks().unwrap().into_iter().map(|row| row.key).collect::<Vec<_>>();
    for mut engine in engines() {
        let s = engine.store();
        commit(s, vec![put(&first, b"one"), interrupt("hot"), interrupt("cold")]).unwrap();
        commit(s, vec![prepare(&second, b"two"), epoch_vote(&second, true)]).unwrap();
        let s = engine.restart();
        assert_eq!(counted(s), [key("cold"), key("hot")]);
        assert_commits(s, switch(&second));
        assert_eq!(counted(s), [key("cold")]);
        // A certificate that is shown again resets nothing.
        assert_commits(s, interrupt("hot"));
        assert_conflicts(s, switch(&second), Conflict::StaleEpoch);
        assert_eq!(counted(s), [key("cold"), key("hot")]);
    }
}
