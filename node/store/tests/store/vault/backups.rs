//! The store's backup export restores the same vault, whatever is written between two reads.

use crate::helpers::{self, replay};
use crate::vault_helpers::*;
use std::collections::HashMap;
use tally_domain::token::{DataKeyNumber, Reuse};
use tally_domain::{ClusterId, Digest, ExactPurpose, HsmKeyRecord, KeyName, Material};
use tally_ports::store::Write;
use tally_ports::store::hsm_backup::{
    BackupWrite, HsmBackupStore as _, KeyImage, PAGE_ROWS, PageImage, PageRef, RESTORE_SEAL_COUNT_MARGIN, SavedFile,
};
use tally_ports::store::tokens::{
    CursorWrite, ImportRow, KeyWrite, NewToken, ResealedCard, TokenConflict, Vault as _, VaultConflict, VaultWrite,
};
use tally_store::SqliteStore;

/// More than two pages.
const CARDS: u64 = 2_200;

fn name() -> KeyName {
    helpers::key("random")
}

fn backup(s: &SqliteStore, write: BackupWrite) {
    assert_commits(s, VaultWrite::Backup(write));
}

fn card(n: u64) -> NewToken {
    NewToken { subject: Some(subject(&format!("c{}", n / 2))), uses_left: Some(9), ..new_token(n, n / 3) }
}

fn in_bucket(n: u64) -> VaultWrite {
    put(&random(), vec![NewToken { bucket: Some(("411111-1111".into(), 2)), ..card(n) }])
}

fn imported(n: u64) -> VaultWrite {
    let import = helpers::request(n);
    let source = hash("file", 0);
    cursor(CursorWrite::Imported(ImportRow {
        domain: random(),
        import,
        file_digest: source,
        lines: 7,
        rejected: 1,
        updated_at: AT,
    }))
}

/// Fills a domain before anything tracks it.
fn fill(s: &SqliteStore) {
    let record = HsmKeyRecord {
        cluster: ClusterId::parse("test").unwrap(),
        name: name(),
        tenant: helpers::tenant(),
        request_id: helpers::request(0),
        purpose: ExactPurpose::Tokenize,
        home: helpers::node("node-1"),
        material: Material::Tokens { spec: Digest::of(b"record") },
        imported: false,
    };
    helpers::assert_commits(s, Write::PutHsmKey { name: name(), record: record.to_bytes(), intent: vec![], at: AT });
    let new = VaultWrite::PutDomain(new_domain(random(), Reuse::Random));
    commit(s, vec![new, put(&random(), (0..CARDS).map(card).collect()), in_bucket(9_000), imported(1)]).unwrap();
}

#[derive(Default)]
struct BackupDir {
    pages: HashMap<Vec<u8>, PageImage>,
    key: KeyImage,
    cards_written: usize,
}

impl BackupDir {
    /// Saves up to three pages and returns whether the backup is complete. `meanwhile` is committed between the export
    /// and its acknowledgement.
    fn save(&mut self, s: &SqliteStore, meanwhile: Vec<VaultWrite>) -> bool {
        let unsaved = s.unsaved_changes(&name(), 3).unwrap();
        commit(s, meanwhile).unwrap();
        let mut pages = Vec::new();
        for (number, changes, page) in unsaved.pages {
            let digest = Digest::of(format!("{page:?}").as_bytes());
            self.cards_written += page.cards.len();
            self.pages.insert(digest.0.to_vec(), page);
            pages.push((number, SavedFile { digest, changes }));
        }
        let key = unsaved.key.map(|(changes, key)| {
            self.key = key;
            self.key.pages.extend(pages.iter().map(|(n, file)| PageRef { number: *n, digest: file.digest.0.to_vec() }));
            self.key.pages.sort_by_key(|page| page.number);
            self.pages.retain(|digest, _| self.key.pages.iter().any(|page| page.digest == *digest));
            SavedFile { digest: Digest::of(b"key"), changes }
        });
        backup(s, BackupWrite::Saved { name: name(), pages, key });
        key.is_some()
    }

    fn save_until_current(&mut self, s: &SqliteStore) {
        while s.tracked_keys().unwrap().iter().any(|key| key.changed || key.needs_maintenance) {
            backup(s, BackupWrite::Maintain(name()));
            self.save(s, vec![]);
        }
    }

    fn assert_restores_to(&self, s: &SqliteStore) {
        let (_dir, path) = database();
        self.assert_restores_over(&SqliteStore::open(&path).unwrap(), s);
    }

    /// Restores into `new`, the highest page twice as after a crash, and compares with `s`.
    fn assert_restores_over(&self, new: &SqliteStore, s: &SqliteStore) {
        let image = Box::new(self.key.clone());
        backup(
            new,
            BackupWrite::Restore {
                name: name(),
                file: Digest::of(b"key"),
                newest_manifest_at: AT,
                image,
                wrapped_for_standby: vec![],
            },
        );
        for page in self.key.pages.last().into_iter().chain(self.key.pages.iter().rev()) {
            backup(new, BackupWrite::RestorePage(name(), self.pages[&page.digest].clone()));
        }
        let d = random();
        assert!(new.tokens(&d, None, 9_999).unwrap() == s.tokens(&d, None, 9_999).unwrap());
        (0..CARDS / 3).for_each(|n| assert_eq!(of_card(new, &d, 1, n), of_card(s, &d, 1, n)));
        for import in [1, 2].map(helpers::request) {
            assert_eq!(new.import(&d, &import).unwrap().unwrap(), s.import(&d, &import).unwrap().unwrap());
        }
        let [restored, original] = [new, s].map(|s| s.data_keys(&d).unwrap().pop().unwrap());
        assert_eq!(
            (restored.tokens, restored.seal_count),
            (original.tokens, original.seal_count + RESTORE_SEAL_COUNT_MARGIN)
        );
        if restored.number == DataKeyNumber(1) {
            assert_conflicts(new, in_bucket(9_002), VaultConflict::Tokens(vec![(0, TokenConflict::BucketFull)]));
        }
    }
}

#[test]
fn backup_restores_the_vault_exactly_with_no_stale_rows() {
    let (_dir, s) = replay::store();
    let mut backup_dir = BackupDir::default();
    let d = random();
    fill(&s);
    backup(&s, BackupWrite::Maintain(name()));
    assert!(!backup_dir.save(&s, vec![in_bucket(9_001), shred(&d, &[1, 2, 3])]), "older rows are not all taken in");
    backup_dir.save_until_current(&s);
    assert_commits(&s, imported(2));
    for round in 1..4 {
        let n = round * 500;
        let changes =
            |n| vec![use_at(&d, n, AT), suspend(&d, n + 1, true), shred(&d, &[n + 2]), put(&d, vec![card(CARDS + n)])];
        commit(&s, changes(n)).unwrap();
        backup_dir.save(&s, changes(n + 10));
        assert_commits(&s, update(n + 3, sealed(n + 3, 1), sealed(n + 30_000, 1)));
        while !backup_dir.save(&s, vec![]) {}
        backup_dir.assert_restores_to(&s);
        backup(&s, BackupWrite::Maintain(name()));
    }
    assert_commits(&s, key(KeyWrite::AddDataKey { domain: d.clone(), key: wrapped(2), shred: false, at: AT }));
    let reseal = |n| ResealedCard {
        token: token(n),
        old_key: DataKeyNumber(1),
        old_iv: sealed(n, 1).iv,
        sealed: sealed(n + 20_000, 2),
    };
    assert_commits(&s, key(KeyWrite::Reseal { domain: d, rows: (0..CARDS / 2).map(reseal).collect() }));
    while !backup_dir.save(&s, vec![]) {}
    backup_dir.assert_restores_to(&s);

    let (_older_dir, older) = replay::store();
    fill(&older);
    BackupDir::default().save_until_current(&older);
    backup_dir.assert_restores_over(&older, &s);
}

#[test]
fn change_rewrites_one_page_and_deleted_data_is_purged_from_the_backup() {
    let (_dir, s) = replay::store();
    let mut backup_dir = BackupDir::default();
    let d = random();
    fill(&s);
    backup_dir.save_until_current(&s);
    let holds = |backup_dir: &BackupDir, n| {
        let ciphertext = Some(sealed(n, 1).ciphertext);
        backup_dir.pages.values().flat_map(|page| &page.cards).any(|card| card.sealed == ciphertext)
    };
    backup_dir.cards_written = 0;
    commit(&s, vec![put(&d, vec![card(CARDS)]), shred(&d, &[5, 6, 7])]).unwrap();
    assert!(backup_dir.save(&s, vec![]) && backup_dir.cards_written <= PAGE_ROWS as usize);
    assert!((5..8).any(|n| holds(&backup_dir, n)) && s.tracked_keys().unwrap()[0].needs_maintenance);
    backup_dir.save_until_current(&s);
    assert!(!(5..8).any(|n| holds(&backup_dir, n)) && holds(&backup_dir, 8));

    assert_commits(&s, VaultWrite::DeleteDomain { domain: d, at: AT });
    assert!(backup_dir.save(&s, vec![]) && backup_dir.pages.is_empty());
    assert_eq!(backup_dir.key.live_keys(), Some(vec![]));
}

#[test]
fn pages_of_schema_24_keep_their_tokens() {
    let (_dir, path) = database();
    let mut backup_dir = BackupDir::default();
    let s = SqliteStore::open(&path).unwrap();
    fill(&s);
    commit(&s, vec![in_bucket(9_001), imported(2)]).unwrap();
    backup_dir.save_until_current(&s);
    s.downgrade().unwrap();
    rusqlite::Connection::open(&path).unwrap().execute_batch(include_str!("schema_24.sql")).unwrap();

    // A page that is written again has all its cards, and a shredded card still leaves its page.
    let s = SqliteStore::open(&path).unwrap();
    backup(&s, BackupWrite::Lost { name: name(), pages: vec![1] });
    assert_commits(&s, shred(&random(), &[5]));
    backup_dir.save_until_current(&s);
    backup_dir.assert_restores_to(&s);
    let shredded = Some(sealed(5, 1).ciphertext);
    assert!(backup_dir.pages.values().flat_map(|page| &page.cards).all(|card| card.sealed != shredded));
}
