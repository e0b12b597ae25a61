//! The vault on disk: deleted data remains in no file, and a card token takes little space.

use crate::vault_helpers::*;
use std::path::Path;
use tally_domain::token::{DataKeyNumber, Reuse};
use tally_ports::store::tokens::{KeyWrite, NewToken, ResealedCard, Vault as _, VaultWrite};
use tally_store::SqliteStore;

/// Which of these byte strings are in a file of the directory.
fn find_in_files(dir: &Path, needles: &[Vec<u8>]) -> Vec<usize> {
    let files: Vec<Vec<u8>> =
        std::fs::read_dir(dir).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
    let starts: std::collections::HashMap<&[u8], usize> =
        needles.iter().enumerate().map(|(at, needle)| (&needle[..12], at)).collect();
    let mut hits: Vec<usize> =
        files.iter().flat_map(|file| file.windows(12)).filter_map(|window| starts.get(window).copied()).collect();
    hits.sort_unstable();
    hits.dedup();
    hits
}

fn secrets(numbers: impl Iterator<Item = u64>) -> Vec<Vec<u8>> {
    let of = |n: u64| [sealed(n, 1).ciphertext, sealed(n, 1).iv.to_vec(), fingerprint(n).0.to_vec()];
    numbers.flat_map(of).collect()
}

#[test]
fn shredded_data_remains_in_no_file() {
    let (dir, s) = file_with_domains();
    let of = |n: u64| NewToken { subject: Some(subject(&format!("customer-number-{n:06}"))), ..new_token(n, n) };
    // Use many write batches and unordered card tokens, so that pages split and rows move.
    for batch in (0..3_000).collect::<Vec<_>>().chunks(50) {
        assert_commits(&s, put(&random(), batch.iter().map(|n| of(*n)).collect()));
    }
    assert!(!find_in_files(dir.path(), &secrets(0..3_000)).is_empty());
    let shredded = |n: &u64| n % 3 != 1;
    for batch in (0..3_000).filter(shredded).collect::<Vec<_>>().chunks(100) {
        assert_commits(&s, shred(&random(), batch));
    }
    s.purge_wal().unwrap();
    let left = find_in_files(dir.path(), &secrets((0..3_000).filter(shredded)));
    assert_eq!(left.len(), 0, "{} of 6000 secrets are still in a file", left.len());
    assert_eq!(find_in_files(dir.path(), &secrets((0..3_000).filter(|n| !shredded(n)))).len(), 3_000);
}

#[test]
fn purge_that_a_reader_blocked_is_retried_without_another_call() {
    let (dir, s) = file_with_domains();
    assert_commits(&s, put(&random(), vec![new_token(1, 1)]));
    let reader = rusqlite::Connection::open(dir.path().join("node.db")).unwrap();
    reader.execute_batch("BEGIN").unwrap();
    reader.query_row("SELECT count(*) FROM token", [], |_| Ok(())).unwrap();
    assert_commits(&s, shred(&random(), &[1]));
    s.purge_wal().unwrap_err();
    assert!(!find_in_files(dir.path(), &secrets(1..2)).is_empty());
    drop(reader);
    let is_gone = |_| {
        std::thread::sleep(std::time::Duration::from_millis(250));
        find_in_files(dir.path(), &secrets(1..2)).is_empty()
    };
    assert!((0..400).any(is_gone), "the card stays in the write-ahead log");
}

#[test]
fn journal_shows_which_entries_erase_secrets() {
    let (dir, s) = with_domains();
    let erases = |write| {
        dir.erases_secrets(|| {
            assert_commits(&s, write);
        })
    };
    assert!(!erases(put(&random(), vec![NewToken { subject: Some(subject("customer")), ..new_token(1, 1) }])));
    assert!(!erases(put(&reusing(), vec![new_token(2, 2)])));
    assert!(!erases(VaultWrite::Use { domain: random(), token: token(1), at: AT }));
    assert!(erases(shred(&random(), &[1])));
    assert!(erases(VaultWrite::DeleteDomain { domain: reusing(), at: AT }));
}

/// The follower of `with_domains` checks the digests when the test ends.
#[test]
fn digests_of_ranges_match_at_a_follower_while_cards_change() {
    let (_dir, s) = with_domains();
    for batch in (0..3_000).collect::<Vec<_>>().chunks(500) {
        assert_commits(&s, put(&random(), batch.iter().map(|n| new_token(*n, *n)).collect()));
    }
    let mut comparison = s.comparison().unwrap();
    let mut ranges = 0;
    while comparison.publish_next().unwrap().is_some() {
        assert_commits(&s, shred(&random(), &[ranges]));
        ranges += 1;
    }
    assert!(ranges > s.table_digests().unwrap().len() as u64, "the cards take several ranges");
}

#[test]
fn old_ciphertexts_and_destroyed_keys_are_in_no_file() {
    let (dir, s) = file_with_domains();
    assert_commits(&s, put(&random(), (0..500).map(|n| new_token(n, n)).collect()));
    assert_commits(
        &s,
        VaultWrite::Key(KeyWrite::AddDataKey { domain: random(), key: wrapped(2), shred: false, at: AT }),
    );
    let reseal = |n: u64| ResealedCard {
        token: token(n),
        old_key: DataKeyNumber(1),
        old_iv: sealed(n, 1).iv,
        sealed: sealed(n + 10_000, 2),
    };
    assert_commits(&s, VaultWrite::Key(KeyWrite::Reseal { domain: random(), rows: (0..500).map(reseal).collect() }));
    assert_commits(&s, VaultWrite::Key(KeyWrite::RetireDataKey { domain: random(), number: DataKeyNumber(1), at: AT }));
    assert_commits(&s, VaultWrite::DeleteDomain { domain: reusing(), at: AT });
    s.purge_wal().unwrap();
    let old: Vec<Vec<u8>> = (0..500).map(|n| sealed(n, 1).ciphertext).chain([wrapped(1).wrapped]).collect();
    assert_eq!(find_in_files(dir.path(), &old), [0; 0]);
    assert_eq!(find_in_files(dir.path(), &[sealed(10_007, 2).ciphertext, wrapped(2).wrapped]), [0, 1]);
}

/// Maximum database bytes per card token. With a hundred thousand of them, each takes 313, or 390 if every second one
/// has its own subject.
const TOKEN_BYTES_MAX: u64 = 400;

#[test]
fn card_token_uses_little_disk_space() {
    for (tokens, customers, label) in [(20_000_u64, None, "without subjects"), (50_000, Some(25_000), "with subjects")]
    {
        let (_dir, path) = database();
        let s = SqliteStore::open(&path).unwrap();
        assert_commits(&s, VaultWrite::PutDomain(new_domain(reusing(), Reuse::PerDomain)));
        let of = |n: &u64| {
            let subject = customers.map(|customers: u64| subject(&format!("customer-{}", n % customers)));
            NewToken { subject, ..new_token(*n, *n) }
        };
        for batch in (0..tokens).collect::<Vec<_>>().chunks(1_000) {
            assert_commits(&s, put(&reusing(), batch.iter().map(of).collect()));
        }
        s.purge_wal().unwrap();
        let bytes = std::fs::metadata(&path).unwrap().len() / tokens;
        println!("{bytes} bytes a token {label}, of {tokens}");
        assert!(bytes <= TOKEN_BYTES_MAX, "{bytes} bytes a token {label}");
    }
}
