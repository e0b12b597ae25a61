//! Token domain keys: versions, rotations that can stop anywhere, retirement, and domain deletion.

use crate::helpers::replay::store;
use crate::vault_helpers::*;
use rusqlite::Connection;
use tally_domain::token::{CardToken, DataKeyNumber, IndexKeyNumber, Reuse, StoredState, TokenDomain, VersionState};
use tally_domain::{KekNumber, RequestId, UnixMillis};
use tally_ports::hsm::IndexKeyId;
use tally_ports::store::StoreError;
use tally_ports::store::tokens::{
    CursorWrite, DomainKek, ImportRow, KekKind, KeyToDestroy, KeyWrite, NewDomain, NewToken, ResealedCard,
    RotationKind, RotationState, SealedCard, TokenConflict, Vault as _, VaultConflict, VaultWrite, WrappedKey,
};
use tally_store::SqliteStore;
use tally_tokenization::card::RECORD_BYTES;
use tally_tokenization::rotation::{Rotation, Running};

fn add_data_key(n: u8) -> VaultWrite {
    key(KeyWrite::AddDataKey { domain: random(), key: wrapped(n), shred: false, at: AT })
}

fn retire(number: u32) -> VaultWrite {
    key(KeyWrite::RetireDataKey { domain: random(), number: DataKeyNumber(number), at: AT })
}

fn under(n: u64, key: u32) -> NewToken {
    NewToken { sealed: Some(sealed(n, key)), ..new_token(n, n) }
}

fn running(s: &SqliteStore, domain: &TokenDomain, kind: RotationKind) -> Running {
    match Rotation::from_row(domain.clone(), s.rotation(domain, kind).unwrap().unwrap()) {
        Rotation::Running(running) => running,
        other => panic!("{other:?}"),
    }
}

/// Rotates one page to data key version `to`, with its cursor in the same write batch. Returns whether there was a
/// page.
fn reseal_page(s: &SqliteStore, to: u32, limit: u32) -> bool {
    let running = running(s, &random(), RotationKind::DataKey);
    let page = s.tokens(&random(), running.after(), limit).unwrap();
    let Some(last) = page.last() else {
        assert_commits(s, cursor(running.finish(AT).1));
        return false;
    };
    let (_, write) = running.finish_page(last.token.clone(), u32::try_from(page.len()).unwrap(), AT).unwrap();
    let rows = page.iter().filter_map(|row| {
        let old = row.sealed.as_ref().filter(|sealed| sealed.key.0 != to)?;
        let fresh = sealed(u64::from(old.iv[0]) + 1_000 * u64::from(old.iv[1]) + 1_000_000, to);
        Some(ResealedCard { token: row.token.clone(), old_key: old.key, old_iv: old.iv, sealed: fresh })
    });
    let reseal = key(KeyWrite::Reseal { domain: random(), rows: rows.collect() });
    commit(s, vec![reseal, cursor(write)]).unwrap();
    true
}

fn keys(s: &SqliteStore) -> Vec<(u32, VersionState, u64, u64)> {
    let rows = s.data_keys(&random()).unwrap();
    rows.iter().map(|k| (k.number.0, k.state, k.tokens, k.seal_count)).collect()
}

fn names(s: &SqliteStore, domain: &TokenDomain) -> Vec<CardToken> {
    s.tokens(domain, None, 10_000).unwrap().into_iter().map(|row| row.token).collect()
}

#[test]
fn a_data_key_is_rotated_page_by_page_and_the_tokens_stay() {
    let (dir, s) = store();
    assert_commits(&s, VaultWrite::PutDomain(new_domain(random(), Reuse::Random)));
    assert_commits(&s, put(&random(), (0..50).map(|n| under(n, 1)).collect()));
    let before = names(&s, &random());
    assert_conflicts(&s, retire(1), VaultConflict::Key);
    assert_commits(&s, add_data_key(2));
    assert_conflicts(&s, put(&random(), vec![under(50, 1)]), VaultConflict::Tokens(vec![(0, TokenConflict::Keys)]));
    assert_commits(&s, put(&random(), vec![under(50, 2)]));
    assert_conflicts(&s, retire(1), VaultConflict::Needed { tokens: 50 });
    assert!(reseal_page(&s, 2, 20));
    assert_eq!(
        keys(&s),
        [(1, VersionState::Previous, 50 - moved(&s), 50), (2, VersionState::Current, 1 + moved(&s), 1 + moved(&s))]
    );

    // The node restarts here and resumes from the stored cursor.
    drop(s);
    let s = dir.open();
    assert_eq!(s.rotation(&random(), RotationKind::DataKey).unwrap().unwrap().tokens_done, 20);
    while reseal_page(&s, 2, 20) {}
    assert_eq!(keys(&s), [(1, VersionState::Previous, 0, 50), (2, VersionState::Current, 51, 51)]);
    assert_commits(&s, retire(1));
    assert_conflicts(&s, retire(1), VaultConflict::Key);
    let old = s.data_keys(&random()).unwrap().remove(0);
    assert_eq!((old.state, old.wrapped), (VersionState::Destroyed, None));
    let mut expected = [before, vec![token(50)]].concat();
    expected.sort();
    assert_eq!(names(&s, &random()), expected);
}

/// Rows that are under the second key because a rotation brought them there.
fn moved(s: &SqliteStore) -> u64 {
    let rows = s.tokens(&random(), None, 1_000).unwrap();
    rows.iter().filter(|row| row.sealed.as_ref().unwrap().key.0 == 2 && row.token != token(50)).count() as u64
}

#[test]
fn updates_and_rotations_do_not_undo_each_other() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), vec![under(1, 1), under(2, 1)]));
    let changed = || token_conflict(TokenConflict::Changed);
    assert_commits(&s, update(1, sealed(1, 1), sealed(11, 1)));
    assert_conflicts(&s, update(1, sealed(1, 1), sealed(12, 1)), changed());
    assert_commits(&s, add_data_key(2));
    assert_conflicts(&s, update(1, sealed(11, 1), sealed(12, 1)), changed());

    // The rotation has read both rows, and an update of the first is stored before its page.
    assert_commits(&s, update(1, sealed(11, 1), sealed(12, 2)));
    let rows = vec![replacement(1, sealed(11, 1), sealed(13, 2)), replacement(2, sealed(2, 1), sealed(22, 2))];
    assert_commits(&s, key(KeyWrite::Reseal { domain: random(), rows }));
    assert_eq!(s.token(&random(), &token(1)).unwrap().unwrap().sealed, Some(sealed(12, 2)));
    assert_conflicts(&s, update(2, sealed(2, 1), sealed(23, 2)), changed());
    assert_eq!(keys(&s), [(1, VersionState::Previous, 0, 3), (2, VersionState::Current, 2, 2)]);

    commit(&s, vec![shred(&random(), &[1]), suspend(&random(), 2, true)]).unwrap();
    assert_conflicts(&s, update(1, sealed(12, 2), sealed(14, 2)), token_conflict(TokenConflict::Shredded));
    assert_conflicts(&s, update(2, sealed(22, 2), sealed(24, 2)), token_conflict(TokenConflict::Suspended));
}

#[test]
fn store_with_card_details_can_be_downgraded() {
    let (_dir, s) = file_with_domains();
    let with_details = SealedCard { ciphertext: vec![7; RECORD_BYTES + 16], ..sealed(1, 1) };
    assert_commits(&s, put(&random(), vec![NewToken { sealed: Some(with_details), ..new_token(1, 1) }]));
    assert_eq!(s.downgrade(), Ok(()));
}

#[test]
fn concurrently_modified_row_is_not_overwritten() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), vec![under(1, 1), under(2, 1)]));
    assert_commits(&s, add_data_key(2));
    let reseal = |n: u64, old_iv, from, to| {
        let row = ResealedCard { token: token(n), old_key: DataKeyNumber(from), old_iv, sealed: sealed(n + 100, to) };
        key(KeyWrite::Reseal { domain: random(), rows: vec![row] })
    };
    assert_commits(&s, shred(&random(), &[1]));
    assert_commits(&s, reseal(1, sealed(1, 1).iv, 1, 2));
    assert_eq!(s.token(&random(), &token(1)).unwrap().unwrap().state, StoredState::Shredded);
    assert_commits(&s, reseal(2, sealed(9, 1).iv, 1, 2));
    assert_eq!(s.token(&random(), &token(2)).unwrap().unwrap().sealed, Some(sealed(2, 1)));
    assert_conflicts(&s, reseal(2, sealed(2, 1).iv, 1, 1), VaultConflict::Key);
    assert_commits(&s, reseal(2, sealed(2, 1).iv, 1, 2));
    assert_eq!(s.token(&random(), &token(2)).unwrap().unwrap().sealed, Some(sealed(102, 2)));
}

#[test]
fn rotation_pauses_resumes_and_blocks_a_second_rotation() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), (0..5).map(|n| under(n, 1)).collect()));
    let set = |state| cursor(CursorWrite::SetRotation { domain: random(), kind: RotationKind::DataKey, state, at: AT });
    assert_conflicts(&s, set(RotationState::Paused), VaultConflict::Cursor);
    assert_commits(&s, add_data_key(2));
    assert_conflicts(&s, add_data_key(3), VaultConflict::Rotating);
    assert_commits(&s, set(RotationState::Paused));
    assert_conflicts(&s, add_data_key(3), VaultConflict::Rotating);
    let rotated = |n: u64| {
        let domain = random();
        let after = token(n);
        cursor(CursorWrite::Rotated { domain, kind: RotationKind::DataKey, last_token: after, tokens: 1, at: AT })
    };
    assert_conflicts(&s, rotated(0), VaultConflict::Cursor);
    assert_conflicts(&s, set(RotationState::Finished), VaultConflict::Cursor);
    assert_commits(&s, set(RotationState::Running));
    assert_commits(&s, rotated(0));
    assert_conflicts(&s, rotated(0), VaultConflict::Cursor);
    let (behind, before): (Vec<u64>, Vec<u64>) = (1..5).partition(|n| token(*n) > token(0));
    before.into_iter().for_each(|n| assert_conflicts(&s, rotated(n), VaultConflict::Cursor));
    behind.into_iter().take(1).for_each(|n| assert_commits(&s, rotated(n)));
    assert_commits(&s, set(RotationState::Finished));
    assert_conflicts(&s, set(RotationState::Running), VaultConflict::Cursor);
    assert_commits(&s, add_data_key(3));
    assert_eq!(s.rotation(&random(), RotationKind::DataKey).unwrap().unwrap().last_token, None);
}

#[test]
fn kek_retires_only_when_it_wraps_no_data_key_and_then_awaits_destruction_in_the_hsm() {
    let (_dir, s) = with_domains();
    let first = s.domain_keks(&random()).unwrap().remove(0).kek;
    let newer = |n| WrappedKey { kek_version: KekNumber(2), ..wrapped(n) };
    let retire = |n| key(KeyWrite::RetireKek { domain: random(), number: KekNumber(n), at: AT });
    let rewrap = |from, to| key(KeyWrite::Rewrap { domain: random(), number: DataKeyNumber(1), from, to });
    assert_conflicts(&s, retire(1), VaultConflict::Needed { tokens: 1 });
    let strict = DomainKek { kind: KekKind::Wrapping, ..kek(200) };
    assert_conflicts(&s, key(KeyWrite::AddKek { domain: random(), kek: strict, at: AT }), VaultConflict::Key);
    assert_commits(&s, key(KeyWrite::AddKek { domain: random(), kek: kek(200), at: AT }));
    assert_conflicts(&s, retire(1), VaultConflict::Needed { tokens: 1 });
    assert_conflicts(&s, retire(2), VaultConflict::Key);
    assert_conflicts(&s, rewrap(newer(1), newer(2)), VaultConflict::Key);
    assert_commits(&s, rewrap(wrapped(1), newer(1)));
    assert_conflicts(&s, rewrap(wrapped(1), newer(1)), VaultConflict::Key);
    let under = |s: &SqliteStore| s.domain_keks(&random()).unwrap().iter().map(|k| k.data_keys).collect::<Vec<_>>();
    assert_eq!(under(&s), [0, 1]);
    assert_eq!(s.keys_to_destroy().unwrap(), []);
    assert_commits(&s, retire(1));
    assert_eq!(s.keys_to_destroy().unwrap(), [KeyToDestroy::Kek(first)]);
    assert_conflicts(&s, retire(1), VaultConflict::Key);
    for _ in 0..2 {
        assert_commits(&s, VaultWrite::KeyDestroyed(KeyToDestroy::Kek(first)));
        assert_eq!(s.keys_to_destroy().unwrap(), []);
    }
    let states: Vec<_> = s.domain_keks(&random()).unwrap().iter().map(|k| k.state).collect();
    assert_eq!(states, [VersionState::Destroyed, VersionState::Current]);
    // Deleting the domain queues all remaining keys for destruction.
    assert_commits(&s, VaultWrite::DeleteDomain { domain: random(), at: AT });
    let index = s.index_keys(&random()).unwrap().remove(0).object;
    let left: std::collections::BTreeSet<_> = s.keys_to_destroy().unwrap().into_iter().collect();
    assert_eq!(left, [KeyToDestroy::Kek(kek(200)), KeyToDestroy::Index(IndexKeyId(index))].into());
}

#[test]
fn exhausted_data_key_cannot_encrypt() {
    let (dir, s) = file_with_domains();
    let raw = Connection::open(dir.path().join("node.db")).unwrap();
    raw.execute("UPDATE data_key SET sealed = 2147483648 - 2", []).unwrap();
    let spent = |at| VaultConflict::Tokens(vec![(at, TokenConflict::Spent)]);
    assert_conflicts(&s, put(&random(), vec![under(1, 1), under(2, 1), under(3, 1)]), spent(2));
    assert_commits(&s, put(&random(), vec![under(1, 1), under(2, 1)]));
    assert_conflicts(&s, put(&random(), vec![under(3, 1)]), spent(0));
    assert_commits(&s, add_data_key(2));
    raw.execute("UPDATE data_key SET sealed = 2147483648 WHERE number = 2", []).unwrap();
    let row =
        ResealedCard { token: token(1), old_key: DataKeyNumber(1), old_iv: sealed(1, 1).iv, sealed: sealed(7, 2) };
    let reseal = key(KeyWrite::Reseal { domain: random(), rows: vec![row] });
    assert_conflicts(&s, reseal, token_conflict(TokenConflict::Spent));
}

#[test]
fn index_key_is_backfilled_before_use_and_cleared_before_removal() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&reusing(), (0..10).map(|n| new_token(n, n)).collect()));
    assert_commits(&s, shred(&reusing(), &[9]));
    let add = || key(KeyWrite::AddIndexKey { domain: reusing(), object: [2; 16], shred: false, at: AT });
    let switch = || key(KeyWrite::SwitchIndexKey { domain: reusing(), at: AT });
    assert_conflicts(&s, switch(), VaultConflict::Key);
    assert_commits(&s, add());
    assert_conflicts(&s, add(), VaultConflict::Rotating);

    // New tokens are found under both keys from now on.
    let both = |n, card| {
        let prints = [1, 2].map(|key| (IndexKeyNumber(key), fingerprint(card + 100 * u64::from(key - 1))));
        NewToken { fingerprints: prints.to_vec(), ..new_token(n, card) }
    };
    let keys_changed = VaultConflict::Tokens(vec![(0, TokenConflict::Keys)]);
    assert_conflicts(&s, put(&reusing(), vec![new_token(20, 20)]), keys_changed);
    assert_commits(&s, put(&reusing(), vec![both(20, 20)]));
    let has_one = VaultConflict::Tokens(vec![(0, TokenConflict::Fingerprint(token(3)))]);
    assert_conflicts(&s, put(&reusing(), vec![both(21, 3)]), has_one);

    let fill = |numbers: std::ops::Range<u64>| {
        let rows = numbers.map(|n| (token(n), fingerprint(n + 100))).collect();
        key(KeyWrite::PutFingerprints { domain: reusing(), rows })
    };
    assert_commits(&s, fill(0..5));
    assert_commits(&s, fill(0..5));
    assert_conflicts(&s, switch(), VaultConflict::Cursor);
    assert_commits(&s, cursor(running(&s, &reusing(), RotationKind::IndexKey).finish(AT).1));
    assert_conflicts(&s, switch(), VaultConflict::Needed { tokens: 4 });
    assert_commits(&s, fill(5..10));
    assert_commits(&s, switch());
    let states: Vec<_> = s.index_keys(&reusing()).unwrap().iter().map(|k| k.state).collect();
    assert_eq!(states, [VersionState::Previous, VersionState::Current]);
    for card in (0..9).chain([20]) {
        assert_eq!(of_card(&s, &reusing(), 2, card + 100), [token(card)]);
    }
    assert!(of_card(&s, &reusing(), 2, 109).is_empty(), "a shredded token is not found");

    let retire = |number| {
        let number = IndexKeyNumber(number);
        key(KeyWrite::RetireIndexKey { domain: reusing(), number, fingerprints_max: 6, at: AT })
    };
    assert_conflicts(&s, retire(2), VaultConflict::Key);
    assert_commits(&s, retire(1));
    assert_eq!(s.index_keys(&reusing()).unwrap()[0].state, VersionState::Previous);
    assert_commits(&s, retire(1));
    assert_eq!(s.index_keys(&reusing()).unwrap()[0].state, VersionState::Destroyed);
    assert!((0..10).all(|card| of_card(&s, &reusing(), 1, card).is_empty()));
}

#[test]
fn keys_of_a_domain_that_stores_no_card_numbers_cannot_be_rotated() {
    let (_dir, s) = store();
    let one_way = NewDomain { data_key: None, ..new_domain(random(), Reuse::PerDomain) };
    assert_commits(&s, VaultWrite::PutDomain(one_way));
    assert_conflicts(&s, add_data_key(1), VaultConflict::Key);
    let add = key(KeyWrite::AddIndexKey { domain: random(), object: [2; 16], shred: false, at: AT });
    assert_conflicts(&s, add, VaultConflict::Key);
    assert!(s.data_keys(&random()).unwrap().is_empty());
}

#[test]
fn deleting_a_domain_removes_keys_immediately_and_rows_in_pages() {
    let (_dir, s) = with_domains();
    let of = |n| NewToken { subject: Some(subject("ann")), bucket: Some(("b".into(), 9)), ..new_token(n, n) };
    assert_commits(&s, put(&random(), (0..5).map(of).collect()));
    let purge = || VaultWrite::PurgeDomain { domain: random(), tokens_max: 2 };
    assert_conflicts(&s, purge(), VaultConflict::NotDeleted);
    assert_commits(&s, VaultWrite::DeleteDomain { domain: random(), at: AT });
    let keys = s.data_keys(&random()).unwrap();
    assert!(keys.iter().all(|k| k.state == VersionState::Destroyed && k.wrapped.is_none()));
    assert!(s.index_keys(&random()).unwrap().iter().all(|k| k.state == VersionState::Destroyed));
    assert_eq!(s.token(&random(), &token(1)).unwrap(), None);
    assert!(of_card(&s, &random(), 1, 1).is_empty() && names(&s, &random()).is_empty());
    for write in [put(&random(), vec![]), use_at(&random(), 1, AT), shred(&random(), &[1]), add_data_key(2), retire(1)]
    {
        assert_conflicts(&s, write, VaultConflict::Deleted);
    }
    for left in [3, 1, 0, 0] {
        assert_commits(&s, purge());
        assert_eq!(s.data_keys(&random()).unwrap()[0].tokens, left);
    }
    assert_commits(&s, put(&reusing(), vec![new_token(1, 1)]));
}

#[test]
fn import_cursor_only_advances_and_is_bound_to_its_source_file() {
    let (_dir, s) = with_domains();
    let at = |lines, rejected| ImportRow {
        domain: random(),
        import: RequestId([7; 16]),
        file_digest: [1; 32],
        lines,
        rejected,
        updated_at: UnixMillis(lines),
    };
    let imported = |row| cursor(CursorWrite::Imported(row));
    assert_commits(&s, imported(at(100, 2)));
    assert_commits(&s, imported(at(200, 2)));
    assert_conflicts(&s, imported(at(199, 2)), VaultConflict::Import);
    assert_conflicts(&s, imported(at(300, 1)), VaultConflict::Import);
    assert_conflicts(&s, imported(ImportRow { file_digest: [2; 32], ..at(300, 2) }), VaultConflict::Import);

    // A refused page leaves the cursor unchanged.
    assert_commits(&s, put(&random(), vec![new_token(1, 1)]));
    let page = vec![imported(at(300, 3)), put(&random(), vec![new_token(1, 2)])];
    assert!(matches!(commit(&s, page), Err(StoreError::Vault(VaultConflict::Tokens(_)))));
    assert_eq!(s.import(&random(), &RequestId([7; 16])).unwrap(), Some(at(200, 2)));
    assert_eq!(s.import(&reusing(), &RequestId([7; 16])).unwrap(), None);
}
