//! Epochs of a key's shares: a share that has this node's vote stays until a certificate replaces it.

use super::engines;
use crate::helpers::*;
use tally_domain::key::KeyRecord;
use tally_domain::ports::store::*;
use tally_domain::*;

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

fn of(record: &KeyRecord, write: EpochWrite) -> Write {
    Write::Epoch(Box::new(record.clone()), write)
}

fn prepare(record: &KeyRecord, share: &[u8]) -> Write {
    of(record, EpochWrite::Prepare { from: Epoch(1), request: request(2), expires_at: AT, sealed_share: share.into() })
}

fn assent(record: &KeyRecord, holds: bool) -> Write {
    of(record, EpochWrite::Vote { from: Epoch(1), holds })
}

fn switch(record: &KeyRecord) -> Write {
    of(record, EpochWrite::Switch { holders: vec![1], certificate: vec![2], at: AT })
}

fn share(s: &dyn Store) -> Vec<u8> {
    s.key(&key("hot")).unwrap().unwrap().sealed_share
}

#[test]
fn a_share_with_a_vote_stays_until_its_epoch_or_a_later_one_is_certified() {
    let (first, dropped, second, third) = (record(1, "b"), record(2, "c"), record(2, "b"), record(3, "c"));
    for mut engine in engines() {
        let s = engine.store();
        commit(s, vec![put(&first, b"one"), prepare(&dropped, b"dropped"), prepare(&second, b"two")]).unwrap();
        clashes(s, assent(&dropped, true), Conflict::EpochTaken);
        commit(s, vec![assent(&second, true), of(&second, EpochWrite::Discard), of(&second, EpochWrite::Erased)])
            .unwrap();
        for other in [prepare(&dropped, b"again"), prepare(&second, b"again"), assent(&dropped, false)] {
            clashes(s, other, Conflict::EpochTaken);
        }
        commit(s, vec![prepare(&third, b"three"), assent(&third, true)]).unwrap();
        let s = engine.restart();
        assert_eq!(share(s), b"one");
        fits(s, switch(&second));
        assert_eq!(share(s), b"two");
        clashes(s, prepare(&record(4, "b"), b"of epoch 1"), Conflict::StaleEpoch);
        commit(s, vec![switch(&third), of(&first, EpochWrite::Erased)]).unwrap();
        assert_eq!(share(s), b"three");
        clashes(s, switch(&second), Conflict::StaleEpoch);
        clashes(s, switch(&KeyRecord { public_key: vec![9; 32], ..record(4, "b") }), Conflict::KeyExists);
        let states: Vec<_> = s.key_epochs(&key("hot")).unwrap().into_iter().map(|row| row.state).collect();
        let replaced = |erased, ask_until| EpochState::Replaced { erased, ask_until };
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
        clashes(s, put(&record(1, "b"), b"older"), Conflict::StaleEpoch);
    }
}

#[test]
fn only_the_switch_to_new_shares_resets_a_keys_interrupted_checks() {
    let (first, second) = (record(1, "b"), record(2, "b"));
    let cut = |of: &str| Write::CheckInterrupted { key: key(of), peer: node("b"), at: AT };
    let counted = |s: &dyn Store| s.interrupted_checks().unwrap().into_iter().map(|row| row.key).collect::<Vec<_>>();
    for mut engine in engines() {
        let s = engine.store();
        commit(s, vec![put(&first, b"one"), cut("hot"), cut("cold")]).unwrap();
        commit(s, vec![prepare(&second, b"two"), assent(&second, true)]).unwrap();
        let s = engine.restart();
        assert_eq!(counted(s), [key("cold"), key("hot")]);
        fits(s, switch(&second));
        assert_eq!(counted(s), [key("cold")]);
        // A certificate that is shown again resets nothing.
        fits(s, cut("hot"));
        clashes(s, switch(&second), Conflict::StaleEpoch);
        assert_eq!(counted(s), [key("cold"), key("hot")]);
    }
}
