//! Token domains and card tokens: each write's precondition, met and violated, and the outcome of concurrent writes.

use crate::helpers::replay::store;
use crate::helpers::wait;
use crate::vault_helpers::*;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rusqlite::{Connection, params};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use tally_domain::token::{CardToken, DataKeyNumber, DomainState, IndexKeyNumber, Reuse, StoredState, TokenDomain};
use tally_domain::{Tenant, UnixMillis};
use tally_ports::store::tokens::{
    KeyWrite, KnownCard, NewDomain, NewToken, SealedCard, TokenConflict, TokenRow, Vault as _, VaultConflict,
    VaultWrite,
};
use tally_ports::store::{Store as _, StoreError, Write, WriteBatch};
use tally_store::SqliteStore;
use tally_tokenization::bind::row_aad;

fn conflict_at(at: usize, conflict: TokenConflict) -> VaultConflict {
    VaultConflict::Tokens(vec![(at, conflict)])
}

fn row(s: &SqliteStore, domain: &TokenDomain, n: u64) -> TokenRow {
    s.token(domain, &token(n)).unwrap().unwrap()
}

#[test]
fn domain_settings_are_immutable_and_its_name_is_never_reused() {
    let (_dir, s) = store();
    let new = || new_domain(random(), Reuse::Random);
    assert_commits(&s, VaultWrite::PutDomain(new()));
    assert_commits(&s, VaultWrite::PutDomain(new()));
    for other in [
        NewDomain { record: b"other format".to_vec(), ..new() },
        NewDomain { reuse: Reuse::PerDomain, ..new() },
        NewDomain { home: crate::helpers::node("node-2"), ..new() },
    ] {
        assert_conflicts(&s, VaultWrite::PutDomain(other), VaultConflict::DomainExists);
    }
    let row = s.token_domain(&random()).unwrap().unwrap();
    assert_eq!((row.record, row.state, row.reuse), (b"record".to_vec(), DomainState::Active, Reuse::Random));
    assert_commits(&s, VaultWrite::DeleteDomain { domain: random(), at: AT });
    assert_commits(&s, VaultWrite::DeleteDomain { domain: random(), at: AT });
    assert_conflicts(&s, VaultWrite::PutDomain(new()), VaultConflict::DomainExists);
    assert_eq!(s.token_domains().unwrap().len(), 1);
    assert_eq!(s.token_domain(&domain("nothing")).unwrap(), None);
    assert_conflicts(&s, put(&domain("nothing"), vec![]), VaultConflict::NoDomain);
}

#[test]
fn card_token_round_trips() {
    let (_dir, s) = with_domains();
    let new = NewToken {
        subject: Some(subject("customer-7")),
        expires_at: Some(UnixMillis(AT.0 + 5)),
        uses_left: Some(3),
        ..new_token(1, 1)
    };
    assert_commits(&s, put(&random(), vec![new.clone()]));
    let expected = TokenRow {
        token: new.token.clone(),
        state: StoredState::Active,
        sealed: new.sealed.clone(),
        facts: Some(new.facts.clone()),
        subject: new.subject.clone(),
        expires_at: new.expires_at,
        uses_left: new.uses_left,
        created_at: AT,
    };
    assert_eq!(row(&s, &random(), 1), expected);
    assert_eq!(of_card(&s, &random(), 1, 1), [token(1)]);
    assert_eq!(s.tokens(&random(), None, 10).unwrap(), [expected]);
    // In another domain or tenant, the card token is unknown.
    let elsewhere = TokenDomain { tenant: Tenant::parse("globex").unwrap(), ..random() };
    for other in [reusing(), elsewhere] {
        assert_eq!(s.token(&other, &token(1)).unwrap(), None);
        assert!(of_card(&s, &other, 1, 1).is_empty());
    }
}

#[test]
fn card_token_insert_is_atomic_and_reports_each_conflict() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&reusing(), vec![new_token(1, 1)]));
    let batch = vec![new_token(2, 2), new_token(1, 3), new_token(4, 1), new_token(5, 5), new_token(6, 5)];
    let write = Write::Vault(put(&reusing(), batch));
    let result = wait(s.commit(WriteBatch { writes: vec![write], log_entries: vec![b"told".to_vec()] }));
    let conflicts = vec![
        (1, TokenConflict::Taken),
        (2, TokenConflict::Fingerprint(token(1))),
        (4, TokenConflict::Fingerprint(token(5))),
    ];
    assert_eq!(result, Err(StoreError::Vault(VaultConflict::Tokens(conflicts))));
    assert_eq!((s.tokens(&reusing(), None, 10).unwrap().len(), s.log_size().unwrap()), (1, 0));
    assert_commits(&s, put(&reusing(), vec![new_token(2, 2), new_token(5, 5)]));
    assert_eq!(s.tokens(&reusing(), None, 10).unwrap().len(), 3);
}

#[test]
fn concurrent_inserts_of_one_card_all_get_the_same_token() {
    let (_dir, s) = with_domains();
    let threads = 16_u64;
    let got: Vec<BTreeMap<u64, CardToken>> = std::thread::scope(|scope| {
        let work = |thread: u64| {
            let s = &s;
            move || {
                let tokenize = |card| match commit(s, vec![put(&reusing(), vec![new_token(thread * 100 + card, card)])])
                {
                    Ok(_) => token(thread * 100 + card),
                    Err(StoreError::Vault(VaultConflict::Tokens(conflicts))) => match conflicts.as_slice() {
                        [(0, TokenConflict::Fingerprint(first))] => first.clone(),
                        other => panic!("{other:?}"),
                    },
                    Err(other) => panic!("{other:?}"),
                };
                (0..20).map(|card| (card, tokenize(card))).collect()
            }
        };
        let handles: Vec<_> = (0..threads).map(|thread| scope.spawn(work(thread))).collect();
        handles.into_iter().map(|handle| handle.join().unwrap()).collect()
    });
    assert!(got.iter().all(|tokens| *tokens == got[0]));
    assert_eq!(s.tokens(&reusing(), None, 1_000).unwrap().len(), 20);
    for card in 0..20 {
        assert_eq!(of_card(&s, &reusing(), 1, card), [got[0][&card].clone()]);
    }
}

#[test]
fn per_subject_reuse_gives_each_subject_its_own_card_token() {
    let (_dir, s) = store();
    assert_commits(&s, VaultWrite::PutDomain(new_domain(reusing(), Reuse::PerSubject)));
    let of = |n, owner: Option<&str>| NewToken { subject: owner.map(subject), ..new_token(n, 1) };
    assert_commits(&s, put(&reusing(), vec![of(1, Some("a")), of(2, Some("b")), of(3, None)]));
    for (n, owner, first) in [(4, Some("a"), 1), (5, Some("b"), 2), (6, None, 3)] {
        assert_conflicts(
            &s,
            put(&reusing(), vec![of(n, owner)]),
            conflict_at(0, TokenConflict::Fingerprint(token(first))),
        );
    }
    assert_eq!(of_card(&s, &reusing(), 1, 1).len(), 3);
    let of_a =
        s.tokens_by_fingerprint(&reusing(), (IndexKeyNumber(1), fingerprint(1)), Some(&subject("a")), 9).unwrap();
    assert_eq!(of_a, [token(1)]);
}

#[test]
fn known_cards_are_exactly_those_that_the_write_refuses() {
    use rand::{RngExt as _, SeedableRng as _};
    for reuse in [Reuse::PerDomain, Reuse::PerSubject] {
        let (_dir, s) = store();
        assert_commits(&s, VaultWrite::PutDomain(new_domain(reusing(), reuse)));
        let mut rng = rand::rngs::StdRng::seed_from_u64(1);
        let mut known_count = 0;

        for first in (0..400).step_by(10) {
            let draw = |n| {
                let owner = ["a", "b"].get(rng.random_range(0..3)).filter(|_| reuse == Reuse::PerSubject);
                NewToken { subject: owner.copied().map(subject), ..new_token(n, rng.random_range(0..100)) }
            };
            let cards: Vec<_> = (first..first + 10).map(draw).collect();
            let known = s.known_cards(&reusing(), &cards, AT).unwrap();
            known_count += known.len();

            if !known.is_empty() {
                let token_of = |card: &KnownCard| match card {
                    KnownCard::Stored(token) => token.clone(),
                    KnownCard::Repeats(earlier) => cards[*earlier].token.clone(),
                };
                let conflicts = known.iter().map(|(at, card)| (*at, TokenConflict::Fingerprint(token_of(card))));
                assert_conflicts(&s, put(&reusing(), cards.clone()), VaultConflict::Tokens(conflicts.collect()));
            }
            let new = cards.into_iter().enumerate().filter(|(at, _)| known.iter().all(|(index, _)| index != at));
            assert_commits(&s, put(&reusing(), new.map(|(_, card)| card).collect()));
        }
        assert!(known_count > 100, "{known_count}");
    }
}

#[test]
fn drafts_that_collide_with_a_token_or_each_other_do_not_confuse_known_cards() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&reusing(), vec![new_token(1, 1)]));
    let cards = [new_token(1, 2), new_token(1, 3), new_token(2, 1), new_token(3, 2)];
    let known = vec![(2, KnownCard::Stored(token(1))), (3, KnownCard::Repeats(0))];
    assert_eq!(s.known_cards(&reusing(), &cards, AT), Ok(known));
}

#[test]
fn card_with_an_expired_token_is_not_known() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&reusing(), vec![NewToken { expires_at: Some(AT.plus(10)), ..new_token(1, 1) }]));
    assert_eq!(s.known_cards(&reusing(), &[new_token(2, 1)], AT), Ok(vec![(0, KnownCard::Stored(token(1)))]));
    assert_eq!(s.known_cards(&reusing(), &[new_token(2, 1)], AT.plus(10)), Ok(vec![]));
}

#[test]
fn card_has_many_tokens_when_reuse_is_off() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), (0..50).map(|n| new_token(n, 1)).collect()));
    assert_commits(&s, put(&random(), (50..60).map(|n| new_token(n, 1)).collect()));
    let mut expected: Vec<_> = (0..60).map(token).collect();
    expected.sort();
    assert_eq!(of_card(&s, &random(), 1, 1), expected);
    assert_eq!(
        s.tokens_by_fingerprint(&random(), (IndexKeyNumber(1), fingerprint(1)), None, 7).unwrap(),
        expected[..7]
    );
}

#[test]
fn expired_card_token_is_replaced_for_reuse_but_stays_searchable() {
    let (_dir, s) = with_domains();
    let expires = UnixMillis(AT.0 + 10);
    assert_commits(&s, put(&reusing(), vec![NewToken { expires_at: Some(expires), ..new_token(1, 1) }]));
    let later = |at| VaultWrite::PutTokens { domain: reusing(), tokens: vec![new_token(2, 1)], at };
    assert_conflicts(&s, later(UnixMillis(expires.0 - 1)), conflict_at(0, TokenConflict::Fingerprint(token(1))));
    assert_commits(&s, later(expires));
    assert_eq!(of_card(&s, &reusing(), 1, 1), in_order([1, 2]));
    assert_conflicts(&s, use_at(&reusing(), 1, expires), token_conflict(TokenConflict::Expired));
    assert_commits(&s, use_at(&reusing(), 2, expires));
}

fn in_order<const N: usize>(numbers: [u64; N]) -> [CardToken; N] {
    let mut tokens = numbers.map(token);
    tokens.sort();
    tokens
}

#[test]
fn expired_tokens_stay_searchable_during_an_index_rotation_in_every_reuse_mode() {
    for reuse in [Reuse::Random, Reuse::PerDomain, Reuse::PerSubject] {
        let (_dir, s) = store();
        let d = domain("cards");
        assert_commits(&s, VaultWrite::PutDomain(new_domain(d.clone(), reuse)));
        let owner = (reuse != Reuse::PerDomain).then(|| subject("a"));
        let expired = |n| NewToken { expires_at: Some(AT), subject: owner.clone(), ..new_token(n, 1) };
        (1..=2).for_each(|n| assert_commits(&s, put(&d, vec![expired(n)])));

        assert_commits(&s, key(KeyWrite::AddIndexKey { domain: d.clone(), object: [2; 16], shred: false, at: AT }));
        let both = vec![(IndexKeyNumber(1), fingerprint(1)), (IndexKeyNumber(2), fingerprint(2))];
        (3..=4).for_each(|n| assert_commits(&s, put(&d, vec![NewToken { fingerprints: both.clone(), ..expired(n) }])));
        let rows = (1..=4).map(|n| (token(n), fingerprint(2))).collect();
        assert_commits(&s, key(KeyWrite::PutFingerprints { domain: d.clone(), rows }));

        assert_eq!(of_card(&s, &d, 1, 1), in_order([1, 2, 3, 4]));
        assert_eq!(of_card(&s, &d, 2, 2), in_order([1, 2, 3, 4]));
    }
}

#[test]
fn reindexed_token_is_found_but_neither_reused_nor_revived() {
    let (dir, s) = file_with_domains();
    assert_commits(&s, put(&reusing(), vec![new_token(1, 1)]));
    drop(s);
    let path = dir.path().join("node.db");
    Connection::open(&path).unwrap().execute("DELETE FROM fingerprint", []).unwrap();
    let s = tally_store::SqliteStore::open(&path).unwrap();
    assert!(!s.has_fingerprint(&reusing(), &token(1)).unwrap());

    let reindex = |number| {
        let fingerprints = vec![(IndexKeyNumber(number), fingerprint(1))];
        key(KeyWrite::Reindex { domain: reusing(), token: token(1), fingerprints })
    };
    assert_conflicts(&s, reindex(2), token_conflict(TokenConflict::Keys));
    commit(&s, vec![reindex(1), reindex(1), put(&reusing(), vec![new_token(2, 1)])]).unwrap();
    assert_eq!(of_card(&s, &reusing(), 1, 1), in_order([1, 2]));

    commit(&s, vec![shred(&reusing(), &[1]), reindex(1)]).unwrap();
    assert_eq!(of_card(&s, &reusing(), 1, 1), [token(2)]);
}

#[test]
fn concurrent_uses_are_all_counted() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), vec![NewToken { uses_left: Some(3), ..new_token(1, 1) }, new_token(2, 2)]));
    let used = AtomicU32::new(0);
    let refused = AtomicU32::new(0);
    std::thread::scope(|scope| {
        for _ in 0..12 {
            scope.spawn(|| match commit(&s, vec![use_at(&random(), 1, AT)]) {
                Ok(_) => used.fetch_add(1, Ordering::SeqCst),
                Err(e) => {
                    assert_eq!(e, StoreError::Vault(token_conflict(TokenConflict::UsedUp)));
                    refused.fetch_add(1, Ordering::SeqCst)
                }
            });
        }
    });
    assert_eq!((used.into_inner(), refused.into_inner()), (3, 9));
    assert_eq!(row(&s, &random(), 1).uses_left, Some(0));
    (0..10).for_each(|_| assert_commits(&s, use_at(&random(), 2, AT)));
}

#[test]
fn card_token_is_usable_only_in_the_required_state() {
    let (_dir, s) = with_domains();
    let expiring = NewToken { expires_at: Some(UnixMillis(AT.0 + 1)), ..new_token(2, 2) };
    assert_commits(&s, put(&random(), vec![new_token(1, 1), expiring, new_token(3, 3)]));
    assert_commits(&s, suspend(&random(), 1, true));
    assert_conflicts(&s, use_at(&random(), 1, AT), token_conflict(TokenConflict::Suspended));
    assert_commits(&s, suspend(&random(), 1, false));
    assert_commits(&s, use_at(&random(), 1, AT));
    assert_commits(&s, use_at(&random(), 2, AT));
    assert_conflicts(&s, use_at(&random(), 2, UnixMillis(AT.0 + 1)), token_conflict(TokenConflict::Expired));
    assert_commits(&s, shred(&random(), &[3]));
    assert_conflicts(&s, use_at(&random(), 3, AT), token_conflict(TokenConflict::Shredded));
    assert_conflicts(&s, suspend(&random(), 3, false), token_conflict(TokenConflict::Shredded));
    for unknown in
        [use_at(&random(), 9, AT), use_at(&reusing(), 1, AT), suspend(&random(), 9, true), shred(&random(), &[9])]
    {
        assert_conflicts(&s, unknown, token_conflict(TokenConflict::Unknown));
    }
}

#[test]
fn suspended_domain_blocks_issue_and_use_but_allows_shredding() {
    let (_dir, s) = with_domains();
    assert_commits(&s, put(&random(), vec![new_token(1, 1)]));
    let set = |state| VaultWrite::SetDomainState { domain: random(), state, at: AT };
    assert_commits(&s, set(DomainState::Suspended));
    assert_conflicts(&s, put(&random(), vec![new_token(2, 2)]), VaultConflict::Suspended);
    assert_conflicts(&s, use_at(&random(), 1, AT), VaultConflict::Suspended);
    assert_commits(&s, set(DomainState::Active));
    assert_commits(&s, use_at(&random(), 1, AT));
    assert_commits(&s, set(DomainState::Suspended));
    assert_commits(&s, shred(&random(), &[1]));
}

#[test]
fn shredding_erases_the_card_data_and_leaves_only_the_token() {
    let (_dir, s) = with_domains();
    let of = |n, owner: &str| NewToken { subject: Some(subject(owner)), ..new_token(n, n) };
    assert_commits(&s, put(&reusing(), vec![of(1, "ann"), of(2, "ann"), of(3, "bob")]));
    let tokens_of = |owner: &str, after| s.tokens_by_subject(&reusing(), &subject(owner), after, 10).unwrap();
    let mut of_ann = vec![token(1), token(2)];
    of_ann.sort();
    assert_eq!(tokens_of("ann", None), of_ann);
    assert_eq!(tokens_of("ann", Some(&of_ann[0])), of_ann[1..]);
    assert_commits(&s, shred(&reusing(), &[1]));
    assert_eq!(tokens_of("ann", None), [token(2)]);
    assert_commits(&s, shred(&reusing(), &[1, 2]));
    let bare = TokenRow {
        token: token(1),
        state: StoredState::Shredded,
        sealed: None,
        facts: None,
        subject: None,
        expires_at: None,
        uses_left: None,
        created_at: AT,
    };
    assert_eq!(row(&s, &reusing(), 1), bare);
    assert!(of_card(&s, &reusing(), 1, 1).is_empty() && tokens_of("ann", None).is_empty());
    assert_eq!(tokens_of("bob", None), [token(3)]);
    assert_conflicts(&s, put(&reusing(), vec![new_token(1, 9)]), conflict_at(0, TokenConflict::Taken));
    assert_commits(&s, put(&reusing(), vec![new_token(4, 1)]));
}

#[test]
fn bucket_never_exceeds_its_limit_and_counts_shredded_tokens() {
    let (_dir, s) = with_domains();
    let of = |n, bucket: &str| NewToken { bucket: Some((bucket.into(), 2)), ..new_token(n, n) };
    assert_commits(&s, put(&random(), vec![of(1, "a"), of(2, "b"), of(3, "a")]));
    assert_commits(&s, shred(&random(), &[1]));
    assert_conflicts(&s, put(&random(), vec![of(4, "b"), of(5, "a")]), conflict_at(1, TokenConflict::BucketFull));
    assert_commits(&s, put(&random(), vec![of(4, "b")]));
    assert_conflicts(&s, put(&random(), vec![of(6, "b")]), conflict_at(0, TokenConflict::BucketFull));
}

#[test]
fn new_tokens_must_use_exactly_the_current_keys() {
    let (_dir, s) = with_domains();
    let print = |key| (IndexKeyNumber(key), fingerprint(1));
    for wrong in [
        NewToken { sealed: Some(sealed(1, 2)), ..new_token(1, 1) },
        NewToken { sealed: None, ..new_token(1, 1) },
        NewToken { fingerprints: vec![], ..new_token(1, 1) },
        NewToken { fingerprints: vec![print(2)], ..new_token(1, 1) },
        NewToken { fingerprints: vec![print(1), print(2)], ..new_token(1, 1) },
        NewToken { fingerprints: vec![print(1), print(1)], ..new_token(1, 1) },
    ] {
        assert_conflicts(&s, put(&random(), vec![wrong]), conflict_at(0, TokenConflict::Keys));
    }
    let one_way = NewDomain { data_key: None, ..new_domain(domain("one-way"), Reuse::PerDomain) };
    assert_commits(&s, VaultWrite::PutDomain(one_way));
    assert_conflicts(&s, put(&domain("one-way"), vec![new_token(1, 1)]), conflict_at(0, TokenConflict::Keys));
    assert_commits(&s, put(&domain("one-way"), vec![NewToken { sealed: None, ..new_token(1, 1) }]));
    assert_eq!(row(&s, &domain("one-way"), 1).sealed, None);
}

/// The caller supplies the AAD, so a row that was moved to another card token, domain or key version fails to decrypt.
#[test]
fn swapped_rows_fail_to_decrypt() {
    let (dir, s) = file_with_domains();
    let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).unwrap());
    let seal = |n: u64, pan: &[u8]| {
        let mut bytes = pan.to_vec();
        let iv = sealed(n, 1).iv;
        let aad = Aad::from(row_aad(&random(), &token(n), DataKeyNumber(1)).0);
        cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(iv), aad, &mut bytes).unwrap();
        NewToken { sealed: Some(SealedCard { key: DataKeyNumber(1), iv, ciphertext: bytes }), ..new_token(n, n) }
    };
    let open = |n: u64| {
        let row = s.token(&random(), &token(n)).unwrap().unwrap();
        let sealed = row.sealed.unwrap();
        let aad = Aad::from(row_aad(&random(), &row.token, sealed.key).0);
        let mut bytes = sealed.ciphertext;
        let nonce = Nonce::assume_unique_for_key(sealed.iv);
        cipher.open_in_place(nonce, aad, &mut bytes).map(|pan| pan.to_vec()).ok()
    };
    assert_commits(&s, put(&random(), vec![seal(1, b"4111111111111111"), seal(2, b"5555555555554444")]));
    assert_eq!(open(1).as_deref(), Some(&b"4111111111111111"[..]));
    let raw = Connection::open(dir.path().join("node.db")).unwrap();
    let swap =
        "UPDATE token SET iv = CASE token WHEN ?1 THEN ?4 ELSE ?3 END, sealed = CASE token WHEN ?1 THEN ?6 ELSE ?5 END
                WHERE token IN (?1, ?2)";
    let [one, two] = [1, 2].map(|n| row(&s, &random(), n).sealed.unwrap());
    let a = token(1);
    let b = token(2);
    let swapped = raw.execute(swap, params![a.as_str(), b.as_str(), one.iv, two.iv, one.ciphertext, two.ciphertext]);
    assert_eq!(swapped.unwrap(), 2);
    assert_eq!((open(1), open(2)), (None, None));
    // Changing only a row's key version number makes decryption fail.
    assert_commits(&s, put(&random(), vec![seal(3, b"378282246310005")]));
    assert_commits(
        &s,
        VaultWrite::Key(KeyWrite::AddDataKey { domain: random(), key: wrapped(2), shred: false, at: AT }),
    );
    assert_eq!(raw.execute("UPDATE token SET data_key = 2 WHERE token = ?1", [token(3).as_str()]).unwrap(), 1);
    assert_eq!((row(&s, &random(), 3).sealed.unwrap().key, open(3)), (DataKeyNumber(2), None));
}

/// The schema itself rejects these changes, from any writer.
#[test]
fn schema_rejects_invalid_changes_from_any_writer() {
    let (dir, s) = file_with_domains();
    assert_commits(&s, put(&reusing(), vec![new_token(1, 1), new_token(2, 2)]));
    assert_commits(&s, shred(&reusing(), &[2]));
    assert_commits(&s, VaultWrite::DeleteDomain { domain: random(), at: AT });
    let raw = Connection::open(dir.path().join("node.db")).unwrap();
    for sql in [
        "UPDATE token_domain SET record = x'00'",
        "UPDATE token_domain SET reuse = 1",
        "UPDATE token_domain SET state = 1 WHERE name = 'random'",
        "DELETE FROM token_domain",
        "UPDATE data_key SET state = 2, kek = 'k', kek_version = 1, wrapped = x'00' WHERE state = 4",
        "UPDATE data_key SET wrapped = NULL WHERE state = 2",
        "UPDATE token SET state = 1, brand = 1, bin = '4', last4 = '1111', digits = 16 WHERE state = 3",
        "UPDATE token SET state = 3 WHERE state = 1",
        "UPDATE token SET iv = x'00'",
        "UPDATE token SET uses_left = -1",
        "UPDATE token SET data_key = 9 WHERE state = 1",
        "INSERT INTO fingerprint SELECT domain, 'other', index_key, fingerprint, scope, draw FROM fingerprint",
    ] {
        assert!(raw.execute(sql, []).is_err(), "{sql}");
    }
    assert_eq!(of_card(&s, &reusing(), 1, 1), [token(1)]);
}
